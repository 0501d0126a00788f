//! Copies that take long. The head of the answer goes out after some seconds, and white space until the copy is done, as
//! from S3: clients take a longer silence for a broken connection and copy again.

use crate::{
    answer::{Answer, AnswerBody},
    call::Call,
    error::{ErrorCode, S3Result},
    xml::XmlWriter,
};
use ashlar_runtime::{
    ClockExt,
    cause::{current_cause, with_cause},
};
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

/// `document` writes the answer of a copy that is done.
pub(super) async fn wait<T>(
    call: &Call<'_>,
    copying: impl Future<Output = S3Result<T>> + Send + 'static,
    document: impl FnOnce(&T) -> XmlWriter + Send + 'static,
) -> S3Result<Progress<T>>
where
    T: Send + 'static,
{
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
