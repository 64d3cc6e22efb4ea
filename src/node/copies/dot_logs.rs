//! Keeps the dot logs of all copies within their share of the memory.
//!
//! The longest logs are cut first. So one busy partition may use the whole share, and a member that
//! returns needs a full sync only of the partitions that were written most.

use netdb_replication::View;

use super::Copies;

impl Copies {
    /// Cuts the logs to their budget, and to `bytes_max` if a limit of the data asks for less.
    pub(crate) fn bound_dot_logs(&self, view: &View, bytes_max: Option<u64>) {
        let Some(budget) = self.options.log_budget.of_dots(view.is_whole()) else {
            return;
        };
        let mut sizes = Vec::new();
        for shard in self.shards() {
            sizes.extend(shard.lock().partitions().map(|copy| copy.stats().log_bytes));
        }
        let budget = usize::try_from(budget.min(bytes_max.unwrap_or(budget)));
        let Some(each_max) = fair_limit(sizes, budget.unwrap_or(usize::MAX)) else {
            return;
        };
        for shard in self.shards() {
            for copy in shard.lock().partitions.values_mut() {
                copy.shorten_log(each_max);
            }
        }
    }
}

/// The highest limit for each size with which their sum fits into `room`; none if it fits already.
fn fair_limit(mut sizes: Vec<usize>, mut room: usize) -> Option<usize> {
    sizes.sort_unstable();
    for (at, size) in sizes.iter().enumerate() {
        let share = room / (sizes.len() - at);
        if *size > share {
            return Some(share);
        }
        room -= size;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_logs_share_what_short_ones_leave() {
        assert_eq!(fair_limit(vec![90, 0, 10], 100), None);
        assert_eq!(fair_limit(vec![500, 0, 10], 100), Some(90));
        assert_eq!(fair_limit(vec![500, 60, 10], 100), Some(45));
    }
}
