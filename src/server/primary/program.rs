//! Commands that the primary runs as one, and its answer, as they travel between nodes.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::codec;
use netdb_node::TurnLimits;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use netdb_resp::{Protocol, Value};
use netdb_runtime::{CausalSession, Handle};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::first_take::FirstTake;
use crate::access::turn_refusals::AclRefusal;
use crate::answer::Answer;
use crate::connection::client_memory::{AnswerAccount, SHORT_REPLY_BYTES};
use crate::failure::Failure;
use crate::pubsub::script_trace::{ScriptTrace, TraceOptions};
use crate::pubsub::tracked::{ClientCache, Tracked};
use crate::spec::{Args, Context, Spec};
use crate::state::{ClientRecord, ServerState};

/// What a turn runs. `C` is a [`TurnProgram`], which is borrowed for the encoding.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TurnWork<C = TurnProgram> {
    Commands(C),
    Take(FirstTake),
}

impl<C: Serialize> TurnWork<C> {
    /// The request for a turn on the primary of `keys`.
    pub(super) fn request(&self, keys: Vec<Bytes>) -> Result<Request, RequestError> {
        let program = codec::encode(self).map_err(unreadable)?.into();
        Ok(Request::Run { keys, program })
    }
}

/// The answer in the reply to a [turn's request](TurnWork::request).
pub(super) fn answer_in<T: DeserializeOwned>(reply: Reply) -> Result<T, RequestError> {
    match reply {
        Reply::Ran { answer, .. } => codec::decode_message(&answer).map_err(unreadable),
        Reply::Failed(error) => Err(error),
        _ => Err(unreadable("another kind of reply")),
    }
}

/// Commands, and what they need of their client's session.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TurnProgram {
    pub(crate) client: SocketAddr,
    /// None for a client that may do everything.
    pub(crate) user: Option<Bytes>,
    pub(crate) database: u8,
    /// How many databases the client's node offers: a `SELECT` must not fail on the primary alone.
    pub(crate) databases: u8,
    pub(crate) speaks_resp3: bool,
    /// The keyspace events that the client's node publishes.
    pub(crate) events: u16,
    /// Whether the program is a script or transaction, which cannot run in steps if its keys have
    /// different primaries.
    pub(crate) needs_together: bool,
    /// Whether a [long](netdb_node::Draft::is_long) turn may leave the last commands undone. The answer
    /// then has replies only for the commands that have run.
    pub(crate) may_end_early: bool,
    pub(crate) traced: TraceOptions,
    /// Stored keys, with the fingerprints that they must still have.
    pub(crate) watched: Vec<(Bytes, u64)>,
    pub(crate) commands: Vec<Vec<Bytes>>,
    /// Whether the client makes plain writes in place of the program if its node becomes isolated.
    #[serde(skip)]
    pub(crate) is_optional: bool,
}

/// The result of a program. The ACL refusals of its client are sent behind it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TurnAnswer {
    /// The reply to each command, encoded for the client, and its trace if any command has left one.
    Replies(Vec<Bytes>, Vec<ScriptTrace>),
    /// Nothing has taken effect, and this is the only reply.
    Aborted(Bytes),
}

impl TurnAnswer {
    /// The answer of a program that is one command. Its traces go to monitors, and to the client's `cache`.
    pub(crate) fn of_command(
        self,
        shared: &ServerState,
        cache: Option<&ClientCache>,
    ) -> Result<Answer, Failure> {
        Answer::received(self.into_replies(shared, cache).pop().unwrap_or_default())
    }

    fn into_replies(self, shared: &ServerState, cache: Option<&ClientCache>) -> Vec<Bytes> {
        match self {
            Self::Replies(replies, traces) => {
                for trace in traces {
                    trace.deliver(shared, cache);
                }
                replies
            }
            Self::Aborted(reply) => vec![reply],
        }
    }
}

impl TurnProgram {
    pub(crate) fn of(
        context: &Context<'_>,
        commands: Vec<Vec<Bytes>>,
        needs_together: bool,
    ) -> Self {
        let session = &context.session;
        Self {
            client: session.record.addr(),
            user: session.limited_user(),
            database: session.database,
            databases: context.databases(),
            speaks_resp3: session.protocol == Protocol::Resp3,
            events: context.events().bits(),
            needs_together,
            may_end_early: false,
            traced: TraceOptions {
                is_monitored: context.shared.watchers.are_there(),
                is_tracked: session.filled_cache().is_some(),
                spares_own: session.tracked.as_ref().is_some_and(Tracked::spares_own),
            },
            watched: Vec::new(),
            commands,
            is_optional: false,
        }
    }

    /// Sends the program to the primary of these stored keys. With `at_once` it is sent now, and
    /// the caller must have released the context. Otherwise it is sent when the result is first
    /// polled.
    pub(crate) fn run(
        &self,
        context: &Context<'_>,
        keys: Vec<Bytes>,
        at_once: bool,
    ) -> impl Future<Output = Result<TurnAnswer, RequestError>> + use<> {
        ProgramClient::of(context).run(self, keys, at_once)
    }
}

/// What the sending of a program needs of its client's connection.
struct ProgramClient {
    node: Handle,
    consistency: Consistency,
    session: Arc<CausalSession>,
    shared: Arc<ServerState>,
    client: Arc<ClientRecord>,
    answers: AnswerAccount,
}

impl ProgramClient {
    fn of(context: &Context<'_>) -> Self {
        Self {
            node: context.node.clone(),
            consistency: context.consistency(),
            session: Arc::clone(&context.session.causal_session),
            shared: Arc::clone(context.shared),
            client: Arc::clone(&context.session.record),
            answers: context.session.answers.clone(),
        }
    }

    /// See [`TurnProgram::run`].
    fn run(
        self,
        program: &TurnProgram,
        keys: Vec<Bytes>,
        at_once: bool,
    ) -> impl Future<Output = Result<TurnAnswer, RequestError>> + use<> {
        let Self {
            node,
            consistency,
            session,
            shared,
            client,
            answers,
        } = self;
        let limits = TurnLimits::of(shared.client_memory.bytes_max());
        let user = program.user.clone().unwrap_or_default();
        let request = TurnWork::Commands(program).request(keys);
        let fits = |request: &Request| request.bytes() <= limits.message_bytes;
        let mut request = request.ok().filter(fits);
        let is_optional = program.is_optional;
        let submit = move |request: Request| {
            let mut batch = node.requests().batch();
            batch.decide_writes(is_optional);
            batch.submit(Some(&session), consistency, request)
        };
        let sent = request.take_if(|_| at_once).map(&submit);
        async move {
            let sent = sent.or_else(|| request.map(submit));
            let reply = sent.ok_or(RequestError::TurnTooLarge)?.wait().await;
            if let Reply::Ran { answer, dots } = &reply {
                // The memory for clients is full. Drop the long answer of a program that has
                // written nothing: its client can safely ask again.
                if dots.is_empty()
                    && answer.len() > SHORT_REPLY_BYTES
                    && shared.client_memory.check().is_err()
                {
                    let line = format!("-{}\r\n", shared.client_memory.full().line());
                    return Ok(TurnAnswer::Aborted(line.into()));
                }
                if at_once {
                    answers.add_unsent(answer.len());
                }
            }
            let (answer, refusals): (_, Vec<AclRefusal>) = answer_in(reply)?;
            for refusal in refusals {
                shared.access.note(&client, &user, refusal);
            }
            Ok(answer)
        }
    }
}

/// Lets a command that has begun on its client's node go on as a program on its key. The command needs the
/// primary only if its first read shows that it has to write.
pub struct LaterProgram {
    client: ProgramClient,
    program: TurnProgram,
    stored_key: Bytes,
    cache: Option<ClientCache>,
}

impl LaterProgram {
    /// None in a script or transaction. Either the primary is running that already, or the primary could
    /// not run it.
    pub fn of(context: &Context<'_>, key: &Bytes) -> Option<Self> {
        let is_atomic = context.node.is_in_turn() || context.session.transaction.is_running();
        (!is_atomic).then(|| Self {
            client: ProgramClient::of(context),
            // The rights were checked for the client's command, and need not include those of the program.
            program: TurnProgram {
                user: None,
                is_optional: may_repeat_plainly(context),
                ..TurnProgram::of(context, Vec::new(), false)
            },
            stored_key: context.stored_key(key.clone()),
            cache: context.session.filled_cache().cloned(),
        })
    }

    /// Runs commands as one, and returns their replies. Returns none where the
    /// command is to make [plain writes](crate::spec::CommandFlags::RATHER_AS_ONE).
    pub async fn run(mut self, commands: Vec<Vec<Bytes>>) -> Result<Option<Vec<Value>>, Failure> {
        let (keys, level) = (vec![self.stored_key], self.client.consistency.write);
        if !self.client.node.requests().can_decide(&keys, level) {
            return Ok(None);
        }
        let (node, shared) = (self.client.node.clone(), Arc::clone(&self.client.shared));
        let is_optional = self.program.is_optional;
        self.program.commands = commands;
        let replies = match self.client.run(&self.program, keys, false).await {
            Err(error)
                if may_work_in_steps(&error) || is_optional && is_by_isolation(&node, &error) =>
            {
                return Ok(None);
            }
            answer => answer?.into_replies(&shared, self.cache.as_ref()),
        };
        let decoded = |reply| Answer::received(reply)?.into_value(Protocol::Resp3);
        let values: Result<_, _> = replies.into_iter().map(decoded).collect();
        values.map(Some)
    }
}

/// The stored keys of a call. The first one chooses its primary.
pub(crate) fn stored_keys(context: &Context<'_>, row: &Spec, args: &Args) -> Vec<Bytes> {
    let keys = row.keys.among(args.all()).unwrap_or_default().into_iter();
    keys.map(|key| context.stored_key(key)).collect()
}

/// The error for a program or an answer from another node that cannot be decoded.
pub(super) fn unreadable(why: impl std::fmt::Display) -> RequestError {
    RequestError::Refused(format!(
        "message about a script or transaction cannot be read: {why}"
    ))
}

/// Whether commands that failed like this as a program may still succeed one by one.
pub(crate) fn may_work_in_steps(error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::Apart
            | RequestError::TurnTooLarge
            | RequestError::OutOfMemory { .. }
            | RequestError::WritesStopped(_)
    )
}

/// Whether an isolated node takes this client's plain writes. A refusal would claim that nothing has changed,
/// although the primary may have run the program.
pub(super) fn may_repeat_plainly(context: &Context<'_>) -> bool {
    context.consistency().write != ConsistencyLevel::StrictQuorum
}

/// Whether a program has failed because its node has become isolated. The primary may have run the program.
pub(super) fn is_by_isolation(node: &Handle, error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::NoMajority { .. } | RequestError::OwnerSilent { .. }
    ) && node.operator().is_isolated()
}

#[cfg(test)]
mod tests {
    use netdb_core::object::CollectionKind;
    use netdb_node::request::{CollectionWrite, Side};

    use super::*;

    /// Frames carry these values as opaque bytes, so the samples of frames do not cover them.
    #[test]
    fn programs_and_answers_keep_their_encoding() {
        let program = TurnProgram {
            client: ([10, 0, 0, 1], 7).into(),
            user: Some("u".into()),
            database: 2,
            databases: 16,
            speaks_resp3: true,
            events: 5,
            needs_together: false,
            may_end_early: true,
            traced: TraceOptions {
                is_monitored: true,
                is_tracked: false,
                spares_own: true,
            },
            watched: vec![("w".into(), 9)],
            commands: vec![vec!["PING".into()]],
            is_optional: false,
        };
        assert_eq!(
            codec::encode(&TurnWork::Commands(program)).unwrap(),
            b"\0\0\x0a\0\0\x01\x07\x01\x01u\x02\x10\x01\x05\0\x01\x01\0\x01\x01\x01w\x09\x01\x01\x04PING"
        );
        let take: TurnWork = TurnWork::Take(FirstTake {
            keys: vec!["a".into(), "b".into()],
            kind: CollectionKind::List,
            take: CollectionWrite::Take {
                side: Side::Last,
                count: 3,
                ticket: None,
            },
        });
        assert_eq!(
            codec::encode(&take).unwrap(),
            b"\x01\x02\x01a\x01b\x02\x05\x01\x03\0"
        );
        let replies = TurnAnswer::Replies(vec!["a".into()], vec![ScriptTrace::default()]);
        assert_eq!(codec::encode(&replies).unwrap(), b"\0\x01\x01a\x01\0\0\0");
        let aborted = TurnAnswer::Aborted("a".into());
        assert_eq!(codec::encode(&aborted).unwrap(), b"\x01\x01a");
    }
}
