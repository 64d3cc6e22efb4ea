//! The format numbers of all data that outlives a process: which format is written, and which are
//! read.
//!
//! A change that an earlier release cannot read gets the next number. The new release still reads
//! the earlier formats and migrates the data; a test opens samples of each (`tests/samples`). The
//! number itself, and the checksum that protects it, stay at the same place in all future formats.
//! So each release can distinguish data that is too new from damaged data. Data that is too new is
//! refused and left unchanged.
//!
//! A change in what the database below the data directory writes changes the directory's format.

use thiserror::Error;

/// The format numbers of one kind of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The kind of data, for messages.
    pub name: &'static str,
    /// The number that is written, unless the content needs a higher one.
    pub written: u64,
    /// The smallest number that is read. All numbers from here to `newest` are read.
    pub oldest: u64,
    /// The largest number that is read.
    pub newest: u64,
}

/// A node's data directory: `store/FORMAT`. Opening a directory raises it to format 20, or to
/// [`DIRECTORY_SLOTS`]. So no earlier program opens a directory that it would take for damaged.
pub const DIRECTORY: Format = Format {
    oldest: 4,
    newest: DIRECTORY_SLOTS,
    ..only("data directory", 20)
};

/// The format of a data directory whose keys are placed by slots.
pub const DIRECTORY_SLOTS: u64 = 21;

/// The earlier formats of a directory whose keys are placed by slots.
pub const DIRECTORY_SLOTS_EARLIER: [u64; 7] = [7, 9, 11, 13, 15, 17, 19];

/// A record in the database of a data directory, or in a file beside it. The totals of a partition
/// have format 7, with the weights of its data. Format 6 has other weights, and 1 to 5 have none. A
/// row with a value in pieces has format 7 too.
pub const RECORD: Format = Format {
    newest: 7,
    ..only("record in a data directory", 1)
};

/// A node's copy of the cluster's roster: `store/ROSTER`.
pub const ROSTER: Format = only("roster of a node", 1);

/// The owner of a data directory: `identity`.
pub const IDENTITY: Format = only("identity of a node", 1);

/// The output of `netdb backup`. The formats differ only in the content that they may have, and in
/// the key placement.
pub const BACKUP: Format = Format {
    oldest: 1,
    newest: BACKUP_SETTINGS_SLOTS + BACKUP_PAGES_RAISE,
    ..only("backup", 6)
};

/// The format that is written if keys are placed by slots. Formats 3 and 5 have slots too.
pub const BACKUP_SLOTS: u64 = 7;

/// The format that is written if the cluster has chosen settings.
pub const BACKUP_SETTINGS: u64 = 8;

/// The format with both settings and slots.
pub const BACKUP_SETTINGS_SLOTS: u64 = 9;

/// What a string with pages adds to the format of its backup: 6 to 9 become 14 to 17.
pub const BACKUP_PAGES_RAISE: u64 = 8;

/// What was added while all pages [grew with their offset](crate::object::PagedHead::has_growing_pages).
const BACKUP_GROWING_PAGES_RAISE: u64 = 4;

/// The format that a backup would have without strings with pages.
pub fn backup_without_pages(format: u64) -> u64 {
    if format > BACKUP_SETTINGS_SLOTS + BACKUP_GROWING_PAGES_RAISE {
        format - BACKUP_PAGES_RAISE
    } else if format > BACKUP_SETTINGS_SLOTS {
        format - BACKUP_GROWING_PAGES_RAISE
    } else {
        format
    }
}

/// The payloads of `DUMP` that are not in the format of Redis.
pub const DUMP: Format = only("payload of DUMP", 1);

/// A user of the cluster: a key in its system partition.
pub const USER: Format = only("user", 1);

/// The users in the configuration of a node's last start: `last-users`.
pub const LAST_USERS: Format = only("users of the last start", 1);

/// A script or a library in the system partition, and the reply to `FUNCTION DUMP`.
pub const SCRIPT: Format = only("script or library", 1);

/// A choice of keyspace events in the system partition.
pub const EVENTS: Format = only("choice of keyspace events", 1);

/// A choice of limits and policies of eviction in the system partition.
pub const LIMITS: Format = only("choice of limits", 1);

/// The password of a node's last start: `last-password`.
pub const PASSWORD: Format = only("password of the last start", 1);

/// The files of a Redis that a node in its place has imported or written: `redis-files`.
pub const REDIS_FILES: Format = only("record of the files of a Redis", 1);

/// A node's log of decisions: the first byte of its record 0. In format 2, each write in an entry
/// omits the fields that follow from the previous write. A log has format 3 while the node fsyncs
/// it, and then names the disk.
pub const DECISIONS: Format = Format {
    oldest: 1,
    newest: 3,
    ..only("log of decisions", 2)
};

/// All formats.
pub const ALL: [Format; 14] = [
    DIRECTORY,
    RECORD,
    ROSTER,
    IDENTITY,
    BACKUP,
    DUMP,
    USER,
    SCRIPT,
    EVENTS,
    DECISIONS,
    LIMITS,
    PASSWORD,
    REDIS_FILES,
    LAST_USERS,
];

const fn only(name: &'static str, number: u64) -> Format {
    Format {
        name,
        written: number,
        oldest: number,
        newest: number,
    }
}

/// Why data with a valid checksum is not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FormatError {
    /// The data was written by a later release.
    #[error(
        "format {found}, which is too new: it was written by a later release, and this one reads up to format {newest}"
    )]
    TooNew {
        /// The format number of the data.
        found: u64,
        /// The largest number that is read.
        newest: u64,
    },
    /// The data was written by an earlier release, whose format is no longer read.
    #[error("format {found}, which is too old: this release reads format {oldest} and later")]
    TooOld {
        /// The format number of the data.
        found: u64,
        /// The smallest number that is read.
        oldest: u64,
    },
}

impl Format {
    /// Refuses a format number that is not read.
    ///
    /// # Errors
    /// [`FormatError`].
    pub const fn check(&self, found: u64) -> Result<(), FormatError> {
        let Self { oldest, newest, .. } = *self;
        if found > newest {
            return Err(FormatError::TooNew { found, newest });
        }
        if found < oldest {
            return Err(FormatError::TooOld { found, oldest });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_what_is_newer_is_not() {
        for format in ALL {
            assert_eq!(format.check(format.written), Ok(()), "{}", format.name);
            let refused = format.check(format.newest + 1).unwrap_err().to_string();
            assert!(refused.contains("too new"), "{refused}");
            let refused = format.check(format.oldest - 1).unwrap_err().to_string();
            assert!(refused.contains("too old"), "{refused}");
        }
    }
}
