//! What replicas of a partition tell each other, for `tests/transcripts.md`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use netdb_core::clock::{Dot, DotSet};
use netdb_core::transcript;

use super::*;
use crate::exchange::Cover;

/// The message that a replica sends for a write.
enum Said {
    Push(Push),
    Range(RangeDelete),
}

/// The replicas of one transcript.
#[derive(Default)]
struct Table {
    replicas: BTreeMap<String, Replica>,
    said: BTreeMap<String, Said>,
}

fn actor(actor: ActorId) -> String {
    let letter = char::from(b'a' + u8::try_from(actor.node.0 - 1).unwrap());
    format!("{letter}{}", actor.incarnation)
}

fn dot(dot: Dot) -> String {
    format!("{}.{}", actor(dot.actor), dot.n)
}

/// Formats writes; consecutive dots of one actor become a range.
fn writes(runs: impl Iterator<Item = (ActorId, u64, u64)>) -> String {
    let runs = runs.map(|(by, first, last)| {
        if first == last {
            format!("{}.{first}", actor(by))
        } else {
            format!("{}.{first}-{last}", actor(by))
        }
    });
    let runs: Vec<String> = runs.collect();
    if runs.is_empty() {
        "nothing".to_owned()
    } else {
        runs.join(" ")
    }
}

fn clock(clock: &Clock) -> String {
    let entries: Vec<_> = clock.entries().collect();
    let runs = entries.iter().flat_map(|(actor, entry)| {
        let runs = entry.runs();
        runs.map(|(first, last)| (*actor, first, last))
    });
    writes(runs)
}

fn vector(vector: &VersionVector) -> String {
    writes(vector.iter().map(|(actor, n)| (actor, 1, n)))
}

fn versions(versions: &Versions) -> String {
    let all = versions.iter().map(|(by, version)| {
        let value = String::from_utf8_lossy(&version.value);
        format!("{value} ({})", dot(by))
    });
    let all: Vec<String> = all.collect();
    if all.is_empty() {
        "nothing".to_owned()
    } else {
        all.join(" and ")
    }
}

fn row(key: &Bytes, row: &Row) -> String {
    let key = String::from_utf8_lossy(key);
    let versions = versions(&row.versions);
    if row.residual.is_empty() {
        format!("{key} = {versions}")
    } else {
        format!("{key} = {versions}, after {}", vector(&row.residual))
    }
}

/// Formats the state of a replica: its writes and its rows.
fn state(name: &str, replica: &Replica) -> String {
    let (has, rows) = replica.state();
    let mut state = format!("{name} has {}\n", clock(&has));
    for (key, one) in &rows {
        let _ = writeln!(state, "  {}", row(key, one));
    }
    state
}

impl Table {
    fn replica(&mut self, name: &str) -> &mut Replica {
        let node = u64::from(name.as_bytes()[0] - b'a') + 1;
        let replicas = &mut self.replicas;
        replicas
            .entry(name.to_owned())
            .or_insert_with(|| replica(node))
    }

    /// Runs one line of the page and returns the result.
    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            [name, "puts", key, value] => {
                let value = Bytes::copy_from_slice(value.as_bytes());
                let expire_at_ms = None;
                self.write(
                    name,
                    key,
                    Write::Put {
                        value,
                        expire_at_ms,
                    },
                )
            }
            [name, "deletes", "everything"] => {
                let deletion = self.replica(name).partition.delete_range(everything());
                let deletion = deletion.unwrap().unwrap();
                self.replica(name).finish();
                let (by, seen) = (dot(deletion.dot), clock(&deletion.clock));
                self.said.insert(by.clone(), Said::Range(deletion));
                format!("{by}: nothing is left of {seen}\n")
            }
            [name, "deletes", key] => self.write(name, key, Write::Delete),
            [name, "hears", write] => self.hear(name, write),
            [name, "asks", other] => self.ask(name, other),
            [name, "restarts"] => {
                let replica = self.replica(name);
                replica.reopen();
                format!(
                    "{name} writes as {} now\n",
                    actor(replica.partition.actor())
                )
            }
            _ => panic!("not understood: {line}"),
        }
    }

    fn write(&mut self, name: &str, key: &str, write: Write) -> String {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let partition = &mut self.replica(name).partition;
        let push = partition
            .writer()
            .write(key, write, None, NOON_MS)
            .unwrap()
            .unwrap();
        let by = dot(push.dot);
        let said = format!(
            "{by}: {} = {}; includes {}\n",
            String::from_utf8_lossy(&push.key),
            versions(&push.versions),
            vector(&push.context),
        );
        self.said.insert(by, Said::Push(push));
        said
    }

    fn hear(&mut self, name: &str, write: &str) -> String {
        let said = self.said.remove(write).expect("a write");
        let replica = self.replica(name);
        let applied = match &said {
            Said::Push(push) => replica.push(push),
            Said::Range(deletion) => replica.apply_range(deletion.clone()),
        };
        let told = match applied {
            Applied::New => state(name, replica),
            Applied::Duplicate => format!("{name} knows that\n"),
            other => format!("{name}: {other:?}\n"),
        };
        self.said.insert(write.to_owned(), said);
        told
    }

    /// One anti-entropy exchange, as nodes do it with a peer every second.
    fn ask(&mut self, name: &str, other: &str) -> String {
        self.replica(name);
        let mut asker = self.replicas.remove(name).expect("it is there now");
        let source = self.replica(other);
        let digest = asker.partition.digest();
        let mut told = format!("{name} → {other}: I have {}\n", clock(&digest.clock));
        let answer = source.partition.history().delta(&digest);
        let _ = match &answer {
            DeltaAnswer::Nothing | DeltaAnswer::Unsure => {
                writeln!(told, "{other} → {name}: you lack nothing")
            }
            DeltaAnswer::Delta(delta) => {
                let rows = delta.rows.iter().map(|(key, one)| row(key, one));
                let rows: Vec<String> = rows.collect();
                let covers = delta.covers.iter().map(|Cover { dots, .. }| dots);
                let mut new = DotSet::new();
                covers.for_each(|dots| new.join(dots));
                let with = writes(new.runs());
                writeln!(
                    told,
                    "{other} → {name}: {}; with that you have {with}",
                    rows.join(", ")
                )
            }
            DeltaAnswer::Range(deletion) => {
                let seen = clock(&deletion.clock);
                writeln!(told, "{other} → {name}: nothing is left of {seen}")
            }
            DeltaAnswer::Full => {
                writeln!(told, "{other} → {name}: too far back; I send all I have")
            }
        };
        asker.ask(source);
        told += &state(name, &asker);
        self.replicas.insert(name.to_owned(), asker);
        told
    }
}

#[test]
fn replicas_talk_as_the_manual_says() {
    transcript::check("```replicas", Table::default, Table::run);
}
