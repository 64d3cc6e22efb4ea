//! `XREAD` and `XREADGROUP`. A reader that finds nothing waits in the lines of its streams, and
//! reads again when the primary calls it.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until};

use super::arguments::{BASE, CONSUMER, COUNT, GROUP, ID, clamped, id, zero_for_all};
use super::steps::{StreamWorker, array_of, shown_entry};
use crate::node::request::{
    ConsumerWrite, RequestError, StreamEntry, StreamRead, StreamSpan, StreamStep, StreamWait,
};
use crate::object::{CollectionKind, StreamId};
use crate::resp::{Protocol, Value};
use crate::server::commands::rows::{KEY, READ_VALUE, WRITE_BLOCKING, flags};
use crate::server::connection::replies::encoded;
use crate::server::failure::Failure;
use crate::server::primary::dispatch::{POP_AGAIN, check_awaited, may_block};
use crate::server::spec::{Arg, Args, Context, Keys, Outcome, Pace, Spec};
use crate::server::state::ClientRecord;

const BLOCK: Arg = Arg::new("milliseconds", "integer")
    .token("BLOCK")
    .optional();
const STREAMS: Arg = Arg::of("streams", "block", &[KEY.multiple(), ID.multiple()]).token("STREAMS");

/// Redis's own texts.
const LAST_IN_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to \
    read the history of this consumer by specifying a proper ID, or use the > ID to get new \
    messages. The $ ID would just return an empty result set.";
const NEW_WITHOUT_GROUP: &str = "ERR The > ID can be specified only when calling XREADGROUP using \
    the GROUP <group> <consumer> option.";

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("xread", flags!(READONLY | BLOCKING))
        .args(&[COUNT, BLOCK, STREAMS])
        .keys(Keys::streams_from(1))
        .summary("Returns the entries of streams after given ids, and may wait for some.")
        .run(read),
    BASE.command("xreadgroup", WRITE_BLOCKING)
        .args(&[
            Arg::of("group-block", "block", &[GROUP, CONSUMER]).token("GROUP"),
            COUNT,
            BLOCK,
            Arg::word("noack", "NOACK").optional(),
            STREAMS,
        ])
        .keys(Keys::streams_from(4))
        .access(&[READ_VALUE])
        .summary("Gives a consumer new entries or its pending ones, and may wait for some.")
        .run(read),
];

/// The arguments of both commands.
#[derive(Default)]
struct StreamReading {
    /// The group and the consumer.
    member: Option<(Bytes, Bytes)>,
    count: u64,
    skips_ack: bool,
    blocks: bool,
    deadline: Option<Instant>,
    /// Each key with the id after which it is read; none for `$` and `>`.
    streams: Vec<(Bytes, Option<StreamId>)>,
    protocol: Protocol,
}

fn read(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let mut reading = StreamReading::parse(context, args)?;
    let mut stream = StreamWorker::of(context, Bytes::new());
    if !reading.blocks || !may_block(context) {
        return Ok(Context::begin(async move {
            reading
                .attempt(&mut stream)
                .await
                .map_err(|error| reading.failure(&stream, error))
        }));
    }
    check_awaited(reading.streams.len())?;
    let (client, database) = (
        Arc::clone(&context.session.record),
        context.session.database,
    );
    Ok(Outcome::Awaited(Box::pin(async move {
        let reply = reading.wait(stream, &client, database).await;
        encoded(reply.map(Outcome::from), reading.protocol).await
    })))
}

impl StreamReading {
    fn parse(context: &Context<'_>, args: &Args) -> Result<Self, Failure> {
        let mut reading = Self {
            count: u64::MAX,
            protocol: context.session.protocol,
            ..Self::default()
        };
        let (in_group, mut at) = (args.is(0, "xreadgroup"), 1);
        let needs_group = |option| {
            Failure::err(format!(
                "The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))
        };
        let words = loop {
            at += match (&args.bytes(at).to_ascii_lowercase()[..], args.from(at + 1)) {
                (b"streams", words @ [_, ..]) => break words,
                (b"block", [_, ..]) => {
                    (reading.blocks, reading.deadline) = (true, context.deadline(args, at + 1)?);
                    2
                }
                (b"count", [_, ..]) => {
                    reading.count = zero_for_all(clamped(args.integer(at + 1)?));
                    2
                }
                (b"group", [_, _, ..]) if !in_group => return Err(needs_group("GROUP")),
                (b"noack", _) if !in_group => return Err(needs_group("NOACK")),
                (b"group", [group, consumer, ..]) => {
                    reading.member = Some((group.clone(), consumer.clone()));
                    3
                }
                (b"noack", _) => {
                    reading.skips_ack = true;
                    1
                }
                _ => return Err(Failure::SYNTAX),
            };
        };
        let (keys, ids) = words.split_at(words.len() / 2);
        if keys.len() != ids.len() {
            let (name, sign) = if in_group {
                ("xreadgroup", '>')
            } else {
                ("xread", '$')
            };
            return Err(Failure::err(format!(
                "Unbalanced '{name}' list of streams: for each stream key an ID or '{sign}' must be \
                 specified."
            )));
        }
        if in_group && reading.member.is_none() {
            return Err(Failure::new("ERR Missing GROUP option for XREADGROUP"));
        }
        for (key, word) in keys.iter().zip(ids) {
            let after = match (&word[..], in_group) {
                (b"$", true) => return Err(Failure::new(LAST_IN_GROUP)),
                (b">", false) => return Err(Failure::new(NEW_WITHOUT_GROUP)),
                (b"$" | b">", _) => None,
                _ => Some(id(word)?),
            };
            reading.streams.push((key.clone(), after));
        }
        Ok(reading)
    }

    /// Turns `$` into ids, and finds a missing group before another stream has delivered anything.
    async fn prepare(&mut self, stream: &mut StreamWorker) -> Result<(), RequestError> {
        let (mut pace, keys) = (Pace::begin(), self.streams.len());
        for (key, after) in &mut self.streams {
            pace.step_of(keys).await;
            stream.key = key.clone();
            match &self.member {
                Some((group, _)) if keys > 1 => {
                    drop(stream.read(StreamRead::Group(group.clone())).await?)
                }
                None if after.is_none() => {
                    let summary = stream.read(StreamRead::Summary).await?.summary;
                    *after = Some(summary.unwrap_or_default().last);
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn entries(
        &self,
        stream: &mut StreamWorker,
        after: Option<StreamId>,
    ) -> Result<Vec<StreamEntry>, RequestError> {
        let span = StreamSpan::after(after.unwrap_or_default(), self.count);
        let Some((group, consumer)) = &self.member else {
            return Ok(stream
                .run(StreamStep::Read(StreamRead::Entries(span)))
                .await?
                .entries);
        };
        let write = match after {
            Some(_) => ConsumerWrite::Repeat(span),
            None => ConsumerWrite::Deliver {
                count: self.count,
                needs_ack: !self.skips_ack,
            },
        };
        Ok(stream.consume(group, consumer, write).await?.entries)
    }

    /// Reads each stream once.
    async fn attempt(&mut self, stream: &mut StreamWorker) -> Result<Value, RequestError> {
        self.prepare(stream).await?;
        let (mut found, mut pace, in_group) = (Vec::new(), Pace::begin(), self.member.is_some());
        let mut has_delivered = false;
        for (key, after) in &self.streams {
            pace.step_of(self.streams.len()).await;
            stream.key = key.clone();
            let entries = match self.entries(stream, *after).await {
                Err(_) if has_delivered => break,
                entries => entries?,
            };
            has_delivered |= after.is_none() && !entries.is_empty();
            if !entries.is_empty() || in_group && after.is_some() {
                found.push((Value::Bulk(key.clone()), array_of(entries, shown_entry)));
            }
            if stream.is_full() {
                break;
            }
        }
        Ok(match self.protocol {
            _ if found.is_empty() => Value::NULL_ARRAY,
            Protocol::Resp2 => array_of(found, |(key, entries)| Value::Array(vec![key, entries])),
            Protocol::Resp3 => Value::Map(found),
        })
    }

    /// Reads until there is something, the time is over, or the client has gone.
    async fn wait(
        &mut self,
        mut stream: StreamWorker,
        client: &ClientRecord,
        database: u8,
    ) -> Result<Value, Failure> {
        let (node, deadline) = (stream.worker.store.clone(), self.deadline);
        let (mut line, mut unblocked) = (None, None);
        loop {
            stream.renew();
            let has_failed = match self.attempt(&mut stream).await {
                Ok(reply) if reply.is_null() => false,
                Ok(reply) => return Ok(reply),
                Err(error) if self.outlasts(&error) => true,
                Err(error) => return Err(self.failure(&stream, error)),
            };
            let next_attempt = async {
                if has_failed {
                    return sleep(POP_AGAIN).await;
                }
                tokio::task::yield_now().await;
                let line_up = || {
                    node.line_up(
                        (client.id, database),
                        self.awaited(),
                        CollectionKind::Stream,
                    )
                };
                line.get_or_insert_with(line_up).called().await;
            };
            let is_over = async {
                match deadline {
                    Some(deadline) => sleep_until(deadline).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = client.gone.cancelled() => break,
                ending = unblocked.get_or_insert_with(|| client.unblocker.block()) => {
                    break ending.unwrap_or(Ok(()))?;
                }
                () = is_over => break,
                () = next_attempt => {}
            }
        }
        Ok(Value::NULL_ARRAY)
    }

    /// The lines to wait in, each once.
    fn awaited(&self) -> BTreeSet<(Bytes, Option<StreamWait>)> {
        let wait = |after: Option<StreamId>| match &self.member {
            Some((group, _)) => StreamWait::Group(group.clone()),
            None => StreamWait::After(after.unwrap_or_default()),
        };
        self.streams
            .iter()
            .map(|(key, after)| (key.clone(), Some(wait(*after))))
            .collect()
    }

    /// Whether a blocked client goes on waiting after this error. A consumer must hear of one that
    /// may have left entries pending for it.
    fn outlasts(&self, error: &RequestError) -> bool {
        let only_waits = self.streams.iter().all(|(_, after)| after.is_none());
        error.is_passing()
            && (self.member.is_none()
                || only_waits && !Failure::from(error).0.starts_with("TIMEOUT"))
    }

    fn failure(&self, stream: &StreamWorker, error: RequestError) -> Failure {
        match (&self.member, &error) {
            (Some((group, _)), RequestError::Stream(_)) => {
                let Failure(text) = stream.about_either(group, error);
                Failure::new(format!("{text} in XREADGROUP with GROUP option"))
            }
            _ => error.into(),
        }
    }
}
