//! Keeps a node and the records of one setting in step.

use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use netdb_config::log::debug;
use netdb_core::clock::NodeId;
use netdb_core::formats::Format;
use netdb_node::request::Durability;
use netdb_runtime::Handle;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::mirror::{Mirrored, READ_MAX, SystemMirror, ValueRecord, parsed};
use crate::mirror::{is_here, is_nowhere};

/// Pause before the next attempt, while the records are not here or a choice is not written.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How often the flags of members that have left are looked for.
const TIDY_EVERY: Duration = Duration::from_secs(60);

/// The name of the record of a member's flag.
fn flag_name(member: NodeId) -> Bytes {
    format!("flag:{:x}", member.0).into()
}

type Apply<V> = dyn Fn(&Handle, V) + Send + Sync;

/// A setting that all members share.
#[derive(Default)]
pub struct SharedSetting<V: SharedValue> {
    /// Puts a new value into effect. The node is an argument, because a handle that the function
    /// kept would never be dropped.
    apply: OnceLock<Box<Apply<V>>>,
    choices: Mutex<SharedChoices<V>>,
    mirror: Arc<SystemMirror<SharedChoice<V>>>,
    /// Held while the changed records are read.
    reading: tokio::sync::Mutex<()>,
}

impl<V: SharedValue> SharedSetting<V> {
    /// The value that holds now.
    pub fn value(&self) -> V {
        self.choices.lock().value()
    }

    /// Whether a flag or a `CONFIG SET` has given the value, which may still be the default.
    pub fn is_chosen(&self) -> bool {
        let choices = self.choices.lock();
        !choices.chosen.is_empty() || choices.value() != V::default()
    }

    /// Begins to follow the setting. `value` is this node's flag, and `at_ms` is when the node
    /// began to serve clients.
    pub(crate) fn begin(&self, node: &Handle, value: V, at_ms: u64, apply: Box<Apply<V>>) {
        let apply = self.apply.get_or_init(|| apply);
        let flag = SharedChoice { at_ms, value };
        let name = flag_name(node.profile().id);
        let mut choices = self.choices.lock();
        (choices.flag, choices.name) = (flag, name);
        // A `CONFIG SET` may have come first, when nothing could put its value into effect yet.
        if choices.value() != V::default() {
            apply(node, choices.value());
        }
        drop(choices);
        self.mirror.follow(node);
    }

    /// `CONFIG SET` of these parts of the value. Afterwards it holds for the whole cluster.
    pub async fn choose(&self, node: &Handle, parts: SettingParts, value: V) {
        self.change(node, |choices| choices.choose(parts, value, node.wall_ms()));
        if !self.write(node).await {
            self.mirror.wake();
        }
    }

    /// Whether commands must wait until this node has [caught up](Self::catch_up).
    pub(crate) fn is_behind(&self) -> bool {
        self.mirror.is_behind()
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
            let is_here = is_here(node);
            let alone = self.reading.lock().await;
            let is_read = self.read(node).await;
            drop(alone);
            if !(is_read && self.write(node).await && is_here) {
                tokio::time::sleep(RETRY_PAUSE).await;
            } else if !self.mirror.next_change(TIDY_EVERY).await {
                self.forget_former_members(node).await;
            }
        }
    }

    fn change(&self, node: &Handle, change: impl FnOnce(&mut SharedChoices<V>)) {
        let mut choices = self.choices.lock();
        let before = choices.value();
        change(&mut choices);
        if let Some(apply) = self.apply.get().filter(|_| choices.value() != before) {
            apply(node, choices.value());
        }
    }

    /// Reads the records again. Returns whether that was possible; commands go on either way.
    async fn read(&self, node: &Handle) -> bool {
        let reported = self.mirror.reported();
        let read = timeout(READ_MAX, self.mirror.read_stale(node));
        let is_read = !is_nowhere(node) && matches!(read.await, Ok(Ok(())));
        if is_read {
            let stored = self.mirror.as_last_read();
            self.change(node, |choices| choices.learn(stored));
        }
        self.mirror.note_applied(reported);
        is_read
    }

    /// Writes the choices that the records lack. Returns whether that is done.
    async fn write(&self, node: &Handle) -> bool {
        let unwritten = self.choices.lock().unwritten();
        let mut is_done = true;
        for (name, choice) in unwritten {
            // A record is deleted only after the records that replace it are stored.
            is_done &= (is_done || choice.is_some()) && store(node, &name, choice).await;
        }
        is_done
    }

    /// Deletes the flags of nodes that are not members. A node that is a member after all writes
    /// its flag again.
    async fn forget_former_members(&self, node: &Handle) {
        let mut former = Vec::from_iter(
            self.choices
                .lock()
                .flags_of_others()
                .map(|(name, _)| name.clone()),
        );
        for member in node.operator().members() {
            former.retain(|name| member.state == "left" || *name != flag_name(member.id));
        }
        for name in former {
            store::<V>(node, &name, None).await;
        }
    }
}

/// Sets or deletes a record for the whole cluster. Returns whether that was confirmed.
async fn store<V: SharedValue>(
    node: &Handle,
    name: &[u8],
    choice: Option<SharedChoice<V>>,
) -> bool {
    if is_nowhere(node) {
        return false;
    }
    let value = choice.map(|choice| choice.encode());
    let write =
        SystemMirror::<SharedChoice<V>>::write(node, Durability::Interval, name, value, None);
    let log =
        |error: &_| debug!(%error, setting = V::PREFIX, "a setting is not on all members yet");
    write.await.inspect_err(log).is_ok()
}

/// The value of a setting of the cluster. The default stands for a flag that is not given.
pub trait SharedValue: Copy + Debug + Default + Ord + Send + Sync + 'static {
    /// The beginning of the keys of its records.
    const PREFIX: &'static str;

    /// The format of the setting's records.
    const FORMAT: Format;

    /// The value as text in a record.
    fn text(&self) -> String;

    /// Parses the text of a record, as far as this release understands it.
    fn of_text(text: &str) -> Self;

    /// The resulting value when a member starts with this flag after an `earlier` choice.
    fn after(self, earlier: Self) -> Self;

    /// The resulting value when `CONFIG SET` sets these `parts` to this value after an `earlier`
    /// choice.
    fn parts_after(self, parts: SettingParts, earlier: Self) -> Self;
}

/// Some parts of a setting, with a bit for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SettingParts(pub u32);

impl SettingParts {
    /// The whole value. Earlier releases could only set the whole value.
    pub const ALL: Self = Self(u32::MAX);

    /// The name of the record of the last `CONFIG SET` of exactly these parts.
    fn name(self) -> Bytes {
        match self {
            Self::ALL => Bytes::from_static(b"set"),
            Self(bits) => format!("set:{bits:x}").into(),
        }
    }

    fn of_name(name: &[u8]) -> Option<Self> {
        match name.strip_prefix(b"set")? {
            [] => Some(Self::ALL),
            [b':', bits @ ..] => u32::from_str_radix(str::from_utf8(bits).ok()?, 16)
                .ok()
                .map(Self),
            _ => None,
        }
    }
}

/// A value that somebody has asked for. Of two choices the later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct SharedChoice<V> {
    /// When, in milliseconds since the Unix epoch.
    at_ms: u64,
    value: V,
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
struct SharedChoices<V> {
    /// The node's own flag, and the name of its record.
    flag: SharedChoice<V>,
    name: Bytes,
    /// Each `CONFIG SET` of which a part still holds, stored or not, the earliest first. So there are
    /// no more than the setting has parts.
    chosen: Vec<(SharedChoice<V>, SettingParts)>,
    stored: Mirrored<SharedChoice<V>>,
}

impl<V: SharedValue> SharedChoices<V> {
    /// Takes over what the system partition has now.
    fn learn(&mut self, stored: Mirrored<SharedChoice<V>>) {
        self.stored = stored;
        let known = Vec::from_iter(self.stored_choices());
        self.add(known);
    }

    /// Adds a `CONFIG SET`. Its time is later than that of all known choices, whatever the clocks
    /// of their nodes said.
    fn choose(&mut self, parts: SettingParts, value: V, now_ms: u64) {
        let known = self
            .flags()
            .chain(self.chosen.iter().map(|(choice, _)| *choice));
        let after = known.map(|choice| choice.at_ms.saturating_add(1));
        let at_ms = after.fold(now_ms, u64::max);
        self.add(vec![(SharedChoice { at_ms, value }, parts)]);
    }

    /// Adds choices, and drops those whose parts have all been set again.
    fn add(&mut self, mut all: Vec<(SharedChoice<V>, SettingParts)>) {
        all.append(&mut self.chosen);
        all.sort_unstable();
        let mut set_later = 0;
        for (choice, parts) in all.into_iter().rev() {
            if parts.0 & !set_later != 0 {
                self.chosen.insert(0, (choice, parts));
            }
            set_later |= parts.0;
        }
    }

    /// The value that holds. Within one millisecond, a `CONFIG SET` comes after a flag.
    fn value(&self) -> V {
        let flags = self.flags().map(|flag| (flag.at_ms, None, flag.value));
        let chosen = self.chosen.iter().enumerate();
        let chosen =
            chosen.map(|(at, (choice, parts))| (choice.at_ms, Some((at, *parts)), choice.value));
        let mut all = Vec::from_iter(flags.chain(chosen));
        all.sort_unstable();
        all.into_iter()
            .fold(V::default(), |earlier, (_, set, value)| match set {
                Some((_, parts)) => value.parts_after(parts, earlier),
                None => value.after(earlier),
            })
    }

    fn stored_choices(&self) -> impl Iterator<Item = (SharedChoice<V>, SettingParts)> {
        let all = self.stored.iter();
        all.filter_map(|(name, choice)| Some((**choice, SettingParts::of_name(name)?)))
    }

    fn flags(&self) -> impl Iterator<Item = SharedChoice<V>> {
        let others = self.flags_of_others().map(|(_, flag)| **flag);
        others.chain([self.flag])
    }

    fn flags_of_others(&self) -> impl Iterator<Item = (&Bytes, &Arc<SharedChoice<V>>)> {
        let all = self.stored.iter();
        all.filter(|(name, _)| SettingParts::of_name(name).is_none() && **name != self.name)
    }

    fn stored(&self, name: &[u8]) -> Option<SharedChoice<V>> {
        self.stored.get(name).map(|choice| **choice)
    }

    /// The records that this node must write or delete.
    fn unwritten(&self) -> Vec<(Bytes, Option<SharedChoice<V>>)> {
        let mut unwritten = Vec::new();
        for (choice, parts) in &self.chosen {
            if self.stored(&parts.name()) < Some(*choice) {
                unwritten.push((parts.name(), Some(*choice)));
            }
        }
        for (_, parts) in self.stored_choices() {
            if self.chosen.iter().all(|(_, kept)| *kept != parts) {
                unwritten.push((parts.name(), None));
            }
        }
        let flag = Some(self.flag).filter(|flag| flag.value != V::default());
        if self.stored(&self.name) != flag {
            unwritten.push((self.name.clone(), flag));
        }
        unwritten
    }
}
