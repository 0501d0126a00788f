//! Pages of the past and of changes. A page visits a bounded number of rows, so it can be short, or empty, and still be truncated.

use super::past::parse_change;
use crate::{
    history::{Change, Cursor, Entries, HiddenVersion, Keys, Listing, Page, Task},
    state::{
        StateError, decode,
        listing::{NOT_SHOWN, Scope, page_len, text_of},
        query::Reader,
        record,
        transfers::Located,
    },
    tables::{
        self,
        history::{self as rows, ChangeRecord},
        record::VersionRecord,
    },
};
use ashlar_kv::{Cursor as Rows, KeyRange, KvRead, Step, Table};
use ashlar_types::{BucketId, ListEntry, ListPage, ListQuery, ObjectKey, Timestamp};

/// The keys or rows that one page visits. Tests have few.
const VISITS_MAX: usize = if cfg!(test) { 3 } else { 4000 };
const MALFORMED: StateError = StateError::Key { table: Table::Changes };

/// The rows of the keys in `Changes` or `Hidden`, from a cursor on.
pub(super) fn escaped_range(bucket: BucketId, keys: &Keys, from: &Cursor) -> KeyRange {
    let all = KeyRange::prefix(&match keys {
        Keys::Prefix(prefix) => tables::escaped_text(bucket, prefix),
        Keys::One(key) => tables::escaped(bucket, key),
    });
    KeyRange {
        from: all.from.max([tables::escaped_end(bucket, &from.key), from.within.clone()].concat()),
        to: all.to,
    }
}

pub(super) fn cursor_at(row: &[u8]) -> Result<Cursor, StateError> {
    let (key, within) = tables::parse_escaped(row).ok_or(MALFORMED)?;
    Ok(Cursor { key: key.as_str().to_owned(), within: within.to_vec() })
}

/// Visits the keys that have an object or a change, in order.
struct KeyWalk<'a> {
    bucket: BucketId,
    kv: &'a dyn KvRead,
    /// `None`: it visits only the keys that have a change.
    current: Option<Rows<'a>>,
    changes: Rows<'a>,
    /// 0 once the page has to end.
    visits_left: usize,
}

impl<'a> KeyWalk<'a> {
    fn new(kv: &'a dyn KvRead, bucket: BucketId, keys: &Keys, from: &Cursor) -> Self {
        let all = KeyRange::prefix(&tables::object_text(bucket, keys.as_str()));
        let to = if matches!(keys, Keys::One(_)) { Some([&all.from[..], &[0]].concat()) } else { all.to };
        let current = Rows::new(
            kv,
            Table::Current,
            KeyRange { from: tables::object_text(bucket, keys.first(from)), to },
        );
        Self {
            bucket,
            kv,
            current: Some(current),
            changes: Rows::new(kv, Table::Changes, escaped_range(bucket, keys, from)),
            visits_left: VISITS_MAX,
        }
    }

    fn skip_group(&mut self, group: &str) {
        self.current
            .iter_mut()
            .for_each(|current| current.skip_prefix(&tables::object_text(self.bucket, group)));
        self.changes.skip_prefix(&tables::escaped_text(self.bucket, group));
    }

    /// The next key with its current version. It may turn out to have only removed rows.
    fn take(&mut self) -> Result<Option<(ObjectKey, Option<VersionRecord>)>, StateError> {
        let present = self.current.as_mut().map(Rows::peek).transpose()?.flatten();
        let present = present.map(|step| tables::parse_object(step.key()).ok_or(MALFORMED)).transpose()?;
        let changed =
            self.changes.peek()?.map(|step| parse_change(step.key())).transpose()?.map(|(key, ..)| key);
        let Some(key) = present.iter().chain(&changed).min().cloned() else { return Ok(None) };
        let present = self
            .current
            .as_mut()
            .filter(|_| present.as_ref() == Some(&key))
            .map(Rows::take)
            .transpose()?
            .flatten();
        let changed = if changed.as_ref() == Some(&key) { self.changes.take()? } else { None };
        self.changes.skip_prefix(&tables::escaped(self.bucket, &key));
        let is_cut = present.iter().chain(&changed).any(|step| matches!(step, Step::Cut { .. }));
        self.visits_left = if is_cut { 0 } else { self.visits_left.saturating_sub(1) };
        if self.current.is_none() {
            let current = record(self.kv, Table::Current, &tables::object(self.bucket, &key))?;
            return Ok(Some((key, current)));
        }
        let Some(Step::Row { value, .. }) = present else { return Ok(Some((key, None))) };
        Ok(Some((key, Some(decode(Table::Current, &value)?))))
    }
}

fn cursor_after(key: &str) -> Cursor {
    Cursor { key: format!("{key}\0"), within: Vec::new() }
}

impl Reader<'_> {
    pub(super) fn past_objects(
        &self,
        bucket: BucketId,
        query: &ListQuery,
        time: Timestamp,
    ) -> Result<ListPage, StateError> {
        let ListQuery { prefix, delimiter, after: marker, max_entries } = query;
        let after = marker.strip_suffix(NOT_SHOWN).unwrap_or(marker);
        let (scope, mut page) = (Scope { prefix, delimiter, after }, ListPage::default());
        let mut walk = KeyWalk::new(self.kv, bucket, &Keys::Prefix(prefix.clone()), &cursor_after(after));
        if let Some(group) = scope.group_passed().filter(|_| after == marker) {
            walk.skip_group(group);
        }
        while let Some((key, current)) = walk.take()? {
            let (found, group) =
                (self.version_at(bucket, &key, current.as_ref(), time)?, scope.group(key.as_str()));
            if page.entries.len() == page_len(*max_entries) && (found.is_some() || walk.visits_left == 0) {
                page.next = page.entries.last().map(text_of);
                break;
            }
            let is_shown = found.is_some();
            match (found, group) {
                (Some(_), Some(group)) => {
                    walk.skip_group(group);
                    page.entries.push(ListEntry::CommonPrefix(group.to_owned()));
                }
                (Some(old), None) => {
                    page.entries.push(ListEntry::Object(Box::new(old.unarchived().into_info(key.clone()))))
                }
                (None, _) => {}
            }
            if walk.visits_left == 0 {
                page.next = match (is_shown, group) {
                    (true, _) => page.entries.last().map(text_of),
                    (false, Some(_)) => Some(format!("{}{NOT_SHOWN}", key.as_str())),
                    (false, None) => Some(key.as_str().to_owned()),
                };
                break;
            }
        }
        Ok(page)
    }

    pub(super) fn history_page(
        &self,
        bucket: BucketId,
        listing: Listing,
        (keys, from): (&Keys, &Cursor),
        limit: u32,
    ) -> Result<Page<Entries>, StateError> {
        let (range, limit) = (escaped_range(bucket, keys, from), page_len(limit).max(1));
        Ok(match listing {
            Listing::Changes { since } => {
                let Page { entries, next } =
                    self.row_page(Table::Changes, range, limit, |rows, row, value| {
                        self.change(bucket, since, rows, (row, value))
                    })?;
                Page { entries: Entries::Changes(entries), next }
            }
            Listing::Hidden => {
                let Page { entries, next } =
                    self.row_page(Table::Hidden, range, limit, |_, row, value| {
                        let (version, (key, _)) = (
                            decode::<VersionRecord>(Table::Hidden, value)?,
                            tables::parse_escaped(row).ok_or(MALFORMED)?,
                        );
                        Ok(Some(HiddenVersion {
                            sequence: version.sequence,
                            info: version.into_info(key, false),
                        }))
                    })?;
                Page { entries: Entries::Hidden(entries), next }
            }
            Listing::Differences { task, began } => {
                let coverage = self.history_record(bucket)?.unwrap_or_default().coverage;
                let (mut walk, mut entries, mut next) =
                    (KeyWalk::new(self.kv, bucket, keys, from), Vec::new(), None);
                walk.current.take_if(|_| matches!(task, Task::Undelete { .. }));
                while let Some((key, current)) = walk.take()? {
                    entries.extend(self.difference(
                        bucket,
                        (&key, current.as_ref()),
                        task,
                        began.map(|began| began.time),
                        &coverage,
                    )?);
                    if entries.len() == limit || walk.visits_left == 0 {
                        next = Some(cursor_after(key.as_str()));
                        break;
                    }
                }
                Page { entries: Entries::Differences(entries), next }
            }
        })
    }

    fn row_page<T>(
        &self,
        table: Table,
        range: KeyRange,
        limit: usize,
        entry_of: impl Fn(&mut Rows<'_>, &[u8], &[u8]) -> Result<Option<T>, StateError>,
    ) -> Result<Page<Vec<T>>, StateError> {
        let (mut rows, mut entries, mut visits) =
            (Rows::new(self.kv, table, range), Vec::new(), 0..VISITS_MAX);
        while let Some(step) = rows.take()? {
            match &step {
                Step::Row { key, value } if entries.len() < limit && visits.next().is_some() => {
                    entries.extend(entry_of(&mut rows, key, value)?)
                }
                Step::Row { key, .. } | Step::Cut { key } => {
                    return Ok(Page { entries, next: Some(cursor_at(key)?) });
                }
            }
        }
        Ok(Page { entries, next: None })
    }

    /// Jumps over the key's changes before `since`.
    fn change(
        &self,
        bucket: BucketId,
        since: Timestamp,
        position: &mut Rows<'_>,
        (row, value): (&[u8], &[u8]),
    ) -> Result<Option<Change>, StateError> {
        let (key, was, id) = parse_change(row)?;
        if id.time < since {
            position.seek(&rows::changes_from(bucket, &key, was, since));
            return Ok(None);
        }
        let change: ChangeRecord = decode(Table::Changes, value)?;
        let found = Located::of_change(self.kv, bucket, &key, &change)?;
        // A snapshot may keep an earlier change of the version for longer than the one that has hidden it.
        let is_hiding = change.is_hiding || found.is_hidden() && found.record.trace().changes == 1;
        let (size, last_modified) =
            change.before_append.map_or((found.object.size, found.record.last_modified), |before| {
                (before.size, before.last_modified)
            });
        Ok(Some(Change {
            key,
            id,
            kind: change.kind,
            by: change.by,
            version_id: found.record.version_id,
            size,
            last_modified,
            is_hiding,
        }))
    }
}
