//! Lets a command of several reads see one state of the data, however long it takes (R72).
//!
//! The command begins on the live copies. If it ends at once, and no commit has come between its reads,
//! its answer stands. Otherwise the node takes a snapshot of the command's partitions, or lets another
//! owner take one. The command goes on in that snapshot if nothing has changed so far, and else runs again.
//!
//! Keys with different owners share no moment, so a node that lacks some of them reads each by itself. So
//! does a node whose owners are all unable to take a snapshot for a long time.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_node::ReadSnapshot;
use netdb_node::request::{Consistency, ConsistencyLevel, RequestError};
use netdb_runtime::{CommandCopies, Handle, Patience, ReadMoment, SnapshotReader};
use tokio::time::{sleep, timeout};

use crate::answer::Answer;
use crate::driver::Driver;
use crate::failure::Failure;
use crate::outcome::{Wait, Work};
use crate::spec::{Args, CommandFlags, Context, Keys, Outcome, Spec};
use crate::survey::snapshots::{NoSnapshot, RemoteSnapshot};

/// Most snapshots of one command that writes may spoil. Further ones would be spoiled too, so the command then
/// reads the live copies.
const SPOILED_MAX: usize = 4;

/// Most snapshots that one command may lose to silent owners before it fails: far more than a starved machine
/// loses.
const SILENCES_MAX: usize = 100;

/// How often a command asks the owners for a snapshot, and the pause in between. The command then fails
/// after about ten seconds, as a single read does. A time would also count a pause of this process.
const LOOKS_MAX: usize = 500;
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// For so many looks, only an owner with a lease may take the snapshot. On a starved machine no owner may
/// have one.
const LEASED_LOOKS_MAX: usize = 5;

/// Runs a command that only reads.
pub(crate) fn read_at_one_moment(
    context: &mut Context<'_>,
    row: &'static Spec,
    args: &mut Args,
) -> Result<Outcome, Failure> {
    context.release();
    let (requests, words) = (context.node.requests(), args.all().to_vec());
    let (moment, consistency) = (ReadMoment::now(requests), context.consistency());
    if context.node.operator().has_regions()
        && !CommandCopies::of(requests, partitions(context, row, &words)).are_whole()
    {
        moment.miss();
    }
    let node = context.node.at(&moment);
    let first = row.run_body(
        &mut Context::new(&node, context.shared, context.session),
        args,
    )?;
    let wait = match &first {
        // A quorum read of values merges several copies, which have no common moment.
        Outcome::Later(_, Wait::Replies) if consistency.read != ConsistencyLevel::One => {
            return Ok(first);
        }
        _ if !moment.is_kept() => Wait::Steps,
        // An owner may answer a forwarded read with only some of the values, and then further reads follow.
        Outcome::Later(_, wait @ (Wait::Steps | Wait::Replies)) => *wait,
        _ => return Ok(first),
    };
    let partitions = partitions(context, row, &words);
    // Another owner has the client's earlier writes only if each was acknowledged under leases.
    let may_ask_others = consistency.write != ConsistencyLevel::One
        && !context.session.transaction.is_running()
        && (partitions.len() == 1 || !requests.is_sharded());
    if !may_ask_others && !partitions.iter().all(|id| requests.owns(*id)) {
        return Ok(first);
    }
    let driver = Driver::for_client(context);
    let read = PendingRead { driver, row, words };
    let source = SnapshotSource {
        node: context.node.clone(),
        partitions,
        consistency,
        may_ask_others,
    };
    let work = read.finish(source, moment, Box::pin(first.settled()));
    Ok(Outcome::Later(Box::pin(work), wait))
}

/// The partitions that a call may read.
fn partitions(context: &Context<'_>, row: &Spec, words: &[Bytes]) -> Vec<PartitionId> {
    let requests = context.node.requests();
    let has_pattern =
        row.is(CommandFlags::SORTS) && words.iter().skip(2).any(|word| word.contains(&b'*'));
    if row.keys == Keys::NONE || has_pattern && !requests.is_sharded() {
        return requests.keyspace().all().collect();
    }
    context.partitions_of(&row.keys.among(words).unwrap_or_default())
}

/// A command whose first run has not ended at once, or has seen several states.
struct PendingRead {
    driver: Driver,
    row: &'static Spec,
    words: Vec<Bytes>,
}

impl PendingRead {
    async fn finish(
        mut self,
        source: SnapshotSource,
        mut moment: Arc<ReadMoment>,
        mut run: Work,
    ) -> Result<Answer, Failure> {
        // A command that only waits for its first read may need no other.
        let ended =
            poll_fn(
                |task| match (!moment.has_several_reads()).then(|| run.as_mut().poll(task)) {
                    Some(Poll::Ready(answer)) => Poll::Ready(Some(answer)),
                    _ if moment.has_several_reads() => Poll::Ready(None),
                    _ => Poll::Pending,
                },
            );
        match ended.await {
            Some(answer) if moment.is_kept() => return answer,
            Some(answer) => run = Box::pin(async { answer }),
            None => {}
        }
        let (node, ids, mut first) = (&source.node, &source.partitions, Some(run));
        let copies = CommandCopies::of(node.requests(), ids.clone());
        let (mut spoiled, mut silences) = (0, 0);
        while spoiled < SPOILED_MAX {
            // On a starved machine every owner misses heartbeats, and each snapshot would be lost.
            let patience = if silences > 0 {
                Patience::Full
            } else {
                Patience::OneHeartbeat
            };
            let Some(snapshot) = source.take(&copies, patience).await? else {
                break;
            };
            let lasts =
                matches!(snapshot, TakenSnapshot::Here(_)) && moment.lasts(node.requests(), ids);
            let reader = |wall_ms| match snapshot {
                TakenSnapshot::Here(snapshot) => copies.reader(snapshot, wall_ms),
                TakenSnapshot::OnOwner(reader) => reader,
            };
            let answer = if let Some(run) = first.take().filter(|_| lasts) {
                moment.pin(ids, reader(moment.wall_ms()));
                run.await
            } else {
                let wall_ms = node.wall_ms();
                moment = moment.again(wall_ms, ids, reader(wall_ms));
                self.run_on(&node.at(&moment)).await
            };
            match moment.loss() {
                None if moment.is_kept() => return answer,
                Some(RequestError::OwnerSilent { .. }) if silences < SILENCES_MAX => silences += 1,
                Some(silent @ RequestError::OwnerSilent { .. }) => {
                    return Err(silent.clone().into());
                }
                _ => spoiled += 1,
            }
        }
        match first {
            Some(run) => run.await,
            None => self.run_on(node).await,
        }
    }

    async fn run_on(&mut self, node: &Handle) -> Result<Answer, Failure> {
        let (row, args) = (self.row, &mut Args::new(self.words.clone()));
        let run = |context: &mut Context<'_>| {
            row.run_body(
                &mut Context::new(node, context.shared, context.session),
                args,
            )
        };
        self.driver.run(run).await
    }
}

/// Where one command gets its snapshots.
struct SnapshotSource {
    node: Handle,
    partitions: Vec<PartitionId>,
    consistency: Consistency,
    may_ask_others: bool,
}

enum TakenSnapshot {
    Here(ReadSnapshot),
    OnOwner(SnapshotReader),
}

impl SnapshotSource {
    /// Waits until this node or another owner takes a snapshot. None if no wait would help.
    async fn take(
        &self,
        copies: &CommandCopies<'_>,
        patience: Patience,
    ) -> Result<Option<TakenSnapshot>, RequestError> {
        for look in 0..LOOKS_MAX {
            let needs_lease = self.may_ask_others && look < LEASED_LOOKS_MAX;
            let terms = copies.terms(self.consistency);
            if let Some(snapshot) = copies.snapshot(&terms, needs_lease).await? {
                return Ok(Some(TakenSnapshot::Here(snapshot)));
            }
            if !self.may_ask_others {
                return Ok(None);
            }
            let mut may_come = copies.may_be_ready_soon();
            for owner in copies.other_owners() {
                let open =
                    RemoteSnapshot::open(&self.node, owner, terms.clone(), needs_lease, patience);
                match unless_avoided(copies, owner, open).await {
                    Ok(reader) => return Ok(Some(TakenSnapshot::OnOwner(reader))),
                    Err(NoSnapshot::NotYet) => may_come = true,
                    Err(NoSnapshot::Unable) => {}
                }
            }
            if !may_come {
                return Ok(None);
            }
            sleep(LOOK_AGAIN).await;
        }
        Err(RequestError::Undecided(
            self.partitions.first().map_or(0, |id| id.0),
        ))
    }
}

/// Waits for a snapshot on `owner`, but not if that owner warns that it hears no majority.
async fn unless_avoided(
    copies: &CommandCopies<'_>,
    owner: NodeId,
    open: impl Future<Output = Result<SnapshotReader, NoSnapshot>>,
) -> Result<SnapshotReader, NoSnapshot> {
    let mut open = pin!(open);
    while !copies.avoid(owner) {
        match timeout(LOOK_AGAIN, &mut open).await {
            Ok(_) if copies.avoid(owner) => break,
            Ok(opened) => return opened,
            Err(_) => {}
        }
    }
    Err(NoSnapshot::NotYet)
}
