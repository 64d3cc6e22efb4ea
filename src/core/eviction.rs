//! The limits of data, and which keys go when one is reached.

use std::fmt;

use crate::consistency::named;
use crate::object::DATABASES_DEFAULT;

/// Which of the keys that may be evicted go first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VictimOrder {
    /// Those that were not used lately; among these, the ones that were seldom used before.
    Lru,
    /// Those that were seldom used.
    Lfu,
    /// Those that were not written for the longest time.
    Lrm,
    /// Any.
    Random,
    /// Those that expire soonest.
    Ttl,
}

/// Redis's `maxmemory-policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EvictionPolicy {
    /// Writes that add data are refused.
    #[default]
    NoEviction,
    /// Any key may go.
    AllKeys(VictimOrder),
    /// Only keys with an expiry time may go.
    Volatile(VictimOrder),
}

impl EvictionPolicy {
    const WORDS: [(&str, Self); 10] = [
        ("volatile-lru", Self::Volatile(VictimOrder::Lru)),
        ("volatile-lfu", Self::Volatile(VictimOrder::Lfu)),
        ("volatile-lrm", Self::Volatile(VictimOrder::Lrm)),
        ("volatile-random", Self::Volatile(VictimOrder::Random)),
        ("volatile-ttl", Self::Volatile(VictimOrder::Ttl)),
        ("allkeys-lru", Self::AllKeys(VictimOrder::Lru)),
        ("allkeys-lfu", Self::AllKeys(VictimOrder::Lfu)),
        ("allkeys-lrm", Self::AllKeys(VictimOrder::Lrm)),
        ("allkeys-random", Self::AllKeys(VictimOrder::Random)),
        ("noeviction", Self::NoEviction),
    ];

    /// All names, for messages.
    pub const LIST: &str = "volatile-lru, volatile-lfu, volatile-lrm, volatile-random, \
        volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-lrm, allkeys-random, noeviction";

    /// The policy of that name, in any case.
    pub fn from_word(word: &str) -> Option<Self> {
        named(&Self::WORDS, word)
    }

    /// Its name. Only keys with an expiry time can go in the order of that time.
    pub fn word(self) -> &'static str {
        let found = Self::WORDS.into_iter().find(|(_, policy)| *policy == self);
        found.map_or("volatile-ttl", |(word, _)| word)
    }

    /// None if it evicts nothing.
    pub fn order(self) -> Option<VictimOrder> {
        match self {
            Self::NoEviction => None,
            Self::AllKeys(order) | Self::Volatile(order) => Some(order),
        }
    }
}

/// For each of the first databases that has them, its own limit in bytes (0 for none) and its own policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatabaseLimits(pub [Option<(u64, EvictionPolicy)>; DATABASES_DEFAULT as usize]);

impl fmt::Display for DatabaseLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each = self.0.iter().enumerate().filter_map(|(database, own)| {
            own.map(|(bytes, policy)| format!("{database}:{bytes}:{}", policy.word()))
        });
        f.write_str(&Vec::from_iter(each).join(","))
    }
}

/// The three settings of eviction, as far as they are given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataLimits {
    /// The most bytes of all data on a node; 0 for no limit.
    pub maxmemory: Option<u64>,
    /// The policy of the databases that have none of their own.
    pub policy: Option<EvictionPolicy>,
    /// The limits and policies of single databases.
    pub databases: Option<DatabaseLimits>,
}

impl DataLimits {
    /// These settings, and those of `lower` where these are not given.
    #[must_use]
    pub fn over(self, lower: Self) -> Self {
        Self {
            maxmemory: self.maxmemory.or(lower.maxmemory),
            policy: self.policy.or(lower.policy),
            databases: self.databases.or(lower.databases),
        }
    }

    /// The limit of all data, if there is one.
    pub fn of_all(&self) -> Option<u64> {
        self.maxmemory.filter(|bytes| *bytes > 0)
    }

    /// The limit of one database, if it has one, and its policy.
    pub fn of(&self, database: u8) -> (Option<u64>, EvictionPolicy) {
        let own = self
            .databases
            .as_ref()
            .and_then(|all| *all.0.get(usize::from(database))?);
        let (bytes, policy) = own.unwrap_or((0, self.policy.unwrap_or_default()));
        ((bytes > 0).then_some(bytes), policy)
    }
}
