//! Adding, listing and removing the entries of a stream.

use netdb_core::object::{StreamFields, StreamId};
use netdb_node::request::{
    NewStreamId, STREAM_STEP_MAX, Side, StreamRead, StreamStep, StreamTrim, StreamWrite, TrimGoal,
};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::outcome::Wait;
use netdb_server::spec::{Arg, Args, Context, LaneBy, Outcome, Pipelining, Spec};

use super::arguments::{BASE, END, ID, START, clamped, id, ids, span};
use super::references::{EntryRemover, REFERENCES, ReferenceRule};
use super::steps::{StreamWorker, ids_pipelining, request, shown_entry};
use crate::elements::arguments::all_if_zero;
use crate::options::OptionReader;
use crate::refusal::bail;
use crate::report::array_of;
use crate::rows::{
    ADD_FAST, COUNT, COUNT_OPTION, CommandResult, INSPECT, KEY, READ, READ_FAST, REMOVE, UPDATE,
    VALUE, WRITE, WRITE_FAST,
};

/// Redis's default `LIMIT` for a trim with `~`.
const ROUGH_LIMIT: u64 = 10_000;

const TRIM: Arg = Arg::block(
    "trim",
    &[
        Arg::choice("strategy", &["MAXLEN", "MINID"]),
        Arg::one_of(
            "operator",
            &[Arg::word("equal", "="), Arg::word("approximately", "~")],
        )
        .optional(),
        Arg::new("threshold", "string"),
        COUNT.token("LIMIT"),
    ],
);
const NEW_ID: Arg = Arg::one_of("id-selector", &[Arg::word("auto-id", "*"), ID]);
const PAIR: &[Arg] = &[Arg::new("field", "string"), VALUE];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("xadd", ADD_FAST)
        .args(&[
            KEY,
            Arg::switch("NOMKSTREAM"),
            REFERENCES,
            TRIM.optional(),
            NEW_ID,
            Arg::block("data", PAIR).multiple(),
        ])
        .access(&[UPDATE])
        .summary("Adds an entry to the end of a stream, and returns its id.")
        .atomic_if(minds_groups)
        .pipelined(trim_pipelining)
        .run(xadd),
    BASE.command("xdel", WRITE_FAST)
        .args(&[KEY, ID.multiple()])
        .access(&[REMOVE])
        .summary("Removes entries from a stream by their ids.")
        .atomic_if(|args| args.len() > STREAM_STEP_MAX)
        .pipelined(|args| ids_pipelining(args.from(2)))
        .run(xdel),
    BASE.command("xlen", READ_FAST)
        .args(&[KEY])
        .access(&[INSPECT])
        .summary("Returns the number of entries of a stream.")
        .pipelined(|_| Pipelining::Coalesces)
        .run(xlen),
    BASE.command("xrange", READ)
        .lane(LaneBy::FirstArgument)
        .args(&[KEY, START, END, COUNT_OPTION])
        .summary("Returns the entries of a stream between two ids.")
        .run(|context, args| range(context, args, Side::First)),
    BASE.command("xrevrange", READ)
        .lane(LaneBy::FirstArgument)
        .args(&[KEY, END, START, COUNT_OPTION])
        .summary("Returns the entries of a stream between two ids, the last one first.")
        .run(|context, args| range(context, args, Side::Last)),
    BASE.command("xsetid", ADD_FAST)
        .args(&[
            KEY,
            Arg::new("last-id", "string"),
            Arg::option("entries-added", "integer", "ENTRIESADDED"),
            Arg::option("max-deleted-id", "string", "MAXDELETEDID"),
        ])
        .access(&[UPDATE])
        .summary("Sets the last id of a stream.")
        .pipelined(|_| Pipelining::Short)
        .run(xsetid),
    BASE.command("xtrim", WRITE)
        .args(&[KEY, TRIM, REFERENCES])
        .access(&[REMOVE])
        .summary("Removes the first entries of a stream.")
        .atomic_if(minds_groups)
        .pipelined(trim_pipelining)
        .run(xtrim),
];

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct TrimOptions {
    goal: Option<TrimGoal>,
    is_rough: bool,
    limit: Option<u64>,
    if_exists: bool,
    references: Option<ReferenceRule>,
}

impl TrimOptions {
    /// The options, and the position of the first argument that is not an option.
    fn parse(args: &Args) -> Result<(Self, usize), Failure> {
        let count = |at, name| {
            u64::try_from(args.integer(at)?)
                .map_err(|_| Failure::err(format!("The {name} argument must be >= 0.")))
        };
        let (mut options, mut at) = (Self::default(), 2);
        loop {
            let (has_value, is_length) = (at + 1 < args.len(), args.is(at, "maxlen"));
            if has_value && (is_length || args.is(at, "minid")) {
                if options.goal.is_some() {
                    bail!(
                        "ERR syntax error, MAXLEN and MINID options at the same time are not \
                         compatible"
                    );
                }
                at += 1;
                if at + 1 < args.len() && matches!(args.bytes(at), b"~" | b"=") {
                    options.is_rough = args.is(at, "~");
                    at += 1;
                }
                options.goal = Some(if is_length {
                    TrimGoal::Length(count(at, "MAXLEN")?)
                } else {
                    TrimGoal::Since(id(args.bytes(at))?)
                });
            } else if has_value && args.is(at, "limit") {
                at += 1;
                options.limit = Some(count(at, "LIMIT")?);
            } else if args.is(at, "nomkstream") && args.is(0, "xadd") {
                options.if_exists = true;
            } else if options.references.is_none()
                && let Some(references) = ReferenceRule::named(args.bytes(at))
            {
                options.references = Some(references);
            } else {
                return Ok((options, at));
            }
            at += 1;
        }
    }

    /// The trim's rule for entries that consumer groups still refer to; `None` if the groups need
    /// not be read.
    fn about_groups(&self) -> Option<ReferenceRule> {
        let matters = |references: &ReferenceRule| *references != ReferenceRule::Keep;
        self.goal.and(self.references).filter(matters)
    }

    fn trim(&self) -> Result<Option<StreamTrim>, Failure> {
        let limit = match (self.limit, self.is_rough) {
            (Some(1..), _) if self.goal.is_none() => {
                bail!(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
                );
            }
            (Some(_), false) => {
                bail!("ERR syntax error, LIMIT cannot be used without the special ~ option");
            }
            (limit, true) => limit.map_or(ROUGH_LIMIT, all_if_zero),
            (None, false) => u64::MAX,
        };
        Ok(self.goal.map(|goal| StreamTrim {
            goal,
            is_rough: self.is_rough,
            limit,
        }))
    }
}

/// Whether an `XADD` or `XTRIM` trims with `DELREF` or `ACKED`.
fn minds_groups(args: &Args) -> bool {
    TrimOptions::parse(args).is_ok_and(|(options, _)| options.about_groups().is_some())
}

/// A trim of many entries takes several steps. A trim with `~` may leave entries anyway, so later
/// commands need not wait for those steps.
fn trim_pipelining(args: &Args) -> Pipelining {
    match TrimOptions::parse(args) {
        Ok((options, _)) if options.goal.is_none() || options.is_rough => Pipelining::Short,
        _ => Pipelining::Last,
    }
}

fn xadd(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (options, at) = TrimOptions::parse(args)?;
    let id = match args.bytes(at) {
        word if word == b"*" || at == args.len() => NewStreamId::Any,
        [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => NewStreamId::At(id(ms)?.ms),
        word => NewStreamId::Exactly(id(word)?),
    };
    let (trim, words) = (options.trim()?, args.from(at + 1));
    if words.is_empty() || !words.len().is_multiple_of(2) {
        return Err(Failure::arity("xadd"));
    }
    if id == NewStreamId::Exactly(StreamId::MIN) {
        bail!("ERR The ID specified in XADD must be greater than 0-0");
    }
    let careful = trim.zip(options.about_groups());
    let add = StreamWrite::Add {
        id,
        fields: StreamFields::of(words),
        if_exists: options.if_exists,
        trim: trim.filter(|_| careful.is_none()),
    };
    let mut stream = StreamWorker::of(context, args.take(1));
    if let Some((trim, references)) = careful {
        return Ok(Outcome::begin(add_and_trim(stream, add, trim, references)));
    }
    let added = stream
        .worker()
        .submit(request(stream.key().clone(), StreamStep::Write(add)));
    // Only a trim takes more steps. Without one the next command need not wait for the replicas.
    let wait = match trim {
        None => Wait::of(std::slice::from_ref(&added)),
        Some(_) => Wait::Steps,
    };
    let work = async move {
        let result = stream.finish(added, true).await?;
        stream.tell_if(result.count > 0, "xtrim");
        Ok(Value::text_or_null(result.id))
    };
    Ok(Outcome::later(wait, work).begun())
}

async fn add_and_trim(
    mut stream: StreamWorker,
    add: StreamWrite,
    trim: StreamTrim,
    references: ReferenceRule,
) -> Result<Value, Failure> {
    let mut remover = EntryRemover::of(&mut stream, references).await?;
    let id = remover.stream().write(add).await?.id;
    remover.stream().tell_if(id.is_some(), "xadd");
    // The client must get the id of its entry, even if the trim fails.
    let count = remover.trim(trim).await.unwrap_or(0);
    stream.tell_if(count > 0, "xtrim");
    Ok(Value::text_or_null(id))
}

fn xtrim(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (options, at) = TrimOptions::parse(args)?;
    if at < args.len() {
        return Err(Failure::SYNTAX);
    }
    let trim = options.trim()?.ok_or(Failure::SYNTAX)?;
    let mut stream = StreamWorker::of(context, args.take(1));
    Ok(Outcome::begin(async move {
        let count = match options.about_groups() {
            None => stream.write(StreamWrite::Trim(trim)).await?.count,
            Some(references) => {
                let mut remover = EntryRemover::of(&mut stream, references).await?;
                remover.trim(trim).await?
            }
        };
        stream.tell_if(count > 0, "xtrim");
        Ok(Value::number(count))
    }))
}

fn xdel(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let ids = ids(args.from(2))?;
    let mut stream = StreamWorker::of(context, args.take(1));
    Ok(Outcome::begin(async move {
        let count = stream.write_for(&ids, StreamWrite::Delete).await?.count;
        stream.tell_if(count > 0, "xdel");
        Ok(Value::number(count))
    }))
}

fn xlen(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let mut stream = StreamWorker::reading(context, args.take(1));
    Ok(Outcome::begin(async move {
        let summary = stream.read(StreamRead::Summary).await?.summary;
        Ok(Value::number(summary.unwrap_or_default().length))
    }))
}

fn range(context: &mut Context<'_>, args: &mut Args, from: Side) -> CommandResult {
    let (low, high) = if from == Side::First { (2, 3) } else { (3, 2) };
    let mut span = span(args.bytes(low), args.bytes(high), u64::MAX)?;
    span.from = from;
    let mut options = OptionReader::of(args, 4);
    while options.next() {
        if !options.is("count") {
            return Err(Failure::SYNTAX);
        }
        span.count = clamped(options.integer()?);
    }
    let mut stream = StreamWorker::reading(context, args.take(1));
    Ok(Outcome::begin(async move {
        if span.count == 0 && stream.read(StreamRead::Summary).await?.summary.is_some() {
            return Ok(Value::NULL_ARRAY);
        }
        Ok(array_of(stream.entries(span).await?, shown_entry))
    }))
}

fn xsetid(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (last, mut added, mut deleted) = (id(args.bytes(2))?, None, None);
    let mut options = OptionReader::of(args, 3);
    while options.next() {
        match options.name() {
            b"entriesadded" => {
                let count = u64::try_from(options.integer()?);
                added = Some(count.map_err(|_| "ERR entries_added must be positive")?);
            }
            b"maxdeletedid" => {
                deleted = Some(id(options.value()?)?).filter(|id| *id > StreamId::MIN)
            }
            _ => return Err(Failure::SYNTAX),
        }
        if Some(last) < deleted {
            bail!(
                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
            );
        }
    }
    let mut stream = StreamWorker::of(context, args.take(1));
    Ok(Outcome::begin(async move {
        stream
            .write(StreamWrite::SetId {
                last,
                added,
                deleted,
            })
            .await?;
        stream.tell_if(true, "xsetid");
        Ok(Value::ok())
    }))
}
