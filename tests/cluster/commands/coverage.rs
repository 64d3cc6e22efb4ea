//! The page with every command of Redis 7.2 agrees with the command table.

use super::transcripts::RawClient;
use crate::support::Cluster;

const PAGE: &str = include_str!("../../../docs/reference/coverage.md");

/// The reply of Redis 7.2.11 to `COMMAND LIST`, sorted, without containers and their `HELP`.
const REDIS: &str = include_str!("redis-7.2/command-list.txt");

/// The names in a cell. Subcommands follow their container in brackets.
fn names(cell: &str) -> Vec<String> {
    let mut names = Vec::new();
    for group in cell.to_lowercase().replace(['`', ')'], "").split(',') {
        let (container, words) = match group.split_once('(') {
            Some((container, words)) => (format!("{}|", container.trim()), words),
            None => (String::new(), group),
        };
        names.extend(
            words
                .split_whitespace()
                .map(|word| format!("{container}{word}")),
        );
    }
    names
}

#[test]
fn the_page_has_every_command_of_redis_once_and_says_which_are_missing() {
    let cluster = Cluster::start(1);
    let known = RawClient::open(cluster.nodes[0].ports.client).call("COMMAND LIST");
    let mut listed = Vec::new();
    for row in PAGE.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        for name in names(cells[1]) {
            let is_known = known.split(' ').any(|word| word == name);
            assert_eq!(
                is_known,
                cells[2] != "no",
                "mend the row of {name} in docs/reference/coverage.md"
            );
            listed.push(name);
        }
    }
    listed.sort();
    assert_eq!(listed, REDIS.split_whitespace().collect::<Vec<_>>());
}
