//! Writes a client's output, encrypted or not.

use bytes::{Bytes, BytesMut};
use netdb_client::tls::Encryption;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::Connection;
use super::pause::PauseScope;
use super::waiting::{Disconnect, closed, linger, messages, write};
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

    /// Sends pieces as fast as the client takes them. The connection ends with the last.
    pub(super) async fn send_all(
        &mut self,
        mut pieces: mpsc::Receiver<Bytes>,
    ) -> Result<Disconnect, Disconnect> {
        let stop = self.session.record.stop().clone();
        while let Some(piece) = stop.run_until_cancelled(pieces.recv()).await.flatten() {
            self.replies.output().extend_from_slice(&piece);
            while !self.replies.output().is_empty() || self.encrypted_unsent() > 0 {
                timeout(self.shared.settings.stall(), self.stream.writable())
                    .await
                    .map_err(|_| Disconnect::Stalled)??;
                self.write()?;
            }
        }
        // The client acknowledges what it has got, and unread input would reset the connection.
        linger(&mut self.stream, self.shared.settings.stall()).await;
        Ok(Disconnect::Closed)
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
            () = self.session.record.stop().cancelled() => Err(Disconnect::Stopped),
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
        let socket = self.session.record.socket();
        socket.show_buffers(input + self.backlog.bytes(), free, unsent);
    }
}
