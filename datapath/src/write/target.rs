//! What a write is for: all that its shards and its commit have in common.

use ashlar_catalog::command::FillSlot;
use ashlar_types::{BucketId, DriveId, GroupId, MissingSlot, ObjectKey, ProfileId, RequestId, ShardOwner};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// Background work is throttled by the latency of these writes, not by its own.
    Client,
    Job,
    /// The metadata archive, which may use the reserve of full drives.
    Reserve,
    /// A job whose blob takes the place of another. It needs every shard on its own drive.
    Replacing {
        /// The margin of the copy that is replaced.
        margin: i32,
    },
}

#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) bucket: BucketId,
    pub(crate) group: GroupId,
    pub(crate) key: ObjectKey,
    pub(crate) owner: ShardOwner,
    pub(crate) profile: ProfileId,
    pub(crate) writer: Writer,
    /// The quota of the bucket's owner, if the write counts against one.
    pub(crate) quota: Option<std::sync::Arc<crate::quota::OwnerQuota>>,
    /// Bytes that may go into the commit, at most.
    pub(crate) inline_max: u64,
    /// Begun before the first byte was read: its write epoch is that of the blobs.
    pub(crate) request: RequestId,
}

impl Target {
    /// Names the drive in a slot of what was written.
    pub(crate) fn fill(&self, slot: MissingSlot, drive: DriveId) -> FillSlot {
        FillSlot {
            bucket: self.bucket,
            key: self.key.clone(),
            owner: self.owner,
            chunk: slot.chunk,
            slot: slot.slot,
            interval: slot.interval,
            drive,
        }
    }
}
