//! The tables of a keyspace: reading, adding and merging them.
//!
//! `lsm-tree` locks its list of tables while it stores a new list, which takes five fsyncs or more. So
//! reads use a copy of the list, [`Tables`], which is replaced afterwards. A snapshot keeps its copy,
//! and the file of a merged table is removed with the last copy that has the table.
//!
//! The write buffers of `lsm-tree` stay empty: only this module changes tables.

mod folders;
mod garbage;
mod list;
mod merge;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use lsm_tree::{AbstractTree, AnyTree, InternalValue, SeqNo};
use netdb_store::engine::EngineError;
use parking_lot::{Mutex, RwLock};

pub(crate) use self::folders::{KEYSPACES, folders_in, open_trees};
pub(crate) use self::garbage::Garbage;
pub(crate) use self::list::{StoredRecords, Tables};
pub(crate) use self::merge::TableMerge;
use crate::failure::table_error;

/// Tells `lsm-tree` that no reader needs its earlier lists, or earlier states of a record.
const ONLY_LATEST: SeqNo = SeqNo::MAX;

/// The tables of one keyspace.
pub(crate) struct TableTree {
    id: u8,
    tree: AnyTree,
    /// The size of the tables that a merge writes.
    table_bytes: u64,
    tables: RwLock<Arc<Tables>>,
    /// Held while a table is added, and while `tables` is brought up to date.
    changing: Mutex<FormerLists>,
}

/// Lists of tables that were replaced, and that readers may still use.
#[derive(Default)]
pub(crate) struct FormerLists(Vec<Arc<Tables>>);

impl FormerLists {
    pub(crate) fn have_readers(&self) -> bool {
        self.0.iter().any(|list| Arc::strong_count(list) > 1)
    }
}

impl TableTree {
    fn new(id: u8, tree: AnyTree, table_bytes: u64) -> Self {
        Self {
            id,
            tables: RwLock::new(Arc::new(Tables::of(&tree))),
            tree,
            table_bytes,
            changing: Mutex::default(),
        }
    }

    /// The number of the keyspace in journals.
    pub(crate) fn id(&self) -> u8 {
        self.id
    }

    /// The highest sequence number in the tables.
    pub(crate) fn highest_seqno(&self) -> Option<SeqNo> {
        self.tree.get_highest_persisted_seqno()
    }

    /// The size of the cache of blocks, which all keyspaces share.
    pub(crate) fn cache_bytes(&self) -> u64 {
        self.tree.tree_config().cache.capacity()
    }

    /// The present tables.
    pub(crate) fn tables(&self) -> Arc<Tables> {
        self.tables.read().clone()
    }

    /// The present tables for a reader that must not see later ones.
    pub(crate) fn snapshot(&self) -> Self {
        Self {
            tree: self.tree.clone(),
            tables: RwLock::new(self.tables()),
            changing: Mutex::default(),
            ..*self
        }
    }

    /// Writes sorted records to new tables, above all others.
    pub(crate) fn add(
        &self,
        records: impl Iterator<Item = lsm_tree::Result<InternalValue>>,
    ) -> Result<(), EngineError> {
        let written = self.tree.flush_to_tables(records).map_err(table_error)?;
        let (tables, _) = written.unwrap_or_default();
        if tables.is_empty() {
            return Ok(());
        }
        let mut former = self.changing.lock();
        former.0.retain(|list| Arc::strong_count(list) > 1);
        (self.tree)
            .register_tables(&tables, None, None, &[], ONLY_LATEST)
            .map_err(table_error)?;
        self.show(&mut former);
        Ok(())
    }

    /// Lets reads use the tables that the tree has now.
    fn show(&self, former: &mut FormerLists) {
        let tables = Arc::new(Tables::of(&self.tree));
        former
            .0
            .push(std::mem::replace(&mut *self.tables.write(), tables));
    }

    /// The number that the next table gets.
    pub(crate) fn next_table(&self) -> u64 {
        self.tree.next_table_id()
    }

    /// The bytes that a running merge has written. `first` is the number of the merge's first
    /// table.
    pub(crate) fn merged_since(&self, first: u64) -> u64 {
        let tables = self.tables();
        let numbers = (first..self.next_table()).filter(|number| !tables.is_young(*number));
        let files = numbers.filter_map(|number| fs::metadata(self.file_of(number)).ok());
        files.map(|file| file.len()).sum()
    }

    fn file_of(&self, table: u64) -> PathBuf {
        let folder = self.tree.tree_config().path.join("tables");
        folder.join(table.to_string())
    }
}
