//! The limits of a node's data.

use netdb_core::eviction::DataLimits;
use netdb_core::object::DATABASES;

use crate::handle::Handle;
use crate::system::background::aside;

#[doc(hidden)]
impl Handle {
    /// Replaces the limits of this node's data.
    pub fn limit_data(&self, limits: DataLimits) {
        self.core().data.eviction().limit(limits);
        self.make_room();
    }

    /// The bytes that count towards `maxmemory`, and by database those that count towards the limits of
    /// databases. None without a limit.
    pub fn limited_bytes(&self) -> Option<(u64, Vec<u64>)> {
        let (core, order) = (self.core(), self.database_order());
        let (all, each) = core.near_disk(|| core.data.eviction().limited_bytes())?;
        Some((
            all,
            (0..DATABASES)
                .map(|database| each[order.namespace(database).index()])
                .collect(),
        ))
    }

    /// Evicts keys if a limit is near.
    pub(super) fn make_room(&self) {
        let core = self.core();
        if core.data.eviction().needs_room() {
            core.act(|now, effects| {
                aside(core.reads_slowly(), || {
                    core.near_disk(|| core.data.eviction().make_room(now, effects))
                })
            });
        }
    }
}
