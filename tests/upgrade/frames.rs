//! The frames and datagrams of each version of the protocol that this release speaks.
//!
//! The encoding has no names, so a field that moves or a variant that is inserted changes what a peer
//! understands, and nothing else would notice. Each sample has its bytes and its meaning. The bytes of
//! a released version never change.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use netdb_core::clock::ActorNames;
use netdb_core::codec::{self, CodecError};
use netdb_core::protocol::PeerProtocol;
use netdb_gossip::membership::{Fingerprint, Identity, Packet};
use netdb_gossip::wire::{Datagram, FactsMessage, Fragment, Frame, PeerHello};
use netdb_node::replication::PeerMessage;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::de::DeserializeOwned;

type StreamFrame = Frame<PeerMessage, PeerHello<Fingerprint, Identity>>;

const RECORD: &str = "scripts/x release frames";

/// No enum of the protocol has more variants.
const VARIANTS_MAX: u8 = 64;

/// A byte that is a valid number, and an invalid index of a variant.
const NO_VARIANT: u8 = 250;

/// How often a variant is continued with random bytes, so that its options and lists get filled.
const ATTEMPTS: usize = 3;

/// The attempts for a whole kind of message. Few random rows pass the checks of their decoder.
const FIRST_ATTEMPTS: usize = 200;

/// Longer values only repeat the elements of their lists.
const SAMPLE_BYTES_MAX: usize = 160;

fn file_of(protocol: u16) -> PathBuf {
    let name = format!("tests/samples/frames/protocol-{protocol}.txt");
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

/// The line of a sample: its kind, its bytes as this release encodes them again, and its meaning.
fn line_of(kind: &str, bytes: &[u8]) -> Result<String, String> {
    let described = match kind {
        "frame" => StreamFrame::decode(bytes).map(|it| (it.encode(), format!("{it:?}"))),
        "datagram" => Datagram::<Packet>::decode(bytes).map(|it| (it.encode(), format!("{it:?}"))),
        _ => FactsMessage::decode(bytes).map(|it| (it.encode(), format!("{it:?}"))),
    };
    let (again, meaning) = described.map_err(|error| error.to_string())?;
    let again = again.map_err(|error| error.to_string())?;
    let hex = String::from_iter(again.iter().map(|byte| format!("{byte:02x}")));
    Ok(format!("{kind} {hex} {meaning}"))
}

fn kind_and_bytes(line: &str) -> (&str, Vec<u8>) {
    let mut words = line.split(' ');
    let (kind, hex) = (words.next().unwrap(), words.next().unwrap());
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (kind, (0..hex.len()).step_by(2).map(byte).collect())
}

#[test]
fn recorded_frames_keep_their_bytes_and_their_meaning() {
    for protocol in PeerProtocol::OLDEST.0..=PeerProtocol::NEWEST.0 {
        for line in fs::read_to_string(file_of(protocol)).unwrap().lines() {
            let (kind, bytes) = kind_and_bytes(line);
            assert_eq!(
                line_of(kind, &bytes).as_deref(),
                Ok(line),
                "a peer with protocol {protocol} would misread this; after a mere renaming: {RECORD}"
            );
        }
    }
}

#[test]
fn every_kind_of_message_has_a_sample() {
    let samples = fs::read_to_string(file_of(PeerProtocol::NEWEST.0)).unwrap();
    let variant = |line| match StreamFrame::decode(&kind_and_bytes(line).1) {
        Ok(Frame::Batch(messages)) => Some(codec::encode(&messages[0]).unwrap()[0]),
        _ => None,
    };
    let frames = samples.lines().filter(|line| line.starts_with("frame "));
    let recorded = BTreeSet::from_iter(frames.filter_map(variant));
    let exists = |index: &u8| is_cut_short(&codec::decode_message::<PeerMessage>(&[*index]));
    let all = BTreeSet::from_iter((0..u8::MAX).take_while(exists));
    assert_eq!(recorded, all, "a new message needs a sample: {RECORD}");
}

fn is_cut_short<T>(decoded: &Result<T, CodecError>) -> bool {
    matches!(decoded, Err(CodecError::Decode(_, why)) if why.contains("UnexpectedEnd"))
}

/// The names of the variants and types in a meaning, each with the name that encloses it.
fn shapes_of(meaning: &str) -> Vec<String> {
    let unescaped = meaning.replace("\\\\", "").replace("\\\"", "");
    let outside_texts = String::from_iter(unescaped.split('"').step_by(2));
    let (mut shapes, mut enclosing, mut name) = (Vec::new(), vec![""], "");
    for piece in outside_texts.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
        let outer = *enclosing.last().unwrap();
        if word == "Some" {
            name = outer;
        } else if word.starts_with(|first: char| first.is_ascii_uppercase()) {
            name = word;
            shapes.push(format!("{outer} {name}"));
        }
        if piece.ends_with(['(', '{']) {
            // A message within a bundle has the shape of that message alone.
            enclosing.push(if name == "Bundle" { outer } else { name });
        } else if piece.ends_with([')', '}']) {
            name = enclosing.pop().unwrap();
        }
    }
    shapes
}

fn decoded<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    ActorNames::default().within(|| codec::decode_message(bytes))
}

/// Continues `bytes` until they are a value. The random numbers are small, which keeps lists short.
fn completed<T: DeserializeOwned>(mut bytes: Vec<u8>, rng: &mut SmallRng) -> Option<(Vec<u8>, T)> {
    let given = bytes.len();
    for _ in 0..2 * SAMPLE_BYTES_MAX {
        match decoded(&bytes) {
            Ok(value) => return Some((bytes, value)),
            error if is_cut_short(&error) => {}
            _ if bytes.len() == given => return None,
            _ => drop(bytes.pop()),
        }
        bytes.push(rng.random_range(0..3));
    }
    None
}

/// Values that together have every variant. No cluster sends all variants in a short run, so the values
/// are made up: wherever a known value has the index of a variant, each other index is tried.
fn values_of_all_shapes<T: DeserializeOwned + Debug>() -> Vec<T> {
    let mut rng = SmallRng::seed_from_u64(0);
    let (mut values, mut shapes, mut tried) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut open = VecDeque::from([Vec::new()]);
    while let Some(known) = open.pop_front() {
        let prefixes = (0..known.len().max(1)).map(|length| &known[..length]);
        for prefix in prefixes.filter(|prefix| tried.insert(prefix.to_vec())) {
            let with = |byte| [prefix, &[byte]].concat();
            let probe = decoded::<T>(&with(NO_VARIANT));
            let is_index = probe.is_err() && !is_cut_short(&probe);
            let bytes = (0..VARIANTS_MAX).filter(|byte| is_index || *byte == 1);
            let count = if prefix.is_empty() {
                FIRST_ATTEMPTS
            } else {
                ATTEMPTS
            };
            let attempts = bytes.flat_map(|byte| vec![with(byte); count]);
            for (bytes, value) in attempts.filter_map(|bytes| completed::<T>(bytes, &mut rng)) {
                let before = shapes.len();
                shapes.extend(shapes_of(&format!("{value:?}")));
                if shapes.len() > before {
                    open.push_back(bytes);
                    values.push(value);
                }
            }
        }
    }
    values
}

/// Describes the samples of the newest version anew, and adds those of new shapes.
#[test]
#[ignore = "it writes the samples"]
fn record_frames() {
    let batches = values_of_all_shapes().into_iter();
    let frames = (batches.map(|message| StreamFrame::Batch(vec![message])))
        .chain(values_of_all_shapes().into_iter().map(Frame::Hello))
        .chain(values_of_all_shapes().into_iter().map(Frame::Answer))
        .chain([Frame::Ping(7), Frame::Pong(7), Frame::Refused("why".into())]);
    let part = Fragment {
        message: 7,
        index: 1,
        count: 2,
        bytes: vec![3],
    };
    let datagrams = (values_of_all_shapes::<Packet>()
        .into_iter()
        .map(Datagram::Control))
    .chain(values_of_all_shapes().into_iter().map(Datagram::Time))
    .chain([Datagram::Facts(vec![3]), Datagram::Lease(vec![3])])
    .chain([Datagram::FactsPart(part)]);
    let facts = values_of_all_shapes::<FactsMessage>().into_iter();
    let made = (frames.map(|it| ("frame", it.encode())))
        .chain(datagrams.map(|it| ("datagram", it.encode())))
        .chain(facts.map(|it| ("facts", it.encode())));

    let path = file_of(PeerProtocol::NEWEST.0);
    let recorded = fs::read_to_string(&path).unwrap_or_default();
    let (mut lines, mut shapes) = (Vec::new(), BTreeSet::new());
    for (kind, bytes) in recorded.lines().map(kind_and_bytes) {
        let line = line_of(kind, &bytes).expect("a new encoding needs a new version");
        assert_eq!(kind_and_bytes(&line).1, bytes, "a new encoding: {line}");
        shapes.extend(shapes_of(&line));
        lines.push(line);
    }
    for (kind, bytes) in made {
        let (line, before) = (line_of(kind, &bytes.unwrap()).unwrap(), shapes.len());
        shapes.extend(shapes_of(&line));
        lines.extend((shapes.len() > before).then_some(line));
    }
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, lines.join("\n") + "\n").unwrap();
}
