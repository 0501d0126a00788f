//! Sends the frames that HTTP/2 has ready with one system call.
//!
//! h2 flushes after every DATA frame, and once more when it has no further frame. Each flush would be a system call here
//! and a wake-up of the peer. So a flush that directly follows a write only schedules the task again, and the next flush
//! sends. The records wait in the queue of rustls, whose limit bounds them.
//!
//! Only for a connection that one task drives, and that it flushes whenever it is polled, as h2 does.

use std::{
    io::{self, IoSlice, Write},
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

#[derive(Debug)]
pub(super) struct Batched<S> {
    stream: TlsStream<S>,
    /// Nothing was flushed since the last write.
    has_written: bool,
}

impl<S> Batched<S> {
    pub(super) fn new(stream: impl Into<TlsStream<S>>) -> Self {
        Self { stream: stream.into(), has_written: false }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Batched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Batched<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let queue = |stream: &mut TlsStream<S>| match stream {
            TlsStream::Client(stream) => stream.get_mut().1.writer().write_vectored(parts),
            TlsStream::Server(stream) => stream.get_mut().1.writer().write_vectored(parts),
        };
        let mut len = queue(&mut self.stream)?;
        if len == 0 {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            len = queue(&mut self.stream)?;
        }
        self.has_written = true;
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_written) {
            context.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Sends all that is queued.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
