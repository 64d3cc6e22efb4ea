//! The options that one client has chosen with `CLIENT TRACKING`.

use std::sync::Arc;

use bytes::Bytes;
use netdb_runtime::{CausalSession, Handle};

use super::relay::RelayTask;
use super::tracking::{Listener, Tracking};
use crate::spec::args::Args;
use crate::spec::{CommandFlags, Context, Spec};
use crate::state::ServerState;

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
    mode: Mode,
    listener: Listener,
    /// Passes the invalidations on, if that client is not one of this node.
    relaying: Option<RelayTask>,
    spares_own: bool,
    /// The options before these, which hold again if no node has the client for the invalidations.
    earlier: Option<(Mode, Listener, bool)>,
    caching: Option<bool>,
    /// Whether that command has begun.
    is_spent: bool,
}

impl Tracked {
    /// Begins the tracking of a client, or changes its options; `listener` receives the
    /// invalidations. Keys that the client has read stay noted.
    pub fn begin(context: &mut Context<'_>, mode: Mode, listener: Listener, spares_own: bool) {
        let session = &mut *context.session;
        let options = |old: &Self| (old.mode.clone(), old.listener.clone(), old.spares_own);
        let earlier = session.tracked.as_ref().map(options);
        let tracked = session.tracked.get_or_insert_with(|| Self {
            tracking: Arc::clone(&context.shared.tracking),
            node: context.node.clone(),
            client: session.record.id(),
            causal_session: Arc::clone(&session.causal_session),
            mode: Mode::Read,

            listener: listener.clone(),
            relaying: None,
            spares_own,
            earlier: None,
            caching: None,
            is_spent: false,
        });
        tracked.earlier = earlier;
        tracked.change((mode, listener, spares_own));
        session.show_tracking();
    }

    fn change(&mut self, (mode, listener, spares_own): (Mode, Listener, bool)) {
        self.causal_session.sign(spares_own.then_some(self.client));
        self.relaying = match &listener {
            Listener::Far(relay, own) => {
                Some(Arc::clone(relay).begin(self.node.clone(), Arc::clone(own)))
            }
            _ => None,
        };
        let prefixes = match &mode {
            Mode::Broadcast(prefixes) => Some(prefixes.clone()),
            _ => None,
        };
        let follow = |is_wanted| self.node.messages().changes().want(is_wanted);
        (self.tracking).begin(follow, self.client, listener.clone(), prefixes);
        (self.mode, self.listener, self.spares_own) = (mode, listener, spares_own);
        self.caching = None;
    }

    /// `CLIENT CACHING`.
    pub fn choose(&mut self, caching: bool) {
        (self.caching, self.is_spent) = (Some(caching), false);
    }

    /// Whether the client that receives the invalidations instead is not there any more.
    pub fn is_broken(&self, shared: &ServerState) -> bool {
        match &self.listener {
            Listener::Far(relay, _) => relay.is_broken(),
            Listener::Other(id, _) => shared.clients.get(*id).is_none(),
            Listener::Itself(_) => false,
        }
    }

    /// Call before a command runs, alone or in a batch. Notes the keys that the command reads. If it
    /// `has_run` on the primary, a write may have come since, so the client must not cache them.
    pub(crate) fn run(context: &mut Context<'_>, command: &Spec, args: &Args, has_run: bool) {
        if context.session.tracked.is_none() {
            return;
        }
        let (namespace, session) = (context.namespace(), &mut *context.session);
        let is_in_batch = session.transaction.is_running();
        let Some(tracked) = &mut session.tracked else {
            return;
        };
        // `CLIENT TRACKING` has failed after it had to ask other nodes for the receiver.
        if matches!(&tracked.listener, Listener::Far(relay, _) if relay.leads_nowhere()) {
            match tracked.earlier.take() {
                Some(earlier) => {
                    tracked.change(earlier);
                    tracked.tracking.invalid_at_once(tracked.client, None);
                }
                None => session.tracked = None,
            }
            session.show_tracking();
            return Self::run(context, command, args, has_run);
        }
        if !is_in_batch && command.group != "connection" && command.name != "multi" {
            if tracked.is_spent {
                tracked.caching = None;
            }
            tracked.is_spent = true;
        }
        let is_remembered = match tracked.mode {
            Mode::Read => true,
            Mode::OptIn => tracked.caching == Some(true),
            Mode::OptOut => tracked.caching != Some(false),
            Mode::Broadcast(_) => false,
        };
        // A script runs on the primary, so all keys that it declares count as read.
        if is_remembered && (command.is(CommandFlags::READONLY) || command.group == "scripting") {
            // A command with a wrong number of keys is refused when it runs.
            for key in command.keys.among(args.all()).unwrap_or_default() {
                if !has_run
                    && tracked
                        .node
                        .requests()
                        .has_copy(&namespace.stored_key(key.clone()))
                {
                    tracked.tracking.note(tracked.client, &key)
                } else {
                    tracked.tracking.invalid_at_once(tracked.client, Some(key))
                }
            }
        }
    }

    /// Which keys the client is told about.
    pub fn mode(&self) -> &Mode {
        &self.mode
    }

    /// The client that receives the invalidations instead.
    pub fn redirect(&self) -> Option<u64> {
        match &self.listener {
            Listener::Itself(_) => None,
            Listener::Other(other, _) => Some(*other),
            Listener::Far(relay, _) => Some(relay.receiver()),
        }
    }

    /// Whether the client gets no invalidations for its own writes.
    pub fn spares_own(&self) -> bool {
        self.spares_own
    }

    /// The choice of `CLIENT CACHING` for the next command, or for the next transaction.
    pub fn caching(&self) -> Option<bool> {
        self.caching
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.causal_session.sign(None);
        let follow = |is_wanted| self.node.messages().changes().want(is_wanted);
        self.tracking.end(follow, self.client);
    }
}
