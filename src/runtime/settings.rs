//! The settings that an operator changes while the node runs.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use netdb_config::{ARGUMENT_ENCODING_BYTES, Config, Knob, Settings};
use netdb_node::Tuning;
use netdb_node::replication::{Consistency, ConsistencyLevel, Durability};
use parking_lot::Mutex;

use crate::saving::Saver;

/// The program around a node, which owns the log and the configuration file.
pub trait Program: Send + Sync {
    /// What is logged now.
    fn log_filter(&self) -> String;

    /// Changes what is logged.
    ///
    /// # Errors
    /// What is wrong with the filter.
    fn set_log_filter(&self, filter: &str) -> Result<(), String>;

    /// Writes these values to the configuration file; none if there is no such file. Blocks.
    fn rewrite(&self, values: &[(&'static Knob, String)]) -> Option<Result<(), String>>;

    /// The file of users, if there is one.
    fn users_file(&self) -> Option<Arc<dyn UsersFile>> {
        None
    }

    /// What writes the files of a Redis, if the node runs in the place of one.
    fn saver(&self) -> Option<&Arc<Saver>> {
        None
    }

    /// Listening sockets for clients beside the node's own: a unix socket, further addresses.
    fn take_listeners(&self) -> Vec<OwnedFd> {
        Vec::new()
    }

    /// Whether the program is importing data. Meanwhile all clients except its prompt must wait.
    fn is_importing(&self) -> bool {
        false
    }

    /// The listener on loopback through which the program imports data.
    fn take_import_listener(&self) -> Option<tokio::net::TcpListener> {
        None
    }

    /// The address of the import's listener, while the import lasts.
    fn import_addr(&self) -> Option<SocketAddr> {
        None
    }

    /// Whether the configured password has changed since the last start, and the cluster does not
    /// have it yet.
    fn has_new_password(&self) -> bool {
        false
    }

    /// Records that the cluster has the configured password now. Blocks.
    fn record_password(&self) {}

    /// The configured users of the last start, as the text of a file, if they have been edited
    /// since.
    fn users_before_edits(&self) -> Option<&[u8]> {
        None
    }

    /// Records that the cluster has adopted the users in this text, which has only hashes of
    /// passwords. Blocks.
    fn record_users(&self, _text: &[u8]) {}
}

/// A file of users, in the form of Redis's `aclfile`.
pub trait UsersFile: Send + Sync {
    /// The path of the file.
    fn path(&self) -> &Path;

    /// Its text when the node started.
    fn first_text(&self) -> &[u8];

    /// Its text now. Blocks.
    ///
    /// # Errors
    /// Why it cannot be read.
    fn read(&self) -> Result<Vec<u8>, String>;

    /// Replaces the whole text, or nothing. Blocks.
    ///
    /// # Errors
    /// Why it cannot be written.
    fn replace(&self, text: &[u8]) -> Result<(), String>;
}

/// The present values of the node's settings.
pub struct LiveSettings {
    tuning: Mutex<Tuning>,
    /// A copy of the consistency levels in `tuning`, so that requests read them without a lock.
    consistency: AtomicU32,
    /// Whether the level of writes no longer follows the cluster's default.
    is_write_chosen: AtomicBool,
    program: OnceLock<Arc<dyn Program>>,
}

impl LiveSettings {
    pub(crate) fn of(config: &Config) -> Self {
        let consistency = Consistency {
            write: config.write,
            read: config.read,
            durability: config.durability,
        };
        Self {
            tuning: Mutex::new(Tuning {
                consistency,
                timeout: Duration::from_millis(config.write_timeout_ms),
                sync_interval: Duration::from_millis(config.sync_interval_ms),
                sync_rate: config.sync_rate,
                evict_after: Duration::from_millis(config.evict_after_ms),
            }),
            consistency: AtomicU32::new(pack(consistency)),
            is_write_chosen: AtomicBool::new(
                config.server.is_write_chosen || config.write != ConsistencyLevel::default(),
            ),
            program: OnceLock::new(),
        }
    }

    /// The consistency levels of requests that do not choose their own.
    pub fn consistency(&self) -> Consistency {
        unpack(self.consistency.load(Ordering::Relaxed))
    }

    /// Sets the default level of writes, unless the operator has chosen one.
    pub(crate) fn default_to(&self, write: ConsistencyLevel) {
        let is_due =
            || self.consistency().write != write && !self.is_write_chosen.load(Ordering::Relaxed);
        if let Some(mut tuning) = is_due().then(|| self.tuning.lock()).filter(|_| is_due()) {
            tuning.consistency.write = write;
            self.consistency
                .store(pack(tuning.consistency), Ordering::Relaxed);
        }
    }

    /// Lets clients change the log and the configuration file of `program`. Later calls are
    /// ignored.
    pub fn runs_in(&self, program: Arc<dyn Program>) {
        let _ = self.program.set(program);
    }

    /// The program around the node, if it has made itself known.
    pub fn program(&self) -> Option<&Arc<dyn Program>> {
        self.program.get()
    }

    /// The [saver](Program::saver) of the program around the node.
    pub fn saver(&self) -> Option<&Arc<Saver>> {
        self.program()?.saver()
    }

    /// Whether the program around the node [imports](Program::is_importing) data.
    pub fn is_importing(&self) -> bool {
        self.program().is_some_and(|program| program.is_importing())
    }

    /// The settings of the data plane that apply now.
    pub fn tuning(&self) -> Tuning {
        *self.tuning.lock()
    }

    /// Applies those settings in `new` that are a part of [`Tuning`]. Calls `apply` under the lock,
    /// so that changes reach the node in their order.
    pub(crate) fn change(&self, new: &Settings, apply: impl FnOnce(&Tuning)) {
        let mut tuning = self.tuning.lock();
        self.is_write_chosen
            .fetch_or(new.write.is_some(), Ordering::Relaxed);
        let time = |ms: Option<u64>, old| ms.map_or(old, Duration::from_millis);
        let consistency = Consistency {
            write: new.write.unwrap_or(tuning.consistency.write),
            read: new.read.unwrap_or(tuning.consistency.read),
            durability: new.durability.unwrap_or(tuning.consistency.durability),
        };
        let sync_rate = new.sync_rate.and_then(NonZeroU64::new);
        *tuning = Tuning {
            consistency,
            timeout: time(new.write_timeout_ms, tuning.timeout),
            sync_interval: time(new.sync_interval_ms, tuning.sync_interval),
            sync_rate: sync_rate.unwrap_or(tuning.sync_rate),
            evict_after: time(new.evict_after_ms, tuning.evict_after),
        };
        self.consistency.store(pack(consistency), Ordering::Relaxed);
        apply(&tuning);
    }
}

/// The longest value that an argument of this length can carry in any encoding.
pub(crate) fn value_bytes_within(argument_max: u64) -> usize {
    usize::try_from(argument_max.saturating_sub(ARGUMENT_ENCODING_BYTES)).unwrap_or(usize::MAX)
}

fn pack(levels: Consistency) -> u32 {
    u32::from_le_bytes([
        levels.write as u8,
        levels.read as u8,
        levels.durability as u8,
        0,
    ])
}

/// The inverse of `pack`. It relies on each `WORDS` being in the order of the enum's variants.
fn unpack(packed: u32) -> Consistency {
    let [write, read, durability, _] = packed.to_le_bytes().map(usize::from);
    Consistency {
        write: ConsistencyLevel::WORDS[write].1,
        read: ConsistencyLevel::WORDS[read].1,
        durability: Durability::WORDS[durability].1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_levels_fit_into_one_number() {
        for (_, write) in ConsistencyLevel::WORDS {
            for (_, read) in ConsistencyLevel::WORDS {
                for (_, durability) in Durability::WORDS {
                    let levels = Consistency {
                        write,
                        read,
                        durability,
                    };
                    assert_eq!(unpack(pack(levels)), levels);
                }
            }
        }
    }
}
