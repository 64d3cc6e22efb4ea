//! What a merge of a backup does with its versions: which get another actor, and how many are taken.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Dot, MAX_DRIFT_MS, RunSet, VersionVector};
use netdb_core::object::{Row, VersionKind};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Separates the hashes for new actors from all other hashes.
const NAME_SEED: u64 = 0x6e65_7464_625f_7265;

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

/// The new actors of dots that are refused under their own actor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RenamedActors {
    /// All actors that were made.
    given: BTreeSet<ActorId>,
    /// By original actor: the refused counters and the next actor, in the order of the renames.
    moved: BTreeMap<ActorId, Vec<(RunSet, ActorId)>>,
}

impl RenamedActors {
    pub(crate) fn is_empty(&self) -> bool {
        self.moved.is_empty()
    }

    /// Gives the dots `refused` of `actor`, last renamed to `name`, another actor, and returns it.
    pub(crate) fn add(&mut self, actor: ActorId, name: ActorId, refused: RunSet) -> ActorId {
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
        if self.is_empty() {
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
