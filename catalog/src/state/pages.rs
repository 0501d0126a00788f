//! Paged manifests, from feature level 5 on: a long manifest is stored as a head, pages, and a row for each blob that
//! gives its page. A ranged read or a repair then decodes one page, however many parts the object has.
//!
//! A page is a [`ManifestRecord`] of its own, with the parts and copies of its entries. The head has no entries, and
//! lists the pages. Shorter manifests, and those that were written before the level, are a single row.

use super::{StateError, apply::Apply, copies::Copies, decode, record};
use crate::{
    encoding::{encode, encode_row},
    query::Span,
    tables::{self, record::ManifestRecord},
};
use ashlar_kv::{KvRead, Table};
use ashlar_types::{
    BlobId, Feature, ManifestEntry,
    seal::{TAG_LEN, opened_len},
};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Tag of the field of a head with its [`PageInfo`]s.
const PAGES: u32 = 3;
/// A page ends once its entries have so many chunks; an inline entry counts as one. Tests have few parts.
const PAGE_CHUNKS: usize = if cfg!(test) { 2 } else { 32 };
const MISSING: StateError = StateError::MissingRow { table: Table::Manifest };

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PageInfo {
    entries: u32,
    len: u64,
    /// The same before encryption, if the version is encrypted: every other entry is then a salt.
    opened_len: u64,
    /// 0 if it lists no part.
    last_part: u16,
}

impl PageInfo {
    pub(super) fn of(page: &ManifestRecord) -> Self {
        let segments = page.manifest.entries.iter().skip(1).step_by(2);
        Self {
            entries: u32::try_from(page.manifest.entries.len()).unwrap_or(u32::MAX),
            len: page.manifest.len(),
            opened_len: segments.map(|entry| opened_len(entry.len.max(TAG_LEN))).fold(0, u64::wrapping_add),
            last_part: page.parts.last().map_or(0, |part| part.part_number),
        }
    }
}

/// A row with entries: a page, or a whole manifest.
pub(super) struct Page {
    pub(super) row: Vec<u8>,
    /// `None` for a whole manifest.
    pub(super) number: Option<u32>,
    pub(super) record: ManifestRecord,
}

impl ManifestRecord {
    /// None unless it is a head.
    pub(super) fn pages(&self) -> Result<Vec<PageInfo>, StateError> {
        self.field(PAGES)
    }

    /// Whether it is stored in pages from feature level 5 on.
    pub(super) fn is_long(&self) -> bool {
        self.may_be_long() && cuts(&self.manifest.entries).len() > 1
    }

    /// `false`: it has never had pages, because manifests do not shrink.
    pub(super) fn may_be_long(&self) -> bool {
        self.manifest.entries.len() > 2
    }

    /// Those of its entries and of their copies.
    pub(super) fn blob_ids(&self) -> Result<Vec<BlobId>, StateError> {
        let copies: Vec<ManifestEntry> = self.copies()?.into_entries().collect();
        let entries = self.manifest.entries.iter().chain(&copies);
        Ok(entries.filter_map(ManifestEntry::blob).map(|blob| blob.id).collect())
    }

    /// Makes a head of a whole manifest, and returns its pages.
    fn split(&mut self) -> Result<Vec<Self>, StateError> {
        let Copies { mut restored, former } = self.copies()?;
        let entries = std::mem::take(&mut self.manifest.entries);
        let mut parts = std::mem::take(&mut self.parts).into_iter().peekable();
        let mut pages = Vec::new();
        for cut in cuts(&entries) {
            let mut page = Self::default();
            page.manifest.entries = entries[cut.clone()].to_vec();
            let last_part = page.manifest.entries.iter().map(|entry| entry.part_number).max().unwrap_or(0);
            let is_last = cut.end == entries.len();
            page.parts.extend(std::iter::from_fn(|| {
                parts.next_if(|part| is_last || part.part_number <= last_part)
            }));
            let copy =
                |(local, index): (u32, usize)| Some((local, restored.remove(&u32::try_from(index).ok()?)?));
            page.set_copies(&Copies {
                restored: (0..).zip(cut).filter_map(copy).collect(),
                former: Vec::new(),
            });
            pages.push(page);
        }
        // These no longer belong to an entry.
        for former in former.chunks(PAGE_CHUNKS) {
            let mut page = Self::default();
            page.set_copies(&Copies { former: former.to_vec(), ..Copies::default() });
            pages.push(page);
        }
        self.set_copies(&Copies::default());
        self.kept.put(PAGES, encode(&pages.iter().map(PageInfo::of).collect::<Vec<_>>()));
        Ok(pages)
    }

    /// Makes one manifest of a head and consecutive pages.
    pub(super) fn join(
        mut self,
        pages: impl Iterator<Item = Result<Self, StateError>>,
    ) -> Result<Self, StateError> {
        let mut copies = Copies::default();
        for page in pages {
            let mut page = page?;
            let (Copies { restored, former }, before) = (page.copies()?, self.manifest.entries.len());
            let before = u32::try_from(before).unwrap_or(u32::MAX);
            copies
                .restored
                .extend(restored.into_iter().map(|(index, copy)| (index.saturating_add(before), copy)));
            copies.former.extend(former);
            self.manifest.entries.append(&mut page.manifest.entries);
            self.parts.append(&mut page.parts);
        }
        copies.former.sort_by_key(|(replaced, _)| *replaced);
        self.kept.remove(PAGES);
        self.set_copies(&copies);
        Ok(self)
    }
}

/// The entries of each page. A salt stays with its segments, and a part in one page.
fn cuts(entries: &[ManifestEntry]) -> Vec<Range<usize>> {
    let (mut cuts, mut start, mut chunks) = (Vec::new(), 0, 0);
    for (entry, end) in entries.iter().zip(1..) {
        chunks += entry.blob().map_or(1, |blob| blob.chunks.len().max(1));
        let ends = entries.get(end).is_none_or(|next| {
            let is_same_part = entry.part_number > 0 && next.part_number == entry.part_number;
            chunks >= PAGE_CHUNKS && end % 2 == 0 && !is_same_part
        });
        if ends {
            cuts.push(start..end);
            (start, chunks) = (end, 0);
        }
    }
    cuts
}

fn page(kv: &dyn KvRead, version: &[u8], number: u32) -> Result<Page, StateError> {
    let row = tables::manifest_page(version, number);
    Ok(Page { record: record(kv, Table::Manifest, &row)?.ok_or(MISSING)?, row, number: Some(number) })
}

fn join(
    kv: &dyn KvRead,
    version: &[u8],
    head: ManifestRecord,
    pages: Range<u32>,
) -> Result<ManifestRecord, StateError> {
    head.join(pages.map(|number| Ok(page(kv, version, number)?.record)))
}

fn count(pages: &[PageInfo]) -> u32 {
    u32::try_from(pages.len()).unwrap_or(u32::MAX)
}

/// The whole manifest of a version, if it has one.
pub(super) fn whole(kv: &dyn KvRead, version: &[u8]) -> Result<Option<ManifestRecord>, StateError> {
    let Some(head) = record::<ManifestRecord>(kv, Table::Manifest, version)? else { return Ok(None) };
    match count(&head.pages()?) {
        0 => Ok(Some(head)),
        pages => join(kv, version, head, 0..pages).map(Some),
    }
}

/// The row that has the blob, or else one that does not.
pub(super) fn with_blob(kv: &dyn KvRead, version: &[u8], blob: BlobId) -> Result<Page, StateError> {
    let head: ManifestRecord = record(kv, Table::Manifest, version)?.ok_or(MISSING)?;
    if head.kept.has(PAGES)
        && let Some(number) = record(kv, Table::Manifest, &tables::manifest_blob(version, blob))?
    {
        return page(kv, version, number);
    }
    Ok(Page { row: version.to_vec(), number: None, record: head })
}

/// The row that has the entry with this index, and the index within that row. It is empty if the version has none.
pub(super) fn with_entry(kv: &dyn KvRead, version: &[u8], mut index: u32) -> Result<(Page, u32), StateError> {
    let head: ManifestRecord = record(kv, Table::Manifest, version)?.unwrap_or_default();
    for (info, number) in head.pages()?.iter().zip(0..) {
        if index < info.entries {
            return Ok((page(kv, version, number)?, index));
        }
        index -= info.entries;
    }
    Ok((Page { row: version.to_vec(), number: None, record: head }, index))
}

/// The pages that a span of a version of this size touches, as one manifest. Unless that is the whole manifest, also
/// the offset of its first byte in the version.
pub(super) fn excerpt(
    kv: &dyn KvRead,
    version: &[u8],
    span: Span,
    (size, is_sealed): (u64, bool),
) -> Result<(ManifestRecord, Option<u64>), StateError> {
    let head: ManifestRecord = record(kv, Table::Manifest, version)?.ok_or(MISSING)?;
    let pages = head.pages()?;
    if pages.is_empty() {
        return Ok((head, None));
    }
    let (mut start, mut found) = (0_u64, None::<(Range<u32>, u64)>);
    for (info, number) in pages.iter().zip(0..) {
        let end = start.saturating_add(if is_sealed { info.opened_len } else { info.len });
        let is_touched = match span {
            Span::Bytes { first, last } => first < end && start <= last,
            Span::Last(count) => size.saturating_sub(count) < end,
            Span::Part(part) => found.is_none() && part <= info.last_part,
        };
        if is_touched && info.entries > 0 {
            found.get_or_insert((number..number, start)).0.end = number + 1;
        }
        start = end;
    }
    let (numbers, origin) = found.unwrap_or_default();
    let is_whole = numbers == (0..count(&pages[..pages.partition_point(|info| info.entries > 0)]));
    Ok((join(kv, version, head, numbers)?, (!is_whole).then_some(origin)))
}

impl Apply<'_> {
    /// Writes a whole manifest. Of its pages, only those that differ are written.
    pub(super) fn put_manifest(
        &mut self,
        version: Vec<u8>,
        mut record: ManifestRecord,
    ) -> Result<(), StateError> {
        let is_paged = self.group.has(Feature::PagedManifests) && record.is_long();
        let pages = if is_paged { record.split()? } else { Vec::new() };
        self.replace_pages(&version, &pages)?;
        self.put(Table::Manifest, version, &record);
        Ok(())
    }

    /// Writes a row in which `added` is the only new blob.
    pub(super) fn put_page(&mut self, version: &[u8], page: Page, added: BlobId) {
        if let Some(number) = page.number {
            self.put(Table::Manifest, tables::manifest_blob(version, added), &number);
        }
        self.put(Table::Manifest, page.row, &page.record);
    }

    /// Before the head is replaced or removed.
    pub(super) fn replace_pages(
        &mut self,
        version: &[u8],
        pages: &[ManifestRecord],
    ) -> Result<(), StateError> {
        let head: ManifestRecord = self.record(Table::Manifest, version)?.unwrap_or_default();
        let (stored, mut changed) = (head.pages()?.len(), Vec::new());
        for (index, number) in (0..stored.max(pages.len())).zip(0_u32..) {
            let (row, page) = (tables::manifest_page(version, number), pages.get(index));
            let old = if index < stored { self.tables.get(Table::Manifest, &row)? } else { None };
            let new = page.map(encode_row);
            if old.as_deref() == new.as_deref() {
                continue;
            }
            if let Some(old) = old {
                for blob in decode::<ManifestRecord>(Table::Manifest, &old)?.blob_ids()? {
                    self.remove(Table::Manifest, tables::manifest_blob(version, blob));
                }
                self.remove(Table::Manifest, row.clone());
            }
            changed.extend(page.zip(new).map(|(page, bytes)| (number, row, page, bytes)));
        }
        // Only now: a blob may have moved to an earlier page.
        for (number, row, page, bytes) in changed {
            self.tables.put(Table::Manifest, row, bytes);
            for blob in page.blob_ids()? {
                self.put(Table::Manifest, tables::manifest_blob(version, blob), &number);
            }
        }
        Ok(())
    }
}
