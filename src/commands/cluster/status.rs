//! `NETDB`: the cluster as one node sees it.

use netdb_config::CounterMode;
use netdb_core::placement::CopyRule;
use netdb_node::request::{Consistency, ConsistencyLevel, Durability};
use netdb_resp::Value;
use netdb_runtime::{DecisionsView, Handle, MemberShare, MemberView, Status};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::survey::with_lags;

use super::placement::{BASE, or_null};
use super::{decisions, load, merge, placement, plan, regions, replica_count, transfer};
use crate::generic::keyspace;
use crate::rows::{ANY_TIME, REVEALING, flags};
use crate::server::help;

pub(super) const COMMANDS: &[Spec] = &[BASE
    .command("netdb", flags!())
    .and(flags!(DIVIDES))
    .subcommands(&[
        help::HELP,
        BASE.command("members", REVEALING)
            .like(&["info"])
            .summary("Returns every member of the cluster as this node sees it.")
            .run(|context, _| Ok(with_lags(context.node, None, members))),
        BASE.command("status", REVEALING)
            .like(&["info"])
            .summary("Returns what this node says of itself.")
            .run(status),
        BASE.command("consistency", ANY_TIME)
            .and(flags!(OF_CONNECTION))
            .args(&[Arg::new("choice", "string")])
            .summary(
                "Chooses the strength and durability of this connection's writes and the strength \
                 of its reads, and returns them.",
            )
            .arity(-2)
            .run(consistency),
        BASE.command("counters", ANY_TIME)
            .and(flags!(OF_CONNECTION))
            .args(&[Arg::one_of(
                "who",
                &[Arg::word("primary", "PRIMARY"), Arg::word("local", "LOCAL")],
            )
            .optional()])
            .summary(
                "Chooses who answers this connection's additions to numbers, and returns that.",
            )
            .arity(-2)
            .run(counters),
        load::LOAD,
        load::HOT_KEYS,
        placement::PLACEMENT,
        placement::OWNERS,
        placement::REBALANCE,
        plan::PLAN,
        placement::LEAVE,
        placement::REMOVE,
        merge::MERGE,
        replica_count::REPLICAS,
        decisions::DECISIONS,
        regions::REGIONS,
        merge::ESTABLISH,
        keyspace::NETDB_KEYS,
        transfer::BACKUP,
        transfer::RESTORE,
    ])
    .summary("A container for commands about the cluster.")];

fn members(node: &Handle, seen: &DecisionsView) -> Value {
    let (members, lags, shares) = (
        node.operator().members(),
        node.operator().lags(),
        seen.members(),
    );
    let fields = members.iter().map(|view| {
        let share = shares.iter().find(|share| share.id == view.id);
        member(view, lags.get(&view.id).copied(), seen, share)
    });
    Value::Array(fields.collect())
}

fn member(
    view: &MemberView,
    lag: Option<u64>,
    seen: &DecisionsView,
    share: Option<&MemberShare>,
) -> Value {
    let client = Value::text_or_null(view.client_addr);
    // The address of a member from which nothing was ever heard is unknown.
    let cluster = match view.cluster_addr.port() {
        0 => Value::Null,
        _ => Value::text(view.cluster_addr),
    };
    let clock_ahead = view.clock_ahead_ms.map_or(Value::Null, Value::Integer);
    let fields = [
        ("name", Value::text(&view.name)),
        ("id", Value::text(view.id)),
        ("cluster", cluster),
        ("client", client),
        ("state", Value::bulk(view.state)),
        ("incarnation", Value::number(view.incarnation)),
        ("generation", Value::number(view.generation)),
        ("since_ms", Value::number(view.since_ms)),
        ("me", Value::Boolean(view.me)),
        ("clock_ahead_ms", clock_ahead),
        ("bad_disk", Value::text(&view.bad_disk)),
        ("lag_writes", or_null(lag)),
    ];
    let place = decisions::member_fields(seen, share);
    // The reply is a list of members, so what only this node knows stands in its own entry.
    let vacant = match view.me {
        true => decisions::without_primary(seen),
        false => Value::Null,
    };
    let fields = fields.into_iter().chain(place);
    Value::map(fields.chain([("without_primary", vacant)]))
}

/// Fields that are unknown or do not apply are null. No other node is asked: reading the counters of
/// traffic must not change them.
fn status(context: &mut Context<'_>, _: &mut Args) -> Result<Outcome, Failure> {
    let status = context.node.operator().status();
    let Status { disk, clock, .. } = &status;
    let shared = context.shared;
    let placement = context.node.requests().keyspace().key_placement;
    let copies = context.node.operator().copy_rule();
    let is_default = copies == CopyRule::FullByDefault;
    let room_advice = context.node.operator().room_advice();
    let fields = [
        ("name", Value::text(&status.name)),
        ("id", Value::text(status.id)),
        ("cluster", Value::text(&status.cluster)),
        ("cluster_id", Value::text(&status.cluster_id)),
        ("cluster_state", Value::bulk(status.cluster_state)),
        ("seeds_missing", Value::text(&status.seeds_missing)),
        ("version", Value::bulk(status.version)),
        ("cluster_addr", Value::text(status.cluster_addr)),
        ("client_addr", Value::text(status.client_addr)),
        ("tls_addr", Value::text_or_null(status.tls_addr)),
        ("http_addr", Value::text_or_null(status.http_addr)),
        ("uptime_ms", Value::number(status.uptime_ms)),
        ("members_alive", Value::number(status.members_alive)),
        ("members_total", Value::number(status.members_total)),
        ("partitions", Value::number(status.partitions)),
        ("key_placement", Value::bulk(placement.word())),
        ("full_copies", Value::Boolean(copies.keeps_full_copies())),
        ("full_copies_by_default", Value::Boolean(is_default)),
        ("room_advice", Value::text_or_null(room_advice)),
        ("keys", Value::number(status.keys)),
        ("data", Value::text(&status.data)),
        ("quarantine", Value::text(&status.quarantine)),
        ("disk", Value::bulk(disk.state)),
        ("disk_cause", Value::text_or_null(disk.cause.as_ref())),
        ("disk_stopped_ms", or_null(disk.stopped_ms)),
        ("disk_free_bytes", or_null(disk.free_bytes)),
        ("clock_agreement", Value::bulk(clock.agreement)),
        (
            "clock_agreement_age_ms",
            Value::number(clock.agreement_age_ms),
        ),
        ("clock_ahead_ms", Value::Integer(clock.ahead_ms)),
    ];
    let counters = status.counters.iter();
    let counters = counters.map(|(name, count)| (*name, Value::number(*count)));
    let clients = [
        ("connected_clients", Value::number(shared.clients.count())),
        ("maxclients", Value::number(shared.settings.clients_max())),
        ("client_access", Value::bulk(shared.access.word())),
    ];
    let group = decisions::status_fields(&context.node.operator().decisions());
    let fields = fields.into_iter().chain(counters).chain(clients);
    Ok(Value::map(
        fields
            .chain(group)
            .chain(regions::status_fields(&context.node.operator().regions())),
    )
    .into())
}

/// `NETDB CONSISTENCY [write=STRENGTH] [read=STRENGTH] [durability=LEVEL]`. All words are
/// checked before one takes effect.
fn consistency(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let mut chosen = context.consistency();
    let words = args.take_from(2);
    for word in &words {
        choose(&mut chosen, &String::from_utf8_lossy(word)).ok_or(Failure::new(
            "ERR a choice is write=STRENGTH, read=STRENGTH or durability=LEVEL; a STRENGTH is one, \
             local-quorum, quorum, all or strict-quorum, a LEVEL os, interval or always",
        ))?;
    }
    if !words.is_empty() {
        context.session.consistency = Some(chosen);
    }
    Ok(Value::map([
        ("write", Value::bulk(chosen.write.word())),
        ("read", Value::bulk(chosen.read.word())),
        ("durability", Value::bulk(chosen.durability.word())),
    ])
    .into())
}

/// `NETDB COUNTERS [PRIMARY | LOCAL]`.
fn counters(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let session = &context.session.causal_session;
    match args.from(2) {
        [] => {}
        [word] => {
            let mode = CounterMode::parse(&String::from_utf8_lossy(word));
            session.set_counter_mode(Some(mode.map_err(Failure::err)?));
        }
        _ => return Err(Failure::SYNTAX),
    }
    Ok(Value::bulk(context.node.requests().counter_mode(Some(session)).word()).into())
}

fn choose(chosen: &mut Consistency, word: &str) -> Option<()> {
    let (which, choice) = word.split_once('=')?;
    match which.to_ascii_lowercase().as_str() {
        "write" => chosen.write = ConsistencyLevel::from_word(choice)?,
        "read" => chosen.read = ConsistencyLevel::from_word(choice)?,
        "durability" => chosen.durability = Durability::from_word(choice)?,
        _ => return None,
    }
    Some(())
}
