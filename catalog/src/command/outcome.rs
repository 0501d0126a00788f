//! Outcomes of commands: the result of an applied command, or the reason why it was refused.

use crate::{encoding::Row, replication::ReplicationRefusal, rights::RightsRefusal};
use ashlar_placement::ClusterMap;
use ashlar_types::{
    BucketName, ChecksumAlgorithm, DriveId, DriveUuid, ETag, GroupId, MapEpoch, NodeId, ObjectChecksum,
    PartInfo, Timestamp, UploadInfo, VersionId, WriteEpoch,
    service::{BucketInfo, Deleted},
};
use serde::{Deserialize, Serialize};

/// The result of applying a command. Stored with the request id, so that a retry gets the same result.
pub type Outcome = Result<Done, Refusal>;

impl Row for Outcome {}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    Nothing,
    Map(MapEpoch),
    Joined {
        node: NodeId,
        drives: Vec<(DriveUuid, DriveId)>,
        map: Box<ClusterMap>,
    },
    Bucket(BucketInfo),
    /// More rows are left to purge.
    Purged {
        more: bool,
    },
    Written(Box<WrittenVersion>),
    Deleted(Vec<Result<Deleted, Refusal>>),
    Upload(Box<UploadInfo>),
    Part(PartInfo),
    WriteEpoch(WriteEpoch),
    /// `None` on a bucket that was never versioned.
    Changed(Option<VersionId>),
    /// Answers for the slots of a `FillSlots`, in its order; `false`: nothing needs the shard.
    Filled(Vec<bool>),
    /// The number of the group's newest event.
    LastEvent(u64),
    Presence(ashlar_types::replication::Presence),
    Range(crate::ranges::RangeDone),
    History(Box<crate::history::HistoryDone>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenVersion {
    pub etag: ETag,
    /// `None` on a bucket that was never versioned.
    pub version_id: Option<VersionId>,
    pub last_modified: Timestamp,
    pub size: u64,
    pub checksum: Option<ObjectChecksum>,
}

/// Decided at apply: nothing was changed, except that the blobs of a refused write became garbage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// Not applied, and the request's blobs are not touched: its write epoch is below the floor, or its id
    /// was used for another command before.
    Expired,
    MapChanged {
        epoch: MapEpoch,
    },
    BadToken,
    DriveKnownElsewhere {
        uuid: DriveUuid,
    },
    NoSuchBucket,
    BucketTaken,
    BucketSealed,
    BucketNotEmpty,
    NoSuchKey {
        delete_marker: Option<VersionId>,
    },
    NoSuchVersion,
    NoSuchUpload,
    InvalidPart {
        part_number: u16,
    },
    InvalidPartOrder,
    EntityTooSmall {
        part_number: u16,
    },
    /// Also for a name that is too long for the key of a row, at any feature level: older releases decode it.
    EntityTooLarge,
    PreconditionFailed,
    BadChecksum(ChecksumAlgorithm),
    /// The upload was created for other checksums, or the size given does not match.
    InvalidChecksum,
    SizeMismatch,
    /// A command for another kind of group, or of a newer feature level.
    NotUnderstood,
    QuotaExceeded,
    /// Placement changed while the bytes were written, and too few of them are on the right drives:
    /// write them again.
    Retry,
    /// It was purged, or its reservation is too old to be used.
    BucketGone,
    /// So many voters of the group would be replaced by new incarnations that the rest would have no quorum.
    GroupForgotten {
        group: GroupId,
    },
    NoSuchUser,
    NoSuchPolicy,
    PolicyInUse,
    /// By another user.
    AccessKeyTaken,
    /// The version is a delete marker: it can only be deleted.
    IsDeleteMarker {
        version_id: VersionId,
    },
    /// The state that the command relied on has changed.
    Conflict,
    /// The first by name. From [`Feature::BucketOwners`](ashlar_types::Feature::BucketOwners) on.
    OwnsBucket {
        bucket: BucketName,
    },
    /// Objects, grants and policies may still reference the id. From
    /// [`Feature::BucketOwners`](ashlar_types::Feature::BucketOwners) on.
    UserWasDeleted,
    /// A retention or a legal hold protects the version. This and the following variants exist from
    /// [`Feature::ObjectLock`](ashlar_types::Feature::ObjectLock) on.
    Locked,
    RetentionInPast,
    NotArchived,
    RestoreInProgress,
    /// This and the following variants exist from [`Feature::AtomicAdmin`](ashlar_types::Feature::AtomicAdmin) on.
    UserExists,
    NoSuchAccessKey,
    PolicyAttached,
    PolicyNotAttached,
    Rights(RightsRefusal),
    Replication(ReplicationRefusal),
    /// A joining node lacks the label of this failure domain, or spells an existing one differently.
    BadLabel(ashlar_types::FailureDomain),
    /// The bucket is split, and this group does not serve the key now. The blobs are not touched.
    NotOwner,
    /// The group's part of the quota has no room for this growth. The blobs are not touched.
    AllowanceExceeded(crate::ranges::Usage),
    /// Only the primary site, to which this remote leads, may make the change.
    Standby(String),
    History(ashlar_types::history::HistoryError),
}
