//! After a restore: corrects a manifest that names a drive which the shard has left since the backup.

use super::fills::{Filled, Place, allow_return, fill};
use crate::{
    coding::Coding,
    shard_io::ShardError,
    store::{Core, ObjectStore},
};
use ashlar_catalog::{
    ask,
    command::{FillSlot, PartitionCommand, WrittenSlot},
    query::ChunkAnswer,
    ranges::{LOST, RangeAnswer, RangeQuery},
};
use ashlar_types::{DriveId, MissingSlot, ObjectError, ShardMeta, ShardStat};

/// The result of looking up a drive's shard in the restored metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Its object references this copy or another good one, or this copy is damaged.
    Known,
    /// Its object references it now.
    Relocated,
    /// No object has its chunk.
    Unreferenced,
}

impl ObjectStore {
    /// Has the shard's object reference this copy, if the one that it references is not available.
    #[ashlar_runtime::boxed]
    pub async fn relocate(&self, drive: DriveId, shard: &ShardStat) -> Result<Found, ObjectError> {
        let core = &self.0;
        let ShardMeta { id, group, owner, bucket, key, .. } = shard.meta.clone();
        if core.map().is_group_dropped(group) {
            return Ok(Found::Unreferenced);
        }
        let found =
            match core.ask(group, ask::Chunk { bucket, key: key.clone(), owner, chunk: id.chunk }).await {
                Ok(Some(found)) => found,
                Ok(None) | Err(ObjectError::NoSuchBucket | ObjectError::Unavailable(LOST)) => {
                    return Ok(Found::Unreferenced);
                }
                Err(error) => return Err(error),
            };
        let map = core.map();
        if let Some(named) = found.chunk.slots.get(usize::from(id.slot.0)).copied().flatten() {
            let is_there =
                async || core.shards.lacking(named, vec![id]).await.is_ok_and(|lacking| lacking.is_empty());
            if named == drive || (!map.is_removed(named) && core.shards.answers(named) && is_there().await) {
                return Ok(Found::Known);
            }
        }
        let Some(pg) = map.pgs.get(&found.chunk.pg) else { return Ok(Found::Known) };
        if !is_intact(core, drive, shard, &found).await? {
            return Ok(Found::Known);
        }
        let slot = MissingSlot { chunk: id.chunk, slot: id.slot, pg: found.chunk.pg, interval: pg.interval };
        let written = core.begin(group).await?.write_epoch;
        let directory = core.ask_ranges(group, RangeQuery::Directory(bucket)).await?;
        let holder =
            if let RangeAnswer::Directory(is) = directory { is.owners.get(key.as_str()) } else { None };
        allow_return(core, holder.unwrap_or(group), vec![(id, drive)]).await?;
        // Only a slot with a repair row can be filled.
        core.propose(
            group,
            None,
            PartitionCommand::ReportSlots { bucket, key: key.clone(), owner, slots: vec![slot] },
        )
        .await?;
        let filled =
            FillSlot { bucket, key, owner, chunk: id.chunk, slot: id.slot, interval: pg.interval, drive };
        let filled = [WrittenSlot { fill: filled, written, stays: false }];
        match fill(core, group, &filled, Place::of(&map, slot, drive)).await.first() {
            Some(Filled::Yes) => Ok(Found::Relocated),
            // The slot began to move in the meantime, which the next attempt knows.
            Some(Filled::Unwanted) if core.map().epoch == map.epoch => Ok(Found::Known),
            Some(Filled::Unwanted | Filled::Unknown) | None => {
                Err(ObjectError::Unavailable("the location of a shard was not recorded"))
            }
        }
    }
}

/// Whether the shard describes itself as its manifest does, and all of its units verify.
async fn is_intact(
    core: &Core,
    drive: DriveId,
    shard: &ShardStat,
    found: &ChunkAnswer,
) -> Result<bool, ObjectError> {
    let (Coding { profile, geometry, .. }, meta) = (Coding::of(core, found.profile)?, &shard.meta);
    let len = found
        .blob_len
        .saturating_sub(u64::from(meta.id.chunk.index) * profile.chunk_size())
        .min(profile.chunk_size());
    let described = (meta.pg, meta.profile.k(), meta.profile.m(), meta.chunk_len);
    if described != (found.chunk.pg, profile.k(), profile.m(), len)
        || meta.id.slot.0 >= profile.slots()
        || (shard.len, shard.units) != (geometry.shard_len(len, meta.id.slot.0), geometry.stripe_count(len))
    {
        return Ok(false);
    }
    let reading = async {
        let mut source = core.shards.get(drive, meta.id, 0..shard.units).await?;
        while source.next().await?.is_some() {}
        Ok(())
    };
    match reading.await {
        Ok(()) => Ok(true),
        Err(ShardError::Corrupt { .. } | ShardError::NotFound) => Ok(false),
        Err(_) => Err(ObjectError::Unavailable("the drive does not read a shard that it lists")),
    }
}
