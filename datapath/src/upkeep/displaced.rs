//! Shards that have to follow a slot that moves, or to leave a drive: found in the reverse index, and queued for repair.
//!
//! Finds, and makes rows; the rows are worked off as all others (`repair`). So a pass over a group that finds nothing proves that
//! nothing is left to move there.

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

/// Shards that have to move, as a look at some chunks found them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Displaced {
    /// Shards that have not moved yet.
    pub shards: u64,
    /// Placement groups that have such shards.
    pub pgs: BTreeSet<PgId>,
    /// Drives to be left that a chunk still names.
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
    /// Looks at some hundred chunks of a group from `from` on, in the placement groups that are `wanted`, and queues what has to
    /// move. Gives where the next look begins. Only for groups that have reached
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
        let looked_at = stream::iter(rows).map(|row| judge(core, &map, group, row)).buffered(QUESTIONS);
        let (mut found, mut queued) = (Displaced::default(), Vec::new());
        let mut looked_at = std::pin::pin!(looked_at);
        while let Some((displaced, row)) = looked_at.try_next().await? {
            found.add(displaced);
            queued.extend(row);
        }
        if !queued.is_empty() {
            // It is no step of the group's own walk.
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
