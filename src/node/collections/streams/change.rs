//! One change of a stream while it is planned. Its reads do not see its own writes.

use bytes::Bytes;
use netdb_core::object::StreamId;
use netdb_store::Write;

use super::names::EntryName;
use super::records::{PendingRecord, StreamRecord};
use super::view::StreamView;
use crate::collections::clear::{Writes, lasting};
use netdb_replication::{
    RequestError, STREAM_STEP_MAX, StreamResult, check_element_row, check_step_names,
};

pub(super) struct StreamChange<'a> {
    pub(super) view: &'a StreamView<'a>,
    pub(super) key: &'a Bytes,
    /// Whether a large trim may hide its entries, and leave their rows to the sweep.
    pub(super) may_cut: bool,
    pub(super) writes: Writes,
    pub(super) result: StreamResult,
}

impl<'a> StreamChange<'a> {
    pub(super) fn of(view: &'a StreamView<'a>, key: &'a Bytes) -> Self {
        Self {
            view,
            key,
            may_cut: false,
            writes: Writes::new(),
            result: StreamResult::default(),
        }
    }

    pub(super) fn put(&mut self, name: &[u8], value: Bytes) -> Result<(), RequestError> {
        let row = self.view.order.row(name);
        check_element_row(row.len())?;
        check_step_names(row.len(), self.writes.len() + 1)?;
        self.writes.insert(row, lasting(value));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        self.writes.insert(self.view.order.row(name), Write::Delete);
    }

    /// Makes an entry pending.
    pub(super) fn hold(
        &mut self,
        group: &[u8],
        name: &EntryName,
        record: PendingRecord,
    ) -> Result<(), RequestError> {
        self.put(&name.pending(group), record.encoded()?)?;
        self.put(&name.held(group), Bytes::new())
    }

    pub(super) fn release(&mut self, group: &[u8], name: &EntryName) {
        self.remove(&name.pending(group));
        self.remove(&name.held(group));
    }

    /// Passes ids to `each`, and returns those that need another step. An id that comes again is
    /// one of them, since it must see what was written for it.
    pub(super) fn for_ids(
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
