//! Writing content from elsewhere to a key: a copy of another key, or a payload.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, PAGED_KEY_BYTES_MAX, value_row};
use netdb_node::change::{Change, Deadline, ExpiryCondition, OnlyIf, SetExpiry};
use netdb_node::request::{CollectionWrite, OrderedWrite, PutMode, Reply, Request, Side};
use netdb_resp::Value;
use netdb_resp::rdb::sparse_slices;
use netdb_server::failure::Failure;
use netdb_server::outcome::{count_yes, succeeded};
use netdb_server::spec::{Pace, Worker};

use crate::elements::field_expiry::{TimedFields, divided_fields};
use crate::elements::ordered::result_of;
use crate::elements::{Collection, Elements, divided_pairs};
use crate::strings::values::setting;

/// Whether a key exists.
pub(crate) async fn is_there(worker: &Worker, key: Bytes) -> Result<bool, Failure> {
    Ok(worker.read(Request::Exists { key }).await? == Reply::Exists(true))
}

/// The error of a `RESTORE` whose key exists.
pub(super) fn busy_key() -> Failure {
    Failure::new("BUSYKEY Target key name already exists.")
}

/// Fails with `BUSYKEY` if the key exists and `only_if` forbids that.
pub(super) async fn check_absent(
    worker: &Worker,
    key: &Bytes,
    only_if: OnlyIf,
) -> Result<(), Failure> {
    if only_if == OnlyIf::Absent && is_there(worker, key.clone()).await? {
        Err(busy_key())
    } else {
        Ok(())
    }
}

/// Sets a key's value, in slices if one request cannot carry it. Returns false if `only_if` prevented
/// the write.
pub(crate) async fn put_value(
    worker: &Worker,
    key: Bytes,
    value: Bytes,
    deadline: Option<Deadline>,
    only_if: OnlyIf,
) -> Result<bool, Failure> {
    let limits = worker.node().requests().row_limits();
    let row = || value_row(worker.namespace().stored_key(key.clone()));
    let is_sliced = limits.check_value(value.len()).is_err() && row().len() <= PAGED_KEY_BYTES_MAX;
    let run = |change| {
        let key = key.clone();
        worker.run_part(Request::Update { key, change })
    };
    if !is_sliced {
        let ends = deadline.map_or(SetExpiry::Never, SetExpiry::from);
        return run(setting(value, ends, only_if)).await.map(is_written);
    }
    if !is_written(run(setting(Bytes::new(), SetExpiry::Never, only_if)).await?) {
        return Ok(false);
    }
    let mut pace = Pace::begin();
    for (offset, bytes) in sparse_slices(&value) {
        pace.step().await;
        run(Change::Overwrite { offset, bytes }).await?;
    }
    // The expiry comes last, because a slice after it would begin a string that never expires.
    if let Some(deadline) = deadline {
        run(Change::end(deadline, ExpiryCondition::Any)).await?;
    }
    Ok(true)
}

fn is_written(reply: Reply) -> bool {
    !matches!(reply, Reply::Changed(changed) if !changed.done)
}

/// Replaces the content of a key by elements: the first request replaces the old content, the later
/// ones add to the new.
pub(crate) struct Placing<'a> {
    worker: &'a Worker,
    collection: Collection,
    only: PutMode,
}

impl<'a> Placing<'a> {
    pub(crate) fn at(worker: &'a Worker, collection: Collection) -> Self {
        Self {
            worker,
            collection,
            only: PutMode::These,
        }
    }

    /// Puts elements, divided into several requests. Other clients are served in between.
    pub(crate) async fn put(&mut self, elements: Elements) -> Result<(), Failure> {
        for elements in divided_pairs(elements) {
            if self.only != PutMode::These {
                tokio::task::yield_now().await;
            }
            let only = std::mem::replace(&mut self.only, PutMode::All);
            let put = CollectionWrite::Put { elements, only };
            let put = self.collection.clone().write(put);
            self.worker.run_part(put).await?;
        }
        Ok(())
    }

    /// Puts fields together with their expiry, so that no field is ever visible without its expiry.
    pub(super) async fn put_timed(&mut self, fields: TimedFields) -> Result<(), Failure> {
        let only = std::mem::replace(&mut self.only, PutMode::All);
        if only == PutMode::These {
            let elements = Elements::new();
            let clear = CollectionWrite::Put { elements, only };
            self.worker
                .run_part(self.collection.clone().write(clear))
                .await?;
        }
        for fields in divided_fields(fields) {
            let set = self.collection.set_fields(fields, OnlyIf::Always);
            self.worker.run_part(set).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Ends the replacement, and sets the expiry of the elements.
    pub(super) async fn finish(self, deadline: Option<Deadline>) -> Result<(), Failure> {
        let Some(deadline) = deadline else {
            return Ok(());
        };
        let only_if = ExpiryCondition::Any;
        let (key, change) = (self.collection.key, Change::end(deadline, only_if));
        self.worker
            .run_part(Request::Update { key, change })
            .await?;
        Ok(())
    }
}

/// Replaces the content of a key by the result of a command, and returns the number of elements.
/// An empty result deletes the key.
pub(crate) async fn store_result(
    worker: &Worker,
    target: Collection,
    elements: Elements,
    event: &'static str,
) -> Result<Value, Failure> {
    let (Collection { key, kind }, count) = (target.clone(), elements.len());
    if elements.is_empty() {
        delete(worker, key).await?;
    } else {
        Placing::at(worker, target).put(elements).await?;
        worker.tell_of(kind, event, &key);
    }
    Ok(Value::number(count))
}

/// Removes elements that were copied, by their content. Indexes would not do for a list: a push
/// since the copy has moved them, and its item must stay.
pub(super) async fn remove_copied(
    worker: &Worker,
    source: &Collection,
    elements: Vec<Bytes>,
) -> Result<(), Failure> {
    if source.kind != CollectionKind::List {
        let remove = source.clone().write(CollectionWrite::Remove { elements });
        return worker.run_part(remove).await.map(drop);
    }
    // All removals begin before the first is awaited, so they wait for the replicas together.
    let (mut begun, mut pace) = (Vec::new(), Pace::begin());
    for item in elements {
        pace.step_of(begun.len()).await;
        let remove = OrderedWrite::RemoveEqual {
            item,
            from: Side::First,
            count: 1,
            skip: 0,
        };
        begun.push(worker.begin_part(source.clone().change(remove)));
    }
    for removal in begun {
        if let Some(rest) = result_of(succeeded(removal.wait().await)?).rest {
            source.run_write(worker, *rest).await?;
        }
    }
    Ok(())
}

/// Deletes a key, and returns whether it was there.
pub(crate) async fn delete(worker: &Worker, key: Bytes) -> Result<Value, Failure> {
    let reply = worker.run(Request::Delete { key, context: None }).await?;
    Ok(count_yes(&[reply]))
}
