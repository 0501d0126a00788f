//! What surrounds every operation: the cause that its events name, and headers that many answers share.

use crate::{
    answer::Answer,
    call::Call,
    conformance::Difference,
    error::S3Result,
    headers::{encryption, text},
    settings::RequestPayment,
    table::Operation::{self, *},
};
use ashlar_runtime::cause::with_cause;
use ashlar_types::event::{Cause, EventName};
use http::HeaderValue;
use std::sync::Arc;

/// Enough for the name of a program. `mc mirror` recognises its own writes by it.
const USER_AGENT_LEN_MAX: usize = 160;
/// The operations that can have events.
const CHANGES: [Operation; 13] = [
    PutReplica,
    PutObject,
    PostObject,
    CopyObject,
    CompleteMultipartUpload,
    DeleteObject,
    DeleteObjects,
    PutObjectTagging,
    DeleteObjectTagging,
    PutObjectAcl,
    PutObjectRetention,
    PutObjectLegalHold,
    RestoreObject,
];

pub(crate) async fn with_request<'a, F>(call: Call<'a>, run: impl FnOnce(Call<'a>) -> F) -> S3Result<Answer>
where
    F: Future<Output = S3Result<Answer>>,
{
    let config = &call.shared.config;
    let is_charged = call.bucket.as_ref().is_some_and(|bucket| {
        bucket.settings.payment() == RequestPayment::Requester && bucket.info.owner != call.identity.user.id
    });
    let mut answer = with_cause(cause(&call), run(call)).await?;
    if is_charged {
        answer.headers.insert("x-amz-request-charged", HeaderValue::from_static("requester"));
    }
    if !config.has(Difference::KeyIdAsWritten) {
        encryption::show_key_as_arn(&config.region, &mut answer.headers);
    }
    Ok(answer)
}

fn cause(call: &Call<'_>) -> Option<Arc<Cause>> {
    if !CHANGES.contains(&call.operation) {
        return None;
    }
    let names = [
        (PostObject, EventName::Post),
        (CopyObject, EventName::Copy),
        (DeleteObjectTagging, EventName::DeleteTags),
    ];
    let agent = text(&call.headers, "user-agent").ok().flatten().unwrap_or_default();
    Some(Arc::new(Cause {
        user: call.identity.user.id.clone(),
        bucket_owner: call.bucket().owner.clone(),
        client: call.connection.client.map(|client| client.to_string()).unwrap_or_default(),
        user_agent: agent[..agent.floor_char_boundary(USER_AGENT_LEN_MAX)].to_owned(),
        request_id: call.request_id.to_owned(),
        host_id: call.shared.config.host_id.clone(),
        name: names.iter().find(|(operation, _)| *operation == call.operation).map(|(_, name)| *name),
    }))
}
