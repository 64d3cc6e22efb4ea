//! The builder for rows of the table: a family of commands has a base row, and each command adds to
//! it.

use super::{
    Access, Arg, Args, Blocks, Body, CommandFlags, Keys, LaneBy, Pipelining, Run, RunInBatch, Spec,
};

impl Spec {
    /// The defaults of subcommands: the name of their container precedes theirs.
    pub const SUBCOMMAND: Self = Self {
        arity: 2,
        ..Self::NONE
    };

    /// The base of a family of commands in one of Redis's groups.
    pub const fn family(group: &'static str) -> Self {
        Self {
            group,
            ..Self::NONE
        }
    }

    /// The base of a family of subcommands in one of Redis's groups.
    pub const fn subfamily(group: &'static str) -> Self {
        Self {
            group,
            ..Self::SUBCOMMAND
        }
    }

    /// Names the row, and adds its flags to those of its family.
    pub const fn command(mut self, name: &'static str, flags: CommandFlags) -> Self {
        self.name = name;
        self.and(flags)
    }

    /// Adds flags.
    pub const fn and(mut self, flags: CommandFlags) -> Self {
        self.flags = self.flags.union(flags);
        self
    }

    /// Adds the arguments, from which the arity follows.
    pub const fn args(mut self, args: &'static [Arg]) -> Self {
        let (least, varies) = words(args);
        self.arity += least;
        if varies {
            self.arity = -self.arity;
        }
        self.args = args;
        self
    }

    /// A command that needs a subcommand.
    pub const fn subcommands(mut self, subcommands: &'static [Spec]) -> Self {
        self.arity = -2;
        self.subcommands = subcommands;
        self
    }

    /// What the command does, in one sentence.
    pub const fn summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    /// The version whose behaviour is followed.
    pub const fn since(mut self, since: &'static str) -> Self {
        self.since = since;
        self
    }

    /// For commands that check the number of some arguments themselves.
    pub const fn arity(mut self, arity: i64) -> Self {
        self.arity = arity;
        self
    }

    /// Where the keys are among the arguments.
    pub const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// How the keys are accessed: all alike, or the first and the others.
    pub const fn access(mut self, access: &'static [Access]) -> Self {
        self.access = access;
        self
    }

    /// The commands of Redis whose work this one does.
    pub const fn like(mut self, like: &'static [&'static str]) -> Self {
        self.like = like;
        self
    }

    /// For commands that need no data, or reach it in an async function.
    pub const fn run(mut self, run: Run) -> Self {
        self.body = Some(Body::Unlocked(run));
        self
    }

    /// For commands that submit their request under the shard lock.
    pub const fn run_in_batch(mut self, run: RunInBatch) -> Self {
        self.body = Some(Body::InBatch(run));
        self
    }

    /// For commands that write and take several requests.
    pub const fn atomic(self) -> Self {
        self.atomic_if(|_| true)
    }

    /// For commands that are [atomic](Self::atomic) only with some arguments. When `is_atomic` is
    /// called, only the number of arguments has been checked.
    pub const fn atomic_if(mut self, is_atomic: fn(&Args) -> bool) -> Self {
        self.atomic = Some(is_atomic);
        self
    }

    /// For commands with calls that make [several reads](Self::several_reads).
    pub const fn several_reads_if(mut self, has_several: fn(&Args) -> bool) -> Self {
        self.several_reads = Some(has_several);
        self
    }

    /// For commands with calls that the primary decides.
    pub const fn pipelined(mut self, pipelining: fn(&Args) -> Pipelining) -> Self {
        self.pipelining = Some(pipelining);
        self
    }

    /// For decisions whose reply may be long.
    pub const fn lane(mut self, lane: LaneBy) -> Self {
        self.lane = Some(lane);
        self
    }

    /// For commands that wait until a key has an element.
    pub const fn blocks(mut self, blocks: Blocks) -> Self {
        self.blocks = Some(blocks);
        self
    }
}

/// The fewest words that these arguments take, and whether they may take more.
const fn words(mut args: &[Arg]) -> (i64, bool) {
    let (mut least, mut varies) = (0, false);
    while let [arg, rest @ ..] = args {
        let (count, may_be_more) = words_of(arg);
        if !arg.optional {
            least += count;
        }
        varies |= may_be_more || arg.optional;
        args = rest;
    }
    (least, varies)
}

/// The fewest words that one argument takes if it is given, and whether it may take more.
const fn words_of(arg: &Arg) -> (i64, bool) {
    let (mut least, mut varies) = match arg.kind.as_bytes() {
        b"pure-token" => (0, false),
        b"block" => words(arg.parts),
        b"oneof" if arg.words.is_empty() => shortest(arg.parts),
        _ => (1, false),
    };
    if arg.token.is_some() {
        least += 1;
    }
    varies |= arg.multiple;
    (least, varies)
}

/// The fewest words that a choice among these arguments takes, and whether it may take more.
const fn shortest(mut choices: &[Arg]) -> (i64, bool) {
    let (mut least, mut varies) = (i64::MAX, false);
    while let [arg, rest @ ..] = choices {
        let (count, may_be_more) = words_of(arg);
        varies |= may_be_more || (least != i64::MAX && least != count);
        if count < least {
            least = count;
        }
        choices = rest;
    }
    (least, varies)
}
