//! What a script knows of the subscribers on other nodes, so that it need not ask for each message.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_runtime::SurveyResult;
use parking_lot::{Mutex, MutexGuard};

use super::mailbox::SHARD_MARK;
use super::subscribers::SubscriptionKind;
use crate::glob;
use crate::survey::question::{MemberAnswer, MemberQuestion, answers_of};

/// Most channels whose counts a script remembers, and the longest of their names: a few megabytes.
const REMEMBERED_MAX: usize = 4_096;
const REMEMBERED_NAME_BYTES_MAX: usize = 1_024;

/// A script that has waited so long for single channels asks for all subscriptions, which seldom
/// takes longer. Otherwise one that publishes to thousands of channels would run out of time.
const WAITED_MAX: Duration = Duration::from_millis(20);

/// What a script has learnt of the subscribers on other nodes. It holds its keys while it waits for
/// members, so it asks seldom. In Redis no client subscribes during a script either.
#[derive(Debug, Default)]
pub(super) struct KnownAudiences {
    /// The number of receivers by channel, without those that `patterns` counts.
    channels: HashMap<Bytes, u64>,
    patterns: Vec<(Bytes, u64)>,
    /// Whether a channel that is not in `channels` has no subscribers by its name.
    has_all: bool,
    has_asked_for_all: bool,
    waited: Duration,
}

/// Shared by a script's session and the surveys that it waits for.
#[derive(Clone, Debug, Default)]
pub struct SharedAudiences(Arc<Mutex<KnownAudiences>>);

impl SharedAudiences {
    pub(super) fn lock(&self) -> MutexGuard<'_, KnownAudiences> {
        self.0.lock()
    }
}

impl KnownAudiences {
    pub(super) fn of(&self, channel: &Bytes) -> Option<u64> {
        let named = self.channels.get(channel).copied();
        let named = named.or(self.has_all.then_some(0))?;
        let is_shard = channel.starts_with(SHARD_MARK);
        let patterns = self.patterns.iter();
        let matching = patterns.filter(|(pattern, _)| !is_shard && glob::matches(pattern, channel));
        Some(matching.fold(named, |sum, (_, count)| sum.saturating_add(*count)))
    }

    /// The question for all subscriptions, if it is due. The caller also asks for the single
    /// channel, because a member may have too many subscriptions to list.
    pub(super) fn further_question(&mut self) -> Option<MemberQuestion> {
        let is_due = self.waited >= WAITED_MAX && !self.has_asked_for_all;
        self.has_asked_for_all |= is_due;
        is_due.then_some(MemberQuestion::Subscriptions)
    }

    pub(super) fn learn_one(&mut self, channel: Bytes, count: u64, waited: Duration) {
        self.waited = self.waited.saturating_add(waited);
        if self.channels.len() < REMEMBERED_MAX && channel.len() <= REMEMBERED_NAME_BYTES_MAX {
            self.channels.insert(channel, count);
        }
    }

    pub(super) fn learn_all(&mut self, answers: Vec<MemberAnswer>) {
        self.channels.clear();
        self.has_all = true;
        let all = answers.into_iter().flat_map(|answer| match answer {
            MemberAnswer::Subscriptions(all) => all,
            _ => Vec::new(),
        });
        for (kind, name, count) in all {
            let channel: Bytes = match kind {
                SubscriptionKind::Channel => name,
                SubscriptionKind::Shard => [SHARD_MARK, &name].concat().into(),
                SubscriptionKind::Pattern => {
                    self.patterns.push((name, count));
                    continue;
                }
            };
            let sum = self.channels.entry(channel).or_default();
            *sum = sum.saturating_add(count);
        }
    }
}

/// The sum of the members' counts. Errors count as zero: the message has been sent, so `PUBLISH`
/// must not fail.
pub(super) fn receivers(result: &SurveyResult) -> u64 {
    MemberAnswer::sum(&answers_of(result).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_that_has_waited_long_asks_once_for_all_subscriptions() {
        use SubscriptionKind::{Channel, Pattern, Shard};
        let mut known = KnownAudiences::default();
        let shard = Bytes::from([SHARD_MARK, b"ab"].concat());
        let counts = |known: &KnownAudiences| {
            let channels = ["ab".into(), "ac".into(), "b".into(), shard.clone()];
            channels.map(|channel: Bytes| known.of(&channel))
        };
        known.learn_one("ab".into(), 7, WAITED_MAX / 2);
        assert_eq!(known.further_question(), None);
        known.learn_one("b".into(), 0, WAITED_MAX / 2);
        assert_eq!(counts(&known), [Some(7), None, Some(0), None]);
        assert!(known.further_question().is_some() && known.further_question().is_none());
        let one = vec![(Channel, "ab".into(), 1), (Pattern, "*b".into(), 2)];
        let two = vec![(Channel, "ab".into(), 4), (Shard, "ab".into(), 8)];
        known.learn_all([one, two].map(MemberAnswer::Subscriptions).to_vec());
        assert_eq!(counts(&known), [7, 0, 2, 8].map(Some));
    }
}
