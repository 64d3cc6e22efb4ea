//! Nodes on the real engine: its journal, its checkpoints and its replay, in files.

use std::sync::Arc;

use netdb_disk::CrashingDisk;
use netdb_store::engine::Engine;
use rand::RngExt;
use tempfile::TempDir;

use super::World;
use super::node::Host;
use crate::plan::Disk;

/// About the bytes of a batch. A cut by a multiple of them tears one.
const BATCH_BYTES: u64 = 301;

/// At one fsync in so many, a checkpoint takes a step.
const FSYNCS_PER_STEP: u32 = 6;

/// The disk of a node, in a folder that goes away with it.
pub struct Files {
    pub disk: CrashingDisk,
    _dir: TempDir,
}

impl Files {
    pub fn new(is_hasty: bool) -> Self {
        // An fsync takes no time there.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let dir = dir.expect("a folder");
        let mut disk = CrashingDisk::new(dir.path());
        disk.is_hasty = is_hasty;
        Self { disk, _dir: dir }
    }

    /// There are no backups of files, so a restored disk is empty.
    pub fn crash(&mut self, disk: Disk) {
        match disk {
            Disk::Kept => self.disk.crash_losing(0),
            Disk::LostSome(batches) => self.disk.crash_losing(batches as u64 * BATCH_BYTES),
            Disk::LostTail => self.disk.crash_losing(u64::MAX),
            Disk::Wiped | Disk::Restored => self.disk.wipe(),
        }
    }
}

impl Host {
    /// The engine on which its process runs.
    pub fn storage(&self) -> Arc<dyn Engine> {
        match &self.files {
            Some(files) => files.disk.engine(),
            None => self.engine.clone(),
        }
    }
}

impl World {
    pub fn tend_checkpoint(&mut self, node: usize) {
        let Host {
            files: Some(files),
            process: Some(_),
            ..
        } = &mut self.nodes[node]
        else {
            return;
        };
        if self.now < self.plan.profile.weather && self.rng.random_ratio(1, FSYNCS_PER_STEP) {
            files.disk.step_checkpoint();
            if !files.disk.is_amid_checkpoint() {
                self.met.insert("checkpoint that ended");
            }
        }
    }

    pub fn see_checkpoint_cut(&mut self, node: usize) {
        if (self.nodes[node].files.as_ref()).is_some_and(|files| files.disk.is_amid_checkpoint()) {
            self.met.insert("crash amid a checkpoint");
        }
    }
}
