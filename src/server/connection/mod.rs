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
//! - long values: those of all connections take turns (`transit`);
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
//!
//! A client may pause for as long as it likes while there is memory. When memory is short, no more
//! is read ahead, and clients that have read nothing for
//! [`ServerLimits::stall`](crate::ServerLimits) give theirs back.

mod backlog;
pub(super) mod client_memory;
mod decoded;
pub mod local;
mod lookahead;
pub mod pause;
mod pipeline_keys;
pub(super) mod ports;
pub mod replies;
pub(super) mod session;
mod system_gate;
mod transit;
pub(super) mod unblocker;
pub(super) mod waiting;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netdb_client::tls::Encryption;
use netdb_resp::{Decoded, ProtocolError, RequestDecoder};
use netdb_runtime::{Handle, aside};
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::execute::writes;
use crate::failure::Failure;
use crate::monitoring::{BlockedClient, Meter};
use crate::primary::pipeline::may_overtake;
use crate::pubsub::mailbox::{Loss, Mail};
use crate::pubsub::publishing::may_misplace_message;
use crate::spec::{Context, Session, await_disk};
use crate::state::{Registration, ServerState};
use crate::transaction::exec;
use crate::transaction::exec_lock::ALONE_PAUSE;
use backlog::Backlog;
use client_memory::{Account, AnswerAccount, SessionMemory};
use decoded::{answer, is_bare_multi, may_begin, pause_for, resolve_name};
use lookahead::{Lookahead, PIPELINE_BYTES_MIN};
use pause::PauseScope;
use replies::Replies;
use system_gate::{Dependence, SystemGate};
use transit::{Lane, Transit};
use waiting::{Disconnect, closed, linger, messages, read_now, ready, write};

/// Commands that one client may execute, or messages that it gets, before other clients are served:
/// less than a millisecond at a microsecond each, and enough to fill a write.
const BURST_MAX: usize = 512;

/// Room for one read when the length of the input is unknown.
const READ_BYTES: usize = 16 * 1024;

/// How often a connection whose client reads nothing looks whether memory has become short, or free.
const STALL_LOOK: Duration = Duration::from_secs(1);

/// What a burst left in the input or in the mailbox.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Rest {
    /// No whole command, no message.
    NeedsInput,
    /// More commands or messages may be ready.
    MayHaveMore,
    /// The commands could not get the `ExecLock`, and must pause before they try again.
    NoGuard,
    /// A command that waits for the end of a pause.
    Paused(PauseScope),
    /// A command that waits until the node has the cluster's present users, scripts and settings.
    AtGate(Dependence),
    /// A command that waits until it may send to other nodes.
    Sends,
    /// A command that waits for the long values before it.
    InLane(Lane),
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
    /// Whether the client has closed its sending half, so that no input follows the backlog.
    has_input_ended: bool,
    lookahead: Lookahead,
    gate: SystemGate,
    /// The command that a pause or earlier decisions hold back.
    held: Option<Decoded>,
    /// Why the last decoded command cannot run under its name.
    name_refusal: Option<Failure>,
    /// The error in the input that a transaction holds back.
    held_error: Option<ProtocolError>,
    replies: Replies,
    /// Whether the output ends within a long message. No command runs until the rest has followed.
    is_amid_message: bool,
    /// The connection's share of the client memory.
    account: Account,
    /// The client memory of answers that have come from primaries while the connection waits for
    /// later ones.
    answers: Arc<Mutex<Account>>,
    transit: Transit,
    /// The client memory that the causal session takes.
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
        let record = registration.record();
        let meter = Meter::new(&shared.monitor, Some(record));
        let mut session = Session::of_client(Arc::clone(record), &node, &shared);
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
            transit: Transit::default(),
            session_memory: shared.client_memory.keep(),
            shared,
            input,
            backlog: Backlog::default(),
            has_input_ended: false,
            replies: Replies::measured_by(meter),
            lookahead: Lookahead::default(),
            gate: SystemGate::default(),
            held: None,
            name_refusal: None,
            held_error: None,
            is_amid_message: false,
            since_yield: 0,
            stalled_since: None,
            active_at: Instant::now(),
            end: None,
            _registration: registration,
        }
    }

    /// Marks the connection as one that serves only the program's own import.
    pub(super) fn on_import_port(mut self) -> Self {
        self.session.is_on_import_port = true;
        self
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
        match end {
            Disconnect::Stalled | Disconnect::LongPipeline => {
                self.shared.stats.stalled_dropped.one()
            }
            Disconnect::Idle => self.shared.stats.idle_dropped.one(),
            _ => {}
        }
        if matches!(end, Disconnect::Protocol | Disconnect::LongPipeline) {
            linger(&mut self.stream, self.shared.settings.stall()).await;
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
            self.transit
                .measure(&self.node, self.replies.pending_bytes());
            let mail = self.take_messages();
            self.write()?;
            let unsent = self.unsent();
            self.account.answered(unsent + self.backlog.bytes());
            self.answers.lock().answered(0);
            self.transit.release(self.account.is_reading(), unsent);
            self.keep_causal_session();
            if unsent == 0
                && let Some(end) = self.end.take()
            {
                return Ok(end);
            }
            let may_go_on = unsent < self.backlog.output_max() && self.end.is_none();
            let goes_on = may_go_on && [&rest, &mail].contains(&&Rest::MayHaveMore);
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
                Rest::AtGate(dependence) if may_go_on => {
                    (self.gate)
                        .wait(&self.node, &self.shared, &self.session, dependence)
                        .await;
                }
                Rest::Sends if may_go_on => self.await_sending().await?,
                // Keep writing: others may be waiting for this client to read the end of its value.
                Rest::InLane(_) if may_go_on && unsent > 0 => self.wait(false).await?,
                Rest::InLane(lane) if may_go_on => self.await_lane(lane).await?,
                _ if may_go_on && self.transit.has_unadmitted() => {
                    self.await_lane(Lane::Requests).await?;
                }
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
        self.has_input_ended |= self.tls.as_ref().is_some_and(Encryption::has_ended);
        let want_output = self.has_output();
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
        // If no input is wanted, no message is either; only an overrun mailbox ends the wait.
        let mailbox = self.session.subscriptions.mailbox();
        let mailbox = mailbox.filter(|_| self.end.is_none());
        let look = self.shared.settings.stall().min(STALL_LOOK);
        let ready = tokio::select! {
            biased;
            () = self.session.record.stop().cancelled() => return Err(Disconnect::Stopped),
            ready = ready(&self.stream, interest, deadline) => ready?,
            () = messages(mailbox, want_input) => return Ok(()),
            // The idle timeout was changed.
            Ok(()) = self.idle.changed() => return Ok(()),
            () = async { tokio::time::sleep(look).await }, if want_output => return Ok(()),
        };
        let is_readable = ready.is_readable() || ready.is_read_closed();
        if !(reads && is_readable) {
            return Ok(());
        }
        if want_input {
            self.read().await
        } else {
            self.read_ahead().await
        }
    }

    /// Until when the client may be silent, if that is limited, and how the connection ends then.
    fn silent_until(&mut self, has_output: bool) -> Option<(Instant, Disconnect)> {
        let idle = *self.idle.borrow_and_update();
        let is_bounded = !idle.is_zero() && self.session.subscriptions.count() == 0;
        let (pause, end) = if self.account.is_reading() && !has_output {
            // Memory is reserved for the rest of the command.
            (self.shared.settings.stall(), Disconnect::Stalled)
        } else {
            (is_bounded.then_some(idle)?, Disconnect::Idle)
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
            Some(0) => self.has_input_ended = true,
            Some(read) => {
                self.session.causal_session.note_input();
                self.active_at = Instant::now();
                self.replies.meter().set_now(self.active_at.into_std());
                self.shared.stats.input_bytes.add(read);
            }
        }
    }
}

/// Whether `input` is a pipeline that may wait for the disk. Its thread then hands its other tasks to
/// another thread once: otherwise each request would do so, and start yet another thread.
fn takes_long(node: &Handle, input: &[u8]) -> bool {
    input.len() >= PIPELINE_BYTES_MIN && node.store().is_slow()
}

impl Connection {
    /// Executes the commands in the input, or the transaction that is under way, under a guard.
    fn burst(&mut self) -> Rest {
        if self.is_amid_message {
            return Rest::MayHaveMore;
        }
        let is_aside = takes_long(&self.node, &self.input);
        aside(is_aside, || self.execute_guarded(is_aside))
    }

    fn execute_guarded(&mut self, is_aside: bool) -> Rest {
        if !self.session.transaction.is_running() {
            let shared = Arc::clone(&self.shared);
            let Some(_guard) = shared.exec_lock.share() else {
                return if shared.exec_lock.is_held_long() {
                    Rest::NoGuard
                } else {
                    Rest::MayHaveMore
                };
            };
            let rest = self.execute_input(is_aside);
            if !self.session.transaction.is_running() {
                return rest;
            }
        }
        if self.replies.pending_bytes() >= self.backlog.output_max() {
            return Rest::MayHaveMore;
        }
        self.execute_batch()
    }

    fn execute_batch(&mut self) -> Rest {
        let is_long = self.session.transaction.is_long();
        let mut context = Context::new(&self.node, &self.shared, &mut self.session);
        if !aside(is_long, || exec::proceed(&mut context, &mut self.replies)) {
            return Rest::NoGuard;
        }
        drop(context);
        if self.session.closing && !self.session.transaction.is_running() {
            self.end = Some(Disconnect::Closed);
        }
        if self.session.transaction.is_running() && self.node.links().are_crowded() {
            Rest::Sends
        } else {
            Rest::MayHaveMore
        }
    }

    /// Runs the rest of a transaction whose client has gone after its `EXEC`.
    async fn finish_transaction(&mut self) {
        while let Some(batch) = self.session.transaction.batch() {
            batch.set_answered(false);
            match self.execute_batch() {
                Rest::NoGuard => tokio::time::sleep(ALONE_PAUSE).await,
                Rest::Sends => self.node.await_links().await,
                _ => tokio::task::yield_now().await,
            }
            self.replies.settle(&self.shared.exec_lock).await;
        }
    }

    /// Executes the commands in the input, within the bounds of a burst.
    fn execute_input(&mut self, is_aside: bool) -> Rest {
        let (mut executed, mut looked_at) = (0, 0_usize);
        let (replies, transit) = (&mut self.replies, &mut self.transit);
        let mut context = Context::new(&self.node, &self.shared, &mut self.session);
        let rest = loop {
            if self.end.is_some() {
                break Rest::NeedsInput;
            }
            if executed == BURST_MAX
                || context.session.transaction.is_running()
                    && !exec::ask_ahead(&mut context, replies)
                || replies.is_blocked()
                    && !replies.pipeline().is_open()
                    && context.session.gathering.command().is_none()
                || !is_aside && takes_long(&self.node, &self.input)
                || replies.pending_bytes() >= self.backlog.output_max()
            {
                break Rest::MayHaveMore;
            }
            if executed >= looked_at && self.input.len() >= PIPELINE_BYTES_MIN {
                let ahead = self.lookahead.look(&context, &self.decoder, &self.input);
                looked_at = executed.saturating_add(ahead);
            }
            self.decoder.restrict(context.session.identity.is_none());
            let admit = |bytes| transit.admit(&mut self.account, bytes);
            let next = match (self.held.take(), self.held_error.take()) {
                (None, None) => {
                    let mut next = self.decoder.decode_within(&mut self.input, admit);
                    self.name_refusal = resolve_name(&context, &mut next);
                    next
                }
                (held, error) => error.map_or(Ok(held), Err),
            };
            let is_running = context.session.transaction.is_running();
            match next {
                Ok(None) => break Rest::NeedsInput,
                Ok(Some(mut decoded)) => {
                    let held_for =
                        wait_before(&context, &decoded, &mut self.gate, replies, transit);
                    let held_for = held_for.or_else(|| {
                        let waits = is_running
                            && is_bare_multi(&decoded, &self.decoder, &self.input)
                            || !may_begin(&mut context, &mut decoded, replies);
                        waits.then_some(Rest::MayHaveMore)
                    });
                    if let Some(rest) = held_for {
                        self.held = Some(decoded);
                        break rest;
                    }
                    if is_running {
                        exec::detach(&mut context, replies);
                    }
                    self.account.read();
                    let repeatable = transit.begin(&context, &decoded, replies);
                    self.end = answer(&mut context, decoded, self.name_refusal.take(), replies);
                    self.held = transit.take_back(&mut context, repeatable, replies);
                    if self.held.is_some() {
                        break Rest::InLane(Lane::Reads);
                    }
                    executed += 1;
                }
                Err(error) if is_running => {
                    self.held_error = Some(error);
                    break Rest::MayHaveMore;
                }
                Err(error) => {
                    self.shared.stats.protocol_errors.one();
                    replies.push_failure(&Failure::err(error));
                    self.end = Some(Disconnect::Protocol);
                }
            }
        };
        drop(context);
        self.end_burst(executed);
        rest
    }

    fn end_burst(&mut self, executed: usize) {
        self.lookahead.end_burst();
        self.gate.end_burst();
        self.since_yield = self.since_yield.saturating_add(executed);
        if executed > 0 {
            self.shared.stats.commands.add(executed);
            self.session.show_last_command(self.replies.meter().now());
        }
    }

    /// Adds published messages to the output, within the bounds of a burst.
    fn take_messages(&mut self) -> Rest {
        let Some(mailbox) = self.session.subscriptions.mailbox() else {
            return Rest::NeedsInput;
        };
        // The replies of a transaction are one array: no message may come between them.
        if self.session.transaction.is_running() || self.end.is_some() {
            return Rest::NeedsInput;
        }
        if let Some(loss) = mailbox.loss() {
            self.end_after(loss);
            return Rest::NeedsInput;
        }
        // The other keys of a decision that is being applied belong in the same invalidation.
        if mailbox.begins_with_broadcast() && self.shared.exec_lock.share().is_none() {
            return Rest::MayHaveMore;
        }
        let (protocol, mut taken) = (self.session.protocol, 0);
        let is_subscriber = self.session.subscriptions.count() > 0;
        while taken < BURST_MAX && self.replies.pending_bytes() < self.backlog.output_max() {
            match mailbox.take(protocol) {
                None => break,
                Some(Mail::Whole(message)) => {
                    taken += 1;
                    if let Some(frame) = message.into_frame(protocol, is_subscriber) {
                        self.replies.push_frame(&frame, protocol);
                    }
                }
                Some(Mail::Part { pieces, is_last }) => {
                    // A part is as much work as a burst, and commands get their turn after the last.
                    (taken, self.is_amid_message) = (BURST_MAX, !is_last);
                    for piece in pieces {
                        self.replies.output().extend_from_slice(&piece);
                    }
                }
            }
        }
        self.since_yield = self.since_yield.saturating_add(taken);
        match taken {
            BURST_MAX => Rest::MayHaveMore,
            _ => Rest::NeedsInput,
        }
    }

    /// Ends the connection of a subscriber that has lost messages. The error follows the output
    /// that it has not read yet, and it has as long to read the error as any reply.
    fn end_after(&mut self, loss: Loss) {
        self.shared.stats.subscribers_dropped.one();
        self.session.subscriptions.clear();
        self.session.show_subscriptions();
        // Within a message the client would take the error for a part of it.
        if !self.is_amid_message {
            self.replies.push_failure(&match loss {
                Loss::Overrun => Failure::OVERRUN,
                Loss::Gap => Failure::MESSAGES_MISSED,
            });
        }
        self.end = Some(Disconnect::MessagesLost);
    }

    /// Bytes that are encrypted and not sent yet.
    fn encrypted_unsent(&self) -> usize {
        self.tls.as_ref().map_or(0, Encryption::unsent)
    }

    /// Bytes of known replies that are not sent yet.
    fn unsent(&self) -> usize {
        self.replies.pending_bytes() + self.encrypted_unsent()
    }

    /// Whether there is something to write.
    fn has_output(&mut self) -> bool {
        !self.replies.output().is_empty() || self.encrypted_unsent() > 0
    }

    /// Writes as much as the socket takes now.
    fn write(&mut self) -> Result<(), Disconnect> {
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
    async fn send_all(
        &mut self,
        mut pieces: mpsc::Receiver<Bytes>,
    ) -> Result<Disconnect, Disconnect> {
        let stop = self.session.record.stop().clone();
        while let Some(piece) = stop.run_until_cancelled(pieces.recv()).await.flatten() {
            self.replies.output().extend_from_slice(&piece);
            while self.has_output() {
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
    async fn sit_out(&mut self, scope: PauseScope, has_output: bool) -> Result<(), Disconnect> {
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

    /// Waits until the held command may begin, or the long request may be read. The command of a client
    /// that has gone waits too, because commands behind it must still run.
    async fn await_lane(&mut self, lane: Lane) -> Result<(), Disconnect> {
        let entering = (self.transit).enter(&self.node, &self.shared.client_memory, lane);
        let entered = self.session.record.stop().run_until_cancelled(entering);
        entered.await.ok_or(Disconnect::Stopped)?;
        if let Some(bytes) = self.transit.take_admitted()
            && !self.account.admit(bytes)
        {
            self.decoder.refuse();
        }
        self.active_at = Instant::now();
        Ok(())
    }

    /// Frees empty buffers: most of ten thousand connections are idle. Shows the others to
    /// `CLIENT LIST`.
    fn release_buffers(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        let out = self.replies.output();
        if out.is_empty() {
            *out = BytesMut::new();
        }
        let (input, free) = (self.input.len(), self.input.capacity() - self.input.len());
        let unsent = self.unsent();
        self.session
            .record
            .show_buffers(input + self.backlog.bytes(), free, unsent);
    }
}

/// Room for one read ahead. Such input comes in bulk.
const READ_AHEAD_BYTES: usize = 4 * READ_BYTES;

/// Memory is short when less than one part in this many is free. That part is left to other
/// clients.
const SPARE_PART: usize = 4;

/// If a client reads replies, but slower than it writes, its input is read ahead only while less
/// than one part in this many of the memory is in use. Long replies, including its own, need room
/// to be built.
const STREAMING_PART: usize = 2;

/// The last reply to a client whose pipeline does not fit.
const TOO_LONG: &str = "OOM the pipeline does not fit into the memory for clients: this command \
    and all later ones were not executed; read replies while you write, or start the node with a \
    larger --client-memory";

impl Connection {
    /// Gives the decoder the next piece of the backlog, or ends the connection behind the last one.
    /// Returns false if the socket has to be asked.
    fn take_backlog(&mut self) -> bool {
        let Some(piece) = self.backlog.pop() else {
            if self.has_input_ended {
                self.end = Some(Disconnect::Closed);
            }
            return self.has_input_ended;
        };
        self.input.reserve(self.decoder.bytes_missing(&self.input));
        self.input.extend_from_slice(&piece);
        true
    }

    /// Whether to read although no command can run. The first piece is always read: it shows that
    /// the client is writing.
    fn may_read_ahead(&self) -> bool {
        let memory = &self.shared.client_memory;
        let has_room = match self.stalled_since {
            Some(since) if since.elapsed() >= STALL_LOOK => !self.is_memory_short(),
            _ => memory.bytes() < memory.bytes_max() / STREAMING_PART,
        };
        !self.has_input_ended && (self.backlog.bytes() == 0 || has_room)
    }

    /// Reads into the backlog. If the connection is ending, the input is dropped, so that a client
    /// that is blocked in its write can go on to read the replies.
    async fn read_ahead(&mut self) -> Result<(), Disconnect> {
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

    /// Checks a client that has not read its output. Returns whether its pipeline was given up.
    ///
    /// # Errors
    /// The client has paused for too long.
    fn check_stall(&mut self) -> Result<bool, Disconnect> {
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
        exec::forget(&mut self.session);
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

/// What a command waits for before it begins, besides the earlier commands of its connection.
fn wait_before(
    context: &Context<'_>,
    decoded: &Decoded,
    gate: &mut SystemGate,
    replies: &mut Replies,
    transit: &mut Transit,
) -> Option<Rest> {
    if let Some(scope) = pause_for(context, decoded) {
        Some(Rest::Paused(scope))
    } else if let Decoded::Command(words) = decoded
        && let Some(dependence) = gate.holds(context, words)
    {
        Some(Rest::AtGate(dependence))
    } else if matches!(decoded, Decoded::Command(words) if waits_to_send(context, words)) {
        Some(Rest::Sends)
    } else if matches!(decoded, Decoded::Command(words) if may_overtake(context, words)
        || may_misplace_message(context, words, replies.has_postponed()))
        || !replies.take_room(context)
    {
        Some(Rest::MayHaveMore)
    } else {
        transit
            .full_lane(context, decoded, replies)
            .map(Rest::InLane)
    }
}

/// Whether a command must [wait](Connection::await_sending). It waits before it begins while the
/// links to other nodes are crowded, so that none of its messages has to be dropped. Scripts that
/// publish wait on the primary, where their messages leave.
fn waits_to_send(context: &Context<'_>, command: &Vec<Bytes>) -> bool {
    context.node.links().are_crowded() && context.fill_links(context.commands_run_by(command))
}

impl Connection {
    /// Waits until the held command may run. It runs even if its client has gone meanwhile: many
    /// publishers read no replies.
    async fn await_sending(&mut self) -> Result<(), Disconnect> {
        let stop = self.session.record.stop();
        let ready = stop.run_until_cancelled(self.node.await_links());
        ready.await.ok_or(Disconnect::Stopped)
    }
}
