//! A handle to a running node, for the server, the prompt and embedding programs.
//!
//! The handle only hands out the node's parts. No part knows the handle; where a part calls the server,
//! it calls a function that the handle has given it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use netdb_node::request::RequestError;

use crate::disk::prefetch::PrefetchPool;
use crate::disk::store::Store;
use crate::hooks::{LocalCommands, LocalReplies, ServerHooks};
use crate::lifecycle::Lifecycle;
use crate::messages::Messages;
use crate::operator::Operator;
use crate::plane::DataPlane;
use crate::plane::burst::OpenBurst;
use crate::plane::commits::CommandLock;
use crate::plane::turn::Turn;
use crate::profile::NodeProfile;
use crate::requests::moment::ReadMoment;
use crate::requests::{RequestPath, Requests, Scope};
use crate::settings::LiveSettings;
use crate::stopwatch::Stopwatch;
use crate::surveys::{SurveyReturn, Surveys};
use crate::system::tasks::Tasks;
use crate::transport::links::Links;
use crate::transport::ports::ClientPorts;

/// The parts of a node that its users reach.
pub(crate) struct Parts {
    pub profile: Arc<NodeProfile>,
    pub settings: Arc<LiveSettings>,
    pub tasks: Tasks,
    pub store: Arc<Store>,
    pub prefetch: Arc<PrefetchPool>,
    pub links: Arc<Links>,
    pub messages: Arc<Messages>,
    pub surveys: Arc<Surveys>,
    pub plane: Arc<DataPlane>,
    pub requests: Arc<RequestPath>,
    pub operator: Arc<Operator>,
    pub lifecycle: Arc<Lifecycle>,
    pub ports: ClientPorts,
    pub hooks: ServerHooks,
}

/// Runs commands on the node, one after the other. It gets the handle at each call, because a
/// handle that it kept would keep the node's data directory open for ever.
pub type CommandRunner = Arc<dyn Fn(Handle, LocalCommands) -> LocalReplies + Send + Sync>;

/// The work of one turn (one run of a script or transaction on the primary). It must end with
/// [`Handle::end_turn`].
type TurnWork = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A running node. Clones are handles to the same node.
///
/// Dropping handles, even the last one, does not stop the node: its tasks run as long as their
/// tokio runtime does. Call [`Lifecycle::shutdown`]. The data directory is released when the node has
/// shut down *and* the last handle is dropped.
#[derive(Clone)]
pub struct Handle {
    parts: Arc<Parts>,
    scope: Scope,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("name", &self.profile().name)
            .field("id", &self.profile().id)
            .finish_non_exhaustive()
    }
}

impl Handle {
    pub(crate) fn new(parts: Parts) -> Self {
        let parts = Arc::new(parts);
        // Ports stay open and servers are called until the node stops, even if no handle is left.
        let kept = parts.clone();
        parts.tasks.spawn_until_stopped(async move {
            let _kept = kept;
            std::future::pending().await
        });
        Self {
            parts,
            scope: Scope::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn parts(&self) -> &Parts {
        &self.parts
    }

    /// What the node is and how it was configured.
    pub fn profile(&self) -> &NodeProfile {
        &self.parts.profile
    }

    /// The settings that can change while the node runs.
    pub fn settings(&self) -> &LiveSettings {
        &self.parts.settings
    }

    /// Submits requests to the node's data.
    pub fn requests(&self) -> Requests<'_> {
        self.parts.requests.within(&self.scope)
    }

    /// The storage engine and the state of its disk.
    pub fn store(&self) -> &Store {
        &self.parts.store
    }

    /// The threads that read rows for pipelines.
    pub fn prefetch(&self) -> &Arc<PrefetchPool> {
        &self.parts.prefetch
    }

    /// The links to the other members.
    pub fn links(&self) -> &Links {
        &self.parts.links
    }

    /// The listeners for published messages, expiries and changed keys.
    pub fn messages(&self) -> &Messages {
        &self.parts.messages
    }

    /// Asks all reachable members a question, and gathers their answers.
    pub fn surveys(&self) -> &Arc<Surveys> {
        &self.parts.surveys
    }

    /// The reports and commands for operators.
    pub fn operator(&self) -> &Operator {
        &self.parts.operator
    }

    /// When the node is ready, and how it stops.
    pub fn lifecycle(&self) -> &Arc<Lifecycle> {
        &self.parts.lifecycle
    }

    /// The listeners for clients.
    pub fn ports(&self) -> &ClientPorts {
        &self.parts.ports
    }

    /// What servers offer to the rest of the program.
    pub fn hooks(&self) -> &ServerHooks {
        &self.parts.hooks
    }

    /// The turn of the script or transaction whose draft gets this handle's requests, if any.
    pub fn turn(&self) -> Option<&Turn> {
        self.scope.turn()
    }

    /// Whether requests go to the draft of a turn.
    pub fn is_in_turn(&self) -> bool {
        self.turn().is_some()
    }

    /// Ends the turn with the program's answer. If the program `needs_together` its keys and they
    /// have no common hash tag, the cluster keeps full copies instead of sharding.
    pub fn end_turn(&self, answer: Result<Bytes, RequestError>, needs_together: bool) {
        if let Some(turn) = self.turn() {
            self.parts.plane.end_turn(turn, answer, needs_together);
        }
    }

    /// The node's time in milliseconds since the Unix epoch, by which keys expire. It stands still
    /// in a script or transaction.
    pub fn wall_ms(&self) -> u64 {
        self.requests().wall_ms()
    }

    /// The node's time in microseconds since the Unix epoch. Unlike `wall_ms`, it also advances
    /// during a script or transaction.
    pub fn wall_us(&self) -> u64 {
        self.parts.plane.clock().wall_us()
    }

    /// Starts to measure a wait for other nodes.
    pub fn stopwatch(&self) -> Stopwatch {
        Stopwatch::start(self.parts.plane.node(), self.parts.plane.clock())
    }

    /// Calls `work` with a handle for which no key expires until the call returns.
    pub fn standing_still(&self, work: impl FnOnce(&Self)) {
        let at_ms = Arc::new(self.wall_ms());
        work(&Self {
            parts: self.parts.clone(),
            scope: self.scope.paused(&at_ms),
        });
    }

    /// A handle whose reads belong to `moment`.
    #[must_use]
    pub fn at(&self, moment: &Arc<ReadMoment>) -> Self {
        Self {
            parts: self.parts.clone(),
            scope: self.scope.at(moment),
        }
    }

    /// Publishes a message in the whole cluster, without waiting. Returns how many subscribers of
    /// this node get it. In a turn, the message is kept until the turn takes effect, and the
    /// result is 0.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let Some(turn) = self.turn() else {
            return self.open_burst().push(channel.clone(), payload.clone());
        };
        turn.publish(channel, payload);
        0
    }

    /// Like [`publish`](Self::publish), for several messages that may travel together.
    pub fn publish_all(&self, messages: impl IntoIterator<Item = (Bytes, Bytes)>) {
        match self.turn() {
            Some(turn) => (messages.into_iter())
                .for_each(|(channel, payload)| turn.publish(&channel, &payload)),
            None => self.parts.plane.publish_all(messages),
        }
    }

    /// An empty burst, which publishes several messages together. It takes no part in a turn.
    pub fn open_burst(&self) -> OpenBurst<'_> {
        self.parts.plane.open_burst()
    }

    /// Waits until the links are no longer [crowded](Links::are_crowded). A member that takes nothing
    /// loses its link within two seconds, and is not waited for after that. A turn waits only if it has
    /// something to publish.
    pub async fn await_links(&self) {
        if self.turn().is_none_or(Turn::has_published) {
            self.links().eased().await;
        }
    }

    /// Makes handles for the functions that parts call. A part that kept a handle would keep the data
    /// directory open for ever.
    fn weak(&self) -> impl Fn(Scope) -> Option<Self> + use<> {
        let parts = Arc::downgrade(&self.parts);
        move |scope| {
            Some(Self {
                parts: parts.upgrade()?,
                scope,
            })
        }
    }

    /// Registers `run` to run all scripts and transactions on this node. The commands of clients
    /// hold the lock `commands` for reading.
    pub fn serve_turns(
        &self,
        commands: Arc<CommandLock>,
        run: impl Fn(Self, Bytes) -> TurnWork + Send + Sync + 'static,
    ) {
        let (handle, tasks) = (self.weak(), self.parts.tasks.clone());
        let run = move |turn, program| {
            if let Some(node) = handle(Scope::of_turn(turn)) {
                tasks.spawn_until_stopped(run(node, program));
            }
        };
        self.parts.plane.serve_turns(commands, Arc::new(run));
    }

    /// Registers `respond` to answer the surveys of other members. It must not block.
    pub fn answer_surveys(
        &self,
        respond: impl Fn(Self, Bytes, SurveyReturn) + Send + Sync + 'static,
    ) {
        let handle = self.weak();
        self.surveys()
            .set_respondent(Arc::new(move |question, back| {
                if let Some(node) = handle(Scope::default()) {
                    respond(node, question, back);
                }
            }));
    }

    /// Registers `runner` to run all [local commands](ServerHooks::run_commands).
    pub fn serve_commands(&self, runner: CommandRunner) {
        let handle = self.weak();
        self.hooks().set_runner(Arc::new(move |commands| {
            Some(runner(handle(Scope::default())?, commands))
        }));
    }

    /// A handle to this node in which `stand_in` may answer requests in the node's place.
    #[cfg(feature = "testing")]
    pub fn with_stand_in(&self, stand_in: Arc<dyn crate::StandIn>) -> Self {
        Self {
            parts: self.parts.clone(),
            scope: self.scope.with_stand_in(stand_in),
        }
    }
}
