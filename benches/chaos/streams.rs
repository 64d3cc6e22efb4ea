//! A client on each node adds to a stream, and consumes it as a member of one group.
//!
//! Each acknowledged entry must be in the stream at the end, and must have reached a consumer. Where
//! only a majority decides, none comes twice as a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use netdb_resp::Value;

use crate::caller::{Called, Caller};
use crate::load::Stage;
use crate::support::client::text;

const THINK: Duration = Duration::from_millis(20);

/// An id and the value of its entry.
type Entry = (String, String);

/// One client, and what it has seen.
pub struct Consumer {
    caller: Caller,
    acknowledged: Vec<Entry>,
    delivered: Vec<Entry>,
    /// Those of them that came as new ones.
    new: Vec<Entry>,
}

/// The entries anywhere in a reply.
fn entries(reply: &Value) -> Vec<Entry> {
    match reply {
        Value::Array(parts) => match &parts[..] {
            // A list of two entries has the same shape, but no id.
            [id @ Value::Bulk(_), Value::Array(fields)]
                if matches!(fields[..], [Value::Bulk(_), _]) =>
            {
                vec![(text(id), text(&fields[1]))]
            }
            parts => parts.iter().flat_map(entries).collect(),
        },
        Value::Map(streams) => streams.iter().flat_map(|(_, all)| entries(all)).collect(),
        _ => Vec::new(),
    }
}

impl Consumer {
    pub async fn run(stage: Arc<Stage>, node: usize) -> Self {
        let caller = Caller::new(stage.nodes[node].1);
        let mut client = Self {
            caller,
            acknowledged: Vec::new(),
            delivered: Vec::new(),
            new: Vec::new(),
        };
        for round in (0_u64..).take_while(|_| !stage.stop.load(Ordering::Relaxed)) {
            let value = format!("{node}.{round}");
            if let Some(id @ Value::Bulk(_)) =
                client.call(&format!("XADD stream * n {value}")).await
            {
                client.acknowledged.push((text(&id), value));
            }
            // A side without a consumer leaves its entries behind the last id of the other side.
            if node.is_multiple_of(2) {
                client
                    .consume(&format!(
                        "XREADGROUP GROUP all n{node} COUNT 9 BLOCK 20 STREAMS stream >"
                    ))
                    .await;
            }
            tokio::time::sleep(THINK).await;
        }
        client
    }

    async fn call(&mut self, line: &str) -> Option<Value> {
        self.caller.connect().await;
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        match self.caller.call(&words).await {
            Called::Answered(reply) => Some(reply),
            Called::NotSent | Called::Unknown => None,
        }
    }

    /// Takes entries with this command, and acknowledges them.
    async fn consume(&mut self, line: &str) {
        let reply = self.call(line).await.unwrap_or(Value::Null);
        if matches!(&reply, Value::Error(error) if error.starts_with("NOGROUP")) {
            self.call("XGROUP CREATE stream all 0").await;
        }
        let entries = entries(&reply);
        let ids: Vec<_> = entries.iter().map(|(id, _)| id.as_str()).collect();
        if !ids.is_empty() {
            self.call(&format!("XACK stream all {}", ids.join(" ")))
                .await;
        }
        if line.ends_with('>') {
            self.new.extend_from_slice(&entries);
        }
        self.delivered.extend(entries);
    }
}

/// Takes over what is left. Returns the figures, and what is wrong with them.
pub async fn judge(
    mut clients: Vec<Consumer>,
    needs_majority: bool,
    wait: Duration,
) -> (String, Option<String>) {
    let (began, mut stored, mut next) = (Instant::now(), BTreeSet::new(), "-".to_owned());
    loop {
        let last = &mut clients[0];
        last.consume("XREADGROUP GROUP all last COUNT 500 STREAMS stream >")
            .await;
        last.consume("XAUTOCLAIM stream all last 0 0").await;
        let page = last
            .call(&format!("XRANGE stream {next} + COUNT 5000"))
            .await;
        let page = entries(&page.unwrap_or(Value::Null));
        next = page
            .last()
            .map_or("-".to_owned(), |(id, _)| format!("({id}"));
        stored.extend(page);

        let delivered = clients.iter().flat_map(|client| &client.delivered);
        let mut times: BTreeMap<&String, usize> = BTreeMap::new();
        delivered
            .clone()
            .for_each(|(id, _)| *times.entry(id).or_default() += 1);
        let once: BTreeSet<_> = delivered.clone().collect();
        // The second acknowledgement of a repeated entry counts for another one with its id.
        let is_served = |entry: &Entry| once.contains(entry) || times.get(&entry.0) > Some(&1);
        let acknowledged = clients.iter().flat_map(|client| &client.acknowledged);
        let lost = acknowledged
            .clone()
            .filter(|entry| !stored.contains(*entry))
            .count();
        let passed = acknowledged
            .clone()
            .filter(|entry| !is_served(entry))
            .count();
        let new = clients.iter().flat_map(|client| &client.new);
        let twice = new.clone().count() - BTreeSet::from_iter(new).len();
        let figures = format!(
            "{} acknowledged; {lost} lost; {passed} never delivered; {} repeated, {twice} as new",
            acknowledged.count(),
            delivered.count() - once.len(),
        );
        let is_wrong = once.is_empty() || lost + passed > 0 || needs_majority && twice > 0;
        if !is_wrong || began.elapsed() > wait {
            return (
                figures.clone(),
                is_wrong.then(|| format!("the stream is wrong: {figures}")),
            );
        }
        tokio::time::sleep(THINK).await;
    }
}
