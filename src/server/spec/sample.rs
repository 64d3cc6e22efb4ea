//! A small table for the tests of this crate, which has no commands. Its rows cannot run.

use std::sync::LazyLock;

use super::{CommandFlags, CommandTable, Keys, Spec};

const READ: Spec = Spec::NONE.and(CommandFlags::READONLY).keys(Keys::FIRST);
const WRITE: Spec = Spec::NONE.and(CommandFlags::WRITE).keys(Keys::FIRST);
const ADMIN: Spec = Spec::SUBCOMMAND.and(CommandFlags::ADMIN);

const fn row(base: Spec, name: &'static str, arity: i64) -> Spec {
    base.command(name, CommandFlags::empty()).arity(arity)
}

const ROWS: &[Spec] = &[
    row(WRITE, "blpop", -3).keys(Keys::ALL_BUT_LAST),
    row(Spec::NONE, "client", -2).subcommands(&[row(ADMIN, "list", -2)]),
    row(Spec::NONE, "config", -2).subcommands(&[row(ADMIN, "get", -3), row(ADMIN, "set", -4)]),
    row(WRITE, "del", -2).keys(Keys::ALL),
    row(WRITE, "flushall", -1)
        .keys(Keys::NONE)
        .and(CommandFlags::DANGEROUS),
    row(READ, "get", 2),
    row(WRITE, "incr", 2),
    row(READ, "mget", -2).keys(Keys::ALL),
    row(WRITE, "mset", -3).keys(Keys {
        step: 2,
        ..Keys::ALL
    }),
    row(Spec::NONE, "ping", -1),
    row(WRITE, "set", -3),
    row(WRITE, "zunionstore", -4).keys(Keys::FIRST_AND_COUNTED),
];

pub(crate) static TABLE: LazyLock<CommandTable> = LazyLock::new(|| CommandTable::new(&[ROWS]));
