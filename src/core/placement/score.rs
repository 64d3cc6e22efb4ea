//! The rank of a member in a partition, equal to the bit on all machines.
//!
//! Rendezvous hashing (Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates",
//! IEEE/ACM Transactions on Networking 1998) gives a partition to the member whose hash with it is
//! the highest. In the weighted form (Schindelhauer and Schomaker, "Weighted Distributed Hash
//! Tables", SPAA 2005, the logarithmic method), the member with the smallest `-ln(u) / w` wins,
//! where `u` is its hash as a number in (0, 1). These values are like arrival times in a race,
//! exponentially distributed with rates `w`: the winner is drawn in proportion to weight, and a
//! member that joins or leaves does not change the times of the others.
//!
//! Library logarithms differ between machines in their last bit. This one uses integers only: a
//! table of exact values, with linear interpolation between them. It is strictly increasing, exact
//! at 1, and its error is below a thousandth of its value, which has the same effect as an equally
//! small error in the weight.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::keyspace::{Keyspace, PartitionId};
use crate::clock::NodeId;

/// Fractional bits.
const POINT: u32 = 48;

/// The table divides the range from 1 to 2 into this many steps, in bits.
const STEP_BITS: u32 = 10;
const STEPS: usize = 1 << STEP_BITS;
/// The bits of a mantissa below those that select a step.
const REST_BITS: u32 = 63 - STEP_BITS;

/// log2 at every step from 1 to 2.
static LOG2: [u64; STEPS + 1] = {
    let mut table = [0; STEPS + 1];
    let mut step = 0;
    while step < STEPS {
        table[step] = log2_of_mantissa((1 << 63) + ((step as u64) << REST_BITS));
        step += 1;
    }
    table[STEPS] = 1 << POINT;
    table
};

/// The logarithm to base 2 of `mantissa / 2^63`, which is in [1, 2). Each squaring doubles the
/// logarithm, and whether the square reaches 2 gives the next bit.
const fn log2_of_mantissa(mantissa: u64) -> u64 {
    let mut square = mantissa as u128;
    let mut log = 0;
    let mut bit = 0;
    while bit < POINT {
        square = (square * square) >> 63;
        log <<= 1;
        if square >= 1 << 64 {
            square >>= 1;
            log |= 1;
        }
        bit += 1;
    }
    log
}

/// `-log2(hash / 2^64)`, with [`POINT`] fractional bits. Zero counts as one.
fn negative_log2(hash: u64) -> u64 {
    let hash = hash | 1;
    let zeros = hash.leading_zeros();
    let mantissa = hash << zeros;
    let step = ((mantissa << 1) >> (64 - STEP_BITS)) as usize;
    let rest = u128::from(mantissa & ((1 << REST_BITS) - 1));
    let (low, high) = (LOG2[step], LOG2[step + 1]);
    let log = low + ((u128::from(high - low) * rest) >> REST_BITS) as u64;
    (u64::from(zeros + 1) << POINT) - log
}

/// The arrival time of a member in a partition's race: the smallest is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RaceTime {
    time: u64,
    /// Inverted, so that with equal times the higher hash is preferred. So members of equal weight
    /// rank by hash alone, whatever that weight is.
    inverted_hash: u64,
}

impl RaceTime {
    /// The arrival of a member with `seat` and `weight` in `partition`.
    pub fn of(keyspace: &Keyspace, partition: PartitionId, seat: NodeId, weight: u32) -> Self {
        let mut name = [0; 10];
        name[..8].copy_from_slice(&seat.0.to_le_bytes());
        name[8..].copy_from_slice(&partition.0.to_le_bytes());
        let hash = xxh3_64_with_seed(&name, keyspace.hash_seed);
        // At most 2^54, so nine more bits fit. Weights are never zero; `max` rules out a panic.
        let time = (negative_log2(hash) << 9) / u64::from(weight.max(1));
        Self {
            time,
            inverted_hash: !hash,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_greatest_time_leaves_room_for_the_bits_of_a_weight() {
        assert_eq!(negative_log2(0), 64 << POINT);
        assert_eq!((negative_log2(0) << 9) >> 9, negative_log2(0));
    }

    /// log2(4 / 3) = 0.415037499278844, rounded up.
    const LOG2_OF_4_3: u64 = 116_822_670_443_562;

    #[test]
    fn known_answers_hold_on_every_machine() {
        assert_eq!(negative_log2(1 << 63), 1 << POINT);
        assert_eq!(negative_log2(1 << 62), 2 << POINT);
        assert_eq!(negative_log2(u64::MAX), 1);
        assert_eq!(negative_log2(3 << 62), LOG2_OF_4_3);
    }

    proptest! {
        #[test]
        fn it_is_the_logarithm_within_a_thousandth(hash: u64) {
            let exact = -((hash | 1) as f64 / 2f64.powi(64)).log2();
            let ours = negative_log2(hash) as f64 / (1u64 << POINT) as f64;
            prop_assert!((ours - exact).abs() <= exact / 1_000.0 + 1e-12, "{ours} {exact}");
        }

        #[test]
        fn a_higher_hash_never_arrives_later(a: u64, b: u64) {
            let (low, high) = (a.min(b), a.max(b));
            prop_assert!(negative_log2(high) <= negative_log2(low));
        }
    }
}
