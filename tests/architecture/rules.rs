//! The rules. Each takes source files and returns one sentence per violation.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{Tree, mentions};
use super::source::{Source, functions};

/// The crates that use no sockets, no clock and no random source. Only `disk` uses a disk.
const PURE: &[&str] = &[
    "core",
    "resp",
    "lua",
    "store",
    "disk",
    "gossip",
    "raft",
    "replication",
    "decisions",
    "node",
];

/// The other folders of `src/`: the edge.
const EDGE: &[&str] = &[
    "config", "client", "repl", "runtime", "server", "commands", "embed", "http", "cli",
];

/// Rooms that share a crate, and what else of that crate each may use. Between crates, Cargo keeps
/// the arrows.
pub const ROOMS: &[(&str, &[&str])] = &[
    ("core::machine", &[]),
    ("core::protocol", &[]),
    ("core::formats", &[]),
    ("core::codec", &[]),
    ("core::consistency", &[]),
    ("core::invariant", &[]),
    (
        "core::clock",
        &["core::invariant", "core::machine", "core::protocol"],
    ),
    (
        "core::object",
        &["core::clock", "core::machine", "core::protocol"],
    ),
    ("core::eviction", &["core::consistency", "core::object"]),
    (
        "core::placement",
        &[
            "core::object",
            "core::clock",
            "core::invariant",
            "core::machine",
        ],
    ),
    ("gossip::counters", &[]),
    ("gossip::membership", &["gossip::counters"]),
    ("gossip::timekeeping", &[]),
    (
        "gossip::wire",
        &[
            "gossip::counters",
            "gossip::membership",
            "gossip::timekeeping",
        ],
    ),
    ("node::backup", &[]),
];

/// The crates whose folders form circles today. An entry without a circle fails the test.
pub const TANGLED: &[&str] = &["commands", "server", "store"];

/// Maximum length of a file, in lines without tests.
pub const FILE_LINES_MAX: usize = 1000;

/// Maximum length of a function, in lines.
pub const FUNCTION_LINES_MAX: usize = 80;

/// The one function that may be longer, and its file: a flat `match` with one call for each message
/// of a peer. Cut in pieces, it would be harder to read.
const LONG_FUNCTION: (&str, &str) = ("node/node.rs", "receive_one");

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
    (&["lsm_tree"], "only the durable engine touches the disk"),
];

/// Files of the durable engine that wait for the disk on behalf of the other rooms, or that measure
/// how long reads and fsyncs take.
const WAITING: &[&str] = &[
    "disk/opening.rs",
    "disk/reader.rs",
    "disk/walk.rs",
    "disk/writes/queue/mod.rs",
    "disk/writes/queue/checkpoint.rs",
    "disk/writes/queue/load.rs",
    "disk/writes/queue/merging.rs",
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

/// Dependencies within a crate that `ROOMS` does not allow, and folders that no list has.
pub fn arrows(sources: &[Source]) -> Vec<String> {
    let tree = Tree::new(sources);
    let room_of = |module: &[String]| module[..module.len().min(2)].join("::");
    let mut wrong = Vec::new();
    for source in sources {
        let folder = source.folder();
        if !folder.is_empty() && !PURE.contains(&folder) && !EDGE.contains(&folder) {
            wrong.push(format!(
                "src/{}: is `{folder}` pure? Say so in tests/architecture/rules.rs",
                source.path
            ));
        }
        let here = room_of(&source.module);
        let room = ROOMS.iter().find(|(name, _)| *name == here);
        for mention in mentions(&source.tokens) {
            let Some(target) = tree.resolve(&source.module, &mention.path) else {
                continue;
            };
            let there = room_of(&target);

            if let Some((_, may_use)) = room
                && there != here
                && !may_use.contains(&there.as_str())
            {
                wrong.push(format!(
                    "src/{}:{}: `{here}` must not use `{there}`, only {may_use:?}",
                    source.path, mention.line
                ));
            }
        }
    }
    wrong
}

/// Dependencies in the table itself that point upwards.
pub fn upward_arrows(rooms: &[(&str, &[&str])]) -> Vec<String> {
    let mut below = BTreeSet::new();
    let mut wrong = Vec::new();
    for (room, may_use) in rooms {
        for used in may_use.iter().filter(|used| !below.contains(used)) {
            wrong.push(format!("`{used}` is not below `{room}`"));
        }
        below.insert(room);
    }
    wrong
}

/// Each file with a file of another folder that it uses, and the line of the first use.
fn imports_across_folders(sources: &[Source]) -> BTreeMap<(&str, &str), usize> {
    let tree = Tree::new(sources);
    let files: BTreeMap<&[String], &Source> = sources
        .iter()
        .map(|it| (it.module.as_slice(), it))
        .collect();
    let mut imports = BTreeMap::new();
    for source in sources {
        for mention in mentions(&source.tokens) {
            if let Some(module) = tree.resolve(&source.module, &mention.path)
                && let Some(target) = files.get(module.as_slice())
                && target.directory() != source.directory()
                && !mention.passed_on
            {
                let pair = (source.path.as_str(), target.path.as_str());
                imports.entry(pair).or_insert(mention.line);
            }
        }
    }
    imports
}

/// Pairs of files in different folders that import each other.
pub fn mutual_imports(sources: &[Source]) -> Vec<String> {
    let imports = imports_across_folders(sources);
    let both_ways = imports.iter().filter_map(|(&(from, to), line)| {
        let back = imports.get(&(to, from))?;
        (from < to).then(|| format!("src/{from}:{line} and src/{to}:{back} import each other"))
    });
    both_ways.collect()
}

/// Imports by which folders that lie side by side form a circle. A folder includes its subfolders.
pub fn circles(sources: &[Source], tangled: &[&str]) -> Vec<String> {
    let mut arrows: BTreeMap<(String, String), String> = BTreeMap::new();
    for ((from, to), line) in imports_across_folders(sources) {
        let [here, there] = [from, to].map(|path| path.split('/').collect::<Vec<_>>());
        let shared = here.iter().zip(&there).take_while(|(a, b)| a == b).count();
        if shared + 1 < here.len().min(there.len()) {
            let folders = (here[..=shared].join("/"), there[..=shared].join("/"));
            let import = format!("src/{from}:{line} uses src/{to}");
            arrows.entry(folders).or_insert(import);
        }
    }
    let leads_to = |start: &String, goal: &String| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![start]);
        while let Some(folder) = open.pop() {
            let next = arrows.keys().filter(|(from, _)| from == folder);
            open.extend(next.map(|(_, to)| to).filter(|to| seen.insert(*to)));
        }
        seen.contains(goal)
    };
    let circular = arrows.iter().filter(|((from, to), _)| leads_to(to, from));
    let mut wrong: Vec<String> = circular
        .map(|((from, to), import)| format!("{import}, and `{to}` leads back to `{from}`"))
        .collect();
    for folder in tangled {
        let before = wrong.len();
        wrong.retain(|line| !line.starts_with(&format!("src/{folder}/")));
        if wrong.len() == before {
            wrong.push(format!("`{folder}` has no circle: remove it from TANGLED"));
        }
    }
    wrong
}

/// Uses of I/O, clocks and randomness in pure rooms.
pub fn impurities(sources: &[Source]) -> Vec<String> {
    let tree = Tree::new(sources);
    let mut wrong = Vec::new();
    for source in sources {
        if !PURE.contains(&source.folder()) {
            continue;
        }
        // Engine errors may contain errors of the system, though only one engine does I/O.
        let io_of_engine: &[&[&str]] = &[&["std", "io"], &["std", "process", "id"]];
        let may_touch_disk = source.folder() == "disk";
        let may_name_io = may_touch_disk || source.path.starts_with("store/engine/");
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
    let elsewhere = sources
        .iter()
        .filter(|source| source.path != "core/codec.rs");
    let stray = elsewhere.flat_map(|source| {
        let here = mentions(&source.tokens).into_iter();
        here.filter(|mention| mention.path.first().is_some_and(|first| first == "bincode"))
            .map(move |mention| {
                format!(
                    "src/{}:{}: only src/core/codec.rs calls bincode",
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
            let is_excused = source.path == LONG_FUNCTION.0 && function.name == LONG_FUNCTION.1;
            if function.lines > FUNCTION_LINES_MAX && !is_excused {
                wrong.push(format!(
                    "src/{}:{}: fn {} has {} lines, at most {FUNCTION_LINES_MAX}",
                    source.path, function.line, function.name, function.lines
                ));
            }
        }
    }
    wrong
}

/// What is wrong with the manifest of the crate in `src/{folder}`, given that of the `workspace`.
pub fn lax_manifest(folder: &str, manifest: &str, workspace: &str) -> Vec<String> {
    let section = |text: &str, start: &str, end: &str| {
        let after = text.split_once(start).map_or("", |(_, after)| after);
        after.split(end).next().unwrap_or_default().to_owned()
    };
    let tested = section(workspace, "default-members = [", "]");
    let released = section(manifest, "\n[dependencies]", "\n[");
    let rules = [
        (
            manifest.contains("[lints]\nworkspace = true")
                && workspace.contains("unsafe_code = \"forbid\""),
            "it lacks the lints of the workspace, which forbid unsafe code",
        ),
        (
            tested.contains(&format!("\"src/{folder}\"")),
            "it is not in default-members, so `cargo test` leaves it out",
        ),
        (
            !released.contains("\"testing\""),
            "only a dev-dependency may turn on `testing`",
        ),
        (
            folder != "gossip" || !released.contains("netdb-store"),
            "membership does not know that there is storage",
        ),
    ];
    let broken = rules.into_iter().filter(|(holds, _)| !holds);
    broken
        .map(|(_, why)| format!("src/{folder}/Cargo.toml: {why}"))
        .collect()
}

/// Uses of `tracing` in the crates at the edge: the targets would not be those that users filter by.
pub fn stray_logs(sources: &[Source]) -> Vec<String> {
    let crates = sources.iter().filter(|source| source.is_root());
    let crates: Vec<&str> = crates.map(Source::folder).collect();
    let inner = |source: &&Source| !source.folder().is_empty() && crates.contains(&source.folder());
    let others = sources
        .iter()
        .filter(|source| source.path != "config/log.rs");
    let logs = |source: &&Source| source.tokens.iter().any(|token| token.text == "tracing");
    let sentence = |source: &Source| format!("src/{}: log with netdb_config::log", source.path);
    others.filter(inner).filter(logs).map(sentence).collect()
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

/// Within one folder of `src/`, a search for the name of a type finds one type.
pub fn ambiguous_types(sources: &[Source]) -> Vec<String> {
    let mut files: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for source in sources {
        for pair in source.tokens.windows(2) {
            // Macros name their types by a variable.
            if pair[1].text != "$" && matches!(pair[0].text.as_str(), "struct" | "enum" | "trait") {
                let name = (source.folder(), pair[1].text.as_str());
                files.entry(name).or_default().push(&source.path);
            }
        }
    }
    files.retain(|(_, name), files| files.len() > 1 && !OF_EVERY_MACHINE.contains(name));
    let sentence = |((_, name), files)| format!("`{name}` names a type in each of {files:?}");
    files.into_iter().map(sentence).collect()
}
