//! `netdb start`: runs a node from its start to its end.

use std::convert::Infallible;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use netdb::config::{Endpoint, HostPort, KeyPlacement, Listen, Login, REPLICAS_UNSET};
use netdb::http::Monitor;
use netdb::repl::{History, Node, RemoteNode};
use netdb::runtime::{self, Handle, StartError, Status};
use netdb::server::{self, ServerLimits};
use netdb_server::scripts::make_room_for_scripts;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::failure::ExitError;
use super::log;
use super::log::Log;
use super::progress::ProgressBar;
use super::ready::say_ready;
use super::settings::StartSettings;
use super::settings::live::NodeProcess;
use super::supervisor;
use super::terminal::signals::Signals;
use super::terminal::{self, ReplEnd, say, tty};

/// Maximum time for stopping: far longer than a healthy node needs, and shorter than the time after
/// which supervisors send SIGKILL (systemd: 90 s, docker: 10 s).
const STOP_TIME_MAX: Duration = Duration::from_secs(8);

/// How long a thread for blocking work waits for more. Idle threads are woken in order, so a task now
/// and then keeps many alive for this long, each with megabytes of the allocator.
const IDLE_THREAD_MAX: Duration = Duration::from_millis(500);

/// Time between two reports of the progress of the handoff.
const TELL_INTERVAL: Duration = Duration::from_secs(5);

/// Runs a node until it is told to end.
///
/// # Errors
/// [`ExitError::usage`] if the node cannot be started with these settings, [`ExitError::broken`] if it
/// fails.
pub fn start(plan: StartSettings) -> Result<u8, ExitError> {
    let settings = &plan.settings;
    let log_file = settings.log_file.as_deref();
    // The prompt is a client without TLS.
    let is_plain = plan.config.client != Listen::Off;
    let repl = !settings.no_repl.unwrap_or_default() && is_plain && tty::is_typed_to();
    let shares_terminal = repl && log_file.is_none();
    let filter = log::filter(settings.log.as_deref(), shares_terminal)?;
    let (log, filter) = log::begin(filter, settings.log_format.unwrap_or_default(), log_file)?;
    let filter_text = log::filter_text(settings.log.as_deref(), shares_terminal);
    let process = NodeProcess {
        file: plan.file.clone(),
        aclfile: plan.aclfile.clone(),
        sources: settings.sources.clone(),
        filter,
        filter_text: filter_text.to_owned().into(),
    };
    log::take_panics(log.clone());
    runtime::raise_open_files_limit();
    runtime::keep_files_private();
    runtime::fit_pages_to_budget(&plan.config);
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    let runtime = make_room_for_scripts(&mut tokio::runtime::Builder::new_multi_thread())
        .thread_keep_alive(IDLE_THREAD_MAX)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| ExitError::broken(format!("no threads: {error}")))?;
    let beside = shares_terminal && tty::has_one_output();
    let result = runtime.block_on(run(plan, process, repl, beside, &log));
    // A thread that still waits for a line must not keep the process running.
    runtime.shutdown_background();
    log.flush(say::READER_WAIT);
    let Err(failure) = result else {
        return Ok(0);
    };
    let status = failure.status;
    say::briefly(move || failure.tell());
    Ok(status)
}

async fn run(
    plan: StartSettings,
    process: NodeProcess,
    repl: bool,
    beside: bool,
    log: &Log,
) -> Result<(), ExitError> {
    let no_signals = |error| ExitError::broken(format!("no signals: {error}"));
    let mut signals = Signals::new().map_err(no_signals)?;
    let hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    tokio::spawn(reopen(log.clone(), hangup));
    let (keyed, insecure) = (plan.config.cluster_key.is_some(), plan.config.insecure);
    let limits = ServerLimits::of(&plan.config);
    let bar = ProgressBar::beside(plan.settings.log_file.is_none().then_some(log));
    let leaves = plan.config.leave.then_some(&bar);
    let has_replicas = plan.config.cluster.replicas != REPLICAS_UNSET;
    let follows_seeds = plan.config.key_placement.is_none();
    let monitor = Monitor::start(&plan.config).await.map_err(refused)?;
    let handle = tokio::select! {
        started = bar.during(None, runtime::start(plan.config)) => started.map_err(refused)?,
        // No member knows the node yet, so it need not say that it leaves.
        _ = signals.next() => return Ok(()),
    };
    // Not earlier: a start that is refused prints only one line.
    tell_of_key(keyed, insecure);
    handle.runs_in(Arc::new(process));
    monitor.watch(&handle);
    let hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    tokio::spawn(renew(handle.clone(), hangup));
    let serving = server::serve_all(handle.client_listener(), handle.clone(), limits);
    tokio::spawn(serving);
    let history = repl.then_some(plan.history);
    let prompt = (history, beside.then_some(log));
    tokio::select! {
        // Before the refusal can end the node.
        biased;
        () = handle.misplaced(), if follows_seeds => Err(begin_again(&handle, repl, log).await),
        ended = serve(&handle, &monitor, signals, (&bar, leaves), prompt, has_replicas) => ended,
    }
}

/// Replaces this process by one with the same arguments and the key placement of the seeds. Every
/// part of a node relies on the placement, so it cannot change in a running one. Returns only if
/// that fails.
async fn begin_again(handle: &Handle, repl: bool, log: &Log) -> ExitError {
    tracing::warn!("the seeds place keys by hash; this node has no keys, and starts again to join");
    if repl {
        tty::restore();
    }
    let _ = tokio::time::timeout(STOP_TIME_MAX, handle.shutdown()).await;
    // A client may have written the first key just now.
    let placement = match handle.is_blank() {
        true => KeyPlacement::Hash,
        false => KeyPlacement::Slots,
    };
    log.flush(say::READER_WAIT);
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program)
            .args(std::env::args_os().skip(1))
            .env("NETDB_KEY_PLACEMENT", placement.word())
            .exec(),
        Err(error) => error,
    };
    ExitError::broken(format!(
        "cannot start again: {error}; start with --key-placement hash"
    ))
}

/// Waits until a node is ready, and then until it ends. With a `history`, the prompt runs meanwhile.
async fn serve(
    handle: &Handle,
    monitor: &Monitor,
    mut signals: Signals,
    (bar, leaves): (&ProgressBar, Option<&ProgressBar>),
    (history, log): (Option<History>, Option<&Log>),
    has_replicas: bool,
) -> Result<(), ExitError> {
    let repl = history.is_some();
    tokio::select! {
        ready = bar.during(Some(handle), handle.ready()) => if let Err(error) = ready {
            handle.shutdown().await;
            return Err(ExitError::usage(error));
        },
        signal = signals.next() => return end(handle, &mut signals, signal, leaves).await,
    }
    monitor.ready();
    let status = handle.status();
    tracing::info!(
        name = %status.name, cluster = %status.cluster, data = %status.data,
        members = status.members_alive, "ready"
    );
    say_ready(handle, &status, has_replicas);
    let prompt = async {
        match history {
            Some(history) => {
                prompted(&status, handle.prompt_login(), history, log, &mut signals).await
            }
            None => Ok(signals.next().await),
        }
    };
    let stopping = handle.stopping();
    let reason = tokio::select! {
        reason = prompt => reason?,
        () = handle.left() => {
            if repl {
                tty::restore();
            }
            return stop(handle, &mut signals, "left for good").await;
        }
        () = stopping.cancelled() => {
            if repl {
                tty::restore();
            }
            // The last writes must still be flushed to the disk.
            let _ = tokio::time::timeout(STOP_TIME_MAX, handle.shutdown()).await;
            if handle.is_stopped_by_client() {
                return Ok(());
            }
            return Err(ExitError::broken("the node stopped by itself; its log says why"));
        }
    };
    end(handle, &mut signals, reason, leaves).await
}

fn tell_of_key(keyed: bool, insecure: bool) {
    if insecure && !keyed {
        tracing::warn!(
            "no cluster key, and --insecure: whoever reaches the cluster port can change everything"
        );
    } else if !keyed {
        tracing::info!("no cluster key: only accidents are kept out; listening on loopback only");
    }
}

/// The failure of a node that does not start.
fn refused(error: StartError) -> ExitError {
    match error.is_usage() {
        true => ExitError::usage(error),
        false => ExitError::broken(error),
    }
}

/// Reopens the log at every SIGHUP. A node keeps running when its terminal closes, unless its REPL runs
/// there.
async fn reopen(log: Log, mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        log.reopen();
    }
}

/// Reads the certificates again at every SIGHUP.
async fn renew(node: Handle, mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        node.reload_certificates();
    }
}

/// Ends a node that was told to end. With `leaves`, it first gives up its place and shows that there.
async fn end(
    handle: &Handle,
    signals: &mut Signals,
    reason: &str,
    leaves: Option<&ProgressBar>,
) -> Result<(), ExitError> {
    if let Some(bar) = leaves {
        bar.during(Some(handle), hand_off(handle, signals, reason))
            .await?;
    }
    stop(handle, signals, reason).await
}

/// Hands off the node's data and leaves for good, however long it takes, unless a second signal
/// ends it. A node that cannot leave only stops.
async fn hand_off(handle: &Handle, signals: &mut Signals, reason: &str) -> Result<(), ExitError> {
    if let Err(error) = handle.leave(false) {
        tracing::warn!(%error, "not leaving for good; the node keeps its place");
        return Ok(());
    }
    tracing::info!(reason, "leaving for good: handing off what this node holds");
    supervisor::handing_off("leaving for good: handing off what this node holds");
    tokio::select! {
        () = handle.left() => Ok(()),
        () = handle.stays() => {
            tracing::warn!(
                "not leaving for good: that was cancelled, or this node is the last that owns data; \
                 it keeps its place"
            );
            Ok(())
        }
        never = tell_hand_off(handle) => match never {},
        signal = signals.insisted() => Err(ExitError::broken(format!(
            "ended at once by a second signal ({signal}) before everything was handed off; the node keeps its place"
        ))),
    }
}

/// Reports the progress of the handoff from time to time.
async fn tell_hand_off(handle: &Handle) -> Infallible {
    loop {
        tokio::time::sleep(TELL_INTERVAL).await;
        let seen = handle.rebalance();
        let waits_for = seen.waits_for.iter();
        let waits_for = waits_for.map(|wait| format!("{} ({})", wait.name, wait.state));
        let waits_for = waits_for.collect::<Vec<String>>().join(", ");
        let (handed_off, left) = (seen.own.given_up, seen.own.to_give_up);
        tracing::info!(handed_off, left, waits_for, "handing off");
        supervisor::handing_off(&format!("handing off: {handed_off} done, {left} left"));
    }
}

/// Runs the REPL as a client of the node's own client port. Returns why the node must end. If only
/// the terminal fails, the node keeps running.
async fn prompted(
    status: &Status,
    login: Login,
    history: History,
    log: Option<&Log>,
    signals: &mut Signals,
) -> Result<&'static str, ExitError> {
    let node = RemoteNode {
        endpoint: Endpoint {
            address: reachable(status.client_addr),
            user: Some(login.user),
            password: Some(login.password),
            tls: None,
            database: 0,
        },
        is_interruptible: true,
    };
    let greeting = greeting(&status.data, &node);
    say::briefly(move || {
        let _ = writeln!(io::stdout(), "{greeting}");
    });
    let end = terminal::run(node, history, log, signals).await;
    match end.map_err(|error| ExitError::broken(format!("no prompt: {error}")))? {
        ReplEnd::Quit => Ok("quit"),
        ReplEnd::Signal(signal) => Ok(signal),
        ReplEnd::Failed(error) => {
            tracing::error!(%error, "the terminal failed; the node runs on without it");
            Ok(signals.next().await)
        }
    }
}

/// Tells the members and stops, within the maximum time and unless a second signal ends it.
async fn stop(handle: &Handle, signals: &mut Signals, reason: &str) -> Result<(), ExitError> {
    tracing::info!(reason, "stopping");
    supervisor::stopping(reason);
    tokio::select! {
        left = tokio::time::timeout(STOP_TIME_MAX, handle.shutdown()) => left.map_err(|_| {
            ExitError::broken(format!(
                "could not stop within {STOP_TIME_MAX:?}; the others will see the node as failed"
            ))
        }),
        signal = signals.insisted() => Err(ExitError::broken(format!(
            "ended at once by a second signal ({signal}); the others will see the node as failed"
        ))),
    }
}

/// Information for the user of the prompt, below the ready line.
fn greeting(data: &str, node: &RemoteNode) -> String {
    let (data, options) = (data.replace(char::is_control, "?"), node.options());
    format!(
        "Data: {data}. Redis clients: redis-cli {}\n\
         Type help for the commands, quit to stop this node.",
        options.trim_end()
    )
}

/// The address at which this machine itself reaches a listener on `address`.
fn reachable(address: SocketAddr) -> HostPort {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    HostPort {
        host: ip.to_string(),
        port: address.port(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_every_interface_is_reached_on_loopback() {
        assert_eq!(
            reachable("0.0.0.0:1".parse().unwrap()).to_string(),
            "127.0.0.1:1"
        );
        assert_eq!(reachable("[::]:1".parse().unwrap()).to_string(), "[::1]:1");
        assert_eq!(
            reachable("10.0.0.1:1".parse().unwrap()).to_string(),
            "10.0.0.1:1"
        );
    }
}
