//! `PUBLISH`: when its message leaves, and how many subscriptions in the cluster it reaches.
//!
//! Messages that follow each other in a pipeline share one [burst](OpenBurst), and one round trip for their counts.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_node::request::RequestError;
use netdb_resp::Value;
use netdb_runtime::{BurstAudience, Handle, Listener, OpenBurst, Patience};

use super::audience::receivers;
use super::keyspace_events::Events;
use crate::outcome::{Outcome, Wait};
use crate::spec::{Body, CommandFlags, Context, ReplyMode};
use crate::survey::question::{MemberQuestion, answers_of};

/// A message of this length is never postponed, because a postponed message does not wait for crowded links.
const LONG_BYTES: usize = 16 * 1024;

/// Publishes a message, and counts its receivers. Later commands do not wait for the count.
///
/// A subscriber must find the earlier writes of the connection through any node, so the message is postponed
/// while one of them is pending. A script or a transaction has waited for such writes before it began.
pub fn publish(context: &mut Context<'_>, channel: Bytes, payload: Bytes) -> Outcome {
    let session = &mut *context.session;
    let asks = !context.shared.settings.answers_per_node() && session.replies == ReplyMode::On;
    if context.node.is_in_turn() {
        return publish_in_turn(context, channel, &payload, asks);
    }
    let is_atomic = session.is_scripted || session.transaction.is_running();
    if is_atomic || !session.causal_session.has_pending_write() {
        let (burst, last) = (&mut context.burst, &mut session.pending_audience);
        let outcome = send(context.node, burst, last, channel, payload, asks);
        // A client that listens gets its own message before the reply. The next command must see whether a long
        // message has crowded the links.
        if is_atomic || burst.is_full() || session.subscriptions.mailbox().is_some() {
            burst.send();
        }
        return outcome;
    }
    let node = context.node.clone();
    let work = async move {
        let outcome = send(
            &node,
            &mut node.open_burst(),
            &mut Weak::new(),
            channel,
            payload,
            asks,
        );
        outcome.settled().await
    };
    Outcome::Later(Box::pin(work), Wait::Writes)
}

/// Whether a command must wait for the earlier replies of its connection. Otherwise a message could leave
/// before an earlier write is acknowledged, or before a postponed message.
pub(crate) fn may_misplace_message(
    context: &Context<'_>,
    command: &Vec<Bytes>,
    has_postponed: bool,
) -> bool {
    let publishes = |command: &[Bytes]| {
        (context.table.row_of(command)).is_some_and(|row| row.is(CommandFlags::TO_CHANNEL))
    };
    if has_postponed && !publishes(command) && !is_silent(context, command) {
        return true;
    }
    context.session.causal_session.has_pending_write()
        && context
            .commands_run_by(command)
            .iter()
            .any(|one| publishes(one))
        && !(publishes(command) && may_be_postponed(context, command))
}

/// Whether a `PUBLISH` with these words may be postponed while its connection goes on. A long message must
/// wait for crowded links when it leaves, and a client that listens gets its own message before the reply.
fn may_be_postponed(context: &Context<'_>, command: &[Bytes]) -> bool {
    command.iter().map(Bytes::len).sum::<usize>() < LONG_BYTES
        && context.session.subscriptions.mailbox().is_none()
}

/// Whether a command is known to publish nothing, not even a keyspace event, and to begin no subscription.
fn is_silent(context: &Context<'_>, command: &[Bytes]) -> bool {
    let has_events = context.events().are_told() || context.events().has(Events::MISSED);
    let row = context.table.row_of(command);
    !has_events && row.is_some_and(|row| matches!(row.body, Some(Body::InBatch(_))))
}

/// Adds a message to a burst, which must leave before the outcome is awaited. `last` is set to the audience
/// that the outcome waits for.
fn send(
    node: &Handle,
    burst: &mut OpenBurst<'_>,
    last: &mut Weak<BurstAudience>,
    channel: Bytes,
    payload: Bytes,
    asks: bool,
) -> Outcome {
    // A stopping node refuses writes, and the message may tell of an earlier write of its pipeline.
    if node.lifecycle().is_stopping() {
        return Outcome::Known(Err(RequestError::ShuttingDown.into()));
    }
    let here = burst.push(channel, payload);
    let Some((audience, place)) = asks.then(|| burst.count_last()).flatten() else {
        return reply(here, 0).into();
    };
    *last = Arc::downgrade(&audience);
    Outcome::later(Wait::Replies, async move {
        Ok(reply(here, audience.count(place).await))
    })
}

/// Publishes a message of a script. It is delivered only when the script has taken effect.
fn publish_in_turn(
    context: &mut Context<'_>,
    channel: Bytes,
    payload: &Bytes,
    asks: bool,
) -> Outcome {
    let node = context.node;
    node.publish(&channel, payload);
    let here = context.shared.subscribers.receivers(&channel);
    let known = context.session.audiences.get_or_insert_default().clone();
    let elsewhere = known.lock().of(&channel);
    let ask = || MemberQuestion::Receivers(channel.clone()).send(node);
    let Some(survey) = (asks && elsewhere.is_none()).then(ask).flatten() else {
        return reply(here, elsewhere.unwrap_or_default()).into();
    };
    let further = known.lock().further_question();
    let further = further.and_then(|question| question.send(node));
    Outcome::later(Wait::Replies, async move {
        let result = survey.result_with(Patience::ExceptStalling).await;
        let elsewhere = receivers(&result);
        known.lock().learn_one(channel, elsewhere, result.waited);
        if let Some(further) = further {
            let result = further.result_with(Patience::ExceptStalling).await;
            if let (0, Ok(answers)) = (result.late, answers_of(&result)) {
                known.lock().learn_all(answers);
            }
        }
        Ok(reply(here, elsewhere))
    })
}

fn reply(here: usize, elsewhere: u64) -> Value {
    Value::number(elsewhere.saturating_add(here as u64))
}
