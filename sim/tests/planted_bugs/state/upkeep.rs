//! What is new with feature level 2: nothing of it before the level, and all of it from then on.

use super::{
    calls::{PLAIN, blob_content, put_of},
    group::Group,
};
use ashlar_catalog::{
    command::{Command, PartitionCommand},
    query::{Answer, Query, RepairReason},
};
use ashlar_types::{BlobId, ChunkId, DriveId, Feature, Interval, ShardId, SlotIndex};

const CROWDED: SlotIndex = SlotIndex(1);

/// A blob whose middle slot stands crowded.
fn write(group: &mut Group, value: u64) {
    let drives = (1..=3).map(|drive| Some(DriveId(drive))).collect();
    let chunk = ChunkId { blob: BlobId(u128::from(value)), index: 0 };
    let put = put_of(PLAIN, "k", value, blob_content(value, 1 << 20, Interval(1), drives));
    let command = put.with_crowded(vec![ShardId { chunk, slot: CROWDED }]);
    group.run(Command::Partition(command)).unwrap();
}

fn queued(group: &Group) -> Vec<(RepairReason, u128, SlotIndex)> {
    match group.query(&Query::RepairsByReason { after: None, limit: 10 }) {
        Answer::RepairsByReason(rows) => {
            rows.iter().map(|(reason, row)| (*reason, row.slot.chunk.blob.0, row.slot.slot)).collect()
        }
        other => panic!("{other:?}"),
    }
}

pub(super) fn is_there_from_its_level_on() -> Result<(), String> {
    let mut group = Group::with_buckets();
    write(&mut group, 1);
    let early = queued(&group);
    if !early.is_empty() {
        return Err(format!("rows that older releases do not know, below their level: {early:?}"));
    }
    group.run(Command::SetFeatureLevel { level: Feature::Repair.level() }).unwrap();
    write(&mut group, 2);
    let rows = queued(&group);
    if rows != [(RepairReason::Crowded, 2, CROWDED)] {
        return Err(format!("one slot stands crowded, and these are to be moved: {rows:?}"));
    }
    let hold = PartitionCommand::HoldBlobs { reader: 1, blobs: vec![BlobId(2)], for_ms: 1000 };
    group.run(Command::Partition(hold)).unwrap();
    write(&mut group, 3);
    let garbage = group.garbage();
    if garbage.contains(&2) {
        return Err("garbage is handed out while it is being read".to_owned());
    }
    if !garbage.contains(&1) {
        return Err("garbage that nobody reads is not handed out".to_owned());
    }
    Ok(())
}
