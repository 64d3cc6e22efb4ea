//! The subscriptions of all clients on this node.
//!
//! One table for all connections. Publishing puts the message into the mailbox of each subscriber
//! before it returns, so all subscribers get one publisher's messages in the same order. When too
//! much waits for all subscribers together, those that are furthest behind are dropped.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::{Listener, Subscribed};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::mailbox::{Delivery, Loss, Mailbox, Publication, SHARD_MARK};
use crate::connection::client_memory::{ClientMemory, SessionMemory};
use crate::glob;

/// The target of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubscriptionKind {
    /// One channel.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// One shard channel. These have names of their own, which no pattern matches.
    Shard,
}

impl SubscriptionKind {
    pub(super) const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];
}

/// The subscribers of one channel or pattern, by client id.
type Group = BTreeMap<u64, (Arc<Mailbox>, Subscribed)>;

/// All subscriptions of all clients of this server.
#[derive(Debug)]
pub struct Subscribers {
    table: RwLock<SubscriberTable>,
    client_memory: Arc<ClientMemory>,
    /// The longest of the long messages that wait. It may by itself exceed the memory for messages,
    /// and must still reach the subscribers that keep reading.
    longest: Mutex<Weak<Publication>>,
}

/// The bytes of a message, while it waits for anybody.
fn bytes_of(message: &Weak<Publication>) -> usize {
    message.upgrade().map_or(0, |message| message.bytes())
}

#[derive(Debug, Default)]
struct SubscriberTable {
    /// The groups of each [`SubscriptionKind`], by name.
    groups: [HashMap<Bytes, Group>; 3],
    /// The mailbox of every client that has needed one.
    mailboxes: BTreeMap<u64, Arc<Mailbox>>,
}

impl SubscriberTable {
    fn of(&self, kind: SubscriptionKind) -> &HashMap<Bytes, Group> {
        &self.groups[kind as usize]
    }

    /// Every group, with its kind and name.
    fn all(&self) -> impl Iterator<Item = (SubscriptionKind, &Bytes, &Group)> {
        SubscriptionKind::ALL.into_iter().flat_map(move |kind| {
            let groups = self.of(kind).iter();
            groups.map(move |(name, group)| (kind, name, group))
        })
    }

    /// The groups that get a message to a channel, each with its pattern if it has one.
    fn groups_for<'a>(
        &'a self,
        channel: &'a [u8],
    ) -> impl Iterator<Item = (Option<&'a Bytes>, &'a Group)> {
        let shard = channel.strip_prefix(SHARD_MARK);
        let named = match shard {
            Some(name) => self.of(SubscriptionKind::Shard).get(name),
            None => self.of(SubscriptionKind::Channel).get(channel),
        };
        let patterns = self.of(SubscriptionKind::Pattern).iter();
        let matching = patterns
            .take_while(move |_| shard.is_none())
            .filter(move |(pattern, _)| glob::matches(pattern, channel))
            .map(|(pattern, group)| (Some(pattern), group));
        named.map(|group| (None, group)).into_iter().chain(matching)
    }
}

impl Subscribers {
    /// No subscribers yet; the messages that wait for them are counted in `client_memory`.
    pub(crate) fn new(client_memory: Arc<ClientMemory>) -> Self {
        Self {
            table: RwLock::default(),
            client_memory,
            longest: Mutex::default(),
        }
    }

    /// The memory for the names that one client subscribes to.
    pub(super) fn keep(&self) -> SessionMemory {
        self.client_memory.keep()
    }

    /// Registers the mailbox of a client.
    pub(super) fn enter(&self, client: u64, mailbox: Arc<Mailbox>) {
        self.table.write().mailboxes.insert(client, mailbox);
    }

    /// Removes a client, which has unsubscribed from everything.
    pub(super) fn leave(&self, client: u64) {
        self.table.write().mailboxes.remove(&client);
    }

    /// Subscribes a client to a channel or pattern.
    pub(super) fn add(
        &self,
        kind: SubscriptionKind,
        name: Bytes,
        client: u64,
        mailbox: Arc<Mailbox>,
    ) {
        let mut table = self.table.write();
        let group = table.groups[kind as usize].entry(name).or_default();
        group.insert(client, (mailbox, Subscribed::now()));
    }

    /// Unsubscribes a client from a channel or pattern.
    pub(super) fn remove(&self, kind: SubscriptionKind, name: &Bytes, client: u64) {
        let mut table = self.table.write();
        let groups = &mut table.groups[kind as usize];
        if let Some(group) = groups.get_mut(name) {
            group.remove(&client);
            if group.is_empty() {
                groups.remove(name);
            }
        }
    }

    /// Delivers to each subscriber of a channel the short messages that `payloads` has for that client.
    pub(crate) fn deliver_each(&self, channel: &Bytes, payloads: impl Fn(u64) -> Vec<Bytes>) {
        let groups = Vec::from_iter(
            (self.table.read().groups_for(channel))
                .map(|(pattern, group)| (pattern.cloned(), group.clone())),
        );
        for (pattern, group) in groups {
            for (client, (mailbox, _)) in group {
                for payload in payloads(client) {
                    let message = Publication::new(channel, &payload, &self.client_memory);
                    mailbox.put(Delivery::of(&message, pattern.clone(), &self.client_memory));
                }
                self.relieve();
            }
        }
    }

    /// Delivers something other than a published message to one client. Returns whether it has a
    /// mailbox with room.
    pub(super) fn tell(&self, client: u64, delivery: Delivery) -> bool {
        let table = self.table.read();
        let mailbox = table.mailboxes.get(&client);
        mailbox.is_some_and(|mailbox| mailbox.put(delivery))
    }

    /// Delivers the invalidations that another node has for one client, if that is here.
    pub(crate) fn tell_redirected(&self, client: u64, keys: &[Option<Bytes>]) {
        let tell = |key: &Option<Bytes>| self.tell(client, self.invalid(key.clone(), true));
        if keys.iter().all(tell) {
            self.relieve();
        }
    }

    /// The entry that tells a client to forget a key, or all keys.
    pub(super) fn invalid(&self, key: Option<Bytes>, is_redirected: bool) -> Delivery {
        let counted = self
            .client_memory
            .message(Delivery::invalid_bytes(key.as_ref()));
        Delivery::Invalid {
            key,
            prefix: None,
            is_redirected,
            _counted: counted,
        }
    }

    /// Whether too much waits for all subscribers together, besides the longest message.
    fn is_overfull(&self) -> bool {
        let excess = self.client_memory.excess_of_messages();
        excess > 0 && excess > bytes_of(&self.longest.lock())
    }

    /// Drops the subscribers that are furthest behind, while too much waits for all. One at a time: a
    /// message to many subscribers is freed only with the last of them.
    pub(super) fn relieve(&self) {
        if !self.is_overfull() {
            return;
        }
        let table = self.table.read();
        let mailboxes = table.mailboxes.values();
        let mut behind =
            Vec::from_iter(mailboxes.filter_map(|mailbox| Some((mailbox.behind()?, mailbox))));
        behind.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        for (_, mailbox) in behind {
            if !self.is_overfull() {
                return;
            }
            mailbox.close(Loss::Overrun);
        }
    }

    /// The names of a kind that have subscribers and match, in any order.
    pub(crate) fn names(&self, kind: SubscriptionKind, pattern: Option<&[u8]>) -> Vec<Bytes> {
        let table = self.table.read();
        let is_asked = |name: &&Bytes| pattern.is_none_or(|pattern| glob::matches(pattern, name));
        table.of(kind).keys().filter(is_asked).cloned().collect()
    }

    /// Calls `visit` with the kind, name and client of every subscription.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(SubscriptionKind, &Bytes, u64)) {
        let table = self.table.read();
        for (kind, name, group) in table.all() {
            group.keys().for_each(|client| visit(kind, name, *client));
        }
    }

    /// Every name with the number of its subscribers; none if that takes more than `bytes_max`.
    pub(crate) fn counts(&self, bytes_max: usize) -> Option<Vec<(SubscriptionKind, Bytes, u64)>> {
        let (table, mut left) = (self.table.read(), bytes_max);
        let counts = table.all().map(|(kind, name, group)| {
            left = left.checked_sub(size_of::<(SubscriptionKind, Bytes, u64)>() + name.len())?;
            Some((kind, name.clone(), group.len() as u64))
        });
        counts.collect()
    }

    /// The bytes of the messages that wait for a client.
    pub(crate) fn waiting_bytes(&self, client: u64) -> usize {
        let table = self.table.read();
        table.mailboxes.get(&client).map_or(0, |all| all.bytes())
    }

    /// How many clients have subscribed to a channel by its name.
    pub fn count(&self, kind: SubscriptionKind, channel: &[u8]) -> usize {
        let table = self.table.read();
        table.of(kind).get(channel).map_or(0, Group::len)
    }

    /// How many different names of that kind have subscribers.
    pub fn name_count(&self, kind: SubscriptionKind) -> usize {
        self.table.read().of(kind).len()
    }
}

impl Listener for Subscribers {
    fn counts_for_peers(&self) -> bool {
        true
    }

    fn receivers(&self, channel: &Bytes) -> usize {
        let table = self.table.read();
        table
            .groups_for(channel)
            .map(|(_, group)| group.len())
            .sum()
    }

    /// A client with several matching subscriptions gets the message once for each.
    fn deliver(&self, channel: &Bytes, payload: &Bytes, age: Duration) {
        let table = self.table.read();
        let mut groups = table.groups_for(channel).peekable();
        // Any group that is found has a subscriber: empty groups are removed.
        if groups.peek().is_none() {
            return;
        }
        let message = Publication::new(channel, payload, &self.client_memory);
        if message.is_long() {
            let mut longest = self.longest.lock();
            if message.bytes() >= bytes_of(&longest) {
                *longest = Arc::downgrade(&message);
            }
        }
        for (pattern, group) in groups {
            for (mailbox, _) in group.values().filter(|(_, since)| since.precedes(age)) {
                let delivery = Delivery::of(&message, pattern.cloned(), &self.client_memory);
                mailbox.put(delivery);
            }
        }
        drop(message);
        drop(table);
        self.relieve();
    }

    /// Disconnects the subscribers, because the Redis protocol has no other way to report lost messages.
    fn note_gap(&self, age: Duration) {
        let table = self.table.read();
        for (mailbox, since) in table.all().flat_map(|(_, _, group)| group.values()) {
            if since.precedes(age) {
                mailbox.close(Loss::Gap);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_that_pauses_does_not_pay_for_those_that_read() {
        let all = Subscribers::new(Arc::new(ClientMemory::new(1_000_000)));
        let (channel, payload) = (Bytes::from("c"), Bytes::from("m"));
        let mailboxes: Vec<Arc<Mailbox>> = (0..100).map(|_| Arc::default()).collect();
        for (client, mailbox) in (0..).zip(&mailboxes) {
            all.enter(client, Arc::clone(mailbox));
            all.add(
                SubscriptionKind::Channel,
                channel.clone(),
                client,
                Arc::clone(mailbox),
            );
        }
        for _ in 0..500 {
            all.deliver(&channel, &payload, Duration::ZERO);
            mailboxes[1..]
                .iter()
                .for_each(|mailbox| assert_eq!(mailbox.take_all().len(), 1));
        }
        assert_eq!(mailboxes[0].take_all().len(), 500);
    }

    #[test]
    fn a_late_message_and_a_gap_concern_only_earlier_subscriptions() {
        let all = Subscribers::new(Arc::new(ClientMemory::new(1_000_000)));
        let (channel, mailbox) = (Bytes::from("c"), Arc::<Mailbox>::default());
        all.add(
            SubscriptionKind::Channel,
            channel.clone(),
            1,
            mailbox.clone(),
        );
        let (before, after) = (Duration::from_secs(3_600), Duration::from_millis(1));
        std::thread::sleep(2 * after);
        let delivered = [before, after].map(|age| {
            all.deliver(&channel, &channel, age);
            mailbox.take_all().len()
        });
        assert_eq!(delivered, [0, 1]);
        all.note_gap(before);
        assert_eq!(mailbox.loss(), None);
        all.note_gap(after);
        assert_eq!(mailbox.loss(), Some(Loss::Gap));
    }
}
