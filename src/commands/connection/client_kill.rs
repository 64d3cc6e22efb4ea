//! `CLIENT KILL`: ends the connections of other clients, or the client's own.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_resp::Value;
use netdb_server::access::Users;
use netdb_server::failure::{Failure, quoted};
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::state::ClientRecord;

use crate::options::{OptionReader, is_first_of};
use crate::ordered::arguments::at_least;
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

const FILTERS: &[Arg] = &[
    Arg::option("client-id", "integer", "ID"),
    Arg::option("client-type", "string", "TYPE"),
    Arg::option("username", "string", "USER"),
    Arg::option("addr", "string", "ADDR"),
    Arg::option("laddr", "string", "LADDR"),
    Arg::option("skipme", "string", "SKIPME"),
];

/// The clients that a command is about; a filter that was not given matches all.
#[derive(Debug, Default)]
pub(super) struct Filters {
    pub(super) ids: Option<BTreeSet<u64>>,
    /// Whether the client has subscriptions.
    is_subscriber: Option<bool>,
    /// Whether a type was given that no client here has.
    is_nobody: bool,
    user: Option<Bytes>,
    addr: Option<Bytes>,
    local_addr: Option<Bytes>,
    skip_me: bool,
}

impl Filters {
    fn parse(args: &mut Args, users: &Users) -> Result<Self, Failure> {
        let mut filters = Self {
            skip_me: true,
            ..Self::default()
        };
        let mut options = OptionReader::of(args, 2);
        while options.next() {
            if options.is("id") {
                let id = at_least(
                    1,
                    options.value()?,
                    "ERR client-id should be greater than 0",
                )?;
                filters.ids = Some(BTreeSet::from([id]));
            } else if options.is("type") {
                filters.select_type(options.value()?)?;
            } else if options.is("user") {
                let user = options.take()?;
                if users.get(&user).is_none() {
                    let user = quoted(&user, 128);
                    return Err(Failure::new(format!("ERR No such user '{user}'")));
                }
                filters.user = Some(user);
            } else if options.is("addr") {
                filters.addr = Some(options.take()?);
            } else if options.is("laddr") {
                filters.local_addr = Some(options.take()?);
            } else if options.is("skipme") {
                filters.skip_me = is_first_of(options.value()?, ["yes", "no"])?;
            } else {
                return Err(Failure::SYNTAX);
            }
        }
        Ok(filters)
    }

    /// Selects the clients of a type.
    pub(super) fn select_type(&mut self, kind: &[u8]) -> Result<(), Failure> {
        match kind.to_ascii_lowercase().as_slice() {
            b"pubsub" => self.is_subscriber = Some(true),
            b"normal" => self.is_subscriber = Some(false),
            b"master" | b"replica" | b"slave" => self.is_nobody = true,
            _ => {
                let kind = quoted(kind, 128);
                return Err(Failure::new(format!("ERR Unknown client type '{kind}'")));
            }
        }
        Ok(())
    }

    pub(super) fn include(&self, record: &ClientRecord, me: u64) -> bool {
        let is = |wanted: &Option<Bytes>, addr: std::net::SocketAddr| {
            let mut wanted = wanted.iter();
            wanted.all(|wanted| addr.to_string().as_bytes() == wanted)
        };
        let is_spared = self.is_nobody || (self.skip_me && record.id == me);
        let (is_subscriber, user) = {
            let profile = record.profile.lock();
            (profile.is_subscriber(), profile.user.clone())
        };
        !is_spared
            && self.user.as_ref().is_none_or(|wanted| *wanted == user)
            && self
                .is_subscriber
                .is_none_or(|wanted| wanted == is_subscriber)
            && self.ids.as_ref().is_none_or(|ids| ids.contains(&record.id))
            && is(&self.addr, record.addr)
            && is(&self.local_addr, record.local_addr)
    }
}

/// `CLIENT KILL addr` ends one connection, and fails if there is none. With filters it ends all
/// that match, and returns their number.
fn kill(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let is_old_form = args.len() == 3;
    let filters = match is_old_form {
        true => Filters {
            addr: Some(args.take(2)),
            ..Filters::default()
        },
        false => Filters::parse(args, &context.shared.access.users())?,
    };
    let me = context.session.record.id;
    let mut killed = 0_i64;
    for record in context.shared.clients() {
        if !filters.include(&record, me) {
            continue;
        }
        killed = killed.saturating_add(1);
        if record.id == me {
            // The client still gets the reply.
            context.session.closing = true;
        } else {
            record.stop.cancel();
        }
    }
    match is_old_form {
        true if killed == 0 => Err(Failure::new("ERR No such client")),
        true => Ok(Outcome::OK),
        false => Ok(Value::Integer(killed).into()),
    }
}
