//! UploadPart.

use crate::{
    answer::Answer,
    call::Call,
    error::{ErrorCode, S3Error, S3Result},
    headers::{checksum, encryption, plain},
};
use ashlar_types::{
    ObjectError,
    service::{UploadPart, WrittenPart},
};
use http::{StatusCode, header};

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let part = UploadPart {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        part_number: call.part_number()?,
        upload: call.upload()?,
        payload: call.object_payload()?,
        customer_key: call.customer_key(),
    };
    call.check_quota(part.payload.len).await?;
    let WrittenPart { info: part, sealer } = call
        .shared
        .backend
        .upload_part(part)
        .await
        .map_err(|error| encrypted(error).unwrap_or_else(|error| call.about_upload(error)))?;
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::ETAG, plain(part.etag.quoted()));
    if let Some(checksum) = &part.checksum {
        checksum::show_part(checksum, &mut answer.headers);
    }
    encryption::show_sealer(sealer.as_ref(), &mut answer.headers);
    Ok(answer)
}

/// How S3 refuses a part that is not encrypted as its upload was begun.
fn encrypted(error: ObjectError) -> Result<S3Error, ObjectError> {
    let why = if matches!(error, ObjectError::KeyMissing | ObjectError::KeyOfNothing) {
        "The multipart upload initiate requested encryption. Subsequent part requests must include the appropriate \
         encryption parameters."
    } else if matches!(error, ObjectError::OtherKey) {
        encryption::MISMATCH
    } else {
        return Err(error);
    };
    Ok(S3Error::new(ErrorCode::InvalidRequest).message(why))
}
