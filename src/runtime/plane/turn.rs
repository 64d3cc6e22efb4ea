//! Turns of scripts and transactions. The server runs them, with a handle whose requests go to the
//! turn's draft.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::{SYSTEM, is_system_key};
use netdb_node::request::{Reply, Request, RequestError};
use netdb_node::{Draft, TurnLimits};
use parking_lot::Mutex;

use super::commits::CommandLock;
use crate::core::{Core, TurnServer};
use crate::handle::Handle;

/// Most bytes of messages that one turn publishes: they are in memory until it ends. The longest
/// message that an operator can allow fits.
const PUBLISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The turn of a script or transaction. A script that was killed may outlive it, and then changes nothing.
pub struct OpenTurn {
    wall_ms: u64,
    /// None once the turn has ended.
    output: Mutex<Option<TurnOutput>>,
}

struct TurnOutput {
    draft: Draft,
    published: Vec<(Bytes, Bytes)>,
    published_bytes: usize,
}

impl OpenTurn {
    pub(crate) fn on(draft: Draft) -> Self {
        Self {
            wall_ms: draft.wall_ms(),
            output: Mutex::new(Some(TurnOutput {
                draft,
                published: Vec::new(),
                published_bytes: 0,
            })),
        }
    }

    /// The time, which stands still.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    pub(crate) fn with_draft<T>(&self, work: impl FnOnce(&mut Draft) -> T) -> Option<T> {
        Some(work(&mut self.output.lock().as_mut()?.draft))
    }

    /// Sets its bounds.
    pub fn limit(&self, limits: TurnLimits) {
        self.with_draft(|draft| draft.allow(limits));
    }

    /// Says whether its next writes are taken although the memory for data is full.
    pub fn allow_overfill(&self, is_allowed: bool) {
        self.with_draft(|draft| draft.allow_overfill(is_allowed));
    }

    /// About how many bytes it has written.
    pub fn written_bytes(&self) -> usize {
        self.with_draft(|draft| draft.written_bytes()).unwrap_or(0)
    }

    /// Why it cannot succeed any more, if that is so.
    pub fn failure(&self) -> Option<RequestError> {
        self.with_draft(|draft| draft.failure().cloned())?
    }

    /// Whether it is the first one of its program.
    pub fn is_first_attempt(&self) -> bool {
        self.with_draft(|draft| draft.is_first_attempt()) == Some(true)
    }

    /// Has the program run again in another turn; nothing of this one takes effect.
    pub fn repeat(&self) {
        self.with_draft(Draft::repeat);
    }

    /// Forgets what it has written and published so far.
    pub fn discard(&self) {
        if let Some(output) = &mut *self.output.lock() {
            output.draft.discard();
            output.published.clear();
            output.published_bytes = 0;
        }
    }

    /// Keeps a message until the turn has taken effect.
    pub(crate) fn publish(&self, channel: &Bytes, payload: &Bytes) {
        if let Some(output) = &mut *self.output.lock() {
            output.published_bytes += size_of::<(Bytes, Bytes)>() + channel.len() + payload.len();
            if output.published_bytes <= PUBLISHED_BYTES_MAX {
                output.published.push((channel.clone(), payload.clone()));
            }
        }
    }

    pub(crate) fn has_published(&self) -> bool {
        self.output
            .lock()
            .as_ref()
            .is_some_and(|output| !output.published.is_empty())
    }

    /// Ends it. Returns the draft, and whether that has all of its messages.
    pub(crate) fn end(&self) -> Option<(Draft, bool)> {
        let mut output = self.output.lock().take()?;
        output.draft.publish(output.published);
        Some((output.draft, output.published_bytes <= PUBLISHED_BYTES_MAX))
    }
}

impl std::fmt::Debug for OpenTurn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenTurn").finish_non_exhaustive()
    }
}

/// The work of one turn, which ends with [`Handle::end_turn`].
pub(crate) type TurnWork = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Core {
    /// Has the server run a program. Without a server, the asker tries the next owner.
    pub(crate) fn begin_turn(&self, turn: u64, program: Bytes) {
        let draft = self.data.decisions().begin_turn(self.clock.now(), turn);
        let server = self.turn_server.read().clone();
        match server {
            Some(server) => (server.run)(draft, program),
            None => {
                let refusal = Err(RequestError::ShuttingDown);
                self.act(|now, effects| {
                    self.data.decisions().end_turn(now, draft, refusal, effects)
                });
            }
        }
    }

    /// Runs `work` between the commands of this node's clients, if it commits several `rows` as one.
    pub(crate) fn between_commands(&self, rows: usize, work: impl FnOnce()) {
        if rows <= 1 {
            return work();
        }
        let (server, work) = (self.turn_server.read().clone(), || {
            self.whole_commits.count(rows, work)
        });
        match server {
            Some(server) => server.commands.exclude(rows, work),
            None => work(),
        }
    }
}

impl Handle {
    /// Has `run` run all programs from now on. Clients' commands hold `commands` for reading.
    pub fn serve_turns(
        &self,
        commands: Arc<CommandLock>,
        run: impl Fn(Self, Bytes) -> TurnWork + Send + Sync + 'static,
    ) {
        // A handle in the node itself would keep its data directory open for ever.
        let core = Arc::downgrade(self.core());
        let run = Box::new(move |draft: Draft, program| {
            let Some(core) = core.upgrade() else { return };
            let node = Self::in_turn(core.clone(), OpenTurn::on(draft));
            core.spawn(core.until_stopped(run(node, program)));
        });
        *self.core().turn_server.write() = Some(Arc::new(TurnServer { run, commands }));
    }

    /// Whether requests go to the draft of a turn.
    pub fn is_in_turn(&self) -> bool {
        self.turn().is_some()
    }

    /// Runs a request on the draft. None if it is for the node itself, like all that concern the
    /// cluster's own data.
    pub(crate) fn submit_to_draft(&self, request: &Request) -> Option<Reply> {
        let (turn, core) = (self.turn()?, self.core());
        if request.key().is_none_or(|key| is_system_key(key))
            && request.partition(&self.keyspace()) == SYSTEM
        {
            return None;
        }
        let submit = |draft: &mut Draft| {
            core.data
                .decisions()
                .submit_draft(core.clock.now(), draft, request.clone())
        };
        let reply = core.near_disk(|| turn.with_draft(submit));
        Some(reply.unwrap_or(Reply::Failed(RequestError::Interrupted)))
    }

    /// Fails while data that is only in memory fills its budget on this node.
    pub fn check_memory(&self, database: u8) -> Result<(), RequestError> {
        self.core()
            .data
            .eviction()
            .check_memory(self.database_order().namespace(database))
    }

    /// Ends the turn with the program's answer. A program that `needs_together` its keys keeps the
    /// cluster from sharding if they have no common tag.
    pub fn end_turn(&self, mut answer: Result<Bytes, RequestError>, needs_together: bool) {
        let Some((draft, is_whole)) = self.turn().and_then(OpenTurn::end) else {
            return;
        };
        if !is_whole {
            answer = Err(RequestError::TurnTooLarge);
        }
        if needs_together && draft.is_spread() {
            self.operator().keep_full_copies();
        }
        let core = self.core();
        let (now, mut effects) = (core.clock.now(), Vec::new());
        let (rows, commits) = (draft.written_rows(), draft.commits_at_once());
        let (long, bytes) = (&core.whole_commits.long, draft.written_bytes());
        let end = || {
            long.expect(bytes);
            let end = || {
                core.data
                    .decisions()
                    .end_turn(now, draft, answer, &mut effects)
            };
            long.during(bytes, || core.near_disk(end))
        };
        match commits && rows > 0 {
            true => core.whole_commits.count(rows, end),
            false => end(),
        };
        core.execute(effects);
    }
}

// A script must end within its turn.
const _: () = assert!(
    (netdb_config::SCRIPT_TIMEOUT_MS_MAX as u128) < netdb_node::replication::TURN_MAX.as_millis()
);
