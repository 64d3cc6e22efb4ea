//! `OBJECT`: how Redis would store a value, for tools that ask.

use bytes::Bytes;
use netdb_core::eviction::VictimOrder;
use netdb_core::object::{CollectionKind, Version};
use netdb_node::request::{Reply, Request};
use netdb_resp::{Value, parse_i64};
use netdb_server::data_types::{DataType, fits_listpack};
use netdb_server::failure::Failure;
use netdb_server::monitoring::KeyUse;
use netdb_server::spec::{Args, Context, Keys, Outcome, Spec, Worker};
use netdb_server::survey::key_use;

use crate::elements::{Collection, Pages};
use crate::rows::{CommandResult, INSPECT, KEY, READ, flags};
use crate::server::help;

/// Longest value that Redis stores in one block with its header.
const EMBEDDED_BYTES_MAX: usize = 44;

/// Most members of a set of integers that Redis stores as an `intset`.
const INTEGERS_MAX: u64 = 512;

/// Most bytes of items in a list that is one `listpack`: 8 KiB without its head and its end.
const PACKED_LIST_BYTES_MAX: usize = 8 * 1024 - 7;

const BASE: Spec = Spec::subfamily("generic")
    .keys(Keys::SECOND)
    .access(&[INSPECT])
    .since("2.2.3");

pub(super) const COMMANDS: &[Spec] = &[BASE
    .keys(Keys::NONE)
    .command("object", flags!())
    .subcommands(SUBCOMMANDS)
    .summary("A container for object introspection commands.")];

const SUBCOMMANDS: &[Spec] = &[
    BASE.command("encoding", READ)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .summary("Returns the internal encoding that Redis would use for the value.")
        .run(object_encoding),
    BASE.command("freq", READ)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .since("4.0.0")
        .summary("Returns the logarithmic access frequency counter of a key, under an LFU policy.")
        .run(object_freq),
    help::HELP,
    BASE.command("idletime", READ)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .summary("Returns the seconds since the last read or write of a key, through any node.")
        .run(object_idletime),
    BASE.command("refcount", READ)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .summary("Returns the reference count of the value, which is 1.")
        .run(|context, args| {
            Ok(if_exists(context, args.take(2), async {
                Ok(Value::Integer(1))
            }))
        }),
];

/// The content of a key: a value, or the number of elements of a type.
enum KeyContent {
    Value(Version),
    Elements(CollectionKind, u64),
}

async fn content(worker: &Worker, key: &Bytes) -> Result<Option<KeyContent>, Failure> {
    let held = worker
        .run_part(Request::Describe { key: key.clone() })
        .await?;
    let Reply::Held(Some(held)) = held else {
        return Ok(None);
    };
    Ok(match held.kind {
        Some(kind) => Some(KeyContent::Elements(kind, held.size)),
        None => match worker
            .run_part(Request::Lookup { key: key.clone() })
            .await?
        {
            Reply::Version(version) => version.map(KeyContent::Value),
            _ => None,
        },
    })
}

/// Answers with `reply`, or with null if the key does not exist. The check does not count as an
/// access for eviction.
fn if_exists(
    context: &Context<'_>,
    key: Bytes,
    reply: impl Future<Output = Result<Value, Failure>> + Send + 'static,
) -> Outcome {
    let worker = context.worker();
    Outcome::work(async move {
        match worker.run_part(Request::Describe { key }).await? {
            Reply::Held(Some(_)) => reply.await,
            _ => Ok(Value::Null),
        }
    })
}

fn victim_order(context: &Context<'_>) -> Option<VictimOrder> {
    let (_, policy) = (context.shared.data_limits.value()).of(context.session.database);
    policy.order()
}

fn object_freq(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let key = args.take(2);
    let is_counted = victim_order(context) == Some(VictimOrder::Lfu);
    let uses = is_counted.then(|| key_use(context, key.clone()));
    Ok(if_exists(context, key, async move {
        Ok(Value::Integer(
            uses.ok_or(NOT_COUNTED)?.await?.frequency().into(),
        ))
    }))
}

fn object_idletime(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (worker, key) = (context.worker(), args.take(2));
    let (uses, asked) = (key_use(context, key.clone()), key.clone());
    // The timestamp of a value also reveals a write that no reachable node has recorded. But
    // reading the value counts as an access, so it is not read under an LRU or LFU policy.
    let may_read = !matches!(
        victim_order(context),
        Some(VictimOrder::Lru | VictimOrder::Lfu)
    );
    Ok(if_exists(context, asked, async move {
        let subject = if may_read {
            content(&worker, &key).await?
        } else {
            None
        };
        let idle_s = idle(uses.await?, subject.as_ref(), worker.node().wall_ms());
        Ok(Value::number(idle_s))
    }))
}

fn object_encoding(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (worker, key) = (context.worker(), args.take(2));
    Ok(Outcome::work(async move {
        Ok(match content(&worker, &key).await? {
            Some(subject) => Value::bulk(encoding(&worker, key, &subject).await?),
            None => Value::Null,
        })
    }))
}

/// `DEBUG OBJECT`. The length is that of a value, or the number of elements.
pub(crate) fn debug_object(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (worker, key) = (context.worker(), args.take(2));
    let uses = key_use(context, key.clone());
    Ok(Outcome::work(async move {
        let subject = content(&worker, &key).await?;
        let subject = subject.ok_or("ERR no such key")?;
        let encoding = encoding(&worker, key, &subject).await?;
        let idle = idle(uses.await?, Some(&subject), worker.node().wall_ms());
        let length = match subject {
            KeyContent::Value(version) => version.value.len() as u64,
            KeyContent::Elements(_, count) => count,
        };
        Ok(Value::Simple(format!(
            "Value at:0x0 refcount:1 encoding:{encoding} serializedlength:{length} lru:0 \
             lru_seconds_idle:{idle}"
        )))
    }))
}

/// The encoding that Redis 7.2 with its default settings chooses for a new key with this content.
async fn encoding(
    worker: &Worker,
    key: Bytes,
    subject: &KeyContent,
) -> Result<&'static str, Failure> {
    let (kind, count) = match subject {
        KeyContent::Elements(kind, count) => (*kind, *count),
        KeyContent::Value(Version { value, .. }) => {
            return Ok(match parse_i64(value) {
                Some(_) => "int",
                None if value.len() <= EMBEDDED_BYTES_MAX => "embstr",
                None => "raw",
            });
        }
    };
    let data_type = DataType::of(Some(kind));
    let mut are_integers = kind == CollectionKind::Set && count <= INTEGERS_MAX;
    let mut is_packed = (1..=data_type.packed_max).contains(&count);
    let collection = Collection { key, kind };
    let (mut pages, mut bytes) = (Pages::of(worker, collection.clone()), 0);
    while (are_integers || is_packed)
        && let Some(page) = pages.next().await?
    {
        for (name, value) in page {
            are_integers &= parse_i64(&name).is_some();
            bytes += packed_bytes(&value);
            is_packed &= match kind {
                CollectionKind::List => bytes <= PACKED_LIST_BYTES_MAX,
                _ => fits_listpack(&name, &value),
            };
        }
    }
    Ok(match (are_integers, is_packed) {
        (true, _) => "intset",
        (_, true) if collection.has_field_ends(worker).await? => "listpackex",
        (_, true) => "listpack",
        _ => data_type.encoding,
    })
}

/// About the bytes that an item takes in a `listpack`, with a length before and behind it.
fn packed_bytes(item: &[u8]) -> usize {
    match (parse_i64(item), item.len()) {
        (Some(0..128), _) => 2,
        (Some(_), digits) => 2 + digits / 2,
        (None, short @ ..64) => short + 2,
        (None, long) => long + 4,
    }
}

/// The seconds since the last recorded access, or since a later write of the value.
fn idle(uses: KeyUse, subject: Option<&KeyContent>, now_ms: u64) -> u64 {
    let written_s = match subject {
        Some(KeyContent::Value(version)) => now_ms.saturating_sub(version.hlc.wall_ms()) / 1_000,
        Some(KeyContent::Elements(..)) | None => u64::MAX,
    };
    written_s.min(uses.idle_s.into())
}

/// Redis's own text.
const NOT_COUNTED: &str = "ERR An LFU maxmemory policy is not selected, access frequency not \
    tracked. Please note that when switching between policies at runtime LRU and LFU data will \
    take some time to adjust.";
