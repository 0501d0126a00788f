//! The invariants of the tables, checked from nothing but the rows.

mod history;

use super::fixture::{Dump, dump};
use crate::{
    encoding::{Extensions, Row, decode_row as decode},
    query::{Counters, PgSize, RepairReason},
    state::{
        ages::AgeRows, digest::Digests, garbage::left_shards, pages::PageInfo, work::pg_sizes::chunk_len,
    },
    tables::{
        self,
        record::{
            BucketRecord, CounterRecord, GarbageRecord, HoldRecord, LayoutRecord, ManifestRecord, PartRecord,
            RepairRecord, ReverseRecord, Stored, VersionBody, VersionRecord, WorkRecord,
        },
    },
};
use ashlar_kv::{KvRead, Table};
use ashlar_placement::ChunkLayout;
use ashlar_types::{
    Archived, Blob, BlobId, BucketId, ChunkId, ExtentSource, Manifest, ObjectKey, Sequence, ShardOwner,
    SlotIndex,
};
use std::collections::{BTreeMap, BTreeSet};

/// Rows that follow from others, rebuilt from those.
#[derive(Default)]
struct Derived {
    rows: BTreeMap<Table, BTreeSet<Vec<u8>>>,
    counters: BTreeMap<BucketId, Counters>,
    blobs: BTreeMap<BlobId, usize>,
    reverse: BTreeMap<Vec<u8>, ReverseRecord>,
    /// The length of each chunk, by its row of `Reverse`.
    lengths: BTreeMap<Vec<u8>, u64>,
    /// Every slot of every chunk with its drive.
    slots: BTreeMap<Vec<u8>, (RepairRecord, bool)>,
}

pub(super) fn verify(kv: &dyn KvRead) {
    let dump = dump(kv);
    digests(kv, &dump);
    let mut derived = Derived::default();
    versions(&dump, &mut derived);
    uploads(&dump, &mut derived);
    history::verify(kv, &dump, &mut derived);
    let mut left = BTreeSet::new();
    for (_, blobs) in rows::<GarbageRecord>(&dump, Table::Gc) {
        for blob in blobs {
            let shards: Vec<_> = left_shards(&blob).collect();
            if shards.is_empty() {
                *derived.blobs.entry(blob.id).or_default() += 1;
            }
            for (shard, drive) in shards {
                // `KeepShards` has taken it back.
                if !dump.contains_key(&(Table::Left, tables::left(shard, drive))) {
                    continue;
                }
                assert!(left.insert(tables::left(shard, drive)), "garbage twice");
                let now = derived.slots.get(&tables::repair(shard.chunk, shard.slot));
                assert!(now.is_none_or(|(now, _)| now.bad_drive != Some(drive)), "a named shard is garbage");
            }
        }
    }
    let stored: BTreeSet<_> = keys(&dump, Table::Left).cloned().collect();
    assert_eq!(stored, left, "shards that slots have left");
    holds(&dump);
    work(&dump);
    ages(&dump);
    let twice: Vec<_> = derived.blobs.iter().filter(|(_, times)| **times > 1).collect();
    assert!(twice.is_empty(), "named more than once: {twice:?}");
    for table in [Table::Null, Table::Inline, Table::Manifest, Table::Owners] {
        let stored: BTreeSet<_> =
            dump.keys().filter(|(t, _)| *t == table).map(|(_, key)| key.clone()).collect();
        assert_eq!(stored, derived.rows.remove(&table).unwrap_or_default(), "rows of {table:?}");
    }
    let reverse: BTreeMap<_, _> = rows(&dump, Table::Reverse).collect();
    assert_eq!(reverse, derived.reverse, "reverse index");
    repairs(&dump, &derived);
    layouts(&dump, &derived);
    sizes(&dump, &derived);
    for (row, record) in rows::<CounterRecord>(&dump, Table::Counters) {
        let bucket = bucket_of(&row);
        assert_eq!(record.counters, derived.counters.remove(&bucket).unwrap_or_default(), "counters");
    }
    assert_eq!(derived.counters, BTreeMap::new(), "buckets without counters");
    for (table, row) in dump.keys().filter(|(table, _)| *table == Table::Completed) {
        let due = dump.keys().filter(|(t, key)| {
            *t == Table::Due
                && tables::parse_due_completed(key).is_some_and(|(_, completed)| completed == row)
        });
        assert_eq!(due.count(), 1, "{table:?} row without its end");
    }
}

fn sizes(dump: &Dump, derived: &Derived) {
    let work: Option<WorkRecord> =
        dump.get(&(Table::Meta, tables::WORK.to_vec())).map(|row| decode(row).unwrap());
    let from = work.and_then(|work| work.unsized_from()).unwrap_or(Some(Vec::new()));
    let mut expected: BTreeMap<Vec<u8>, PgSize> = BTreeMap::new();
    for (row, len) in
        derived.lengths.iter().filter(|(row, len)| **len > 0 && from.as_ref().is_none_or(|from| *row < from))
    {
        let size = expected.entry([tables::PG_SIZES, &row[..4]].concat()).or_default();
        (size.bytes, size.squares) = (size.bytes + len, size.squares + u128::from(len * len));
    }
    let stored =
        dump.iter().filter(|((table, row), _)| *table == Table::Meta && row.starts_with(tables::PG_SIZES));
    let stored: BTreeMap<_, PgSize> =
        stored.map(|((_, row), size)| (row.clone(), decode(size).unwrap())).collect();
    assert_eq!(stored, expected, "sizes of placement groups");
}

fn digests(kv: &dyn KvRead, dump: &Dump) {
    let kept: Digests = decode(&dump[&(Table::Meta, tables::DIGESTS.to_vec())]).unwrap();
    assert_eq!(kept, Digests::of_all(kv).unwrap());
}

fn rows<T: Row>(dump: &Dump, table: Table) -> impl Iterator<Item = (Vec<u8>, T)> {
    dump.iter()
        .filter(move |((t, _), _)| *t == table)
        .map(move |((_, key), value)| (key.clone(), decode(value).unwrap()))
}

fn keys(dump: &Dump, table: Table) -> impl Iterator<Item = &Vec<u8>> {
    dump.keys().filter(move |(t, _)| *t == table).map(|(_, key)| key)
}

/// The rows of a hold and of its blobs lead to each other.
fn holds(dump: &Dump) {
    let mut expected = BTreeSet::new();
    let kind = |kind: u8| keys(dump, Table::Holds).filter(move |row| row[0] == kind);
    for row in kind(tables::HOLD_READERS) {
        let reader = tables::parse_held(row).unwrap();
        let hold: HoldRecord = decode(&dump[&(Table::Holds, row.clone())]).unwrap();
        expected.extend([row.clone(), tables::hold_end(hold.until, reader)]);
        for held in kind(tables::HOLD_BLOBS).filter(|row| row.starts_with(&tables::held_by(reader))) {
            let blob = BlobId(tables::parse_held(held).unwrap());
            expected.extend([held.clone(), tables::holder(blob, reader)]);
        }
    }
    assert_eq!(keys(dump, Table::Holds).cloned().collect::<BTreeSet<_>>(), expected, "holds");
}

/// What is counted equals a recount. Below the level nothing is there that an older release does not know.
fn work(dump: &Dump) {
    let crowded = |record: &RepairRecord| record.reason() == RepairReason::Crowded;
    let Some(kept) = dump.get(&(Table::Meta, tables::WORK.to_vec())) else {
        assert!(rows(dump, Table::Repair).all(|(_, record)| !crowded(&record)));
        assert!(dump.keys().all(|(table, _)| ![Table::Holds, Table::Left].contains(table)));
        return;
    };
    let kept: WorkRecord = decode(kept).unwrap();
    let mut chunks: BTreeMap<Vec<u8>, u8> = BTreeMap::new();
    let mut expected =
        WorkRecord { chunks: BTreeMap::new(), crowded_slots: 0, garbage_rows: 0, ..kept.clone() };
    let reached = |row: &[u8], to: &Option<Vec<u8>>| to.as_ref().is_none_or(|to| row < to.as_slice());
    for (row, record) in rows::<RepairRecord>(dump, Table::Repair) {
        if reached(&row, &kept.repairs_uncounted) {
            let missing = chunks.entry(row[..20].to_vec()).or_default();
            *missing += u8::from(!crowded(&record));
            expected.crowded_slots += u64::from(crowded(&record));
        }
    }
    chunks.into_values().for_each(|missing| *expected.chunks.entry(missing).or_default() += 1);
    let garbage = keys(dump, Table::Gc).filter(|row| reached(row, &kept.garbage_uncounted));
    expected.garbage_rows = garbage.count() as u64;
    assert_eq!(kept, expected, "work");
}

/// A counted chunk has repair rows and the layout that they leave, and the counts equal a recount.
fn layouts(dump: &Dump, derived: &Derived) {
    let repairs: BTreeMap<_, RepairRecord> = rows(dump, Table::Repair).collect();
    let meta = |prefix: &'static [u8]| {
        dump.iter().filter(move |((table, row), _)| *table == Table::Meta && row.starts_with(prefix))
    };
    let mut expected: BTreeMap<ChunkLayout, u64> = BTreeMap::new();
    for ((_, row), value) in meta(tables::CHUNK_LAYOUTS) {
        let (chunk, layout): (_, ChunkLayout) = (&row[tables::CHUNK_LAYOUTS.len()..], decode(value).unwrap());
        assert!(repairs.keys().any(|row| row.starts_with(chunk)), "a layout without repair rows");
        let is_good = |row| repairs.get(row).is_none_or(|record| record.reason() != RepairReason::Missing);
        let slots = derived.slots.iter().filter(|(row, _)| row.starts_with(chunk));
        assert_eq!(
            layout.drives,
            slots.map(|(row, (slot, _))| slot.bad_drive.filter(|_| is_good(row))).collect::<Vec<_>>()
        );
        *expected.entry(layout).or_default() += 1;
    }
    let has_layout = |row: &[u8]| {
        dump.contains_key(&(Table::Meta, [tables::CHUNK_LAYOUTS, tables::repairs(row)].concat()))
    };
    let indexed = repairs.iter().filter(|(row, _)| has_layout(row));
    let indexed: BTreeSet<_> = indexed
        .filter_map(|(row, record)| Some([tables::queued_on(record.bad_drive?), row.clone()].concat()))
        .collect();
    assert_eq!(
        meta(tables::QUEUED_ON).map(|((_, row), _)| row.clone()).collect::<BTreeSet<_>>(),
        indexed,
        "by drive"
    );
    let counts = meta(tables::LAYOUT_COUNTS).map(|(_, value)| decode::<LayoutRecord>(value).unwrap());
    assert_eq!(
        counts.map(|count| (count.layout, count.chunks)).collect::<BTreeMap<_, _>>(),
        expected,
        "layouts"
    );
}

/// Where versions have rows by age, each has one, and there are no others.
fn ages(dump: &Dump) {
    for (_, record) in rows::<BucketRecord>(dump, Table::Buckets) {
        let bucket = record.info.id;
        let kept =
            keys(dump, Table::Due).filter(|row| row.starts_with(&tables::timed_of(tables::DUE_AGED, bucket)));
        let kept: BTreeSet<_> = kept.cloned().collect();
        let current = rows::<VersionRecord>(dump, Table::Current)
            .map(|(row, version)| (bucket_of(&row), tables::parse_object(&row).unwrap(), version));
        let others = rows::<VersionRecord>(dump, Table::Versions)
            .map(|(row, version)| (bucket_of(&row), tables::parse_escaped(&row).unwrap().0, version));
        let of_versions: BTreeSet<_> = current
            .chain(others)
            .filter(|(of, ..)| *of == bucket)
            .map(|(_, key, version)| tables::aged(bucket, version.since(), &key, version.sequence))
            .collect();
        match record.ages().unwrap().map(|ages| ages.rows) {
            None => assert_eq!(kept, BTreeSet::new(), "ages that nobody asked for"),
            Some(AgeRows::Whole) => assert_eq!(kept, of_versions, "ages"),
            Some(AgeRows::Growing { .. }) => assert!(kept.is_subset(&of_versions), "ages of nothing"),
            Some(AgeRows::Going) => {}
        }
    }
}

fn bucket_of(row: &[u8]) -> BucketId {
    BucketId(u64::from_be_bytes(*row.first_chunk().unwrap()))
}

fn versions(dump: &Dump, derived: &mut Derived) {
    let mut keys: BTreeMap<(BucketId, ObjectKey), Vec<(VersionRecord, bool)>> = BTreeMap::new();
    for (row, record) in rows::<VersionRecord>(dump, Table::Current) {
        let key = (bucket_of(&row), tables::parse_object(&row).unwrap());
        assert!(!record.is_delete_marker(), "a delete marker in Current: {key:?}");
        keys.entry(key).or_default().push((record, true));
    }
    for (row, record) in rows::<VersionRecord>(dump, Table::Versions) {
        let (key, sequence) = tables::parse_escaped(&row).unwrap();
        assert_eq!(sequence, (!record.sequence.0).to_be_bytes());
        keys.entry((bucket_of(&row), key)).or_default().push((record, false));
    }
    for ((bucket, key), mut versions) in keys {
        versions.sort_by_key(|(record, _)| record.sequence);
        let last = versions.len() - 1;
        let mut nulls = 0;
        for (index, (record, current)) in versions.into_iter().enumerate() {
            let latest = index == last;
            assert_eq!(record.noncurrent_since.is_none(), latest, "{key}: {record:?}");
            assert_eq!(current, latest && !record.is_delete_marker(), "{key}: {record:?}");
            if record.is_null() {
                nulls += 1;
                if !current {
                    derived.rows.entry(Table::Null).or_default().insert(tables::object(bucket, &key));
                    let stored = dump.get(&(Table::Null, tables::object(bucket, &key))).expect("null row");
                    assert_eq!(decode::<Sequence>(stored), Ok(record.sequence));
                }
            }
            let counters = derived.counters.entry(bucket).or_default();
            match (&record.body, current) {
                (VersionBody::DeleteMarker { .. }, _) => counters.delete_markers += 1,
                (VersionBody::Object(_), true) => counters.objects += 1,
                (VersionBody::Object(_), false) => counters.noncurrent += 1,
            }
            counters.bytes += record.size();
            content(dump, derived, bucket, &key, &record);
        }
        assert!(nulls <= 1, "{key} has {nulls} null versions");
    }
}

fn content(dump: &Dump, derived: &mut Derived, bucket: BucketId, key: &ObjectKey, record: &VersionRecord) {
    let Some(object) = record.object() else { return };
    let row = tables::version(bucket, key, record.sequence);
    if object.metadata.archived.is_some_and(|state| state != Archived::Stored) {
        let is_its = |due: &Vec<u8>| due[0] == tables::DUE_RESTORE && due.ends_with(&row);
        assert!(keys(dump, Table::Due).any(is_its), "a restore that never ends");
    }
    let inline_len = dump.get(&(Table::Inline, row.clone())).map(|bytes| bytes.len() as u64);
    match object.stored {
        Stored::Nothing => assert_eq!(object.size, 0),
        Stored::Inline => {
            assert_eq!(inline_len, Some(object.size));
            derived.rows.entry(Table::Inline).or_default().insert(row);
        }
        Stored::Manifest => {
            let record = manifest(dump, derived, &row);
            assert_eq!(record.manifest.len(), object.size);
            check_inline(&record.manifest, inline_len.unwrap_or(0));
            for owner in object.owners(&record.manifest) {
                let owner = tables::owner(bucket, key, owner);
                assert!(dump.contains_key(&(Table::Owners, owner.clone())));
                derived.rows.entry(Table::Owners).or_default().insert(owner);
            }
            derived.rows.entry(Table::Manifest).or_default().insert(row.clone());
            if inline_len.is_some() {
                derived.rows.entry(Table::Inline).or_default().insert(row.clone());
            }
            let copies = record.copies().unwrap();
            let ends_them = |due: &Vec<u8>| {
                [tables::DUE_TRANSITION, tables::DUE_RELEASE].contains(&due[0]) && due.ends_with(&row)
            };
            assert!(
                copies.former.is_empty() || keys(dump, Table::Due).any(ends_them),
                "former copies that stay for good"
            );
            match object.metadata.archived {
                None | Some(Archived::Stored) => {
                    assert!(copies.restored.is_empty(), "copies that nobody asked for")
                }
                Some(Archived::Restoring(_)) => {}
                Some(Archived::Restored { .. }) => {
                    assert_eq!(copies.restored.len(), record.manifest.blobs().count())
                }
            }
            for entry in record.manifest.entries.into_iter().chain(copies.into_entries()) {
                if let ExtentSource::Blob { blob, .. } = &entry.source {
                    named(derived, bucket, key, object.owner(entry.part_number), blob);
                }
            }
        }
    }
}

/// Each page is as its head says, and each of its blobs has a row with its number.
fn manifest(dump: &Dump, derived: &mut Derived, version: &[u8]) -> ManifestRecord {
    let head: ManifestRecord = decode(&dump[&(Table::Manifest, version.to_vec())]).unwrap();
    let (rows, mut pages) = (derived.rows.entry(Table::Manifest).or_default(), Vec::new());
    for (info, number) in head.pages().unwrap().into_iter().zip(0..) {
        let row = tables::manifest_page(version, number);
        let page: ManifestRecord = decode(&dump[&(Table::Manifest, row.clone())]).unwrap();
        assert_eq!(PageInfo::of(&page), info);
        for row in page.blob_ids().unwrap().into_iter().map(|blob| tables::manifest_blob(version, blob)) {
            assert_eq!(decode(&dump[&(Table::Manifest, row.clone())]), Ok(number));
            rows.insert(row);
        }
        rows.insert(row);
        pages.push(Ok(page));
    }
    if pages.is_empty() { head } else { head.join(pages.into_iter()).unwrap() }
}

/// Inline entries cover the inline bytes, each once, in order.
fn check_inline(manifest: &Manifest, len: u64) {
    let mut at = 0;
    for entry in &manifest.entries {
        if let ExtentSource::Inline { offset } = entry.source {
            assert_eq!(u64::from(offset), at);
            at += entry.len;
        }
    }
    assert_eq!(at, len);
}

fn uploads(dump: &Dump, derived: &mut Derived) {
    for (table, row) in dump.keys().filter(|(table, _)| *table == Table::Uploads) {
        assert!(tables::parse_escaped(row).is_some(), "{table:?}");
        derived.counters.entry(bucket_of(row)).or_default().uploads += 1;
    }
    for (row, part) in rows::<PartRecord>(dump, Table::Parts) {
        let bucket = bucket_of(&row);
        let (key, after) = tables::parse_escaped(&row).unwrap();
        let (upload, number) = after.split_last_chunk::<2>().unwrap();
        let upload = tables::parse_upload(upload).unwrap();
        assert!(dump.contains_key(&(Table::Uploads, tables::upload(bucket, &key, upload))));
        derived.counters.entry(bucket).or_default().upload_bytes += part.size;
        assert_eq!(part.content.manifest.len(), part.size);
        check_inline(&part.content.manifest, part.content.inline.len() as u64);
        let owner = ShardOwner::Part { upload, part_number: u16::from_be_bytes(*number) };
        for blob in part.content.manifest.blobs() {
            named(derived, bucket, &key, owner, blob);
        }
    }
}

fn named(derived: &mut Derived, bucket: BucketId, key: &ObjectKey, owner: ShardOwner, blob: &Blob) {
    *derived.blobs.entry(blob.id).or_default() += 1;
    for (chunk, index) in blob.chunks.iter().zip(0u32..) {
        let id = ChunkId { blob: blob.id, index };
        let record = ReverseRecord { bucket, key: key.clone() };
        derived.reverse.insert(tables::reverse(chunk.pg, owner, id), record);
        derived.lengths.insert(tables::reverse(chunk.pg, owner, id), chunk_len(blob.len, index));
        for (drive, slot) in chunk.slots.iter().zip(0u8..) {
            let repair = RepairRecord {
                pg: chunk.pg,
                interval: chunk.interval,
                bucket,
                key: key.clone(),
                owner,
                bad_drive: *drive,
                kept: Extensions::default(),
            };
            derived.slots.insert(tables::repair(id, SlotIndex(slot)), (repair, drive.is_none()));
        }
    }
}

/// Every empty slot has a row; a row names a slot that is there, with the drive that the manifest names.
fn repairs(dump: &Dump, derived: &Derived) {
    let stored: BTreeMap<_, RepairRecord> = rows(dump, Table::Repair).collect();
    for (row, (_, empty)) in &derived.slots {
        assert!(!empty || stored.contains_key(row), "an empty slot without a repair row");
    }
    for (row, mut record) in stored {
        let (slot, _) = derived.slots.get(&row).expect("a repair row of a chunk that is gone");
        assert!(record.interval >= slot.interval);
        record.interval = slot.interval;
        assert!(record.reason() == RepairReason::Missing || record.bad_drive.is_some());
        record.set_reason(RepairReason::Missing);
        assert_eq!(record, *slot);
    }
}
