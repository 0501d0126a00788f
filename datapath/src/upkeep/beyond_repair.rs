//! Decides whether a shard can be neither copied nor rebuilt, so that no drain or removal waits for it.
//!
//! Giving up a good shard would lose data when its drive is pulled. So only a drive's own verdict counts against a unit:
//! whatever does not answer is taken to be intact.

use crate::{coding::Coding, shard_io::ShardError, store::Core};
use ashlar_catalog::query::ChunkAnswer;
use ashlar_placement::ClusterMap;
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, ShardId, SlotIndex};
use std::collections::BTreeSet;

pub(super) async fn is_beyond_repair(
    core: &Core,
    map: &ClusterMap,
    shard: ShardId,
    found: &ChunkAnswer,
) -> bool {
    let Ok(coding) = Coding::of(core, found.profile) else { return false };
    let k = usize::from(coding.profile.k());
    let kept = |drive: &Option<DriveId>| drive.filter(|drive| !map.is_removed(*drive));
    let slots: Vec<(SlotIndex, Option<DriveId>)> =
        (0..=u8::MAX).map(SlotIndex).zip(found.chunk.slots.iter().map(kept)).collect();
    let own = slots.get(usize::from(shard.slot.0)).and_then(|(_, drive)| *drive);
    if own.is_none() && slots.iter().filter(|(_, drive)| drive.is_some()).count() < k {
        return true;
    }
    // Repair has reported the damage that it met, so most chunks are ruled out without reading.
    let has_row = |slot: SlotIndex| found.repairs.iter().any(|(queued, _)| *queued == slot);
    if !has_row(shard.slot)
        || slots.iter().filter(|(slot, drive)| drive.is_some() && !has_row(*slot)).count() >= k
    {
        return false;
    }
    let chunk_size = coding.profile.chunk_size();
    let len = found.blob_len.saturating_sub(u64::from(shard.chunk.index) * chunk_size).min(chunk_size);
    let stripes = coding.geometry.stripe_count(len);
    let bad_of = async |slot: SlotIndex, drive| {
        let mut bad = bad_units(core, drive, ShardId { slot, ..shard }, stripes).await;
        bad.retain(|stripe| coding.geometry.unit_data_len(len, *stripe, slot.0) > 0);
        bad
    };
    let needed = bad_of(shard.slot, own).await;
    if needed.is_empty() {
        return false;
    }
    let mut others = Vec::new();
    for (slot, drive) in slots.iter().copied().filter(|(slot, _)| *slot != shard.slot).collect::<Vec<_>>() {
        others.push(bad_of(slot, drive).await);
    }
    needed.iter().any(|stripe| others.iter().filter(|bad| !bad.contains(stripe)).count() < k)
}

/// The units of a shard that are certainly missing or corrupt.
async fn bad_units(core: &Core, drive: Option<DriveId>, shard: ShardId, units: u32) -> BTreeSet<u32> {
    let Some(drive) = drive else { return (0..units).collect() };
    let mut bad = BTreeSet::new();
    for unit in 0..units {
        let reading = async { core.shards.get(drive, shard, unit..unit + 1).await?.next().await };
        match core.env.clock.timeout(core.settings.request_deadline, reading).await {
            Ok(Ok(_)) => {}
            Ok(Err(ShardError::Corrupt { .. } | ShardError::NotFound)) => drop(bad.insert(unit)),
            Ok(Err(_)) | Err(_) => break,
        }
    }
    bad
}
