//! Crowding walk: scans each group's reverse index once and queues crowded shards to be moved. It covers
//! chunks that were written before crowded slots had repair rows.
//!
//! The position is stored in the group, so a new leader resumes the walk. The caller must first make sure
//! that no gateway still writes with an older cluster map: chunks that such a gateway writes behind the walk
//! would never be checked.

use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, FEATURE_LEVEL_GUARDS, PartitionCommand, Walk, WalkReverse},
    query::{ChunkAnswer, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, crowded_slots, stranded_slots, stray_slots};
use ashlar_types::{Chunk, DriveId, GroupId, ObjectError, PgId, Profile, SlotIndex};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;

/// Chunks checked in one step.
const STEP_CHUNKS: u32 = 256;
/// Placement groups checked in one step; most of them may be empty.
const STEP_PGS: usize = 64;
/// Concurrent chunk queries.
pub(crate) const QUESTIONS: usize = 16;

/// How a step of the walk ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalkStep {
    More {
        /// Checked in this step.
        chunks: usize,
    },
    /// Every chunk of the group was checked, and its rows are counted.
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
        let checked = stream::iter(rows).map(|row| judge(core, &map, group, row)).buffered(QUESTIONS);
        let crowded = checked.try_filter_map(async |found| Ok(found)).try_collect().await?;
        let step = WalkReverse { crowded, from: state.walk, to };
        core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        Ok(WalkStep::More { chunks })
    }
}

/// The next chunks of the `wanted` placement groups after a position, and the position that follows them.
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
    for (pg, checked) in map.pgs.range(first..).map(|(pg, _)| *pg).filter(|pg| wanted(*pg)).zip(0..) {
        // A placement group that was not started yet has no position.
        let from = after.take().filter(|_| pg == first);
        let limit = STEP_CHUNKS.saturating_sub(u32::try_from(rows.len()).unwrap_or(u32::MAX));
        if limit == 0 || checked == STEP_PGS {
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

/// `None`: the chunk is where its placement group wants it, or no longer exists.
async fn judge(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    row: ReverseRow,
) -> Result<Option<CrowdedChunk>, ObjectError> {
    let ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key } = row;
    let question = ask::Chunk { bucket, key: key.clone(), owner, chunk: id };
    let Some(found) = core.ask(group, question).await? else { return Ok(None) };
    let slots = crowded(map, &found);
    // The group counts the layout of a chunk that the walk mentions.
    let is_uncounted = map.feature_level >= FEATURE_LEVEL_GUARDS && !found.repairs.is_empty();
    Ok((!slots.is_empty() || is_uncounted).then_some(CrowdedChunk { bucket, key, owner, chunk: id, slots }))
}

/// Slots that must move, each with its current drive.
pub(crate) fn crowded(map: &ClusterMap, found: &ChunkAnswer) -> Vec<(SlotIndex, DriveId)> {
    let Some(profile) = map.profiles.get(&found.profile) else { return Vec::new() };
    let drive =
        |slot: SlotIndex| Some((slot, found.chunk.slots.get(usize::from(slot.0))?.as_ref().copied()?));
    misplaced(map, profile, &found.chunk).into_iter().filter_map(drive).collect()
}

/// Slots whose shards share a failure domain with too many others of the chunk, are on a drive that is being
/// drained, or are [`strays`].
pub(crate) fn misplaced(map: &ClusterMap, profile: &Profile, chunk: &Chunk) -> BTreeSet<SlotIndex> {
    let crowded = crowded_slots(map, profile, chunk);
    crowded.into_iter().chain(stranded_slots(map, chunk)).chain(strays(map, chunk)).collect()
}

/// Slots whose shards are outside their placement group. From feature level 5 on they are moved back, so that the map
/// and the repair rows together say where every shard is.
pub(crate) fn strays<'a>(map: &'a ClusterMap, chunk: &'a Chunk) -> impl Iterator<Item = SlotIndex> + 'a {
    stray_slots(map, chunk).filter(|_| map.feature_level >= FEATURE_LEVEL_GUARDS)
}
