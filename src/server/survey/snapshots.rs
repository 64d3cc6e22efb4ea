//! Read snapshots on another member, for a node that has no current copy of a command's keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_node::SnapshotTerms;
use netdb_node::request::{Reply, Request, RequestError};
use netdb_runtime::{
    CommandCopies, Handle, Patience, SNAPSHOT_SPOILED, SnapshotReader, Submitted, Survey,
    SurveyResult, SurveyReturn, own_task, reply_of,
};
use parking_lot::Mutex;
use rand::RngExt;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::question::{MemberAnswer, MemberQuestion, answers_of};

/// Most snapshots that a node keeps for other members: one for each client of a full node.
const OPEN_MAX: usize = 10_000;

/// Most reads that wait for one snapshot: more than one command has under way.
const READS_MAX: usize = 65_536;

/// An unused snapshot is dropped after this time, because its member may have failed. A command that has
/// only waited for memory runs again.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// What a member asks about one of its snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotStep {
    /// Takes the snapshot. The flag says whether the owner must hold a lease for that.
    Open(SnapshotTerms, bool),
    /// Reads from the snapshot.
    Read(Box<Request>),
    /// Drops the snapshot.
    Close,
}

type PendingRead = (Box<Request>, SurveyReturn);

/// The snapshots that this node keeps for other members, each in a task of its own.
#[derive(Default)]
pub struct OpenSnapshots(Mutex<BTreeMap<u64, mpsc::Sender<PendingRead>>>);

impl OpenSnapshots {
    /// Takes a member's step. A step that fails gets an empty answer.
    pub(super) fn respond(
        self: &Arc<Self>,
        node: Handle,
        id: u64,
        step: SnapshotStep,
        back: SurveyReturn,
    ) {
        let mut open = self.0.lock();
        match step {
            SnapshotStep::Open(terms, needs_lease) if open.len() < OPEN_MAX => {
                let ((sender, reads), all) = (mpsc::channel(READS_MAX), self.clone());
                open.insert(id, sender);
                tokio::spawn(own_task(async move {
                    let stopping = node.lifecycle().stopping();
                    stopping
                        .run_until_cancelled(serve(&node, terms, needs_lease, back, reads))
                        .await;
                    all.0.lock().remove(&id);
                }));
            }
            SnapshotStep::Open(..) => back.send(None),
            SnapshotStep::Read(request) => match open.get(&id).map(mpsc::Sender::try_reserve) {
                Some(Ok(room)) => room.send((request, back)),
                _ => back.send(None),
            },
            SnapshotStep::Close => drop(open.remove(&id)),
        }
    }
}

async fn serve(
    node: &Handle,
    terms: SnapshotTerms,
    needs_lease: bool,
    back: SurveyReturn,
    mut reads: mpsc::Receiver<PendingRead>,
) {
    let copies = CommandCopies::of(node.requests(), terms.partitions.keys().copied().collect());
    let Ok(Some(snapshot)) = copies.snapshot(&terms, needs_lease).await else {
        let is_unable = !copies.may_be_ready_soon();
        return back.send(MemberAnswer::Unable.encode().filter(|_| is_unable));
    };
    copies.warn_if_isolated(back.asker());
    let reader = copies.reader(snapshot, node.wall_ms());
    back.send(MemberAnswer::Done.encode());
    while let Ok(Some((request, back))) = timeout(IDLE_MAX, reads.recv()).await {
        back.send(MemberAnswer::Reply(reader(*request).wait().await).encode());
    }
}

/// Why a member has taken no snapshot.
pub(crate) enum NoSnapshot {
    /// The member is silent, hears no majority, or is about to catch up.
    NotYet,
    /// A wait for this member is of no use.
    Unable,
}

/// A snapshot on another member, which is closed on drop.
pub(crate) struct RemoteSnapshot {
    node: Handle,
    owner: NodeId,
    id: u64,
}

impl RemoteSnapshot {
    /// The reader of a new snapshot on `owner`, if that member can take one now. Each read
    /// waits for the owner with this `patience`.
    pub(crate) async fn open(
        node: &Handle,
        owner: NodeId,
        terms: SnapshotTerms,
        needs_lease: bool,
        patience: Patience,
    ) -> Result<SnapshotReader, NoSnapshot> {
        let (node, id) = (node.clone(), rand::rng().random());
        let remote = Self { node, owner, id };
        let opening = remote.ask(SnapshotStep::Open(terms, needs_lease));
        match answer(opening, Patience::OneHeartbeat).await {
            Ok(Some(MemberAnswer::Done)) => {}
            Ok(_) => return Err(NoSnapshot::Unable),
            Err(_) => return Err(NoSnapshot::NotYet),
        }
        Ok(Box::new(move |request| {
            let asked = remote.ask(SnapshotStep::Read(request.into()));
            Submitted::Waiting(reply_of(async move {
                match answer(asked, patience).await {
                    Ok(Some(MemberAnswer::Reply(reply))) => reply,
                    Ok(_) => SNAPSHOT_SPOILED,
                    Err(silent) => Reply::Failed(silent),
                }
            }))
        }))
    }

    fn ask(&self, step: SnapshotStep) -> Option<Survey> {
        MemberQuestion::Snapshot(self.id, step).send_to(&self.node, self.owner)
    }
}

impl Drop for RemoteSnapshot {
    fn drop(&mut self) {
        self.ask(SnapshotStep::Close);
    }
}

/// The owner's answer; none if the owner has sent an error, or bytes that cannot be read.
///
/// # Errors
/// [`RequestError::OwnerSilent`], if the owner is out of reach, has not answered, or has sent an empty answer.
async fn answer(
    asked: Option<Survey>,
    patience: Patience,
) -> Result<Option<MemberAnswer>, RequestError> {
    let result = match asked {
        Some(survey) => survey.result_with(patience).await,
        None => SurveyResult::default(),
    };
    let waited = result.waited;
    let last = |mut all: Vec<_>| all.pop().ok_or(RequestError::OwnerSilent { waited });
    answers_of(&result).ok().map(last).transpose()
}
