//! Opens each datagram once.
//!
//! The checks go from cheap to expensive: size, version, key id, tag, and only then the sender and
//! whether the datagram is a replay. Every rejection has its reason and its counter, because
//! "nothing arrives" is the hardest failure to diagnose from outside.
//!
//! Datagrams of this process itself are rejected. Those of *another* process with the same name are
//! accepted: the membership protocol needs them to decide which process keeps the name.

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use super::key::KeyRing;
use super::replay::ReplayGuard;
use super::seal::{DatagramError, unseal};
use crate::counters::counters;

/// The contents of an opened datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// The sender, as it says itself; the seal only proves that it has the cluster key.
    pub sender: NodeId,
    /// The sender's session, which is its generation.
    pub session: u64,
    /// The payload.
    pub payload: Vec<u8>,
}

/// Opens the datagrams that arrive, each once.
pub struct DatagramOpener {
    keys: KeyRing,
    me: NodeId,
    session: u64,
    guard: ReplayGuard,
    stats: DatagramStats,
}

impl DatagramOpener {
    /// An opener for the process that seals as `me` in `session`.
    pub fn new(keys: KeyRing, me: NodeId, session: u64) -> Self {
        Self {
            keys,
            me,
            session,
            guard: ReplayGuard::default(),
            stats: DatagramStats::default(),
        }
    }

    /// Counters of datagrams by outcome.
    pub fn stats(&self) -> DatagramStats {
        DatagramStats {
            datagram_senders_evicted: self.guard.evicted(),
            ..self.stats
        }
    }

    /// Opens one datagram.
    ///
    /// # Errors
    /// The reason why the datagram must not be used. It has already been counted.
    pub fn open(&mut self, now: Instant, datagram: &[u8]) -> Result<Opened, DatagramError> {
        let outcome = self.admit(now, datagram);
        let opened = outcome.inspect_err(|error| self.stats.count_dropped(error))?;
        self.stats.datagrams_opened += 1;
        self.stats.datagrams_namesake += u64::from(opened.sender == self.me);
        Ok(opened)
    }

    fn admit(&mut self, now: Instant, datagram: &[u8]) -> Result<Opened, DatagramError> {
        let plain = unseal(&self.keys, datagram)?;
        let (opened, counter) = read_stamp(&plain).ok_or(DatagramError::Forged)?;
        let session = opened.session;
        if (opened.sender, session) == (self.me, self.session) {
            return Err(DatagramError::Reflected(opened.payload));
        }
        self.guard.admit(now, opened.sender, session, counter)?;
        Ok(opened)
    }
}

counters! {
    /// Counters of datagrams by outcome.
    pub struct DatagramStats {
        /// Datagrams that were opened.
        datagrams_opened,
        /// See [`DatagramError::TooShort`].
        datagrams_dropped_too_short,
        /// See [`DatagramError::TooLong`].
        datagrams_dropped_too_long,
        /// See [`DatagramError::OldVersion`].
        datagrams_dropped_old_version,
        /// See [`DatagramError::NewVersion`].
        datagrams_dropped_new_version,
        /// See [`DatagramError::UnknownKey`].
        datagrams_dropped_unknown_key,
        /// See [`DatagramError::Forged`].
        datagrams_dropped_forged,
        /// See [`DatagramError::Reflected`].
        datagrams_dropped_reflected,
        /// See [`DatagramError::StaleSession`].
        datagrams_dropped_stale_session,
        /// See [`DatagramError::Replayed`].
        datagrams_dropped_replayed,
        /// See [`DatagramError::TooOld`].
        datagrams_dropped_too_old,
        /// Among the opened, those from another process with this node's name.
        datagrams_namesake,
        /// Senders forgotten to make room for new ones.
        datagram_senders_evicted,
    }
}

impl DatagramStats {
    fn count_dropped(&mut self, error: &DatagramError) {
        let counter = match error {
            DatagramError::PayloadTooLong { .. } | DatagramError::TooLong { .. } => {
                &mut self.datagrams_dropped_too_long
            }
            DatagramError::TooShort { .. } => &mut self.datagrams_dropped_too_short,
            DatagramError::OldVersion { .. } => &mut self.datagrams_dropped_old_version,
            DatagramError::NewVersion { .. } => &mut self.datagrams_dropped_new_version,
            DatagramError::UnknownKey { .. } => &mut self.datagrams_dropped_unknown_key,
            DatagramError::Forged => &mut self.datagrams_dropped_forged,
            DatagramError::Reflected(_) => &mut self.datagrams_dropped_reflected,
            DatagramError::StaleSession { .. } => &mut self.datagrams_dropped_stale_session,
            DatagramError::Replayed => &mut self.datagrams_dropped_replayed,
            DatagramError::TooOld => &mut self.datagrams_dropped_too_old,
        };
        *counter += 1;
    }
}

fn read_stamp(plain: &[u8]) -> Option<(Opened, u64)> {
    let (sender, rest) = plain.split_first_chunk()?;
    let (session, rest) = rest.split_first_chunk()?;
    let (counter, payload) = rest.split_first_chunk()?;
    let opened = Opened {
        sender: NodeId(u64::from_be_bytes(*sender)),
        session: u64::from_be_bytes(*session),
        payload: payload.to_vec(),
    };
    Some((opened, u64::from_be_bytes(*counter)))
}

#[cfg(test)]
#[path = "tests/open.rs"]
mod tests;
