//! One client's connection: its input, its output, and the bounds of both.
//!
//! The task repeats one loop: decode and execute the commands that have arrived (a *burst*), wait
//! for pending replies, write, read. Everything that it keeps is bounded:
//!
//! - input: one unfinished command (the decoder's limits, which are small before a login, and
//!   `client_memory`) and one read; a client that leaves a long command unfinished is dropped;
//! - output: while more than `OUTPUT_PAUSE_BYTES` are unsent no command is executed, so there is at
//!   most that and one more reply; further input waits in the `backlog`, which counts as the
//!   client's memory, and allows a little more output;
//! - pending decisions: those of one burst, and fewer if their replies may be long
//!   (`primary::pipeline`);
//! - other tasks' time: after `BURST_MAX` commands or messages, together or one by one, the task
//!   writes its output and yields: a task that it has woken, such as the writer to a peer, may wait
//!   behind it;
//! - published messages wait in the client's mailbox, which is bounded, while too much output is
//!   unsent; a client whose mailbox overflows is dropped;
//! - a transaction: its queued commands (`queue`), its watched keys (`watches`) and its replies
//!   (`replies`);
//! - an idle connection holds no buffer at all, and ends after
//!   [`ServerLimits::idle`](crate::ServerLimits) unless it has subscribed to something.

mod backlog;
mod burst;
pub(super) mod client_memory;
mod decoded;
pub mod local;
mod lookahead;
mod messages;
mod output;
pub mod pause;
mod pipeline_keys;
pub(super) mod ports;
mod read_ahead;
pub mod replies;
mod reply_ledger;
pub(super) mod reply_memory;
mod sending;
pub(super) mod session;
pub(super) mod unblocker;
pub(super) mod waiting;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use netdb_client::tls::Encryption;
use netdb_resp::{Decoded, ProtocolError, RequestDecoder};
use netdb_runtime::Handle;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::execute::writes;
use crate::monitoring::Meter;
use crate::spec::{Session, await_disk};
use crate::state::{Registration, ServerState};
use crate::transaction::exec_lock::ALONE_PAUSE;
use backlog::Backlog;
use client_memory::{Account, AnswerAccount, SessionMemory};
use lookahead::Lookahead;
use pause::PauseScope;
use replies::Replies;
use waiting::{Disconnect, closed, linger, messages, read_now, ready};

/// Commands that one client may execute, or messages that it gets, before other clients are served:
/// less than a millisecond at a microsecond each, and enough to fill a write.
const BURST_MAX: usize = 512;

/// Room for one read when the length of the input is unknown.
const READ_BYTES: usize = 16 * 1024;

/// How often a connection whose client reads nothing looks whether memory has become short, or free.
const STALL_LOOK: Duration = Duration::from_secs(1);

/// What a burst left in the input or in the mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rest {
    /// No whole command, no message.
    NeedsInput,
    /// Perhaps more.
    MayHaveMore,
    /// Commands that got no guard and have to pause.
    NoGuard,
    /// A command that waits for the end of a pause.
    Paused(PauseScope),
    /// A command that waits until it may send to other nodes.
    Sends,
}

/// A client's connection and all its state.
pub(super) struct Connection {
    stream: TcpStream,
    /// Encrypts what goes through the socket; none for a plain connection.
    tls: Option<Encryption>,
    node: Handle,
    shared: Arc<ServerState>,
    session: Session,
    decoder: RequestDecoder,
    input: BytesMut,
    backlog: Backlog,
    lookahead: Lookahead,
    /// The command that a pause or earlier decisions hold back.
    held: Option<Decoded>,
    /// The error in the input that a transaction holds back.
    held_error: Option<ProtocolError>,
    replies: Replies,
    /// Whether the output ends within a long message. No command runs until the rest has followed.
    is_amid_message: bool,
    /// The connection's share of the client memory.
    account: Account,
    /// The share of answers that have come from primaries while later ones are waited for.
    answers: Arc<Mutex<Account>>,
    /// The share of the causal session.
    session_memory: SessionMemory,
    /// Commands and messages since other tasks could last run.
    since_yield: usize,
    /// Since when the client has read none of the output that waits for it.
    stalled_since: Option<Instant>,
    /// When bytes were last read or written.
    active_at: Instant,
    /// How long the client may be silent.
    idle: watch::Receiver<Duration>,
    /// Why no further command is read.
    end: Option<Disconnect>,
    /// Removes the client from the list on drop.
    _registration: Registration,
}

impl Connection {
    pub(super) fn new(
        stream: TcpStream,
        mut tls: Option<Encryption>,
        node: Handle,
        shared: Arc<ServerState>,
        registration: Registration,
    ) -> Self {
        let record = Arc::clone(registration.record());

        let meter = Meter::new(Arc::clone(&shared.monitor), Arc::clone(&record));
        let mut session = Session::new(record, &shared);
        session.is_loading = node.requests().is_loading();
        // Without a command there is nothing to refuse.
        let _ = shared.access.renew(&node, &mut session, None);
        session.is_encrypted = tls.is_some();
        let answers = Arc::new(Mutex::new(shared.client_memory.account()));
        session.answers = AnswerAccount::of(&answers);
        let limits = shared.settings.request_limits();
        let mut input = BytesMut::new();
        if let Some(tls) = &mut tls {
            tls.take_input(&mut input);
        }
        Self {
            stream,
            tls,
            node,
            session,
            decoder: RequestDecoder::new(limits),
            idle: shared.settings.idle(),
            account: shared.client_memory.account(),
            answers,
            session_memory: shared.client_memory.keep(),
            shared,
            input,
            backlog: Backlog::default(),
            replies: Replies::measured_by(meter),
            lookahead: Lookahead::default(),
            held: None,
            held_error: None,
            is_amid_message: false,
            since_yield: 0,
            stalled_since: None,
            active_at: Instant::now(),
            end: None,
            _registration: registration,
        }
    }

    /// Serves the client until either side ends it.
    pub(super) async fn serve(mut self) -> Disconnect {
        let (Ok(end) | Err(end)) = self.run().await;
        self.finish_transaction().await;
        if self.session.transfers {
            let client = self.session.record.id();
            self.node.requests().forget_transfers(client);
        }
        if let Some(tls) = &mut self.tls {
            tls.end(&self.stream);
        }
        match &end {
            Disconnect::Protocol => linger(&mut self.stream, self.shared.settings.stall()).await,
            Disconnect::LongPipeline => {
                self.shared.stats.stalled_dropped.one();
                linger(&mut self.stream, self.shared.settings.stall()).await;
            }
            Disconnect::Stalled => self.shared.stats.stalled_dropped.one(),
            Disconnect::Idle => self.shared.stats.idle_dropped.one(),
            _ => {}
        }
        end
    }

    async fn run(&mut self) -> Result<Disconnect, Disconnect> {
        loop {
            if self.node.store().is_crowded()
                && writes(self.shared.table, self.session.last_command)
            {
                await_disk(&self.node).await;
            }
            let rest = self.burst();
            if self
                .replies
                .settle_before_wait(&self.shared.exec_lock)
                .await
            {
                self.write()?;
            }
            self.settle().await;
            self.session.causal_session.settled();
            if let Some(pieces) = self.session.download.take() {
                return self.send_all(pieces).await;
            }
            let mail = self.take_messages();
            self.write()?;
            let unsent = self.replies.pending_bytes() + self.encrypted_unsent();
            self.account.answered(unsent + self.backlog.bytes());
            self.answers.lock().answered(0);
            self.keep_causal_session();
            if unsent == 0
                && let Some(end) = self.end.take()
            {
                return Ok(end);
            }
            let may_go_on = unsent < self.backlog.output_max() && self.end.is_none();
            let goes_on = may_go_on && [rest, mail].contains(&Rest::MayHaveMore);
            if rest == Rest::NoGuard && may_go_on {
                tokio::time::sleep(ALONE_PAUSE).await;
                continue;
            }
            if goes_on || self.since_yield >= BURST_MAX {
                self.since_yield = 0;
                tokio::task::yield_now().await;
            }
            match rest {
                _ if goes_on => {}
                Rest::Paused(scope) if may_go_on => self.sit_out(scope, unsent > 0).await?,
                Rest::Sends if may_go_on => self.await_sending().await?,
                _ => self.wait(may_go_on).await?,
            }
        }
    }

    /// Counts the memory of the client's causal session, or cuts the session if there is no room:
    /// the few commands that need it then fail, and all others go on.
    fn keep_causal_session(&mut self) {
        let session = &self.session.causal_session;
        if self.session_memory.resize(session.bytes()).is_err() {
            session.cut();
            self.session_memory.shrink_to(0);
        }
    }

    /// Waits for pending replies, and notes meanwhile whether the client has gone.
    async fn settle(&mut self) {
        let mut settled = pin!(self.replies.settle(&self.shared.exec_lock));
        tokio::select! {
            biased;
            () = &mut settled => return,
            () = closed(&self.stream) => self.session.record.gone().cancel(),
        }
        settled.await;
    }

    /// Waits until the socket is ready, and reads: for the decoder if input is wanted, else ahead.
    async fn wait(&mut self, want_input: bool) -> Result<(), Disconnect> {
        if self.tls.as_ref().is_some_and(Encryption::has_ended) {
            self.backlog.end();
        }
        let want_output = !self.replies.output().is_empty() || self.encrypted_unsent() > 0;
        if want_input && self.take_backlog() || want_output && self.check_stall()? {
            return Ok(());
        }
        let deadline = self.silent_until(want_output);
        self.release_buffers();
        let reads = want_input || self.may_read_ahead();
        let interest = match (reads, want_output) {
            (true, false) => Interest::READABLE,
            (true, true) => Interest::READABLE | Interest::WRITABLE,
            // Input is unwanted only while output is unsent.
            (false, _) => Interest::WRITABLE,
        };
        let record = Arc::clone(&self.session.record);
        // If no input is wanted, no message is either; only an overrun mailbox ends the wait.
        let mailbox = self.session.subscriptions.mailbox();
        let mailbox = mailbox.filter(|_| self.end.is_none());
        let look = self.shared.settings.stall().min(STALL_LOOK);
        let ready = tokio::select! {
            biased;
            () = record.stop().cancelled() => return Err(Disconnect::Stopped),
            ready = ready(&self.stream, interest, deadline) => ready?,
            () = messages(mailbox, want_input) => return Ok(()),
            // The idle timeout was changed.
            Ok(()) = self.idle.changed() => return Ok(()),
            () = async { tokio::time::sleep(look).await }, if want_output => return Ok(()),
        };
        match reads && (ready.is_readable() || ready.is_read_closed()) {
            true if want_input => self.read().await,
            true => self.read_ahead().await,
            false => Ok(()),
        }
    }

    /// Until when the client may be silent, if that is limited, and how the connection ends then.
    fn silent_until(&mut self, has_output: bool) -> Option<(Instant, Disconnect)> {
        let idle = *self.idle.borrow_and_update();
        let is_bounded = !idle.is_zero() && self.session.subscriptions.count() == 0;
        let (pause, end) = match self.account.is_reading() && !has_output {
            // Memory is reserved for the rest of the command.
            true => (self.shared.settings.stall(), Disconnect::Stalled),
            false => (Some(idle).filter(|_| is_bounded)?, Disconnect::Idle),
        };
        Some((self.active_at.checked_add(pause)?, end))
    }

    async fn read(&mut self) -> Result<(), Disconnect> {
        if self.session.is_loading && self.input.is_empty() {
            self.session.is_loading = self.node.requests().is_loading();
        }
        let missing = self.decoder.bytes_missing(&self.input);
        self.input.reserve(missing.max(READ_BYTES));
        let read = read_now(&mut self.stream, self.tls.as_mut(), &mut self.input).await?;
        self.note_read(read);
        Ok(())
    }

    /// Notes how many bytes a read has brought.
    fn note_read(&mut self, read: Option<usize>) {
        match read {
            None => {}
            // The client may have closed only its sending half: all replies are still sent.
            Some(0) => self.backlog.end(),
            Some(read) => {
                self.active_at = Instant::now();
                if let Some(meter) = self.replies.meter() {
                    meter.set_now(self.active_at.into_std());
                }
                self.shared.stats.input_bytes.add(read);
            }
        }
    }
}
