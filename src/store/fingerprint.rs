//! What versions add to a fingerprint.

use netdb_core::clock::Dot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The sum of the hashes of `dots`. `seed` is the hash of their row.
pub(super) fn dots_hash(seed: u64, dots: impl Iterator<Item = Dot>) -> u64 {
    dots.fold(0, |sum, dot| {
        let words = [dot.actor.node.0, dot.actor.incarnation, dot.n].map(u64::to_le_bytes);
        sum.wrapping_add(xxh3_64_with_seed(words.as_flattened(), seed))
    })
}
