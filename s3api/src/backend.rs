//! The object service as the S3 front end sees it. `s3api` defines these traits and `node` implements them;
//! nothing here knows about shards, drives or groups.
//!
//! Every call follows authentication and authorisation. Dropping a future abandons the request: a dropped
//! write leaves nothing visible unless its commit was already in progress.
//!
//! A request is authorised for one bucket, and all its calls identify that bucket by what [`Buckets::bucket`]
//! returned then. If the bucket was deleted, the answer is `NoSuchBucket`, even if its name was reused. A
//! service that may resolve names from a stale copy answers `BucketBusy` while the name belongs to another
//! bucket: only a new request can be authorised for that one.

use crate::{
    health::{Check, Question},
    settings::of_store::StoreSetting,
};
use ashlar_types::{
    BucketName, Bypass, ListPage, ListQuery, ObjectError, ObjectKey, SealWith, UploadId, UploadInfo,
    UploadPage, UploadQuery, VersionId, VersionPage, VersionQuery, Versioning,
    history::{BucketRef, HistoryError, Moment, Past},
    identity::Credentials,
    service::{
        BucketInfo, BucketSettings, ChangeObject, CompleteUpload, Copied, CopyObject, CreateBucket,
        CreateUpload, DeleteKey, Deleted, GetObject, ListParts, ObjectRead, PartPage, PutObject, UploadPart,
        UploadPartCopy, User, Written, WrittenPart,
    },
};
use async_trait::async_trait;

/// All that the front end needs.
pub trait Backend: Health + Identities + Buckets + Objects + Uploads {}

impl<T: Health + Identities + Buckets + Objects + Uploads> Backend for T {}

/// What the node can do now. Answered at once, from what it knows.
pub trait Health: Send + Sync + 'static {
    /// Why no request can be answered now, in words for clients. `None`: requests are answered.
    fn refusal(&self) -> Option<&'static str>;

    /// Never asked for [`Question::Live`].
    fn check(&self, question: Question) -> Check;
}

/// Why an access key or a session token cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejected {
    /// Confirmed by group 0.
    NoSuchKey,
    /// The key or its user is disabled, or the key has expired. The text is for the client.
    Unusable(&'static str),
    /// Not issued by this cluster for this access key.
    InvalidToken,
    /// The session has expired or was revoked. The text is for the client.
    EndedToken(&'static str),
    Failed(ObjectError),
}

impl From<ObjectError> for Rejected {
    fn from(error: ObjectError) -> Self {
        Self::Failed(error)
    }
}

#[async_trait]
pub trait Identities: Send + Sync + 'static {
    /// The credentials of an access key, or of a session if there is a token.
    async fn credentials(&self, id: &str, token: Option<&str>) -> Result<Credentials, Rejected>;

    async fn user(&self, id: &str) -> Result<Option<User>, ObjectError>;

    /// The limits of a user, which may be a second old.
    async fn limits(&self, _user: &str) -> std::sync::Arc<ashlar_types::tenant::Limits> {
        Default::default()
    }

    /// Compared without case. Nothing keeps two users from having the same.
    async fn users_by_email(&self, email: &str) -> Result<Vec<User>, ObjectError>;
}

/// The first `limit` buckets of an owner whose names have the prefix and sort after `after`.
#[derive(Clone, Copy, Debug)]
pub struct BucketPage<'a> {
    pub owner: &'a str,
    pub prefix: &'a str,
    pub after: &'a str,
    pub limit: usize,
}

impl BucketPage<'_> {
    /// Takes the page from buckets that are sorted by name.
    pub fn select(&self, buckets: impl Iterator<Item = BucketInfo>) -> Vec<BucketInfo> {
        let is_wanted = |bucket: &BucketInfo| {
            let name = bucket.name.as_str();
            bucket.owner == self.owner && name > self.after && name.starts_with(self.prefix)
        };
        buckets.filter(is_wanted).take(self.limit).collect()
    }
}

/// The bucket whose past an alias shows.
#[derive(Debug)]
pub struct AliasedBucket {
    pub info: BucketInfo,
    pub is_deleted: bool,
}

#[async_trait]
pub trait Buckets: Send + Sync + 'static {
    /// Sorted by name.
    async fn list_buckets(&self, page: BucketPage<'_>) -> Result<Vec<BucketInfo>, ObjectError>;

    /// The first `limit` buckets of all owners whose names have the prefix and sort after `after`.
    async fn list_all_buckets(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BucketInfo>, ObjectError>;

    /// Whether ListBuckets also shows the buckets that a user's policies let the user list.
    fn lists_usable_buckets(&self) -> bool;

    /// The value of a cluster setting, unless it is off.
    fn store_setting(&self, _setting: StoreSetting) -> Option<String> {
        None
    }

    /// The feature level of the cluster.
    fn feature_level(&self) -> u32;

    /// Answers the bucket that the owner has by this name, with nothing changed, if there is one.
    async fn create_bucket(&self, create: CreateBucket) -> Result<BucketInfo, ObjectError>;

    /// Whether new buckets begin with all public access blocked, as those of S3 do.
    fn blocks_new_buckets(&self) -> bool;

    /// Whether new objects are encrypted where neither their writers nor their buckets say anything of it.
    fn encrypts_by_default(&self) -> bool;

    /// Refuses where versions cannot be locked yet, as nodes of an earlier release would delete them.
    fn check_locks(&self) -> Result<(), ObjectError>;

    /// Refuses a default encryption that this store has no keys for.
    fn check_keys(&self, with: &SealWith) -> Result<(), ObjectError>;

    /// The bucket's limit on bytes, if it has one, and the bytes that it holds.
    async fn byte_quota(&self, bucket: &BucketInfo) -> Result<Option<(u64, u64)>, ObjectError>;

    /// What was set for a bucket, at its revision or a later one. Only asked where [`BucketInfo::settings`] is not 0.
    async fn settings(&self, bucket: &BucketInfo) -> Result<BucketSettings, ObjectError>;

    /// Replaces or removes a document of [`BucketSettings`]. Later calls to this service see the change.
    async fn set_document(
        &self,
        bucket: &BucketInfo,
        document: &str,
        text: Option<String>,
    ) -> Result<(), ObjectError>;

    /// To find out whose it is and where. It may have been deleted a moment ago: whatever is then asked of it says so.
    async fn bucket(&self, name: &BucketName) -> Result<BucketInfo, ObjectError>;

    /// Linearizable, because a deleted bucket still serves its past. Only an id finds a deleted one.
    async fn aliased_bucket(&self, _bucket: &BucketRef) -> Result<AliasedBucket, ObjectError> {
        Err(ObjectError::NoSuchBucket)
    }

    /// Fails unless the moment is readable. The result is for [`BucketInfo::past`].
    async fn resolve_moment(&self, _bucket: &BucketInfo, _moment: Moment) -> Result<Past, ObjectError> {
        Err(HistoryError::Off.into())
    }

    async fn delete_bucket(&self, bucket: &BucketInfo) -> Result<(), ObjectError>;

    /// Linearizable; also tells for certain whether the bucket is there. The past has one version a key: `Unversioned`.
    async fn versioning(&self, bucket: &BucketInfo) -> Result<Versioning, ObjectError>;

    /// Never back to `Unversioned`.
    async fn set_versioning(&self, bucket: &BucketInfo, versioning: Versioning) -> Result<(), ObjectError>;
}

#[async_trait]
pub trait Objects: Send + Sync + 'static {
    async fn put_object(&self, put: PutObject) -> Result<Written, ObjectError>;

    /// GET and HEAD.
    async fn get_object(&self, get: GetObject) -> Result<ObjectRead, ObjectError>;

    async fn copy_object(&self, copy: CopyObject) -> Result<Copied, ObjectError>;

    /// At most 1000 keys, one result each, in order. Not atomic.
    async fn delete_objects(
        &self,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        bypass: Bypass,
    ) -> Result<Vec<Result<Deleted, ObjectError>>, ObjectError>;

    /// Answers the id of the version changed, if the bucket shows ids.
    async fn change_object(&self, change: ChangeObject) -> Result<Option<VersionId>, ObjectError>;

    async fn list_objects(&self, bucket: &BucketInfo, query: ListQuery) -> Result<ListPage, ObjectError>;

    async fn list_versions(
        &self,
        bucket: &BucketInfo,
        query: VersionQuery,
    ) -> Result<VersionPage, ObjectError>;
}

#[async_trait]
pub trait Uploads: Send + Sync + 'static {
    async fn create_upload(&self, create: CreateUpload) -> Result<UploadInfo, ObjectError>;

    async fn upload_part(&self, part: UploadPart) -> Result<WrittenPart, ObjectError>;

    async fn upload_part_copy(&self, part: UploadPartCopy) -> Result<WrittenPart, ObjectError>;

    /// A repeated Complete of the same parts answers the same.
    async fn complete_upload(&self, complete: CompleteUpload) -> Result<Written, ObjectError>;

    async fn abort_upload(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<(), ObjectError>;

    /// The id of the user who began an upload. `None`: that was not kept.
    async fn initiator(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<Option<String>, ObjectError>;

    async fn list_parts(&self, list: ListParts) -> Result<PartPage, ObjectError>;

    async fn list_uploads(&self, bucket: &BucketInfo, query: UploadQuery) -> Result<UploadPage, ObjectError>;
}
