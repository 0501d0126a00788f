//! Lets the console use this crate's server, with its TLS, connection limits and trusted proxies, on a port of its own.

use crate::response_body::ResponseBody;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use std::{error::Error, fmt, pin::Pin};

pub type PageBody = Pin<Box<dyn http_body::Body<Data = Bytes, Error = Box<dyn Error + Send + Sync>> + Send>>;

/// In the extensions of an admin call that only reads for a page. Pages repeat these every few seconds, so they are not logged.
#[derive(Clone, Copy, Debug)]
pub struct ForPage;

#[async_trait]
pub trait Pages: fmt::Debug + Send + Sync + 'static {
    /// `is_private`: the request came over TLS, or did not leave this machine.
    async fn answer(&self, request: Request<PageBody>, is_private: bool) -> Response<ResponseBody>;
}
