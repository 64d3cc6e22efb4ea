//! The membership task: the UDP socket and SWIM. It never waits for anything else.
//!
//! If this loop is slow, other nodes take this one for dead. So it has a thread of its own, which
//! no commit to disk and no burst of requests can delay, and it uses neither storage nor name
//! resolution. It empties the socket before it checks any timeout, because the answers to its own
//! probes may be waiting there.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{debug, error, info, warn};
use netdb_core::clock::NodeId;
use netdb_core::machine::Machine;
use netdb_core::protocol::ReleaseTooOld;
use netdb_gossip::membership::{
    Event, Hello, Identity, Input, Member, Membership, Output, Packet, RefusedReason, Sender,
};
use netdb_gossip::wire::{DATAGRAM_BYTES_MAX, Datagram, DatagramError, DatagramOpener};
use netdb_node::Node;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::lease_datagrams::LeaseDatagrams;
use super::members::{FactsTable, MemberSnapshot, Members};
use super::node_facts::Arrival;
use super::timekeeping::Timekeeping;
use super::udp_sender::Outbox;
use crate::base::BaseParts;
use crate::counters::Counters;
use crate::system::background::own_thread;
use crate::system::clock::TimeSource;
use crate::system::limiter::{Limiter, log_limited};
use crate::system::tasks::Tasks;
use crate::transport::links::Links;
use crate::transport::stream::BEAT;

/// Datagrams read from the socket before the timers are served. More than a round ever finds on
/// a healthy network, and few enough that a flood cannot delay the timers.
const DRAIN_MAX: usize = 256;

/// Requests from other tasks that may wait. There are a few per second.
pub(crate) const COMMANDS_MAX: usize = 64;

/// If a round is later than this, the process was stalled.
const STALL: Duration = Duration::from_millis(500);

/// How often the roster is published when nothing happens, to update its counters.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a socket error that does not concern a single datagram, so that a lasting error does
/// not keep a processor busy.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// A member counts as heard for this long after a heartbeat, so the next heartbeat may be late. Any
/// suspicion lasts longer, so a frozen member that is declared failed is dropped at once.
pub(crate) const HEARD_FOR: Duration = BEAT.saturating_mul(2);

/// How often membership is told which members are heard. Each update examines every link.
const LISTEN_INTERVAL: Duration = Duration::from_millis(100);

/// The state of the membership task.
pub(crate) struct MembershipTask {
    members: Arc<Members>,
    node: Arc<Node>,
    clock: TimeSource,
    counters: Arc<Counters>,
    limiter: Limiter,
    tasks: Tasks,
    outbox: Arc<Outbox>,
    lease_datagrams: Arc<LeaseDatagrams>,
    links: Arc<Links>,
    listened: Instant,
    /// The channel that passes datagrams about node facts to their task.
    inbox: mpsc::Sender<Arrival>,

    opener: DatagramOpener,
    membership: Membership,
    commands: mpsc::Receiver<Input>,
    name_conflict: Option<Identity>,
    refused: Option<(SocketAddr, RefusedReason)>,
    /// Whether another node of this release has sent a packet.
    has_heard: bool,
    published: Instant,
    time: Timekeeping,
}

/// Runs `task` on a thread of its own. The returned task ends with that thread. If it is dropped
/// earlier, as when the embedder's runtime shuts down, it stops the node.
pub(crate) fn spawn(task: MembershipTask) -> std::io::Result<impl Future<Output = ()> + use<>> {
    let stopped = task.tasks.stopped().clone();
    let ended = own_thread("netdb-membership", || {
        if let Err(error) = run_here(task) {
            error!(%error, "the membership task did not start");
        }
    })?;
    Ok(async move {
        let _guard = stopped.drop_guard();
        let _ = ended.await;
    })
}

fn run_here(task: MembershipTask) -> std::io::Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let socket = UdpSocket::from_std(task.outbox.share_socket()?)?;
        task.run(socket).await;
        Ok(())
    })
}

impl MembershipTask {
    /// A task that reads the socket of `outbox`.
    pub(crate) fn new(
        base: &BaseParts,
        outbox: Arc<Outbox>,
        mut membership: Membership,
        commands: mpsc::Receiver<Input>,
        inbox: mpsc::Sender<Arrival>,
    ) -> Self {
        let BaseParts {
            members,
            node,
            counters,
            tasks,
            links,
            ..
        } = base.clone();
        let (profile, session) = (members.profile(), members.opening().generation);
        let mut time = Timekeeping::new(base, outbox.clone());
        // This task's thread may start after the first clients have written. Their keys would be older than
        // the steady time, and would get their `expired` events a minute late.
        time.tick(&mut membership);
        Self {
            opener: DatagramOpener::new(profile.keys.clone(), profile.id, session),
            time,
            clock: members.clock().clone(),
            lease_datagrams: base.lease_datagrams.clone(),
            counters,
            limiter: Limiter::default(),
            members,
            node,
            tasks,
            outbox,
            membership,
            links,
            listened: Instant::now(),
            inbox,
            commands,
            name_conflict: None,
            refused: None,
            has_heard: false,
            published: Instant::now(),
        }
    }

    /// Runs until the node has stopped.
    async fn run(mut self, socket: UdpSocket) {
        self.publish();
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        let stopped = self.tasks.stopped().clone();
        loop {
            let wake = self.wake();
            let command = tokio::select! {
                biased;
                () = stopped.cancelled() => return,
                _ = socket.readable() => self.commands.try_recv().ok(),
                command = self.commands.recv() => command,
                () = tokio::time::sleep_until(wake) => None,
            };
            self.listen();
            let failed = self.drain(&socket, &mut buffer);
            if let Some(command) = command {
                self.handle(command);
            }
            self.notice_stall(wake);
            let now = self.clock.now();
            self.membership.handle_timeout(now);
            self.execute_outputs();
            // Timekeeping is due every second, and this loop runs at least that often.
            self.time.tick(&mut self.membership);
            if failed {
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }

    /// Tells membership which members are heard on their links.
    fn listen(&mut self) {
        if self.listened.elapsed() < LISTEN_INTERVAL {
            return;
        }
        self.listened = Instant::now();
        let is_heard =
            |id: &NodeId| (self.links.heard(*id)).is_some_and(|at| at.elapsed() < HEARD_FOR);
        let ids = self.membership.members().map(|member| member.identity.id);
        let audible = ids.filter(is_heard).collect();
        self.membership.set_audible(audible);
    }

    /// When the loop must go on if nothing arrives.
    fn wake(&self) -> Instant {
        let publish = self.published + PUBLISH_INTERVAL;
        let due = self.membership.poll_timeout();
        due.map_or(publish, |at| self.clock.when(at).min(publish))
    }

    /// Handles the datagrams in the socket. Returns whether the socket itself failed.
    fn drain(&mut self, socket: &UdpSocket, buffer: &mut [u8]) -> bool {
        for _ in 0..DRAIN_MAX {
            match socket.try_recv_from(buffer) {
                Ok((length, from)) => {
                    self.counters.udp_datagrams_received.one();
                    self.counters.udp_bytes_received.add(length);
                    self.receive(from, buffer.get(..length).unwrap_or_default());
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return false,
                Err(error) => {
                    log_limited!(self.limiter, "udp receive" => warn, %error,
                        "receiving from the UDP socket failed"
                    );
                    return true;
                }
            }
        }
        false
    }

    fn receive(&mut self, from: SocketAddr, datagram: &[u8]) {
        let opened = match self.opener.open(self.clock.now().mono, datagram) {
            Ok(opened) => opened,
            Err(DatagramError::Reflected(payload)) => return self.hear_own(from, &payload),
            Err(error) => return self.refuse(from, &error),
        };
        let sender = Sender {
            id: opened.sender,
            session: opened.session,
        };
        match Datagram::<Packet>::decode(&opened.payload) {
            Ok(Datagram::Control(packet)) => {
                self.has_heard = true;
                self.handle(Input::Packet {
                    from,
                    sender,
                    packet,
                });
            }
            Ok(Datagram::OlderControl(packet)) => self.hear_older(from, &packet),
            // All other messages count only from processes that were admitted.
            Ok(_) if !self.membership.knows(sender) => {
                self.counters.facts_dropped_stranger.one();
            }
            Ok(Datagram::Time(message)) => self.time.receive(opened.sender, from, message),
            Ok(Datagram::Lease(bytes)) => self.lease_datagrams.receive(opened.sender, &bytes),
            Ok(facts) => {
                if self.inbox.try_send((opened.sender, from, facts)).is_err() {
                    self.counters.facts_dropped_full.one();
                }
            }
            Err(error) => {
                self.counters.datagrams_dropped_malformed.one();
                log_limited!(self.limiter, "datagram malformed" => warn, %from, %error, "dropped a datagram");
            }
        }
    }

    /// Handles a packet of a release before 0.3. Until the cluster has formed, this node does not
    /// refuse the sender: it must stop itself if an older member still runs.
    fn hear_older(&self, from: SocketAddr, packet: &[u8]) {
        let Some(hello) = Hello::of_older_release(packet) else {
            return;
        };
        log_limited!(self.limiter, "older node" => warn, %from, reason = %ReleaseTooOld,
            "a node and this node cannot join each other"
        );
        if self.members.formation().is_formed() {
            let refusal = Datagram::<()>::OlderControl(self.membership.refusal_of_older(&hello));
            self.outbox.send(from, &refusal);
        } else if self.node.cluster().is_member(hello.identity.id) {
            self.members.formation().note_caller(hello.identity.addr);
        }
    }

    /// Handles a datagram that this node sent to itself. A HELLO shows that one of the seeds is
    /// this node; everything else is ignored.
    fn hear_own(&mut self, from: SocketAddr, payload: &[u8]) {
        let Ok(Datagram::Control(packet @ Packet::Hello(..))) = Datagram::decode(payload) else {
            return;
        };
        let me = self.membership.me();
        let sender = Sender {
            id: me.id,
            session: me.generation,
        };
        let before: Vec<_> = self.membership.seeds().collect();
        self.handle(Input::Packet {
            from,
            sender,
            packet,
        });
        if !self.membership.seeds().eq(before) {
            self.publish();
        }
    }

    /// Logs a refused datagram at a bounded rate. The opener has counted it.
    fn refuse(&self, from: SocketAddr, error: &DatagramError) {
        let kind = match error {
            // A late datagram needs no action by the operator.
            DatagramError::Replayed
            | DatagramError::TooOld
            | DatagramError::StaleSession { .. } => {
                debug!(%from, %error, "dropped a datagram");
                return;
            }
            DatagramError::UnknownKey { .. } => "datagram key",
            DatagramError::Forged => "datagram forged",
            DatagramError::OldVersion { .. } | DatagramError::NewVersion { .. } => {
                "datagram version"
            }
            _ => "datagram size",
        };
        log_limited!(self.limiter, kind => warn, %from, %error, "dropped a datagram");
    }

    fn notice_stall(&mut self, wake: Instant) {
        let late = Instant::now().saturating_duration_since(wake);
        if late > STALL {
            self.counters.loop_stalls.one();
            warn!(
                late_ms = late.as_millis() as u64,
                "this process was stalled; waiting longer before declaring other members failed"
            );
            let now = self.clock.now();
            self.membership.handle(now, Input::LocalStall(late));
        }
    }

    fn handle(&mut self, input: Input) {
        self.membership.handle(self.clock.now(), input);
        self.execute_outputs();
    }

    fn execute_outputs(&mut self) {
        let mut changed = self.published.elapsed() >= PUBLISH_INTERVAL;
        while let Some(output) = self.membership.poll_output() {
            match output {
                Output::Send { to, packet } => self.outbox.send(to, &Datagram::Control(packet)),
                Output::Event(event) => {
                    changed = true;
                    self.happened(event);
                }
            }
        }
        if changed {
            self.publish();
        }
    }

    fn happened(&mut self, event: Event) {
        self.log(&event);
        match event {
            Event::Conflict { holder } => self.name_conflict = Some(holder),
            Event::Joined(_) => self.name_conflict = None,
            Event::Refused {
                from,
                reason,
                is_final: true,
            } => self.refused = Some((from, reason)),
            Event::Refused {
                from,
                reason: RefusedReason::OtherCluster { .. },
                ..
            } => self.members.note_caller(from),
            Event::Renewed(identity) => self.remember(identity.generation),
            _ => {}
        }
    }

    /// Stores a generation that membership had to raise. Runs on a thread of its own, since this
    /// task must not wait for a disk.
    fn remember(&self, generation: u64) {
        let file = self.members.opening().generations.clone();
        self.tasks.spawn_blocking(move || {
            if let Err(error) = file.store(generation) {
                warn!(%error, generation, "the generation could not be stored");
            }
        });
    }

    fn publish(&mut self) {
        self.published = Instant::now();
        let mut roster = MemberSnapshot {
            heard: self.has_heard,
            name_conflict: self.name_conflict,
            refused: self.refused.clone(),
            ..MemberSnapshot::of(&self.membership)
        };
        roster.counters.extend(self.opener.stats().iter());
        self.members.publish(roster);
    }

    /// Logs one event of membership.
    fn log(&self, event: &Event) {
        let (me, facts) = (self.members.profile().id, self.members.facts());
        match event {
            Event::Joined(member) => drop(tokio::spawn(note_joined(me, facts.clone(), *member))),
            Event::Recovered(member) => note_member(me, &facts, member, "member recovered"),
            Event::Left(member) if self.node.cluster().is_member(member.identity.id) => {
                note_member(me, &facts, member, "member stopped");
            }
            Event::Left(member) => note_member(me, &facts, member, "member left"),
            Event::Suspected(member) => warn_member(&facts, member, "member suspected"),
            Event::Failed(member) => warn_member(&facts, member, "member failed"),
            Event::Restarted { old, new } => info!(
                member = %name_of(&facts, new),
                addr = %new.identity.addr,
                generation = new.identity.generation,
                old_generation = old.generation,
                "member restarted"
            ),
            Event::Renewed(identity) => warn!(
                generation = identity.generation,
                bump = identity.bump,
                "this node was declared failed by mistake, and has announced itself again"
            ),
            Event::Conflict { holder } => error!(
                name = self.members.profile().name,
                holder = %holder.addr,
                "another live node has this node's name; not joining until that node stops"
            ),
            Event::Refused { from, reason, .. } => {
                warn!(%from, %reason, "a node and this node cannot join each other");
            }
        }
    }
}

type Facts = watch::Receiver<Arc<FactsTable>>;

/// How long the log line about a new member waits for the member's name: some rounds of gossip.
const NAME_WAIT: Duration = Duration::from_secs(3);

/// Logs a new member once its name has arrived by gossip, or after `NAME_WAIT`.
async fn note_joined(me: NodeId, mut facts: Facts, member: Member) {
    let _ = timeout(
        NAME_WAIT,
        facts.wait_for(|all| all.contains_key(&member.identity.id)),
    )
    .await;
    note_member(me, &facts, &member, "member joined");
}

fn note_member(me: NodeId, facts: &Facts, member: &Member, what: &'static str) {
    let (identity, incarnation) = (&member.identity, member.incarnation);
    let (addr, generation) = (identity.addr, identity.generation);
    if identity.id == me {
        debug!(%addr, "this node: {what}");
        return;
    }
    info!(member = %name_of(facts, member), %addr, generation, incarnation, "{what}");
}

fn warn_member(facts: &Facts, member: &Member, what: &'static str) {
    let (identity, incarnation) = (&member.identity, member.incarnation);
    let (addr, generation) = (identity.addr, identity.generation);
    warn!(member = %name_of(facts, member), %addr, generation, incarnation, "{what}");
}

/// The member's name if its node facts have arrived, otherwise its id.
fn name_of(facts: &Facts, member: &Member) -> String {
    let (id, facts) = (member.identity.id, facts.borrow());
    let facts = facts.get(&id);
    facts.map_or_else(|| id.to_string(), |facts| facts.name.clone())
}
