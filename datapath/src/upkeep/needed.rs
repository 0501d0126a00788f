//! Objects that cannot be read without some drives, found by a look at every chunk of a group: for operators who want to stop a
//! node.
//!
//! Counters of missing shards say how many there are, not of which objects, and groups of an older build have none.

use super::crowding::{QUESTIONS, next_chunks};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::Walk,
    query::{ReversePosition, ReverseRow},
};
use ashlar_types::{BucketId, DriveId, GroupId, ObjectError, ObjectKey};
use futures_util::{StreamExt, TryStreamExt, stream};

/// One step of a look at all chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needed {
    /// Objects with a chunk that has fewer shards than a read needs.
    pub objects: Vec<(BucketId, ObjectKey)>,
    /// Looked at.
    pub chunks: usize,
    /// The position from which the next step goes on.
    pub next: Walk,
}

impl ObjectStore {
    /// Looks at the chunks of a group from `from` on, some hundred at most. `is_there`: whether a drive could be read.
    pub async fn unreadable(
        &self,
        group: GroupId,
        from: Walk,
        is_there: impl Fn(DriveId) -> bool + Sync,
    ) -> Result<Needed, ObjectError> {
        let core = &self.0;
        let map = core.map();
        let (rows, next) = next_chunks(core, &map, group, from, |_| true).await?;
        let chunks = rows.len();
        let looked_at = stream::iter(rows).map(|row| judge(core, group, row, &is_there)).buffered(QUESTIONS);
        let objects = looked_at.try_filter_map(async |found| Ok(found)).try_collect().await?;
        Ok(Needed { objects, chunks, next })
    }
}

/// `None`: enough shards are there, or the chunk is gone.
async fn judge(
    core: &Core,
    group: GroupId,
    row: ReverseRow,
    is_there: &(impl Fn(DriveId) -> bool + Sync),
) -> Result<Option<(BucketId, ObjectKey)>, ObjectError> {
    let ReverseRow { position: ReversePosition { owner, chunk: id }, bucket, key } = row;
    let question = ask::Chunk { bucket, key: key.clone(), owner, chunk: id };
    let Some(found) = core.ask(group, question).await? else { return Ok(None) };
    let k = core.map().profiles.get(&found.profile).map_or(0, |profile| usize::from(profile.k()));
    let is_bad = |slot: usize| found.repairs.iter().any(|(bad, _)| usize::from(bad.0) == slot);
    let slots = found.chunk.slots.iter().enumerate();
    let good = slots.filter(|(slot, drive)| drive.is_some_and(&is_there) && !is_bad(*slot)).count();
    Ok((good < k).then_some((bucket, key)))
}
