//! The options that one client has chosen with `CLIENT TRACKING`.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::Namespace;
use netdb_runtime::{CausalSession, Handle};

use super::tracking::{Listener, Tracking};
use crate::spec::args::Args;
use crate::spec::{CommandFlags, Context, Spec};

/// The keys for which a client gets invalidations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Keys that the client reads.
    Read,
    /// Keys that the client reads after `CLIENT CACHING YES`.
    OptIn,
    /// Keys that the client reads, except after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that begin with one of these prefixes.
    Broadcast(Vec<Bytes>),
}

/// The tracking of one client. Dropping this ends it.
#[derive(Debug)]
pub struct Tracked {
    tracking: Arc<Tracking>,
    node: Handle,
    client: u64,
    /// Names the client as the author of its changes, if it wants no invalidations for them.
    causal_session: Arc<CausalSession>,
    /// Which keys the client is told about.
    pub mode: Mode,
    /// The client that receives the invalidations instead.
    pub redirect: Option<u64>,
    /// Whether the client gets no invalidations for its own writes.
    pub spares_own: bool,
    /// The choice of `CLIENT CACHING` for the next command, or for the next transaction.
    pub caching: Option<bool>,
    /// Whether that command has begun.
    is_spent: bool,
}

impl Tracked {
    /// Begins tracking; `listener` receives the invalidations.
    pub fn begin(context: &Context<'_>, mode: Mode, listener: Listener, spares_own: bool) -> Self {
        let (node, tracking) = (context.node, &context.shared.tracking);
        let client = context.session.record.id;
        let causal_session = Arc::clone(&context.session.causal_session);
        causal_session.sign(spares_own.then_some(client));
        let redirect = match &listener {
            Listener::Other(other, _) => Some(*other),
            Listener::Itself(_) => None,
        };
        let prefixes = match &mode {
            Mode::Broadcast(prefixes) => Some(prefixes.clone()),
            _ => None,
        };
        let follow = |is_wanted| node.follow_changes(is_wanted);
        tracking.begin(follow, client, listener, prefixes);
        Self {
            tracking: Arc::clone(tracking),
            node: node.clone(),
            client,
            causal_session,
            mode,
            redirect,
            spares_own,
            caching: None,
            is_spent: false,
        }
    }

    /// `CLIENT CACHING`.
    pub fn choose(&mut self, caching: bool) {
        (self.caching, self.is_spent) = (Some(caching), false);
    }

    /// Call before a command runs, alone or in a batch. Notes the keys that the command reads.
    pub(crate) fn run(
        &mut self,
        command: &Spec,
        args: &Args,
        namespace: Namespace,
        is_in_batch: bool,
    ) {
        if !is_in_batch && command.group != "connection" && command.name != "multi" {
            if self.is_spent {
                self.caching = None;
            }
            self.is_spent = true;
        }
        let is_remembered = match self.mode {
            Mode::Read => true,
            Mode::OptIn => self.caching == Some(true),
            Mode::OptOut => self.caching != Some(false),
            Mode::Broadcast(_) => false,
        };
        if is_remembered && command.is(CommandFlags::READONLY) {
            // A command with a wrong number of keys is refused when it runs.
            for key in command.keys.among(args.all()).unwrap_or_default() {
                match self.node.has_copy(&namespace.stored_key(key.clone())) {
                    true => self.tracking.note(self.client, &key),
                    false => self.tracking.invalid_at_once(self.client, &key),
                }
            }
        }
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.causal_session.sign(None);
        let follow = |is_wanted| self.node.follow_changes(is_wanted);
        self.tracking.end(follow, self.client);
    }
}
