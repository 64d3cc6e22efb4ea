//! One change of a stream while it is planned. Its reads do not see its own writes.

mod consumers;
mod cutting;
mod entries;
mod groups;

use bytes::Bytes;
use netdb_core::object::StreamId;
use netdb_store::Write;

use super::names::EntryName;
use super::records::{PendingRecord, StreamRecord};
use crate::collections::clear::{Planned, Writes, lasting};
use crate::collections::state::CollectionState;
use crate::collections::streams::StreamView;
use netdb_replication::{
    Reply, RequestError, STREAM_STEP_MAX, StreamResult, StreamWrite, check_element_row,
    check_step_names,
};

pub(crate) use entries::add_each;

struct StreamChange<'a> {
    view: &'a StreamView<'a>,
    key: &'a Bytes,
    /// Whether a large trim may hide its entries, and leave their rows to the sweep.
    may_cut: bool,
    writes: Writes,
    result: StreamResult,
}

impl StreamChange<'_> {
    fn put(&mut self, name: &[u8], value: Bytes) -> Result<(), RequestError> {
        let row = self.view.order.row(name);
        check_element_row(row.len())?;
        check_step_names(row.len(), self.writes.len() + 1)?;
        self.writes.insert(row, lasting(value));
        Ok(())
    }

    fn remove(&mut self, name: &[u8]) {
        self.writes.insert(self.view.order.row(name), Write::Delete);
    }

    /// Makes an entry pending.
    fn hold(
        &mut self,
        group: &[u8],
        name: &EntryName,
        record: PendingRecord,
    ) -> Result<(), RequestError> {
        self.put(&name.pending(group), record.encoded()?)?;
        self.put(&name.held(group), Bytes::new())
    }

    fn release(&mut self, group: &[u8], name: &EntryName) {
        self.remove(&name.pending(group));
        self.remove(&name.held(group));
    }

    /// Passes ids to `each`, and returns those that need another step. An id that comes again is
    /// one of them, since it must see what was written for it.
    fn for_ids(
        &mut self,
        mut ids: Vec<StreamId>,
        mut each: impl FnMut(&mut Self, StreamId) -> Result<(), RequestError>,
    ) -> Result<Option<Vec<StreamId>>, RequestError> {
        for (at, id) in ids.iter().enumerate() {
            if at == STREAM_STEP_MAX || self.view.is_full() || ids[..at].contains(id) {
                return Ok(Some(ids.split_off(at)));
            }
            each(self, *id)?;
        }
        Ok(None)
    }
}

/// The writes of a change, and its reply.
pub(crate) fn plan(state: &CollectionState<'_>, write: StreamWrite, may_cut: bool) -> Planned {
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

fn planned<T>(
    state: &CollectionState<'_>,
    plan: impl FnOnce(&mut StreamChange<'_>) -> Result<T, RequestError>,
) -> Planned<T> {
    let view = StreamView::open(
        state.keys,
        state.kind,
        state.key,
        state.expiry,
        state.now_ms,
    )?;
    let mut change = StreamChange {
        view: &view,
        key: state.key,
        may_cut: false,
        writes: Writes::new(),
        result: StreamResult::default(),
    };
    let result = plan(&mut change)?;
    if state.count == 0 && !change.writes.is_empty() {
        state.begin(&mut change.writes)?;
    }
    Ok((change.writes, result))
}
