//! `netdb import` and `netdb export`: data from and to Redis.
//!
//! Data enters and leaves the cluster by ordinary commands. An import does not rely on their
//! replies: it compares every key with the source, and copies again what differs. That also mends a
//! write that timed out, a command that only the source knows, and a key that expired here before
//! its new expiry arrived.

mod append_only;
mod belongings;
mod changes;
mod copy;
mod destination;
mod export;
mod file;
mod limit;
mod link;
mod live;
mod manifest;
mod pass;
mod pieces;
mod replica;
mod shards;
mod spool;
mod stretch;
mod switch;

use std::path::Path;

use netdb_config::{AddressError, Endpoint, MEMORY_BUDGET_MIN};

use super::allocator;
use super::args::{ImportArgs, LoginArg};
use super::failure::Result;
use super::remote::{endpoint, runtime};
use super::scratch::ScratchRoom;
use super::settings::environment::Environment;
use super::terminal::signals::unless_ended;

pub use copy::KeyCopy;
pub use destination::ImportDestination;
pub use export::export;
pub use file::import_files;
pub use link::shown;

const REDIS_PORT: u16 = 6379;

/// Copies a running server or a file into the cluster of `node`.
///
/// # Errors
/// If the cluster does not have all keys of the source in the end.
pub fn import(node: &Endpoint, args: &ImportArgs) -> Result<u8> {
    // An import holds little, and huge pages would double its memory.
    allocator::fit_to_budget(MEMORY_BUDGET_MIN);
    let runtime = runtime()?;
    let Some(url) = args.source.to_str().filter(|text| text.contains("://")) else {
        if args.with_settings {
            return Err(usage!(
                "a file has no users or settings; leave out --with-settings"
            ));
        }
        let room = ScratchRoom::temporary();
        runtime.block_on(unless_ended(
            import_files(Path::new(&args.source), node, args.merge, &room, &[]),
            "",
        ))?;
        return Ok(0);
    };
    let login = LoginArg {
        password_file: args.source_password_file.clone(),
        tls_ca: args.source_tls_ca.clone(),
        tls_cert: args.source_tls_cert.clone(),
        tls_key: args.source_tls_key.clone(),
    };
    // The environment is not used: its variables hold the node's password, which the source must
    // not get.
    let source = endpoint(
        "SOURCE",
        Some(&with_port(url)),
        &login,
        &Environment::default(),
    )?;
    runtime
        .block_on(switch::import(&source, node, args))
        .map_err(|mut error| {
            // The client's errors advise the node's TLS options; the source has its own.
            if !error.words.contains(&node.address.to_string()) {
                error.words = error.words.replace(" --tls-", " --source-tls-");
            }
            error
        })?;
    Ok(0)
}

/// Adds the default port of Redis to a URL that has no port.
fn with_port(url: &str) -> String {
    match url.parse::<Endpoint>() {
        Err(AddressError::NoPort) => format!(
            "{}:{REDIS_PORT}",
            url.trim_end_matches("/0").trim_end_matches('/')
        ),
        _ => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_without_a_port_has_that_of_redis() {
        assert_eq!(with_port("rediss://:p@old/0"), "rediss://:p@old:6379");
        assert_eq!(with_port("redis://old:1"), "redis://old:1");
    }
}
