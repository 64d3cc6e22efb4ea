//! Errors as clients see them: Redis's codes and, where clients match on them, Redis's texts.
//!
//! | what happened | code | was anything changed |
//! |---|---|---|
//! | key or value too long, or no number | `ERR` | no |
//! | the key holds another type | `WRONGTYPE` | no |
//! | too few replicas confirmed in time, or before the node stopped | `TIMEOUT` | yes: the write stands and spreads |
//! | too few replicas within reach for a strict strength | `NOQUORUM` | no |
//! | too many writes in flight | `BUSY` | no; try again later |
//! | the keys of a script or transaction lie apart | `CROSSSLOT` | no |
//! | storage failed | `IOERR` | by a read no; a write may still take effect later |
//! | data that is kept only in memory has reached its limit | `OOM` | no; delete something |
//! | the node's disk has failed or is full | `MISCONF` | no; use another node, or try again later |
//! | the node has not joined yet | `LOADING` | no; try again in a moment |
//! | the key's partition is being fetched here, or compared after a start | `NOTREADY` | no; try again later |
//! | none of the key's owners can be reached | `NOOWNER` | no; try again later, or another node |
//! | node is stopping | `SHUTDOWN` | no; use another node |
//!
//! On `LOADING`, `CLUSTERDOWN`, `TRYAGAIN`, `NOREPLICAS` and `MASTERDOWN` clients repeat a whole
//! pipeline (docs/tasks/connecting.md), with the commands that succeeded. So only a node that refuses every
//! key answers `LOADING`, and no command about keys gets one of the others. `ERR`, `NOPROTO`,
//! `NOAUTH`, `WRONGPASS`, `DENIED` and `EXECABORT` are as in Redis.

use std::borrow::Cow;
use std::fmt::Display;

use bytes::Bytes;
use netdb_lua::ScriptError;
use netdb_node::request::{RequestError, StreamRefusal};
use netdb_resp::Value;
use netdb_runtime::ProgressError;

/// Most bytes of a client's own input that an error quotes. Redis's own limit.
const QUOTED_BYTES_MAX: usize = 128;

/// What kind of failure it is. Callers branch on the code, never on the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// `ERR`: no more special code fits.
    Err,
    /// A script was killed, or a command found no memory, so its turn has no effect. No error line
    /// is parsed as this code, so a script cannot forge it.
    Killed,
    /// `NOAUTH`: the client must log in first.
    NoAuth,
    /// `TIMEOUT`: too few replicas confirmed in time.
    Timeout,
    /// `NOQUORUM`: too few replicas are within reach.
    NoQuorum,
    /// `NOOWNER`: none of the key's owners can be reached.
    NoOwner,
    /// `NOTREADY`: the key's partition is being fetched or compared.
    NotReady,
    /// `BUSY`: too many requests are under way.
    Busy,
    /// One of the codes that only clients act on.
    Other,
}

impl Code {
    /// The code that is the first word of an error line.
    fn of(line: &str) -> Self {
        match line.split(' ').next().unwrap_or_default() {
            "ERR" => Self::Err,
            "NOAUTH" => Self::NoAuth,
            "TIMEOUT" => Self::Timeout,
            "NOQUORUM" => Self::NoQuorum,
            "NOOWNER" => Self::NoOwner,
            "NOTREADY" => Self::NotReady,
            "BUSY" => Self::Busy,
            _ => Self::Other,
        }
    }

    /// Whether the cause is the state of the cluster, so that the same command may succeed soon.
    /// After a [`Timeout`](Self::Timeout) it may have taken effect; after the others it has not.
    pub(crate) fn is_passing(self) -> bool {
        matches!(
            self,
            Self::Timeout | Self::NoQuorum | Self::NoOwner | Self::NotReady | Self::Busy
        )
    }
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Whether its code is [`Code::Killed`], whatever the line says.
    is_killed: bool,
    line: Cow<'static, str>,
}

impl Failure {
    /// An option is unknown or misplaced.
    pub const SYNTAX: Self = Self::constant("ERR syntax error");
    /// The value of a key is no HyperLogLog.
    pub const NO_HYPERLOGLOG: Self =
        Self::constant("WRONGTYPE Key is not a valid HyperLogLog string value.");
    /// An argument or a value is no whole number of 64 bits.
    pub const NOT_AN_INTEGER: Self = Self::constant("ERR value is not an integer or out of range");

    pub(super) const NOAUTH: Self = Self::constant("NOAUTH Authentication required.");
    pub(super) const WRONGPASS: Self =
        Self::constant("WRONGPASS invalid username-password pair or user is disabled.");

    /// The last reply to a subscriber that did not keep up.
    pub(super) const OVERRUN: Self = Self::constant(
        "ERR disconnected: messages that this client had not read took too much memory, and were \
         dropped; read faster or subscribe to less, then subscribe again",
    );
    /// The last reply to a subscriber whose node has missed messages.
    pub(super) const MESSAGES_MISSED: Self = Self::constant(
        "ERR disconnected: this node was cut off from another one, and has missed messages that \
         were published there; subscribe again",
    );

    const fn constant(line: &'static str) -> Self {
        Self {
            is_killed: false,
            line: Cow::Borrowed(line),
        }
    }

    /// The failure that clients see as this line, which begins with its code.
    pub fn new(line: impl Into<Cow<'static, str>>) -> Self {
        Self {
            is_killed: false,
            line: line.into(),
        }
    }

    /// If `is_in_turn`, makes this failure abort its script or transaction without any effect: a
    /// program does not expect such a failure between two of its commands.
    pub(crate) fn undoing(mut self, is_in_turn: bool) -> Self {
        self.is_killed |= is_in_turn;
        self
    }

    /// What kind of failure it is.
    pub fn code(&self) -> Code {
        if self.is_killed {
            Code::Killed
        } else {
            Code::of(&self.line)
        }
    }

    /// The error as clients see it, code first.
    pub fn line(&self) -> &str {
        &self.line
    }

    /// The failure of an `EXEC` that was refused like this.
    pub(crate) fn of_exec(&self) -> Self {
        let why = match (self.code(), self.line.split_once(' ')) {
            (Code::Err, Some((_, why))) => why,
            _ => &self.line,
        };
        Self::new(format!("EXECABORT Transaction discarded because of: {why}"))
    }

    /// A refusal for which there is no code of its own.
    pub fn err(why: impl Display) -> Self {
        Self::new(format!("ERR {why}"))
    }

    /// The error for a wrong number of arguments. `name` is the full name: `get`, or
    /// `client|setname`.
    pub fn arity(name: &str) -> Self {
        Self::new(format!(
            "ERR wrong number of arguments for '{name}' command"
        ))
    }

    /// The command is not allowed for a client that only listens; `name` is the full name.
    pub(super) fn while_listening(name: &str) -> Self {
        Self::new(format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        ))
    }

    /// There is no such command. Quotes the first arguments, so that a client that sends a broken
    /// stream can be recognised.
    pub fn unknown_command(args: &[Bytes]) -> Self {
        let name = quoted(args.first().map_or(&[], |name| name), QUOTED_BYTES_MAX);
        let mut beginning = String::new();
        for arg in args.iter().skip(1) {
            let room = QUOTED_BYTES_MAX.saturating_sub(beginning.len());
            if room == 0 {
                break;
            }
            beginning.push_str(&format!("'{}' ", quoted(arg, room)));
        }
        Self::new(format!(
            "ERR unknown command '{name}', with args beginning with: {beginning}"
        ))
    }

    pub(super) fn unknown_subcommand(container: &str, name: &[u8]) -> Self {
        Self::new(format!(
            "ERR unknown subcommand '{}'. Try {} HELP.",
            quoted(name, QUOTED_BYTES_MAX),
            container.to_ascii_uppercase()
        ))
    }
}

/// The text is the whole line, which begins with the code.
impl From<&'static str> for Failure {
    fn from(line: &'static str) -> Self {
        Self::new(line)
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::from(&error)
    }
}

impl From<&RequestError> for Failure {
    fn from(error: &RequestError) -> Self {
        let code = match error {
            RequestError::KeyTooLong { .. }
            | RequestError::ValueTooLong { .. }
            | RequestError::ReadTooLong { .. }
            | RequestError::ElementTooLong { .. }
            | RequestError::TooManyElements { .. }
            | RequestError::InSteps(_)
            | RequestError::NotAnInteger
            | RequestError::FieldNotAnInteger
            | RequestError::FieldNotAFloat
            | RequestError::NotAFloat
            | RequestError::Overflow
            | RequestError::Infinite
            | RequestError::ScoreNotANumber
            | RequestError::InMemory
            | RequestError::TurnTooLarge
            | RequestError::Refused(_) => "ERR",
            RequestError::Stream(StreamRefusal::GroupExists) => "BUSYGROUP",
            RequestError::Stream(_) => "ERR",
            RequestError::WrongType => "WRONGTYPE",
            RequestError::Unconfirmed { .. }
            | RequestError::StillJoining { .. }
            | RequestError::Unanswered { .. }
            | RequestError::OwnerSilent { .. }
            | RequestError::Interrupted => "TIMEOUT",
            RequestError::NoReplicas { .. }
            | RequestError::NoMajority { .. }
            | RequestError::NoSeed { .. } => "NOQUORUM",
            RequestError::NoOwner { .. } => "NOOWNER",
            RequestError::Apart => "CROSSSLOT",
            RequestError::Busy { .. } | RequestError::PrimaryBusy { .. } => "BUSY",
            RequestError::OutOfMemory { .. } => "OOM",
            RequestError::Storage(_) => "IOERR",
            RequestError::WritesStopped(_) => "MISCONF",
            RequestError::Rebuilding(_)
            | RequestError::Undecided(_)
            | RequestError::NoTerm(_)
            | RequestError::Lacking(_) => "NOTREADY",
            RequestError::NotJoined => "LOADING",
            RequestError::ShuttingDown => "SHUTDOWN",
        };
        Self::new(format!("{code} {error}"))
    }
}

impl From<ScriptError> for Failure {
    fn from(error: ScriptError) -> Self {
        match error {
            ScriptError::Failed(line) => Self::new(line),
            killed => Self::new(killed.to_string()).undoing(true),
        }
    }
}

impl From<Failure> for Value {
    fn from(failure: Failure) -> Self {
        Self::Error(failure.line.into_owned())
    }
}

impl From<ProgressError> for Failure {
    fn from(error: ProgressError) -> Self {
        match error {
            ProgressError::Node(error) => error.into(),
            error @ ProgressError::Cut => Self::err(error),
        }
    }
}

/// The first bytes of a client's input, as text.
pub fn quoted(word: &[u8], bytes_max: usize) -> String {
    let cut = word.get(..bytes_max).unwrap_or(word);
    String::from_utf8_lossy(cut).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_command_is_quoted_as_redis_does() {
        let args = ["foo", "a", "b"].map(|arg| Bytes::from_static(arg.as_bytes()));
        assert_eq!(
            Failure::unknown_command(&args).line(),
            "ERR unknown command 'foo', with args beginning with: 'a' 'b' "
        );
        assert_eq!(
            Failure::unknown_command(&args[..1]).line(),
            "ERR unknown command 'foo', with args beginning with: "
        );
        let long = vec![Bytes::from(vec![b'x'; 100_000]); 1_000];
        assert!(Failure::unknown_command(&long).line().len() < 500);
    }

    /// A blocked `XREAD` once ended with `Lacking`, while a blocked pop went on waiting.
    #[test]
    fn the_node_and_the_code_agree_on_what_passes() {
        let waited = std::time::Duration::ZERO;
        let passing = [
            RequestError::Lacking(1),
            RequestError::NoTerm(1),
            RequestError::NoSeed { waited },
            RequestError::Rebuilding(1),
            RequestError::Undecided(1),
            RequestError::Busy { limit: 1 },
            RequestError::PrimaryBusy { waited },
            RequestError::OwnerSilent { waited },
            RequestError::NoOwner {
                partition: 1,
                owners: 3,
            },
            RequestError::NoReplicas {
                reachable: 1,
                replicas: 3,
                needed: 2,
            },
        ];
        for error in passing {
            assert!(error.is_passing(), "{error}");
            assert!(Failure::from(&error).code().is_passing(), "{error}");
        }
        let lasting = [
            RequestError::WrongType,
            RequestError::ShuttingDown,
            RequestError::Stream(StreamRefusal::GroupExists),
            RequestError::Refused("TIMEOUT is only a word here".to_owned()),
        ];
        for error in lasting {
            assert!(!error.is_passing(), "{error}");
            assert!(!Failure::from(&error).code().is_passing(), "{error}");
        }
    }

    #[test]
    fn every_refusal_of_the_node_has_a_code() {
        let error = RequestError::Unconfirmed {
            confirmed: 1,
            needed: 2,
            waited: std::time::Duration::from_secs(2),
            dot: None,
        };
        assert!(
            Failure::from(&error)
                .line()
                .starts_with("TIMEOUT write is on 1 of 2")
        );
        let joining = Failure::from(error.while_joining()).line;
        assert!(
            joining.starts_with("TIMEOUT write is on 1 of 2")
                && joining.contains("this node is still joining"),
            "{joining}"
        );
        assert_eq!(
            Failure::from(&RequestError::Storage("disk full".to_owned())).line(),
            "IOERR storage failed: disk full"
        );
        assert_eq!(
            Failure::from(&RequestError::WritesStopped("disk full".into())).line(),
            "MISCONF writes are stopped: disk full"
        );
    }
}
