//! Changes the number of replicas per partition while the cluster serves.
//!
//! This works like a change of members. First the future owners fetch the data that they lack and
//! get every write, while the current owners serve and count for quorums. When every member has
//! what it should hold, the new number takes effect. Copies that are no longer needed are given up
//! as usual (`handoff`).

use netdb_core::machine::Now;
use netdb_core::placement::{
    CopyRule, REPLICAS_MAX, Replicas, RosterError, SHARDING_COSTS, WHY_FULL_COPIES,
};
use netdb_replication::{Call, Effect};
use thiserror::Error;

use super::local_member::LocalMember;
use crate::data::Data;

/// Why the number of replicas cannot be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReplicasError {
    /// The number is out of range.
    #[error("a partition has 1 to {REPLICAS_MAX} replicas")]
    OutOfRange,
    /// This node is no member of a cluster.
    #[error("this node is no member of its cluster yet")]
    NotMember,
    /// Another change is still running.
    #[error(
        "the cluster is changing from {from} replicas to {to}: wait until that is done, or take it \
         back by asking for {from}"
    )]
    UnderWay {
        /// The current number.
        from: u8,
        /// The number after the running change.
        to: u8,
    },
    /// The cluster keeps full copies, and the operator has not accepted sharding.
    #[error(
        "every member keeps all data, because {WHY_FULL_COPIES}. {SHARDING_COSTS}. To accept that: \
         netdb replicas --accept-sharding {0} (NETDB REPLICAS {0} ACCEPTSHARDING)"
    )]
    KeepsFullCopies(u8),
    /// The roster accepts no more records.
    #[error(transparent)]
    Roster(#[from] RosterError),
}

impl LocalMember {
    /// How many replicas each partition has.
    pub(super) fn replicas(&self) -> Replicas {
        let configured = Replicas::fixed(self.replicas);
        self.roster().replicas().unwrap_or(configured)
    }

    /// Begins to change the number of replicas, or cancels the running change. Returns whether
    /// there is anything to do.
    fn change_replicas(&mut self, next: u8) -> Result<bool, ReplicasError> {
        let now = self.replicas();
        let divides = (1..self.placement.replicas()).contains(&next)
            && !(now.is_changing() && next == now.count);
        match self.roster().copy_rule() {
            CopyRule::FullCopies if divides => return Err(ReplicasError::KeepsFullCopies(next)),
            // No script relies on the full copies, so the number alone says enough.
            CopyRule::FullByDefault if divides && !now.is_changing() => {
                return self.accept_sharding(next).map(|()| true);
            }
            _ => {}
        }
        if next == now.next {
            return Ok(false);
        }
        if now.is_changing() && next != now.count {
            return Err(ReplicasError::UnderWay {
                from: now.count,
                to: now.next,
            });
        }
        if self.phase().is_none() {
            return Err(ReplicasError::NotMember);
        }
        let changing = now.towards(next).ok_or(ReplicasError::OutOfRange)?;
        self.state_replicas(changing)?;
        Ok(true)
    }

    /// States that every member keeps all data, unless that or sharding is settled already.
    fn keep_full_copies(&mut self) -> Result<(), RosterError> {
        if !self.roster().copy_rule().yields_to_scripts() {
            return Ok(());
        }
        self.memory.roster.set_copy_rule(CopyRule::FullCopies)?;
        self.changed();
        // Whoever began to lower the number was not told what would fail.
        let now = self.replicas();
        let taken_back = now.towards(now.count).filter(|_| now.next < now.count);
        taken_back.map_or(Ok(()), |replicas| self.state_replicas(replicas))
    }

    /// Begins a change to `next` replicas, and states that this number holds whatever scripts do.
    fn accept_sharding(&mut self, next: u8) -> Result<(), ReplicasError> {
        if self.phase().is_none() {
            return Err(ReplicasError::NotMember);
        }
        if self.roster().copy_rule().keeps_full_copies() {
            let changing = self
                .replicas()
                .leaving_full_copies(self.placement.replicas(), next);
            self.state_replicas(changing.ok_or(ReplicasError::OutOfRange)?)?;
        } else {
            self.change_replicas(next)?;
        }
        self.memory
            .roster
            .set_copy_rule(CopyRule::ShardingAccepted)?;
        self.changed();
        Ok(())
    }

    fn state_replicas(&mut self, replicas: Replicas) -> Result<(), RosterError> {
        self.memory.roster.set_replicas(replicas)?;
        self.changed();
        Ok(())
    }
}

impl Data {
    /// How many replicas each partition has.
    pub fn replicas(&self) -> Replicas {
        self.local_member.lock().replicas()
    }

    /// Begins to change the number of replicas per partition in the whole cluster. The current
    /// number cancels a running change.
    ///
    /// # Errors
    /// See [`ReplicasError`].
    pub fn change_replicas(
        &self,
        now: Now,
        next: u8,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ReplicasError> {
        let changes = self.local_member.lock().change_replicas(next)?;
        if changes {
            self.place_changed(&mut Call::new(now, effects), &[CopyRule::ID, Replicas::ID]);
        }
        Ok(())
    }

    /// Makes every member keep all data from now on, also those that join, unless an operator has
    /// accepted sharding. For a script or transaction that has used keys which do not lie together,
    /// while all partitions have the same owners.
    ///
    /// The first call waits for the disk; later ones only read the view. No shard may be locked.
    pub fn keep_full_copies(&self, now: Now, effects: &mut Vec<Effect>) {
        if !self.view().placement.copy_rule().yields_to_scripts() {
            return;
        }
        let call = &mut Call::new(now, effects);
        let kept = self.local_member.lock().keep_full_copies();
        if self.stated(call, kept.map(|()| true)) {
            self.place_changed(call, &[CopyRule::ID, Replicas::ID]);
        }
    }

    /// As [`change_replicas`](Self::change_replicas), for an operator who accepts
    /// [what fails](SHARDING_COSTS). The cluster never keeps full copies by itself again.
    ///
    /// # Errors
    /// See [`ReplicasError`].
    pub fn accept_sharding(
        &self,
        now: Now,
        next: u8,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ReplicasError> {
        self.local_member.lock().accept_sharding(next)?;
        self.place_changed(&mut Call::new(now, effects), &[CopyRule::ID, Replicas::ID]);
        Ok(())
    }

    /// Completes `change`, because every member has what it should hold after it. Does nothing if
    /// there is a newer change. Returns whether it was completed.
    pub fn settle_replicas(&self, now: Now, change: Replicas, effects: &mut Vec<Effect>) -> bool {
        let mut local_member = self.local_member.lock();
        let is_it = change.is_changing() && local_member.replicas() == change;
        let changed = change.changed().filter(|_| is_it);
        let is_stated = changed.is_some_and(|changed| local_member.state_replicas(changed).is_ok());
        drop(local_member);
        if is_stated {
            self.place_changed(&mut Call::new(now, effects), &[Replicas::ID]);
        }
        is_stated
    }
}
