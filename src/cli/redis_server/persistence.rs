//! The directives that say where a Redis has its files, and when it writes them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use netdb_config::Storage;
use netdb_runtime::saving::{RedisFiles, SavePolicy, SaveRules, Saver};
use netdb_server::scripts::records::libraries_in;

use super::directives::{Directive, Directives};
use crate::cli::failure::Result;

pub struct Persistence {
    files: RedisFiles,
    policy: SavePolicy,
}

impl Persistence {
    /// Takes the directives. The process must be in the directory `dir` already.
    pub fn take(directives: &mut Directives, is_append_only: bool) -> Result<Self> {
        let mut named = |name, default: &str| {
            directives
                .take(name)
                .map_or(Ok(default.to_owned()), |one| file_name(&one, default))
        };
        let files = RedisFiles {
            dir: std::env::current_dir()?,
            dbfilename: named("dbfilename", "dump.rdb")?,
            appenddirname: named("appenddirname", "appendonlydir")?,
            appendfilename: named("appendfilename", "appendonly.aof")?,
        };
        let read = |save: &Directive| {
            match &*save.values.join(" ") {
                // The quotes of `--save ""` stay where no shell has read them.
                "\"\"" | "''" => "".parse(),
                text => text.parse(),
            }
            .map_err(|why| save.refused(why))
        };
        let given: Vec<SaveRules> = directives
            .take_all("save")
            .iter()
            .map(read)
            .collect::<Result<_>>()?;
        let rules = given
            .into_iter()
            .reduce(SaveRules::and)
            .unwrap_or_else(SaveRules::of_redis);
        Ok(Self {
            files,
            policy: SavePolicy {
                rules,
                is_append_only,
            },
        })
    }

    /// Whether a Redis would write nothing by itself.
    pub fn wants_no_disk(&self) -> bool {
        self.policy.rules.is_empty() && !self.policy.is_append_only
    }

    /// The files of a Redis that are there, first the one that it would load.
    pub fn found(&self) -> Vec<PathBuf> {
        self.files.loadable(self.policy.is_append_only)
    }

    pub fn into_saver(self, storage: &Storage) -> Arc<Saver> {
        let data = match storage {
            Storage::Directory(data) => Some(data.as_path()),
            Storage::DefaultDirectory | Storage::Memory => None,
        };
        let is_valkey = std::env::args_os()
            .take(2)
            .any(|word| Path::new(&word).ends_with("valkey-server"));
        Arc::new(Saver::new(
            self.files,
            self.policy,
            data,
            is_valkey,
            libraries_in,
        ))
    }
}

fn file_name(directive: &Directive, default: &str) -> Result<String> {
    match directive.only_value()? {
        "" => Ok(default.to_owned()),
        name if Path::new(name).file_name().is_some_and(|last| last == name) => Ok(name.to_owned()),
        _ => Err(directive.refused("it takes a name, not a path; give the directory as dir")),
    }
}
