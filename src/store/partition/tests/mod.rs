//! Replicas of one partition as values in one thread.
//!
//! `random` runs arbitrary schedules and checks them against the model of PROTOCOL section 2.
//! `stories` has the counterexamples of section 13, and `mutations` shows that each notices its
//! fault. `counters` adds on many replicas, `closing` closes dead actors, and `transcripts` replays
//! a manual page. `messages` and `storage` test what replicas send and what is on disk; `rules` has
//! the rest.

mod closing;
mod counters;
mod messages;
mod mutations;
mod random;
mod rule_table;
mod rules;
mod storage;
mod stories;
mod stories_sync;
mod transcripts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{Dot, NodeId, VersionVector};
use netdb_core::object::{Row, Version, Versions};
use netdb_core::placement::Keyspace;

use super::replicas::*;
use super::*;

use crate::InjectedFault;
use crate::engine::{Batch, Reader, Simulated};
use crate::exchange::{
    Closing, Delta, Digest, FullEnd, FullRequest, FullRows, NameRange, Push, RangeDelete,
};
use crate::{Refusal, verify};
