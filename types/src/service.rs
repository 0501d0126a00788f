//! Questions to the object service, in the words of S3, free of its protocol: what the S3 front end asks and the
//! data path answers.
//!
//! A question about objects names its buckets by what the directory knew of them when the sender was judged, and not by
//! their names: those may have other buckets by the time that the question is answered.

use crate::{
    acl::Acl,
    body::{BodyStream, ReadStream},
    bucket::BucketName,
    checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, ObjectChecksum},
    class::RestoreTime,
    condition::{ReadCondition, WriteCondition},
    etag::{ETag, ETagPolicy},
    ids::{BucketId, GroupId, Revision, VersionUid},
    key::ObjectKey,
    lock::{Bypass, Lock, Retention},
    object::{ObjectMetadata, VersionInfo},
    range::{ByteRange, RangeRequest},
    seal::{CustomerKey, OpenWith, Seal, SealWith, Sealer},
    tenant::{Limit, Limits},
    time::Timestamp,
    upload::{CompletedPart, PartInfo, UploadId, UploadInfo},
    version::VersionId,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// A bucket as the directory knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketInfo {
    pub id: BucketId,
    pub name: BucketName,
    /// User id.
    pub owner: String,
    pub created: Timestamp,
    /// As the client gave it; empty for the default region.
    pub location: String,
    /// The group of its (first) partition.
    pub group: GroupId,
    /// In the directory as it is now; the bucket's own group keeps it as it was at first.
    pub etags: ETagPolicy,
    /// Of its settings, in the directory as it is now; 0: nothing was ever set.
    pub settings: Revision,
    /// The moment that reads show, if a request has named the bucket by an alias.
    #[serde(skip)]
    pub past: Option<crate::history::Past>,
}

/// What was set for a bucket, as the directory keeps it: a document for each subresource of S3 (`policy`, `cors`), by the
/// subresource's name. The front end alone knows what is in them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSettings {
    pub revision: Revision,
    pub documents: BTreeMap<String, String>,
}

/// The empty document of a bucket that may have version ids of other stores.
pub const FOREIGN_IDS: &str = "foreign-ids";
/// The document with the id that a bucket shares with its copy on the paired site.
pub const PAIR_ID: &str = "pairing";
/// The empty document of a standby's bucket that its primary no longer has. Only its owner and root may use it.
pub const LEFT_OVER: &str = "left-over";

/// A bucket to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateBucket {
    pub name: BucketName,
    /// User id.
    pub owner: String,
    /// Empty: the default region.
    pub location: String,
    /// As in [`BucketSettings`].
    pub documents: BTreeMap<String, String>,
}

/// An identity that may sign requests.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    pub id: String,
    pub secret: String,
    pub user: User,
    /// Of the user. None: it may do everything with what it owns, and nothing with anything else.
    pub policies: Vec<PolicyDocument>,
}

/// A policy for users, written by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyDocument {
    pub name: String,
    pub revision: Revision,
    /// JSON.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub id: String,
    pub display_name: String,
    pub email: String,
}

impl std::fmt::Debug for AccessKey {
    /// The secret is never shown.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessKey").field("id", &self.id).field("user", &self.user.id).finish_non_exhaustive()
    }
}

/// A checksum that the client declares for a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredChecksum {
    pub algorithm: ChecksumAlgorithm,
    pub expected: ExpectedChecksum,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpectedChecksum {
    /// In a header.
    Value(Checksum),
    /// In the trailer named [`ChecksumAlgorithm::header`]; missing there is an error.
    Trailer,
    /// Only the algorithm was named: compute and keep it.
    Compute,
}

/// The bytes of a PutObject or UploadPart.
pub struct Payload {
    pub body: BodyStream,
    /// Decoded length, if the client declared it.
    pub len: Option<u64>,
    pub content_md5: Option<[u8; 16]>,
    pub checksum: Option<DeclaredChecksum>,
}

pub struct PutObject {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub metadata: ObjectMetadata,
    pub condition: WriteCondition,
    /// Where the bytes begin, if they are to be added to the object that is there: its size. What else is said about
    /// that object stays.
    pub append_at: Option<u64>,
    pub seal: SealWith,
    pub payload: Payload,
}

/// What a committed write answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    pub etag: ETag,
    /// `None` on a bucket that was never versioned.
    pub version_id: Option<VersionId>,
    pub last_modified: Timestamp,
    pub size: u64,
    pub checksum: Option<ObjectChecksum>,
}

/// Which bytes of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    Whole,
    Range(RangeRequest),
    Part(u16),
    /// Everything, with a list of its parts; for HEAD only.
    Parts,
}

pub struct GetObject {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub version: Option<VersionId>,
    pub selection: Selection,
    pub condition: ReadCondition,
    /// HEAD: no body is read.
    pub head: bool,
    pub key_of_bytes: OpenWith,
}

/// A version and its selected bytes.
pub struct ObjectRead {
    pub info: VersionInfo,
    /// The bucket was versioned at some time, so the version id is shown.
    pub show_version_id: bool,
    pub range: ByteRange,
    /// The condition `If-None-Match` or `If-Modified-Since` failed: 304, no body. Other failed conditions are
    /// `ObjectError::PreconditionFailed`.
    pub not_modified: bool,
    /// Checksum and size of the selected part for `Selection::Part`.
    pub part: Option<PartInfo>,
    /// Of an object uploaded in parts, for `Selection::Parts`.
    pub parts: Vec<PartInfo>,
    /// `None` for HEAD and 304.
    pub body: Option<ReadStream>,
}

pub struct CopySource {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub version: Option<VersionId>,
    pub condition: ReadCondition,
    pub customer_key: Option<CustomerKey>,
}

pub struct CopyObject {
    pub source: CopySource,
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    /// REPLACE: this; COPY: `None`, the source's, as [`ObjectMetadata::of_copy`] has it.
    pub replace_metadata: Option<ObjectMetadata>,
    pub owner: String,
    pub acl: Acl,
    pub lock: Lock,
    pub seal: SealWith,
    pub condition: WriteCondition,
    pub checksum: Option<ChecksumAlgorithm>,
}

pub struct Copied {
    pub written: Written,
    pub source_version_id: Option<VersionId>,
}

/// One key of a DeleteObject or DeleteObjects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteKey {
    pub key: ObjectKey,
    pub version: Option<VersionId>,
    pub condition: WriteCondition,
}

/// What became of it. Deleting what does not exist succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    pub key: ObjectKey,
    /// The version id that was asked for, or `None`.
    pub version_id: Option<VersionId>,
    /// The deleted version was a delete marker, or a delete marker was made: its id.
    pub delete_marker: Option<VersionId>,
}

/// A change of what is said about a version; its bytes, its tag and its time stay.
pub struct ChangeObject {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    /// `None`: the latest.
    pub version: Option<VersionId>,
    /// Refused as a conflict if the version is another one by now than this, which the caller was judged by.
    pub seen: Option<VersionUid>,
    pub change: ObjectChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectChange {
    Acl(Acl),
    Tags(Vec<(String, String)>),
    /// `None` ends it.
    Retention {
        retention: Option<Retention>,
        bypass: Bypass,
    },
    LegalHold(bool),
    /// The key of its bytes is encrypted with another key of the store.
    Seal(Seal),
    /// An archived version gets a copy that can be read, or the copy another end.
    Restore(RestoreTime),
}

pub struct CreateUpload {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    /// Id of the user who asks for it. The object may become somebody else's.
    pub initiator: String,
    pub metadata: ObjectMetadata,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// Kept, and evaluated again at Complete.
    pub condition: WriteCondition,
    pub seal: SealWith,
}

pub struct UploadPart {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub upload: UploadId,
    /// 1 to 10000.
    pub part_number: u16,
    pub payload: Payload,
    /// The same for each part of an upload.
    pub customer_key: Option<CustomerKey>,
}

/// A part that was taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenPart {
    pub info: PartInfo,
    /// How its upload is encrypted.
    pub sealer: Option<Sealer>,
}

pub struct UploadPartCopy {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub upload: UploadId,
    pub part_number: u16,
    pub source: CopySource,
    /// `bytes=first-last` of `x-amz-copy-source-range`; must lie within the source.
    pub range: Option<RangeRequest>,
    pub customer_key: Option<CustomerKey>,
}

pub struct CompleteUpload {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub upload: UploadId,
    pub parts: Vec<CompletedPart>,
    pub condition: WriteCondition,
    /// Checksum of the whole object, if the client sent one.
    pub checksum: Option<Checksum>,
    pub checksum_kind: Option<ChecksumKind>,
    /// `x-amz-mp-object-size`.
    pub size: Option<u64>,
}

pub struct ListParts {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub upload: UploadId,
    pub part_number_after: u16,
    pub max_parts: u32,
}

pub struct PartPage {
    pub upload: UploadInfo,
    pub parts: Vec<PartInfo>,
    /// There are more after the last.
    pub truncated: bool,
}

/// What a bucket may hold at most; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Of all versions, and of parts that are not completed yet.
    pub bytes: Option<u64>,
    /// Versions that hold bytes; delete markers do not count.
    pub objects: Option<u64>,
}

impl Quota {
    /// The part of a user's limits that covers stored data.
    pub fn of(limits: &Limits) -> Self {
        Self { bytes: limits.get(Limit::Bytes), objects: limits.get(Limit::Objects) }
    }
}
