//! The loop in which a client waits until a key has something for it.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::CollectionKind;
use netdb_core::placement::PartitionId;
use netdb_node::request::StreamWait;
use netdb_resp::Value;
use netdb_runtime::{Handle, InQueue, Stopwatch};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::access::permit;
use crate::access::rights::CommandCall;
use crate::answer::Answer;
use crate::driver::Driver;
use crate::emptiness::are_empty;
use crate::failure::{Code, Failure};
use crate::monitoring::BlockedClient;
use crate::outcome::{Outcome, Wait};
use crate::spec::{Args, Context};

/// Most keys for which one client waits. Each key costs one request to a primary per second.
const AWAITED_KEYS_MAX: usize = 16_384;

/// The pause after an attempt for which there was no primary: about the time that a new one needs.
const ATTEMPT_AGAIN: Duration = Duration::from_millis(50);

/// How long a key must lack a primary before a client gets null although the key may have an element. A null
/// reply means that the keys were empty, so this outlasts a failover.
const LOOK_WAIT_MIN: Duration = Duration::from_secs(3);

/// How long after its timeout a client still waits for a primary that is only slow, as on a starved machine.
const SLOW_PRIMARY_WAIT_MAX: Duration = Duration::from_secs(30);

/// Replaces [`LOOK_WAIT_MIN`] on a node that hears no majority, and so expects no failover.
const ISOLATED_LOOK_WAIT_MIN: Duration = Duration::from_secs(1);

/// What a blocked client tries, again and again.
pub trait Attempt: Send + 'static {
    /// Whether clients are served in the order of their arrival. Then an attempt is made only when
    /// the primary calls the client. Otherwise the first one is made at once.
    const IS_ORDERED: bool;

    /// The keys, each once, and in a stream what the client waits for. If clients are not ordered,
    /// this is asked after an attempt has found nothing.
    fn keys(&self) -> Vec<(Bytes, Option<StreamWait>)>;

    /// Tries once, after a call for the key with the index `called`. The answer is null if there is
    /// nothing.
    fn run(&mut self, called: usize) -> impl Future<Output = Result<Answer, Failure>> + Send;

    /// Whether an attempt is a pop, which only claims its item until the client has it.
    fn only_claims(&self) -> bool {
        false
    }

    /// Called when the client has found nothing, and begins to wait.
    fn begin_to_wait(&mut self) {}

    /// Whether the client goes on waiting after a transient failure with this code.
    fn outlasts(&self, code: Code) -> bool;

    /// Whether an attempt may be dropped before its answer: nothing is lost if it takes effect
    /// later.
    fn may_give_up(&self) -> bool;

    /// Puts back what the last attempt took, if that is possible. Returns whether it is.
    fn withdraw(&self) -> bool {
        false
    }
}

/// Whether a blocking command waits, rather than making one attempt.
pub fn may_block(context: &Context<'_>) -> bool {
    !context.node.is_in_turn()
        && !context.session.transaction.is_running()
        && !context.session.is_scripted
}

/// Refuses to wait for too many keys.
pub fn check_awaited(keys: usize) -> Result<(), Failure> {
    if keys > AWAITED_KEYS_MAX {
        return Err(Failure::err(format!(
            "a client waits for at most {AWAITED_KEYS_MAX} keys"
        )));
    }
    Ok(())
}

/// Repeats an attempt on keys of this kind until it finds something. The answer is null if the
/// deadline comes first, or the client has gone or is unblocked. After a wait, the user must still have
/// the rights for `args`.
///
/// While there is no primary, an attempt that cannot be given up outlasts the deadline. So does a client whose
/// keys have not been found empty, for a few seconds, or for longer if its primary is only slow.
pub fn block<A: Attempt>(
    context: &Context<'_>,
    args: &Args,
    mut attempt: A,
    kind: CollectionKind,
    deadline: Option<Instant>,
) -> Outcome {
    let (node, client) = (context.node.clone(), Arc::clone(&context.session.record));
    let (mut driver, args) = (Driver::within(context), args.all().to_vec());
    // An ACL refusal is logged as one of the connection, not of a script.
    driver.session_mut().is_scripted = false;
    let (id, database) = (client.id(), context.session.database);
    let names = Vec::from_iter(attempt.keys().into_iter().map(|(key, _)| key));
    let (keys, partitions) = stored_keys_of(context, &names);
    let enqueue = move |attempt: &A| node.requests().enqueue(id, database, attempt.keys(), kind);
    let mut queues: Option<InQueue> = A::IS_ORDERED.then(|| enqueue(&attempt));
    let work = async move {
        let gone = client.gone();
        let mut unblocked = A::IS_ORDERED.then(|| client.unblocker().block());
        let mut deadline = WaitDeadline::new(driver.node(), &partitions, deadline);
        let mut called = first_look(queues.as_mut(), &deadline).await?;
        let mut blocked: Option<BlockedClient> = None;
        loop {
            let mut has_failed = false;
            if let Some(key) = called {
                if blocked.is_some()
                    && let Some(call) = CommandCall::of(driver.shared().table, &args)
                {
                    permit(&mut driver.context(), call)?;
                }
                let asked = partitions.get(key..=key).filter(|_| A::IS_ORDERED);
                let end = deadline.passed_without_primary(asked.unwrap_or(&partitions));
                let end = attempt.may_give_up().then_some(end);
                let run = run_in_lane(&driver, &mut attempt, &keys, key);
                let Some(result) = before(end, run).await else {
                    break;
                };
                match result {
                    Err(failure) if outlasts(&attempt, &failure) => has_failed = true,
                    Ok(answer) if answer.is_null() => {
                        // An ordered client has tried only the key for which it was called.
                        if !A::IS_ORDERED {
                            deadline.note_empty_keys();
                        }
                        tokio::task::yield_now().await;
                    }
                    // The client has gone. Put the item back, because writing the reply would
                    // succeed although nobody reads it.
                    _ if blocked.is_some() && gone.is_cancelled() && attempt.withdraw() => break,
                    result => return result,
                }
            }
            if blocked.is_none() {
                attempt.begin_to_wait();
                blocked = Some(BlockedClient::new(&driver.shared().monitor));
            }
            let next = next_call(&mut queues, &mut attempt, &enqueue, has_failed);
            called = tokio::select! {
                biased;
                () = gone.cancelled() => break,
                ending = unblocked.get_or_insert_with(|| client.unblocker().block()) => {
                    break ending.unwrap_or(Ok(()))?;
                }
                () = deadline.passed() => break,
                () = deadline.passed_with_empty(&driver, &names, kind), if A::IS_ORDERED => break,
                key = next => Some(key),
            };
        }
        Ok(Value::NULL_ARRAY.into())
    };
    Outcome::Later(Box::pin(work), Wait::Long)
}

/// When a blocked client gets a null reply.
struct WaitDeadline<'a> {
    node: Handle,
    /// The partitions of the client's keys.
    partitions: &'a [PartitionId],
    /// The end of the client's timeout, which holds only when its keys are known to have been empty.
    timeout_at: Option<Instant>,
    /// Runs until the keys have been found empty, and starts again whenever they all have a primary.
    looking: Option<Mutex<Stopwatch>>,
}

impl<'a> WaitDeadline<'a> {
    fn new(node: &Handle, partitions: &'a [PartitionId], timeout_at: Option<Instant>) -> Self {
        Self {
            node: node.clone(),
            partitions,
            timeout_at,
            looking: Some(Mutex::new(node.stopwatch())),
        }
    }

    fn note_empty_keys(&mut self) {
        self.looking = None;
    }

    /// Whether the client would outstay its timeout, in order to learn whether a key has an element.
    fn awaits_look(&self) -> bool {
        let Some((looking, timeout_at)) = self.looking.as_ref().zip(self.timeout_at) else {
            return false;
        };
        let wait_min = if self.node.operator().is_isolated() {
            ISOLATED_LOOK_WAIT_MIN
        } else {
            if !self.lacks_primary(self.partitions) && timeout_at.elapsed() < SLOW_PRIMARY_WAIT_MAX
            {
                *looking.lock() = self.node.stopwatch();
            }
            LOOK_WAIT_MIN
        };
        let left = wait_min.saturating_sub(looking.lock().elapsed());
        !left.is_zero() && timeout_at < Instant::now() + left
    }

    fn lacks_primary(&self, partitions: &[PartitionId]) -> bool {
        let requests = self.node.requests();
        partitions.iter().any(|id| requests.lacks_primary_of(*id))
    }

    async fn timed_out(&self) {
        match self.timeout_at {
            Some(at) => sleep_until(at).await,
            None => pending().await,
        }
    }

    async fn passed(&self) {
        self.timed_out().await;
        while self.awaits_look() {
            sleep(ATTEMPT_AGAIN).await;
        }
    }

    /// Waits until the client's timeout has passed, and its keys are empty. A wait queue cannot show that:
    /// it also counts clients that have just popped, or that take from another key, and a far primary may
    /// lack the writes of this region.
    async fn passed_with_empty(&self, driver: &Driver, keys: &[Bytes], kind: CollectionKind) {
        self.timed_out().await;
        while !matches!(are_empty(&mut driver.again(), keys, kind).await, Ok(true)) {
            sleep(ATTEMPT_AGAIN).await;
        }
    }

    /// Waits until the deadline has passed and one of the partitions has no primary. An attempt that is
    /// only slow must be allowed to finish, or a client with a short timeout would never get a long
    /// reply.
    async fn passed_without_primary(&self, partitions: &[PartitionId]) {
        self.passed().await;
        // A stall of this process makes the client await its look again.
        while self.awaits_look() || !self.lacks_primary(partitions) {
            sleep(ATTEMPT_AGAIN).await;
        }
    }
}

/// The key to try first, if any. A client without `queues` tries at once.
async fn first_look(
    queues: Option<&mut InQueue>,
    deadline: &WaitDeadline<'_>,
) -> Result<Option<usize>, Failure> {
    let Some(queues) = queues else {
        return Ok(Some(0));
    };
    while let Some(looked) = before(Some(deadline.passed()), queues.look()).await {
        match looked {
            Ok(called) => return Ok(called),
            Err(error) if !error.is_passing() => return Err(error.into()),
            Err(_) => sleep(ATTEMPT_AGAIN).await,
        }
        if !deadline.awaits_look() {
            break;
        }
    }
    Ok(None)
}

/// Waits until the client is to try again, and returns the index of the key.
async fn next_call<A: Attempt>(
    queues: &mut Option<InQueue>,
    attempt: &mut A,
    enqueue: &impl Fn(&A) -> InQueue,
    has_failed: bool,
) -> usize {
    if has_failed {
        sleep(ATTEMPT_AGAIN).await;
        // Other attempts are repeated only when a primary calls the client.
        if !A::IS_ORDERED && attempt.may_give_up() {
            return 0;
        }
    }
    let queues = queues.get_or_insert_with(|| enqueue(attempt));
    queues.called().await
}

/// Whether a blocked client goes on waiting after this failure.
fn outlasts(attempt: &impl Attempt, failure: &Failure) -> bool {
    failure.code().is_passing() && attempt.outlasts(failure.code())
}

/// The stored keys of these names, and the partition of each.
fn stored_keys_of(context: &Context<'_>, names: &[Bytes]) -> (Vec<Bytes>, Vec<PartitionId>) {
    let keyspace = context.node.requests().keyspace();
    let stored = names.iter().map(|name| context.stored_key(name.clone()));
    stored
        .map(|key| (key.clone(), keyspace.partition_of(&key)))
        .unzip()
}

/// Makes an attempt when the long values of its stored key leave memory for another.
async fn run_in_lane(
    driver: &Driver,
    attempt: &mut impl Attempt,
    keys: &[Bytes],
    called: usize,
) -> Result<Answer, Failure> {
    let (requests, key) = (
        driver.node().requests(),
        keys.get(called).map_or(&[][..], |key| key),
    );
    let memory = &driver.shared().client_memory;
    requests.await_lane(key, || memory.transit_room()).await;
    // The delivery of a claimed item has a share of its own.
    let share = (!attempt.only_claims()).then(|| requests.transit().begin(key));
    let answer = attempt.run(called).await?;
    if let Some(mut share) = share {
        share.measure(answer.bytes(), Instant::now().into_std());
        driver.session().outbox.hold(share);
    }
    Ok(answer)
}

/// The output of `work`, unless the `end` comes first.
async fn before<T>(
    end: Option<impl Future<Output = ()>>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let Some(end) = end else {
        return Some(work.await);
    };
    tokio::select! {
        biased;
        output = work => Some(output),
        () = end => None,
    }
}
