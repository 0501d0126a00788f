//! A client's byte stream with idle timeouts, closed so that the last response arrives.
//!
//! Closing a socket with unread bytes makes the system send a reset, and the client may then discard the
//! response that explains why its upload was refused. So if a request was left unread, a close first shuts
//! down the sending direction, then reads and discards data for as long as the client keeps sending: many
//! clients check for a response only after sending the whole body, which takes slow ones a long time.

use ashlar_runtime::{Clock, Connection, clock::Sleep};
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A client that sends nothing for this long has read the last response, or never will.
const LINGER_IDLE_MAX: Duration = Duration::from_secs(10);
/// As long as a whole request may take.
const LINGER_TIME_MAX: Duration = Duration::from_mins(15);

#[derive(Debug)]
enum Closing {
    /// Open in both directions.
    No,
    Sending,
    /// Both times are of the monotonic clock.
    Lingering {
        since: Duration,
        heard: Duration,
    },
}

pub(super) struct ClientStream {
    inner: Box<dyn Connection>,
    clock: Arc<dyn Clock>,
    write_idle_max: Duration,
    /// Runs while a write stands still.
    write_deadline: Option<Sleep>,
    /// A request was answered before it was read to its end.
    unread: Arc<AtomicBool>,
    closing: Closing,
    linger_deadline: Option<Sleep>,
}

impl std::fmt::Debug for ClientStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientStream")
            .field("inner", &self.inner)
            .field("closing", &self.closing)
            .finish_non_exhaustive()
    }
}

impl ClientStream {
    pub(super) fn new(
        inner: Box<dyn Connection>,
        clock: Arc<dyn Clock>,
        write_idle_max: Duration,
        unread: Arc<AtomicBool>,
    ) -> Self {
        Self {
            inner,
            clock,
            write_idle_max,
            write_deadline: None,
            unread,
            closing: Closing::No,
            linger_deadline: None,
        }
    }

    /// Passes a write's outcome on, but ends one that stands still for too long.
    fn bound<T>(&mut self, cx: &mut Context<'_>, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.write_deadline = None;
            return outcome;
        }
        let (clock, limit) = (&self.clock, self.write_idle_max);
        let deadline = self.write_deadline.get_or_insert_with(|| clock.sleep(limit));
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading")))
    }

    /// Ready when the client has closed, is silent, or may not send any more. `heard`: when it sent last.
    fn poll_linger(&mut self, cx: &mut Context<'_>, since: Duration, heard: &mut Duration) -> Poll<()> {
        let mut scratch = [0; 8 << 10];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            match Pin::new(&mut self.inner).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(())) if !buf.filled().is_empty() => *heard = self.clock.monotonic(),
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => break,
            }
        }
        loop {
            let end = (*heard + LINGER_IDLE_MAX).min(since + LINGER_TIME_MAX);
            let left = end.saturating_sub(self.clock.monotonic());
            if left.is_zero() {
                return Poll::Ready(());
            }
            let clock = &self.clock;
            let deadline = self.linger_deadline.get_or_insert_with(|| clock.sleep(left));
            // It may have sent something since the timer was set.
            ready!(deadline.as_mut().poll(cx));
            self.linger_deadline = None;
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.bound(cx, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.bound(cx, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.inner).poll_flush(cx);
        self.bound(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            match this.closing {
                Closing::No => this.closing = Closing::Sending,
                Closing::Sending => {
                    let outcome = Pin::new(&mut this.inner).poll_shutdown(cx);
                    ready!(this.bound(cx, outcome))?;
                    if !this.unread.load(Ordering::Relaxed) {
                        return Poll::Ready(Ok(()));
                    }
                    let now = this.clock.monotonic();
                    this.closing = Closing::Lingering { since: now, heard: now };
                }
                Closing::Lingering { since, mut heard } => {
                    let lingered = this.poll_linger(cx, since, &mut heard);
                    this.closing = Closing::Lingering { since, heard };
                    return lingered.map(Ok);
                }
            }
        }
    }
}
