//! Reads the rows of a span of keys, page by page.

use crate::{
    encoding::encode_row,
    ranges::{Cursor, Item, KeySpan, MovedRepair, Section},
    state::{
        StateError, decode, for_each, pages,
        query::{Reader, rows_max},
    },
    tables::{
        self,
        record::{ManifestRecord, PartRecord, RepairRecord, Stored, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{KeyRange, Table, after_prefix};
use ashlar_types::{BlobId, BucketId, ObjectKey, ShardId};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Twice the largest slice, so that one that has grown before its seal is still one page.
const PAGE_BYTES: usize = 2 << 20;
/// A part's entry in a manifest, with its rows in the indexes.
const PART_BYTES: u64 = 256;

pub(super) fn table_of(section: Section) -> Table {
    match section {
        Section::Versions => Table::Versions,
        Section::Current => Table::Current,
        Section::Uploads => Table::Uploads,
        Section::Parts => Table::Parts,
        Section::Completed => Table::Completed,
        Section::Hidden => Table::Hidden,
        Section::Changes | Section::History => Table::Changes,
        Section::Placed | Section::Changed => Table::Outbox,
    }
}

pub(super) fn rows_in(section: Section, bucket: BucketId, span: &KeySpan) -> KeyRange {
    let bound = |key: &str| match section {
        Section::Current => tables::object_text(bucket, key),
        Section::Versions
        | Section::Uploads
        | Section::Parts
        | Section::Completed
        | Section::Hidden
        | Section::Changes
        | Section::History => tables::escaped_text(bucket, key),
        Section::Placed => {
            [&[rows::REPLICATION, rows::PLACED][..], &tables::escaped_text(bucket, key)].concat()
        }
        Section::Changed => [&rows::of_bucket(rows::CHANGED, bucket), key.as_bytes()].concat(),
    };
    KeyRange {
        from: bound(&span.start),
        to: span.end.as_deref().map(bound).or_else(|| after_prefix(&bound(""))),
    }
}

/// The object key of a version, an upload or a part.
pub(in crate::state) fn key_of(item: &Item) -> Result<ObjectKey, StateError> {
    let key = match item.section == Section::Current {
        true => tables::parse_object(&item.row),
        false => tables::parse_escaped(&item.row).map(|(key, _)| key),
    };
    key.ok_or(StateError::Key { table: table_of(item.section) })
}

pub(super) fn version_of(item: &Item) -> Result<Option<VersionRecord>, StateError> {
    let is_version = matches!(item.section, Section::Current | Section::Versions | Section::Hidden);
    is_version.then(|| decode(table_of(item.section), &item.value)).transpose()
}

pub(super) fn blob_ids(item: &Item) -> Result<Vec<BlobId>, StateError> {
    if item.section == Section::Parts {
        let part: PartRecord = decode(Table::Parts, &item.value)?;
        return Ok(part.content.manifest.blobs().map(|blob| blob.id).collect());
    }
    item.manifest
        .as_ref()
        .map_or(Ok(Vec::new()), |row| decode::<ManifestRecord>(Table::Manifest, row)?.blob_ids())
}

/// Whether the bytes of small objects are wanted. A page has the same rows either way, on replicas of every release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InlineBytes {
    Read,
    Skip,
}

impl Reader<'_> {
    fn bare_items(&self, section: Section, range: &KeyRange, limit: usize) -> Result<Vec<Item>, StateError> {
        let mut items = Vec::new();
        for_each(self.kv, table_of(section), range, |row, value| {
            let (row, value) = (Bytes::copy_from_slice(row), Bytes::copy_from_slice(value));
            items.push(Item { section, row, value, ..Item::default() });
            Ok(if items.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(items)
    }

    /// A page of rows without their repairs, and the beginning of the next.
    pub(super) fn items(
        &self,
        bucket: BucketId,
        span: &KeySpan,
        from: &Cursor,
        limit: u32,
        inline: InlineBytes,
    ) -> Result<(Vec<Item>, Option<Cursor>), StateError> {
        let (mut items, mut bytes, limit) = (Vec::new(), 0, rows_max(limit).max(1));
        for section in Section::ALL.into_iter().filter(|section| *section >= from.section) {
            let mut range = rows_in(section, bucket, span);
            if section == from.section {
                range.from = range.from.max(from.row.clone());
            }
            for mut item in self.bare_items(section, &range, limit + 1 - items.len())? {
                if items.len() == limit || bytes >= PAGE_BYTES {
                    return Ok((items, Some(Cursor { section, row: item.row.to_vec() })));
                }
                bytes += self.add_content(bucket, &mut item, inline)?;
                let parts = [&item.row, &item.value].into_iter().chain(&item.manifest).chain(&item.inline);
                bytes += parts.map(Bytes::len).sum::<usize>() + item.pending.len() * item.row.len();
                items.push(item);
            }
        }
        Ok((items, None))
    }

    /// Returns the length of what it skipped.
    fn add_content(
        &self,
        bucket: BucketId,
        item: &mut Item,
        inline: InlineBytes,
    ) -> Result<usize, StateError> {
        if item.section == Section::Placed {
            item.pending = self.pending_deletes(&item.row, &decode(Table::Outbox, &item.value)?)?;
        }
        let Some(version) = version_of(item)? else { return Ok(0) };
        let missing = |table| StateError::MissingRow { table };
        let row = tables::version(bucket, &key_of(item)?, version.sequence);
        let has_inline = match version.object().map_or(Stored::Nothing, |object| object.stored) {
            Stored::Nothing => false,
            Stored::Inline => true,
            Stored::Manifest => {
                let manifest = pages::whole(self.kv, &row)?.ok_or(missing(Table::Manifest))?;
                item.manifest = Some(encode_row(&manifest).into());
                manifest.has_inline()
            }
        };
        let plain = version.object().filter(|is| is.stored == Stored::Inline && is.metadata.seal.is_none());
        let len = plain.and_then(|object| usize::try_from(object.size).ok());
        let skipped = match len {
            _ if inline == InlineBytes::Read || !has_inline => None,
            Some(len) => Some(len),
            None => Some(self.kv.inline_len(&row)?.ok_or(missing(Table::Inline))?),
        };
        if has_inline && skipped.is_none() {
            let bytes = self.kv.get(Table::Inline, &row)?.ok_or(missing(Table::Inline))?;
            debug_assert!(len.is_none_or(|len| len == bytes.len()));
            item.inline = Some(bytes);
        }
        for delivery in version.lineage().unwrap_or_default().deliveries {
            if let Some(number) = delivery.pending {
                let pending = self.record(Table::Outbox, &rows::pending(bucket, delivery.lane, number))?;
                item.pending.push((delivery.lane, pending.ok_or(missing(Table::Outbox))?));
            }
        }
        Ok(skipped.unwrap_or(0))
    }

    pub(super) fn add_repairs(&self, item: &mut Item) -> Result<(), StateError> {
        for blob in blob_ids(item)? {
            for_each(self.kv, Table::Repair, &KeyRange::prefix(&tables::shards_of(blob)), |row, value| {
                let shard = ShardId::decode(row).ok_or(StateError::Key { table: Table::Repair })?;
                let repair: RepairRecord = decode(Table::Repair, value)?;
                item.repairs.push(MovedRepair { shard, interval: repair.interval, reason: repair.reason() });
                Ok(ControlFlow::Continue(()))
            })?;
        }
        item.repairs.sort_by_key(|repair| repair.shard);
        Ok(())
    }

    /// Reads the first small objects of a span, and fails if one is damaged.
    pub(super) fn verify_inline(
        &self,
        bucket: BucketId,
        span: &KeySpan,
        limit: u32,
    ) -> Result<(), StateError> {
        let mut left = rows_max(limit);
        // The keys of `Inline` are those of `Versions`.
        for_each(self.kv, Table::Inline, &rows_in(Section::Versions, bucket, span), |_, _| {
            left = left.saturating_sub(1);
            Ok(if left > 0 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })
    }

    /// The first slice of a span, and its number of versions. It has at least one key, if the span has any.
    pub(super) fn cut(
        &self,
        bucket: BucketId,
        span: &KeySpan,
        limit: u32,
        bytes_max: u64,
    ) -> Result<(KeySpan, u64), StateError> {
        let (mut rows, limit) = (Vec::new(), rows_max(limit).max(1));
        for section in [
            Section::Current,
            Section::Versions,
            Section::Uploads,
            Section::Parts,
            Section::Hidden,
            Section::Changes,
        ] {
            for item in self.bare_items(section, &rows_in(section, bucket, span), limit + 1)? {
                let version = version_of(&item)?;
                let object = version.as_ref().and_then(VersionRecord::object);
                let content = object.map_or(0, |is| match is.stored {
                    Stored::Inline => is.size,
                    // A manifest takes about a byte for each MiB of its object.
                    Stored::Manifest | Stored::Nothing => {
                        (is.size >> 20) + is.upload.map_or(0, |(_, parts)| u64::from(parts) * PART_BYTES)
                    }
                });
                rows.push((
                    key_of(&item)?,
                    item.value.len() as u64 + content,
                    matches!(section, Section::Current | Section::Versions | Section::Changes),
                ));
            }
        }
        rows.sort();
        let mut bytes = 0;
        let beyond = rows.iter().enumerate().find(|(index, (_, size, _))| {
            bytes += size;
            *index == limit || bytes > bytes_max
        });
        let end =
            beyond.map(|(_, (key, ..))| [key.as_str(), if *key == rows[0].0 { "\0" } else { "" }].concat());
        let slice = KeySpan { start: span.start.clone(), end: end.or(span.end.clone()) };
        let versions =
            rows.iter().filter(|(key, _, is_version)| *is_version && slice.contains(key.as_str())).count();
        Ok((slice, versions as u64))
    }
}
