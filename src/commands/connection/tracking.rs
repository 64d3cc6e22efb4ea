//! `CLIENT TRACKING` and its companions: clients that cache what they have read.

use std::sync::Arc;

use bytes::Bytes;
use netdb_resp::{Value, parse_i64};
use netdb_runtime::Handle;
use netdb_server::failure::{Failure, quoted};
use netdb_server::pubsub::relay::Relay;
use netdb_server::pubsub::tracked::{Mode, Tracked};
use netdb_server::pubsub::tracking::Listener;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};

use crate::options::{ON_AND_OFF, OptionReader, is_first_of};
use crate::refusal::bail;
use crate::report::set_of;
use crate::rows::{CONNECTION, CommandResult};

/// Most bytes of prefixes of one client: each key that changes is compared with all of them.
const PREFIX_BYTES_MAX: usize = 64 * 1024;

/// Memory of a prefix beyond its bytes.
const PREFIX_COST: usize = 64;

const BASE: Spec = Spec::subfamily("connection").since("6.0.0");

pub(super) const CACHING: Spec = BASE
    .command("caching", CONNECTION)
    .args(&[Arg::choice("mode", &["YES", "NO"])])
    .summary("Instructs the server whether to track the keys in the next request.")
    .run(caching);

pub(super) const GETREDIR: Spec = BASE
    .command("getredir", CONNECTION)
    .summary(
        "Returns the client ID to which the connection's tracking notifications are redirected.",
    )
    .run(|context, _| Ok(redirected(context.session.tracked.as_ref()).into()));

pub(super) const TRACKING: Spec = BASE
    .command("tracking", CONNECTION)
    .args(&[
        Arg::choice("status", ON_AND_OFF),
        Arg::option("client-id", "integer", "REDIRECT"),
        Arg::option("prefix", "string", "PREFIX").multiple(),
        Arg::switch("BCAST"),
        Arg::switch("OPTIN"),
        Arg::switch("OPTOUT"),
        Arg::switch("NOLOOP"),
    ])
    .summary("Controls server-assisted client-side caching for the connection.")
    .run(tracking);

pub(super) const TRACKINGINFO: Spec = BASE
    .command("trackinginfo", CONNECTION)
    .since("6.2.0")
    .summary("Returns information about server-assisted client-side caching for the connection.")
    .run(trackinginfo);

/// The options of `CLIENT TRACKING ON`.
#[derive(Default)]
struct TrackingOptions {
    redirect: Option<u64>,
    prefixes: Vec<Bytes>,
    is_broadcast: bool,
    opts_in: bool,
    opts_out: bool,
    spares_own: bool,
}

impl TrackingOptions {
    fn parse(args: &mut Args) -> Result<Self, Failure> {
        let mut chosen = Self::default();
        let mut options = OptionReader::of(args, 3);
        while options.next() {
            match options.name() {
                b"redirect" => {
                    let id = parse_i64(options.value()?).ok_or(Failure::NOT_AN_INTEGER);
                    if chosen.redirect.is_some() {
                        bail!("ERR A client can only redirect to a single other client");
                    }
                    let Ok(id @ 1..) = u64::try_from(id?) else {
                        bail!("ERR The client ID you want redirect to does not exist");
                    };
                    chosen.redirect = Some(id);
                }
                b"prefix" => chosen.prefixes.push(options.take()?),
                b"bcast" => chosen.is_broadcast = true,
                b"optin" => chosen.opts_in = true,
                b"optout" => chosen.opts_out = true,
                b"noloop" => chosen.spares_own = true,
                _ => return Err(Failure::SYNTAX),
            }
        }
        Ok(chosen)
    }

    /// The mode that these options choose, given the client's earlier mode.
    fn mode(&mut self, before: Option<&Mode>) -> Result<Mode, Failure> {
        if !self.is_broadcast && !self.prefixes.is_empty() {
            bail!("ERR PREFIX option requires BCAST mode to be enabled");
        }
        let was_broadcast = before.map(|before| matches!(before, Mode::Broadcast(_)));
        if was_broadcast.is_some_and(|was| was != self.is_broadcast) {
            bail!(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this \
                 client, and then re-enabling it with a different mode."
            );
        }
        if self.is_broadcast && (self.opts_in || self.opts_out) {
            bail!("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.opts_in && self.opts_out {
            bail!("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        let switches = self.opts_in && before == Some(&Mode::OptOut)
            || self.opts_out && before == Some(&Mode::OptIn);
        if switches {
            bail!(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this \
                 client, and then re-enabling it with a different mode."
            );
        }
        Ok(match (self.is_broadcast, self.opts_in, self.opts_out) {
            (true, ..) => {
                let known = match before {
                    Some(Mode::Broadcast(prefixes)) => prefixes.clone(),
                    _ => Vec::new(),
                };
                Mode::Broadcast(joined(known, std::mem::take(&mut self.prefixes))?)
            }
            (_, true, _) => Mode::OptIn,
            (.., true) => Mode::OptOut,
            _ => Mode::Read,
        })
    }
}

/// The client's prefixes and new ones; the empty prefix, for all keys, if there are none.
fn joined(mut known: Vec<Bytes>, more: Vec<Bytes>) -> Result<Vec<Bytes>, Failure> {
    for prefix in more {
        let overlaps = |known: &&Bytes| known.starts_with(&prefix) || prefix.starts_with(known);
        if let Some(other) = known
            .iter()
            .find(overlaps)
            .filter(|other| **other != prefix)
        {
            bail!(
                "ERR Prefix '{}' overlaps with an existing prefix '{}'. Prefixes for a single \
                 client must not overlap.",
                quoted(&prefix, 128),
                quoted(other, 128)
            );
        }
        if !known.contains(&prefix) {
            known.push(Bytes::copy_from_slice(&prefix));
        }
    }
    if known.is_empty() {
        known.push(Bytes::new());
    }
    let cost = |prefix: &Bytes| prefix.len().saturating_add(PREFIX_COST);
    if known.iter().map(cost).sum::<usize>() > PREFIX_BYTES_MAX {
        bail!(
            "ERR prefixes of one client take at most {PREFIX_BYTES_MAX} bytes together, \
             {PREFIX_COST} and the prefix for each"
        );
    }
    Ok(known)
}

fn tracking(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let is_on = is_first_of(args.bytes(2), ["on", "off"])?;
    let mut options = TrackingOptions::parse(args)?;
    if !is_on {
        context.session.tracked = None;
        context.session.show_tracking();
        return Ok(Outcome::OK);
    }
    let before = context.session.tracked.as_ref();
    let mode = options.mode(before.map(|before| before.mode()))?;
    let mailbox = context.session.subscriptions.open_mailbox();
    let listener = match options.redirect {
        None => Listener::Itself(mailbox),
        Some(other) if context.shared.clients.get(other).is_some() => {
            Listener::Other(other, mailbox)
        }
        Some(other) => Listener::Far(Relay::to(other), mailbox),
    };
    let outcome = match &listener {
        Listener::Far(relay, _) => find(Arc::clone(relay), context.node.clone()),
        _ => Outcome::OK,
    };
    if let Outcome::Known(Err(failure)) = outcome {
        return Err(failure);
    }
    Tracked::begin(context, mode, listener, options.spares_own);
    Ok(outcome)
}

/// Checks that another node has the client to which `relay` leads, and replies `OK` if so.
fn find(relay: Arc<Relay>, node: Handle) -> Outcome {
    Outcome::begin(async move {
        if !relay.pass(&node, Vec::new()).await {
            bail!("ERR The client ID you want redirect to does not exist");
        }
        Ok(Value::ok())
    })
}

fn caching(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let wanted = is_first_of(args.bytes(2), ["yes", "no"])?;
    let tracked = context.session.tracked.as_mut();
    let chosen = tracked.filter(|tracked| matches!(tracked.mode(), Mode::OptIn | Mode::OptOut));
    let Some(tracked) = chosen else {
        bail!(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled"
        );
    };
    match (tracked.mode(), wanted) {
        (Mode::OptOut, true) => {
            bail!("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
        }
        (Mode::OptIn, false) => {
            bail!("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
        }
        _ => {
            tracked.choose(wanted);
            Ok(Outcome::OK)
        }
    }
}

/// The client that receives the invalidations instead: 0 for none, -1 without tracking.
fn redirected(tracked: Option<&Tracked>) -> Value {
    let Some(tracked) = tracked else {
        return Value::Integer(-1);
    };
    Value::number(tracked.redirect().unwrap_or_default())
}

fn trackinginfo(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let tracked = context.session.tracked.as_ref();
    let (mut flags, mut prefixes) = (
        vec![if tracked.is_some() { "on" } else { "off" }],
        Vec::new(),
    );
    if let Some(tracked) = tracked {
        match tracked.mode() {
            Mode::Read => {}
            Mode::OptIn => flags.push("optin"),
            Mode::OptOut => flags.push("optout"),
            Mode::Broadcast(all) => {
                flags.push("bcast");
                prefixes.clone_from(all);
            }
        }
        flags.extend(
            tracked
                .caching()
                .map(|caching| if caching { "caching-yes" } else { "caching-no" }),
        );
        flags.extend(tracked.spares_own().then_some("noloop"));
        flags.extend(
            tracked
                .is_broken(context.shared)
                .then_some("broken_redirect"),
        );
    }
    Ok(Value::map([
        ("flags", set_of(flags, Value::bulk)),
        ("redirect", redirected(tracked)),
        ("prefixes", Value::bulks(prefixes)),
    ])
    .into())
}
