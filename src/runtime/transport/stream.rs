//! An encrypted stream to a peer: handshake, introduction, frames.
//!
//! Both sides send heartbeats: each writes something at least twice within [`SILENCE_MAX`], so that
//! a stream that hangs, as across a cut network, is noticed. A side that is busy writing goes on as
//! long as the other side accepts something, or still sends heartbeats: it may work on a large
//! script for many seconds, and read nothing meanwhile.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use netdb_core::clock::NodeId;
use netdb_core::protocol::ReleaseTooOld;
use netdb_gossip::membership::{Fingerprint, Identity, Mismatch};
use netdb_gossip::wire::{
    Established, FrameDecoder, FrameEncoder, FrameError, HandshakeError, WireError,
};
use netdb_node::replication::PeerMessage;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Interval, timeout, timeout_at};

use super::link_faults;
use super::long_frames::LongFrames;
use crate::counters::Counters;

/// How often each side writes a heartbeat.
pub(crate) const BEAT: Duration = Duration::from_millis(500);

/// A stream on which nothing arrives for this long is given up, unless it is taking what is written.
/// That is more than three heartbeats, so one short stall of either process does not break the link.
pub(crate) const SILENCE_MAX: Duration = Duration::from_millis(1_750);

/// A stream to another region may be silent for this many round trips longer. TCP doubles its pause
/// with each retransmission, and this outlasts three losses in a row.
const SILENCE_TRIPS: u32 = 10;

/// How long a stream with this round trip may be silent.
pub(crate) fn silence_max(round_trip: Duration) -> Duration {
    SILENCE_MAX + round_trip * SILENCE_TRIPS
}

/// Whether `silence_max` has passed since a peer was last `heard`. If it will pass before the next `beat`, the
/// beat moves to that moment. Otherwise the link could close only after the writes that wait for the peer have
/// timed out.
pub(crate) fn is_silent(beat: &mut Interval, heard: Instant, silence_max: Duration) -> bool {
    let (now, due) = (Instant::now(), heard + silence_max);
    if now < due && due < now + BEAT {
        beat.reset_at(due);
    }
    due <= now
}

/// How long to read from the socket once more before a peer is declared silent.
const LAST_CHANCE: Duration = Duration::from_millis(20);

/// Larger buffers are freed after their frame, so that an idle stream does not hold the memory of
/// its largest frame.
const BUFFER_KEPT_MAX: usize = 256 * 1024;

/// The first frame of each side.
pub(crate) type Hello = netdb_gossip::wire::PeerHello<Fingerprint, Identity>;

/// One frame of a stream between peers.
pub(crate) type Frame = netdb_gossip::wire::Frame<PeerMessage, Hello>;

/// Why a stream was closed.
#[derive(Debug, Error)]
pub(crate) enum StreamError {
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
    #[error("the peer closed the connection")]
    Closed,
    #[error("the peer was silent for {SILENCE_MAX:?}")]
    Silent,
    #[error("the peer read nothing for {SILENCE_MAX:?}")]
    Stuck,
    #[error("the handshake was not complete in time")]
    HandshakeTimeout,
    #[error("the connection was closed during its handshake to make room for another")]
    Displaced,
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Wire(#[from] WireError),
    #[error("the peer refused: {0}")]
    Refused(String),
    #[error("{0}")]
    Mismatch(#[from] Mismatch),
    #[error("{0}")]
    TooOld(#[from] ReleaseTooOld),
    #[error("{found} answered where {expected} was expected")]
    OtherNode { expected: NodeId, found: NodeId },
    #[error("the process at that address is not a member of this cluster")]
    Stranger,
    #[error("this node has connected to itself")]
    Myself,
    #[error("the peer sent an unexpected message")]
    OutOfOrder,
}

impl StreamError {
    /// Whether the peer, rather than the network, is the cause.
    pub(crate) fn is_offence(&self) -> bool {
        !matches!(
            self,
            Self::Io(_) | Self::Closed | Self::Silent | Self::Stuck
        )
    }
}

/// The reading side of a stream.
pub(crate) struct FrameReader {
    half: OwnedReadHalf,
    decoder: FrameDecoder,
    counters: Arc<Counters>,
    long: LongFrames,
    /// The memory granted for the long frame that is being received or was returned last.
    granted: Option<OwnedSemaphorePermit>,
    /// When bytes last arrived. Shared with the writing side.
    heard: Arc<Mutex<Instant>>,
}

impl FrameReader {
    /// When bytes last arrived.
    pub(crate) fn heard(&self) -> Instant {
        *self.heard.lock()
    }

    /// Reads the next frame, which must not be a long one. Cancel-safe: bytes that were read stay
    /// in the decoder.
    pub(crate) async fn next(&mut self) -> Result<Frame, StreamError> {
        loop {
            if let Some(bytes) = self.decoder.next_frame()? {
                return Ok(Frame::decode(&bytes)?);
            }
            if self.decoder.awaited().is_some() {
                return Err(StreamError::OutOfOrder);
            }
            self.fill().await?;
        }
    }

    /// Reads from the socket once, for [`arrived`](Self::arrived) to take out whole frames.
    /// Cancel-safe. Even a part of a long frame shows that the peer is alive.
    pub(crate) async fn read(&mut self) -> Result<(), StreamError> {
        if let Some(bytes) = self.decoder.awaited() {
            self.granted = self.long.grant(bytes).await;
            self.decoder.grant();
        }
        self.fill().await
    }

    /// The next frame that has arrived completely. Call this again only after the previous frame
    /// has been handled, since its memory grant ends.
    pub(crate) fn arrived(&mut self) -> Result<Option<Bytes>, StreamError> {
        if !self.decoder.is_granted() {
            self.granted = None;
        }
        Ok(self.decoder.next_frame()?)
    }

    /// Fails if the peer is really silent. If this process was delayed, the peer's heartbeats are
    /// still unread in the socket.
    pub(crate) async fn last_chance(&mut self) -> Result<(), StreamError> {
        timeout(LAST_CHANCE, self.fill())
            .await
            .unwrap_or(Err(StreamError::Silent))
    }

    async fn fill(&mut self) -> Result<(), StreamError> {
        match self.half.read_buf(self.decoder.read_buffer()).await? {
            0 => Err(StreamError::Closed),
            read => {
                self.counters.peer_bytes_received.add(read);
                *self.heard.lock() = Instant::now();
                Ok(())
            }
        }
    }
}

/// The writing side of a stream.
#[derive(Debug)]
pub(crate) struct FrameWriter {
    encoder: FrameEncoder,
    sink: Sink,
}

/// The socket and the buffer of sealed bytes.
#[derive(Debug)]
pub(crate) struct Sink {
    half: OwnedWriteHalf,
    /// What waits to be flushed.
    out: BytesMut,
    /// The peer's cluster address, once it is known.
    peer: Option<SocketAddr>,
    counters: Arc<Counters>,
    /// See [`silence_max`].
    silence_max: Duration,
    /// When the reading side last got bytes.
    heard: Arc<Mutex<Instant>>,
}

impl FrameWriter {
    pub(crate) async fn send(&mut self, frame: &Frame) -> Result<(), StreamError> {
        self.put(&frame.encode()?).await?;
        self.sink.flush().await
    }

    /// Seals a frame into the buffer that the next [`flush`](Sink::flush) writes. The first parts
    /// of a long frame are written at once, so that memory does not hold it twice.
    pub(crate) async fn put(&mut self, frame: &[u8]) -> Result<(), StreamError> {
        let mut sealing = self.encoder.begin(frame)?;
        while sealing.step(&mut self.sink.out)? {
            self.sink.flush().await?;
        }
        self.sink.counters.peer_frames_sent.one();
        Ok(())
    }

    /// Seals a frame of any length into the buffer that the next flush writes.
    pub(crate) fn put_whole(&mut self, frame: &[u8]) -> Result<(), StreamError> {
        let mut sealing = self.encoder.begin(frame)?;
        while sealing.step(&mut self.sink.out)? {}
        self.sink.counters.peer_frames_sent.one();
        Ok(())
    }

    pub(crate) fn sink(&mut self) -> &mut Sink {
        &mut self.sink
    }

    /// Names the peer's cluster address, at which tests cut links.
    pub(crate) fn set_peer(&mut self, addr: SocketAddr) {
        self.sink.peer = Some(addr);
    }

    /// Sends a heartbeat, and sets how long the peer may be silent from now on.
    pub(crate) async fn ping(
        &mut self,
        number: u64,
        silence_max: Duration,
    ) -> Result<(), StreamError> {
        self.sink.silence_max = silence_max;
        self.send(&Frame::Ping(number)).await
    }

    /// How many sealed bytes wait to be flushed.
    pub(crate) fn unflushed(&self) -> usize {
        self.sink.out.len()
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.sink.counters
    }

    /// When the reading side last got bytes.
    pub(crate) fn heard(&self) -> Arc<Mutex<Instant>> {
        self.sink.heard.clone()
    }

    #[cfg(test)]
    pub(crate) fn fill(&mut self, bytes: usize) {
        self.sink.out.resize(bytes, 0);
    }
}

impl Sink {
    /// Writes the buffer. Not cancel-safe: a frame that is cut in the middle ends the stream.
    ///
    /// Fails only if the peer neither accepts anything nor is heard for [`SILENCE_MAX`]: a slow link
    /// that still moves is not broken, and a busy peer is not gone.
    pub(crate) async fn flush(&mut self) -> Result<(), StreamError> {
        if self.peer.is_some_and(link_faults::is_cut) {
            return Ok(());
        }
        let mut alive = Instant::now();
        while !self.out.is_empty() {
            let writing = self.half.write_buf(&mut self.out);
            if let Ok(written) = timeout_at(alive + self.silence_max, writing).await {
                self.note_written(written?)?;
                alive = Instant::now();
                continue;
            }
            let heard = *self.heard.lock();
            if heard <= alive {
                return Err(StreamError::Stuck);
            }
            alive = heard;
        }
        Ok(())
    }

    /// Writes as much of the buffer as the kernel accepts at once. Returns whether that was all.
    pub(crate) fn try_flush(&mut self) -> Result<bool, StreamError> {
        while !self.out.is_empty() {
            if self.peer.is_some_and(link_faults::is_cut) {
                return Ok(false);
            }
            match self.half.try_write(&self.out) {
                Ok(written) => {
                    self.out.advance(written);
                    self.note_written(written)?;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// Notes that `written` bytes have left the buffer.
    fn note_written(&mut self, written: usize) -> Result<(), StreamError> {
        if written == 0 {
            return Err(StreamError::Closed);
        }
        self.counters.peer_bytes_sent.add(written);
        if self.out.is_empty() && self.out.capacity() > BUFFER_KEPT_MAX {
            self.out = BytesMut::new();
        }
        Ok(())
    }
}

/// The reading and writing sides of an established stream.
pub(crate) fn halves(
    counters: &Arc<Counters>,
    long: &LongFrames,
    established: Established,
    read: OwnedReadHalf,
    write: OwnedWriteHalf,
) -> (FrameReader, FrameWriter) {
    let heard = Arc::new(Mutex::new(Instant::now()));
    let reader = FrameReader {
        half: read,
        decoder: established.decoder,
        counters: counters.clone(),
        long: long.clone(),
        granted: None,
        heard: heard.clone(),
    };
    let writer = FrameWriter {
        encoder: established.encoder,
        sink: Sink {
            half: write,
            out: BytesMut::new(),
            peer: None,
            silence_max: SILENCE_MAX,
            counters: counters.clone(),
            heard,
        },
    };
    (reader, writer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silence_is_noticed_between_two_heartbeats() {
        let mut beat = tokio::time::interval(BEAT);
        let (heard, silence_max) = (Instant::now(), BEAT / 2);
        let mut scheduled = beat.tick().await;
        while !is_silent(&mut beat, heard, silence_max) {
            scheduled = beat.tick().await;
        }
        assert!(scheduled <= heard + silence_max);
        assert!(heard.elapsed() >= silence_max);
    }
}
