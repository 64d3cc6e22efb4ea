//! Replies that come when a test wants them, and requests that take their time.

use std::sync::atomic::{AtomicBool, AtomicUsize};

use netdb_core::placement::PartitionId;
use netdb_node::request::{
    CollectionRead, CollectionWrite, QueueStep, Reply, Request, RequestError,
};
use netdb_runtime::{RequestBatch, StandIn, Submitted};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::*;

/// Writes to keys that begin with `late` take effect at once, but their replies wait for the test,
/// and so do those to `WATCH`, `RENAME` and blocking pops of keys that begin with `far`. Changes of keys that begin
/// with `decided` take effect with their reply. The key `slow` blocks a thread while it is read or
/// changed. Whenever the key `racing` is changed, another client changes the key `raced`. All
/// these keys but `slow` lie apart, so commands and transactions with them run in steps. So do
/// those with a key that ends with `-bulk`: they are too large.
pub(super) struct Late {
    node: Handle,
    waiting: Mutex<Vec<Waiting>>,
    /// How many replies were delayed so far.
    pub(super) count: watch::Sender<usize>,
    /// Whether to delay the next `FLUSHALL`.
    pub(super) is_flush_late: AtomicBool,
    /// Whether all decisions wait for the test, which makes them in their order.
    pub(super) keeps_order: AtomicBool,
    /// Whether only those of one partition are made in their order.
    pub(super) is_sharded: AtomicBool,
    /// How many values were read.
    pub(super) gets: AtomicUsize,
    /// How many pages of collections were read.
    pub(super) pages: AtomicUsize,
    /// Steps of backups and restores, and clients whose transfers were dropped.
    pub(super) transfers: Mutex<Vec<TransferRequest>>,
    pub(super) forgotten: watch::Sender<Vec<u64>>,
    /// Request batches that were dropped before they were released.
    pub(super) unreleased: AtomicUsize,
}

/// A reply that waits for the test, or a request that is executed only then.
type Waiting = (oneshot::Sender<Reply>, Result<Reply, Request>);

impl Late {
    pub(super) fn new(node: Handle) -> Self {
        Self {
            node,
            waiting: Mutex::default(),
            count: watch::Sender::new(0),
            is_flush_late: AtomicBool::new(false),
            keeps_order: AtomicBool::new(false),
            is_sharded: AtomicBool::new(false),
            gets: AtomicUsize::new(0),
            pages: AtomicUsize::new(0),
            transfers: Mutex::default(),
            forgotten: watch::Sender::new(Vec::new()),
            unreleased: AtomicUsize::new(0),
        }
    }

    /// Waits until `count` replies are late, then sends them, the last one first.
    pub(super) async fn answer(&self, count: usize) {
        self.wait_for(count).await;
        self.answer_now();
    }

    /// Sends `count` late replies like [`answer`](Self::answer), and counts from zero again.
    pub(super) async fn answer_all(&self, count: usize) {
        self.answer(count).await;
        self.count.send_replace(0);
    }

    /// Waits until `count` decisions are pending, and makes all that are, the first one first.
    /// Returns their number, and counts from zero again.
    pub(super) async fn decide(&self, count: usize) -> usize {
        self.wait_for(count).await;
        self.count.send_replace(0);
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let count = waiting.len();
        for (sender, request) in waiting {
            let reply = match request.unwrap_err() {
                request if is_bulk(&request) => Reply::Failed(RequestError::TurnTooLarge),
                request => self.node.requests().submit(request).wait().await,
            };
            sender.send(reply).unwrap();
        }
        count
    }

    /// Sends the replies that are late by now.
    pub(super) fn answer_now(&self) {
        let mut waiting = std::mem::take(&mut *self.waiting.lock());
        while let Some((sender, reply)) = waiting.pop() {
            // In some tests the client has gone.
            let _ = sender.send(reply.unwrap_or_else(|request| self.run(&request)));
        }
    }

    /// Waits until `count` replies are late.
    pub(super) async fn wait_for(&self, count: usize) {
        let mut counts = self.count.subscribe();
        let reached = counts.wait_for(|late| *late >= count);
        let reached = tokio::time::timeout(WAIT_MAX, reached).await;
        reached.expect("late replies").unwrap();
    }

    /// Drops the replies that are late, as a node that stops does.
    pub(super) fn lose(&self) {
        self.waiting.lock().clear();
    }

    fn run(&self, request: &Request) -> Reply {
        match self.node.requests().submit(request.clone()) {
            Submitted::Ready(reply) => reply,
            other => panic!("a node alone answers at once: {other:?}"),
        }
    }

    fn delay(&self, reply: Result<Reply, Request>) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().push((sender, reply));
        self.count.send_modify(|count| *count += 1);
        receiver
    }

    fn run_slowly(&self, request: &Request, ms: u64) -> Submitted {
        let reply = self.run(request);
        std::thread::sleep(Duration::from_millis(ms));
        Submitted::Ready(reply)
    }
}

fn is_bulk(request: &Request) -> bool {
    matches!(request, Request::Run { keys, .. } if keys.iter().any(|key| key.ends_with(b"-bulk")))
}

impl StandIn for Late {
    fn submit(&self, batch: &mut RequestBatch<'_>, request: &Request) -> Option<Submitted> {
        let key = request.key().map_or(&b""[..], |key| key);
        let is_read = matches!(request, Request::Get { .. } | Request::Find { .. });
        self.gets.fetch_add(is_read.into(), Ordering::Relaxed);
        let is_page = matches!(request, Request::Ask { ask, .. } if matches!(ask, CollectionRead::Page { .. }));
        self.pages.fetch_add(is_page.into(), Ordering::Relaxed);
        let is_report = matches!(
            request,
            Request::Alter {
                alter: CollectionWrite::Settle { .. } | CollectionWrite::Delivered { .. },
                ..
            }
        );
        let is_decided = request.needs_primary() || request.counts() || batch.decides_writes();
        if self.keeps_order() && is_decided && !is_report {
            return Some(Submitted::Deferred(self.delay(Err(request.clone()))));
        }
        let is_late = match request {
            Request::Put { .. } | Request::Delete { .. } => key.starts_with(b"late"),
            Request::Inspect { .. } | Request::Fingerprint { .. } => key.starts_with(b"far"),
            Request::WaitQueue { step, .. } => *step == QueueStep::Look && key.starts_with(b"far"),
            // The last partition: all others have been emptied then.
            Request::Empty { partition, .. } => {
                *partition == PartitionId(15) && self.is_flush_late.swap(false, Ordering::Relaxed)
            }
            _ => false,
        };
        if is_late {
            batch.release();
            return Some(Submitted::Waiting(self.delay(Ok(self.run(request)))));
        }
        let is_apart = |key: &Bytes| {
            ["late", "far", "decided", "racing"]
                .iter()
                .any(|name| key.starts_with(name.as_bytes()))
        };
        match request {
            _ if is_bulk(request) => {
                Some(Submitted::Ready(Reply::Failed(RequestError::TurnTooLarge)))
            }
            Request::Run { keys, .. } if keys.iter().any(is_apart) => {
                Some(Submitted::Ready(Reply::Failed(RequestError::Apart)))
            }
            Request::Get { .. } | Request::Find { .. } if key == b"slow" => {
                batch.release();
                Some(self.run_slowly(request, 60))
            }
            Request::Update { .. } if key.starts_with(b"decided") => {
                Some(Submitted::Deferred(self.delay(Err(request.clone()))))
            }
            Request::Update { .. } if key == b"slow" => {
                batch.release();
                Some(self.run_slowly(request, 3))
            }
            Request::Update { .. } if key == b"racing" => {
                batch.release();
                let reply = self.run(request);
                self.run(&Request::Put {
                    key: Bytes::from_static(b"raced"),
                    value: Bytes::from_static(b"newer"),
                    context: None,
                });
                Some(Submitted::Ready(reply))
            }
            _ => None,
        }
    }

    fn keeps_order(&self) -> bool {
        self.keeps_order.load(Ordering::Relaxed)
    }

    fn is_sharded(&self) -> bool {
        self.is_sharded.load(Ordering::Relaxed)
    }

    fn dropped(&self, is_held: bool) {
        self.unreleased.fetch_add(is_held.into(), Ordering::Relaxed);
    }

    fn transfer(&self, request: &TransferRequest) -> Option<Result<TransferReply, TransferError>> {
        let reply = transfer::reply(&self.node, request, self.transfers.lock().is_empty());
        if reply.is_ok() {
            self.transfers.lock().push(request.clone());
        }
        Some(reply)
    }

    fn forgotten(&self, client: u64) {
        self.forgotten.send_modify(|gone| gone.push(client));
    }
}
