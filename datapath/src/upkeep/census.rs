//! Lists chunks with the drives that hold their good shards, for operators who ask which objects are affected.
//!
//! The chunks with repair rows come first, then the others of the placement groups that the caller is concerned about.

use super::{
    chunks::{look_up, next_chunks},
    repair_page,
};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    command::Walk,
    query::{ChunkAnswer, RepairReason, RepairRow, ReversePosition, ReverseRow},
};
use ashlar_types::{
    BucketId, ChunkId, DriveId, GroupId, MissingSlot, ObjectError, ObjectKey, PgId, ShardOwner, SlotIndex,
};
use serde::{Deserialize, Serialize};

/// The position at which the census of a group continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CensusAt {
    Queued { after: Option<MissingSlot> },
    Others(Walk),
}

impl CensusAt {
    pub const BEGIN: Self = Self::Queued { after: None };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedChunk {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub owner: ShardOwner,
    pub chunk: ChunkId,
    /// Shards that a read needs, and that the chunk should have.
    pub needed: usize,
    pub slots: usize,
    /// The drives of the shards that are not known to be missing or damaged.
    pub drives: Vec<DriveId>,
}

/// A chunk to look up, with its slots that have a `Missing` row; `None` if it has no rows.
struct Wanted {
    row: ReverseRow,
    missing: Option<Vec<SlotIndex>>,
}

impl ObjectStore {
    /// Up to a few hundred chunks of a group, and where the next ones are; `None`: there are no more.
    #[ashlar_runtime::boxed]
    pub async fn census(
        &self,
        group: GroupId,
        from: CensusAt,
        is_concerned: &(dyn Fn(PgId) -> bool + Sync),
    ) -> Result<(Vec<CountedChunk>, Option<CensusAt>), ObjectError> {
        let core = &self.0;
        match from {
            CensusAt::Queued { after } => {
                let (wanted, next) = queued(&repair_page::page(core, group, after, repair_page::PAGE).await?);
                let found =
                    look_up(core, group, wanted.iter().map(|wanted| wanted.row.clone()).collect()).await?;
                let counted =
                    wanted.into_iter().zip(found).filter_map(|(wanted, found)| count(core, wanted, found?));
                Ok((counted.collect(), next))
            }
            CensusAt::Others(walk) => {
                let (chunks, next) = next_chunks(core, &core.map(), group, walk, is_concerned).await?;
                let counted = chunks
                    .into_iter()
                    .filter_map(|chunk| count(core, Wanted { row: chunk.row, missing: None }, chunk.found));
                Ok((counted.collect(), (next != Walk::Ended).then_some(CensusAt::Others(next))))
            }
        }
    }
}

fn queued(rows: &[(RepairReason, RepairRow)]) -> (Vec<Wanted>, Option<CensusAt>) {
    let mut chunks: Vec<_> = rows.chunk_by(|(_, a), (_, b)| a.slot.chunk == b.slot.chunk).collect();
    let mut next = CensusAt::Others(Walk::Begin);
    if rows.len() == repair_page::PAGE as usize {
        // The last chunk may have more rows on the next page.
        chunks.pop();
        next =
            CensusAt::Queued { after: chunks.last().and_then(|rows| rows.last()).map(|(_, row)| row.slot) };
    }
    let wanted = chunks.into_iter().filter_map(|rows| {
        let row = repair_page::chunk_of(&rows.first()?.1);
        let missing =
            rows.iter().filter(|(reason, _)| *reason == RepairReason::Missing).map(|(_, row)| row.slot.slot);
        Some(Wanted { row, missing: Some(missing.collect()) })
    });
    (wanted.collect(), Some(next))
}

/// `None`: the chunk has rows and was counted with them.
fn count(core: &Core, wanted: Wanted, found: ChunkAnswer) -> Option<CountedChunk> {
    let Wanted { row: ReverseRow { position: ReversePosition { owner, chunk }, bucket, key }, missing } =
        wanted;
    let ChunkAnswer { profile, chunk: placed, repairs, .. } = found;
    let missing = missing.or_else(|| repairs.is_empty().then(Vec::new))?;
    let is_bad =
        |slot: SlotIndex| missing.contains(&slot) && repairs.iter().any(|(queued, _)| *queued == slot);
    let slots = placed.slots.iter().zip(0_u8..);
    let drives =
        slots.filter(|(_, slot)| !is_bad(SlotIndex(*slot))).filter_map(|(drive, _)| *drive).collect();
    let needed = core.map().profiles.get(&profile).map_or(usize::MAX, |profile| usize::from(profile.k()));
    Some(CountedChunk { bucket, key, owner, chunk, needed, slots: placed.slots.len(), drives })
}
