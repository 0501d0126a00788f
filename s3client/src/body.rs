//! The bodies of requests and responses.

use crate::{
    Error,
    connect::{Open, Pool},
};
use ashlar_runtime::ClockExt;
use ashlar_types::{ObjectError, ReadStream};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::{
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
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

/// A response. Its connection is used again only if the body is read to its end.
pub struct Reply {
    pub headers: HeaderMap,
    pub(crate) body: Incoming,
    pub(crate) open: Option<(Open, Arc<Pool>)>,
    pub(crate) silence_max: Duration,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next bytes of the body; `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some((_, pool)) = &self.open {
            let frame = pool.env.clock.timeout(self.silence_max, self.body.frame()).await;
            match frame.map_err(|_| Error::Timeout)? {
                Some(frame) => {
                    if let Ok(bytes) = frame.map_err(|_| Error::Broken)?.into_data() {
                        return Ok(Some(bytes));
                    }
                }
                None => self.open.take().into_iter().for_each(|(open, pool)| pool.give_back(open)),
            }
        }
        Ok(None)
    }

    /// The rest of the body.
    pub async fn bytes(&mut self, len_max: usize) -> Result<Bytes, Error> {
        let mut all = Vec::new();
        while let Some(bytes) = self.next().await? {
            if all.len() + bytes.len() > len_max {
                return Err(Error::Malformed);
            }
            all.extend_from_slice(&bytes);
        }
        Ok(all.into())
    }
}
