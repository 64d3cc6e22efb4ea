//! The samples of earlier releases; `tests/upgrade/record.py` says how they are made.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use netdb_resp::Value;
use serde_json::Value as Json;

use crate::support::{LATER, Node, call, eventually, same};

/// The cluster's name in the samples; node ids are derived from it.
pub const CLUSTER: &str = "sample";

/// The cluster's number of partitions.
pub const PARTITIONS: &str = "8";

/// The path of a sample of a93a078, the first release.
pub fn sample(name: &str) -> PathBuf {
    of_release("a93a078", name)
}

/// The path of a sample of the previous release.
pub fn previous(name: &str) -> PathBuf {
    of_release("e69b8ac0", name)
}

/// The path of a sample of `release`.
pub fn of_release(release: &str, name: &str) -> PathBuf {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples");
    samples.join(release).join(name)
}

/// Fills the data directory of `node` with the sample of the node of that name.
pub fn unpack(cluster: &str, node: &Node) {
    unpack_archive(&sample(&format!("{cluster}.tar.gz")), node);
}

/// Unpacks a node's data directory from an archive.
pub fn unpack_archive(archive: &Path, node: &Node) {
    let data = node.data();
    fs::create_dir_all(&data).unwrap();
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(data)
        .args(["--strip-components=1", &node.name])
        .status();
    assert!(unpacked.unwrap().success(), "tar");
}

/// A command and the cluster's reply.
pub struct Answer {
    pub command: Vec<Vec<u8>>,
    pub answer: Json,
}

impl Answer {
    /// Reads a recorded pair of a command and its reply.
    pub fn of(pair: &Json) -> Self {
        Self {
            command: words(&pair[0]),
            answer: pair[1].clone(),
        }
    }
}

/// The words of a recorded command.
pub fn words(command: &Json) -> Vec<Vec<u8>> {
    command.as_array().unwrap().iter().map(bytes).collect()
}

/// The replies recorded with a cluster's sample, except the payloads of `DUMP`.
pub fn answers(cluster: &str) -> Vec<Answer> {
    all_answers(cluster, |name| name != b"DUMP")
}

/// The payloads of `DUMP`, each with its key.
pub fn payloads(cluster: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
    let dumps = all_answers(cluster, |name| name == b"DUMP");
    let payload = |mut dump: Answer| (dump.command.remove(1), bytes(&dump.answer));
    dumps.into_iter().map(payload).collect()
}

fn all_answers(cluster: &str, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Answer> {
    let lines = fs::read_to_string(sample(&format!("{cluster}.jsonl"))).unwrap();
    let answers = (lines.lines()).map(|line| Answer::of(&serde_json::from_str(line).unwrap()));
    let answers = answers.filter(|answer| is_wanted(&answer.command[0]));
    answers.collect()
}

/// Decodes bytes that are written as text, one Latin-1 character for each.
fn bytes(text: &Json) -> Vec<u8> {
    let text = text.as_str().unwrap().chars();
    text.map(|c| u8::try_from(u32::from(c)).unwrap()).collect()
}

/// The reply of `node`, in the format of the samples.
pub fn ask(node: &Node, command: &[Vec<u8>]) -> Result<Json, String> {
    let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    let mut answer = json(node.try_call_bytes(&words)?)?;
    if let (b"KEYS" | b"SMEMBERS" | b"HKEYS", Json::Array(items)) = (words[0], &mut answer) {
        items.sort_by_key(|item| item.as_str().map(str::to_owned));
    }
    Ok(answer)
}

fn json(value: Value) -> Result<Json, String> {
    Ok(match value {
        _ if value.is_null() => Json::Null,
        Value::Integer(number) => number.into(),
        Value::Simple(text) => text.into(),
        Value::Bulk(bytes) => {
            let text: String = bytes.iter().map(|byte| char::from(*byte)).collect();
            text.into()
        }
        Value::Array(items) | Value::Set(items) => {
            Json::Array(items.into_iter().map(json).collect::<Result<_, _>>()?)
        }
        other => return Err(format!("{other:?}")),
    })
}

/// Waits until `node` gives all replies that the sampled cluster gave.
#[track_caller]
pub fn await_answers(cluster: &str, node: &Node) {
    await_all(node, answers(cluster));
}

/// Waits until `node` gives each of these replies.
#[track_caller]
pub fn await_all(node: &Node, answers: Vec<Answer>) {
    for Answer { command, answer } in answers {
        let words = String::from_utf8_lossy(&command.join(&b' ')).into_owned();
        let what = format!("{words:.100} on {}", node.name);
        eventually(&what, LATER, || same(&ask(node, &command)?, &answer));
    }
}

fn region_of(node: &Node) -> Option<&String> {
    node.more
        .iter()
        .skip_while(|word| *word != "--region")
        .nth(1)
}

/// Of all nodes, only the first that asks gets a lock, and each pops another job of a queue.
#[track_caller]
pub fn check_decisions(nodes: &[Node]) {
    for key in ["new-lock", "new-queue"] {
        let script = ["EVAL", "return redis.call('EXISTS', KEYS[1])", "1", key];
        for node in nodes {
            let decides = || same(node.try_call(&script)?, Value::Integer(0));
            eventually("the key has a primary", LATER, decides);
        }
    }
    for (before, node) in (0..).zip(nodes) {
        let taken = if before == 0 {
            Value::ok()
        } else {
            Value::Null
        };
        assert_eq!(node.call(&["SET", "new-lock", &node.name, "NX"]), taken);
        let length = node.call(&["RPUSH", "new-queue", &node.name]);
        assert_eq!(length, Value::Integer(before + 1));
        // A push is acknowledged before other regions have it.
        for far in nodes
            .iter()
            .filter(|other| region_of(other) != region_of(node))
        {
            let has_it = || same(&far.try_call(&["LLEN", "new-queue"])?, &length);
            eventually("the push has reached another region", LATER, has_it);
        }
    }
    for (pusher, worker) in nodes.iter().zip(nodes.iter().rev()) {
        let job = Value::bulk(pusher.name.clone());
        assert_eq!(call(worker, "LPOP new-queue"), job);
    }
    assert_eq!(call(&nodes[0], "LPOP new-queue"), Value::Null);
}
