//! Taking elements from an end of a list or a sorted set, and the commands that try several keys.

use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_node::request::{CollectionWrite, ELEMENTS_MAX, Reply, Side};
use netdb_resp::Value;
use netdb_runtime::ItemDelivery;
use netdb_server::data_types::{DataType, pop_event};
use netdb_server::driver::Driver;
use netdb_server::emptiness::are_empty;
use netdb_server::failure::Failure;
use netdb_server::spec::{Args, Blocking, Context, Pace, Pipelining, Worker};

use super::arguments::{at_least, positive, side, timeout};
use crate::elements::{Collection, Elements};
use crate::report::array_of;
use crate::rows::CommandResult;

/// How often a pop tries all its keys. An element that another client moves between two keys without a
/// pause escapes about every second round.
const ROUNDS_MAX: usize = 32;

/// What was taken from a collection.
#[derive(Debug, Default)]
pub(crate) struct Popped {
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
        let mut left = usize::try_from(count).unwrap_or(usize::MAX);
        let mut popped = Popped::default();
        loop {
            let Popped {
                elements,
                is_emptied,
                deliveries,
            } = match self.take_some(worker, side, left).await {
                Ok(step) => step,
                Err(failure) if popped.elements.is_empty() => return Err(failure),
                Err(_) => return Ok(popped),
            };
            left = left.saturating_sub(elements.len());
            let is_last = left == 0 || is_emptied || elements.is_empty();
            let is_full = worker.memory().take_all(&elements).is_err();
            popped.elements.extend(elements);
            popped.deliveries.extend(deliveries);
            popped.is_emptied = is_emptied;
            if is_last || is_full || worker.memory().ready().await.is_err() {
                return Ok(popped);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Takes up to `count` elements in one request. If the elements were given back to the
    /// collection before this node could deliver them, it pops again.
    async fn take_some(
        &self,
        worker: &Worker,
        side: Side,
        count: usize,
    ) -> Result<Popped, Failure> {
        loop {
            let stored = worker.namespace().stored_key(self.key.clone());
            let delivery = (!worker.node().is_in_turn()).then(|| {
                worker
                    .node()
                    .requests()
                    .delivery(worker.consistency(), stored, self.kind)
            });
            let take = CollectionWrite::Take {
                side,
                count: count.min(ELEMENTS_MAX),
                ticket: delivery.as_ref().map(|delivery| delivery.ticket()),
            };
            let Reply::Taken {
                elements,
                is_emptied,
                rows,
                ..
            } = worker.run_part(self.clone().write(take)).await?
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
        if !popped.elements.is_empty() {
            self.tell_change(worker, pop_event(self.kind, side), popped.is_emptied);
        }
        worker.outbox().add(popped.deliveries);
        Ok(popped.elements)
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

    /// Tries each key in turn, and again if an element has meanwhile come to a key that was tried.
    pub(crate) fn attempt(self, context: &Context<'_>) -> CommandResult {
        let Blocking { keys, kind, .. } = self.among;
        let keys = context
            .session
            .called_for
            .clone()
            .map_or(keys, |key| vec![key]);
        let may_miss = keys.len() > 1 && !context.node.is_in_turn();
        let mut driver = may_miss.then(|| Driver::within(context));
        context.begin(|worker| async move {
            let mut pace = Pace::begin();
            for _ in 0..ROUNDS_MAX {
                for key in keys.iter().cloned() {
                    pace.step_of(keys.len()).await;
                    let from = Collection { key, kind };
                    let taken = from
                        .pop(&worker, self.side, self.count.unwrap_or(1))
                        .await?;
                    if !taken.is_empty() {
                        return Ok(shown(from, taken, self.count.is_some()));
                    }
                }
                let Some(driver) = &mut driver else { break };
                if are_empty(driver, &keys, kind).await? {
                    break;
                }
            }
            Ok(Value::NULL_ARRAY)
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
