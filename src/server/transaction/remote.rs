//! The part of a transaction that the primary runs: its commands on data.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::DATABASES;
use netdb_node::request::RequestError;
use netdb_resp::{Value, parse_i64};

use super::queue::{ExecBatch, OnPrimary};
use super::watches::are_unchanged;
use crate::answer::Answer;
use crate::outcome::Work;
use crate::primary::pipeline::may_send_program;
use crate::primary::program::{TurnAnswer, TurnProgram, may_work_in_steps};
use crate::spec::{CommandFlags, CommandTable, Context, Keys, Spec};

/// Where a queued command runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RunsOn {
    Primary,
    /// On the client's node, after the primary's part.
    Here,
    /// `SELECT`.
    Both,
    /// On the client's node, and so do all others.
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
    /// Those for the primary, and their stored keys.
    commands: Vec<Vec<Bytes>>,
    keys: Vec<Bytes>,
    uses_data: bool,
    writes: bool,
    is_whole_only: bool,
    /// One of the commands that make it so does more than add elements.
    takes: bool,
    divided_by: Option<Bytes>,
}

fn needs(context: &Context<'_>, batch: &ExecBatch) -> Needs {
    let (mut needs, order) = (Needs::default(), context.database_order());
    let mut database = context.session.database;
    for command in batch.commands() {
        let Some((row, runs_on)) = where_it_runs(context.table, command) else {
            continue;
        };
        match runs_on {
            RunsOn::Here => continue,
            RunsOn::AllHere => needs.divided_by = command.first().cloned(),
            RunsOn::Both => {
                let number = command
                    .get(1)
                    .and_then(|text| u8::try_from(parse_i64(text)?).ok());
                database = number
                    .filter(|number| *number < DATABASES)
                    .unwrap_or(database);
            }
            RunsOn::Primary => {
                needs.uses_data = true;
                needs.writes |= !row.is(CommandFlags::READONLY);
                let is_whole_only = row.is(CommandFlags::WHOLE_ONLY);
                let adds = row.is(CommandFlags::DENYOOM) && row.is(CommandFlags::FAST);
                needs.is_whole_only |= is_whole_only;
                needs.takes |= is_whole_only && !adds;
            }
        }
        if row.keys != Keys::NONE {
            let keys = row.keys.among(command).unwrap_or_default().into_iter();
            needs
                .keys
                .extend(keys.map(|key| order.namespace(database).stored_key(key)));
        }
        needs.commands.push(command.clone());
    }
    needs
}

/// The work that has the primary run a batch, and leaves the result in it; none if the batch is to
/// run here, command by command.
pub(super) fn ask_primary(context: &Context<'_>, batch: &ExecBatch) -> Option<Work> {
    let mut needs = needs(context, batch);
    let watched = batch.watches.fingerprints(context.node)?;
    // A client can cache only what it has read from the copy whose changes it is told.
    let fills_cache = context.session.tracked.is_some() && !needs.writes && watched.is_empty();
    let is_whole_only = needs.is_whole_only;
    if !needs.uses_data || fills_cache || !is_whole_only && needs.divided_by.is_some() {
        return None;
    }
    // Libraries add any number of jobs in one transaction. No job is lost if only a part is done.
    let is_bulk = !needs.takes && watched.is_empty();
    // In steps, another client could write between the comparison and the writes, and lose that.
    let is_guarded = needs.writes && !watched.is_empty();
    let may_be_divided = move |error: &RequestError| match is_whole_only {
        true => is_bulk && *error == RequestError::TurnTooLarge,
        false => may_work_in_steps(error) && !(is_guarded && *error == RequestError::Apart),
    };
    let mut program = TurnProgram::of(context, needs.commands, true);
    let if_apart = match is_guarded && !is_whole_only {
        true => run_with_own_watches(context, &mut program, &needs.keys, &watched),
        false => None,
    };
    needs
        .keys
        .extend(watched.iter().map(|(key, _)| key.clone()));
    program.watched = watched;
    let at_once = needs.divided_by.is_none() && may_send_program(context);
    let (ran, result) = (
        program.run(context, needs.keys, at_once),
        Arc::clone(&batch.on_primary),
    );
    let divided_by = needs.divided_by;
    let shared = Arc::clone(context.shared);
    Some(Box::pin(async move {
        let ran = match divided_by {
            None => ran.await,
            Some(name) => Err(RequestError::Refused(format!(
                "{} cannot be in a transaction with lists, sorted sets or scripts: send it by itself",
                String::from_utf8_lossy(&name).to_uppercase()
            ))),
        };
        let ran = match (ran, if_apart) {
            (Err(RequestError::Apart), Some(again)) => again.await,
            (ran, _) => ran.map(Some),
        };
        let done = |replies: Vec<Bytes>, lines: Vec<Vec<String>>| {
            let results: Vec<_> = replies.into_iter().map(Answer::received).collect();
            OnPrimary::Done(results.into_iter(), lines.into_iter())
        };
        *result.lock() = match ran {
            Ok(Some(TurnAnswer::Replies(replies))) => done(replies, Vec::new()),
            Ok(Some(TurnAnswer::Monitored(replies, lines))) => done(replies, lines),
            Ok(Some(TurnAnswer::Aborted(reply))) => OnPrimary::Ended(Answer::received(reply)),
            Ok(None) => OnPrimary::Ended(Ok(Value::NULL_ARRAY.into())),
            Err(error) if may_be_divided(&error) => {
                shared.warn_of_steps(&error);
                OnPrimary::Nothing
            }
            Err(error) => OnPrimary::Ended(Err(error.into())),
        };
        Ok(Value::Null.into())
    }))
}

/// The second try for a program whose `keys` lie together, while some watched keys lie elsewhere;
/// none for other programs. It does not write those, so they are compared beforehand, and its
/// primary compares the rest. There is no answer if one of those has changed.
fn run_with_own_watches(
    context: &Context<'_>,
    program: &mut TurnProgram,
    keys: &[Bytes],
    watched: &[(Bytes, u64)],
) -> Option<impl Future<Output = Result<Option<TurnAnswer>, RequestError>> + use<>> {
    let (keyspace, anchor) = (context.node.keyspace(), keys.first()?);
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
        match are_unchanged(&node, others).await {
            true => ran.await.map(Some),
            false => Ok(None),
        }
    })
}
