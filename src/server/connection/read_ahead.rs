//! Fills and empties the `backlog` of a connection whose client has not taken its replies.
//!
//! A client may pause for as long as it likes while there is memory. When memory is short, no more
//! is read ahead, and clients that have read nothing for
//! [`ServerLimits::stall`](crate::ServerLimits) give theirs back.

use bytes::BytesMut;
use tokio::time::Instant;

use super::waiting::{Disconnect, read_now};
use super::{Connection, READ_BYTES, STALL_LOOK};
use crate::failure::Failure;

/// Room for one read ahead. Such input comes in bulk.
const READ_AHEAD_BYTES: usize = 4 * READ_BYTES;

/// Memory is short when less than one part in this many is free: that is left to other clients.
const SPARE_PART: usize = 4;

/// A client that does take replies, only slower than it writes, is read ahead while less than one
/// part in this many of the memory is in use. Long replies, also its own, need room to be built.
const STREAMING_PART: usize = 2;

/// The last reply to a client whose pipeline does not fit.
const TOO_LONG: &str = "OOM the pipeline does not fit into the memory for clients: this command \
    and all later ones were not executed; read replies while you write, or start the node with a \
    larger --client-memory";

impl Connection {
    /// Gives the decoder the next piece of the backlog, or ends the connection behind the last one.
    /// Returns false if the socket has to be asked.
    pub(super) fn take_backlog(&mut self) -> bool {
        let Some(piece) = self.backlog.pop() else {
            if self.backlog.has_ended() {
                self.end = Some(Disconnect::Closed);
            }
            return self.backlog.has_ended();
        };
        self.input.reserve(self.decoder.bytes_missing(&self.input));
        self.input.extend_from_slice(&piece);
        true
    }

    /// Whether to read although no command can run. The first piece is always read: it shows that
    /// the client is writing.
    pub(super) fn may_read_ahead(&self) -> bool {
        let memory = &self.shared.client_memory;
        let has_room = match self.stalled_since {
            Some(since) if since.elapsed() >= STALL_LOOK => !self.is_memory_short(),
            _ => memory.bytes() < memory.bytes_max() / STREAMING_PART,
        };
        !self.backlog.has_ended() && (self.backlog.bytes() == 0 || has_room)
    }

    /// Reads into the backlog. If the connection is ending, the input is dropped: that lets its
    /// client get to the replies.
    pub(super) async fn read_ahead(&mut self) -> Result<(), Disconnect> {
        let mut input = BytesMut::with_capacity(READ_AHEAD_BYTES);
        let read = read_now(&mut self.stream, self.tls.as_mut(), &mut input).await?;
        self.note_read(read);
        match self.end {
            Some(_) => self.backlog.clear(),
            None if input.is_empty() => {}
            None => self.backlog.push(&input),
        }
        Ok(())
    }

    /// Decides about a client for which output waits. Returns whether its pipeline was given up.
    ///
    /// # Errors
    /// The client has paused for too long.
    pub(super) fn check_stall(&mut self) -> Result<bool, Disconnect> {
        let since = *self.stalled_since.get_or_insert_with(Instant::now);
        let has_failed = !matches!(self.end, None | Some(Disconnect::Closed));
        if since.elapsed() < self.shared.settings.stall() || !has_failed && !self.is_memory_short()
        {
            return Ok(false);
        }
        let is_amid_reply = self.is_amid_message || self.session.transaction.is_running();
        if self.backlog.bytes() == 0 || self.end.is_some() || is_amid_reply {
            return Err(Disconnect::Stalled);
        }
        // The client may be stuck in its write. It gets the replies so far, and then the reason.
        self.backlog.clear();
        crate::transaction::exec::forget(&mut self.session);
        self.replies.push_failure(&Failure::new(TOO_LONG));
        self.end = Some(Disconnect::LongPipeline);
        self.stalled_since = None;
        Ok(true)
    }

    fn is_memory_short(&self) -> bool {
        let memory = &self.shared.client_memory;
        memory.bytes_max().saturating_sub(memory.bytes()) < memory.bytes_max() / SPARE_PART
    }
}
