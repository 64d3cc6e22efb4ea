//! Asks a copy for its clock until a [wait](super::wait) ends.

use std::time::Duration;

use netdb_core::clock::DotSet;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, ConsistencyLevel, Effect, Reply, ReplyTo, Request, Requester, Waiter,
};

use super::wait::{CopyWait, Holder, Lack, Wanted};
use crate::data::Data;

/// The first and the longest pause between two questions. It doubles each time: nearly every write
/// arrives within a round trip; the others wait for sync or for a node.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Most waits that are looked at after messages have arrived: the latest ones. The others end after
/// their pause, so that many waiting clients do not slow down the sync for which they wait.
const LOOKED_AT_MAX: usize = 64;

impl Data {
    /// Waits until a copy of a partition has `dots`. The reply is an effect: `Reply::Exists(true)` as
    /// soon as it has them. The first question at or after the `deadline` is the last one: the reply
    /// is then `Reply::Exists(false)`, or the error with which the copy has answered. A disk that does
    /// not exist is an error at once.
    pub fn wait_for_writes(
        &self,
        now: Now,
        (holder, partition): (Holder, PartitionId),
        (dots, deadline): (DotSet, Option<Instant>),
        client: impl Requester,
        effects: &mut Vec<Effect>,
    ) {
        let wait = CopyWait {
            waiter: Waiter::new(client),
            partition,
            holder,
            wanted: Wanted { dots, deadline },
            asked: now.mono,
            pause: PAUSE_MIN,
            is_here: false,
            paused: self.paused.clone(),
        };
        self.ask_for_clock(&mut Call::new(now, effects), wait);
    }

    fn ask_for_clock(&self, call: &mut Call<'_>, mut wait: CopyWait) {
        (wait.asked, wait.is_here) = (call.now().mono, false);
        let (partition, holder) = (wait.partition, wait.holder);
        let owner = match holder {
            Holder::Serving => None,
            Holder::Owner(owner) | Holder::DiskOf(owner) => Some(owner),
        };
        if owner.is_some_and(|id| id != self.me && !self.view.load().reachable.contains(&id)) {
            return call.push(wait.answered(Reply::Exists(false)));
        }
        let on_disk = matches!(holder, Holder::DiskOf(_));
        let mut wait = Some(wait);
        let client = &mut || {
            let wait = wait.take()?;
            Some(ReplyTo::Wait(Box::new(|answer| wait.answered(answer))))
        };
        let request = Request::Progress { partition, on_disk };
        let answer = self.ask_copy(call, owner, (request, ConsistencyLevel::One), client);
        if let Some(mut wait) = wait {
            wait.is_here = matches!(answer, Some(Reply::Progress(_)));
            call.push(wait.answered(answer.unwrap_or(Reply::Exists(false))));
        }
    }

    /// Ends the waits for writes that have just arrived.
    pub(crate) fn end_waits(&self, call: &mut Call<'_>) {
        self.barrier.release_replies(&self.shards, call);
        self.watermarks
            .check(call.now().mono, &self.shards, &self.view.load());
        for wait in self.paused.take(LOOKED_AT_MAX, |wait| wait.is_here) {
            let shard = self.shards.of(wait.partition).lock();
            let clock = shard.partition(wait.partition).map(|copy| copy.clock());
            let lack = wait.wanted.lack(call.now().mono, clock);
            drop(shard);
            match lack {
                Lack::Something => wait.pause(),
                // Another copy may serve the clients by now.
                _ => self.ask_for_clock(call, wait),
            }
        }
    }

    /// Does what is due for the waits: asks copies again, and fetches writes whose pushes are late.
    pub(crate) fn tend_waits(&self, call: &mut Call<'_>) {
        self.fetch_awaited(call);
        let now = call.now().mono;
        for mut wait in self.paused.take(usize::MAX, |wait| wait.due() <= now) {
            if !wait.waiter.has_gone() {
                wait.pause = (wait.pause * 2).min(PAUSE_MAX);
                self.ask_for_clock(call, wait);
            }
        }
    }
}
