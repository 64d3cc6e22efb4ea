//! The content of the RDB file that a command asks for: a point-in-time snapshot of this node's
//! data, or on a node that does not hold all keys, one key after another from their owners.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_config::log::warn;
use netdb_core::object::DATABASES;
use netdb_node::snapshot::{RdbSink, SnapshotError};
use netdb_resp::rdb::{RdbDialect, RdbPart, RdbWriter, command, scan_page};
use netdb_runtime::Handle;
use netdb_runtime::saving::RdbSource;
use netdb_server::failure::Failure;
use netdb_server::scripts::records::libraries_in;
use netdb_server::spec::Context;
use netdb_server::state::ServerState;
use xxhash_rust::xxh3::xxh3_128;

use super::inner::InnerClient;
use crate::generic::payload::refusal;

/// The memory for the hash of a key that was written, while the table of such hashes grows.
const SEEN_KEY_BYTES: usize = 40;

const NO_ROOM: &str = "OOM the largest value and the names of all keys need more than is free of half \
                       of --client-memory: use netdb export";

/// All that is needed to read the data after the command has returned.
pub(crate) struct RdbContent {
    node: Handle,
    shared: Arc<ServerState>,
    client: InnerClient,
}

impl RdbContent {
    pub(crate) fn of(context: &Context<'_>) -> Self {
        let (node, shared) = context.detached();
        Self {
            node,
            shared,
            client: InnerClient::of(context),
        }
    }

    /// All functions and keys.
    pub(crate) async fn all(mut self) -> Result<RdbSource, SnapshotError> {
        let for_expiries = dialect_for_expiries(&self.node);
        match RdbSource::of_moment(&self.node, libraries_in, for_expiries).await {
            Err(why @ SnapshotError::NotHeld) => warn!(
                "{why}, so its RDB file is not a point-in-time snapshot: it may have only part of \
                 a script, transaction or move that runs meanwhile"
            ),
            source => return source,
        }
        let has_expiries = self.node.operator().has_expiring_fields();
        let dialect = if has_expiries {
            for_expiries
        } else {
            RdbDialect::Redis7
        };
        let libraries = libraries(&self.node, &self.shared).await?;
        Ok(RdbSource::key_by_key(
            dialect,
            libraries,
            move |writer, sink| {
                (0..DATABASES).try_for_each(|database| {
                    self.write_database(database, has_expiries, writer, sink)
                })
            },
        ))
    }

    /// The functions alone.
    pub(super) async fn functions(self) -> Result<RdbSource, SnapshotError> {
        let libraries = libraries(&self.node, &self.shared).await?;
        Ok(RdbSource::key_by_key(
            RdbDialect::Redis7,
            libraries,
            |_, _| Ok(()),
        ))
    }

    /// Writes the keys of one database. It blocks the thread.
    fn write_database(
        &mut self,
        database: u8,
        has_expiries: bool,
        writer: &mut RdbWriter,
        sink: RdbSink<'_>,
    ) -> Result<(), SnapshotError> {
        let (client, mut memory) = (&mut self.client, self.shared.client_memory.keep());
        wait_for(client.call(command("SELECT", [&database.to_string().into()])))?;
        let (mut cursor, mut seen) = (Some(Bytes::from("0")), HashSet::new());
        while let Some(from) = cursor {
            let keys;
            (cursor, keys) = wait_for(async {
                scan_page(&client.call(command("SCAN ? COUNT 256", [&from])).await?)
                    .map_err(refusal)
            })?;
            if seen.is_empty() && !keys.is_empty() {
                writer.database(database.into());
            }
            let seen_bytes = (seen.len() + keys.len()) * SEEN_KEY_BYTES;
            // A scan may repeat a key, and Redis refuses a file that does.
            for key in keys.iter().filter(|key| seen.insert(xxh3_128(key))) {
                let value = wait_for(client.read_while(key, |weight| {
                    memory
                        .resize(seen_bytes + weight)
                        .map_err(|_| Failure::new(NO_ROOM))
                }))?;
                let expires = |part| matches!(part, &RdbPart::Field(.., Some(_)));
                if !has_expiries && value.parts().iter().any(expires) {
                    let why = "hash fields were given an expiry after the snapshot began; use \
                               netdb export --field-expiry";
                    return Err(SnapshotError::Failed(why.to_owned()));
                }
                writer.key(key, value.ends_at_ms(), value.parts());
                writer.piece().map_or(Ok(()), &mut *sink)?;
            }
        }
        Ok(())
    }
}

/// The dialect of a node's files while fields of hashes expire.
pub(crate) fn dialect_for_expiries(node: &Handle) -> RdbDialect {
    (node.settings().saver()).map_or(RdbDialect::Redis74, |saver| saver.dialect_for_expiries())
}

async fn libraries(node: &Handle, shared: &ServerState) -> Result<Vec<Bytes>, SnapshotError> {
    let all = shared.scripts.libraries().all(node).await?;
    Ok(all.iter().map(|one| one.script.source.clone()).collect())
}

fn wait_for<T>(step: impl Future<Output = Result<T, Failure>>) -> Result<T, SnapshotError> {
    let done = tokio::runtime::Handle::current().block_on(step);
    done.map_err(|failure| SnapshotError::Failed(failure.line().to_owned()))
}
