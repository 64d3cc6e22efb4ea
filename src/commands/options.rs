//! The options of commands: how they are read, and those that several commands share.

use bytes::Bytes;
use netdb_node::change::{Change, Deadline, ExpiryCondition, OnlyIf, SetExpiry};
use netdb_resp::parse_i64;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args};

/// Reads the options of a command one after the other. Some have a value after them.
pub(crate) struct OptionReader<'a> {
    args: &'a mut Args,
    /// The index of the current word.
    at: usize,
    /// The start of this buffer holds the current option in lower case. No option is longer.
    lower: [u8; 16],
}

impl<'a> OptionReader<'a> {
    /// A reader for the options from the `first`-th argument on. `first` must be at least 1.
    pub(crate) fn of(args: &'a mut Args, first: usize) -> Self {
        let at = first.saturating_sub(1);
        let lower = Default::default();
        Self { args, at, lower }
    }

    /// Goes on to the next option, if there is one.
    pub(crate) fn next(&mut self) -> bool {
        self.at = self.at.saturating_add(1);
        for (lower, byte) in self.lower.iter_mut().zip(self.args.bytes(self.at)) {
            *lower = byte.to_ascii_lowercase();
        }
        self.at < self.args.len()
    }

    /// The current option in lower case, to match on before its value is read. It is empty if the
    /// word is longer than any option.
    pub(crate) fn name(&self) -> &[u8] {
        self.lower.get(..self.word().len()).unwrap_or_default()
    }

    /// Whether the current option is this word, in any case.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.args.is(self.at, word)
    }

    /// The current option.
    pub(crate) fn word(&self) -> &[u8] {
        self.args.bytes(self.at)
    }

    /// The number of words after the current one.
    pub(crate) fn left(&self) -> usize {
        self.args.from(self.at.saturating_add(1)).len()
    }

    /// The value after the current option.
    pub(crate) fn value(&mut self) -> Result<&[u8], Failure> {
        self.at = self.at.saturating_add(1);
        let value = self.args.all().get(self.at);
        Ok(value.ok_or(Failure::SYNTAX)?)
    }

    /// Takes the value after the current option out of the arguments.
    pub(crate) fn take(&mut self) -> Result<Bytes, Failure> {
        self.value()?;
        Ok(self.args.take(self.at))
    }

    /// The value after the current option, as a whole number.
    pub(crate) fn integer(&mut self) -> Result<i64, Failure> {
        parse_i64(self.value()?).ok_or(Failure::NOT_AN_INTEGER)
    }

    /// Whether the current option is an expiry. If so, records its unit and the index of its number
    /// in `time`. An expiry with another unit than the recorded one is not accepted.
    fn read_time(&mut self, time: &mut Option<(Unit, usize)>) -> Result<bool, Failure> {
        let unit = Unit::named(self.args, self.at);
        let unit = unit.filter(|unit| time.is_none_or(|(before, _)| before == *unit));
        if let Some(unit) = unit {
            self.value()?;
            *time = Some((unit, self.at));
        }
        Ok(unit.is_some())
    }
}

/// What a word, in any case, stands for among some choices.
pub(crate) fn meaning<'a, T>(
    word: &[u8],
    choices: impl IntoIterator<Item = (&'a str, T)>,
) -> Option<T> {
    let mut choices = choices.into_iter();
    choices.find_map(|(name, it)| word.eq_ignore_ascii_case(name.as_bytes()).then_some(it))
}

/// Whether a word is the first of two, or the second. Any other is a syntax error.
pub(crate) fn is_first_of(word: &[u8], [first, second]: [&str; 2]) -> Result<bool, Failure> {
    meaning(word, [(first, true), (second, false)]).ok_or(Failure::SYNTAX)
}

/// The unit of the number in an expiry option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unit {
    /// Milliseconds per unit.
    ms: i64,
    /// Whether the number counts from now, not from the Unix epoch.
    from_now: bool,
}

impl Unit {
    pub(crate) const EX: Self = Self::new(1_000, true);
    pub(crate) const PX: Self = Self::new(1, true);
    pub(crate) const EXAT: Self = Self::new(1_000, false);
    pub(crate) const PXAT: Self = Self::new(1, false);

    const fn new(ms: i64, from_now: bool) -> Self {
        Self { ms, from_now }
    }

    /// The unit that the `at`-th argument names.
    pub(crate) fn named(args: &Args, at: usize) -> Option<Self> {
        let units = [
            ("ex", Self::EX),
            ("px", Self::PX),
            ("exat", Self::EXAT),
            ("pxat", Self::PXAT),
        ];
        meaning(args.bytes(at), units)
    }

    /// The expiry time in the `at`-th argument, which may have passed.
    pub(crate) fn any_time(
        self,
        args: &Args,
        at: usize,
        now_ms: u64,
        command: &str,
    ) -> Result<Deadline, Failure> {
        let ms = args.integer(at)?.checked_mul(self.ms);
        let begin_ms = if self.from_now {
            i64::try_from(now_ms).ok()
        } else {
            Some(0)
        };
        // As in Redis, the time must fit an `i64`.
        let time_ms = ms
            .zip(begin_ms)
            .and_then(|(ms, begin)| ms.checked_add(begin));
        let time_ms = time_ms.ok_or_else(|| invalid_time(command))?;
        // A time before the epoch has passed just like the epoch itself.
        let time_ms = u64::try_from(time_ms).unwrap_or(0);
        Ok(if self.from_now {
            Deadline::after(time_ms.saturating_sub(now_ms), now_ms)
        } else {
            Deadline::at(time_ms, now_ms)
        })
    }

    /// The expiry time in the `at`-th argument, which must be a positive number.
    pub(crate) fn time(
        self,
        args: &Args,
        at: usize,
        now_ms: u64,
        command: &str,
    ) -> Result<Deadline, Failure> {
        if args.integer(at)? <= 0 {
            return Err(invalid_time(command));
        }
        self.any_time(args, at, now_ms, command)
    }
}

pub(crate) fn invalid_time(command: &str) -> Failure {
    Failure::new(format!("ERR invalid expire time in '{command}' command"))
}

/// What a key's value must be like for a command to take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Comparison {
    /// Whether the operand is the digest of a value, not a value.
    pub(crate) is_of_digest: bool,
    /// Whether the two must be equal, or must differ.
    pub(crate) wants_equal: bool,
}

impl Comparison {
    const fn new(is_of_digest: bool, wants_equal: bool) -> Self {
        Self {
            is_of_digest,
            wants_equal,
        }
    }

    /// The comparison that an option names.
    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        let comparisons = [
            ("ifeq", Self::new(false, true)),
            ("ifne", Self::new(false, false)),
            ("ifdeq", Self::new(true, true)),
            ("ifdne", Self::new(true, false)),
        ];
        meaning(word, comparisons)
    }
}

/// The options of `SET` and `MSETEX`.
#[derive(Debug)]
pub(crate) struct SetOptions {
    pub(crate) ends: SetExpiry,
    pub(crate) only_if: OnlyIf,
    /// A comparison with its operand.
    pub(crate) compared: Option<(Comparison, Bytes)>,
    /// Whether the client wants the old value.
    pub(crate) get: bool,
}

impl SetOptions {
    /// Reads `[NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]` from the `first`-th argument
    /// on, in any order. `SET` also has `GET`, and a comparison in place of `NX` or `XX`.
    pub(crate) fn parse(
        args: &mut Args,
        first: usize,
        now_ms: u64,
        command: &str,
    ) -> Result<Self, Failure> {
        let (mut ends, mut only_if, mut get) = (SetExpiry::Never, OnlyIf::Always, false);
        let (mut time, mut options) = (None, OptionReader::of(args, first));
        let mut compared: Option<(Comparison, Bytes)> = None;
        let is_set = command == "set";
        while options.next() {
            if options.is("nx") && only_if != OnlyIf::Present {
                only_if = OnlyIf::Absent;
            } else if options.is("xx") && only_if != OnlyIf::Absent {
                only_if = OnlyIf::Present;
            } else if options.is("get") && is_set {
                get = true;
            } else if options.is("keepttl") && time.is_none() {
                ends = SetExpiry::Kept;
            } else if is_set
                && let Some(comparison) = Comparison::named(options.word())
                && compared
                    .as_ref()
                    .is_none_or(|(other, _)| *other == comparison)
            {
                compared = Some((comparison, options.take()?));
            } else if ends != SetExpiry::Never || !options.read_time(&mut time)? {
                return Err(Failure::SYNTAX);
            }
        }
        if compared.is_some() && only_if != OnlyIf::Always {
            return Err(Failure::SYNTAX);
        }
        if let Some((unit, at)) = time {
            ends = unit.time(args, at, now_ms, command)?.into();
        }
        Ok(Self {
            ends,
            only_if,
            compared,
            get,
        })
    }
}

/// The options of `GETEX`, `[EX s | PX ms | EXAT s | PXAT ms | PERSIST]`, as a change of the expiry;
/// none if it stays as it is.
pub(crate) fn expiry_change(args: &mut Args, now_ms: u64) -> Result<Option<Change>, Failure> {
    let (mut change, mut time) = (None, None);
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        if options.is("persist") && time.is_none() {
            change = Some(Change::Persist);
        } else if change.is_some() || !options.read_time(&mut time)? {
            return Err(Failure::SYNTAX);
        }
    }
    if let Some((unit, at)) = time {
        let deadline = unit.time(args, at, now_ms, "getex")?;
        change = Some(Change::end(deadline, ExpiryCondition::Any));
    }
    Ok(change)
}

/// The four forms of an expiry time, and the options that name them, for `COMMAND DOCS`.
pub(crate) const SECONDS: Arg = Arg::new("seconds", "integer");
pub(crate) const MS: Arg = Arg::new("milliseconds", "integer");
pub(crate) const AT_SECONDS: Arg = Arg::new("unix-time-seconds", "unix-time");
pub(crate) const AT_MS: Arg = Arg::new("unix-time-milliseconds", "unix-time");
const EX: Arg = SECONDS.token("EX");
const PX: Arg = MS.token("PX");
const EXAT: Arg = AT_SECONDS.token("EXAT");
const PXAT: Arg = AT_MS.token("PXAT");

/// The expiry options of commands that read a value or field, and of commands that write one.
pub(crate) const EXPIRY_OR_PERSIST: Arg = Arg::one_of("expiration", &[EX, PX, EXAT, PXAT, PERSIST]);
pub(crate) const EXPIRY_OR_KEEPTTL: Arg = Arg::one_of("expiration", &[EX, PX, EXAT, PXAT, KEEPTTL]);
const PERSIST: Arg = Arg::word("persist", "PERSIST");
const KEEPTTL: Arg = Arg::word("keepttl", "KEEPTTL");

/// The values of an on/off argument.
pub(crate) const ON_AND_OFF: &[&str] = &["ON", "OFF"];

/// The login of `HELLO` and `MIGRATE`.
pub(crate) const USER_AND_PASSWORD: &[Arg] = &[
    Arg::new("username", "string"),
    Arg::new("password", "string"),
];

/// The modes of the commands that flush. Both do the same.
pub(crate) const FLUSH_MODES: &[&str] = &["ASYNC", "SYNC"];

/// Whether the arguments end before the `at`-th, or end there with `SYNC` or `ASYNC`.
pub(crate) fn has_flush_mode(args: &Args, at: usize) -> bool {
    args.len() == at || args.len() == at + 1 && (args.is(at, "sync") || args.is(at, "async"))
}

/// `NX`, only if the key does not exist, or `XX`, only if it does.
pub(crate) const NX_OR_XX: Arg = Arg::one_of("condition", &[NX, XX]).optional();
const NX: Arg = Arg::word("nx", "NX");
const XX: Arg = Arg::word("xx", "XX");

/// The conditions of `SET`, and those of `DELEX`.
pub(crate) const SET_CONDITION: Arg =
    Arg::one_of("condition", &[NX, XX, IFEQ, IFNE, IFDEQ, IFDNE]).optional();
pub(crate) const COMPARISON: Arg = Arg::one_of("condition", &[IFEQ, IFNE, IFDEQ, IFDNE]).optional();
const IFEQ: Arg = Arg::new("ifeq-value", "string").token("IFEQ");
const IFNE: Arg = Arg::new("ifne-value", "string").token("IFNE");
const IFDEQ: Arg = Arg::new("ifdeq-digest", "string").token("IFDEQ");
const IFDNE: Arg = Arg::new("ifdne-digest", "string").token("IFDNE");

/// The conditions for a new expiry time.
pub(crate) const CONDITION: Arg = Arg::one_of("condition", &[NX, XX, GT, LT]).optional();
pub(crate) const GT: Arg = Arg::word("gt", "GT");
pub(crate) const LT: Arg = Arg::word("lt", "LT");

/// Whether this word, in any case, is among the arguments from the `first`-th on.
pub(crate) fn has_word(args: &Args, first: usize, word: &str) -> bool {
    (first..args.len()).any(|at| args.is(at, word))
}
