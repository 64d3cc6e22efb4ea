//! Expired data is hidden at once, and removed only when the time is certain.

use netdb_core::object::Namespace;
use netdb_core::object::{CollectionKind, VersionKind, element_row, end_row};

use super::*;

const END_MS: u64 = NOON_MS + 3_600_000;

/// Two hours later, according to a clock that may have jumped.
const LATER_MS: u64 = NOON_MS + 7_200_000;

/// A value, a counter and a set that expire together. All were written at noon.
fn ending_replica() -> Replica {
    let mut a = replica(1);
    let mut put =
        |row: Bytes, op| drop(a.partition.writer().write(row, op, None, NOON_MS).unwrap());
    let op = Write::Put {
        value: Bytes::from_static(b"v"),
        expire_at_ms: Some(END_MS),
    };
    put("value".into(), op);
    let add = Write::Add {
        amount: 1.into(),
        gone_before_ms: 0,
    };
    put("counter".into(), add);
    let end = Write::End {
        expire_at_ms: Some(END_MS),
    };
    put("counter".into(), end);
    let (set, member) = (CollectionKind::Set, Bytes::from_static(b"member"));
    let unit = Write::Put {
        value: Bytes::new(),
        expire_at_ms: None,
    };
    put(element_row(&set.collection(b"set"), &member), unit);
    let end = Write::Expiry(VersionKind::End {
        gone_before_ms: 0,
        ends_at_ms: Some(END_MS),
    });
    put(end_row(b"set"), end);
    a
}

/// How many values, counters and collections are removed.
fn removed(a: &mut Replica, removal: ExpirySweep) -> [usize; 3] {
    let mut gone = Vec::new();
    a.partition.expirer().expire(removal, &mut gone).unwrap();
    let counters = a.partition.expirer().end_counters(removal).unwrap();
    let collections = a.partition.expirer().ended_collections(&removal).unwrap();
    [gone.len(), counters.len(), collections.len()]
}

#[test]
fn a_time_that_has_moved_removes_nothing_that_is_older() {
    let mut a = ending_replica();
    for written_since_ms in [u64::MAX, LATER_MS, NOON_MS + 1_000] {
        let removal = ExpirySweep {
            wall_ms: LATER_MS,
            written_since_ms,
            deletes_since_ms: 0,
        };
        assert_eq!(removed(&mut a, removal), [0; 3]);
        assert_eq!(
            a.partition
                .keys()
                .key_count(Namespace::PLAIN, LATER_MS)
                .unwrap(),
            0,
            "hidden"
        );
        assert_eq!(
            a.partition
                .keys()
                .key_count(Namespace::PLAIN, NOON_MS)
                .unwrap(),
            3,
            "not gone"
        );
    }
    // An expiry that was chosen with the present clock is valid.
    let removal = ExpirySweep {
        wall_ms: LATER_MS,
        written_since_ms: NOON_MS,
        deletes_since_ms: 0,
    };
    assert_eq!(removed(&mut a, removal), [1; 3]);
}

#[test]
fn once_time_is_steady_everything_goes() {
    let mut a = ending_replica();
    assert_eq!(removed(&mut a, ExpirySweep::from(END_MS)), [0; 3], "drift");
    assert_eq!(removed(&mut a, ExpirySweep::from(LATER_MS)), [1; 3]);
}

#[test]
fn keys_that_must_not_be_deleted_hold_up_no_other_removal() {
    let mut a = ending_replica();
    for n in 0..3_000 {
        let end = Write::Expiry(VersionKind::End {
            gone_before_ms: 0,
            ends_at_ms: Some(n + 1),
        });
        a.partition
            .writer()
            .write(end_row(n.to_string().as_bytes()), end, None, NOON_MS)
            .unwrap();
    }
    let removal = ExpirySweep {
        deletes_since_ms: LATER_MS,
        ..LATER_MS.into()
    };
    let steps = [(); 3].map(|()| removed(&mut a, removal));
    assert_eq!(steps, [[0; 3], [0; 3], [1, 0, 0]]);
}
