//! Rows that are read from the disk while their partition goes on.

use super::*;

/// A replica with `k` on its disk and no row in memory.
fn cold() -> Replica {
    let mut a = replica(1);
    a.put("k", "old");
    a.put("other", "v");
    a.reopen();
    a
}

/// A cold replica, after `meanwhile` ran between the read of `key` and the end of its fetch. With
/// whether that end changed the cache.
fn fetched(key: &'static str, meanwhile: impl FnOnce(&mut Replica)) -> (Replica, bool) {
    let mut a = cold();
    let fetch = a.partition.rows().begin_fetch(key.into()).unwrap();
    let row = fetch.read().unwrap();
    meanwhile(&mut a);
    let before = a.partition.rows.table().cached();
    a.partition.rows().end_fetch(&fetch, row.as_ref());
    let is_kept = a.partition.rows.table().cached() != before;
    (a, is_kept)
}

#[test]
fn a_fetched_row_or_its_absence_is_at_hand() {
    for key in ["k", "missing"] {
        let (a, is_kept) = fetched(key, |a| {
            drop(a.partition.rows().begin_fetch("other".into()))
        });
        assert!(is_kept && a.partition.rows().is_at_hand(key.as_bytes()));
        assert!(a.partition.rows().begin_fetch(key.into()).is_none());
    }
}

#[test]
fn a_fetch_brings_back_nothing_that_was_replaced_meanwhile() {
    type Change = fn(&mut Replica, &'static str);
    let put: Change = |a, key| drop(a.put(key, "new"));
    let delete: Change = |a, key| drop(a.delete(key));
    let put_and_reopen: Change = |a, key| {
        a.put(key, "new");
        a.reopen();
    };
    for (key, change) in [
        ("k", put),
        ("k", delete),
        ("k", put_and_reopen),
        ("missing", put),
        ("missing", put_and_reopen),
    ] {
        let (a, is_kept) = fetched(key, |a| {
            change(a, key);
            // A later fetch does not make the earlier one current again.
            assert!(a.partition.rows().begin_fetch("other".into()).is_some());
        });
        let stored = a.disk.reader().row(PartitionId(0), key.as_bytes()).unwrap();
        assert_eq!(
            a.partition.rows().row(key.as_bytes()).unwrap(),
            stored.unwrap_or_default()
        );
        assert!(!is_kept);
    }
}

/// With as many keys in memory as rows on disk, the partition must not think that it has all rows.
#[test]
fn absent_keys_are_remembered_and_hide_no_row() {
    let a = cold();
    for key in [b"x", b"y"] {
        assert!(!a.partition.rows().is_at_hand(key));
        assert!(a.partition.rows().row(key).unwrap().is_empty());
        assert!(a.partition.rows().is_at_hand(key));
    }
    assert!(!a.partition.rows().row(b"k").unwrap().is_empty());
}
