//! `netdb repl` and `netdb exec`: send commands to a running node.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use netdb_config::{
    CLIENT_PORT_DEFAULT, Endpoint, HOST_DEFAULT, HostPort, Secret, TlsClient, TlsFiles, unquoted,
    without_password,
};
use netdb_repl::{
    History, Node, OutcomeKind, RemoteNode, ReplSession, SHOWN_BYTES_MAX, columns, run_piped,
    run_words,
};

use tokio::runtime::Runtime;

use super::args::LoginArg;
use super::failure::{ExitContext, ExitError, FAILED, Result};
use super::settings;
use super::settings::environment::{self, Environment};
use super::settings::files;
use super::terminal;
use super::terminal::signals::Signals;

/// The prefix of an error of standard input or output.
const STREAMS: &str = "terminal or pipe";

/// Runs the lines from the terminal or a pipe.
///
/// # Errors
/// A usage error for a wrong address, a failure if the node cannot be reached.
pub fn repl(node: Option<&str>, login: &LoginArg, environment: &Environment) -> Result<u8> {
    let endpoint = endpoint("HOST:PORT", node, login, environment)?;
    let runtime = runtime()?;
    if !io::stdin().is_terminal() {
        return pipe_to(session(endpoint), &runtime);
    }
    let node = RemoteNode {
        endpoint,
        is_interruptible: true,
    };
    let result = runtime.block_on(type_to(node, settings::history(environment)));
    // A thread that still waits for a line must not keep the process running.
    runtime.shutdown_background();
    result.map(|()| 0)
}

async fn type_to(node: RemoteNode, history: History) -> Result {
    node.connect().await.map_err(ExitError::broken)?;
    say!(
        "Connected to {}. Type help for the commands, quit to leave.",
        node.endpoint
    )?;
    let mut signals = Signals::new().of(STREAMS)?;
    terminal::run(node, history, None, &mut signals)
        .await
        .of(STREAMS)?
        .map(drop)
        .map_err(|error| broken!("the terminal failed: {error}"))
}

fn pipe_to(mut session: ReplSession<RemoteNode>, runtime: &Runtime) -> Result<u8> {
    runtime
        .block_on(session.connect())
        .map_err(ExitError::broken)?;
    let (input, output, errors) = (io::stdin().lock(), io::stdout().lock(), io::stderr());
    match run_piped(runtime.handle(), &mut session, input, output, errors) {
        Ok(OutcomeKind::Unreachable) => Ok(FAILED),
        Ok(_) => Ok(0),
        // The reader has closed the pipe and needs no more.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(0),
        Err(error) => Err(error).of(STREAMS),
    }
}

/// Runs one command, given as words.
///
/// # Errors
/// If the result cannot be printed.
pub fn exec(
    endpoint: Endpoint,
    words: impl IntoIterator<Item = impl Into<OsString>>,
) -> Result<u8> {
    let words = Vec::from_iter(
        words
            .into_iter()
            .map(|word| word.into().into_encoded_bytes()),
    );
    let mut session = session(endpoint);
    let outcome = runtime()?.block_on(run_words(&mut session, &words));
    if outcome.kind.is_error() {
        let _ = writeln!(io::stderr(), "{}", outcome.text);
    } else {
        say(&outcome.text)?;
    }
    Ok(match outcome.kind {
        OutcomeKind::Done | OutcomeKind::Quit => 0,
        OutcomeKind::Missing | OutcomeKind::Failed | OutcomeKind::Unreachable => FAILED,
        OutcomeKind::Usage => 2,
    })
}

/// A session for a program or a file. On a terminal, huge values are shortened.
fn session(endpoint: Endpoint) -> ReplSession<RemoteNode> {
    let value_bytes_max = if io::stdout().is_terminal() {
        SHOWN_BYTES_MAX
    } else {
        usize::MAX
    };
    let node = RemoteNode {
        endpoint,
        is_interruptible: false,
    };
    let mut session = ReplSession::new(node, value_bytes_max);
    session.set_columns(columns());
    session
}

/// The node and the login: from the argument, from a variable, or the first node on this machine.
/// `--password-file` applies to any of them. A password in a variable applies if none was given with
/// the node.
///
/// # Errors
/// A usage error: the text is neither an address nor the URL of a node, there are two
/// passwords, or the file has none.
pub fn endpoint(
    argument: &str,
    given: Option<&str>,
    login: &LoginArg,
    environment: &Environment,
) -> Result<Endpoint> {
    let mut named = given.map(|text| (argument, text.to_owned()));
    for name in [environment::NODE, environment::URL] {
        if named.is_none()
            && let Some(text) = environment.text(name)?
        {
            named = Some((name, unquoted(&text).unwrap_or(&text).to_owned()));
        }
    }
    let mut endpoint = match named {
        None => Endpoint::from(HostPort {
            host: HOST_DEFAULT.to_owned(),
            port: CLIENT_PORT_DEFAULT,
        }),
        Some((named_by, text)) => {
            let reachable = text
                .parse::<Endpoint>()
                .and_then(|endpoint| endpoint.address.clone().reachable().and(Ok(endpoint)));
            let shown = without_password(&text);
            reachable.map_err(|problem| usage!("{named_by} {shown:?} {problem}"))?
        }
    };
    match &login.password_file {
        Some(_) if given.is_some() && endpoint.password.is_some() => {
            return Err(usage!(
                "{argument} has a password, which cannot be combined with --password-file; give \
                 one of them"
            ));
        }
        Some(path) => endpoint.password = Some(password_in(path.clone(), environment)?),
        None if endpoint.password.is_none() => {
            endpoint.password = password_of_environment(environment)?;
        }
        None => {}
    }
    let is_asked = login.tls_ca.is_some() || login.tls_cert.is_some();
    if is_asked || endpoint.tls.is_some() {
        endpoint.tls = Some(TlsClient {
            files: tls_files(login, environment),
            any_name: false,
        });
    }
    Ok(endpoint)
}

/// The certificates for TLS with a node. The key in `NETDB_TLS_KEY` is not used with a certificate
/// from `--tls-cert`.
fn tls_files(login: &LoginArg, environment: &Environment) -> TlsFiles {
    let found = |given: &Option<PathBuf>, variable: &str| {
        let mut path = given.clone().or_else(|| environment.path(variable))?;
        environment.find(&mut path);
        Some(path)
    };
    TlsFiles {
        ca: found(&login.tls_ca, environment::TLS_CA),
        cert: found(&login.tls_cert, environment::TLS_CERT),
        key: if login.tls_cert.is_some() {
            login.tls_key.clone()
        } else {
            found(&None, environment::TLS_KEY)
        },
    }
}

fn password_in(mut path: PathBuf, environment: &Environment) -> Result<Secret> {
    environment.find(&mut path);
    files::password(&path)
}

fn password_of_environment(environment: &Environment) -> Result<Option<Secret>> {
    if let Some(password) = environment.text(environment::PASSWORD)? {
        return Ok(Some(Secret(password.into_bytes())));
    }
    environment
        .path(environment::PASSWORD_FILE)
        .map(|path| password_in(path, environment))
        .transpose()
}

/// The async runtime for a command that talks to a node.
///
/// # Errors
/// If the system cannot start more threads.
pub fn runtime() -> Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .of("no threads")
}

/// Prints a line to standard output.
///
/// # Errors
/// If the line cannot be written. A closed pipe is not an error: its reader needs no more.
pub fn say(text: &str) -> Result {
    print(format_args!("{text}\n")).map(drop)
}

/// Prints a line to standard error, because scripts that read a command's output do not expect it.
pub fn remark(text: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints text without adding a line break. Returns whether the output still has a reader.
pub fn print(text: impl Display) -> Result<bool> {
    if SAYS_ASIDE.load(Ordering::Relaxed) {
        return Ok(write!(io::stderr(), "{text}").is_ok());
    }
    let mut stdout = io::stdout();
    match write!(stdout, "{text}").and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error).of(STREAMS),
        written => Ok(written.is_ok()),
    }
}

/// Whether messages go to standard error, because standard output is reserved for other output.
static SAYS_ASIDE: AtomicBool = AtomicBool::new(false);

/// From now on lines for people go to standard error.
pub fn say_aside() {
    SAYS_ASIDE.store(true, Ordering::Relaxed);
}
