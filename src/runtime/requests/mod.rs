//! The requests of clients: the only way from a command to the data.
//!
//! A request runs on the task of its caller. [`Requests`] borrows the node's [`RequestPath`] and the
//! caller's [`Scope`], so that using it changes no reference count. Work that outlives the call takes
//! [`OwnedRequests`].

pub(crate) mod batch;
pub(crate) mod command_copies;
pub(crate) mod delivery;
mod keys;
pub(crate) mod long_commands;
pub(crate) mod moment;
mod quorum_read;
pub(crate) mod replicas;
pub(crate) mod system;
pub(crate) mod tokens;
pub(crate) mod transit;
pub(crate) mod wait_queue;

#[cfg(feature = "testing")]
pub(crate) mod stand_in;

use std::fmt;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_config::CounterMode;
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_node::Node;
use netdb_node::replication::RowLimits;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use netdb_node::transfer::{TransferError, TransferReply, TransferRequest};
use tokio::sync::oneshot;

use crate::base::BaseParts;
use crate::counters::Counters;
use crate::disk::store::Store;
use crate::plane::DataPlane;
use crate::plane::turn::Turn;
use crate::profile::NodeProfile;
use crate::session::{CausalSession, Waiters};
use crate::settings::LiveSettings;
use crate::surveys::Surveys;
use crate::system::tasks::Tasks;
use batch::RequestBatch;
use delivery::WaitingReports;
use moment::ReadMoment;
use transit::TransitLoad;
use wait_queue::Crowds;

/// What all requests of one node share.
pub(crate) struct RequestPath {
    plane: Arc<DataPlane>,
    node: Arc<Node>,
    profile: Arc<NodeProfile>,
    settings: Arc<LiveSettings>,
    store: Arc<Store>,
    counters: Arc<Counters>,
    surveys: Arc<Surveys>,
    tasks: Tasks,
    waiters: Waiters,
    crowds: Crowds,
    reports: WaitingReports,
    transit: Arc<TransitLoad>,
}

impl RequestPath {
    pub(crate) fn new(base: &BaseParts, plane: Arc<DataPlane>, surveys: Arc<Surveys>) -> Self {
        let BaseParts {
            node,
            profile,
            settings,
            store,
            counters,
            tasks,
            ..
        } = base.clone();
        Self {
            node,
            plane,
            profile,
            settings,
            store,
            counters,
            surveys,
            tasks,
            waiters: Waiters::default(),
            crowds: Crowds::default(),
            reports: WaitingReports::default(),
            transit: Arc::default(),
        }
    }

    pub(crate) fn within<'a>(self: &'a Arc<Self>, scope: &'a Scope) -> Requests<'a> {
        Requests { path: self, scope }
    }

    /// About how many requests wait for their replies.
    pub(crate) fn waiting(&self) -> usize {
        self.waiters.count()
    }

    /// The task that steps the Raft log. It first sends the waiting delivery reports, so that they
    /// share an entry with other decisions.
    pub(crate) async fn run_decisions(self: Arc<Self>) {
        let scope = Scope::default();
        loop {
            self.plane.await_decisions(self.reports.due()).await;
            self.within(&scope).send_reports();
            self.plane.step_decisions();
        }
    }
}

/// How the requests of one caller differ from plain ones.
#[derive(Clone, Default)]
pub(crate) struct Scope {
    /// The script or transaction to whose draft the requests go.
    turn: Option<Arc<Turn>>,
    /// The state that all reads of the caller must see.
    moment: Option<Arc<ReadMoment>>,
    /// The fixed time by which keys expire for this caller, for as long as the `Arc` lives.
    paused_at_ms: Weak<u64>,
    #[cfg(feature = "testing")]
    stand_in: Option<Arc<dyn stand_in::StandIn>>,
}

impl Scope {
    pub(crate) fn of_turn(turn: Turn) -> Self {
        Self {
            turn: Some(Arc::new(turn)),
            ..Self::default()
        }
    }

    pub(crate) fn at(&self, moment: &Arc<ReadMoment>) -> Self {
        Self {
            moment: Some(moment.clone()),
            ..self.clone()
        }
    }

    pub(crate) fn paused(&self, at_ms: &Arc<u64>) -> Self {
        Self {
            paused_at_ms: Arc::downgrade(at_ms),
            ..self.clone()
        }
    }

    #[cfg(feature = "testing")]
    pub(crate) fn with_stand_in(&self, stand_in: Arc<dyn stand_in::StandIn>) -> Self {
        Self {
            stand_in: Some(stand_in),
            ..self.clone()
        }
    }

    pub(crate) fn turn(&self) -> Option<&Turn> {
        self.turn.as_deref()
    }

    /// The time in milliseconds since the Unix epoch, if it stands still.
    fn standing_ms(&self) -> Option<u64> {
        let paused_at_ms = || self.paused_at_ms.upgrade().map(|at_ms| *at_ms);
        let of_moment = self.moment.as_deref().map(ReadMoment::wall_ms);
        self.turn()
            .map(Turn::wall_ms)
            .or(of_moment)
            .or_else(paused_at_ms)
    }
}

/// The requests of one caller. In a script or transaction they go to its draft.
#[derive(Clone, Copy)]
pub struct Requests<'a> {
    path: &'a Arc<RequestPath>,
    scope: &'a Scope,
}

/// [`Requests`] that own their references: for a task, or for a value that submits a request when
/// it is dropped.
pub(crate) struct OwnedRequests {
    path: Arc<RequestPath>,
    scope: Scope,
}

impl OwnedRequests {
    fn get(&self) -> Requests<'_> {
        self.path.within(&self.scope)
    }
}

impl fmt::Debug for OwnedRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path.profile.name)
    }
}

impl Requests<'_> {
    fn detach(self) -> OwnedRequests {
        OwnedRequests {
            path: self.path.clone(),
            scope: self.scope.clone(),
        }
    }

    /// Runs `request` at the node's default consistency level, as far as this node can. Returns the
    /// reply or the way to wait for it. Never blocks on the network.
    pub fn submit(self, request: Request) -> Submitted {
        self.submit_at(self.path.settings.consistency(), request)
    }

    /// Runs `request` at the given consistency level: see [`submit`](Self::submit).
    pub fn submit_at(self, consistency: Consistency, request: Request) -> Submitted {
        let mut batch = self.batch();
        let submitted = batch.submit(None, consistency, request);
        batch.release();
        submitted
    }

    /// Like [`submit_at`](Self::submit_at), and notes reads and writes in the client's session.
    pub fn submit_noting(
        self,
        session: &Arc<CausalSession>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        self.batch().submit(Some(session), consistency, request)
    }

    /// How the cluster divides its keys into partitions.
    pub fn keyspace(self) -> Keyspace {
        self.path.node.keyspace()
    }

    /// Runs one step of a request that has begun: it is finished even if the node stops meanwhile.
    fn submit_step(
        self,
        session: Option<&Arc<CausalSession>>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        RequestBatch::new(self, false).submit(session, consistency, request)
    }

    /// Whether this node gets every write of the key, from any client.
    pub fn has_copy(self, key: &[u8]) -> bool {
        self.path.node.copies().has_copy(key)
    }

    /// The fingerprint of a key in this node's copy; in a turn, in its draft. None without such a copy.
    pub fn fingerprint_here(self, key: &Bytes) -> Option<u64> {
        let (copies, mut now) = (self.path.node.copies(), self.path.plane.clock().now());
        now.wall_ms = self.wall_ms();
        match self.scope.turn() {
            Some(turn) => turn.with_draft(|draft| copies.fingerprint(Some(draft), now, key))?,
            None => copies.fingerprint(None, now, key),
        }
    }

    /// Whether keys have owners here: only after the node has joined or founded a cluster.
    pub fn has_joined(self) -> bool {
        self.path.node.view().group(PartitionId(0)).size() > 0
    }

    /// By what factor clients should reduce their pending requests, because other nodes answer slowly.
    pub fn slowdown(self) -> f32 {
        self.path.node.coordinator().slowdown()
    }

    /// Whether clients must wait before they use data.
    pub fn is_loading(self) -> bool {
        !self.has_joined() || self.path.settings.is_importing()
    }

    /// Whether the primary or the local replica answers a client's increments: the session's
    /// choice, or else the node's setting.
    pub fn counter_mode(self, session: Option<&Arc<CausalSession>>) -> CounterMode {
        let chosen = session.and_then(|session| session.counter_mode());
        chosen.unwrap_or(self.path.profile.server.counters)
    }

    /// How long the names and values of new rows may be now.
    pub fn row_limits(self) -> RowLimits {
        self.path
            .plane
            .near_disk(|| self.path.node.copies().row_limits())
    }

    /// Fails while the data of this database has reached a limit on this node, and nothing can be
    /// evicted.
    pub fn check_memory(self, database: u8) -> Result<(), RequestError> {
        self.path
            .node
            .eviction()
            .check_memory(self.database_order().namespace(database))
    }

    /// Fails while this node's disk is so full that clients may only remove data.
    pub fn check_disk(self) -> Result<(), RequestError> {
        self.path.node.eviction().check_disk()
    }

    /// Whether Raft groups make the decisions. Each group keeps the order of the requests that one
    /// session submits to it.
    pub fn keeps_order(self) -> bool {
        #[cfg(feature = "testing")]
        if self
            .scope
            .stand_in
            .as_ref()
            .is_some_and(|of| of.keeps_order())
        {
            return true;
        }
        self.path.node.decisions().keeps_order()
    }

    /// Whether the requests that one session submits for these two partitions are decided in their
    /// order.
    pub fn keeps_order_between(self, one: PartitionId, other: PartitionId) -> bool {
        #[cfg(feature = "testing")]
        if let Some(of) = self.scope.stand_in.as_ref().filter(|of| of.keeps_order()) {
            return one == other || !of.is_sharded();
        }
        self.path.node.decisions().keeps_order_between(one, other)
    }

    /// Whether some members lack a copy of some partitions.
    pub fn is_sharded(self) -> bool {
        #[cfg(feature = "testing")]
        if (self.scope.stand_in.as_ref()).is_some_and(|of| of.is_sharded()) {
            return true;
        }
        !self.path.node.view().is_unsharded
    }

    /// Whether this node is one of the owners of a partition.
    pub fn owns(self, partition: PartitionId) -> bool {
        self.path.node.view().group(partition).is_owner
    }

    /// Whether these stored keys have no common primary, because the cluster is sharded. One script
    /// or transaction cannot use them all then.
    pub fn lie_apart(self, keys: impl IntoIterator<Item: AsRef<[u8]>>) -> bool {
        let (keyspace, keys) = (self.keyspace(), keys.into_iter());
        self.is_sharded()
            && !keys.is_sorted_by(|one, next| keyspace.lie_together(one.as_ref(), next.as_ref()))
    }

    /// Whether one group can decide about these stored keys now, with no member in another region.
    pub fn can_decide(self, keys: &[Bytes], level: ConsistencyLevel) -> bool {
        let (node, view) = (&self.path.node, self.path.node.view());
        let can_decide = |key: &Bytes| {
            let id = self.keyspace().partition_of(key);
            view.is_single() && !node.decisions().inbox().seeds().is_summoned(&view)
                || node.coordinator().can_decide(&view, id, level)
        };
        keys.first().is_some_and(can_decide) && !self.lie_apart(keys)
    }

    /// Whether pushes and changes of expiry are decisions, because this node has no copy of the partition.
    pub fn decides_unrepeatable(self, partition: PartitionId, level: ConsistencyLevel) -> bool {
        let node = &self.path.node;
        (node.coordinator()).decides_unrepeatable(&node.view(), partition, level)
    }

    /// Whether a Raft group decides for the partition, and this node knows no primary of that
    /// group.
    pub fn lacks_primary_of(self, partition: PartitionId) -> bool {
        self.path.node.decisions().inbox().lacks_primary(partition)
    }

    /// Does one step of the backup or restore of `client`, a number that the caller chooses. Never
    /// waits for other nodes; takes as long as reading or writing the rows of one partition.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer(
        self,
        client: u64,
        request: TransferRequest,
    ) -> Result<TransferReply, TransferError> {
        #[cfg(feature = "testing")]
        if let Some(answer) = self
            .scope
            .stand_in
            .as_ref()
            .and_then(|one| one.transfer(&request))
        {
            return answer;
        }
        let path = self.path;
        if path.tasks.is_stopping() {
            return Err(TransferError::ShuttingDown);
        }
        path.plane.act(|now, effects| {
            path.node
                .transfers()
                .transfer(now, client, request, effects)
        })
    }

    /// Forgets the backups and restores that `client` has begun and not ended.
    pub fn forget_transfers(self, client: u64) {
        #[cfg(feature = "testing")]
        if let Some(stand_in) = &self.scope.stand_in {
            stand_in.forgotten(client);
        }
        self.path.node.transfers().forget_transfers(client);
    }

    /// The node's time in milliseconds since the Unix epoch, unless it stands still for this caller.
    pub(crate) fn wall_ms(self) -> u64 {
        self.scope
            .standing_ms()
            .unwrap_or_else(|| self.path.plane.clock().wall_us() / 1_000)
    }
}

/// The outcome of a request: a reply, or a channel on which the reply will come.
#[derive(Debug)]
pub enum Submitted {
    /// The reply.
    Ready(Reply),
    /// The reply will come. Later requests of the same client already see the effect.
    Waiting(oneshot::Receiver<Reply>),
    /// The reply will come from the partition's primary. Until then, later requests of the same
    /// client may not see the effect. Later requests for the primary do see it, while the node
    /// [keeps their order](Requests::keeps_order_between).
    Deferred(oneshot::Receiver<Reply>),
}

impl Submitted {
    /// Combines the node's reply with the channel of a waiting request.
    fn of(reply: Option<Reply>, receiver: Option<oneshot::Receiver<Reply>>) -> Self {
        match (reply, receiver) {
            (Some(reply), _) => Self::Ready(reply),
            (None, Some(receiver)) => Self::Waiting(receiver),
            // There is always a reply or a waiting request.
            (None, None) => Self::Ready(Reply::Failed(RequestError::Interrupted)),
        }
    }

    /// Waits for the reply.
    pub async fn wait(self) -> Reply {
        match self {
            Self::Ready(reply) => reply,
            Self::Waiting(receiver) | Self::Deferred(receiver) => receiver
                .await
                .unwrap_or(Reply::Failed(RequestError::Interrupted)),
        }
    }
}

/// Runs `work` on a task of its own, and returns the channel on which its reply will come.
pub fn reply_of(work: impl Future<Output = Reply> + Send + 'static) -> oneshot::Receiver<Reply> {
    let (answer, waiting) = oneshot::channel();
    tokio::spawn(async move {
        // The caller may have gone; the work does not depend on it.
        let _ = answer.send(work.await);
    });
    waiting
}

/// The error in a failed reply. Any other reply is reported as unexpected.
pub fn failure(reply: Reply) -> RequestError {
    match reply {
        Reply::Failed(error) => error,
        other => RequestError::Storage(format!("unexpected reply {other:?}")),
    }
}
