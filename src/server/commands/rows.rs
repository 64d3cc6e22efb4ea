//! How the files of commands write their rows of the table.
//!
//! A family has a `BASE` with what its commands have in common; a command adds what is its own.

use bytes::Bytes;

use crate::server::spec::args::sort_values;
use crate::server::spec::{Access, Arg, Args, Blocks, CommandFlags, Keys, Run, RunInBatch, Spec};

/// Flags by their names, as a constant: `flags!(WRITE | FAST)`.
macro_rules! flags {
    ($($name:ident)|*) => {
        crate::server::spec::CommandFlags::empty()
            $(.union(crate::server::spec::CommandFlags::$name))*
    };
}
pub(super) use flags;

/// Flags of commands on data.
pub(super) const READ: CommandFlags = flags!(READONLY);
pub(super) const READ_FAST: CommandFlags = flags!(READONLY | FAST);
pub(super) const WRITE: CommandFlags = flags!(WRITE);
pub(super) const WRITE_FAST: CommandFlags = flags!(WRITE | FAST);
pub(super) const ADD: CommandFlags = flags!(WRITE | DENYOOM);
pub(super) const ADD_FAST: CommandFlags = flags!(WRITE | DENYOOM | FAST);
pub(super) const WRITE_BLOCKING: CommandFlags = flags!(WRITE | BLOCKING);
pub(super) const WRITE_BLOCKING_FAST: CommandFlags = flags!(WRITE | BLOCKING | FAST);
pub(super) const ADD_BLOCKING: CommandFlags = flags!(WRITE | DENYOOM | BLOCKING);

/// The first argument of most commands.
pub(super) const KEY: Arg = Arg::new("key", "key");

/// How commands access their keys, in the terms of Redis's key specifications. `RO`, `RW`, `OW`,
/// `RM`: read, read and written, overwritten, removed. The second word is about the value: `access`
/// if the client learns it, `insert`, `update`, `delete`.
pub(super) const INSPECT: Access = &["RO"];
pub(super) const READ_VALUE: Access = &["RO", "access"];
pub(super) const OVERWRITE: Access = &["OW", "update"];
pub(super) const CREATE: Access = &["OW", "insert"];
pub(super) const READ_AND_WRITE: Access = &["RW", "access", "update"];
pub(super) const UPDATE: Access = &["RW", "update"];
pub(super) const INSERT: Access = &["RW", "insert"];
pub(super) const REMOVE: Access = &["RW", "delete"];
pub(super) const TAKE: Access = &["RW", "access", "delete"];
pub(super) const DELETE: Access = &["RM", "delete"];

/// Flags of other commands.
pub(super) const ANY_TIME: CommandFlags = flags!(LOADING | STALE);
pub(super) const ANY_TIME_FAST: CommandFlags = flags!(LOADING | STALE | FAST);
pub(super) const CONNECTION: CommandFlags = flags!(NOSCRIPT | LOADING | STALE);
pub(super) const ADMIN: CommandFlags = flags!(ADMIN | NOSCRIPT | LOADING | STALE);

impl Spec {
    /// The defaults of subcommands: the name of their container precedes theirs.
    pub(super) const SUBCOMMAND: Self = Self {
        arity: 2,
        ..Self::NONE
    };

    /// Names the row, and adds its flags to those of its family.
    pub(super) const fn command(mut self, name: &'static str, flags: CommandFlags) -> Self {
        self.name = name;
        self.and(flags)
    }

    /// Adds flags.
    pub(super) const fn and(mut self, flags: CommandFlags) -> Self {
        self.flags = self.flags.union(flags);
        self
    }

    /// Adds the arguments, from which the arity follows.
    pub(super) const fn args(mut self, args: &'static [Arg]) -> Self {
        let (least, varies) = words(args);
        self.arity += least;
        if varies {
            self.arity = -self.arity;
        }
        self.args = args;
        self
    }

    /// A command that needs a subcommand.
    pub(super) const fn subcommands(mut self, subcommands: &'static [Spec]) -> Self {
        self.arity = -2;
        self.subcommands = subcommands;
        self
    }

    pub(super) const fn summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    pub(super) const fn since(mut self, since: &'static str) -> Self {
        self.since = since;
        self
    }

    /// For commands that check the number of some arguments themselves.
    pub(super) const fn arity(mut self, arity: i64) -> Self {
        self.arity = arity;
        self
    }

    pub(super) const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    pub(super) const fn access(mut self, access: &'static [Access]) -> Self {
        self.access = access;
        self
    }

    pub(super) const fn run(mut self, run: Run) -> Self {
        self.run = Some(run);
        self
    }

    /// For commands that call the node only through their request batch.
    pub(super) const fn run_in_batch(mut self, run: RunInBatch) -> Self {
        self.run_in_batch = Some(run);
        self
    }

    /// For commands that write and take several requests.
    pub(super) const fn atomic(self) -> Self {
        self.atomic_if(|_| true)
    }

    /// The same if it depends on the arguments, of which only the number has been checked.
    pub(super) const fn atomic_if(mut self, is_atomic: fn(&Args) -> bool) -> Self {
        self.atomic = Some(is_atomic);
        self
    }

    /// For commands that wait until a key has an element.
    pub(super) const fn blocks(mut self, blocks: Blocks) -> Self {
        self.blocks = Some(blocks);
        self
    }

    /// The ranges of the command's keys, and what it does to each.
    pub(crate) fn accesses(&self) -> Vec<(Keys, Access)> {
        match self.access {
            _ if self.keys == Keys::NONE => Vec::new(),
            [first, others] => vec![
                (self.keys.only_first(), *first),
                (self.keys.after_first(), *others),
            ],
            [all, ..] => vec![(self.keys, *all)],
            [] if self.is(CommandFlags::WRITE) => vec![(self.keys, OVERWRITE)],
            [] => vec![(self.keys, READ_VALUE)],
        }
    }

    /// A pattern by which the command reads keys that are not among its arguments, if it has one.
    pub(crate) fn key_pattern<'a>(&self, command: &'a [Bytes]) -> Option<&'a Bytes> {
        if !self.is(CommandFlags::SORTS) {
            return None;
        }
        let mut patterns = sort_values(command, "by").chain(sort_values(command, "get"));
        patterns.find(|pattern| pattern.contains(&b'*'))
    }

    /// What the command does to its keys, if that depends on its other arguments.
    pub(crate) fn access_of_call(&self, command: &[Bytes]) -> Option<Access> {
        let has = |first, option: &[u8]| {
            let mut options = command.iter().skip(first);
            options.any(|word| word.eq_ignore_ascii_case(option))
        };
        match self.name {
            "set" if has(3, b"get") => Some(READ_AND_WRITE),
            "set" => Some(OVERWRITE),
            "bitfield" if !has(2, b"set") && !has(2, b"incrby") => Some(READ_VALUE),
            _ => None,
        }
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

/// The same for one argument that is there.
const fn words_of(arg: &Arg) -> (i64, bool) {
    let (mut least, mut varies) = match arg.kind.as_bytes() {
        b"pure-token" => (0, false),
        b"block" => words(arg.parts),
        b"oneof" => shortest(arg.parts),
        _ => (1, false),
    };
    if arg.token.is_some() {
        least += 1;
    }
    varies |= arg.multiple;
    (least, varies)
}

/// The same for a choice of one of several arguments.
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
