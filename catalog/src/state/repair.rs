//! Slots without a good shard: filled late or repaired, and reported by readers.
//!
//! A row of `Repair` is made with the chunk that lacks the slot, or by a report; it carries the interval at which
//! the slot was known bad. A fill counts only against a row that is not newer than itself, so that a report is
//! never answered by a shard that was written before it.

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    copies::Copies,
    overlay::Overlay,
    pages::{self, Page},
    record,
};
use crate::{
    command::{Done, FillSlot, Refusal, WrittenSlot},
    query::RepairReason,
    tables::{
        self,
        record::{PartRecord, RepairRecord},
    },
};
use ashlar_kv::{KvRead, Table};
use ashlar_types::{
    Blob, BlobId, BucketId, Chunk, ChunkId, ExtentSource, ManifestEntry, MissingSlot, ObjectKey, Sequence,
    ShardId, ShardOwner,
};

/// Where the chunk of a shard is named now.
pub(super) enum Named {
    Part { row: Vec<u8>, part: Box<PartRecord> },
    Version { page: Page, copies: Copies },
}

impl Named {
    fn entries(&mut self) -> impl Iterator<Item = &mut ManifestEntry> {
        let (manifest, copies) = match self {
            Self::Part { part, .. } => (&mut part.content.manifest, None),
            Self::Version { page, copies } => (&mut page.record.manifest, Some(copies)),
        };
        manifest.entries.iter_mut().chain(copies.into_iter().flat_map(Copies::entries_mut))
    }

    pub(super) fn blob(&mut self, id: BlobId) -> Option<&mut Blob> {
        self.entries().find_map(|entry| match &mut entry.source {
            ExtentSource::Blob { blob, .. } if blob.id == id => Some(blob),
            ExtentSource::Blob { .. } | ExtentSource::Inline { .. } => None,
        })
    }

    pub(super) fn chunk(&mut self, id: ChunkId) -> Option<&mut Chunk> {
        self.blob(id.blob)?.chunks.get_mut(usize::try_from(id.index).ok()?)
    }

    /// The manifest, if it is long and still one row.
    pub(super) fn unpaged(&self) -> Option<&Page> {
        match self {
            Self::Version { page, .. } if page.number.is_none() && page.record.is_long() => Some(page),
            Self::Version { .. } | Self::Part { .. } => None,
        }
    }

    fn write(self, tables: &mut Overlay<'_>) {
        match self {
            Self::Part { row, part } => tables.put_record(Table::Parts, row, &*part),
            Self::Version { mut page, copies } => {
                page.record.set_copies(&copies);
                tables.put_record(Table::Manifest, page.row, &page.record);
            }
        }
    }
}

impl Apply<'_> {
    /// Refused with `NoSuchVersion` when nothing needs the shard: its writer deletes it.
    pub(super) fn fill_slot(&mut self, fill: &FillSlot) -> Applied {
        self.fill(fill, false)
    }

    /// `stays`: where the shard stands it stands well, so that a row to move it goes.
    fn fill(&mut self, fill: &FillSlot, stays: bool) -> Applied {
        let unwanted = || Halt::Refused(Refusal::NoSuchVersion);
        let mut named =
            named(&self.tables, fill.bucket, &fill.key, fill.owner, fill.chunk.blob)?.ok_or_else(unwanted)?;
        let chunk = named.chunk(fill.chunk).ok_or_else(unwanted)?;
        if self.is_superseded(chunk.pg, fill.slot, fill.drive, fill.interval)? {
            return Err(unwanted());
        }
        let slot = chunk.slots.get_mut(usize::from(fill.slot.0)).ok_or_else(unwanted)?;
        let row = tables::repair(fill.chunk, fill.slot);
        let before = *slot;
        match self.record::<RepairRecord>(Table::Repair, &row)? {
            // A repetition.
            None if before == Some(fill.drive) => return Ok(Done::Nothing),
            Some(repair) if repair.interval <= fill.interval => {
                if repair.reason() == RepairReason::Crowded && before == Some(fill.drive) {
                    // A repetition: the shard stands as it stood. Unless its placement group has changed since the row was made: then
                    // it has its place there again.
                    if stays || repair.interval < fill.interval {
                        self.set_repair((fill.chunk, &*chunk), fill.slot, None)?;
                    }
                    return Ok(Done::Nothing);
                }
                *slot = Some(fill.drive);
            }
            Some(_) | None => return Err(unwanted()),
        }
        let filled = chunk.clone();
        let shard = ShardId { chunk: fill.chunk, slot: fill.slot };
        if self.has_left(shard, fill.drive)? {
            // What the slot left there is to be deleted by its id, and would take the new shard with it.
            return Err(unwanted());
        }
        if let Some(left) = before.filter(|left| *left != fill.drive)
            && let Some(blob) = named.blob(fill.chunk.blob)
        {
            self.discard_shard(blob, shard, left);
        }
        named.write(&mut self.tables);
        self.set_repair((fill.chunk, &filled), fill.slot, None)?;
        Ok(Done::Nothing)
    }

    pub(super) fn fill_slots(&mut self, slots: &[WrittenSlot]) -> Applied {
        let filled = slots.iter().map(|WrittenSlot { fill, written, stays }| {
            if *written < self.floor_of(fill.bucket)? {
                return Ok(false);
            }
            match self.fill(fill, *stays) {
                Ok(_) => Ok(true),
                Err(Halt::Refused(_)) => Ok(false),
                Err(failed @ Halt::Failed(_)) => Err(failed),
            }
        });
        Ok(Done::Filled(filled.collect::<Result<_, Halt>>()?))
    }

    /// Slots that the chunk does not have are passed over. The manifest keeps naming the drive: a false report
    /// then costs a repair, and never the last good shard.
    pub(super) fn report_slots(
        &mut self,
        bucket: BucketId,
        key: &ObjectKey,
        owner: ShardOwner,
        slots: &[MissingSlot],
    ) -> Applied {
        let find = |tables: &Overlay<'_>, blob| {
            named(tables, bucket, key, owner, blob)?.ok_or(Halt::Refused(Refusal::NoSuchVersion))
        };
        let mut named = find(&self.tables, slots.first().map_or(BlobId(0), |first| first.chunk.blob))?;
        for missing in slots {
            if named.blob(missing.chunk.blob).is_none() {
                named = find(&self.tables, missing.chunk.blob)?;
            }
            let Some(chunk) = named.chunk(missing.chunk).filter(|chunk| chunk.pg == missing.pg) else {
                continue;
            };
            let Some(bad_drive) = chunk.slots.get(usize::from(missing.slot.0)).copied() else { continue };
            let row = tables::repair(missing.chunk, missing.slot);
            let known = self.record::<RepairRecord>(Table::Repair, &row)?;
            let (interval, kept) = known.map(|known| (known.interval, known.kept)).unwrap_or_default();
            let mut repair = RepairRecord {
                pg: missing.pg,
                interval: interval.max(missing.interval),
                bucket,
                key: key.clone(),
                owner,
                bad_drive,
                kept,
            };
            repair.set_reason(RepairReason::Missing);
            self.set_repair((missing.chunk, &*chunk), missing.slot, Some(&repair))?;
        }
        Ok(Done::Nothing)
    }
}

/// The part or the version that references the blobs of an owner; of a paged manifest, the page with this blob.
pub(super) fn named(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &ObjectKey,
    owner: ShardOwner,
    blob: BlobId,
) -> Result<Option<Named>, StateError> {
    if let ShardOwner::Part { upload, part_number } = owner {
        let row = tables::part(bucket, key, upload, part_number);
        if let Some(part) = record::<PartRecord>(kv, Table::Parts, &row)? {
            return Ok(Some(Named::Part { row, part: Box::new(part) }));
        }
    }
    let Some(sequence) = record::<Sequence>(kv, Table::Owners, &tables::owner(bucket, key, owner))? else {
        return Ok(None);
    };
    let page = pages::with_blob(kv, &tables::version(bucket, key, sequence), blob)?;
    Ok(Some(Named::Version { copies: page.record.copies()?, page }))
}
