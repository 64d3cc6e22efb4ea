//! The command line: parses the arguments and returns the exit status.
//!
//! An invalid request gives exit status 2 and one line on standard error, which says what is wrong
//! and what would be right. A failure while running gives exit status 1. The environment is passed
//! in as a value, so that tests need not change the variables of the process.

#[macro_use]
mod messages;

mod allocator;
mod args;
mod directory;
mod failure;
mod generate;
mod key;
mod listeners;
mod log;
mod moving;
mod overwrite;
mod place;
mod progress;
mod ready;
mod redis_server;
mod remote;
mod restart;
mod scratch;
mod settings;
mod start;
mod stopping;
mod supervisor;
mod terminal;
mod transfer;
mod users;
mod volume;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;

pub use settings::environment::Environment;

use args::{CliCommand, KeyCommand, NodeArg, ParsedArgs};
use failure::Result;

/// Runs the program and returns its exit status.
pub fn run(args: impl IntoIterator<Item = OsString>, environment: Environment) -> ExitCode {
    let args = Vec::from_iter(args);
    let ended = match args
        .iter()
        .take(2)
        .position(|word| redis_server::is_its_name(word))
    {
        Some(at) => redis_server::run(&args[at + 1..], &environment),
        None => dispatch(args, &environment),
    };
    ExitCode::from(ended.unwrap_or_else(|failure| {
        failure.tell();
        failure.status
    }))
}

fn dispatch(args: Vec<OsString>, environment: &Environment) -> Result<u8> {
    let command = match args::parse(args)? {
        ParsedArgs::Run(command) => command,
        ParsedArgs::Text(text) => {
            // An error is ignored: the reader has closed the pipe and needs no more.
            let _ = std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes());
            return Ok(0);
        }
    };
    let at =
        |NodeArg { node, login }| remote::endpoint("--node", node.as_deref(), &login, environment);
    match command {
        CliCommand::Start(args) => {
            let plan = settings::resolve(&args, environment)?;
            if args.is_check() {
                settings::check::check(&plan)
            } else {
                start::start(plan)
            }
        }
        CliCommand::Repl { node, login } => remote::repl(node.as_deref(), &login, environment),
        CliCommand::Exec { node, words } => remote::exec(at(node)?, words),
        CliCommand::Backup { node, args } => transfer::backup(&at(node)?, &args),
        CliCommand::Restore { node, args } if args.overwrite => {
            overwrite::restore(&at(node)?, &args)
        }
        CliCommand::Restore { node, args } => transfer::restore(&at(node)?, &args),
        CliCommand::Import { node, args } => moving::import(&at(node)?, &args),
        CliCommand::Export { node, args } => moving::export(&at(node)?, &args),
        CliCommand::Plan { node, join, leave } => {
            remote::exec(at(node)?, place::plan(&join, leave)?)
        }
        CliCommand::Rebalance { node, how } => place::rebalance(&at(node)?, how),
        CliCommand::Replicas {
            node,
            yes,
            accept_sharding,
            count,
        } => place::replicas(&at(node)?, count, yes, accept_sharding),
        CliCommand::Decisions { node, args } => place::decisions(at(node)?, &args),
        CliCommand::Regions { node, args } => place::regions(at(node)?, &args),
        CliCommand::Merge { node, yes, address } => place::merge(&at(node)?, &address, yes),
        CliCommand::Leave {
            node, cancel: true, ..
        } => remote::exec(at(node)?, ["leave", "cancel"]),
        CliCommand::Leave {
            node, force, yes, ..
        } => place::leave(&at(node)?, force, yes),
        CliCommand::Remove {
            node,
            accept_loss,
            name,
        } => {
            let flag = accept_loss.then_some("--accept-loss");
            remote::exec(at(node)?, ["remove", &name].into_iter().chain(flag))
        }
        CliCommand::Verify { partitions, path } if path.is_dir() => {
            directory::verify(&path, partitions)
        }
        CliCommand::Verify { path, .. } => transfer::verify(&path),
        CliCommand::Repair {
            accept_loss,
            partitions,
            dir,
        } => directory::repair(&dir, partitions, accept_loss),
        CliCommand::Key { how } => new_key(how),
        CliCommand::Generate { dir } => generate::generate(args::definition(), &dir),
    }
}

fn new_key(how: KeyCommand) -> Result<u8> {
    let KeyCommand::New {
        passphrase_file,
        cluster,
        file,
    } = how;
    let key = match passphrase_file {
        Some(path) => key::stretched(&settings::files::passphrase(&path)?.0, &cluster)?,
        None => key::random(),
    };
    key::create(&file, key)
}
