//! Appends: the latest version of a key grows at its end. Its uid stays, so that every reader and writer of before still
//! names it; its tag, its size and its content do not.
//!
//! Never touches bytes that are there: a blob is added to the manifest, or bytes to the inline row.

use super::{
    StateError,
    apply::{Applied, Apply},
    put::{kept_len, stored},
    quota::Growth,
};
use crate::history::ChangeKind;
use crate::{
    command::{AppendVersion, Done, Refusal, WrittenVersion},
    tables::{
        self,
        record::{ManifestRecord, ObjectRecord, Stored, VersionBody},
    },
};
use ashlar_hashing::{combine_checksum, combine_crc64nvme};
use ashlar_kv::{KvRead, Table};
use ashlar_types::{
    Bypass, ChecksumKind, Content, ExtentSource, Manifest, ObjectChecksum, ObjectMetadata, Versioning,
    event::EventName,
    limits::{OBJECT_MAX_LEN, PIECES_MAX, PUT_MAX_LEN},
};
use bytes::Bytes;

impl Apply<'_> {
    pub(super) fn append_version(&mut self, append: &AppendVersion) -> Applied {
        let bucket = self.open_bucket(append.bucket)?;
        if append.size > PUT_MAX_LEN {
            return Err(Refusal::EntityTooLarge.into());
        }
        let mut place = self.place(append.bucket, &bucket, &append.key)?;
        let current = self.current(place.bucket, place.key)?;
        self.check_condition(&place, current.as_ref(), &append.condition)?;
        // An older state of the object than the writer has seen, another object, or a bucket that has versions now.
        let Some(mut record) = current else { return Err(Refusal::Conflict.into()) };
        let mut before = record.clone();
        let VersionBody::Object(object) = &mut record.body else { return Err(Refusal::Conflict.into()) };
        if place.versioning != Versioning::Unversioned
            || object.uid != append.seen
            || object.size != append.offset
            || object.metadata.archived.is_some()
        {
            return Err(Refusal::Conflict.into());
        }
        if object.metadata.lock.holds(self.now(), Bypass::Nothing) {
            return Err(Refusal::Locked.into());
        }
        if append.content.manifest.len() != kept_len(&object.metadata, append.size) {
            return Err(Refusal::SizeMismatch.into());
        }
        let size = object.size + append.size;
        if size > OBJECT_MAX_LEN {
            return Err(Refusal::EntityTooLarge.into());
        }
        let checksum = object.checksum.as_ref().map(|whole| extended(whole, append));
        let checksum = checksum.map(|extended| extended.ok_or(Refusal::InvalidChecksum)).transpose()?;
        place.check_quota(Growth { bytes_added: append.size, ..Growth::default() })?;
        let fenced = self.fenced(&append.content)?;
        let row = tables::version(place.bucket, place.key, record.sequence);
        let (mut content, mut inline) = self.content_of(object, &row)?;
        add(&mut content.manifest, &mut inline, fenced.content.as_ref(), &object.metadata);
        // An encrypted piece has an entry for its salt too.
        let entries_max = if object.metadata.seal.is_some() { 2 * PIECES_MAX } else { PIECES_MAX };
        if content.manifest.entries.len() > entries_max {
            return Err(Refusal::EntityTooLarge.into());
        }

        // Nothing is refused from here on.
        self.mark_changed(&place);
        self.name_content(&place, object.owner(0), &fenced)?;
        object.size = size;
        object.crc64 = combine_crc64nvme(object.crc64, append.crc64, append.size);
        object.etag = append.etag.clone();
        object.checksum = checksum;
        let whole = Content { manifest: content.manifest, inline };
        // An upload of nothing has a manifest too, and rows that lead to it: it keeps them. Below feature level 2 they are left behind.
        let keeps_manifest = object.stored == Stored::Manifest && self.work.is_some();
        object.stored = if keeps_manifest { Stored::Manifest } else { stored(&whole, object.crc64) };
        let Content { manifest, inline } = whole;
        self.put_content(&place, record.sequence, object, ManifestRecord { manifest, ..content }, &inline)?;
        let written = WrittenVersion {
            etag: object.etag.clone(),
            version_id: None,
            last_modified: self.now(),
            size,
            checksum: object.checksum.clone(),
        };
        place.change = ChangeKind::Appended;
        self.record_end(&mut place, &mut before);
        record.set_trace(before.trace());
        self.stamp(&place, &mut record);
        self.remove_age(&place, &before);
        record.last_modified = self.now();
        self.put_age(&place, &record);
        place.counts.counters.bytes += append.size;
        self.put(Table::Current, tables::object(place.bucket, place.key), &record);
        self.notify_of(&place, EventName::Put, &record)?;
        self.put_counters(place.bucket, &place.counts);
        Ok(Done::Written(Box::new(written)))
    }

    fn inline_row(&self, row: &[u8]) -> Result<Bytes, StateError> {
        self.tables.get(Table::Inline, row)?.ok_or(StateError::MissingRow { table: Table::Inline })
    }

    /// What a version is made of, as its rows have it.
    fn content_of(&self, object: &ObjectRecord, row: &[u8]) -> Applied<(ManifestRecord, Bytes)> {
        Ok(match object.stored {
            Stored::Nothing => Default::default(),
            Stored::Inline => {
                let manifest = object.inline_manifest();
                (ManifestRecord { manifest, ..ManifestRecord::default() }, self.inline_row(row)?)
            }
            Stored::Manifest => {
                let content = self.manifest(row)?;
                let inline = if content.has_inline() { self.inline_row(row)? } else { Bytes::new() };
                (content, inline)
            }
        })
    }
}

/// The checksum of all bytes after an append; `None` if it cannot be known without reading them.
fn extended(whole: &ObjectChecksum, append: &AppendVersion) -> Option<ObjectChecksum> {
    let ObjectChecksum { checksum, kind: ChecksumKind::FullObject, .. } = whole else { return None };
    let checksum = combine_checksum(checksum, &append.checksum, append.size)?;
    Some(ObjectChecksum { checksum, kind: ChecksumKind::FullObject, parts: None })
}

/// Inline bytes that follow inline bytes become one entry with them, so that a log of short lines stays short. Encrypted pieces
/// stay apart: each has a key of its own.
fn add(manifest: &mut Manifest, inline: &mut Bytes, more: &Content, metadata: &ObjectMetadata) {
    let base = u32::try_from(inline.len()).expect("inline bytes are far below 4 GiB");
    for entry in &more.manifest.entries {
        let mut entry = entry.clone();
        if let ExtentSource::Inline { offset } = &mut entry.source {
            // No gateway proposes an offset that wraps. Apply must not panic on one, and release builds never did.
            *offset = offset.wrapping_add(base);
            if let Some(last) = manifest.entries.last_mut()
                && let ExtentSource::Inline { offset: start } = last.source
                && last.part_number == 0
                && metadata.seal.is_none()
                && u64::from(start) + last.len == u64::from(*offset)
            {
                last.crc64 = combine_crc64nvme(last.crc64, entry.crc64, entry.len);
                last.len += entry.len;
                continue;
            }
        }
        manifest.entries.push(entry);
    }
    if !more.inline.is_empty() {
        *inline = [inline.as_ref(), more.inline.as_ref()].concat().into();
    }
}
