//! Clients with a pool of connections: each command goes to another node, and every reply must be that
//! of one Redis.
//!
//! A key belongs to one client, which uses it in rounds. A round is one command, or two at once, and
//! begins when the last one has ended. The rounds must be [linearizable](super::linear): one read beside
//! one write cannot show that a write under way reaches the nodes at different times.
//!
//! The check of a key ends with a round after which nobody can say what the key holds:
//!
//! | round | its replies |
//! |---|---|
//! | an isolated node may have served a command | are not checked |
//! | a command has an unknown outcome | must fit that outcome or the other |
//! | two writes overlap in a failover | must each fit the key before or after the other write |

use serde::{Deserialize, Serialize};

use super::decisions::Excuse;
use super::linear::{self, Call, EFFORT_MAX, Model, Outcome};
use super::weather::Weather;

/// A command for a key. A reply is a list of numbers, in which a missing value and `OK` are 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Command {
    Get,
    Set(i64),
    Del,
    Incr,
    /// With a time that the run never reaches.
    Expire,
    /// `TTL`, with 1 for any time that is left.
    Ttl,
    /// `MSET` of the key, and of a twin with the same tag.
    SetBoth(i64),
    /// `MGET` of these two.
    GetBoth,
    /// `SADD`, `SREM` and `SISMEMBER` of one member, for a key that gets no other commands.
    Add,
    Remove,
    IsMember,
}

impl Command {
    fn is_write(self) -> bool {
        !matches!(self, Self::Get | Self::Ttl | Self::GetBoth | Self::IsMember)
    }
}

/// A command with the index of the node that was asked.
pub type PoolCall = Call<(usize, Command), Vec<i64>>;

/// What a client has done with one key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PoolKey {
    pub name: String,
    pub rounds: Vec<Vec<PoolCall>>,
}

/// A key and its twin in Redis. A set with the member has the value 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Redis {
    value: i64,
    expires: bool,
    twin: i64,
}

impl Model for Redis {
    type Operation = (usize, Command);
    type Answer = Vec<i64>;

    fn apply(&self, (_, command): &(usize, Command)) -> (Self, Vec<i64>) {
        let (exists, expires) = (self.value != 0, false);
        let with = |value| Self {
            value,
            expires,
            ..*self
        };
        let (state, reply) = match *command {
            Command::Get | Command::IsMember => (*self, self.value),
            Command::Set(value) => (with(value), 0),
            Command::Del | Command::Remove => (with(0), exists.into()),
            Command::Incr => {
                let value = self.value + 1;
                (Self { value, ..*self }, value)
            }
            Command::Expire => {
                let expires = exists;
                (Self { expires, ..*self }, exists.into())
            }
            Command::Ttl if self.expires => (*self, 1),
            Command::Ttl => (*self, if exists { -1 } else { -2 }),
            Command::SetBoth(twin) => (Self { twin, ..with(twin) }, 0),
            Command::GetBoth => return (*self, vec![self.value, self.twin]),
            Command::Add => (with(1), (!exists).into()),
        };
        (state, vec![reply])
    }

    fn only_reads((_, command): &(usize, Command), _: &Vec<i64>) -> bool {
        !command.is_write()
    }
}

/// What became of the answered commands.
#[derive(Debug, Default, PartialEq)]
pub struct PoolVerdict {
    pub checked: usize,
    /// The checked commands that are one of two writes which had to end in one of their orders.
    pub ordered: usize,
    /// Commands that an isolated node may have served, and later ones of their keys.
    pub excused: usize,
    /// Commands after an unknown outcome, or after writes that overlapped in a failover.
    pub unchecked: usize,
    pub wrong: Vec<String>,
}

/// Judges all keys.
pub fn judge(keys: &[PoolKey], weather: &Weather) -> PoolVerdict {
    let mut verdict = PoolVerdict::default();
    for key in keys {
        if let Err(rejection) = verdict.add(key, weather) {
            verdict.wrong.push(format!("{}: {rejection}", key.name));
        }
    }
    verdict
}

impl PoolVerdict {
    fn add(&mut self, key: &PoolKey, weather: &Weather) -> Result<(), linear::Rejection> {
        let check = |calls: &[PoolCall]| linear::check::<Redis>(calls, EFFORT_MAX);
        let mut calls = Vec::new();
        for (at, round) in key.rounds.iter().enumerate() {
            let excuse = |call: &PoolCall| {
                weather.excuse(call.operation.0, call.start_us, end_of(call, round)?)
            };
            let excuse = round.iter().filter_map(excuse).max();
            if excuse == Some(Excuse::Late) {
                self.excused += answered(&key.rounds[at..]);
                break;
            }
            self.checked += answered(&key.rounds[at..=at]);
            let writes = |call: &&PoolCall| call.operation.1.is_write() && !is_refused(call);
            let is_conflict = round.iter().filter(writes).count() > 1;
            let is_unknown = round.iter().any(|call| call.outcome == Outcome::Unknown);
            if is_unknown || is_conflict && excuse.is_some() {
                self.unchecked += answered(&key.rounds[at + 1..]);
                let mut alone = (0..round.len()).map(|index| with_one_reply(round, index));
                return alone.try_for_each(|round| check(&[&calls[..], &round].concat()));
            }
            self.ordered += if is_conflict { round.len() } else { 0 };
            calls.extend_from_slice(round);
        }
        check(&calls)
    }
}

fn is_refused(call: &PoolCall) -> bool {
    call.outcome == Outcome::Refused
}

/// Until when a call may have had an effect on the replies of its round.
fn end_of(call: &PoolCall, round: &[PoolCall]) -> Option<u64> {
    let end = |call: &PoolCall| Some(call.answered()?.1);
    match call.outcome {
        Outcome::Unknown => round.iter().filter_map(end).max(),
        _ => end(call),
    }
}

fn answered(rounds: &[Vec<PoolCall>]) -> usize {
    rounds.iter().flatten().filter_map(Call::answer).count()
}

/// The calls of a round, of which all but one may or may not have taken effect.
fn with_one_reply(round: &[PoolCall], index: usize) -> Vec<PoolCall> {
    let mut calls = round.to_vec();
    for (at, call) in calls.iter_mut().enumerate() {
        if at != index && !is_refused(call) {
            call.outcome = Outcome::Unknown;
        }
    }
    calls
}
