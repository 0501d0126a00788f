//! Whether anything needs a shard that a drive has.
//!
//! A gateway that dies leaves shards that no row names. Clocks do not tell that it is dead, the log does: each shard carries the
//! write epoch of its writing, and a command from below its group's floor is refused. So the floor is read first, then the primary
//! rows: what is older than the floor and is not named will never be.

use crate::{read::candidates, store::ObjectStore};
use ashlar_catalog::{
    ask,
    query::{ChunkAnswer, ContentWanted, GroupState, VersionAnswer},
};
use ashlar_types::{BucketId, DriveId, GroupId, ObjectError, ShardMeta, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// After a restore or a recovery, write epochs go on so much higher: what is older may be all that is left of something.
const EPOCHS_OF_ONE_HISTORY: u64 = 1 << 19;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// An object counts on it, or reads may look for it there.
    Named,
    /// Nothing names it yet: its writer may still be at work.
    Young,
    /// Nothing names it, and nothing will. Readers of a deleted object may still need it for a while.
    Unnamed,
    /// As `Unnamed`, but it was written before the group's metadata were restored or recovered: a newer copy of them may name it.
    BeforeRestore,
}

/// Write epochs of all groups at one moment: a shard from below its group's floor cannot come to be named any more.
#[derive(Clone, Debug)]
pub struct Floors {
    groups: BTreeMap<GroupId, GroupState>,
    /// All that the directory has, those being made or deleted too.
    buckets: BTreeSet<BucketId>,
}

impl Floors {
    /// The last time that the group applied something.
    pub fn clock(&self, group: GroupId) -> Option<Timestamp> {
        self.groups.get(&group).map(|state| state.clock)
    }
}

impl ObjectStore {
    /// Read before the shards are judged. Groups that do not answer are left out: their shards are all taken for young.
    pub async fn floors(&self) -> Result<Floors, ObjectError> {
        let core = &self.0;
        let mut groups = BTreeMap::new();
        for group in core.map().groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
            if let Ok(state) = core.ask(group, ask::GroupState).await {
                groups.insert(group, state);
            }
        }
        let rows = core.ask(GroupId::SYSTEM, ask::BucketRows).await?;
        Ok(Floors { groups, buckets: rows.iter().map(|row| row.info.id).collect() })
    }

    /// Judges the copy of a shard that a drive has: whether any object needs it there.
    pub async fn standing(
        &self,
        drive: DriveId,
        shard: &ShardMeta,
        floors: &Floors,
    ) -> Result<Standing, ObjectError> {
        let core = &self.0;
        let ShardMeta { id, group, key, write_epoch, .. } = shard;
        let Some(state) = floors.groups.get(group) else { return Ok(Standing::Young) };
        let mut was_latest = false;
        let is_named = loop {
            if let Some(found) = self.chunk_now(shard, floors).await? {
                break candidates(&core.map(), &found.chunk, usize::from(id.slot.0)).contains(&drive);
            }
            // The rows that lead there may be wrong; what the key has now decides.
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
            return Ok(Standing::Named);
        }
        Ok(if *write_epoch >= state.floor {
            Standing::Young
        } else if state.write_epoch.0.saturating_sub(write_epoch.0) > EPOCHS_OF_ONE_HISTORY {
            Standing::BeforeRestore
        } else {
            Standing::Unnamed
        })
    }

    /// The shard's chunk as its owner names it now.
    async fn chunk_now(
        &self,
        shard: &ShardMeta,
        floors: &Floors,
    ) -> Result<Option<Box<ChunkAnswer>>, ObjectError> {
        let ShardMeta { id, group, owner, bucket, key, .. } = shard;
        let question = ask::Chunk { bucket: *bucket, key: key.clone(), owner: *owner, chunk: id.chunk };
        match self.0.ask(*group, question).await {
            // A bucket that the directory has may be on its way to its group.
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
