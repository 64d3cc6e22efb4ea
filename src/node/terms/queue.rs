//! Where terms meet the queue of the primary: its requests begin elections, and run when they end.

use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;

use super::decided::apply_receipt;
use super::state::level_of;
use crate::Data;
use crate::effect::Call;
use crate::primary::draft::Draft;
use crate::primary::job::{Job, Obstacle};
use crate::primary::state::Primary;
use crate::replication::{Ballot, Receipt, RequestError};

/// Most elections that one turn begins besides the one that it needs: all, with the default number
/// of partitions. A program that finds keys one by one would otherwise begin again for each.
const ELECTIONS_AHEAD_MAX: usize = 256;

/// What has become of a request that a lost primary may have run.
pub(crate) enum Retried {
    /// It has its reply, or gets it when the replicas have confirmed.
    Answered,
    /// That primary has used further partitions, which the request needs too.
    Widened(Job),
    /// Nothing is known of it, and it can run again.
    Repeatable(Job),
}

impl Data {
    /// Asks for the term of a partition that a request needs. The only owner wins at once.
    pub(crate) fn seek_term(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        id: PartitionId,
        job: &Job,
    ) {
        (primary.terms).campaign(self, call, (id, level_of(job)), primary.timeout);
    }

    /// Asks for further terms if a program has missed one.
    pub(crate) fn elect_ahead(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        job: &Job,
        draft: &Draft,
    ) {
        let lacks_term = |id: &PartitionId| {
            self.shards.obstacle(primary, &draft.view, *id, job) == Some(Obstacle::NoTerm)
        };
        if draft.missed.iter().any(lacks_term) {
            let ahead: Vec<_> = self
                .keyspace
                .all()
                .filter(lacks_term)
                .take(ELECTIONS_AHEAD_MAX)
                .collect();
            for id in ahead {
                self.seek_term(call, primary, id, job);
            }
        }
    }

    /// Answers a retry as the previous primary would have. Too few owners may have its writes, so
    /// they are spread again. Without a receipt they may be on that primary's disk, or nowhere.
    pub(crate) fn answer_again(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        mut job: Job,
    ) -> Retried {
        let (known, receipt) = (job.partitions.len(), primary.terms.inherited(&job));
        let pushes = receipt.iter().flat_map(|receipt| &receipt.pushes);
        job.partitions.extend(pushes.map(|push| push.partition));
        if job.partitions.len() > known {
            return Retried::Widened(job);
        }
        if receipt.is_none() && job.request.may_repeat() {
            return Retried::Repeatable(job);
        }
        let receipt = receipt.filter(|receipt| apply_receipt(self, call, self.me, receipt));
        match receipt.map(Arc::unwrap_or_clone) {
            Some(Receipt {
                answer: Some((_, reply)),
                pushes,
                ..
            }) => {
                self.shards.tell_preceding(call, primary, &job);
                self.announce(call, primary, job, pushes, reply);
            }
            _ => {
                let waited = call.now.mono.since(job.since);
                self.refuse(call, job, RequestError::OwnerSilent { waited });
            }
        }
        Retried::Answered
    }

    /// Handles a step of an election. A node in a group grants no term.
    pub(crate) fn receive_ballot(
        &self,
        call: &mut Call<'_>,
        (from, id): (NodeId, PartitionId),
        ballot: Ballot,
    ) {
        if !self.inbox.has_group() && self.shards.known(id).is_some() {
            let primary = &mut *self.primary.lock();
            (primary.terms).receive_ballot(self, call, (from, id), ballot);
            self.elect(call, primary, &[id]);
        }
    }

    /// Goes on with the election of a partition, if there is one, because data of it has arrived.
    pub(crate) fn resume_election(&self, call: &mut Call<'_>, id: PartitionId) {
        let primary = &mut *self.primary.lock();
        if primary.terms.electing.contains(&id) {
            self.elect(call, primary, &[id]);
        }
    }

    /// [`run_queue`](Self::run_queue), amid a step of all elections.
    pub(crate) fn elect_and_run_queue(&self, call: &mut Call<'_>, primary: &mut Primary) {
        let electing: Vec<_> = primary.terms.electing.iter().copied().collect();
        self.elect(call, primary, &electing);
    }

    /// Goes on with the elections of these partitions. A term that was just won serves the waiting
    /// requests before it is given up, so two candidates cannot keep each other from working.
    fn elect(&self, call: &mut Call<'_>, primary: &mut Primary, ids: &[PartitionId]) {
        for id in ids {
            primary.terms.count_votes(self, call, *id, primary.timeout);
        }
        self.run_queue(call, primary);
        for id in ids {
            primary.terms.yield_term(call, *id);
        }
    }
}
