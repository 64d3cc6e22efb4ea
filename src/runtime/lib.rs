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
mod effects;
mod handle;
mod lifecycle;
mod primary;
mod start;
mod upgrade;

mod api;
mod disk;
mod gossip;
mod net;
mod operator;
pub mod system;
#[cfg(test)]
mod tests;

pub use api::batch::RequestBatch;
pub use api::causal_session::CausalSession;
pub use api::contexts::NoContext;
pub use api::last_decision::{LastDecision, StepsPermit};
pub use api::listeners::{
    ClientCounters, CommandLatency, ExpiryListener, Listener, ListenerId, Listeners,
};
pub use api::local_commands::{CommandRunner, LocalCommands, LocalFailure, LocalReplies};
pub use api::long_commands::{Deletion, UnderWay};
pub use api::prefetch::{Prefetch, RowPreparation};
#[cfg(feature = "testing")]
pub use api::stand_in::StandIn;
pub use api::survey::{Survey, SurveyResult, SurveyReturn};
pub use api::system::{SystemData, SystemReach, system_key, system_names};
pub use api::tokens::{AfterError, TokenError};
pub use api::views::{ClockView, DiskView, MemberView, ScanPage, Status, Submitted, reply_of};
pub use api::write_progress::{Goal, ProgressError, Reached};
pub use counters::Counter;
pub use directory::key_placement::recorded_placement;
pub use directory::names::{NAME_BYTES_MAX, full_host_name, host_name};
pub use directory::{is_open_to_others, keep_files_private};
pub use handle::{Handle, failure};
pub use net::client_ports::ClientPorts;
pub use net::limiter::Limiter;
pub use net::ports::http_listener;
pub use netdb_core::placement::is_system_key;
pub use netdb_store::Authorship;
pub use operator::Operator;
pub use operator::group::{DecisionMode, DecisionsView, GroupReport, MemberShare};
pub use operator::merge::{ClusterView, MergeView};
pub use operator::readiness::NotReady;
pub use operator::regions::{RegionView, RegionsView};
pub use operator::replica_count::ReplicasView;
pub use operator::settings::{LiveSettings, Program, UsersFile};
pub use operator::views::{
    HandoffWait, OwnerView, OwnersView, PlacementView, PlanView, PlannedJoin, PlannedMember,
    RebalanceView, SeatProgress, SeatView,
};
pub use primary::delivery::ItemDelivery;
pub use primary::open_turn::OpenTurn;
pub use primary::wait_queue::InQueue;
pub use primary::whole_commits::CommandLock;
pub use start::error::StartError;
pub use start::{Starting, start};
pub use system::background::{aside, own_task};
pub use system::descriptors::{clients_within_limit, open_files, raise_open_files_limit};
pub use system::memory::{
    client_memory, fit_pages_to_budget, kib_of, resident_bytes, script_memory,
};
pub use system::striped::Striped;

/// The former name of [`CausalSession`].
#[deprecated(note = "it is called CausalSession")]
pub type Past = CausalSession;

/// The former name of [`RequestBatch`].
#[deprecated(note = "it is called RequestBatch")]
pub type Streak<'a> = RequestBatch<'a>;
