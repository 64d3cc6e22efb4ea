//! The reply to `PUBLISH`: how many subscriptions in the cluster its message reaches.
//!
//! The question leaves before the message, on the same links. So a subscriber is counted if its
//! subscription was acknowledged before, even if it leaves as soon as it has the message.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_resp::Value;
use parking_lot::Mutex;

use crate::outcome::{Outcome, Wait};
use crate::spec::{Context, ReplyMode};
use crate::survey::question::{MemberAnswer, MemberQuestion, answers_of};

/// Most channels whose counts a script remembers, and the longest of their names: a few megabytes.
/// For others it asks each time.
const REMEMBERED_MAX: usize = 4_096;
const REMEMBERED_NAME_BYTES_MAX: usize = 1_024;

/// What the other members have counted for the channels of one script. It holds its keys while it
/// waits for them, so it asks once for each channel. In Redis no client subscribes meanwhile either.
#[derive(Debug, Default)]
pub(crate) struct KnownAudiences(Mutex<HashMap<Bytes, u64>>);

impl KnownAudiences {
    fn of(&self, channel: &Bytes) -> Option<u64> {
        self.0.lock().get(channel).copied()
    }

    fn remember(&self, channel: Bytes, count: u64) {
        let mut known = self.0.lock();
        if known.len() < REMEMBERED_MAX && channel.len() <= REMEMBERED_NAME_BYTES_MAX {
            known.insert(channel, count);
        }
    }
}

/// Publishes a message, and counts its receivers. Later commands do not wait for the count.
pub fn publish(context: &mut Context<'_>, channel: Bytes, payload: &Bytes) -> Outcome {
    let (node, shared, session) = (context.node, context.shared, &mut *context.session);
    let known = node
        .is_in_turn()
        .then(|| Arc::clone(session.audiences.get_or_insert_default()));
    let elsewhere = match shared.answers_per_node() || session.replies != ReplyMode::On {
        true => Some(0),
        false => known.as_ref().and_then(|known| known.of(&channel)),
    };
    let survey = match elsewhere {
        Some(_) => None,
        None => MemberQuestion::Receivers(channel.clone()).send(node),
    };
    let told = node.publish(&channel, payload);
    // The messages of a turn are delivered when it has taken effect.
    let here = match node.is_in_turn() {
        true => shared.subscribers.receivers(&channel),
        false => told,
    };
    let reply = move |elsewhere: u64| Value::number(elsewhere.saturating_add(here as u64));
    let Some(survey) = survey else {
        return reply(elsewhere.unwrap_or_default()).into();
    };
    let remembered = known.map(|known| (known, channel));
    Outcome::later(Wait::Replies, async move {
        // The message is out, so the command has not failed, whatever a member answers.
        let answers = answers_of(&survey.result().await).unwrap_or_default();
        let elsewhere = MemberAnswer::sum(&answers);
        if let Some((known, channel)) = remembered {
            known.remember(channel, elsewhere);
        }
        Ok(reply(elsewhere))
    })
}
