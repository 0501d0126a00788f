//! The bytes of a connection, through rustls. It holds buffers only while it holds bytes.

use crate::tls::stream::Established;
use ashlar_runtime::{
    Connection,
    buf::{BufPool, PooledBuf},
};
use std::{
    collections::VecDeque,
    io::{self, IoSlice, Read, Write},
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes of one read from the socket. More would leave the CPU cache before they are decrypted.
const RECEIVE_BYTES: usize = 80 << 10;

#[derive(Debug)]
pub(super) struct Stream {
    tcp: Box<dyn Connection>,
    layer: Layer,
    pub(super) buffers: BufPool,
    /// Bytes from the socket that are not decrypted yet.
    received: Option<(PooledBuf, Range<usize>)>,
}

#[derive(Debug)]
enum Layer {
    Tls(Box<rustls::Connection>),
    Plain { unsent: VecDeque<u8> },
}

impl Stream {
    pub(super) fn new(Established { tcp, tls }: Established, buffers: BufPool) -> Self {
        let layer = tls.map_or(Layer::Plain { unsent: VecDeque::new() }, |mut tls| {
            // Each burst is flushed before the next is queued.
            tls.set_buffer_limit(None);
            Layer::Tls(Box::new(tls))
        });
        let received = Some(tcp.buffer()).filter(|early| !early.is_empty()).map(|early| {
            let mut buffer = buffers.take(early.len().max(RECEIVE_BYTES));
            buffer[..early.len()].copy_from_slice(early);
            (buffer, 0..early.len())
        });
        Self { tcp: tcp.into_inner(), layer, buffers, received }
    }

    /// Reads at least one byte. The end of the stream is an error.
    pub(super) fn poll_read(&mut self, context: &mut Context<'_>, out: &mut [u8]) -> Poll<io::Result<usize>> {
        loop {
            if let Layer::Tls(tls) = &mut self.layer {
                match tls.reader().read(out) {
                    Ok(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    read => return Poll::Ready(read),
                }
            }
            let (buffer, unread) = ready!(self.poll_receive(context))?;
            let mut bytes = &buffer[unread.clone()];
            let len = match &mut self.layer {
                Layer::Tls(tls) => tls.read_tls(&mut bytes)?,
                Layer::Plain { .. } => bytes.read(out)?,
            };
            self.received = (len < unread.len()).then_some((buffer, unread.start + len..unread.end));
            let Layer::Tls(tls) = &mut self.layer else { return Poll::Ready(Ok(len)) };
            tls.process_new_packets().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
    }

    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(PooledBuf, Range<usize>)>> {
        if let Some(received) = self.received.take() {
            return Poll::Ready(Ok(received));
        }
        let mut buffer = self.buffers.take(RECEIVE_BYTES);
        let mut room = ReadBuf::new(&mut buffer);
        ready!(Pin::new(&mut self.tcp).poll_read(context, &mut room))?;
        Poll::Ready(match room.filled().len() {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            len => Ok((buffer, 0..len)),
        })
    }

    /// Encrypts the parts for [`Self::poll_flush`].
    pub(super) fn queue(&mut self, parts: &[IoSlice<'_>]) -> io::Result<()> {
        let queued = match &mut self.layer {
            Layer::Tls(tls) => tls.writer().write_vectored(parts)?,
            Layer::Plain { unsent } => unsent.write_vectored(parts)?,
        };
        let is_whole = queued == parts.iter().map(|part| part.len()).sum::<usize>();
        if is_whole { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut tcp = NonBlocking { tcp: &mut self.tcp, context };
            let written = match &mut self.layer {
                Layer::Tls(tls) if tls.wants_write() => tls.write_tls(&mut tcp),
                Layer::Plain { unsent } if !unsent.is_empty() => {
                    tcp.write(unsent.make_contiguous()).inspect(|len| drop(unsent.drain(..*len)))
                }
                Layer::Tls(_) | Layer::Plain { .. } => return Pin::new(&mut self.tcp).poll_flush(context),
            };
            match written {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

/// An asynchronous socket as the writer that rustls expects.
struct NonBlocking<'a, 'b> {
    tcp: &'a mut Box<dyn Connection>,
    context: &'a mut Context<'b>,
}

impl Write for NonBlocking<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match Pin::new(&mut *self.tcp).poll_write_vectored(self.context, parts) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
