//! Streams: a collection whose elements are in the order of their `names`.
//!
//! Every entry, group, consumer and pending entry is an element, so no request costs more than the
//! logarithm of their number for each that it touches.
//!
//! While the network is split, a stream has two primaries. Three things make their writes merge:
//!
//! - The name of an entry has its *writer*, so entries with the same id, *twins*, both stay.
//! - Concurrent versions of the head and of a group are joined when they are read (`records`).
//! - A group knows for each writer which ids it has delivered, and so finds the entries that arrive
//!   behind its last id (`late`).

mod change;
mod consumers;
mod cutting;
mod entries;
mod groups;
mod image;
mod late;
mod names;
mod read;
mod records;
mod view;

use super::clear::Writes;
use super::state::CollectionState;
use change::StreamChange;
pub use image::{GroupImage, StreamImage};
pub use names::is_stream_element;
use netdb_core::object::StreamFields;
use netdb_replication::{Reply, RequestError, StreamWrite};
pub(crate) use read::callable;
pub(super) use view::StreamView;

/// The writes of a change, and its reply.
pub(super) fn plan(
    state: &CollectionState<'_>,
    write: StreamWrite,
    may_cut: bool,
) -> Result<(Writes, Reply), RequestError> {
    planned(state, |change| {
        change.may_cut = may_cut;
        match write {
            StreamWrite::Add { if_exists, .. } if if_exists && state.count == 0 => {}
            StreamWrite::Add {
                id, fields, trim, ..
            } => change.add(id, &fields, trim)?,
            StreamWrite::Trim(trim) => change.trim(trim)?,
            StreamWrite::Delete(ids) => change.delete(ids)?,
            StreamWrite::SetId {
                last,
                added,
                deleted,
            } => change.set_id(last, added, deleted)?,
            StreamWrite::Group(name, write) => change.change_group(name, write)?,
        }
        Ok(Reply::Stream(std::mem::take(&mut change.result).into()))
    })
}

/// The writes that add entries under new ids, and the reply for each.
pub(crate) fn add_each(
    state: &CollectionState<'_>,
    entries: &[&StreamFields],
) -> Result<(Writes, Vec<Reply>), RequestError> {
    planned(state, |change| change.add_each(entries))
}

fn planned<T>(
    state: &CollectionState<'_>,
    plan: impl FnOnce(&mut StreamChange<'_>) -> Result<T, RequestError>,
) -> Result<(Writes, T), RequestError> {
    let view = StreamView::open(
        state.partition,
        (state.kind, state.key),
        state.expiry,
        state.now_ms,
    )?;
    let mut change = StreamChange::of(&view, state.key);
    let result = plan(&mut change)?;
    if state.count == 0 && !change.writes.is_empty() {
        state.begin(&mut change.writes)?;
    }
    Ok((change.writes, result))
}
