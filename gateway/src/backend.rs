//! Backend of the S3 front end: resolves bucket names, then calls the data path.

use crate::{buckets::Buckets, gateway::Gateway};
use ashlar_catalog::{Ask, ask};
use ashlar_datapath::query_error;
use ashlar_member::cluster::upkeep::NewBuckets;
use ashlar_s3api::{
    backend,
    error::S3Result,
    health::{Check, Question},
    settings::of_store::StoreSetting,
    sts::{Grant, SessionRequest, TokenService},
};
use ashlar_types::{
    BucketName, Bypass, FEATURE_LEVEL_FIRST, GroupId, ListPage, ListQuery, ObjectError, ObjectKey, SealWith,
    UploadId, UploadInfo, UploadPage, UploadQuery, VersionId, VersionPage, VersionQuery, Versioning,
    history::{BucketRef, HistoryError, Moment, Past},
    identity::Credentials,
    service::{
        BucketInfo, BucketSettings, ChangeObject, CompleteUpload, Copied, CopyObject, CreateBucket,
        CreateUpload, DeleteKey, Deleted, GetObject, ListParts, ObjectRead, PartPage, PutObject, UploadPart,
        UploadPartCopy, User, Written, WrittenPart,
    },
};
use async_trait::async_trait;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

const KEY_DEADLINE: Duration = Duration::from_secs(5);

/// Refuses every request until the node runs as a member of its cluster.
#[derive(Clone)]
pub struct NodeBackend {
    gateway: Arc<OnceLock<Arc<Gateway>>>,
    health: Arc<dyn backend::Health>,
}

impl NodeBackend {
    pub fn new(gateway: Arc<OnceLock<Arc<Gateway>>>, health: Arc<dyn backend::Health>) -> Self {
        Self { gateway, health }
    }

    pub(crate) fn gateway(&self) -> Result<&Arc<Gateway>, ObjectError> {
        self.gateway.get().ok_or(ObjectError::Unavailable("this node is not a cluster member yet"))
    }

    fn buckets(&self) -> Result<&Buckets, ObjectError> {
        self.gateway().map(|gateway| &gateway.buckets)
    }
}

/// A bucket that vanishes during a read of its past has lost its history, even if a new bucket has its name.
fn of_past<T>(result: Result<T, ObjectError>) -> Result<T, ObjectError> {
    result.map_err(|error| if error == ObjectError::NoSuchBucket { HistoryError::Off.into() } else { error })
}

async fn settle_read<T>(
    buckets: &Buckets,
    bucket: &BucketInfo,
    result: Result<T, ObjectError>,
) -> Result<T, ObjectError> {
    if bucket.past.is_some() { of_past(result) } else { buckets.settle(bucket, result).await }
}

impl backend::Health for NodeBackend {
    fn refusal(&self) -> Option<&'static str> {
        self.health.refusal()
    }

    fn check(&self, question: Question) -> Check {
        self.health.check(question)
    }
}

#[async_trait]
impl backend::Identities for NodeBackend {
    async fn credentials(&self, id: &str, token: Option<&str>) -> Result<Credentials, backend::Rejected> {
        self.gateway()?.identities.credentials(id, token).await
    }

    async fn user(&self, id: &str) -> Result<Option<User>, ObjectError> {
        let question = ask::User { id: id.to_owned() };
        self.gateway()?.member.metadata.ask_local(question, KEY_DEADLINE).await.map_err(query_error)
    }

    async fn limits(&self, user: &str) -> Arc<ashlar_types::tenant::Limits> {
        match self.gateway() {
            Ok(gateway) => gateway.member.store.user_limits(user).await,
            Err(_) => Arc::default(),
        }
    }

    async fn users_by_email(&self, email: &str) -> Result<Vec<User>, ObjectError> {
        let rows = self.gateway()?.member.metadata.ask(GroupId::SYSTEM, ask::Users, KEY_DEADLINE).await;
        let users = rows.map_err(query_error)?.into_iter().map(|row| row.user);
        Ok(users.filter(|user| user.email.eq_ignore_ascii_case(email)).collect())
    }
}

impl std::fmt::Debug for NodeBackend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeBackend").finish_non_exhaustive()
    }
}

#[async_trait]
impl TokenService for NodeBackend {
    async fn issue(&self, request: SessionRequest) -> S3Result<Grant> {
        self.gateway()?.identities.issue(request).await
    }

    fn check_audit_share(&self, user: &str) -> S3Result<()> {
        self.gateway()?.identities.check_audit_share(user)
    }

    async fn check_code(&self, user: &str, serial: &str, code: &str) -> S3Result<()> {
        self.gateway()?.identities.check_code(user, serial, code).await
    }
}

#[async_trait]
impl backend::Buckets for NodeBackend {
    async fn list_all_buckets(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BucketInfo>, ObjectError> {
        self.buckets()?.list_all(prefix, after, limit).await
    }

    fn lists_usable_buckets(&self) -> bool {
        self.gateway().is_ok_and(|gateway| gateway.member.upkeep.lists_usable_buckets())
    }

    fn store_setting(&self, setting: StoreSetting) -> Option<String> {
        self.gateway().ok()?.member.upkeep.of_s3_port(setting)
    }

    fn feature_level(&self) -> u32 {
        self.gateway().map_or(FEATURE_LEVEL_FIRST, |gateway| gateway.member.map.borrow().feature_level)
    }

    async fn list_buckets(&self, page: backend::BucketPage<'_>) -> Result<Vec<BucketInfo>, ObjectError> {
        self.buckets()?.list(page).await
    }

    async fn create_bucket(&self, create: CreateBucket) -> Result<BucketInfo, ObjectError> {
        Arc::clone(self.gateway()?).create_within_quota(create).await
    }

    fn encrypts_by_default(&self) -> bool {
        self.gateway().is_ok_and(|gateway| gateway.member.encrypts_by_default())
    }

    fn blocks_new_buckets(&self) -> bool {
        self.gateway().is_ok_and(|gateway| gateway.member.upkeep.new_buckets() == NewBuckets::Blocked)
    }

    fn check_locks(&self) -> Result<(), ObjectError> {
        self.gateway()?.member.store.check_locks()
    }

    fn check_keys(&self, with: &SealWith) -> Result<(), ObjectError> {
        self.gateway()?.member.store.keyring().check(with)
    }

    async fn byte_quota(&self, bucket: &BucketInfo) -> Result<Option<(u64, u64)>, ObjectError> {
        let question = ask::BucketStats { bucket: bucket.id };
        let stats =
            match self.gateway()?.member.router.direct().ask(bucket.group, question, KEY_DEADLINE).await {
                // The usage of a split bucket needs all its groups. The commit checks the quota in any case.
                Err(ashlar_catalog::MetadataError::NotOwner) => return Ok(None),
                stats => stats.map_err(query_error)?,
            };
        Ok(stats.quota.bytes.map(|max| (max, stats.counters.bytes + stats.counters.upload_bytes)))
    }

    async fn settings(&self, bucket: &BucketInfo) -> Result<BucketSettings, ObjectError> {
        self.buckets()?.settings(bucket.id).await
    }

    async fn set_document(
        &self,
        bucket: &BucketInfo,
        document: &str,
        text: Option<String>,
    ) -> Result<(), ObjectError> {
        self.buckets()?.set_document(bucket, document, text).await
    }

    async fn bucket(&self, name: &BucketName) -> Result<BucketInfo, ObjectError> {
        let Gateway { buckets, member, .. } = &**self.gateway()?;
        let bucket = buckets.get(name).await?;
        // A starting node would otherwise encrypt as a precaution, which a replication destination may refuse.
        if !member.upkeep.is_known() && member.encrypts_by_default() {
            member.refresh_upkeep().await;
        }
        Ok(bucket)
    }

    async fn aliased_bucket(&self, bucket: &BucketRef) -> Result<backend::AliasedBucket, ObjectError> {
        let row = self.buckets()?.find(bucket).await?;
        Ok(backend::AliasedBucket { is_deleted: row.deletion().is_some(), info: row.info })
    }

    async fn resolve_moment(&self, bucket: &BucketInfo, moment: Moment) -> Result<Past, ObjectError> {
        of_past(self.gateway()?.member.store.resolve_moment(bucket, moment).await)
    }

    async fn delete_bucket(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        self.buckets()?.delete(bucket).await
    }

    async fn versioning(&self, bucket: &BucketInfo) -> Result<Versioning, ObjectError> {
        if bucket.past.is_some() {
            return Ok(Versioning::Unversioned);
        }
        self.buckets()?.versioning(bucket).await
    }

    async fn set_versioning(&self, bucket: &BucketInfo, versioning: Versioning) -> Result<(), ObjectError> {
        self.buckets()?.set_versioning(bucket, versioning).await?;
        if bucket.settings.0 == 0 && self.gateway()?.site_nearby().await?.is_none() {
            return Ok(());
        }
        // The owner wants the noncurrent versions, so the rule that was added for the standby must not expire them.
        self.buckets()?.set_site_rule(bucket, None).await
    }
}

#[async_trait]
impl backend::Objects for NodeBackend {
    async fn put_object(&self, mut put: PutObject) -> Result<Written, ObjectError> {
        let gateway = self.gateway()?;
        let (bucket, gone) = (Arc::clone(&put.bucket), gateway.buckets.guard_upload(&mut put));
        let written = gateway.member.store.put_object(put).await;
        gateway.buckets.settle(&bucket, written.map_err(|error| gone.explain(error))).await
    }

    async fn get_object(&self, get: GetObject) -> Result<ObjectRead, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&get.bucket);
        settle_read(&gateway.buckets, &bucket, gateway.member.store.get_object(get).await).await
    }

    async fn copy_object(&self, copy: CopyObject) -> Result<Copied, ObjectError> {
        let gateway = self.gateway()?;
        let source = Arc::clone(&copy.source.bucket);
        let bucket = Arc::clone(&copy.bucket);
        gateway.buckets.settle_copy(&source, &bucket, gateway.member.store.copy_object(copy).await).await
    }

    async fn delete_objects(
        &self,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        bypass: Bypass,
    ) -> Result<Vec<Result<Deleted, ObjectError>>, ObjectError> {
        let gateway = self.gateway()?;
        let deleted = gateway.member.store.delete_objects(bucket, keys, &bucket.owner, bypass).await;
        gateway.buckets.settle(bucket, deleted).await
    }

    async fn change_object(&self, change: ChangeObject) -> Result<Option<VersionId>, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&change.bucket);
        gateway.buckets.settle(&bucket, gateway.member.store.change_object(change).await).await
    }

    async fn list_objects(&self, bucket: &BucketInfo, query: ListQuery) -> Result<ListPage, ObjectError> {
        let gateway = self.gateway()?;
        settle_read(&gateway.buckets, bucket, gateway.member.store.list_objects(bucket, query).await).await
    }

    async fn list_versions(
        &self,
        bucket: &BucketInfo,
        query: VersionQuery,
    ) -> Result<VersionPage, ObjectError> {
        let gateway = self.gateway()?;
        settle_read(&gateway.buckets, bucket, gateway.member.store.list_versions(bucket, query).await).await
    }
}

#[async_trait]
impl backend::Uploads for NodeBackend {
    async fn create_upload(&self, create: CreateUpload) -> Result<UploadInfo, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&create.bucket);
        gateway.buckets.settle(&bucket, gateway.member.store.create_upload(create).await).await
    }

    async fn upload_part(&self, part: UploadPart) -> Result<WrittenPart, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&part.bucket);
        gateway.buckets.settle(&bucket, gateway.member.store.upload_part(part).await).await
    }

    async fn upload_part_copy(&self, part: UploadPartCopy) -> Result<WrittenPart, ObjectError> {
        let gateway = self.gateway()?;
        let source = Arc::clone(&part.source.bucket);
        let bucket = Arc::clone(&part.bucket);
        gateway.buckets.settle_copy(&source, &bucket, gateway.member.store.upload_part_copy(part).await).await
    }

    async fn complete_upload(&self, complete: CompleteUpload) -> Result<Written, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&complete.bucket);
        gateway.buckets.settle(&bucket, gateway.member.store.complete_upload(complete).await).await
    }

    async fn abort_upload(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<(), ObjectError> {
        let gateway = self.gateway()?;
        gateway.buckets.settle(bucket, gateway.member.store.abort_upload(bucket, key, upload).await).await
    }

    async fn initiator(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<Option<String>, ObjectError> {
        let gateway = self.gateway()?;
        gateway.buckets.settle(bucket, gateway.member.store.initiator(bucket, key, upload).await).await
    }

    async fn list_parts(&self, list: ListParts) -> Result<PartPage, ObjectError> {
        let gateway = self.gateway()?;
        let bucket = Arc::clone(&list.bucket);
        gateway.buckets.settle(&bucket, gateway.member.store.list_parts(list).await).await
    }

    async fn list_uploads(&self, bucket: &BucketInfo, query: UploadQuery) -> Result<UploadPage, ObjectError> {
        let gateway = self.gateway()?;
        gateway.buckets.settle(bucket, gateway.member.store.list_uploads(bucket, query).await).await
    }
}
