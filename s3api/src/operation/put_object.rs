//! PutObject.

use super::{new_object, written};
use crate::{
    answer::Answer,
    call::Call,
    error::S3Result,
    headers::{condition, encryption, number, text},
};
use ashlar_types::service::PutObject;
use http::{HeaderMap, HeaderName, StatusCode};

const WRITE_OFFSET: &str = "x-amz-write-offset-bytes";
const OBJECT_SIZE: HeaderName = HeaderName::from_static("x-amz-object-size");

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let metadata = new_object::metadata(&call).await?;
    let tags = metadata.tags.clone();
    let append_at = append_at(&call.headers)?;
    let seal = call.seal()?;
    let put = PutObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        metadata,
        condition: condition::of_write(&call.headers)?,
        append_at,
        payload: call.object_payload()?,
        seal: seal.clone(),
    };
    call.check_quota(put.payload.len).await?;
    let done = call.shared.backend.put_object(put).await.map_err(|error| call.about_key(error))?;
    let mut answer = Answer::empty(StatusCode::OK);
    written::show(&done.etag, done.version_id, done.checksum.as_ref(), &mut answer.headers);
    encryption::show_written(&seal, &mut answer.headers);
    written::show_new_expiration(&call, &tags, &done, &mut answer.headers);
    if append_at.is_some() {
        answer.headers.insert(OBJECT_SIZE, done.size.into());
    }
    Ok(answer)
}

fn append_at(headers: &HeaderMap) -> S3Result<Option<u64>> {
    text(headers, WRITE_OFFSET)?.map(|offset| number(WRITE_OFFSET, offset)).transpose()
}
