//! Keeps the [order in which fields and members were added](netdb_core::object::Version::added).

use netdb_core::clock::{Hlc, HybridClock};
use netdb_core::object::{Versions, is_field_or_member};

use super::Write;
use super::issue::Planned;

/// When the element of `row` was added, if it is there and `write` only changes it.
pub(super) fn added_before(
    row: &[u8],
    versions: &Versions,
    write: &Write,
    wall_ms: u64,
) -> Option<Hlc> {
    if !is_field_or_member(row) {
        return None;
    }
    let is_there = match write {
        Write::Put { .. } | Write::End { .. } => true,
        Write::Insert { place, .. } => !place.is_new,
        Write::Add { gone_before_ms, .. } => {
            versions.last_hlc()?.wall_ms() >= *gone_before_ms
                && versions.shown_until_ms().is_none_or(|end| end > wall_ms)
        }
        _ => false,
    };
    versions.added().filter(|_| is_there)
}

/// Orders an element that a draft adds after every timestamp that `running` has seen. The
/// timestamp of the write cannot do that, because a draft's time is frozen.
pub(super) fn add_behind(running: &mut HybridClock, planned: &mut Planned<'_>) {
    let Some(version) = &mut planned.version else {
        return;
    };
    if version.added.is_none() && is_field_or_member(&planned.key) {
        let now_ms = running.last_at(u64::MAX).max(version.hlc).wall_ms();
        let added = running.next(now_ms, Hlc(version.hlc.0.saturating_sub(1)));
        version.added = (added != version.hlc).then_some(added);
    }
}
