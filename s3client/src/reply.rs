//! A response, whose body is read piece by piece.

use crate::{Error, body::Progress};
use ashlar_runtime::{Clock, ClockExt};
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::{sync::Arc, time::Duration};

/// A response. Its connection is used again only if the body is read to its end.
pub struct Reply {
    pub headers: HeaderMap,
    pub(crate) body: Incoming,
    /// A server may answer before it has read the request's body.
    pub(crate) _request: Arc<Progress>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) silence_max: Duration,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next bytes of the body; `None` at its end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) =
            self.clock.timeout(self.silence_max, self.body.frame()).await.map_err(|_| Error::Timeout)?
        {
            if let Ok(bytes) = frame.map_err(|_| Error::Broken)?.into_data() {
                return Ok(Some(bytes));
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
