//! What a node keeps for [surveys](super::survey): the answers so far, and the members' signs of life.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use parking_lot::{Mutex, RwLock};
use rand::RngExt;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The members whose answers are missing. Most clusters have few.
pub(super) type Awaitees = SmallVec<[NodeId; 4]>;

/// Gets the question of a member. It runs on the task of that member's stream, and must not block.
pub(super) type Respondent = Arc<dyn Fn(NodeId, u64, Bytes) + Send + Sync>;

/// The open surveys of this node, and who answers those of others.
#[derive(Default)]
pub(crate) struct Surveys {
    table: Mutex<SurveyTable>,
    /// When something last came from each member whose stream to this node is up.
    heard: Mutex<BTreeMap<NodeId, Instant>>,
    /// The server that began last.
    pub(super) respondent: RwLock<Option<Respondent>>,
}

/// Each entry ends with its survey, so there are no more than commands that wait.
struct SurveyTable {
    open: BTreeMap<u64, OpenSurvey>,
    last_id: u64,
}

struct OpenSurvey {
    awaited: Awaitees,
    answers: Vec<Bytes>,
    /// Dropped with the last answer, which wakes the asker.
    wake: Option<oneshot::Sender<()>>,
}

impl Default for SurveyTable {
    /// The first id is random, so that late answers to an earlier start match no survey.
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            last_id: rand::rng().random(),
        }
    }
}

impl Surveys {
    /// Something has come from a member.
    pub(crate) fn hear(&self, member: NodeId) {
        self.heard.lock().insert(member, Instant::now());
    }

    /// The stream on which a member's answers come has ended.
    pub(crate) fn lose(&self, member: NodeId) {
        self.heard.lock().remove(&member);
    }

    /// For how long nothing has come from a member; none if its stream is down.
    pub(super) fn silence(&self, member: NodeId) -> Option<Duration> {
        self.heard.lock().get(&member).map(Instant::elapsed)
    }

    /// Begins to wait for these members. Returns the survey's id, and what ends with the last answer.
    pub(super) fn open(&self, awaited: Awaitees) -> (u64, oneshot::Receiver<()>) {
        let (wake, woken) = oneshot::channel();
        let open = OpenSurvey {
            awaited,
            answers: Vec::new(),
            wake: Some(wake),
        };
        let mut table = self.table.lock();
        let id = table.last_id.wrapping_add(1);
        table.last_id = id;
        table.open.insert(id, open);
        (id, woken)
    }

    /// Ends a survey, and returns the answers that have come.
    pub(super) fn close(&self, id: u64) -> Vec<Bytes> {
        let open = self.table.lock().open.remove(&id);
        open.map(|open| open.answers).unwrap_or_default()
    }

    /// Notes an answer, or that there will be none.
    pub(super) fn settle(&self, id: u64, member: NodeId, answer: Option<Bytes>) {
        let mut table = self.table.lock();
        let open = table.open.get_mut(&id);
        let Some(open) = open.filter(|open| open.awaited.contains(&member)) else {
            return;
        };
        open.awaited.retain(|awaited| *awaited != member);
        open.answers.extend(answer);
        if open.awaited.is_empty() {
            open.wake = None;
        }
    }

    pub(super) fn awaited(&self, id: u64) -> Awaitees {
        let table = self.table.lock();
        let open = table.open.get(&id);
        open.map(|open| open.awaited.clone()).unwrap_or_default()
    }
}
