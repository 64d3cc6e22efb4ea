//! Decisions that one connection has under way together.
//!
//! A command must see the effects of those before it, so it waits for their decisions. But a group
//! keeps the order of a connection's requests, so a command that is only such a request sees the
//! earlier ones there. So a run of decisions of one group travels as a whole, and the first other
//! command waits for all of them. Each row [says](Pipelining) which of its calls are such requests.
//!
//! A plain write would have to wait for the decisions before it, and then take its own round trip. So a
//! short one becomes a decision too, and travels with them.
//!
//! A short call that cannot travel with the pending decisions is [coalesced](super::coalescing) instead. That
//! is so for a read with a short reply, and for every call behind one that may take further steps.
//!
//! `MULTI`, the queued commands and `EXEC` do not wait either. A transaction is one such request if
//! nothing of it is left to this node (`transaction::remote`); otherwise later commands wait for it.
//!
//! Messages keep the order of their commands. Keyspace events are published by this node or by the
//! primary, as a reply arrives or as it is written; so while they are on, only calls of one kind
//! follow each other. None does while `MONITOR` shows what scripts run.

use bytes::Bytes;
use netdb_config::CounterMode;
use netdb_core::placement::PartitionId;
use netdb_node::KeyContents;
use netdb_runtime::KeyAccess;

use super::program::stored_keys;
use crate::pubsub::keyspace_events::Events;
use crate::spec::{
    Args, BULK_ROWS_MIN, Body, CommandFlags, Context, Pipelining, PlainWrite, Spec, size_of_call,
};

/// Most pending decisions whose replies may be long. Their length is not known before they have
/// arrived, and they cannot be asked for again. Decisions with short replies are bounded only by
/// the burst.
const LONG_PENDING_MAX: usize = 32;

/// Fewer decisions are pending if replies like the last ones would exceed this many bytes together:
/// as much as a link carries in a round trip of some milliseconds.
const PENDING_REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Most plain writes in a row that become decisions. The next one waits, so that a pipeline with few
/// decisions leaves most of its writes to the asked node.
const PLAIN_IN_A_ROW_MAX: usize = 16;

/// Most bytes of a plain write that becomes a decision, and of the strings that a coalesced call reads. More
/// bytes take longer than a round trip.
const PLAIN_BYTES_MAX: usize = 16 * 1024;

/// A plain write does not travel with decisions that have more bytes than this, or include a program. Such
/// decisions may make its key too large to be replaced in one step, or may need several steps themselves.
const FOLLOWED_BYTES_MAX: usize = 256 * 1024;

/// Most elements of a key whose deletion is coalesced, or whose new expiry time is a decision. The primary
/// deletes the elements in one step, as it does if the expiry time has passed.
const DELETED_ELEMENTS_MAX: u64 = 8_192;

/// A call that need not wait for earlier decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PipelinedCall {
    name: &'static str,
    is_program: bool,
    pipelining: Pipelining,
    /// The partition whose Raft group decides the call.
    partition: PartitionId,
    /// The size of the arguments; the largest number for a program, which may write anything.
    bytes: usize,
    is_coalesced: bool,
}

impl PipelinedCall {
    /// Describes a call for the pipeline; none if the call must wait for earlier decisions. With `pending`,
    /// the call is to follow these decisions.
    pub(crate) fn of(
        context: &Context<'_>,
        row: &Spec,
        args: &Args,
        is_program: bool,
        pending: Option<&DecisionPipeline>,
    ) -> Option<Self> {
        let mut pipelining = row.pipelining_of(args, is_program);
        let waits = match pipelining {
            Pipelining::Waits | Pipelining::Coalesces | Pipelining::ReadsStrings => true,
            Pipelining::RenewsString => pending.is_some(),
            Pipelining::Plain(PlainWrite::Other) => pending.is_none(),
            Pipelining::Plain(PlainWrite::Push) => {
                pending.is_none() && !context.node.requests().is_sharded()
            }
            _ => false,
        };
        if waits || context.session.is_scripted || context.node.is_in_turn() {
            return None;
        }
        let goes_at_once = if is_program {
            may_send_program(context)
        } else {
            keeps_order(context)
        };
        if !goes_at_once || pipelining == Pipelining::Counter && counts_locally(context) {
            return None;
        }
        let first_key = if is_program {
            let keys = stored_keys(context, row, args);
            if row.has_steps() && context.node.requests().lie_apart(&keys) {
                pipelining = Pipelining::Last;
            }
            keys.into_iter().next()
        } else {
            let at = usize::try_from(row.keys.first).ok()?;
            Some(context.stored_key(args.all().get(at)?.clone()))
        };
        let partition = partition_of(context, first_key.as_ref());
        let is_decided = match (pipelining, first_key) {
            (Pipelining::Plain(write), Some(key)) => {
                is_decision(write, context, args, partition, key, pending)
            }
            _ => true,
        };
        is_decided.then_some(Self {
            name: row.name,
            is_program,
            pipelining,
            partition,
            bytes: if is_program {
                usize::MAX
            } else {
                size_of_call(args)
            },
            is_coalesced: false,
        })
    }

    /// Describes a call that is to be coalesced behind the `pending` decisions; none if it must wait for them.
    fn coalesced(
        context: &Context<'_>,
        row: &Spec,
        args: &Args,
        pending: &DecisionPipeline,
    ) -> Option<Self> {
        if !is_short(args)
            || row.lane.is_some()
            || context.session.tracked.is_some()
            || context.events().are_told()
            || !may_send_program(context)
        {
            return None;
        }
        let (requests, keys) = (context.node.requests(), stored_keys(context, row, args));
        let is_program = row.is_program_in(context, args);
        let contents = |key: &Bytes| context.contents(partition_of(context, Some(key)), key);
        // A turn deletes elements one by one, where a plain write deletes a range.
        let is_small = |key| contents(key).is_some_and(|key| key.elements <= DELETED_ELEMENTS_MAX);
        // The replies of coalesced calls are all in memory before the first is sent.
        let reads_little = || {
            let spend =
                |left: usize, key| left.checked_sub(contents(key)?.value_bytes.unwrap_or(0));
            keys.iter().try_fold(PLAIN_BYTES_MAX, spend).is_some()
        };
        let may_delete = row.is(CommandFlags::WRITE) && matches!(row.group, "generic" | "string");
        let deletes_few = || !may_delete || keys.iter().all(is_small);
        let mut pipelining = row.pipelining_of(args, is_program);
        let is_fit = match pipelining {
            Pipelining::Last | Pipelining::Short => true,
            // A program that has steps and no lane answers with a number, as `LINSERT` does.
            Pipelining::Long => is_program && row.has_steps(),
            Pipelining::Counter => !counts_locally(context),
            Pipelining::Plain(PlainWrite::Comparing) => true,
            Pipelining::Plain(write) => pending.has_room_for(write) && deletes_few(),
            Pipelining::Coalesces => pending.has_room_for(PlainWrite::Other) && deletes_few(),
            Pipelining::ReadsStrings => pending.has_room_for(PlainWrite::Other) && reads_little(),
            Pipelining::RenewsString => reads_little(),
            Pipelining::Waits | Pipelining::Pops => false,
        };
        // The reply to a coalesced write is short, and must not count among the long ones.
        if pipelining == Pipelining::Long {
            pipelining = Pipelining::Short;
        }
        let has_primary = || {
            if is_program {
                !requests.lie_apart(&keys)
            } else {
                requests.can_decide(&keys, context.consistency().write)
            }
        };
        (is_fit && has_primary()).then_some(Self {
            name: row.name,
            is_program,
            pipelining,
            partition: partition_of(context, Some(keys.first()?)),
            bytes: usize::MAX,
            is_coalesced: true,
        })
    }

    /// Whether the call waits for the earlier replies, and then shares a program with its neighbours.
    pub(crate) fn is_coalesced(self) -> bool {
        self.is_coalesced
    }

    /// Whether the call is a decision only because the pipeline has made it one.
    pub(crate) fn is_plain(self) -> bool {
        matches!(self.pipelining, Pipelining::Plain(_))
    }

    /// A transaction with these stored keys; none if it waits for the pending decisions.
    pub(crate) fn of_transaction(
        context: &Context<'_>,
        keys: &[Bytes],
        pending: &DecisionPipeline,
    ) -> Option<Self> {
        let call = Self {
            name: "exec",
            is_program: true,
            pipelining: Pipelining::Long,
            partition: partition_of(context, keys.first()),
            bytes: usize::MAX,
            is_coalesced: false,
        };
        let is_in_order = |last: Self| last.shares_group(context, call);
        (may_send_program(context) && pending.last.is_none_or(is_in_order)).then_some(call)
    }

    fn shares_group(self, context: &Context<'_>, other: Self) -> bool {
        context
            .node
            .requests()
            .keeps_order_between(self.partition, other.partition)
    }
}

/// Whether a plain write of a stored `key` is a decision. `pending` are the decisions that it would follow.
fn is_decision(
    write: PlainWrite,
    context: &Context<'_>,
    args: &Args,
    partition: PartitionId,
    key: Bytes,
    pending: Option<&DecisionPipeline>,
) -> bool {
    let (requests, level) = (context.node.requests(), context.consistency().write);
    if write == PlainWrite::Push && requests.decides_unrepeatable(partition, level) {
        return true;
    }
    let follows = pending.is_some_and(|pending| {
        pending.has_room_for(write) && is_short(args) && pending.bytes <= FOLLOWED_BYTES_MAX
    });
    let is_due = if write == PlainWrite::Expiry {
        let is_due = |key: KeyContents| {
            (follows || key.value_bytes.is_some() && pending.is_none())
                && key.elements <= DELETED_ELEMENTS_MAX
        };
        context.contents(partition, &key).is_some_and(is_due)
    } else {
        follows || write == PlainWrite::Comparing
    };
    is_due && requests.can_decide(&[key], level)
}

/// Whether a call takes less time than a round trip, as far as its arguments tell.
fn is_short(args: &Args) -> bool {
    args.len() < BULK_ROWS_MIN && size_of_call(args) <= PLAIN_BYTES_MAX
}

/// Whether the asked node answers the increments of this client.
fn counts_locally(context: &Context<'_>) -> bool {
    let session = Some(&context.session.causal_session);
    context.node.requests().counter_mode(session) == CounterMode::Local
}

/// Whether a command could take effect before an earlier request of its connection that must come first.
/// Such a command waits for the earlier replies.
pub(crate) fn may_overtake(context: &Context<'_>, command: &[Bytes]) -> bool {
    may_overtake_job_data(context, command) || may_overtake_forwarded(context, command)
}

/// Whether a command may add a job to a list or a stream, while an earlier write to another partition is
/// pending. Other owners have that write, so a worker could get the job and miss its data.
fn may_overtake_job_data(context: &Context<'_>, command: &[Bytes]) -> bool {
    let (session, transaction) = (
        &context.session.causal_session,
        &context.session.transaction,
    );
    if !session.has_pending_outside(None) {
        return false;
    }
    let adds_job = |command: &[Bytes]| {
        let row = context.table.row_of(command);
        row.filter(|row| row.accepts(command.len()))
            .is_some_and(|row| {
                let is_queue =
                    matches!(row.group, "list" | "stream") && row.is(CommandFlags::WRITE);
                let is_apart =
                    |key| session.has_pending_outside(Some(partition_of(context, Some(key))));
                (is_queue || row.group == "scripting")
                    && (stored_keys(context, row, &Args::new(command.to_vec())).iter())
                        .any(is_apart)
            })
    };
    if transaction.is_queueing() {
        context
            .table
            .row_of(command)
            .is_some_and(|row| row.name == "exec")
            && transaction.waiting().iter().any(|queued| adds_job(queued))
    } else {
        adds_job(command)
    }
}

/// Whether a command could take effect before a request that this node has forwarded to an owner.
fn may_overtake_forwarded(context: &Context<'_>, command: &[Bytes]) -> bool {
    let session = &context.session.causal_session;
    let has_write = session.has_forwarded_write();
    let row = (has_write || session.has_pending_read()).then(|| context.table.row_of(command));
    let Some(row) = row.flatten().filter(|row| row.accepts(command.len())) else {
        return false;
    };
    if context.session.transaction.is_queueing() {
        return row.name == "exec";
    }
    if !has_write && row.is(CommandFlags::READONLY) {
        return false;
    }
    let (args, writes) = (Args::new(command.to_vec()), row.is(CommandFlags::WRITE));
    let access = match row.group {
        _ if !writes => KeyAccess::Read,
        // The writes of these types that do not name their elements are decisions.
        "hash" | "set" | "sorted-set" | "geo" | "list" => KeyAccess::Elements(command),
        _ => KeyAccess::Write,
    };
    let is_in_use = |key: &Bytes| session.conflicts_with(key, access);
    writes && !matches!(row.body, Some(Body::InBatch(_)))
        || row.is_program_in(context, &args)
        || has_write && row.pipelining_of(&args, false).waits_for_forwarded()
        || has_write && PipelinedCall::of(context, row, &args, false, None).is_some()
        || stored_keys(context, row, &args).iter().any(is_in_use)
}

/// The partition of a request with this first stored key.
fn partition_of(context: &Context<'_>, key: Option<&Bytes>) -> PartitionId {
    key.map(|key| context.node.requests().keyspace().partition_of(key))
        .unwrap_or_default()
}

fn keeps_order(context: &Context<'_>) -> bool {
    context.node.requests().keeps_order() && !context.shared.watchers.are_there()
}

/// Whether a program may leave before the earlier commands of its connection have their replies.
/// What it publishes must not overtake their messages.
fn may_send_program(context: &Context<'_>) -> bool {
    let session = &*context.session;
    keeps_order(context)
        && session.pending_audience.strong_count() == 0
        && !session.notifier.is_waiting()
}

/// The pending decisions of one connection.
#[derive(Debug, Default)]
pub(crate) struct DecisionPipeline {
    /// The last pending decision, if another may follow it.
    last: Option<PipelinedCall>,
    /// How many of the last pending decisions are writes that would be plain by themselves.
    plain_in_a_row: usize,
    /// The sum of the pending calls' [sizes](PipelinedCall::bytes).
    bytes: usize,
    /// How many pending decisions may have long replies.
    long_count: usize,
    /// The bytes of the longest reply that has arrived since the first pending decision began.
    longest_bytes: usize,
    /// The longest reply of the last pipeline that could have long replies. It limits how many such
    /// calls may be pending.
    expected_bytes: usize,
}

impl DecisionPipeline {
    /// Whether decisions are pending which another may follow.
    pub(crate) fn is_open(&self) -> bool {
        self.last.is_some()
    }

    /// Whether this command may begin now, behind the pending decisions. If so, the caller must run
    /// it, because this changes the pipeline's state.
    pub(crate) fn admit(&mut self, context: &mut Context<'_>, args: &Args) -> bool {
        let row = context.table.find_call(args.all()).map(|(_, row)| row);
        let (Some(last), Some(row)) = (self.last, row.filter(|row| row.accepts(args.len()))) else {
            return false;
        };
        let (session, are_events_told) = (&*context.session, context.events().are_told());
        let is_queued = session.transaction.is_queueing() && !row.is(CommandFlags::AT_ONCE);
        let takes_followers = !last.is_coalesced && !last.pipelining.may_take_steps();
        if is_queued || matches!(row.name, "multi" | "exec") {
            let sends_nothing = is_queued || row.name == "multi";
            return takes_followers
                && !are_events_told
                && (sends_nothing || session.causal_session.last_decision().follow(false));
        }
        // `add` opens the pipeline again when the call has begun.
        self.last = None;
        let shares_group = |call: &PipelinedCall| last.shares_group(context, *call);
        let follows = |call: &PipelinedCall| {
            let is_alike = (call.name, call.is_program) == (last.name, last.is_program);
            let is_repeatable = call.is_program && row.is_repeatable(args);
            shares_group(call)
                && (!are_events_told || is_alike)
                && (context.session.causal_session.last_decision()).follow(is_repeatable)
        };
        // The probe for a new key must see the decisions before it.
        let mut call = (takes_followers && !context.events().has(Events::NEW))
            .then(|| row.is_program_in(context, args))
            .and_then(|is_program| PipelinedCall::of(context, row, args, is_program, Some(self)))
            .filter(follows);
        // Nothing is coalesced behind a transaction: if the primary cannot run a transaction as one, the
        // transaction runs in steps, but only if no later command has begun.
        if call.is_none() && last.name != "exec" {
            call = PipelinedCall::coalesced(context, row, args, self).filter(shares_group);
        }
        context.session.admitted = call;
        call.is_some()
    }

    /// Notes that a call has begun, and that it or an earlier call is pending.
    pub(crate) fn add(&mut self, call: PipelinedCall) {
        let is_plain = matches!(
            call.pipelining,
            Pipelining::Plain(PlainWrite::Push | PlainWrite::Other)
                | Pipelining::Coalesces
                | Pipelining::ReadsStrings
        );
        self.plain_in_a_row = if is_plain { self.plain_in_a_row + 1 } else { 0 };
        self.bytes = self.bytes.saturating_add(call.bytes);
        self.long_count += usize::from(call.pipelining.may_answer_long());
        let fitting = PENDING_REPLY_BYTES_MAX / self.expected_bytes.max(1);
        let has_room = self.long_count < fitting.clamp(1, LONG_PENDING_MAX);
        self.last = has_room.then_some(call);
    }

    /// Whether another write of this kind may become a decision.
    fn has_room_for(&self, write: PlainWrite) -> bool {
        write == PlainWrite::Expiry || self.plain_in_a_row < PLAIN_IN_A_ROW_MAX
    }

    /// A pending reply of so many bytes has arrived.
    pub(crate) fn note_reply(&mut self, bytes: usize) {
        self.longest_bytes = self.longest_bytes.max(bytes);
    }

    /// No reply is pending any more.
    pub(crate) fn settled(&mut self) {
        if self.long_count > 0 {
            self.expected_bytes = self.longest_bytes;
        }
        *self = Self {
            expected_bytes: self.expected_bytes,
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many pops begin together, if each of them gets a reply of so many bytes.
    fn pops(pipeline: &mut DecisionPipeline, bytes: usize) -> usize {
        let pop = PipelinedCall {
            name: "lpop",
            is_program: false,
            pipelining: Pipelining::Long,
            partition: PartitionId(0),
            bytes: 0,
            is_coalesced: false,
        };
        let mut count = 0;
        while count == 0 || pipeline.is_open() {
            pipeline.add(pop);
            count += 1;
        }
        pipeline.note_reply(bytes);
        pipeline.settled();
        count
    }

    #[test]
    fn fewer_decisions_are_pending_after_long_replies() {
        let mut pipeline = DecisionPipeline::default();
        let lengths = [10 << 20, 1 << 20, 100, 100];
        let counts = lengths.map(|bytes| pops(&mut pipeline, bytes));
        assert_eq!(counts, [LONG_PENDING_MAX, 1, 8, LONG_PENDING_MAX]);
    }
}
