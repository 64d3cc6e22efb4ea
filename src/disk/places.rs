//! Places: the keys of the records in the database.

use blake2::{Blake2s256, Digest};
use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_store::derived::Index;
use netdb_store::engine::EngineError;
use netdb_store::order::is_block_name;

/// The longest name, in bytes, that is whole in its place. The database limits places to 65,535
/// bytes. A longer name is cut here and followed by its hash, so it stays in order among its
/// neighbours, and the record has the whole name. `twins` orders names that are cut alike.
pub(super) const PLAIN_NAME_MAX: usize = 32 * 1024;

/// Bytes of the partition, with which every place begins.
pub(super) const PARTITION_BYTES: usize = 2;

/// Most places are shorter, and are built without growing their buffer.
const USUAL_BYTES_MAX: usize = 64;

/// The bits that turn the first byte of a partition's number into that of its pieces. Neither a
/// partition nor its staged rows have so high a number.
const PIECES_BITS: u8 = 0xE0;

/// Tags of the kinds of marks.
const TAG_FROZEN: u8 = 0;
const TAG_PEER: u8 = 1;
const TAG_REBUILDING: u8 = 2;

/// The place of a record that exists once per partition. The places of all other records of the
/// partition begin with it.
pub(super) fn partition_place(partition: PartitionId) -> Vec<u8> {
    let mut place = Vec::with_capacity(USUAL_BYTES_MAX);
    place.extend_from_slice(&partition.0.to_be_bytes());
    place
}

pub(super) fn partition_of(place: &[u8]) -> Option<PartitionId> {
    Some(PartitionId(u16::from_be_bytes(*place.first_chunk()?)))
}

pub(super) fn row_place(partition: PartitionId, key: &[u8]) -> Vec<u8> {
    let mut place = partition_place(partition);
    put_name(&mut place, key);
    place
}

/// The prefix of the pieces of all rows whose places begin with `rows`, which includes the partition.
pub(super) fn pieces_prefix(rows: &[u8]) -> Vec<u8> {
    let [high, low] = *rows.first_chunk().unwrap_or(&[0; PARTITION_BYTES]);
    let mut prefix = Vec::with_capacity(PARTITION_BYTES + rows.len() + size_of::<u32>());
    prefix.extend_from_slice(&[high | PIECES_BITS, low]);
    prefix.extend_from_slice(rows);
    prefix
}

/// The place of a piece of the row at `row`.
pub(super) fn piece_place(row: &[u8], number: usize) -> Vec<u8> {
    let mut place = pieces_prefix(row);
    place.extend_from_slice(&(number as u32).to_be_bytes());
    place
}

pub(super) fn index_place(partition: PartitionId, index: Index, key: &[u8]) -> Vec<u8> {
    let mut place = index_prefix(partition, index);
    put_name(&mut place, key);
    place
}

/// The prefix of the places of all entries of one index.
pub(super) fn index_prefix(partition: PartitionId, index: Index) -> Vec<u8> {
    let mut place = partition_place(partition);
    index.encode(&mut place);
    place
}

fn tagged_place(partition: PartitionId, tag: u8, words: &[u64]) -> Vec<u8> {
    let mut place = partition_place(partition);
    place.push(tag);
    for word in words {
        place.extend_from_slice(&word.to_be_bytes());
    }
    place
}

/// The index of a place, and the position of the name in the place.
pub(super) fn index_of(place: &[u8]) -> Result<(Index, usize), EngineError> {
    let decoded = place.get(PARTITION_BYTES..).and_then(Index::decode);
    let (index, name) = decoded.ok_or(EngineError::Damaged("unknown form of an index"))?;
    Ok((index, place.len() - name.len()))
}

/// Whether a place in the keyspace `indexes` holds a block of the order index.
pub(super) fn is_block_place(place: &[u8]) -> bool {
    matches!(place, [_, _, Index::ORDER_TAG, name @ ..] if is_block_name(name))
}

/// The name for the record, if the place does not have the whole name.
pub(super) fn long_name(key: &Bytes) -> Option<&Bytes> {
    (key.len() > PLAIN_NAME_MAX).then_some(key)
}

/// The key whose name begins at `at` in `place`. `whole` is the name in the record.
pub(super) fn key_of(place: &[u8], at: usize, whole: Option<Bytes>) -> Result<Bytes, EngineError> {
    let name = place.get(at..).unwrap_or_default();
    match (name.len() > PLAIN_NAME_MAX, whole) {
        (false, None) => Ok(Bytes::copy_from_slice(name)),
        (true, Some(key)) => Ok(key),
        _ => Err(EngineError::Damaged("unknown form of a key")),
    }
}

fn put_name(place: &mut Vec<u8>, key: &[u8]) {
    match key.split_at_checked(PLAIN_NAME_MAX) {
        Some((begin, rest)) if !rest.is_empty() => {
            place.extend_from_slice(begin);
            place.extend_from_slice(&Blake2s256::digest(key));
        }
        _ => place.extend_from_slice(key),
    }
}

/// The place without its hash, if the name that begins at `at` is cut.
pub(super) fn stem_of(place: &[u8], at: usize) -> Option<&[u8]> {
    let (stem, hash) = place.split_at_checked(at + PLAIN_NAME_MAX)?;
    (!hash.is_empty()).then_some(stem)
}

/// The first place after `prefix` that a name from `name` on can have. For a long name, this is the
/// first place of all names that are cut alike.
pub(super) fn first_from(mut prefix: Vec<u8>, name: &[u8]) -> Vec<u8> {
    prefix.extend_from_slice(name.get(..PLAIN_NAME_MAX).unwrap_or(name));
    if name.len() > PLAIN_NAME_MAX {
        prefix.push(0);
    }
    prefix
}

/// The first place after `prefix` that a name after `name` can have. All places before it have
/// names up to `name`.
pub(super) fn first_after(prefix: Vec<u8>, name: &[u8]) -> Vec<u8> {
    let mut place = first_from(prefix, name);
    if name.len() <= PLAIN_NAME_MAX {
        place.push(0);
    }
    place
}

/// The first place of a partition's rows from which on all names are after `name`, if there is one.
pub(super) fn all_after(partition: PartitionId, name: &[u8]) -> Option<Vec<u8>> {
    let prefix = partition_place(partition);
    if name.len() > PLAIN_NAME_MAX {
        end_of(first_from(prefix, &name[..PLAIN_NAME_MAX]))
    } else {
        Some(first_after(prefix, name))
    }
}

/// The first possible place after `place`.
pub(super) fn behind(place: &[u8]) -> Vec<u8> {
    [place, &[0]].concat()
}

/// The first place after all that begin with `prefix`, if there is one.
pub(super) fn end_of(mut prefix: Vec<u8>) -> Option<Vec<u8>> {
    while let Some(last) = prefix.pop() {
        if let Some(next) = last.checked_add(1) {
            prefix.push(next);
            return Some(prefix);
        }
    }
    None
}

pub(super) fn clock_place(partition: PartitionId, actor: ActorId) -> Vec<u8> {
    let mut place = partition_place(partition);
    place.extend_from_slice(&actor.node.0.to_be_bytes());
    place.extend_from_slice(&actor.incarnation.to_be_bytes());
    place
}

/// The actor of a place in the clock. Open its record first: see [`mark_of`].
pub(super) fn actor_of(place: &[u8]) -> Result<ActorId, EngineError> {
    match (word(place, 2), word(place, 10), place.len()) {
        (Some(node), Some(incarnation), 18) => Ok(ActorId {
            node: NodeId(node),
            incarnation,
        }),
        _ => Err(EngineError::Unknown("its form of an actor".to_owned())),
    }
}

/// A fact about a partition. It is true if its record exists.
#[derive(Clone, Copy)]
pub(super) enum Mark {
    Frozen(ActorId),
    Peer(NodeId),
    Rebuilding,
}

impl Mark {
    /// Whether the mark shows that another replica exists or has existed: a known replica, or one
    /// that must send data that is missing here.
    pub(super) fn is_of_another(self) -> bool {
        match self {
            Self::Peer(_) | Self::Rebuilding => true,
            Self::Frozen(_) => false,
        }
    }
}

pub(super) fn mark_place(partition: PartitionId, mark: Mark) -> Vec<u8> {
    let place = |tag, words: &[u64]| tagged_place(partition, tag, words);
    match mark {
        Mark::Frozen(actor) => place(TAG_FROZEN, &[actor.node.0, actor.incarnation]),
        Mark::Peer(node) => place(TAG_PEER, &[node.0]),
        Mark::Rebuilding => place(TAG_REBUILDING, &[]),
    }
}

/// The mark of a place. Open its record first: if the record is intact, an unknown mark is from a
/// later release and no damage.
pub(super) fn mark_of(place: &[u8]) -> Result<Mark, EngineError> {
    match (place.get(2), word(place, 3), word(place, 11), place.len()) {
        (Some(&TAG_FROZEN), Some(node), Some(incarnation), 19) => Ok(Mark::Frozen(ActorId {
            node: NodeId(node),
            incarnation,
        })),
        (Some(&TAG_PEER), Some(node), _, 11) => Ok(Mark::Peer(NodeId(node))),
        (Some(&TAG_REBUILDING), _, _, 3) => Ok(Mark::Rebuilding),
        _ => Err(EngineError::Unknown("its kind of mark".to_owned())),
    }
}

fn word(place: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(*place.get(at..)?.first_chunk()?))
}
