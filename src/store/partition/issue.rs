//! Gives writes their dots: the last step of every write by this replica (PROTOCOL 3.1).

use bytes::Bytes;

use super::table::{ROW_BYTES_MAX, row_bytes};
use super::{Advance, Partition};
use crate::clock::{COUNTER_MAX, Dot, VersionVector};
use crate::object::{Row, SIBLINGS_MAX, SUMS_MAX, Version, Versions};
use crate::store::StoreError;
use crate::store::exchange::Push;
use crate::store::injected_fault::InjectedFault;

/// Keys and values up to this many bytes are copied when they are written, so that a few bytes do
/// not keep a whole network buffer alive. Larger ones are most of their buffer anyway.
const COPY_BYTES_MAX: usize = 16 * 1024;

/// A write that has no dot yet.
pub(super) struct Planned<'a> {
    pub(super) key: Bytes,
    /// The stored row.
    pub(super) local: Row,
    /// The versions of that row that stay.
    pub(super) kept: Versions,
    /// The new version; none for a delete.
    pub(super) version: Option<Version>,
    /// The causal context that the client sent, if any.
    pub(super) context: Option<&'a VersionVector>,
}

impl<'a> Planned<'a> {
    /// `version`, or nothing, replaces what `context` covers; everything without a context.
    pub(super) fn replacing(
        key: Bytes,
        local: Row,
        version: Option<Version>,
        context: Option<&'a VersionVector>,
    ) -> Self {
        Self {
            key,
            kept: uncovered(&local.versions, context),
            local,
            version,
            context,
        }
    }
}

impl Partition {
    /// Commits writes of different keys in one step. This replica accepted them, so it issues their
    /// dots, once (R21). The pushes carry whole rows (R3).
    pub(super) fn issue(&mut self, planned: Vec<Planned<'_>>) -> Result<Vec<Push>, StoreError> {
        let Some(last) = self.dots_for(planned.len())? else {
            return Ok(Vec::new());
        };
        let mut advance = Advance::new(&self.clock);
        let mut writes = Vec::with_capacity(planned.len());
        let mut before = Vec::with_capacity(planned.len());
        for (n, planned) in (self.clock.base(self.actor) + 1..).zip(planned) {
            let (key, local, context) = (planned.key, planned.local, planned.context);
            #[cfg(any(test, feature = "mutations"))]
            self.learn_from_client(&mut advance, context);
            let actor = self.actor;
            let dot = Dot { actor, n };
            advance.add(dot);
            let mut versions = planned.kept;
            if let Some(version) = planned.version {
                versions.insert(dot, version);
                check_siblings(&key, &versions, &local)?;
            }
            let written = self.written(dot, &local, context);
            writes.push((dot, detached(key), versions, written));
            before.push(local);
        }
        #[cfg(any(test, feature = "mutations"))]
        self.claim_unseen_writes(&mut writes);
        if !advance.within_limits() {
            return Err(StoreError::ClockFull);
        }
        let mut rows = Vec::with_capacity(writes.len());
        let mut pushes = Vec::with_capacity(writes.len());
        for (dot, key, versions, written) in writes {
            // A push carries the whole row. Without other replicas it only names the write.
            let (mut pushed, mut context) = (Versions::new(), VersionVector::new());
            if !self.is_alone {
                pushed = versions.clone();
            }
            if self.options.breaks(InjectedFault::PushWithoutSiblings) {
                pushed.retain(|live, _| live == dot);
            }
            rows.push((key.clone(), self.strip(versions, &written, &advance)));
            if !self.is_alone {
                context = written;
            }
            pushes.push(Push {
                partition: self.id,
                dot,
                key,
                versions: pushed,
                context,
            });
        }
        let before: Vec<&Row> = before.iter().collect();
        let batch = self.step(rows, &before, advance)?;
        self.commit(batch)?;
        // Without other replicas there is no peer to log for.
        if self.is_alone {
            self.log.raise_floor(last.actor, last.n);
        } else {
            for Push { dot, key, .. } in &pushes {
                let is_included = |other| other != *dot;
                self.log.note(*dot, Some(key.clone()), is_included);
            }
            self.bound_log();
        }
        Ok(pushes)
    }

    /// The last of the dots that `writes` new writes get; none for no writes.
    pub(super) fn dots_for(&self, writes: usize) -> Result<Option<Dot>, StoreError> {
        let n = self.clock.base(self.actor).saturating_add(writes as u64);
        let last = Dot {
            actor: self.actor,
            n,
        };
        match n > COUNTER_MAX {
            true => Err(StoreError::ClockFull),
            false => Ok((writes > 0).then_some(last)),
        }
    }

    /// The context of a write: everything known here of all keys and of this one, and the client's
    /// context. Without other replicas only what is known of this key, because no peer gets a push.
    fn written(&self, dot: Dot, local: &Row, context: Option<&VersionVector>) -> VersionVector {
        let mut written = match self.is_alone {
            true => VersionVector::new(),
            false => self.bases(),
        };
        written.join(&local.residual);
        for known in local.versions.dots().chain([dot]) {
            written.add(known);
        }
        if let Some(context) = context {
            written.join(context);
        }
        written
    }
}

/// Refuses a write that would add a version to a row that is at its limits. A write that replaces a
/// version makes no row longer and always passes.
fn check_siblings(key: &Bytes, versions: &Versions, local: &Row) -> Result<(), StoreError> {
    let count = versions.len();
    if count <= 1 || count <= local.versions.len() {
        return Ok(());
    }
    let sums = versions.sums();
    if sums > SUMS_MAX {
        return Err(StoreError::TooManySums);
    }
    if count - sums > SIBLINGS_MAX {
        return Err(StoreError::TooManySiblings(count - 1));
    }
    let row = Row {
        versions: versions.clone(),
        residual: VersionVector::new(),
    };
    let bytes = row_bytes(key, &row);
    if bytes > ROW_BYTES_MAX {
        return Err(StoreError::RowTooLarge(bytes));
    }
    Ok(())
}

/// The versions that `context` does not cover; none without a context.
pub(super) fn uncovered(versions: &Versions, context: Option<&VersionVector>) -> Versions {
    let Some(context) = context else {
        return Versions::new();
    };
    let mut kept = versions.clone();
    kept.retain(|dot, _| !context.contains(dot));
    kept
}

pub(super) fn detached(bytes: Bytes) -> Bytes {
    if bytes.len() > COPY_BYTES_MAX {
        return bytes;
    }
    Bytes::copy_from_slice(&bytes)
}
