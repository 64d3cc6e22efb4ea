//! Incoming streams from peers.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netdb_config::log::{debug, warn};
use netdb_core::clock::{ActorNames, NodeId};
use netdb_gossip::membership::MEMBERS_MAX;
use netdb_node::replication::{PeerMessage, TURN_MAX};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::Peers;
use crate::plane::commits::LongCommit;
use crate::system::background::aside;
use crate::system::limiter::log_limited;
use crate::transport::introduction::{Introduced, NOBODY};
use crate::transport::queue::LONG_BYTES;
use crate::transport::stream::{BEAT, Frame, FrameWriter, StreamError, is_silent, silence_max};

/// Most streams whose peer has not introduced itself yet. Each takes a small buffer. If there are
/// more, the oldest is dropped: a peer introduces itself within a few round trips, so the oldest
/// ones are the least likely to be peers. So strangers that hold streams open do not lock peers
/// out.
const STRANGERS_MAX: usize = 128;

/// How long a peer may take to introduce itself.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Most introduced streams: one per member, and as many again that have been replaced and are about
/// to end.
const STREAMS_MAX: usize = 2 * MEMBERS_MAX;

/// How long to wait for this node's link to a peer before the peer's messages are read: the answers
/// go over that link. A new member becomes known within a few round trips. Must be shorter than the
/// silence after which the peer gives up the stream.
const LINK_WAIT: Duration = Duration::from_secs(1);

/// Pause after the listener failed, for example because the process has no file descriptors left.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The newest stream of each peer. It is ended when the peer opens another one.
type Newest = Mutex<BTreeMap<NodeId, CancellationToken>>;

impl Peers {
    /// Accepts peers.
    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener) {
        // Streams whose peer has not introduced itself yet, oldest first.
        let mut strangers = VecDeque::new();
        let streams = Arc::new(Semaphore::new(STREAMS_MAX));
        let newest = Arc::new(Newest::default());
        loop {
            let (stream, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    log_limited!(self.limiter, "accept" => warn, %error, "accepting a peer failed");
                    sleep(ERROR_PAUSE).await;
                    continue;
                }
            };
            let Ok(permit) = streams.clone().try_acquire_owned() else {
                self.counters.streams_over_limit.one();
                log_limited!(self.limiter, "streams" => warn, %from, "dropped a connection from a peer: there are too many");
                continue;
            };
            let displaced = self.admit(&mut strangers);
            let (peers, newest) = (self.clone(), newest.clone());
            self.tasks.spawn_until_stopped(async move {
                peers.serve_incoming(&newest, stream, from, displaced).await;
                drop(permit);
            });
        }
    }

    /// Serves one stream, from its first byte to its end.
    async fn serve_incoming(
        &self,
        newest: &Newest,
        stream: TcpStream,
        from: SocketAddr,
        displaced: CancellationToken,
    ) {
        let introduction = timeout(INTRODUCTION_TIMEOUT, self.greet(stream));
        let introduced = tokio::select! {
            () = displaced.cancelled() => Err(StreamError::Displaced),
            introduced = introduction => introduced.unwrap_or(Err(StreamError::HandshakeTimeout)),
        };
        // From now on the stream does not count as a stranger's, even if the introduction failed.
        displaced.cancel();
        let end = match introduced {
            Ok(introduced) if introduced.peer.identity.id == NOBODY => {
                self.lookout.answer(introduced).await
            }
            Ok(introduced) => {
                let identity = introduced.peer.identity;
                let peer = identity.id;
                // A peer uses one stream only, so its old one belongs to a broken connection.
                let replaced = CancellationToken::new();
                if let Some(old) = newest.lock().insert(peer, replaced.clone()) {
                    old.cancel();
                }
                let listening = async {
                    self.known(&identity).await?;
                    self.listen(introduced).await
                };
                let end = tokio::select! {
                    // Messages of the old stream must not be handled after those of the new one.
                    biased;
                    () = replaced.cancelled() => StreamError::Closed,
                    Err(end) = listening => end,
                };
                let mut newest = newest.lock();
                if !replaced.is_cancelled() {
                    newest.remove(&peer);
                    self.surveys.lose(peer);
                }
                end
            }
            Err(error) => error,
        };
        match self.offence(&end, "stream") {
            Some(more) => warn!(%from, error = %end, more, "dropped a connection from a peer"),
            None => debug!(%from, reason = %end, "stream ended"),
        }
    }

    /// Handles a peer's messages, and sends heartbeats.
    async fn listen(&self, introduced: Introduced) -> Result<!, StreamError> {
        let Introduced {
            mut reader,
            writer,
            peer,
        } = introduced;
        let from = peer.identity.id;
        let writer = Arc::new(tokio::sync::Mutex::new(writer));
        let has_long_frame = Arc::new(AtomicBool::new(false));
        let (commit, frame) = (
            self.plane.commits().long().clone(),
            Arc::clone(&has_long_frame),
        );
        let beating = beat_while_busy(commit, frame, Arc::clone(&writer));
        let _beating = AbortOnDropHandle::new(tokio::spawn(beating));
        let mut beat = tokio::time::interval(BEAT);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut heard = Instant::now();
        let mut pinged = 0;
        let mut is_new = true;
        let mut names = ActorNames::default();
        // Buffers that are reused for every frame.
        let (mut room, mut effects) = (Vec::new(), Vec::new());
        self.surveys.hear(from);
        // Without this link, the answers to the peer's first messages would be lost.
        let _ = timeout(LINK_WAIT, self.links.opened(from)).await;
        loop {
            tokio::select! {
                biased;
                _ = beat.tick() => {
                    if is_silent(&mut beat, heard, silence_max(self.node.view().round_trip(from))) {
                        reader.last_chance().await?;
                    }
                    writer.lock().await.send(&Frame::Pong(pinged)).await?;
                }
                read = reader.read() => {
                    read?;
                    // The stream counts as new only with its first bytes: they show that the peer
                    // has begun to send on it.
                    if std::mem::take(&mut is_new) {
                        self.links.note_relinked(from);
                    }
                    self.surveys.hear(from);
                    while let Some(bytes) = reader.arrived()? {
                        self.links.note_received(bytes.len());
                        let is_long = bytes.len() > LONG_BYTES;
                        has_long_frame.store(is_long, Ordering::Relaxed);
                        let decode = || Frame::decode_with(&bytes, &mut names, std::mem::take(&mut room));
                        let (frame, length) = (aside(is_long, decode)?, bytes.len());
                        // A long frame must not stay in memory beside its rows and their journal.
                        drop(bytes);
                        match frame {
                            Frame::Batch(mut messages) => {
                                if is_long && matches!(messages.last(), Some(PeerMessage::Group(_))) {
                                    self.plane.commits().long().expect(length);
                                }
                                let has_delta = messages.iter().any(|it| matches!(it, PeerMessage::Delta(_)));
                                self.plane.receive(from, &mut messages, &mut effects);
                                room = messages;
                                // During a fetch the next delta is always there, so clients would get no turn.
                                if has_delta {
                                    tokio::task::yield_now().await;
                                }
                            }
                            Frame::Ping(number) => pinged = number,
                            Frame::Refused(reason) => return Err(StreamError::Refused(reason)),
                            Frame::Hello(_) | Frame::Pong(_) | Frame::Answer(_) => return Err(StreamError::OutOfOrder),
                        }
                        has_long_frame.store(false, Ordering::Relaxed);
                        // Long batches must not keep other tasks of this thread waiting.
                        tokio::task::consume_budget().await;
                    }
                    heard = Instant::now();
                }
            }
        }
    }

    /// Registers a new stream. Its token is cancelled when the stream must make room for another. The
    /// stream cancels the token itself once the introduction is over.
    fn admit(&self, strangers: &mut VecDeque<CancellationToken>) -> CancellationToken {
        strangers.retain(|token| !token.is_cancelled());
        if strangers.len() >= STRANGERS_MAX
            && let Some(oldest) = strangers.pop_front()
        {
            self.counters.streams_over_limit.one();
            oldest.cancel();
        }
        let token = CancellationToken::new();
        strangers.push_back(token.clone());
        token
    }
}

/// Sends heartbeats while the stream's task is busy with a long frame, or waits for a long commit.
/// The heartbeats stop if that takes longer than any turn of its size may, so that the peer notices
/// a node that hangs.
async fn beat_while_busy(
    commit: LongCommit,
    has_long_frame: Arc<AtomicBool>,
    writer: Arc<tokio::sync::Mutex<FrameWriter>>,
) {
    let mut busy_for = Duration::ZERO;
    loop {
        tokio::time::sleep(BEAT).await;
        if !commit.is_near() && !has_long_frame.load(Ordering::Relaxed) {
            busy_for = Duration::ZERO;
            continue;
        }
        busy_for += BEAT;
        let is_in_time = busy_for <= TURN_MAX + commit.time_max();
        if is_in_time && writer.lock().await.send(&Frame::Pong(0)).await.is_err() {
            return;
        }
    }
}
