//! The group that decides: what the log tells of it, what reports show, and an operator's commands.

use std::collections::BTreeMap;

use netdb_config::log::{info, warn};
use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, RosterError, SplitRule};
use netdb_core::protocol::PeerProtocol;
use netdb_node::{
    FoundingReason, GroupMember, GroupNote, GroupStatus, LossReason, RecoverError, View,
};

use crate::Handle;
use crate::core::Core;
use crate::gossip::members::MemberSources;
use crate::net::limiter::log_limited;

/// Who may decide now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecisionMode {
    /// Only a side with a majority of the voters.
    Majority,
    /// Each side of a split, because that is the cluster's rule.
    EachSide,
    /// Each side of a split, until the group has had three voters.
    FewVoters,
    /// There is no group, because one member owns all data.
    Single,
    /// There is no group, because the members have different data.
    Sharded,
    /// There is no group, because a member may run a release without groups.
    Mixed,
    /// This node is in no group yet.
    Forming,
}

impl DecisionMode {
    /// All modes.
    pub const ALL: [Self; 7] = [
        Self::Majority,
        Self::EachSide,
        Self::FewVoters,
        Self::Single,
        Self::Sharded,
        Self::Mixed,
        Self::Forming,
    ];

    /// The mode's name in reports.
    pub fn word(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::EachSide => "each-side",
            Self::FewVoters => "few-voters",
            Self::Single => "single",
            Self::Sharded => "sharded",
            Self::Mixed => "mixed",
            Self::Forming => "forming",
        }
    }

    fn of(view: &View, group: Option<&GroupStatus>) -> Self {
        let owners = view.group(PartitionId(0)).size();
        match group {
            Some(group) if group.needs_majority => Self::Majority,
            Some(_) if view.split_rule == SplitRule::Majority => Self::FewVoters,
            Some(_) => Self::EachSide,
            None if owners == 0 => Self::Forming,
            None if view.members.is_empty() => Self::Single,
            None if view.protocol <= PeerProtocol::OLDEST => Self::Mixed,
            None if !view.is_unsharded => Self::Sharded,
            None if owners == 1 => Self::Single,
            None => Self::Forming,
        }
    }
}

/// Who decides, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionsView {
    /// Who may decide now.
    pub mode: DecisionMode,
    /// The rule that the cluster is set to. It holds only in a group.
    pub rule: SplitRule,
    /// The group, if this node is in one.
    pub group: Option<GroupStatus>,
    /// The names of the group's members.
    pub names: BTreeMap<NodeId, String>,
    /// The answering node.
    pub me: NodeId,
}

impl DecisionsView {
    /// The group's primary, while one is known.
    pub fn primary(&self) -> Option<NodeId> {
        self.group.as_ref()?.primary
    }

    /// The name of a member of the group.
    pub fn name(&self, id: NodeId) -> &str {
        self.names.get(&id).map_or("", String::as_str)
    }

    /// The members of the group, by name.
    pub fn members(&self) -> &[GroupMember] {
        let members = self.group.as_ref().map(|group| group.members.as_slice());
        members.unwrap_or_default()
    }

    /// `primary`, `voter` or `learner`.
    pub fn role(&self, member: &GroupMember) -> &'static str {
        match member.is_voter {
            _ if self.primary() == Some(member.id) => "primary",
            true => "voter",
            false => "learner",
        }
    }

    /// How far the members are behind, as far as that is known.
    pub fn lags(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let members = self.members().iter();
        members.filter_map(|member| Some((member.id, member.behind?)))
    }

    /// Takes over the [`lags`](Self::lags) of the primary.
    pub fn adopt_lags(&mut self, lags: &BTreeMap<NodeId, u64>) {
        for member in self.group.iter_mut().flat_map(|group| &mut group.members) {
            member.behind = lags.get(&member.id).copied().or(member.behind);
        }
    }
}

#[doc(hidden)]
impl Handle {
    /// Who decides, from what this node knows. It asks no other.
    pub fn decisions(&self) -> DecisionsView {
        let core = self.core();
        let (mut group, seen) = (core.data.group_status(), MemberSources::of(core));
        let mut names = BTreeMap::new();
        if let Some(group) = &mut group {
            let ids = group.members.iter().map(|member| member.id);
            names.extend(ids.chain(group.primary).map(|id| (id, seen.name(id))));
            let members = &mut group.members;
            members.sort_by_key(|member| (names.get(&member.id), member.id));
        }
        let view = core.data.view();
        DecisionsView {
            mode: DecisionMode::of(&view, group.as_ref()),
            rule: view.split_rule,
            group,
            names,
            me: core.profile.id,
        }
    }

    /// See [`Data::set_split_rule`](netdb_node::Data::set_split_rule).
    ///
    /// # Errors
    /// This node is no member yet, or the roster is full.
    pub fn set_split_rule(&self, rule: SplitRule) -> Result<(), RosterError> {
        let core = self.core();
        core.act(|now, effects| core.data.set_split_rule(now, rule, effects))?;
        info!(%rule, "an operator has set who decides while the cluster is split");
        Ok(())
    }

    /// See [`Data::recover`](netdb_node::Data::recover).
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn recover_decisions(&self) -> Result<(), RecoverError> {
        let core = self.core();
        core.act(|now, effects| core.data.recover(now, effects))
    }
}

impl Core {
    /// Logs a change of the group. Only what repeats without any change is limited, so the last line
    /// about the primary or a voter is always true.
    pub(crate) fn tell_of_group(&self, note: GroupNote) {
        let name = |id| MemberSources::of(self).name(id);
        match note {
            GroupNote::Founded {
                epoch,
                reason: reason @ FoundingReason::First,
            } => {
                info!(epoch, "founded the group that decides: {reason}");
            }
            GroupNote::Founded { epoch, reason } => {
                warn!(epoch, "founded a new group that decides: {reason}");
            }
            GroupNote::Joined { epoch } => info!(epoch, "joined the group that decides"),
            GroupNote::Left { epoch } => info!(
                epoch,
                "left the group that decides: a later one replaces it, or the cluster can have none"
            ),
            GroupNote::Primary { node, term } => {
                info!(primary = %name(node), term, "decisions have a primary");
            }
            // That is how every planned handover begins.
            GroupNote::PrimaryLost {
                node,
                reason: reason @ LossReason::SteppedDown,
            } => {
                info!(primary = %name(node), "decisions have lost their primary: {reason}");
            }
            GroupNote::PrimaryLost { node, reason } => {
                warn!(primary = %name(node), "decisions have lost their primary: {reason}");
            }
            GroupNote::NoMajority => log_limited!(self, "no majority" => warn,
                "no primary, so decisions are refused; plain reads and writes work. Start or \
                 reconnect a majority of the voters, or if they are gone for good: netdb decisions \
                 --recover"
            ),
            GroupNote::HandsOver { to, reason } => log_limited!(self, "hands over" => info,
                to = %name(to), "handing over the decisions: {reason}"
            ),
            GroupNote::Voter { node, change } => info!(member = %name(node), "voter {change}"),
            GroupNote::Forgot => warn!(
                "this node may have lost entries of the log of decisions; it votes again when it \
                 has been admitted"
            ),
            GroupNote::CatchesUp => log_limited!(self, "catches up" => info,
                "the primary no longer has the decisions that this node lacks; fetching their effects"
            ),
        }
    }
}
