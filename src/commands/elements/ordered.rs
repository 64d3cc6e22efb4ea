//! Reads and writes of lists and sorted sets that may take several requests.

use std::cmp::Ordering;

use netdb_node::request::{
    CollectionRead, CollectionWrite, OrderedResult, OrderedWrite, Reply, Request, Side, Stretch,
};
use netdb_resp::Value;
use netdb_runtime::aside;
use netdb_server::failure::Failure;
use netdb_server::spec::{BULK_ROWS_MIN, BatchContext, Outcome, Worker};

use crate::elements::{Collection, Elements, page_within};
use crate::rows::CommandResult;

/// Most elements that are sorted in much less than a millisecond.
const QUICK_SORT_MAX: usize = 2_000;

/// Sorts elements, and keeps the order of equal ones. For many elements, the thread hands its other
/// tasks to another thread.
pub(crate) fn sort_aside<T>(elements: &mut [T], order: impl FnMut(&T, &T) -> Ordering) {
    aside(elements.len() > QUICK_SORT_MAX, || elements.sort_by(order));
}

/// Some neighbouring elements, as in [`CollectionRead::Range`].
#[derive(Clone, Debug)]
pub(crate) struct Excerpt {
    pub(crate) stretch: Stretch,
    pub(crate) from: Side,
    pub(crate) skip: u64,
    pub(crate) count: u64,
}

impl Excerpt {
    /// All elements of a stretch, in their order.
    pub(crate) fn of(stretch: Stretch) -> Self {
        Self {
            stretch,
            from: Side::First,
            skip: 0,
            count: u64::MAX,
        }
    }

    /// The read of as many of the elements as one reply holds.
    pub(crate) fn read(self) -> CollectionRead {
        CollectionRead::Range {
            stretch: self.stretch,
            from: self.from,
            skip: self.skip,
            count: self.count,
        }
    }
}

impl Collection {
    pub(crate) fn change(self, write: OrderedWrite) -> Request {
        self.write(CollectionWrite::Ordered(write))
    }
}

/// The result in the reply to an [`OrderedWrite`].
pub(crate) fn result_of(reply: Reply) -> OrderedResult {
    match reply {
        Reply::Ordered(result) => result,
        _ => OrderedResult::default(),
    }
}

/// The result of two writes, one after the other.
fn added_up(earlier: OrderedResult, later: OrderedResult) -> OrderedResult {
    OrderedResult {
        count: earlier.count.saturating_add(later.count),
        changed: earlier.changed.saturating_add(later.changed),
        ..later
    }
}

/// Runs writes that are parts of one command, and returns `shape` of their result.
pub(crate) fn in_parts(
    context: &BatchContext<'_, '_>,
    collection: Collection,
    parts: impl ExactSizeIterator<Item = OrderedWrite> + Send + 'static,
    shape: impl FnOnce(OrderedResult) -> Value + Send + 'static,
) -> CommandResult {
    let mut parts = parts.peekable();
    if parts.len() == 1
        && let Some(only) = parts.next_if(|only| only.rows() < BULK_ROWS_MIN)
    {
        let submitted = context.submit_or_join(collection.change(only));
        return Ok(Outcome::shaped(submitted, |reply| shape(result_of(reply))));
    }
    let parts = parts.map(move |part| collection.clone().change(part));
    context.joined(parts, |replies| {
        let results = replies.into_iter().map(result_of);
        shape(results.fold(OrderedResult::default(), added_up))
    })
}

impl Collection {
    /// The number of elements. Fails if the key holds another type.
    pub(crate) async fn length(&self, worker: &Worker) -> Result<u64, Failure> {
        match worker
            .run_part(self.clone().read(CollectionRead::Count))
            .await?
        {
            Reply::Number(length) => Ok(length),
            _ => Ok(0),
        }
    }

    /// Reads an excerpt, page by page if it is long. Other clients are served between two pages.
    pub(crate) async fn excerpt(
        &self,
        worker: &Worker,
        mut excerpt: Excerpt,
    ) -> Result<Elements, Failure> {
        let mut found = Elements::new();
        loop {
            let read = self.clone().read(excerpt.clone().read());
            let ask = move || worker.run_part(read.clone());
            let (page, next) = page_within(worker.memory(), ask).await?;
            worker.memory().take_all(&page)?;
            let next = next.filter(|_| !page.is_empty());
            excerpt.count = excerpt.count.saturating_sub(page.len() as u64);
            found.extend(page);
            match next {
                Some(skip) => excerpt.skip = skip,
                None => return Ok(found),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Runs all steps of a write, without a keyspace event. Each step passes over elements or
    /// removes them, so the size of the collection bounds their number.
    pub(crate) async fn run_write(
        &self,
        worker: &Worker,
        mut write: OrderedWrite,
    ) -> Result<OrderedResult, Failure> {
        let mut result = OrderedResult::default();
        loop {
            let step = worker.run_part(self.clone().change(write)).await?;
            result = added_up(result, result_of(step));
            match result.rest.take() {
                Some(rest) => write = *rest,
                None => return Ok(result),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Runs all steps of a write, and publishes one keyspace event if elements were added or
    /// removed.
    pub(crate) async fn write_and_tell(
        &self,
        worker: &Worker,
        write: OrderedWrite,
        event: &'static str,
    ) -> Result<OrderedResult, Failure> {
        let result = self.run_write(worker, write).await?;
        if result.count > 0 {
            self.tell_change(worker, event, result.is_emptied);
        }
        Ok(result)
    }

    /// Publishes the keyspace event of a change, and `del` if the collection is now empty.
    pub(crate) fn tell_change(&self, worker: &Worker, event: &'static str, is_emptied: bool) {
        worker.tell_of(self.kind, event, &self.key);
        if is_emptied {
            worker.tell("del", &self.key);
        }
    }
}
