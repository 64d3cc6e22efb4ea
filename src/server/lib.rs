//! Redis clients: the socket that they connect to and the commands that they send.
//!
//! The server reaches data through a [`Handle`] and request types, and does not know where a key is
//! stored. It deals with other members only to ask all of them a question (`survey`), and to name
//! one of them to Sentinel clients (`sentinel`).
//!
//! The server gets its table of commands when it starts (`spec`). Each connection is one task
//! (`connection`), which executes the commands that have arrived, a *burst*, and writes their
//! replies together.
//!
//! Every command is found, checked and permitted in one place (`execute`, `access`). Its body has
//! one of two styles: it submits a request under the shard lock, or it is an async function that
//! takes several steps. Either way it returns an `outcome`: an `answer`, a `failure` with a code,
//! or work to wait for. A connection keeps many outcomes under way and encodes them in order.
//! Callers without a socket, such as scripts, have a `driver`, which waits for one outcome at a
//! time.
//!
//! What must take effect together runs on the `primary`: a script, the commands on data of a
//! `transaction`, or a command of several writes. There a driver runs the same bodies in a *turn*,
//! on drafts of the partitions. Where the primary cannot, a transaction runs here in steps, under a
//! guard that keeps the other clients of this node out. A blocked client waits until the primary
//! calls it, and then tries again. Published messages go into the mailboxes of the subscribers
//! (`pubsub`), whose connections send them between replies.
//!
//! Invariants:
//!
//! - The effect of a command is visible to every later command of its connection, because requests
//!   are submitted in order, and each takes effect on this node at once or makes later commands
//!   wait.
//! - Replies are in the order of commands.
//! - Code that handles a failure asks for its code, never for its text.
//! - A long command runs in time slices.
//! - Input can end its own connection, never the server.
//! - Every buffer is bounded (`connection`), and so are all of them together (`client_memory`).
//! - A message arrives at most once, in the order of its publisher. A subscriber that cannot keep
//!   up is dropped.
//!
//! Deliberately absent: messages for clients that are not connected.

pub mod access;
pub mod answer;
pub mod client_filter;
pub mod client_record;
pub mod command_names;
pub mod connection;
pub mod data_types;
pub mod driver;
mod emptiness;
pub mod execute;
pub mod failure;
mod gathering;
pub mod glob;
mod mirror;
mod mirror_index;
pub mod monitoring;
pub mod outcome;
pub mod primary;
pub mod scripts;
pub mod sentinel;
mod settings;
pub mod shared_settings;
pub mod spec;
pub mod state;
pub mod survey;

pub mod pubsub;
mod reading;
pub mod transaction;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use netdb_config::log::{debug, error, warn};
use netdb_core::object::{Lapse, user_key};
use netdb_runtime::{Handle, Limiter, clients_within_limit, own_task};
pub use state::ServerLimits;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

use access::{Access, DENIED, await_users, follow};
use connection::Connection;
use connection::local;
use connection::ports::{AcceptedClient, Ports};
use connection::waiting::Disconnect;
use sentinel::SentinelPort;
use spec::CommandTable;
use state::ServerState;
use survey::respondent::respond;

use self::connection::ports::{ACCEPT_PAUSE, TOO_MANY, UNIX_CLIENT, keep_alive, reject};
use self::shared_settings::{EventBits, SharedValue};

/// How long connections may take to end once the node stops. They finish the commands that they
/// have begun, which takes only as long as the network needs.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the server looks whether the import of its start has ended.
const IMPORT_POLL: Duration = Duration::from_millis(10);

/// Most connections to the port of that import, which itself opens only a few.
const IMPORT_CONNECTIONS_MAX: usize = 64;

/// Serves the commands of `table` on `listener`, if there is one, and on the node's port for
/// clients with TLS, if there is one, until the node begins to stop.
pub async fn serve_table(
    table: &'static CommandTable,
    listener: Option<TcpListener>,
    handle: Handle,
    mut limits: ServerLimits,
) {
    let ports = Ports::new(listener, &handle);
    limits.clients_max = clients_within_limit(limits.clients_max);
    let stopping = handle.lifecycle().stopping();
    let profile = handle.profile();
    let access = Access::new(
        table,
        profile.client_access.clone(),
        &profile.prompt_login,
        ports.open_addr(),
    );
    if let Err(why) = access.use_file(&handle) {
        // Without the file's users the port might be open to everybody.
        return error!(why, "no clients are served: the aclfile has an error");
    }
    access.warn_if_open();
    let shared = Arc::new(ServerState::new(limits, access));
    shared.configure(&profile.server);
    // These tasks end when the set is dropped.
    let mut tasks = JoinSet::new();
    tasks.spawn(own_task(serve_messages(&handle, &shared)));
    attach(&handle, &shared);
    tasks.spawn(own_task(follow(handle.clone(), Arc::clone(&shared))));
    tasks.spawn(own_task(await_users(handle.clone(), Arc::clone(&shared))));
    tasks.spawn(own_task(monitoring::keep_history(
        handle.clone(),
        Arc::clone(&shared),
    )));
    tasks.spawn(own_task(serve_import(handle.clone(), Arc::clone(&shared))));
    let warnings = Limiter::default();
    let mut connections = JoinSet::new();
    let mut sentinel = SentinelPort::of(&handle);
    tasks.spawn(own_task(sentinel.tell_switches(&handle, &shared)));
    loop {
        tokio::select! {
            biased;
            () = stopping.cancelled() => break,
            Some(ended) = connections.join_next() => note_end(ended),
            accepted = ports.accept() => match accepted {
                Ok(AcceptedClient { stream, addr, tls }) if connections.len() + sentinel.connections() >= shared.settings.clients_max() => {
                    shared.stats.rejected.one();
                    debug!(%addr, "client rejected: there are too many");
                    // A client with TLS could not read the reason before its handshake.
                    if tls.is_none() {
                        reject(stream, TOO_MANY);
                    }
                }
                Ok(client) => {
                    let addr = client.addr;
                    let serving = own_task(welcome(client, handle.clone(), Arc::clone(&shared)));
                    connections.spawn(async move { (addr, serving.await) });
                }
                Err(error) => {
                    if let Some(more) = warnings.admit("accept") {
                        warn!(%error, more, "cannot accept clients");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            stream = sentinel.accept() => sentinel.admit(stream, connections.len(), &handle, &shared),
        }
    }
    drop((ports, sentinel));
    let drained = async { while connections.join_next().await.is_some() {} };
    // Connections that have not ended by then are aborted when the set is dropped.
    let _ = timeout(DRAIN_TIMEOUT, drained).await;
}

/// Passes the node's messages, expiries and changes on to clients. The returned future keeps the
/// shared settings equal to those of the cluster.
fn serve_messages(node: &Handle, shared: &Arc<ServerState>) -> impl Future<Output = ()> + use<> {
    node.messages().listen(shared.subscribers.clone());
    let state = Arc::clone(shared);
    node.messages()
        .listen_expired(Arc::new(move |database, key, lapse| {
            match lapse {
                Lapse::Key => state.stats.expired.one(),
                Lapse::Evicted => state.stats.evicted.one(),
                Lapse::Fields | Lapse::LastFields => {}
            }
            state.events.expired(database, key, lapse)
        }));
    // As in Redis, a tracked key stands for the keys of that name in all databases.
    let tracking = Arc::clone(&shared.tracking);
    node.messages()
        .changes()
        .listen(Box::new(move |key| tracking.changed(key.map(user_key))));
    let (flag, events) = (
        &node.profile().server.notify_keyspace_events,
        Arc::clone(&shared.events),
    );
    let began_ms = node.wall_ms();
    shared.event_setting.begin(
        node,
        EventBits::of_text(flag),
        began_ms,
        Box::new(move |_, bits| events.set(bits.0)),
    );
    let limits = follow_limits(node.clone(), Arc::clone(shared), began_ms);
    let (node, shared) = (node.clone(), Arc::clone(shared));
    async move {
        tokio::join!(shared.event_setting.follow(&node), limits);
    }
}

/// Puts the node's data limits into effect before its first client. The returned future keeps them equal
/// to those of the cluster. An import delays both: it verifies all keys that it has written, so none may
/// be evicted earlier.
fn follow_limits(
    node: Handle,
    shared: Arc<ServerState>,
    began_ms: u64,
) -> impl Future<Output = ()> {
    let begin = move |node: &Handle, shared: &ServerState| {
        let apply = Box::new(|node: &Handle, limits| node.operator().limit_data(limits));
        (shared.data_limits).begin(node, node.profile().server.limits, began_ms, apply);
    };
    let imports = node.settings().is_importing();
    if !imports {
        begin(&node, &shared);
    }
    async move {
        if imports {
            while node.settings().is_importing() {
                tokio::time::sleep(IMPORT_POLL).await;
            }
            begin(&node, &shared);
        }
        shared.data_limits.follow(&node).await;
    }
}

/// Serves the port through which the program imports data at its start, and closes it afterwards. So
/// the import needs no plain port for clients, and no command is disabled or renamed for it.
async fn serve_import(node: Handle, shared: Arc<ServerState>) {
    let listener = node
        .settings()
        .program()
        .and_then(|program| program.take_import_listener());
    let Some(listener) = listener else { return };
    let mut connections = JoinSet::new();
    while node.settings().is_importing() {
        while connections.try_join_next().is_some() {}
        match timeout(IMPORT_POLL, listener.accept()).await {
            Ok(Ok((stream, addr))) if connections.len() < IMPORT_CONNECTIONS_MAX => {
                let Ok(local_addr) = prepare_socket(&stream, addr) else {
                    continue;
                };
                shared.access.admits_clients(&node).await;
                let registration =
                    shared.register(addr, local_addr, node.lifecycle().stopping().child_token());
                let connection = Connection::new(
                    stream,
                    None,
                    node.clone(),
                    Arc::clone(&shared),
                    registration,
                );
                connections.spawn(own_task(connection.on_import_port().serve()));
            }
            Ok(Err(_)) => tokio::time::sleep(ACCEPT_PAUSE).await,
            Ok(Ok(_)) | Err(_) => {}
        }
    }
}

/// Registers the server with the node: for system records, counters, turns, surveys and local
/// commands.
fn attach(handle: &Handle, shared: &Arc<ServerState>) {
    shared.access.follow(handle);
    shared.scripts.follow(handle);
    let budget_bytes = handle.operator().status().memory_budget();
    shared.monitor.key_uses().fit(budget_bytes);
    let counted = Arc::clone(shared);
    handle
        .hooks()
        .report_clients(Arc::new(move || counted.counters()));
    let monitor = Arc::clone(&shared.monitor);
    handle
        .hooks()
        .report_latencies(Box::new(move || monitor.commands().latencies()));
    let state = Arc::clone(shared);
    handle.serve_turns(shared.exec_lock.inner(), move |node, program| {
        Box::pin(primary::turn::run(node, Arc::clone(&state), program))
    });
    let state = Arc::clone(shared);
    handle.answer_surveys(move |node, question, back| respond(node, &state, &question, back));
    let local = Arc::clone(shared);
    handle.serve_commands(Arc::new(move |node, commands| {
        Box::pin(local::run(node, Arc::clone(&local), commands))
    }));
}

/// Serves a client from its arrival to its end.
async fn welcome(client: AcceptedClient, node: Handle, shared: Arc<ServerState>) -> Disconnect {
    let AcceptedClient { stream, addr, tls } = client;
    let (stream, mut tls) = match tls {
        None => (stream, None),
        Some(port) => {
            let stopping = node.lifecycle().stopping();
            // Boxed, so that the task of every connection does not grow by the size of the
            // handshake.
            let handshake = Box::pin(port.shake_hands(stream, addr));
            match stopping.run_until_cancelled(handshake).await {
                Some(Ok((stream, tls))) => (stream, Some(tls)),
                Some(Err(error)) => return Disconnect::Failed(error),
                None => return Disconnect::Stopped,
            }
        }
    };
    shared.access.admits_clients(&node).await;
    if shared.access.refuses(addr) {
        shared.stats.rejected.one();
        debug!(%addr, "client of another machine refused: protected mode");
        match &mut tls {
            None => reject(stream, DENIED),
            Some(tls) => {
                let mut line = BytesMut::from(format!("-{DENIED}\r\n").as_bytes());
                // The socket is new, so there is room for one line.
                let _ = tls.write(&stream, &mut line);
                tls.end(&stream);
            }
        }
        return Disconnect::Closed;
    }
    let local_addr = match prepare_socket(&stream, addr) {
        Ok(local_addr) => local_addr,
        Err(error) => return error.into(),
    };
    shared.stats.connections.one();
    debug!(%addr, "client connected");
    let registration = shared.register(addr, local_addr, node.lifecycle().stopping().child_token());
    registration.record().show_socket(&stream, tls.is_some());
    Connection::new(stream, tls, node, shared, registration)
        .serve()
        .await
}

/// Sets the options of a client's socket, and returns this node's end.
fn prepare_socket(stream: &TcpStream, addr: SocketAddr) -> io::Result<SocketAddr> {
    if addr == UNIX_CLIENT {
        return Ok(UNIX_CLIENT);
    }
    stream.set_nodelay(true)?;
    keep_alive(stream)?;
    stream.local_addr()
}

fn note_end(ended: Result<(SocketAddr, Disconnect), JoinError>) {
    match ended {
        Ok((addr, Disconnect::Failed(error))) => debug!(%addr, %error, "client lost"),
        Ok((addr, end)) => debug!(%addr, ?end, "client disconnected"),
        Err(error) if error.is_panic() => error!(%error, "a client's connection panicked"),
        Err(_) => {}
    }
}
