//! Rows that are read from the disk while their partition goes on.

use super::*;

/// A replica with `k` on its disk and no row in memory, after `meanwhile` ran between the read of `k`
/// and the end of its fetch. With whether the row was kept.
fn fetched(meanwhile: impl FnOnce(&mut Replica)) -> (Replica, bool) {
    let mut a = replica(1);
    a.put("k", "old");
    a.put("other", "v");
    a.reopen();
    let fetch = a.partition.begin_fetch("k".into()).unwrap();
    let row = fetch.read().unwrap();
    meanwhile(&mut a);
    let is_kept = a.partition.end_fetch(&fetch, &row);
    (a, is_kept)
}

#[test]
fn a_fetched_row_is_at_hand() {
    let (a, is_kept) = fetched(|a| drop(a.partition.begin_fetch("other".into())));
    assert!(is_kept && a.partition.is_at_hand(b"k"));
    assert!(a.partition.begin_fetch("k".into()).is_none());
}

#[test]
fn a_fetch_brings_back_nothing_that_was_replaced_meanwhile() {
    let changes: [fn(&mut Replica); 3] = [
        |a| drop(a.put("k", "new")),
        |a| drop(a.delete("k")),
        |a| {
            a.put("k", "new");
            a.reopen();
        },
    ];
    for change in changes {
        let (a, is_kept) = fetched(|a| {
            change(a);
            // A later fetch does not make the earlier one current again.
            assert!(a.partition.begin_fetch("other".into()).is_some());
        });
        let stored = a.disk.reader().row(PartitionId(0), b"k").unwrap();
        assert_eq!(a.partition.row(b"k").unwrap(), stored.unwrap_or_default());
        assert!(!is_kept);
    }
}
