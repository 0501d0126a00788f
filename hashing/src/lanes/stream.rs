//! One stream between its caller and the workers: the pieces that wait, and the chaining value of those hashed.
//!
//! Lifecycle: Idle -push-> Busy (in the queue or in a lane) -its last piece hashed-> Idle. Abandoned when the caller has
//! gone, Failed when a worker has. Invariant: a stream is in the queue or in a lane at most once, so its pieces are
//! hashed in order.

use super::Closed;
use crate::{block_hash::BlockHash, framing::Block};
use ashlar_runtime::sync::{Arc, Mutex, MutexGuard, lock};
use bytes::Bytes;
use std::collections::VecDeque;
use tokio::sync::Notify;

/// Pieces of one stream that wait at most, besides the one that is being hashed: the caller can prepare the next ones
/// meanwhile.
pub const PIECES_WAITING_MAX: usize = 2;

/// Whole blocks of a stream.
#[derive(Debug, Default)]
pub(super) struct Piece {
    /// The block that began in an earlier piece.
    pub(super) first: Option<Block>,
    pub(super) rest: Bytes,
}

#[derive(Debug)]
pub(super) struct Stream<H: BlockHash> {
    progress: Mutex<Progress<H>>,
    /// Notified when a piece is taken or hashed. Only the caller waits on it.
    changed: Notify,
}

/// A stream's place in the queue or in a lane, of which it has at most one. Dropped before the turn's end, by the panic of a
/// worker, it fails the stream, so that its caller does not wait for ever.
#[derive(Debug)]
pub(super) struct StreamTicket<H: BlockHash>(Option<Arc<Stream<H>>>);

#[derive(Debug)]
struct Progress<H: BlockHash> {
    /// Of all blocks hashed so far; out of date while the stream is in a lane.
    chaining: H::Chaining,
    waiting: VecDeque<Piece>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Busy,
    Abandoned,
    Failed,
}

impl<H: BlockHash> Stream<H> {
    pub(super) fn new() -> Self {
        let progress = Progress { chaining: H::START, waiting: VecDeque::new(), state: State::Idle };
        Self { progress: Mutex::new(progress), changed: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Progress<H>> {
        lock(&self.progress)
    }

    /// Waits until `ready` finds what it looks for.
    async fn wait<T>(&self, ready: impl Fn(&Progress<H>) -> Option<T>) -> Result<T, Closed> {
        loop {
            {
                let progress = self.lock();
                if progress.state == State::Failed {
                    return Err(Closed);
                }
                if let Some(found) = ready(&progress) {
                    return Ok(found);
                }
            }
            // A change since the look above has left its permit.
            self.changed.notified().await;
        }
    }

    /// Waits until another piece may be pushed.
    pub(super) async fn room(&self) -> Result<(), Closed> {
        self.wait(|progress| (progress.waiting.len() < PIECES_WAITING_MAX).then_some(())).await
    }

    /// Waits until all pieces are hashed; their chaining value.
    pub(super) async fn hashed(&self) -> Result<H::Chaining, Closed> {
        self.wait(|progress| (progress.state == State::Idle).then_some(progress.chaining)).await
    }

    /// Adds a piece. The place is there to be queued, if the stream has none yet.
    #[must_use]
    pub(super) fn push(self: &Arc<Self>, piece: Piece) -> Option<StreamTicket<H>> {
        let mut progress = self.lock();
        progress.waiting.push_back(piece);
        let idle = progress.state == State::Idle;
        idle.then(|| {
            progress.state = State::Busy;
            StreamTicket(Some(Arc::clone(self)))
        })
    }

    /// The caller wants no digest any more.
    pub(super) fn abandon(&self) {
        self.end(State::Abandoned);
    }

    fn end(&self, state: State) {
        let waiting = {
            let mut progress = self.lock();
            progress.state = state;
            std::mem::take(&mut progress.waiting)
        };
        // Freed outside of the lock: it may be megabytes.
        drop(waiting);
    }
}

impl<H: BlockHash> StreamTicket<H> {
    /// The chaining value and the next piece; nothing if the caller has gone.
    pub(super) fn begin_turn(&self) -> Option<(H::Chaining, Piece)> {
        let stream = self.0.as_ref()?;
        let mut progress = stream.lock();
        let piece = progress.waiting.pop_front()?;
        stream.changed.notify_one();
        Some((progress.chaining, piece))
    }

    /// Gives back the chaining value and what the turn has left of the piece. The place is there to be queued again, if
    /// the stream has more.
    #[must_use]
    pub(super) fn end_turn(mut self, chaining: H::Chaining, rest: Bytes) -> Option<Self> {
        let stream = self.0.take()?;
        let mut progress = stream.lock();
        if progress.state == State::Abandoned {
            return None;
        }
        progress.chaining = chaining;
        if !rest.is_empty() {
            progress.waiting.push_front(Piece { first: None, rest });
        }
        if progress.waiting.is_empty() {
            progress.state = State::Idle;
            stream.changed.notify_one();
            return None;
        }
        drop(progress);
        Some(Self(Some(stream)))
    }
}

impl<H: BlockHash> Drop for StreamTicket<H> {
    fn drop(&mut self) {
        if let Some(stream) = &self.0 {
            stream.end(State::Failed);
            stream.changed.notify_one();
        }
    }
}
