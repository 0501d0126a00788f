//! Puts, gets, copies and deletes of the model.

use super::digests::{ObjectDigests, ObjectHasher};
use super::{Bucket, Memory, Stored, receive, relabel};
use ashlar_s3api::backend::Objects;
use ashlar_types::{
    Bypass, ByteRange, Checksum, ChecksumKind, CustomerKey, ETag, Existing, ListPage, ListQuery,
    ObjectChecksum, ObjectError, ObjectKey, ObjectMetadata, OpenWith, PartInfo, Seal, SealWith, Sealer,
    VersionId, VersionInfo, VersionPage, VersionQuery, VersionUid, Versioning, WriteCondition,
    condition::{ConditionOutcome, ReadOutcome},
    service::{
        BucketInfo, ChangeObject, Copied, CopyObject, CopySource, DeleteKey, Deleted, GetObject,
        ObjectChange, ObjectRead, PutObject, Selection, Written,
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use std::sync::atomic::Ordering;

fn existing(stored: &Stored) -> Existing<'_> {
    let VersionInfo { etag, size, last_modified, .. } = &stored.info;
    Existing { etag, size: *size, last_modified: *last_modified }
}

pub(super) fn check(condition: &WriteCondition, bucket: &Bucket, key: &ObjectKey) -> Result<(), ObjectError> {
    match condition.evaluate(bucket.latest(key.as_str()).map(existing)) {
        ConditionOutcome::Holds => Ok(()),
        ConditionOutcome::Fails => Err(ObjectError::PreconditionFailed),
        ConditionOutcome::Absent => Err(ObjectError::NoSuchKey { delete_marker: None }),
    }
}

/// The bytes of a new version and what was found out about them.
pub(super) struct NewVersion {
    pub(super) bytes: Bytes,
    pub(super) etag: ETag,
    pub(super) checksum: Option<ObjectChecksum>,
    pub(super) crc64: u64,
    pub(super) parts: Vec<PartInfo>,
}

/// As long as a stripe unit.
const PIECE_LEN: usize = 64 << 10;

impl NewVersion {
    pub(super) fn whole(bytes: Bytes, digests: &ObjectDigests, checksum: Option<Checksum>) -> Self {
        let full = |checksum| ObjectChecksum { checksum, kind: ChecksumKind::FullObject, parts: None };
        Self {
            bytes,
            etag: ETag::from_md5(digests.md5),
            checksum: checksum.map(full),
            crc64: digests.crc64,
            parts: Vec::new(),
        }
    }
}

impl Memory {
    pub(super) fn commit(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        metadata: ObjectMetadata,
        conditions: &[&WriteCondition],
        new: NewVersion,
    ) -> Result<Written, ObjectError> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(ObjectError::QuotaExceeded);
        }
        let mut state = self.state();
        let (sequence, last_modified) = state.next();
        let bucket = state.bucket(bucket)?;
        for condition in conditions {
            check(condition, bucket, key)?;
        }
        if metadata.lock.retention.is_some_and(|retention| retention.until <= last_modified) {
            return Err(ObjectError::RetentionInPast);
        }
        let metadata = ObjectMetadata { lock: metadata.lock.committed(last_modified), ..metadata };
        let version_id = bucket.new_version_id(sequence);
        let info = VersionInfo {
            key: key.clone(),
            version_id,
            uid: VersionUid(u128::from(sequence.0)),
            is_latest: true,
            delete_marker: false,
            size: new.bytes.len() as u64,
            etag: new.etag,
            last_modified,
            metadata,
            checksum: new.checksum,
            crc64: Some(new.crc64),
            parts_count: (!new.parts.is_empty()).then(|| u32::try_from(new.parts.len()).unwrap()),
        };
        let written = Written {
            etag: info.etag.clone(),
            version_id: bucket.shown(version_id),
            last_modified,
            size: info.size,
            checksum: info.checksum.clone(),
        };
        bucket.push(Stored { info, bytes: new.bytes, parts: new.parts });
        Ok(written)
    }

    fn find(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        version: Option<VersionId>,
    ) -> Result<Stored, ObjectError> {
        let mut state = self.state();
        let versions = state.bucket(bucket)?.keys.get(key.as_str());
        let absent = ObjectError::NoSuchKey { delete_marker: None };
        match (version, versions) {
            (None, versions) => {
                let latest = versions.and_then(|versions| versions.first()).ok_or(absent)?;
                if latest.info.delete_marker {
                    Err(ObjectError::NoSuchKey { delete_marker: Some(latest.info.version_id) })
                } else {
                    Ok(latest.clone())
                }
            }
            (Some(id), versions) => {
                let found = versions.into_iter().flatten().find(|stored| stored.info.version_id == id);
                let found = found.ok_or(ObjectError::NoSuchVersion)?;
                if found.info.delete_marker {
                    Err(ObjectError::IsDeleteMarker {
                        version_id: id,
                        last_modified: Some(found.info.last_modified),
                    })
                } else {
                    Ok(found.clone())
                }
            }
        }
    }

    /// The source of a copy: its bytes, metadata and shown version id.
    pub(super) fn source(
        &self,
        source: &CopySource,
    ) -> Result<(Bytes, VersionInfo, Option<VersionId>), ObjectError> {
        let found = self.find(&source.bucket, &source.key, source.version)?;
        check_key(found.info.metadata.seal.as_ref(), source.customer_key.as_ref())?;
        match source.condition.evaluate(&found.info.etag, found.info.last_modified) {
            ReadOutcome::Proceed => {}
            ReadOutcome::NotModified | ReadOutcome::PreconditionFailed => {
                return Err(ObjectError::PreconditionFailed);
            }
        }
        found.info.metadata.check_readable()?;
        let shown = self.state().bucket(&source.bucket)?.shown(found.info.version_id);
        Ok((found.bytes, found.info, shown))
    }
}

/// What is kept of a key here.
pub(super) fn seal(with: &SealWith) -> Option<Seal> {
    match with {
        SealWith::Nothing => None,
        SealWith::Customer(CustomerKey { key, md5 }) => {
            Some(Seal { by: Sealer::Customer { md5: *md5 }, wrapped_key: key.to_vec() })
        }
        SealWith::Store => Some(Seal { by: Sealer::Store { key: [1; 8] }, wrapped_key: Vec::new() }),
        SealWith::Named(chosen) => {
            let by = Sealer::Named { key: [2; 8], chosen: chosen.clone() };
            Some(Seal { by, wrapped_key: Vec::new() })
        }
    }
}

pub(super) fn check_key(seal: Option<&Seal>, key: Option<&CustomerKey>) -> Result<(), ObjectError> {
    let of_customer = seal.filter(|seal| matches!(seal.by, Sealer::Customer { .. }));
    match (of_customer, key) {
        (None, None) => Ok(()),
        (None, Some(_)) => Err(ObjectError::KeyOfNothing),
        (Some(_), None) => Err(ObjectError::KeyMissing),
        (Some(seal), Some(key)) if seal.wrapped_key == key.key => Ok(()),
        (Some(_), Some(_)) => Err(ObjectError::OtherKey),
    }
}

#[async_trait]
impl Objects for Memory {
    async fn put_object(&self, put: PutObject) -> Result<Written, ObjectError> {
        let (bytes, digests, checksum) = receive(put.payload).await?;
        let (bytes, metadata) = match (put.append_at, self.find(&put.bucket, &put.key, None)) {
            (None, _) | (Some(0), Err(_)) => (bytes, put.metadata),
            (Some(offset), Ok(found)) if found.info.size == offset => {
                ([found.bytes, bytes].concat().into(), found.info.metadata)
            }
            (Some(_), found) => return Err(ObjectError::InvalidWriteOffset { size: found?.info.size }),
        };
        let new = NewVersion::whole(bytes, &digests, checksum);
        let metadata = ObjectMetadata { seal: seal(&put.seal), ..metadata };
        self.commit(&put.bucket, &put.key, metadata, &[&put.condition], new)
    }

    async fn get_object(&self, get: GetObject) -> Result<ObjectRead, ObjectError> {
        let found = self.find(&get.bucket, &get.key, get.version)?;
        if let OpenWith::Request(key) = &get.key_of_bytes {
            check_key(found.info.metadata.seal.as_ref(), key.as_ref())?;
        }
        let show_version_id = self.state().bucket(&get.bucket)?.versioning != Versioning::Unversioned;
        let size = found.info.size;
        let not_modified = match get.condition.evaluate(&found.info.etag, found.info.last_modified) {
            ReadOutcome::Proceed => false,
            ReadOutcome::NotModified => true,
            ReadOutcome::PreconditionFailed => return Err(ObjectError::PreconditionFailed),
        };
        if !get.head && !not_modified {
            found.info.metadata.check_readable()?;
        }
        let mut part = None;
        let range = match get.selection {
            Selection::Whole | Selection::Parts => ByteRange::whole(size),
            Selection::Range(range) => range.resolve(size).map_err(|_| ObjectError::InvalidRange)?,
            Selection::Part(1) if found.parts.is_empty() => ByteRange::whole(size),
            Selection::Part(part_number) => {
                let index = found.parts.iter().position(|part| part.part_number == part_number);
                let index = index.ok_or(ObjectError::InvalidPartNumber { part_number })?;
                part = Some(found.parts[index].clone());
                let start = found.parts[..index].iter().map(|part| part.size).sum();
                ByteRange { start, end: start + found.parts[index].size }
            }
        };
        let (start, end) = (usize::try_from(range.start).unwrap(), usize::try_from(range.end).unwrap());
        let piece = found.bytes.slice(start..end);
        let body = (!get.head && !not_modified).then(|| {
            // In pieces, so that nobody relies on one.
            let (first, second) = (piece.slice(..piece.len() / 2), piece.slice(piece.len() / 2..));
            let starts = (0..first.len()).step_by(PIECE_LEN);
            let first = starts.map(move |at| Ok(first.slice(at..first.len().min(at + PIECE_LEN))));
            let second = if self.reads_break.load(Ordering::Relaxed) {
                Err(ObjectError::Unreadable)
            } else {
                Ok(second)
            };
            Box::pin(futures_util::stream::iter(first.chain([second]))) as ashlar_types::ReadStream
        });
        let parts = found.parts;
        Ok(ObjectRead { info: found.info, show_version_id, range, not_modified, part, parts, body })
    }

    async fn copy_object(&self, copy: CopyObject) -> Result<Copied, ObjectError> {
        self.copying().await;
        let (bytes, info, source_version_id) = self.source(&copy.source)?;
        let metadata =
            copy.replace_metadata.unwrap_or_else(|| info.metadata.of_copy(copy.owner, copy.acl, copy.lock));
        let algorithm = copy.checksum.or(info.checksum.map(|checksum| checksum.checksum.algorithm()));
        let mut hasher = ObjectHasher::new(algorithm);
        hasher.update(&bytes);
        let digests = hasher.finish();
        let new = NewVersion::whole(bytes, &digests, digests.declared.clone());
        let metadata = ObjectMetadata { seal: seal(&copy.seal), ..metadata };
        let written = self.commit(&copy.bucket, &copy.key, metadata, &[&copy.condition], new)?;
        Ok(Copied { written, source_version_id })
    }

    async fn delete_objects(
        &self,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        bypass: Bypass,
    ) -> Result<Vec<Result<Deleted, ObjectError>>, ObjectError> {
        self.state().bucket(bucket)?;
        Ok(keys.into_iter().map(|key| self.delete(bucket, key, bypass)).collect())
    }

    async fn change_object(&self, change: ChangeObject) -> Result<Option<VersionId>, ObjectError> {
        let ChangeObject { bucket, key, version, seen, change } = change;
        let found = self.find(&bucket, &key, version)?.info;
        if seen.is_some_and(|seen| seen != found.uid) {
            return Err(ObjectError::ConditionalConflict);
        }
        let mut state = self.state();
        let (_, now) = state.next();
        let bucket = state.bucket(&bucket)?;
        let mut versions = bucket.keys.get_mut(key.as_str()).into_iter().flatten();
        let stored =
            versions.find(|stored| stored.info.uid == found.uid).ok_or(ObjectError::NoSuchVersion)?;
        match change {
            ObjectChange::Acl(acl) => stored.info.metadata.acl = acl,
            ObjectChange::Tags(tags) => stored.info.metadata.tags = tags,
            ObjectChange::Seal(seal) => stored.info.metadata.seal = Some(seal),
            ObjectChange::Restore(time) => {
                let state = stored.info.metadata.archived.as_mut().ok_or(ObjectError::NotArchived)?;
                *state = state.restored(time, now).ok_or(ObjectError::RestoreInProgress)?;
            }
            ObjectChange::LegalHold(on) => stored.info.metadata.lock.legal_hold = Some(on),
            ObjectChange::Retention { retention, bypass } => {
                let lock = &mut stored.info.metadata.lock;
                if retention.is_some_and(|retention| retention.until <= now) {
                    return Err(ObjectError::RetentionInPast);
                }
                if !lock.may_become(retention, now, bypass) {
                    return Err(ObjectError::Locked);
                }
                lock.retention = retention;
            }
        }
        Ok(bucket.shown(found.version_id))
    }

    async fn list_objects(&self, bucket: &BucketInfo, query: ListQuery) -> Result<ListPage, ObjectError> {
        Ok(self.state().bucket(bucket)?.list(&query))
    }

    async fn list_versions(
        &self,
        bucket: &BucketInfo,
        query: VersionQuery,
    ) -> Result<VersionPage, ObjectError> {
        Ok(self.state().bucket(bucket)?.list_versions(&query))
    }
}

impl Memory {
    fn delete(&self, bucket: &BucketInfo, delete: DeleteKey, bypass: Bypass) -> Result<Deleted, ObjectError> {
        let DeleteKey { key, version, condition } = delete;
        let mut state = self.state();
        let (sequence, last_modified) = state.next();
        let bucket = state.bucket(bucket)?;
        let deleted = |delete_marker| Deleted { key: key.clone(), version_id: version, delete_marker };
        let versions = bucket.keys.get(key.as_str()).map_or(&[][..], Vec::as_slice);
        let found = match version {
            None => versions.first(),
            Some(id) => versions.iter().find(|stored| stored.info.version_id == id),
        };
        match condition.evaluate(found.map(existing)) {
            ConditionOutcome::Holds => {}
            // Deleted already.
            ConditionOutcome::Absent => return Ok(deleted(None)),
            ConditionOutcome::Fails => return Err(ObjectError::PreconditionFailed),
        }
        if version.is_some() || bucket.versioning == Versioning::Unversioned {
            if found.is_some_and(|stored| stored.info.metadata.lock.holds(last_modified, bypass)) {
                return Err(ObjectError::Locked);
            }
            let id = version.unwrap_or(VersionId::Null);
            let mut marker = None;
            if let Some(versions) = bucket.keys.get_mut(key.as_str()) {
                let found = versions.iter().position(|stored| stored.info.version_id == id);
                if let Some(stored) = found.map(|index| versions.remove(index)) {
                    marker = stored.info.delete_marker.then_some(id);
                }
                relabel(versions);
                if versions.is_empty() {
                    bucket.keys.remove(key.as_str());
                }
            }
            return Ok(deleted(marker));
        }
        let version_id = bucket.new_version_id(sequence);
        let info = VersionInfo {
            key: key.clone(),
            version_id,
            uid: VersionUid(u128::from(sequence.0)),
            is_latest: true,
            delete_marker: true,
            size: 0,
            etag: ETag::parse(""),
            last_modified,
            metadata: ObjectMetadata { owner: bucket.info.owner.clone(), ..ObjectMetadata::default() },
            checksum: None,
            crc64: None,
            parts_count: None,
        };
        bucket.push(Stored { info, bytes: Bytes::new(), parts: Vec::new() });
        Ok(deleted(Some(version_id)))
    }
}
