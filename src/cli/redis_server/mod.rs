//! The program under the name `redis-server`: it takes the configuration of a Redis.
//!
//! Variables, the file and the flags become one list of `directives`, in which a later one wins. Each is
//! `mapped` to a setting, has no effect and gets a line in the log, or is refused with netdb's way to do
//! it (`unmapped`). Names of netdb's own settings are directives too.

mod access;
mod daemon;
mod directives;
mod fitting;
mod mapped;
mod persistence;
mod ports;
mod secrets;
mod unmapped;
mod variables;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use netdb_resp::REDIS_VERSION;

use super::failure::Result;
use super::remote::say;
use super::settings::check::check;
use super::settings::environment::Environment;
use super::start::start;

const HELP: &str = "\
Usage: redis-server [/path/to/redis.conf | -] [--DIRECTIVE VALUE...]...

This is netdb. It takes the directives of Redis, and the options of netdb start. With --seed and a
cluster key it joins a cluster. --check shows the settings that would apply.";

/// Whether the program is called as a Redis.
pub fn is_its_name(program: &OsStr) -> bool {
    Path::new(program)
        .file_name()
        .is_some_and(|name| name == "redis-server" || name == "valkey-server")
}

/// Runs a node until it is told to end.
pub fn run(args: &[OsString], environment: &Environment) -> Result<u8> {
    match args.first().and_then(|first| first.to_str()) {
        Some("-v" | "--version") => {
            let own = env!("CARGO_PKG_VERSION");
            return say!("Redis server v={REDIS_VERSION} sha=00000000:0 malloc=mimalloc bits={} build=netdb-{own}", usize::BITS).map(|()| 0);
        }
        Some("-h" | "--help") => return say(HELP).map(|()| 0),
        _ => {}
    }
    let (args, exposed) = secrets::hide(args, environment);
    let (args, mut warnings) = (&args, Vec::from_iter(exposed));
    let mut directives = variables::directives(environment, args, &mut warnings)?;
    directives.add_arguments(args)?;
    let is_check = directives.take("check").is_some();
    if daemon::is_wanted(&mut directives)? && !is_check {
        return daemon::start(args);
    }
    let pidfile = directives.word("pidfile")?;
    warnings.extend(fitting::fit(&mut directives));
    let mut plan = mapped::settings(directives, environment)?;
    warnings.extend(variables::check_password(&plan, environment)?);
    plan.warnings.extend(warnings);
    if is_check {
        return check(&plan);
    }
    let _pidfile = pidfile.and_then(|path| daemon::PidFile::write(path, &mut plan.warnings));
    start(plan)
}
