//! Runs a program on the primary. All requests go to the draft behind the handle.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use netdb_core::codec;
use netdb_node::TurnLimits;
use netdb_node::request::{Reply, Request, RequestError};
use netdb_resp::{Protocol, Value};
use netdb_runtime::{Handle, LONG_VALUE_BYTES, aside};

use super::program::{TurnAnswer, TurnProgram, TurnWork, unreadable};
use crate::access::apply_reported;
use crate::access::turn_refusals::TurnRefusals;
use crate::answer::encode_result;
use crate::driver::Driver;
use crate::failure::Code;
use crate::pubsub::script_trace::{ScriptTrace, ScriptTracer};
use crate::spec::{Session, await_disk};
use crate::state::{ClientRecord, ServerState};

/// A program with more commands and watched keys than this keeps its thread for milliseconds, so
/// the thread hands its other tasks over.
const QUICK_STEPS_MAX: usize = 1_024;

/// Runs a program and ends its turn.
pub(crate) async fn run(node: Handle, shared: Arc<ServerState>, program: Bytes) {
    // A long value goes into the journal twice, and into memory while the disk is behind.
    if program.len() >= LONG_VALUE_BYTES {
        await_disk(&node).await;
    }
    let program: TurnProgram = match codec::decode_message(&program) {
        Ok(TurnWork::Commands(program)) => program,
        Ok(TurnWork::Take(take)) => {
            let answer = take.answer(&node).await;
            return (shared
                .exec_lock
                .exclusively(|| node.end_turn(answer, false)))
            .await;
        }
        Err(error) => return node.end_turn(Err(unreadable(error)), false),
    };
    // The asked node has checked only its own copy of the users and the scripts (R102).
    let level = node.settings().consistency();
    node.requests().await_current_system(None, level).await;
    apply_reported(&node, &shared).await;
    let needs_together = program.needs_together;
    let is_long = program.commands.len() + program.watched.len() > QUICK_STEPS_MAX;
    let refusals = program.user.is_some().then(Arc::<TurnRefusals>::default);
    let end = |answer: Result<TurnAnswer, RequestError>| {
        let refusals = refusals.as_deref().map_or(Vec::new(), TurnRefusals::take);
        let answer =
            answer.and_then(|answer| codec::encode(&(answer, refusals)).map_err(unreadable));
        node.end_turn(answer.map(Bytes::from), needs_together);
    };
    // The exclusive guard makes the commands of this node's clients see all of the writes or none.
    // Most transactions end in their first step, so no such command can come between their reads
    // either.
    let mut work = pin!(answer(&node, &shared, program, refusals.clone()));
    let waker = poll_fn(|task| Poll::Ready(task.waker().clone())).await;
    let first_step = || {
        let task = &mut std::task::Context::from_waker(&waker);
        aside(is_long, || work.as_mut().poll(task).map(end))
    };
    if shared.exec_lock.exclusively(first_step).await.is_pending() {
        let answer = work.await;
        shared.exec_lock.exclusively(|| end(answer)).await;
    }
}

/// A session like the one that the client of a program has on its own node.
fn session_of(
    node: &Handle,
    shared: &Arc<ServerState>,
    program: &TurnProgram,
) -> Result<Session, RequestError> {
    let mut session = Session::new(ClientRecord::stand_in(program.client), shared);
    shared
        .access
        .act_as(node, &mut session, program.user.as_ref())?;
    session.database = program.database;
    session.databases = Some(program.databases);
    if program.speaks_resp3 {
        session.protocol = Protocol::Resp3;
    }
    session.events.insert(Arc::default()).set(program.events);
    Ok(session)
}

async fn answer(
    node: &Handle,
    shared: &Arc<ServerState>,
    program: TurnProgram,
    refusals: Option<Arc<TurnRefusals>>,
) -> Result<TurnAnswer, RequestError> {
    let mut session = session_of(node, shared, &program)?;
    session.refusals = refusals;
    let tracer = ScriptTracer::new(program.traced).map(Arc::new);
    session.tracer = tracer.clone();
    let mut traces = Vec::new();
    let limits = TurnLimits::of(shared.client_memory.bytes_max());
    let turn = node.turn().ok_or(RequestError::Interrupted)?;
    turn.with_draft(|draft| draft.allow(limits));
    let protocol = session.protocol;
    let encoded = |result| {
        let mut out = BytesMut::new();
        encode_result(result, protocol, &mut out);
        out.freeze()
    };
    let mut driver = Driver::new(node, shared, session);
    for (key, before) in program.watched {
        if node
            .requests()
            .submit(Request::Fingerprint { key })
            .wait()
            .await
            != Reply::Number(before)
        {
            return Ok(TurnAnswer::Aborted(encoded(Ok(Value::NULL_ARRAY.into()))));
        }
    }
    let (mut replies, mut bytes) = (Vec::with_capacity(program.commands.len()), 0);
    let mut account = shared.client_memory.account();
    for command in program.commands {
        let reply = match driver.call(command).await {
            Err(failure) if failure.code() == Code::Killed => {
                turn.discard();
                return Ok(TurnAnswer::Aborted(encoded(Err(failure))));
            }
            result => encoded(result),
        };
        if let Some(failure) = turn.with_draft(|draft| draft.failure().cloned()).flatten() {
            return Err(failure);
        }
        bytes += reply.len();
        account.answered(bytes);
        if bytes > limits.message_bytes {
            return Err(RequestError::TurnTooLarge);
        }
        replies.push(reply);
        traces.extend(tracer.as_ref().map(|tracer| tracer.take(node)));
        if program.may_end_early && turn.with_draft(|draft| draft.is_long()) == Some(true) {
            break;
        }
    }
    node.await_links().await;
    // Shorten the traces if they could make the answer too long for a message.
    if bytes + size_of_val(&traces[..]) + ScriptTracer::BYTES_MAX > limits.message_bytes {
        traces.iter_mut().for_each(ScriptTrace::shorten);
    }
    if traces.iter().all(|trace| *trace == ScriptTrace::default()) {
        traces.clear();
    }
    Ok(TurnAnswer::Replies(replies, traces))
}
