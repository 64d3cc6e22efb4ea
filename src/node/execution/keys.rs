//! Lists the keys of a partition, in the order of their hashes or by prefix.

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::{Namespace, last_beside, shared_key_of};
use netdb_replication::{KEYS_BYTES_MAX, Reply};
use netdb_store::{Partition, StoreError};

/// Most keys examined for one reply, whatever the client asks for.
pub(crate) const KEYS_MAX: usize = 10_000;

/// About `count` live keys whose hash is at least `from`. Keys with [neighbouring](last_beside)
/// hashes come in the same reply.
pub(crate) fn scan(
    partition: &Partition,
    namespace: Namespace,
    now: Now,
    from: u64,
    count: usize,
) -> Result<Reply, StoreError> {
    let count = count.clamp(1, KEYS_MAX);
    // One extra key tells where the next reply starts.
    let (found, next) = partition
        .keys()
        .keys_in(namespace, from, count.saturating_add(1))?;
    let (mut keys, mut bytes, mut last) = (Vec::new(), 0_usize, None);
    let mut same_hash = 0;
    for (hash, key) in found {
        let is_beside = last.map(last_beside) == Some(last_beside(hash));
        if (keys.len() >= count || bytes >= KEYS_BYTES_MAX) && !is_beside {
            return Ok(Reply::Keys {
                keys,
                next: Some(hash),
            });
        }
        if partition.keys().has_something(&key, now.wall_ms)? {
            if last != Some(hash) {
                (last, same_hash) = (Some(hash), keys.len());
            }
            let key = shared_key_of(&key);
            // A key with a value and elements, or with a set and a hash, is found more than once.
            if !keys.iter().skip(same_hash).any(|before| *before == key) {
                bytes = bytes.saturating_add(key.len());
                keys.push(key);
            }
        }
    }
    Ok(Reply::Keys { keys, next })
}

/// The next `count` live keys after `after` that begin with `prefix`, in ascending order.
pub(crate) fn names(
    partition: &Partition,
    now: Now,
    prefix: &[u8],
    mut after: Option<Bytes>,
    count: usize,
) -> Result<Reply, StoreError> {
    let count = count.clamp(1, KEYS_MAX);
    let (mut keys, mut bytes) = (Vec::new(), 0_usize);
    loop {
        let found = partition.keys().names_in(prefix, after.as_deref(), count)?;
        let is_all = found.len() < count;
        after = found.last().cloned();
        for key in found {
            if keys.len() >= count || bytes >= KEYS_BYTES_MAX {
                return Ok(Reply::Keys {
                    keys,
                    next: Some(0),
                });
            }
            if partition.keys().has_key(&key, now.wall_ms)? {
                bytes = bytes.saturating_add(key.len());
                keys.push(key);
            }
        }
        // Names without a value are skipped, so that a reply is empty only when there are no more
        // keys.
        if is_all || !keys.is_empty() {
            let next = (!is_all).then_some(0);
            return Ok(Reply::Keys { keys, next });
        }
    }
}
