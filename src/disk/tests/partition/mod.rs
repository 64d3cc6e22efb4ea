//! Partitions on a real disk: restarts, rows that must not stay, damage and its repair.

mod leftovers;
mod on_disk;
mod patches;
mod repair;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::*;
use netdb_core::placement::*;
use netdb_store::engine::*;
use netdb_store::exchange::*;
use netdb_store::replicas::*;
use netdb_store::*;
