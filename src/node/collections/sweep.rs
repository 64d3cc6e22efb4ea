//! One step of the removal of what has expired in one partition.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Lapse, Name, end_row, is_field, shared_key_of};
use netdb_store::exchange::Push;
use netdb_store::{ExpirySweep, Partition, StoreError, Write};

use super::clear::{remove_before_renewal, remove_ended};

/// What this node does for all replicas of a partition.
#[derive(Clone, Copy)]
pub(crate) struct SweepDuties {
    /// What this node deletes of the keys that only a write can remove: counters, strings with pages
    /// and collections.
    pub(crate) deletes: Option<ExpirySweep>,
    /// Whether this node is the first owner. That node reports the expiry of the values that every replica
    /// removes by itself, and deletes the expired elements of keys that have begun anew.
    pub(crate) is_first: bool,
    /// Whether this node has all but the most recent writes of every member.
    pub(crate) is_in_step: bool,
}

/// What a sweep leaves to be sent, even if it has failed midway.
#[derive(Default)]
pub(crate) struct Swept {
    pushes: Vec<Push>,
    lapses: Vec<(Bytes, Lapse)>,
    /// How many rows were removed without a push.
    values: usize,
}

impl Swept {
    pub(crate) fn sweep(
        &mut self,
        partition: &mut Partition,
        removal: &ExpirySweep,
        duties: SweepDuties,
    ) -> Result<(), StoreError> {
        let mut rows = Vec::new();
        let removed = self.remove(partition, removal, duties, &mut rows);
        let mut hashes = BTreeSet::new();
        for row in &rows {
            if is_field(row) {
                hashes.insert(shared_key_of(row));
            } else {
                self.lapses.push((shared_key_of(row), Lapse::Key))
            }
        }
        removed?;
        hashes
            .into_iter()
            .try_for_each(|key| self.close_hash(partition, key, removal.wall_ms))
    }

    /// How many rows the sweep has removed.
    pub(crate) fn rows(&self) -> usize {
        self.values + self.pushes.len()
    }

    /// The deletions to push, and what to tell subscribers.
    pub(crate) fn into_parts(self) -> (Vec<Push>, Vec<(Bytes, Lapse)>) {
        (self.pushes, self.lapses)
    }

    /// Adds the removed rows that this node reports to `told`.
    fn remove(
        &mut self,
        partition: &mut Partition,
        removal: &ExpirySweep,
        duties: SweepDuties,
        told: &mut Vec<Bytes>,
    ) -> Result<(), StoreError> {
        let mut ended = Vec::new();
        let expired = partition.expirer().expire(*removal, &mut ended);
        self.values += ended.len();
        told.extend(ended.into_iter().filter(|_| duties.is_first));
        expired?;
        if let Some(due) = &duties.deletes {
            for push in partition.expirer().end_counters(*due)? {
                told.extend((Name::of(&push.key) != Name::Page).then(|| push.key.clone()));
                self.pushes.push(push);
            }
            (self.pushes).append(&mut remove_ended(partition, due, duties.is_in_step, told)?);
        }
        let renewed = partition.expirer().take_renewed();
        if duties.is_first && !partition.rows().is_rebuilding() {
            remove_before_renewal(partition, renewed, removal.wall_ms, &mut self.pushes)?;
        }
        Ok(())
    }

    /// Reports that fields of a hash have expired. After the last field, deletes an expiry row that
    /// nothing else would remove.
    fn close_hash(
        &mut self,
        partition: &mut Partition,
        key: Bytes,
        wall_ms: u64,
    ) -> Result<(), StoreError> {
        if partition.rows().is_rebuilding()
            || partition.keys().elements(CollectionKind::Hash, &key)?.rows > 0
        {
            self.lapses.push((key, Lapse::Fields));
            return Ok(());
        }
        // An expiry time stays until it has come: it holds for fields that have not arrived yet.
        if !partition.keys().has_rows_of_elements(&key)?
            && partition.keys().expiry(&key, 0)?.ends_at_ms.is_none()
        {
            self.pushes.extend(partition.writer().write(
                end_row(&key),
                Write::Delete,
                None,
                wall_ms,
            )?);
        }
        self.lapses.push((key, Lapse::LastFields));
        Ok(())
    }
}
