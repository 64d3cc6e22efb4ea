//! `EXEC`: runs the queued commands of a transaction in order.
//!
//! As a rule the primary runs the commands on data as one (`remote`). Here they only get their
//! replies, between the commands about the connection. A batch is *detached* if a later decision
//! begins before its answer. Where the primary cannot run the commands as one, the batch runs in
//! steps, as follows.
//!
//! The batch gets a guard under which no other client of this node executes a command. It first
//! checks the watched keys once more. The replies go behind the header of an array, as they would
//! without a transaction: replies that wait for replicas or for other owners are awaited without
//! the guard.
//!
//! A command divides the batch if its first steps do not finish it (`RENAME`, `MSETNX`, `FLUSHALL`,
//! …) or a remote primary decides it (`SETNX`, `APPEND`, …), because later commands must not
//! overtake it: the guard is released, and the rest gets another after it. Waiting holds none.
//!
//! Guaranteed: commands of other clients of this node run before the batch, after it, or where it
//! is divided, and only there does time go on.
//!
//! Not guaranteed: there is no rollback, and a failed command leaves the others done;
//! other nodes' writes arrive at any time; commands on other owners' keys run there, each by
//! itself; if the node dies in the middle, a prefix of the batch may remain.
//!
//! The primary runs all commands of a detached batch, so only their replies are left to this node. Such
//! a batch cannot run in steps any more: those would take effect after the later decision.

use std::slice::from_ref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use netdb_core::clock::MAX_DRIFT_MS;
use netdb_node::request::RequestError;
use netdb_resp::{Protocol, Value, encode_array_header};

use super::queue::{ExecBatch, OnPrimary};
use super::remote::{ask_primary, where_it_runs};
use crate::access::rights::CommandCall;
use crate::answer::{Answer, encode_result};
use crate::connection::replies::Replies;
use crate::execute::{answer, run, show_exec};
use crate::failure::Failure;
use crate::monitoring::{Called, Meter};
use crate::outcome::{Outcome, Wait};
use crate::primary::pipeline::may_overtake;
use crate::spec::{Args, CommandTable, Context, Session};

/// A long batch is divided when this many of its commands wait for other nodes: as many as in a
/// pipeline. All at once would overflow the queues of the links.
const PENDING_MAX: usize = 512;

/// A long batch is also divided after this many arguments, if any command waits: each element is a
/// write that replicas must confirm.
const PART_WORDS_MAX: usize = 4_096;

/// A long batch is also divided after this time, because its clock stands still: the timestamps of
/// its writes must not fall behind those of other nodes by more than clocks may differ.
const PART_MAX: Duration = Duration::from_millis(MAX_DRIFT_MS / 2);

/// Runs the connection's batch as far as possible without waiting. The batch is over when the
/// transaction no longer runs; until then call again, once nothing blocks the replies. Returns
/// whether the batch got its guard: if not, call again after a pause.
pub fn proceed(context: &mut Context<'_>, replies: &mut Replies) -> bool {
    // `EXEC` may follow pending decisions, which commands that run here must see.
    if !place(context, replies) || replies.is_blocked() {
        return true;
    }
    let (node, shared) = (context.node, context.shared);
    let Some(batch) = context.session.transaction.batch() else {
        return true;
    };
    if let Some(check) = batch.watches_mut().check_far(node) {
        replies.push_unanswered(check);
        return true;
    }
    let Some(_guard) = shared.exec_lock.alone() else {
        return false;
    };
    let is_answered = batch.is_answered();
    if let Some(count) = batch.begin() {
        if batch.watches().is_changed(node) {
            if is_answered {
                replies.push_frame(&Value::NULL_ARRAY, context.session.protocol);
            }
            end(context, replies, false);
            return true;
        }
        if is_answered {
            replies.begin_array(count, shared.client_memory.room_for_replies());
        }
    }
    context.release();
    node.standing_still(|node| {
        let context = &mut Context::new(node, shared, context.session);
        execute_all(context, is_answered, replies);
    });
    true
}

/// Asks the primary for a small batch right after its `EXEC`, in the same burst. Returns whether the
/// pipeline of decisions may admit a later command. Before that begins, call [`detach`].
pub(crate) fn ask_ahead(context: &mut Context<'_>, replies: &mut Replies) -> bool {
    let batch = context.session.transaction.running();
    batch.is_some_and(ExecBatch::is_small)
        && context.node.requests().keeps_order()
        && ask(context, replies) == Some(true)
}

/// Detaches the batch that was [asked for ahead](ask_ahead), if there is one, so that the
/// connection can run later commands. Its reply is pending like that of any decision.
pub(crate) fn detach(context: &mut Context<'_>, replies: &mut Replies) {
    let Some(batch) = context.session.transaction.running() else {
        return;
    };
    let (protocol, is_answered) = (context.session.protocol, batch.is_answered());
    let (commands, on_primary) = (batch.commands().to_vec(), Arc::clone(batch.on_primary()));
    let meter = Meter::new(&context.shared.monitor, Some(&context.session.record));
    let table = context.table;
    // Pending work is polled in order, so the primary has answered when this future runs.
    let reply = async move {
        let on_primary = std::mem::take(&mut *on_primary.lock());
        detached_reply(table, &commands, on_primary, protocol, meter)
    };
    let reply = Outcome::Later(Box::pin(reply), Wait::Steps);
    answer(Ok(reply), protocol, protocol, is_answered, replies);
    end(context, replies, false);
}

/// Asks the primary, if that is due. Returns whether a later decision may travel with the request.
fn ask(context: &mut Context<'_>, replies: &mut Replies) -> Option<bool> {
    let count = context.session.transaction.batch()?.take_unasked()?;
    let batch = context.session.transaction.running()?;
    let (work, call) = ask_primary(context, batch, count, replies.pipeline())?;
    replies.push_unanswered(work);
    if let Some(call) = call {
        replies.pipeline().add(call);
    }
    Some(call.is_some())
}

/// Asks the primary at the first call, and acts on its answer at the next. Returns whether the
/// batch goes on now.
fn place(context: &mut Context<'_>, replies: &mut Replies) -> bool {
    if ask(context, replies).is_some() {
        return false;
    }
    let (shared, protocol) = (context.shared, context.session.protocol);
    let Some(batch) = context.session.transaction.batch() else {
        return false;
    };
    match batch.hear_primary() {
        OnPrimary::Nothing | OnPrimary::Done(..) => return true,
        OnPrimary::InSteps(why) => {
            shared.warn_of_steps(&why);
            return true;
        }
        OnPrimary::Shorter(_) => shared.warn_of_steps(&RequestError::TurnTooLarge),
        OnPrimary::Ended(only_reply) => {
            let has_failed = only_reply.is_err();
            answer(
                Ok(Outcome::Known(only_reply)),
                protocol,
                protocol,
                batch.is_answered(),
                replies,
            );
            end(context, replies, has_failed);
        }
    }
    false
}

/// Executes commands until none is left, or the next one must wait.
fn execute_all(context: &mut Context<'_>, is_answered: bool, replies: &mut Replies) {
    let (began, mut words) = (Instant::now(), 0);
    while let Some(command) = context
        .session
        .transaction
        .batch()
        .and_then(ExecBatch::next)
    {
        let batch = context.session.transaction.batch();
        let runs_on = || Some(where_it_runs(context.table, &command)?.1);
        let of_script = batch.and_then(|batch| batch.fetch_reply(runs_on));
        let crowds = context.node.links().are_crowded() && context.fill_links(from_ref(&command));
        words += command.len();
        let before = context.session.protocol;
        let mut args = Args::new(command);
        replies.meter().begin(args.all());
        let result = run(context, &mut args);
        if let Some(trace) = of_script {
            context.release();
            trace.deliver(context.shared, context.session.filled_cache());
        }
        replies.ran(context.session.called.take());
        let result = result.map(Outcome::begun);
        let after = context.session.protocol;
        answer(result, before, after, is_answered, replies);
        let is_ahead = || {
            replies.pending_count() >= PENDING_MAX
                || replies.pending_count() > 0 && words >= PART_WORDS_MAX
                || began.elapsed() >= PART_MAX
        };
        let next = context
            .session
            .transaction
            .running()
            .and_then(|batch| batch.commands().first());
        if replies.is_blocked()
            || crowds
            || next.is_some_and(|next| may_overtake(context, next))
            || context.session.transaction.is_long() && is_ahead()
        {
            context.release();
            return;
        }
    }
    // Requests to other owners are sent before the guard ends: so a later request for a key of this
    // batch reaches the owner after them.
    context.release();
    replies.end_array();
    end(context, replies, false);
}

fn end(context: &mut Context<'_>, replies: &mut Replies, has_failed: bool) {
    replies.end_exec(has_failed);
    show_exec(context);
    forget(context.session);
}

/// Forgets the transaction and the watched keys of a session.
pub fn forget(session: &mut Session) {
    session.transaction.forget();
    session.show_transaction();
}

/// The reply to the `EXEC` of a detached batch. The `meter` counts its commands and their errors, as
/// those of any other batch are.
fn detached_reply(
    table: &CommandTable,
    commands: &[Vec<Bytes>],
    on_primary: OnPrimary,
    protocol: Protocol,
    mut meter: Meter,
) -> Result<Answer, Failure> {
    let results = match on_primary {
        OnPrimary::Done(results, _) => results,
        OnPrimary::Ended(result) => return result,
        OnPrimary::InSteps(why) => return Err(why.into()),
        // Neither can happen: a detached batch was sent to the primary, and watches no key.
        OnPrimary::Nothing | OnPrimary::Shorter(_) => return Err(RequestError::Interrupted.into()),
    };
    let mut out = BytesMut::new();
    encode_array_header(results.len().min(commands.len()), &mut out);
    for (command, result) in commands.iter().zip(results) {
        let before = out.len();
        meter.begin(command);
        if let Some(call) = CommandCall::of(table, command) {
            let row = table.row_number(call.command, call.row);
            meter.found(Called { row, has_run: true });
        }
        encode_result(result, protocol, &mut out);
        meter.end(meter.note_error(&out, before));
    }
    Ok(Answer::Encoded(out.freeze()))
}
