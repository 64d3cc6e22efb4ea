//! What a version adds to a fingerprint.

use netdb_core::clock::Dot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// `seed` is the hash of its row.
pub(super) fn dot_hash(seed: u64, dot: Dot) -> u64 {
    let words = [dot.actor.node.0, dot.actor.incarnation, dot.n];
    xxh3_64_with_seed(words.map(u64::to_le_bytes).as_flattened(), seed)
}
