//! Verified rows that wait for their client, between the task that reads and the stream that hands them out.
//!
//! Owns the memory of those rows and the measurement of the client's rate. Unlike a channel, it lets the task take rows back
//! from a client that has paused.

use super::client_rate::ClientRate;
use ashlar_runtime::{ByteBudget, Reservation, Tasks, sync::lock};
use ashlar_types::ObjectError;
use bytes::Bytes;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
    time::Duration,
};
use tokio::sync::Notify;

/// The progress of a read, with the state needed to resume it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// Bytes since the beginning of the read.
    pub(super) offset: u64,
    /// CRC-64/NVME of those bytes, and of those among them that belong to the current entry of the manifest.
    pub(super) whole_crc64: u64,
    pub(super) entry_crc64: u64,
}

/// The memory that a row is counted in.
pub(super) enum Held {
    /// Other reads may wait for it.
    Reads { _memory: Reservation },
    /// Shared by the rows that were read together, because they share buffers.
    SlowReads(Arc<Reservation>),
    /// Bytes that came with the metadata, or one unit that the client's connection is about to take.
    Uncounted,
}

pub(super) struct Row {
    /// Each with the position at which it begins. Never empty.
    pub(super) pieces: VecDeque<(Position, Bytes)>,
    pub(super) held: Held,
}

#[derive(Default)]
pub(super) struct Outbox {
    state: Mutex<State>,
    /// For the task: the client has taken a row, or asks for one.
    changed: Notify,
}

#[derive(Default)]
struct State {
    rows: VecDeque<Row>,
    /// When the first of them became the first.
    first_since: Duration,
    /// When the client got its last piece, and how long that was. `None` while it is asking for the next.
    handed: Option<(Duration, usize)>,
    /// Of that piece.
    handed_memory: Option<Arc<Reservation>>,
    rate: ClientRate,
    /// The task has more to read, and waits for the client to take a row.
    is_full: bool,
    client: Option<Waker>,
    /// What the client gets when it asks for more than the rows.
    end: Option<ObjectError>,
}

impl Outbox {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Changes the state and wakes the client. Returns whether it was waiting.
    fn tell(&self, change: impl FnOnce(&mut State)) -> bool {
        let mut state = self.state();
        change(&mut state);
        let client = state.client.take();
        drop(state);
        client.map(Waker::wake).is_some()
    }

    /// Returns whether the client was waiting for the row.
    pub(super) fn push(&self, row: Row, now: Duration) -> bool {
        self.tell(|state| {
            if state.rows.is_empty() {
                state.first_since = now;
            }
            state.rows.push_back(row);
        })
    }

    /// No more rows follow. The first error counts.
    pub(super) fn end(&self, error: ObjectError) {
        self.tell(|state| {
            state.end.get_or_insert(error);
        });
    }

    /// Ready when the next piece is there, or will never be.
    pub(super) fn poll_ready(&self, context: &Context<'_>) -> Poll<Result<(), ObjectError>> {
        self.state().poll_ready(context)
    }

    pub(super) fn poll_piece(
        &self,
        context: &Context<'_>,
        now: Duration,
        tasks: &Tasks,
    ) -> Poll<Result<Bytes, ObjectError>> {
        let mut state = self.state();
        if let Some((handed_at, len)) = state.handed.take() {
            state.rate.record(len, now.saturating_sub(handed_at));
            state.handed_memory = None;
            if state.rows.is_empty() {
                self.changed.notify_one();
            }
        }
        std::task::ready!(state.poll_ready(context))?;
        let Row { pieces, held } = state.rows.front_mut().expect("a ready outbox has a row");
        let (_, bytes) = pieces.pop_front().expect("a row has a piece");
        let is_last = pieces.is_empty();
        if let Held::SlowReads(memory) = held {
            state.handed_memory = Some(Arc::clone(memory));
        }
        state.handed = Some((now, bytes.len()));
        if is_last {
            state.rows.pop_front();
            state.first_since = now;
            self.changed.notify_one();
            if std::mem::take(&mut state.is_full) {
                drop(state);
                // The next rows are read while this thread sends.
                tasks.release_woken();
            }
        }
        Poll::Ready(Ok(bytes))
    }

    pub(super) fn rate(&self) -> ClientRate {
        self.state().rate
    }

    /// Since when the client has not finished the row that is next; `None` if there is none.
    pub(super) fn waiting_since(&self) -> Option<Duration> {
        let state = self.state();
        (!state.rows.is_empty()).then_some(state.first_since)
    }

    /// Waits until at most so many rows are left. Cancel-safe.
    pub(super) async fn until_rows(&self, rows: usize) {
        self.until(|state| {
            let must_wait = state.rows.len() > rows;
            state.is_full = must_wait && rows > 0;
            !must_wait
        })
        .await;
    }

    /// Waits until the client has all rows and asks for more. Cancel-safe.
    pub(super) async fn until_asked(&self) {
        self.until(|state| state.rows.is_empty() && state.handed.is_none()).await;
    }

    async fn until(&self, is_done: impl Fn(&mut State) -> bool) {
        while !is_done(&mut self.state()) {
            self.changed.notified().await;
        }
    }

    /// Moves the rows to the memory for slow clients, as far as it has room, and drops the rest. Returns the position from
    /// which they have to be read again, if any were dropped.
    pub(super) fn set_aside(&self, slow_reads: &ByteBudget) -> Option<Position> {
        let mut state = self.state();
        let is_asking = state.handed.is_none();
        for (position, bytes) in std::mem::take(&mut state.rows).into_iter().flat_map(|row| row.pieces) {
            let held = match slow_reads.try_reserve(bytes.len() as u64) {
                Ok(memory) => Held::SlowReads(Arc::new(memory)),
                // A client that was woken and has not run yet must find a piece, or it might never get one.
                Err(_) if is_asking && state.rows.is_empty() => Held::Uncounted,
                Err(_) => return Some(position),
            };
            // A piece is a slice of a larger buffer, which it would keep alive.
            let pieces = VecDeque::from([(position, Bytes::copy_from_slice(&bytes))]);
            state.rows.push_back(Row { pieces, held });
        }
        None
    }
}

impl State {
    fn poll_ready(&mut self, context: &Context<'_>) -> Poll<Result<(), ObjectError>> {
        if !self.rows.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = &self.end {
            return Poll::Ready(Err(error.clone()));
        }
        self.client = Some(context.waker().clone());
        Poll::Pending
    }
}
