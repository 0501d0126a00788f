//! The kinds of responses.

use ashlar_s3api::ResponseBody;
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use maud::Markup;

pub(crate) type Reply = Response<ResponseBody>;

pub(crate) fn bytes(content_type: &str, body: impl Into<Bytes>) -> Reply {
    with(Response::new(ResponseBody::unrecorded(body.into())), "content-type", content_type)
}

pub(crate) fn markup(markup: Markup) -> Reply {
    bytes("text/html; charset=utf-8", markup.into_string())
}

/// Leaves out a value that no header can have.
pub(crate) fn with(mut reply: Reply, name: &'static str, value: &str) -> Reply {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        reply.headers_mut().append(name, value);
    }
    reply
}

pub(crate) fn with_status(mut reply: Reply, status: StatusCode) -> Reply {
    *reply.status_mut() = status;
    reply
}

pub(crate) fn redirect(to: &str) -> Reply {
    with_status(with(bytes("text/plain", ""), "location", to), StatusCode::SEE_OTHER)
}

/// Makes the script that has sent the request open another page.
pub(crate) fn navigate(to: &str) -> Reply {
    with(bytes("text/plain", ""), "x-location", to)
}
