//! `CLIENT KILL`: ends the connections of other clients, or the client's own.
//!
//! An id finds its client on any node. Other filters stay with the asked node unless `NODE` says
//! otherwise: who drains one node must not empty the cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_resp::{Value, parse_i64};
use netdb_server::client_filter::ClientFilter;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::survey::question::{MemberAnswer, MemberQuestion};
use netdb_server::survey::{Whom, gather};

use crate::elements::arguments::at_least;
use crate::options::{OptionReader, is_first_of};
use crate::rows::ADMIN;

/// The row among the subcommands of `CLIENT`.
pub(super) const KILL: Spec = Spec::subfamily("connection")
    .command("kill", ADMIN)
    .args(&[Arg::one_of(
        "filter",
        &[
            Arg::new("old-format", "string"),
            Arg::one_of("new-format", FILTERS).multiple(),
        ],
    )])
    .since("2.4.0")
    .summary("Terminates open connections.")
    .run(kill);

/// The filter by the kind of a connection.
pub(super) const CLIENT_TYPE: Arg = Arg::choice(
    "client-type",
    &["NORMAL", "MASTER", "SLAVE", "REPLICA", "PUBSUB"],
)
.token("TYPE")
.optional();

const FILTERS: &[Arg] = &[
    Arg::option("client-id", "integer", "ID"),
    CLIENT_TYPE,
    Arg::option("username", "string", "USER"),
    Arg::option("addr", "string", "ADDR"),
    Arg::option("laddr", "string", "LADDR"),
    Arg::choice("skipme", &["YES", "NO"])
        .token("SKIPME")
        .optional(),
    Arg::option("maxage", "integer", "MAXAGE"),
    NODE,
];

/// The option that names a node, or all nodes with `*`.
pub(super) const NODE: Arg = Arg::option("node", "string", "NODE");

/// The filters after `CLIENT KILL`, and who is asked.
fn parse(context: &Context<'_>, args: &mut Args) -> Result<(ClientFilter, Whom), Failure> {
    let me = context.session.record.id();
    let mut filter = ClientFilter {
        spared: Some(me),
        ..ClientFilter::default()
    };
    let (mut by_id, mut by_name) = (None, None);
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        if options.is("id") {
            let error = "ERR client-id should be greater than 0";
            let id = at_least(1, options.value()?, error)?;
            filter.ids = Some(BTreeSet::from([id]));
            by_id = Some(Whom::for_client(context, id));
        } else if options.is("type") {
            select_type(&mut filter, options.value()?)?;
        } else if options.is("user") {
            let user = options.take()?;
            if context.shared.access.users().get(&user).is_none() {
                let user = quoted(&user, 128);
                return Err(Failure::new(format!("ERR No such user '{user}'")));
            }
            filter.user = Some(user);
        } else if options.is("addr") {
            filter.addr = Some(options.take()?);
        } else if options.is("laddr") {
            filter.local_addr = Some(options.take()?);
        } else if options.is("skipme") {
            filter.spared = is_first_of(options.value()?, ["yes", "no"])?.then_some(me);
        } else if options.is("maxage") {
            let age = options.value()?;
            parse_i64(age).ok_or(Failure::new("ERR maxage is not an integer or out of range"))?;
            filter.age_min_s = at_least(1, age, "ERR maxage should be greater than 0")?;
        } else if options.is("node") {
            by_name = Some(select_node(context, &mut filter, options.take()?)?);
        } else {
            return Err(Failure::SYNTAX);
        }
    }
    Ok((filter, by_name.or(by_id).unwrap_or(Whom::ThisNode)))
}

/// Selects the clients of a type.
pub(super) fn select_type(filter: &mut ClientFilter, kind: &[u8]) -> Result<(), Failure> {
    match kind.to_ascii_lowercase().as_slice() {
        b"pubsub" => filter.is_subscriber = Some(true),
        b"normal" => filter.is_subscriber = Some(false),
        b"master" | b"replica" | b"slave" => filter.is_nobody = true,
        _ => {
            let kind = quoted(kind, 128);
            return Err(Failure::new(format!("ERR Unknown client type '{kind}'")));
        }
    }
    Ok(())
}

/// Selects the clients of the node with this name, or of all with `*`. Returns who is to be asked.
pub(super) fn select_node(
    context: &Context<'_>,
    filter: &mut ClientFilter,
    name: Bytes,
) -> Result<Whom, Failure> {
    filter.node = None;
    if name == context.node.profile().name {
        return Ok(Whom::ThisNode);
    }
    if name != "*" {
        let members = context.node.operator().members();
        if !members.iter().any(|member| name == member.name) {
            let name = quoted(&name, 128);
            return Err(Failure::new(format!("ERR No such node '{name}'")));
        }
        filter.node = Some(name);
    }
    Ok(Whom::AllNodes)
}

/// `CLIENT KILL addr` ends one connection, and fails if there is none. With filters it ends all
/// that match, and returns their number.
fn kill(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let is_old_form = args.len() == 3;
    let (mut filter, whom) = match is_old_form {
        true => {
            let filter = ClientFilter {
                addr: Some(args.take(2)),
                ..ClientFilter::default()
            };
            (filter, Whom::ThisNode)
        }
        false => parse(context, args)?,
    };
    // The client's own connection ends only after the reply.
    let kills_own = filter.includes(context.node, &context.session.record);
    context.session.closing |= kills_own;
    filter.spared = Some(context.session.record.id());
    let join = move |answers: Vec<MemberAnswer>| {
        let killed = MemberAnswer::sum(&answers).saturating_add(kills_own.into());
        match is_old_form {
            true if killed == 0 => Err(Failure::new("ERR No such client")),
            true => Ok(Value::ok()),
            false => Ok(Value::number(killed)),
        }
    };
    Ok(gather(context, whom, &MemberQuestion::Kill(filter), join))
}
