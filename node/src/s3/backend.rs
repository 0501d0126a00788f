//! The object service that the S3 front end calls: names resolved to buckets, then the data path.

use crate::{
    cluster::upkeep::NewBuckets,
    compose::running::Running,
    s3::buckets::Buckets,
    stopping::{MayStop, may_stop},
    verdict::{Verdict, verdict},
};
use ashlar_catalog::{
    MetadataApi,
    query::{Answer, Query},
};
use ashlar_datapath::query_error;
use ashlar_placement::Phase;
use ashlar_s3api::{
    backend,
    health::{Check, Question},
};
use ashlar_types::{
    BucketName, Bypass, GroupId, ListPage, ListQuery, ObjectError, ObjectKey, UploadId, UploadInfo,
    UploadPage, UploadQuery, VersionId, VersionPage, VersionQuery, Versioning,
    service::{
        AccessKey, BucketInfo, BucketSettings, ChangeObject, CompleteUpload, Copied, CopyObject,
        CreateBucket, CreateUpload, DeleteKey, Deleted, GetObject, ListParts, ObjectRead, PartPage,
        PutObject, UploadPart, UploadPartCopy, User, Written, WrittenPart,
    },
};
use async_trait::async_trait;
use std::{
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};
use tokio::sync::watch;

const ANOTHER_ANSWER: ObjectError = ObjectError::Internal("group 0 gave another answer than asked");
const KEY_DEADLINE: Duration = Duration::from_secs(5);

const STARTING: &str = "This node is starting and will answer soon: try again, or ask another node.";
const UNFORMED: &str =
    "This node belongs to no cluster yet: its operator runs `ashlar cluster init` or `ashlar cluster join`.";
/// A verdict on the cluster looks at all of its map; anybody may ask for one.
const CHECK_KEPT: Duration = Duration::from_secs(1);

/// Refuses every request until the node runs as a member of its cluster.
#[derive(Clone)]
pub struct NodeBackend {
    running: Arc<OnceLock<Arc<Running>>>,
    /// The node has an identity: it is starting until it runs.
    is_member: bool,
    stopping: Option<watch::Receiver<bool>>,
    /// Answers about the cluster, with the time on the monotonic clock.
    checks: Arc<Mutex<Vec<(Question, Duration, Check)>>>,
}

impl NodeBackend {
    /// Of a node that belongs to no cluster as long as it does not run.
    pub fn new(running: Arc<OnceLock<Arc<Running>>>) -> Self {
        Self { running, is_member: false, stopping: None, checks: Arc::default() }
    }

    /// Of a node that is starting as long as it does not run.
    #[must_use]
    pub fn starting(self) -> Self {
        Self { is_member: true, ..self }
    }

    /// Probes are told when the flag is raised.
    #[must_use]
    pub fn until(self, stopping: watch::Receiver<bool>) -> Self {
        Self { stopping: Some(stopping), ..self }
    }

    fn running(&self) -> Result<&Running, ObjectError> {
        let running = self.running.get().map(|running| &**running);
        running.ok_or(ObjectError::Unavailable("this node does not run as a member of a cluster yet"))
    }

    fn buckets(&self) -> Result<&Buckets, ObjectError> {
        self.running().map(|running| &running.buckets)
    }
}

impl backend::Health for NodeBackend {
    fn refusal(&self) -> Option<&'static str> {
        match self.running.get() {
            Some(_) => None,
            None if self.is_member => Some(STARTING),
            None => Some(UNFORMED),
        }
    }

    fn check(&self, question: Question) -> Check {
        let Some(running) = self.running.get() else {
            return Check::failing(self.refusal().unwrap_or(STARTING));
        };
        if self.stopping.as_ref().is_some_and(|stopping| *stopping.borrow()) {
            return Check::failing("this node is stopping");
        }
        let now = running.env.clock.monotonic();
        let mut checks = self.checks.lock().unwrap_or_else(PoisonError::into_inner);
        checks.retain(|(_, at, _)| *at + CHECK_KEPT > now);
        if let Some((.., check)) = checks.iter().find(|(known, ..)| *known == question) {
            return check.clone();
        }
        let check = match question {
            Question::Live => Check::well("this node serves"),
            Question::Ready => ready(running),
            Question::Cluster => cluster(&verdict(running)),
            Question::ClusterWithoutThisNode => without_this_node(running),
        };
        checks.push((question, now, check.clone()));
        check
    }
}

/// A request needs group 0 for its sender and its bucket, and the bucket's group.
fn ready(running: &Running) -> Check {
    running.report();
    let map = running.map.borrow().clone();
    if map.phase != Phase::Ready {
        return Check::failing("the cluster takes no data yet: run `ashlar cluster bootstrap`");
    }
    for group in map.groups.keys() {
        let leader = running.health.group(*group).and_then(|view| view.leader);
        match leader {
            None => {
                return Check::failing(format!("metadata group {group} has no leader that this node knows"));
            }
            Some(leader) if !running.health.is_up(leader) => {
                return Check::failing(format!(
                    "node {leader}, which leads metadata group {group}, does not answer this node"
                ));
            }
            Some(_) => {}
        }
    }
    Check::well("this node answers requests")
}

fn cluster(verdict: &Verdict) -> Check {
    Check { is_well: verdict.reads && verdict.writes, reason: verdict.line.clone() }
}

fn without_this_node(running: &Running) -> Check {
    match may_stop(running, running.identity.node) {
        MayStop::Yes(reason) => Check::well(reason),
        MayStop::Perhaps(reason) | MayStop::No(reason) => Check::failing(reason),
    }
}

#[async_trait]
impl backend::Identities for NodeBackend {
    async fn access_key(&self, id: &str) -> Result<Option<AccessKey>, ObjectError> {
        let running = self.running()?;
        let query = Query::AccessKey { id: id.to_owned() };
        let answer = running.metadata.local_system(query, KEY_DEADLINE).await;
        let Answer::AccessKey(key) = answer.map_err(query_error)? else {
            return Err(ANOTHER_ANSWER);
        };
        Ok(key)
    }

    async fn user(&self, id: &str) -> Result<Option<User>, ObjectError> {
        let query = Query::User { id: id.to_owned() };
        let answer = self.running()?.metadata.local_system(query, KEY_DEADLINE).await;
        let Answer::User(user) = answer.map_err(query_error)? else { return Err(ANOTHER_ANSWER) };
        Ok(user)
    }

    async fn users_by_email(&self, email: &str) -> Result<Vec<User>, ObjectError> {
        let answer = self.running()?.metadata.query(GroupId::SYSTEM, Query::Users, KEY_DEADLINE).await;
        let Answer::Users(rows) = answer.map_err(query_error)? else { return Err(ANOTHER_ANSWER) };
        let users = rows.into_iter().map(|row| row.user);
        Ok(users.filter(|user| user.email.eq_ignore_ascii_case(email)).collect())
    }
}

#[async_trait]
impl backend::Buckets for NodeBackend {
    async fn list_buckets(&self, owner: &str) -> Result<Vec<BucketInfo>, ObjectError> {
        self.buckets()?.list(owner).await
    }

    async fn create_bucket(&self, create: CreateBucket) -> Result<BucketInfo, ObjectError> {
        self.buckets()?.create(create).await
    }

    fn encrypts_by_default(&self) -> bool {
        self.running().is_ok_and(|running| running.encrypts_by_default())
    }

    fn blocks_new_buckets(&self) -> bool {
        self.running().is_ok_and(|running| running.upkeep.new_buckets() == NewBuckets::Blocked)
    }

    fn check_locks(&self) -> Result<(), ObjectError> {
        self.running()?.store.check_locks()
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
        self.buckets()?.get(name).await
    }

    async fn delete_bucket(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        self.buckets()?.delete(bucket).await
    }

    async fn versioning(&self, bucket: &BucketInfo) -> Result<Versioning, ObjectError> {
        self.buckets()?.versioning(bucket).await
    }

    async fn set_versioning(&self, bucket: &BucketInfo, versioning: Versioning) -> Result<(), ObjectError> {
        self.buckets()?.set_versioning(bucket, versioning).await
    }
}

#[async_trait]
impl backend::Objects for NodeBackend {
    async fn put_object(&self, put: PutObject) -> Result<Written, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&put.bucket);
        running.buckets.settle(&bucket, running.store.put_object(put).await).await
    }

    async fn get_object(&self, get: GetObject) -> Result<ObjectRead, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&get.bucket);
        running.buckets.settle(&bucket, running.store.get_object(get).await).await
    }

    async fn copy_object(&self, copy: CopyObject) -> Result<Copied, ObjectError> {
        let running = self.running()?;
        let source = Arc::clone(&copy.source.bucket);
        let bucket = Arc::clone(&copy.bucket);
        running.buckets.settle_copy(&source, &bucket, running.store.copy_object(copy).await).await
    }

    async fn delete_objects(
        &self,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        bypass: Bypass,
    ) -> Result<Vec<Result<Deleted, ObjectError>>, ObjectError> {
        let running = self.running()?;
        let deleted = running.store.delete_objects(bucket, keys, &bucket.owner, bypass).await;
        running.buckets.settle(bucket, deleted).await
    }

    async fn change_object(&self, change: ChangeObject) -> Result<Option<VersionId>, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&change.bucket);
        running.buckets.settle(&bucket, running.store.change_object(change).await).await
    }

    async fn list_objects(&self, bucket: &BucketInfo, query: ListQuery) -> Result<ListPage, ObjectError> {
        let running = self.running()?;
        running.buckets.settle(bucket, running.store.list_objects(bucket, query).await).await
    }

    async fn list_versions(
        &self,
        bucket: &BucketInfo,
        query: VersionQuery,
    ) -> Result<VersionPage, ObjectError> {
        let running = self.running()?;
        running.buckets.settle(bucket, running.store.list_versions(bucket, query).await).await
    }
}

#[async_trait]
impl backend::Uploads for NodeBackend {
    async fn create_upload(&self, create: CreateUpload) -> Result<UploadInfo, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&create.bucket);
        running.buckets.settle(&bucket, running.store.create_upload(create).await).await
    }

    async fn upload_part(&self, part: UploadPart) -> Result<WrittenPart, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&part.bucket);
        running.buckets.settle(&bucket, running.store.upload_part(part).await).await
    }

    async fn upload_part_copy(&self, part: UploadPartCopy) -> Result<WrittenPart, ObjectError> {
        let running = self.running()?;
        let source = Arc::clone(&part.source.bucket);
        let bucket = Arc::clone(&part.bucket);
        running.buckets.settle_copy(&source, &bucket, running.store.upload_part_copy(part).await).await
    }

    async fn complete_upload(&self, complete: CompleteUpload) -> Result<Written, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&complete.bucket);
        running.buckets.settle(&bucket, running.store.complete_upload(complete).await).await
    }

    async fn abort_upload(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<(), ObjectError> {
        let running = self.running()?;
        running.buckets.settle(bucket, running.store.abort_upload(bucket, key, upload).await).await
    }

    async fn initiator(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<Option<String>, ObjectError> {
        let running = self.running()?;
        running.buckets.settle(bucket, running.store.initiator(bucket, key, upload).await).await
    }

    async fn list_parts(&self, list: ListParts) -> Result<PartPage, ObjectError> {
        let running = self.running()?;
        let bucket = Arc::clone(&list.bucket);
        running.buckets.settle(&bucket, running.store.list_parts(list).await).await
    }

    async fn list_uploads(&self, bucket: &BucketInfo, query: UploadQuery) -> Result<UploadPage, ObjectError> {
        let running = self.running()?;
        running.buckets.settle(bucket, running.store.list_uploads(bucket, query).await).await
    }
}
