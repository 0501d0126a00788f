//! The body of a request.

use ashlar_runtime::sync::lock;
use ashlar_types::ReadStream;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body::{Frame, SizeHint};
use std::{
    pin::Pin,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
};

/// A request's body of known length.
pub struct Body {
    pub len: u64,
    pub stream: ReadStream,
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self { len: bytes.len() as u64, stream: Box::pin(stream::iter([Ok(bytes)])) }
    }
}

/// A body on its way. Its request owns it, so a connection that hangs after the request has ended holds no buffers.
pub(crate) struct Progress {
    stream: Mutex<ReadStream>,
    pub(crate) sent: AtomicU64,
    pub(crate) failure: OnceLock<String>,
}

/// The connection's end of a body.
pub(crate) struct Sending {
    left: u64,
    progress: Weak<Progress>,
}

impl Body {
    pub(crate) fn begin(self) -> (Sending, Arc<Progress>) {
        let progress = Arc::new(Progress {
            stream: Mutex::new(self.stream),
            sent: AtomicU64::new(0),
            failure: OnceLock::new(),
        });
        (Sending { left: self.len, progress: Arc::downgrade(&progress) }, progress)
    }
}

impl http_body::Body for Sending {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let progress = self.progress.upgrade().ok_or("the request has ended")?;
        let next = ready!(lock(&progress.stream).poll_next_unpin(context));
        match &next {
            Some(Ok(bytes)) => {
                self.left = self.left.saturating_sub(bytes.len() as u64);
                progress.sent.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
            Some(Err(error)) => drop(progress.failure.set(error.to_string())),
            None => {}
        }
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes?))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
