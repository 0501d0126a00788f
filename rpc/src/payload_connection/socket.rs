//! The frames of a connection. One task may receive while another sends.
//!
//! A frame is its kind, its length as four bytes in big-endian order, and its bytes. A whole unit arrives in an aligned
//! buffer of its own, which a drive can write without a copy.

use super::stream::Stream;
use crate::{MAX_MESSAGE_BYTES, tls::stream::Established};
use ashlar_runtime::{
    buf::{BufPool, PooledBuf},
    sync::{Mutex, lock},
};
use bytes::Bytes;
use std::{
    future::poll_fn,
    io::{self, IoSlice},
    task::{Context, Poll, Waker, ready},
};
use tokio::sync::OwnedSemaphorePermit;

const PREFIX_BYTES: usize = 5;
/// Only frames of this length use the pool, which would otherwise fill with lengths that do not recur.
const UNIT_BYTES: usize = 64 << 10;

/// The order is that of the numbers on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Begins a request or response.
    Head,
    Data,
    /// Ends a request or response, with its trailers.
    End,
    /// The sender is alive.
    Ping,
}

#[derive(Debug)]
pub(super) struct Socket(Mutex<State>);

#[derive(Debug)]
struct State {
    stream: Stream,
    prefix: [u8; PREFIX_BYTES],
    /// The frame that is arriving, once its prefix is complete.
    frame: Option<(Kind, Buffer)>,
    /// Bytes received of the frame, or else of the prefix.
    filled: usize,
    /// The last frame that was sent completely, and the last that was received, is an `End`.
    has_sent_end: bool,
    has_received_end: bool,
    _place: OwnedSemaphorePermit,
}

#[derive(Debug)]
enum Buffer {
    Unit(PooledBuf),
    Other(Vec<u8>),
}

impl Socket {
    /// Both ends begin with a ping.
    pub(super) async fn open(
        connection: Established,
        buffers: BufPool,
        place: OwnedSemaphorePermit,
    ) -> io::Result<Self> {
        let socket = Self(Mutex::new(State {
            stream: Stream::new(connection, buffers),
            prefix: [0; PREFIX_BYTES],
            frame: None,
            filled: 0,
            has_sent_end: false,
            has_received_end: false,
            _place: place,
        }));
        socket.send(vec![(Kind::Ping, Bytes::new())]).await?;
        Ok(socket)
    }

    /// Sends the frames with as few system calls as possible. They are dropped as soon as they are encrypted.
    pub(super) async fn send(&self, frames: Vec<(Kind, Bytes)>) -> io::Result<()> {
        let is_end = matches!(frames.last(), Some((Kind::End, _)));
        self.queue(frames)?;
        poll_fn(|context| {
            let mut state = lock(&self.0);
            ready!(state.stream.poll_flush(context))?;
            state.has_sent_end = is_end;
            Poll::Ready(Ok(()))
        })
        .await
    }

    fn queue(&self, frames: Vec<(Kind, Bytes)>) -> io::Result<()> {
        let prefixes = frames.iter().map(|(kind, bytes)| {
            let [a, b, c, d] = u32::try_from(bytes.len()).expect("messages are bounded").to_be_bytes();
            [*kind as u8, a, b, c, d]
        });
        let prefixes: Vec<_> = prefixes.collect();
        let parts = prefixes.iter().zip(&frames).flat_map(|(prefix, (_, bytes))| [&prefix[..], bytes]);
        let parts: Vec<_> = parts.map(IoSlice::new).collect();
        lock(&self.0).stream.queue(&parts)
    }

    pub(super) fn poll_frame(&self, context: &mut Context<'_>) -> Poll<io::Result<(Kind, Bytes)>> {
        lock(&self.0).poll_frame(context)
    }

    /// Whether the call has ended in both directions, so that another may follow. A caller that has all its messages
    /// need not have read the end.
    pub(super) fn finish_call(&self) -> bool {
        let mut state = lock(&self.0);
        let has_ended = state.has_received_end
            || matches!(
                state.poll_frame(&mut Context::from_waker(Waker::noop())),
                Poll::Ready(Ok((Kind::End, _)))
            );
        state.has_received_end = false;
        std::mem::take(&mut state.has_sent_end) && has_ended
    }

    /// Ready when the caller has closed the connection after its request. Poll it after the reader of that request.
    pub(super) fn poll_cancelled(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.0);
        if state.has_received_end { state.poll_frame(context).map(drop) } else { Poll::Pending }
    }

    /// Whether a peer that has nothing to send has left the connection open, as far as is known without waiting.
    pub(super) fn is_open(&self) -> bool {
        self.poll_frame(&mut Context::from_waker(Waker::noop())).is_pending()
    }
}

impl State {
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(Kind, Bytes)>> {
        loop {
            let out = match &mut self.frame {
                None => &mut self.prefix[..],
                Some((_, Buffer::Unit(bytes))) => bytes,
                Some((_, Buffer::Other(bytes))) => bytes,
            };
            while self.filled < out.len() {
                self.filled += ready!(self.stream.poll_read(context, &mut out[self.filled..]))?;
            }
            self.filled = 0;
            if let Some((kind, bytes)) = self.frame.take() {
                self.has_received_end = kind == Kind::End;
                let bytes = match bytes {
                    Buffer::Unit(bytes) => Bytes::from_owner(bytes),
                    Buffer::Other(bytes) => bytes.into(),
                };
                return Poll::Ready(Ok((kind, bytes)));
            }
            let [kind, len @ ..] = self.prefix;
            let kind = [Kind::Head, Kind::Data, Kind::End, Kind::Ping].get(usize::from(kind));
            let len = usize::try_from(u32::from_be_bytes(len)).ok().filter(|len| *len <= MAX_MESSAGE_BYTES);
            let (kind, len) = kind.zip(len).ok_or(io::ErrorKind::InvalidData)?;
            let buffer = match len {
                UNIT_BYTES => Buffer::Unit(self.stream.buffers.take(len)),
                _ => Buffer::Other(vec![0; len]),
            };
            self.frame = Some((*kind, buffer));
        }
    }
}
