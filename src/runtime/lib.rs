//! Everything that waits: sockets, tasks, timers, entropy and the disk.
//!
//! [`start()`] opens what a [`Config`](netdb_config::Config) asks for, builds the parts of a node and starts
//! their tasks. All other code reaches the parts through a [`Handle`]. The rules for data, decisions and
//! membership are in the crates below, which never wait. The few rules that need a task of their own are
//! here: quorum reads of collections, deletions in steps, and when a node founds a cluster or is ready.
//!
//! # Parts
//!
//! Each part owns its state, and is built from parts above it in this table.
//!
//! | part | owns |
//! |---|---|
//! | `Tasks` | the running tasks, and the tokens that end them |
//! | [`LiveSettings`] | the settings that change while the node runs |
//! | [`Store`] | the storage engine and the state of its disk |
//! | [`PrefetchPool`] | the threads that read rows for pipelines |
//! | [`Links`] | the outgoing streams and their queues |
//! | `Members` | what gossip has told of the members |
//! | `Seeds` | the addresses of the seeds |
//! | [`Messages`] | the listeners to published messages |
//! | [`Surveys`] | open questions to all members |
//! | `DataPlane` | the way of the data's effects to the parts above; each [`Turn`] comes from here |
//! | `Lookout` | the search for members of older releases |
//! | `Peers` | the streams that are dialled and accepted |
//! | [`Requests`] | waiting requests, shared places in wait queues, reports of deliveries |
//! | [`Operator`] | reports, and changes of the cluster |
//! | [`Lifecycle`] | readiness and the shutdown |
//!
//! # Tasks
//!
//! Unless the table says otherwise, a task is started with the node, and ends when
//! [`Lifecycle::shutdown`] has told the members. If one of the *vital* tasks ends earlier, which takes a
//! bug, the node stops.
//!
//! | task | runs | waits on |
//! |---|---|---|
//! | membership (vital, on its own thread) | `MembershipTask::run` | the UDP socket, requests, its next timeout; never storage, names or other tasks |
//! | node facts (vital; starts and ends chitchat's server) | `FactsTask::run` | a tick, the datagrams that membership has authenticated |
//! | fsync (vital, on its own thread) | `DataPlane::spawn_fsync` | requests, a tick, the disk |
//! | timer (vital) | `DataPlane::run_timer` | the data's next timeout, 100 ms at most |
//! | decisions (vital) | `RequestPath::run_decisions` | work for the log of decisions, reports of deliveries, the log's next timeout |
//! | flusher (vital) | `Links::run_flusher` | messages for peers; never a stream, for then the dialler takes over |
//! | leases | `DataPlane::receive_leases` | the datagrams about leases that membership has authenticated |
//! | disk (vital) | `Store::watch` | a tick, a failure or much that was written, then the disk |
//! | room (vital) | `Store::give_back` | a tick, then the disk |
//! | peers (vital) | `Peers::follow` | the members, links coming up and going down |
//! | dialler, one per member (started and ended by peers) | `Peers::keep_link` | connecting, what the flusher hands over, heartbeats |
//! | acceptor (vital) | `Peers::accept` | new streams |
//! | incoming stream, one per peer (ends when the peer opens another, is silent, or breaks a rule) | `Peers::serve_incoming` | the peer, heartbeats |
//! | certificates (only with TLS) | `Certificates::watch` | a tick, then their files |
//! | founding (ends when the node stops or has left) | `Operator::run_founding` | a tick |
//! | contacts (ends at once for a node in memory) | `contacts::keep` | a tick, then the disk |
//! | lookout (ends when the cluster has formed) | `Lookout::run` | a tick, the TCP ports of seeds and members |
//! | callers (ends when the node has had another member) | `Operator::heed_callers` | the members, the TCP ports of callers |
//! | first primary (ends when the node can decide) | `Lifecycle::await_decisions` | a tick |
//! | lookup, one per seed (ends at once for an address) | `Seeds::look_up` | a tick, the name server |
//! | seeds | `Seeds::run` | a tick, the lookups |
//! | seed report (ends when the node has joined) | `Seeds::report` | a tick, the seeds' TCP ports |
//! | save rules (only as `redis-server`; ends when the node begins to stop) | `Saver::follow_rules` | a tick, then the disk on a blocking thread |
//! | equal names | `name_conflicts::run` | a tick |
//! | turn, one per script or transaction | the function given to [`Handle::serve_turns`] | its commands |
//! | shared place, one per crowded key (ends with its crowd) | `wait_queue::keep_place` | the primary |
//! | report, one per delivery report that waits | `Requests::send_report` | the primary |
//! | prefetch (started by a connection, ends with its burst) | `Prefetcher::read` | the disk, on blocking threads |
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
//!   pushes. A node keeps only few published messages, so their publishers wait for a crowded link.
//! - The data plane never delays the membership task, which publishes snapshots.
//! - No part holds a handle, and no part holds one below it in the table. So the data directory is
//!   released when the tasks have ended and the last handle is dropped.

mod arrival;
mod base;
mod counters;
mod directory;
mod disk;
mod error;
mod gossip;
mod handle;
mod hooks;
mod lifecycle;
mod messages;
mod net;
mod operator;
mod pending_keys;
mod plane;
mod profile;
mod report;
mod requests;
pub mod saving;
mod session;
mod settings;
mod start;
mod stopwatch;
mod surveys;
pub mod system;
#[cfg(any(test, feature = "testing"))]
mod testing;
#[cfg(test)]
mod tests;
mod transport;
mod upgrade;
mod views;

pub use counters::Counter;
pub use directory::key_placement::recorded_placement;
pub use directory::names::{NAME_BYTES_MAX, full_host_name, host_name};
pub use directory::{is_open_to_others, keep_files_private};
pub use disk::prefetch::{Prefetch, PrefetchPool, RowPreparation};
pub use disk::store::Store;
pub use error::StartError;
pub use handle::{CommandRunner, Handle};
pub use hooks::{
    ClientCounters, CommandLatency, LocalCommands, LocalFailure, LocalReplies, ServerHooks,
};
pub use lifecycle::{Lifecycle, NotReady};
pub use messages::{ExpiryListener, Listener, ListenerId, Messages, Subscribed};
pub use netdb_core::placement::is_system_key;
pub use netdb_store::Authorship;
pub use operator::Operator;
pub use operator::group::{DecisionsView, GroupReport, MemberShare};
pub use operator::merge::MergeView;
pub use operator::regions::{RegionView, RegionsView};
pub use operator::replica_count::ReplicasView;
pub use pending_keys::KeyAccess;
pub use plane::burst::{BurstAudience, OpenBurst};
pub use plane::commits::CommandLock;
pub use plane::turn::Turn;
pub use profile::NodeProfile;
pub use report::Report;
pub use requests::batch::RequestBatch;
pub use requests::command_copies::CommandCopies;
pub use requests::delivery::ItemDelivery;
pub use requests::long_commands::UnderWay;
pub use requests::moment::{ReadMoment, SNAPSHOT_SPOILED, SnapshotReader};
pub use requests::replicas::{Goal, ProgressError, Reached};
#[cfg(feature = "testing")]
pub use requests::stand_in::StandIn;
pub use requests::system::{SystemData, SystemReach, system_key, system_names};
pub use requests::tokens::{AfterError, NoContext, TokenError};
pub use requests::transit::{LONG_VALUE_BYTES, TransitLoad, TransitRoom, TransitShare};
pub use requests::wait_queue::InQueue;
pub use requests::{Requests, Submitted, failure, reply_of};
pub use session::{CausalSession, LastDecision, StepsPermit};
pub use settings::{LiveSettings, Program, UsersFile};
pub use start::{Starting, start};
pub use stopwatch::Stopwatch;
pub use surveys::{Patience, Survey, SurveyResult, SurveyReturn, Surveys};
pub use system::background::{aside, own_task};
pub use system::descriptors::{clients_within_limit, open_files, raise_open_files_limit};
pub use system::limiter::Limiter;
pub use system::memory::{client_memory, default_budget, kib_of, resident_bytes, script_memory};
pub use system::pace::Pace;
pub use system::striped::Striped;
pub use transport::links::Links;
pub use transport::ports::{ClientPorts, http_listener};
pub use views::{
    ClockView, DiskView, HandoffWait, MemberView, OwnerView, OwnersView, PlacementView, PlanView,
    PlannedJoin, PlannedMember, RebalanceView, ScanPage, SeatProgress, SeatView, Status,
};
