//! A set used as a job queue: each job is done once, whichever worker takes it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use netdb_resp::Value;

use crate::support::LATER;
use crate::support::reshard::settled_cluster;

/// Jobs that a client puts into the queue at once.
const BATCH: usize = 100;

fn through_a_set(jobs: usize) {
    let mut cluster = settled_cluster(3, 3);
    let left = AtomicUsize::new(jobs);
    let taken: Vec<Vec<u8>> = thread::scope(|scope| {
        let mut producer = cluster.nodes[0].connect();
        scope.spawn(move || {
            for from in (0..jobs).step_by(BATCH) {
                let batch: Vec<String> = (from..from + BATCH).map(|job| job.to_string()).collect();
                let names = batch.iter().map(String::as_str);
                let command: Vec<&str> = ["SADD", "queue"].into_iter().chain(names).collect();
                assert_eq!(producer.call(&command), Ok(Value::Integer(BATCH as i64)));
            }
        });
        let workers: Vec<_> = (0..6)
            .map(|worker| {
                let mut client = cluster.nodes[worker % 3].connect();
                let left = &left;
                scope.spawn(move || {
                    let (mut taken, mut since) = (Vec::new(), Instant::now());
                    // The producer may be slower than the workers, but not for ever.
                    while left.load(Ordering::Relaxed) > 0 && since.elapsed() < LATER {
                        match client.call(&["SPOP", "queue"]) {
                            Ok(Value::Bulk(job)) => {
                                taken.push(job.to_vec());
                                left.fetch_sub(1, Ordering::Relaxed);
                                since = Instant::now();
                            }
                            Ok(Value::Null) => {}
                            other => panic!("{other:?}"),
                        }
                    }
                    taken
                })
            })
            .collect();
        let taken = workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap());
        taken.collect()
    });
    assert_eq!(taken.len(), jobs, "each is done once");
    assert_eq!(taken.into_iter().collect::<BTreeSet<_>>().len(), jobs);
    let node = &mut cluster.nodes[1];
    assert!(node.stop().success());
    node.start();
    assert_eq!(node.call(&["SCARD", "queue"]), Value::Integer(0));
    assert_eq!(node.call(&["DBSIZE"]), Value::Integer(0));
}

#[test]
fn jobs_go_through_a_set_once() {
    through_a_set(1_000);
}

#[test]
#[ignore = "takes some minutes"]
fn a_million_jobs_go_through_a_set_once() {
    through_a_set(1_000_000);
}
