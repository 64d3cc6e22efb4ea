//! How a server answers a question: that of another member, or of its own client.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::codec;
use netdb_runtime::{Handle, Listener, SurveyReturn, own_task};

use super::question::{MemberAnswer, MemberQuestion};
use crate::access::adopt_change;
use crate::client_record::listed_line;
use crate::failure::Failure;
use crate::monitoring::MemberLoad;
use crate::state::ServerState;

/// Most bytes of all subscriptions that a member gives a script, which keeps them until it ends: some
/// 200,000 names. With more, the script goes on asking for each channel.
const COUNTED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Answers the question of another member.
pub(crate) fn respond(
    node: Handle,
    shared: &Arc<ServerState>,
    question: &Bytes,
    back: SurveyReturn,
) {
    let Ok(question) = codec::decode_message::<MemberQuestion>(question) else {
        return back.send(None);
    };
    if let MemberQuestion::Snapshot(id, step) = question {
        return shared.snapshots.respond(node, id, step, back);
    }
    let is_about_users = question == MemberQuestion::Users;
    if !is_about_users && !question.has_long_answer() {
        let answer = answer(&node, shared, &question);
        return back.send(answer.encode());
    }
    // The member's stream also carries its writes, which must not wait behind a long list or a disk.
    let shared = Arc::clone(shared);
    tokio::spawn(own_task(async move {
        let answer = if is_about_users && let Err(error) = adopt_change(&node, &shared).await {
            MemberAnswer::Failed(format!(
                "ERR the user is changed, but the member {} cannot read the change: {error}",
                node.profile().name
            ))
        } else {
            answer(&node, &shared, &question)
        };
        back.send(answer.encode());
    }));
}

/// The answer of this node.
pub(super) fn answer(
    node: &Handle,
    shared: &ServerState,
    question: &MemberQuestion,
) -> MemberAnswer {
    let subscribers = &shared.subscribers;
    match question {
        MemberQuestion::Receivers(channel) => {
            MemberAnswer::Count(subscribers.receivers(channel) as u64)
        }
        MemberQuestion::Subscribers(kind, names) => {
            let count = |name: &Bytes| subscribers.count(*kind, name) as u64;
            MemberAnswer::Counts(names.iter().map(count).collect())
        }
        MemberQuestion::Names(kind, pattern) => {
            MemberAnswer::Names(subscribers.names(*kind, pattern.as_deref()))
        }
        MemberQuestion::Clients(filter) => {
            let clients = filter.select(node, shared).into_iter();
            let lines = clients.map(|client| listed_line(node, shared, &client));
            MemberAnswer::Lines(lines.collect())
        }
        MemberQuestion::Sentinel(name, reader) => {
            shared.sentinel.note(name, *reader);
            MemberAnswer::Done
        }
        MemberQuestion::Kill(filter) => {
            let clients = filter.select(node, shared);
            for client in &clients {
                client.stop().cancel();
            }
            MemberAnswer::Count(clients.len() as u64)
        }
        MemberQuestion::Unblock { client, fails } => {
            let ending = if *fails {
                Err(Failure::new(
                    "UNBLOCKED client unblocked via CLIENT UNBLOCK",
                ))
            } else {
                Ok(())
            };
            let client = shared.clients.get(*client);
            let was_blocked = client.is_some_and(|client| client.unblocker().unblock(ending));
            MemberAnswer::Count(was_blocked.into())
        }
        MemberQuestion::Invalidate { client, keys } => {
            subscribers.tell_redirected(*client, keys);
            MemberAnswer::Count(shared.clients.get(*client).is_some().into())
        }
        MemberQuestion::Groups => MemberAnswer::Groups(node.operator().decisions().reports()),
        MemberQuestion::Users | MemberQuestion::Snapshot(..) => MemberAnswer::Done,
        MemberQuestion::Refusals => MemberAnswer::Refusals(shared.access.log().entries()),
        MemberQuestion::ForgetRefusals => {
            shared.access.log().clear();
            MemberAnswer::Done
        }
        MemberQuestion::Load(after_s) => MemberAnswer::Load(MemberLoad::of(node, shared, *after_s)),
        MemberQuestion::HotKeys => MemberAnswer::HotKeys(shared.monitor.hot_keys().hottest()),
        MemberQuestion::KeyUse(namespace, key) => {
            MemberAnswer::KeyUse(shared.monitor.key_uses().of(*namespace, key))
        }
        MemberQuestion::Subscriptions => match subscribers.counts(COUNTED_BYTES_MAX) {
            Some(all) => MemberAnswer::Subscriptions(all),
            None => MemberAnswer::Failed("ERR too many subscriptions".to_owned()),
        },
    }
}
