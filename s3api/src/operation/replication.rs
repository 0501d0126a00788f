//! GetBucketReplication, PutBucketReplication, DeleteBucketReplication, and the requests that bring replicas.

use super::bucket_document::absent;
use crate::{
    access::RequestTags,
    admit::Wanted,
    answer::{Answer, AnswerBody},
    call::{Call, Digest},
    error::{ErrorCode, S3Result, tells_of_keys},
    headers::text,
    replication::{Arrival, admission::admit, document, retagged, wire},
};
use ashlar_types::replication::Author;
use http::StatusCode;

pub(super) async fn get(call: Call<'_>) -> S3Result<Answer> {
    let document = match call.shared.replication() {
        Ok(service) => service.configuration(call.bucket()).await?,
        Err(_) => None,
    };
    let document = document.ok_or_else(|| absent(&call, ErrorCode::ReplicationConfigurationNotFoundError))?;
    Ok(Answer::document(document.into_bytes()))
}

pub(super) async fn put(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let author = Author {
        user: call.identity.user.id.clone(),
        limits: call.identity.scope.limits.clone(),
        buckets: Vec::new(),
    };
    let configuration = document::read(&root, author)?;
    call.shared.replication()?.configure(call.bucket(), Some(configuration)).await?;
    Ok(Answer::empty(StatusCode::OK))
}

pub(super) async fn delete(call: Call<'_>) -> S3Result<Answer> {
    if let Ok(service) = call.shared.replication() {
        service.configure(call.bucket(), None).await?;
    }
    // minio-go takes AWS's 204 for an error.
    Ok(Answer::empty(if call.is_from_minio_client() { StatusCode::OK } else { StatusCode::NO_CONTENT }))
}

pub(super) async fn receive(mut call: Call<'_>) -> S3Result<Answer> {
    let ((body, _), mut charge) = (call.stream()?, call.charge());
    let ((mut message, envelope), body) =
        wire::decode(text(&call.headers, wire::HEADER)?.unwrap_or_default(), body, &mut charge).await?;
    let wanted = Wanted { rights: &[], bucket: call.bucket(), key: call.key(), version: retagged(&message) };
    let mut existing = None;
    if wanted.version.is_some() {
        existing = call
            .shared
            .look_up(&wanted)
            .await
            .map(Some)
            .or_else(|error| if tells_of_keys(&error) { Ok(None) } else { Err(error) })?;
    }
    let request = call.request(RequestTags::InHeaders);
    let terms = admit(
        call.place(),
        Some(&request),
        (&mut message, envelope.as_ref()),
        existing.as_ref(),
        request.now,
    )?;
    let arrival =
        Arrival { bucket: call.bucket().clone(), key: call.key().clone(), terms, message, envelope, body };
    let receipt = call.shared.replication()?.receive(arrival).await?;
    Ok(Answer { body: AnswerBody::Bytes(wire::encode_receipt(receipt)), ..Answer::empty(StatusCode::OK) })
}
