//! How an owner gets a term for a partition. It tries only when a request needs one.
//!
//! In the first round, the pre-vote, it learns the last term, and the present primary finishes what
//! it has begun: so a handover fails no request. In the second round the owners grant the next term
//! and send their clocks. The candidate has won when its own copy has everything that a majority of
//! them had.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_store::{InjectedFault, Partition};

use super::receipts::ticket_of;
use super::state::{Campaign, Lead, Terms};
use crate::Data;
use crate::effect::{Call, Effect};
use crate::replication::{Ballot, ConsistencyLevel, Grant, PrimaryMessage, Term};
use crate::view::Group;

/// How long a round waits for all reachable owners before a majority is enough.
const PATIENCE: Duration = Duration::from_millis(200);

/// After this time unanswered messages of a round are sent again.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// How long a node that has yielded leaves the partition to the candidate: a few round trips.
const QUIET: Duration = Duration::from_millis(20);

impl Call<'_> {
    pub(super) fn ballot(&mut self, to: NodeId, id: PartitionId, ballot: Ballot) {
        self.send(to, PrimaryMessage::Ballot(id, ballot).into());
    }
}

impl Campaign {
    /// Whether the round is over, now that `answers` of `expected` other owners count.
    fn has_enough(&self, now: Instant, group: &Group, answers: usize, expected: usize) -> bool {
        let has_waited = answers >= expected || now.since(self.since) >= PATIENCE;
        has_waited && answers + 1 >= group.needed(self.level)
    }

    /// Sends the message of this round to the owners that have not answered it.
    fn ask(&mut self, call: &mut Call<'_>, id: PartitionId, group: &Group) {
        self.asked = call.now.mono;
        for peer in &group.reachable_owners {
            let ballot = match &self.grants {
                None if !self.yielded.contains(peer) => Ballot::PreVote(self.term.election),
                Some(grants) if !grants.contains_key(peer) => Ballot::Request(self.term),
                _ => continue,
            };
            call.ballot(*peer, id, ballot);
        }
    }
}

impl Terms {
    /// Begins an election, unless one is under way. Requests wait for it for `timeout`.
    pub(super) fn campaign(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        (id, level): (PartitionId, ConsistencyLevel),
        timeout: Duration,
    ) {
        let (now, election) = (call.now.mono, self.next_election());
        let state = self.state(id);
        if state.campaign.is_some() || !state.candidates.is_empty() || now < state.quiet_until {
            return;
        }
        let mut campaign = Campaign {
            term: Term {
                number: 0,
                node: data.me,
                election,
            },
            level,
            since: now,
            asked: now,
            yielded: BTreeSet::new(),
            grants: None,
        };
        campaign.ask(call, id, data.view().group(id));
        (state.lead, state.campaign) = (None, Some(campaign));
        self.electing.insert(id);
        self.count_votes(data, call, id, timeout);
    }

    /// Handles a step of an election.
    pub(super) fn receive_ballot(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        (from, id): (NodeId, PartitionId),
        ballot: Ballot,
    ) {
        let is_owner = data.view().group(id).owners.contains(&from);
        let state = self.state(id);
        let campaign = state.campaign.as_mut().filter(|_| is_owner);
        match ballot {
            Ballot::PreVote(election) => {
                // Of two candidates in their first round, the one with the greater id goes first.
                let gives_way = |own: &mut Campaign| own.grants.is_none() && data.me < from;
                state.campaign.take_if(gives_way);
                state.candidates.insert(from, election);
                self.electing.insert(id);
                call.push(Effect::TakeIn);
            }
            Ballot::Yielded { election, number } => {
                let is_it =
                    |own: &&mut Campaign| own.term.election == election && own.grants.is_none();
                if let Some(campaign) = campaign.filter(is_it) {
                    campaign.term.number = campaign.term.number.max(number);
                    campaign.yielded.insert(from);
                }
            }
            Ballot::Request(term) if Some(term) < state.granted => {
                call.ballot(from, id, Ballot::Refused(term));
            }
            Ballot::Request(term) => {
                (state.granted, state.lead, state.campaign) = (Some(term), None, None);
                state.quiet_until = call.now.mono + QUIET;
                if let Some(grant) = self.grant(data, id) {
                    call.ballot(from, id, Ballot::Granted(term, grant));
                }
            }
            Ballot::Granted(term, grant) => {
                let campaign = campaign.filter(|own| own.term == term);
                if let Some(grants) = campaign.and_then(|own| own.grants.as_mut()) {
                    data.fetch_if_behind(call.now, from, id, &grant.clock, call.effects);
                    grants.entry(from).or_insert(grant);
                }
            }
            Ballot::Refused(term) => {
                state.lead.take_if(|lead| lead.term == term);
                state.campaign.take_if(|own| own.term == term);
            }
        }
    }

    /// This node's state of a partition, for a new primary.
    fn grant(&mut self, data: &Data, id: PartitionId) -> Option<Grant> {
        let decided = self.state(id).decided;
        Some(Grant {
            clock: data.shards.of(id).lock().partition(id)?.clock().clone(),
            decided,
            receipts: self.receipts.of(id, decided).cloned().collect(),
        })
    }

    /// Takes this node's campaign for a partition as far as the answers allow.
    pub(super) fn count_votes(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        id: PartitionId,
        timeout: Duration,
    ) {
        let (view, now) = (data.view(), call.now.mono);
        let (group, state) = (view.group(id), self.state(id));
        // The requests that wanted the term have failed by now.
        let is_wanted = |own: &Campaign| now.since(own.since) < timeout;
        let Some(mut campaign) = state.campaign.take().filter(is_wanted) else {
            return;
        };
        if now.since(campaign.asked) >= ASK_AGAIN {
            campaign.ask(call, id, group);
            for (peer, grant) in campaign.grants.iter().flatten() {
                data.fetch_if_behind(call.now, *peer, id, &grant.clock, call.effects);
            }
        }
        let (yielded, all) = (campaign.yielded.len(), group.reachable_owners.len());
        if campaign.grants.is_none() && campaign.has_enough(now, group, yielded, all) {
            let own = state.granted.map_or(0, |term| term.number);
            campaign.term.number = campaign.term.number.max(own).saturating_add(1);
            (campaign.since, campaign.grants) = (now, Some(BTreeMap::new()));
            state.granted = Some(campaign.term);
            campaign.ask(call, id, group);
        }
        let lead = self.won(data, (now, timeout), (id, group), &campaign);
        let state = self.state(id);
        state.campaign = lead.is_none().then_some(campaign);
        state.lead = lead;
    }

    /// The term, if this node has merged the state of enough voters.
    fn won(
        &mut self,
        data: &Data,
        (now, timeout): (Instant, Duration),
        (id, group): (PartitionId, &Group),
        campaign: &Campaign,
    ) -> Option<Lead> {
        let grants = campaign.grants.as_ref()?;
        let skips_merge = self.options.breaks(InjectedFault::LeadWithoutMerging);
        let merged_by = |copy: &Partition| {
            let is_merged = |grant: &&Grant| skips_merge || copy.clock().dominates(&grant.clock);
            (copy.actor(), grants.values().filter(is_merged).collect())
        };
        let (actor, mut merged): (_, Vec<_>) =
            data.shards.of(id).lock().partition(id).map(merged_by)?;
        if !campaign.has_enough(now, group, merged.len(), campaign.yielded.len()) {
            return None;
        }
        let own = self.grant(data, id)?;
        merged.push(&own);
        // A primary in between may not have known the decisions of an earlier term.
        let last = merged.iter().filter_map(|grant| grant.decided).max();
        let current = merged.iter().filter(|grant| grant.decided == last);
        let receipts = current.flat_map(|grant| &grant.receipts);
        Some(Lead {
            term: campaign.term,
            actor,
            voters: merged.len(),
            inherited: receipts
                .filter_map(|one| Some((ticket_of(one)?, one.clone())))
                .collect(),
            inherited_until: now + timeout,
        })
    }

    /// Gives the partition up if another owner wants it, and says so once nothing is under way.
    pub(super) fn yield_term(&mut self, call: &mut Call<'_>, id: PartitionId) {
        let state = self.state(id);
        if state.campaign.is_some() {
            return;
        }
        if !state.candidates.is_empty() {
            (state.lead, state.quiet_until) = (None, call.now.mono + QUIET);
            if Arc::strong_count(&state.unconfirmed) > 1 {
                return;
            }
        }
        let number = state.granted.map_or(0, |term| term.number);
        for (candidate, election) in std::mem::take(&mut state.candidates) {
            call.ballot(candidate, id, Ballot::Yielded { election, number });
        }
        self.electing.remove(&id);
    }
}
