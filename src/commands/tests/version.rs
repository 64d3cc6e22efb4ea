//! The version that `INFO` and `HELLO` name is the highest whose commands are all there.

use std::collections::BTreeSet;

use netdb_resp::{REDIS_VERSION, REDIS_VERSION_NUMBER};
use netdb_server::spec::Arg;

use crate::TABLE;

/// From `COMMAND DOCS` of Redis 8.8.0, without the groups `cluster` and `server` and without
/// internal commands. A line has a command, its first version, and the words of its options, each
/// with its own first version if that is later. That reply gives no version for the options of
/// `BITOP`, `HSCAN`, `XADD`, `XREADGROUP` and `XTRIM` that came after 7.0: here they have one.
const COMMANDS: &str = include_str!("redis-8.8-since.txt");

/// The first two numbers of a version.
type Release = (u32, u32);

fn release(version: &str) -> Release {
    let mut numbers = version.split('.').map(|number| number.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

fn has_option(args: &[Arg], word: &str) -> bool {
    args.iter().any(|arg| {
        let is_it = |token: &str| token.eq_ignore_ascii_case(word);
        arg.token.is_some_and(is_it) || has_option(&arg.inner(), word)
    })
}

#[test]
fn the_version_is_the_highest_of_which_nothing_is_missing() {
    let rows: Vec<_> = TABLE.rows().collect();
    let (mut releases, mut missing) = (BTreeSet::new(), BTreeSet::new());
    // The debugger of scripts is a tool for people, which no program chooses by the version.
    for line in COMMANDS
        .lines()
        .filter(|line| !line.starts_with("script|debug "))
    {
        let mut words = line.split(' ');
        let (name, since) = (words.next().unwrap(), words.next().unwrap());
        releases.insert(release(since));
        let Some((row, _)) = rows.iter().find(|(_, its)| its == name) else {
            missing.insert((release(since), name, ""));
            continue;
        };
        for word in words {
            let (option, since) = word.split_once('@').unwrap_or((word, since));
            releases.insert(release(since));
            if !has_option(row.args, option) {
                missing.insert((release(since), name, option));
            }
        }
    }
    let (first_lacking, ..) = missing.first().expect("something of Redis 8.8 is missing");
    let highest = releases.range(..*first_lacking).next_back().copied();
    assert_eq!(highest, Some(release(REDIS_VERSION)), "{missing:?}");
    let [_, major, minor, patch] = REDIS_VERSION_NUMBER.to_be_bytes();
    assert_eq!(format!("{major}.{minor}.{patch}"), REDIS_VERSION);
}
