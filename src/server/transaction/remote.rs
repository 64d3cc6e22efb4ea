//! The part of a transaction that the primary runs: its commands on data.
//!
//! Invariant: a command that writes a watched key runs in the turn that compares that key, or not
//! at all. Otherwise another client could write between the comparison and the command, and that
//! write would be lost. So if the primary cannot run the whole transaction, it runs a prefix that
//! includes all such commands.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::user_key;
use netdb_node::request::RequestError;
use netdb_resp::{Value, parse_i64};

use super::queue::{ExecBatch, OnPrimary};
use super::watches::are_unchanged;
use crate::answer::Answer;
use crate::failure::Failure;
use crate::outcome::Work;
use crate::primary::moves::EarlierMoves;
use crate::primary::pipeline::{DecisionPipeline, PipelinedCall};
use crate::primary::program::{TurnAnswer, TurnProgram, may_work_in_steps};
use crate::spec::{Args, CommandFlags, CommandTable, Context, Keys, Pipelining, Spec};

/// The error if even the shortest prefix with all writes of watched keys is too large for a turn.
const GUARDED_TOO_LARGE: &str = "ERR the commands up to the last one that writes a watched key \
    must run atomically, but write or return too much, and nothing was changed: put the writes of \
    watched keys first, divide the transaction, or start the nodes with a larger --client-memory";

/// Where a queued command runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RunsOn {
    Primary,
    /// On the client's node, after the primary's part.
    Here,
    /// On the primary and on the client's node, as `SELECT` does.
    Both,
    /// On the client's node, because the primary cannot run a transaction that contains the
    /// command.
    AllHere,
}

/// The row of a queued command, and where it runs.
pub(super) fn where_it_runs(
    table: &CommandTable,
    command: &[Bytes],
) -> Option<(&'static Spec, RunsOn)> {
    let (found, row) = table.find_call(command)?;
    let for_primary = CommandFlags::WRITE | CommandFlags::READONLY | CommandFlags::ON_PRIMARY;
    let runs_on = match found.name {
        "select" => RunsOn::Both,
        _ if found.is(CommandFlags::DIVIDES) => RunsOn::AllHere,
        _ if row.keys != Keys::NONE || row.is(for_primary) => RunsOn::Primary,
        _ => RunsOn::Here,
    };
    Some((row, runs_on))
}

/// What the commands of a transaction need.
#[derive(Default)]
struct Needs {
    /// The commands for the primary; `keys` has their stored keys.
    commands: Vec<Vec<Bytes>>,
    keys: Vec<Bytes>,
    uses_data: bool,
    writes: bool,
    is_whole_only: bool,
    /// Whether a `WHOLE_ONLY` command does more than add elements, as a pop does. The transaction
    /// then never runs in steps, because a part of it could lose a job.
    takes: bool,
    /// The place and the name of the first command that the primary cannot run.
    divided_by: Option<(usize, String)>,
    watches: bool,
    /// The length of the shortest prefix that includes all commands that may write a watched key.
    guarded: usize,
}

impl Needs {
    fn of(context: &Context<'_>, commands: &[Vec<Bytes>], watched: &[(Bytes, u64)]) -> Self {
        let mut needs = Self {
            watches: !watched.is_empty(),
            ..Self::default()
        };
        // Keys are compared without their database, because `MOVE` and `COPY` write to a database
        // other than the selected one.
        let names: BTreeSet<&[u8]> = watched.iter().map(|(key, _)| user_key(key)).collect();
        let (order, mut database) = (context.database_order(), context.session.database);
        for (at, command) in commands.iter().enumerate() {
            let Some((row, runs_on)) = where_it_runs(context.table, command) else {
                continue;
            };
            let keys = row.keys.among(command).unwrap_or_default();
            match runs_on {
                RunsOn::Here => continue,
                RunsOn::AllHere => {
                    let name = command.first().cloned().unwrap_or_default();
                    let name = String::from_utf8_lossy(&name).to_uppercase();
                    needs.divided_by.get_or_insert((at, name));
                }
                RunsOn::Both => {
                    let number = command
                        .get(1)
                        .and_then(|text| u8::try_from(parse_i64(text)?).ok());
                    database = number
                        .filter(|number| *number < context.databases())
                        .unwrap_or(database);
                }
                RunsOn::Primary => {
                    needs.uses_data = true;
                    needs.writes |= !row.is(CommandFlags::READONLY);
                    let is_whole_only = row.is(CommandFlags::WHOLE_ONLY);
                    let adds = row.is(CommandFlags::DENYOOM) && row.is(CommandFlags::FAST);
                    needs.is_whole_only |= is_whole_only;
                    needs.takes |= is_whole_only && !adds;
                    // A write without keys, such as `FLUSHDB`, concerns all.
                    let is_watched = keys.iter().any(|key| names.contains(&key[..]))
                        || keys.is_empty() && needs.watches;
                    if is_watched && row.is(CommandFlags::WRITE) {
                        needs.guarded = at + 1;
                    }
                }
            }
            let stored = |key| order.namespace(database).stored_key(key);
            needs.keys.extend(keys.into_iter().map(stored));
            needs.commands.push(command.clone());
        }
        needs
    }

    /// What becomes of the first `count` commands of a batch, which the primary has not run.
    fn after(&self, error: RequestError, count: usize) -> OnPrimary {
        let is_too_large = error == RequestError::TurnTooLarge;
        let is_final = if self.is_whole_only {
            // Job libraries add any number of jobs in one transaction. If it only adds, it may run
            // in steps: a partial run loses no job.
            !is_too_large || self.takes || self.watches
        } else if error == RequestError::Apart {
            // The watched key may be a version or a lock that guards the other keys, so writes must
            // not run in steps.
            self.writes && self.watches
        } else {
            !may_work_in_steps(&error) || self.guarded > 0 && !is_too_large
        };
        match self.guarded {
            _ if is_final => OnPrimary::Ended(Err(error.into())),
            0 => OnPrimary::InSteps(error),
            guarded if guarded < count => OnPrimary::Shorter(guarded),
            _ => OnPrimary::Ended(Err(Failure::new(GUARDED_TOO_LARGE))),
        }
    }

    /// Whether a later decision may travel with the batch: the primary runs all its commands, and
    /// nothing suggests that they will have to run in steps.
    fn may_be_followed(&self, context: &Context<'_>, batch: &ExecBatch) -> bool {
        let is_settled_there = |command: &Vec<Bytes>| {
            let Some((row, RunsOn::Primary)) = where_it_runs(context.table, command) else {
                return false;
            };
            let args = Args::new(command.clone());
            let may_use_many = row.keys == Keys::NONE
                || row.is(CommandFlags::SORTS)
                || matches!(row.name, "del" | "unlink")
                || row.is_program(&args) && row.pipelining_of(&args, true) == Pipelining::Last;
            (self.takes || !may_use_many) && EarlierMoves::of(context, row, &args).is_none()
        };
        batch.is_small()
            && !self.watches
            && context.session.tracked.is_none()
            && !context.node.requests().lie_apart(&self.keys)
            && batch.commands().iter().all(is_settled_there)
    }
}

/// The work that has the primary run the first `count` commands of a batch, and stores the result
/// in the batch. The call is returned too if a later decision may follow it. None if the batch is
/// to run here, command by command, or has its result already.
pub(super) fn ask_primary(
    context: &Context<'_>,
    batch: &ExecBatch,
    count: usize,
    pending: &DecisionPipeline,
) -> Option<(Work, Option<PipelinedCall>)> {
    let watched = batch.watches().fingerprints(context.node)?;
    let mut needs = Needs::of(context, batch.commands().get(..count)?, &watched);
    // A client can cache only what it has read from this node's copy, because only that copy's
    // changes are reported to it.
    let fills_cache = context.session.tracked.is_some() && !needs.writes && !needs.watches;
    if !needs.uses_data || fills_cache {
        return None;
    }
    if let Some((at, name)) = &needs.divided_by {
        let place = match needs.guarded {
            _ if needs.is_whole_only => "in a transaction with lists, sorted sets or scripts",
            0 => return None,
            guarded if guarded <= *at => return ask_primary(context, batch, *at, pending),
            _ => "before the write of a watched key in a transaction",
        };
        let failure = Failure::err(format!("{name} cannot be {place}: send it by itself"));
        *batch.on_primary().lock() = OnPrimary::Ended(Err(failure));
        return None;
    }
    let mut program = TurnProgram::of(context, take(&mut needs.commands), true);
    // `CLIENT TRACKING` or `CLIENT CACHING` may precede a script within the transaction.
    let mut rows = batch
        .commands()
        .iter()
        .filter_map(|command| context.table.row_of(command));
    program.traced.is_tracked |= rows.any(|row| matches!(row.name, "tracking" | "caching"));
    let if_apart = if needs.writes && needs.watches && !needs.is_whole_only {
        run_with_own_watches(context, &mut program, &needs.keys, &watched)
    } else {
        None
    };
    needs
        .keys
        .extend(watched.iter().map(|(key, _)| key.clone()));
    program.watched = watched;
    let call = PipelinedCall::of_transaction(context, &needs.keys, pending);
    let followed = call.filter(|_| needs.may_be_followed(context, batch));
    let ran = program.run(context, take(&mut needs.keys), call.is_some());
    let result = Arc::clone(batch.on_primary());
    let work: Work = Box::pin(async move {
        let ran = match (ran.await, if_apart) {
            (Err(RequestError::Apart), Some(again)) => again.await,
            (ran, _) => ran.map(Some),
        };
        *result.lock() = match ran {
            Ok(Some(TurnAnswer::Replies(replies, traces))) => {
                let results: Vec<_> = replies.into_iter().map(Answer::received).collect();
                OnPrimary::Done(results.into_iter(), traces.into_iter())
            }
            Ok(Some(TurnAnswer::Aborted(reply))) => OnPrimary::Ended(Answer::received(reply)),
            Ok(None) => OnPrimary::Ended(Ok(Value::NULL_ARRAY.into())),
            Err(error) => needs.after(error, count),
        };
        Ok(Value::Null.into())
    });
    Some((work, followed))
}

/// The second attempt for a program whose `keys` have one primary while some watched keys have
/// another; none for other programs. The program does not write those watched keys, so they are
/// compared beforehand, and its primary compares the rest. The answer is none if one of the former
/// has changed.
fn run_with_own_watches(
    context: &Context<'_>,
    program: &mut TurnProgram,
    keys: &[Bytes],
    watched: &[(Bytes, u64)],
) -> Option<impl Future<Output = Result<Option<TurnAnswer>, RequestError>> + use<>> {
    let (keyspace, anchor) = (context.node.requests().keyspace(), keys.first()?);
    let is_own = |key: &Bytes| keyspace.lie_together(anchor, key);
    if !keys.iter().all(is_own) || watched.iter().all(|(key, _)| is_own(key)) {
        return None;
    }
    let (own, others): (Vec<_>, Vec<_>) = watched.iter().cloned().partition(|(key, _)| is_own(key));
    let own_keys = own.iter().map(|(key, _)| key);
    let keys = keys.iter().chain(own_keys).cloned().collect();
    program.watched = own;
    let (node, ran) = (context.node.clone(), program.run(context, keys, false));
    Some(async move {
        if are_unchanged(&node, others).await {
            ran.await.map(Some)
        } else {
            Ok(None)
        }
    })
}
