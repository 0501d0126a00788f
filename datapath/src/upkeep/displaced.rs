//! Rebalancing: finds shards in the reverse index that must follow a moving slot or leave a drive, and queues
//! them.
//!
//! This module only creates repair rows; `repair` processes them like any others. A pass over a group that
//! finds nothing therefore proves that nothing is left to move there.

use super::crowding::{QUESTIONS, next_chunks};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, displaced_slots};
use ashlar_types::{DriveId, GroupId, ObjectError, PgId};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;

/// Displaced shards found in a range of chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Displaced {
    /// Shards that have not moved yet.
    pub shards: u64,
    /// Placement groups that have such shards.
    pub pgs: BTreeSet<PgId>,
    /// Drives being drained that a chunk still references.
    pub drives: BTreeSet<DriveId>,
}

impl Displaced {
    pub fn add(&mut self, other: Self) {
        self.shards += other.shards;
        self.pgs.extend(other.pgs);
        self.drives.extend(other.drives);
    }
}

impl ObjectStore {
    /// Checks up to a few hundred chunks in the `wanted` placement groups, starting at `from`, and queues the
    /// shards that must move. Returns where the next step starts. Only for groups that have reached
    /// [`FEATURE_LEVEL_UPKEEP`](ashlar_catalog::command::FEATURE_LEVEL_UPKEEP).
    pub async fn queue_displaced(
        &self,
        group: GroupId,
        from: Walk,
        wanted: impl Fn(PgId) -> bool,
    ) -> Result<(Displaced, Walk), ObjectError> {
        let core = &self.0;
        let map = core.map();
        let (rows, next) = next_chunks(core, &map, group, from, wanted).await?;
        let checked = stream::iter(rows).map(|row| judge(core, &map, group, row)).buffered(QUESTIONS);
        let (mut found, mut queued) = (Displaced::default(), Vec::new());
        let mut checked = std::pin::pin!(checked);
        while let Some((displaced, row)) = checked.try_next().await? {
            found.add(displaced);
            queued.extend(row);
        }
        if !queued.is_empty() {
            // This does not advance the group's own walk.
            let step = WalkReverse { crowded: queued, from: Walk::Ended, to: Walk::Ended };
            core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        }
        Ok((found, next))
    }
}

/// The displaced shards of a chunk, and a row for those that have none yet.
async fn judge(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    row: ReverseRow,
) -> Result<(Displaced, Option<CrowdedChunk>), ObjectError> {
    let ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key } = row;
    let question = ask::Chunk { bucket, key: key.clone(), owner, chunk: id };
    let Some(found) = core.ask(group, question).await? else { return Ok((Displaced::default(), None)) };
    let mut slots = displaced_slots(map, &found.chunk);
    let displaced = Displaced {
        shards: slots.len() as u64,
        pgs: slots.iter().map(|_| found.chunk.pg).collect(),
        drives: found.chunk.slots.iter().flatten().copied().filter(|drive| map.is_leaving(*drive)).collect(),
    };
    slots.retain(|(slot, _)| found.repairs.iter().all(|(queued, _)| queued != slot));
    let row = CrowdedChunk { bucket, key, owner, chunk: id, slots };
    Ok((displaced, Some(row).filter(|row| !row.slots.is_empty())))
}
