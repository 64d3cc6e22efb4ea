//! `INFO`: the text that monitoring tools read.

mod report;
mod sections;
mod statistics;

use crate::resp::Value;
use crate::rows::ANY_TIME;
use netdb_server::failure::Failure;
use netdb_server::monitoring::process;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
pub(crate) use report::REDIS_VERSION;
use report::{InfoSources, Text};

pub(super) const COMMANDS: &[Spec] = &[Spec::NONE
    .command("info", ANY_TIME)
    .args(&[Arg::new("section", "string").optional().multiple()])
    .summary("Returns information and statistics about the server.")
    .run(info)];

/// Who gets a section without asking for it by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SectionScope {
    /// Everyone.
    ByDefault,
    /// `INFO all` and `INFO everything`.
    InAll,
}

type Section = (&'static str, SectionScope, fn(&InfoSources<'_>, &mut Text));

/// In Redis's order.
const SECTIONS: &[Section] = &[
    ("Server", SectionScope::ByDefault, sections::server),
    ("Clients", SectionScope::ByDefault, sections::clients),
    ("Memory", SectionScope::ByDefault, sections::memory),
    (
        "Persistence",
        SectionScope::ByDefault,
        sections::persistence,
    ),
    ("Stats", SectionScope::ByDefault, statistics::stats),
    (
        "Replication",
        SectionScope::ByDefault,
        sections::replication,
    ),
    ("CPU", SectionScope::ByDefault, statistics::cpu),
    // There are none.
    ("Modules", SectionScope::ByDefault, |_, _| {}),
    ("Commandstats", SectionScope::InAll, statistics::commands),
    ("Errorstats", SectionScope::ByDefault, statistics::errors),
    ("Latencystats", SectionScope::InAll, statistics::latencies),
    ("Cluster", SectionScope::ByDefault, sections::cluster),
    ("Keyspace", SectionScope::ByDefault, sections::keyspace),
    ("Netdb", SectionScope::ByDefault, sections::netdb),
];

fn info(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let asks = |word: &str| (1..args.len()).any(|at| args.is(at, word));
    let wants_all = asks("all") || asks("everything");
    let wants_default = args.len() == 1 || asks("default");
    let facts = InfoSources {
        shared: context.shared,
        status: context.node.status(),
        databases: context.node.database_sizes(),
        has_joined: context.node.has_joined(),
        memory: process::memory(),
        now_us: context.node.wall_us(),
    };
    let mut text = Text::default();
    for (name, shown, write) in SECTIONS {
        let is_default = wants_default && *shown == SectionScope::ByDefault;
        if wants_all || is_default || asks(name) {
            text.title(name);
            write(&facts, &mut text);
        }
    }
    let text = text.0.into();
    let format = *b"txt";
    Ok(Value::Verbatim { format, text }.into())
}
