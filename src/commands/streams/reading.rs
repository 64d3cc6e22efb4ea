//! `XREAD` and `XREADGROUP`. A reader that finds nothing waits in the wait queues of its streams, and
//! reads again when the primary calls it.
//!
//! A read of several streams, or of many entries, must show one state. So each attempt runs as a command that
//! does not block: on a snapshot of the copies, or as one decision where the primary reads.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::object::{CollectionKind, StreamId};
use netdb_node::request::{
    ConsumerWrite, RequestError, Side, StreamEntry, StreamRead, StreamSpan, StreamStep, StreamWait,
};
use netdb_resp::{Protocol, Value};
use netdb_runtime::Submitted;
use netdb_server::answer::Answer;
use netdb_server::driver::Driver;
use netdb_server::failure::{Code, Failure};
use netdb_server::outcome::Wait;
use netdb_server::primary::blocking::{Attempt, block, check_awaited, may_block};
use netdb_server::spec::{Arg, Args, Context, Keys, LaneBy, Outcome, Pace, Spec};
use tokio::time::Instant;

use super::arguments::{BASE, CONSUMER, GROUP, ID, clamped, id};
use super::steps::{StreamWorker, request, shown_entry};
use crate::elements::arguments::all_if_zero;
use crate::refusal::bail;
use crate::report::{array, array_of};
use crate::rows::{COUNT_OPTION, CommandResult, KEY, READ_VALUE, WRITE_BLOCKING, flags};

const BLOCK: Arg = Arg::option("milliseconds", "integer", "BLOCK");
const STREAMS: Arg = Arg::block("streams", &[KEY.multiple(), ID.multiple()]).token("STREAMS");

/// A read that finds a backlog of more entries takes steps on the primary, because all other decisions
/// would wait for it.
const DECIDED_ENTRIES_MAX: u64 = 10_000;

/// Redis's own texts.
const LAST_IN_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to \
    read the history of this consumer by specifying a proper ID, or use the > ID to get new \
    messages. The $ ID would just return an empty result set.";
const NEWEST_IN_GROUP: &str = "ERR The + ID is meaningless in the context of XREADGROUP: you want \
    to read the history of this consumer by specifying a proper ID, or use the > ID to get new \
    messages. The + ID would just return an empty result set.";
const NEEDS_GROUP: &str = "option is only supported by XREADGROUP. You called XREAD instead.";
const NEW_WITHOUT_GROUP: &str = "ERR The > ID can be specified only when calling XREADGROUP using \
    the GROUP <group> <consumer> option.";

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("xread", flags!(READONLY | BLOCKING))
        .lane(LaneBy::Command)
        .args(&[COUNT_OPTION, BLOCK, STREAMS])
        .keys(Keys::streams_from(1))
        .summary("Returns the entries of streams after given ids, and may wait for some.")
        .run(read),
    BASE.command("xreadgroup", WRITE_BLOCKING)
        .lane(LaneBy::Command)
        .args(&[
            Arg::block("group-block", &[GROUP, CONSUMER]).token("GROUP"),
            COUNT_OPTION,
            BLOCK,
            Arg::switch("NOACK"),
            STREAMS,
        ])
        .keys(Keys::streams_from(4))
        .access(&[READ_VALUE])
        .summary("Gives a consumer new entries or its pending ones, and may wait for some.")
        .run(read),
];

/// Commands that read all streams of an `XREAD` or `XREADGROUP` at one moment, without blocking. No client can
/// name these commands.
const ON_PRIMARY: Spec = BASE
    .keys(Keys::streams_from(1))
    .atomic()
    .run(|context, args| read_once(context, args, StreamWorker::of(context, Bytes::new())));
const ON_COPY: Spec = BASE
    .keys(Keys::streams_from(1))
    .several_reads_if(|_| true)
    .run(|context, args| read_once(context, args, StreamWorker::reading(context, Bytes::new())));
const GROUP_ON_PRIMARY: Spec = ON_PRIMARY.keys(Keys::streams_from(4));

/// The arguments of `XREAD` and `XREADGROUP`.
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
    /// The indexes in `streams` that have the id `+`. Each attempt looks for their last entry.
    newest: Vec<usize>,
    /// The pending requests for the last id of each stream with `$`, by index in `streams`.
    asked: BTreeMap<usize, Submitted>,
    protocol: Protocol,
}

fn read(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let reading = StreamReading::parse(context, args)?;
    let (blocks, deadline) = (reading.blocks, reading.deadline);
    let stream = if reading.member.is_some() {
        StreamWorker::of(context, Bytes::new())
    } else {
        StreamWorker::following(context)
    };
    let needs_one_state = reading.needs_one_state(context);
    let mut reader = StreamReader {
        together: needs_one_state.then(|| Driver::for_client(context)),
        backlog_reader: (needs_one_state && reading.streams.len() > 1 && reading.may_be_long())
            .then(|| StreamWorker::reading(context, Bytes::new())),
        reading,
        stream,
    };
    if !blocks || !may_block(context) {
        return Ok(
            Outcome::Later(Box::pin(async move { reader.read().await }), Wait::Steps).begun(),
        );
    }
    check_awaited(reader.reading.streams.len())?;
    reader.reading.ask_last_ids(&reader.stream);
    Ok(block(
        context,
        args,
        reader,
        CollectionKind::Stream,
        deadline,
    ))
}

fn read_once(context: &Context<'_>, args: &Args, mut stream: StreamWorker) -> CommandResult {
    let mut reading = StreamReading::parse(context, args)?;
    Ok(Outcome::begin(async move {
        reading.read_each(&mut stream).await
    }))
}

impl StreamReading {
    fn parse(context: &Context<'_>, args: &Args) -> Result<Self, Failure> {
        let mut reading = Self {
            count: u64::MAX,
            protocol: context.session.protocol,
            ..Self::default()
        };
        let (in_group, mut at) = (args.is(0, "xreadgroup"), 1);
        let words = loop {
            at += match (&args.bytes(at).to_ascii_lowercase()[..], args.from(at + 1)) {
                (b"streams", words @ [_, ..]) => break words,
                (b"block", [_, ..]) => {
                    (reading.blocks, reading.deadline) = (true, context.deadline(args, at + 1)?);
                    2
                }
                (b"count", [_, ..]) => {
                    reading.count = all_if_zero(clamped(args.integer(at + 1)?));
                    2
                }
                (b"group", [_, _, ..]) if !in_group => bail!("ERR The GROUP {NEEDS_GROUP}"),
                (b"noack", _) if !in_group => bail!("ERR The NOACK {NEEDS_GROUP}"),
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
            bail!(
                "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{sign}' \
                 must be specified."
            );
        }
        if in_group && reading.member.is_none() {
            bail!("ERR Missing GROUP option for XREADGROUP");
        }
        for (key, word) in keys.iter().zip(ids) {
            let after = match (&word[..], in_group) {
                (b"$", true) => return Err(Failure::new(LAST_IN_GROUP)),
                (b">", false) => return Err(Failure::new(NEW_WITHOUT_GROUP)),
                (b"$" | b">", _) => None,
                (b"+", true) => return Err(Failure::new(NEWEST_IN_GROUP)),
                (b"+", false) => {
                    reading.newest.push(reading.streams.len());
                    Some(StreamId::MIN)
                }
                _ => Some(id(word)?),
            };
            reading.streams.push((key.clone(), after));
        }
        Ok(reading)
    }

    /// Whether an attempt may take several reads of streams with a common primary, and no script or transaction
    /// orders these reads.
    fn needs_one_state(&self, context: &Context<'_>) -> bool {
        let keys = self.streams.iter().map(|(key, _)| key);
        let has_steps = self.member.is_none() && self.count > 1;
        (self.streams.len() > 1 || has_steps) && may_block(context) && context.share_primary(keys)
    }

    /// Whether the count allows more entries than one decision should hand out.
    fn may_be_long(&self) -> bool {
        self.count.saturating_mul(self.streams.len() as u64) > DECIDED_ENTRIES_MAX
    }

    /// An upper bound of the entries that an attempt would return now.
    async fn backlog(&self, copy: &mut StreamWorker) -> Result<u64, RequestError> {
        let (mut backlog, mut pace) = (0, Pace::begin());
        for (key, after) in &self.streams {
            pace.step_of(self.streams.len()).await;
            copy.turn_to(key);
            let mut of_group = None;
            if let Some((group, _)) = &self.member {
                let group = copy
                    .read(StreamRead::Group(group.clone()))
                    .await?
                    .groups
                    .pop();
                of_group = group.and_then(|group| match after {
                    Some(_) => Some(group.pending),
                    None => u64::try_from(group.lag?).ok(),
                });
            }
            let entries = match of_group {
                Some(entries) => entries,
                None => {
                    (copy
                        .read(StreamRead::Summary)
                        .await?
                        .summary
                        .unwrap_or_default())
                    .length
                }
            };
            backlog = entries.min(self.count).saturating_add(backlog);
        }
        Ok(backlog)
    }

    /// The command for one attempt. `$` must have become an id.
    fn to_command(&self) -> Vec<Bytes> {
        let mut words = match self.member.clone() {
            Some((group, consumer)) => vec!["XREADGROUP".into(), "GROUP".into(), group, consumer],
            None => vec!["XREAD".into()],
        };
        if self.count < u64::MAX {
            words.extend(["COUNT".into(), self.count.to_string().into()]);
        }
        words.extend(self.skips_ack.then(|| "NOACK".into()));
        words.push("STREAMS".into());
        words.extend(self.streams.iter().map(|(key, _)| key.clone()));
        let first_id = words.len();
        words.extend(
            self.streams
                .iter()
                .map(|(_, after)| after.map_or(">".into(), |id| id.to_string().into())),
        );
        self.newest
            .iter()
            .for_each(|at| words[first_id + at] = "+".into());
        words
    }

    /// Requests all ids that `$` stands for at once, so that the requests reach the primary before
    /// any later `XADD` through this node.
    fn ask_last_ids(&mut self, stream: &StreamWorker) {
        for (at, (key, after)) in self.streams.iter().enumerate() {
            if after.is_none() && self.member.is_none() {
                let summary = request(key.clone(), StreamStep::Read(StreamRead::Summary));
                self.asked.insert(at, stream.worker().begin_part(summary));
            }
        }
    }

    /// Turns `$` into ids, and finds a missing group before another stream has delivered anything.
    async fn prepare(&mut self, stream: &mut StreamWorker) -> Result<(), RequestError> {
        let (mut pace, keys) = (Pace::begin(), self.streams.len());
        for (at, (key, after)) in self.streams.iter_mut().enumerate() {
            pace.step_of(keys).await;
            stream.turn_to(key);
            match &self.member {
                Some((group, _)) if keys > 1 => {
                    drop(stream.read(StreamRead::Group(group.clone())).await?)
                }
                None if after.is_none() => {
                    let answered = match self.asked.remove(&at) {
                        Some(asked) => stream.finish(asked, false).await.ok(),
                        None => None,
                    };
                    let summary = match answered {
                        Some(result) => result.summary,
                        None => stream.read(StreamRead::Summary).await?.summary,
                    };
                    *after = Some(summary.unwrap_or_default().last);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Turns `+` into the id before the last entry. A stream without entries is read from its start.
    async fn find_newest(&mut self, stream: &mut StreamWorker) -> Result<(), RequestError> {
        let (mut pace, keys) = (Pace::begin(), self.newest.len());
        for &at in &self.newest {
            pace.step_of(keys).await;
            let (key, after) = &mut self.streams[at];
            stream.turn_to(key);
            let read = StreamRead::Entries(StreamSpan::end(Side::Last));
            if let Some(last) = stream.read(read).await?.entries.pop() {
                *after = last.id.previous().or(*after);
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
    async fn read_each(&mut self, stream: &mut StreamWorker) -> Result<Value, Failure> {
        let read = self.attempt(stream).await;
        // The memory of the reply is released, because the client may block now.
        stream.worker().memory().clear();
        read.map_err(|error| match (&self.member, &error) {
            (Some((group, _)), RequestError::Stream(_)) => {
                let failure = stream.about_either(group, error);
                Failure::new(format!(
                    "{} in XREADGROUP with GROUP option",
                    failure.line()
                ))
            }
            _ => error.into(),
        })
    }

    async fn attempt(&mut self, stream: &mut StreamWorker) -> Result<Value, RequestError> {
        self.prepare(stream).await?;
        self.find_newest(stream).await?;
        let (mut found, mut pace, in_group) = (Vec::new(), Pace::begin(), self.member.is_some());
        let mut has_delivered = false;
        for (key, after) in &self.streams {
            pace.step_of(self.streams.len()).await;
            stream.turn_to(key);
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
            Protocol::Resp2 => array_of(found, |(key, entries)| array([key, entries])),
            Protocol::Resp3 => Value::Map(found),
        })
    }
}

/// One call of `XREAD` or `XREADGROUP`.
struct StreamReader {
    reading: StreamReading,
    stream: StreamWorker,
    /// Runs the attempts at streams that must show one state.
    together: Option<Driver>,
    /// Measures the backlog before a decision, if the count allows a long one. A client that has had to wait has
    /// no backlog.
    backlog_reader: Option<StreamWorker>,
}

impl StreamReader {
    async fn read(&mut self) -> Result<Answer, Failure> {
        if let Some(answer) = self.read_in_one_step().await {
            return answer;
        }
        let (row, reading, stream) = (self.row().await, &mut self.reading, &mut self.stream);
        let Some((driver, row)) = self.together.as_mut().zip(row) else {
            return reading.read_each(stream).await.map(Answer::Value);
        };
        if reading.member.is_none() {
            reading.prepare(stream).await?;
        }
        let answer = driver.attempt(row, reading.to_command()).await?;
        if let Answer::Value(found) = &answer
            && stream.reads_copy()
        {
            for key in keys_in(found) {
                stream.await_delivery(key).await?;
            }
        }
        Ok(answer)
    }

    /// Reads a single stream from a copy, if one request finds all entries. Such a read needs no snapshot.
    async fn read_in_one_step(&mut self) -> Option<Result<Answer, Failure>> {
        let Self {
            reading,
            stream,
            together,
            ..
        } = self;
        if together.is_none() || reading.streams.len() > 1 || !stream.reads_copy() {
            return None;
        }
        stream.refuse_steps(true);
        let read = reading.attempt(stream).await;
        stream.refuse_steps(false);
        stream.worker().memory().clear();
        let is_whole = !matches!(read, Err(RequestError::InSteps(_)));
        is_whole.then(|| Ok(Answer::Value(read?)))
    }

    /// The command that makes the next attempt at one state of the streams. None if the attempt takes steps.
    async fn row(&mut self) -> Option<&'static Spec> {
        if self.stream.reads_copy() {
            return Some(&ON_COPY);
        }
        if self.reading.streams.len() == 1 {
            return None;
        }
        if let Some(copy) = &mut self.backlog_reader
            && self.reading.backlog(copy).await.unwrap_or_default() > DECIDED_ENTRIES_MAX
        {
            return None;
        }
        Some(match self.reading.member {
            Some(_) => &GROUP_ON_PRIMARY,
            None => &ON_PRIMARY,
        })
    }
}

/// The keys of the streams in a reply.
fn keys_in(reply: &Value) -> Vec<Bytes> {
    let keys = match reply {
        Value::Map(streams) => Vec::from_iter(streams.iter().map(|(key, _)| key)),
        Value::Array(streams) => Vec::from_iter(streams.iter().filter_map(|stream| match stream {
            Value::Array(key_and_entries) => key_and_entries.first(),
            _ => None,
        })),
        _ => Vec::new(),
    };
    Vec::from_iter(
        keys.into_iter()
            .filter_map(Value::as_bytes)
            .map(Bytes::copy_from_slice),
    )
}

impl Attempt for StreamReader {
    const IS_ORDERED: bool = false;

    fn keys(&self) -> Vec<(Bytes, Option<StreamWait>)> {
        let wait = |after: Option<StreamId>| match &self.reading.member {
            Some((group, _)) => StreamWait::Group(group.clone()),
            None => StreamWait::After(after.unwrap_or_default()),
        };
        let streams = self.reading.streams.iter();
        let waits = streams.map(|(key, after)| (key.clone(), Some(wait(*after))));
        waits.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn begin_to_wait(&mut self) {
        self.backlog_reader = None;
        self.stream.read_on_primary();
    }

    async fn run(&mut self, _called: usize) -> Result<Answer, Failure> {
        self.stream.renew();
        self.read().await
    }

    /// A consumer must hear of a failure that may have left entries pending for it.
    fn outlasts(&self, code: Code) -> bool {
        let StreamReading {
            member, streams, ..
        } = &self.reading;
        let only_waits = streams.iter().all(|(_, after)| after.is_none());
        member.is_none() || only_waits && code != Code::Timeout
    }

    fn may_give_up(&self) -> bool {
        self.reading.member.is_none()
    }
}
