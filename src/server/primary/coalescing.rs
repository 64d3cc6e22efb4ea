//! Short calls that wait behind a decision of their connection, and then go to the primary as one program.
//!
//! No request may follow a call that [may take further steps](crate::spec::Pipelining::Last), so a pipeline
//! of such calls would pay a round trip for each. Instead the calls behind the first one are checked and
//! collected. When the earlier replies are there, the collected calls run in one turn. If the primary
//! cannot run them as one, nothing has changed, and they run one by one.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_node::request::ConsistencyLevel;
use parking_lot::Mutex;

use super::dispatch::attempt;
use super::program::{
    TurnAnswer, TurnProgram, is_by_isolation, may_repeat_plainly, may_work_in_steps, stored_keys,
};
use crate::answer::Answer;
use crate::driver::Driver;
use crate::failure::Failure;
use crate::outcome::Wait;
use crate::spec::{Args, CommandFlags, Context, Outcome, Pipelining, PlainWrite, Spec};

/// Most calls in one program. A turn seldom gets further before it [is long](netdb_node::Draft::is_long).
const CALLS_MAX: usize = 128;

/// A call that has passed its checks, and has no reply yet.
struct WaitingCall {
    row: &'static Spec,
    args: Args,
    state: CallState,
}

enum CallState {
    Unsent,
    /// A program with the call has failed, and the call is to run by itself.
    Alone,
    Answered(Result<Answer, Failure>),
}

impl WaitingCall {
    fn is_unsent(&self) -> bool {
        matches!(self.state, CallState::Unsent)
    }

    fn only_reads(&self) -> bool {
        self.row.is(CommandFlags::READONLY)
    }

    /// Whether an isolated node runs the call by itself, although the primary may have run it too.
    fn is_repeatable(&self) -> bool {
        let pipelining = self.row.pipelining_of(&self.args, false);
        self.needs_no_primary() && pipelining != Pipelining::Plain(PlainWrite::Push)
    }

    /// Whether an isolated node can run the call on its own copy.
    fn needs_no_primary(&self) -> bool {
        self.only_reads()
            || self.row.is_repeatable(&self.args)
            || matches!(
                self.row.pipelining_of(&self.args, false),
                Pipelining::Plain(_) | Pipelining::Coalesces | Pipelining::RenewsString
            )
    }
}

/// The calls that have no reply yet, in their order. A burst bounds their number.
struct CoalescedCalls {
    driver: Driver,
    waiting: VecDeque<WaitingCall>,
}

/// The coalesced calls of a connection, for as long as one of them is pending. The work of a call takes
/// them out while it runs: a connection runs its pending work in order, and begins no command meanwhile.
#[derive(Debug, Default)]
pub struct Coalescing(Weak<Mutex<Option<CoalescedCalls>>>);

impl Coalescing {
    /// Adds a call to those of its connection.
    pub(super) fn add(context: &mut Context<'_>, row: &'static Spec, args: &mut Args) -> Outcome {
        let shared = context.session.coalescing.0.upgrade().unwrap_or_default();
        context.session.coalescing.0 = Arc::downgrade(&shared);
        let call = WaitingCall {
            row,
            args: Args::new(args.take_from(0)),
            state: CallState::Unsent,
        };
        (shared.lock())
            .get_or_insert_with(|| CoalescedCalls::of(context))
            .waiting
            .push_back(call);
        let work = async move {
            let mut calls = shared.lock().take().ok_or_else(unanswered)?;
            let answer = calls.next_answer().await;
            *shared.lock() = Some(calls);
            answer
        };
        Outcome::Later(Box::pin(work), Wait::Steps)
    }
}

impl CoalescedCalls {
    fn of(context: &Context<'_>) -> Self {
        let mut driver = Driver::within(context);
        let session = driver.session_mut();
        session.protocol = context.session.protocol;
        // A call that runs alone must be decided as a client's call is, not as a script's.
        session.is_scripted = false;
        Self {
            driver,
            waiting: VecDeque::new(),
        }
    }

    async fn next_answer(&mut self) -> Result<Answer, Failure> {
        if let count @ 2.. = self.count_for_program() {
            self.run_together(count).await;
        }
        let mut call = self.waiting.pop_front().ok_or_else(unanswered)?;
        if let CallState::Answered(answer) = call.state {
            return answer;
        }
        (self.driver)
            .run(|context| attempt(context, call.row, &mut call.args))
            .await
    }

    /// How many of the first calls are to share a program. A program neither begins nor ends with a read
    /// that this node can answer without a round trip. On an isolated node the program is likely to fail, so
    /// it ends before the first call that needs no primary.
    fn count_for_program(&mut self) -> usize {
        let is_isolated = self.driver.node().operator().is_isolated();
        let may_join =
            |call: &&WaitingCall| call.is_unsent() && !(is_isolated && call.needs_no_primary());
        let first = self.waiting.iter().take(CALLS_MAX);
        let unsent @ 2.. = first.take_while(may_join).count() else {
            return 0;
        };
        let context = self.driver.context();
        let has_copy = |key: &Bytes| context.node.requests().has_copy(key);
        let is_local = |call: &WaitingCall| {
            call.only_reads()
                && context.consistency().read == ConsistencyLevel::One
                && (stored_keys(&context, call.row, &call.args).iter()).all(has_copy)
        };
        if self.waiting.front().is_some_and(is_local) {
            return 0;
        }
        let last_ones = self.waiting.range(..unsent).rev();
        unsent - last_ones.take_while(|call| is_local(call)).count()
    }

    /// Sends the first `count` calls as one program. The primary may run only the first ones.
    async fn run_together(&mut self, count: usize) {
        let may_repeat = may_repeat_plainly(&self.driver.context());
        let is_optional = may_repeat && self.waiting.range(..count).all(WaitingCall::is_repeatable);
        let ran = {
            let (context, calls) = (self.driver.context(), self.waiting.range(..count));
            let keys = (calls.clone()).flat_map(|call| stored_keys(&context, call.row, &call.args));
            let commands: Vec<Vec<Bytes>> = calls.map(|call| call.args.all().to_vec()).collect();
            let program = TurnProgram {
                may_end_early: true,
                is_optional,
                ..TurnProgram::of(&context, commands, false)
            };
            program.run(&context, keys.collect(), false)
        };
        let (ran, calls) = (ran.await, self.waiting.range_mut(..count));
        match ran {
            Ok(TurnAnswer::Replies(replies, _)) => {
                for (call, reply) in calls.zip(replies) {
                    call.state = CallState::Answered(Answer::received(reply));
                }
            }
            // The writes may have taken effect. The reads need no primary.
            Err(error) if !may_work_in_steps(&error) && !error.is_about_length() => {
                let repeats = may_repeat && is_by_isolation(self.driver.node(), &error);
                for call in calls {
                    call.state = if call.only_reads() || repeats && call.is_repeatable() {
                        CallState::Alone
                    } else {
                        CallState::Answered(Err(error.clone().into()))
                    };
                }
            }
            // Nothing has changed, and the cause may lie in only one of the calls.
            Ok(TurnAnswer::Aborted(_)) | Err(_) => {
                calls.for_each(|call| call.state = CallState::Alone);
            }
        }
    }
}

/// The error for work that finds no call of its own, because earlier work was dropped halfway.
fn unanswered() -> Failure {
    netdb_node::request::RequestError::Interrupted.into()
}
