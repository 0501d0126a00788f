//! How the object service refuses. One variant for each thing that a caller does differently.

use crate::{
    checksum::ChecksumAlgorithm, class::StorageClass, feature::MissingFeature, time::Timestamp,
    version::VersionId,
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    #[error("no such bucket")]
    NoSuchBucket,
    /// The name is taken by another owner.
    #[error("the bucket name is taken")]
    BucketAlreadyExists,
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// Being created or deleted: retry.
    #[error("the bucket is being created or deleted")]
    BucketBusy,
    /// The caller was deleted after its signature had been verified.
    #[error("the calling user no longer exists")]
    NoSuchUser,
    #[error("the caller has reached the bucket limit")]
    TooManyBuckets,
    #[error("the bucket's quota would be exceeded")]
    QuotaExceeded,
    #[error("the bucket's owner would exceed their {} of {}", .0.name(), .1)]
    UserQuotaExceeded(crate::tenant::Limit, u64),
    #[error("no such key")]
    NoSuchKey {
        /// The latest version is this delete marker.
        delete_marker: Option<VersionId>,
    },
    #[error("no such version")]
    NoSuchVersion,
    /// The version named is a delete marker: it can be deleted, not read.
    #[error("the version is a delete marker")]
    IsDeleteMarker {
        version_id: VersionId,
        /// `None`: it is not known here.
        last_modified: Option<Timestamp>,
    },
    #[error("no such upload")]
    NoSuchUpload,
    #[error("part {part_number} was not uploaded or does not match")]
    InvalidPart { part_number: u16 },
    #[error("parts are not in ascending order")]
    InvalidPartOrder,
    #[error("part {part_number} is smaller than the minimum part size")]
    EntityTooSmall { part_number: u16 },
    #[error("the object is larger than the maximum object size")]
    EntityTooLarge,
    #[error("a precondition failed")]
    PreconditionFailed,
    /// A conditional write raced with another.
    #[error("a conflicting conditional operation is in progress")]
    ConditionalConflict,
    /// The object has another size than the writer thinks.
    #[error("the write offset does not match the object size of {size} bytes")]
    InvalidWriteOffset { size: u64 },
    #[error("the object cannot be appended to: {0}")]
    NotAppendable(&'static str),
    #[error("the body does not match its Content-MD5")]
    BadContentMd5 { expected: [u8; 16], calculated: [u8; 16] },
    #[error("the body does not match its {} checksum", .0.name())]
    BadChecksum(ChecksumAlgorithm),
    /// A checksum value that does not parse, is missing from the promised trailer, or is not of the upload's kind.
    #[error("the declared checksum is invalid: {0}")]
    InvalidChecksum(&'static str),
    /// The version is encrypted, and the request has no key for it.
    #[error("the version is encrypted and the request has no key for it")]
    KeyMissing,
    #[error("the version is encrypted with a different key")]
    OtherKey,
    #[error("the request has an encryption key, but the version is not encrypted with a customer key")]
    KeyOfNothing,
    #[error("this node has no encryption key; see `key_file`")]
    NoStoreKey,
    #[error("this node has no encryption key with the requested name")]
    NoNamedKey,
    /// The version is encrypted with a key of the store that another node may have.
    #[error("the version is encrypted with a key that this node does not have; see `key_file`")]
    StoreKeyAway,
    /// Nobody has given the node the passphrase since it started.
    #[error("the encryption keys are locked on this node; run `ashlar key unlock`")]
    KeysLocked,
    /// By a retention or a legal hold.
    #[error("the version is protected by an object lock")]
    Locked,
    #[error("the retention date is in the past")]
    RetentionInPast,
    #[error("the version is archived in {} and has not been restored", .0.name())]
    Archived(StorageClass),
    #[error("the version is not archived")]
    NotArchived,
    #[error("the version is being restored")]
    RestoreInProgress,
    /// Replication cannot do this, or forbids it. The text is for the client.
    #[error("{0}")]
    Replication(&'static str),
    /// The text is the name of the remote that leads to the primary.
    #[error("this site is a standby: change users, buckets and their settings on the primary site, {0}")]
    Standby(String),
    /// Nodes of the release before could not read what this would write.
    #[error(transparent)]
    NotBeforeFinalized(#[from] MissingFeature),
    #[error(transparent)]
    History(#[from] crate::history::HistoryError),
    #[error("the requested range is outside the object")]
    InvalidRange,
    #[error("part {part_number} is not a part of the object")]
    InvalidPartNumber { part_number: u16 },
    #[error("the request body failed: {0}")]
    Body(#[from] BodyError),
    /// More is asked for at once than can be served in time: fewer requests at a time help.
    #[error("overloaded: {0}")]
    SlowDown(&'static str),
    /// The drives have no room for new bytes: deletes or further drives help, repeating does not.
    #[error("the store is full")]
    StoreFull,
    /// Fewer drives are up than an acknowledgement needs: nothing was written.
    #[error("too few drives are available")]
    TooFewDrives,
    /// No quorum or no leader: nothing was decided.
    #[error("unavailable: {0}")]
    Unavailable(&'static str),
    /// The command may or may not have been applied; the client has to look.
    #[error("the outcome is unknown: {0}")]
    Ambiguous(&'static str),
    /// More shards than parity are unreadable: the data may be lost.
    #[error("too few shards are readable")]
    Unreadable,
    /// A broken invariant; the log has the details.
    #[error("internal error: {0}")]
    Internal(&'static str),
}

/// Why a request body ended before it was whole. The write that reads it must leave nothing visible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    #[error("the body ended before its declared length")]
    Incomplete,
    #[error("the body is longer than declared")]
    TooLong,
    #[error("the body's chunk framing is malformed")]
    Malformed,
    #[error("the body's trailer does not have the announced fields")]
    Trailer,
    #[error("a chunk or trailer signature does not match")]
    Signature,
    #[error("the body does not match x-amz-content-sha256")]
    ContentSha256,
    /// Longer than the policy of its form allows.
    #[error("the body is larger than the policy allows")]
    TooLarge,
    /// Shorter than the policy of its form allows; known at the end only.
    #[error("the body is smaller than the policy allows")]
    TooSmall { len: u64, min: u64 },
    #[error("timed out waiting for the body")]
    Timeout,
    #[error("the client disconnected")]
    Disconnected,
    /// A worker of this server failed: nothing is known of the bytes, and the client has to send them again.
    #[error("the server failed while processing the body")]
    Lost,
}
