//! Effects: what the caller must do after a call, sends first and then replies.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{Hlc, NodeId};
use netdb_core::consistency::Durability;
use netdb_core::machine::Now;
use netdb_core::object::Lapse;
use netdb_core::placement::{PartitionId, Phase, RosterError};
use netdb_store::exchange::Push;
use netdb_store::{Applied, NoRoom, Refusal, StoreError};

use crate::group_status::GroupNote;
use crate::message::{ForwardId, PeerMessage, SurveyMessage};
use crate::reply::Reply;
use crate::sync::FetchTotals;
use crate::view::ReplicaSet;
use crate::waiter::{Requester, Waiter};
use crate::waits::UNAWAITED;

/// Something to do after a call, in order.
#[derive(Debug)]
#[cfg_attr(feature = "testing", derive(PartialEq))]
pub enum Effect {
    /// Send this to a peer. If it is dropped, report that
    /// (`Coordinator::dropped`).
    Send {
        /// The peer.
        to: NodeId,
        /// What to send.
        message: PeerMessage,
    },
    /// Answer a client that waited.
    Reply {
        /// The client.
        waiter: Waiter,
        /// The reply.
        reply: Reply,
    },
    /// Force what was committed to disk soon: a client or peer waits for it
    /// (`Copies::begin_fsync`).
    FsyncNow,
    /// Work has become due, such as the removal of a large range: call `handle_timeout` soon.
    TakeIn,
    /// The request has not taken effect yet: it waits for the Raft group, a lease, or earlier
    /// writes.
    Queued,
    /// Held requests of this partition can go on: call `Coordinator::resume`.
    Resume(PartitionId),
    /// Call `Node::step_decisions` soon.
    Decide,
    /// Publish the messages of a script or transaction, whose writes are in effect here.
    Publish(Vec<(Bytes, Bytes)>),
    /// Run a script or transaction, between `Decisions::begin_turn` and
    /// `Decisions::end_turn`.
    Run {
        /// The id of the turn.
        turn: u64,
        /// The script or transaction, as the client's node has encoded it.
        program: Bytes,
    },
    /// This many bursts have become ready since the node started. Take the remaining ones with
    /// `Announcer::take_ready`, and pass them to the subscribers on this node.
    Deliver(usize),
    /// Call `Announcer::transmit`.
    Transmit,
    /// Pass a member's question to the server, or its answer to the survey that waits.
    Survey {
        /// The member.
        from: NodeId,
        /// The question or answer.
        message: SurveyMessage,
    },
    /// Notify subscribers that a key or some of its fields have expired, or that the key was
    /// evicted.
    Expired {
        /// The key.
        key: Bytes,
        /// What has expired.
        lapse: Lapse,
    },
    /// Something that an operator may want to know.
    Note(Note),
}

/// Puts the writes and forwarded requests among `effects` into one [bundle](PeerMessage::Bundle) for
/// each peer. The bundles follow the other messages, and precede the replies.
pub fn bundled(effects: Vec<Effect>) -> Vec<Effect> {
    let (mut bundles, mut others) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for effect in effects {
        match effect {
            Effect::Send {
                to,
                message:
                    message @ (PeerMessage::Push { .. }
                    | PeerMessage::RangeDelete { .. }
                    | PeerMessage::Forward(_)),
            } => bundles.entry(to).or_default().push(message),
            Effect::Send {
                to,
                message: PeerMessage::Bundle(parts),
            } => bundles.entry(to).or_default().extend(parts),
            other => others.push(other),
        }
    }
    others.extend(bundles.into_iter().map(|(to, parts)| Effect::Send {
        to,
        message: PeerMessage::Bundle(parts),
    }));
    others.sort_by_key(|effect| !matches!(effect, Effect::Send { .. }));
    others
}

/// Something that an operator may want to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// Everything that differed from this peer has been fetched.
    Synced {
        /// The peer.
        peer: NodeId,
        /// How much was fetched.
        tally: FetchTotals,
    },
    /// A full sync fetched a partition, because the peer's dot log did not reach back far enough.
    FullSynced {
        /// The peer.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
    },
    /// A peer's request for a full sync must wait until others are done.
    FullSyncDeferred {
        /// The peer.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
    },
    /// The data was above a limit when that limit took effect. Nothing has been evicted for it yet.
    AboveLimit {
        /// The bytes that count towards the limit, and the limit.
        room: NoRoom,
        /// Whether keys are going to be evicted. Otherwise writes are refused.
        evicts: bool,
    },
    /// A peer sent something invalid. It was dropped.
    Refused {
        /// The peer.
        peer: NodeId,
        /// The partition that the message was about.
        partition: PartitionId,
        /// What is invalid.
        refusal: Refusal,
    },
    /// Two replicas with equal clocks hold different data: a bug or corruption.
    Diverged {
        /// The other replica.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
    },
    /// This node has become isolated (true), or is no longer so (false). An isolated node hears no
    /// majority of the owners of some of its keys. It serves from its own copy, which may lack
    /// acknowledged writes.
    Isolated(bool),
    /// This node has joined its cluster, or has become an owner.
    Phase(Phase),
    /// This node's cluster has met an older cluster, and has become a part of it.
    Merged,
    /// A member that was out of reach for too long was removed for good.
    Evicted {
        /// The member.
        member: NodeId,
    },
    /// This node dropped its copy of a partition: the owners have all of it.
    Dropped {
        /// The partition.
        partition: PartitionId,
    },
    /// The roster could not be stored on this node's disk.
    RosterUnkept {
        /// The engine's error.
        error: String,
    },
    /// A peer sent an invalid roster.
    RosterRefused {
        /// The peer.
        peer: NodeId,
        /// What is invalid.
        reason: RosterError,
    },
    /// No member has a complete copy of a partition, and none has more of it than this node. So
    /// this node's copy now counts as complete.
    LeftOver {
        /// The partition.
        partition: PartitionId,
    },
    /// An incomplete copy of a partition is complete now.
    Rebuilt {
        /// The peer with which the copy was compared.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
    },
    /// A peer knows writes of this node that this node's disk has lost. They are fetched like all
    /// other missing data.
    OwnWritesLost {
        /// The peer.
        peer: NodeId,
        /// Number of partitions.
        partitions: u64,
        /// Number of writes.
        writes: u64,
    },
    /// Something has changed in the Raft group that decides for all partitions.
    Group(GroupNote),
    /// Something has changed in the Raft group of a partition that this node holds or votes for.
    GroupOf(PartitionId, GroupNote),
    /// The engine has failed to store a change. The change was not applied in memory either.
    Storage {
        /// The partition.
        partition: PartitionId,
        /// The engine's error.
        error: String,
    },
}

/// Where a reply goes.
pub enum ReplyTo {
    /// A client of this node.
    Here(Waiter),
    /// A node that has forwarded the request.
    Peer(Asker),
    /// An internal wait of this node. The function continues it with the reply.
    Wait(Box<dyn FnOnce(Reply) -> Effect + Send>),
}

impl ReplyTo {
    /// The node that has forwarded the request, if one has.
    pub fn asker(&self) -> Option<Asker> {
        match self {
            Self::Peer(asker) => Some(*asker),
            _ => None,
        }
    }

    /// Returns a function that makes the address of a client of this node, once. `waiter` is called
    /// only then, so a request that is answered at once allocates nothing.
    pub fn here<C: Requester>(waiter: impl FnOnce() -> C) -> impl FnMut() -> Option<Self> {
        let mut waiter = Some(waiter);
        move || {
            waiter
                .take()
                .map(|waiter| Self::Here(Waiter::new(waiter())))
        }
    }

    /// The author of the request's changes, if it is a client of this node that has one.
    pub fn author(&self) -> Option<u64> {
        match self {
            Self::Here(waiter) => waiter.requester().author(),
            Self::Peer(_) | Self::Wait(_) => None,
        }
    }

    /// The [lane](Requester::lane) of the request; zero if it has none.
    pub fn lane(&self) -> u64 {
        match self {
            Self::Here(waiter) => waiter.requester().lane(),
            Self::Peer(_) | Self::Wait(_) => 0,
        }
    }

    /// Sends the reply.
    pub fn reply(self, reply: Reply) -> Effect {
        match self {
            Self::Here(waiter) => Effect::Reply { waiter, reply },
            Self::Peer(asker) => asker.answer(Some(reply)),
            Self::Wait(go_on) => go_on(reply),
        }
    }

    /// Sends a reply that [another owner has made](Requester::note_remote_reply).
    pub fn remote_reply(self, reply: Reply) -> Effect {
        if let Self::Here(waiter) = &self {
            waiter.requester().note_remote_reply();
        }
        self.reply(reply)
    }
}

/// A node that has forwarded a request.
#[derive(Clone, Copy, Debug)]
pub struct Asker {
    /// The node.
    pub node: NodeId,
    /// That node's id for the request.
    pub forward: ForwardId,
}

impl Asker {
    /// The answer to a forwarded request; no reply if this node does not serve the partition.
    pub fn answer(self, reply: Option<Reply>) -> Effect {
        Effect::Send {
            to: self.node,
            message: PeerMessage::Forwarded(self.forward, reply.map(Box::new)),
        }
    }
}

/// What all requests of one [bundle](PeerMessage::Bundle) share.
#[derive(Clone, Copy, Debug, Default)]
pub struct BundleRun {
    /// The timestamp of the writes.
    pub timestamp: Hlc,
    /// Whether the bundle deletes a key that exists.
    pub deletes_any: bool,
}

/// A call to the node: its time, and what its caller must do after it.
pub struct Call<'a> {
    now: Now,
    effects: &'a mut Vec<Effect>,
    bundle: Option<BundleRun>,
}

impl<'a> Call<'a> {
    /// A call at this time, which adds to these effects.
    pub fn new(now: Now, effects: &'a mut Vec<Effect>) -> Self {
        Self {
            now,
            effects,
            bundle: None,
        }
    }

    /// Lets the call run a part of this bundle, if there is one.
    pub fn of_bundle(self, bundle: Option<BundleRun>) -> Self {
        Self { bundle, ..self }
    }

    /// The bundle of which the call runs a part.
    pub fn bundle(&self) -> Option<BundleRun> {
        self.bundle
    }

    /// The time of the call.
    pub fn now(&self) -> Now {
        self.now
    }

    /// The effects so far.
    pub fn effects(&mut self) -> &mut Vec<Effect> {
        self.effects
    }

    /// Reborrows the call, for a step that needs to own one.
    pub fn again(&mut self) -> Call<'_> {
        Call {
            now: self.now,
            effects: self.effects,
            bundle: self.bundle,
        }
    }

    /// Adds an effect.
    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Adds several effects.
    pub fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.effects.extend(effects);
    }

    /// Sends a message to a peer.
    pub fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.push(Effect::Send { to, message });
    }

    /// Tells the operator something.
    pub fn note(&mut self, note: Note) {
        self.push(Effect::Note(note));
    }

    /// Sends one push to every reachable member of `group` that keeps the write, and to its relays.
    /// Nobody waits for it.
    pub fn push_to(&mut self, group: &ReplicaSet, push: &Arc<Push>) {
        self.push_to_each(&group.pushed, push);
        self.push_to_each(&group.relays, push);
    }

    /// Sends one push, for which nobody waits, to each of these peers.
    pub fn push_to_each(&mut self, peers: &[NodeId], push: &Arc<Push>) {
        for peer in peers {
            let message = PeerMessage::Push {
                id: UNAWAITED,
                push: push.clone(),
                durability: Durability::Interval,
                review: crate::Review::None,
            };
            self.send(*peer, message);
        }
    }

    /// Reports an error of the engine.
    pub fn storage_failed(&mut self, partition: PartitionId, error: &StoreError) {
        let error = error.to_string();
        self.note(Note::Storage { partition, error });
    }

    /// Reports that a peer's data was refused, unless that is expected. Expected are late writes of
    /// a dead actor, which the replicas have agreed to refuse, and a copy that arrives while
    /// another one is being installed.
    pub fn refused(&mut self, peer: NodeId, partition: PartitionId, refusal: Refusal) {
        if !matches!(
            refusal,
            Refusal::Frozen | Refusal::Arriving | Refusal::UnknownItem
        ) {
            self.note(Note::Refused {
                peer,
                partition,
                refusal,
            });
        }
    }

    /// Reports a refusal or an error in `applied`. Returns the result if it is neither.
    pub fn applied(
        &mut self,
        peer: NodeId,
        partition: PartitionId,
        applied: Result<Applied, StoreError>,
    ) -> Option<Applied> {
        match applied {
            Ok(Applied::Refused(refusal)) => self.refused(peer, partition, refusal),
            Err(error) => self.storage_failed(partition, &error),
            Ok(applied) => return Some(applied),
        }
        None
    }
}
