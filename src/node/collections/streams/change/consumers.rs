//! The writes that hand entries to a consumer.
//!
//! An acknowledgement does not say which of two twins it means. So while one is pending, a consumer
//! that reads or claims their id again gets both.

use bytes::Bytes;
use netdb_core::object::StreamId;

use super::StreamChange;
use crate::collections::streams::names::{self, ENTRIES, EntryName};
use crate::collections::streams::records::{
    ConsumerRecord, GroupRecord, PendingRecord, StreamRecord,
};
use netdb_replication::{
    ClaimTerms, ConsumerWrite, KEYS_BYTES_MAX, NAMED_MAX, RequestError, STREAM_STEP_MAX,
    StreamEntry, StreamSpan,
};

/// A consumer that finds nothing is noted as seen only so often: polling must not be a write each
/// time.
const SEEN_EVERY_MS: u64 = 100;

/// A pending entry of another primary may arrive before its entry. If the head does not say that the
/// entry was removed, it counts as gone after this time.
const ARRIVAL_MS_MAX: u64 = 60_000;

/// The most entries that one step hands to a consumer. Other clients write between two steps, so this covers
/// the usual sizes of batches. Each entry changes up to four rows.
const HANDED_OUT_MAX: usize = NAMED_MAX / 4;

/// The consumer of one change, and its group.
struct ServedConsumer<'a> {
    group: &'a Bytes,
    name: &'a Bytes,
    progress: GroupRecord,
    /// Whether this change has made an entry pending for the consumer.
    is_active: bool,
}

/// What is left to do after a step.
type ConsumerRest = Result<Option<ConsumerWrite>, RequestError>;

impl StreamChange<'_> {
    pub(super) fn serve(
        &mut self,
        group: &Bytes,
        name: &Bytes,
        write: ConsumerWrite,
    ) -> ConsumerRest {
        let (before, now_ms) = (self.view.group(group)?, self.view.now_ms);
        let known: Option<ConsumerRecord> = self.view.record(&names::consumer(group, name))?;
        let to = &mut ServedConsumer {
            group,
            name,
            progress: before.clone(),
            is_active: false,
        };
        let rest = match write {
            ConsumerWrite::Create if known.is_some() => return Ok(None),
            ConsumerWrite::Create => None,
            ConsumerWrite::Deliver { count, needs_ack } => self.deliver(to, count, needs_ack)?,
            ConsumerWrite::Repeat(span) => self.repeat(to, span)?,
            ConsumerWrite::Claim(ids, terms) => {
                if terms.last > to.progress.last {
                    to.progress.last = terms.last;
                    to.progress.forget(terms.last);
                }
                let rest = self.for_ids(ids, |change, id| change.claim(to, id, terms).map(drop))?;
                rest.map(|ids| ConsumerWrite::Claim(ids, terms))
            }
            ConsumerWrite::Search {
                span,
                attempts,
                terms,
            } => self.search(to, span, attempts, terms)?,
        };
        if to.progress != before {
            self.put(&names::group(group), to.progress.encoded()?)?;
        }
        let is_due = known.is_none_or(|known| now_ms.abs_diff(known.seen_ms) >= SEEN_EVERY_MS);
        if is_due || !self.writes.is_empty() {
            let active_ms = to
                .is_active
                .then_some(now_ms)
                .or(known.and_then(|known| known.active_ms));
            self.put(
                &names::consumer(group, name),
                ConsumerRecord {
                    seen_ms: now_ms,
                    active_ms,
                }
                .encoded()?,
            )?;
        }
        self.result.has_changed_consumers = known.is_none();
        Ok(rest)
    }

    /// How many of `count` entries this step hands out. Each pending entry repeats the names of its key, group
    /// and consumer, so long names make the step smaller.
    fn step_size(&self, to: &ServedConsumer<'_>, count: u64) -> usize {
        let name_bytes = self.key.len() + to.group.len() + to.name.len();
        let most = (KEYS_BYTES_MAX / name_bytes.max(1)).clamp(STREAM_STEP_MAX, HANDED_OUT_MAX);
        count.min(most as u64) as usize
    }

    /// Hands out late entries, or if there are none, those after the group's last id.
    fn deliver(
        &mut self,
        to: &mut ServedConsumer<'_>,
        mut count: u64,
        needs_ack: bool,
    ) -> ConsumerRest {
        let (view, most) = (self.view, self.step_size(to, count));
        let head = view.head()?;
        let late = view.late(&head, &mut to.progress)?;
        if late.is_unfinished || !late.found.is_empty() {
            for name in late.found.iter().take(most).take_while(|_| !view.is_full()) {
                self.hand_out(to, name, needs_ack)?;
                to.progress.read = None;
                count -= 1;
            }
        } else {
            let stream = view.summary(&head)?;
            let span = StreamSpan::after(to.progress.last, count);
            let rest = view.walk(ENTRIES, span, most, |id, twins| {
                let counted = to
                    .progress
                    .read
                    .filter(|_| stream.is_whole_from(to.progress.last))
                    .map(|read| read.saturating_add(twins.len() as u64));
                (to.progress.last, to.progress.read) = (id, counted.or(stream.added_through(id)));
                for name in twins {
                    self.hand_out(to, name, needs_ack)?;
                }
                Ok(true)
            })?;
            count = rest.map_or(0, |rest| rest.count);
        }
        Ok((count > 0).then_some(ConsumerWrite::Deliver { count, needs_ack }))
    }

    fn hand_out(
        &mut self,
        to: &mut ServedConsumer<'_>,
        name: &EntryName,
        needs_ack: bool,
    ) -> Result<(), RequestError> {
        let (entry, id) = (self.view.entry(name)?, name.id);
        let since = entry.as_ref().map_or(id, |entry| entry.since.min(id));
        to.progress.cover(name.writer, (since, id));
        let Some(entry) = entry else {
            return Ok(());
        };
        self.result.entries.push(StreamEntry {
            id,
            fields: Some(entry.fields),
        });
        if !needs_ack {
            return Ok(());
        }
        // The entry is pending already if the group was moved back.
        for earlier in self.view.twins(&names::pending_of(to.group), id)? {
            if earlier.writer == name.writer {
                self.release(to.group, &earlier);
            }
        }
        to.is_active = true;
        let record = PendingRecord {
            delivered_ms: self.view.now_ms,
            deliveries: 1,
        };
        self.hold(to.group, &name.held_by(to.name), record)
    }

    fn repeat(&mut self, to: &ServedConsumer<'_>, span: StreamSpan) -> ConsumerRest {
        let view = self.view;
        let rest = view.walk(
            &names::held_by(to.group, to.name),
            span,
            self.step_size(to, span.count),
            |id, held| {
                let entries = view.twins(ENTRIES, id)?;
                if entries.is_empty() {
                    self.result.entries.push(StreamEntry { id, fields: None });
                    return Ok(true);
                }
                for name in held.iter().map(|name| name.held_by(to.name)) {
                    let before: PendingRecord =
                        view.record(&name.pending(to.group))?.unwrap_or_default();
                    let deliveries = before.deliveries.saturating_add(1);
                    self.hold(
                        to.group,
                        &name,
                        PendingRecord {
                            delivered_ms: view.now_ms,
                            deliveries,
                        },
                    )?;
                }
                view.show(&entries, &mut self.result.entries).map(|()| true)
            },
        )?;
        Ok(rest
            .filter(|rest| rest.count > 0)
            .map(ConsumerWrite::Repeat))
    }

    /// Returns whether the entry was taken over, or dropped because it is deleted.
    fn claim(
        &mut self,
        to: &mut ServedConsumer<'_>,
        id: StreamId,
        terms: ClaimTerms,
    ) -> Result<bool, RequestError> {
        let (view, now_ms) = (self.view, self.view.now_ms);
        let pending = view.twins(&names::pending_of(to.group), id)?;
        let entries = view.twins(ENTRIES, id)?;
        let mut before = PendingRecord {
            delivered_ms: 0,
            deliveries: u64::from(pending.is_empty()),
        };
        for name in &pending {
            before = before.join(view.record(&name.pending(to.group))?.unwrap_or_default());
        }
        let idle_ms = now_ms.saturating_sub(before.delivered_ms);
        let is_due = match (pending.is_empty(), entries.is_empty()) {
            (true, is_gone) => terms.is_forced && !is_gone,
            (false, true) => {
                let writer = pending[0].writer;
                !view.keys.lacks_writes_of(writer)
                    && (idle_ms >= ARRIVAL_MS_MAX || view.head()?.has_removed(writer, id))
            }
            (false, false) => idle_ms >= terms.idle_ms,
        };
        if !is_due {
            return Ok(false);
        }
        for name in &pending {
            self.release(to.group, name);
        }
        let record = PendingRecord {
            delivered_ms: terms.delivered_ms.unwrap_or(now_ms).min(now_ms),
            deliveries: terms
                .deliveries
                .unwrap_or(before.deliveries.saturating_add(u64::from(!terms.is_brief))),
        };
        for name in &entries {
            self.hold(to.group, &name.held_by(to.name), record)?;
            to.is_active = true;
        }
        if entries.is_empty() {
            self.result.gone.push(id);
        } else if terms.is_brief {
            self.result
                .entries
                .extend(entries.iter().map(|_| StreamEntry { id, fields: None }));
        } else {
            view.show(&entries, &mut self.result.entries)?;
        }
        Ok(true)
    }

    fn search(
        &mut self,
        to: &mut ServedConsumer<'_>,
        span: StreamSpan,
        mut attempts: u64,
        terms: ClaimTerms,
    ) -> ConsumerRest {
        let (view, most) = (self.view, self.step_size(to, attempts));
        let rest = view.walk(&names::pending_of(to.group), span, most, |id, _| {
            attempts -= 1;
            self.claim(to, id, terms)
        })?;
        self.result.id = Some(rest.map_or(StreamId::MIN, |rest| rest.low));
        let rest = rest.filter(|rest| rest.count > 0 && attempts > 0);
        Ok(rest.map(|span| ConsumerWrite::Search {
            span,
            attempts,
            terms,
        }))
    }
}
