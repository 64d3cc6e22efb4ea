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
        let mut categories = Vec::new();
        if self.is(CommandFlags::WRITE) {
            categories.push("@write".to_owned());
        }
        // The right to read does not include the right to run scripts.
        if self.is(CommandFlags::READONLY) && self.group != "scripting" {
            categories.push("@read".to_owned());
        }
        if self.is(CommandFlags::ADMIN) {
            categories.push("@admin".to_owned());
        }
        if self.is(CommandFlags::ADMIN | CommandFlags::DANGEROUS) {
            categories.push("@dangerous".to_owned());
        }
        match self.group {
            _ if self.is(CommandFlags::SORTS) => {
                categories.extend(["@set", "@sortedset", "@list", "@dangerous"].map(String::from));
            }
            _ if self.is(CommandFlags::KEYSPACE) => {
                categories.push("@keyspace".to_owned());
            }
            "generic" => categories.push("@keyspace".to_owned()),
            "server" => {}
            "sorted-set" => categories.push("@sortedset".to_owned()),
            "transactions" => categories.push("@transaction".to_owned()),
            group => categories.push(format!("@{group}")),
        }
        categories.push(
            if self.is(CommandFlags::FAST) {
                "@fast"
            } else {
                "@slow"
            }
            .to_owned(),
        );
        if self.is(CommandFlags::BLOCKING) && self.keys != Keys::NONE {
            categories.push("@blocking".to_owned());
        }
        categories
    }
}
