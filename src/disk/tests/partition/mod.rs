//! Partitions on a real disk: restarts, rows that must not stay, damage and its repair.

mod leftovers;
mod on_disk;
mod repair;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::clock::*;
use crate::placement::*;
use crate::store::engine::*;
use crate::store::exchange::*;
use crate::store::replicas::*;
use crate::store::*;
