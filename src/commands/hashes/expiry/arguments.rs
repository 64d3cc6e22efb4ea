//! The arguments of commands that name their fields after `FIELDS`. The errors are those of Redis 8.8,
//! which words them differently from command to command.

use bytes::Bytes;
use netdb_node::change::{ExpiryCondition, OnlyIf};
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::Args;

use crate::elements::arguments::at_least;
use crate::elements::field_expiry::FIELD_END_MS_MAX;
use crate::options::{Unit, invalid_time, meaning};

/// Most bytes of an unknown argument that an error repeats.
const QUOTED_BYTES_MAX: usize = 128;

const NO_FIELDS: &str = "Mandatory argument FIELDS is missing or not at the right position";

/// The expiry time in the `at`-th argument, which may have passed.
pub(super) fn time(args: &Args, at: usize, unit: Unit, now_ms: u64) -> Result<u64, Failure> {
    if args.integer(at)? < 0 {
        return Err(Failure::err("invalid expire time, must be >= 0"));
    }
    let command = String::from_utf8_lossy(args.bytes(0)).to_lowercase();
    match unit.any_time(args, at, now_ms, &command)? {
        at_ms if at_ms > FIELD_END_MS_MAX => Err(invalid_time(&command)),
        // It must have passed on the primary too, whose time may be a little behind.
        at_ms if at_ms <= now_ms => Ok(0),
        at_ms => Ok(at_ms),
    }
}

fn positive(args: &Args, at: usize, wrong: &'static str) -> Result<usize, Failure> {
    let count = at_least(1, args.bytes(at), wrong)?;
    Ok(usize::try_from(count).unwrap_or(usize::MAX))
}

/// The fields of a command without options.
pub(super) fn only_fields(args: &mut Args) -> Result<Vec<Bytes>, Failure> {
    if !args.is(2, "fields") {
        return Err(Failure::err(NO_FIELDS));
    }
    if positive(args, 3, "ERR Number of fields must be a positive integer")? != args.from(4).len() {
        return Err(Failure::err(
            "The `numfields` parameter must match the number of arguments",
        ));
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
                    return Err(Failure::err("wrong number of arguments"));
                }
                fields = Some(at..at + words);
                at += words;
                continue;
            }
            let words = option(args, at)?;
            if words == 0 {
                let word = quoted(args.bytes(at), QUOTED_BYTES_MAX);
                return Err(Failure::err(format!("unknown argument: {word}")));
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
pub(super) enum TimeOption {
    Absent,
    /// `PERSIST` or `KEEPTTL`.
    Word,
    At(u64),
}

impl TimeOption {
    /// Returns how many words it has read.
    fn read(&mut self, args: &Args, at: usize, word: &str, now_ms: u64) -> Result<usize, Failure> {
        let unit = Unit::named(args, at);
        if unit.is_none() && !args.is(at, word) {
            return Ok(0);
        }
        if *self != Self::Absent {
            return Err(Failure::err(format!(
                "Only one of EX, PX, EXAT, PXAT or {word} arguments can be specified"
            )));
        }
        *self = match unit {
            Some(unit) => Self::At(time(args, at + 1, unit, now_ms)?),
            None => Self::Word,
        };
        Ok(1 + usize::from(unit.is_some()))
    }
}

/// What follows the time of `HEXPIRE` and its kin.
pub(super) fn of_expire(args: &mut Args) -> Result<(Vec<Bytes>, ExpiryCondition), Failure> {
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
    Ok((fields, only_if.unwrap_or(ExpiryCondition::Any)))
}

pub(super) fn of_hgetex(args: &mut Args, now_ms: u64) -> Result<(Vec<Bytes>, TimeOption), Failure> {
    let mut ends = TimeOption::Absent;
    let fields = FieldSyntax::GET.read(args, |args, at| ends.read(args, at, "PERSIST", now_ms))?;
    Ok((fields, ends))
}

/// Fields and values, alternating, and the options.
pub(super) fn of_hsetex(
    args: &mut Args,
    now_ms: u64,
) -> Result<(Vec<Bytes>, TimeOption, OnlyIf), Failure> {
    let choices = [("fnx", OnlyIf::Absent), ("fxx", OnlyIf::Present)];
    let twice = "Only one of FXX or FNX arguments can be specified";
    let (mut ends, mut only_if) = (TimeOption::Absent, None);
    let words = FieldSyntax::SET.read(args, |args, at| {
        match ends.read(args, at, "KEEPTTL", now_ms)? {
            0 => choose(args.bytes(at), &choices, &mut only_if, twice),
            words => Ok(words),
        }
    })?;
    Ok((words, ends, only_if.unwrap_or(OnlyIf::Always)))
}
