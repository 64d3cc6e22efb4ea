//! A client as a line of text, for `CLIENT LIST`, `CLIENT INFO` and `ACL LOG`.

use netdb_runtime::Handle;

use super::state::{ClientProfile, ClientRecord, ServerState};

/// One client as `CLIENT INFO` shows it. It has only fields that Redis has: some client libraries
/// refuse others in this reply.
pub fn client_line(record: &ClientRecord) -> String {
    line(record, 0)
}

/// One line of `CLIENT LIST`, with the messages that wait for the client, and with its node.
pub(crate) fn listed_line(node: &Handle, shared: &ServerState, record: &ClientRecord) -> String {
    let mail = shared.subscribers.waiting_bytes(record.id());
    format!("{} node={}\n", line(record, mail), node.profile().name)
}

/// The fields in Redis's order. Client libraries expect `argv-mem` and `oll`, which are always 0: a
/// command's arguments are a part of the input, and replies wait in one buffer.
fn line(record: &ClientRecord, mail_bytes: usize) -> String {
    let profile = record.profile().clone();
    let or_minus_one = |number: Option<u64>| number.map_or(-1, i128::from);
    let (input, input_free, output) = record.socket().buffers();
    let unsent = output.saturating_add(mail_bytes);
    format!(
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} \
         multi={} watch={} qbuf={input} qbuf-free={input_free} argv-mem=0 obl={output} oll=0 \
         omem={unsent} tot-mem={} events={} cmd={} user={} redir={} resp={} lib-name={} lib-ver={}",
        record.id(),
        record.addr(),
        record.local_addr(),
        record.socket().descriptor(),
        String::from_utf8_lossy(&profile.name),
        record.since().elapsed().as_secs(),
        profile.last_at.elapsed().as_secs(),
        flags_of(record, &profile),
        profile.database,
        profile.channels,
        profile.patterns,
        profile.shard_channels,
        or_minus_one(profile.queued.map(|queued| queued as u64)),
        profile.watched,
        size_of::<ClientRecord>() + input + input_free + unsent,
        if output > 0 { "rw" } else { "r" },
        last_command(&profile),
        String::from_utf8_lossy(&profile.user),
        or_minus_one(profile.is_tracking.then_some(profile.redirect)),
        profile.protocol.number(),
        String::from_utf8_lossy(&profile.library),
        String::from_utf8_lossy(&profile.library_version),
    )
}

fn last_command(profile: &ClientProfile) -> String {
    match profile.last_subcommand {
        Some(subcommand) => format!("{}|{subcommand}", profile.last_command),
        None => profile.last_command.to_owned(),
    }
}

/// The state of the client, in Redis's letters.
fn flags_of(record: &ClientRecord, profile: &ClientProfile) -> String {
    let mut flags = String::new();
    flags.extend(profile.is_subscriber().then_some('P'));
    flags.extend(profile.queued.map(|_| 'x'));
    flags.extend(record.unblocker().is_blocked().then_some('b'));
    flags.extend(profile.is_tracking.then_some('t'));
    if flags.is_empty() {
        flags.push('N');
    }
    flags
}
