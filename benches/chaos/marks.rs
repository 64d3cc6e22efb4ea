//! A client on each node sets bits, adds places and gives fields an expiry, at a strict quorum. In
//! the end every node must show what was acknowledged.
//!
//! A bitmap is written as a whole, so a write with an unknown result may win over later ones. Only
//! bitmaps without such a write must have all their bits.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use netdb_resp::Value;
use tokio::task::JoinSet;

use crate::caller::{Called, Caller, status_of};
use crate::checker::Status;
use crate::load::Stage;
use crate::support::client::text;

const THINK: Duration = Duration::from_millis(100);

/// All clients write the same bitmap for so long: briefly, so that many see no fault.
const BITMAP_MS: u128 = 500;

/// A connection that writes only at a strict quorum.
struct StrictCaller {
    caller: Caller,
    is_strict: bool,
}

impl StrictCaller {
    fn to(addr: SocketAddr) -> Self {
        Self {
            caller: Caller::new(addr),
            is_strict: false,
        }
    }

    /// The words of the reply, if the command has succeeded.
    async fn call(&mut self, line: &str) -> Option<Vec<String>> {
        if !self.is_strict {
            self.caller.connect().await;
            self.send("NETDB CONSISTENCY write=strict-quorum").await?;
            self.is_strict = true;
        }
        Some(match self.send(line).await? {
            Value::Array(items) => items.iter().map(text).collect(),
            other => vec![text(&other)],
        })
    }

    async fn says(&mut self, line: &str, reply: &str) -> bool {
        self.call(line).await.is_some_and(|words| words == [reply])
    }

    async fn send(&mut self, line: &str) -> Option<Value> {
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let Called::Answered(reply) = self.caller.call(&words).await else {
            self.is_strict = false;
            return None;
        };
        (status_of(&reply) == Status::Ok).then_some(reply)
    }
}

/// What the clients were told.
#[derive(Default)]
pub struct Marks {
    /// Reads with the replies that they must get in the end.
    expected: Vec<(String, String)>,
    /// Bitmaps that had a write without an acknowledgement.
    in_doubt: BTreeSet<String>,
}

impl Marks {
    pub async fn run(stage: Arc<Stage>) -> Self {
        let clients = (0..stage.nodes.len()).map(|node| Self::of_node(stage.clone(), node));
        let mut all = Self::default();
        for one in JoinSet::from_iter(clients).join_all().await {
            all.expected.extend(one.expected);
            all.in_doubt.extend(one.in_doubt);
        }
        all.expected
            .retain(|(read, _)| !read.split(' ').any(|key| all.in_doubt.contains(key)));
        all
    }

    async fn of_node(stage: Arc<Stage>, node: usize) -> Self {
        let (mut marks, mut caller) = (Self::default(), StrictCaller::to(stage.nodes[node].1));
        let ids = (node..).step_by(stage.nodes.len()).enumerate();
        for (round, id) in ids.take_while(|_| !stage.stop.load(Ordering::Relaxed)) {
            // A node that is down must not put the bitmaps of the others in doubt.
            if caller.says("PING", "PONG").await {
                let bitmap = format!("marks:{}", stage.began.elapsed().as_millis() / BITMAP_MS);
                if caller.says(&format!("SETBIT {bitmap} {id} 1"), "0").await {
                    marks.expect(format!("GETBIT {bitmap} {id}"), 1)
                } else {
                    marks.in_doubt.insert(bitmap);
                }
                marks.place(&mut caller, id).await;
                marks.field(&mut caller, id, round).await;
            }
            tokio::time::sleep(THINK).await;
        }
        marks
    }

    fn expect(&mut self, read: String, reply: impl ToString) {
        self.expected.push((read, reply.to_string()));
    }

    /// Places lie on a grid, hundreds of metres apart.
    async fn place(&mut self, caller: &mut StrictCaller, id: usize) {
        let at = format!("{}e-2 {}e-2", id % 10_000, id / 10_000);
        if caller
            .says(&format!("GEOADD marks:places {at} {id}"), "1")
            .await
        {
            self.expect(
                format!("GEOSEARCH marks:places FROMLONLAT {at} BYRADIUS 9 m"),
                id,
            );
        }
    }

    /// A field that lasts until the year 2100 keeps that time, loses it, or expires during the run.
    async fn field(&mut self, caller: &mut StrictCaller, id: usize, round: usize) {
        const END: &str = "4102444800";
        let (change, end) = [
            ("HEXISTS marks:fields", END),
            ("HPERSIST marks:fields FIELDS 1", "-1"),
            ("HPEXPIRE marks:fields 900 FIELDS 1", "-2"),
        ][round % 3];
        if caller
            .says(
                &format!("HSETEX marks:fields EXAT {END} FIELDS 1 {id} v"),
                "1",
            )
            .await
            && caller.says(&format!("{change} {id}"), "1").await
        {
            self.expect(format!("HEXPIRETIME marks:fields FIELDS 1 {id}"), end);
        }
    }

    /// Returns the figures, and the first read that a node still answers wrongly after `bound`.
    pub async fn judge(&self, stage: &Stage, bound: Duration) -> (String, Option<String>) {
        let mut counts = BTreeMap::<_, usize>::new();
        for command in self
            .expected
            .iter()
            .filter_map(|(read, _)| read.split(' ').next())
        {
            *counts.entry(command).or_default() += 1;
        }
        let counts: String = counts
            .iter()
            .map(|(read, n)| format!("{n} {read}, "))
            .collect();
        let figures = format!("{counts}{} bitmaps in doubt", self.in_doubt.len());
        let mut wrong = self
            .expected
            .is_empty()
            .then(|| "no mark was acknowledged".to_owned());
        let deadline = Instant::now() + bound;
        for (name, addr) in &stage.nodes {
            let mut caller = StrictCaller::to(*addr);
            while let Err(what) = self.check(&mut caller).await {
                if Instant::now() > deadline {
                    wrong.get_or_insert(format!("{name} answers {what}"));
                    break;
                }
                tokio::time::sleep(THINK).await;
            }
        }
        (figures, wrong)
    }

    async fn check(&self, caller: &mut StrictCaller) -> Result<(), String> {
        let fields = caller.call("HKEYS marks:fields").await.unwrap_or_default();
        let count = ("HLEN marks:fields".to_owned(), fields.len().to_string());
        for (read, expected) in std::iter::once(&count).chain(&self.expected) {
            let found = caller.call(read).await.map(|words| words.join(" "));
            if found.as_ref() != Some(expected) {
                return Err(format!("{read} with {found:?}, not {expected}"));
            }
        }
        Ok(())
    }
}
