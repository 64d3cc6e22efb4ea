//! The cluster's own data: the system partition, of which every member has a copy.

use bytes::Bytes;
use netdb_core::clock::{Dot, DotSet, NodeId};
use netdb_core::placement::{SYSTEM, SYSTEM_KEY};
use netdb_node::Holder;
use netdb_node::request::{
    Consistency, ConsistencyLevel, Durability, Reply, Request, RequestError,
};

use super::{Requests, failure};
use crate::session::CausalSession;

/// Where a node finds the cluster's own data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemData {
    /// Nowhere: the node belongs to no cluster yet.
    Nowhere,
    /// At other members: this node has no whole copy yet.
    Elsewhere,
    /// On this node.
    Here,
}

/// How many of the members with the cluster's own data a node can ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SystemReach {
    /// The members that own the system partition, this node included.
    pub owners: usize,
    /// The owners that are reachable, this node included.
    pub reached: usize,
    /// Whether members may be alive that this node has not met since its start.
    pub awaits_more: bool,
}

/// The key of the cluster's own data with this name.
pub fn system_key(name: &[u8]) -> Bytes {
    [SYSTEM_KEY, name].concat().into()
}

/// Asks for the cluster's own keys that begin with `prefix`, after the last one of the reply before.
pub fn system_names(prefix: Bytes, after: Option<Bytes>, count: usize) -> Request {
    Request::Names {
        partition: SYSTEM,
        prefix,
        after,
        count,
    }
}

impl Requests<'_> {
    /// Where this node finds the cluster's own data.
    pub fn system_data(self) -> SystemData {
        let data = &self.path.node;
        if data.view().group(SYSTEM).size() == 0 {
            return SystemData::Nowhere;
        }
        if data.copies().serves(SYSTEM) {
            return SystemData::Here;
        }
        SystemData::Elsewhere
    }

    /// Whether the cluster's own data that this node reads may yet give way to other data: the
    /// cluster may merge into an older one, or the node reaches no owner and reads an incomplete copy.
    pub fn is_system_provisional(self) -> bool {
        // A merge marks the copies as incomplete before it changes the view.
        let node = &self.path.node;
        node.view().is_provisional || node.copies().serves_incomplete(SYSTEM)
    }

    /// Whether this node has all changes of the cluster's own data that were acknowledged before a client's next
    /// command had arrived, or the client's `level` gives that up.
    pub fn is_system_current(self, session: Option<&CausalSession>, level: Consistency) -> bool {
        let arrived = session.and_then(|session| session.arrival()?.known());
        let copies = self.path.node.copies();
        level.write == ConsistencyLevel::One
            || copies.is_system_current(arrived.unwrap_or_else(|| self.now()))
    }

    /// Whether a majority confirms that this node has all acknowledged changes of the cluster's own data. Then
    /// no other member need be asked for a record that this node lacks. Without a lease, as after a change of
    /// members, that takes a round trip.
    pub async fn confirm_system_current(self) -> bool {
        let asked = self.now();
        self.await_current_system(None, Consistency::default())
            .await;
        self.path.node.copies().has_system_lease(asked)
    }

    /// Waits until the cluster's own data on this node is [current](Self::is_system_current), but no longer
    /// than any request waits for a lease.
    pub async fn await_current_system(self, session: Option<&CausalSession>, level: Consistency) {
        if self.is_system_current(session, level) {
            return;
        }
        if let Some(arrival) = session.and_then(CausalSession::arrival) {
            arrival.share(self.path.node.copies().changes(), || self.now());
        }
        let leased = Consistency {
            read: ConsistencyLevel::One,
            ..Consistency::default()
        };
        // A read is held until its copy is current. If it fails, so will the command's own requests.
        let probe = system_names(system_key(b""), None, 1);
        self.submit_at(leased, probe).wait().await;
    }

    /// Begins a `Put` or a `Delete` of the cluster's own data. Every later command sees the write, except
    /// on a member of another region that was silent meanwhile.
    pub fn write_system(
        self,
        durability: Durability,
        request: Request,
    ) -> impl Future<Output = Result<(), RequestError>> + use<> {
        let level = Consistency {
            read: ConsistencyLevel::One,
            write: ConsistencyLevel::LocalQuorum,
            durability,
        };
        let (submitted, requests) = (self.submit_at(level, request), self.detach());
        async move {
            match submitted.wait().await {
                Reply::Stored(dot) | Reply::Deleted(Some(dot)) => {
                    requests.get().await_far_members(dot).await
                }
                Reply::Deleted(None) => Ok(()),
                other => Err(failure(other)),
            }
        }
    }

    /// Waits until a write of the cluster's own data is in the other regions, which no lease covers.
    async fn await_far_members(self, dot: Dot) -> Result<(), RequestError> {
        let view = self.path.node.view();
        let group = view.group(SYSTEM);
        let far = group.reachable_owners.iter().filter(|id| view.is_far(**id));
        let waits = Vec::from_iter(far.map(|&member| {
            let wait =
                self.wait_for_writes(Holder::Owner(member), SYSTEM, DotSet::up_to(dot), None);
            (member, wait.wait())
        }));
        for (member, arrival) in waits {
            if !self.path.surveys.await_member(member, arrival).await {
                return Err(RequestError::Unconfirmed {
                    confirmed: group.near().within_reach(),
                    needed: group.within_reach(),
                    waited: self.path.node.copies().request_timeout(),
                    dot: Some(dot),
                });
            }
        }
        Ok(())
    }

    /// How many members [`ahead_in_system`](Self::ahead_in_system) would ask now.
    pub fn system_reach(self) -> SystemReach {
        let view = self.path.node.view();
        let group = view.group(SYSTEM);
        SystemReach {
            owners: group.size(),
            reached: group.within_reach(),
            awaits_more: !view.awaited.is_subset(&view.reachable),
        }
    }

    /// The reachable members that have changes of the cluster's own data which this node lacks.
    pub async fn ahead_in_system(self) -> Result<Vec<NodeId>, RequestError> {
        let view = self.path.node.view();
        let ask = |member| self.ask_progress(member, SYSTEM);
        let own = ask(view.me).wait().await;
        let others = view.group(SYSTEM).reachable_owners.iter();
        let asked: Vec<_> = others.map(|member| (*member, ask(*member))).collect();
        let mut ahead = Vec::new();
        for (member, reply) in asked {
            match (reply.wait().await, &own) {
                (Reply::Progress(theirs), Reply::Progress(own)) if own.dominates(&theirs) => {}
                (Reply::Failed(RequestError::Rebuilding(_)), _) => {}
                (Reply::Failed(error), _) => return Err(error),
                _ => ahead.push(member),
            }
        }
        Ok(ahead)
    }
}
