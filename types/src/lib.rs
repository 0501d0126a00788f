//! The words every other crate speaks: ids, keys, ranges, checksum values, versions and S3 limits.
//!
//! Owns no I/O, no clock and no randomness; every type proves its range when it is made.

pub mod acl;
pub mod body;
pub mod bucket;
pub mod checksum;
mod class;
pub mod condition;
pub mod error;
pub mod etag;
pub mod event;
mod feature;
pub mod history;
pub mod identity;
pub mod ids;
pub mod key;
pub mod limits;
pub mod lineage;
pub mod listing;
mod lock;
pub mod manifest;
pub mod object;
pub mod profile;
pub mod range;
pub mod replication;
pub mod seal;
pub mod service;
mod shard;
pub mod tenant;
pub mod time;
pub mod upload;
pub mod version;

pub use acl::{Acl, Grant, Grantee, Permission};
pub use body::{BodyFrame, BodyStream, ReadStream};
pub use bucket::{BucketName, BucketNameError, Versioning};
pub use checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, ObjectChecksum};
pub use class::{Archived, RestoreTime, StorageClass};
pub use condition::{EtagCondition, Existing, ReadCondition, WriteCondition};
pub use error::{BodyError, ObjectError};
pub use etag::{ETag, ETagPolicy, PieceTag};
pub use feature::{FEATURE_LEVEL, FEATURE_LEVEL_FIRST, Feature, MissingFeature};
pub use ids::{
    BlobId, BucketId, ChunkId, ClusterId, DriveId, DriveUuid, GroupId, Incarnation, Interval, MapEpoch,
    NodeId, PgId, ProfileId, ReplicaId, RequestId, Revision, Sequence, SessionId, ShardId, SlotIndex,
    VersionUid, WriteEpoch,
};
pub use key::{KeyError, ObjectKey};
pub use listing::{ListEntry, ListPage, ListQuery, UploadPage, UploadQuery, VersionPage, VersionQuery};
pub use lock::{Bypass, Lock, LockMode, Retention, RetentionPeriod};
pub use manifest::{Blob, Chunk, Content, ExtentSource, Manifest, ManifestEntry, MissingSlot};
pub use object::{ObjectHeaders, ObjectMetadata, VersionInfo};
pub use profile::{FailureDomain, Profile, ProfileError};
pub use range::{ByteRange, RangeError, RangeRequest};
pub use seal::{CustomerKey, NamedKey, OpenWith, Seal, SealWith, Sealer};
pub use shard::{ShardMeta, ShardOwner, ShardStat, UnitSum};
pub use time::Timestamp;
pub use upload::{CompletedPart, PartInfo, UploadId, UploadInfo};
pub use version::{VersionId, VersionIdError};
