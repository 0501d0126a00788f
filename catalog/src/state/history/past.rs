//! Finds the object that a key had at a moment.

use super::after;
use crate::{
    history::ChangeId,
    query::{Answer, ContentWanted, Excerpt, Query, Span, VersionAnswer},
    state::{
        StateError, decode, for_each, pages,
        query::{Reader, needed_inline},
        transfers::Located,
    },
    tables::{
        self,
        history::{self as rows, BeforeAppend, ChangeRecord, Was},
        record::{BucketRecord, ManifestRecord, ObjectRecord, Stored, VersionBody, VersionRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    BucketId, Content, ExtentSource, ObjectKey, Timestamp, VersionId, VersionInfo, history::Past,
    seal::opened_len,
};
use bytes::Bytes;
use std::ops::ControlFlow;

pub(super) fn parse_change(row: &[u8]) -> Result<(ObjectKey, Was, ChangeId), StateError> {
    rows::parse_change(row).ok_or(StateError::Key { table: Table::Changes })
}

/// A version as it was at some moment.
pub(super) struct Old {
    /// The change that has ended this state. `None`: it is the present one.
    pub(super) change: Option<ChangeId>,
    pub(super) record: VersionRecord,
    pub(super) object: Box<ObjectRecord>,
    /// Its rows have more bytes than `object` says.
    pub(super) has_grown: bool,
}

impl Old {
    pub(super) fn present(record: &VersionRecord) -> Option<Self> {
        Some(Self {
            change: None,
            object: Box::new(record.object()?.clone()),
            record: record.clone(),
            has_grown: false,
        })
    }

    /// Clients skip objects of an archive class, and the past cannot be restored through S3.
    pub(super) fn unarchived(mut self) -> Self {
        if self.object.metadata.class().can_archive() {
            self.object.metadata.storage_class = None;
        }
        self
    }

    pub(super) fn into_info(mut self, key: ObjectKey) -> VersionInfo {
        self.object.metadata.archived = None;
        VersionRecord { body: VersionBody::Object(self.object), kept: Default::default(), ..self.record }
            .into_info(key, true)
    }
}

impl Reader<'_> {
    /// Answers a query about objects as of a moment.
    #[allow(clippy::wildcard_enum_match_arm, reason = "nothing else has a past")]
    pub(in crate::state) fn past(&self, at: Past, query: &Query) -> Result<Answer, StateError> {
        let Some(bucket) = query.scope().bucket().map_or(Ok(None), |id| self.bucket(id))? else {
            return Ok(Answer::NoSuchBucket);
        };
        if let Some(answer) = self.unreadable(bucket.info.id, at)? {
            return Ok(answer);
        }
        Ok(match query {
            Query::Version { key, version, content, .. } => Answer::Version(Box::new(
                self.past_excerpt(&bucket, (key, *version), at.time, (*content, None))?.version,
            )),
            Query::Excerpt { key, version, span, .. } => Answer::Excerpt(Box::new(self.past_excerpt(
                &bucket,
                (key, *version),
                at.time,
                (ContentWanted::Yes, Some(*span)),
            )?)),
            Query::List { bucket, query } => Answer::List(self.past_objects(*bucket, query, at.time)?),
            _ => Answer::NoSuchBucket,
        })
    }

    fn past_excerpt(
        &self,
        bucket: &BucketRecord,
        (key, version): (&ObjectKey, Option<VersionId>),
        time: Timestamp,
        wanted: (ContentWanted, Option<Span>),
    ) -> Result<Excerpt, StateError> {
        let current = self.record(Table::Current, &tables::object(bucket.info.id, key))?;
        let version = match self.version_at(bucket.info.id, key, current.as_ref(), time)? {
            Some(old) if version.is_none_or(|id| id == old.record.version_id) => {
                return self.excerpt_of(bucket, key, old.unarchived(), wanted);
            }
            _ if version.is_some() => VersionAnswer::NoSuchVersion,
            _ => VersionAnswer::NoSuchKey { delete_marker: None },
        };
        Ok(Excerpt { version, origin: None })
    }

    pub(super) fn version_at(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        current: Option<&VersionRecord>,
        time: Timestamp,
    ) -> Result<Option<Old>, StateError> {
        if let Some(current) = current.filter(|current| current.trace().since <= time) {
            return Ok(Old::present(current));
        }
        let change = self.change_after(bucket, key, time)?.filter(|(_, change)| change.from <= time);
        change.map(|(id, change)| self.old(bucket, key, id, change)).transpose()
    }

    pub(super) fn has_changed(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        current: Option<&VersionRecord>,
        since: Timestamp,
    ) -> Result<bool, StateError> {
        match current {
            Some(current) => Ok(current.trace().since > since),
            // A delete marker on top of another one records no change.
            None => Ok(self.change_after(bucket, key, since)?.is_some()
                || crate::state::query::newest_noncurrent(self.kv, bucket, key)?
                    .is_some_and(|marker| marker.trace().since > since)),
        }
    }

    fn change_after(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        time: Timestamp,
    ) -> Result<Option<(ChangeId, ChangeRecord)>, StateError> {
        let from = rows::changes_from(bucket, key, Was::Current, after(time, 1));
        let (to, mut first) = (Some(rows::changes_from(bucket, key, Was::Noncurrent, Timestamp(0))), None);
        for_each(self.kv, Table::Changes, &KeyRange { from, to }, |row, value| {
            first = Some((parse_change(row)?.2, decode(Table::Changes, value)?));
            Ok(ControlFlow::Break(()))
        })?;
        Ok(first)
    }

    pub(super) fn version_of_change(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        id: ChangeId,
    ) -> Result<Option<Old>, StateError> {
        for was in [Was::Current, Was::Noncurrent] {
            if let Some(change) = self.record(Table::Changes, &rows::change(bucket, key, was, id))? {
                return self.old(bucket, key, id, change).map(Some);
            }
        }
        Ok(None)
    }

    pub(super) fn old(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        id: ChangeId,
        change: ChangeRecord,
    ) -> Result<Old, StateError> {
        let Located { mut record, mut object, .. } = Located::of_change(self.kv, bucket, key, &change)?;
        let has_grown = change.before_append.is_some();
        if let Some(before) = change.before_append {
            let BeforeAppend { size, etag, crc64, checksum, last_modified } = *before;
            (*object, record.last_modified) =
                (ObjectRecord { size, etag, crc64, checksum, ..*object }, last_modified);
        }
        Ok(Old { change: Some(id), record, object, has_grown })
    }

    /// The entries and parts that the version had. If it has grown, the last inline entry may still have its later CRC.
    pub(super) fn manifest_of(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        old: &Old,
    ) -> Result<ManifestRecord, StateError> {
        let mut record =
            pages::whole(self.kv, &tables::version(bucket, key, old.record.sequence))?.unwrap_or_default();
        if old.object.stored == Stored::Inline {
            record.manifest = old.object.inline_manifest();
        }
        let (is_sealed, mut left, mut is_salt) = (old.object.metadata.seal.is_some(), old.object.size, false);
        record.manifest.entries.retain_mut(|entry| {
            let is_needed = left > 0 || !old.has_grown;
            // An encrypted piece is a salt and its segments. Only plain inline pieces are merged into one entry.
            is_salt = is_sealed && !is_salt;
            if !is_sealed {
                entry.len = entry.len.min(left);
                left -= entry.len;
            } else if !is_salt {
                left = left.saturating_sub(opened_len(entry.len));
            }
            is_needed
        });
        Ok(record)
    }

    pub(super) fn excerpt_of(
        &self,
        bucket: &BucketRecord,
        key: &ObjectKey,
        mut old: Old,
        (wanted, span): (ContentWanted, Option<Span>),
    ) -> Result<Excerpt, StateError> {
        let (id, sequence) = (bucket.info.id, old.record.sequence);
        let row = tables::version(id, key, sequence);
        old.object.metadata.archived = None;
        let (content, parts, origin) = match wanted {
            ContentWanted::No => Default::default(),
            ContentWanted::Yes if old.has_grown => {
                let mut record = self.manifest_of(id, key, &old)?;
                let inline =
                    needed_inline(&mut record, &self.kv.get(Table::Inline, &row)?.unwrap_or_default());
                renew_last_crc(&mut record, &inline);
                (Content { manifest: record.manifest, inline }, record.parts, None)
            }
            ContentWanted::Yes => self.content(&row, &old.object, span)?,
        };
        let (info, content) =
            (Box::new(old.into_info(key.clone())), (wanted == ContentWanted::Yes).then_some(content));
        Ok(Excerpt {
            version: VersionAnswer::Found { info, sequence, versioning: bucket.versioning, content, parts },
            origin,
        })
    }
}

/// For an inline entry that was cut. The store has verified the bytes, and a full read checks the object's CRC too.
fn renew_last_crc(record: &mut ManifestRecord, inline: &Bytes) {
    if let Some(last) = record.manifest.entries.last_mut()
        && let ExtentSource::Inline { offset } = last.source
        && let Some(bytes) = inline.get(offset as usize..).filter(|bytes| bytes.len() as u64 == last.len)
    {
        last.crc64 = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes);
    }
}
