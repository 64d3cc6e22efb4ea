//! A history as data, and as lines of JSON.
//!
//! ```text
//! {"line":"about","clock_skew_us":50000,"local_reads":true,"whole":false}
//! {"line":"operation","session":3,"node":"n1","key":"k","kind":"put","value":"3-17","status":"ok","start_us":1200,"end_us":1650}
//! {"line":"operation","session":3,"node":"n1","key":"k","kind":"get","read":["3-17"],"status":"ok","start_us":1700,"end_us":1790}
//! {"line":"answer","node":"n2","key":"k","values":["3-17"]}
//! ```

use std::io::{BufRead, Write};

use serde::{Deserialize, Serialize};

use super::decisions::{Allowances, Decision};
use super::pool::PoolKey;
use super::weather::Weather;

/// The operations of all clients, and the answers of every node at the end.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The assumptions that the checker may make.
    pub about: About,
    /// The operations, in any order.
    pub operations: Vec<Operation>,
    /// One answer for each key and node.
    pub finally: Vec<Answer>,
    /// The calls that [`decisions`](super::decisions) judges. They use other keys.
    pub decisions: Vec<Decision>,
    /// What the check of these calls allows for.
    pub allowances: Allowances,
    /// The keys that [`pool`](super::pool) judges.
    pub pool: Vec<PoolKey>,
    /// The faults, and the isolations that nodes have announced.
    pub weather: Weather,
}

/// Assumptions that the checker may make about a history.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct About {
    /// Maximum difference between the wall clocks of two nodes, all errors included. `None`: no
    /// limit is known, so last-write-wins may prefer an older value.
    pub clock_skew_us: Option<u64>,
    /// Whether a node answers reads from its own state alone.
    pub local_reads: bool,
    /// Whether every write names all values that it replaced, and the final answers show every
    /// concurrent value, not only the winner. Only a test that can look into the nodes, like the
    /// simulator, knows that.
    pub whole: bool,
}

impl Default for About {
    fn default() -> Self {
        Self {
            clock_skew_us: None,
            local_reads: true,
            whole: false,
        }
    }
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Operation {
    /// The client.
    pub session: u32,
    /// The node that the client asked. A node that returns with less data (an older or an empty
    /// disk) counts as another node and has another name.
    pub node: String,
    /// The key.
    pub key: String,
    /// The kind of request.
    pub kind: Kind,
    /// The value of a put, unique in the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The values that a write is known to replace. `None`: the write had no context, so it
    /// replaces everything that its node knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced: Option<Vec<String>>,
    /// The values that a get returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<String>,
    /// How the operation ended.
    pub status: Status,
    /// Just before the request was sent, in microseconds of the history's single clock.
    pub start_us: u64,
    /// Just after the reply arrived, or the client gave up.
    pub end_us: u64,
}

/// The kind of an operation.
///
/// A delete that found nothing has changed nothing: the history must contain it as a get that read
/// nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Put,
    Delete,
    Get,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Applied.
    Ok,
    /// Perhaps applied, or applied later: at any time after its start.
    Indeterminate,
    /// Refused: not applied, and never will be.
    Failed,
}

/// The answer of a node at the end, after the cluster has healed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    /// The node.
    pub node: String,
    /// The key.
    pub key: String,
    /// Nothing, the winner, or all concurrent values.
    pub values: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "lowercase")]
enum Line {
    About(About),
    Operation(Operation),
    Answer(Answer),
    Decision(Decision),
    Allowances(Allowances),
    Pool(PoolKey),
    Weather(Weather),
}

impl History {
    /// Writes the history as lines of JSON.
    pub fn write(&self, mut to: impl Write) -> std::io::Result<()> {
        let about = [
            Line::About(self.about),
            Line::Allowances(self.allowances.clone()),
            Line::Weather(self.weather.clone()),
        ];
        let operations = self.operations.iter().cloned().map(Line::Operation);
        let finally = self.finally.iter().cloned().map(Line::Answer);
        let decisions = self.decisions.iter().cloned().map(Line::Decision);
        let pool = self.pool.iter().cloned().map(Line::Pool);
        let calls = operations.chain(finally).chain(decisions).chain(pool);
        for line in about.into_iter().chain(calls) {
            serde_json::to_writer(&mut to, &line)?;
            to.write_all(b"\n")?;
        }
        to.flush()
    }

    /// Reads lines of JSON.
    ///
    /// # Errors
    /// The number of the first invalid line, and the reason.
    pub fn read(from: impl BufRead) -> Result<Self, String> {
        let mut history = Self::default();
        for (number, line) in (1..).zip(from.lines()) {
            let line = line.map_err(|error| format!("line {number}: {error}"))?;
            if line.trim().is_empty() {
                continue;
            }
            match serde_json::from_str(&line).map_err(|error| format!("line {number}: {error}"))? {
                Line::About(about) => history.about = about,
                Line::Operation(operation) => history.operations.push(operation),
                Line::Answer(answer) => history.finally.push(answer),
                Line::Decision(call) => history.decisions.push(call),
                Line::Allowances(allowances) => history.allowances = allowances,
                Line::Pool(key) => history.pool.push(key),
                Line::Weather(weather) => history.weather = weather,
            }
        }
        Ok(history)
    }
}
