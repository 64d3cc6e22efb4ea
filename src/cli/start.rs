//! `netdb start`: runs a node from its start to its end.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::{Config, Endpoint, KeyPlacement, Listen, REPLICAS_UNSET, Storage};
use netdb_http::Monitor;
use netdb_repl::{History, Node, RemoteNode};
use netdb_runtime::{self as runtime, Handle, StartError, Starting, Status};
use netdb_server::scripts::make_room_for_scripts;
use netdb_server::{ServerLimits, sentinel};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::failure::{ExitError, Result};
use super::listeners::FurtherListeners;
use super::log;
use super::log::Log;
use super::progress::ProgressBar;
use super::ready::{say_accepting, say_ready};
use super::scratch::endpoint_of;
use super::settings::StartSettings;
use super::settings::last_password::PasswordRecord;
use super::settings::live::NodeProcess;
use super::stopping::{STOP_TIME_MAX, end, stop};
use super::supervisor;
use super::terminal::signals::Signals;
use super::terminal::{self, ReplEnd, say, tty};
use super::volume::VolumeImport;

/// How long a thread for blocking work waits for more. Idle threads are woken in order, so a task now
/// and then keeps many alive for this long, each with megabytes of the allocator.
const IDLE_THREAD_MAX: Duration = Duration::from_millis(500);

/// Runs a node until it is told to end.
///
/// # Errors
/// A usage error if the node cannot be started with these settings, a failure if it
/// fails.
pub fn start(plan: StartSettings) -> Result<u8> {
    let settings = &plan.settings;
    let log_file = settings.log_file.as_deref();
    // The prompt is a client without TLS.
    let is_plain = plan.config.client != Listen::Off;
    let repl = !settings.no_repl.unwrap_or_default() && is_plain && tty::is_typed_to();
    let shares_terminal = repl && log_file.is_none();
    let filter = log::filter(settings.log.as_deref(), shares_terminal)?;
    let (log, filter) = log::begin(filter, settings.log_format.unwrap_or_default(), log_file)?;
    let filter_text = log::filter_text(settings.log.as_deref(), shares_terminal);
    let process = NodeProcess::new(&plan, filter, filter_text);
    log::take_panics(log.clone());
    runtime::raise_open_files_limit();
    runtime::keep_files_private();
    runtime::fit_pages_to_budget(&plan.config);
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    for note in &plan.notes {
        tracing::info!("{note}");
    }
    let runtime = make_room_for_scripts(&mut tokio::runtime::Builder::new_multi_thread())
        .thread_keep_alive(IDLE_THREAD_MAX)
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| broken!("no threads: {error}"))?;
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
    mut process: NodeProcess,
    repl: bool,
    beside: bool,
    log: &Log,
) -> Result {
    let no_signals = |error| broken!("no signals: {error}");
    let mut signals = Signals::new().map_err(no_signals)?;
    let hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    tokio::spawn(reopen(log.clone(), hangup));
    let (keyed, insecure) = (plan.config.cluster_key.is_some(), plan.config.insecure);
    let limits = ServerLimits::of(&plan.config);
    let bar = ProgressBar::beside(plan.settings.log_file.is_none().then_some(log));
    let leaves = plan.config.leave.then_some(&bar);
    let has_replicas = plan.config.cluster.replicas != REPLICAS_UNSET;
    let follows_seeds = plan.config.key_placement.is_none();
    let (mut listeners, import) = (FurtherListeners::open(&plan)?, VolumeImport::of(&plan)?);
    let (password, has_disk) = (
        plan.config.client_access.password,
        plan.config.storage != Storage::Memory,
    );
    let monitor = Monitor::start(&plan.config).await.map_err(refused)?;
    let handle = tokio::select! {
        started = open(plan.config, &monitor, &listeners, &bar) => started.map_err(refused)?,
        // No member knows the node yet, so it need not say that it leaves.
        _ = signals.next() => return Ok(()),
    };
    // Not earlier: a start that is refused prints only one line.
    tell_of_key(keyed, insecure);
    let changed = || PasswordRecord::if_changed(handle.operator().status().data.into(), password);
    let new_password = has_disk.then(changed).flatten();
    process.begin(listeners.take_clients(), import.is_some(), new_password);
    let process = Arc::new(process);
    handle.settings().runs_in(process.clone());
    if let Some(listener) = listeners.take_sentinel() {
        tokio::spawn(sentinel::serve_port(
            listener,
            handle.clone(),
            plan.sentinel_password,
        ));
    }
    monitor.watch(&handle);
    let hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    tokio::spawn(renew(handle.clone(), hangup));
    let serving = netdb_commands::serve_all(handle.ports().take(), handle.clone(), limits);
    tokio::spawn(serving);
    let ready = async {
        bar.during(Some(&handle), handle.lifecycle().ready())
            .await
            .map_err(ExitError::usage)?;
        prepare(&handle, &process, import).await?;
        if plan.is_redis {
            say_accepting();
        }
        Ok(())
    };
    let history = repl.then_some(plan.history);
    let prompt = (history, beside.then_some(log));
    tokio::select! {
        // Before the refusal can end the node.
        biased;
        () = handle.operator().misplaced(), if follows_seeds => {
            tracing::warn!("the seeds place keys by hash; this node has no keys, and starts again to join");
            Err(begin_again(&handle, repl, log, true).await)
        }
        () = handle.operator().met_older_member() => Err(begin_again(&handle, repl, log, false).await),
        ended = serve(&handle, &monitor, signals, (ready, leaves), prompt, has_replicas) => ended,
    }
}

/// Starts the node, once no member of its cluster runs an older release.
async fn open(
    config: Config,
    monitor: &Monitor,
    listeners: &FurtherListeners,
    bar: &ProgressBar,
) -> Result<Handle, StartError> {
    let starting = bar.during(None, Starting::new(config)).await?;
    if starting.must_wait() {
        monitor.set_waiting(true);
        supervisor::waiting();
        starting.wait(&listeners.descriptors()).await;
        monitor.set_waiting(false);
    }
    bar.during(None, starting.open()).await
}

/// What a node that has joined does before it says that it is ready.
async fn prepare(handle: &Handle, process: &NodeProcess, import: Option<VolumeImport>) -> Result {
    process.password_adopted().await;
    if let Some(import) = import {
        import.run(handle).await?;
    }
    process.end_import();
    Ok(())
}

/// Replaces this process by one with the same arguments. If it `is_misplaced`, that one gets the key
/// placement of the seeds: every part of a node relies on the placement, so it cannot change in a
/// running one. Returns only if that fails.
async fn begin_again(handle: &Handle, repl: bool, log: &Log, is_misplaced: bool) -> ExitError {
    if repl {
        tty::restore();
    }
    let _ = tokio::time::timeout(STOP_TIME_MAX, handle.lifecycle().shutdown()).await;
    // A client may have written the first key just now.
    let placement = if handle.operator().is_blank() {
        KeyPlacement::Hash
    } else {
        KeyPlacement::Slots
    };
    log.flush(say::READER_WAIT);
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program)
            .arg0(std::env::args_os().next().unwrap_or_default())
            .args(std::env::args_os().skip(1))
            .envs(is_misplaced.then_some(("NETDB_KEY_PLACEMENT", placement.word())))
            .exec(),
        Err(error) => error,
    };
    let remedy = if is_misplaced {
        "; start with --key-placement hash"
    } else {
        ""
    };
    broken!("cannot start again: {error}{remedy}")
}

/// Waits until a node is ready, and then until it ends. With a `history`, the prompt runs meanwhile.
async fn serve(
    handle: &Handle,
    monitor: &Monitor,
    mut signals: Signals,
    (ready, leaves): (impl Future<Output = Result>, Option<&ProgressBar>),
    (history, log): (Option<History>, Option<&Log>),
    has_replicas: bool,
) -> Result {
    let repl = history.is_some();
    tokio::select! {
        ready = ready => if let Err(error) = ready {
            handle.lifecycle().shutdown().await;
            return Err(error);
        },
        signal = signals.next() => return end(handle, &mut signals, signal, leaves).await,
    }
    monitor.ready();
    let status = handle.operator().status();
    tracing::info!(
        name = %status.name, cluster = %status.cluster, data = %status.data,
        members = status.members_alive, "ready"
    );
    say_ready(handle, &status, has_replicas);
    let prompt = async {
        match history {
            Some(history) => {
                prompted(&status, endpoint_of(handle), history, log, &mut signals).await
            }
            None => Ok(signals.next().await),
        }
    };
    let stopping = handle.lifecycle().stopping();
    let reason = tokio::select! {
        reason = prompt => reason?,
        () = handle.operator().left() => {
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
            let _ = tokio::time::timeout(STOP_TIME_MAX, handle.lifecycle().shutdown()).await;
            if handle.lifecycle().is_stopped_by_client() {
                return Ok(());
            }
            return Err(broken!("the node stopped by itself; its log says why"));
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
    if error.is_usage() {
        ExitError::usage(error)
    } else {
        ExitError::broken(error)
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
        node.ports().reload_certificates();
    }
}

/// Runs the REPL as a client of the node's own client port. Returns why the node must end. If only
/// the terminal fails, the node keeps running.
async fn prompted(
    status: &Status,
    endpoint: Endpoint,
    history: History,
    log: Option<&Log>,
    signals: &mut Signals,
) -> Result<&'static str> {
    let node = RemoteNode {
        endpoint,
        is_interruptible: true,
    };
    let greeting = greeting(&status.data, &node);
    say::briefly(move || {
        let _ = writeln!(io::stdout(), "{greeting}");
    });
    let end = terminal::run(node, history, log, signals).await;
    match end.map_err(|error| broken!("no prompt: {error}"))? {
        ReplEnd::Quit => Ok("quit"),
        ReplEnd::Signal(signal) => Ok(signal),
        ReplEnd::Failed(error) => {
            tracing::error!(%error, "the terminal failed; the node runs on without it");
            Ok(signals.next().await)
        }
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
