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

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, Entry, MAX_DRIFT_MS, NodeId, RunSet, VersionVector};
use netdb_core::object::{Row, VersionKind};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::sync::stage::{Stage, live_dots};
use crate::Refusal;
use crate::partition::{Applied, ApplyError, Partition};

/// How many names a dot can have before it is refused. It needs another name for each restore after
/// which the cluster closed the last name.
const RENAMED_MAX: usize = 16;

/// Separates the hashes for new actors from all other hashes.
const NAME_SEED: u64 = 0x6e65_7464_625f_7265;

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

/// What happened to the versions of a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Restored {
    /// Versions that were added.
    pub taken: u64,
    /// Versions that existed here already.
    pub present: u64,
    /// Versions that were deleted or overwritten here since the backup.
    pub superseded: u64,
    /// Versions removed here, because the backup knew that they were deleted or overwritten.
    pub replaced: u64,
    /// Added versions under another actor, because the cluster had closed the original one.
    pub renamed: u64,
    /// Added versions with a timestamp ahead of this node's clock. They win over concurrent writes
    /// until that time has come, or until a client writes the key.
    pub ahead: u64,
}

impl Restored {
    /// Counts what happened to the staged versions of one key. `before` and `after` are the row
    /// here, `names` are those that renames have made.
    pub(crate) fn count(
        &mut self,
        names: &RenamedActors,
        aside: &Row,
        before: &Row,
        after: &Row,
        wall_ms: u64,
    ) {
        let plausible_ms = wall_ms.saturating_add(MAX_DRIFT_MS);
        for (dot, version) in aside.versions.iter() {
            match (before.versions.contains(dot), after.versions.contains(dot)) {
                (true, _) => self.present += 1,
                (false, false) => self.superseded += 1,
                (false, true) => {
                    self.taken += 1;
                    self.renamed += u64::from(names.given.contains(&dot.actor));
                    self.ahead += u64::from(version.hlc.wall_ms() > plausible_ms);
                }
            }
        }
        let gone = before.versions.dots();
        let gone = gone.filter(|dot| !after.versions.contains(*dot));
        self.replaced += gone.count() as u64;
    }

    /// The counts with their names.
    pub fn fields(&self) -> [(&'static str, u64); 6] {
        [
            ("taken", self.taken),
            ("present", self.present),
            ("superseded", self.superseded),
            ("replaced", self.replaced),
            ("renamed", self.renamed),
            ("ahead", self.ahead),
        ]
    }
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
            self.check_row(key, row)?;
        }
        let live = live_dots(rows.iter().map(|(_, row)| row));
        restore.stage.add(rows, &live, self.aside())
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
        if self.is_clearing {
            return Err(Refusal::Arriving.into());
        }
        let mut stage = restore.stage;
        self.check_clock(&end.clock)?;
        if !stage.is_whole((end.rows, end.versions), &end.clock) {
            return Err(Refusal::Incomplete.into());
        }
        let (clock, names) = self.names_for(&end.clock)?;
        if let Some((shelf, live)) = stage.take_shelf() {
            return match self.begin_arrival(shelf, live, clock, names)? {
                Applied::Refused(refusal) => Err(refusal.into()),
                _ => Ok(None),
            };
        }
        if !names.moved.is_empty() {
            stage.change_rows(|row| names.rename_row(row));
        }
        match self.take_whole(&stage, &names, &clock, wall_ms)? {
            (Applied::Refused(refusal), _) => Err(refusal.into()),
            (_, restored) => Ok(Some(restored)),
        }
    }

    /// Whether `peer` is known to have all dots of `clock`.
    pub fn is_known_to(&self, peer: NodeId, clock: &Clock) -> bool {
        let known = self.peers.clock(peer);
        known.is_some_and(|known| known.dominates(clock))
    }

    /// The clock of a backup with renamed dots, and the names that its dots get here.
    fn names_for(&self, source: &Clock) -> Result<(Clock, RenamedActors), Refusal> {
        let mut clock = Clock::new();
        let mut names = RenamedActors::default();
        for (actor, entry) in source.entries() {
            let mut name = actor;
            // Open, even if the source has closed the actor.
            let mut rest = Entry::of_runs(&entry.minus(&Entry::default()));
            for tries in 0.. {
                let refused = self.refused_of(name, &rest);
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
        self.check_clock(&clock)?;
        Ok((clock, names))
    }

    /// The counters of `entry` that are new here and refused.
    fn refused_of(&self, actor: ActorId, entry: &Entry) -> RunSet {
        let Some(agreed) = self.agreed(actor) else {
            return RunSet::new();
        };
        let own = self.clock.entry(actor).unwrap_or_default();
        Entry::of_runs(&entry.minus(&own)).minus(&agreed)
    }
}

/// The new actors of dots that are refused under their own actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RenamedActors {
    /// All actors that were made.
    given: BTreeSet<ActorId>,
    /// By original actor: the refused counters and the next actor, in the order of the renames.
    moved: BTreeMap<ActorId, Vec<(RunSet, ActorId)>>,
}

impl RenamedActors {
    /// Gives the dots `refused` of `actor`, last renamed to `name`, another actor, and returns it.
    fn add(&mut self, actor: ActorId, name: ActorId, refused: RunSet) -> ActorId {
        let words = [name.node.0, name.incarnation].map(u64::to_le_bytes);
        let next = ActorId {
            node: name.node,
            incarnation: xxh3_64_with_seed(words.as_flattened(), NAME_SEED),
        };
        self.given.insert(next);
        self.moved.entry(actor).or_default().push((refused, next));
        next
    }

    fn of(&self, dot: Dot) -> Dot {
        let mut actor = dot.actor;
        for (refused, next) in self.moved.get(&dot.actor).into_iter().flatten() {
            if !refused.contains(dot.n) {
                break;
            }
            actor = *next;
        }
        Dot { actor, n: dot.n }
    }

    /// Renames the dots of a row.
    pub(crate) fn rename_row(&self, row: &mut Row) {
        if self.moved.is_empty() {
            return;
        }
        let named = row.versions.iter().map(|(dot, version)| {
            let (name, mut version) = (self.of(dot), version.clone());
            // The dots by which a renamed version refers to its siblings are renamed too.
            match version.part.as_deref_mut().filter(|_| name != dot) {
                Some(VersionKind::Increase { epoch, .. }) => *epoch = epoch.map(|dot| self.of(dot)),
                Some(VersionKind::Claim { of, .. }) => {
                    of.iter_mut().for_each(|dot| *dot = self.of(*dot))
                }
                _ => {}
            }
            (name, version)
        });
        row.versions = named.collect();
        row.residual = self.context(&row.residual);
    }

    /// Extends a context, so that it covers a renamed dot under all of the dot's names.
    fn context(&self, context: &VersionVector) -> VersionVector {
        let mut all = context.clone();
        for (actor, n) in context.iter() {
            for (_, name) in self.moved.get(&actor).into_iter().flatten() {
                all.raise(*name, n);
            }
        }
        all
    }
}
