//! Tells clients when another member is the master.

use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::Handle;

use super::answers::SentinelView;
use crate::pubsub::subscribers::Subscribers;
use crate::pubsub::subscribers::SubscriptionKind::Channel;
use crate::state::ServerSettings;

pub(super) static CHANNEL: Bytes = Bytes::from_static(b"+switch-master");

/// How often a node looks who the master is: a small part of the time that an election takes.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Passes on the message for each name of the cluster whenever the master changes, for ever.
pub(super) async fn watch(node: &Handle, mut tell: impl FnMut(Bytes)) {
    let view = SentinelView {
        node,
        reached_at: Ipv4Addr::LOCALHOST.into(),
        is_encrypted: false,
        own_port: None,
    };
    let mut known = None;
    loop {
        if known.is_none_or(|(id, _)| id != node.operator().best_member())
            && let Some((member, new)) = view.master(&node.operator().members())
            && let Some((_, old)) = known
                .replace((member.id, new))
                .filter(|(_, old)| *old != new)
        {
            for name in &node.profile().server.sentinel_names {
                tell(
                    format!(
                        "{name} {} {} {} {}",
                        old.ip(),
                        old.port(),
                        new.ip(),
                        new.port()
                    )
                    .into(),
                );
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Tells the subscribers on the client port, once a client has used this node as a Sentinel. Until
/// then a program that listens to all channels hears only what programs publish.
pub(crate) async fn tell_switches(
    node: &Handle,
    subscribers: &Subscribers,
    settings: &ServerSettings,
) {
    watch(node, |message| {
        if settings.is_sentinel() || subscribers.count(Channel, &CHANNEL) > 0 {
            subscribers.deliver(&CHANNEL, &message);
        }
    })
    .await;
}
