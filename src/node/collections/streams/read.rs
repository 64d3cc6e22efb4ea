//! Reads of a stream, and whether blocked readers have something to read.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, StreamId};
use netdb_store::Keys;

use super::StreamView;
use super::names::{self, ENTRIES, GROUPS};
use super::records::{ConsumerRecord, GroupRecord, PendingRecord};
use netdb_replication::{
    ConsumerSummary, ELEMENTS_MAX, GroupSummary, PendingEntry, RequestError, STREAM_STEP_MAX, Side,
    StreamEntry, StreamRead, StreamResult, StreamSpan, StreamStep, StreamSummary, StreamWait,
    check_elements,
};

impl StreamView<'_> {
    pub(crate) fn answer(&self, read: StreamRead) -> Result<StreamResult, RequestError> {
        let mut result = StreamResult::default();
        let summary = || self.summary(&self.head()?);
        let rest = match read {
            StreamRead::Summary => {
                result.summary = self.exists()?.then_some(summary()?);
                None
            }
            StreamRead::Entries(span) => {
                let most = span.count.min(2 * ELEMENTS_MAX as u64) as usize;
                let rest = self.walk(ENTRIES, span, most, |_, twins| {
                    self.show(twins, &mut result.entries).map(|()| true)
                })?;
                rest.filter(|rest| rest.count > 0).map(StreamRead::Entries)
            }
            StreamRead::Group(name) => {
                result.groups.push(self.group_summary(&summary()?, name)?);
                None
            }
            StreamRead::Groups(from) => {
                self.check_exists()?;
                let ((page, next), stream) = (self.page(GROUPS, &from)?, summary()?);
                for name in page {
                    result.groups.push(self.group_summary(&stream, name)?);
                }
                next.map(StreamRead::Groups)
            }
            StreamRead::Consumers { group, from } => {
                result
                    .groups
                    .push(self.group_summary(&summary()?, group.clone())?);
                let (page, next) = self.page(&names::consumers_of(&group), &from)?;
                for name in page {
                    result.consumers.push(self.consumer_summary(&group, name)?);
                }
                next.map(|from| StreamRead::Consumers { group, from })
            }
            StreamRead::Pending {
                group,
                consumer,
                span,
                idle_ms,
            } => {
                let rest = self.pending(
                    &group,
                    consumer.as_ref(),
                    span,
                    idle_ms,
                    &mut result.pending,
                )?;
                rest.map(|span| StreamRead::Pending {
                    group,
                    consumer,
                    span,
                    idle_ms,
                })
            }
            StreamRead::Ids(span) => {
                let most = span.count.min(STREAM_STEP_MAX as u64) as usize;
                self.walk(ENTRIES, span, most, |id, _| {
                    result.entries.push(StreamEntry { id, fields: None });
                    Ok(true)
                })?;
                None
            }
            StreamRead::Needed { group, ids } => {
                result.entries = self.needed(&group, &ids)?;
                None
            }
        };
        result.rest = rest.map(StreamStep::Read);
        Ok(result)
    }

    fn needed(&self, name: &[u8], ids: &[StreamId]) -> Result<Vec<StreamEntry>, RequestError> {
        check_elements(ids.len())?;
        let mut group = self.group(name)?;
        group.forget(self.head()?.forgotten);
        let (pending, mut needed) = (names::pending_of(name), Vec::new());
        for &id in ids {
            if id > group.last
                || !self.twins(&pending, id)?.is_empty()
                || self.is_late(&group, id)?
            {
                needed.push(StreamEntry { id, fields: None });
            }
        }
        Ok(needed)
    }

    /// Some names of groups or consumers, and the next one.
    fn page(
        &self,
        prefix: &[u8],
        from: &[u8],
    ) -> Result<(Vec<Bytes>, Option<Bytes>), RequestError> {
        let mut page = self.names(prefix, from, STREAM_STEP_MAX + 1)?;
        let next = page.get(STREAM_STEP_MAX).cloned();
        page.truncate(STREAM_STEP_MAX);
        Ok((page, next))
    }

    fn group_summary(
        &self,
        stream: &StreamSummary,
        name: Bytes,
    ) -> Result<GroupSummary, RequestError> {
        let (group, pending) = (self.group(&name)?, names::pending_of(&name));
        let counted = group
            .read
            .filter(|_| stream.length > 0 && stream.is_whole_from(group.last));
        let read = counted.or(stream.added_through(group.last));
        Ok(GroupSummary {
            consumers: self.count(&names::consumers_of(&name), &[])?,
            pending: self.count(&pending, &[])?,
            pending_ends: self
                .end(&pending, Side::First)?
                .zip(self.end(&pending, Side::Last)?),
            last: group.last,
            read: group.read,
            lag: read.map(|read| stream.added.wrapping_sub(read).cast_signed()),
            name,
        })
    }

    fn consumer_summary(&self, group: &[u8], name: Bytes) -> Result<ConsumerSummary, RequestError> {
        let ConsumerRecord { seen_ms, active_ms } = self
            .record(&names::consumer(group, &name))?
            .unwrap_or_default();
        let pending = self.count(&names::held_by(group, &name), &[])?;
        Ok(ConsumerSummary {
            name,
            pending,
            seen_ms,
            active_ms,
        })
    }

    fn pending(
        &self,
        group: &Bytes,
        consumer: Option<&Bytes>,
        span: StreamSpan,
        idle_ms: u64,
        found: &mut Vec<PendingEntry>,
    ) -> Result<Option<StreamSpan>, RequestError> {
        self.group(group)?;
        let prefix = consumer.map_or(names::pending_of(group), |name| names::held_by(group, name));
        let rest = self.walk(&prefix, span, ELEMENTS_MAX, |id, twins| {
            let before = found.len();
            for name in twins {
                let name = name.held_by(consumer.unwrap_or(&name.consumer));
                if let Some(PendingRecord {
                    delivered_ms,
                    deliveries,
                }) = self.record(&name.pending(group))?
                    && self.now_ms.saturating_sub(delivered_ms) >= idle_ms
                {
                    found.push(PendingEntry {
                        id,
                        consumer: name.consumer,
                        delivered_ms,
                        deliveries,
                    });
                }
            }
            Ok(found.len() > before)
        })?;
        Ok(rest.filter(|rest| rest.count > 0))
    }

    fn count_after(&self, id: StreamId) -> Result<u64, RequestError> {
        id.next()
            .map_or(Ok(0), |low| self.count(ENTRIES, &low.to_bytes()))
    }
}

/// How many of the clients that wait for this may find something now.
pub(crate) fn callable(
    keys: Keys<'_>,
    key: &[u8],
    wait: &StreamWait,
    wall_ms: u64,
) -> Result<u64, RequestError> {
    const ALL: u64 = u64::MAX;
    let expiry = keys.expiry(key, wall_ms)?;
    let view = StreamView::open(keys, CollectionKind::Stream, key, expiry, wall_ms)?;
    let group = match wait {
        StreamWait::After(id) => return Ok(if view.count_after(*id)? > 0 { ALL } else { 0 }),
        StreamWait::Group(name) => view.record::<GroupRecord>(&names::group(name))?,
    };
    let Some(mut group) = group else {
        return Ok(ALL);
    };
    let late = view.late(&view.head()?, &mut group)?;
    Ok(view.count_after(group.last)? + late.found.len() as u64 + u64::from(late.is_unfinished))
}
