//! What a node remembers of its cluster when it restarts.

use netdb_core::clock::NodeId;
use netdb_core::codec::{decode, encode};
use netdb_core::formats::ROSTER;
use netdb_core::placement::{Founding, Record, Roster};
use netdb_store::StoreError;
use netdb_store::engine::{Engine, EngineError};

/// What a node knows of its cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct PersistedState {
    /// When the cluster began to which the complete copies here belong.
    pub(crate) founding: Option<Founding>,
    pub(crate) roster: Roster,
}

/// The stored form of a [`PersistedState`]: format, start of the cluster, member records.
type Kept = (u8, Option<Founding>, Vec<(NodeId, Record)>);

/// Most bytes of a stored state when decoded: a roster of the largest size, with the longest names.
const KEPT_BYTES_MAX: usize = 64 * 1024 * 1024;

impl PersistedState {
    /// Encodes the state.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        let records = self.roster.records();
        let records = records.map(|(id, record)| (id, record.clone())).collect();
        let kept: Kept = (ROSTER.written as u8, self.founding, records);
        encode(&kept).map_err(|error| StoreError::Engine(error.into()))
    }

    /// Refuses an unknown format. Otherwise the state of a later release would count as missing,
    /// and be replaced.
    fn check_format(bytes: &[u8]) -> Result<(), EngineError> {
        let format = bytes.first().map(|format| u64::from(*format));
        let checked = format.map_or(Ok(()), |format| ROSTER.check(format));
        checked.map_err(EngineError::Record)
    }

    /// Decodes the state; `None` if the bytes are invalid. Then the node learns it again.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (_, founding, records) = decode::<Kept, KEPT_BYTES_MAX>(bytes).ok()?;
        let mut roster = Roster::default();
        for (id, record) in &records {
            roster.learn(*id, record).ok()?;
        }
        Some(Self { founding, roster })
    }
}

/// What a node remembered when it stored these bytes as the note of its engine: when its cluster
/// was founded, and the members.
pub fn remembered(note: &[u8]) -> Option<(Option<Founding>, Roster)> {
    PersistedState::decode(note).map(|memory| (memory.founding, memory.roster))
}

/// What the node remembers of its cluster, if anything.
pub(crate) fn stored_state(engine: &dyn Engine) -> Result<Option<PersistedState>, StoreError> {
    let note = engine.metadata()?.unwrap_or_default();
    PersistedState::check_format(&note)?;
    Ok(PersistedState::decode(&note))
}
