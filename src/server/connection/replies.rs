//! Replies in the order of their commands, even if some wait for replicas.
//!
//! A known reply is written to the output at once. A pending reply is held until it arrives,
//! together with the bytes of the replies behind it. So the order on the wire is the order of the
//! commands, all held bytes can be counted, and a burst without pending replies needs no queue. The
//! replies of a transaction are those of its commands, behind the header of an array.

use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::mem::{replace, take};
use std::pin::pin;
use std::task::Poll;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use netdb_node::request::Reply;
use netdb_resp::{Protocol, Value, encode, encode_array_header, encode_error, encode_simple};
use netdb_runtime::Submitted;
use tokio::sync::OwnedSemaphorePermit;

use crate::answer::{encode_reply, encode_result};
use crate::failure::Failure;
use crate::monitoring::{BlockedClient, Called, Meter, RunningCall, RunningExec};
use crate::outcome::{Outcome, Wait, Work};
use crate::primary::pipeline::DecisionPipeline;
use crate::spec::{Context, PIPELINE_STEP};
use crate::transaction::exec_lock::ExecLock;

/// Replaces a reply that would exceed the room of its array.
const LEFT_OUT: &str = "ERR the replies of the transaction are too long together: this reply is \
                        left out, but its command was executed";

/// The replies of one connection that have not been sent.
#[derive(Default)]
pub struct Replies {
    out: BytesMut,
    held: VecDeque<HeldReply>,
    held_bytes: usize,
    /// The places of the pending commands in the window for pipelines.
    places: Vec<OwnedSemaphorePermit>,
    /// Whether work is held that later commands must not overtake.
    is_blocked: bool,
    /// The index in `held` after the last work that [waits for writes](Wait::Writes); zero if there is none.
    postponed_until: usize,
    /// The pending decisions, if the blocking work consists only of decisions.
    pipeline: DecisionPipeline,
    /// Whether replies are elements of an array.
    in_array: bool,
    /// Bytes that are left for replies in the array.
    room: usize,
    /// Measures the commands.
    meter: Meter,
    /// The `EXEC` whose transaction is under way.
    exec: Option<RunningExec>,
    /// Whether the last known reply is an error.
    has_failed: bool,
}

struct HeldReply {
    waiting: QueuedReply,
    protocol: Protocol,
    in_array: bool,
    /// The known replies behind the pending one.
    then: BytesMut,
    /// The command that waits, if its time counts.
    call: Option<RunningCall>,
    /// The transactions whose last reply is this one or one in `then`, each with whether it has
    /// failed.
    execs: Vec<(RunningExec, bool)>,
    _blocked: Option<BlockedClient>,
}

enum QueuedReply {
    Node(Submitted),
    Later(Work, Wait),
    /// Work whose reply the client does not want.
    Unanswered(Work),
}

impl Replies {
    /// No replies yet, to commands that `meter` measures.
    pub(crate) fn measured_by(meter: Meter) -> Self {
        Self {
            meter,
            out: BytesMut::new(),
            held: VecDeque::new(),
            held_bytes: 0,
            places: Vec::new(),
            is_blocked: false,
            postponed_until: 0,
            pipeline: DecisionPipeline::default(),
            room: 0,
            in_array: false,
            exec: None,
            has_failed: false,
        }
    }

    pub(crate) fn meter(&mut self) -> &mut Meter {
        &mut self.meter
    }

    /// Notes that the current command has run, or was refused.
    pub(crate) fn ran(&mut self, called: Option<Called>) {
        self.has_failed = false;
        if let Some(called) = called {
            self.meter.found(called);
        }
    }

    /// Notes that the reply to the current command was added, if it gets one.
    pub(crate) fn answered(&mut self) {
        self.meter.end(self.has_failed);
    }

    /// Notes that the current command is an `EXEC`, which is timed until
    /// [`end_exec`](Self::end_exec).
    pub(crate) fn begin_exec(&mut self, commands: &[Vec<Bytes>]) {
        self.exec = self.meter.begin_exec(commands);
    }

    /// Notes that all replies of the transaction were added.
    pub(crate) fn end_exec(&mut self, has_failed: bool) {
        let Some(exec) = self.exec.take() else { return };
        match self.held.back_mut() {
            Some(last) => last.execs.push((exec, has_failed)),
            None => self.meter.end_exec(&exec, has_failed),
        }
    }

    /// Adds the reply to the next command.
    pub(crate) fn push(&mut self, outcome: Outcome, protocol: Protocol) {
        match outcome {
            Outcome::Status(status) => self.ready(|out| encode_simple(status, out)),
            Outcome::Known(result) => self.ready(|out| encode_result(result, protocol, out)),
            Outcome::Node(Submitted::Ready(reply)) => {
                self.ready(|out| encode_reply(reply, protocol, out));
            }
            Outcome::Node(pending) => {
                self.is_blocked |= matches!(pending, Submitted::Deferred(_));
                self.hold(QueuedReply::Node(pending), protocol);
            }
            Outcome::Later(work, wait) => {
                self.is_blocked |= matches!(wait, Wait::Steps | Wait::Long);
                self.hold(QueuedReply::Later(work, wait), protocol);
                if wait == Wait::Writes {
                    self.postponed_until = self.held.len();
                }
            }
            Outcome::Pushed { frames, .. } => {
                for frame in frames {
                    self.push_frame(&frame, protocol);
                }
            }
        }
    }

    /// Adds a frame of any kind behind everything that was added before.
    pub(crate) fn push_frame(&mut self, frame: &Value, protocol: Protocol) {
        self.ready(|out| encode(frame, protocol, out));
    }

    /// Adds an error.
    pub(crate) fn push_failure(&mut self, failure: &Failure) {
        self.ready(|out| encode_error(failure.line(), out));
    }

    /// Adds work that must end before the next command begins, and gets no reply.
    pub(crate) fn push_unanswered(&mut self, work: Work) {
        self.is_blocked = true;
        self.hold(QueuedReply::Unanswered(work), Protocol::Resp2);
    }

    /// Begins an array; the next `count` replies are its elements. They may have `room` bytes
    /// together: all are in memory until they are sent.
    pub(crate) fn begin_array(&mut self, count: usize, room: usize) {
        self.ready(|out| encode_array_header(count, out));
        self.in_array = true;
        self.room = room;
    }

    /// Ends the array: later replies are not its elements.
    pub(crate) fn end_array(&mut self) {
        self.in_array = false;
    }

    /// Whether the next command must wait until everything is [settled](Self::settle), unless the
    /// pipeline of decisions admits it.
    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Whether work has not begun yet, because it [waits for writes](Wait::Writes).
    pub(super) fn has_postponed(&self) -> bool {
        self.postponed_until > 0
    }

    /// The pending decisions.
    pub(crate) fn pipeline(&mut self) -> &mut DecisionPipeline {
        &mut self.pipeline
    }

    /// How many replies are pending.
    pub(crate) fn pending_count(&self) -> usize {
        self.held.len()
    }

    /// Takes room for another pending reply. Returns false if the earlier replies must arrive first.
    pub(super) fn take_room(&mut self, context: &Context<'_>) -> bool {
        while self.held.len() >= (self.places.len() + 1) * PIPELINE_STEP {
            let slowdown = context.node.requests().slowdown();
            let Some(place) = context.shared.write_window.try_extend_pipeline(slowdown) else {
                return false;
            };
            self.places.push(place);
        }
        true
    }

    /// Bytes of known replies that are not sent.
    pub(super) fn pending_bytes(&self) -> usize {
        self.out.len().saturating_add(self.held_bytes)
    }

    /// Waits until no reply is pending. Work takes each step under a shared guard of `exec_lock`.
    pub async fn settle(&mut self, exec_lock: &ExecLock) {
        self.settle_all_but(0, exec_lock).await;
        self.meter.pause();
        self.held_bytes = 0;
        self.is_blocked = false;
        self.pipeline.settled();
    }

    /// If the last reply may take long, waits for the others. Returns whether it may.
    pub(super) async fn settle_before_wait(&mut self, exec_lock: &ExecLock) -> bool {
        let last = self.held.back().map(|held| &held.waiting);
        let may_take_long = matches!(last, Some(QueuedReply::Later(_, Wait::Long)));
        if may_take_long {
            self.settle_all_but(1, exec_lock).await;
        }
        may_take_long
    }

    async fn settle_all_but(&mut self, left: usize, exec_lock: &ExecLock) {
        if self.has_postponed() {
            self.begin_postponed(exec_lock).await;
        }
        while self.held.len() > left
            && let Some(held) = self.held.pop_front()
        {
            let before = self.out.len();
            let encoded = held.waiting.encode(held.protocol, exec_lock, &mut self.out);
            let is_late = has_waited(encoded).await;
            let written = self.out.len().saturating_sub(before);
            self.pipeline.note_reply(written);
            if held.in_array {
                fit(&mut self.out, before, &mut self.room);
            }
            let has_failed = self.meter.note_error(&self.out, before);
            if let Some(call) = held.call {
                self.meter.end_wait(&call, is_late, has_failed);
            }
            for (exec, is_error) in held.execs {
                self.meter.end_exec(
                    &exec,
                    is_error || has_failed && !held.in_array && held.then.is_empty(),
                );
            }
            self.out.extend_from_slice(&held.then);
        }
        self.places.clear();
    }

    /// Begins each postponed work as soon as the writes before it are acknowledged, without waiting for its
    /// answer. Otherwise each `PUBLISH` of a pipeline would take a round trip of its own to count its receivers.
    async fn begin_postponed(&mut self, exec_lock: &ExecLock) {
        for held in self.held.range_mut(..take(&mut self.postponed_until)) {
            held.waiting.advance(exec_lock).await;
        }
        self.meter.set_now(Instant::now());
    }

    /// The bytes that can be sent.
    pub fn output(&mut self) -> &mut BytesMut {
        &mut self.out
    }

    fn ready(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let held = self.held.back_mut();
        let is_held = held.is_some();
        let buffer = held.map_or(&mut self.out, |held| &mut held.then);
        let before = buffer.len();
        write(buffer);
        if self.in_array {
            fit(buffer, before, &mut self.room);
        }
        self.has_failed = self.meter.note_error(buffer, before);
        if is_held {
            let written = buffer.len().saturating_sub(before);
            self.held_bytes = self.held_bytes.saturating_add(written);
        }
    }

    fn hold(&mut self, waiting: QueuedReply, protocol: Protocol) {
        let (call, blocked) = self.meter.wait();
        self.held.push_back(HeldReply {
            waiting,
            protocol,
            in_array: self.in_array,
            then: BytesMut::new(),
            call,
            execs: Vec::new(),
            _blocked: blocked,
        });
    }
}

impl QueuedReply {
    /// Begins work that waits for writes, and waits for any other reply.
    async fn advance(&mut self, exec_lock: &ExecLock) {
        match self {
            Self::Node(pending) => {
                let taken = replace(pending, Submitted::Ready(Reply::Value(None)));
                *pending = Submitted::Ready(taken.wait().await);
            }
            Self::Later(work, Wait::Writes) => {
                let first_step = poll_fn(|task| Poll::Ready(work.as_mut().poll(task)));
                if let Poll::Ready(answer) = exec_lock.steps(first_step).await {
                    *work = Box::pin(ready(answer));
                }
            }
            Self::Later(work, _) | Self::Unanswered(work) => {
                *work = Box::pin(ready(work.as_mut().await));
            }
        }
    }

    /// Waits for the reply, and appends it.
    async fn encode(self, protocol: Protocol, exec_lock: &ExecLock, out: &mut BytesMut) {
        match self {
            Self::Node(pending) => encode_reply(pending.wait().await, protocol, out),
            // Work that only waits for replies needs no guard: it makes no more requests of this
            // node's copies, so it cannot come between those of a transaction.
            Self::Later(work, Wait::Replies | Wait::Writes) => {
                encode_result(work.await, protocol, out)
            }
            Self::Later(work, _) => encode_result(exec_lock.steps(work).await, protocol, out),
            Self::Unanswered(work) => drop(exec_lock.steps(work).await),
        }
    }
}

/// Finishes `work`. Returns whether it had to wait, so that time has passed.
async fn has_waited(work: impl Future<Output = ()>) -> bool {
    let (mut work, mut has_waited) = (pin!(work), false);
    poll_fn(|task| {
        let polled = work.as_mut().poll(task);
        has_waited |= polled.is_pending();
        polled
    })
    .await;
    has_waited
}

/// Subtracts the length of the reply that begins at `before` from `room`. If the reply does not
/// fit, an error replaces it.
fn fit(buffer: &mut BytesMut, before: usize, room: &mut usize) {
    let written = buffer.len().saturating_sub(before);
    match room.checked_sub(written) {
        Some(left) => *room = left,
        None => {
            buffer.truncate(before);
            encode_error(LEFT_OUT, buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::Dot;
    use netdb_node::request::RequestError;
    use tokio::sync::oneshot;

    use super::*;
    use crate::outcome::count_yes;

    #[tokio::test]
    async fn replies_keep_the_order_of_their_commands() {
        let mut replies = Replies::default();
        let (first, first_reply) = oneshot::channel();
        let (second, second_reply) = oneshot::channel();
        replies.push(Outcome::OK, Protocol::Resp2);
        replies.push(
            Outcome::Node(Submitted::Waiting(first_reply)),
            Protocol::Resp2,
        );
        replies.push(Value::Integer(7).into(), Protocol::Resp2);
        replies.push(
            Outcome::joined(
                vec![
                    Submitted::Ready(Reply::Deleted(Some(Dot::default()))),
                    Submitted::Waiting(second_reply),
                    Submitted::Ready(Reply::Deleted(None)),
                ],
                |replies| Ok(count_yes(&replies)),
            ),
            Protocol::Resp2,
        );
        replies.push(Value::Null.into(), Protocol::Resp3);
        assert_eq!(replies.pending_bytes(), 5 + 4 + 3);
        second.send(Reply::Deleted(Some(Dot::default()))).unwrap();
        first.send(Reply::Value(None)).unwrap();
        replies.settle(&ExecLock::default()).await;
        assert_eq!(&replies.output()[..], b"+OK\r\n$-1\r\n:7\r\n:2\r\n_\r\n");
        assert_eq!(replies.pending_bytes(), replies.output().len());
    }

    #[tokio::test]
    async fn one_failure_makes_a_count_an_error() {
        let mut replies = Replies::default();
        replies.push(
            Outcome::joined(
                vec![
                    Submitted::Ready(Reply::Deleted(Some(Dot::default()))),
                    Submitted::Ready(Reply::Failed(RequestError::ShuttingDown)),
                ],
                |replies| Ok(count_yes(&replies)),
            ),
            Protocol::Resp2,
        );
        let (gone, reply) = oneshot::channel::<Reply>();
        replies.push(Outcome::Node(Submitted::Waiting(reply)), Protocol::Resp2);
        drop(gone);
        replies.settle(&ExecLock::default()).await;
        let text = String::from_utf8(replies.output().to_vec()).unwrap();
        assert_eq!(text.matches("-SHUTDOWN ").count(), 1, "{text}");
        assert_eq!(text.matches("-TIMEOUT ").count(), 1, "{text}");
    }
}
