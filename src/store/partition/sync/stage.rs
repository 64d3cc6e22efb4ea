//! The received pieces of a full sync (PROTOCOL 3.6): in memory if they are small, otherwise on a
//! [`Shelf`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet, Entry};
use netdb_core::object::Row;

use super::shelf::{Shelf, Shelves};
use crate::Refusal;
use crate::exchange::FullRows;
use crate::partition::table::row_bytes;

/// The received pieces of a running full sync.
#[derive(Debug, Default)]
pub(crate) struct Stage {
    session: u64,
    next: u32,
    rows: BTreeMap<Bytes, Row>,
    live: DotSet,
    shelf: Option<Shelf>,
    bytes: usize,
    /// Counts of rows and live dots on the shelf.
    rows_aside: u64,
    live_aside: u64,
    /// Whether a piece contradicts itself.
    is_odd: bool,
}

/// Where and when to put pieces on a shelf.
pub(crate) struct Aside<'a> {
    /// The most bytes of rows in memory.
    pub(crate) memory_max: usize,
    pub(crate) shelves: &'a mut Shelves,
    /// The clock of this replica.
    pub(crate) clock: &'a Clock,
}

impl Stage {
    /// Whether as many rows and live dots as `totals` counts have arrived, all within `clock`.
    pub(crate) fn is_whole(&self, totals: (u64, u64), clock: &Clock) -> bool {
        let counts = match &self.shelf {
            Some(_) => (self.rows_aside, self.live_aside),
            None => (self.rows.len() as u64, self.live.count()),
        };
        let mut dots = self.rows.values().flat_map(|row| row.versions.dots());
        counts == totals
            && !self.is_odd
            && clock.covers(&self.live)
            && dots.all(|dot| self.live.contains(dot))
    }

    /// Stores a piece, unless it was stored before.
    pub(crate) fn take(&mut self, piece: FullRows, aside: Aside<'_>) -> Result<(), Refusal> {
        if piece.session != self.session || piece.sequence > self.next {
            return Err(Refusal::UnknownSession);
        }
        if piece.sequence < self.next {
            return Ok(());
        }
        self.add(piece.rows, &piece.live, aside)
    }

    /// Stores the rows and live dots of the next piece.
    pub(crate) fn add(
        &mut self,
        rows: Vec<(Bytes, Row)>,
        live: &DotSet,
        aside: Aside<'_>,
    ) -> Result<(), Refusal> {
        if self.shelf.is_some() {
            self.put_aside(rows, live, &aside)?;
        } else {
            const PER_RUN: usize = 64;
            self.bytes += live.len() * PER_RUN;
            for (key, row) in rows {
                self.bytes += row_bytes(&key, &row);
                if self.rows.insert(key, row).is_some() {
                    return Err(Refusal::CoversMismatch);
                }
            }
            self.live.join(live);
            if self.bytes >= aside.memory_max {
                self.shelf = Some(aside.shelves.take());
                let rows = std::mem::take(&mut self.rows).into_iter().collect();
                let live = std::mem::take(&mut self.live);
                self.put_aside(rows, &live, &aside)?;
            }
        }
        self.next = self.next.saturating_add(1);
        Ok(())
    }

    /// Puts a piece on the shelf. A live dot is stored only if it came without its row and the
    /// local clock contains it, because the merge needs no others.
    fn put_aside(
        &mut self,
        rows: Vec<(Bytes, Row)>,
        live: &DotSet,
        aside: &Aside<'_>,
    ) -> Result<(), Refusal> {
        let Some(shelf) = &self.shelf else {
            return Ok(());
        };
        let mut keys = BTreeSet::new();
        for (key, _) in &rows {
            let was_there = shelf.row(key).map_err(|_| Refusal::Unkept)?.is_some();
            if was_there || !keys.insert(key) {
                return Err(Refusal::CoversMismatch);
            }
        }
        let dots = rows.iter().flat_map(|(_, row)| row.versions.dots());
        let with_rows: DotSet = dots.collect();
        let mut alone = DotSet::new();
        for (actor, runs) in live.actors() {
            let all = Entry::of_runs(runs);
            let unknown = all.minus(&aside.clock.entry(actor).unwrap_or_default());
            let known = Entry::of_runs(&all.minus(&Entry::of_runs(&unknown)));
            let mut of_rows = with_rows.actors().filter(|(other, _)| *other == actor);
            let of_rows = of_rows.next().map(|(_, runs)| Entry::of_runs(runs));
            alone.insert_runs(actor, &known.minus(&of_rows.unwrap_or_default()));
        }
        self.rows_aside += rows.len() as u64;
        self.live_aside += live.count();
        self.is_odd |= !with_rows.dots().all(|dot| live.contains(dot));
        let kept = shelf.put(self.next, rows, &alone);
        kept.map_err(|_| Refusal::Unkept)?;
        self.live.join(&alone);
        Ok(())
    }

    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    pub(crate) fn next(&self) -> u32 {
        self.next
    }

    /// The rows, unless they are on the shelf.
    pub(crate) fn rows(&self) -> &BTreeMap<Bytes, Row> {
        &self.rows
    }

    /// All live dots. If the rows are on the shelf: only those that came without their rows and
    /// that the clock here contains.
    pub(crate) fn live(&self) -> &DotSet {
        &self.live
    }

    pub(crate) fn of(session: u64) -> Self {
        Self {
            session,
            ..Self::default()
        }
    }

    /// Takes the shelf and its live dots; none if the rows are in memory.
    pub(crate) fn take_shelf(&mut self) -> Option<(Shelf, DotSet)> {
        Some((self.shelf.take()?, std::mem::take(&mut self.live)))
    }

    /// Changes the rows in memory. The live dots are then those of the changed rows.
    pub(crate) fn change_rows(&mut self, change: impl FnMut(&mut Row)) {
        self.rows.values_mut().for_each(change);
        self.live = live_dots(self.rows.values());
    }
}

pub(crate) fn live_dots<'a>(rows: impl Iterator<Item = &'a Row>) -> DotSet {
    rows.flat_map(|row| row.versions.dots()).collect()
}
