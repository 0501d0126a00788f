//! `ashlar bucket`: listing, creation, exact counters, quotas and the ETag policy.

use crate::{Admin, bucket, history::space, refused, running::Running};
use ashlar_catalog::{
    Ask, ask,
    command::{Command, PartitionCommand},
    query::{BucketPhase, BucketStats, Counters},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_member::cluster::{credentials::root_user, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_types::{
    BucketName, ETagPolicy, Feature, ObjectError,
    service::{BucketInfo, CreateBucket, Quota},
};
use std::time::Duration;
use tonic::Status;

/// Long enough for several elections.
const STEP_DEADLINE: Duration = Duration::from_secs(10);

pub(crate) async fn create_bucket(
    admin: &Admin,
    request: wire::CreateBucketRequest,
) -> Result<wire::Bucket, Status> {
    let wire::CreateBucketRequest { name, owner } = request;
    let name = bucket(&name)?;
    let owner = if owner.is_empty() { root_user().id } else { owner };
    let made = create(admin.running()?, name.clone(), owner).await;
    made.map_err(|error| refused(&name, &error))
}

pub(crate) async fn bucket_stats(
    admin: &Admin,
    request: wire::BucketStatsRequest,
) -> Result<wire::BucketStatsReply, Status> {
    let (name, running) = (bucket(&request.bucket)?, admin.running()?);
    let mut stats = stats(running, &name).await.map_err(|error| refused(&name, &error))?;
    if let Some(history) = space::of_bucket(running, &name).await.map_err(|error| refused(&name, &error))? {
        (stats.history_bytes, stats.history_limit_bytes) = (Some(history.usage.bytes()), history.limit_bytes);
    }
    Ok(stats)
}

pub(crate) async fn set_bucket_quota(
    admin: &Admin,
    request: wire::SetBucketQuotaRequest,
) -> Result<wire::BucketStatsReply, Status> {
    let name = bucket(&request.bucket)?;
    let quota = Quota { bytes: request.bytes, objects: request.objects };
    let set = set_quota(admin.running()?, &name, quota).await;
    set.map_err(|error| refused(&name, &error))?;
    let stats = stats(admin.running()?, &name).await;
    stats.map_err(|error| refused(&name, &error))
}

pub(crate) async fn change_bucket_quota(
    admin: &Admin,
    request: wire::ChangeBucketQuotaRequest,
) -> Result<wire::BucketStatsReply, Status> {
    let wire::ChangeBucketQuotaRequest { bucket: name, bytes, objects } = request;
    let name = bucket(&name)?;
    let (bytes, objects) = (bytes.map(|bytes| bytes.limit), objects.map(|objects| objects.limit));
    let changed = change_quota(admin.running()?, &name, bytes, objects).await;
    changed.map_err(|error| refused(&name, &error))?;
    let stats = stats(admin.running()?, &name).await;
    stats.map_err(|error| refused(&name, &error))
}

pub(crate) async fn set_bucket_e_tags(
    admin: &Admin,
    request: wire::SetBucketETagsRequest,
) -> Result<wire::BucketStatsReply, Status> {
    let wire::SetBucketETagsRequest { bucket: name, etags } = request;
    let name = bucket(&name)?;
    let etags = ETagPolicy::parse(&etags).ok_or_else(|| {
        Status::invalid_argument(format!("the ETag policy must be `md5` or `opaque`, not `{etags}`"))
    })?;
    let running = admin.running()?;
    let set = running.gateway.buckets.set_etag_policy(&name, etags).await;
    let info = set.map_err(|error| refused(&name, &error))?;
    let stats = stats(running, &name).await;
    // This node's copy of the directory may not have the change yet.
    let stats = stats.map(|stats| wire::BucketStatsReply { etags: info.etags.name().to_owned(), ..stats });
    stats.map_err(|error| refused(&name, &error))
}

/// The active buckets of all users.
pub(crate) async fn list(running: &Running) -> Result<Vec<wire::Bucket>, ChangeError> {
    let rows = running.system_query(ask::BucketRows).await?;
    let active = rows.into_iter().filter(|row| row.phase == BucketPhase::Active);
    Ok(active.map(|row| to_wire(&row.info)).collect())
}

pub(crate) async fn create(
    running: &Running,
    name: BucketName,
    owner: String,
) -> Result<wire::Bucket, ObjectError> {
    let create =
        CreateBucket { name, owner, location: String::new(), documents: running.upkeep.first_documents() };
    running.gateway.buckets.create(create).await.map(|info| to_wire(&info))
}

/// Fails unless the bucket is empty.
pub(crate) async fn delete(running: &Running, name: &BucketName) -> Result<(), ObjectError> {
    let info = running.gateway.buckets.get(name).await?;
    running.gateway.buckets.delete(&info).await
}

fn to_wire(info: &BucketInfo) -> wire::Bucket {
    wire::Bucket {
        name: info.name.to_string(),
        owner: info.owner.clone(),
        created_ms: info.created.0,
        stats: None,
        group: info.group.0,
    }
}

/// Linearizable.
pub(crate) async fn stats(
    running: &Running,
    name: &BucketName,
) -> Result<wire::BucketStatsReply, ObjectError> {
    let info = running.gateway.buckets.get(name).await?;
    let result = read_stats(running, &info).await;
    Ok(stats_to_wire(&info, running.gateway.buckets.settle(&info, result).await?))
}

pub(crate) fn stats_to_wire(
    info: &BucketInfo,
    BucketStats { counters, quota }: BucketStats,
) -> wire::BucketStatsReply {
    let Counters { objects, noncurrent, delete_markers, bytes, uploads, upload_bytes } = counters;
    wire::BucketStatsReply {
        bucket: info.name.to_string(),
        id: info.id.0,
        group: info.group.0,
        objects,
        noncurrent_versions: noncurrent,
        delete_markers,
        bytes,
        uploads,
        upload_bytes,
        quota_bytes: quota.bytes,
        quota_objects: quota.objects,
        etags: info.etags.name().to_owned(),
        history_bytes: None,
        history_limit_bytes: None,
    }
}

/// In force for every write that is applied after it returns.
pub(crate) async fn set_quota(running: &Running, name: &BucketName, quota: Quota) -> Result<(), ObjectError> {
    let info = running.gateway.buckets.get(name).await?;
    let result = propose(running, &info, PartitionCommand::SetQuota { bucket: info.id, quota }).await;
    running.gateway.buckets.settle(&info, result).await
}

/// `None` keeps a limit. Below feature level 5 that takes a read and a write.
pub(crate) async fn change_quota(
    running: &Running,
    name: &BucketName,
    bytes: Option<Option<u64>>,
    objects: Option<Option<u64>>,
) -> Result<(), ObjectError> {
    if !running.has(Feature::AtomicAdmin) {
        let known = stats(running, name).await?;
        let (bytes, objects) = (bytes.unwrap_or(known.quota_bytes), objects.unwrap_or(known.quota_objects));
        return set_quota(running, name, Quota { bytes, objects }).await;
    }
    let info = running.gateway.buckets.get(name).await?;
    let result =
        propose(running, &info, PartitionCommand::ChangeQuota { bucket: info.id, bytes, objects }).await;
    running.gateway.buckets.settle(&info, result).await
}

pub(crate) async fn read_stats(running: &Running, info: &BucketInfo) -> Result<BucketStats, ObjectError> {
    let question = ask::BucketStats { bucket: info.id };
    running.metadata.ask(info.group, question, STEP_DEADLINE).await.map_err(query_error)
}

async fn propose(running: &Running, info: &BucketInfo, command: PartitionCommand) -> Result<(), ObjectError> {
    let request = running.metadata.begin(info.group).await.map_err(query_error)?;
    let command = Command::Partition(command);
    let outcome = running.metadata.propose(info.group, Some(request), command, STEP_DEADLINE).await;
    outcome.map_err(propose_error)?.map_err(object_error).map(|_| ())
}

impl Admin {
    pub(crate) async fn list_buckets(
        &self,
        page: &wire::ListBucketsRequest,
    ) -> Result<wire::ListBucketsReply, Status> {
        let running = self.running()?;
        let Some(limit) = page.limit.filter(|_| running.has(Feature::BucketQueries)) else {
            return Ok(wire::ListBucketsReply { buckets: list(running).await?, next: String::new() });
        };
        let mut buckets: Vec<wire::Bucket> = Vec::new();
        while buckets.len() <= limit as usize {
            // Keys of the tables have a length limit. Bucket names are shorter than this.
            let after = buckets.last().map_or(page.after(), |last| &last.name);
            let after = &after[..after.floor_char_boundary(1024)];
            let more = running
                .gateway
                .buckets
                .list_all("", after, limit as usize + 1)
                .await
                .map_err(ChangeError::from)?;
            if more.is_empty() {
                break;
            }
            buckets.extend(more.iter().map(to_wire));
        }
        Ok(wire::ListBucketsReply { buckets, next: String::new() })
    }

    pub(crate) async fn list_bucket_stats(
        &self,
        page: wire::ListBucketStatsRequest,
    ) -> Result<wire::ListBucketsReply, Status> {
        let (running, limit) = (self.running()?, crate::pages::bounded(page.limit, 1000)?);
        let after = &page.after()[..page.after().floor_char_boundary(1024)];
        let listed = running.gateway.buckets.list_all("", after, limit).await.map_err(ChangeError::from)?;
        let buckets = listed.iter().zip(running.store.bucket_stats(&listed).await).map(|(info, stats)| {
            wire::Bucket { stats: stats.map(|stats| stats_to_wire(info, stats)), ..to_wire(info) }
        });
        let next = listed.get(limit - 1).map(|last| last.name.to_string()).unwrap_or_default();
        Ok(wire::ListBucketsReply { buckets: buckets.collect(), next })
    }

    pub(crate) async fn delete_bucket(
        &self,
        request: wire::DeleteBucketRequest,
    ) -> Result<wire::Changed, Status> {
        let name = bucket(&request.name)?;
        match delete(self.running()?, &name).await {
            Ok(()) => Ok(wire::Changed::default()),
            Err(ObjectError::BucketNotEmpty) => Err(Status::failed_precondition(format!(
                "bucket {name} is not empty: delete its objects, noncurrent versions and delete markers \
                 first; `ashlar bucket info {name}` counts them"
            ))),
            Err(error) => Err(refused(&name, &error)),
        }
    }
}
