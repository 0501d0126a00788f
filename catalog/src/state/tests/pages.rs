//! Paged manifests and questions about many chunks. In tests a page has two entries.

use super::{
    fixture::{BUCKET, Group, blob, completion, dump, inline, key, of_blob},
    transfers::{restore, transition, work_off},
};
use crate::{
    command::{CrowdedChunk, FillSlot, PartitionCommand, TransferKind, Walk, WalkReverse},
    query::{Answer, Excerpt, FoundChunk, Query, ReversePosition, Span, VersionAnswer},
};
use ashlar_kv::Table;
use ashlar_types::{BlobId, Content, DriveId, Interval, PgId, SlotIndex, Versioning, limits::PART_MIN_LEN};

const PART: u64 = PART_MIN_LEN;

/// An object of nine parts, whose blobs have the numbers of the parts and lack their third shard.
pub(super) fn uploaded(is_raised: bool) -> Group {
    let mut group = Group::new(Versioning::Unversioned);
    if is_raised {
        group.raise();
    }
    let upload = group.create_upload("k");
    let mut part = |number: u16| {
        let content = of_blob(&blob(number.into(), PART, &[&[true, true, false]]));
        (number, group.put_part("k", upload, number, content).unwrap())
    };
    let parts: Vec<_> = (1..=9).map(&mut part).collect();
    group.complete(completion("k", upload, &parts)).unwrap();
    group
}

fn manifest_rows(group: &Group) -> usize {
    dump(&group.kv).keys().filter(|(table, _)| *table == Table::Manifest).count()
}

fn excerpt(group: &Group, span: Span) -> (Content, Vec<u16>, Option<u64>) {
    let query = Query::Excerpt { bucket: BUCKET, key: key("k"), version: None, span };
    let Answer::Excerpt(excerpt) = group.query(query) else { panic!("another answer") };
    let Excerpt { version: VersionAnswer::Found { content, parts, .. }, origin } = *excerpt else { panic!() };
    (content.unwrap(), parts.iter().map(|part| part.part_number).collect(), origin)
}

fn blobs(content: &Content) -> Vec<u128> {
    content.manifest.blobs().map(|blob| blob.id.0).collect()
}

fn pg_chunks(group: &Group, after: Option<ReversePosition>, limit: u32) -> (Vec<FoundChunk>, Walk) {
    let query = Query::PgChunks { pgs: vec![PgId(1), PgId(2)], after, limit };
    let Answer::PgChunks(page) = group.query(query) else { panic!("another answer") };
    (page.chunks, page.next)
}

fn mention(group: &mut Group, chunk: &FoundChunk, slots: Vec<(SlotIndex, DriveId)>) {
    let ReversePosition { owner, chunk } = chunk.row.position;
    let crowded = vec![CrowdedChunk { bucket: BUCKET, key: key("k"), owner, chunk, slots }];
    let step = WalkReverse { crowded, from: Walk::Ended, to: Walk::Ended };
    group.run(PartitionCommand::WalkReverse(Box::new(step))).unwrap();
}

fn fill(group: &mut Group, chunk: &FoundChunk, slot: u8, drive: u32) {
    let (ReversePosition { owner, chunk }, slot, drive) =
        (chunk.row.position, SlotIndex(slot), DriveId(drive));
    let fill = FillSlot { bucket: BUCKET, key: key("k"), owner, chunk, slot, interval: Interval(3), drive };
    group.run(PartitionCommand::FillSlot(fill)).unwrap();
}

#[test]
fn a_span_gets_only_the_pages_that_it_touches() {
    let group = uploaded(true);
    let bytes = |first, last| Span::Bytes { first, last };
    for (span, parts, origin) in [
        (bytes(0, 0), 1..3, Some(0)),
        (bytes(4 * PART - 1, 4 * PART), 3..7, Some(2 * PART)),
        (bytes(4 * PART, 6 * PART - 1), 5..7, Some(4 * PART)),
        (bytes(9 * PART, u64::MAX), 0..0, Some(0)),
        (bytes(0, u64::MAX), 1..10, None),
        (Span::Last(PART + 1), 7..10, Some(6 * PART)),
        (Span::Part(6), 5..7, Some(4 * PART)),
        (Span::Part(10), 0..0, Some(0)),
    ] {
        let (content, listed, found) = excerpt(&group, span);
        let expected = (parts.clone().map(u128::from).collect(), parts.collect(), origin);
        assert_eq!((blobs(&content), listed, found), expected, "{span:?}");
    }
}

#[test]
fn a_repair_changes_one_page_and_a_delete_removes_all() {
    let mut group = uploaded(true);
    let (before, chunk) = (dump(&group.kv), pg_chunks(&group, None, 5).0.remove(4));
    fill(&mut group, &chunk, 2, 8);
    let changed = dump(&group.kv).into_iter().filter(|(row, value)| before.get(row) != Some(value));
    assert_eq!(changed.filter(|((table, _), _)| *table == Table::Manifest).count(), 1);
    let (content, ..) = excerpt(&group, Span::Part(5));
    assert_eq!(content.manifest.blobs().next().unwrap().chunks[0].slots[2], Some(DriveId(8)));
    group.delete("k", None).unwrap();
    assert_eq!((manifest_rows(&group), group.garbage().concat().len()), (0, 9));
}

#[test]
fn a_manifest_from_before_the_level_is_one_row_until_the_walk_mentions_it() {
    let mut group = uploaded(false);
    let whole = group.get("k", None);
    group.raise();
    let (chunks, next) = pg_chunks(&group, None, 100);
    assert!(matches!((&chunks[..], next), ([FoundChunk { is_unpaged: true, .. }], Walk::At { .. })));
    assert_eq!((manifest_rows(&group), excerpt(&group, Span::Part(6)).2), (1, None));
    mention(&mut group, &chunks[0], Vec::new());
    assert_eq!((manifest_rows(&group), group.get("k", None)), (1 + 5 + 9, whole));
    let (rest, next) = pg_chunks(&group, Some(chunks[0].row.position), 100);
    assert_eq!((rest.len(), rest[0].row.position.chunk.blob, next), (8, BlobId(2), Walk::Ended));
}

#[test]
fn appended_inline_bytes_are_found_in_their_page() {
    let mut group = uploaded(true);
    for content in [inline(b"abc"), of_blob(&blob(20, 10, &[&[true]])), inline(b"defg")] {
        let VersionAnswer::Found { info, .. } = group.get("k", None) else { panic!("no version") };
        let append = group.appending(&info, content);
        group.run(PartitionCommand::AppendVersion(Box::new(append))).unwrap();
    }
    let (content, _, origin) = excerpt(&group, Span::Last(1));
    assert_eq!((blobs(&content), &content.inline[..], origin), (vec![20], &b"defg"[..], Some(9 * PART + 3)));
    assert_eq!(content.manifest.entries[1], inline(b"defg").manifest.entries[0]);
}

#[test]
fn transitions_and_restores_keep_their_copies_in_pages() {
    let mut group = uploaded(true);
    let mut read = vec![blobs(&excerpt(&group, Span::Part(5)).0)];
    transition(&mut group, "GLACIER");
    work_off(&mut group, TransferKind::Transition);
    read.push(blobs(&excerpt(&group, Span::Part(5)).0));
    restore(&mut group, 1).unwrap();
    work_off(&mut group, TransferKind::Restore);
    read.push(blobs(&excerpt(&group, Span::Part(5)).0));
    assert!(read.concat().is_sorted_by(|a, b| a < b) && read.concat().len() == 6, "{read:?}");
    let (chunks, _) = pg_chunks(&group, None, 100);
    assert_eq!(chunks.len(), 27, "repair finds the copies too");
    chunks.iter().for_each(|chunk| fill(&mut group, chunk, 2, 8));
    work_off(&mut group, TransferKind::Release);
    assert_eq!((group.garbage().concat().len(), pg_chunks(&group, None, 100).0.len()), (9, 18));
}

#[test]
fn the_index_by_drive_has_a_shard_from_when_it_is_queued_until_it_has_moved() {
    let mut group = uploaded(true);
    let on_drive = |group: &Group, after, limit| {
        let query = Query::DriveChunks { drive: DriveId(2), after, limit };
        let Answer::DriveChunks(page) = group.query(query) else { panic!("another answer") };
        (page.chunks.iter().map(|chunk| chunk.row.position.chunk.blob.0).collect::<Vec<_>>(), page.next)
    };
    let (chunks, _) = pg_chunks(&group, None, 3);
    chunks.iter().for_each(|chunk| mention(&mut group, chunk, vec![(SlotIndex(1), DriveId(2))]));
    let (first, next) = on_drive(&group, None, 2);
    assert_eq!((first, on_drive(&group, next, 2)), (vec![1, 2], (vec![3], None)));
    fill(&mut group, &chunks[1], 1, 7);
    assert_eq!(on_drive(&group, None, 9), (vec![1, 3], None));
}
