//! Single bits of a value, and integers that are made of its bits.

use bytes::{Buf, Bytes};
use netdb_core::object::{BitAction, BitField, BitOverflow, BitStep};
use netdb_node::change::Change;
use netdb_node::request::{ELEMENTS_MAX, Request};
use netdb_resp::{Value, parse_i64};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Keys, Pipelining, Spec};

use crate::options::{OptionReader, meaning};
use crate::refusal::bail;
use crate::report::ToValue;
use crate::rows::{ADD, CommandResult, KEY, READ_AND_WRITE, READ_FAST};
use crate::strings::ranges::value_of;
use crate::strings::values::update;

/// Most steps of one `BITFIELD`. They are one request, which holds its shard for some tens of
/// milliseconds and must fit a frame.
const BIT_STEPS_MAX: usize = 1_000_000;

/// The defaults of commands on bits.
pub(super) const BASE: Spec = Spec::family("bitmap").keys(Keys::FIRST).since("2.2.0");

const OFFSET: Arg = Arg::new("offset", "integer");
const ENCODING: Arg = Arg::new("encoding", "string");
const NUMBER: Arg = Arg::new("value", "integer");
const GET: Arg = Arg::block("get-block", &[ENCODING, OFFSET]).token("GET");
const OPERATIONS: &[Arg] = &[
    GET,
    Arg::block("set-block", &[ENCODING, OFFSET, NUMBER]).token("SET"),
    Arg::block("incrby-block", &[ENCODING, OFFSET, NUMBER]).token("INCRBY"),
    Arg::choice("overflow-block", &["WRAP", "SAT", "FAIL"]).token("OVERFLOW"),
];

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("bitfield", ADD)
        .args(&[
            KEY,
            Arg::one_of("operation", OPERATIONS).optional().multiple(),
        ])
        .since("3.2.0")
        .summary("Reads, sets and adds to integers of any width within a value.")
        .access(&[&["RW", "access", "update", "variable_flags"]])
        .pipelined(bitfield_pipelining)
        .run_in_batch(|context, args| run(context, args.take(1), steps(args)?, Value::Array)),
    BASE.command("bitfield_ro", READ_FAST)
        .args(&[KEY, GET.optional().multiple()])
        .since("6.0.0")
        .summary("Reads integers of any width within a value.")
        .run_in_batch(bitfield_ro),
    BASE.command("getbit", READ_FAST)
        .pipelined(|_| Pipelining::Coalesces)
        .args(&[KEY, OFFSET])
        .summary("Returns one bit of a value.")
        .run_in_batch(one_bit),
    BASE.command("setbit", ADD)
        .args(&[KEY, OFFSET, NUMBER])
        .summary("Sets or clears one bit of a value, and returns what it was.")
        .access(&[READ_AND_WRITE])
        .pipelined(|_| Pipelining::Short)
        .run_in_batch(one_bit),
];

/// A `BITFIELD` that writes is one decision, and answers with a number for each step.
fn bitfield_pipelining(args: &Args) -> Pipelining {
    let writes = |at| args.is(at, "set") || args.is(at, "incrby");
    if args.len() <= ELEMENTS_MAX && (2..args.len()).any(writes) {
        Pipelining::Short
    } else {
        Pipelining::Waits
    }
}

/// The number of a bit, given in units of `width` bits.
fn offset(text: &[u8], width: u8) -> Result<u32, Failure> {
    let offset = parse_i64(text).and_then(|units| u32::try_from(units).ok());
    offset
        .and_then(|units| units.checked_mul(width.into()))
        .ok_or(Failure::new(
            "ERR bit offset is not an integer or out of range",
        ))
}

/// `GETBIT`, or with one more argument `SETBIT`.
fn one_bit(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let field = BitField {
        offset: offset(args.bytes(2), 1)?,
        width: 1,
        is_signed: false,
    };
    let action = match args.from(3).first().map(|bit| parse_i64(bit)) {
        None => BitAction::Get,
        Some(Some(bit @ 0..=1)) => BitAction::Set(bit, BitOverflow::Wrap),
        Some(_) => bail!("ERR bit is not an integer or out of range"),
    };
    let steps = vec![BitStep { field, action }];
    run(context, args.take(1), steps, |mut bits| {
        bits.pop().unwrap_or(Value::Null)
    })
}

fn bitfield_ro(context: &BatchContext<'_, '_>, args: &mut Args) -> CommandResult {
    let steps = steps(args)?;
    if steps.iter().any(BitStep::writes) {
        bail!("ERR BITFIELD_RO only supports the GET subcommand");
    }
    run(context, args.take(1), steps, Value::Array)
}

fn steps(args: &mut Args) -> Result<Vec<BitStep>, Failure> {
    let (mut steps, mut overflow) = (Vec::new(), BitOverflow::Wrap);
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        let (field, action) = match options.name() {
            b"get" if options.left() >= 2 => (field(&mut options)?, BitAction::Get),
            b"set" if options.left() >= 3 => (
                field(&mut options)?,
                BitAction::Set(options.integer()?, overflow),
            ),
            b"incrby" if options.left() >= 3 => (
                field(&mut options)?,
                BitAction::Add(options.integer()?, overflow),
            ),
            b"overflow" if options.left() > 0 => {
                let named = [
                    ("wrap", BitOverflow::Wrap),
                    ("sat", BitOverflow::Saturate),
                    ("fail", BitOverflow::Fail),
                ];
                overflow = meaning(options.value()?, named)
                    .ok_or("ERR Invalid OVERFLOW type specified")?;
                continue;
            }
            _ => return Err(Failure::SYNTAX),
        };
        if steps.len() == BIT_STEPS_MAX {
            bail!("ERR one command reads or writes at most {BIT_STEPS_MAX} bit fields");
        }
        steps.push(BitStep { field, action });
    }
    Ok(steps)
}

/// Reads a type and an offset, such as `u8 16` or `u8 #2`.
fn field(options: &mut OptionReader<'_>) -> Result<BitField, Failure> {
    let (is_signed, width) = match options.value()? {
        [sign @ (b'i' | b'u'), width @ ..] => (*sign == b'i', parse_i64(width)),
        _ => (false, None),
    };
    let width = width
        .and_then(|width| u8::try_from(width).ok())
        .filter(|width| (1..=BitField::width_max(is_signed)).contains(width))
        .ok_or(
            "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported \
             but i64 is.",
        )?;
    let offset = match options.value()? {
        [b'#', fields @ ..] => offset(fields, width)?,
        bits => offset(bits, 1)?,
    };
    Ok(BitField {
        offset,
        width,
        is_signed,
    })
}

/// Runs the steps in one request, and returns `shape` of their results. Only steps that write need
/// the primary.
fn run(
    context: &BatchContext<'_, '_>,
    key: Bytes,
    steps: Vec<BitStep>,
    shape: fn(Vec<Value>) -> Value,
) -> CommandResult {
    if !steps.iter().any(BitStep::writes) {
        let fields = steps.iter().map(|step| step.field).collect();
        return context.shaped(Request::Bits { key, fields }, move |reply| {
            let mut found = value_of(reply);
            let numbers = steps.iter().map(|_| found.try_get_i64().unwrap_or(0));
            shape(numbers.map(Value::Integer).collect())
        });
    }
    update(context, key, Change::Bits(steps.clone()), move |changed| {
        let mut found = changed.before.unwrap_or_default();
        let results = steps.iter().map(|step| {
            let found = found.try_get_i64().ok()?;
            match step.action {
                BitAction::Get => Some(found),
                BitAction::Set(..) => step.written(found).and(Some(found)),
                BitAction::Add(..) => step.written(found),
            }
        });
        shape(results.map(|result| result.to_value()).collect())
    })
}
