//! What a command does to its keys, and the categories to which it belongs: rights are about these.
//!
//! The terms are those of Redis's key specifications. `RO`, `RW`, `OW`, `RM`: read, read and
//! written, overwritten, removed. The second word is about the value: `access` if the client learns
//! it, `insert`, `update`, `delete`.

use bytes::Bytes;

use super::args::sort_values;
use super::{Access, CommandFlags, Keys, Spec};

/// Reads, but not the value.
pub const INSPECT: Access = &["RO"];
/// Reads the value.
pub const READ_VALUE: Access = &["RO", "access"];
/// Replaces the value without reading it.
pub const OVERWRITE: Access = &["OW", "update"];
/// Writes a value where there is none.
pub const CREATE: Access = &["OW", "insert"];
/// Reads the value and changes it.
pub const READ_AND_WRITE: Access = &["RW", "access", "update"];
/// Changes the value.
pub const UPDATE: Access = &["RW", "update"];
/// Adds to the value.
pub const INSERT: Access = &["RW", "insert"];
/// Removes from the value.
pub const REMOVE: Access = &["RW", "delete"];
/// Removes from the value, and returns that.
pub const TAKE: Access = &["RW", "access", "delete"];
/// Removes the key.
pub const DELETE: Access = &["RM", "delete"];

impl Spec {
    /// The ranges of the command's keys, and what it does to each.
    pub fn accesses(&self) -> Vec<(Keys, Access)> {
        match self.access {
            _ if self.keys == Keys::NONE => Vec::new(),
            [first, others] => vec![
                (self.keys.only_first(), *first),
                (self.keys.after_first(), *others),
            ],
            [all, ..] => vec![(self.keys, *all)],
            [] if self.is(CommandFlags::WRITE) => vec![(self.keys, OVERWRITE)],
            [] => vec![(self.keys, READ_VALUE)],
        }
    }

    /// A pattern by which the command reads keys that are not among its arguments, if it has one.
    pub(crate) fn key_pattern<'a>(&self, command: &'a [Bytes]) -> Option<&'a Bytes> {
        if !self.is(CommandFlags::SORTS) {
            return None;
        }
        let mut patterns = sort_values(command, "by").chain(sort_values(command, "get"));
        patterns.find(|pattern| pattern.contains(&b'*'))
    }

    /// What the command does to its keys, if that depends on its other arguments.
    pub fn access_of_call(&self, command: &[Bytes]) -> Option<Access> {
        let has = |first, option: &[u8]| {
            let mut options = command.iter().skip(first);
            options.any(|word| word.eq_ignore_ascii_case(option))
        };
        match self.name {
            "set" if has(3, b"get") => Some(READ_AND_WRITE),
            "set" => Some(OVERWRITE),
            "bitfield" if !has(2, b"set") && !has(2, b"incrby") => Some(READ_VALUE),
            _ => None,
        }
    }

    /// Access categories, which follow from the flags and the group.
    pub fn categories(&self) -> Vec<String> {
        let (is_admin, is_fast) = (self.is(CommandFlags::ADMIN), self.is(CommandFlags::FAST));
        // The right to read does not include the right to run scripts.
        let reads = self.is(CommandFlags::READONLY) && self.group != "scripting";
        let mut names = Vec::new();
        names.extend(self.is(CommandFlags::WRITE).then_some("write"));
        names.extend(reads.then_some("read"));
        names.extend(is_admin.then_some("admin"));
        names.extend((is_admin || self.is(CommandFlags::DANGEROUS)).then_some("dangerous"));
        names.extend_from_slice(match self.group {
            _ if self.is(CommandFlags::SORTS) => &["set", "sortedset", "list", "dangerous"],
            _ if self.is(CommandFlags::KEYSPACE) => &["keyspace"],
            "generic" => &["keyspace"],
            "server" => &[],
            "sorted-set" => &["sortedset"],
            "transactions" => &["transaction"],
            _ => std::slice::from_ref(&self.group),
        });
        names.push(if is_fast { "fast" } else { "slow" });
        if self.is(CommandFlags::BLOCKING) && self.keys != Keys::NONE {
            names.push("blocking");
        }
        names.iter().map(|name| format!("@{name}")).collect()
    }
}
