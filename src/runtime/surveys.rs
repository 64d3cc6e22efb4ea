//! A survey: a node asks all reachable members one question, and gathers their answers.
//!
//! Questions and answers are bytes that only the servers understand. A question leaves at once, and
//! any number of surveys may be open, so those of a pipeline share one round trip. A member handles
//! questions in the order of the link that also carries data and published messages.
//!
//! A member is awaited only while it shows signs of life. Heartbeats count, so a busy link does not
//! make an answer go missing, and a member that is dead or paused delays only the surveys of its
//! first moments.
//!
//! Deliberately absent: repetition. A member that is not reached now never gets the question.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_gossip::membership::State;
use netdb_node::replication::{PeerMessage, SurveyMessage};
use parking_lot::{Mutex, RwLock};
use rand::RngExt;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::core::Core;
use crate::handle::Handle;
use crate::transport::stream::SILENCE_MAX;

/// How long a member that membership suspects may be silent: it has missed a heartbeat too. Either
/// sign alone may be a lost datagram or a short stall.
const SUSPECT_SILENCE_MAX: Duration = Duration::from_millis(600);

/// How often a survey that waits looks for members that have gone.
const LOOK_AGAIN: Duration = Duration::from_millis(25);

/// A question that is on its way. Dropping it forgets the answers.
pub struct Survey {
    core: Arc<Core>,
    id: u64,
    woken: oneshot::Receiver<()>,
    began: Instant,
    /// Members whose links had no room for the question.
    unsent: usize,
}

/// What a survey has brought.
#[derive(Debug, Default)]
pub struct SurveyResult {
    /// One answer of each member that has a server and was reached.
    pub answers: Vec<Bytes>,
    /// How many members are alive and have not answered in time.
    pub late: usize,
    /// How long the survey took.
    pub waited: Duration,
}

/// The way back to the member that has asked.
pub struct SurveyReturn {
    /// This node.
    pub node: Handle,
    asker: NodeId,
    id: u64,
}

impl Core {
    /// Handles a member's question or answer.
    pub(crate) fn receive_survey(&self, from: NodeId, message: SurveyMessage) {
        match message {
            SurveyMessage::Answer { id, answer } => self.surveys.settle(id, from, answer),
            SurveyMessage::Question { id, question } => {
                let respondent = self.surveys.respondent.read().clone();
                match respondent {
                    Some(respondent) => respondent(from, id, question),
                    None => {
                        self.send_survey(from, SurveyMessage::Answer { id, answer: None });
                    }
                }
            }
        }
    }

    /// Returns whether the link has taken the message.
    fn send_survey(&self, to: NodeId, message: SurveyMessage) -> bool {
        let sent = self.links.send(to, PeerMessage::Survey(message));
        sent.inspect_err(|message| self.counters.dropped(message))
            .is_ok()
    }

    /// Whether an answer of this member can still be expected.
    fn may_answer(&self, member: NodeId) -> bool {
        let Some(silence) = self.surveys.silence(member) else {
            return false;
        };
        let is_trusted = || {
            let roster = self.roster();
            let known = roster.members.get(&member);
            known.is_some_and(|known| known.state == State::Alive)
        };
        self.links.is_up(member)
            && (silence < SUSPECT_SILENCE_MAX || silence < SILENCE_MAX && is_trusted())
    }
}

#[doc(hidden)]
impl Handle {
    /// The name of this node.
    pub fn own_name(&self) -> &str {
        &self.core().profile.name
    }

    /// Sends a question to every reachable member. None if there is no such
    /// member; then the question is not even made.
    pub fn survey(&self, question: impl FnOnce() -> Bytes) -> Option<Survey> {
        self.survey_among(|_| true, question)
    }

    /// The same for only some of these members.
    pub fn survey_among(
        &self,
        is_asked: impl Fn(&NodeId) -> bool,
        question: impl FnOnce() -> Bytes,
    ) -> Option<Survey> {
        let (core, view) = (self.core(), self.core().data.view());
        let members = view.reachable.iter().copied().filter(is_asked);
        let members: Awaitees = members.filter(|id| core.links.is_up(*id)).collect();
        if members.is_empty() {
            return None;
        }
        let question = question();
        let (id, woken) = core.surveys.open(members.clone());
        let mut unsent = 0;
        for member in members {
            let question = question.clone();
            if !core.send_survey(member, SurveyMessage::Question { id, question }) {
                core.surveys.settle(id, member, None);
                unsent += usize::from(core.may_answer(member));
            }
        }
        Some(Survey {
            core: Arc::clone(core),
            id,
            woken,
            began: Instant::now(),
            unsent,
        })
    }

    /// Has `respond` answer the questions of members from now on. It must not block.
    pub fn answer_surveys(&self, respond: impl Fn(Bytes, SurveyReturn) + Send + Sync + 'static) {
        // A handle in the node itself would keep its data directory open for ever.
        let core = Arc::downgrade(self.core());
        let respondent: Respondent = Arc::new(move |asker, id, question| {
            if let Some(node) = core.upgrade().map(Self::new) {
                respond(question, SurveyReturn { node, asker, id });
            }
        });
        *self.core().surveys.respondent.write() = Some(respondent);
    }
}

impl Survey {
    /// Waits for the members that show signs of life, but no longer than a write would.
    pub async fn result(mut self) -> SurveyResult {
        let (core, id) = (Arc::clone(&self.core), self.id);
        let late = loop {
            let mut awaited = core.surveys.awaited(id);
            awaited.retain(|member| {
                let may_answer = core.may_answer(*member);
                if !may_answer {
                    // Then the last answer of the others wakes this task.
                    core.surveys.settle(id, *member, None);
                }
                may_answer
            });
            if awaited.is_empty() || self.began.elapsed() >= core.settings.write_timeout() {
                break awaited.len();
            }
            if timeout(LOOK_AGAIN, &mut self.woken).await.is_ok() {
                break 0;
            }
        };
        SurveyResult {
            answers: core.surveys.close(id),
            late: late + self.unsent,
            waited: self.began.elapsed(),
        }
    }
}

impl Drop for Survey {
    fn drop(&mut self) {
        self.core.surveys.close(self.id);
    }
}

impl SurveyReturn {
    /// Sends the answer; none if the question was not understood.
    pub fn send(self, answer: Option<Bytes>) {
        let Self { node, asker, id } = self;
        node.core()
            .send_survey(asker, SurveyMessage::Answer { id, answer });
    }
}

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
