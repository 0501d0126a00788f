//! Copies that take long. The head of the answer goes out after some seconds, and white space until the copy is done, as
//! from S3: clients take a longer silence for a broken connection and copy again.

use crate::{
    admit::Wanted,
    answer::{Answer, AnswerBody},
    call::Call,
    error::{ErrorCode, S3Result},
    tenants::pacer,
    xml::XmlWriter,
};
use ashlar_runtime::{
    ClockExt,
    cause::{current_cause, with_cause},
};
use ashlar_types::{ByteRange, RangeRequest, service::CopySource};
use http::{HeaderValue, StatusCode, header};
use std::{sync::Arc, time::Duration};

/// A copy that ends within this time is answered with its own status and headers.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A copy after that time.
pub(super) enum Progress<T> {
    Done(T),
    /// All that can still be said is in the document.
    GoesOn(Answer),
}

/// The bytes that a copy is charged. They are looked up only if a limit applies, and the copy reports any error.
pub(super) async fn charged_len(call: &Call<'_>, source: &CopySource, range: Option<RangeRequest>) -> u64 {
    if call.body.ticket().and_then(|ticket| pacer::piece_len(&ticket)).is_none() {
        return 0;
    }
    let CopySource { bucket, key, version, .. } = source;
    let found = call.shared.look_up(&Wanted { rights: &[], bucket, key, version: *version }).await;
    let size = found.map_or(0, |found| found.size);
    range.map_or(size, |range| range.resolve(size).map_or(0, ByteRange::len))
}

/// Runs a copy once the limits allow its `charged_len`. `document` writes the answer of a copy that is done.
pub(super) async fn wait<T>(
    call: &Call<'_>,
    charged_len: u64,
    copying: impl Future<Output = S3Result<T>> + Send + 'static,
    document: impl FnOnce(&T) -> XmlWriter + Send + 'static,
) -> S3Result<Progress<T>>
where
    T: Send + 'static,
{
    let ticket = call.body.ticket();
    let copying = async move {
        if let Some(ticket) = ticket {
            pacer::wait_as_for_body(ticket, charged_len).await;
        }
        copying.await
    };
    let mut copying = Box::pin(with_cause(current_cause(), copying));
    if let Ok(done) = call.shared.env.clock.timeout(SILENCE_MAX, &mut copying).await {
        return done.map(Progress::Done);
    }
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    let (clock, time_max) = (Arc::clone(&call.shared.env.clock), call.shared.config.request_time_max);
    answer.body = AnswerBody::Late(Box::pin(async move {
        let copied = clock.timeout(time_max, copying).await.map_err(|_| ErrorCode::RequestTimeout)?;
        copied.map(|done| document(&done))
    }));
    Ok(Progress::GoesOn(answer))
}
