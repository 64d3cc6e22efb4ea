//! The connection itself: greeting, protocol, names, end.

use bytes::Bytes;
use netdb_config::USER_DEFAULT;
use netdb_resp::{Protocol, Value};
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Arg, Args, CommandFlags, Context, Outcome, ReplyMode, Session, Spec};

use super::client::{self, check_name};
use crate::options::{OptionReader, USER_AND_PASSWORD};
use crate::refusal::bail;
use crate::report;
use crate::report::array;
use crate::rows::{ANY_TIME_FAST, CommandResult, flags};

const FLAGS: CommandFlags = flags!(NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY);

pub(super) const COMMANDS: &[Spec] = &[
    BASE.command("auth", FLAGS)
        .and(flags!(DIVIDES))
        .args(&[
            Arg::new("username", "string").optional(),
            Arg::new("password", "string"),
        ])
        .summary("Authenticates the connection.")
        .run(auth),
    BASE.command("client", flags!())
        .subcommands(client::SUBCOMMANDS)
        .since("2.4.0")
        .summary("A container for client connection commands."),
    BASE.command("echo", ANY_TIME_FAST)
        .args(&[Arg::new("message", "string")])
        .summary("Returns the given string.")
        .run(|_, args| Ok(Value::Bulk(args.take(1)).into())),
    BASE.command("hello", FLAGS)
        .and(flags!(DIVIDES))
        .args(&[Arg::block("arguments", HELLO_ARGS).optional()])
        .since("6.0.0")
        .summary("Handshakes with the server.")
        .run(hello),
    BASE.command("ping", flags!(FAST | WHILE_LISTENING))
        .args(&[Arg::new("message", "string").optional()])
        .summary("Returns the server's liveliness response.")
        .run(ping),
    BASE.command("quit", FLAGS)
        .and(flags!(AT_ONCE | WHILE_LISTENING))
        .summary("Closes the connection.")
        .arity(-1)
        .run(|context, _| {
            context.session.closing = true;
            Ok(Outcome::OK)
        }),
    BASE.command("reset", FLAGS)
        .and(flags!(AT_ONCE | WHILE_LISTENING))
        .since("6.2.0")
        .summary("Resets the connection.")
        .run(reset),
];

const HELLO_ARGS: &[Arg] = &[
    Arg::new("protover", "integer"),
    Arg::block("auth", USER_AND_PASSWORD)
        .token("AUTH")
        .optional(),
    Arg::option("clientname", "string", "SETNAME"),
];

const BASE: Spec = Spec::family("connection");

fn ping(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let only_listens = context.session.only_listens();
    match args.len() {
        // A client that only listens expects every reply in the form of a message.
        1 | 2 if only_listens => Ok(array([Value::bulk("pong"), Value::Bulk(args.take(1))]).into()),
        1 => Ok(Value::simple("PONG").into()),
        2 => Ok(Value::Bulk(args.take(1)).into()),
        _ => Err(Failure::arity("ping")),
    }
}

fn reset(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let session = &mut *context.session;
    netdb_server::transaction::exec::forget(session);
    session.replies = ReplyMode::On;
    session.is_untouching = false;
    session.consistency = None;
    session.causal_session.set_counter_mode(None);
    session.database = 0;
    session.show_database();
    session.subscriptions.clear();
    session.show_subscriptions();
    context.shared.watchers.remove(session.record.id());
    session.tracked = None;
    session.show_tracking();
    set_protocol(session, Protocol::Resp2);
    session.record.profile().name = Bytes::new();
    context.shared.access.begin(session);
    Ok(Value::simple("RESET").into())
}

/// `AUTH`. As in Redis, if the user `default` has no password, any password logs that user in.
fn auth(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let access = &context.shared.access;
    let (user, password) = match args.len() {
        2 if !access.has_password() => {
            bail!(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?"
            );
        }
        2 => (USER_DEFAULT.as_bytes(), args.bytes(1)),
        3 => (args.bytes(1), args.bytes(2)),
        _ => return Err(Failure::SYNTAX),
    };
    access.log_in(context.session, user, password)?;
    Ok(Outcome::OK)
}

/// `HELLO`. All arguments are checked before the session is changed.
fn hello(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let mut protocol = context.session.protocol;
    if args.len() > 1 {
        let version = args
            .integer(1)
            .map_err(|_| "ERR Protocol version is not an integer or out of range")?;
        protocol = match version {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => bail!("NOPROTO unsupported protocol version"),
        };
    }
    let access = &context.shared.access;
    let (mut name, mut login) = (None::<Bytes>, None);
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        match options.name() {
            b"auth" if options.left() >= 2 => login = Some((options.take()?, options.take()?)),
            b"setname" if options.left() >= 1 => {
                check_name(name.insert(options.take()?), "Client names")?
            }
            _ => {
                let option = quoted(options.word(), 128);
                bail!("ERR Syntax error in HELLO option '{option}'");
            }
        }
    }
    if let Some((user, password)) = login {
        access.log_in(context.session, &user, &password)?;
    } else if context.session.identity.is_none() {
        bail!(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO AUTH <user> <pass> option can be used to authenticate the client and select \
             the RESP protocol version at the same time"
        );
    }
    set_protocol(context.session, protocol);
    if let Some(name) = name {
        context.session.record.profile().name = name;
    }
    Ok(report::record([
        // redis-py refuses client-side caching with a server of any other name.
        ("server", &"redis"),
        ("version", &netdb_resp::REDIS_VERSION),
        ("proto", &protocol.number()),
        ("id", &context.session.record.id()),
        ("mode", &context.shared.settings.mode()),
        ("role", &"master"),
        ("modules", &report::tuple(&[])),
        // In RESP2 the reply is a flat array, so the fields of Redis must keep their positions.
        ("netdb_version", &env!("CARGO_PKG_VERSION")),
    ])
    .into())
}

fn set_protocol(session: &mut Session, protocol: Protocol) {
    session.protocol = protocol;
    // A RESP3 client needs a mailbox: any other client may redirect its invalidations to it.
    if protocol == Protocol::Resp3 && !session.is_scripted {
        session.subscriptions.open_mailbox();
    }
    session.record.profile().protocol = protocol;
}
