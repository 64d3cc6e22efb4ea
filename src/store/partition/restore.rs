//! Restores a backup: a full sync (PROTOCOL 3.6, R16) whose source is a file.
//!
//! A backup is a complete earlier state of a replica: every row, and the clock of the same
//! snapshot. It is merged like the end of a full sync. Data that this replica has deleted or
//! overwritten since stays so, data that it never had comes in under its own dots, and restoring
//! twice changes nothing. A restore and a full sync are staged apart, so both can run at once: each
//! merges with the data that is here at its end.
//!
//! Two things differ from a full sync, because a file took no part in what the living replicas
//! agreed on (3.9):
//!
//! - *Actors that the backup has closed count as open.* The backup may come from another cluster
//!   that split off from the same beginnings; here that actor may be alive.
//! - *Refused dots get another actor.* The replicas refuse new dots of an actor that they have
//!   closed, whoever sends them, but the backup may hold the only copy. Such a dot keeps its
//!   counter and gets another actor, whose incarnation is a hash of the first actor. So every
//!   replica that restores any backup gives it the same name, recognizes it the second time, and
//!   remembers its deletion. A context that includes the dot under one name includes it under the
//!   other. No node issues dots under such a name.
//!
//! The dot of a lost version that was then declared void looks like the dot of a deleted version.
//! Neither version comes back.

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Entry, RunSet};
use netdb_core::object::Row;

use super::sync::check::Checker;
use super::sync::restored::{RenamedActors, Restored};
use super::sync::stage::{Stage, live_dots};
use super::{Applied, ApplyError, Partition};
use crate::Refusal;

/// How many names a dot can have before it is refused. It needs another name for each restore after
/// which the cluster closed the last name.
const RENAMED_MAX: usize = 16;

/// A backup of one partition while its rows arrive. Nothing takes effect before its end.
#[derive(Debug, Default)]
pub struct Restore {
    stage: Stage,
}

/// The end of a backup of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreEnd {
    /// The clock, from the same snapshot as the rows.
    pub clock: Clock,
    /// How many rows the backup has.
    pub rows: u64,
    /// How many versions the rows have.
    pub versions: u64,
}

impl Partition {
    /// Stages some rows of a backup.
    ///
    /// # Errors
    /// The rows are invalid, or too many; the restore cannot continue.
    pub fn stage_restore(
        &mut self,
        restore: &mut Restore,
        rows: Vec<(Bytes, Row)>,
    ) -> Result<(), Refusal> {
        for (key, row) in &rows {
            Checker::of(&self.rows).check_row(key, row)?;
        }
        let live = live_dots(rows.iter().map(|(_, row)| row));
        restore.stage.add(rows, &live, self.rows.aside())
    }

    /// Applies a staged backup. None if the backup is too large for one batch: it is then merged
    /// [step by step](Self::take_in).
    ///
    /// # Errors
    /// The backup is incomplete or contradicts itself, or the engine failed.
    pub fn apply_restore(
        &mut self,
        restore: Restore,
        end: RestoreEnd,
        wall_ms: u64,
    ) -> Result<Option<Restored>, ApplyError> {
        if self.rows.is_clearing() {
            return Err(Refusal::Arriving.into());
        }
        let mut stage = restore.stage;
        Checker::of(&self.rows).check_clock(&end.clock)?;
        if !stage.is_whole((end.rows, end.versions), &end.clock) {
            return Err(Refusal::Incomplete.into());
        }
        let (clock, names) = names_for(self, &end.clock)?;
        if let Some((shelf, live)) = stage.take_shelf() {
            return match self.rows.begin_arrival(shelf, live, clock, names)? {
                Applied::Refused(refusal) => Err(refusal.into()),
                _ => Ok(None),
            };
        }
        if !names.is_empty() {
            stage.change_rows(|row| names.rename_row(row));
        }
        match self.take_whole(&stage, &names, &clock, wall_ms)? {
            (Applied::Refused(refusal), _) => Err(refusal.into()),
            (_, restored) => Ok(Some(restored)),
        }
    }
}

/// The clock of a backup with renamed dots, and the names that its dots get here.
fn names_for(copy: &Partition, source: &Clock) -> Result<(Clock, RenamedActors), Refusal> {
    let mut clock = Clock::new();
    let mut names = RenamedActors::default();
    for (actor, entry) in source.entries() {
        let mut name = actor;
        // Open, even if the source has closed the actor.
        let mut rest = Entry::of_runs(&entry.minus(&Entry::default()));
        for tries in 0.. {
            let refused = refused_of(copy, name, &rest);
            let kept = Entry::of_runs(&rest.minus(&Entry::of_runs(&refused)));
            if !kept.is_empty() {
                clock.join_entry(name, &kept);
            }
            if refused.is_empty() {
                break;
            }
            if tries == RENAMED_MAX {
                return Err(Refusal::Frozen);
            }
            rest = Entry::of_runs(&refused);
            name = names.add(actor, name, refused);
        }
    }
    // A new name may also be in the backup, and may even be the actor of this incarnation.
    Checker::of(&copy.rows).check_clock(&clock)?;
    Ok((clock, names))
}

/// The counters of `entry` that are new here and refused.
fn refused_of(copy: &Partition, actor: ActorId, entry: &Entry) -> RunSet {
    let Some(agreed) = copy.dead_actors().agreed(actor) else {
        return RunSet::new();
    };
    let own = copy.clock().entry(actor).unwrap_or_default();
    Entry::of_runs(&entry.minus(&own)).minus(&agreed)
}
