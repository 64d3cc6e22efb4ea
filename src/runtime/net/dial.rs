//! The outgoing link to one member, which is opened again whenever it breaks.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::{debug, warn};
use netdb_core::clock::NodeId;
use netdb_gossip::membership::Identity;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::{Instant, MissedTickBehavior, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Peers;
use crate::transport::introduction::Introduced;
use crate::transport::link_faults;
use crate::transport::links::Outgoing;
use crate::transport::stream::{BEAT, Frame, FrameReader, StreamError, is_silent, silence_max};

/// How long connecting and the introduction may take together.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);

/// First pause after a failure. Of two nodes that start together, one often connects before the
/// other one listens.
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// Longest pause, reached by doubling. It limits how long a repaired network stays unused.
const BACKOFF_MAX: Duration = Duration::from_secs(2);

impl Peers {
    /// Keeps a link to `peer` until it is cancelled. Stores in `met` which process answered.
    pub(super) async fn keep_link(
        self: Arc<Self>,
        peer: Identity,
        met: Arc<Mutex<Identity>>,
        cancelled: CancellationToken,
    ) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let dialling = async {
                let introduced = self.dial(&peer).await?;
                // Set before membership knows the process. Otherwise the link would be replaced as soon
                // as membership learns of it, and answers on it would be lost.
                *met.lock() = introduced.peer.identity;
                self.known(&introduced.peer.identity).await?;
                Ok(introduced)
            };
            let Some(end) = cancelled.run_until_cancelled(dialling).await else {
                return;
            };
            match end {
                Ok(introduced) => {
                    backoff = BACKOFF_MIN;
                    let end = self.run_link(introduced, &cancelled).await;
                    if cancelled.is_cancelled() {
                        return;
                    }
                    debug!(peer = %peer.id, addr = %peer.addr, reason = %end, "link down");
                }
                Err(error) => match self.offence(&error, "dial") {
                    Some(more) => {
                        warn!(peer = %peer.id, addr = %peer.addr, %error, more, "cannot connect to a member");
                    }
                    None => {
                        debug!(peer = %peer.id, addr = %peer.addr, %error, "cannot connect to a member")
                    }
                },
            }
            let jittered = backoff.mul_f64(rand::rng().random_range(0.5..1.5));
            backoff = (backoff * 2).min(BACKOFF_MAX);
            let pause = cancelled.run_until_cancelled(sleep(jittered));
            if pause.await.is_none() {
                return;
            }
        }
    }

    async fn dial(&self, peer: &Identity) -> Result<Introduced, StreamError> {
        let dialled = timeout(DIAL_TIMEOUT, async {
            if link_faults::is_cut(peer.addr) {
                std::future::pending::<()>().await;
            }
            self.introduce(peer).await
        });
        dialled.await.map_err(|_| StreamError::HandshakeTimeout)?
    }

    /// Serves a link that is up. Returns why it went down.
    async fn run_link(&self, introduced: Introduced, cancelled: &CancellationToken) -> StreamError {
        let Introduced {
            mut reader,
            writer,
            peer,
        } = introduced;
        let id = peer.identity.id;
        let outgoing = Arc::new(Outgoing::new(writer));
        self.links.open(id, &outgoing);
        self.counters.links_opened.one();
        debug!(peer = %id, name = peer.name, addr = %peer.identity.addr, "link up");
        let end = tokio::select! {
            () = cancelled.cancelled() => StreamError::Closed,
            Err(end) = self.serve_outgoing(id, &mut reader, &outgoing) => end,
        };
        self.links.close(id, &outgoing);
        self.counters.links_closed.one();
        for message in outgoing.close().await {
            self.counters.dropped(&message);
        }
        end
    }

    /// Writes to a link and hears its heartbeats, until it breaks.
    async fn serve_outgoing(
        &self,
        peer: NodeId,
        reader: &mut FrameReader,
        outgoing: &Outgoing,
    ) -> Result<!, StreamError> {
        let mut beat = tokio::time::interval(BEAT);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut heard = Instant::now();
        let mut beats = 0_u64;
        let persist = || _ = self.node.copies().flush();
        loop {
            tokio::select! {
                biased;
                _ = beat.tick() => {
                    let silence_max = silence_max(self.node.view().round_trip(peer));
                    if is_silent(&mut beat, heard, silence_max) {
                        reader.last_chance().await?;
                    }
                    beats = beats.wrapping_add(1);
                    while_hearing(reader, outgoing.beat(beats, silence_max)).await?;
                }
                read = hear(reader) => read?,
                () = outgoing.handed_over() => {
                    let before = Instant::now();
                    while_hearing(reader, outgoing.write(&persist)).await?;
                    // The peer has taken the bytes, even if its heartbeats are late on a full link.
                    heard += before.elapsed();
                }
            }
            heard = heard.max(reader.heard());
        }
    }
}

/// Reads the peer's heartbeats during `writing`. They keep the write from timing out while the peer
/// is busy.
async fn while_hearing(
    reader: &mut FrameReader,
    writing: impl Future<Output = Result<(), StreamError>>,
) -> Result<(), StreamError> {
    let mut writing = pin!(writing);
    loop {
        tokio::select! {
            biased;
            read = hear(reader) => read?,
            written = &mut writing => return written,
        }
    }
}

/// Reads once. On this stream the peer only sends heartbeats; it sends its messages on its own.
/// Cancel-safe.
async fn hear(reader: &mut FrameReader) -> Result<(), StreamError> {
    reader.read().await?;
    while let Some(bytes) = reader.arrived()? {
        match Frame::decode(&bytes)? {
            Frame::Pong(_) => {}
            Frame::Refused(reason) => return Err(StreamError::Refused(reason)),
            _ => return Err(StreamError::OutOfOrder),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use netdb_gossip::wire::{ClusterKey, Handshake, KeyRing};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::transport::long_frames::LongFrames;
    use crate::transport::stream::halves;

    /// A member that applies a large script reads nothing. Its links once closed when they were full.
    #[tokio::test]
    async fn a_peer_that_reads_nothing_is_given_up_only_when_its_heartbeats_end() {
        let keys = KeyRing {
            current: ClusterKey::from_name("test"),
            previous: None,
        };
        let (mut left, hello) = Handshake::initiator(&keys, b"", [1; 32]).unwrap();
        let mut right = Handshake::responder(keys, b"", [2; 32]);
        let right = right.push(&hello).unwrap().unwrap();
        let left = left.push(&right.reply).unwrap().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let dialled = TcpStream::connect(addr).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let (counters, long) = (Arc::default(), LongFrames::default());
        let (read, write) = dialled.into_split();
        let (mut reader, mut writer) = halves(&counters, &long, left, read, write);
        let (read, write) = accepted.into_split();
        let (_unread, mut peer) = halves(&counters, &long, right, read, write);

        // More than the sockets hold.
        writer.fill(32 * 1024 * 1024);
        let mut writing = pin!(while_hearing(&mut reader, writer.sink().flush()));
        for _ in 0..silence_max(Duration::ZERO).as_millis() / BEAT.as_millis() + 2 {
            peer.send(&Frame::Pong(0)).await.unwrap();
            assert!(timeout(BEAT, &mut writing).await.is_err(), "it waits");
        }
        assert_matches!(writing.await, Err(StreamError::Stuck));
    }
}
