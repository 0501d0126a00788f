//! Slots that stand crowded: a good shard in a failure domain that holds more of its chunk than may be lost.
//!
//! Whether a slot stands so is judged by who knows the cluster map: the gateway that writes, and the walk over what was
//! written before. Here a row of `Repair` is made for it, marked, that goes when the slot has moved or its chunk is gone. A
//! slot that has a row already keeps that: a missing shard matters more than a crowded one.

use super::{
    StateError,
    apply::{Applied, Apply},
    repair::named,
    work::COUNTED_AT_ONCE,
};
use crate::history::Undelete;
use crate::{
    command::{ContentWrite, CrowdedChunk, CrowdedWrite, Done, FillSlot, Walk, WalkReverse, WrittenSlot},
    encoding::Extensions,
    planted::{Plant, planted},
    query::RepairReason,
    tables::{self, record::RepairRecord},
};
use ashlar_kv::Table;
use ashlar_types::{BucketId, Chunk, ChunkId, DriveId, Feature, ObjectKey, ShardOwner, SlotIndex};
use std::collections::BTreeMap;

/// A slot to be moved, and what its chunk is a part of.
struct Crowded<'a> {
    bucket: BucketId,
    key: &'a ObjectKey,
    owner: ShardOwner,
    id: ChunkId,
    chunk: &'a Chunk,
    slot: SlotIndex,
    drive: DriveId,
}

impl Apply<'_> {
    pub(super) fn crowded_write(&mut self, command: &CrowdedWrite) -> Applied {
        let (done, bucket, key, owner) = match &command.write {
            ContentWrite::PutVersion(put) => {
                (self.put_version(put)?, put.bucket, &put.key, ShardOwner::Version(put.uid))
            }
            ContentWrite::PutPart(part) => {
                let owner = ShardOwner::Part { upload: part.upload, part_number: part.part_number };
                (self.put_part(part)?, part.bucket, &part.key, owner)
            }
            ContentWrite::TransferBlob(blob) => {
                (self.transfer_blob(blob)?, blob.transfer.bucket, &blob.transfer.key, blob.owner)
            }
            ContentWrite::Undelete(undelete) => {
                (self.undelete(undelete)?, undelete.bucket, &undelete.key, ShardOwner::Version(undelete.uid))
            }
            ContentWrite::AppendVersion(append) => {
                (self.append_version(append)?, append.bucket, &append.key, ShardOwner::Version(append.seen))
            }
        };
        // Without the level the group's other replicas may be of a release that knows no such rows.
        if self.work.is_none() && !planted(Plant::RowsBeforeLevel) {
            return Ok(done);
        }
        let entries = command.write.content().manifest.entries.iter();
        let blobs = BTreeMap::from_iter(
            entries.rev().filter_map(|entry| entry.blob().map(|blob| (blob.id, (blob, entry.part_number)))),
        );
        for shard in &command.slots {
            let Some(&(blob, part_number)) = blobs.get(&shard.chunk.blob) else { continue };
            let Some(chunk) = blob.chunks.get(shard.chunk.index as usize) else { continue };
            let owner = if let ContentWrite::Undelete(undelete) = &command.write {
                Undelete::owner(undelete.uid, part_number)
            } else {
                owner
            };
            let Some(drive) = drive_of(chunk, shard.slot) else { continue };
            self.queue_crowded(&Crowded {
                bucket,
                key,
                owner,
                id: shard.chunk,
                chunk,
                slot: shard.slot,
                drive,
            })?;
        }
        Ok(done)
    }

    pub(super) fn walk_reverse(&mut self, step: &WalkReverse) -> Applied {
        for crowded in &step.crowded {
            self.report_crowded(crowded)?;
        }
        if let Some(mut work) = self.work.take() {
            if work.walk == step.from && work.walk != Walk::Ended {
                work.walk = step.to;
            }
            work.count(&self.tables, COUNTED_AT_ONCE)?;
            self.work = Some(work);
        }
        Ok(Done::Nothing)
    }

    fn report_crowded(&mut self, found: &CrowdedChunk) -> Result<(), StateError> {
        let CrowdedChunk { bucket, key, owner, chunk: id, slots } = found;
        let Some(mut named) = named(&self.tables, *bucket, key, *owner, id.blob)? else { return Ok(()) };
        if self.group.has(Feature::PagedManifests)
            && let Some(whole) = named.unpaged()
        {
            self.put_manifest(whole.row.clone(), whole.record.clone())?;
        }
        let Some(chunk) = named.chunk(*id) else { return Ok(()) };
        for (slot, drive) in slots {
            if drive_of(chunk, *slot) == Some(*drive) {
                let (bucket, owner, id, slot, drive) = (*bucket, *owner, *id, *slot, *drive);
                self.queue_crowded(&Crowded { bucket, key, owner, id, chunk, slot, drive })?;
            }
        }
        self.count_layout(*id, chunk)
    }

    /// Fills slots, and queues each to be moved to its own drive in the same apply.
    pub(super) fn fill_misplaced(&mut self, slots: &[WrittenSlot]) -> Applied {
        let done = self.fill_slots(slots)?;
        for WrittenSlot { fill, .. } in slots {
            let FillSlot { bucket, key, owner, chunk, slot, drive, interval: _ } = fill.clone();
            self.report_crowded(&CrowdedChunk { bucket, key, owner, chunk, slots: vec![(slot, drive)] })?;
        }
        Ok(done)
    }

    fn queue_crowded(&mut self, crowded: &Crowded<'_>) -> Result<(), StateError> {
        let Crowded { bucket, key, owner, id, chunk, slot, drive } = *crowded;
        let row = tables::repair(id, slot);
        if self.record::<RepairRecord>(Table::Repair, &row)?.is_some() || planted(Plant::CrowdedRowLost) {
            return Ok(());
        }
        let mut repair = RepairRecord {
            pg: chunk.pg,
            interval: chunk.interval,
            bucket,
            key: key.clone(),
            owner,
            bad_drive: Some(drive),
            kept: Extensions::default(),
        };
        repair.set_reason(RepairReason::Crowded);
        self.set_repair((id, chunk), slot, Some(&repair))
    }
}

fn drive_of(chunk: &Chunk, slot: SlotIndex) -> Option<DriveId> {
    chunk.slots.get(usize::from(slot.0)).copied().flatten()
}
