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

/// A cold replica, after `meanwhile` ran between the read of `key` and the end of its fetch.
fn fetched(key: &'static str, meanwhile: impl FnOnce(&mut Replica)) -> Replica {
    let mut a = cold();
    let fetch = a.partition.begin_fetch(key.into()).unwrap();
    let row = fetch.read().unwrap();
    meanwhile(&mut a);
    a.partition.end_fetch(&fetch, row.as_ref());
    a
}

#[test]
fn a_fetched_row_or_its_absence_is_at_hand() {
    for key in ["k", "missing"] {
        let a = fetched(key, |a| drop(a.partition.begin_fetch("other".into())));
        assert!(a.partition.is_at_hand(key.as_bytes()));
        assert!(a.partition.begin_fetch(key.into()).is_none());
    }
}

#[test]
fn a_fetch_brings_back_nothing_that_was_replaced_meanwhile() {
    let changes: [fn(&mut Replica, &'static str); 3] = [
        |a, key| drop(a.put(key, "new")),
        |a, key| {
            a.put(key, "new");
            a.delete(key);
        },
        |a, key| {
            a.put(key, "new");
            a.reopen();
        },
    ];
    for (key, change) in ["k", "missing"]
        .into_iter()
        .flat_map(|key| changes.map(|change| (key, change)))
    {
        let a = fetched(key, |a| {
            change(a, key);
            // A later fetch does not make the earlier one current again.
            assert!(a.partition.begin_fetch("other".into()).is_some());
        });
        let stored = a.disk.reader().row(PartitionId(0), key.as_bytes()).unwrap();
        assert_eq!(
            a.partition.row(key.as_bytes()).unwrap(),
            stored.unwrap_or_default()
        );
    }
}

/// With as many keys in memory as rows on disk, the partition must not think that it has all rows.
#[test]
fn absent_keys_are_remembered_and_hide_no_row() {
    let a = cold();
    for key in [b"x", b"y"] {
        assert!(!a.partition.is_at_hand(key));
        assert!(a.partition.row(key).unwrap().is_empty());
        assert!(a.partition.is_at_hand(key));
    }
    assert!(!a.partition.row(b"k").unwrap().is_empty());
}
