//! Timestamps grow with time, and one wrong clock does not move the others.

use proptest::prelude::*;

use crate::clock::{Hlc, HybridClock, MAX_DRIFT_MS};

proptest! {
    #[test]
    fn timestamps_grow_and_pass_their_floor(
        steps in prop::collection::vec((0u64..10_000, any::<bool>(), 0u64..20_000), 1..50),
    ) {
        let mut clock = HybridClock::new();
        let (mut last, mut wall_ms) = (Hlc(0), 0);
        for (later_ms, remote, ms) in steps {
            wall_ms += later_ms;
            if remote {
                clock.observe(Hlc::at(ms), wall_ms);
            } else {
                let next = clock.next(wall_ms, Hlc::at(ms));
                prop_assert!(next > last && next > Hlc::at(ms) && next >= Hlc::at(wall_ms));
                prop_assert!(clock.last_at(wall_ms) > last);
            }
            let now = clock.last_at(wall_ms);
            prop_assert!(now >= last && now.wall_ms() <= wall_ms + MAX_DRIFT_MS);
            last = now;
        }
    }
}

#[test]
fn a_remote_clock_within_the_drift_is_followed() {
    let mut clock = HybridClock::new();
    let remote = Hlc::at(1_000 + MAX_DRIFT_MS);
    clock.observe(remote, 1_000);
    assert!(clock.next(1_000, Hlc(0)) > remote);
}

#[test]
fn a_remote_clock_far_ahead_is_not() {
    let mut clock = HybridClock::new();
    clock.observe(Hlc::at(1_001 + MAX_DRIFT_MS), 1_000);
    assert_eq!(clock.next(1_000, Hlc(0)), Hlc(Hlc::at(1_000).0));
}

#[test]
fn a_clock_that_is_set_back_takes_the_timestamps_along() {
    let mut clock = HybridClock::new();
    let ahead = clock.next(7_200_000, Hlc(0));
    assert_eq!(clock.next(1_000, Hlc(0)), Hlc::at(1_000));
    assert!(clock.next(1_000, ahead) > ahead, "after what it replaces");
    assert!(clock.next(900, Hlc(0)) > Hlc::at(1_000), "drift");
}

/// A write that replaces a version from the far future gets a later timestamp, but other keys do
/// not inherit that time.
#[test]
fn a_poisoned_key_stays_alone() {
    let mut clock = HybridClock::new();
    let poisoned = Hlc(u64::MAX - 1);
    assert_eq!(clock.next(1_000, poisoned), Hlc(u64::MAX));
    assert_eq!(clock.next(1_000, Hlc(0)).wall_ms(), 1_000);
    assert_eq!(clock.next(u64::MAX, Hlc(u64::MAX)), Hlc(u64::MAX));
}
