//! Where and when a command runs: here and now, on the primary, or once there is something to pop.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until};

use super::program::{TurnAnswer, TurnProgram, may_work_in_steps};
use crate::resp::Value;
use crate::runtime::{Handle, InLine};
use crate::server::connection::replies::encoded;
use crate::server::failure::Failure;
use crate::server::spec::{Args, Blocking, CommandTable, Context, Outcome, Session, Spec};
use crate::server::state::ServerState;

/// Most keys for which one client waits. Each is a request to a primary every second.
const AWAITED_KEYS_MAX: usize = 4_096;

/// The pause after a pop for which there was no primary: about the time that a new one needs.
pub(crate) const POP_AGAIN: Duration = Duration::from_millis(50);

/// The codes of errors after which a blocked client goes on waiting: nothing was taken.
const PASSING: [&[u8]; 4] = [b"-NOQUORUM ", b"-NOTREADY ", b"-NOOWNER ", b"-BUSY "];

/// Runs a command that has been checked.
pub(crate) fn dispatch(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    match row.blocks {
        Some(blocks) if may_block(context) => {
            block(context, Postponed::of(context, row, args), blocks(args)?)
        }
        _ => attempt(context, row, args),
    }
}

/// Whether a blocking command waits, rather than making one attempt.
pub(crate) fn may_block(context: &Context<'_>) -> bool {
    !context.store.is_in_turn()
        && !context.session.transaction.is_running()
        && !context.session.is_scripted
}

/// Refuses to wait for too many keys.
pub(crate) fn check_awaited(keys: usize) -> Result<(), Failure> {
    if keys > AWAITED_KEYS_MAX {
        return Err(Failure::err(format!(
            "a client waits for at most {AWAITED_KEYS_MAX} keys"
        )));
    }
    Ok(())
}

/// Runs a command once: on the primary if its requests must take effect together.
fn attempt(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    let is_atomic = row.atomic.is_some_and(|is_atomic| is_atomic(args));
    if !is_atomic || context.store.is_in_turn() {
        return here(context, row, args);
    }
    let keys = row.keys.among(args.all()).unwrap_or_default().into_iter();
    let keys = keys.map(|key| context.stored_key(key)).collect();
    let is_script = row.group == "scripting";
    let ran = TurnProgram::of(context, vec![args.all().to_vec()], is_script).run(context, keys);
    let in_steps = (!is_script).then(|| Postponed::of(context, row, args));
    let protocol = context.session.protocol;
    Ok(Outcome::Awaited(Box::pin(async move {
        match (ran.await, in_steps) {
            (Ok(TurnAnswer::Replies(mut replies)), _) => replies.pop().unwrap_or_default(),
            (Ok(TurnAnswer::Aborted(reply)), _) => reply,
            (Err(error), Some(mut call)) if may_work_in_steps(&error) => call.run(here).await,
            (Err(error), _) => encoded(Err(error.into()), protocol).await,
        }
    })))
}

/// Runs the command's own code.
fn here(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    match (row.run_in_batch, row.run) {
        (Some(run), _) => run(&context.in_batch(), args),
        (None, Some(run)) => run(context, args),
        (None, None) => Err(Failure::arity(row.name)),
    }
}

/// Lets the client wait in the lines of its keys.
fn block(
    context: &Context<'_>,
    mut call: Postponed,
    blocking: Blocking,
) -> Result<Outcome, Failure> {
    let mut keys = blocking.keys;
    check_awaited(keys.len())?;
    // A client has one place in each line.
    let mut named = BTreeSet::new();
    keys.retain(|key| named.insert(key.clone()));
    let client = (context.session.record.id, context.session.database);
    let awaited = keys.iter().map(|key| (key.clone(), None));
    let line = context.store.line_up(client, awaited, blocking.kind);
    let deadline = blocking
        .timeout
        .and_then(|timeout| Instant::now().checked_add(timeout));
    Ok(Outcome::Awaited(Box::pin(async move {
        let ending = match call.when_called(&line, &keys, deadline).await {
            Ok(Some(reply)) => return reply,
            Ok(None) => Ok(Value::NULL_ARRAY.into()),
            Err(failure) => Err(failure),
        };
        encoded(ending, call.session.protocol).await
    })))
}

/// A command that runs later, perhaps several times, while its connection waits.
struct Postponed {
    node: Handle,
    shared: Arc<ServerState>,
    table: &'static CommandTable,
    session: Session,
    row: &'static Spec,
    args: Vec<Bytes>,
}

/// One of the ways to run a command.
type Way = fn(&mut Context<'_>, &'static Spec, &mut Args) -> Result<Outcome, Failure>;

impl Postponed {
    fn of(context: &Context<'_>, row: &'static Spec, args: &Args) -> Self {
        let mut session = context.session.inner(context.shared);
        session.protocol = context.session.protocol;
        Self {
            node: context.store.clone(),
            shared: Arc::clone(context.shared),
            table: context.table,
            session,
            row,
            args: args.all().to_vec(),
        }
    }

    async fn run(&mut self, way: Way) -> Bytes {
        let outcome = way(
            &mut Context::new(&self.node, &self.shared, &mut self.session, self.table),
            self.row,
            &mut Args::new(self.args.clone()),
        );
        encoded(outcome, self.session.protocol).await
    }

    /// Pops when it is the client's turn; none if its time is over first, or it has gone.
    async fn when_called(
        &mut self,
        line: &InLine,
        keys: &[Bytes],
        deadline: Option<Instant>,
    ) -> Result<Option<Bytes>, Failure> {
        let record = Arc::clone(&self.session.record);
        let mut unblocked = record.unblocker.block();
        let is_over = || async {
            match deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        let (mut called, mut has_waited) = (line.look().await?, false);
        loop {
            if let Some(key) = called.and_then(|at| keys.get(at)) {
                self.session.called_for = Some(key.clone());
                let reply = self.run(attempt).await;
                // A pop whose result is unknown leaves its item. A move does not.
                let has_left_it = reply.starts_with(b"-TIMEOUT ") && self.row.atomic.is_none();
                if has_left_it || PASSING.iter().any(|code| reply.starts_with(code)) {
                    sleep(POP_AGAIN).await;
                } else if matches!(&reply[..], b"*-1\r\n" | b"$-1\r\n" | b"_\r\n") {
                    tokio::task::yield_now().await;
                } else if has_waited && record.gone.is_cancelled() && self.row.atomic.is_none() {
                    // The system would take the reply although nobody reads it.
                    self.session.outbox.withdraw();
                    return Ok(None);
                } else {
                    return Ok(Some(reply));
                }
            }
            has_waited = true;
            called = tokio::select! {
                biased;
                () = record.gone.cancelled() => return Ok(None),
                ending = &mut unblocked => return ending.unwrap_or(Ok(())).map(|()| None),
                () = is_over() => return Ok(None),
                at = line.called() => Some(at),
            };
        }
    }
}
