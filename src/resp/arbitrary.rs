//! Random pipelines, whole and damaged, for the tests of the decoder and of the server.

use std::ops::Range;

use bytes::BytesMut;
use proptest::prelude::*;

use crate::encode_request;

/// Number of tests with hostile bytes: `NETDB_FUZZ_CASES`, or else `short`.
pub fn fuzz_cases(short: u32) -> u32 {
    let cases = std::env::var("NETDB_FUZZ_CASES");
    cases.map_or(short, |cases| cases.parse().expect("a number of cases"))
}

/// A change to the bytes of a valid pipeline.
#[derive(Clone, Debug)]
enum Mutation {
    Replace(u8),
    Insert(Vec<u8>),
    Remove(usize),
    Repeat(usize),
    CutOff,
}

impl Mutation {
    fn apply(&self, bytes: &mut Vec<u8>, at: usize) {
        let end = |count: &usize| at.saturating_add(*count).min(bytes.len());
        match self {
            Self::Replace(byte) => bytes[at] = *byte,
            Self::Insert(new) => drop(bytes.splice(at..at, new.iter().copied())),
            Self::Remove(count) => drop(bytes.drain(at..end(count))),
            Self::Repeat(count) => {
                let part = bytes[at..end(count)].to_vec();
                drop(bytes.splice(at..at, part));
            }
            Self::CutOff => bytes.truncate(at),
        }
    }
}

/// Valid bytes with up to three changes.
pub fn arb_mutated(valid: impl Strategy<Value = Vec<u8>>) -> impl Strategy<Value = Vec<u8>> {
    let mutation = prop_oneof![
        any::<u8>().prop_map(Mutation::Replace),
        prop::collection::vec(any::<u8>(), 1..6).prop_map(Mutation::Insert),
        prop::sample::select(vec!["*9\r\n", "$-1\r\n", "$7\r\n", "\r\n", "*1000000\r\n"])
            .prop_map(|text| Mutation::Insert(text.into())),
        (1_usize..20).prop_map(Mutation::Remove),
        (1_usize..40).prop_map(Mutation::Repeat),
        Just(Mutation::CutOff),
    ];
    let mutations = prop::collection::vec((any::<prop::sample::Index>(), mutation), 0..4);
    (valid, mutations).prop_map(|(mut bytes, mutations)| {
        for (at, mutation) in mutations {
            if !bytes.is_empty() {
                let at = at.index(bytes.len());
                mutation.apply(&mut bytes, at);
            }
        }
        bytes
    })
}

/// A pipeline of `count` commands.
pub fn arb_pipeline(
    command: impl Strategy<Value = Vec<Vec<u8>>>,
    count: Range<usize>,
) -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(command, count).prop_map(|commands| {
        let mut bytes = BytesMut::new();
        for command in &commands {
            encode_request(command, &mut bytes);
        }
        bytes.to_vec()
    })
}
