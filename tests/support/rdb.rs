//! Reads RDB files.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::BytesMut;
use netdb_resp::rdb::{RdbDecoder, RdbPart, RdbRecord};

/// The keys of a whole file with their parts. No name may be there twice.
pub fn keys_in(file: &Path) -> BTreeMap<String, Vec<RdbPart>> {
    let mut bytes = BytesMut::from(&std::fs::read(file).unwrap()[..]);
    let (mut decoder, mut keys) = (RdbDecoder::default(), BTreeMap::new());
    let (mut name, mut parts) = (String::new(), Vec::new());
    loop {
        match decoder.decode(&mut bytes).unwrap().expect("a whole file") {
            RdbRecord::Key(key, _) => name = key.escape_ascii().to_string(),
            RdbRecord::Parts(more) => parts.extend(more),
            RdbRecord::KeyEnd => {
                assert_eq!(keys.insert(name.clone(), std::mem::take(&mut parts)), None)
            }
            RdbRecord::End => return keys,
            _ => {}
        }
    }
}
