//! Everything that waits: sockets, tasks, timers, entropy and the disk.
//!
//! The modules below this one decide and never wait; this one waits and decides nothing. `start`
//! opens what a [`Config`](netdb_config::Config) asks for and starts the tasks. All other code uses the
//! node through a [`Handle`].
//!
//! # Tasks
//!
//! Unless the table says otherwise, a task is started by `start`, tracked, and ends when
//! [`Handle::shutdown`] cancels the `stopped` token, after the node has left. If a task from
//! `spawn_vital` ends earlier, which takes a bug, the node stops.
//!
//! | task | owns | waits on | never |
//! |---|---|---|---|
//! | membership (`membership`, on a thread of its own) | `Membership`, the UDP socket's receiving side, the node's time | socket, requests, its next timeout | storage, names, other tasks |
//! | node facts (`node_facts`) | `Scuttlebutt`, reassembly of its messages | a tick, the inbox that membership fills, chitchat's server | |
//! | chitchat's server (started by `node_facts`, ended with it, not tracked) | chitchat's state | messages from `node_facts` | sees nothing unauthenticated |
//! | peers (`peers`) | which members are dialled; the data plane's view | the roster, links coming up and going down | |
//! | dialler, one per member (`dial`, started and cancelled by `peers`) | the outgoing stream while it is up | connecting, what the flusher hands over, a beat, the peer's beats | waits longer than `SILENCE_MAX` for a peer |
//! | flusher (`flush`) | nothing | messages for peers | waits for a stream: `dial` takes over |
//! | acceptor (`accept`) | the peers' listener | new streams | |
//! | incoming stream, one per peer (started by `accept`; ends also when the peer opens another, is silent, or breaks a rule) | one incoming stream | the peer, a beat | |
//! | timer (`effects`) | nothing | the data plane's next timeout, 100 ms at most | |
//! | fsync (`fsync`; own thread, awaited by a task) | nothing | requests, a tick, the disk | |
//! | keeper (`crowds`; started by a blocked client, ends with its crowd) | a shared place in a wait queue | the primary | |
//! | prefetch (`prefetch`; started by a client's connection, ends with its burst) | nothing | the disk, on blocking threads | |
//! | room (`upkeep::give_back`) | nothing | a tick, then the disk, on a blocking thread | |
//! | disk (`upkeep`) | the engine's next opening | a tick, a failure or much that was written, then the disk, on a blocking thread | |
//! | identity (`directory::keep`; ends at once for a node in memory) | nothing | a tick, then the disk, on a blocking thread | |
//! | founding (`bootstrap`; ends when the node stops or has left) | nothing | a tick | |
//! | lookout (`upgrade::lookout`; ends when the cluster has formed) | nothing | a tick, the TCP ports of seeds and members | |
//! | seed report (`seed_report`; ends when the node has joined or stops) | nothing | a tick, the seeds' TCP ports | |
//! | equal names (`name_conflicts`) | nothing | a tick | |
//! | seeds (`seeds`; ends early if there are no names to resolve and no directory) | the seeds' addresses | name lookups | |
//!
//! A request runs on the task of its caller, and a peer's message on the task of its stream. The
//! data plane's locks are held for microseconds. The same task then carries out the effects of the
//! call in order: messages to peers, then replies. Published messages work in the same way: the
//! publisher's task, or the task of the peer's stream, passes them to this node's listeners.
//!
//! # Invariants
//!
//! - Only authenticated data is parsed, and every queue, buffer and number of connections has a
//!   named limit.
//! - A full queue drops messages about data and never delays the sender: sync replaces dropped
//!   pushes. No node stores published messages, so their publishers wait for a crowded link.
//! - The data plane never delays the membership task, which publishes snapshots.
//!
//! Deliberately absent: decisions. Membership decides which nodes are alive, the store what a key
//! holds, and replication when replicas are compared.

mod core;
mod counters;
mod directory;
mod disk;
mod error;
mod gossip;
mod handle;
mod lifecycle;
mod messages;
mod net;
mod operator;
mod plane;
mod requests;
mod session;
mod settings;
mod start;
mod surveys;
pub mod system;
#[cfg(test)]
mod tests;
mod transport;
mod upgrade;
mod views;

pub use counters::Counter;
pub use directory::key_placement::recorded_placement;
pub use directory::names::{NAME_BYTES_MAX, full_host_name, host_name};
pub use directory::{is_open_to_others, keep_files_private};
pub use error::StartError;
pub use handle::{Handle, failure};
pub use messages::{
    ClientCounters, CommandLatency, ExpiryListener, Listener, ListenerId, Listeners,
};
pub use netdb_core::placement::is_system_key;
pub use netdb_store::Authorship;
pub use operator::Operator;
pub use operator::group::{DecisionMode, DecisionsView, GroupReport, MemberShare};
pub use operator::merge::{ClusterView, MergeView};
pub use operator::regions::{RegionView, RegionsView};
pub use operator::replica_count::ReplicasView;
pub use operator::status::NotReady;
pub use plane::commits::CommandLock;
pub use plane::turn::OpenTurn;
pub use requests::batch::RequestBatch;
pub use requests::delivery::ItemDelivery;
pub use requests::local_commands::{CommandRunner, LocalCommands, LocalFailure, LocalReplies};
pub use requests::long_commands::{Deletion, UnderWay};
pub use requests::prefetch::{Prefetch, RowPreparation};
pub use requests::replicas::{Goal, ProgressError, Reached};
#[cfg(feature = "testing")]
pub use requests::stand_in::StandIn;
pub use requests::system::{SystemData, SystemReach, system_key, system_names};
pub use requests::tokens::{AfterError, NoContext, TokenError};
pub use requests::wait_queue::InQueue;
pub use requests::{Submitted, reply_of};
pub use session::{CausalSession, LastDecision, StepsPermit};
pub use settings::{LiveSettings, Program, UsersFile};
pub use start::{Starting, start};
pub use surveys::{Survey, SurveyResult, SurveyReturn};
pub use system::background::{aside, own_task};
pub use system::descriptors::{clients_within_limit, open_files, raise_open_files_limit};
pub use system::limiter::Limiter;
pub use system::memory::{
    client_memory, fit_pages_to_budget, kib_of, resident_bytes, script_memory,
};
pub use system::striped::Striped;
pub use transport::ports::{ClientPorts, http_listener};
pub use views::{
    ClockView, DiskView, HandoffWait, MemberView, OwnerView, OwnersView, PlacementView, PlanView,
    PlannedJoin, PlannedMember, RebalanceView, ScanPage, SeatProgress, SeatView, Status,
};

/// The former name of [`CausalSession`].
#[deprecated(note = "it is called CausalSession")]
pub type Past = CausalSession;

/// The former name of [`RequestBatch`].
#[deprecated(note = "it is called RequestBatch")]
pub type Streak<'a> = RequestBatch<'a>;
