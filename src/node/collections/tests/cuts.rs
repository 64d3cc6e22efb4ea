//! A stream that is cut shows what one shows whose rows are deleted one by one.

use netdb_core::object::CollectionKind::{Set, Stream};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::streams::keeping;
use super::*;
use crate::collections::clear::{beside_value, remove_ended};
use netdb_replication::{PutMode, StreamStep};

impl Holder {
    /// A stream of 3,000 entries, a few in each millisecond, with a group and old pending entries.
    fn with_entries(may_cut: bool) -> Self {
        let mut stream = Self {
            may_cut,
            ..Self::new(Stream, 1)
        };
        stream.create_group();
        stream.enter(1, 0);
        stream.deliver(1);
        stream.fill(2_999);
        stream
    }

    fn fill(&mut self, count: u64) {
        for number in 0..count {
            self.wall_ms += u64::from(number % 7 == 0);
            self.enter(1, number);
        }
    }

    fn all_elements(&self) -> Reply {
        self.ask(CollectionRead::Page {
            from: 0,
            count: usize::MAX,
        })
    }

    /// Returns the number of writes.
    fn delete(&mut self) -> usize {
        let writes = beside_value(&self.partition, &KEY, None, self.wall_ms, self.may_cut);
        let writes = writes.unwrap().unwrap_or_default();
        let count = writes.len();
        self.commit(writes);
        count
    }

    fn sweep(&mut self, is_in_step: bool) {
        let mut expired = Vec::new();
        remove_ended(
            &mut self.partition,
            &self.wall_ms.into(),
            is_in_step,
            &mut expired,
        )
        .unwrap();
        assert_eq!(expired, [""; 0]);
    }
}

#[test]
fn a_large_trim_is_one_step_that_writes_little_and_leaves_the_same() {
    for kept in [0, 1, 500] {
        let [mut cut, mut plain] = [true, false].map(Holder::with_entries);
        cut.sent.clear();
        for stream in [&mut cut, &mut plain] {
            let trimmed = stream.step(StreamStep::Write(keeping(kept)));
            assert_eq!((trimmed.count, trimmed.rest), (3_000 - kept, None));
        }
        assert!(cut.sent.len() < 20, "{}", cut.sent.len());
        assert_eq!(cut.all_elements(), plain.all_elements());
        cut.sweep(true);
        cut.sweep(true);
        assert_eq!(cut.all_elements(), plain.all_elements());
        assert_eq!(cut.verified().rows, plain.verified().rows);
    }
}

#[test]
fn cuts_deliveries_and_sweeps_in_any_order_leave_the_same() {
    let mut rng = SmallRng::seed_from_u64(1);
    let mut both = [true, false].map(Holder::with_entries);
    for _ in 0..24 {
        let (choice, number) = (rng.random_range(0..7), rng.random_range(0..400));
        for stream in &mut both {
            match choice {
                0 | 1 => stream.fill(2_000 + number),
                2 | 3 => drop(stream.steps(keeping(number))),
                4 => drop(stream.deliver(number / 4)),
                5 => stream.wall_ms += number,
                _ => stream.sweep(true),
            }
        }
        assert_eq!(both[0].all_elements(), both[1].all_elements());
    }
    assert!(both[0].sent.len() + 2_000 < both[1].sent.len());
}

#[test]
fn a_deleted_stream_stays_gone_under_another_type_until_it_is_swept() {
    let mut key = Holder::with_entries(true);
    assert!((1..20).contains(&key.delete()));
    assert_eq!(key.delete(), 0);
    key.kind = Set;
    for only in [PutMode::All, PutMode::These] {
        let elements = vec![("a".into(), Bytes::new())];
        key.alter(CollectionWrite::Put { elements, only }).unwrap();
        let elements = vec!["a".into()];
        key.alter(CollectionWrite::Remove { elements }).unwrap();
        assert_eq!(key.partition.keys().shown(&KEY, key.wall_ms).unwrap(), None);
    }
    key.sweep(false);
    key.sweep(false);
    assert_eq!(
        key.verified().rows,
        1,
        "the mark waits for the other members"
    );
    key.sweep(true);
    assert_eq!(key.verified().rows, 0);
}
