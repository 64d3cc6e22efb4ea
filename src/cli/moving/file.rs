//! `netdb import FILE`. The file is read three times: to check it, to copy it, and to compare.

use std::fs::File;
use std::io::{self, Read};
use std::mem::take;
use std::path::Path;
use std::time::Instant;

use bytes::{BufMut, Bytes, BytesMut};
use netdb::config::{Endpoint, without_password};
use netdb::rdb::{RdbDecoder, RdbError, RdbRecord, RdbValue};
use netdb::repl::wall_ms;

use super::destination::{ImportDestination, unreadable};
use super::link::{KEYS_AT_ONCE, WEIGHT_AT_ONCE, keys_since};
use crate::cli::failure::ExitError;
use crate::cli::progress::ProgressBar;
use crate::cli::remote::say;

/// Bytes that are read at once; the progress is shown in between.
const READ_BYTES: u64 = 256 * 1024;

pub async fn import(path: &Path, node: &Endpoint, merges: bool) -> Result<(), ExitError> {
    let mut pass = FilePass::open(path, "checking")?;
    let mut destination = ImportDestination::connect(node, merges).await?;
    let unwritten = |error: ExitError| error.after("nothing was imported");
    while let Some(record) = pass.next().map_err(unwritten)? {
        if let RdbRecord::Database(database) = record {
            destination
                .flushed()
                .await?
                .select(database)
                .await
                .map_err(unwritten)?;
        }
    }
    destination.select(0).await?;
    pass = FilePass::open(path, "copying")?;
    while let Some(record) = pass.next()? {
        destination.load(record).await?;
    }
    destination.flushed().await?;
    say(&format!("Copied {}.", keys_since(pass.keys, pass.begun)))?;
    let living = compare(FilePass::open(path, "comparing")?, &mut destination).await?;
    destination.conclude(living).await
}

/// Returns the number of keys that have not expired.
async fn compare(
    mut pass: FilePass<'_>,
    destination: &mut ImportDestination,
) -> Result<u64, ExitError> {
    let (mut database, mut wanted, mut weight, mut living) = (0, Vec::new(), 0, 0);
    let (mut key, mut value) = (Bytes::new(), RdbValue::default());
    while let Some(record) = pass.next()? {
        let leaves_database = matches!(record, RdbRecord::Database(_));
        if leaves_database || wanted.len() >= KEYS_AT_ONCE || weight >= WEIGHT_AT_ONCE {
            destination.mend(database, take(&mut wanted)).await?;
            weight = 0;
        }
        match record {
            RdbRecord::Database(next) => database = next,
            RdbRecord::Key(next, ends_at_ms) => (key, value.ends_at_ms) = (next, ends_at_ms),
            RdbRecord::Parts(parts) => value.extend(parts).map_err(|error| pass.failure(&error))?,
            RdbRecord::KeyEnd => {
                weight += value.weight();
                living += u64::from(!value.is_like(&RdbValue::default(), wall_ms()));
                wanted.push((take(&mut key), take(&mut value)));
            }
            RdbRecord::Library(_) | RdbRecord::Skipped(_) | RdbRecord::End => {}
        }
    }
    destination.mend(database, wanted).await?;
    say(&format!("Compared {}.", keys_since(pass.keys, pass.begun)))?;
    Ok(living)
}

/// One reading of the file, with its progress.
struct FilePass<'a> {
    path: &'a Path,
    purpose: &'static str,
    file: File,
    length: u64,
    buffer: BytesMut,
    decoder: RdbDecoder,
    keys: u64,
    begun: Instant,
    progress: ProgressBar,
}

impl<'a> FilePass<'a> {
    fn open(path: &'a Path, purpose: &'static str) -> Result<Self, ExitError> {
        let opened = path.metadata().and_then(|found| match found.is_file() {
            true => Ok((File::open(path)?, found.len())),
            false => Err(io::Error::other("it is no regular file")),
        });
        let (file, length) = opened.map_err(|error| {
            ExitError::usage(format!(
                "{} cannot be read: {error}; give an RDB file, or redis://HOST:PORT",
                without_password(&path.to_string_lossy())
            ))
        })?;
        Ok(Self {
            path,
            purpose,
            file,
            length,
            buffer: BytesMut::new(),
            decoder: RdbDecoder::default(),
            keys: 0,
            begun: Instant::now(),
            progress: ProgressBar::new(),
        })
    }

    fn next(&mut self) -> Result<Option<RdbRecord>, ExitError> {
        loop {
            match self
                .decoder
                .decode(&mut self.buffer)
                .map_err(|error| self.failure(&error))?
            {
                None => self.read()?,
                // An append-only file may begin like an RDB file; its later writes would be missed.
                Some(RdbRecord::End) if self.decoder.position() < self.length => {
                    let rest = RdbError::Unsupported("more data after its end".to_owned());
                    return Err(self.failure(&rest));
                }
                Some(RdbRecord::End) => {
                    self.progress.clear();
                    return Ok(None);
                }
                Some(record) => {
                    self.keys += u64::from(record == RdbRecord::KeyEnd);
                    return Ok(Some(record));
                }
            }
        }
    }

    fn read(&mut self) -> Result<(), ExitError> {
        self.progress.tell(
            self.purpose,
            self.decoder.position(),
            self.length,
            &keys_since(self.keys, self.begun),
        );
        // Doubling, because the decoder begins an incomplete record anew.
        let mut next = (&self.file).take(READ_BYTES.max(self.buffer.len() as u64));
        match io::copy(&mut next, &mut (&mut self.buffer).writer()) {
            Ok(0) => Err(self.failure(&RdbError::Short)),
            Ok(_) => Ok(()),
            Err(error) => Err(ExitError::broken(error).of(&self.path.to_string_lossy())),
        }
    }

    fn failure(&self, error: &RdbError) -> ExitError {
        unreadable(&self.decoder, error).of(&self.path.to_string_lossy())
    }
}
