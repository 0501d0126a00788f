//! Re-striping: what the walk finds, the old copies, and the fence.

use super::{
    fixture::{Group, blob, of_blob},
    transfers::{steps, work_off},
};
use crate::{
    command::{PartitionCommand, Refusal, TransferKind::Release, Walk},
    query::{Answer, Query, RestripePage, VersionAnswer},
};
use ashlar_types::{BlobId, PgId, ProfileId, Versioning};

/// Blobs of the fixture begin in this placement group.
const OLD: PgId = PgId(1);

fn page(group: &Group, bytes: u64) -> RestripePage {
    let Answer::Restripes(page) =
        group.query(Query::Restripes { pgs: vec![OLD], after: None, limit: 100, bytes })
    else {
        panic!("another answer")
    };
    page
}

pub(super) fn former(group: &Group) -> u64 {
    let Answer::OldCopies(copies) = group.query(Query::OldCopies) else { panic!("another answer") };
    copies.former.values().sum()
}

pub(super) fn restripe(group: &mut Group) {
    for version in page(group, u64::MAX).versions {
        let PartitionCommand::TransferBlob(mut command) = steps(group, version).remove(0) else {
            panic!("no blob")
        };
        let mut new = command.content.manifest.blobs().next().unwrap().clone();
        (new.profile, new.chunks[0].pg) = (ProfileId(2), PgId(50));
        command.content = of_blob(&new);
        group.run(PartitionCommand::TransferBlob(command)).unwrap();
    }
}

pub(super) fn two_objects() -> Group {
    let mut group = Group::new(Versioning::Unversioned);
    group.raise();
    group.run(PartitionCommand::CountSizes).unwrap();
    group.put_blob("a", &blob(1001, 100, &[&[true, true]]));
    group.put_blob("b", &blob(1002, 30, &[&[true, true]]));
    group
}

#[test]
fn a_version_keeps_its_identity_and_its_old_copy_until_the_release() {
    let mut group = two_objects();
    let info = |group: &Group| match group.get("a", None) {
        VersionAnswer::Found { info, .. } => info,
        other => panic!("{other:?}"),
    };
    let before = info(&group);
    assert_eq!((page(&group, 1).versions.len(), page(&group, 131).versions.len()), (1, 2));
    restripe(&mut group);
    assert_eq!((info(&group), former(&group)), (before, 130));
    assert_eq!(page(&group, u64::MAX), RestripePage { next: Walk::Ended, ..RestripePage::default() });
    assert!(group.garbage().is_empty());
    group.delete("b", None).unwrap();
    assert_eq!(former(&group), 100);
    group.now += 20_000;
    work_off(&mut group, Release);
    assert_eq!((former(&group), group.garbage().pop()), (0, Some(vec![BlobId(1001)])));
    assert_eq!(group.query(Query::Reverse { pg: OLD, after: None, limit: 1 }), Answer::Reverse(vec![]));
}

#[test]
fn a_write_after_a_walk_is_found_by_the_next_and_refused_after_the_fence() {
    let mut group = two_objects();
    restripe(&mut group);
    group.put_blob("late", &blob(1003, 5, &[&[true, true]]));
    assert_eq!(page(&group, u64::MAX).versions.len(), 1);
    group.run(PartitionCommand::RefuseProfile(ProfileId(0))).unwrap();
    let refused = group.try_put("later", of_blob(&blob(1004, 5, &[&[true, true]])), Default::default());
    assert_eq!((refused, group.garbage()), (Err(Refusal::Retry), vec![vec![BlobId(1004)]]));
    restripe(&mut group);
    assert_eq!(page(&group, u64::MAX).versions, []);
}
