//! Where and when a command runs: here and now, on the primary, or once there is something to pop.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_node::request::StreamWait;
use netdb_runtime::StepsPermit;
use tokio::time::Instant;

use super::blocking::{Attempt, block, check_awaited};
use super::coalescing::Coalescing;
use super::moves::BlockedMove;
use super::pipeline::PipelinedCall;
use super::program::{
    TurnProgram, is_by_isolation, may_repeat_plainly, may_work_in_steps, stored_keys,
};
use crate::answer::Answer;
use crate::driver::Driver;
use crate::failure::{Code, Failure};
use crate::outcome::Wait;
use crate::reading::read_at_one_moment;
use crate::spec::{Args, Blocking, Context, Outcome, Pipelining, PlainWrite, Spec};

/// Runs a command once: on the primary if its requests must take effect together.
pub(crate) fn attempt(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    if let Some(call) = context.session.admitted.take_if(|call| call.is_coalesced()) {
        context.session.pipelined = Some(call);
        return Ok(Coalescing::add(context, row, args));
    }
    let is_program = row.is_program_in(context, args);
    if (is_program || row.pipelining.is_some()) && !context.session.transaction.is_running() {
        let admitted = context.session.admitted.take();
        let call = admitted.or_else(|| PipelinedCall::of(context, row, args, is_program, None));
        context.session.pipelined = call;
        if call.map_or_else(
            || compares_on_primary(context, row, args),
            PipelinedCall::is_plain,
        ) {
            context.decide_writes(true);
            let outcome = here(context, row, args);
            context.decide_writes(false);
            return outcome;
        }
    }
    if !is_program && row.has_several_reads(args) && !context.node.is_in_turn() {
        context.tell_misses(row, args);
        return read_at_one_moment(context, row, args);
    }
    if !is_program || context.node.is_in_turn() {
        return here(context, row, args);
    }
    context.release();
    let keys = stored_keys(context, row, args);
    let is_script = row.group == "scripting";
    let mut program = TurnProgram::of(context, vec![args.all().to_vec()], is_script);
    program.is_optional = row.is_repeatable(args) && may_repeat_plainly(context);
    let node = program.is_optional.then(|| context.node.clone());
    let ran = program.run(context, keys, context.session.pipelined.is_some());
    let in_steps = row.has_steps().then(|| {
        let permit = context.session.causal_session.last_decision().begin();
        (Postponed::of(context, row, args), permit)
    });
    let shared = Arc::clone(context.shared);
    let cache = context.session.filled_cache().cloned();
    let work = async move {
        let may_run_here = |error: &_, permit: &StepsPermit| match &node {
            Some(node) if is_by_isolation(node, error) => permit.claim_repeat(),
            _ => may_work_in_steps(error) && permit.claim(),
        };
        match (ran.await, in_steps) {
            (Ok(answer), _) => answer.of_command(&shared, cache.as_ref()),
            (Err(error), Some((call, permit))) if may_run_here(&error, &permit) => {
                call.run_here().await
            }
            (Err(error), _) => Err(error.into()),
        }
    };
    Ok(Outcome::Later(Box::pin(work), Wait::Long))
}

/// Whether a plain write is a decision for the sake of its reply, even if it joins no pipeline.
fn compares_on_primary(context: &Context<'_>, row: &Spec, args: &Args) -> bool {
    row.pipelining_of(args, false) == Pipelining::Plain(PlainWrite::Comparing)
        && !context.node.is_in_turn()
        && context.node.requests().can_decide(
            &stored_keys(context, row, args),
            context.consistency().write,
        )
}

/// Runs the command's own code.
fn here(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    context.tell_misses(row, args);
    row.run_body(context, args)
}

/// Blocks the client until one of its keys has an element.
pub(crate) fn wait_to_pop(
    context: &Context<'_>,
    row: &'static Spec,
    args: &Args,
    Blocking {
        mut keys,
        kind,
        timeout,
    }: Blocking,
) -> Result<Outcome, Failure> {
    check_awaited(keys.len())?;
    let mut named = BTreeSet::new();
    keys.retain(|key| named.insert(key.clone()));
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let call = Postponed::of(context, row, args);
    let moves = Vec::new();
    let share_primary = context.share_primary(&keys);
    let pop = BlockedPop {
        call,
        keys,
        share_primary,
        moves,
    };
    Ok(block(context, args, pop, kind, deadline))
}

/// A command that runs later, perhaps several times, while its connection waits.
struct Postponed {
    driver: Driver,
    row: &'static Spec,
    args: Vec<Bytes>,
}

impl Postponed {
    fn of(context: &Context<'_>, row: &'static Spec, args: &Args) -> Self {
        let (driver, args) = (Driver::for_client(context), args.all().to_vec());
        Self { driver, row, args }
    }

    async fn run_here(mut self) -> Result<Answer, Failure> {
        let (row, args) = (self.row, &mut Args::new(self.args));
        self.driver.run(|context| here(context, row, args)).await
    }
}

/// A pop or a move that waits for an element.
struct BlockedPop {
    call: Postponed,
    keys: Vec<Bytes>,
    /// Whether one decision can try all keys.
    share_primary: bool,
    /// Registers a blocked move, so that the replies to pushes wait for it.
    moves: Vec<BlockedMove>,
}

impl Attempt for BlockedPop {
    const IS_ORDERED: bool = true;

    fn keys(&self) -> Vec<(Bytes, Option<StreamWait>)> {
        self.keys.iter().map(|key| (key.clone(), None)).collect()
    }

    async fn run(&mut self, called: usize) -> Result<Answer, Failure> {
        // As in Redis, an earlier key that has got an element meanwhile comes first.
        let first = if self.share_primary { 0 } else { called };
        let keys = self.keys.get(first..=called).map(<[_]>::to_vec);
        let Postponed { driver, row, args } = &mut self.call;
        driver.session_mut().called_for = keys;
        driver.attempt(row, args.clone()).await
    }

    /// A move takes its item for good.
    fn only_claims(&self) -> bool {
        self.call.row.atomic.is_none()
    }

    fn begin_to_wait(&mut self) {
        if !self.only_claims() {
            let (shared, session) = (self.call.driver.shared(), self.call.driver.session());
            let add = |key: &Bytes| shared.blocked_moves.add(session.database, key.clone());
            self.moves.extend(self.keys.iter().map(add));
        }
    }

    /// A move that got `TIMEOUT` may have been made, so it is not repeated. A mere change of the
    /// primary causes no `TIMEOUT`.
    fn outlasts(&self, code: Code) -> bool {
        code != Code::Timeout || self.only_claims()
    }

    fn may_give_up(&self) -> bool {
        self.only_claims()
    }

    fn withdraw(&self) -> bool {
        if self.only_claims() {
            self.call.driver.session().outbox.withdraw();
        }
        self.only_claims()
    }
}
