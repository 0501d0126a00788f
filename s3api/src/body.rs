//! Request bodies: decodes the bytes of the connection into the client's payload.
//!
//! Handles transfer decoding (plain and `aws-chunked`, signed, unsigned, with trailers), the declared length,
//! the body's SHA-256 and the idle limit. Object checksums are left to the data path. Invariants:
//!  - a stream ends without an error only if the whole body was received, has the declared length and matches
//!    every signature and digest that its [`PayloadMode`] promises; so the reader must act only after it
//!    ends;
//!  - bytes are passed on before that, as slices of the received data: memory does not grow with the body.

mod chunked;
mod framing;
mod plain;
mod proofs;
mod stream;
mod trailer;

#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod tests;

use crate::{
    auth::PayloadMode,
    document_memory::Charge,
    error::{ErrorCode, S3Error},
};
use ashlar_hashing::Lanes;
use ashlar_runtime::Clock;
use ashlar_types::{BodyFrame, BodyStream};
use bytes::{Bytes, BytesMut};
use framing::Framing;
use futures_util::StreamExt;
use http::HeaderMap;
use http_body::Body;
use std::{sync::Arc, time::Duration};

/// How long a body may make no progress while somebody waits for it.
pub const IDLE_MAX: Duration = Duration::from_secs(30);

/// Decodes a body; the second value is its decoded length, if it was declared. Nothing is read before the stream is
/// polled.
///
/// Refuses a body without a declared length (411) unless it comes in chunks of the transport, and headers that
/// contradict each other (400).
pub fn decode<B>(
    body: B,
    headers: &HeaderMap,
    payload: PayloadMode,
    lanes: Lanes,
    clock: Arc<dyn Clock>,
    idle: Duration,
) -> Result<(BodyStream, Option<u64>), S3Error>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
{
    let framing = Framing::read(headers, payload, &body.size_hint())?;
    let len = framing.decoded_len();
    Ok((Box::pin(stream::Decoded::new(body, framing.into_decoder(lanes), clock, idle)), len))
}

/// Reads a whole small body, such as an XML document. Trailers are verified and dropped.
pub async fn collect(stream: BodyStream, limit: usize) -> Result<Bytes, S3Error> {
    collect_with_trailers(stream, limit, None).await.map(|(body, _)| body)
}

/// As [`collect`], with the trailers. A body that may be long is charged as it arrives.
pub async fn collect_with_trailers(
    mut stream: BodyStream,
    limit: usize,
    mut charge: Option<&mut Charge>,
) -> Result<(Bytes, Vec<(String, String)>), S3Error> {
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    let mut trailers = Vec::new();
    while let Some(frame) = stream.next().await {
        match frame? {
            BodyFrame::Data(data) => {
                if data.len() > limit - first.len() - rest.len() {
                    return Err(S3Error::new(ErrorCode::MaxMessageLengthExceeded)
                        .element("MaxMessageLengthBytes", limit.to_string())
                        .closing());
                }
                if let Some(charge) = &mut charge {
                    charge.grow_to(first.len() + rest.len() + data.len()).await?;
                }
                if first.is_empty() {
                    first = data;
                } else {
                    rest.extend_from_slice(&data);
                }
            }
            BodyFrame::Trailers(fields) => trailers = fields,
        }
    }
    if rest.is_empty() {
        return Ok((first, trailers));
    }
    let mut whole = BytesMut::with_capacity(first.len() + rest.len());
    whole.extend_from_slice(&first);
    whole.extend_from_slice(&rest);
    Ok((whole.freeze(), trailers))
}
