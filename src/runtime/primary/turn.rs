//! Turns of scripts and transactions. The server runs them, with a handle whose requests go to the
//! turn's draft.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::{SYSTEM, is_system_key};
use netdb_node::Draft;
use netdb_node::request::{Reply, Request, RequestError};

use super::open_turn::OpenTurn;
use super::whole_commits::CommandLock;
use crate::Handle;
use crate::core::{Core, TurnServer};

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
