//! The walk over chunks that were written before slots that stand crowded had rows: each group's reverse index is walked
//! once, and what is found is queued to be moved.
//!
//! The position is kept in the group, so that another leader goes on. Whoever runs the steps sees to it first that no
//! gateway writes by an older cluster map any more: what such a one writes behind the walk would never be looked at.

use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{ChunkAnswer, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, crowded_slots, stranded_slots};
use ashlar_types::{Chunk, DriveId, GroupId, ObjectError, PgId, Profile, SlotIndex};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;

/// Chunks that one step looks at.
const STEP_CHUNKS: u32 = 256;
/// Placement groups that one step looks at: most may be empty.
const STEP_PGS: usize = 64;
/// Chunks asked for at a time.
pub(crate) const QUESTIONS: usize = 16;

/// How a step of the walk ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalkStep {
    More {
        /// Looked at in this step.
        chunks: usize,
    },
    /// All that the group holds was looked at, and its rows are counted.
    Ended,
}

impl ObjectStore {
    /// Whether a group's walk has ended.
    pub async fn is_walked(&self, group: GroupId) -> Result<bool, ObjectError> {
        let state = self.0.ask(group, ask::Walk).await?;
        Ok(state.walk == Walk::Ended && state.counted)
    }

    /// One bounded step of a group's walk. Only for groups that have reached
    /// [`FEATURE_LEVEL_UPKEEP`](ashlar_catalog::command::FEATURE_LEVEL_UPKEEP).
    pub async fn walk_crowded(&self, group: GroupId) -> Result<WalkStep, ObjectError> {
        let core = &self.0;
        let state = core.ask(group, ask::Walk).await?;
        if state.walk == Walk::Ended && state.counted {
            return Ok(WalkStep::Ended);
        }
        let map = core.map();
        let (rows, to) = next_chunks(core, &map, group, state.walk, |_| true).await?;
        let chunks = rows.len();
        let looked_at = stream::iter(rows).map(|row| judge(core, &map, group, row)).buffered(QUESTIONS);
        let crowded = looked_at.try_filter_map(async |found| Ok(found)).try_collect().await?;
        let step = WalkReverse { crowded, from: state.walk, to };
        core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        Ok(WalkStep::More { chunks })
    }
}

/// The chunks after a position in the placement groups that are `wanted`, and where the walk is when they are done.
pub(crate) async fn next_chunks(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    walk: Walk,
    wanted: impl Fn(PgId) -> bool,
) -> Result<(Vec<ReverseRow>, Walk), ObjectError> {
    let (first, mut after) = match walk {
        Walk::Begin => (PgId(0), None),
        Walk::At { pg, after } => (pg, after),
        Walk::Ended => return Ok((Vec::new(), Walk::Ended)),
    };
    let mut rows: Vec<ReverseRow> = Vec::new();
    for (pg, looked_at) in map.pgs.range(first..).map(|(pg, _)| *pg).filter(|pg| wanted(*pg)).zip(0..) {
        // A placement group that was not begun yet has no position.
        let from = after.take().filter(|_| pg == first);
        let limit = STEP_CHUNKS.saturating_sub(u32::try_from(rows.len()).unwrap_or(u32::MAX));
        if limit == 0 || looked_at == STEP_PGS {
            return Ok((rows, Walk::At { pg, after: from }));
        }
        let question = ask::Reverse { pg, after: from, limit };
        let page = core.ask(group, question).await?;
        let last: Option<ReversePosition> = page.last().map(|row| row.position);
        let is_full = u32::try_from(page.len()).is_ok_and(|found| found >= limit);
        rows.extend(page);
        if is_full {
            return Ok((rows, Walk::At { pg, after: last }));
        }
    }
    Ok((rows, Walk::Ended))
}

/// `None`: the chunk stands as well as its placement group, or is gone.
async fn judge(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    row: ReverseRow,
) -> Result<Option<CrowdedChunk>, ObjectError> {
    let ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key } = row;
    let question = ask::Chunk { bucket, key: key.clone(), owner, chunk: id };
    let found = core.ask(group, question).await?;
    let slots = found.map(|found| crowded(map, &found)).unwrap_or_default();
    Ok((!slots.is_empty()).then_some(CrowdedChunk { bucket, key, owner, chunk: id, slots }))
}

/// Slots that have to move from the drives where they are.
pub(crate) fn crowded(map: &ClusterMap, found: &ChunkAnswer) -> Vec<(SlotIndex, DriveId)> {
    let Some(profile) = map.profiles.get(&found.profile) else { return Vec::new() };
    let drive =
        |slot: SlotIndex| Some((slot, found.chunk.slots.get(usize::from(slot.0))?.as_ref().copied()?));
    misplaced(map, profile, &found.chunk).into_iter().filter_map(drive).collect()
}

/// Slots whose shards stand too close to others of the chunk, or on a drive that is to be left.
pub(crate) fn misplaced(map: &ClusterMap, profile: &Profile, chunk: &Chunk) -> BTreeSet<SlotIndex> {
    crowded_slots(map, profile, chunk).into_iter().chain(stranded_slots(map, chunk)).collect()
}
