//! `CLIENT`: names of connections, lists of clients, and whether replies are sent.

use std::collections::BTreeSet;
use std::time::Instant;

use netdb_resp::Value;
use netdb_server::client_filter::ClientFilter;
use netdb_server::client_line::client_line;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Arg, Args, Context, Outcome, ReplyMode, Spec};
use netdb_server::survey::question::{MemberAnswer, MemberQuestion};
use netdb_server::survey::{Whom, gather};

use super::client_kill::{self, NODE, select_node, select_type};
use super::{client_pause, tracking};
use crate::elements::arguments::at_least;
use crate::options::{ON_AND_OFF, OptionReader, is_first_of};
use crate::rows::{ADMIN, CONNECTION, flags};
use crate::server::help;

/// Longest name of a client or its library: it is kept per connection and shown in lists.
const NAME_BYTES_MAX: usize = 1_024;

const BASE: Spec = Spec::subfamily("connection");

pub(super) const SUBCOMMANDS: &[Spec] = &[
    tracking::CACHING,
    BASE.command("getname", CONNECTION)
        .summary("Returns the name of the connection.")
        .run(client_getname),
    tracking::GETREDIR,
    help::HELP,
    BASE.command("id", CONNECTION)
        .summary("Returns the unique client id of the connection.")
        .run(|context, _| Ok(Value::number(context.session.record.id()).into())),
    BASE.command("info", CONNECTION)
        .summary("Returns information about the connection.")
        .run(client_info),
    client_kill::KILL,
    BASE.command("list", ADMIN)
        .args(&[
            client_kill::CLIENT_TYPE,
            NODE,
            Arg::option("client-id", "integer", "ID").multiple(),
        ])
        .summary("Lists open connections.")
        .run(client_list),
    BASE.command("no-evict", ADMIN)
        .args(&[ON_OR_OFF])
        .summary("Accepted for compatibility: clients are not evicted.")
        .run(on_or_off),
    BASE.command("no-touch", CONNECTION)
        .args(&[ON_OR_OFF])
        .summary("Accepted for compatibility: reads do not change what is kept.")
        .run(on_or_off),
    client_pause::PAUSE,
    // Not in a transaction: the array of replies to `EXEC` would lack elements.
    BASE.command("reply", flags!(NOSCRIPT | LOADING | STALE | NO_MULTI))
        .args(&[Arg::choice("action", &["ON", "OFF", "SKIP"])])
        .summary("Instructs the server whether to reply to commands.")
        .run(client_reply),
    BASE.command("setinfo", CONNECTION)
        .args(&[Arg::one_of(
            "attr",
            &[
                Arg::new("libname", "string").token("LIB-NAME"),
                Arg::new("libver", "string").token("LIB-VER"),
            ],
        )])
        .summary("Sets information specific to the client or connection.")
        .run(client_setinfo),
    BASE.command("setname", CONNECTION)
        .args(&[Arg::new("connection-name", "string")])
        .summary("Sets the connection name.")
        .run(client_setname),
    tracking::TRACKING,
    tracking::TRACKINGINFO,
    client_pause::UNBLOCK,
    client_pause::UNPAUSE,
];

const ON_OR_OFF: Arg = Arg::choice("enabled", ON_AND_OFF);

fn client_getname(context: &mut Context<'_>, _: &mut Args) -> Result<Outcome, Failure> {
    let name = context.session.record.profile().name.clone();
    Ok(if name.is_empty() {
        Value::Null
    } else {
        Value::Bulk(name)
    }
    .into())
}

fn client_setname(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let name = args.take(2);
    check_name(&name, "Client names")?;
    context.session.record.profile().name = name;
    Ok(Outcome::OK)
}

fn client_setinfo(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let value = args.take(3);
    let mut profile = context.session.record.profile();
    if args.is(2, "lib-name") {
        check_name(&value, "lib-name")?;
        profile.library = value;
    } else if args.is(2, "lib-ver") {
        check_name(&value, "lib-ver")?;
        profile.library_version = value;
    } else {
        let option = quoted(args.bytes(2), 128);
        return Err(Failure::new(format!("ERR Unrecognized option '{option}'")));
    }
    Ok(Outcome::OK)
}

/// Names appear in blank-separated lists, so they may hold visible ASCII only.
pub(super) fn check_name(name: &[u8], what: &str) -> Result<(), Failure> {
    if name.len() > NAME_BYTES_MAX {
        return Err(Failure::new(format!(
            "ERR {what} cannot be longer than {NAME_BYTES_MAX} bytes."
        )));
    }
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(Failure::new(format!(
            "ERR {what} cannot contain spaces, newlines or special characters."
        )));
    }
    Ok(())
}

fn client_reply(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    if args.is(2, "on") {
        context.session.replies = ReplyMode::On;
        Ok(Outcome::OK)
    } else if args.is(2, "off") {
        context.session.replies = ReplyMode::Off;
        Ok(Outcome::SILENT)
    } else if args.is(2, "skip") {
        if context.session.replies != ReplyMode::Off {
            context.session.replies = ReplyMode::SkipNext;
        }
        Ok(Outcome::SILENT)
    } else {
        Err(Failure::SYNTAX)
    }
}

fn on_or_off(_: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    is_first_of(args.bytes(2), ["on", "off"]).map(|_| Outcome::OK)
}

fn client_info(context: &mut Context<'_>, _: &mut Args) -> Result<Outcome, Failure> {
    context.session.show_last_command(Instant::now());
    Ok(Value::verbatim(client_line(&context.session.record) + "\n").into())
}

fn client_list(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (filter, whom) = listed(context, args)?;
    context.session.show_last_command(Instant::now());
    let join = |answers: Vec<MemberAnswer>| {
        let lines = answers.into_iter().map(|answer| match answer {
            MemberAnswer::Lines(lines) => lines,
            _ => String::new(),
        });
        Ok(Value::verbatim(lines.collect::<String>()))
    };
    Ok(gather(
        context,
        whom,
        &MemberQuestion::Clients(filter),
        join,
    ))
}

/// The clients that `CLIENT LIST [TYPE type] [NODE name] [ID id ...]` shows, and who is asked.
fn listed(context: &Context<'_>, args: &mut Args) -> Result<(ClientFilter, Whom), Failure> {
    let (mut filter, mut whom) = (ClientFilter::default(), Whom::usually(context));
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        if options.is("type") {
            select_type(&mut filter, options.value()?)?;
        } else if options.is("node") {
            whom = select_node(context, &mut filter, options.take()?)?;
        } else if options.is("id") && options.left() > 0 {
            let mut ids = BTreeSet::new();
            while options.left() > 0 {
                ids.insert(at_least(0, options.value()?, "ERR Invalid client ID")?);
            }
            filter.ids = Some(ids);
        } else {
            return Err(Failure::SYNTAX);
        }
    }
    Ok((filter, whom))
}
