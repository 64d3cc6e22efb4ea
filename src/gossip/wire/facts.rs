//! The messages about node facts, before they are split into datagrams.
//!
//! Chitchat's own messages are opaque here.

use netdb_core::codec;
use serde::{Deserialize, Serialize};

use super::error::WireError;
use crate::membership::Identity;

/// One message about node facts. A member belongs to one of 64 groups: its id modulo 64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FactsMessage {
    /// A message of chitchat about the members of some groups, with one bit for each group.
    Part(u64, Vec<u8>),
    /// For each group, a checksum of its members and the versions of their facts.
    Summary(Vec<u32>),
    /// Active members that the receiver's digest lacked.
    Members(Vec<Identity>),
}

impl FactsMessage {
    /// Encodes the message.
    ///
    /// # Errors
    /// If the codec fails.
    pub fn encode(&self) -> Result<Vec<u8>, WireError> {
        Ok(codec::encode(self)?)
    }

    /// Decodes `bytes`, which must come from opened datagrams.
    ///
    /// # Errors
    /// If this version does not know the message.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        Ok(codec::decode_message(bytes)?)
    }
}
