//! Commands of the work that nobody asks for: slots that are filled, moved and fenced, garbage, and what holds it.

use super::{AppendVersion, PutPart, PutVersion, TransferBlob};
use crate::values::Walk;
use ashlar_types::{
    BucketId, ChunkId, DriveId, Interval, ObjectKey, PgId, ShardId, ShardOwner, SlotIndex, Timestamp,
    WriteEpoch,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A reader that takes longer than this loses its hold: garbage must go some day.
pub const HOLD_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrowdedWrite {
    pub write: ContentWrite,
    /// Shards that stand crowded, in the order of the blobs. Slots that are empty or fenced are passed over: they have rows.
    pub slots: Vec<ShardId>,
}

/// The commands that bring new blobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentWrite {
    PutVersion(Box<PutVersion>),
    PutPart(Box<PutPart>),
    AppendVersion(Box<AppendVersion>),
    TransferBlob(Box<TransferBlob>),
    Undelete(Box<crate::history::Undelete>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalkReverse {
    /// Slots found crowded. One that the chunk does not have on this drive any more, or that has a row, is passed over.
    pub crowded: Vec<CrowdedChunk>,
    /// Position of the walk when the step began. If the walk is elsewhere now, it stays there.
    pub from: Walk,
    pub to: Walk,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrowdedChunk {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub owner: ShardOwner,
    pub chunk: ChunkId,
    /// With the drives where they were seen.
    pub slots: Vec<(SlotIndex, DriveId)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FillSlot {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub owner: ShardOwner,
    pub chunk: ChunkId,
    pub slot: SlotIndex,
    pub interval: Interval,
    pub drive: DriveId,
}

/// A shard that was written for a slot of a chunk that is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenSlot {
    pub fill: FillSlot,
    /// At its writing. Below the group's floor it is not taken: a sweep may have deleted the shard already.
    pub written: WriteEpoch,
    /// The shard was found to stand well where it was, so that a row to move it goes. Else such a row stays when the command is
    /// repeated late.
    pub stays: bool,
}

/// In every metadata group, before the verifying pass of a move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FencePg {
    pub pg: PgId,
    /// The placement group's, since the move began.
    pub interval: Interval,
    /// Shards that a chunk of its profile needs to be committed: k + ceil(m/2).
    pub quorum: u8,
    pub superseded: Vec<SupersededSlot>,
}

/// A slot and the drive that takes no more shards for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SupersededSlot {
    pub slot: SlotIndex,
    pub drive: DriveId,
}

/// A gc row: rows sort by the time since which they are garbage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GarbageId {
    pub since: Timestamp,
    pub number: u64,
}
