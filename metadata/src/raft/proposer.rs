//! Proposals of one replica on their way to Raft: whatever waits goes together.
//!
//! An append costs its flush, its messages and the wake-ups around them once, however many commands are in it. So only
//! [`UNDER_WAY`] appends of a replica are under way at a time, and what comes meanwhile is the next one; there is no timer, and a
//! command that comes alone goes at once. What waits meanwhile is bounded by [`Admission`](super::propose::Admission): a caller that
//! gives up takes its proposal along.

use super::{machine::Machine, payload::Payload, replica::forward, runtime::Runtime, types::RaftTypes};
use crate::calls::Refused;
use ashlar_catalog::command::Outcome;
use ashlar_runtime::{
    Env, RngExt, TaskHandle,
    sync::{Mutex, lock},
};
use futures_util::{Stream, StreamExt, stream::FuturesUnordered};
use openraft::{
    Raft,
    errors::ClientWriteError,
    raft::{WriteOption, WriteResult},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard},
};
use tokio::sync::{Notify, oneshot};

/// One is flushed and replicated while the one before it is applied.
const UNDER_WAY: usize = 2;
/// Commands in one append.
const TOGETHER: usize = 1_024;

type Answer = Result<Outcome, Refused>;
type Waiting = (Payload, oneshot::Sender<Answer>);

/// The proposals of one replica.
#[derive(Debug)]
pub(super) struct Proposer {
    queue: Arc<Queue>,
    driver: TaskHandle,
}

impl Proposer {
    pub(super) fn start(env: &Env, raft: Raft<RaftTypes, Machine>) -> Self {
        let queue = Arc::new(Queue::default());
        let driver = env.tasks.spawn("metadata-proposals", drive(env.clone(), raft, Arc::clone(&queue)));
        Self { queue, driver }
    }

    /// Dropping the future takes the proposal back if it has not gone yet.
    pub(super) async fn propose(&self, payload: Payload) -> Answer {
        let (answer, answered) = oneshot::channel();
        match self.queue.enter((payload, answer)) {
            // A replica that stops has taken it or not.
            Some(_ticket) => answered.await.unwrap_or(Err(STOPPED)),
            None => Err(Refused::NotLeader(None)),
        }
    }

    pub(super) fn stop(&self) {
        self.driver.abort();
        self.queue.close();
    }
}

const STOPPED: Refused = Refused::Unknown("the replica has stopped");

/// What waits for the next append.
#[derive(Debug, Default)]
struct Queue {
    places: Mutex<Places>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Places {
    next: u64,
    /// By the order in which they came.
    waiting: BTreeMap<u64, Waiting>,
    closed: bool,
}

/// Dropped, it takes back what has not gone yet.
struct Ticket<'a> {
    queue: &'a Queue,
    place: u64,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.queue.places().waiting.remove(&self.place);
    }
}

impl Queue {
    fn places(&self) -> MutexGuard<'_, Places> {
        lock(&self.places)
    }

    /// `None`: the replica has stopped.
    fn enter(&self, waiting: Waiting) -> Option<Ticket<'_>> {
        let mut places = self.places();
        if places.closed {
            return None;
        }
        let place = places.next;
        places.next += 1;
        places.waiting.insert(place, waiting);
        drop(places);
        self.filled.notify_one();
        Some(Ticket { queue: self, place })
    }

    /// The oldest, up to [`TOGETHER`]. Cancel-safe.
    async fn take(&self) -> Vec<Waiting> {
        loop {
            {
                let waiting = &mut self.places().waiting;
                if !waiting.is_empty() {
                    return std::iter::from_fn(|| waiting.pop_first())
                        .map(|(_, one)| one)
                        .take(TOGETHER)
                        .collect();
                }
            }
            self.filled.notified().await;
        }
    }

    /// The closed channels notify the waiting callers.
    fn close(&self) {
        let mut places = self.places();
        places.closed = true;
        places.waiting.clear();
    }
}

async fn drive(env: Env, raft: Raft<RaftTypes, Machine>, queue: Arc<Queue>) {
    let mut under_way = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = under_way.next() => {}
            together = queue.take(), if under_way.len() < UNDER_WAY => {
                let (payloads, answers): (Vec<_>, Vec<_>) = together.into_iter().unzip();
                let writing = raft.client_write_many(payloads, WriteOption::default());
                match Runtime::scope(env.rng.buffered().u64(), Box::pin(writing)).await {
                    Ok(results) => under_way.push(deliver(results, answers)),
                    Err(_) => answers.into_iter().for_each(|answer| tell(answer, Err(STOPPED))),
                }
            }
        }
    }
}

/// Hands on what becomes of each, in the order of the proposals. The results of a replica that stops end early.
async fn deliver<E>(
    results: impl Stream<Item = Result<WriteResult<RaftTypes>, E>> + Unpin,
    answers: Vec<oneshot::Sender<Answer>>,
) {
    let mut results = results.fuse();
    for answer in answers {
        tell(
            answer,
            match results.next().await {
                Some(Ok(Ok(done))) => Ok(done.response),
                Some(Ok(Err(error))) => Err(refusal(&error)),
                Some(Err(_)) | None => Err(STOPPED),
            },
        );
    }
}

fn tell(waiting: oneshot::Sender<Answer>, answer: Answer) {
    // Nobody waits any more.
    let _ = waiting.send(answer);
}

fn refusal(error: &ClientWriteError<RaftTypes>) -> Refused {
    match error {
        // Not appended anywhere.
        ClientWriteError::ForwardToLeader(to) => forward(to),
        ClientWriteError::LogEntryDiscarded(_) => Refused::Unknown("the leader changed"),
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => {
            Refused::Unknown("Raft returned an unexpected error for the proposal")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::command::{Command, Entry};
    use ashlar_types::Timestamp;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_caller_that_gives_up_takes_its_proposal_along() {
        let queue = Arc::new(Queue::default());
        let stuck = Env::real().tasks.spawn("stuck", std::future::pending());
        let proposer = Proposer { queue: Arc::clone(&queue), driver: stuck };
        let propose = |stamp| {
            let entry = Entry { request: None, stamp: Timestamp(stamp), command: Command::Nothing };
            proposer.propose(Payload::from(entry))
        };
        let (mut given_up, mut waiting) = (Box::pin(propose(1)), Box::pin(propose(2)));
        assert!((&mut given_up).now_or_never().is_none() && (&mut waiting).now_or_never().is_none());
        drop(given_up);
        let left: Vec<_> = queue.take().await.into_iter().map(|(payload, _)| payload.entry()).collect();
        assert!(matches!(left.as_slice(), [Ok(Entry { stamp: Timestamp(2), .. })]), "{left:?}");
        proposer.stop();
        assert_eq!(waiting.await, Err(STOPPED));
        assert_eq!(propose(3).await, Err(Refused::NotLeader(None)));
    }

    #[tokio::test]
    async fn waiters_are_notified_when_a_replica_stops() {
        let (answers, waiting): (Vec<_>, Vec<_>) = (0..4).map(|_| oneshot::channel()).unzip();
        // As openraft ends them: one error, then nothing, and no question after that.
        let results =
            futures_util::stream::unfold(Some(()), |left| async move { left.map(|()| (Err(()), None)) });
        deliver(Box::pin(results), answers).await;
        for answer in waiting {
            assert_eq!(answer.await, Ok(Err(STOPPED)));
        }
    }
}
