//! Causal contexts as text for clients.
//!
//! A context is what a replica knew of one key. A client sends it back with a write, on any node,
//! to replace exactly the values that it has read. The context must be complete and belong to that
//! key ([`Partition::write`](netdb_store::Partition::write)), so it travels as a token that is
//! sealed with the cluster key.

use netdb_core::clock::VersionVector;
use netdb_core::codec::{decode, encode};
use netdb_gossip::wire::{TokenSubject, open_token, seal_token};
use thiserror::Error;

use crate::Handle;

/// Most bytes of a decoded context. It has one entry per actor of the partition, and a clock bounds
/// how many actors there are.
const CONTEXT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The text is no context of this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this is no context of that key: pass the one that came with its values, as it is")]
pub struct NoContext;

#[doc(hidden)]
impl Handle {
    /// Encodes a context of `key` as text.
    pub fn seal_context(&self, key: &[u8], context: &VersionVector) -> String {
        // Encoding a context does not fail. An empty context would replace nothing.
        let content = encode(context).unwrap_or_default();
        let token = seal_token(&self.core().profile.keys, TokenSubject::Key(key), &content);
        to_hex(&token)
    }

    /// Decodes the context of `key` from text.
    ///
    /// # Errors
    /// [`NoContext`], also if the context belongs to another key or cluster.
    pub fn open_context(&self, key: &[u8], text: &[u8]) -> Result<VersionVector, NoContext> {
        let token = from_hex(text).ok_or(NoContext)?;
        let content = open_token(&self.core().profile.keys, TokenSubject::Key(key), &token)
            .ok_or(NoContext)?;
        decode::<VersionVector, CONTEXT_BYTES_MAX>(content).map_err(|_| NoContext)
    }
}

pub(super) fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn from_hex(text: &[u8]) -> Option<Vec<u8>> {
    let (pairs, rest) = text.as_chunks();
    if text.len() > CONTEXT_BYTES_MAX || !rest.is_empty() {
        return None;
    }
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |[high, low]: &[u8; 2]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok();
    pairs.iter().map(byte).collect()
}
