//! `notify-keyspace-events` as a setting of the cluster.
//!
//! The node that makes a change publishes its event, and a subscriber cannot know which one that is.
//! So all nodes publish the same events: those of the last `CONFIG SET` on any node, and those of the
//! flags with which members were started after it. A flag only adds events, so no start silences
//! another node.
//!
//! The system partition has a record for that `CONFIG SET`, and one for each member with a flag. A
//! node that cannot write there acts on its own choices at once, and writes them when it can.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_config::log::debug;
use netdb_core::clock::NodeId;
use netdb_core::formats;
use netdb_node::request::{Durability, Reply, Request, RequestError};
use netdb_runtime::{Handle, SystemData, failure};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::keyspace_events::Events;
use crate::mirror::{Mirrored, SystemMirror, SystemRecord, parsed, submit_to_all};

/// The name of the record of the last `CONFIG SET`.
const CHOSEN: &[u8] = b"set";

/// How long the records may take to be read. Commands wait meanwhile; a copy here takes microseconds.
const READ_MAX: Duration = Duration::from_secs(1);

/// Pause before the next attempt, while the records are not here or a choice is not written.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How often the flags of members that have left are looked for.
const TIDY_EVERY: Duration = Duration::from_secs(60);

/// Events that somebody has asked for. Of two choices the later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct EventChoice {
    /// When, in milliseconds since the Unix epoch.
    at_ms: u64,
    bits: u16,
}

impl EventChoice {
    /// `1 1700000000000 xE`: the format, the time, and the letters.
    fn encode(self) -> Bytes {
        let (format, letters) = (formats::EVENTS.written, Events::letters_of(self.bits));
        format!("{format} {} {letters}", self.at_ms).into()
    }

    /// None for a format that this release does not read. Letters that it lacks are left out.
    fn decode(text: &[u8]) -> Option<Self> {
        let mut words = text.split(|byte| *byte == b' ');
        formats::EVENTS.check(parsed(words.next()?)?).ok()?;
        let at_ms = parsed(words.next()?)?;
        let letters = words.next()?.chunks(1);
        let known = letters.filter_map(|letter| Events::parse(letter).ok());
        let bits = known.fold(0, |all, bits| all | bits);
        Some(Self { at_ms, bits })
    }
}

impl SystemRecord for EventChoice {
    const PREFIX: &'static str = "events:";

    fn request(key: Bytes) -> Request {
        Request::Find { key }
    }

    fn of_reply(reply: Reply) -> Result<Option<Self>, RequestError> {
        match reply {
            Reply::Value(value) => Ok(value.and_then(|value| Self::decode(&value))),
            other => Err(failure(other)),
        }
    }
}

/// The name of the record of a member's flag.
fn flag_name(member: NodeId) -> Bytes {
    format!("flag:{:x}", member.0).into()
}

/// All choices that a node knows.
#[derive(Debug, Default)]
struct EventChoices {
    /// The node's own flag, and the name of its record.
    flag: EventChoice,
    name: Bytes,
    /// The last `CONFIG SET`, stored or not.
    chosen: EventChoice,
    stored: Mirrored<EventChoice>,
}

impl EventChoices {
    /// Takes over what the system partition has now.
    fn learn(&mut self, stored: Mirrored<EventChoice>) {
        self.stored = stored;
        self.chosen = self.chosen.max(self.stored(CHOSEN).unwrap_or_default());
    }

    /// A `CONFIG SET`. It is later than all known choices, whatever the clocks of their nodes said.
    fn choose(&mut self, bits: u16, now_ms: u64) {
        let known = self.flags().chain([self.chosen]);
        let after = known.map(|choice| choice.at_ms.saturating_add(1));
        let at_ms = after.fold(now_ms, u64::max);
        self.chosen = EventChoice { at_ms, bits };
    }

    /// The events to publish.
    fn bits(&self) -> u16 {
        let later = self.flags().filter(|flag| flag.at_ms > self.chosen.at_ms);
        later.fold(self.chosen.bits, |all, flag| all | flag.bits)
    }

    fn flags(&self) -> impl Iterator<Item = EventChoice> {
        let others = self.flags_of_others().map(|(_, flag)| **flag);
        others.chain([self.flag])
    }

    fn flags_of_others(&self) -> impl Iterator<Item = (&Bytes, &Arc<EventChoice>)> {
        let all = self.stored.iter();
        all.filter(|(name, _)| name[..] != *CHOSEN && **name != self.name)
    }

    fn stored(&self, name: &[u8]) -> Option<EventChoice> {
        self.stored.get(name).map(|choice| **choice)
    }

    /// The records that this node must write or delete.
    fn unwritten(&self) -> Vec<(Bytes, Option<EventChoice>)> {
        let mut unwritten = Vec::new();
        if self.stored(CHOSEN).unwrap_or_default() < self.chosen {
            unwritten.push((Bytes::from_static(CHOSEN), Some(self.chosen)));
        }
        let flag = Some(self.flag).filter(|flag| flag.bits != 0);
        if self.stored(&self.name) != flag {
            unwritten.push((self.name.clone(), flag));
        }
        unwritten
    }
}

/// Decides which keyspace events this node publishes.
#[derive(Debug)]
pub struct EventSetting {
    events: Arc<Events>,
    choices: Mutex<EventChoices>,
    mirror: Arc<SystemMirror<EventChoice>>,
    /// Changes of records that have come to this node and are not in effect yet.
    unread: Arc<AtomicUsize>,
    /// Held while they are read.
    reading: tokio::sync::Mutex<()>,
}

impl EventSetting {
    /// The setting that controls `events`.
    pub(crate) fn of(events: &Arc<Events>) -> Self {
        Self {
            events: Arc::clone(events),
            choices: Mutex::default(),
            mirror: Arc::default(),
            unread: Arc::default(),
            reading: tokio::sync::Mutex::default(),
        }
    }

    /// Takes over the node's flag, and learns of the changes that come from now on.
    pub(crate) fn begin(&self, node: &Handle) {
        let letters = node.server_config().notify_keyspace_events.as_bytes();
        let flag = EventChoice {
            at_ms: node.wall_ms(),
            bits: Events::parse(letters).unwrap_or_default(),
        };
        let name = flag_name(node.status().id);
        self.change(|choices| (choices.flag, choices.name) = (flag, name));
        // The mirror listens first, so it knows of every change that is counted.
        self.mirror.follow(node);
        let prefix = SystemMirror::<EventChoice>::key_of(b"");
        let unread = Arc::clone(&self.unread);
        node.listen_system(Box::new(move |key| {
            if key.is_some_and(|key| key.starts_with(&prefix)) {
                unread.fetch_add(1, Ordering::SeqCst);
            }
        }));
    }

    /// `CONFIG SET` with valid letters. Afterwards it holds on all reachable members.
    pub async fn choose(&self, node: &Handle, letters: &str) {
        let bits = Events::parse(letters.as_bytes()).unwrap_or_default();
        self.change(|choices| choices.choose(bits, node.wall_ms()));
        if !self.write(node).await {
            self.mirror.wake();
        }
    }

    /// Whether commands must wait until this node has [caught up](Self::catch_up): the client that
    /// has changed the setting may have its reply already.
    pub(crate) fn is_behind(&self) -> bool {
        self.unread.load(Ordering::SeqCst) > 0
    }

    /// Puts the changes into effect that have come to this node.
    pub(crate) async fn catch_up(&self, node: &Handle) {
        if self.is_behind() {
            let _alone = self.reading.lock().await;
            if self.is_behind() {
                self.read(node).await;
            }
        }
    }

    /// Keeps this node and the records in step, for as long as it runs.
    pub(crate) async fn follow(&self, node: &Handle) {
        loop {
            let is_here = node.system_data() == SystemData::Here;
            let alone = self.reading.lock().await;
            let is_read = self.read(node).await;
            drop(alone);
            if !(is_read && self.write(node).await && is_here) {
                tokio::time::sleep(RETRY_PAUSE).await;
            } else if timeout(TIDY_EVERY, self.mirror.next_change())
                .await
                .is_err()
            {
                self.forget_former_members(node).await;
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut EventChoices)) {
        let mut choices = self.choices.lock();
        change(&mut choices);
        self.events.set(choices.bits());
    }

    /// Reads the records again. Returns whether that was possible; commands go on either way.
    async fn read(&self, node: &Handle) -> bool {
        let unread = self.unread.load(Ordering::SeqCst);
        let stored = match node.system_data() {
            SystemData::Nowhere => None,
            _ => timeout(READ_MAX, self.mirror.by_name(node)).await.ok(),
        };
        let stored = stored.and_then(Result::ok);
        let is_read = stored.is_some();
        if let Some(stored) = stored {
            self.change(|choices| choices.learn(stored));
        }
        self.unread.fetch_sub(unread, Ordering::SeqCst);
        is_read
    }

    /// Writes the choices that the records lack. Returns whether that is done.
    async fn write(&self, node: &Handle) -> bool {
        let unwritten = self.choices.lock().unwritten();
        let mut is_done = true;
        for (name, choice) in unwritten {
            is_done &= store(node, &name, choice).await;
        }
        is_done
    }

    /// Deletes the flags of nodes that are no members. One that is after all writes its flag again.
    async fn forget_former_members(&self, node: &Handle) {
        let mut former: Vec<Bytes> = {
            let choices = self.choices.lock();
            let names = choices.flags_of_others().map(|(name, _)| name.clone());
            names.collect()
        };
        for member in node.members() {
            former.retain(|name| member.state == "left" || *name != flag_name(member.id));
        }
        for name in former {
            store(node, &name, None).await;
        }
    }
}

/// Sets or deletes a record on all reachable members. Returns whether they have confirmed it.
async fn store(node: &Handle, name: &[u8], choice: Option<EventChoice>) -> bool {
    if node.system_data() == SystemData::Nowhere {
        return false;
    }
    let (key, context) = (SystemMirror::<EventChoice>::key_of(name), None);
    let request = match choice.map(EventChoice::encode) {
        Some(value) => Request::Put {
            key,
            value,
            context,
        },
        None => Request::Delete { key, context },
    };
    let submitted = submit_to_all(node, Durability::Interval, request);
    let Reply::Failed(error) = submitted.wait().await else {
        return true;
    };
    debug!(%error, "the setting of keyspace events is not on all members yet");
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(at_ms: u64, letters: &str) -> EventChoice {
        let bits = Events::parse(letters.as_bytes()).unwrap();
        EventChoice { at_ms, bits }
    }

    fn records(all: &[(&'static str, EventChoice)]) -> Mirrored<EventChoice> {
        let record =
            |&(name, choice): &(&'static str, EventChoice)| (Bytes::from(name), Arc::new(choice));
        all.iter().map(record).collect()
    }

    #[test]
    fn records_of_the_first_format_are_read() {
        for (text, choice) in [("1 17 gxE", choice(17, "Egx")), ("1 18 ", choice(18, ""))] {
            assert_eq!(choice.encode(), text);
            assert_eq!(EventChoice::decode(text.as_bytes()), Some(choice));
        }
        assert_eq!(EventChoice::decode(b"1 5 E?x"), Some(choice(5, "Ex")));
        assert_eq!(EventChoice::decode(b"2 5 Ex"), None);
    }

    #[test]
    fn flags_add_to_the_last_choice_and_the_next_one_replaces_them() {
        let mut choices = EventChoices {
            flag: choice(20, ""),
            name: "flag:1".into(),
            ..EventChoices::default()
        };
        let letters = |choices: &EventChoices| Events::letters_of(choices.bits());
        assert!(choices.unwritten().is_empty());
        choices.learn(records(&[
            ("set", choice(10, "Eg")),
            ("flag:1", choice(15, "Eh")),
            ("flag:2", choice(5, "El")),
            ("flag:3", choice(90, "Ex")),
        ]));
        assert_eq!(letters(&choices), "gxE");
        assert_eq!(choices.unwritten(), [(Bytes::from("flag:1"), None)]);

        choices.choose(0, 30);
        assert_eq!(letters(&choices), "");
        choices.learn(records(&[("set", choice(10, "Eg"))]));
        assert_eq!(letters(&choices), "");
        let unwritten = (Bytes::from("set"), Some(choice(91, "")));
        assert_eq!(choices.unwritten(), [unwritten]);
    }
}
