//! The state of a connection between commands.

use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use netdb_config::USER_DEFAULT;
use netdb_node::request::Consistency;
use netdb_resp::Protocol;
use netdb_runtime::Handle;
use netdb_runtime::{BurstAudience, CausalSession};

use super::client_memory::AnswerAccount;
use crate::access::identity::{Principal, UNSURE};
use crate::access::turn_refusals::TurnRefusals;
use crate::gathering::CallGathering;
use crate::monitoring::Called;
use crate::primary::coalescing::Coalescing;
use crate::primary::outbox::ItemOutbox;
use crate::primary::pipeline::PipelinedCall;
use crate::pubsub::audience::SharedAudiences;
use crate::pubsub::keyspace_events::{Events, OrderedEvents};
use crate::pubsub::script_trace::ScriptTracer;
use crate::pubsub::subscribers::SubscriptionKind;
use crate::pubsub::subscriptions::Subscriptions;
use crate::pubsub::tracked::{ClientCache, Tracked};
use crate::state::{ClientRecord, ServerState};
use crate::transaction::queue::Transaction;

/// The state of a connection between commands, which its commands read and change. A part that has
/// rules of its own, such as the transaction, is a type that keeps them.
#[derive(Debug)]
pub struct Session {
    /// What other connections see of this client.
    pub record: Arc<ClientRecord>,
    /// The version of RESP in which it gets replies.
    pub protocol: Protocol,
    /// The database that the client has selected.
    pub database: u8,
    /// How many databases it can select, if not as many as the clients of this node.
    pub databases: Option<u8>,
    /// Whether it wants replies.
    pub replies: ReplyMode,
    /// Whether the node had not joined when the client's last pipeline began. Then the whole
    /// pipeline is refused: clients send all of it again, and no command may run twice.
    pub is_loading: bool,
    /// The user that has logged in, or `default` if that user needs no password.
    pub identity: Option<Principal>,
    /// The version of the table of users when this session's rights were looked up.
    pub rights_version: u64,
    /// Collects the ACL refusals of a turn, which belong in the log of the client's own node.
    pub refusals: Option<Arc<TurnRefusals>>,
    /// Collects what the client's own node must know of its scripts.
    pub tracer: Option<Arc<ScriptTracer>>,
    /// Whether a script sends the commands. Then none of them waits for other clients.
    pub is_scripted: bool,
    /// Whether the client came through the port of the program's own import, which serves nobody else.
    pub is_on_import_port: bool,
    /// Whether `CLIENT NO-TOUCH` is on: its commands leave the idle time and frequency of keys alone.
    pub is_untouching: bool,
    /// Whether the client speaks TLS.
    pub is_encrypted: bool,
    /// No further command is read. The replies to earlier commands are sent, then the connection is
    /// closed.
    pub closing: bool,
    /// The last command, for `CLIENT LIST`.
    pub last_command: &'static str,
    /// The subcommand of the last command.
    pub last_subcommand: Option<&'static str>,
    /// The index of the last command in the table.
    pub last_found: usize,
    /// The current command, once it was found in the table.
    pub called: Option<Called>,
    /// Whether the current command is a read that runs again, after its long reply had to wait. Its
    /// first run was shown to `MONITOR` and counted.
    pub is_repeated: bool,
    /// The current command, if it has begun as one of a pipeline of decisions.
    pub pipelined: Option<PipelinedCall>,
    /// The next command, if it has been admitted behind pending decisions. It must then begin as a
    /// decision, whatever has changed since.
    pub admitted: Option<PipelinedCall>,
    /// The pending calls that go to the primary as one program.
    pub coalescing: Coalescing,
    /// The pending calls that later calls of the same command can join, as `PFADD`s do.
    pub gathering: CallGathering,
    /// Counts the memory of answers from primaries until the connection counts them as output.
    pub answers: AnswerAccount,
    /// The consistency that the client chose instead of the node's default.
    pub consistency: Option<Consistency>,
    /// Whether the client has begun a backup or a restore, which end with the connection.
    pub transfers: bool,
    /// What `REPLCONF` has asked of a snapshot: that no replication stream follows it, and that it
    /// has no keys.
    pub snapshot_wishes: (bool, bool),
    /// Set if `netdb export` asks for the snapshot: the dialect for the expiries of fields.
    pub export_dialect: Option<netdb_resp::rdb::RdbDialect>,
    /// The pieces of a file that the client gets before its connection ends.
    pub download: Option<tokio::sync::mpsc::Receiver<Bytes>>,
    /// The channels and patterns to which it listens.
    pub subscriptions: Subscriptions,
    /// What a script has learnt of the subscribers on other nodes.
    pub audiences: Option<SharedAudiences>,
    /// The count that the last `PUBLISH` waits for.
    pub pending_audience: Weak<BurstAudience>,
    /// The options of `CLIENT TRACKING`, while it is on.
    pub tracked: Option<Tracked>,
    /// Keeps its keyspace events in order.
    pub notifier: Arc<OrderedEvents>,
    /// Its queued commands and watched keys.
    pub transaction: Transaction,
    /// Where its popped items wait until their reply is written.
    pub outbox: Arc<ItemOutbox>,
    /// The keys that a blocked pop tries. The last is the key for which the client was called.
    pub called_for: Option<Vec<Bytes>>,
    /// The keyspace events to publish, if not those of this node.
    pub events: Option<Arc<Events>>,
    /// The writes and reads of this connection.
    pub causal_session: Arc<CausalSession>,
}

impl Session {
    /// The session of a client that has just connected.
    pub fn new(record: Arc<ClientRecord>, shared: &ServerState) -> Self {
        Self {
            subscriptions: Subscriptions::new(record.id(), Arc::clone(&shared.subscribers)),
            record,
            audiences: None,
            pending_audience: Weak::new(),
            tracked: None,
            notifier: Arc::default(),
            protocol: Protocol::Resp2,
            database: 0,
            databases: None,
            replies: ReplyMode::On,
            is_loading: false,
            identity: None,
            rights_version: UNSURE,
            refusals: None,
            tracer: None,
            is_scripted: false,
            is_on_import_port: false,
            is_untouching: false,
            is_encrypted: false,
            closing: false,
            last_command: "NULL",
            last_subcommand: None,
            last_found: 0,
            is_repeated: false,
            called: None,
            pipelined: None,
            admitted: None,
            coalescing: Coalescing::default(),
            gathering: CallGathering::default(),
            answers: AnswerAccount::default(),
            consistency: None,
            transfers: false,
            snapshot_wishes: (false, false),
            export_dialect: None,
            download: None,
            transaction: Transaction::default(),
            outbox: Arc::default(),
            called_for: None,
            events: None,
            causal_session: Arc::default(),
        }
    }

    /// The session of a client of this node, with the rights that need no login.
    pub(crate) fn of_client(
        record: Arc<ClientRecord>,
        node: &Handle,
        shared: &ServerState,
    ) -> Self {
        let mut session = Self::new(record, shared);
        session.is_loading = node.requests().is_loading();
        // Without a command there is nothing to refuse.
        let _ = shared.access.renew(node, &mut session, None);
        session
    }

    /// The session for a script that this session runs. The script's changes to it, such as a
    /// `SELECT`, end with the script.
    pub(crate) fn inner(&self, shared: &ServerState) -> Self {
        Self {
            is_scripted: true,
            outbox: Arc::clone(&self.outbox),
            events: self.events.clone(),
            database: self.database,
            databases: self.databases,
            identity: self.identity.clone(),
            rights_version: self.rights_version,
            refusals: self.refusals.clone(),
            tracer: self.tracer.clone(),
            consistency: self.consistency,
            notifier: Arc::clone(&self.notifier),
            causal_session: Arc::clone(&self.causal_session),
            ..Self::new(Arc::clone(&self.record), shared)
        }
    }

    /// Shows the last command to other clients, and when it ran.
    pub fn show_last_command(&self, at: Instant) {
        let mut profile = self.record.profile();
        profile.last_command = self.last_command;
        profile.last_subcommand = self.last_subcommand;
        profile.last_at = Some(at);
    }

    /// Shows the sizes of the transaction to other clients.
    pub fn show_transaction(&self) {
        let mut profile = self.record.profile();
        profile.queued = self.transaction.queued();
        profile.watched = self.transaction.watched();
    }

    /// Shows the selected database to other clients.
    pub fn show_database(&self) {
        // A script shares the record of its caller, but selects only for itself.
        if !self.is_scripted {
            self.record.profile().database = self.database;
        }
    }

    /// Shows the number of subscriptions to other clients.
    pub fn show_subscriptions(&self) {
        let mut profile = self.record.profile();
        profile.channels = self.subscriptions.count_of(SubscriptionKind::Channel);
        profile.patterns = self.subscriptions.count_of(SubscriptionKind::Pattern);
        profile.shard_channels = self.subscriptions.count_of(SubscriptionKind::Shard);
    }

    /// Shows to other clients whether tracking is on.
    pub fn show_tracking(&self) {
        let redirect = self.tracked.as_ref().and_then(|tracked| tracked.redirect());
        let mut profile = self.record.profile();
        profile.is_tracking = self.tracked.is_some();
        profile.redirect = redirect.unwrap_or_default();
    }

    /// Whether the client has subscribed and speaks RESP2, which cannot tell messages from replies:
    /// then it may only change its subscriptions, and little else.
    pub fn only_listens(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.subscriptions.count() > 0
    }

    /// The client's cache, if what the current command reads goes into it.
    pub(crate) fn filled_cache(&self) -> Option<&ClientCache> {
        self.tracked.as_ref()?.filled_cache()
    }

    /// The tracer, if the commands of scripts go to the watchers of another node.
    pub(crate) fn monitoring_tracer(&self) -> Option<&ScriptTracer> {
        self.tracer
            .as_deref()
            .filter(|tracer| tracer.options().is_monitored)
    }

    /// Whether the client is the node's own process.
    pub(crate) fn is_prompt(&self) -> bool {
        self.identity.as_ref().is_some_and(|one| one.is_prompt)
    }

    /// The name of the user, unless the user may do everything.
    pub(crate) fn limited_user(&self) -> Option<Bytes> {
        let is_unlimited = self.identity.as_ref().is_some_and(|one| one.may_everything);
        (!is_unlimited).then(|| self.user_name())
    }

    /// The name of the user; `default` before a login, as in Redis.
    pub fn user_name(&self) -> Bytes {
        let name = self.identity.as_ref().map(|identity| identity.name.clone());
        name.unwrap_or(USER_DEFAULT.into())
    }
}

/// Whether commands get replies; `CLIENT REPLY` changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyMode {
    /// Every command gets a reply.
    On,
    /// No command gets a reply.
    Off,
    /// The next command gets no reply.
    SkipNext,
    /// The current command gets no reply, unless it changes the mode.
    SkipThis,
}
