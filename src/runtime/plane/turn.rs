//! Turns of scripts and transactions. A *turn* is one run on the primary, whose writes go to a
//! draft until it ends. The server runs it, with a handle whose requests go to that draft.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::{SYSTEM, is_system_key};
use netdb_node::Draft;
use netdb_node::request::{Reply, Request, RequestError};
use parking_lot::Mutex;

use super::DataPlane;
use super::commits::CommandLock;

/// Most bytes of messages that one turn publishes: they are in memory until it ends. The longest
/// message that an operator can allow fits.
const PUBLISHED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// One run of a script or transaction on the primary. A script that was killed may outlive its
/// turn, and then changes nothing.
pub struct Turn {
    wall_ms: u64,
    /// None once the turn has ended.
    output: Mutex<Option<TurnOutput>>,
}

struct TurnOutput {
    draft: Draft,
    published: Vec<(Bytes, Bytes)>,
    published_bytes: usize,
}

impl Turn {
    /// The time of the turn in milliseconds since the Unix epoch. It does not advance during the
    /// turn.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// Calls `work` with the turn's draft, which has its writes and its limits. None once the turn
    /// has ended.
    pub fn with_draft<T>(&self, work: impl FnOnce(&mut Draft) -> T) -> Option<T> {
        Some(work(&mut self.output.lock().as_mut()?.draft))
    }

    /// Discards what the turn has written and published so far.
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
}

/// Runs the program of a turn, which must [end](DataPlane::end_turn) it.
pub(super) type TurnRunner = Arc<dyn Fn(Turn, Bytes) + Send + Sync>;

impl DataPlane {
    /// Registers `run` to run all scripts and transactions on this node. The commands of clients
    /// hold the lock `commands` for reading.
    pub(crate) fn serve_turns(&self, commands: Arc<CommandLock>, run: TurnRunner) {
        self.commits.set_command_lock(commands);
        *self.turn_runner.write() = Some(run);
    }

    /// Passes a script or transaction to the server. Without a server the turn is refused, and the
    /// asking node tries the next owner.
    pub(super) fn begin_turn(&self, turn: u64, program: Bytes) {
        let draft = self.node.decisions().begin_turn(self.clock.now(), turn);
        let runner = self.turn_runner.read().clone();
        match runner {
            Some(run) => {
                let wall_ms = draft.wall_ms();
                let output = Mutex::new(Some(TurnOutput {
                    draft,
                    published: Vec::new(),
                    published_bytes: 0,
                }));
                run(Turn { wall_ms, output }, program);
            }
            None => {
                let refusal = Err(RequestError::ShuttingDown);
                self.act(|now, effects| {
                    self.node.decisions().end_turn(now, draft, refusal, effects)
                });
            }
        }
    }

    /// Runs a request on the turn's draft. None for a request to the system partition, which is
    /// never part of a draft.
    pub(crate) fn submit_to_draft(&self, turn: &Turn, request: &Request) -> Option<Reply> {
        let id = request.partition(&self.node.keyspace());
        if id == SYSTEM && request.key().is_none_or(|key| is_system_key(key)) {
            return None;
        }
        let submit = |draft: &mut Draft| {
            let has_draft = draft.has(id);
            let mut submit =
                || (self.node.decisions()).submit_draft(self.clock.now(), draft, request.clone());
            // A draft must not be taken in the middle of a bundle.
            if has_draft {
                submit()
            } else {
                self.commits.hold_off(submit)
            }
        };
        let reply = self.near_disk(|| turn.with_draft(submit));
        Some(reply.unwrap_or(Reply::Failed(RequestError::Interrupted)))
    }

    /// Ends the turn with the program's answer.
    pub(crate) fn end_turn(
        &self,
        turn: &Turn,
        mut answer: Result<Bytes, RequestError>,
        needs_together: bool,
    ) {
        let Some(output) = turn.output.lock().take() else {
            return;
        };
        let mut draft = output.draft;
        draft.publish(output.published);
        if output.published_bytes > PUBLISHED_BYTES_MAX {
            answer = Err(RequestError::TurnTooLarge);
        }
        if needs_together && draft.is_spread() {
            self.act(|now, effects| self.node.cluster().keep_full_copies(now, effects));
        }
        let (now, mut effects) = (self.clock.now(), Vec::new());
        let (rows, commits) = (draft.written_rows(), draft.commits_at_once());
        let (long, bytes) = (self.commits.long(), draft.written_bytes());
        let end = || {
            long.expect(bytes);
            let end = || {
                self.node
                    .decisions()
                    .end_turn(now, draft, answer, &mut effects)
            };
            long.during(bytes, || self.near_disk(end))
        };
        if commits && rows > 0 {
            self.commits.count(rows, end)
        } else {
            end()
        };
        self.execute(effects);
    }
}

// A script must end within its turn.
const _: () = assert!(
    (netdb_config::SCRIPT_TIMEOUT_MS_MAX as u128) < netdb_node::replication::TURN_MAX.as_millis()
);
