//! The body of a request.

use ashlar_types::{ObjectError, ReadStream};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body::{Frame, SizeHint};
use std::{
    pin::Pin,
    sync::{
        Arc, OnceLock,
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

#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) sent: AtomicU64,
    pub(crate) failure: OnceLock<String>,
}

pub(crate) struct Sending {
    pub(crate) body: Body,
    pub(crate) progress: Arc<Progress>,
}

impl http_body::Body for Sending {
    type Data = Bytes;
    type Error = ObjectError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ObjectError>>> {
        let next = ready!(self.body.stream.poll_next_unpin(context));
        match &next {
            Some(Ok(bytes)) => {
                self.body.len = self.body.len.saturating_sub(bytes.len() as u64);
                self.progress.sent.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            }
            Some(Err(error)) => drop(self.progress.failure.set(error.to_string())),
            None => {}
        }
        Poll::Ready(next.map(|bytes| bytes.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.len == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.body.len)
    }
}
