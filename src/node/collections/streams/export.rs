//! A stream as the parts of an RDB file, one entry or group at a time.

use bytes::Bytes;
use netdb_core::object::StreamId;
use netdb_replication::RequestError;
use netdb_resp::rdb::{RdbGroup, RdbId, RdbPart, RdbPending};

use super::StreamView;
use super::names::{self, ENTRIES, EntryName, GROUPS, HEAD};
use super::records::{ConsumerRecord, GroupRecord, MALFORMED, PendingRecord, StreamHead};

/// Names that are listed at once: some blocks of the stream's tree.
const NAMES_AT_ONCE: usize = 1024;

impl StreamView<'_> {
    /// Passes on the entries, twins included, then the state, then the groups.
    pub(crate) fn for_each_part<E: From<RequestError>>(
        &self,
        each: &mut dyn FnMut(RdbPart) -> Result<(), E>,
    ) -> Result<(), E> {
        // The tree of a stream outlasts its deletion while the rows are removed.
        if self.partition.is_arriving() && self.record::<StreamHead>(HEAD)?.is_none() {
            return Ok(());
        }
        self.for_each_name(ENTRIES, |name| {
            let name = EntryName::parse(name).ok_or(MALFORMED)?;
            let words = self
                .entry(&name)?
                .map(|entry| entry.fields.words().collect());
            words.map_or(Ok(()), |words| each(RdbPart::Entry(pair(name.id), words)))
        })?;
        let summary = self.summary(&self.head()?)?;
        each(RdbPart::Stream {
            last: pair(summary.last),
            deleted: pair(summary.deleted),
            added: summary.added,
        })?;
        self.for_each_name(GROUPS, |name| {
            match self.whole_group(name, summary.added)? {
                Some(group) => each(RdbPart::Group(group.into())),
                None => Ok(()),
            }
        })
    }

    /// A group of a stream to which so many entries were `added`.
    fn whole_group(&self, name: Bytes, added: u64) -> Result<Option<RdbGroup>, RequestError> {
        let Some(record) = self.record::<GroupRecord>(&names::group(&name))? else {
            return Ok(None);
        };
        let mut group = RdbGroup {
            name: name.clone(),
            last: pair(record.last),
            read: record.read.map(|read| read.min(added)),
            ..RdbGroup::default()
        };
        self.for_each_name::<RequestError>(&names::consumers_of(&name), |consumer| {
            let record = self.record::<ConsumerRecord>(&names::consumer(&name, &consumer))?;
            (group.consumers).extend(record.map(|of| (consumer, (of.seen_ms, of.active_ms))));
            Ok(())
        })?;
        self.for_each_name::<RequestError>(&names::pending_of(&name), |entry| {
            let entry = EntryName::parse(entry).ok_or(MALFORMED)?;
            if let Some(record) = self.record::<PendingRecord>(&entry.pending(&name))? {
                group.pending.entry(pair(entry.id)).or_insert(RdbPending {
                    consumer: entry.consumer,
                    delivered_ms: record.delivered_ms,
                    deliveries: record.deliveries,
                });
            }
            Ok(())
        })?;
        Ok(Some(group))
    }

    /// Passes on what follows `prefix` in the names that have it.
    fn for_each_name<E: From<RequestError>>(
        &self,
        prefix: &[u8],
        mut each: impl FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut next = Some(Vec::new());
        while let Some(low) = next {
            let names = self.names(prefix, &low, NAMES_AT_ONCE)?;
            next = names
                .get(NAMES_AT_ONCE - 1)
                .map(|last| [last, &[0][..]].concat());
            names.into_iter().try_for_each(&mut each)?;
        }
        Ok(())
    }
}

fn pair(id: StreamId) -> RdbId {
    (id.ms, id.number)
}
