//! Keys of any type: their type, renaming, copying, moving, a random key.
//!
//! A command on two keys makes two writes, each atomic for its key. `RENAME` writes the new key
//! before it deletes the old one, and deletes exactly what it has read: a crash in between leaves
//! both, and a concurrent write to the old key survives. Of a collection it deletes the copied
//! elements, with concurrent writes to them.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::CollectionKind;
use netdb_node::change::{Deadline, OnlyIf};
use netdb_node::request::{ELEMENTS_MAX, OrderedWrite, Reply, Request, RequestError, Stretch};
use netdb_resp::Value;
use netdb_server::data_types::DataType;
use netdb_server::failure::Failure;
use netdb_server::outcome::succeeded;
use netdb_server::spec::{
    Arg, Args, BatchContext, Context, Keys, Outcome, Pipelining, Spec, Worker,
};
use rand::RngExt;

use super::copy::{Placing, is_there, put_value, remove_copied};
use super::databases::database;
use super::keyspace::check_readable;
use crate::elements::{Collection, Pages, content};
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::rows::{
    ADD, CREATE, CommandResult, DESTINATION, INSPECT, KEY, OVERWRITE, READ, READ_AND_WRITE,
    READ_FAST, READ_VALUE, REPLACE, SOURCE, TAKE, WRITE, WRITE_FAST, flags,
};
use crate::strings::slices::whole_string;

/// `RANDOMKEY` chooses among this many keys after a random hash. Taking only the first would favour
/// keys with a wide gap before their hash.
const RANDOM_AMONG: usize = 16;

/// Most pages without a key that `RANDOMKEY` reads: they hold only expired keys, or those of other
/// databases.
const RANDOM_PAGES_MAX: usize = 64;

const SAME_OBJECT: &str = "ERR source and destination objects are the same";

const BASE: Spec = Spec::family("generic");

const NEW_NAME: &[Arg] = &[KEY, Arg::new("newkey", "key")];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("copy", ADD)
        .args(&[
            SOURCE,
            DESTINATION,
            Arg::option("destination-db", "integer", "DB"),
            REPLACE,
        ])
        .since("6.2.0")
        .summary("Copies the value of a key to a new key.")
        .keys(Keys::FIRST_TWO)
        .access(&[READ_VALUE, OVERWRITE])
        .and(flags!(RATHER_AS_ONE))
        .run(copy),
    BASE.command("move", WRITE_FAST)
        .args(&[KEY, Arg::new("db", "integer")])
        .summary("Moves a key to another database.")
        .keys(Keys::FIRST)
        .access(&[READ_AND_WRITE])
        .and(flags!(RATHER_AS_ONE))
        .run(move_key),
    BASE.command("randomkey", READ)
        .summary("Returns a random key name from the database.")
        .run(randomkey),
    BASE.command("rename", WRITE)
        .args(NEW_NAME)
        .summary("Renames a key and overwrites the destination.")
        .keys(Keys::FIRST_TWO)
        .access(&[TAKE, OVERWRITE])
        .atomic()
        .run(|context, args| rename(context, args, OnlyIf::Always)),
    BASE.command("renamenx", WRITE_FAST)
        .args(NEW_NAME)
        .summary("Renames a key only when the target key name doesn't exist.")
        .keys(Keys::FIRST_TWO)
        .access(&[TAKE, CREATE])
        .atomic()
        .run(|context, args| rename(context, args, OnlyIf::Absent)),
    BASE.command("type", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .and(flags!(NO_TOUCH))
        .args(&[KEY])
        .summary("Determines the type of value stored at a key.")
        .keys(Keys::FIRST)
        .access(&[INSPECT])
        .run_in_batch(kind),
];

fn kind(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    context.shaped(Request::Describe { key: args.take(1) }, |reply| {
        Value::simple(match reply {
            Reply::Held(Some(held)) => DataType::of(held.kind).name,
            _ => "none",
        })
    })
}

/// The result of copying a key.
enum Carried {
    /// Nothing was copied: the source does not exist.
    Nothing,
    /// Nothing was copied: the target exists, and must not.
    Refused,
    /// A value was copied; this is the causal context of the source, unless it was read in slices.
    Value(Option<Arc<VersionVector>>),
    /// These elements were copied from this collection.
    Elements(Collection, Vec<Bytes>),
}

/// Copies the content of one key to another, elements a page at a time.
async fn carry(
    worker: &Worker,
    from: &Bytes,
    writer: &Worker,
    to: &Bytes,
    only_if: OnlyIf,
) -> Result<Carried, Failure> {
    let put = async |value, ends_at_ms: Option<u64>, context| {
        let deadline = ends_at_ms.map(Deadline::At);
        let is_put = put_value(writer, to.clone(), value, deadline, only_if).await?;
        Ok(if is_put {
            Carried::Value(context)
        } else {
            Carried::Refused
        })
    };
    let inspect = Request::Inspect { key: from.clone() };
    let inspected = match worker
        .clone()
        .reading_one()
        .begin_part(inspect)
        .wait()
        .await
    {
        Reply::Failed(RequestError::ReadTooLong { .. }) => None,
        reply => Some(succeeded(reply)?),
    };
    if let Some(Reply::Object(object)) = inspected
        && let Some(version) = object.versions.value_at(worker.node().wall_ms())
    {
        let context = Some(Arc::new(object.context));
        return put(version.value, version.expire_at_ms, context).await;
    }
    let describe = Request::Describe { key: from.clone() };
    let Reply::Held(Some(held)) = worker.read(describe).await? else {
        return Ok(Carried::Nothing);
    };
    let Some(kind) = held.kind else {
        return match whole_string(worker, from.clone()).await? {
            Some(value) => put(value, held.ends_at_ms, None).await,
            None => Ok(Carried::Nothing),
        };
    };
    if only_if == OnlyIf::Absent && is_there(writer, to.clone()).await? {
        return Ok(Carried::Refused);
    }
    let [source, target] = [from, to].map(|key| Collection {
        key: key.clone(),
        kind,
    });
    let is_timed = source.has_field_ends(worker).await?;
    let mut copied = Vec::new();
    let mut placing = Placing::at(writer, target);
    let mut pages = Pages::of(worker, source.clone());
    while let Some(page) = pages.next().await? {
        copied.extend(page.iter().map(|element| content(kind, element.clone())));
        if is_timed {
            placing.put_timed(source.timed(worker, page).await?).await?
        } else {
            placing.put(page).await?
        }
    }
    placing.finish(held.ends_at_ms.map(Deadline::At)).await?;
    Ok(Carried::Elements(source, copied))
}

fn rename(context: &mut Context<'_>, args: &mut Args, only_if: OnlyIf) -> CommandResult {
    let done = match only_if {
        OnlyIf::Absent => Value::Integer(1),
        OnlyIf::Always | OnlyIf::Present => Value::ok(),
    };
    let (from, to) = (args.take(1), args.take(2));
    let worker = context.worker();
    Ok(Outcome::work(async move {
        if from == to {
            return match (is_there(&worker, from).await?, only_if) {
                (false, _) => bail!("ERR no such key"),
                (true, OnlyIf::Absent) => Ok(Value::Integer(0)),
                (true, _) => Ok(done),
            };
        }
        match carry(&worker, &from, &worker, &to, only_if).await? {
            Carried::Nothing => bail!("ERR no such key"),
            Carried::Refused => return Ok(Value::Integer(0)),
            carried => remove_source(&worker, &from, carried).await?,
        }
        worker.tell("rename_from", &from);
        worker.tell("rename_to", &to);
        Ok(done)
    }))
}

/// Deletes what was copied from a key.
async fn remove_source(worker: &Worker, from: &Bytes, carried: Carried) -> Result<(), Failure> {
    match carried {
        Carried::Nothing | Carried::Refused => {}
        Carried::Value(context) => {
            // A turn sees one state. Without a context it also deletes the elements that the value hides.
            let (key, context) = (
                from.clone(),
                context.filter(|_| !worker.node().is_in_turn()),
            );
            worker.run_part(Request::Delete { key, context }).await?;
        }
        // A turn sees one state, so all visible elements were copied. Deleting the key would also delete
        // popped items that are still on their way to a client.
        Carried::Elements(source, _)
            if matches!(
                source.kind,
                CollectionKind::List | CollectionKind::SortedSet
            ) && worker.node().is_in_turn() =>
        {
            let all = OrderedWrite::RemoveIn(Stretch::ALL);
            source.run_write(worker, all).await?;
        }
        Carried::Elements(source, elements) => {
            for some in elements.chunks(ELEMENTS_MAX) {
                remove_copied(worker, &source, some.to_vec()).await?;
            }
        }
    }
    Ok(())
}

fn move_key(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let target = database(context, args.integer(2)?)?;
    if target == context.session.database {
        return Err(Failure::new(SAME_OBJECT));
    }
    let (key, worker) = (args.take(1), context.worker());
    let writer = worker.in_database(target);
    Ok(Outcome::work(async move {
        match carry(&worker, &key, &writer, &key, OnlyIf::Absent).await? {
            Carried::Nothing | Carried::Refused => return Ok(Value::Integer(0)),
            carried => remove_source(&worker, &key, carried).await?,
        }
        worker.tell("move_from", &key);
        writer.tell("move_to", &key);
        Ok(Value::Integer(1))
    }))
}

fn copy(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (mut only_if, mut target) = (OnlyIf::Absent, context.session.database);
    let mut options = OptionReader::of(args, 3);
    while options.next() {
        match options.name() {
            b"replace" => only_if = OnlyIf::Always,
            b"db" => target = database(context, options.integer()?)?,
            _ => return Err(Failure::SYNTAX),
        }
    }
    let (from, to) = (args.take(1), args.take(2));
    if from == to && target == context.session.database {
        return Err(Failure::new(SAME_OBJECT));
    }
    let worker = context.worker();
    let writer = worker.in_database(target);
    Ok(Outcome::work(async move {
        let carried = carry(&worker, &from, &writer, &to, only_if).await?;
        let is_written = matches!(carried, Carried::Value(_) | Carried::Elements(..));
        if is_written {
            writer.tell("copy_to", &to);
        }
        Ok(Value::number(is_written))
    }))
}

fn randomkey(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    check_readable(context)?;
    let namespace = context.namespace();
    context.work(|node, _| async move {
        let mut from = rand::rng().random();
        for _ in 0..RANDOM_PAGES_MAX {
            let mut page = node.requests().scan(namespace, from, RANDOM_AMONG).await?;
            if !page.keys.is_empty() {
                let chosen = rand::rng().random_range(0..page.keys.len());
                return Ok(Value::Bulk(page.keys.swap_remove(chosen)));
            }
            if (from, page.cursor) == (0, 0) {
                break;
            }
            from = page.cursor;
        }
        Ok(Value::Null)
    })
}
