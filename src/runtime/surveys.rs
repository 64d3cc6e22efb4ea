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
//! A stream that ends may lose a question or its answer, so a member that is still awaited gets the question
//! again on a new stream. Peers close their links to a node that stalls, so a node that has just woken also
//! awaits the members without a link.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_gossip::membership::State;
use netdb_node::replication::{BroadcastMessage, BurstMessages, PeerMessage, SurveyMessage};
use netdb_node::{Node, Punctuality};
use parking_lot::{Mutex, RwLock};
use rand::RngExt;
use smallvec::SmallVec;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::base::BaseParts;
use crate::counters::Counters;
use crate::gossip::members::Members;
use crate::stopwatch::Stopwatch;
use crate::transport::links::Links;
use crate::transport::stream::SILENCE_MAX;

/// How long a survey waits for a member that renews no lease, or that is silent and suspected by the
/// membership. A shorter absence may be a lost datagram or a short stall.
const SUSPECT_SILENCE_MAX: Duration = Duration::from_millis(600);

/// How long a survey waits for any silent member. No lease shows the failure of a member in another region,
/// and the membership may take seconds. This time lets TCP repeat a lost segment, and keeps the command within
/// a second.
const SILENT_WAIT_MAX: Duration = Duration::from_millis(850);

/// How often a survey that waits looks for members that have gone.
const LOOK_AGAIN: Duration = Duration::from_millis(25);

/// For how long a survey waits for a member that has fallen silent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Patience {
    /// As long as the member shows signs of life, but no longer than a write would wait.
    Full,
    /// Until the member misses a heartbeat. For a question that another member can answer too.
    OneHeartbeat,
    /// Like `Full`, but only a moment for a member that keeps stalling. For a question that programs ask
    /// all the time, and whose answer they can spare.
    ExceptStalling,
}

/// A question that is on its way. Dropping it forgets the answers.
pub struct Survey {
    surveys: Arc<Surveys>,
    id: u64,
    woken: oneshot::Receiver<()>,
    stopwatch: Stopwatch,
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

/// Sends the answer to the member that has asked.
pub struct SurveyReturn {
    surveys: Arc<Surveys>,
    asker: NodeId,
    id: u64,
}

impl Survey {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Waits for the members with [full patience](Patience::Full).
    pub async fn result(self) -> SurveyResult {
        self.result_with(Patience::Full).await
    }

    /// Waits for the members.
    pub async fn result_with(mut self, patience: Patience) -> SurveyResult {
        let (surveys, id) = (&self.surveys, self.id);
        let mut awaited = 0;
        let is_expected = || {
            surveys.ask_again(id);
            awaited = surveys.give_up_failed(id, patience, self.stopwatch.elapsed());
            awaited > 0
        };
        let answered = surveys.await_while(&self.stopwatch, &mut self.woken, is_expected);
        let late = if answered.await { 0 } else { awaited };
        SurveyResult {
            answers: surveys.close(id),
            late: late + self.unsent,
            waited: self.stopwatch.elapsed(),
        }
    }
}

impl Drop for Survey {
    fn drop(&mut self) {
        self.surveys.close(self.id);
    }
}

impl SurveyReturn {
    /// The member that has asked.
    pub fn asker(&self) -> NodeId {
        self.asker
    }

    /// Sends the answer; none if the question was not understood.
    pub fn send(self, answer: Option<Bytes>) {
        self.surveys.answer(self.asker, self.id, answer);
    }
}

/// The members whose answers are missing. Most clusters have few.
type Awaitees = SmallVec<NodeId, 4>;

/// Gets the question of a member. It runs on the task of that member's stream, and must not block.
type Respondent = Arc<dyn Fn(Bytes, SurveyReturn) + Send + Sync>;

/// The open surveys of this node, and who answers those of others.
pub struct Surveys {
    node: Arc<Node>,
    members: Arc<Members>,
    links: Arc<Links>,
    counters: Arc<Counters>,
    /// Each entry ends with its survey, so there are no more entries than waiting commands.
    open: Mutex<BTreeMap<u64, OpenSurvey>>,
    next_id: AtomicU64,
    /// When something last came from each member. A member whose stream has ended, or that a survey has given
    /// up for its silence, is missing until it sends again.
    heard: Mutex<BTreeMap<NodeId, Instant>>,
    /// Answers the surveys of other members: the function of the server that started last.
    respondent: RwLock<Option<Respondent>>,
}

struct OpenSurvey {
    question: PeerMessage,
    awaited: Awaitees,
    /// The members that have got a new stream since the question was last sent.
    relinked: Awaitees,
    answers: Vec<Bytes>,
    /// Dropped with the last answer, which wakes the asker.
    wake: Option<oneshot::Sender<()>>,
}

impl Surveys {
    pub(crate) fn new(base: &BaseParts) -> Self {
        let BaseParts {
            node,
            members,
            links,
            counters,
            ..
        } = base.clone();
        Self {
            node,
            members,
            links,
            counters,
            open: Mutex::default(),
            // The first id is random, so that late answers to an earlier start match no survey.
            next_id: AtomicU64::new(rand::rng().random()),
            heard: Mutex::default(),
            respondent: RwLock::default(),
        }
    }

    pub(crate) fn set_respondent(&self, respondent: Respondent) {
        *self.respondent.write() = Some(respondent);
    }

    /// How many surveys wait for answers.
    pub(crate) fn waiting(&self) -> usize {
        self.open.lock().len()
    }

    /// Notes that bytes have arrived from a member.
    pub(crate) fn hear(&self, member: NodeId) {
        self.heard.lock().insert(member, Instant::now());
    }

    /// Notes that the stream on which a member's answers arrive has ended.
    pub(crate) fn lose(&self, member: NodeId) {
        self.heard.lock().remove(&member);
    }

    /// Notes that a stream to or from a member is new, so the former one may have lost questions and answers.
    pub(crate) fn note_relinked(&self, member: NodeId) {
        for open in self.open.lock().values_mut() {
            if !open.relinked.contains(&member) {
                open.relinked.push(member);
            }
        }
    }

    /// Repeats the question of a survey to the awaited members that have a new stream.
    fn ask_again(&self, id: u64) {
        let mut surveys = self.open.lock();
        let Some(open) = surveys.get_mut(&id) else {
            return;
        };
        for member in std::mem::take(&mut open.relinked) {
            if open.awaited.contains(&member) {
                self.send(member, open.question.clone());
            }
        }
    }

    /// Ends a survey, and returns the answers that have come.
    fn close(&self, id: u64) -> Vec<Bytes> {
        let open = self.open.lock().remove(&id);
        open.map(|open| open.answers).unwrap_or_default()
    }

    /// Notes an answer, or that there will be none.
    fn settle(&self, id: u64, member: NodeId, answer: Option<Bytes>) {
        let mut surveys = self.open.lock();
        let open = surveys.get_mut(&id);
        let Some(open) = open.filter(|open| open.awaited.contains(&member)) else {
            return;
        };
        open.awaited.retain(|awaited| *awaited != member);
        open.answers.extend(answer);
        if open.awaited.is_empty() {
            open.wake = None;
        }
    }

    /// Sends a question to the reachable members for which `is_asked` holds. None if there is no such
    /// member; then the question is not even made.
    pub fn ask(
        self: &Arc<Self>,
        is_asked: impl Fn(&NodeId) -> bool,
        question: impl FnOnce() -> Bytes,
    ) -> Option<Survey> {
        let question = |id| {
            PeerMessage::Survey(SurveyMessage::Question {
                id,
                question: question(),
            })
        };
        let mut survey = self.open(is_asked, question)?;
        let (members, question) = {
            let open = &self.open.lock()[&survey.id];
            (open.awaited.clone(), open.question.clone())
        };
        for member in members {
            if !self.send(member, question.clone()) && !self.is_waking() {
                self.settle(survey.id, member, None);
                survey.unsent +=
                    usize::from(self.may_answer(member, Patience::Full, Duration::ZERO));
            }
        }
        Some(survey)
    }

    /// Awaits the members' counts of the receivers of messages. The caller sends the question with the messages.
    pub(crate) fn await_counts(self: &Arc<Self>, messages: &BurstMessages) -> Option<Survey> {
        let messages = Arc::clone(messages);
        self.open(
            |_| true,
            |survey| PeerMessage::Broadcast(BroadcastMessage::Recount { messages, survey }),
        )
    }

    fn is_waking(&self) -> bool {
        (self.node.copies().leases()).is_waking_at(self.members.clock().now().mono)
    }

    /// Begins to await answers. `question` makes the message for a new stream from the id of the survey.
    fn open(
        self: &Arc<Self>,
        is_asked: impl Fn(&NodeId) -> bool,
        question: impl FnOnce(u64) -> PeerMessage,
    ) -> Option<Survey> {
        let members: Awaitees = if self.is_waking() {
            let roster = self.members.snapshot();
            let active = (roster.members.iter()).filter(|(_, member)| member.state.is_active());
            let others = active.map(|(id, _)| *id).filter(|id| *id != roster.me.id);
            others.filter(is_asked).collect()
        } else {
            let view = self.node.view();
            let members = view.reachable.iter().copied().filter(is_asked);
            members.filter(|id| self.links.is_up(*id)).collect()
        };
        if members.is_empty() {
            return None;
        }
        let id = self.next_id.fetch_add(1, Relaxed);
        let (wake, woken) = oneshot::channel();
        let open = OpenSurvey {
            question: question(id),
            awaited: members,
            relinked: Awaitees::new(),
            answers: Vec::new(),
            wake: Some(wake),
        };
        self.open.lock().insert(id, open);
        Some(Survey {
            surveys: self.clone(),
            id,
            woken,
            stopwatch: self.stopwatch(),
            unsent: 0,
        })
    }

    /// Answers the survey `id` of a member; with none if the question was not understood.
    pub(crate) fn answer(&self, asker: NodeId, id: u64, answer: Option<Bytes>) {
        self.send(
            asker,
            PeerMessage::Survey(SurveyMessage::Answer { id, answer }),
        );
    }

    /// Handles a member's question or answer.
    pub(crate) fn receive(self: &Arc<Self>, from: NodeId, message: SurveyMessage) {
        match message {
            SurveyMessage::Answer { id, answer } => self.settle(id, from, answer),
            SurveyMessage::Question { id, question } => {
                let back = SurveyReturn {
                    surveys: self.clone(),
                    asker: from,
                    id,
                };
                let respondent = self.respondent.read().clone();
                match respondent {
                    Some(respondent) => respondent(question, back),
                    None => back.send(None),
                }
            }
        }
    }

    /// Returns whether the link has taken the message.
    fn send(&self, to: NodeId, message: PeerMessage) -> bool {
        let sent = self.links.send(to, message);
        sent.inspect_err(|message| self.counters.dropped(message))
            .is_ok()
    }

    /// Waits for the `work` of a member, for as long as that member shows signs of life. Returns false if
    /// the member is alive, and takes longer than a write may.
    pub(crate) async fn await_member(&self, member: NodeId, work: impl Future) -> bool {
        let stopwatch = self.stopwatch();
        let is_expected = || {
            self.give_up_if_silent(member, stopwatch.elapsed());
            self.may_answer(member, Patience::Full, stopwatch.elapsed())
        };
        self.await_while(&stopwatch, work, is_expected).await
    }

    /// Waits for `work` while it `is_expected`. Returns false if that takes longer than a write may.
    async fn await_while(
        &self,
        stopwatch: &Stopwatch,
        work: impl Future,
        mut is_expected: impl FnMut() -> bool,
    ) -> bool {
        let mut work = pin!(work);
        while is_expected() {
            if stopwatch.elapsed() >= self.node.copies().request_timeout() {
                return false;
            }
            if timeout(LOOK_AGAIN, &mut work).await.is_ok() {
                break;
            }
        }
        true
    }

    fn stopwatch(&self) -> Stopwatch {
        Stopwatch::start(&self.node, self.members.clock())
    }

    /// Stops awaiting the members that cannot answer a survey, so that the last answer of the others ends
    /// the survey. Returns how many members are still awaited.
    fn give_up_failed(&self, id: u64, patience: Patience, waited: Duration) -> usize {
        let awaited = (self.open.lock().get(&id)).map(|open| open.awaited.clone());
        let mut alive = 0;
        for member in awaited.into_iter().flatten() {
            self.give_up_if_silent(member, waited);
            if self.may_answer(member, patience, waited) {
                alive += 1;
            } else {
                self.settle(id, member, None);
            }
        }
        alive
    }

    /// Gives up a member that has been silent while a survey has `waited` in vain. Later surveys do not await the
    /// member either, so the steps of one command do not each wait.
    fn give_up_if_silent(&self, member: NodeId, waited: Duration) {
        if waited >= SILENT_WAIT_MAX {
            let silence_max = SUSPECT_SILENCE_MAX + self.node.copies().leases().congestion();
            let is_silent = |heard: &Instant| heard.elapsed() >= silence_max;
            (self.heard.lock()).retain(|id, heard| *id != member || !is_silent(heard));
        }
    }

    /// Whether an answer of this member can still be expected, after the survey has `waited` so long.
    fn may_answer(&self, member: NodeId, patience: Patience, waited: Duration) -> bool {
        let (leases, now) = (self.node.copies().leases(), self.members.clock().now().mono);
        if leases.is_waking_at(now) {
            return true;
        }
        let Some(silence) = self.heard.lock().get(&member).map(Instant::elapsed) else {
            return false;
        };
        let is_trusted = || {
            let roster = self.members.snapshot();
            let known = roster.members.get(&member);
            known.is_some_and(|known| known.state == State::Alive)
        };
        let Punctuality {
            lateness,
            between_stalls,
        } = leases.punctuality(now, member);
        // While most members answer slowly, each gets more time (R85).
        let congestion = leases.congestion();
        let silence = silence.saturating_sub(congestion);
        let is_heard = match (patience, between_stalls) {
            (Patience::OneHeartbeat, _) => silence < SUSPECT_SILENCE_MAX,
            (Patience::ExceptStalling, Some(expected)) => {
                lateness.is_none() && silence.min(waited) < expected.max(LOOK_AGAIN)
            }
            (Patience::Full | Patience::ExceptStalling, _) => {
                silence < SUSPECT_SILENCE_MAX || silence < SILENCE_MAX && is_trusted()
            }
        };
        // Heartbeats still arrive from a member that this node's messages do not reach.
        is_heard
            && self.links.is_up(member)
            && lateness.is_none_or(|lateness| {
                lateness.saturating_sub(congestion).max(silence) < SUSPECT_SILENCE_MAX
            })
    }
}
