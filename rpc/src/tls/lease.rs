//! Closes the connections that depend on a CA when the node stops trusting that CA.
//!
//! The socket of every TLS connection is wrapped, so this holds for both directions and both protocols.

use super::Fingerprint;
use ashlar_runtime::{
    Connection,
    sync::{Mutex, lock},
};
use futures_util::task::AtomicWaker;
use std::{
    io,
    pin::Pin,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The open connections of a node.
#[derive(Debug, Default)]
pub(super) struct Leases(Mutex<Vec<Weak<Lease>>>);

#[derive(Debug, Default)]
pub(super) struct Lease {
    /// The newest CA under which the peer has proven itself. Unset during the handshake, and if it has no certificate.
    pub(super) authority: OnceLock<Fingerprint>,
    is_revoked: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Leases {
    /// Must precede the choice of a configuration for the handshake, which could otherwise miss a revocation.
    pub(super) fn open(&self, connection: Box<dyn Connection>) -> (Box<dyn Connection>, Arc<Lease>) {
        let (lease, mut leases) = (Arc::new(Lease::default()), lock(&self.0));
        if leases.len() == leases.capacity() {
            leases.retain(|lease| lease.strong_count() > 0);
        }
        leases.push(Arc::downgrade(&lease));
        (Box::new(Leased { connection, lease: Arc::clone(&lease) }), lease)
    }

    /// Breaks every connection whose peer has not proven itself under one of these CAs.
    pub(super) fn keep_only(&self, trusted: &[Fingerprint]) {
        for lease in lock(&self.0).iter().filter_map(Weak::upgrade) {
            if lease.authority.get().is_none_or(|authority| !trusted.contains(authority)) {
                lease.is_revoked.store(true, Ordering::SeqCst);
                lease.reader.wake();
                lease.writer.wake();
            }
        }
    }
}

impl Lease {
    fn check(&self) -> io::Result<()> {
        if self.is_revoked.load(Ordering::SeqCst) {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the peer's CA was replaced"));
        }
        Ok(())
    }

    fn poll<T>(
        &self,
        waiter: &AtomicWaker,
        context: &mut Context<'_>,
        operation: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.check()?;
        let polled = operation(context);
        if polled.is_pending() {
            waiter.register(context.waker());
            self.check()?;
        }
        polled
    }
}

#[derive(Debug)]
struct Leased {
    connection: Box<dyn Connection>,
    lease: Arc<Lease>,
}

impl AsyncRead for Leased {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { connection, lease } = self.get_mut();
        lease.poll(&lease.reader, context, |context| Pin::new(connection).poll_read(context, buffer))
    }
}

impl AsyncWrite for Leased {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { connection, lease } = self.get_mut();
        lease.poll(&lease.writer, context, |context| Pin::new(connection).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { connection, lease } = self.get_mut();
        lease.poll(&lease.writer, context, |context| Pin::new(connection).poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { connection, lease } = self.get_mut();
        lease.poll(&lease.writer, context, |context| Pin::new(connection).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}
