//! Sizes of placement groups. The fixture recounts them after every command.

use super::fixture::{Group, blob};
use crate::{
    command::{PartitionCommand::CountSizes, Refusal},
    query::{Answer, Query},
};
use ashlar_types::{PgId, Versioning, profile::CHUNK_SIZE};

/// In pages of one.
fn bytes(group: &Group) -> Option<Vec<(u32, u64)>> {
    let (mut all, mut next) = (Vec::new(), Some(PgId(0)));
    while let Some(from) = next {
        let Answer::PgSizes(page) = group.query(Query::PgSizes { from, limit: 1 }) else {
            panic!("another answer")
        };
        let page = page?;
        all.extend(page.sizes.iter().map(|(pg, size)| (pg.0, size.bytes)));
        next = page.next;
    }
    Some(all)
}

#[test]
fn sizes_are_exact_when_objects_change_while_older_ones_are_counted() {
    let mut group = Group::new(Versioning::Unversioned);
    for id in 1..=4 {
        group.put_blob(&id.to_string(), &blob(id, CHUNK_SIZE + id, &[&[true], &[true]]));
    }
    assert_eq!(group.run(CountSizes), Err(Refusal::NotUnderstood));
    group.raise();
    group.run(CountSizes).unwrap();
    group.run(CountSizes).unwrap();
    group.delete("1", None).unwrap();
    group.delete("4", None).unwrap();
    group.put_blob("2", &blob(5, 7, &[&[true]]));
    assert_eq!(bytes(&group), None);
    for _ in 0..5 {
        group.run(CountSizes).unwrap();
    }
    assert_eq!(bytes(&group), Some(vec![(1, CHUNK_SIZE + 7), (2, 3)]));
    group.delete("3", None).unwrap();
    assert_eq!(bytes(&group), Some(vec![(1, 7)]));
}
