//! Turns of scripts and transactions. The server runs them, with a handle whose requests go to the
//! turn's draft.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::{SYSTEM, is_system_key};
use netdb_node::request::{Reply, Request, RequestError};
use netdb_node::{Draft, TurnLimits};

use super::whole_commits::CommandLock;
use crate::Handle;
use crate::core::{Core, TurnServer};
use crate::handle::OpenTurn;

/// Most bytes of messages that one turn publishes: they are in memory until it ends. The longest
/// message that an operator can allow fits.
const PUBLISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The work of one turn, which ends with [`Handle::end_turn`].
pub(crate) type TurnWork = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Core {
    /// Has the server run a program. Without a server, the asker tries the next owner.
    pub(crate) fn begin_turn(&self, turn: u64, program: Bytes) {
        let draft = self.data.begin_turn(self.clock.now(), turn);
        let server = self.turn_server.read().clone();
        match server {
            Some(server) => (server.run)(draft, program),
            None => {
                let refusal = Err(RequestError::ShuttingDown);
                self.act(|now, effects| self.data.end_turn(now, draft, refusal, effects));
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
            let mut node = Self::new(core.clone());
            node.stands_at_ms = Some(draft.wall_ms());
            let turn = OpenTurn {
                draft,
                published: Vec::new(),
                published_bytes: 0,
            };
            node.turn = Some(Arc::new(Some(turn).into()));
            core.spawn(core.until_stopped(run(node, program)));
        });
        *self.core().turn_server.write() = Some(Arc::new(TurnServer { run, commands }));
    }

    /// The bounds of a turn on a node with so many bytes for its clients.
    pub fn turn_limits(&self, client_memory: usize) -> TurnLimits {
        TurnLimits::of(self.core().data.view().protocol, client_memory)
    }

    /// Sets the bounds of the present turn.
    pub fn limit_turn(&self, limits: TurnLimits) {
        if let Some(turn) = &self.turn
            && let Some(turn) = &mut *turn.lock()
        {
            turn.draft.allow(limits);
        }
    }

    /// About how many bytes the present turn has written.
    pub fn turn_bytes(&self) -> usize {
        let turn = self.turn.as_ref();
        turn.and_then(|turn| Some(turn.lock().as_ref()?.draft.written_bytes()))
            .unwrap_or(0)
    }

    /// Whether requests go to the draft of a turn.
    pub fn is_in_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// Runs a request on the draft. None if it is for the node itself, like all that concern the
    /// cluster's own data.
    pub(crate) fn submit_to_draft(&self, request: &Request) -> Option<Reply> {
        let (turn, core) = (self.turn.as_ref()?, self.core());
        if request.key().is_none_or(|key| is_system_key(key))
            && request.partition(&self.keyspace()) == SYSTEM
        {
            return None;
        }
        Some(core.near_disk(|| match &mut *turn.lock() {
            Some(turn) => core.data.submit_draft(
                core.clock.now(),
                &mut turn.draft,
                request.clone(),
            ),
            None => Reply::Failed(RequestError::Interrupted),
        }))
    }

    /// Keeps a message until the turn has taken effect. Returns whether there is a turn.
    pub(crate) fn publish_after_turn(&self, channel: &Bytes, payload: &Bytes) -> bool {
        let Some(turn) = &self.turn else { return false };
        if let Some(turn) = &mut *turn.lock() {
            turn.published_bytes += size_of::<(Bytes, Bytes)>() + channel.len() + payload.len();
            if turn.published_bytes <= PUBLISHED_BYTES_MAX {
                turn.published.push((channel.clone(), payload.clone()));
            }
        }
        true
    }

    /// Forgets what the turn has written and published so far.
    pub fn discard_turn(&self) {
        if let Some(turn) = &self.turn
            && let Some(turn) = &mut *turn.lock()
        {
            turn.draft.discard();
            turn.published.clear();
            turn.published_bytes = 0;
        }
    }

    /// Why the turn cannot succeed any more, if that is so.
    pub fn turn_failure(&self) -> Option<RequestError> {
        self.turn
            .as_ref()?
            .lock()
            .as_ref()?
            .draft
            .failure()
            .cloned()
    }

    /// Has the program run again in another turn; nothing of this one takes effect.
    pub fn repeat_turn(&self) {
        if let Some(turn) = &self.turn
            && let Some(turn) = &mut *turn.lock()
        {
            turn.draft.repeat();
        }
    }

    /// Whether this is a turn, and the first one of its program.
    pub fn is_first_attempt(&self) -> bool {
        let turn = self.turn.as_ref();
        turn.is_some_and(|turn| {
            turn.lock()
                .as_ref()
                .is_some_and(|turn| turn.draft.is_first_attempt())
        })
    }

    /// Says whether the turn's next writes are taken although the memory for data is full.
    pub fn allow_overfill(&self, is_allowed: bool) {
        if let Some(turn) = &self.turn
            && let Some(turn) = &mut *turn.lock()
        {
            turn.draft.allow_overfill(is_allowed);
        }
    }

    /// Fails while data that is only in memory fills its budget on this node.
    pub fn check_memory(&self) -> Result<(), RequestError> {
        self.core().data.check_memory()
    }

    /// Ends the turn with the program's answer. A program that `needs_together` its keys keeps the
    /// cluster from sharding if they have no common tag.
    pub fn end_turn(&self, mut answer: Result<Bytes, RequestError>, needs_together: bool) {
        let Some(turn) = self.turn.as_ref().and_then(|turn| turn.lock().take()) else {
            return;
        };
        if turn.published_bytes > PUBLISHED_BYTES_MAX {
            answer = Err(RequestError::TurnTooLarge);
        }
        if needs_together && turn.draft.is_spread() {
            self.keep_full_copies();
        }
        let core = self.core();
        let (now, mut effects) = (core.clock.now(), Vec::new());
        let mut draft = turn.draft;
        draft.publish(turn.published);
        let (rows, commits) = (draft.written_rows(), !draft.is_of_group());
        let (long, bytes) = (&core.whole_commits.long, draft.written_bytes());
        let end = || {
            long.expect(bytes);
            let end = || core.data.end_turn(now, draft, answer, &mut effects);
            long.during(bytes, || core.near_disk(end))
        };
        match commits && rows > 0 {
            true => core.whole_commits.count(rows, end),
            false => end(),
        };
        core.execute(effects);
    }
}
