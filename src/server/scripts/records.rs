//! What the system partition holds about scripts. A record is a list of words in RESP, of which the
//! first is its format.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use netdb_core::formats;
use netdb_lua::{FunctionEntry, Script, ScriptFlags};
use netdb_node::request::{Durability, RequestError};
use netdb_node::snapshot::{NodeSnapshot, SnapshotError};
use netdb_resp::{Decoded, Protocol, RequestDecoder, Value, encode};
use netdb_runtime::Handle;

use crate::failure::Failure;
use crate::mirror::{RECORDS_AT_ONCE, ValueRecord, parsed};
use crate::mirror::{SystemMirror, is_nowhere};
use crate::mirror_index::RecordFacts;

/// About the memory that a script, a library or a function takes besides its texts.
pub(super) const OVERHEAD_BYTES: usize = 256;

const NOWHERE: &str = "ERR scripts and functions are kept by the cluster: this node has not joined \
    one yet, or a member is down; NETDB MEMBERS shows them";

/// Sets or deletes records, for the whole cluster.
pub async fn write_records<R: ValueRecord>(
    node: &Handle,
    durability: Durability,
    changes: &[(&str, Option<&R>)],
) -> Result<(), Failure> {
    for changes in changes.chunks(RECORDS_AT_ONCE) {
        if is_nowhere(node) {
            return Err(Failure::new(NOWHERE));
        }
        let begun = Vec::from_iter(changes.iter().map(|(name, record)| {
            let value = record.map(R::encode);
            SystemMirror::<R>::write(node, durability, name.as_bytes(), value, None)
        }));
        for write in begun {
            match write.await {
                // A member that has just died must not make the command fail. The write stands, and
                // the member gets it when it is back.
                Ok(()) | Err(RequestError::Unconfirmed { confirmed: 1.., .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(())
}

/// The sources of the libraries in a snapshot.
pub fn libraries_in(snapshot: &NodeSnapshot) -> Result<Vec<Bytes>, SnapshotError> {
    let records = snapshot.system_values(&SystemMirror::<FunctionLibrary>::key_of(&[]))?;
    let source = |record: &Bytes| unpack(record)?.into_iter().next();
    Ok(records.iter().filter_map(source).collect())
}

/// Encodes a record: the number of its format, and then `words`.
pub fn pack(words: impl IntoIterator<Item = Bytes>) -> BytesMut {
    let mut out = BytesMut::new();
    let words = std::iter::once(word(formats::SCRIPT.written)).chain(words);
    encode(&Value::bulks(words), Protocol::Resp2, &mut out);
    out
}

/// The words of a record from `pack`, if this release reads its format.
pub fn unpack(bytes: &[u8]) -> Option<Vec<Bytes>> {
    let decoded = RequestDecoder::default().decode_within(&mut bytes.into(), |_| true);
    let Ok(Some(Decoded::Command(words))) = decoded else {
        return None;
    };
    let mut words = words.into_iter();
    formats::SCRIPT.check(parsed(&words.next()?)?).ok()?;
    Some(words.collect())
}

pub(super) fn word(value: impl ToString) -> Bytes {
    value.to_string().into()
}

/// A library with what it has registered, so that a node finds a function without running any Lua.
#[derive(Debug)]
pub struct FunctionLibrary {
    /// The name in its first line.
    pub name: String,
    /// Its source.
    pub script: Arc<Script>,
    /// The functions that it has registered.
    pub functions: Vec<FunctionEntry>,
}

impl FunctionLibrary {
    /// The function of that name, in any case.
    pub fn function(&self, name: &[u8]) -> Option<&FunctionEntry> {
        self.functions
            .iter()
            .find(|one| one.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        let bytes_of = |function: &FunctionEntry| {
            let description = function.description.as_ref().map_or(0, Bytes::len);
            function.name.len() + description + OVERHEAD_BYTES
        };
        let functions: usize = self.functions.iter().map(bytes_of).sum();
        self.script.source.len() + functions + OVERHEAD_BYTES
    }
}

impl ValueRecord for FunctionLibrary {
    const PREFIX: &'static str = "library:";

    fn encode(&self) -> Bytes {
        let functions = self.functions.iter().flat_map(|function| {
            let flags: Vec<_> = function.flags.names().collect();
            [
                word(&function.name),
                function.description.clone().unwrap_or_default(),
                word(flags.join(",")),
            ]
        });
        pack(std::iter::once(self.script.source.clone()).chain(functions)).freeze()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let words = unpack(value)?;
        let (source, functions) = words.split_first()?;
        let (name, script) = Script::parse_library(source).ok()?;
        let functions = functions
            .as_chunks()
            .0
            .iter()
            .map(|[name, description, flags]| {
                let mut flags = str::from_utf8(flags)
                    .ok()?
                    .split_terminator(',')
                    .map(str::as_bytes);
                Some(FunctionEntry {
                    name: parsed(name)?,
                    description: (!description.is_empty()).then(|| description.clone()),
                    flags: flags.try_fold(ScriptFlags::default(), ScriptFlags::with)?,
                })
            });
        Some(Self {
            name,
            script: Arc::new(script),
            functions: functions.collect::<Option<_>>()?,
        })
    }

    /// The labels are the names of its functions, in lower case.
    fn record_facts(&self) -> RecordFacts {
        let label = |function: &FunctionEntry| Bytes::from(function.name.to_ascii_lowercase());
        RecordFacts {
            bytes: self.bytes(),
            labels: self.functions.iter().map(label).collect(),
        }
    }
}

/// A script that has run for a while on some member. Deleting the record kills it.
#[derive(Debug)]
pub struct LongScript {
    /// The name of the record.
    pub id: String,
    /// When the script began, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// When the script's time limit ends. A record that is still there then was left by a member
    /// that died.
    pub until_ms: u64,
    /// The function's name, if the script is a function.
    pub function: Option<String>,
}

impl ValueRecord for LongScript {
    const PREFIX: &'static str = "running:";

    fn encode(&self) -> Bytes {
        let words = [word(&self.id), word(self.since_ms), word(self.until_ms)];
        pack(words.into_iter().chain(self.function.as_ref().map(word))).freeze()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let words = unpack(value)?;
        let ([id, since_ms, until_ms], function) = words.split_first_chunk()?;
        Some(Self {
            id: parsed(id)?,
            since_ms: parsed(since_ms)?,
            until_ms: parsed(until_ms)?,
            function: function.first().and_then(|name| parsed(name)),
        })
    }
}
