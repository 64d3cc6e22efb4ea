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
use super::seal::{DatagramError, Parts};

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
            senders_evicted: self.guard.evicted(),
            ..self.stats
        }
    }

    /// Opens one datagram.
    ///
    /// # Errors
    /// The reason why the datagram must not be used. It has already been counted.
    pub fn open(&mut self, now: Instant, datagram: &[u8]) -> Result<Opened, DatagramError> {
        let outcome = self.admit(now, datagram);
        self.stats.count(&outcome);
        let is_conflict = matches!(&outcome, Ok(opened) if opened.sender == self.me);
        self.stats.name_conflict += u64::from(is_conflict);
        outcome
    }

    fn authenticate(&self, datagram: &[u8]) -> Result<(Opened, u64), DatagramError> {
        let parts = Parts::split(datagram)?;
        let mut candidates = self.keys.candidates(parts.key_id()).peekable();
        if candidates.peek().is_none() {
            return Err(DatagramError::UnknownKey { id: parts.key_id() });
        }
        let plain = candidates
            .find_map(|key| parts.decrypt(key))
            .ok_or(DatagramError::Forged)?;
        read_stamp(&plain).ok_or(DatagramError::Forged)
    }

    fn admit(&mut self, now: Instant, datagram: &[u8]) -> Result<Opened, DatagramError> {
        let (opened, counter) = self.authenticate(datagram)?;
        let session = opened.session;
        if (opened.sender, session) == (self.me, self.session) {
            return Err(DatagramError::Reflected(opened.payload));
        }
        self.guard.admit(now, opened.sender, session, counter)?;
        Ok(opened)
    }
}

/// Counters of datagrams by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatagramStats {
    /// Datagrams that were opened.
    pub opened: u64,
    /// See [`DatagramError::TooShort`].
    pub too_short: u64,
    /// See [`DatagramError::TooLong`].
    pub too_long: u64,
    /// See [`DatagramError::OldVersion`].
    pub old_version: u64,
    /// See [`DatagramError::NewVersion`].
    pub new_version: u64,
    /// See [`DatagramError::UnknownKey`].
    pub unknown_key: u64,
    /// See [`DatagramError::Forged`].
    pub forged: u64,
    /// See [`DatagramError::Reflected`].
    pub reflected: u64,
    /// Among the opened, those from another process with this node's name.
    pub name_conflict: u64,
    /// See [`DatagramError::StaleSession`].
    pub stale_session: u64,
    /// See [`DatagramError::Replayed`].
    pub replayed: u64,
    /// See [`DatagramError::TooOld`].
    pub too_old: u64,
    /// Senders forgotten to make room for new ones.
    pub senders_evicted: u64,
}

impl DatagramStats {
    fn count(&mut self, outcome: &Result<Opened, DatagramError>) {
        let counter = match outcome {
            Ok(_) => &mut self.opened,
            Err(DatagramError::PayloadTooLong { .. } | DatagramError::TooLong { .. }) => {
                &mut self.too_long
            }
            Err(DatagramError::TooShort { .. }) => &mut self.too_short,
            Err(DatagramError::OldVersion { .. }) => &mut self.old_version,
            Err(DatagramError::NewVersion { .. }) => &mut self.new_version,
            Err(DatagramError::UnknownKey { .. }) => &mut self.unknown_key,
            Err(DatagramError::Forged) => &mut self.forged,
            Err(DatagramError::Reflected(_)) => &mut self.reflected,
            Err(DatagramError::StaleSession { .. }) => &mut self.stale_session,
            Err(DatagramError::Replayed) => &mut self.replayed,
            Err(DatagramError::TooOld) => &mut self.too_old,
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
