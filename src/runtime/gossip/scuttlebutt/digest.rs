//! Chitchat's digest, which says how much a node knows of each other node.
//!
//! Chitchat exports neither the type nor its entries, so both directions go through its bytes.
//! Their layout is a part of the protocol between members, and cannot change.

use std::collections::BTreeMap;

use chitchat::{ChitchatId, Deserializable, NodeState, Serializable};

/// What a digest says of one start of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FactsVersion {
    /// Only passed on: members of earlier releases drop the facts of a node whose heartbeat stops.
    pub(super) heartbeat: u64,
    /// The version of the newest known fact; zero if none is known.
    pub(super) version: u64,
}

impl FactsVersion {
    pub(super) fn of(state: Option<&NodeState>) -> Self {
        state.map_or_else(Self::default, |state| Self {
            heartbeat: state.heartbeat().into(),
            version: state.max_version(),
        })
    }
}

/// The entries of a digest.
pub(super) type FactsDigest = BTreeMap<ChitchatId, FactsVersion>;

/// The version up to which deleted facts are forgotten. No fact is ever deleted.
const COLLECTED: u64 = 0;

/// The entries of chitchat's `digest`.
pub(super) fn open(digest: &impl Serializable) -> anyhow::Result<FactsDigest> {
    let bytes = digest.serialize_to_vec();
    let rest = &mut bytes.as_slice();
    let mut entries = FactsDigest::new();
    for _ in 0..u16::deserialize(rest)? {
        let id = ChitchatId::deserialize(rest)?;
        let heartbeat = u64::deserialize(rest)?;
        let _collected = u64::deserialize(rest)?;
        let version = u64::deserialize(rest)?;
        entries.insert(id, FactsVersion { heartbeat, version });
    }
    Ok(entries)
}

/// Chitchat's digest with these entries. Of two with one id, the later counts.
pub(super) fn close<D: Deserializable>(
    entries: &[(&ChitchatId, FactsVersion)],
) -> anyhow::Result<D> {
    let mut bytes = u16::try_from(entries.len())?.serialize_to_vec();
    for (id, entry) in entries {
        id.serialize(&mut bytes);
        entry.heartbeat.serialize(&mut bytes);
        COLLECTED.serialize(&mut bytes);
        entry.version.serialize(&mut bytes);
    }
    D::deserialize(&mut bytes.as_slice())
}
