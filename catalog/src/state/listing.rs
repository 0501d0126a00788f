//! The three listings: one page each, from one view of the tables.
//!
//! Work is bounded by the page: each visited row becomes an entry, and a group of keys under a common prefix
//! costs one seek, however many rows it has. Removed rows may still have to be skipped: a page that has
//! skipped a certain number of them ends early, with the last one as its marker.
//!
//! A marker is a key or a group's prefix. As in S3, a group that equals or contains the marker is not listed
//! again. If a page ends inside a group that it has not listed, its marker records that.

use super::{StateError, decode, query, record};
use crate::{
    query::Counters,
    tables::{
        self,
        record::{CounterRecord, UploadRecord, VersionRecord},
    },
};
use ashlar_kv::{Cursor, KeyRange, KvRead, Step, Table, after_prefix};
use ashlar_types::{
    BucketId, ListEntry, ListPage, ListQuery, ObjectKey, Sequence, UploadId, UploadPage, UploadQuery,
    VersionId, VersionPage, VersionQuery, limits::PAGE_MAX,
};

/// Ends a marker in a group that is still to be shown. A character that means nothing, and that XML can carry.
pub const NOT_SHOWN: char = '\u{1FFFF}';

pub(super) fn page_len(max_entries: u32) -> usize {
    usize::try_from(max_entries.min(PAGE_MAX)).expect("a page is small")
}

/// What is there at all. A bucket that was emptied is not searched: the engine would walk over all that was deleted.
fn held(kv: &dyn KvRead, bucket: BucketId) -> Result<Counters, StateError> {
    let record: Option<CounterRecord> = record(kv, Table::Counters, &tables::bucket(bucket))?;
    Ok(record.unwrap_or_default().counters)
}

/// Prefix, delimiter and marker of a listing.
pub(super) struct Scope<'q> {
    pub(super) prefix: &'q str,
    pub(super) delimiter: &'q str,
    pub(super) after: &'q str,
}

impl Scope<'_> {
    /// The common prefix that a key (which begins with the prefix) belongs to.
    pub(super) fn group<'k>(&self, key: &'k str) -> Option<&'k str> {
        if self.delimiter.is_empty() {
            return None;
        }
        let rest = key.get(self.prefix.len()..)?;
        let at = rest.find(self.delimiter)?;
        key.get(..self.prefix.len() + at + self.delimiter.len())
    }

    /// The group that equals or contains the marker.
    pub(super) fn group_passed(&self) -> Option<&str> {
        self.after.starts_with(self.prefix).then(|| self.group(self.after))?
    }
}

pub(super) fn objects(kv: &dyn KvRead, bucket: BucketId, query: &ListQuery) -> Result<ListPage, StateError> {
    let ListQuery { prefix, delimiter, after, max_entries } = query;
    if held(kv, bucket)?.objects == 0 {
        return Ok(ListPage::default());
    }
    let (after, is_passed) = match after.strip_suffix(NOT_SHOWN) {
        Some(after) => (after, false),
        None => (after.as_str(), true),
    };
    let scope = Scope { prefix, delimiter, after };
    let len = page_len(*max_entries);
    let row = |text: &str| tables::object_text(bucket, text);
    let mut rows = Cursor::new(kv, Table::Current, KeyRange::prefix(&row(prefix)));
    if delimiter.is_empty() {
        rows = rows.expecting(len + 1);
    }
    if !after.is_empty() {
        let mut past = row(after);
        past.push(0);
        rows.seek(&past);
    }
    if let Some(group) = scope.group_passed().filter(|_| is_passed) {
        rows.skip_prefix(&row(group));
    }
    let mut page = ListPage::default();
    while let Some(step) = rows.take()? {
        if page.entries.len() == len {
            page.next = page.entries.last().map(text_of);
            break;
        }
        let key = tables::parse_object(step.key()).ok_or(StateError::Key { table: Table::Current })?;
        let Step::Row { value, .. } = step else {
            let mut next = key.as_str().to_owned();
            if scope.group(key.as_str()).is_some() {
                next.push(NOT_SHOWN);
            }
            page.next = Some(next);
            break;
        };
        match scope.group(key.as_str()) {
            Some(group) => {
                rows.skip_prefix(&row(group));
                page.entries.push(ListEntry::CommonPrefix(group.to_owned()));
            }
            None => {
                let version: VersionRecord = decode(Table::Current, &value)?;
                page.entries.push(ListEntry::Object(Box::new(version.into_info(key, true))));
            }
        }
    }
    Ok(page)
}

pub(super) fn text_of(entry: &ListEntry) -> String {
    match entry {
        ListEntry::Object(info) => info.key.as_str().to_owned(),
        ListEntry::CommonPrefix(prefix) => prefix.clone(),
    }
}

/// The rows of `Current` and `Versions` of a bucket, side by side.
struct AllVersions<'a> {
    bucket: BucketId,
    current: Cursor<'a>,
    others: Cursor<'a>,
}

impl<'a> AllVersions<'a> {
    fn new(kv: &'a dyn KvRead, bucket: BucketId, prefix: &str) -> Self {
        let current = KeyRange::prefix(&tables::object_text(bucket, prefix));
        let others = KeyRange::prefix(&tables::escaped_text(bucket, prefix));
        Self {
            bucket,
            current: Cursor::new(kv, Table::Current, current),
            others: Cursor::new(kv, Table::Versions, others),
        }
    }

    fn skip_group(&mut self, group: &str) {
        self.current.skip_prefix(&tables::object_text(self.bucket, group));
        self.others.skip_prefix(&tables::escaped_text(self.bucket, group));
    }

    /// Past all versions of the key that is `text`.
    fn skip_key(&mut self, text: &str) {
        let mut past = tables::object_text(self.bucket, text);
        past.push(0);
        self.current.seek(&past);
        if let Some(past) = after_prefix(&tables::escaped_end(self.bucket, text)) {
            self.others.seek(&past);
        }
    }

    /// Past the versions of `key` that are not older than `sequence`. `newest`: that of its current one.
    fn skip_to_older(&mut self, key: &str, sequence: Sequence, newest: Option<Sequence>) {
        let mut row = tables::object_text(self.bucket, key);
        // Where the version of the marker was deleted, an older one may be current now.
        if newest.is_none_or(|newest| newest >= sequence) {
            row.push(0);
        }
        self.current.seek(&row);
        let mut row = tables::escaped_end(self.bucket, key);
        row.extend_from_slice(&(!sequence.0).to_be_bytes());
        row.push(0);
        self.others.seek(&row);
    }

    /// The next version in order of key, then newest first.
    fn take(&mut self) -> Result<Option<NextVersion>, StateError> {
        let malformed = |table| move || StateError::Key { table };
        let current = match self.current.peek()? {
            Some(step) => Some(tables::parse_object(step.key()).ok_or_else(malformed(Table::Current))?),
            None => None,
        };
        let other = match self.others.peek()? {
            Some(step) => Some(tables::parse_escaped(step.key()).ok_or_else(malformed(Table::Versions))?.0),
            None => None,
        };
        // A row of `Current` is newer than all of the same key in `Versions`.
        let (cursor, table, key) = match (current, other) {
            (None, None) => return Ok(None),
            (Some(current), None) => (&mut self.current, Table::Current, current),
            (Some(current), Some(other)) if current <= other => (&mut self.current, Table::Current, current),
            (_, Some(other)) => (&mut self.others, Table::Versions, other),
        };
        Ok(match cursor.take()? {
            None => None,
            Some(Step::Row { value, .. }) => {
                let version: VersionRecord = decode(table, &value)?;
                let is_latest = version.noncurrent_since.is_none();
                Some(NextVersion::There { key, version, is_latest })
            }
            Some(Step::Cut { key: row }) => {
                let sequence = if table == Table::Versions {
                    tables::parse_sequence(&row).ok_or_else(malformed(table))?
                } else {
                    // All other versions of the key are older.
                    Sequence(u64::MAX)
                };
                Some(NextVersion::Cut { key, sequence })
            }
        })
    }
}

enum NextVersion {
    There {
        key: ObjectKey,
        version: VersionRecord,
        is_latest: bool,
    },
    /// The page has to end here, where a version of that number would be.
    Cut {
        key: ObjectKey,
        sequence: Sequence,
    },
}

pub(super) fn versions(
    kv: &dyn KvRead,
    bucket: BucketId,
    query: &VersionQuery,
) -> Result<VersionPage, StateError> {
    let VersionQuery { prefix, delimiter, key_after, version_after, max_entries } = query;
    let Counters { objects, noncurrent, delete_markers, .. } = held(kv, bucket)?;
    if objects + noncurrent + delete_markers == 0 {
        return Ok(VersionPage::default());
    }
    let scope = Scope { prefix, delimiter, after: key_after };
    let mut rows = AllVersions::new(kv, bucket, prefix);
    if let Some(version) = version_after {
        match sequence_of(kv, bucket, key_after, *version)? {
            Some(sequence) => {
                let current: Option<VersionRecord> =
                    record(kv, Table::Current, &tables::object_text(bucket, key_after))?;
                rows.skip_to_older(key_after, sequence, current.map(|current| current.sequence));
            }
            // The null version that the marker named is gone, and with it its place: to show versions of this key
            // again is better than to leave some out.
            None => {
                rows.current.seek(&tables::object_text(bucket, key_after));
                rows.others.seek(&tables::escaped_end(bucket, key_after));
            }
        }
    } else if let Some(group) = scope.group_passed() {
        rows.skip_group(group);
    } else if !key_after.is_empty() {
        rows.skip_key(key_after);
    }
    let len = page_len(*max_entries);
    let mut page = VersionPage::default();
    let mut last: Option<(ObjectKey, Sequence)> = None;
    while let Some(next) = rows.take()? {
        if page.entries.len() == len {
            page.next = page.entries.last().map(|last| match last {
                ListEntry::Object(info) => (info.key.as_str().to_owned(), Some(info.version_id)),
                ListEntry::CommonPrefix(prefix) => (prefix.clone(), None),
            });
            break;
        }
        let (key, version, is_latest) = match next {
            NextVersion::There { key, version, is_latest } => (key, version, is_latest),
            NextVersion::Cut { key, sequence } => {
                // A removed row may have been newer than the version that is current since.
                let shown = last.filter(|(known, _)| *known == key).map_or(sequence, |(_, shown)| shown);
                let version = VersionId::Id { sequence: sequence.min(shown), salt: 0 };
                page.next = Some((key.as_str().to_owned(), Some(version)));
                break;
            }
        };
        match scope.group(key.as_str()) {
            Some(group) => {
                rows.skip_group(group);
                page.entries.push(ListEntry::CommonPrefix(group.to_owned()));
            }
            None => {
                last = Some((key.clone(), version.sequence));
                page.entries.push(ListEntry::Object(Box::new(version.into_info(key, is_latest))));
            }
        }
    }
    Ok(page)
}

/// Where a version is, or was, in the order of its key's versions.
fn sequence_of(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &str,
    version: VersionId,
) -> Result<Option<Sequence>, StateError> {
    let key = ObjectKey::parse(key);
    if let VersionId::Id { sequence, .. } = version {
        let placed = key.map_or(Ok(None), |key| query::placed(kv, bucket, &key, version))?;
        return Ok(Some(placed.map_or(sequence, |placed| placed.sequence)));
    }
    let Ok(key) = key else { return Ok(None) };
    let current: Option<VersionRecord> = record(kv, Table::Current, &tables::object(bucket, &key))?;
    let null = match current.filter(VersionRecord::is_null) {
        Some(current) => Some(current),
        None => query::noncurrent(kv, bucket, &key, VersionId::Null)?,
    };
    Ok(null.map(|null| null.sequence))
}

pub(super) fn uploads(
    kv: &dyn KvRead,
    bucket: BucketId,
    query: &UploadQuery,
) -> Result<UploadPage, StateError> {
    let UploadQuery { prefix, delimiter, key_after, upload_after, max_entries } = query;
    if held(kv, bucket)?.uploads == 0 {
        return Ok(UploadPage::default());
    }
    let scope = Scope { prefix, delimiter, after: key_after };
    let table = Table::Uploads;
    let mut rows = Cursor::new(kv, table, KeyRange::prefix(&tables::escaped_text(bucket, prefix)));
    if let Some(upload) = upload_after {
        let mut past = tables::escaped_end(bucket, key_after);
        tables::push_upload(&mut past, *upload);
        past.push(0);
        rows.seek(&past);
    } else if let Some(group) = scope.group_passed() {
        rows.skip_prefix(&tables::escaped_text(bucket, group));
    } else if !key_after.is_empty()
        && let Some(past) = after_prefix(&tables::escaped_end(bucket, key_after))
    {
        rows.seek(&past);
    }
    let len = page_len(*max_entries);
    let mut page = UploadPage::default();
    let mut last: Option<(String, Option<UploadId>)> = None;
    while let Some(step) = rows.take()? {
        if page.uploads.len() + page.common_prefixes.len() == len {
            page.next = last;
            break;
        }
        let (key, upload) = parse_upload(step.key()).ok_or(StateError::Key { table })?;
        let Step::Row { value, .. } = step else {
            page.next = Some((key.as_str().to_owned(), Some(upload)));
            break;
        };
        match scope.group(key.as_str()) {
            Some(group) => {
                rows.skip_prefix(&tables::escaped_text(bucket, group));
                page.common_prefixes.push(group.to_owned());
                last = Some((group.to_owned(), None));
            }
            None => {
                last = Some((key.as_str().to_owned(), Some(upload)));
                let record: UploadRecord = decode(table, &value)?;
                page.uploads.push(record.into_info(key, upload));
            }
        }
    }
    Ok(page)
}

fn parse_upload(row: &[u8]) -> Option<(ObjectKey, UploadId)> {
    let (key, after) = tables::parse_escaped(row)?;
    Some((key, tables::parse_upload(after)?))
}
