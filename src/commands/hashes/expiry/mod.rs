//! Fields of hashes with an expiry time of their own.
//!
//! The errors about the arguments around `FIELDS` are those of Redis 8.8, which words
//! them differently from command to command.

use bytes::Bytes;
use netdb_node::change::{Deadline, ExpiryCondition, OnlyIf, SetExpiry};
use netdb_node::request::{
    CollectionRead, CollectionWrite, ELEMENTS_MAX, FieldFate, FieldLife, FieldResult, FieldWrite,
    KEYS_BYTES_MAX, Reply,
};
use netdb_resp::{Value, pairs};
use netdb_runtime::Handle;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Arg, Args, BatchContext, Outcome, Pipelining, Spec};

use super::fields::{self, DATA, FIELD, hash};
use crate::elements::arguments::positive;
use crate::elements::field_expiry::{FIELD_END_MS_MAX, divided_fields, lives_of};
use crate::elements::{divided_names, divided_write, names_many, values_of};
use crate::options::{
    AT_MS, AT_SECONDS, CONDITION, EXPIRY_OR_KEEPTTL, EXPIRY_OR_PERSIST, MS, SECONDS, Unit,
    invalid_time, meaning,
};
use crate::refusal::bail;
use crate::report::array_of;
use crate::rows::{
    ADD_FAST, CommandResult, KEY, READ_AND_WRITE, READ_FAST, TAKE, UPDATE, WRITE_FAST,
};
use crate::strings::values::value_or_null;

const BASE: Spec = fields::BASE.since("7.4.0");

const COUNT: Arg = Arg::new("numfields", "integer");
const FIELDS: Arg = Arg::block("fields", &[COUNT, FIELD.multiple()]).token("FIELDS");

const RETIMING: Spec = BASE
    .access(&[UPDATE])
    .pipelined(|args| unless_long(args, Pipelining::Short));

const ASKING: Spec = BASE.args(&[KEY, FIELDS]).several_reads_if(names_many);

pub(super) const COMMANDS: &[Spec] = &[
    RETIMING
        .command("hexpire", WRITE_FAST)
        .args(&[KEY, SECONDS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields in seconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::EX)),
    RETIMING
        .command("hexpireat", WRITE_FAST)
        .args(&[KEY, AT_SECONDS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields to a Unix time in seconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::EXAT)),
    RETIMING
        .command("hpexpire", WRITE_FAST)
        .args(&[KEY, MS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields in milliseconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::PX)),
    RETIMING
        .command("hpexpireat", WRITE_FAST)
        .args(&[KEY, AT_MS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields to a Unix time in milliseconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::PXAT)),
    ASKING
        .command("hexpiretime", READ_FAST)
        .summary("Returns when fields expire, as a Unix time in seconds.")
        .run_in_batch(|context, args| when(context, args, |_| 0, 1_000)),
    ASKING
        .command("hpexpiretime", READ_FAST)
        .summary("Returns when fields expire, as a Unix time in milliseconds.")
        .run_in_batch(|context, args| when(context, args, |_| 0, 1)),
    ASKING
        .command("httl", READ_FAST)
        .summary("Returns the seconds until fields expire.")
        .run_in_batch(|context, args| when(context, args, Handle::wall_ms, 1_000)),
    ASKING
        .command("hpttl", READ_FAST)
        .summary("Returns the milliseconds until fields expire.")
        .run_in_batch(|context, args| when(context, args, Handle::wall_ms, 1)),
    RETIMING
        .command("hpersist", WRITE_FAST)
        .args(&[KEY, FIELDS])
        .summary("Removes the expiry of fields.")
        .run_in_batch(|context, args| {
            let fields = only_fields(args)?;
            Retiming::to(None).run(context, args.take(1), fields)
        }),
    BASE.command("hgetdel", WRITE_FAST)
        .args(&[KEY, FIELDS])
        .since("8.0.0")
        .summary("Returns the values of fields and deletes them.")
        .access(&[TAKE])
        .atomic_if(is_long)
        .pipelined(|args| unless_long(args, Pipelining::Long))
        .run_in_batch(|context, args| {
            let fields = only_fields(args)?;
            Retiming::reading(Some(Deadline::PASSED)).run(context, args.take(1), fields)
        }),
    BASE.command("hgetex", WRITE_FAST)
        .several_reads_if(|args| names_many(args) && only_reads(args))
        .args(&[KEY, EXPIRY_OR_PERSIST.optional(), FIELDS])
        .since("8.0.0")
        .summary("Returns the values of fields, and may set or remove their expiry.")
        .access(&[READ_AND_WRITE])
        .pipelined(|args| {
            if only_reads(args) {
                Pipelining::Waits
            } else {
                unless_long(args, Pipelining::Long)
            }
        })
        .run_in_batch(hgetex),
    RETIMING
        .command("hsetex", ADD_FAST)
        .args(&[
            KEY,
            Arg::choice("condition", &["FNX", "FXX"]).optional(),
            EXPIRY_OR_KEEPTTL.optional(),
            Arg::block("fields", &[COUNT, DATA]).token("FIELDS"),
        ])
        .since("8.0.0")
        .summary("Sets the values of fields together with their expiry.")
        .atomic_if(is_long)
        .pipelined(hsetex_pipelining)
        .run_in_batch(hsetex),
];

/// Whether a command may take several requests.
fn is_long(args: &Args) -> bool {
    args.len() > ELEMENTS_MAX || args.all().iter().map(Bytes::len).sum::<usize>() > KEYS_BYTES_MAX
}

/// The pipelining of a decision about fields: `of_one` if it is one request.
fn unless_long(args: &Args, of_one: Pipelining) -> Pipelining {
    if is_long(args) {
        Pipelining::Waits
    } else {
        of_one
    }
}

/// The primary decides an `HSETEX` that depends on the old fields.
fn hsetex_pipelining(args: &Args) -> Pipelining {
    let Some(fields) = (2..args.len()).find(|at| args.is(*at, "fields")) else {
        return Pipelining::Waits;
    };
    let count = positive(args, fields + 1, NO_FIELDS).map_or(0, |count| count.min(args.len()));
    let mut options = (2..fields).chain(fields + 2 + 2 * count..args.len());
    if options.any(|at| args.is(at, "fnx") || args.is(at, "fxx") || args.is(at, "keepttl")) {
        unless_long(args, Pipelining::Short)
    } else {
        Pipelining::PLAIN
    }
}

/// Whether an `HGETEX` has nothing but its fields.
fn only_reads(args: &Args) -> bool {
    args.is(2, "fields")
        && args
            .integer(3)
            .is_ok_and(|count| count == args.from(4).len() as i64)
}

fn result_of(reply: Reply) -> FieldResult {
    match reply {
        Reply::Fields(result) => result,
        _ => FieldResult::default(),
    }
}

/// A change of the expiry of any number of fields.
#[derive(Clone, Copy)]
struct Retiming {
    deadline: Option<Deadline>,
    only_if: ExpiryCondition,
    reads: bool,
}

impl Retiming {
    fn to(deadline: Option<Deadline>) -> Self {
        Self {
            deadline,
            only_if: ExpiryCondition::Any,
            reads: false,
        }
    }

    fn reading(deadline: Option<Deadline>) -> Self {
        Self {
            reads: true,
            ..Self::to(deadline)
        }
    }

    fn run(self, context: &BatchContext<'_, '_>, key: Bytes, fields: Vec<Bytes>) -> CommandResult {
        let parts = divided_write(&key, fields, Bytes::len)
            .into_iter()
            .map(move |fields| {
                let Self {
                    deadline,
                    only_if,
                    reads,
                } = self;
                let write = match deadline {
                    Some(Deadline::After(lifetime)) => FieldWrite::EndAfter {
                        fields,
                        lifetime,
                        only_if,
                        reads,
                    },
                    _ => FieldWrite::End {
                        fields,
                        at_ms: deadline.map(|deadline| deadline.time_ms(0)),
                        only_if,
                        reads,
                    },
                };
                hash(key.clone()).write(CollectionWrite::Fields(write))
            });
        context.joined(parts, move |replies| {
            let results = replies.into_iter().map(result_of);
            if self.reads {
                array_of(results.flat_map(|result| result.values), value_or_null)
            } else {
                let fates = results.flat_map(|result| result.fates);
                array_of(fates, |fate| self.code(fate))
            }
        })
    }

    fn code(self, fate: FieldFate) -> Value {
        Value::Integer(match fate {
            FieldFate::Missing => -2,
            FieldFate::Unchanged if self.deadline.is_none() => -1,
            FieldFate::Unchanged => 0,
            FieldFate::Written => 1,
            FieldFate::Deleted => 2,
        })
    }
}

fn expire(context: &BatchContext<'_, '_>, args: &mut Args, unit: Unit) -> CommandResult {
    let deadline = time(args, 2, unit, context.wall_ms())?;
    let choices = [
        ("nx", ExpiryCondition::Endless),
        ("xx", ExpiryCondition::Ending),
        ("gt", ExpiryCondition::Later),
        ("lt", ExpiryCondition::Earlier),
    ];
    let (mut only_if, twice) = (None, "Multiple condition flags specified");
    let fields = FieldSyntax::EXPIRE.read(args, |args, at| {
        choose(args.bytes(at), &choices, &mut only_if, twice)
    })?;
    let retiming = Retiming {
        only_if: only_if.unwrap_or(ExpiryCondition::Any),
        ..Retiming::to(Some(deadline))
    };
    retiming.run(context, args.take(1), fields)
}

/// Returns the expiry of each field in units after `since_ms`, rounded up.
fn when(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    since_ms: fn(&Handle) -> u64,
    unit_ms: u64,
) -> CommandResult {
    let (fields, key) = (only_fields(args)?, args.take(1));
    let ask = move |elements| hash(key.clone()).read(CollectionRead::Lives(elements));
    let parts = divided_names(fields).into_iter().map(ask);
    let node = context.release().node.clone();
    context.joined(parts, move |replies| {
        let since_ms = since_ms(&node);
        let shown = |life| match life {
            FieldLife::Missing => Value::Integer(-2),
            FieldLife::Endless => Value::Integer(-1),
            FieldLife::Until(at_ms) => {
                Value::number(at_ms.saturating_sub(since_ms).div_ceil(unit_ms))
            }
        };
        array_of(replies.into_iter().flat_map(lives_of), shown)
    })
}

fn hgetex(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let (mut ends, now_ms) = (TimeOption::Absent, context.wall_ms());
    let fields = FieldSyntax::GET.read(args, |args, at| ends.read(args, at, "PERSIST", now_ms))?;
    let key = args.take(1);
    match ends {
        TimeOption::At(deadline) => Retiming::reading(Some(deadline)).run(context, key, fields),
        TimeOption::Word => Retiming::reading(None).run(context, key, fields),
        TimeOption::Absent => {
            let read = move |elements| hash(key.clone()).values(elements);
            context.joined(divided_names(fields).into_iter().map(read), |replies| {
                let values = replies.into_iter().flat_map(values_of);
                array_of(values, value_or_null)
            })
        }
    }
}

fn hsetex(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let choices = [("fnx", OnlyIf::Absent), ("fxx", OnlyIf::Present)];
    let twice = "Only one of FXX or FNX arguments can be specified";
    let (mut ends, mut only_if, now_ms) = (TimeOption::Absent, None, context.wall_ms());
    let words = FieldSyntax::SET.read(args, |args, at| {
        match ends.read(args, at, "KEEPTTL", now_ms)? {
            0 => choose(args.bytes(at), &choices, &mut only_if, twice),
            words => Ok(words),
        }
    })?;
    let only_if = only_if.unwrap_or(OnlyIf::Always);
    let ends = match ends {
        TimeOption::Absent => SetExpiry::Never,
        TimeOption::Word => SetExpiry::Kept,
        TimeOption::At(deadline) => deadline.into(),
    };
    let fields = pairs(words).map(|(name, value)| (name, value, ends));
    let (target, mut parts) = (hash(args.take(1)), divided_fields(fields.collect()));
    if let [only] = &mut parts[..] {
        return context.shaped(target.set_fields(std::mem::take(only), only_if), |reply| {
            let is_refused = result_of(reply).fates.contains(&FieldFate::Unchanged);
            Value::number(!is_refused)
        });
    }
    let worker = context.release().worker();
    Ok(Outcome::work(async move {
        // The condition is about all fields, so it is checked before the first part is written.
        if only_if != OnlyIf::Always {
            let names = parts
                .iter()
                .flatten()
                .map(|(name, ..)| name.clone())
                .collect();
            let holds =
                |life: &FieldLife| (*life == FieldLife::Missing) == (only_if == OnlyIf::Absent);
            if !target.lives(&worker, names).await?.iter().all(holds) {
                return Ok(Value::Integer(0));
            }
        }
        for part in parts {
            worker.run(target.set_fields(part, OnlyIf::Always)).await?;
            tokio::task::yield_now().await;
        }
        Ok(Value::Integer(1))
    }))
}

/// Most bytes of an unknown argument that an error repeats.
const QUOTED_BYTES_MAX: usize = 128;

const NO_FIELDS: &str = "Mandatory argument FIELDS is missing or not at the right position";

/// The expiry time in the `at`-th argument, which may have passed.
fn time(args: &Args, at: usize, unit: Unit, now_ms: u64) -> Result<Deadline, Failure> {
    if args.integer(at)? < 0 {
        bail!("ERR invalid expire time, must be >= 0");
    }
    let command = String::from_utf8_lossy(args.bytes(0)).to_lowercase();
    let deadline = unit.any_time(args, at, now_ms, &command)?;
    if deadline.time_ms(now_ms) > FIELD_END_MS_MAX {
        return Err(invalid_time(&command));
    }
    Ok(deadline)
}

/// The fields of a command without options.
fn only_fields(args: &mut Args) -> Result<Vec<Bytes>, Failure> {
    if !args.is(2, "fields") {
        return Err(Failure::err(NO_FIELDS));
    }
    if positive(args, 3, "ERR Number of fields must be a positive integer")? != args.from(4).len() {
        bail!("ERR The `numfields` parameter must match the number of arguments");
    }
    Ok(args.take_from(4))
}

/// How a command with options names its fields.
struct FieldSyntax {
    /// The first argument that may be an option.
    first: usize,
    /// Words for each field.
    width: usize,
    wrong_count: &'static str,
}

impl FieldSyntax {
    const EXPIRE: Self = Self {
        first: 3,
        width: 1,
        wrong_count: "ERR Parameter `numFields` should be greater than 0",
    };
    const GET: Self = Self {
        first: 2,
        width: 1,
        wrong_count: "ERR invalid number of fields",
    };
    const SET: Self = Self {
        width: 2,
        ..Self::GET
    };

    /// Takes the words of the fields. Options may stand before and behind them: `option` reads the
    /// one at an index, and returns its number of words, or 0 if it is unknown.
    fn read(
        &self,
        args: &mut Args,
        mut option: impl FnMut(&Args, usize) -> Result<usize, Failure>,
    ) -> Result<Vec<Bytes>, Failure> {
        let (mut at, mut fields) = (self.first, None);
        while at < args.len() {
            if fields.is_none() && args.is(at, "fields") {
                let words = positive(args, at + 1, self.wrong_count)?.saturating_mul(self.width);
                at += 2;
                if words > args.from(at).len() {
                    bail!("ERR wrong number of arguments");
                }
                fields = Some(at..at + words);
                at += words;
                continue;
            }
            let words = option(args, at)?;
            if words == 0 {
                let word = quoted(args.bytes(at), QUOTED_BYTES_MAX);
                bail!("ERR unknown argument: {word}");
            }
            at += words;
        }
        let fields = fields.ok_or_else(|| Failure::err(NO_FIELDS))?;
        Ok(fields.map(|at| args.take(at)).collect())
    }
}

/// Reads one of several words that exclude each other, and returns how many words it has read.
fn choose<T: Copy>(
    word: &[u8],
    choices: &[(&str, T)],
    chosen: &mut Option<T>,
    twice: &str,
) -> Result<usize, Failure> {
    match meaning(word, choices.iter().copied()) {
        None => Ok(0),
        Some(choice) if chosen.replace(choice).is_none() => Ok(1),
        Some(_) => Err(Failure::err(twice)),
    }
}

/// The expiry option of `HGETEX` or `HSETEX`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimeOption {
    Absent,
    /// `PERSIST` or `KEEPTTL`.
    Word,
    At(Deadline),
}

impl TimeOption {
    /// Reads the option at `at`: a time, or `word`. Returns the number of arguments that it takes,
    /// or 0 for another option.
    fn read(&mut self, args: &Args, at: usize, word: &str, now_ms: u64) -> Result<usize, Failure> {
        let unit = Unit::named(args, at);
        if unit.is_none() && !args.is(at, word) {
            return Ok(0);
        }
        if *self != Self::Absent {
            bail!("ERR Only one of EX, PX, EXAT, PXAT or {word} arguments can be specified");
        }
        *self = match unit {
            Some(unit) => Self::At(time(args, at + 1, unit, now_ms)?),
            None => Self::Word,
        };
        Ok(1 + usize::from(unit.is_some()))
    }
}
