//! An object service that does nothing: it throws away what it gets and gives zeros. An object's key is its length.

use crate::side::zeros;
use ashlar_s3api::{
    backend::{BucketPage, Buckets, Health, Identities, Objects, Uploads},
    health::{Check, Question},
};
use ashlar_types::{
    BucketId, BucketName, Bypass, ByteRange, ETag, ETagPolicy, FEATURE_LEVEL, GroupId, ListEntry, ListPage,
    ListQuery, ObjectError, ObjectKey, ObjectMetadata, Revision, Timestamp, UploadId, UploadInfo, UploadPage,
    UploadQuery, VersionId, VersionInfo, VersionPage, VersionQuery, VersionUid, Versioning,
    service::{
        AccessKey, BucketInfo, BucketSettings, ChangeObject, CompleteUpload, Copied, CopyObject,
        CreateBucket, CreateUpload, DeleteKey, Deleted, GetObject, ListParts, ObjectRead, PartPage,
        PutObject, UploadPart, UploadPartCopy, User, Written, WrittenPart,
    },
};
use async_trait::async_trait;
use futures_util::StreamExt;
use std::sync::Mutex;

/// Id and secret.
pub(crate) const KEY: (&str, &str) = ("AKMAIN", "main-secret");
const TIME: Timestamp = Timestamp(1_790_000_000_000);

pub(crate) struct Nothing {
    /// Of every object: known, as it is to a store.
    etag: ETag,
    /// The answer to the next listing.
    pub(crate) page: Mutex<Option<ListPage>>,
}

impl Default for Nothing {
    fn default() -> Self {
        Self { etag: ETag::from_md5([7; 16]), page: Mutex::default() }
    }
}

type Result<T> = std::result::Result<T, ObjectError>;

/// Of what is never asked here.
const NOT_HERE: ObjectError = ObjectError::Internal("nothing of this is measured");

fn user() -> User {
    User { id: "main".to_owned(), display_name: "Main".to_owned(), email: String::new() }
}

fn info(key: ObjectKey, size: u64, etag: ETag) -> VersionInfo {
    VersionInfo {
        key,
        version_id: VersionId::Null,
        uid: VersionUid(1),
        is_latest: true,
        delete_marker: false,
        size,
        etag,
        last_modified: TIME,
        metadata: ObjectMetadata { owner: "main".to_owned(), ..ObjectMetadata::default() },
        checksum: None,
        crc64: Some(1),
        parts_count: None,
    }
}

pub(crate) fn page(keys: usize) -> ListPage {
    let key = |number: usize| ObjectKey::parse(&format!("photos/2026/09/{number:08}.jpeg")).unwrap();
    let etag = ETag::from_md5([7; 16]);
    let entry = |number: usize| ListEntry::Object(Box::new(info(key(number), 123_456, etag.clone())));
    ListPage { entries: (0..keys).map(entry).collect(), next: None }
}

impl Health for Nothing {
    fn refusal(&self) -> Option<&'static str> {
        None
    }

    fn check(&self, _question: Question) -> Check {
        Check::well("there is nothing")
    }
}

#[async_trait]
impl Identities for Nothing {
    async fn credentials(
        &self,
        id: &str,
        _: Option<&str>,
    ) -> std::result::Result<ashlar_types::identity::Credentials, ashlar_s3api::backend::Rejected> {
        let key =
            AccessKey { id: id.to_owned(), secret: KEY.1.to_owned(), user: user(), policies: Vec::new() };
        Ok(key.into())
    }

    async fn user(&self, _: &str) -> Result<Option<User>> {
        Ok(Some(user()))
    }

    async fn users_by_email(&self, _: &str) -> Result<Vec<User>> {
        Err(NOT_HERE)
    }
}

#[async_trait]
impl Buckets for Nothing {
    fn check_keys(&self, _: &ashlar_types::SealWith) -> Result<()> {
        Ok(())
    }

    async fn byte_quota(&self, _: &BucketInfo) -> Result<Option<(u64, u64)>> {
        Ok(None)
    }

    async fn list_all_buckets(&self, _: &str, _: &str, _: usize) -> Result<Vec<BucketInfo>> {
        Err(NOT_HERE)
    }

    fn lists_usable_buckets(&self) -> bool {
        false
    }

    fn feature_level(&self) -> u32 {
        FEATURE_LEVEL
    }

    async fn bucket(&self, name: &BucketName) -> Result<BucketInfo> {
        Ok(BucketInfo {
            id: BucketId(1),
            name: name.clone(),
            owner: "main".to_owned(),
            created: TIME,
            location: String::new(),
            group: GroupId(1),
            etags: ETagPolicy::default(),
            settings: Revision(0),
            past: None,
        })
    }

    async fn list_buckets(&self, _: BucketPage<'_>) -> Result<Vec<BucketInfo>> {
        Err(NOT_HERE)
    }

    fn check_locks(&self) -> Result<()> {
        Ok(())
    }

    fn encrypts_by_default(&self) -> bool {
        false
    }

    fn blocks_new_buckets(&self) -> bool {
        false
    }

    async fn create_bucket(&self, _: CreateBucket) -> Result<BucketInfo> {
        Err(NOT_HERE)
    }

    async fn settings(&self, _: &BucketInfo) -> Result<BucketSettings> {
        Err(NOT_HERE)
    }

    async fn set_document(&self, _: &BucketInfo, _: &str, _: Option<String>) -> Result<()> {
        Err(NOT_HERE)
    }

    async fn delete_bucket(&self, _: &BucketInfo) -> Result<()> {
        Err(NOT_HERE)
    }

    async fn versioning(&self, _: &BucketInfo) -> Result<Versioning> {
        Err(NOT_HERE)
    }

    async fn set_versioning(&self, _: &BucketInfo, _: Versioning) -> Result<()> {
        Err(NOT_HERE)
    }
}

#[async_trait]
impl Objects for Nothing {
    async fn put_object(&self, put: PutObject) -> Result<Written> {
        let mut body = put.payload.body;
        while let Some(frame) = body.next().await {
            frame?;
        }
        let size = put.payload.len.unwrap_or(0);
        Ok(Written { etag: self.etag.clone(), version_id: None, last_modified: TIME, size, checksum: None })
    }

    async fn get_object(&self, get: GetObject) -> Result<ObjectRead> {
        let len = get.key.as_str().parse().map_err(|_| ObjectError::NoSuchKey { delete_marker: None })?;
        Ok(ObjectRead {
            info: info(get.key, len, self.etag.clone()),
            show_version_id: false,
            range: ByteRange::whole(len),
            not_modified: false,
            part: None,
            parts: Vec::new(),
            body: Some(zeros(len)),
        })
    }

    async fn list_objects(&self, _: &BucketInfo, _: ListQuery) -> Result<ListPage> {
        self.page.lock().unwrap().take().ok_or(NOT_HERE)
    }

    async fn copy_object(&self, _: CopyObject) -> Result<Copied> {
        Err(NOT_HERE)
    }

    async fn delete_objects(
        &self,
        _: &BucketInfo,
        _: Vec<DeleteKey>,
        _: Bypass,
    ) -> Result<Vec<Result<Deleted>>> {
        Err(NOT_HERE)
    }

    async fn change_object(&self, _: ChangeObject) -> Result<Option<VersionId>> {
        Err(NOT_HERE)
    }

    async fn list_versions(&self, _: &BucketInfo, _: VersionQuery) -> Result<VersionPage> {
        Err(NOT_HERE)
    }
}

#[async_trait]
impl Uploads for Nothing {
    async fn create_upload(&self, _: CreateUpload) -> Result<UploadInfo> {
        Err(NOT_HERE)
    }

    async fn upload_part(&self, _: UploadPart) -> Result<WrittenPart> {
        Err(NOT_HERE)
    }

    async fn upload_part_copy(&self, _: UploadPartCopy) -> Result<WrittenPart> {
        Err(NOT_HERE)
    }

    async fn complete_upload(&self, _: CompleteUpload) -> Result<Written> {
        Err(NOT_HERE)
    }

    async fn abort_upload(&self, _: &BucketInfo, _: &ObjectKey, _: UploadId) -> Result<()> {
        Err(NOT_HERE)
    }

    async fn initiator(&self, _: &BucketInfo, _: &ObjectKey, _: UploadId) -> Result<Option<String>> {
        Err(NOT_HERE)
    }

    async fn list_parts(&self, _: ListParts) -> Result<PartPage> {
        Err(NOT_HERE)
    }

    async fn list_uploads(&self, _: &BucketInfo, _: UploadQuery) -> Result<UploadPage> {
        Err(NOT_HERE)
    }
}
