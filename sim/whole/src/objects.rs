//! Unconditional puts and gets of whole objects.

use crate::buckets::OWNER;
use ashlar_admin::running::Running;
use ashlar_types::{
    BodyFrame, ObjectError, ObjectKey, ObjectMetadata, OpenWith, ReadCondition, ReadStream, VersionId,
    VersionInfo, WriteCondition,
    service::{BucketInfo, GetObject, Payload, PutObject, Selection},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::sync::Arc;

pub(crate) fn payload(bytes: Bytes) -> Payload {
    let len = Some(bytes.len() as u64);
    Payload {
        body: Box::pin(stream::iter([Ok(BodyFrame::Data(bytes))])),
        len,
        content_md5: None,
        checksum: None,
    }
}

pub(crate) async fn put(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
    bytes: Bytes,
) -> Result<(), ObjectError> {
    put_payload(running, bucket, key, payload(bytes)).await
}

pub(crate) async fn put_payload(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
    payload: Payload,
) -> Result<(), ObjectError> {
    let put = PutObject {
        bucket: Arc::clone(bucket),
        key,
        metadata: ObjectMetadata { owner: OWNER.to_owned(), ..ObjectMetadata::default() },
        condition: WriteCondition::default(),
        append_at: None,
        payload,
        seal: Default::default(),
    };
    running.store.put_object(put).await.map(drop)
}

pub(crate) async fn get(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
) -> Result<Vec<u8>, ObjectError> {
    read(open(running, bucket, key).await?).await
}

pub(crate) async fn open(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
) -> Result<ReadStream, ObjectError> {
    open_version(running, bucket, key, None).await
}

pub(crate) async fn open_version(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
    version: Option<VersionId>,
) -> Result<ReadStream, ObjectError> {
    Ok(open_with_info(running, bucket, key, version).await?.1)
}

pub(crate) async fn open_with_info(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
    version: Option<VersionId>,
) -> Result<(VersionInfo, ReadStream), ObjectError> {
    let get = GetObject {
        bucket: Arc::clone(bucket),
        key,
        version,
        selection: Selection::Whole,
        condition: ReadCondition::default(),
        head: false,
        key_of_bytes: OpenWith::Request(None),
    };
    let read = running.store.get_object(get).await?;
    Ok((read.info, read.body.expect("no head was asked for")))
}

pub(crate) async fn read(mut body: ReadStream) -> Result<Vec<u8>, ObjectError> {
    let mut bytes = Vec::new();
    while let Some(piece) = body.next().await {
        bytes.extend_from_slice(&piece?);
    }
    Ok(bytes)
}
