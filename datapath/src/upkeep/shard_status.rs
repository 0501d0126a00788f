//! Orphan check: decides whether any object needs a shard that a drive holds.
//!
//! A gateway that crashes leaves shards that no row references. Clocks cannot prove that it is dead, but the
//! log can: each shard carries the write epoch in which it was written, and a command from below its group's
//! floor is refused. So the floor is read first, then the primary rows: a shard that is older than the floor
//! and unreferenced will never be referenced.

use super::chunks::{QUESTIONS, look_up};
use crate::{read::candidates, store::ObjectStore};
use ashlar_catalog::{
    ask,
    query::{ChunkAnswer, ContentWanted, GroupState, ReversePosition, ReverseRow, VersionAnswer},
    ranges::{RangeAnswer, RangeQuery},
};
use ashlar_types::{BucketId, DriveId, GroupId, ObjectError, ShardMeta, Timestamp};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

/// After a restore or a recovery, write epochs continue this much higher. An older shard may be the only
/// remaining copy of its data.
pub const EPOCHS_OF_ONE_HISTORY: u64 = 1 << 19;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShardStatus {
    /// An object references it, or reads may look for it on this drive.
    Named,
    /// Not referenced yet: its writer may still be running.
    Young,
    /// An orphan: it is not referenced and never will be. Readers of a deleted object may still need it for a
    /// while.
    Unnamed,
    /// Like `Unnamed`, but written before the group's metadata was restored or recovered: a newer backup may
    /// reference it.
    BeforeRestore,
}

/// Write epochs of all groups at one moment: a shard from below its group's floor can no longer become
/// referenced.
#[derive(Clone, Debug)]
pub struct Floors {
    groups: BTreeMap<GroupId, GroupState>,
    /// All buckets in the directory, including those being created or deleted.
    buckets: BTreeSet<BucketId>,
    /// Those that were split after their home's floor was read begin with that floor everywhere.
    split: BTreeSet<BucketId>,
}

impl Floors {
    /// The last time that the group applied something.
    pub fn clock(&self, group: GroupId) -> Option<Timestamp> {
        self.groups.get(&group).map(|state| state.clock)
    }
}

impl ObjectStore {
    /// Must be read before the shards are checked. Groups that do not respond are left out, so all their
    /// shards count as young.
    #[ashlar_runtime::boxed]
    pub async fn floors(&self) -> Result<Floors, ObjectError> {
        let core = &self.0;
        let (mut groups, mut split) = (BTreeMap::new(), BTreeSet::new());
        for group in core.map().groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
            if let Ok(state) = core.ask(group, ask::GroupState).await
                && let Ok(shares) = core.ask_ranges(group, RangeQuery::Shares).await
            {
                if let RangeAnswer::Shares(buckets) = shares {
                    split.extend(buckets.iter().map(|bucket| bucket.id));
                }
                groups.insert(group, state);
            }
        }
        let rows = core.ask(GroupId::SYSTEM, ask::BucketRows).await?;
        Ok(Floors { groups, split, buckets: rows.iter().map(|row| row.info.id).collect() })
    }

    /// [`Self::standing`] for a range of a drive's shards, with one query for each group. Only those that it does not
    /// show as referenced are checked one by one.
    #[ashlar_runtime::boxed]
    pub async fn standings(
        &self,
        drive: DriveId,
        shards: &[ShardMeta],
        floors: &Floors,
    ) -> Result<Vec<ShardStatus>, ObjectError> {
        let (core, mut referenced) = (&self.0, BTreeSet::new());
        for &group in floors.groups.keys() {
            let of_group: Vec<&ShardMeta> = shards.iter().filter(|shard| shard.group == group).collect();
            let rows = of_group.iter().map(|ShardMeta { id, owner, bucket, key, .. }| ReverseRow {
                position: ReversePosition { owner: *owner, chunk: id.chunk },
                bucket: *bucket,
                key: key.clone(),
            });
            let rows = rows.collect();
            for (found, ShardMeta { id, .. }) in look_up(core, group, rows).await?.into_iter().zip(of_group) {
                let places = found.map(|found| candidates(&core.map(), &found.chunk, usize::from(id.slot.0)));
                referenced.extend(places.filter(|places| places.contains(&drive)).map(|_| *id));
            }
        }
        let referenced = &referenced;
        let judged = stream::iter(0..shards.len()).map(|at| async move {
            let shard = &shards[at];
            if referenced.contains(&shard.id) {
                Ok(ShardStatus::Named)
            } else {
                self.standing(drive, shard, floors).await
            }
        });
        judged.buffered(QUESTIONS).try_collect().await
    }

    /// Decides whether any object needs this drive's copy of a shard.
    #[ashlar_runtime::boxed]
    pub async fn standing(
        &self,
        drive: DriveId,
        shard: &ShardMeta,
        floors: &Floors,
    ) -> Result<ShardStatus, ObjectError> {
        let core = &self.0;
        let ShardMeta { id, group, key, write_epoch, .. } = shard;
        // Only a restore or recovery drops a group that has had objects.
        if core.map().is_group_dropped(*group) {
            return Ok(ShardStatus::BeforeRestore);
        }
        let Some(state) = floors.groups.get(group) else { return Ok(ShardStatus::Young) };
        let (mut floor, mut checked) = (state.floor, None);
        // The other groups of a split bucket follow its home's floor with a delay.
        if floors.split.contains(&shard.bucket)
            && let RangeAnswer::Directory(directory) =
                core.ask_ranges(*group, RangeQuery::Directory(shard.bucket)).await?
        {
            if directory.owners.get(key.as_str()).is_none() {
                return Ok(ShardStatus::BeforeRestore);
            }
            (floor, checked) = (floor.min(directory.floor), directory.checked_epoch);
        }
        let mut was_latest = false;
        let is_named = loop {
            if let Some(found) = self.chunk_now(shard, floors).await? {
                break candidates(&core.map(), &found.chunk, usize::from(id.slot.0)).contains(&drive);
            }
            // The index rows may be wrong; the key's current version decides.
            if !self.is_latest(shard).await? {
                break false;
            }
            if was_latest {
                tracing::error!(
                    %key,
                    shard = %id,
                    "an object references a shard that its chunk index does not list; keeping the shard"
                );
                break true;
            }
            // Its object may have been committed between the two questions.
            was_latest = true;
        };
        if is_named {
            return Ok(ShardStatus::Named);
        }
        // After two restores, the history in between may have the higher epochs.
        Ok(if state.write_epoch.0.abs_diff(write_epoch.0) > EPOCHS_OF_ONE_HISTORY {
            ShardStatus::BeforeRestore
        } else if *write_epoch >= floor {
            ShardStatus::Young
        } else if Some(*write_epoch) <= checked {
            ShardStatus::BeforeRestore
        } else {
            ShardStatus::Unnamed
        })
    }

    /// The shard's chunk as its owner references it now.
    async fn chunk_now(
        &self,
        shard: &ShardMeta,
        floors: &Floors,
    ) -> Result<Option<Box<ChunkAnswer>>, ObjectError> {
        let ShardMeta { id, group, owner, bucket, key, .. } = shard;
        let question = ask::Chunk { bucket: *bucket, key: key.clone(), owner: *owner, chunk: id.chunk };
        match self.0.ask(*group, question).await {
            // A bucket that is in the directory may not have reached its group yet.
            Err(ObjectError::NoSuchBucket) if !floors.buckets.contains(bucket) => Ok(None),
            found => found,
        }
    }

    /// Whether the latest version of the key is made of the shard's blob.
    async fn is_latest(&self, shard: &ShardMeta) -> Result<bool, ObjectError> {
        let ShardMeta { id, group, bucket, key, .. } = shard;
        let question =
            ask::Version { bucket: *bucket, key: key.clone(), version: None, content: ContentWanted::Yes };
        let answer = match self.0.ask(*group, question).await {
            Ok(answer) => *answer,
            Err(ObjectError::NoSuchBucket) => return Ok(false),
            Err(error) => return Err(error),
        };
        let VersionAnswer::Found { content: Some(content), .. } = answer else { return Ok(false) };
        Ok(content.manifest.blobs().any(|blob| blob.id == id.chunk.blob))
    }
}
