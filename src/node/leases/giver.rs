//! A *giver*: another owner that this node asks for promises.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Grant, SnapshotProgress, WriteWait};

use super::round_trip::RoundTrip;
use super::suspects::FORGIVEN_AFTER;
use super::{EPOCH_BITS, LEASE, Permit, RENEWAL};

/// An owner without a link that has not answered for so long is silent.
pub(super) const SILENCE: Duration = Duration::from_secs(2);

/// An owner whose link works is silent after so long without an answer. It is busy with a large
/// value or script, or hangs.
pub(crate) const BUSY_SILENCE: Duration = Duration::from_secs(10);

/// A snapshot that the copies have not reached in this time is replaced: its giver may have lost the writes.
const SNAPSHOT_MAX: Duration = Duration::from_secs(1);

/// A snapshot without a promise is replaced sooner, because every later request waits for the next snapshot.
const UNPROMISED_SNAPSHOT_MAX: Duration = LEASE;

/// After lacking a giver's writes for this long, the copy counts as far behind: fetching them may
/// take minutes.
const BEHIND_AFTER: Duration = Duration::from_millis(100);

/// After a single stall an owner gets promises again within this time.
const REFUSED_ONCE_MAX: Duration = Duration::from_millis(1_200);

/// What this node has asked of one owner, and what it has got.
#[derive(Default)]
pub(super) struct Giver {
    /// When the last request was sent, and the last one that was answered.
    asked: Option<Instant>,
    answered: Option<Instant>,
    /// For how long this node has run and asked since the last answer.
    silence: Duration,
    /// Whether that silence has exceeded the time that the giver was allowed.
    is_late: bool,
    /// When the giver last answered after it had been late, and when it did so before.
    late_answers: [Option<Instant>; 2],
    round_trip: RoundTrip,
    /// Whether the giver has said that it stops.
    is_stopping: bool,
    /// Until when this node may begin the writes that the giver has forwarded, and the lowest epoch
    /// that is not withdrawn.
    permit: (Instant, u64),
    word: Word,
}

/// What a giver has said under the present roster.
#[derive(Default)]
struct Word {
    is_recovering: bool,
    agreed_until: Option<Instant>,
    /// Since when the giver has kept answering without a promise.
    refused_since: Option<Instant>,
    /// Until when each suspect is excused.
    excuses: BTreeMap<NodeId, Instant>,
    /// The id of the last snapshot, and when that came.
    snapshot: Option<(u64, Instant)>,
    /// The writes of that snapshot that the copies lack, and since when they have lacked any.
    wait: WriteWait,
    lacking_since: Instant,
    /// The writes of an earlier snapshot that have not come in [`UNPROMISED_SNAPSHOT_MAX`], and are still lacking.
    backlog: WriteWait,
    /// The latest arrival of a request for which the copies are current once they have the backlog.
    backlog_current_until: Option<Instant>,
    /// The latest arrival of a request for which the copies are current. `lacking_current_until`
    /// applies to the copies that lack writes of the snapshot.
    current_until: Option<Instant>,
    lacking_current_until: Option<Instant>,
}

impl Word {
    /// For how long the copies may try to reach a snapshot before the giver is asked for a new one.
    fn snapshot_max(&self) -> Duration {
        match self.refused_since {
            None => SNAPSHOT_MAX,
            Some(_) if self.backlog.lacking().is_empty() => UNPROMISED_SNAPSHOT_MAX,
            // No snapshot is reached before the backlog, and the other copies need a new one for each request.
            Some(_) => Duration::ZERO,
        }
    }

    /// Replaces the snapshot by one that was `asked` for then, and whose `lacking` writes are awaited from now on.
    fn await_snapshot(&mut self, now: Instant, asked: Instant, id: u64, lacking: WriteWait) {
        if self.wait.lacking().is_empty() {
            (self.lacking_current_until, self.lacking_since) = (self.current_until, now);
        }
        let is_overdue = |(_, came)| now.since(came) >= UNPROMISED_SNAPSHOT_MAX;
        let was_overdue = self.snapshot.replace((id, now)).is_some_and(is_overdue);
        let abandoned = std::mem::replace(&mut self.wait, lacking);
        if was_overdue && self.backlog.lacking().is_empty() {
            self.backlog = abandoned;
            self.backlog_current_until = self.current_until.min(Some(asked));
        }
        // The answer to an earlier question may not name all writes of the backlog.
        if Some(asked) >= self.backlog_current_until {
            let lacking = self.wait.lacking();
            (self.backlog)
                .prune(&|id, dots| lacking.get(&id).is_some_and(|all| all.intersects(dots)));
        }
    }
}

impl Giver {
    pub(super) fn asked(&self) -> Option<Instant> {
        self.asked
    }

    pub(super) fn answered(&self) -> Option<Instant> {
        self.answered
    }

    /// Whether the giver has sent its clocks under the present roster.
    pub(super) fn has_granted(&self) -> bool {
        self.word.snapshot.is_some()
    }

    pub(super) fn owes_answer(&self) -> bool {
        self.answered < self.asked
    }

    /// Whether the giver has left a request unanswered, and has answered none since.
    pub(super) fn was_missed(&self) -> bool {
        !self.silence.is_zero()
    }

    pub(super) fn is_late(&self) -> bool {
        self.is_late
    }

    /// For how long the giver has not answered, if it is late.
    pub(super) fn lateness(&self) -> Option<Duration> {
        self.is_late.then_some(self.silence)
    }

    /// Whether the giver has been late twice within [`FORGIVEN_AFTER`].
    pub(super) fn keeps_stalling(&self, now: Instant) -> bool {
        self.late_answers[1].is_some_and(|at| now < at + FORGIVEN_AFTER)
    }

    /// Forgets the giver's late answers. Called after a stall of this node, which makes every answer late.
    pub(super) fn forgive_stalls(&mut self) {
        self.late_answers = [None; 2];
    }

    pub(super) fn round_trip(&self, now: Instant) -> Duration {
        self.round_trip.at(now)
    }

    pub(super) fn is_silent(&self, is_reachable: bool) -> bool {
        self.silence >= BUSY_SILENCE
            || !is_reachable && (self.is_stopping || self.silence >= SILENCE)
    }

    /// A link to the giver has come up, over which it has had no time to answer yet.
    pub(super) fn note_link(&mut self) {
        (self.is_stopping, self.silence) = (false, self.silence.min(SILENCE));
    }

    pub(super) fn set_stopping(&mut self, is_stopping: bool) {
        self.is_stopping = is_stopping;
    }

    /// Notes a request. Returns the snapshot to name in it, and whether writes of that are missing.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        late_after: Duration,
    ) -> (Option<u64>, SnapshotProgress) {
        if let Some(asked) = self.asked.filter(|_| self.owes_answer()) {
            // The added silence is capped: a longer pause was a stall of this process, and says
            // nothing of the giver.
            self.silence += now.since(asked).min(RENEWAL + RENEWAL / 2);
            self.is_late |= self.silence >= late_after;
        }
        self.asked = Some(now);
        let (id, came) = self.word.snapshot.unzip();
        let progress = match came.filter(|_| !self.lacking().is_empty()) {
            None => SnapshotProgress::Reached,
            Some(came) if now.since(came) < self.word.snapshot_max() => SnapshotProgress::Fetching,
            Some(_) => SnapshotProgress::Abandoned,
        };
        (id, progress)
    }

    /// The giver has answered the request that was `sent` then, with a permit of this `length`. Returns
    /// whether the answer names a new withdrawal.
    pub(super) fn hear(
        &mut self,
        now: Instant,
        sent: Instant,
        withdrawn_below: u64,
        length: Duration,
    ) -> bool {
        self.round_trip.add(now, now.since(sent));
        if self.is_late {
            self.late_answers = [Some(now), self.late_answers[0]];
        }
        (self.silence, self.is_late) = (Duration::ZERO, false);
        let (until, known) = &mut self.permit;
        if self.answered <= Some(sent) {
            (self.answered, *until) = (Some(sent), sent + length);
            if !are_of_one_process(*known, withdrawn_below) {
                *known = withdrawn_below >> EPOCH_BITS << EPOCH_BITS;
            }
        }
        // Requests may overtake each other as datagrams, so a later one may have the older answer.
        let is_new = are_of_one_process(*known, withdrawn_below) && *known < withdrawn_below;
        if is_new {
            *known = withdrawn_below;
        }
        is_new
    }

    /// Whether this node may begin a write that the giver has forwarded in this epoch.
    pub(super) fn permit(&self, now: Instant, epoch: u64) -> Permit {
        let (until, withdrawn_below) = self.permit;
        if until <= now {
            Permit::Unknown
        } else if epoch < withdrawn_below || !are_of_one_process(epoch, withdrawn_below) {
            Permit::Withdrawn
        } else {
            Permit::Given
        }
    }

    /// Takes a grant, which counts from `start`. `lacking` has the writes of a new snapshot that the
    /// copies lack.
    pub(super) fn take(
        &mut self,
        now: Instant,
        start: Instant,
        grant: &Grant,
        lacking: Option<WriteWait>,
    ) {
        let (word, end) = (&mut self.word, start + LEASE);
        let goes_on = word.refused_since.filter(|_| {
            word.agreed_until
                .is_some_and(|until| start <= until + LEASE)
        });
        word.refused_since = (!grant.is_promise).then(|| goes_on.unwrap_or(now));
        word.agreed_until = word.agreed_until.max(Some(end));
        word.excuses.retain(|id, _| grant.excused.contains(id));
        for id in &grant.excused {
            let until = word.excuses.entry(*id).or_default();
            *until = end.max(*until);
        }
        // The clocks of a recovering giver may lack writes, and must not count after its recovery.
        if std::mem::replace(&mut word.is_recovering, grant.is_recovering) && !grant.is_recovering {
            (word.current_until, word.lacking_current_until) = (None, None);
            word.backlog_current_until = None;
        }
        let until = Some(if grant.is_promise { end } else { start });
        if let Some((id, lacking)) = grant.snapshot.zip(lacking) {
            word.await_snapshot(now, start, id, lacking);
            word.current_until = until.max(word.lacking_current_until);
        } else if grant.is_promise && grant.snapshot == word.snapshot.map(|(id, _)| id) {
            word.current_until = word.current_until.max(until);
        }
    }

    /// Lets an abandoned snapshot count as soon as its writes have come (R108). A giver that keeps getting
    /// writes may be ahead for minutes, and then the copies never reach its latest snapshot.
    pub(super) fn count_reached_backlog(&mut self) {
        let word = &mut self.word;
        if word.backlog.lacking().is_empty() {
            let until = word.backlog_current_until.take();
            word.lacking_current_until = word.lacking_current_until.max(until);
        }
    }

    /// Forgets all that the giver has granted.
    pub(super) fn forget(&mut self) {
        self.word = Word::default();
    }

    /// Lets no promise count for requests that arrive after `now`.
    pub(super) fn return_promises(&mut self, now: Instant) {
        let word = &mut self.word;
        word.current_until = word.current_until.min(Some(now));
        word.lacking_current_until = word.lacking_current_until.min(Some(now));
    }

    pub(super) fn keeps_refusing(&self, now: Instant) -> bool {
        self.word.agreed_until > Some(now)
            && (self.word.refused_since).is_some_and(|since| now.since(since) >= REFUSED_ONCE_MAX)
    }

    pub(super) fn is_recovering(&self) -> bool {
        self.word.is_recovering
    }

    pub(super) fn agreed_until(&self) -> Option<Instant> {
        self.word.agreed_until
    }

    /// Whether the giver would not have promised anything to `suspect` by that time.
    pub(super) fn excuses(&self, suspect: NodeId, at: Instant) -> bool {
        (self.word.excuses.get(&suspect)).is_some_and(|until| at <= *until)
    }

    /// The latest arrival of a request for which the giver vouches for the copy of a partition.
    pub(super) fn current_until(&self, id: PartitionId) -> Option<Instant> {
        if self.lacking().contains_key(&id) {
            self.word.lacking_current_until
        } else {
            self.word.current_until
        }
    }

    /// Whether the giver has vouched under the present roster for the copy of a partition, or of any.
    pub(super) fn has_vouched(&self, id: Option<PartitionId>) -> bool {
        (id.map_or(self.word.current_until, |id| self.current_until(id))).is_some()
    }

    /// Whether the giver vouches for all copies, for a request that came at `arrived`.
    pub(super) fn vouches_for(&self, arrived: Instant) -> bool {
        self.lacking().is_empty() && self.word.current_until >= Some(arrived)
    }

    /// Whether the giver has had writes of a partition for some time that the copy here lacks.
    pub(super) fn is_ahead_in(&self, id: PartitionId, now: Instant) -> bool {
        self.lacking().contains_key(&id) && now.since(self.word.lacking_since) >= BEHIND_AFTER
    }

    pub(super) fn lacking(&self) -> &BTreeMap<PartitionId, DotSet> {
        self.word.wait.lacking()
    }

    /// Stops waiting for the writes in `reached`, which the copies now have.
    pub(super) fn reach(&mut self, reached: &BTreeMap<PartitionId, DotSet>) {
        (self.word.wait).prune(&|id, dots| reached.get(&id) != Some(dots));
    }
}

fn are_of_one_process(epoch: u64, other: u64) -> bool {
    epoch >> EPOCH_BITS == other >> EPOCH_BITS
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Dot};
    use netdb_replication::{LATE_AFTER, OwnerSets};

    use super::*;

    #[test]
    fn a_giver_keeps_stalling_from_its_second_stall_until_it_is_forgiven() {
        let (mut giver, mut now) = (Giver::default(), Instant::ZERO);
        let mut answer_after = |requests| {
            for _ in 0..requests {
                now = now + RENEWAL;
                giver.ask(now, LATE_AFTER);
            }
            giver.hear(now, now, 0, LEASE);
            giver.keeps_stalling(now)
        };
        let stalls = [4, 1, 4, 1].map(&mut answer_after);
        assert_eq!(stalls, [false, false, true, true]);
        let renewals = FORGIVEN_AFTER.div_duration_f64(RENEWAL) as usize;
        assert_eq!((0..renewals).map(|_| answer_after(1)).last(), Some(false));
    }

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// Takes a snapshot without a promise at `ms`, of which the copy lacks these writes.
    fn take_snapshot(giver: &mut Giver, asked: u64, ms: u64, lacked: &[u64], is_recovering: bool) {
        let actor = ActorId {
            node: NodeId(1),
            incarnation: 1,
        };
        let grant = Grant {
            snapshot: Some(asked),
            copies: None,
            former_owners: OwnerSets::new(),
            is_promise: false,
            is_recovering,
            excused: Default::default(),
        };
        let dots = lacked.iter().map(|&n| Dot { actor, n }).collect();
        let lacking = WriteWait::new(at(ms), [(PartitionId(0), dots)]);
        giver.take(at(ms), at(asked), &grant, Some(lacking));
        giver.count_reached_backlog();
    }

    #[test]
    fn an_abandoned_snapshot_counts_only_when_all_its_writes_are_known_to_be_here() {
        let mut giver = Giver::default();
        let mut current_after = |asked, ms, lacked: &[u64], is_recovering| {
            take_snapshot(&mut giver, asked, ms, lacked, is_recovering);
            giver.current_until(PartitionId(0))
        };
        assert_eq!(current_after(10, 10, &[2, 3, 4], false), None);
        assert_eq!(current_after(500, 500, &[3, 5], false), None, "a gap");
        assert_eq!(current_after(5, 510, &[1], false), None, "a late answer");
        assert_eq!(current_after(1_000, 1_000, &[3, 6], false), None);
        assert_eq!(current_after(1_100, 1_100, &[6], false), Some(at(10)));
        current_after(1_200, 1_200, &[6], true);
        current_after(1_700, 1_700, &[6, 7], true);
        assert_eq!(current_after(1_800, 1_800, &[8], false), None, "recovered");
    }

    /// Each request of a node that was fetching a backlog once waited up to 400 ms for the next snapshot.
    #[test]
    fn a_snapshot_without_a_promise_is_replaced_at_once_only_beside_a_backlog() {
        use SnapshotProgress::{Abandoned, Fetching};
        let mut giver = Giver::default();
        let mut progress_after = |ms, lacked: &[u64]| {
            take_snapshot(&mut giver, ms, ms, lacked, false);
            giver.ask(at(ms + 10), LATE_AFTER).1
        };
        assert_eq!(progress_after(0, &[1, 2]), Fetching);
        assert_eq!(progress_after(400, &[1, 2, 3]), Abandoned);
        assert_eq!(progress_after(410, &[2, 3, 4]), Abandoned);
        // The backlog has come. The later writes may be on their way, and so get their time.
        assert_eq!(progress_after(420, &[3, 4, 5]), Fetching);
    }

    #[test]
    fn a_confirmed_withdrawal_holds_in_whatever_order_the_answers_come() {
        let first = 7 << EPOCH_BITS;
        let mut giver = Giver::default();
        assert!(!giver.hear(at(10), at(1), first, LEASE));
        assert!(giver.hear(at(11), at(2), first + 1, LEASE));
        assert!(!giver.hear(at(12), at(3), first, LEASE));
        assert!(giver.permit(at(13), first) == Permit::Withdrawn);
        assert!(giver.permit(at(13), first + 1) == Permit::Given);

        let restarted = 5 << EPOCH_BITS;
        assert!(!giver.hear(at(14), at(4), restarted, LEASE));
        assert!(!giver.hear(at(15), at(2), first + 2, LEASE));
        assert!(giver.permit(at(16), restarted) == Permit::Given);
    }
}
