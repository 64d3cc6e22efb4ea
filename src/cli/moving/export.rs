//! `netdb export`: writes a cluster's keys and functions to a file that Redis loads.
//!
//! The node sends a point-in-time snapshot. If it cannot, or the user may not ask for one, the keys
//! are read one by one, after a warning to the operator.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use netdb_config::Endpoint;
use netdb_repl::{bytes, counted};
use netdb_resp::rdb::{RdbDialect, RdbSummary, RdbWriter};
use netdb_resp::{ReplyDecoder, Value};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_128;

use super::copy::KeyCopy;
use super::link::{DataLink, keys_since};
use super::spool::send;
use crate::cli::args::ExportArgs;
use crate::cli::failure::{ExitContext, Result};
use crate::cli::progress::ProgressBar;
use crate::cli::remote::remark;
use crate::cli::transfer::target::Target;

/// How long the node may be silent: it waits for other downloads, and counts a large collection first.
const SILENCE_MAX: Duration = Duration::from_secs(600);

/// Bytes reserved for one read: enough for several of the pieces that the node sends.
const READ_BYTES: usize = 256 * 1024;

/// Exports the cluster of `node`.
///
/// # Errors
/// On an error, the file is unchanged.
pub fn export(node: &Endpoint, args: &ExportArgs) -> Result<u8> {
    Target::fill(&args.file, args.force, |target| write(node, target, args))
}

async fn write(node: &Endpoint, mut target: Target, args: &ExportArgs) -> Result {
    let begun = Instant::now();
    let summary = match download(node, &mut target, args.field_expiry).await? {
        Ok(summary) => summary,
        Err(refusal) => {
            remark(&format!(
                "The file will not be a point-in-time snapshot: {}. Keys are read one by one, so \
                 stop the writers if scripts, transactions or moves must be complete in it.",
                refusal.trim_start_matches("ERR ")
            ));
            read_keys(node, &mut target, args.field_expiry).await?
        }
    };
    target.keep()?;
    say!(
        "Exported to {}: {}.",
        args.file.display(),
        keys_since(summary.keys, begun)
    )?;
    summary
        .warnings()
        .try_for_each(|warning| say!("{warning}"))?;
    if summary.lost_expiries > 0 {
        say!(
            "The expiry of {} is left out; --field-expiry keeps it, for Redis 7.4 and later.",
            counted(summary.lost_expiries, "hash field")
        )?;
    }
    Ok(())
}

/// Writes the file that the node sends. The inner error is the node's refusal, which comes before
/// anything is written.
async fn download(
    node: &Endpoint,
    target: &mut Target,
    has_field_expiry: bool,
) -> Result<Result<RdbSummary, String>> {
    let mut client = DataLink::connect(node).await?.into_client();
    let wish = if has_field_expiry {
        "field-expiry"
    } else {
        "plain"
    };
    if let Value::Error(refusal) = client.call(&["REPLCONF", "netdb-export", wish]).await? {
        return Ok(Err(refusal.to_string()));
    }
    let (mut stream, mut buffer, name) = (client.into_stream(), BytesMut::new(), node.to_string());
    send(&mut stream, &["SYNC"]).await.of(&name)?;
    match next_reply(&mut stream, &mut buffer).await.of(&name)? {
        Value::Error(refusal) => return Ok(Err(refusal.to_string())),
        readers => remark(&format!(
            "The file will be a point-in-time snapshot, and load in {}.",
            readers.as_bytes().unwrap_or_default().escape_ascii()
        )),
    }
    let (mut progress, mut length) = (ProgressBar::new(), 0);
    loop {
        match next_reply(&mut stream, &mut buffer).await.of(&name)? {
            Value::Bulk(piece) => {
                target.write(&piece)?;
                length += piece.len() as u64;
                progress.wait(&format!("exporting: {}", bytes(length)));
            }
            Value::Error(why) => return Err(broken!("{name}: {why}")),
            last => {
                progress.clear();
                return summary_in(last)
                    .map(Ok)
                    .ok_or_else(|| broken!("{name} sent data that is not an RDB file"));
            }
        }
    }
}

async fn next_reply(stream: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> Result<Value> {
    let mut decoder = ReplyDecoder::default();
    loop {
        if let Some(reply) = decoder.decode(buffer).map_err(|error| broken!("{error}"))? {
            return Ok(reply);
        }
        buffer.reserve(READ_BYTES);
        let read = timeout(SILENCE_MAX, stream.read_buf(buffer)).await;
        if read.map_err(|_| broken!("no answer within {SILENCE_MAX:?}"))?? == 0 {
            return Err(broken!("the connection ended before the file did"));
        }
    }
}

fn summary_in(reply: Value) -> Option<RdbSummary> {
    let Value::Array(items) = reply else {
        return None;
    };
    let [
        Value::Integer(keys),
        Value::Integer(lost),
        disputed,
        with_twins,
    ] = &items[..]
    else {
        return None;
    };
    let key = |item: &Value| Some(item.as_bytes()?.to_vec().into());
    Some(RdbSummary {
        keys: keys.unsigned_abs(),
        lost_expiries: lost.unsigned_abs(),
        disputed: key(disputed),
        with_twins: key(with_twins),
    })
}

async fn read_keys(
    node: &Endpoint,
    target: &mut Target,
    has_field_expiry: bool,
) -> Result<RdbSummary> {
    let dialect = if has_field_expiry {
        RdbDialect::Redis74
    } else {
        RdbDialect::Redis7
    };
    say!("It will load in {}.", dialect.readers())?;
    let mut writer = RdbWriter::new(dialect);
    for source in DataLink::connect(node).await?.libraries().await? {
        writer.library(&source);
    }
    let mut keys = KeyCopy::of(node, "exporting", None, None)
        .await?
        .of_whole_values();
    let (mut current, mut seen) = (None, HashSet::new());
    while let Some((database, values)) = keys.next().await? {
        if current.replace(database) != Some(database) {
            writer.database(database);
            seen.clear();
        }
        // A scan may repeat a key, and Redis refuses a file that does.
        for (key, value) in values
            .whole
            .iter()
            .filter(|(key, _)| seen.insert(xxh3_128(key)))
        {
            writer.key(key, value.ends_at_ms(), value.parts());
        }
        target.write(&writer.piece().unwrap_or_default())?;
    }
    let (last, summary) = writer.finish();
    target.write(&last).map(|()| summary)
}
