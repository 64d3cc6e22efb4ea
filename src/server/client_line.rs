//! A client as a line of text, for `CLIENT LIST` and `ACL LOG`.

use super::state::{ClientProfile, ClientRecord};

/// One client as `CLIENT LIST` shows it; fields that have no meaning here are left out.
pub fn client_line(record: &ClientRecord) -> String {
    let profile = record.profile.lock().clone();
    let queued = profile
        .queued
        .map(|queued| i64::try_from(queued).unwrap_or(i64::MAX));
    format!(
        "id={} addr={} laddr={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} \
         multi={} watch={} cmd={} user={} resp={} lib-name={} lib-ver={}",
        record.id,
        record.addr,
        record.local_addr,
        String::from_utf8_lossy(&profile.name),
        record.since.elapsed().as_secs(),
        profile.last_at.elapsed().as_secs(),
        flags_of(record, &profile),
        profile.database,
        profile.channels,
        profile.patterns,
        profile.shard_channels,
        queued.unwrap_or(-1),
        profile.watched,
        profile.last_command,
        String::from_utf8_lossy(&profile.user),
        profile.protocol.number(),
        String::from_utf8_lossy(&profile.library),
        String::from_utf8_lossy(&profile.library_version),
    )
}

/// The state of the client, in Redis's letters.
fn flags_of(record: &ClientRecord, profile: &ClientProfile) -> String {
    let mut flags = String::new();
    flags.extend(profile.is_subscriber().then_some('P'));
    flags.extend(profile.queued.map(|_| 'x'));
    flags.extend(record.unblocker.is_blocked().then_some('b'));
    flags.extend(profile.is_tracking.then_some('t'));
    if flags.is_empty() {
        flags.push('N');
    }
    flags
}
