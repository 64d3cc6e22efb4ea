//! Executes a command: finds its row, checks its arity, and runs it or queues it in a transaction.

use bytes::Bytes;
use netdb_node::request::RequestError;
use netdb_resp::{Excess, Protocol, Value};
use netdb_runtime::{Submitted, is_system_key};

use super::access::permit;
use super::access::rights::CommandCall;
use super::answer::Answer;
use super::connection::replies::Replies;
use super::driver::Driver;
use super::failure::Failure;
use super::monitoring::Called;
use super::outcome::Wait;
use super::primary::blocking::may_block;
use super::primary::dispatch::{attempt, wait_to_pop};
use super::primary::moves::EarlierMoves;
use super::pubsub::tracked::Tracked;
use super::pubsub::watchers::described;
use super::spec::{
    Args, Body, CommandFlags, CommandTable, Context, Keys, Outcome, ReplyMode, Session, Spec,
};
use crate::monitoring::HotKeys;

/// Executes one command of a connection and adds its reply to `replies`.
pub fn execute(context: &mut Context<'_>, mut args: Args, replies: &mut Replies) {
    replies.meter().begin(args.all());
    if HotKeys::is_due()
        && context.session.identity.is_some()
        && let Some(row) = context.table.row_of(args.all())
        && row.keys != Keys::NONE
        && row.accepts(args.len())
        && let Ok(keys) = row.keys.among(args.all())
    {
        context
            .shared
            .monitor
            .hot_keys()
            .note(context.session.database, &keys);
    }
    let before = begin(context.session);
    let result = run(context, &mut args);
    finish(context, before, result, replies);
}

impl Driver {
    /// Executes a command with all the checks that a client's command gets.
    pub(crate) async fn call(&mut self, command: Vec<Bytes>) -> Result<Answer, Failure> {
        let reads = self.tracked_reads(&command).unwrap_or_default();
        let result = self
            .run(|context| run(context, &mut Args::new(command)))
            .await;
        if let Some(tracer) = &self.session().tracer
            && self.session().called.is_some_and(|called| called.has_run)
        {
            for key in reads {
                tracer.add_read(self.node(), key);
            }
        }
        result
    }

    /// Runs a command once, on this node or on the primary. Nothing is checked, because the command stands for
    /// a client's command that has passed all checks.
    pub async fn attempt(
        &mut self,
        row: &'static Spec,
        command: Vec<Bytes>,
    ) -> Result<Answer, Failure> {
        self.run(|context| attempt(context, row, &mut Args::new(command)))
            .await
    }

    /// The stored keys that a command of a script reads, if the client of the script tracks keys.
    fn tracked_reads(&mut self, command: &[Bytes]) -> Option<Vec<Bytes>> {
        let session = self.session();
        (session.tracer.as_ref()?.options().is_tracked && session.is_scripted).then_some(())?;
        let context = self.context();
        let row = context.table.row_of(command)?;
        let keys = row
            .is(CommandFlags::READONLY)
            .then(|| row.keys.among(command))?
            .ok()?;
        Some(
            keys.into_iter()
                .map(|key| context.stored_key(key))
                .collect(),
        )
    }

    /// Executes a command like `call`, and returns its answer as a value in the protocol of the
    /// session.
    pub async fn value(&mut self, command: Vec<Bytes>) -> Result<Value, Failure> {
        self.call(command)
            .await?
            .into_value(self.session().protocol)
    }
}

/// The error of a command that was not read into memory.
pub(super) fn too_large(context: &Context<'_>, excess: Excess) -> Failure {
    match excess {
        Excess::Memory => context.shared.client_memory.full(),
        Excess::Argument { length, limit } => Failure::err(format!(
            "argument of {length} bytes is too long: at most {limit} (--argument-max)"
        )),
        Excess::Command(limit) => {
            Failure::err(format!("a command has at most {limit} bytes: divide it"))
        }
    }
}

/// Answers a command with `failure`, without looking it up in the table.
pub(super) fn refuse(
    context: &mut Context<'_>,
    args: &Args,
    failure: Failure,
    replies: &mut Replies,
) {
    replies.meter().begin(args.all());
    let before = begin(context.session);
    let failure = refused(context, args, failure);
    finish(context, before, Err(failure), replies);
}

/// Prepares the session for the next command, and returns the protocol before that command.
fn begin(session: &mut Session) -> Protocol {
    if session.replies == ReplyMode::SkipNext {
        session.replies = ReplyMode::SkipThis;
    }
    session.protocol
}

fn finish(
    context: &mut Context<'_>,
    before: Protocol,
    result: Result<Outcome, Failure>,
    replies: &mut Replies,
) {
    let called = context.session.called.take();
    replies.ran(called.filter(|_| !context.session.is_repeated));
    let is_answered = match context.session.replies {
        ReplyMode::Off => false,
        ReplyMode::SkipThis => {
            context.session.replies = ReplyMode::On;
            false
        }
        ReplyMode::On | ReplyMode::SkipNext => true,
    };
    if let Some(batch) = context.session.transaction.batch() {
        batch.set_answered(is_answered);
        replies.begin_exec(batch.commands());
    } else if !matches!(
        result,
        Ok(Outcome::Pushed {
            subscribes: true,
            ..
        })
    ) && context.session.tracked.is_none()
    {
        // Messages that the client published itself come before the reply. No message of a channel
        // may follow the reply to `UNSUBSCRIBE`, nor precede the one to `SUBSCRIBE`. With tracking
        // on, an invalidation must follow the reply that has the value.
        push_messages(context.session, before, replies);
    }
    let after = context.session.protocol;
    answer(result, before, after, is_answered, replies);
    context.session.admitted = None;
    if let Some(call) = context.session.pipelined.take()
        && replies.is_blocked()
    {
        replies.pipeline().add(call);
    }
}

/// Adds the outcome of a command to `replies`, given the protocols before and after the command.
/// Work and decisions are awaited even if the client wants no reply.
pub(super) fn answer(
    result: Result<Outcome, Failure>,
    before: Protocol,
    after: Protocol,
    is_answered: bool,
    replies: &mut Replies,
) {
    match result {
        Ok(Outcome::Later(work, Wait::Writes | Wait::Steps | Wait::Long)) if !is_answered => {
            replies.push_unanswered(work);
        }
        Ok(outcome @ Outcome::Node(Submitted::Deferred(_))) if !is_answered => {
            replies.push_unanswered(Box::pin(outcome.settled()));
        }
        Ok(outcome @ Outcome::Pushed { .. }) => replies.push(outcome, before),
        _ if !is_answered => {}
        // `HELLO` replies in the protocol that it has just chosen.
        Ok(outcome @ Outcome::Known(_)) => replies.push(outcome, after),
        Ok(outcome) => replies.push(outcome, before),
        Err(failure) => replies.push_failure(&failure),
    }
    replies.answered();
}

/// Adds all messages that wait for the client; a mailbox is bounded. Messages that arrive meanwhile
/// are sent after a later burst.
fn push_messages(session: &Session, protocol: Protocol, replies: &mut Replies) {
    let Some(mailbox) = session.subscriptions.mailbox() else {
        return;
    };
    for message in mailbox.take_all() {
        if let Some(frame) = message.into_frame(protocol, session.subscriptions.count() > 0) {
            replies.push_frame(&frame, protocol);
        }
    }
}

/// Executes one command, or queues it.
pub(super) fn run(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let last = &mut context.session.last_found;
    let command = context.table.find_from(last, args.bytes(0));
    if let Some(command) = command
        && !context.session.transaction.is_running()
    {
        context.session.last_command = command.name;
        context.session.last_subcommand = command.subcommand(args.bytes(1)).map(|row| row.name);
    }
    let found = context.session.last_found;
    let called = |row: &Spec, has_run| Called {
        row: context.table.row_number(found, row),
        has_run,
    };
    context.session.called = command.map(|command| called(command, false));
    let row = row(command, args).map_err(|failure| refused(context, args, failure))?;
    if !context.burst.is_empty() && !row.is(CommandFlags::TO_CHANNEL) {
        // Publishing takes shard locks.
        context.release();
        context.burst.send();
    }
    let call = CommandCall {
        row,
        command: found,
        args: args.all(),
    };
    permit(context, call).map_err(|failure| refused(context, args, failure))?;
    if row.keys != Keys::NONE && args.all().iter().any(|arg| is_system_key(arg)) {
        let failure = Failure::new("ERR keys with this prefix are reserved for the cluster itself");
        return Err(refused(context, args, failure));
    }
    if context.session.only_listens() && !row.is(CommandFlags::WHILE_LISTENING) {
        return Err(Failure::while_listening(&call.full_name(context.table)));
    }
    if let Err(failure) = context.shared.client_memory.check()
        && row.takes_memory()
        && !context.session.transaction.is_running()
    {
        let failure = failure.undoing(context.node.is_in_turn());
        return Err(refused(context, args, failure));
    }
    if context.session.is_loading
        && let Some(failure) = while_loading(context, row)
    {
        return Err(refused(context, args, failure));
    }
    if context.session.transaction.is_queueing() && !row.is(CommandFlags::AT_ONCE) {
        return queue(context, row, args);
    }
    context.session.called = Some(called(row, true));
    perform(context, row, args)
}

/// Runs a command that has passed all checks.
fn perform(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    let is_watched =
        context.shared.watchers.are_there() || context.session.monitoring_tracer().is_some();
    let is_exec = is_watched && row.name == "exec";
    if is_watched && !is_exec && !context.session.is_repeated {
        show(context, row, args);
    }
    if !matches!(row.body, Some(Body::InBatch(_))) {
        context.release();
    }
    if let Some(turn) = context.node.turn()
        && !context.session.is_scripted
    {
        // As in Redis, a full node refuses commands by their flag, not by the writes that they are
        // made of. A script decides about its own commands.
        turn.with_draft(|draft| draft.allow_overfill(!row.is(CommandFlags::DENYOOM)));
    }
    let from_primary = context
        .session
        .transaction
        .batch()
        .and_then(|batch| batch.take_reply());
    Tracked::run(context, row, args, from_primary.is_some());
    if from_primary.is_none() {
        note_uses(context, row, args);
    }
    let moves = EarlierMoves::of(context, row, args);
    let outcome = match (from_primary, row.blocks) {
        (Some(reply), _) => Ok(Outcome::Known(reply)),
        (None, Some(blocks)) if may_block(context) => {
            blocks(args).and_then(|blocking| wait_to_pop(context, row, args, blocking))
        }
        (None, _) => attempt(context, row, args),
    };
    if is_exec && !context.session.transaction.is_running() {
        show_exec(context);
    }
    match moves {
        Some(moves) => Ok(moves.precede(context, outcome?)),
        None => outcome,
    }
}

/// Notes that a command uses its keys. A script uses only the keys of the commands that it calls.
fn note_uses(context: &Context<'_>, row: &Spec, args: &Args) {
    if row.keys == Keys::NONE
        || row.is(CommandFlags::NO_TOUCH)
        || row.group == "scripting"
        || context.session.is_untouching && row.name != "touch"
    {
        return;
    }
    let (uses, namespace) = (context.shared.monitor.key_uses(), context.namespace());
    if row.keys == Keys::FIRST {
        return uses.note(namespace, args.bytes(1));
    }
    for key in row.keys.among(args.all()).unwrap_or_default() {
        uses.note(namespace, &key);
    }
}

/// Shows a command to clients that have sent `MONITOR`. Like Redis, it leaves out administration and
/// passwords.
fn show(context: &Context<'_>, row: &Spec, args: &Args) {
    let is_hidden = row.is(CommandFlags::ADMIN | CommandFlags::NO_AUTH | CommandFlags::UNSHOWN);
    let (shared, session) = (context.shared, &context.session);
    let is_in_turn = context.node.is_in_turn();
    // A command that the primary runs is shown by the node of its client, not here.
    if is_hidden || is_in_turn && !session.is_scripted {
        return;
    }
    let line = if is_in_turn {
        described(session.database, "lua", args.all())
    } else {
        described(session.database, session.record.addr(), args.all())
    };
    match session.monitoring_tracer() {
        Some(tracer) => tracer.add_line(line),
        None => shared.watchers.show(&line, &shared.client_memory),
    }
}

/// Shows `EXEC`, which comes after the commands of its transaction.
pub(super) fn show_exec(context: &Context<'_>) {
    let (shared, session) = (context.shared, &context.session);
    if shared.watchers.are_there() {
        let line = described(session.database, session.record.addr(), &["EXEC".into()]);
        shared.watchers.show(&line, &shared.client_memory);
    }
}

/// The row for these arguments, if their number is right.
fn row(command: Option<&'static Spec>, args: &Args) -> Result<&'static Spec, Failure> {
    let command = command.ok_or_else(|| Failure::unknown_command(args.all()))?;
    if !command.accepts(args.len()) {
        return Err(Failure::arity(command.name));
    }
    if command.subcommands.is_empty() || args.len() == 1 {
        let runs = command.can_run().then_some(command);
        return runs.ok_or_else(|| Failure::arity(command.name));
    }
    let name = args.bytes(1);
    let row = command
        .subcommand(name)
        .ok_or_else(|| Failure::unknown_subcommand(command.name, name))?;
    if row.can_run() && row.accepts(args.len()) {
        Ok(row)
    } else {
        Err(Failure::arity(&format!("{}|{}", command.name, row.name)))
    }
}

/// The error of a command that needs the node's data, while that is not there.
fn while_loading(context: &Context<'_>, row: &Spec) -> Option<Failure> {
    if !context.node.settings().is_importing() {
        return (row.keys != Keys::NONE).then(|| RequestError::NotJoined.into());
    }
    let may_run = row.is(CommandFlags::LOADING) || context.session.is_prompt();
    (!may_run).then(|| Failure::new("LOADING Redis is loading the dataset in memory"))
}

/// Aborts the open transaction after a refused command, so that `EXEC` executes none of its
/// commands. A refused `EXEC` ends the transaction. Returns the error for the client.
fn refused(context: &mut Context<'_>, args: &Args, failure: Failure) -> Failure {
    if !args.is(0, "exec") {
        context.session.transaction.abort();
        return failure;
    }
    context.session.transaction.forget();
    context.session.show_transaction();
    failure.of_exec()
}

fn queue(context: &mut Context<'_>, row: &Spec, args: &mut Args) -> Result<Outcome, Failure> {
    let transaction = &mut context.session.transaction;
    if row.is(CommandFlags::NO_MULTI) {
        transaction.abort();
        return Err(Failure::new("ERR Command not allowed inside a transaction"));
    }
    let queued = transaction.queue(&context.shared.client_memory, args.take_from(0));
    context.session.show_transaction();
    queued.map(|()| Outcome::Status("QUEUED"))
}

/// Whether the command of that name writes.
pub(super) fn writes(table: &CommandTable, name: &str) -> bool {
    let command = table.find(name.as_bytes());
    command.is_some_and(|command| command.is(CommandFlags::WRITE) || command.name == "exec")
}
