//! `INFO`: the text that monitoring tools read.

mod lines;
mod persistence;
mod sections;
mod statistics;

use netdb_resp::Value;
use netdb_runtime::Report;
use netdb_server::spec::{Arg, Args, Context, Spec};

use crate::options::has_word;
use crate::rows::{ANY_TIME, CommandResult, flags};
pub(crate) use lines::percent;

pub(super) const COMMANDS: &[Spec] = &[Spec::NONE
    .command("info", ANY_TIME)
    .and(flags!(DANGEROUS))
    .args(&[Arg::new("section", "string").optional().multiple()])
    .summary("Returns information and statistics about the server.")
    .run(info)];

/// The sections that come only by their name, or with `INFO all` and `INFO everything`.
const NOT_BY_DEFAULT: [&str; 2] = ["Commandstats", "Latencystats"];

type Section = (&'static str, fn(&Context<'_>, &Report) -> String);

/// All sections, in Redis's order.
const SECTIONS: &[Section] = &[
    ("Server", sections::server),
    ("Clients", sections::clients),
    ("Memory", sections::memory),
    ("Persistence", persistence::persistence),
    ("Stats", statistics::stats),
    ("Replication", sections::replication),
    ("CPU", statistics::cpu),
    // netdb has no modules.
    ("Modules", |_, _| String::new()),
    ("Commandstats", statistics::commands),
    ("Errorstats", statistics::errors),
    ("Latencystats", statistics::latencies),
    ("Cluster", sections::cluster),
    ("Keyspace", sections::keyspace),
    ("Netdb", sections::netdb),
];

fn info(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let asks = |word: &str| has_word(args, 1, word);
    let wants_all = asks("all") || asks("everything");
    let wants_default = args.len() == 1 || asks("default");
    let report = Report::of(context.node);
    let mut sections = Vec::new();
    for (name, write) in SECTIONS {
        let is_default = wants_default && !NOT_BY_DEFAULT.contains(name);
        if wants_all || is_default || asks(name) {
            sections.push(format!("# {name}\r\n{}", write(context, &report)));
        }
    }
    Ok(Value::verbatim(sections.join("\r\n")).into())
}
