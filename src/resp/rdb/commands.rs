//! The ordinary commands that write a value.

use bytes::Bytes;

use super::input::decimal;
use super::parts::{RdbGroup, RdbId, RdbPart, RdbValue};

/// The [weight](RdbPart::weight) of the elements in one command: a few hundred short elements,
/// which a node writes in one step.
const COMMAND_WEIGHT: usize = 32 * 1024;

/// The longest string that one command writes or reads. Every netdb and every Redis allows this.
pub(super) const WHOLE_TEXT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A longer string is written in slices of this length, each of which takes a node some milliseconds.
const SLICE_BYTES: usize = 1024 * 1024;

/// The slices, with their offsets, that `SETRANGE` must write to make this string of an empty one. Those
/// are the slices that are not all zeros, and the last one.
pub fn sparse_slices(text: &Bytes) -> impl Iterator<Item = (usize, Bytes)> {
    let starts = (0..text.len()).step_by(SLICE_BYTES);
    starts.filter_map(|start| {
        let slice = text.slice(start..text.len().min(start + SLICE_BYTES));
        let has_ones = slice.iter().fold(0, |all, byte| all | byte) != 0;
        (has_ones || start + slice.len() == text.len()).then_some((start, slice))
    })
}

/// A command, its name first.
pub type CommandWords = Vec<Bytes>;

/// The words of `pattern`, with one of `values` for each `?`, and the other values after them.
pub fn command<'a>(
    pattern: &'static str,
    values: impl IntoIterator<Item = &'a Bytes>,
) -> CommandWords {
    let mut values = values.into_iter().cloned();
    let word = |word| match word {
        "?" => values.next(),
        word => Some(Bytes::from(word)),
    };
    let mut words: CommandWords = pattern.split(' ').filter_map(word).collect();
    words.extend(values);
    words
}

pub(super) fn id_text((ms, number): RdbId) -> Bytes {
    format!("{ms}-{number}").into()
}

/// The command that gives a field its expiry, if it has one.
pub fn field_expiry(key: &Bytes, part: &RdbPart) -> Option<CommandWords> {
    let RdbPart::Field(name, _, Some(end)) = part else {
        return None;
    };
    Some(command(
        "HPEXPIREAT ? ? FIELDS 1",
        [key, &decimal(end), name],
    ))
}

/// Turns the parts of a value into commands for a key that does not exist.
#[derive(Debug, Default)]
pub struct ValueCommands {
    key: Bytes,
    ends_at_ms: Option<u64>,
    /// The command that gathers elements, followed by the expiries of its fields.
    open: Vec<CommandWords>,
    weight: usize,
    has_entries: bool,
}

impl ValueCommands {
    /// Begins the commands for this key and expiry time.
    pub fn new(key: Bytes, ends_at_ms: Option<u64>) -> Self {
        Self {
            key,
            ends_at_ms,
            ..Self::default()
        }
    }

    /// Takes the next part, and returns the commands that are complete.
    pub fn add(&mut self, part: &RdbPart) -> Vec<CommandWords> {
        let key = &self.key;
        match part {
            RdbPart::Text(value) if value.len() > WHOLE_TEXT_BYTES_MAX => {
                let write = |(at, slice)| command("SETRANGE", [key, &decimal(at), &slice]);
                let empty = command("SET", [key, &Bytes::new()]);
                Vec::from_iter([empty].into_iter().chain(sparse_slices(value).map(write)))
            }
            RdbPart::Text(value) => vec![match self.ends_at_ms.take() {
                Some(end) => command("SET ? ? PXAT", [key, value, &decimal(end.max(1))]),
                None => command("SET", [key, value]),
            }],
            RdbPart::Item(item) => self.gather("RPUSH", &[item], part),
            RdbPart::Member(member) => self.gather("SADD", &[member], part),
            RdbPart::Scored(member, score) => {
                self.gather("ZADD", &[&format!("{score:?}").into(), member], part)
            }
            RdbPart::Field(name, value, _) => self.gather("HSET", &[name, value], part),
            RdbPart::Entry(id, words) => {
                self.has_entries = true;
                vec![command(
                    "XADD",
                    [key, &id_text(*id)].into_iter().chain(words),
                )]
            }
            RdbPart::Stream {
                last,
                deleted,
                added,
            } => {
                let mut commands = Vec::new();
                if !self.has_entries {
                    // Only `MKSTREAM` creates an empty stream without using up an id.
                    commands.push(command("XGROUP CREATE ? new 0 MKSTREAM", [key]));
                    commands.push(command("XGROUP DESTROY ? new", [key]));
                }
                let values = [key, &id_text(*last), &decimal(added), &id_text(*deleted)];
                commands.push(command("XSETID ? ? ENTRIESADDED ? MAXDELETEDID ?", values));
                commands
            }
            RdbPart::Group(group) => group_commands(key, group),
        }
    }

    fn gather(
        &mut self,
        name: &'static str,
        words: &[&Bytes],
        part: &RdbPart,
    ) -> Vec<CommandWords> {
        if self.open.is_empty() {
            self.open.push(command(name, [&self.key]));
            self.weight = 0;
        }
        self.open[0].extend(words.iter().copied().cloned());
        self.open.extend(field_expiry(&self.key, part));
        self.weight += part.weight();
        if self.weight < COMMAND_WEIGHT {
            Vec::new()
        } else {
            std::mem::take(&mut self.open)
        }
    }

    /// The last commands, for a value whose expiry became known after its parts.
    pub fn finish_with(self, ends_at_ms: Option<u64>) -> Vec<CommandWords> {
        Self { ends_at_ms, ..self }.finish()
    }

    /// The last commands.
    pub fn finish(mut self) -> Vec<CommandWords> {
        let expiry = |end| command("PEXPIREAT", [&self.key, &decimal(end)]);
        self.open.extend(self.ends_at_ms.map(expiry));
        self.open
    }
}

impl RdbValue {
    /// The commands that correct `ENTRIESREAD` in the groups of a copy that [is
    /// like](Self::is_like) this value. Redis 7.0 does not send that number to its replicas.
    pub fn recounts(&self, key: &Bytes, copy: &Self) -> Vec<CommandWords> {
        let parts = self.parts().iter().zip(copy.parts());
        let commands = parts.filter_map(|parts| match parts {
            (RdbPart::Group(own), RdbPart::Group(other)) if own.read != other.read => {
                Some(command(
                    "XGROUP SETID ? ? ? ENTRIESREAD",
                    [key, &own.name, &id_text(own.last), &decimal(own.read?)],
                ))
            }
            _ => None,
        });
        commands.collect()
    }
}

fn group_commands(key: &Bytes, group: &RdbGroup) -> Vec<CommandWords> {
    let (name, read) = (&group.name, group.read.map_or(decimal(-1), decimal));
    let create = command(
        "XGROUP CREATE ? ? ? ENTRIESREAD",
        [key, name, &id_text(group.last), &read],
    );
    let consumers = group
        .consumers
        .keys()
        .map(|consumer| command("XGROUP CREATECONSUMER", [key, name, consumer]));
    let claims = group.pending.iter().map(|(id, pending)| {
        let (time, count) = (decimal(pending.delivered_ms), decimal(pending.deliveries));
        let values = [key, name, &pending.consumer, &id_text(*id), &time, &count];
        command("XCLAIM ? ? ? 0 ? TIME ? RETRYCOUNT ? FORCE JUSTID", values)
    });
    [create]
        .into_iter()
        .chain(consumers)
        .chain(claims)
        .collect()
}
