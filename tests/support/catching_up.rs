//! Reads of several keys through a node that is catching up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use netdb_resp::Value;

use super::Node;

/// Peers close their links to a node that is silent for so long, so the node wakes without any.
const PAUSE_MIN: Duration = Duration::from_millis(2_400);

/// Several clients make it likely that a read begins before the links are back.
const READERS: usize = 8;

/// Pauses the node `late` while `writer` makes `MSET`s. Returns the replies of `late` to `MGET` that are
/// errors or show a part of an `MSET`, without repeated values.
pub fn torn_reads_after_a_pause(
    writer: &Node,
    late: &Node,
    prefix: &str,
    key_count: usize,
) -> Vec<Result<Value, String>> {
    let keys = Vec::from_iter((0..key_count).map(|at| format!("{prefix}{at}")));
    let mget = Vec::from_iter(["MGET"].into_iter().chain(keys.iter().map(String::as_str)));
    let is_over = AtomicBool::new(false);
    let mut connection = writer.connect();
    let write = || {
        for round in (0..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
            let value = format!("{round}");
            let pairs = keys.iter().flat_map(|key| [key.as_str(), &value]);
            let mset = Vec::from_iter(["MSET"].into_iter().chain(pairs));
            connection.call(&mset).expect("a reply");
        }
    };
    thread::scope(|scope| {
        scope.spawn(write);
        let readers = [(); READERS].map(|()| late.connect());
        let if_torn = |reply| match reply {
            Ok(Value::Array(mut values)) => {
                values.dedup();
                (values.len() != 1).then_some(Ok(Value::Array(values)))
            }
            other => Some(other),
        };
        late.signal("STOP");
        let paused = Instant::now();
        // Writes go on without the node only when its lease has ended.
        let ballast = "x".repeat(100_000);
        let stored = (0..100).map(|at| writer.try_call(&["SET", &format!("{at}"), &ballast]));
        let refused = stored.filter(|reply| *reply != Ok(Value::ok())).count();
        thread::sleep(PAUSE_MIN.saturating_sub(paused.elapsed()));
        let mget = &mget;
        let readers =
            readers.map(|mut reader| scope.spawn(move || [(); 8].map(|()| reader.call(mget))));
        late.signal("CONT");
        let replies = readers
            .into_iter()
            .flat_map(|reader| reader.join().expect("no panic"));
        let torn = Vec::from_iter(replies.filter_map(if_torn));
        is_over.store(true, Ordering::SeqCst);
        assert_eq!(refused, 0);
        torn
    })
}
