//! Taking elements from an end of a list or a sorted set, and the commands that try several keys.

use std::slice::from_ref;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{CollectionWrite, ELEMENTS_MAX, Reply, Side};
use netdb_resp::Value;
use netdb_runtime::ItemDelivery;
use netdb_server::data_types::{DataType, pop_event};
use netdb_server::failure::Failure;
use netdb_server::primary::first_take::FirstTake;
use netdb_server::spec::{Args, Blocking, Context, Pipelining, Worker};

use super::arguments::{at_least, positive, side, timeout};
use crate::elements::{Collection, Elements};
use crate::report::array_of;
use crate::rows::CommandResult;

/// What was taken from a collection.
#[derive(Debug, Default)]
pub(crate) struct Popped {
    /// The collection that had the elements, if the pop has named several.
    pub(crate) from: Option<Collection>,
    /// The elements, in the order in which they were popped.
    pub(crate) elements: Elements,
    pub(crate) is_emptied: bool,
    /// The pending deliveries: unless they are completed, the elements go back into the collection.
    /// Empty in a script or transaction.
    pub(crate) deliveries: Vec<ItemDelivery>,
}

impl Collection {
    /// Takes `count` elements for a client, or all, or as many as one reply can hold. Returns what
    /// was taken, even if a later step failed. Publishes no keyspace event.
    pub(crate) async fn take(
        &self,
        worker: &Worker,
        side: Side,
        count: u64,
    ) -> Result<Popped, Failure> {
        self.take_or(&[], worker, side, count).await
    }

    /// Like [`take`](Self::take), but if the collection is empty, from the first of the `later` keys that has
    /// elements.
    async fn take_or(
        &self,
        later: &[Bytes],
        worker: &Worker,
        side: Side,
        count: u64,
    ) -> Result<Popped, Failure> {
        let mut left = usize::try_from(count).unwrap_or(usize::MAX);
        let mut popped = self.take_some(later, worker, side, left).await?;
        let mut last_step = 0;
        loop {
            let step = &popped.elements[last_step..];
            left = left.saturating_sub(step.len());
            let is_last = left == 0 || popped.is_emptied || step.is_empty();
            let is_full = worker.memory().take_all(step).is_err();
            if is_last || is_full || worker.memory().ready().await.is_err() {
                return Ok(popped);
            }
            tokio::task::yield_now().await;
            let from = popped.from.as_ref().unwrap_or(self);
            let Ok(more) = from.take_some(&[], worker, side, left).await else {
                return Ok(popped);
            };
            last_step = popped.elements.len();
            popped.elements.extend(more.elements);
            popped.deliveries.extend(more.deliveries);
            popped.is_emptied = more.is_emptied;
        }
    }

    /// Takes up to `count` elements in one request. If the elements were given back to the
    /// collection before this node could deliver them, it pops again.
    async fn take_some(
        &self,
        later: &[Bytes],
        worker: &Worker,
        side: Side,
        count: usize,
    ) -> Result<Popped, Failure> {
        let kind = self.kind;
        loop {
            let stored = worker.namespace().stored_key(self.key.clone());
            let delivery = (!worker.node().is_in_turn()).then(|| {
                worker
                    .node()
                    .requests()
                    .delivery(worker.consistency(), stored, kind)
            });
            let take = CollectionWrite::Take {
                side,
                count: count.min(ELEMENTS_MAX),
                ticket: delivery.as_ref().map(|delivery| delivery.ticket()),
            };
            let (from, reply) = if later.is_empty() {
                (None, worker.run_part(self.clone().write(take)).await?)
            } else {
                let keys = [from_ref(&self.key), later].concat();
                // The box keeps the future of a pop with one key small.
                let (key, reply) = Box::pin(FirstTake { keys, kind, take }.run(worker)).await?;
                (Some(Self { key, kind }), reply)
            };
            let Reply::Taken {
                elements,
                is_emptied,
                rows,
                ..
            } = reply
            else {
                return Ok(Popped::default());
            };
            let bytes = elements
                .iter()
                .map(|(name, value)| name.len() + value.len());
            let delivery = delivery.map(|delivery| delivery.of(rows, bytes.sum()));
            if let Some(delivery) = &delivery
                && delivery.is_given_back().await?
            {
                continue;
            }
            return Ok(Popped {
                from,
                elements,
                is_emptied,
                deliveries: Vec::from_iter(delivery),
            });
        }
    }

    /// [Takes](Self::take) elements, and publishes the keyspace events.
    pub(crate) async fn pop(
        &self,
        worker: &Worker,
        side: Side,
        count: u64,
    ) -> Result<Elements, Failure> {
        let popped = self.take(worker, side, count).await?;
        Ok(self.hand_out(worker, side, popped))
    }

    /// Publishes the keyspace events of a pop, and leaves its deliveries to the connection.
    fn hand_out(&self, worker: &Worker, side: Side, popped: Popped) -> Elements {
        if !popped.elements.is_empty() {
            self.tell_change(worker, pop_event(self.kind, side), popped.is_emptied);
        }
        worker.outbox().add(popped.deliveries);
        popped.elements
    }
}

/// The count after the key of a pop, if it has one.
pub(crate) fn pop_count(args: &Args) -> Result<Option<u64>, Failure> {
    let read = |text: &Bytes| at_least(0, text, "ERR value is out of range, must be positive");
    args.all().get(2).map(read).transpose()
}

/// A pop of one element is one request. Several elements may be too long for one reply.
pub(crate) fn pop_pipelining(args: &Args) -> Pipelining {
    match pop_count(args) {
        Ok(None | Some(1)) => Pipelining::Long,
        Ok(Some(2..)) => Pipelining::Pops,
        Ok(Some(0)) | Err(_) => Pipelining::Waits,
    }
}

/// Reads `key [key ...] timeout`.
pub(crate) fn keys_and_timeout(args: &Args, kind: CollectionKind) -> Result<Blocking, Failure> {
    let last = args.len().saturating_sub(1);
    Ok(Blocking {
        keys: args.all().get(1..last).unwrap_or_default().to_vec(),
        kind,
        timeout: timeout(args, last)?,
    })
}

/// A pop from the first of several keys that has elements.
#[derive(Debug)]
pub(crate) struct FirstPop {
    pub(crate) among: Blocking,
    pub(crate) side: Side,
    /// None for the commands that take one element, and return it without an array around it.
    pub(crate) count: Option<u64>,
}

impl FirstPop {
    /// A pop of one element, with the arguments `key [key ...] timeout`.
    pub(crate) fn of_one(args: &Args, kind: CollectionKind, side: Side) -> Result<Self, Failure> {
        Ok(Self {
            among: keys_and_timeout(args, kind)?,
            side,
            count: None,
        })
    }

    /// Reads `numkeys key [key ...] side [COUNT count]` from the `at`-th argument on.
    pub(crate) fn counted(args: &Args, at: usize, kind: CollectionKind) -> Result<Self, Failure> {
        let numkeys = positive(args, at, "ERR numkeys should be greater than 0")?;
        let keys = args.from(at + 1).get(..numkeys).ok_or(Failure::SYNTAX)?;
        let side_at = at + 1 + numkeys;
        let side = side(args, side_at, kind)?;
        let (count, rest) = match args.from(side_at + 1) {
            [word, count, rest @ ..] if word.eq_ignore_ascii_case(b"count") => (
                at_least(1, count, "ERR count should be greater than 0")?,
                rest,
            ),
            rest => (1, rest),
        };
        if !rest.is_empty() {
            return Err(Failure::SYNTAX);
        }
        let among = Blocking {
            keys: keys.to_vec(),
            kind,
            timeout: Some(Duration::ZERO),
        };
        Ok(Self {
            among,
            side,
            count: Some(count),
        })
    }

    /// Reads `timeout numkeys key [key ...] side [COUNT count]`, for `BLMPOP` and `BZMPOP`.
    pub(crate) fn waiting(args: &Args, kind: CollectionKind) -> Result<Self, Failure> {
        let mut pop = Self::counted(args, 2, kind)?;
        pop.among.timeout = timeout(args, 1)?;
        Ok(pop)
    }

    /// Pops from the first key that has elements.
    pub(crate) fn attempt(self, context: &Context<'_>) -> CommandResult {
        let Blocking { keys, kind, .. } = self.among;
        let keys = context.session.called_for.clone().unwrap_or(keys);
        context.begin(|worker| async move {
            let (key, later) = keys.split_first().ok_or(Failure::SYNTAX)?;
            let (key, count) = (key.clone(), self.count.unwrap_or(1));
            let first = Collection { key, kind };
            let mut popped = first.take_or(later, &worker, self.side, count).await?;
            let from = popped.from.take().unwrap_or(first);
            let taken = from.hand_out(&worker, self.side, popped);
            if taken.is_empty() {
                return Ok(Value::NULL_ARRAY);
            }
            Ok(shown(from, taken, self.count.is_some()))
        })
    }
}

/// The key, and the elements that were taken from it.
fn shown(Collection { key, kind }: Collection, taken: Elements, is_counted: bool) -> Value {
    let (mut reply, taken) = (vec![Value::Bulk(key)], taken.into_iter());
    let show = DataType::of(Some(kind)).show;
    let pair = |(member, score)| vec![Value::Bulk(member), show(score)];
    match (kind, is_counted) {
        (CollectionKind::List, false) => reply.extend(taken.map(|(_, item)| Value::Bulk(item))),
        (CollectionKind::List, true) => reply.push(Value::bulks(taken.map(|(_, item)| item))),
        (_, false) => reply.extend(taken.flat_map(pair)),
        (_, true) => reply.push(array_of(taken.map(pair), Value::Array)),
    }
    Value::Array(reply)
}
