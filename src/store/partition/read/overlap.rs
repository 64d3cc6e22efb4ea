//! What a pushed write finds in its row that its writer had not seen.

use netdb_core::object::Row;

use crate::Partition;
use crate::exchange::Push;

impl Partition {
    /// The row of a push that is not applied yet, if it has had writes that overlap with the push: the
    /// writer had not seen them, and they had not seen the push. As a rule that takes no read.
    pub fn overlapped_by(&self, push: &Push) -> Option<Row> {
        let mut last_writes = self.log.frontier(&push.key);
        if last_writes.all(|dot| push.context.contains(dot)) || self.clock.contains(push.dot) {
            return None;
        }
        let row = self.row(&push.key).ok()?;
        (row.known(push.dot.actor) < push.dot.n).then_some(row)
    }
}
