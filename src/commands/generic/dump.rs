//! `DUMP` and `RESTORE`: the content of a key as bytes, and a key with that content again, on this
//! cluster or another.
//!
//! A payload has the content of a key and none of its history: a restore is a new write. The whole
//! payload is checked before anything is written.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Score, element_row_bytes};
use netdb_node::change::{Deadline, OnlyIf};
use netdb_node::is_stream_element;
use netdb_node::request::{ELEMENTS_MAX, Reply, Request, RowLimits};
use netdb_resp::rdb::RdbPayload;
use netdb_resp::{BULK_BYTES_MAX_DEFAULT, Value};
use netdb_runtime::aside;
use netdb_server::data_types::DataType;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Keys, Outcome, Spec, Worker};

use super::copy::{Placing, busy_key, check_absent, delete, put_value};
use super::payload::{Dump, Payload, PayloadError, split_timed};
use crate::elements::field_expiry::TimedFields;
use crate::elements::{Collection, Elements, Pages};
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::rows::{ADD, CommandResult, KEY, OVERWRITE, READ, REPLACE, flags};

/// Longest payload: `RESTORE` takes it as one argument, and it is in memory until it is sent.
const PAYLOAD_BYTES_MAX: usize = BULK_BYTES_MAX_DEFAULT;

/// Elements of a payload that are checked before other clients are served: well below a
/// millisecond's work.
const CHECKED_AT_ONCE: usize = 10_000;

/// A longer payload takes more than a millisecond to translate, so its thread gives its other tasks away.
const QUICK_BYTES_MAX: usize = 64 * 1024;

/// The largest `FREQ`: Redis keeps it in a byte.
const FREQ_MAX: i64 = 255;

const BASE: Spec = Spec::family("generic").keys(Keys::FIRST).since("2.6.0");

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("dump", READ)
        .args(&[KEY])
        .summary("Returns a serialized representation of the value stored at a key.")
        .run(dump),
    BASE.command("restore", ADD)
        .access(&[OVERWRITE])
        .and(flags!(DANGEROUS))
        .args(&[
            KEY,
            Arg::new("ttl", "integer"),
            Arg::new("serialized-value", "string"),
            REPLACE,
            Arg::switch("ABSTTL"),
            Arg::option("seconds", "integer", "IDLETIME"),
            Arg::option("frequency", "integer", "FREQ"),
        ])
        .summary("Creates a key from the serialized representation of a value.")
        .atomic_if(|args| RdbPayload::open(args.bytes(3)).is_some())
        .run(restore),
];

fn dump(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let key = args.take(1);
    context.begin(|worker| async move {
        let describe = Request::Describe { key: key.clone() };
        let Reply::Held(Some(held)) = worker.run_part(describe).await? else {
            return Ok(Value::Null);
        };
        let dump = match held.kind {
            Some(kind) => dump_elements(&worker, key, kind).await?,
            None => match worker.run_part(Request::Get { key }).await? {
                Reply::Value(Some(value)) => {
                    let mut dump = Dump::of(None);
                    dump.put_value(&value);
                    Some(dump)
                }
                _ => None,
            },
        };
        let Some(own) = dump.map(Dump::seal) else {
            return Ok(Value::Null);
        };
        let foreign = aside(own.len() > QUICK_BYTES_MAX, || {
            Payload::open(&own).ok()?.for_redis()
        });
        Ok(Value::Bulk(
            foreign
                .filter(|it| it.len() <= PAYLOAD_BYTES_MAX || held.kind.is_none())
                .unwrap_or(own),
        ))
    })
}

/// All elements of a key; none if they were deleted meanwhile.
async fn dump_elements(
    worker: &Worker,
    key: Bytes,
    kind: CollectionKind,
) -> Result<Option<Dump>, Failure> {
    let collection = Collection { key, kind };
    let is_timed = collection.has_field_ends(worker).await?;
    let mut dump = if is_timed {
        Dump::of_timed()
    } else {
        Dump::of(Some(kind))
    };
    let (mut pages, empty) = (Pages::of(worker, collection.clone()), dump.len());
    while let Some(page) = pages.next().await? {
        if is_timed {
            for (field, value, ends) in collection.timed(worker, page).await? {
                dump.put_timed(&field, &value, ends);
            }
        } else {
            for (element, value) in &page {
                dump.put_element(element, value);
            }
        }
        worker.memory().resize(dump.len().min(PAYLOAD_BYTES_MAX))?;
        if dump.len() > PAYLOAD_BYTES_MAX {
            let DataType { scan, put, .. } = DataType::of(Some(kind));
            bail!(
                "ERR the payload is more than {PAYLOAD_BYTES_MAX} bytes: copy the elements with \
                 {scan} and {put}"
            );
        }
    }
    Ok((dump.len() > empty).then_some(dump))
}

/// Reads `[REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]`, in any order. Returns whether
/// the key may exist, and whether the time is a Unix time. `IDLETIME` and `FREQ` are checked and
/// ignored.
fn options(args: &mut Args) -> Result<(OnlyIf, bool), Failure> {
    let (mut only_if, mut is_absolute) = (OnlyIf::Absent, false);
    let (mut has_idle, mut has_freq) = (false, false);
    let mut options = OptionReader::of(args, 4);
    while options.next() {
        match options.name() {
            b"replace" => only_if = OnlyIf::Always,
            b"absttl" => is_absolute = true,
            b"idletime" if !has_freq => {
                has_idle = true;
                if options.integer()? < 0 {
                    bail!("ERR Invalid IDLETIME value, must be >= 0");
                }
            }
            b"freq" if !has_idle => {
                has_freq = true;
                if !(0..=FREQ_MAX).contains(&options.integer()?) {
                    bail!("ERR Invalid FREQ value, must be >= 0 and <= 255");
                }
            }
            _ => return Err(Failure::SYNTAX),
        }
    }
    Ok((only_if, is_absolute))
}

fn restore(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (only_if, is_absolute) = options(args)?;
    let (worker, key) = (context.worker(), args.all()[1].clone());
    let refusal = match begin_restore(context, args, only_if, is_absolute) {
        Err(refusal) if only_if == OnlyIf::Absent => refusal,
        outcome => return outcome,
    };
    // As in Redis, an existing key is reported before any error in the time or the payload.
    Ok(Outcome::work(async move {
        check_absent(&worker, &key, only_if).await?;
        Err(refusal)
    }))
}

fn begin_restore(
    context: &Context<'_>,
    args: &mut Args,
    only_if: OnlyIf,
    is_absolute: bool,
) -> CommandResult {
    let ttl = u64::try_from(args.integer(2)?).map_err(|_| "ERR Invalid TTL value, must be >= 0")?;
    let deadline_of = if is_absolute {
        Deadline::at
    } else {
        Deadline::after
    };
    let deadline = (ttl > 0).then(|| deadline_of(ttl, context.node.wall_ms()));
    let (worker, key, bytes) = (context.worker(), args.take(1), args.take(3));
    let payload = match RdbPayload::open(&bytes) {
        Some(foreign) => aside(bytes.len() > QUICK_BYTES_MAX, || {
            Payload::of_redis(foreign, worker.memory())
        })?,
        None => Payload::open(&bytes)?,
    };
    Ok(Outcome::work(async move {
        check_absent(&worker, &key, only_if).await?;
        check(&payload, &key, worker.node().requests().row_limits()).await?;
        // Another client may have created the key during a long check, and the writes of elements
        // have no condition that would notice it.
        if payload.kind.is_some() {
            check_absent(&worker, &key, only_if).await?;
        }
        if deadline == Some(Deadline::PASSED) {
            if only_if == OnlyIf::Always {
                delete(&worker, key).await?;
            }
            return Ok(Value::ok());
        }
        let Some(kind) = payload.kind else {
            let value = payload.value();
            if !put_value(&worker, key.clone(), value, deadline, only_if).await? {
                return Err(busy_key());
            }
            worker.tell("restore", &key);
            return Ok(Value::ok());
        };
        let mut placing = Placing::at(
            &worker,
            Collection {
                key: key.clone(),
                kind,
            },
        );
        let mut elements = payload.elements();
        loop {
            let some = elements.by_ref().take(ELEMENTS_MAX).map(owned);
            let some: Elements = some.collect::<Result<_, _>>()?;
            if some.is_empty() {
                break;
            }
            if payload.is_timed {
                placing.put_timed(timed(some)?).await?
            } else {
                placing.put(some).await?
            }
        }
        placing.finish(deadline).await?;
        worker.tell("restore", &key);
        Ok(Value::ok())
    }))
}

/// Copies an element, so that it does not keep the whole payload in memory.
fn owned(element: Result<(&[u8], &[u8]), PayloadError>) -> Result<(Bytes, Bytes), PayloadError> {
    let (element, value) = element?;
    let owned = Bytes::copy_from_slice;
    Ok((owned(element), owned(value)))
}

fn timed(fields: Elements) -> Result<TimedFields, PayloadError> {
    let split = |(field, whole): (Bytes, Bytes)| {
        let (value, ends) = split_timed(&whole)?;
        Ok((field, whole.slice_ref(value), ends))
    };
    fields.into_iter().map(split).collect()
}

/// Checks every element and limit, so that no write of the payload is refused halfway.
async fn check(payload: &Payload, key: &Bytes, limits: RowLimits) -> Result<(), Failure> {
    let Some(kind) = payload.kind else {
        return Ok(limits.check_value(payload.value().len())?);
    };
    let collection = kind.collection(key);
    for (n, element) in payload.elements().enumerate() {
        if n.is_multiple_of(CHECKED_AT_ONCE) && n > 0 {
            tokio::task::yield_now().await;
        }
        let (element, mut value) = element?;
        if payload.is_timed {
            (value, _) = split_timed(value)?;
        }
        let is_possible = match kind {
            CollectionKind::List => element.is_empty(),
            CollectionKind::Stream => is_stream_element(element, value),
            CollectionKind::SortedSet => Score::of_value(value).is_some(),
            CollectionKind::Hash | CollectionKind::Set => true,
        };
        if !is_possible {
            return Err(PayloadError::Malformed.into());
        }
        limits.check_element(element_row_bytes(&collection, element), value.len())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn elements_that_their_type_cannot_have_are_refused() {
        for kind in [
            CollectionKind::List,
            CollectionKind::SortedSet,
            CollectionKind::Stream,
        ] {
            let mut dump = Dump::of(Some(kind));
            dump.put_element(b"name", &[u8::MAX; Score::BYTES]);
            let payload = Payload::open(&dump.seal()).unwrap();
            let checked = check(&payload, &Bytes::new(), RowLimits::default()).await;
            assert_eq!(checked, Err(PayloadError::Malformed.into()));
        }
    }
}
