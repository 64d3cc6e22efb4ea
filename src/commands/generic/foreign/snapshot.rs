//! `SYNC` as `redis-cli --rdb` uses it: all keys and functions as an RDB file, and nothing after it.
//!
//! The file is sent while the keys are read, so a mark tells its end. After a failure the connection
//! ends without that mark.

use std::collections::HashSet;

use crate::rows::{CommandResult, flags};
use bytes::Bytes;
use netdb_config::log::warn;
use netdb_core::object::DATABASES;

use netdb_resp::rdb::{RdbWriter, command, library_sources, scan_page};
use netdb_runtime::own_task;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use rand::RngExt;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_128;

use super::inner::InnerClient;
use super::translation::refusal;
use crate::refusal::bail;

/// The file goes to the connection in pieces of about this length, of which one waits.
const PIECE_BYTES: usize = 64 * 1024;

pub(crate) const COMMANDS: &[Spec] = &[
    Spec::NONE
        .command(
            "replconf",
            flags!(ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY),
        )
        .since("3.0.0")
        .args(&[Arg::new("option", "string").optional().multiple()])
        .summary("Says which snapshot SYNC is to send.")
        .run(configure),
    Spec::NONE
        .command(
            "sync",
            flags!(ADMIN | NOSCRIPT | NO_ASYNC_LOADING | NO_MULTI),
        )
        .summary("Sends all data as an RDB file, as for redis-cli --rdb.")
        .run(sync),
];

fn configure(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    if args.len().is_multiple_of(2) {
        return Err(Failure::SYNTAX);
    }
    let (is_all, has_no_keys) = &mut context.session.snapshot_wishes;
    for at in (1..args.len()).step_by(2) {
        *is_all |= args.is(at, "rdb-only") && args.is(at + 1, "1");
        *has_no_keys |= args.is(at, "rdb-filter-only");
    }
    Ok(Outcome::OK)
}

fn sync(context: &mut Context<'_>, _: &mut Args) -> CommandResult {
    let (true, has_no_keys) = context.session.snapshot_wishes else {
        bail!(
            "ERR no Redis can be a replica of netdb; redis-cli --rdb FILE (6.2 or later) takes a \
             snapshot"
        );
    };
    let (pieces, download) = mpsc::channel(1);
    (context.session.download, context.session.closing) = (Some(download), true);
    let mut snapshot = RdbSnapshot {
        here: InnerClient::of(context),
        writer: RdbWriter::new(context.node.operator().has_expiring_fields()),
        unsent: Vec::new(),
        weight_max: context.shared.client_memory.bytes_max(),
        pieces,
    };
    tokio::spawn(own_task(async move {
        let mark = format!("{:040x}", rand::rng().random::<u128>());
        snapshot.unsent.extend(format!("$EOF:{mark}\r\n").bytes());
        match snapshot.write(has_no_keys).await {
            Ok(()) => {
                let last = [snapshot.unsent, snapshot.writer.finish(), mark.into_bytes()].concat();
                // A client that has gone needs no more.
                let _ = snapshot.pieces.send(last.into()).await;
            }
            Err(failure) => warn!(why = failure.line(), "a snapshot for a client has failed"),
        }
    }));
    Ok(Outcome::SILENT)
}

struct RdbSnapshot {
    here: InnerClient,
    writer: RdbWriter,
    unsent: Vec<u8>,
    /// Most memory for one value.
    weight_max: usize,
    pieces: mpsc::Sender<Bytes>,
}

impl RdbSnapshot {
    async fn write(&mut self, has_no_keys: bool) -> Result<(), Failure> {
        let libraries = self
            .here
            .call(command("FUNCTION LIST WITHCODE", []))
            .await?;
        for source in library_sources(&libraries).map_err(refusal)? {
            self.writer.library(&source);
        }
        for database in (0..DATABASES).filter(|_| !has_no_keys) {
            self.write_database(database).await?;
        }
        Ok(())
    }

    async fn write_database(&mut self, database: u8) -> Result<(), Failure> {
        self.here
            .call(command("SELECT", [&database.to_string().into()]))
            .await?;
        let (mut cursor, mut seen) = (Some(Bytes::from("0")), HashSet::new());
        while let Some(from) = cursor {
            let page = self.here.call(command("SCAN ? COUNT 256", [&from])).await?;
            let keys;
            (cursor, keys) = scan_page(&page).map_err(refusal)?;
            if seen.is_empty() && !keys.is_empty() {
                self.writer.database(database.into());
            }
            // A scan may repeat a key, and Redis refuses a file that does.
            for key in keys.iter().filter(|key| seen.insert(xxh3_128(key))) {
                let value = self.here.read(key, self.weight_max).await?;
                if self.writer.key(key, &value) > 0 {
                    bail!(
                        "ERR fields expire that this node did not have at the beginning; use \
                         netdb export --field-expiry"
                    );
                }
                self.unsent.append(&mut self.writer.take());
                if self.unsent.len() >= PIECE_BYTES {
                    let sent = self
                        .pieces
                        .send(std::mem::take(&mut self.unsent).into())
                        .await;
                    sent.map_err(|_| Failure::err("the client has gone"))?;
                }
            }
        }
        Ok(())
    }
}
