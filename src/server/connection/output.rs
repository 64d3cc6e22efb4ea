//! Writes a client's output, encrypted or not.

use bytes::BytesMut;
use netdb_client::tls::Encryption;
use tokio::time::Instant;

use super::Connection;
use super::pause::PauseScope;
use super::waiting::{Disconnect, closed, messages, write};
use crate::monitoring::BlockedClient;

impl Connection {
    /// Bytes that are encrypted and not sent yet.
    pub(super) fn encrypted_unsent(&self) -> usize {
        self.tls.as_ref().map_or(0, Encryption::unsent)
    }

    /// Writes as much as the socket takes now.
    pub(super) fn write(&mut self) -> Result<(), Disconnect> {
        let output = self.replies.output();
        let before = output.len();
        let written = match &mut self.tls {
            None => write(&self.stream, output)?,
            Some(tls) => tls.write(&self.stream, output)?,
        };
        let left = output.len();
        self.session
            .outbox
            .wrote(before, left, self.encrypted_unsent() > 0);
        if written > 0 {
            self.stalled_since = None;
            self.active_at = Instant::now();
            self.shared.stats.output_bytes.add(written);
        }
        Ok(())
    }

    /// Waits until the pause may be over, or something can be sent. Nothing is read meanwhile. The
    /// command of a client that gives up does not run.
    pub(super) async fn sit_out(
        &mut self,
        scope: PauseScope,
        has_output: bool,
    ) -> Result<(), Disconnect> {
        let _blocked = BlockedClient::new(&self.shared.monitor);
        tokio::select! {
            biased;
            () = self.session.record.stop.cancelled() => Err(Disconnect::Stopped),
            () = closed(&self.stream) => Err(Disconnect::Closed),
            () = self.shared.pause.outlast(scope) => Ok(()),
            () = messages(self.session.subscriptions.mailbox(), true) => Ok(()),
            ready = self.stream.writable(), if has_output => Ok(ready?),
        }
    }

    /// Frees empty buffers: most of ten thousand connections are idle. Shows the others to
    /// `CLIENT LIST`.
    pub(super) fn release_buffers(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        let out = self.replies.output();
        if out.is_empty() {
            *out = BytesMut::new();
        }
        let (input, free) = (self.input.len(), self.input.capacity() - self.input.len());
        let unsent = self.replies.pending_bytes() + self.encrypted_unsent();
        let socket = &self.session.record.socket;
        socket.show_buffers(input + self.backlog.bytes(), free, unsent);
    }
}
