//! Crowding walk: scans each group's reverse index once and queues crowded shards to be moved. It covers
//! chunks that were written before crowded slots had repair rows. It also has long manifests split into pages.
//!
//! The position is stored in the group, so a new leader resumes the walk. The caller must first make sure
//! that no gateway still writes with an older cluster map: chunks that such a gateway writes behind the walk
//! would never be checked.

use super::chunks::next_chunks;
use crate::store::ObjectStore;
use ashlar_catalog::{
    ask,
    command::{CrowdedChunk, PartitionCommand, Walk, WalkReverse},
    query::{ChunkAnswer, FoundChunk, GroupState, ReversePosition, ReverseRow},
};
use ashlar_placement::{ClusterMap, crowded_slots, stranded_slots, stray_slots};
use ashlar_types::{Chunk, DriveId, Feature, GroupId, ObjectError, Profile, SlotIndex};
use std::collections::BTreeSet;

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

    pub async fn group_state(&self, group: GroupId) -> Result<GroupState, ObjectError> {
        self.0.ask(group, ask::GroupState).await
    }

    /// One bounded step of a group's walk. Only for groups that have reached
    /// [`Feature::Repair`].
    #[ashlar_runtime::boxed]
    pub async fn walk_crowded(&self, group: GroupId) -> Result<WalkStep, ObjectError> {
        let core = &self.0;
        let state = core.ask(group, ask::Walk).await?;
        if state.walk == Walk::Ended && state.counted {
            return Ok(WalkStep::Ended);
        }
        let map = core.map();
        let (rows, to) = next_chunks(core, &map, group, state.walk, |_| true).await?;
        let chunks = rows.len();
        let crowded = rows.into_iter().filter_map(|chunk| judge(&map, chunk)).collect();
        let step = WalkReverse { crowded, from: state.walk, to };
        core.propose(group, None, PartitionCommand::WalkReverse(Box::new(step))).await?;
        Ok(WalkStep::More { chunks })
    }
}

/// `None`: the group has nothing to do for this chunk.
fn judge(map: &ClusterMap, FoundChunk { row, found, is_unpaged }: FoundChunk) -> Option<CrowdedChunk> {
    let ReverseRow { position: ReversePosition { owner, chunk }, bucket, key } = row;
    let slots = crowded(map, &found);
    // The group counts the layout of a chunk that the walk mentions, and indexes its rows by drive.
    let is_uncounted = map.has(Feature::ChunkLayouts) && !found.repairs.is_empty();
    (!slots.is_empty() || is_uncounted || is_unpaged).then_some(CrowdedChunk {
        bucket,
        key,
        owner,
        chunk,
        slots,
    })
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
    stray_slots(map, chunk).filter(|_| map.has(Feature::ChunkLayouts))
}
