//! The rules. Each takes source files and returns one sentence per violation.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{Tree, mentions};
use super::source::{Source, functions};

/// A room (top-level module): whether it is pure, and which rooms it may use.
pub struct Room {
    name: &'static str,
    pure: bool,
    may_use: &'static [&'static str],
}

const fn pure(name: &'static str, may_use: &'static [&'static str]) -> Room {
    let pure = true;
    Room {
        name,
        pure,
        may_use,
    }
}

const fn edge(name: &'static str, may_use: &'static [&'static str]) -> Room {
    let pure = false;
    Room {
        name,
        pure,
        may_use,
    }
}

/// Every room, lowest first: a room may use only rooms that are listed before it.
///
/// The missing dependencies matter most. Membership does not know the store, the store does not
/// know the network, and the server and the REPL do not know membership.
pub const ROOMS: &[Room] = &[
    pure("machine", &[]),
    pure("transcript", &[]),
    pure("protocol", &[]),
    pure("formats", &[]),
    pure("codec", &[]),
    pure("clock", &["machine"]),
    pure("object", &["clock", "machine"]),
    pure("placement", &["object", "clock", "machine"]),
    pure(
        "store",
        &[
            "placement",
            "object",
            "clock",
            "codec",
            "formats",
            "machine",
        ],
    ),
    // `backup` may not use the codec: a file outlives the messages of a version.
    pure("backup", &["placement", "object", "clock", "formats"]),
    pure("membership", &["placement", "clock", "protocol", "machine"]),
    pure("timekeeping", &["clock", "machine"]),
    pure(
        "replication",
        &[
            "store",
            "placement",
            "object",
            "clock",
            "protocol",
            "machine",
        ],
    ),
    pure(
        "wire",
        &[
            "replication",
            "membership",
            "timekeeping",
            "store",
            "placement",
            "object",
            "clock",
            "codec",
            "protocol",
            "machine",
        ],
    ),
    pure("resp", &[]),
    pure("lua", &["resp"]),
    pure("rdb", &["resp"]),
    pure(
        "node",
        &[
            "wire",
            "replication",
            "membership",
            "backup",
            "store",
            "placement",
            "object",
            "clock",
            "codec",
            "protocol",
            "formats",
            "machine",
        ],
    ),
    edge(
        "config",
        &["replication", "membership", "placement", "clock"],
    ),
    edge("tls", &["config"]),
    edge("client", &["tls", "config", "resp"]),
    edge(
        "runtime",
        &[
            "tls",
            "config",
            "node",
            "wire",
            "replication",
            "membership",
            "timekeeping",
            "store",
            "placement",
            "object",
            "clock",
            "codec",
            "formats",
            "protocol",
            "machine",
        ],
    ),
    edge(
        "server",
        // The server needs `replication` only for the consistency levels of requests.
        &[
            "runtime",
            "tls",
            "config",
            "node",
            "replication",
            "lua",
            "rdb",
            // For `MIGRATE`.
            "client",
            "codec",
            "resp",
            "object",
            "clock",
            "formats",
        ],
    ),
    edge(
        "embed",
        &[
            "server",
            "runtime",
            "config",
            "node",
            "replication",
            "object",
            "clock",
        ],
    ),
    edge("repl", &["client", "config", "resp"]),
    // The page for people shows the same judgement about a node as the prompt.
    edge(
        "http",
        &["repl", "runtime", "tls", "config", "node", "resp", "clock"],
    ),
    edge(
        "cli",
        &[
            "server",
            "http",
            "repl",
            "client",
            "runtime",
            "tls",
            "config",
            "resp",
            "backup",
            "rdb",
            // For the order of databases in a backup.
            "object",
            // For offline work on a data directory.
            "store",
            "placement",
        ],
    ),
    edge("main", &["cli"]),
];

/// Maximum length of a file, in lines without tests.
pub const FILE_LINES_MAX: usize = 400;

/// Maximum length of a function, in lines.
pub const FUNCTION_LINES_MAX: usize = 80;

/// Names that a pure room must not use, and the reason.
const IMPURE: &[(&[&str], &str)] = &[
    (&["tokio"], "only the edge waits"),
    (&["tokio_util"], "only the edge waits"),
    (&["UdpSocket"], "only the edge has sockets"),
    (&["TcpStream"], "only the edge has sockets"),
    (&["TcpListener"], "only the edge has sockets"),
    (&["socket2"], "only the edge has sockets"),
    (&["std", "io"], "a pure room does no I/O"),
    (&["std", "process"], "a pure room does no I/O"),
    (&["std", "env"], "settings are arguments"),
    (&["std", "thread"], "only the edge waits"),
    (
        &["std", "time", "Instant"],
        "time is an argument: use machine::Instant",
    ),
    (&["SystemTime"], "time is an argument: use machine::Now"),
    (&["UNIX_EPOCH"], "time is an argument: use machine::Now"),
    (&["Instant", "now"], "time is an argument"),
    (&["thread", "sleep"], "only the edge waits"),
    (
        &["rand", "rng"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["rand", "random"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["rand", "make_rng"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["thread_rng"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["ThreadRng"],
        "chance is an argument: take a seeded generator",
    ),
    (&["OsRng"], "chance is an argument: take a seeded generator"),
    (
        &["SysRng"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["from_os_rng"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["from_entropy"],
        "chance is an argument: take a seeded generator",
    ),
    (
        &["getrandom"],
        "chance is an argument: take a seeded generator",
    ),
    (&["HashMap"], "its order differs between runs: use BTreeMap"),
    (&["HashSet"], "its order differs between runs: use BTreeSet"),
    (&["RandomState"], "it differs between runs"),
    (
        &["tracing"],
        "a pure room does not log, it returns what happened",
    ),
    (
        &["println"],
        "a pure room does not log, it returns what happened",
    ),
    (
        &["eprintln"],
        "a pure room does not log, it returns what happened",
    ),
    (
        &["dbg"],
        "a pure room does not log, it returns what happened",
    ),
];

/// Disk access. Among the pure rooms, only the durable engine may use it.
const DISK: &[(&[&str], &str)] = &[
    (&["std", "fs"], "only the durable engine touches the disk"),
    (&["File"], "only the durable engine touches the disk"),
    (&["OpenOptions"], "only the durable engine touches the disk"),
    (&["fs4"], "only the durable engine touches the disk"),
    (&["fjall"], "only the durable engine touches the disk"),
];

/// Files of the durable engine that wait for the disk on behalf of the other rooms, or that measure
/// how long reads take.
const WAITING: &[&str] = &[
    "store/engine/fjall/reader.rs",
    "store/engine/fjall/walk.rs",
    "store/engine/fjall/writes/queue.rs",
];

/// Names that these files may use for that.
const WAITS: &[&[&str]] = &[
    &["std", "thread"],
    &["thread", "sleep"],
    &["std", "time", "Instant"],
    &["Instant", "now"],
];

/// Allowed entries beside `src/`, apart from dotfiles and files that git ignores.
pub const TOP_LEVEL: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    "README.md",
    "LICENSE.md",
    "docs",
    "src",
    "examples",
    "scripts",
    "tests",
    "benches",
    "packaging",
];

fn room(name: &str) -> Option<&'static Room> {
    ROOMS.iter().find(|room| room.name == name)
}

/// Dependencies between rooms that `ROOMS` does not allow, and rooms that it does not list.
pub fn arrows(sources: &[Source]) -> Vec<String> {
    let tree = Tree::new(sources);
    let mut wrong = Vec::new();
    for source in sources.iter().filter(|source| source.path != "lib.rs") {
        let Some(here) = room(source.room()) else {
            wrong.push(format!(
                "src/{}: there is no room `{}`; give it a line in tests/architecture/rules.rs",
                source.path,
                source.room()
            ));
            continue;
        };
        for mention in mentions(&source.tokens) {
            let target = tree.resolve(&source.module, &mention.path);
            let Some(name) = target.as_ref().and_then(|module| module.first()) else {
                continue;
            };
            if name != here.name && !here.may_use.contains(&name.as_str()) {
                wrong.push(format!(
                    "src/{}:{}: `{}` must not use `{name}`, only {:?}",
                    source.path, mention.line, here.name, here.may_use
                ));
            }
        }
    }
    wrong
}

/// Dependencies in the table itself that point upwards.
pub fn upward_arrows(rooms: &[Room]) -> Vec<String> {
    let mut below = BTreeSet::new();
    let mut wrong = Vec::new();
    for room in rooms {
        for used in room.may_use {
            if !below.contains(used) {
                wrong.push(format!("`{}` is not below `{}`", used, room.name));
            }
        }
        below.insert(room.name);
    }
    wrong
}

/// Pairs of modules that import each other.
pub fn mutual_imports(sources: &[Source]) -> Vec<String> {
    let tree = Tree::new(sources);
    let mut arrows: BTreeMap<(String, String), usize> = BTreeMap::new();
    for source in sources {
        let from = source.module.join("::");
        for mention in mentions(&source.tokens) {
            let target = tree.resolve(&source.module, &mention.path);
            let to = target.map(|module| module.join("::"));
            if let Some(to) = to.filter(|to| *to != from && !mention.passed_on) {
                arrows.entry((from.clone(), to)).or_insert(mention.line);
            }
        }
    }
    let both_ways = arrows.iter().filter_map(|((from, to), line)| {
        let back = arrows.get(&(to.clone(), from.clone()))?;
        (from < to)
            .then(|| format!("`{from}` (line {line}) and `{to}` (line {back}) import each other"))
    });
    both_ways.collect()
}

/// Uses of I/O, clocks and randomness in pure rooms.
pub fn impurities(sources: &[Source]) -> Vec<String> {
    let tree = Tree::new(sources);
    let mut wrong = Vec::new();
    for source in sources {
        if !room(source.room()).is_some_and(|room| room.pure) {
            continue;
        }
        // Engine errors may contain errors of the system, though only one engine does I/O.
        let io_of_engine: &[&[&str]] = &[&["std", "io"], &["std", "process", "id"]];
        let may_name_io = source.path.starts_with("store/engine/");
        let may_touch_disk = source.path.starts_with("store/engine/fjall");
        for mention in mentions(&source.tokens) {
            let io = may_name_io && io_of_engine.iter().any(|io| names(&mention.path, io));
            let local = tree.resolve(&source.module, &mention.path).is_some();
            let may_wait = WAITING.contains(&source.path.as_str());
            let waits = may_wait && WAITS.iter().any(|it| names(&mention.path, it));
            let hit = IMPURE
                .iter()
                .chain(DISK.iter().filter(|_| !may_touch_disk))
                .find(|(pattern, _)| names(&mention.path, pattern))
                .filter(|_| !io && !local && !waits);
            if let Some((pattern, why)) = hit {
                let what = pattern.join("::");
                wrong.push(format!(
                    "src/{}:{}: {what}: {why}",
                    source.path, mention.line
                ));
            }
        }
    }
    wrong
}

fn names(path: &[String], pattern: &[&str]) -> bool {
    path.windows(pattern.len()).any(|window| window == pattern)
}

/// Calls of `bincode` outside the codec, whose tests fix the bytes of the format.
pub fn stray_codecs(sources: &[Source]) -> Vec<String> {
    let elsewhere = sources.iter().filter(|source| source.path != "codec.rs");
    let stray = elsewhere.flat_map(|source| {
        let here = mentions(&source.tokens).into_iter();
        here.filter(|mention| mention.path.first().is_some_and(|first| first == "bincode"))
            .map(move |mention| {
                format!(
                    "src/{}:{}: only src/codec.rs calls bincode",
                    source.path, mention.line
                )
            })
    });
    stray.collect()
}

/// Files and functions that are too long.
pub fn lengths(sources: &[Source]) -> Vec<String> {
    let mut wrong = Vec::new();
    for source in sources {
        if source.production_lines > FILE_LINES_MAX {
            wrong.push(format!(
                "src/{}: {} lines without tests, at most {FILE_LINES_MAX}",
                source.path, source.production_lines
            ));
        }
        for function in functions(&source.tokens) {
            if function.lines > FUNCTION_LINES_MAX {
                wrong.push(format!(
                    "src/{}:{}: fn {} has {} lines, at most {FUNCTION_LINES_MAX}",
                    source.path, function.line, function.name, function.lines
                ));
            }
        }
    }
    wrong
}

/// Crate roots that do not forbid unsafe code.
pub fn unsafe_roots(sources: &[Source]) -> Vec<String> {
    let roots = sources.iter().filter(|source| source.module.is_empty());
    let lax = roots.filter(|source| {
        let texts: Vec<&str> = source
            .tokens
            .iter()
            .map(|token| token.text.as_str())
            .collect();
        !texts
            .windows(8)
            .any(|window| window.concat() == "#![forbid(unsafe_code)]")
    });
    lax.map(|source| format!("src/{}: #![forbid(unsafe_code)] is missing", source.path))
        .collect()
}

/// Top-level entries that are not allowed.
pub fn stray_entries<'a>(entries: &[&'a str], ignored: &[&str]) -> Vec<&'a str> {
    let known = |entry: &str| {
        entry.starts_with('.') || TOP_LEVEL.contains(&entry) || ignored.contains(&entry)
    };
    entries
        .iter()
        .copied()
        .filter(|entry| !known(entry))
        .collect()
}

/// Every state machine has these two types, with the meaning that `machine` gives them.
const OF_EVERY_MACHINE: [&str; 2] = ["Input", "Output"];

/// A search for the name of a type finds one type.
pub fn ambiguous_types(sources: &[Source]) -> Vec<String> {
    let mut files: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for source in sources {
        for pair in source.tokens.windows(2) {
            // Macros name their types by a variable.
            if pair[1].text != "$" && matches!(pair[0].text.as_str(), "struct" | "enum" | "trait") {
                files.entry(&pair[1].text).or_default().push(&source.path);
            }
        }
    }
    files.retain(|name, files| files.len() > 1 && !OF_EVERY_MACHINE.contains(name));
    let sentence = |(name, files)| format!("`{name}` names a type in each of {files:?}");
    files.into_iter().map(sentence).collect()
}
