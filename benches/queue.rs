//! The cost of a job in a set used as a queue, at first and after many jobs. Run by
//! `scripts/measure.sh queue`.

#[path = "../tests/support/mod.rs"]
mod support;

use std::time::{Duration, Instant};

use netdb_resp::Value;
use support::{Node, number_from_env, unique_cluster_name};
use tempfile::TempDir;

/// Number of lines in the table.
const PARTS: u32 = 10;

fn main() {
    let jobs = number_from_env("NETDB_JOBS", 1_000_000).max(PARTS);
    let directory = TempDir::new().expect("directory");
    let mut node = Node::new("n1", &unique_cluster_name(), directory.path());
    node.start();
    println!("| jobs done before | per job |\n|--:|--:|");
    let part = jobs / PARTS;
    for done in (0..PARTS).map(|n| n * part) {
        println!(
            "| {done} | {:.0} µs |",
            work(&node, part).as_secs_f64() * 1e6
        );
    }
    assert!(node.stop().success());
    node.start();
    let after = work(&node, part).as_secs_f64() * 1e6;
    println!("| {} and a restart | {after:.0} µs |", PARTS * part);
}

/// Adds and takes `jobs` jobs, one after the other; returns the mean time of one.
fn work(node: &Node, jobs: u32) -> Duration {
    let mut client = node.connect();
    let begun = Instant::now();
    for job in 0..jobs {
        let job = job.to_string();
        assert_eq!(client.call(&["SADD", "queue", &job]), Ok(Value::Integer(1)));
        let taken = client.call(&["SPOP", "queue"]);
        assert_eq!(
            taken.as_ref().ok().and_then(Value::as_bytes),
            Some(job.as_bytes())
        );
    }
    begun.elapsed() / jobs
}
