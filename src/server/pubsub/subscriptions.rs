//! The subscriptions of one client.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::mailbox::Mailbox;
use super::subscribers::{Subscribers, SubscriptionKind};
use crate::connection::client_memory::SessionMemory;
use crate::failure::Failure;

/// Memory of a subscription beyond its name, here and in the table of all clients.
const SUBSCRIPTION_BYTES: usize = 256;

/// The subscriptions of one client, and its mailbox once it has needed one. Dropping this ends
/// them, however the client's task ended.
#[derive(Debug)]
pub struct Subscriptions {
    client: u64,
    all: Arc<Subscribers>,
    /// The names, by [`SubscriptionKind`].
    names: [BTreeSet<Bytes>; 3],
    bytes: usize,
    /// The share of the client memory.
    kept: SessionMemory,
    mailbox: Option<Arc<Mailbox>>,
}

impl Subscriptions {
    pub(crate) fn new(client: u64, all: Arc<Subscribers>) -> Self {
        Self {
            client,
            kept: all.keep(),
            all,
            names: Default::default(),
            bytes: 0,
            mailbox: None,
        }
    }

    /// The client's mailbox; none if it has never needed one.
    pub(crate) fn mailbox(&self) -> Option<&Arc<Mailbox>> {
        self.mailbox.as_ref()
    }

    /// The number of subscriptions of a kind.
    pub(crate) fn count_of(&self, kind: SubscriptionKind) -> usize {
        self.names[kind as usize].len()
    }

    /// The number of all subscriptions.
    pub(crate) fn count(&self) -> usize {
        self.names.iter().map(BTreeSet::len).sum()
    }

    /// The number that the client is told with a subscription of that kind: shard channels count apart.
    pub fn count_with(&self, kind: SubscriptionKind) -> usize {
        let shards = self.count_of(SubscriptionKind::Shard);
        match kind {
            SubscriptionKind::Shard => shards,
            _ => self.count() - shards,
        }
    }

    /// The names of all subscriptions of a kind.
    pub fn names(&self, kind: SubscriptionKind) -> Vec<Bytes> {
        self.names[kind as usize].iter().cloned().collect()
    }

    /// Subscribes to all names, and calls `done` after each one with the current number of
    /// subscriptions.
    ///
    /// # Errors
    /// There is no room for all names. Nothing has changed then.
    pub fn add_all(
        &mut self,
        kind: SubscriptionKind,
        names: Vec<Bytes>,
        mut done: impl FnMut(Bytes, usize),
    ) -> Result<(), Failure> {
        let new = names
            .iter()
            .filter(|name| !self.names[kind as usize].contains(*name));
        self.kept
            .resize(new.map(cost).fold(self.bytes, usize::saturating_add))?;
        for name in names {
            self.add(kind, name.clone());
            done(name, self.count_with(kind));
        }
        // A name that was given twice is kept once.
        self.kept.shrink_to(self.bytes);
        Ok(())
    }

    /// The client's mailbox, which is created if there is none, even without a subscription.
    pub fn open_mailbox(&mut self) -> Arc<Mailbox> {
        let mailbox = self.mailbox.get_or_insert_with(|| {
            let mailbox = Arc::default();
            self.all.enter(self.client, Arc::clone(&mailbox));
            mailbox
        });
        Arc::clone(mailbox)
    }

    /// Subscribes, if the client has not yet.
    fn add(&mut self, kind: SubscriptionKind, name: Bytes) {
        let mailbox = self.open_mailbox();
        if self.names[kind as usize].insert(name.clone()) {
            self.bytes = self.bytes.saturating_add(cost(&name));
            self.all.add(kind, name, self.client, mailbox);
        }
    }

    /// Unsubscribes, if the client has subscribed.
    pub fn remove(&mut self, kind: SubscriptionKind, name: &Bytes) {
        if self.names[kind as usize].remove(name) {
            self.bytes = self.bytes.saturating_sub(cost(name));
            self.kept.shrink_to(self.bytes);
            self.all.remove(kind, name, self.client);
        }
    }

    /// Unsubscribes from everything.
    pub fn clear(&mut self) {
        for kind in SubscriptionKind::ALL {
            for name in self.names(kind) {
                self.remove(kind, &name);
            }
        }
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.clear();
        if self.mailbox.is_some() {
            self.all.leave(self.client);
        }
    }
}

fn cost(name: &Bytes) -> usize {
    name.len().saturating_add(SUBSCRIPTION_BYTES)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netdb_runtime::Listener;

    use super::*;
    use crate::connection::client_memory::ClientMemory;

    const MAX: usize = 100_000_000;

    fn all() -> Arc<Subscribers> {
        Arc::new(Subscribers::new(Arc::new(ClientMemory::new(MAX))))
    }

    #[test]
    fn they_end_with_their_client() {
        let all = all();
        let (mut one, mut two) = (
            Subscriptions::new(1, all.clone()),
            Subscriptions::new(2, all.clone()),
        );
        for client in [&mut one, &mut two] {
            client.add(SubscriptionKind::Channel, "a".into());
            client.add(SubscriptionKind::Channel, "a".into());
            client.add(SubscriptionKind::Pattern, "a*".into());
        }
        assert_eq!(
            (one.count(), all.count(SubscriptionKind::Channel, b"a")),
            (2, 2)
        );
        let mailboxes = [&one, &two].map(|client| Arc::clone(client.mailbox().unwrap()));
        let deliver = || {
            all.deliver(&"a".into(), &"x".into(), Duration::ZERO);
            mailboxes.each_ref().map(|mailbox| mailbox.take_all().len())
        };
        assert_eq!(deliver(), [2, 2]);
        one.remove(SubscriptionKind::Channel, &"a".into());
        one.remove(SubscriptionKind::Channel, &"a".into());
        assert_eq!(deliver(), [1, 2]);
        drop(two);
        assert_eq!(
            (
                all.name_count(SubscriptionKind::Channel),
                all.name_count(SubscriptionKind::Pattern)
            ),
            (0, 1)
        );
        drop(one);
        assert_eq!(
            (
                all.name_count(SubscriptionKind::Channel),
                all.name_count(SubscriptionKind::Pattern)
            ),
            (0, 0)
        );
    }

    #[test]
    fn their_names_are_bounded() {
        let mut client = Subscriptions::new(1, all());
        let names: Vec<Bytes> = (0..70_000).map(|n| format!("{n}").into()).collect();
        let long = vec![Bytes::from(vec![b'x'; MAX / 2])];
        let refused = client.add_all(SubscriptionKind::Channel, long, |_, _| {});
        assert!(refused.is_err());
        assert_eq!(client.count(), 0);
        let mut counts = Vec::new();
        let done = |_, count| counts.push(count);
        client
            .add_all(SubscriptionKind::Pattern, names, done)
            .unwrap();
        assert_eq!(counts, (1..=70_000).collect::<Vec<_>>());
        assert!(client.bytes > 70_000 * SUBSCRIPTION_BYTES);
        client.clear();
        assert_eq!(client.bytes, 0);
    }

    #[test]
    fn their_names_count_for_all_clients_together() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let all = Arc::new(Subscribers::new(client_memory.clone()));
        let one = 8 * 1024 * 1024;
        let names = || vec![Bytes::from(vec![b'x'; one - SUBSCRIPTION_BYTES]); 2];
        let mut clients: Vec<_> = (0..4).map(|n| Subscriptions::new(n, all.clone())).collect();
        for client in &mut clients {
            client
                .add_all(SubscriptionKind::Channel, names(), |_, _| {})
                .unwrap();
        }
        // Each name was given twice and is kept once.
        assert_eq!(client_memory.bytes(), clients.len() * one);
        let mut last = Subscriptions::new(9, all);
        let refused = last
            .add_all(SubscriptionKind::Channel, names(), |_, _| {})
            .unwrap_err();
        assert!(refused.line().starts_with("OOM "), "{}", refused.line());
        clients.clear();
        last.add_all(SubscriptionKind::Channel, names(), |_, _| {})
            .unwrap();
        assert_eq!(client_memory.bytes(), one);
        drop(last);
        assert_eq!(client_memory.bytes(), 0);
    }

    #[test]
    fn those_that_are_furthest_behind_are_dropped_when_too_much_waits() {
        let client_memory = Arc::new(ClientMemory::new(MAX));
        let all = Arc::new(Subscribers::new(client_memory.clone()));
        let mut clients: Vec<_> = (0..6).map(|n| Subscriptions::new(n, all.clone())).collect();
        let channels: Vec<Bytes> = (0..6).map(|n| format!("{n}").into()).collect();
        for (client, channel) in clients.iter_mut().zip(&channels) {
            client.add(SubscriptionKind::Channel, channel.clone());
        }
        // 25 of them fit, one more is too much.
        let payload = Bytes::from(vec![b'x'; MAX / 4 / 25 - 20_000]);
        // The first client has the most messages, the last next to nothing.
        all.deliver(&channels[5], &"x".into(), Duration::ZERO);
        for _ in 0..5 {
            for channel in &channels[1..5] {
                all.deliver(channel, &payload, Duration::ZERO);
            }
        }
        for _ in 0..6 {
            assert_eq!(clients[0].mailbox().unwrap().loss(), None);
            all.deliver(&channels[0], &payload, Duration::ZERO);
        }
        let overrun = clients
            .iter()
            .map(|c| c.mailbox().unwrap().loss().is_some());
        assert_eq!(
            overrun.collect::<Vec<_>>(),
            [true, false, false, false, false, false]
        );
        assert!(client_memory.bytes() < MAX / 4);
        all.deliver(&channels[1], &payload, Duration::ZERO);
        assert_eq!(clients[1].mailbox().unwrap().take_all().len(), 6);
        drop(clients);
        assert_eq!(client_memory.bytes(), 0);
    }
}
