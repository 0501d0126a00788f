//! DeleteObject: a version by id, or the latest. Deleting what does not exist succeeds, except with `If-Match`.

use super::mfa;
use crate::{
    answer::Answer,
    call::Call,
    conformance::Difference,
    error::S3Result,
    headers::{condition, lock, version},
};
use ashlar_types::{
    ObjectError, ObjectKey,
    service::{DeleteKey, Deleted},
};
use http::{HeaderMap, HeaderValue, StatusCode};

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let key = DeleteKey {
        key: call.key().clone(),
        version: version::asked(&call.query)?,
        condition: condition::of_delete(&call.headers)?,
    };
    if key.version.is_some() && mfa::is_required(&call) {
        mfa::check(&call).await?;
    }
    let mut outcomes =
        call.shared.backend.delete_objects(call.bucket(), vec![key], lock::bypass(&call.headers)?).await?;
    let deleted = outcome(&call, call.key(), outcomes.pop()).map_err(|error| call.about_key(error))?;
    let mut answer = Answer::empty(StatusCode::NO_CONTENT);
    show(&deleted, &mut answer.headers);
    Ok(answer)
}

/// The backend's result for one key.
pub(super) fn outcome(
    call: &Call<'_>,
    key: &ObjectKey,
    result: Option<Result<Deleted, ObjectError>>,
) -> Result<Deleted, ObjectError> {
    match result.unwrap_or(Err(ObjectError::Internal("a delete returned no result"))) {
        Err(ObjectError::NoSuchKey { .. }) if call.shared.config.has(Difference::AbsentKeyMatches) => {
            Ok(Deleted { key: key.clone(), version_id: None, delete_marker: None })
        }
        Err(ObjectError::NoSuchKey { delete_marker: Some(_) }) => Err(ObjectError::PreconditionFailed),
        result => result,
    }
}

fn show(deleted: &Deleted, headers: &mut HeaderMap) {
    if deleted.delete_marker.is_some() {
        headers.insert(version::DELETE_MARKER, HeaderValue::from_static("true"));
    }
    version::show(deleted.delete_marker.or(deleted.version_id), headers);
}
