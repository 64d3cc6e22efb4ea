//! The values that members have chosen for one setting, and which of them holds.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::formats::Format;

use crate::mirror::{Mirrored, ValueRecord, parsed};

/// The value of a setting of the cluster. The default stands for a flag that is not given.
pub trait SharedValue: Copy + Debug + Default + Ord + Send + Sync + 'static {
    /// The beginning of the keys of its records.
    const PREFIX: &'static str;

    /// Their format.
    const FORMAT: Format;

    /// Its text in a record.
    fn text(&self) -> String;

    /// What this release understands of such a text.
    fn of_text(text: &str) -> Self;

    /// What holds when a member has started with this flag after an `earlier` choice.
    fn after(self, earlier: Self) -> Self;
}

/// The name of the record of the last `CONFIG SET`.
const CHOSEN: &[u8] = b"set";

/// A value that somebody has asked for. Of two choices the later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SharedChoice<V> {
    /// When, in milliseconds since the Unix epoch.
    pub(super) at_ms: u64,
    pub(super) value: V,
}

impl<V: SharedValue> ValueRecord for SharedChoice<V> {
    const PREFIX: &'static str = V::PREFIX;

    /// The format, the time, and the value: `1 1700000000000 xE`.
    fn encode(&self) -> Bytes {
        format!("{} {} {}", V::FORMAT.written, self.at_ms, self.value.text()).into()
    }

    /// None for a format that this release does not read.
    fn decode(text: &[u8]) -> Option<Self> {
        let mut words = text.splitn(3, |byte| *byte == b' ');
        V::FORMAT.check(parsed(words.next()?)?).ok()?;
        let at_ms = parsed(words.next()?)?;
        let value = V::of_text(str::from_utf8(words.next()?).ok()?);
        Some(Self { at_ms, value })
    }
}

/// All choices that a node knows.
#[derive(Debug, Default)]
pub(super) struct SharedChoices<V> {
    /// The node's own flag, and the name of its record.
    flag: SharedChoice<V>,
    name: Bytes,
    /// The last `CONFIG SET`, stored or not.
    chosen: SharedChoice<V>,
    stored: Mirrored<SharedChoice<V>>,
}

impl<V: SharedValue> SharedChoices<V> {
    /// Takes over what the system partition has now.
    pub(super) fn learn(&mut self, stored: Mirrored<SharedChoice<V>>) {
        self.stored = stored;
        self.chosen = self.chosen.max(self.stored(CHOSEN).unwrap_or_default());
    }

    /// A `CONFIG SET`. It is later than all known choices, whatever the clocks of their nodes said.
    pub(super) fn choose(&mut self, value: V, now_ms: u64) {
        let known = self.flags().chain([self.chosen]);
        let after = known.map(|choice| choice.at_ms.saturating_add(1));
        let at_ms = after.fold(now_ms, u64::max);
        self.chosen = SharedChoice { at_ms, value };
    }

    /// The value that holds.
    pub(super) fn value(&self) -> V {
        let mut later = Vec::from_iter(self.flags().filter(|flag| flag.at_ms > self.chosen.at_ms));
        later.sort_unstable();
        later
            .iter()
            .fold(self.chosen.value, |earlier, flag| flag.value.after(earlier))
    }

    fn flags(&self) -> impl Iterator<Item = SharedChoice<V>> {
        let others = self.flags_of_others().map(|(_, flag)| **flag);
        others.chain([self.flag])
    }

    pub(super) fn flags_of_others(&self) -> impl Iterator<Item = (&Bytes, &Arc<SharedChoice<V>>)> {
        let all = self.stored.iter();
        all.filter(|(name, _)| name[..] != *CHOSEN && **name != self.name)
    }

    fn stored(&self, name: &[u8]) -> Option<SharedChoice<V>> {
        self.stored.get(name).map(|choice| **choice)
    }

    /// The records that this node must write or delete.
    pub(super) fn unwritten(&self) -> Vec<(Bytes, Option<SharedChoice<V>>)> {
        let mut unwritten = Vec::new();
        if self.stored(CHOSEN).unwrap_or_default() < self.chosen {
            unwritten.push((Bytes::from_static(CHOSEN), Some(self.chosen)));
        }
        let flag = Some(self.flag).filter(|flag| flag.value != V::default());
        if self.stored(&self.name) != flag {
            unwritten.push((self.name.clone(), flag));
        }
        unwritten
    }

    pub(super) fn set_flag(&mut self, flag: SharedChoice<V>, name: Bytes) {
        (self.flag, self.name) = (flag, name);
    }
}
