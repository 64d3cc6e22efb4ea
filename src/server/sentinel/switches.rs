//! Tells clients when another member is the master.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::{Handle, MemberView};
use tokio::sync::broadcast;

use super::answers::SentinelView;
use crate::pubsub::subscribers::SubscriptionKind::Channel;
use crate::state::ServerState;

pub(super) static CHANNEL: Bytes = Bytes::from_static(b"+switch-master");

/// How often a node looks who the master is: a small part of the time that an election takes.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A change of the master.
pub(crate) struct Switch {
    old: MemberView,
    new: MemberView,
    /// This node stands in for a master that has no port for a client.
    me: Option<MemberView>,
    names: BTreeSet<Bytes>,
}

impl Switch {
    /// The message for each name, with the addresses that this client can use.
    pub(super) fn messages(&self, view: &SentinelView<'_>) -> Vec<Bytes> {
        let endpoint = |member| {
            view.endpoint_of(member)
                .or_else(|| view.endpoint_of(self.me.as_ref()?))
        };
        let ends = endpoint(&self.old).zip(endpoint(&self.new));
        let Some((old, new)) = ends.filter(|(old, new)| old != new) else {
            return Vec::new();
        };
        let addresses = format!(" {} {} {} {}", old.0, old.1, new.0, new.1);
        let message = |name: &Bytes| [&name[..], addresses.as_bytes()].concat().into();
        self.names.iter().map(message).collect()
    }
}

/// Tells the subscribers of the client port and of Sentinel's `port` of each switch, for ever.
pub(super) async fn tell_switches(
    node: Handle,
    shared: Arc<ServerState>,
    port: broadcast::Sender<Arc<Switch>>,
) {
    let view = SentinelView {
        node: &node,
        reached_at: Ipv4Addr::LOCALHOST.into(),
        is_encrypted: false,
        own_port: None,
    };
    let mut known: Option<MemberView> = None;
    loop {
        if known
            .as_ref()
            .is_none_or(|known| known.id != node.operator().best_member())
            && let members = node.operator().members()
            && let Some((new, _)) = view.master(&members)
            && let Some(old) = known.replace(new.clone()).filter(|old| old.id != new.id)
        {
            let switch = Switch {
                old,
                new: new.clone(),
                me: members.iter().find(|one| one.me).cloned(),
                names: shared.sentinel.names(&node.profile().server.sentinel_names),
            };
            publish(&node, &shared, &switch);
            drop(port.send(Arc::new(switch)));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Until a client has used this node as a Sentinel, a program that listens to all channels hears only
/// what programs publish.
fn publish(node: &Handle, shared: &ServerState, switch: &Switch) {
    if shared.sentinel.is_used() || shared.subscribers.count(Channel, &CHANNEL) > 0 {
        shared.subscribers.deliver_each(&CHANNEL, |id| {
            let client = shared.clients.get(id);
            client.map_or(Vec::new(), |of| {
                switch.messages(&SentinelView::of(node, &of))
            })
        });
    }
}
