//! What one connection of HTTP/1.1 may hold: little, and as much as hyper's buffers take once it has a wide place.
//!
//! Hyper's buffers grow while reads fill them and while it is given more to send than the client takes. So a connection
//! without a wide place reads in small steps and is given one small piece to send after the other. It asks for a wide place
//! where that makes it faster, and keeps it until its buffers are empty again. What a client is slow to take stays with the
//! response, in memory that the object service has reserved.
//! Also knows when nothing is asked on the connection and all is sent, which is when hyper holds nothing that is needed.

use crate::{
    connection::ResponseError,
    response_body::ResponseBody,
    server::{detached, places::ConnectionPermits, read_ahead::ReadAhead},
};
use ashlar_runtime::{Clock, Connection, sync::lock};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{AcquireError, OwnedSemaphorePermit},
};

/// Read at a time without a wide place. Hyper begins with a buffer of this size, and enlarges it once when it is full.
const READ_LEN: usize = 8 << 10;
/// So many full reads one after the other show that a client sends faster than it is read.
const FULL_READS: u8 = 2;
/// The part of a request's head for which no wide place is needed; nearly all heads are shorter.
const HEAD_LEN: usize = 16 << 10;
/// Given to hyper at a time without a wide place.
const PIECE_LEN: usize = 16 << 10;
/// A client that takes longer for what was sent gains nothing from wide buffers.
const SLOW: Duration = Duration::from_secs(1);

pub(super) struct BufferBudget {
    places: Arc<ConnectionPermits>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

struct State {
    wide: Option<OwnedSemaphorePermit>,
    /// Hyper's read buffer has grown: the wide place is kept as long as the buffer.
    reads_wide: bool,
    full_reads: u8,
    /// From the head of a request to the end of its response.
    is_running: bool,
    /// Bytes of the next request's head.
    head_bytes: usize,
    /// Hyper has given bytes to the stream that it has not flushed.
    is_sending: bool,
    /// A piece was given to hyper and is not sent.
    has_piece: bool,
    /// The response that waits for that.
    waiting: Option<Waker>,
    /// Since when a write waits for the client.
    stalled: Option<Duration>,
    /// Since when nothing is asked.
    quiet_since: Duration,
}

impl BufferBudget {
    pub(super) fn new(places: Arc<ConnectionPermits>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let state = State {
            wide: None,
            reads_wide: false,
            full_reads: 0,
            is_running: false,
            head_bytes: 0,
            is_sending: false,
            has_piece: false,
            waiting: None,
            stalled: None,
            quiet_since: clock.monotonic(),
        };
        Arc::new(Self { places, clock, state: Mutex::new(state) })
    }

    /// No panic can happen while the lock is held that leaves the state half-changed.
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// A request has come.
    pub(super) fn begin(self: &Arc<Self>) -> Running {
        let mut state = self.state();
        state.is_running = true;
        state.head_bytes = 0;
        Running(Arc::clone(self))
    }

    /// Since when nothing is asked; `None` while a request is in flight or its head arrives, or a response is not sent.
    pub(super) fn quiet_since(&self) -> Option<Duration> {
        let state = self.state();
        let is_quiet = !state.is_running && state.head_bytes == 0 && !state.is_sending;
        is_quiet.then_some(state.quiet_since)
    }

    fn read(&self, len: usize) {
        let mut state = self.state();
        if !state.is_running {
            state.head_bytes += len;
        }
        state.full_reads = if len >= READ_LEN { state.full_reads.saturating_add(1) } else { 0 };
        if state.full_reads >= FULL_READS && !state.reads_wide {
            if state.wide.is_none() {
                state.wide = self.places.widen(1);
            }
            state.reads_wide = state.wide.is_some();
        }
    }

    fn flushed(&self) {
        let mut state = self.state();
        (state.is_sending, state.has_piece) = (false, false);
        let stalled = state.stalled.take();
        let is_slow = stalled.is_some_and(|since| self.clock.monotonic().saturating_sub(since) >= SLOW);
        if !state.reads_wide && (is_slow || !state.is_running) {
            state.wide = None;
        }
        if let Some(waiting) = state.waiting.take() {
            waiting.wake();
        }
    }
}

/// A request in flight, until it is dropped.
pub(super) struct Running(Arc<BufferBudget>);

impl Running {
    pub(super) fn respond(self, body: ResponseBody) -> RoomBody {
        if body.size_hint().lower() > PIECE_LEN as u64 {
            let mut state = self.0.state();
            if state.wide.is_none() {
                state.wide = self.0.places.widen(1);
            }
        }
        RoomBody { body, rest: Bytes::new(), running: self }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let now = self.0.clock.monotonic();
        let mut state = self.0.state();
        (state.is_running, state.quiet_since) = (false, now);
    }
}

/// A response body for hyper.
pub(super) struct RoomBody {
    body: ResponseBody,
    /// Of its last frame, what hyper was not given yet.
    rest: Bytes,
    running: Running,
}

impl Body for RoomBody {
    type Data = Bytes;
    type Error = ResponseError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let this = &mut *self;
        let is_wide = {
            let mut state = this.running.0.state();
            if state.wide.is_none() && state.has_piece {
                state.waiting = Some(cx.waker().clone());
                return Poll::Pending;
            }
            state.wide.is_some()
        };
        if this.rest.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.rest = if is_wide { data } else { detached(data) },
                    Err(frame) => return Poll::Ready(Some(Ok(frame))),
                },
                ended => return Poll::Ready(ended),
            }
        }
        if is_wide || this.rest.len() <= PIECE_LEN && this.body.is_end_stream() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.rest)))));
        }
        this.running.0.state().has_piece = true;
        Poll::Ready(Some(Ok(Frame::data(this.rest.split_to(this.rest.len().min(PIECE_LEN))))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        // An unknown length has to stay unknown: hyper drops a body of exactly 0 bytes, and with it a long copy.
        let of_body = self.body.size_hint().exact();
        of_body.map_or_else(SizeHint::default, |len| SizeHint::with_exact(len + self.rest.len() as u64))
    }
}

type Widening = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>;

/// The stream that hyper reads and writes. Closing it does nothing: that is done once hyper's buffers are gone.
pub(super) struct BudgetedStream {
    inner: ReadAhead<Box<dyn Connection>>,
    room: Arc<BufferBudget>,
    /// Runs while the rest of a long head waits for a wide place.
    widening: Option<Widening>,
}

impl BudgetedStream {
    pub(super) fn new(inner: ReadAhead<Box<dyn Connection>>, room: Arc<BufferBudget>) -> Self {
        Self { inner, room, widening: None }
    }

    pub(super) fn into_inner(self) -> ReadAhead<Box<dyn Connection>> {
        self.inner
    }

    fn poll_room_for_head(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        {
            let state = self.room.state();
            if state.wide.is_some() || state.head_bytes < HEAD_LEN {
                return Poll::Ready(());
            }
        }
        let wide = || self.room.places.wide().acquire_owned();
        let widening = self.widening.get_or_insert_with(|| Box::pin(wide()));
        let permit = ready!(widening.as_mut().poll(cx)).expect("the semaphore is never closed");
        self.widening = None;
        self.room.state().wide = Some(permit);
        Poll::Ready(())
    }
}

impl AsyncRead for BudgetedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(this.poll_room_for_head(cx));
        let before = buf.filled().len();
        if buf.remaining() <= READ_LEN || this.room.state().reads_wide {
            ready!(Pin::new(&mut this.inner).poll_read(cx, buf))?;
        } else {
            let mut small = ReadBuf::new(buf.initialize_unfilled_to(READ_LEN));
            ready!(Pin::new(&mut this.inner).poll_read(cx, &mut small))?;
            let read = small.filled().len();
            buf.advance(read);
        }
        this.room.read(buf.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl BudgetedStream {
    fn wrote<T>(&self, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let mut state = self.room.state();
        state.is_sending = true;
        if outcome.is_pending() && state.stalled.is_none() {
            state.stalled = Some(self.room.clock.monotonic());
        }
        outcome
    }
}

impl AsyncWrite for BudgetedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.wrote(outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.wrote(outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
        self.room.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::ConnectionLimits, server::tests::assert_keeps_no_read_buffer};
    use ashlar_runtime::RealClock;

    #[tokio::test]
    async fn a_response_without_a_wide_place_keeps_no_read_buffer() {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::default());
        let limits = ConnectionLimits { wide_max: 0, ..ConnectionLimits::default() };
        let room = BufferBudget::new(ConnectionPermits::new(&limits, "1".into(), Arc::clone(&clock)), clock);
        assert_keeps_no_read_buffer(|body| room.begin().respond(body)).await;
    }
}
