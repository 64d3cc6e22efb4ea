//! `NETDB`: the cluster as one node sees it.

use netdb_config::CounterMode;
use netdb_core::placement::CopyRule;
use netdb_node::request::{Consistency, ConsistencyLevel, Durability};
use netdb_resp::Value;
use netdb_runtime::{DecisionsView, Handle, Report, Status};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Spec};
use netdb_server::survey::with_lags;

use super::placement::{BASE, REPORT};
use super::{decisions, load, merge, placement, plan, regions, replica_count, transfer};
use crate::generic::keyspace;
use crate::report::{array_of, fields, fields_of, record};
use crate::rows::{ANY_TIME, CommandResult, REVEALING, flags};
use crate::server::help;

pub(super) const COMMANDS: &[Spec] = &[BASE
    .command("netdb", flags!())
    .and(flags!(DIVIDES))
    .subcommands(&[
        help::HELP,
        REPORT
            .command("members", REVEALING)
            .summary("Returns every member of the cluster as this node sees it.")
            .run(|context, _| Ok(with_lags(context.node, None, members))),
        REPORT
            .command("status", REVEALING)
            .summary("Returns the status of this node.")
            .run(status),
        BASE.command("consistency", ANY_TIME)
            .and(flags!(OF_CONNECTION))
            .args(&[Arg::new("choice", "string")])
            .summary(
                "Sets and returns the consistency levels of this connection's reads and writes, \
                 and the durability of its writes.",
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
                "Sets and returns whether the primary or the local node runs this connection's \
                 INCR and similar commands.",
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
    let (lags, shares) = (node.operator().lags(), seen.members());
    array_of(node.operator().members(), |member| {
        // The address of a member from which nothing was ever heard is unknown.
        let cluster = Some(member.cluster_addr).filter(|addr| addr.port() != 0);
        let own = fields([
            ("name", &member.name),
            ("id", &member.id),
            ("cluster", &cluster),
            ("client", &member.client_addr),
            ("state", &member.state),
            ("incarnation", &member.incarnation),
            ("generation", &member.generation),
            ("since_ms", &member.since_ms),
            ("me", &member.me),
            ("clock_ahead_ms", &member.clock_ahead_ms),
            ("bad_disk", &member.bad_disk),
            ("lag_writes", &lags.get(&member.id).copied()),
        ]);
        let share = shares.iter().find(|share| share.id == member.id);
        let place = decisions::member_fields(seen, share);
        // The reply is a list of members, so this node's own entry carries what only this node
        // knows.
        let vacant = member.me.then(|| decisions::without_primary(seen));
        Value::map([&own[..], &place, &fields([("without_primary", &vacant)])].concat())
    })
}

/// Fields that are unknown or do not apply are null. No other node is asked: reading the counters of
/// traffic must not change them.
fn status(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let (operator, shared) = (context.node.operator(), context.shared);
    let (report, copies) = (Report::of(context.node), operator.copy_rule());
    let status @ Status { disk, clock, .. } = report.status();
    let placement = context.node.requests().keyspace().key_placement;
    let mut all = Vec::from(fields_of!(
        status: name, id, cluster, cluster_id, cluster_state, seeds_missing, version,
        cluster_addr, client_addr, tls_addr, http_addr, uptime_ms, members_alive, members_total,
        partitions
    ));
    all.extend(fields([
        ("waits_for", &operator.waits_for()),
        ("key_placement", &placement.word()),
        ("full_copies", &copies.keeps_full_copies()),
        (
            "full_copies_by_default",
            &(copies == CopyRule::FullByDefault),
        ),
        ("room_advice", &operator.room_advice()),
        ("keys", &status.keys),
        ("data", &status.data),
        ("quarantine", &status.quarantine),
        ("disk", &disk.state),
        ("disk_cause", &disk.cause),
        ("disk_stopped_ms", &disk.stopped_ms),
        ("disk_free_bytes", &disk.free_bytes),
        ("disk_fsync_ms", &disk.fsync_ms),
        ("clock_agreement", &clock.agreement),
        ("clock_agreement_age_ms", &clock.agreement_age_ms),
        ("clock_ahead_ms", &clock.ahead_ms),
    ]));
    for &(name, count) in &status.counters {
        all.push((name, Value::number(count)));
    }
    all.extend(fields([
        ("connected_clients", &shared.clients.count()),
        ("maxclients", &shared.settings.clients_max()),
        ("client_access", &shared.access.word()),
    ]));
    all.extend(decisions::status_fields(report.decisions()));
    all.extend(regions::status_fields(report.regions()));
    Ok(Value::map(all).into())
}

/// `NETDB CONSISTENCY [write=STRENGTH] [read=STRENGTH] [durability=LEVEL]`. All words are
/// checked before one takes effect.
fn consistency(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let mut chosen = context.consistency();
    let words = args.take_from(2);
    for word in &words {
        choose(&mut chosen, &String::from_utf8_lossy(word)).ok_or(
            "ERR a choice is write=STRENGTH, read=STRENGTH or durability=LEVEL; a STRENGTH is one, \
             local-quorum, quorum, all or strict-quorum, a LEVEL os, interval or always",
        )?;
    }
    if !words.is_empty() {
        context.session.consistency = Some(chosen);
    }
    Ok(record([
        ("write", &chosen.write.word()),
        ("read", &chosen.read.word()),
        ("durability", &chosen.durability.word()),
    ])
    .into())
}

/// `NETDB COUNTERS [PRIMARY | LOCAL]`.
fn counters(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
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
