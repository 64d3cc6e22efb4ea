//! HyperLogLog: counts distinct elements in at most 12 KiB, with a standard error of 0.81 %.
//!
//! The value is the string that Redis stores: clients can `GET` and `SET` it, and move it between
//! both systems. It has 16,384 registers. An element belongs to one of them by its hash, and the
//! register holds the longest run of zeros that followed in any of the hashes.
//!
//! Counters merge by the larger value of each register. So every command merges all concurrent
//! values of a key, and a write replaces exactly the values that it has merged: elements that two
//! nodes add at the same time all count.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use netdb_core::clock::VersionVector;
use netdb_node::request::{Reply, Request};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Outcome, Pace, Spec, Worker};

use crate::rows::{ADD, ADD_FAST, INSERT, KEY, READ, READ_VALUE};
use crate::strings::values;

const BASE: Spec = Spec {
    group: "hyperloglog",
    since: "2.8.9",
    ..values::BASE
};

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("pfadd", ADD_FAST)
        .args(&[KEY, Arg::new("element", "string").optional().multiple()])
        .summary("Adds elements to a HyperLogLog key. Creates the key if it doesn't exist.")
        .access(&[INSERT])
        .run(add),
    BASE.command("pfcount", READ)
        .access(&[&["RW", "access"]])
        .args(&[KEY.multiple()])
        .summary(
            "Returns the approximated cardinality of the set(s) observed by the HyperLogLog \
             key(s).",
        )
        .keys(Keys::ALL)
        .run(count),
    BASE.command("pfmerge", ADD)
        .args(&[
            Arg::new("destkey", "key"),
            Arg::new("sourcekey", "key").optional().multiple(),
        ])
        .summary("Merges one or more HyperLogLog values into a single key.")
        .keys(Keys::ALL)
        .access(&[&["RW", "access", "insert"], READ_VALUE])
        .run(merge),
];

fn add(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (worker, key, elements) = (context.worker(), args.take(1), args.take_from(2));
    Ok(Outcome::begin(async move {
        let mut counter = MergedSketch::read(&worker, &key).await?;
        let mut is_changed = counter.is_new;
        for element in &elements {
            is_changed |= counter.registers.add(element);
        }
        if is_changed {
            counter.write(&worker, &key).await?;
        }
        Ok(Value::Integer(is_changed.into()))
    }))
}

fn count(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (worker, keys) = (context.worker(), args.take_from(1));
    Ok(Outcome::begin(async move {
        let all = merged(&worker, &keys).await?;
        Ok(Value::Integer(all.estimate()))
    }))
}

fn merge(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (worker, key, sources) = (context.worker(), args.take(1), args.take_from(2));
    Ok(Outcome::begin(async move {
        let others = merged(&worker, &sources).await?;
        let mut counter = MergedSketch::read(&worker, &key).await?;
        if counter.registers.merge(&others) || counter.is_new {
            counter.write(&worker, &key).await?;
        }
        Ok(Value::ok())
    }))
}

/// The registers of several keys together.
async fn merged(worker: &Worker, keys: &[Bytes]) -> Result<Registers, Failure> {
    let mut all = Registers::default();
    let mut pace = Pace::begin();
    for key in keys {
        pace.step().await;
        all.merge(&MergedSketch::read(worker, key).await?.registers);
    }
    Ok(all)
}

/// All concurrent values of a key, merged, and what a write needs to replace exactly them.
struct MergedSketch {
    registers: Registers,
    is_new: bool,
    expire_at_ms: Option<u64>,
    context: VersionVector,
}

impl MergedSketch {
    async fn read(worker: &Worker, key: &Bytes) -> Result<Self, Failure> {
        let inspect = Request::Inspect { key: key.clone() };
        let Reply::Object(object) = worker.run_part(inspect).await? else {
            return Err(Failure::NO_HYPERLOGLOG);
        };
        let wall_ms = worker.node.wall_ms();
        let values = object.versions.values_at(wall_ms);
        if values.is_empty() {
            // Fails if the key holds another type: `Inspect` sees only values.
            worker.run_part(Request::Get { key: key.clone() }).await?;
        }
        let mut registers = Registers::default();
        for version in &values {
            let value = Registers::decode(&version.value);
            registers.merge(&value.ok_or_else(|| refusal(&version.value))?);
        }
        let shown = object.versions.value_at(wall_ms);
        Ok(Self {
            registers,
            is_new: values.is_empty(),
            expire_at_ms: shown.and_then(|version| version.expire_at_ms),
            context: object.context,
        })
    }

    async fn write(self, worker: &Worker, key: &Bytes) -> Result<(), Failure> {
        let write = Request::Replace {
            key: key.clone(),
            value: self.registers.encode(),
            context: Arc::new(self.context),
            expire_at_ms: self.expire_at_ms,
        };
        worker.run_part(write).await?;
        worker.tell_of(None, "pfadd", key);
        Ok(())
    }
}

/// The error for a value without registers. Its header says whether it was meant to have some.
fn refusal(value: &[u8]) -> Failure {
    let is_sparse =
        value.len() >= HEADER.len() && value.starts_with(b"HYLL") && value[ENCODING_AT] == SPARSE;
    match is_sparse {
        true => Failure::new("INVALIDOBJ Corrupted HLL object detected"),
        false => Failure::NO_HYPERLOGLOG,
    }
}

/// Bits of a hash that choose the register.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;

/// The largest value of a register, for a hash whose other bits are all zero.
const RANK_MAX: usize = 64 - INDEX_BITS as usize + 1;

/// What every value begins with: `HYLL`, the encoding, three unused bytes, and the estimate.
const HEADER: [u8; 16] = *b"HYLL\0\0\0\0\0\0\0\0\0\0\0\0";
const ESTIMATE_AT: usize = 8;
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

/// Six bits for each register.
const DENSE_BYTES: usize = REGISTERS * 6 / 8;

/// Redis's limit for the run-length encoding.
const SPARSE_BYTES_MAX: usize = 3_000;
const SPARSE_RANK_MAX: u8 = 32;

/// One byte per register.
struct Registers(Vec<u8>);

impl Default for Registers {
    fn default() -> Self {
        Self(vec![0; REGISTERS])
    }
}

impl Registers {
    /// Returns whether a register has grown.
    fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur64a(element);
        let index = hash & (REGISTERS as u64 - 1);
        let rest = hash >> INDEX_BITS | 1 << (u64::BITS - INDEX_BITS);
        let rank = rest.trailing_zeros() as u8 + 1;
        raise(&mut self.0[index as usize], rank)
    }

    /// Returns whether a register has grown.
    fn merge(&mut self, other: &Self) -> bool {
        let pairs = self.0.iter_mut().zip(&other.0);
        pairs.fold(false, |grown, (mine, other)| raise(mine, *other) || grown)
    }

    /// The registers in a value; none if it is no HyperLogLog.
    fn decode(value: &[u8]) -> Option<Self> {
        let (header, body) = value.split_at_checked(HEADER.len())?;
        if !header.starts_with(b"HYLL") {
            return None;
        }
        let registers = match header[ENCODING_AT] {
            DENSE if body.len() == DENSE_BYTES => dense(body),
            SPARSE => sparse(body)?,
            _ => return None,
        };
        Some(Self(registers))
    }

    /// The value as Redis has it after a `PFCOUNT`, which stores the estimate. Here every write
    /// does that: a read that wrote could bring back a key that another node is deleting.
    fn encode(&self) -> Bytes {
        let mut value = self.encode_sparse().unwrap_or_else(|| self.encode_dense());
        value[ESTIMATE_AT..HEADER.len()].copy_from_slice(&self.estimate().to_le_bytes());
        value.freeze()
    }

    /// None where Redis would choose the dense encoding.
    fn encode_sparse(&self) -> Option<BytesMut> {
        let mut value = BytesMut::from(&HEADER[..]);
        value[ENCODING_AT] = SPARSE;
        for run in self.0.chunk_by(|left, right| left == right) {
            if run[0] > SPARSE_RANK_MAX || value.len() > HEADER.len() + SPARSE_BYTES_MAX {
                return None;
            }
            put_run(&mut value, run[0], run.len());
        }
        (value.len() <= HEADER.len() + SPARSE_BYTES_MAX).then_some(value)
    }

    fn encode_dense(&self) -> BytesMut {
        let mut value = BytesMut::with_capacity(HEADER.len() + DENSE_BYTES);
        value.put_slice(&HEADER);
        for four in self.0.chunks(4) {
            let packed = four
                .iter()
                .rev()
                .fold(0, |bits, rank| bits << 6 | u32::from(*rank));
            value.put_slice(&packed.to_le_bytes()[..3]);
        }
        value
    }

    /// About how many different elements were added: the estimator that Redis uses, from O. Ertl,
    /// "New cardinality estimation algorithms for HyperLogLog sketches" (2017).
    fn estimate(&self) -> i64 {
        let mut counts = [0.0; RANK_MAX + 1];
        for rank in &self.0 {
            counts[usize::from(*rank).min(RANK_MAX)] += 1.0;
        }
        let all = REGISTERS as f64;
        let mut sum = all * tau(1.0 - counts[RANK_MAX] / all);
        for count in counts[1..RANK_MAX].iter().rev() {
            sum = (sum + count) * 0.5;
        }
        sum += all * sigma(counts[0] / all);
        (all * all / (2.0 * std::f64::consts::LN_2 * sum)).round() as i64
    }
}

fn raise(register: &mut u8, rank: u8) -> bool {
    let is_larger = rank > *register;
    *register = rank.max(*register);
    is_larger
}

/// Four registers in three bytes, the first one in the lowest bits.
fn dense(body: &[u8]) -> Vec<u8> {
    let (threes, _) = body.as_chunks();
    let words = threes
        .iter()
        .map(|[a, b, c]| u32::from_le_bytes([*a, *b, *c, 0]));
    words
        .flat_map(|word| [0, 6, 12, 18].map(|shift| (word >> shift & 63) as u8))
        .collect()
}

/// Runs of equal registers. `00llllll` and `01llllll llllllll` are runs of zeros, `1vvvvvll` is a
/// run of another value; lengths and values are stored less one.
fn sparse(body: &[u8]) -> Option<Vec<u8>> {
    let mut registers = Vec::with_capacity(REGISTERS);
    let mut bytes = body.iter().map(|byte| usize::from(*byte));
    while let Some(byte) = bytes.next() {
        let (rank, length) = match byte >> 6 {
            0 => (0, byte),
            1 => (0, (byte & 0x3f) << 8 | bytes.next()?),
            _ => ((byte >> 2 & 0x1f) + 1, byte & 3),
        };
        let end = registers.len() + length + 1;
        if end > REGISTERS {
            return None;
        }
        registers.resize(end, rank as u8);
    }
    (registers.len() == REGISTERS).then_some(registers)
}

fn put_run(value: &mut BytesMut, rank: u8, mut length: usize) {
    while length > 0 {
        let run = length.min(if rank == 0 { REGISTERS } else { 4 });
        let stored = run - 1;
        match (rank, run) {
            (0, ..=64) => value.put_u8(stored as u8),
            (0, _) => value.put_u16(0x4000 | stored as u16),
            _ => value.put_u8(0x80 | (rank - 1) << 2 | stored as u8),
        }
        length -= run;
    }
}

/// Corrects for registers that hold the largest value.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut weight, mut sum, mut before) = (1.0, 1.0 - x, f64::NAN);
    while sum != before {
        x = x.sqrt();
        before = sum;
        weight *= 0.5;
        sum -= (1.0 - x).powi(2) * weight;
    }
    sum / 3.0
}

/// Corrects for registers that hold zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut weight, mut sum, mut before) = (1.0, x, f64::NAN);
    while sum != before {
        x *= x;
        before = sum;
        sum += x * weight;
        weight += weight;
    }
    sum
}

/// The hash of Redis's HyperLogLog: MurmurHash64A with its seed.
fn murmur64a(bytes: &[u8]) -> u64 {
    const M: u64 = 0xc6a4_a793_5bd1_e995;
    const SEED: u64 = 0xadc8_3b19;
    let mixed = |word: u64| {
        let word = word.wrapping_mul(M);
        (word ^ word >> 47).wrapping_mul(M)
    };
    let mut hash = SEED ^ (bytes.len() as u64).wrapping_mul(M);
    let (words, tail) = bytes.as_chunks();
    for word in words {
        hash = (hash ^ mixed(u64::from_le_bytes(*word))).wrapping_mul(M);
    }
    if !tail.is_empty() {
        let mut word = [0; 8];
        word[..tail.len()].copy_from_slice(tail);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(M);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(M);
    hash ^ hash >> 47
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(elements: std::ops::Range<u32>) -> Registers {
        let mut registers = Registers::default();
        for element in elements {
            registers.add(format!("element:{element}").as_bytes());
        }
        registers
    }

    #[test]
    fn estimates_are_those_of_redis() {
        for (count, estimate) in [
            (0, 0),
            (1, 1),
            (300, 301),
            (2_000, 2_004),
            (100_000, 100_039),
        ] {
            assert_eq!(of(1..count + 1).estimate(), estimate);
        }
    }

    #[test]
    fn both_encodings_keep_every_register() {
        for count in [0, 1, 300, 1_500, 100_000] {
            let registers = of(0..count);
            for value in [registers.encode(), registers.encode_dense().freeze()] {
                assert!(value.len() <= HEADER.len() + DENSE_BYTES);
                assert!(
                    Registers::decode(&value).unwrap().0 == registers.0,
                    "{count}"
                );
            }
        }
        let mut full = Registers(vec![RANK_MAX as u8; REGISTERS]);
        assert!(Registers::decode(&full.encode()).unwrap().0 == full.0);
        assert_eq!(full.estimate(), i64::MAX);
        full.0.fill(SPARSE_RANK_MAX);
        assert!(Registers::decode(&full.encode()).unwrap().0 == full.0);
    }

    #[test]
    fn merging_finds_each_element_once() {
        let (mut left, right) = (of(0..3_000), of(2_000..5_000));
        assert!(left.merge(&right));
        assert!(!left.merge(&right));
        assert!(left.0 == of(0..5_000).0);
    }

    #[test]
    fn damaged_values_are_refused() {
        let value = of(0..300).encode();
        assert!(Registers::decode(b"").is_none());
        assert!(Registers::decode(&value[..HEADER.len()]).is_none());
        assert!(Registers::decode(&value[..value.len() - 1]).is_none());
        assert!(Registers::decode(&[&value[..], b"\0"].concat()).is_none());
        assert!(Registers::decode(&[&value[..], b"\x40"].concat()).is_none());
        let dense = of(0..300).encode_dense();
        assert!(Registers::decode(&dense[..dense.len() - 1]).is_none());
        let mut unknown = dense.to_vec();
        unknown[ENCODING_AT] = 2;
        assert!(Registers::decode(&unknown).is_none());
    }
}
