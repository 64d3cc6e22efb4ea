//! When a node is ready, and how it stops.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use netdb_config::log::{info, warn};
use netdb_core::placement::{PartitionId, Phase, Regions};
use netdb_gossip::membership::{Input, Member, State};
use netdb_gossip::timekeeping::Agreement;
use netdb_node::{GroupStatus, Node};
use thiserror::Error;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::base::BaseParts;
use crate::disk::store::Store;
use crate::error::StartError;
use crate::gossip::members::{MemberSnapshot, Members};
use crate::gossip::seeds::{JOIN_WAIT, Seeds};
use crate::plane::DataPlane;
use crate::settings::LiveSettings;
use crate::system::tasks::Tasks;
use crate::transport::links::Links;

/// How long the first link may take after joining.
const LINK_WAIT: Duration = Duration::from_secs(3);

/// How long the members' answers about the time may take. An answer takes one round trip.
const TIME_WAIT: Duration = Duration::from_secs(2);

/// How long catching up may take before the node is ready anyway.
const SYNC_WAIT: Duration = Duration::from_secs(30);

/// How often conditions without a notification are checked.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// How long leaving may take. The other members confirm the goodbye within milliseconds; it is
/// repeated until then.
const LEAVE_WAIT: Duration = Duration::from_millis(900);

/// How long a node that stops may take to answer what it has begun, and to hand over as the primary.
const RETIRE_WAIT: Duration = Duration::from_secs(2);

/// How long a node that stops waits until its peers know that it has given its leases back. By then the
/// leases have ended anyway.
const RETURN_WAIT: Duration = Duration::from_millis(400);

/// How long a node that starts waits for a primary while members are out of reach.
const GROUP_WAIT: Duration = Duration::from_secs(2);

/// How long a node that starts waits until it is a voter, and for the nodes that start with it. The
/// wait is bounded because a full disk may keep a node from voting, and another node may have much
/// to fetch.
const SEAT_WAIT: Duration = Duration::from_secs(10);

/// How long a node that starts waits for its cluster's users. That is one read, which may need a lease.
const USERS_WAIT: Duration = Duration::from_secs(5);

/// Why clients should use another node for now. The texts have no names and no addresses: anyone may
/// read them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotReady {
    /// The node stops.
    #[error("this node is stopping")]
    Stopping,
    /// Members refuse the node.
    #[error("the cluster refuses this node; its log says why")]
    Refused,
    /// The node hands off its data and leaves for good.
    #[error("this node is leaving the cluster")]
    Leaving,
    /// The node does not own its partitions yet.
    #[error("this node is joining the cluster")]
    Joining,
    /// The node is new, and has not met its cluster.
    #[error("no seed of this new node has answered yet")]
    Alone,
    /// The node has no data, and may not found a cluster.
    #[error("this node has no data and waits for other nodes; netdb status says for which")]
    Waiting,
    /// The node has founded a cluster, but another cluster has a member with its name.
    #[error("another cluster has a member with this node's name; netdb status says what to do")]
    Summoned,
    /// The node has not been able to decide since its start.
    #[error("this node has found no primary yet")]
    NoPrimary,
    /// The node's disk has failed.
    #[error("the disk of this node has failed; netdb status says what to do")]
    DiskFailed,
    /// The node is too far behind the region that decides.
    #[error("this node is further behind the home region than --max-lag allows")]
    Lagging,
}

/// Tells when a node is ready, and stops it.
pub struct Lifecycle {
    plane: Arc<DataPlane>,
    node: Arc<Node>,
    members: Arc<Members>,
    seeds: Arc<Seeds>,
    settings: Arc<LiveSettings>,
    store: Arc<Store>,
    links: Arc<Links>,
    tasks: Tasks,
    is_stopped_by_client: AtomicBool,
    /// When this process first knew a primary.
    led_since: OnceLock<Instant>,
    could_decide: AtomicBool,
    /// Whether the client port refuses commands because it does not know the cluster's users yet.
    awaits_users: AtomicBool,
    /// Set once the shutdown is complete.
    ended: OnceCell<()>,
}

impl Lifecycle {
    pub(crate) fn new(base: &BaseParts, plane: Arc<DataPlane>) -> Self {
        let BaseParts {
            node,
            members,
            seeds,
            settings,
            store,
            links,
            tasks,
            ..
        } = base.clone();
        Self {
            node,
            plane,
            members,
            seeds,
            settings,
            store,
            links,
            tasks,
            is_stopped_by_client: AtomicBool::new(false),
            led_since: OnceLock::new(),
            could_decide: AtomicBool::new(false),
            awaits_users: AtomicBool::new(false),
            ended: OnceCell::new(),
        }
    }

    /// Waits until the node is useful to clients, or the cluster refuses it.
    pub async fn ready(&self) -> Result<(), StartError> {
        let mut has_joined = self.joined().await?;
        loop {
            // A node without data may meet its cluster much later.
            if !has_joined {
                has_joined = self.has_company(&self.members.snapshot())?;
            }
            if let Some(reason) = self.node.cluster().join_error() {
                return Err(StartError::NotJoined { reason });
            }
            // A new member must fetch its partitions first.
            if self.node.cluster().is_in_place() || self.tasks.is_stopping() {
                break;
            }
            sleep(LOOK_AGAIN).await;
        }
        if !has_joined {
            return Ok(());
        }
        let linked = || !self.node.view().reachable.is_empty();
        if holds_within(LINK_WAIT, linked).await {
            if !holds_within(SYNC_WAIT, || self.node.anti_entropy().is_caught_up()).await {
                warn!("not caught up with any member after {SYNC_WAIT:?}; reporting ready anyway");
            }
            let view = self.node.view();
            let is_whole = view.members.is_subset(&view.reachable);
            let wait = if is_whole { SEAT_WAIT } else { GROUP_WAIT };
            holds_within(wait, || self.could_decide() || self.tasks.is_stopping()).await;
            // Clients compute expiry times from the node's time, so the members must have agreed on
            // it.
            if !holds_within(TIME_WAIT, || self.knows_time()).await {
                warn!("no majority of the members has reported its time; reporting ready anyway");
            }
            let knows_users = || !self.awaits_users.load(Ordering::Acquire);
            if !holds_within(USERS_WAIT, || knows_users() || self.tasks.is_stopping()).await {
                warn!("the cluster's users could not be read yet; reporting ready anyway");
            }
        }
        Ok(())
    }

    /// Sets whether the client port still waits for the cluster's users. While it does,
    /// [`ready`](Self::ready) waits too.
    pub fn set_awaits_users(&self, awaits: bool) {
        self.awaits_users.store(awaits, Ordering::Release);
    }

    /// Waits until there is another member or no node answers. Returns whether there is a member.
    async fn joined(&self) -> Result<bool, StartError> {
        let began = Instant::now();
        let mut roster = self.members.changes();
        while !self.tasks.is_stopping() {
            let now = roster.borrow_and_update().clone();
            if self.has_company(&now)? {
                return Ok(true);
            }
            let wait = if now.heard {
                JOIN_WAIT
            } else {
                self.seeds.ready_wait()
            };
            let end = began + wait;
            if Instant::now() >= end {
                break;
            }
            let changed = timeout_at(end, roster.changed());
            self.tasks.stopping().run_until_cancelled(changed).await;
        }
        Ok(false)
    }

    /// Whether another node is live. An error if the cluster refuses this node.
    fn has_company(&self, now: &MemberSnapshot) -> Result<bool, StartError> {
        if let Some(holder) = &now.name_conflict {
            return Err(self.members.identity_taken(holder.addr));
        }
        if let Some((addr, reason)) = now.refused.clone() {
            return Err(StartError::Refused { addr, reason });
        }
        Ok(!now.is_alone())
    }

    /// Notes when this node can first decide, so that its readiness does not depend on when it is asked.
    pub(crate) async fn await_decisions(self: Arc<Self>) {
        while !self.could_decide() {
            sleep(LOOK_AGAIN * 5).await;
        }
    }

    /// Whether this node has been able to answer a decision at some time since its start.
    fn could_decide(&self) -> bool {
        if self.could_decide.load(Ordering::Relaxed) {
            return true;
        }
        // In a sharded cluster the wait is shorter: while partitions move, some of their Raft
        // groups always lack a voter.
        let wait = if self.node.view().is_unsharded {
            SEAT_WAIT
        } else {
            GROUP_WAIT
        };
        let is_due = |since: &Instant| since.elapsed() >= wait || self.is_settled();
        let can_decide = self.plane.near_disk(|| {
            self.node.cluster().is_in_place()
                && self.led_since.get().is_none_or(is_due)
                && self.knows_primaries()
                && is_due(self.led_since.get_or_init(Instant::now))
        });
        self.could_decide.fetch_or(can_decide, Ordering::Relaxed) || can_decide
    }

    /// Whether most Raft groups of this node have a primary. All would be too strict: in a sharded
    /// cluster some partitions may have lost their owners.
    fn knows_primaries(&self) -> bool {
        let decisions = self.node.decisions();
        let mut groups = Vec::from_iter(decisions.partition_groups().into_iter().map(|it| it.1));
        if groups.is_empty() {
            groups.extend(decisions.group_status());
        }
        let is_led = |group: &&GroupStatus| group.primary.is_some();
        2 * groups.iter().filter(is_led).count() > groups.len() || self.node.view().is_alone()
    }

    /// Whether this node is a voter, if it is meant to be one. In a rolling restart, the next voter
    /// must not be stopped before that. A founder also waits until the nodes that it has met own
    /// data, because their arrival interrupts decisions.
    fn is_settled(&self) -> bool {
        let (cluster, snapshot) = (self.node.cluster(), self.members.snapshot());
        let (roster, founding) = (cluster.roster(), cluster.founding().0);
        let has_founded =
            self.seeds.has_started_empty() && founding.is_some_and(|it| it.by == snapshot.me.id);
        let owns =
            |it: &Member| (roster.member(it.identity.id)).is_some_and(|it| it.phase.is_current());
        self.node.decisions().is_seated() && (!has_founded || snapshot.active_others().all(owns))
    }

    /// Tells the members that this node stops, and stops it.
    pub async fn shutdown(&self) {
        self.tasks.stopping().cancel();
        self.ended
            .get_or_init(|| async {
                self.plane
                    .act(|_, effects| self.node.decisions().retire(effects));
                holds_within(RETIRE_WAIT, || self.node.decisions().has_retired()).await;
                self.plane
                    .act(|now, effects| self.node.coordinator().retire(now, effects));
                // The goodbye is a datagram. A peer that gets it first closes the link unread, and its
                // writes then wait for the end of this node's lease.
                holds_within(RETURN_WAIT, || self.node.copies().leases().has_retired()).await;
                self.leave().await;
                self.tasks.end().await;
                self.plane.close();
                self.store.close().await;
                info!(name = self.members.profile().name, "stopped");
            })
            .await;
    }

    /// Says goodbye, and waits a moment until the other members have confirmed it.
    async fn leave(&self) {
        let mut roster = self.members.changes();
        let leaving = async {
            if self.members.commands().send(Input::Leave).await.is_err() {
                return;
            }
            let has_left = |me: &Member| me.state == State::Left;
            let gone = roster.wait_for(|now| {
                now.members
                    .get(&self.members.profile().id)
                    .is_some_and(has_left)
            });
            // This fails only if the membership task has ended, and then no member can be told.
            let _ = gone.await;
        };
        if timeout(LEAVE_WAIT, leaving).await.is_err() {
            info!("not every member has confirmed that this node is stopping");
        }
    }

    /// Whether clients should use this node now. [`ready`](Self::ready) waits for more: that a node
    /// that has just started has caught up.
    ///
    /// # Errors
    /// The reason why they should not.
    pub fn readiness(&self) -> Result<(), NotReady> {
        let members = self.members.snapshot();
        let is_in_place = self.node.cluster().is_in_place();
        // A refusal counts only while the node is not in place: one seed may have refused a node
        // that joined through another.
        let has_failed_to_join =
            || members.refused.is_some() || self.node.cluster().join_error().is_some();
        let (view, watch) = (self.node.view(), self.node.decisions().inbox().seeds());
        let reason = match self.node.cluster().phase() {
            _ if self.tasks.is_stopping() => NotReady::Stopping,
            Some(Phase::Leaving) => NotReady::Leaving,
            _ if members.name_conflict.is_some() => NotReady::Refused,
            _ if !is_in_place && has_failed_to_join() => NotReady::Refused,
            None if self.seeds.has_started_empty() => NotReady::Waiting,
            _ if !is_in_place || self.settings.is_importing() => NotReady::Joining,
            _ if watch.is_summoned(&view) => NotReady::Summoned,
            _ if watch.holds_back(&view, self.settings.consistency().write) => NotReady::Alone,
            _ if self.seeds.are_awaited() => NotReady::Alone,
            _ if self.store.health().has_failed() => NotReady::DiskFailed,
            _ if self.is_lagging() => NotReady::Lagging,
            _ if !self.could_decide() => NotReady::NoPrimary,
            _ => return Ok(()),
        };
        Err(reason)
    }

    /// Whether this node is further behind than `--max-lag` allows. Only the lag behind the region
    /// that decides counts; otherwise the loss of any region would leave no node ready.
    fn is_lagging(&self) -> bool {
        let view = self.node.view();
        let Some((regions, most_ms)) = view
            .placement
            .regions()
            .zip(self.members.profile().server.max_lag_ms)
        else {
            return false;
        };
        let deciding = view
            .preference(PartitionId(0))
            .first()
            .and_then(|id| regions.of(*id));
        let lags = self
            .node
            .anti_entropy()
            .region_lags(self.plane.clock().now(), &view);
        lags.get(deciding.unwrap_or(Regions::HOME))
            .is_some_and(|lag| !lag.is_known || lag.time > Duration::from_millis(most_ms))
    }

    /// Whether the node knows the members' time, so that clients can choose expiries by it.
    fn knows_time(&self) -> bool {
        let clocks = self.members.clocks();
        self.links.count() == 0
            || clocks.agreement != Agreement::Unheard && !clocks.members_ahead_ms.is_empty()
    }

    /// Stops the node because a client wants it.
    pub fn stop_for_client(self: &Arc<Self>) {
        self.is_stopped_by_client.store(true, Ordering::Relaxed);
        let lifecycle = self.clone();
        tokio::spawn(async move { lifecycle.shutdown().await });
    }

    /// Whether a client has stopped the node.
    pub fn is_stopped_by_client(&self) -> bool {
        self.is_stopped_by_client.load(Ordering::Relaxed)
    }

    /// Whether the node has begun to stop.
    pub fn is_stopping(&self) -> bool {
        self.tasks.is_stopping()
    }

    /// Cancelled when the node begins to stop.
    pub fn stopping(&self) -> CancellationToken {
        self.tasks.stopping().clone()
    }
}

async fn holds_within(wait: Duration, condition: impl Fn() -> bool) -> bool {
    let looking = async {
        while !condition() {
            sleep(LOOK_AGAIN).await;
        }
    };
    timeout(wait, looking).await.is_ok()
}
