//! The writes that change lists and sorted sets.

use std::ops::Range;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Score, Ticket};
use netdb_store::{OrderedView, Place, Write};

use super::clear::{Planned, Writes, lasting, placed};
use super::ranks::{rank_at, ranks_of, search, visit};
use super::state::CollectionState;
use netdb_replication::{
    ELEMENTS_MAX, KEYS_BYTES_MAX, OrderedResult, OrderedWrite, PutMode, Reply, RequestError,
    ScoreCondition, Side, Stretch, check_element_row, check_elements,
};

/// One change of a list or a sorted set while it is planned.
pub(crate) struct OrderedChange<'a> {
    state: &'a CollectionState<'a>,
    view: OrderedView<'a>,
    writes: Writes,
    result: OrderedResult,
    /// How a decision fills a list that it replaces, as `RENAME` and `SORT … STORE` do.
    filling: Option<PutMode>,
}

impl<'a> OrderedChange<'a> {
    pub(crate) fn of(state: &'a CollectionState<'a>) -> Result<Self, RequestError> {
        if !matches!(state.kind, CollectionKind::List | CollectionKind::SortedSet) {
            return Err(RequestError::WrongType);
        }
        Ok(Self {
            state,
            view: state.keys.ordered(state.kind, state.key, &state.expiry)?,
            writes: Writes::new(),
            result: OrderedResult::default(),
            filling: None,
        })
    }

    /// Makes the pushed items of a decision the new content of the list.
    pub(super) fn filling(mut self, only: PutMode) -> Self {
        self.filling = self.state.partition.is_draft().then_some(only);
        self
    }

    /// The writes of a change, and its result.
    pub(super) fn plan(mut self, write: OrderedWrite) -> Planned<OrderedResult> {
        use CollectionKind::{List, SortedSet};
        check_elements(write.rows())?;
        let (state, adds) = (self.state, write.adds());
        match (state.kind, write) {
            (List, OrderedWrite::Push { if_exists, .. }) if if_exists && state.count == 0 => {}
            (List, OrderedWrite::Push { side, items, .. }) => self.push(side, items)?,
            (List, OrderedWrite::SetAt { index, item }) => self.set_at(index, item)?,
            (
                List,
                OrderedWrite::Insert {
                    pivot,
                    side,
                    item,
                    skip,
                },
            ) => self.insert(pivot, side, item, skip)?,
            (
                List,
                OrderedWrite::RemoveEqual {
                    item,
                    from,
                    count,
                    skip,
                },
            ) => self.remove_equal(item, from, count, skip)?,
            (_, OrderedWrite::RemoveIn(stretch)) => self.remove_in(stretch)?,
            (_, OrderedWrite::Trim(start, stop)) => self.trim(start, stop)?,
            (SortedSet, OrderedWrite::Score { members, only }) => self.score(members, only)?,
            (
                SortedSet,
                OrderedWrite::Increase {
                    member,
                    amount,
                    only,
                },
            ) => self.increase(&member, amount, only)?,
            _ => return Err(RequestError::WrongType),
        }
        let (mut writes, mut result) = (self.writes, self.result);
        if adds {
            result.length = state.count + result.count;
            if !writes.is_empty() {
                state.begin(&mut writes)?;
            }
        } else {
            result.count = writes.len() as u64;
            result.length = state.count.saturating_sub(result.count);
            result.is_emptied = state.finish(&mut writes, result.count)?;
        }
        Ok((writes, result))
    }

    /// The writes that delete or claim elements at an end, and the reply.
    pub(super) fn take(mut self, side: Side, count: usize, ticket: Option<Ticket>) -> Planned {
        check_elements(count)?;
        let (mut elements, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
        // Only during a large change may the order have elements that are gone.
        let end = if self.state.partition.rows().is_arriving() && count > 0 {
            self.state.count
        } else {
            self.state.count.min(count as u64)
        };
        visit(&self.view, side, 0..end, |one| {
            let row = self.view.row(&one.key);
            bytes += row.len();
            self.writes
                .insert(row.clone(), ticket.map_or(Write::Delete, Write::Claim));
            rows.push(row);
            elements.push((one.name, one.value));
            rows.len() < count && bytes < KEYS_BYTES_MAX
        })?;
        let taken = rows.len() as u64;
        let is_emptied = match ticket {
            // The expiry stays for elements that come back.
            Some(_) => taken > 0 && taken == self.state.count,
            None => self.state.finish(&mut self.writes, taken)?,
        };
        Ok((
            self.writes,
            Reply::Taken {
                elements,
                rows,
                dot: None,
                is_emptied,
            },
        ))
    }

    /// The writes that claim one element for each of the first tickets, and the replies to these.
    pub(crate) fn claim_each(
        self,
        side: Side,
        mut tickets: impl ExactSizeIterator<Item = Ticket>,
    ) -> Planned<Vec<Reply>> {
        let count = self.state.count;
        let (mut writes, mut replies, mut bytes) = (self.writes, Vec::new(), 0);
        visit(
            &self.view,
            side,
            0..count.min(tickets.len() as u64),
            |one| {
                let row = self.view.row(&one.key);
                bytes += row.len();
                writes.extend(
                    tickets
                        .next()
                        .map(|ticket| (row.clone(), Write::Claim(ticket))),
                );
                replies.push(Reply::Taken {
                    elements: vec![(one.name, one.value)],
                    rows: vec![row],
                    dot: None,
                    is_emptied: one.rank + 1 == count,
                });
                bytes < KEYS_BYTES_MAX
            },
        )?;
        Ok((writes, replies))
    }

    fn put(&mut self, row: Bytes, value: Bytes) -> Result<(), RequestError> {
        check_element_row(row.len())?;
        self.writes.insert(row, lasting(value));
        Ok(())
    }

    fn push(&mut self, side: Side, items: Vec<Bytes>) -> Result<(), RequestError> {
        let stamp = self.state.partition.position_stamp();
        // A push that the decision has not seen counts as the later command, whenever it was made. So new
        // content takes the positions of the earliest time.
        let (ordinals, now_ms) = match self.filling {
            None => (self.view.ordinals(), self.state.now_ms),
            Some(PutMode::These) => (None, 0),
            Some(_) => (self.view.ordinals(), 0),
        };
        let (first, last) = ordinals.unzip();
        self.result.count = items.len() as u64;
        self.result.added = !u64::MAX.unbounded_shl(items.len() as u32);
        for (n, item) in (0..).zip(items) {
            let position = match side {
                Side::First => stamp.before(first, now_ms, n),
                Side::Last => stamp.behind(last, now_ms, n),
            };
            self.put(self.view.row(&position), item)?;
        }
        Ok(())
    }

    fn set_at(&mut self, index: i64, item: Bytes) -> Result<(), RequestError> {
        if let Some(rank) = rank_at(index, self.state.count)
            && let Some(key) = self.view.keys(false, rank, 1)?.pop()
            && self.view.element(&key)?.is_some()
        {
            self.result.changed = 1;
            self.put(self.view.row(&key), item)?;
        }
        Ok(())
    }

    fn insert(
        &mut self,
        pivot: Box<Bytes>,
        side: Side,
        item: Bytes,
        skip: u64,
    ) -> Result<(), RequestError> {
        let mut found = None;
        let ranks = skip..self.state.count;
        let skip = search(&self.view, &pivot, Side::First, ranks, |one| {
            found = (one.value == *pivot).then_some(one.rank);
            found.is_none()
        })?;
        let Some(rank) = found else {
            let rest = OrderedWrite::Insert {
                pivot,
                side,
                item,
                skip,
            };
            self.result.rest = (skip < self.state.count).then(|| rest.into());
            return Ok(());
        };
        let neighbours = match rank.checked_sub(u64::from(side == Side::First)) {
            Some(left) => self.view.keys(false, left, 2)?,
            None => Vec::new(),
        };
        let [left, right] = &neighbours[..] else {
            return self.push(side, vec![item]);
        };
        let position = self.state.partition.position_stamp().between(left, right);
        self.result.count = 1;
        self.put(self.view.row(&position), item)
    }

    fn remove_equal(
        &mut self,
        item: Bytes,
        from: Side,
        count: u64,
        skip: u64,
    ) -> Result<(), RequestError> {
        let end = if count == 0 { 0 } else { self.state.count };
        let most = count.min(ELEMENTS_MAX as u64) as usize;
        let reached = search(&self.view, &item, from, skip..end, |one| {
            if one.value == item {
                self.writes.insert(self.view.row(&one.key), Write::Delete);
            }
            self.writes.len() < most
        })?;
        let removed = self.writes.len() as u64;
        let rest = OrderedWrite::RemoveEqual {
            item,
            from,
            count: count - removed,
            skip: reached - removed,
        };
        self.result.rest = (removed < count && reached < end).then(|| rest.into());
        Ok(())
    }

    /// Deletes the first elements with these ranks, while the step has room. Returns how many.
    fn remove_ranks(&mut self, ranks: Range<u64>) -> Result<u64, RequestError> {
        let before = self.writes.len();
        let end = ranks.end.min(ranks.start + (ELEMENTS_MAX - before) as u64);
        visit(&self.view, Side::First, ranks.start..end, |one| {
            self.writes.insert(self.view.row(&one.key), Write::Delete);
            true
        })?;
        Ok((self.writes.len() - before) as u64)
    }

    fn remove_in(&mut self, stretch: Stretch) -> Result<(), RequestError> {
        let Range { start, end } = ranks_of(&self.view, &stretch, Side::First)?;
        let removed = self.remove_ranks(start..end)?;
        if removed > 0 && removed < end - start {
            let rest = match stretch {
                Stretch::Ranks(..) => {
                    Stretch::Ranks(start.cast_signed(), (end - removed - 1).cast_signed())
                }
                by_value => by_value,
            };
            self.result.rest = Some(OrderedWrite::RemoveIn(rest).into());
        }
        Ok(())
    }

    fn trim(&mut self, start: i64, stop: i64) -> Result<(), RequestError> {
        let kept = ranks_of(&self.view, &Stretch::Ranks(start, stop), Side::First)?;
        if kept.is_empty() {
            return self.remove_in(Stretch::ALL);
        }
        let before = self.remove_ranks(0..kept.start)?;
        let removed = before + self.remove_ranks(kept.end..self.state.count)?;
        if removed > 0 && self.state.count - removed > kept.end - kept.start {
            let [start, stop] =
                [kept.start, kept.end - 1].map(|rank| (rank - before).cast_signed());
            self.result.rest = Some(OrderedWrite::Trim(start, stop).into());
        }
        Ok(())
    }

    fn score_of(&self, member: &[u8]) -> Result<Option<Score>, RequestError> {
        let shown = self.state.element(member)?;
        Ok(shown.and_then(|version| Score::of_value(&version.value)))
    }

    fn count_score(&mut self, old: Option<Score>, new: Score) {
        self.result.count += u64::from(old.is_none());
        self.result.changed += u64::from(old.is_some_and(|old| old != new));
    }

    fn score(
        &mut self,
        members: Vec<(Bytes, Score)>,
        only: ScoreCondition,
    ) -> Result<(), RequestError> {
        for (at, (member, new)) in (0..).zip(members) {
            let row = self.state.row(&member)?;
            // A member that is named again has the score and the place of its earlier write.
            let earlier = self.writes.get(&row);
            let old = match earlier {
                Some(Write::Insert { value, .. }) => Score::of_value(value),
                _ => self.score_of(&member)?,
            };
            let place = earlier.and_then(Write::place).or(Some(Place {
                at,
                is_new: old.is_none(),
            }));
            // An unchanged score is written too, so that the member survives a concurrent removal.
            if only.allows(old, new) {
                self.count_score(old, new);
                let bit = |is_so: bool| u64::from(is_so).unbounded_shl(at);
                self.result.added |= bit(old.is_none());
                self.result.rescored |= bit(old.is_some_and(|old| old != new));
                self.writes.insert(row, placed(new.to_value(), None, place));
            }
        }
        Ok(())
    }

    fn increase(
        &mut self,
        member: &[u8],
        amount: Score,
        only: ScoreCondition,
    ) -> Result<(), RequestError> {
        let (row, old) = (self.state.row(member)?, self.score_of(member)?);
        if only.absent && old.is_some() {
            return Ok(());
        }
        let new = old
            .unwrap_or(Score::ZERO)
            .checked_add(amount)
            .ok_or(RequestError::ScoreNotANumber)?;
        if only.allows(old, new) {
            self.count_score(old, new);
            self.result.score = Some(new);
            let gone_before_ms = self.state.expiry.gone_before_ms;
            self.writes.insert(
                row,
                Write::Increase {
                    amount,
                    gone_before_ms,
                },
            );
        }
        Ok(())
    }
}
