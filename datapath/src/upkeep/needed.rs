//! Availability check: finds the objects that would be unreadable without some drives, by checking every
//! chunk of a group. Operators use it before they stop a node.
//!
//! The counters of missing shards do not identify the objects, and groups of an older build have no such
//! counters.

use super::crowding::{QUESTIONS, next_chunks};
use crate::store::{Core, ObjectStore};
use ashlar_catalog::{
    ask,
    command::Walk,
    query::{ReversePosition, ReverseRow},
};
use ashlar_types::{BucketId, DriveId, GroupId, ObjectError, ObjectKey};
use futures_util::{StreamExt, TryStreamExt, stream};

/// Result of one step of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needed {
    /// Objects with a chunk that has fewer shards than a read needs.
    pub objects: Vec<(BucketId, ObjectKey)>,
    /// Chunks checked.
    pub chunks: usize,
    /// The position at which the next step starts.
    pub next: Walk,
}

impl ObjectStore {
    /// Checks up to a few hundred chunks of a group, starting at `from`. `is_there`: whether a drive would be
    /// readable.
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
        let checked = stream::iter(rows).map(|row| judge(core, group, row, &is_there)).buffered(QUESTIONS);
        let objects = checked.try_filter_map(async |found| Ok(found)).try_collect().await?;
        Ok(Needed { objects, chunks, next })
    }
}

/// `None`: enough shards are available, or the chunk no longer exists.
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
