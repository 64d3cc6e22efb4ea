//! The true history, kept outside the replicas (PROTOCOL section 2).
//!
//! The model records what every write replaced and included, and which writes took effect at each
//! replica. The replicas never see these records.

use std::collections::BTreeSet;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, NodeId, VersionVector};
use netdb_core::codec;
use netdb_store::exchange::{Delta, Digest, FullEnd, FullRows, Push};

/// The index of a replica.
pub type Node = u8;
/// The index of a key.
pub type Key = u8;
/// The number of a [`Write`].
pub type WriteId = u32;
/// The number of a [`Message`].
pub type MessageId = u32;
/// The number of a [`Token`].
pub type TokenId = u32;
/// Writes of one key that took effect somewhere: `hist`, `past` and `whole` of PROTOCOL 2.
pub type Writes = BTreeSet<WriteId>;

/// The true facts about one write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    /// The dot.
    pub dot: Dot,
    /// The key.
    pub key: Key,
    /// Whether it is a put, not a delete.
    pub put: bool,
    /// One more than the greatest depth that the coordinator knew. The write's time depends only on
    /// its depth, so equal schedules give equal timestamps.
    pub depth: u64,
    /// The writes that it replaced.
    pub past: Writes,
    /// All writes of the key that the coordinator's object included, without this one.
    pub whole: Writes,
}

/// The result of a read, which the client may send with any later write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Token {
    /// The key.
    pub key: Key,
    /// The context that the replica returned.
    pub context: Entries,
    /// The writes that had really taken effect there.
    pub seen: Writes,
}

/// A version vector that can be hashed.
pub type Entries = Vec<(ActorId, u64)>;

/// A clock that can be hashed: its runs.
pub type Runs = Vec<(ActorId, u64, u64)>;

/// The canonical form of a clock.
pub fn runs(clock: &Clock) -> Runs {
    clock.minus(&Clock::new()).runs().collect()
}

/// The canonical form of a context.
pub fn entries(context: &VersionVector) -> Entries {
    context.iter().collect()
}

/// The dots of a clock, one by one.
pub fn dots(runs: &Runs) -> impl Iterator<Item = Dot> + '_ {
    runs.iter()
        .flat_map(|&(actor, first, last)| (first..=last).map(move |n| Dot { actor, n }))
}

/// A message in flight. It stays after sending, so it may come late, twice, reordered or never.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender.
    pub from: Node,
    /// The receiver.
    pub to: Node,
    /// The content.
    pub body: Body,
    /// By key, the writes that had taken effect at the sender.
    pub carries: Vec<(Key, Writes)>,
}

/// The content of a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// One write.
    Push(WriteId, Push),
    /// The asker's clock.
    Digest(Digest),
    /// The answer to a digest.
    Delta(Delta),
    /// A piece of a full sync.
    Rows(FullRows),
    /// The end of a full sync.
    End(FullEnd),
}

impl Hash for Message {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (self.from, self.to, &self.carries).hash(state);
        match &self.body {
            Body::Push(write, push) => (write, encoded(push)).hash(state),
            Body::Digest(digest) => encoded(digest).hash(state),
            Body::Delta(delta) => encoded(delta).hash(state),
            Body::Rows(rows) => encoded(rows).hash(state),
            Body::End(end) => encoded(end).hash(state),
        }
    }
}

/// The encoded message; equal messages have equal bytes.
pub fn encoded<T: serde::Serialize>(value: &T) -> Vec<u8> {
    codec::encode(value).expect("a message has an encoding")
}

/// Gives each distinct value a number.
#[derive(Debug)]
pub struct Numbered<T> {
    numbers: HashMap<Arc<T>, u32>,
    values: Vec<Arc<T>>,
}

impl<T: Eq + Hash> Numbered<T> {
    pub fn new() -> Self {
        Self {
            numbers: HashMap::new(),
            values: Vec::new(),
        }
    }

    /// The number of `value`; a new value gets a new number.
    pub fn number(&mut self, value: T) -> u32 {
        if let Some(&number) = self.numbers.get(&value) {
            return number;
        }
        let number = u32::try_from(self.values.len()).expect("fewer values than u32 counts");
        let value = Arc::new(value);
        self.values.push(value.clone());
        self.numbers.insert(value, number);
        number
    }

    /// The value with this number.
    pub fn get(&self, number: u32) -> &Arc<T> {
        &self.values[number as usize]
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }
}

/// All writes, messages and tokens of an exploration, each stored once.
#[derive(Debug)]
pub struct Books {
    pub writes: Numbered<Write>,
    pub messages: Numbered<Message>,
    pub tokens: Numbered<Token>,
}

impl Books {
    pub fn new() -> Self {
        Self {
            writes: Numbered::new(),
            messages: Numbered::new(),
            tokens: Numbered::new(),
        }
    }

    /// The live versions of a key after the writes `known`: the puts that none replaced (S3).
    pub fn maximal(&self, known: &Writes) -> BTreeSet<Dot> {
        let replaced = |id: &WriteId| {
            known
                .iter()
                .any(|by| self.writes.get(*by).past.contains(id))
        };
        known
            .iter()
            .filter(|id| self.writes.get(**id).put && !replaced(id))
            .map(|id| self.writes.get(*id).dot)
            .collect()
    }

    /// The dots of writes.
    pub fn dots_of(&self, writes: &Writes) -> BTreeSet<Dot> {
        writes.iter().map(|id| self.writes.get(*id).dot).collect()
    }
}

/// The name of a key.
pub fn key_bytes(key: Key) -> Bytes {
    Bytes::from(format!("k{key}"))
}

/// The key with this name.
pub fn key_of(name: &Bytes, keys: Key) -> Option<Key> {
    (0..keys).find(|key| key_bytes(*key) == *name)
}

/// The identity of a node.
pub fn node_id(node: Node) -> NodeId {
    NodeId(u64::from(node) + 1)
}

/// The letter of a node.
pub fn letter(node: Node) -> char {
    char::from(b'A' + node)
}

/// A dot as PROTOCOL section 13 writes it: `A1`, and `A'1` after one restart.
pub fn dot_name(dot: Dot) -> String {
    let node = u8::try_from(dot.actor.node.0 - 1).expect("a node of the model");
    let restarts = usize::try_from(dot.actor.incarnation - 1).expect("few restarts");
    format!("{}{}{}", letter(node), "'".repeat(restarts), dot.n)
}

/// The names of several dots.
pub fn dot_names<'a>(dots: impl IntoIterator<Item = &'a Dot>) -> String {
    let names: Vec<_> = dots.into_iter().map(|dot| dot_name(*dot)).collect();
    format!("{{{}}}", names.join(" "))
}
