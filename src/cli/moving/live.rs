//! `netdb import redis://…`: copies a server that is being written to, and follows it until the switch.
//!
//! Every key is compared after its last change. Most of that happens while programs still use the
//! source, so that the switch takes only as long as the keys that were written last.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netdb::config::Endpoint;
use netdb::rdb::{CommandWords, RdbRecord, command};
use netdb::repl::{bytes, counted};
use tokio::time::sleep;

use super::changes::{UncomparedKeys, database_in, written_keys};
use super::destination::ImportDestination;
use super::link::{DataLink, KeyTour, keys_since};
use super::replica::RedisReplica;
use super::stretch::ChangeStretch;
use crate::cli::failure::ExitError;
use crate::cli::progress::ProgressBar;
use crate::cli::remote::say;
use crate::cli::terminal::signals::Signals;

/// Pause between two looks at the source's offset.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// How long a source must get no writes until its programs count as stopped.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// The import is in step if it applies all changes that wait within this time.
const IN_STEP_TIME: Duration = Duration::from_secs(1);

/// After comparing changed keys, the source is left alone for so many times as long.
const REST_FACTOR: u32 = 2;

/// Keys or changes between two reports of the progress, whose text takes time to make.
const TELL_EVERY: u64 = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ImportPhase {
    Copying,
    InStep,
    Switching,
}

pub async fn import(
    source: &Endpoint,
    node: &Endpoint,
    merges: bool,
    when_quiet: bool,
) -> Result<(), ExitError> {
    if source.address == node.address {
        return Err(ExitError::usage(
            "the source is the node itself; give --node",
        ));
    }
    let mut signals = Signals::new().map_err(ExitError::broken)?;
    let phase = Cell::new(ImportPhase::Copying);
    let interrupted = async {
        let signal = signals.next().await;
        if signal != "SIGINT" || phase.replace(ImportPhase::Switching) != ImportPhase::InStep {
            return signal;
        }
        signals.insisted().await
    };
    let incomplete = |error: ExitError| error.after("the import is incomplete");
    let work = async {
        let destination = ImportDestination::connect(node, merges).await?;
        let mut link = DataLink::connect(source).await?;
        let total = KeyTour::begin(&mut link).await?.total;
        say(&format!(
            "{source} has {}. Waiting for its snapshot.",
            counted(total, "key")
        ))?;
        let mut import = LiveImport {
            replica: RedisReplica::begin(source).await?,
            source: link,
            destination,
            database: 0,
            stretch: ChangeStretch::default(),
            uncompared: UncomparedKeys::default(),
            changes: 0,
            written: Instant::now(),
            progress: ProgressBar::new(),
        };
        import
            .run(total, &phase, when_quiet)
            .await
            .map_err(incomplete)
    };
    tokio::select! {
        done = work => done,
        signal = interrupted => Err(incomplete(ExitError::broken(format!("ended by {signal}")))),
    }
}

struct LiveImport {
    replica: RedisReplica,
    source: DataLink,
    destination: ImportDestination,
    /// The database of the next change.
    database: u64,
    /// Changes in that database that are not sent yet.
    stretch: ChangeStretch,
    uncompared: UncomparedKeys,
    changes: u64,
    /// When the last change arrived that an expiry cannot have caused.
    written: Instant,
    progress: ProgressBar,
}

impl LiveImport {
    async fn run(
        &mut self,
        total: u64,
        phase: &Cell<ImportPhase>,
        when_quiet: bool,
    ) -> Result<(), ExitError> {
        self.copy(total).await?;
        self.compare_all().await?;
        while self.catch_up().await? > IN_STEP_TIME {}
        // There is still time to change or delete such keys in the source.
        if let Err(failed) = self.destination.check() {
            failed.after("they are tried again at the switch").tell();
        }
        if when_quiet {
            phase.set(ImportPhase::Switching);
            self.say("In step. Waiting until the source gets no writes.")?;
        } else {
            phase.set(ImportPhase::InStep);
            self.say("In step. To switch, stop the programs that write to the source, then press Ctrl-C.")?;
        }
        loop {
            self.follow(phase).await?;
            if self.finish().await? {
                break;
            }
        }
        self.say(&format!("Followed {}.", counted(self.changes, "change")))?;
        let keys = KeyTour::begin(&mut self.source).await?.total;
        self.destination.conclude(keys).await?;
        say("Switch now: start the programs with the address of netdb.")
    }

    async fn copy(&mut self, total: u64) -> Result<(), ExitError> {
        let begun = Instant::now();
        self.keep_connected().await?;
        while let Some(record) = self.replica.record().await? {
            let loaded = self.destination.loaded;
            if record == RdbRecord::KeyEnd && loaded.is_multiple_of(TELL_EVERY) {
                self.progress
                    .tell("copying", loaded, total, &keys_since(loaded, begun));
            }
            self.destination.load(record).await?;
        }
        self.destination.flushed().await?;
        self.database = self.replica.snapshot.database_of_changes();
        self.say(&format!(
            "Copied {}.",
            keys_since(self.destination.loaded, begun)
        ))
    }

    /// A node may close an idle connection, which only a read can make again.
    async fn keep_connected(&mut self) -> Result<(), ExitError> {
        self.destination
            .flushed()
            .await?
            .ask(command("PING", []))
            .await
            .map(drop)
    }

    /// Applies changes until the switch is wanted and the source is quiet.
    async fn follow(&mut self, phase: &Cell<ImportPhase>) -> Result<(), ExitError> {
        let mut compare_at = Instant::now();
        loop {
            let quiet = self.written.elapsed();
            let before = self.written;
            self.catch_up().await?;
            let state = match phase.get() {
                ImportPhase::Switching if quiet >= QUIET_TIME && self.written == before => {
                    return Ok(());
                }
                ImportPhase::Switching => {
                    "waiting until the source gets no writes (Ctrl-C gives up)"
                }
                _ => "in step",
            };
            self.progress.wait(&format!(
                "{state}: {}, the last {} s ago, {} to compare",
                counted(self.changes, "change"),
                self.written.elapsed().as_secs(),
                counted(self.uncompared.count(), "key")
            ));
            let begun = Instant::now();
            if begun >= compare_at
                && let Some((database, mut keys)) = self.uncompared.take()
            {
                while let Some(wanted) = self.source.take_values(database, &mut keys).await? {
                    // Most likely a change is on its way, so copying would be in vain.
                    for (key, _) in self.destination.differing(database, wanted).await? {
                        self.uncompared.add(database, &key);
                    }
                }
                compare_at = Instant::now() + begun.elapsed() * REST_FACTOR;
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Compares what is left. Returns whether the source has stayed quiet.
    async fn finish(&mut self) -> Result<bool, ExitError> {
        let before = self.written;
        for (database, key) in self.destination.failed_keys() {
            self.uncompared.add(*database, key);
        }
        if self.uncompared.are_all {
            self.uncompared = UncomparedKeys::default();
            self.compare_all().await?;
            self.compare_own_keys().await?;
        }
        self.mend_uncompared().await?;
        self.catch_up().await?;
        if self.written != before {
            return Ok(false);
        }
        self.mend_uncompared().await?;
        Ok(true)
    }

    async fn mend_uncompared(&mut self) -> Result<(), ExitError> {
        while let Some((database, keys)) = self.uncompared.take() {
            self.mend(database, keys).await?;
            self.progress.wait(&format!(
                "{} to compare",
                counted(self.uncompared.count(), "key")
            ));
        }
        Ok(())
    }

    /// Compares the source's keys, except those that wait for a comparison anyway.
    async fn compare_all(&mut self) -> Result<(), ExitError> {
        let (begun, mut walk) = (Instant::now(), KeyTour::begin(&mut self.source).await?);
        while let Some((database, mut keys)) = walk.next(&mut self.source).await? {
            self.catch_up().await?;
            keys.retain(|key| !self.uncompared.contains(database, key));
            self.mend(database, keys).await?;
            walk.tell(&mut self.progress, "comparing", walk.done, begun);
        }
        self.say(&format!("Compared {}.", keys_since(walk.done, begun)))
    }

    /// Finds keys that the source no longer has.
    async fn compare_own_keys(&mut self) -> Result<(), ExitError> {
        if self.destination.merges {
            return Ok(());
        }
        let (begun, mut walk) = (
            Instant::now(),
            KeyTour::begin(self.destination.flushed().await?).await?,
        );
        while let Some((database, keys)) = walk.next(self.destination.flushed().await?).await? {
            self.mend(database, keys).await?;
            walk.tell(&mut self.progress, "comparing back", walk.done, begun);
        }
        Ok(())
    }

    /// A copy may have changes that arrive later, and so get them twice. But then its key is
    /// compared again.
    async fn mend(&mut self, database: u64, mut keys: Vec<Bytes>) -> Result<(), ExitError> {
        while let Some(wanted) = self.source.take_values(database, &mut keys).await? {
            self.destination.mend(database, wanted).await?;
        }
        Ok(())
    }

    /// Applies all changes that the source has made by now. Returns how long that took.
    async fn catch_up(&mut self) -> Result<Duration, ExitError> {
        let (begun, goal) = (Instant::now(), self.source_offset().await?);
        self.keep_connected().await?;
        while self.replica.offset < goal {
            if (self.changes + 1).is_multiple_of(TELL_EVERY) && begun.elapsed() > IN_STEP_TIME {
                self.progress.wait(&format!(
                    "catching up: {} behind",
                    bytes(goal - self.replica.offset)
                ));
            }
            let change = self.replica.change().await?;
            self.apply(change).await?;
        }
        self.destination.write(self.stretch.end()).await?;
        self.destination.flushed().await?;
        self.replica.acknowledge();
        Ok(begun.elapsed())
    }

    async fn source_offset(&mut self) -> Result<u64, ExitError> {
        let info = self.source.ask(command("INFO replication", [])).await?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default());
        let field = |name| info.lines().find_map(|line| line.strip_prefix(name));
        if field("master_link_status:") == Some("down") {
            return Err(self
                .source
                .failure("it is a replica that has lost its primary"));
        }
        let offset = field("master_repl_offset:").and_then(|offset| offset.parse().ok());
        offset
            .filter(|offset| *offset >= self.replica.offset)
            .ok_or_else(|| {
                self.source
                    .failure("it has lost its history, as after a restart")
            })
    }

    async fn apply(&mut self, change: CommandWords) -> Result<(), ExitError> {
        match change[0].to_ascii_lowercase().as_slice() {
            // Nobody reads here before the switch, so transactions need not be atomic.
            b"exec" | b"multi" | b"ping" | b"publish" | b"replconf" | b"spublish" => return Ok(()),
            b"select" => {
                self.destination.write(self.stretch.end()).await?;
                let database = change.get(1).and_then(|word| database_in(word));
                self.database =
                    database.ok_or_else(|| self.source.failure("it selects no database"))?;
                return Ok(());
            }
            b"flushall" | b"flushdb" | b"swapdb" if self.destination.merges => {
                let name = change[0].escape_ascii();
                return Err(self.source.failure(format!(
                    "it ran {name}, which would also hit the keys that --merge keeps"
                )));
            }
            // Keys and fields go on expiring, one at a time, in a source that nobody uses.
            b"del" | b"unlink" if change.len() == 2 => {}
            b"hdel" => {}
            _ => self.written = Instant::now(),
        }
        match written_keys(&change, self.database) {
            Some(keys) => keys
                .into_iter()
                .for_each(|(database, key)| self.uncompared.add(database, key)),
            None => self.uncompared.are_all = true,
        }
        self.changes += 1;
        self.destination.select(self.database).await?;
        self.destination.write(self.stretch.add(change)).await
    }

    fn say(&mut self, line: &str) -> Result<(), ExitError> {
        self.progress.clear();
        say(line)
    }
}
