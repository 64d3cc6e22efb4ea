//! `netdb start`: runs a node from its start to its end.

use std::sync::Arc;
use std::time::Duration;

use netdb_config::{Config, Listen, Storage};
use netdb_http::Monitor;
use netdb_repl::{History, Node, RemoteNode};
use netdb_runtime::{self as runtime, Handle, StartError, Starting};
use netdb_server::ServerLimits;
use netdb_server::scripts::make_room_for_scripts;
use tokio::signal::unix::{SignalKind, signal};

use super::allocator;
use super::failure::{ExitContext, ExitError, Result};
use super::listeners::{FurtherListeners, import_listener};
use super::log::{self, FilterHandle, Log};
use super::progress::ProgressBar;
use super::ready::say_ready;
use super::restart;
use super::scratch::endpoint_of;
use super::settings::StartSettings;
use super::settings::live::NodeProcess;
use super::stopping::{STOP_TIME_MAX, end, save_for_redis, stop};
use super::supervisor;
use super::terminal::signals::Signals;
use super::terminal::{self, say, tty};
use super::volume::VolumeImport;

/// How long an idle thread for blocking work lives. Idle threads are woken in turn, so with a
/// longer time occasional tasks would keep many threads alive, each with megabytes of allocator
/// memory.
const IDLE_THREAD_MAX: Duration = Duration::from_millis(500);

/// Runs a node until it is told to end.
///
/// # Errors
/// A usage error if the node cannot be started with these settings, a failure if it fails later.
pub fn start(mut plan: StartSettings) -> Result<u8> {
    restart::follow_caller(&mut plan.config);
    let settings = &plan.settings;
    let log_file = settings.log_file.as_deref();
    // The prompt is a client without TLS.
    let is_plain = plan.config.client != Listen::Off;
    let repl = !settings.no_repl.unwrap_or_default() && is_plain && tty::is_typed_to();
    let shares_terminal = repl && log_file.is_none();
    let filter = log::filter(settings.log.as_deref(), shares_terminal)?;
    let (log, filter) = log::begin(filter, settings.log_format.unwrap_or_default(), log_file)?;
    let filter_text = log::filter_text(settings.log.as_deref(), shares_terminal);
    log::take_panics(log.clone());
    runtime::raise_open_files_limit();
    runtime::keep_files_private();
    allocator::fit_to_budget(
        (plan.config.memory_budget).unwrap_or_else(|| runtime::default_budget(false)),
    );
    for warning in &plan.warnings {
        tracing::warn!("{warning}");
    }
    for note in &plan.notes {
        tracing::info!("{note}");
    }
    let runtime = make_room_for_scripts(&mut tokio::runtime::Builder::new_multi_thread())
        .thread_keep_alive(IDLE_THREAD_MAX)
        .enable_all()
        .build()
        .of("no threads")?;
    let beside = shares_terminal && tty::has_one_output();
    let result = runtime.block_on(run(&plan, filter, filter_text, repl, beside, &log));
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
    plan: &StartSettings,
    filter: FilterHandle,
    filter_text: &str,
    repl: bool,
    beside: bool,
    log: &Log,
) -> Result {
    let mut signals = Signals::new().of("no signals")?;
    // A node keeps running when its terminal closes, unless its REPL runs there.
    let reopened = log.clone();
    at_each_hangup(move || reopened.reopen())?;
    let config = &plan.config;
    let limits = ServerLimits::of(config);
    let bar = ProgressBar::beside(plan.settings.log_file.is_none().then_some(log));
    let (mut listeners, import) = (FurtherListeners::open(plan)?, VolumeImport::of(plan)?);
    let monitor = Monitor::start(config).await.map_err(refused)?;
    let handle = tokio::select! {
        started = open(config.clone(), &monitor, &listeners, &bar) => started.map_err(refused)?,
        // No member knows the node yet, so it need not say that it leaves.
        _ = signals.next() => return Ok(()),
    };
    // Logged only after the node has opened, so that a refused start prints only one line.
    tell_of_key(config);
    let data = handle.operator().status().data;
    let process = Arc::new(NodeProcess::new(
        plan,
        filter,
        filter_text,
        listeners.take_clients(),
        import.is_some().then(import_listener).transpose()?,
        (config.storage != Storage::Memory).then_some(data.as_ref()),
    ));
    handle.settings().runs_in(process.clone());
    if let Some(listener) = listeners.take_sentinel() {
        handle
            .ports()
            .add_sentinel(listener, plan.sentinel_password);
    }
    monitor.watch(&handle);
    let node = handle.clone();
    at_each_hangup(move || node.ports().reload_certificates())?;
    let serving = netdb_commands::serve_all(handle.ports().take(), handle.clone(), limits);
    tokio::spawn(serving);
    let ready = async {
        bar.during(Some(&handle), handle.lifecycle().ready())
            .await
            .map_err(ExitError::usage)?;
        process.edits_adopted().await;
        if let Some(import) = import {
            import.run(&handle).await?;
        }
        if let Some(saver) = &plan.saver {
            saver.activate(&handle).await;
        }
        process.end_import();
        if plan.is_redis {
            // Test containers and scripts wait for these words of Redis.
            say::line("Ready to accept connections tcp".to_owned());
        }
        monitor.ready();
        Ok(())
    };
    tokio::select! {
        // A cause for a restart is polled first, before `serve` can end the node with a refusal for
        // the same cause.
        biased;
        cause = restart::cause(&handle, config) => Err(restart::begin_again(&handle, cause, repl, log).await),
        ended = serve(&handle, plan, signals, ready, &bar, repl, beside.then_some(log)) => ended,
    }?;
    save_for_redis(&handle).await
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

/// Waits until a node is ready, and then until it ends. With `repl`, the prompt runs meanwhile,
/// and `log` is a log that shares its terminal.
async fn serve(
    handle: &Handle,
    plan: &StartSettings,
    mut signals: Signals,
    ready: impl Future<Output = Result>,
    bar: &ProgressBar,
    repl: bool,
    log: Option<&Log>,
) -> Result {
    let leaves = plan.config.leave.then_some(bar);
    tokio::select! {
        ready = ready => if let Err(error) = ready {
            handle.lifecycle().shutdown().await;
            return Err(error);
        },
        signal = signals.next() => return end(handle, &mut signals, signal, leaves).await,
    }
    let status = handle.operator().status();
    tracing::info!(
        name = %status.name, cluster = %status.cluster, data = %status.data,
        members = status.members_alive, "ready"
    );
    say_ready(handle, &status, &plan.config);
    let prompt = async {
        if repl {
            prompted(handle, &status.data, &plan.history, log, &mut signals).await
        } else {
            Ok(signals.next().await)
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
    let choice = plan.rdb_at_signals.iter().find(|(its, _)| *its == reason);
    if let Some((saver, (_, rdb))) = plan.saver.as_ref().zip(choice) {
        saver.choose_rdb_at_stop(Some(*rdb));
    }
    end(handle, &mut signals, reason, leaves).await
}

fn tell_of_key(config: &Config) {
    let keyed = config.cluster_key.is_some();
    if config.insecure && !keyed {
        tracing::warn!(
            "no cluster key, and --insecure: whoever reaches the cluster port can change everything"
        );
    } else if !keyed {
        tracing::info!(
            "no cluster key: any process on this machine can join the cluster; listening on \
             loopback only"
        );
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

/// Calls `react` at every SIGHUP.
fn at_each_hangup(react: impl Fn() + Send + 'static) -> Result {
    let mut hangup = signal(SignalKind::hangup()).of("no signals")?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            react();
        }
    });
    Ok(())
}

/// Runs the REPL as a client of the node's own client port. Returns why the node must end. If only
/// the terminal fails, the node keeps running.
async fn prompted(
    handle: &Handle,
    data: &str,
    history: &History,
    log: Option<&Log>,
    signals: &mut Signals,
) -> Result<&'static str> {
    let node = RemoteNode {
        endpoint: endpoint_of(handle),
        is_interruptible: true,
    };
    say::line(format!(
        "Data: {}. Redis clients: redis-cli {}\n\
         Type help for the commands, quit to stop this node.",
        data.replace(char::is_control, "?"),
        node.options().trim_end()
    ));
    match terminal::run(node, history.clone(), log, signals)
        .await
        .of("no prompt")?
    {
        Ok(reason) => Ok(reason),
        Err(error) => {
            tracing::error!(%error, "the terminal failed; the node runs on without it");
            Ok(signals.next().await)
        }
    }
}
