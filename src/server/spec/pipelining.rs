//! What a row says about a call in a pipeline of decisions.

use bytes::Bytes;

use super::{Args, CommandFlags, Context, Spec};
use crate::primary::program::stored_keys;

/// Whether a call may begin while earlier decisions of its connection are pending, and whether the
/// next call may begin while it is. Either is possible only while the node [keeps their
/// order](netdb_runtime::Requests::keeps_order_between).
///
/// A call that does not wait must submit a request for the primary before its body returns, and no
/// other request. Work that has not ended then goes on when the earlier replies are there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pipelining {
    /// The call waits, because it may use this node's copy, which must have the effects of earlier
    /// decisions.
    Waits,
    /// As [`Waits`](Self::Waits), for a call whose reply is about as long as a number. Behind pending
    /// decisions a short call is coalesced with its neighbours.
    Coalesces,
    /// As [`Coalesces`](Self::Coalesces) if the strings of the call's keys are short in this node's copy.
    /// They may grow before the call runs, so its reply counts as [`Long`](Self::Long).
    ReadsStrings,
    /// As [`ReadsStrings`](Self::ReadsStrings), for a call that then changes its string by a decision. So it
    /// also waits for forwarded writes, and later calls are coalesced behind it.
    RenewsString,
    /// The call does not wait, but more requests may follow its first one, so later calls wait for
    /// it. The reply is about as long as a number.
    Last,
    /// As [`Last`](Self::Last), for a pop of several elements, whose reply may be of any length.
    Pops,
    /// The call is one request for the primary, whose reply is about as long as a number.
    Short,
    /// `Short` if the primary answers the increments of this client, otherwise `Waits`.
    Counter,
    /// The call is one plain write, whose reply is about as long as a number. Behind pending decisions it
    /// is `Short`, unless it is long.
    Plain(PlainWrite),
    /// The call is one request for the primary, whose reply may be of any length.
    ///
    /// An atomic call is such a request, but runs in steps if the primary finds it too large. So an
    /// atomic call is [`Last`](Self::Last), unless it writes only a few elements and its row says
    /// `Long`. Such a call fails instead of taking steps if a later call has begun. If its keys
    /// have different primaries, it is always `Last`.
    Long,
}

impl Pipelining {
    /// A plain write that is a decision only behind other decisions.
    pub const PLAIN: Self = Self::Plain(PlainWrite::Other);

    /// Whether the call may make more requests after its first one.
    pub(crate) fn may_take_steps(self) -> bool {
        matches!(self, Self::Last | Self::Pops | Self::RenewsString)
    }

    /// Whether the reply may be of any length, in a call that others may follow.
    pub(crate) fn may_answer_long(self) -> bool {
        matches!(self, Self::Long | Self::ReadsStrings | Self::RenewsString)
    }

    /// Whether the call may become a decision after it has begun.
    pub(crate) fn waits_for_forwarded(self) -> bool {
        matches!(
            self,
            Self::RenewsString | Self::Plain(PlainWrite::Expiry | PlainWrite::Comparing)
        )
    }
}

/// The kinds of plain writes. None is a decision unless a majority can be reached nearby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainWrite {
    /// A push to a list. On a node without a copy of the list it is always a decision.
    Push,
    /// A change of the expiry. For a key with a value it is always a decision.
    Expiry,
    /// A write whose reply compares the old values with the new ones. It is always a decision.
    Comparing,
    /// Any other write.
    Other,
}

impl Spec {
    /// Whether the primary runs a call as a program.
    pub(crate) fn is_program(&self, args: &Args) -> bool {
        self.atomic.is_some_and(|is_atomic| is_atomic(args))
    }

    /// Whether a call runs as a program on this node, with its keys and at its level.
    pub(crate) fn is_program_in(&self, context: &Context<'_>, args: &Args) -> bool {
        let can_be_one = || {
            let keys = stored_keys(context, self, args);
            // An `MSET` of one key is a single write, and so is atomic without the primary.
            (keys.len() > 1 || !self.is(CommandFlags::WRITES_ARGUMENTS))
                && (context.node.requests()).can_decide(&keys, context.consistency().write)
        };
        self.is_program(args)
            || self.is(CommandFlags::RATHER_AS_ONE) && !context.node.is_in_turn() && can_be_one()
    }

    /// Whether a node that becomes isolated replaces the program of this call by plain writes.
    pub(crate) fn is_repeatable(&self, args: &Args) -> bool {
        self.is(CommandFlags::REPEATABLE) && !self.is_program(args)
    }

    /// Whether a program that the primary cannot run as one runs in steps.
    pub(crate) fn has_steps(&self) -> bool {
        self.group != "scripting" && !self.is(CommandFlags::NEVER_IN_STEPS)
    }

    /// How a call takes part in a pipeline, given whether it [is a program](Self::is_program).
    pub(crate) fn pipelining_of(&self, args: &Args, is_program: bool) -> Pipelining {
        let said = self.pipelining.map_or(Pipelining::Waits, |of| of(args));
        if self.blocks.is_some() {
            Pipelining::Waits
        } else if !is_program {
            said
        } else if said == Pipelining::Long
            || !self.has_steps()
            || self.is(CommandFlags::WRITES_ARGUMENTS) && is_short(args)
        {
            Pipelining::Long
        } else {
            Pipelining::Last
        }
    }
}

/// Whether a call that writes only its arguments is so short that no primary refuses it as too
/// large.
fn is_short(args: &Args) -> bool {
    const BYTES_MAX: usize = 64 * 1024;
    size_of_call(args) <= BYTES_MAX
}

/// The bytes of a call in memory, in which each argument also counts with a fixed size.
pub(crate) fn size_of_call(args: &Args) -> usize {
    let size = |arg: &Bytes| arg.len() + size_of_val(arg);
    args.all().iter().map(size).sum()
}
