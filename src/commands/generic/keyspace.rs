//! Keys of any type: delete, check, count and list them.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, cursor_of, hash_at};
use netdb_node::request::{KeyRead, Reply, Request};
use netdb_resp::Value;
use netdb_runtime::Submitted;
use netdb_server::data_types::DataType;
use netdb_server::failure::{Failure, quoted};
use netdb_server::glob::{self, PATTERN_BYTES_MAX};
use netdb_server::outcome::{count_yes, succeeded};
use netdb_server::spec::{Arg, Args, Context, Keys, Outcome, Pipelining, Spec, Worker};

use crate::options::OptionReader;
use crate::refusal::bail;
use crate::report::array;
use crate::rows::{
    COUNT_OPTION, CURSOR, CommandResult, DELETE, INSPECT, KEY, MATCH, PATTERN, READ, READ_FAST,
    WRITE, WRITE_FAST, flags,
};

/// Keys per page of `SCAN` without `COUNT`, as in Redis.
const SCAN_COUNT_DEFAULT: usize = 10;

/// Most keys that one `SCAN` looks at, whatever its `COUNT`: a page blocks its connection's thread
/// for as long as it takes.
const SCAN_COUNT_MAX: usize = 10_000;

/// Most bytes of a `TYPE` option: more than the longest type name has.
const TYPE_BYTES_MAX: usize = 64;

const BASE: Spec = Spec::family("generic");

const OF_KEYS: Spec = BASE.args(&[KEY.multiple()]).keys(Keys::ALL);
const DEL: Spec = OF_KEYS
    .access(&[DELETE])
    .pipelined(|args| match args.len() {
        2 => Pipelining::PLAIN,
        _ => Pipelining::Coalesces,
    })
    .run_in_batch(|context, args| context.delete_at_one_time(args, |replies| count_yes(&replies)));
const EXISTS: Spec = OF_KEYS
    .access(&[INSPECT])
    .several_reads_if(|args| args.len() > 2)
    .run_in_batch(|context, args| {
        context.read_each(args.take_from(1), KeyRead::Exists, |replies| {
            count_yes(&replies)
        })
    });

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("dbsize", READ_FAST)
        .several_reads_if(|_| true)
        .summary("Returns the number of keys in the database.")
        .run(dbsize),
    DEL.command("del", WRITE)
        .summary("Deletes one or more keys."),
    EXISTS
        .command("exists", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .and(flags!(NO_TOUCH))
        .summary("Determines whether one or more keys exist."),
    BASE.command("keys", READ)
        .several_reads_if(|_| true)
        .and(flags!(DANGEROUS))
        .args(&[PATTERN])
        .summary("Returns all key names that match a pattern.")
        .run(keys),
    BASE.command("scan", READ)
        .args(&[
            CURSOR,
            MATCH,
            COUNT_OPTION,
            Arg::option("type", "string", "TYPE"),
        ])
        .since("2.8.0")
        .summary("Iterates over the key names in the database.")
        .run(scan),
    EXISTS.command("touch", READ_FAST).since("3.2.1").summary(
        "Returns the number of existing keys out of those specified, and resets their idle time.",
    ),
    DEL.command("unlink", WRITE_FAST)
        .since("4.0.0")
        .summary("Deletes one or more keys."),
];

/// `NETDB KEYS PREFIX [AFTER key] [COUNT n]`.
pub(crate) const NETDB_KEYS: Spec = Spec::subfamily("generic")
    .command("keys", READ)
    .like(&["keys", "scan"])
    .and(flags!(DANGEROUS))
    .args(&[
        Arg::new("prefix", "string"),
        Arg::option("after", "string", "AFTER"),
        COUNT_OPTION,
    ])
    .since("0.1.0")
    .summary(
        "Returns the first keys that begin with a prefix, in ascending order, or the first after \
         a key.",
    )
    .run(netdb_keys);

/// Fails if the connection's level forbids a read of all keys now.
pub(super) fn check_readable(context: &Context<'_>) -> Result<(), Failure> {
    Ok((context.node.requests()).check_all_readable(context.consistency().read)?)
}

fn dbsize(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    check_readable(context)?;
    let namespace = context.namespace();
    context.work(|node, _| async move {
        let count = node.requests().key_count(namespace).await?;
        Ok(Value::number(count))
    })
}

/// All keys that match a pattern. Other clients are served between two pages.
fn keys(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    check_readable(context)?;
    checked_pattern(args.bytes(1))?;
    let (pattern, worker) = (args.take(1), context.worker());
    Ok(Outcome::work(async move {
        let prefix = glob::literal_prefix(&pattern);
        let mut found = Vec::new();
        let mut after: Option<Bytes> = None;
        worker.memory().enter().await;
        loop {
            worker.memory().ready().await?;
            let page = worker
                .node()
                .requests()
                .list(
                    worker.namespace(),
                    &prefix,
                    after.as_deref(),
                    SCAN_COUNT_MAX,
                )
                .await?;
            let is_last = page.len() < SCAN_COUNT_MAX;
            after = page.last().cloned();
            for key in page.into_iter().filter(|key| glob::matches(&pattern, key)) {
                worker.memory().take(key.len())?;
                found.push(key);
            }
            if is_last {
                return Ok(Value::bulks(found));
            }
            tokio::task::yield_now().await;
        }
    }))
}

fn netdb_keys(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    check_readable(context)?;
    let (mut after, mut count) = (None, SCAN_COUNT_MAX);
    let mut options = OptionReader::of(args, 3);
    while options.next() {
        match options.name() {
            b"after" => after = Some(options.take()?),
            b"count" => count = checked_count(options.integer()?)?,
            _ => return Err(Failure::SYNTAX),
        }
    }
    let (prefix, namespace) = (args.take(2), context.namespace());
    context.work(|node, _| async move {
        let keys = node
            .requests()
            .list(namespace, &prefix, after.as_deref(), count)
            .await?;
        Ok(Value::bulks(keys))
    })
}

/// The options of a `SCAN`.
pub(crate) struct ScanOptions {
    pub(crate) pattern: Option<Bytes>,
    pub(crate) count: usize,
    /// The `TYPE` option, in lower case.
    pub(crate) kind: Option<String>,
    pub(crate) with_values: bool,
}

fn scan(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    check_readable(context)?;
    let cursor = read_cursor(args.bytes(1))?;
    let options = scan_options(args, 2, None)?;
    let worker = context.worker();
    Ok(Outcome::work(async move {
        let mut page = worker
            .node()
            .requests()
            .scan(worker.namespace(), cursor, options.count)
            .await?;
        page.keys.retain(|key| options.matches(key));
        let keys = match &options.kind {
            Some(kind) => of_kind(&worker, page.keys, kind).await?,
            None => page.keys,
        };
        let cursor = show_cursor(page.cursor);
        Ok(array([cursor, Value::bulks(keys)]))
    }))
}

/// Those of `keys` whose type is `kind`.
async fn of_kind(worker: &Worker, keys: Vec<Bytes>, kind: &str) -> Result<Vec<Bytes>, Failure> {
    let ask = |key: Bytes| (key.clone(), worker.submit(Request::Describe { key }));
    let asked: Vec<(Bytes, Submitted)> = keys.into_iter().map(ask).collect();
    let mut found = Vec::new();
    for (key, held) in asked {
        let held = succeeded(held.wait().await)?;
        if matches!(held, Reply::Held(Some(held)) if DataType::of(held.kind).name == kind) {
            found.push(key);
        }
    }
    Ok(found)
}

impl ScanOptions {
    pub(crate) fn matches(&self, name: &[u8]) -> bool {
        let pattern = self.pattern.as_ref();
        pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }
}

/// The hash at which a cursor continues.
pub(crate) fn read_cursor(text: &[u8]) -> Result<u64, Failure> {
    let text = std::str::from_utf8(text).ok();
    let cursor = text.and_then(|text| text.parse::<u64>().ok());
    cursor
        .map(hash_at)
        .ok_or(Failure::new("ERR invalid cursor"))
}

/// The cursor that continues at a hash, on any member; 0 after the last page.
pub(crate) fn show_cursor(hash: u64) -> Value {
    Value::bulk(cursor_of(hash).to_string())
}

/// Reads `[MATCH pattern] [COUNT count]` from the `first`-th argument on: for keys also
/// `[TYPE type]`, and for the elements `of` a hash `[NOVALUES]`.
pub(crate) fn scan_options(
    args: &mut Args,
    first: usize,
    of: Option<CollectionKind>,
) -> Result<ScanOptions, Failure> {
    let mut found = ScanOptions {
        pattern: None,
        count: SCAN_COUNT_DEFAULT,
        kind: None,
        with_values: true,
    };
    let mut options = OptionReader::of(args, first);
    while options.next() {
        match options.name() {
            b"match" => {
                let pattern = options.take()?;
                checked_pattern(&pattern)?;
                found.pattern = Some(pattern);
            }
            b"count" => found.count = checked_count(options.integer()?)?,
            b"novalues" => {
                if of != Some(CollectionKind::Hash) {
                    bail!("ERR NOVALUES option can only be used in HSCAN");
                }
                found.with_values = false;
            }
            b"type" if of.is_none() => {
                found.kind = Some(quoted(options.value()?, TYPE_BYTES_MAX).to_lowercase())
            }
            _ => return Err(Failure::SYNTAX),
        }
    }
    Ok(found)
}

/// A `COUNT`, reduced to the most that one page may have.
fn checked_count(count: i64) -> Result<usize, Failure> {
    if count < 1 {
        return Err(Failure::SYNTAX);
    }
    let count = usize::try_from(count).unwrap_or(SCAN_COUNT_MAX);
    Ok(count.min(SCAN_COUNT_MAX))
}

/// Refuses a pattern that is too long to match.
pub(crate) fn checked_pattern(pattern: &[u8]) -> Result<&[u8], Failure> {
    if pattern.len() > PATTERN_BYTES_MAX {
        bail!(
            "ERR pattern of {} bytes is too long: at most {PATTERN_BYTES_MAX}",
            pattern.len()
        );
    }
    Ok(pattern)
}
