//! The Raft groups that make decisions: what reports show of them, and an operator's commands.

use std::collections::{BTreeMap, BTreeSet};

use netdb_config::log::{info, warn};
use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, RosterError, SplitRule};
use netdb_node::{GroupMember, GroupStatus, RecoverError, View};
use serde::{Deserialize, Serialize};

use super::Operator;

/// See [`DecisionsView::mode`].
fn mode(view: &View, group: Option<&GroupStatus>) -> &'static str {
    let owners = view.group(PartitionId(0)).size();
    match group {
        _ if owners == 1 && view.is_unsharded => "single",
        Some(group) if group.needs_majority => "majority",
        Some(_) if view.split_rule == SplitRule::Majority => "few-voters",
        Some(_) => "each-side",
        None => "forming",
    }
}

/// Who decides, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionsView {
    /// Who may decide now:
    /// - `majority`: only a side with a majority of the voters;
    /// - `each-side`: each side of a split, because that is the cluster's rule;
    /// - `few-voters`: each side of a split, until the cluster has had three owners;
    /// - `single`: the one member that owns all data;
    /// - `forming`: this node is in no group yet.
    pub mode: &'static str,
    /// The cluster's rule for decisions during a network split. It applies only while there is a
    /// Raft group.
    pub rule: SplitRule,
    /// The Raft groups by partition. A group that decides for all partitions has the key `None`.
    pub groups: BTreeMap<Option<PartitionId>, GroupStatus>,
    /// How many partitions have a primary that is not their first owner.
    pub displaced: usize,
    /// The names of the members and voters.
    pub names: BTreeMap<NodeId, String>,
    /// The answering node.
    pub me: NodeId,
}

/// What one member does in all groups together, as far as that is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberShare {
    /// The member.
    pub id: NodeId,
    /// The number of groups whose primary is this member.
    pub primary_of: u64,
    /// The number of groups in which this member votes.
    pub voter_of: u64,
    /// How many committed entries this member has not applied.
    pub behind: Option<u64>,
}

/// What a primary knows of its Raft group, and other nodes may not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// The group's partition; none if the group decides for all partitions.
    pub partition: Option<PartitionId>,
    /// The group's voters.
    pub voters: BTreeSet<NodeId>,
    /// How many committed entries each member has not applied.
    pub behind: BTreeMap<NodeId, u64>,
}

impl DecisionsView {
    /// Whether each partition has a group of its own.
    pub fn is_divided(&self) -> bool {
        self.groups.len() > 1
    }

    /// The group, if there is exactly one.
    pub fn group(&self) -> Option<&GroupStatus> {
        self.groups.values().next().filter(|_| !self.is_divided())
    }

    /// The partition of the only group; none if there are several groups, or one for all
    /// partitions.
    pub fn partition(&self) -> Option<PartitionId> {
        *self.groups.keys().next().filter(|_| !self.is_divided())?
    }

    /// The primary, if there is exactly one group and its primary is known.
    pub fn primary(&self) -> Option<NodeId> {
        self.group()?.primary
    }

    /// This view with only the group that decides this partition.
    pub fn narrowed_to(mut self, partition: PartitionId) -> Self {
        self.groups
            .retain(|of, _| of.is_none_or(|of| of == partition));
        self
    }

    /// The sum of a number over all groups; none without a group.
    pub fn total(&self, number: fn(&GroupStatus) -> u64) -> Option<u64> {
        self.groups.values().map(number).reduce(u64::saturating_add)
    }

    /// The partitions that have a group of their own, and no known primary.
    pub fn without_primary(&self) -> impl Iterator<Item = PartitionId> {
        let groups = self.groups.iter();
        groups.filter_map(|(partition, group)| partition.filter(|_| group.primary.is_none()))
    }

    /// The name of a member or voter.
    pub fn name(&self, id: NodeId) -> String {
        let name = self.names.get(&id).cloned();
        name.unwrap_or_else(|| id.to_string())
    }

    /// The members of the groups, by name.
    pub fn members(&self) -> Vec<MemberShare> {
        fn share_of(shares: &mut BTreeMap<NodeId, MemberShare>, id: NodeId) -> &mut MemberShare {
            shares.entry(id).or_insert(MemberShare {
                id,
                primary_of: 0,
                voter_of: 0,
                behind: None,
            })
        }
        let mut shares = BTreeMap::new();
        for group in self.groups.values() {
            if let Some(primary) = group.primary {
                share_of(&mut shares, primary).primary_of += 1;
            }
            for member in &group.members {
                let share = share_of(&mut shares, member.id);
                share.voter_of += u64::from(member.is_voter);
                let known = share.behind.into_iter().chain(member.behind);
                share.behind = known.reduce(u64::saturating_add);
            }
        }
        let mut shares: Vec<_> = shares.into_values().collect();
        shares.sort_by_key(|share| self.names.get(&share.id));
        shares
    }

    /// The member's role: `primary`, `voter` or `learner`. None unless there is exactly one group.
    pub fn role(&self, member: &MemberShare) -> Option<&'static str> {
        self.group()?;
        Some(match (member.primary_of, member.voter_of) {
            (0, 0) => "learner",
            (0, _) => "voter",
            _ => "primary",
        })
    }

    /// What this node knows of the groups whose primary it is.
    pub fn reports(&self) -> Vec<GroupReport> {
        let groups = self.groups.iter();
        let led = groups.filter(|(_, group)| group.primary == Some(self.me));
        let reports = led.map(|(partition, group)| {
            let voters = group.members.iter().filter(|member| member.is_voter);
            let members = group.members.iter();
            let behind = members.filter_map(|member| Some((member.id, member.behind?)));
            GroupReport {
                partition: *partition,
                voters: voters.map(|member| member.id).collect(),
                behind: behind.collect(),
            }
        });
        reports.collect()
    }

    /// This view with one of the [`reports`](Self::reports) of a primary.
    pub fn with_report(mut self, report: &GroupReport) -> Self {
        let Some(group) = self.groups.get_mut(&report.partition) else {
            return self;
        };
        let known = group.members.iter();
        let known: BTreeMap<_, _> = known.map(|member| (member.id, member.behind)).collect();
        let ids = known.keys().chain(&report.voters);
        let ids: BTreeSet<_> = ids.chain(report.behind.keys()).collect();
        let members = ids.into_iter().map(|id| GroupMember {
            id: *id,
            is_voter: report.voters.contains(id),
            behind: (report.behind.get(id).copied()).or_else(|| *known.get(id)?),
        });
        group.members = members.collect();
        self
    }
}

impl Operator {
    /// The Raft groups and their primaries, as this node knows them. No other node is asked.
    pub fn decisions(&self) -> DecisionsView {
        let (view, seen) = (self.node.view(), self.members.sources());
        let divided = self.node.decisions().partition_groups();
        let displaced = divided.iter().filter(|(partition, group)| {
            let first = view.placement.current(*partition).first();
            group.primary.is_some() && group.primary.as_ref() != first
        });
        let displaced = displaced.count();
        let divided = divided.into_iter().map(|(id, group)| (Some(id), group));
        let mut groups: BTreeMap<_, _> = divided.collect();
        if groups.is_empty() {
            groups.extend(
                self.node
                    .decisions()
                    .group_status()
                    .map(|group| (None, group)),
            );
        }
        let mut ids = view.members.clone();
        ids.insert(view.me);
        for group in groups.values() {
            ids.extend(group.members.iter().map(|member| member.id));
            ids.extend(group.primary);
        }
        let strictest = groups.values().max_by_key(|group| group.needs_majority);
        DecisionsView {
            mode: mode(&view, strictest),
            rule: view.split_rule,
            groups,
            displaced,
            names: ids.into_iter().map(|id| (id, seen.name(id))).collect(),
            me: self.members.profile().id,
        }
    }

    /// Who decides while the network is split.
    pub fn split_rule(&self) -> SplitRule {
        self.node.view().split_rule
    }

    /// See [`Cluster::set_split_rule`](netdb_node::Cluster::set_split_rule).
    ///
    /// # Errors
    /// This node is no member yet, or the roster is full.
    pub fn set_split_rule(&self, rule: SplitRule) -> Result<(), RosterError> {
        self.change(|cluster, now, effects| cluster.set_split_rule(now, rule, effects))?;
        info!(%rule, "an operator has set the rule for decisions during a network split");
        Ok(())
    }

    /// See [`Node::recover`](netdb_node::Node::recover).
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn recover_decisions(&self) -> Result<(), RecoverError> {
        if self.obstacle().is_some() {
            warn!("creating a cluster without waiting for other nodes, at an operator's request");
            self.node.decisions().inbox().seeds().end();
            self.found(true);
            return Ok(());
        }
        if self.node.cluster().go_on_without_seeds() {
            warn!("this node now makes decisions alone, although it has joined none of its seeds");
            return Ok(());
        }
        self.plane
            .act(|now, effects| self.node.recover(now, effects))
    }
}
