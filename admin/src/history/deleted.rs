//! Lists and recovers deleted buckets.

use super::{parse_bucket, refused};
use crate::{Admin, bucket, pages, running::Running};
use ashlar_catalog::ask;
use ashlar_member::text::listed;
use ashlar_placement::NodeState;
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    administration::Work,
    policy::{Policy, PolicyOf},
};
use ashlar_types::{GroupId, ObjectError, Timestamp, history::BucketRef, service::BucketInfo};
use futures_util::future::join_all;
use std::time::Duration;
use tonic::Status;

const PAGE: usize = 100;
/// For the nodes' clocks, and for the time from a bucket's deletion until its name is free.
const MARGIN: Duration = Duration::from_secs(15);
const CATCH_UP_STEP: Duration = Duration::from_millis(200);
const CATCH_UP_STEPS: usize = 10;

/// Fails while a node may still find the bucket under its old name: it would use it in place of a new bucket of that name.
async fn check_name_is_forgotten(running: &Running, deleted: Timestamp) -> Result<(), Status> {
    let safe = deleted.plus(running.metadata_node.contact_limit() + MARGIN);
    let (map, mut wanted, mut behind) = (running.map.borrow().clone(), None, Vec::new());
    for _ in 0..CATCH_UP_STEPS {
        if running.env.clock.wall() >= safe {
            return Ok(());
        }
        running.health.refresh(&running.env, &running.peers, &map).await;
        running.report();
        let replicas = running.health.replicas(GroupId::SYSTEM).0;
        let wanted = *wanted.get_or_insert(replicas.values().map(|replica| replica.view.last_applied).max());
        let is_behind =
            |node| replicas.get(&node).is_some_and(|replica| Some(replica.view.last_applied) < wanted);
        let nodes = map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out).map(|(id, _)| *id);
        behind = nodes.filter(|node| !running.health.has_reported(*node) || is_behind(*node)).collect();
        if behind.is_empty() {
            return Ok(());
        } else if behind.iter().any(|node| !running.health.is_up(*node)) {
            break;
        }
        running.env.clock.sleep(CATCH_UP_STEP).await;
    }
    Err(Status::unavailable(format!(
        "these nodes may still know the bucket by its old name: {}; try again after {}",
        listed(&behind),
        safe.plus(Duration::from_secs(1)).rfc3339()
    )))
}

impl Admin {
    pub(crate) async fn list_deleted_buckets(
        &self,
        request: wire::ListDeletedBucketsRequest,
    ) -> Result<wire::ListDeletedBucketsReply, Status> {
        let (store, limit) = (&self.running()?.store, pages::bounded(request.limit, PAGE)?);
        let position = |info: &BucketInfo| format!("{} {:020}", info.name, info.id.0);
        let mut deleted = self.deleted_buckets().await?;
        deleted.retain(|(info, _)| position(info).as_str() > request.after());
        deleted.sort_by_cached_key(|(info, _)| position(info));
        let next = if deleted.len() > limit { position(&deleted[limit - 1].0) } else { String::new() };
        let buckets = deleted.into_iter().take(limit).map(|(info, time)| async move {
            let status = store.history(&info).await.ok();
            wire::DeletedBucket {
                bucket: BucketRef::Id(info.id).to_string(),
                name: info.name.to_string(),
                owner: info.owner,
                deleted_ms: time.0,
                history_bytes: status.as_ref().map(|status| status.usage.bytes()),
                snapshots: status.as_ref().map(|status| status.settings.snapshots.len() as u64),
                recoverable_until_ms: status.and_then(|status| Some(status.settings.recoverable_until()?.0)),
            }
        });
        Ok(wire::ListDeletedBucketsReply { buckets: join_all(buckets).await, next })
    }

    pub(crate) async fn recover_bucket(
        &self,
        request: wire::RecoverBucketRequest,
    ) -> Result<wire::RecoverBucketReply, Status> {
        let given = parse_bucket(&request.bucket)?;
        let (old, deleted) = self.deleted_bucket(&given).await?;
        let name = if request.name.is_empty() { old.name.clone() } else { bucket(&request.name)? };
        let owner = if request.owner.is_empty() { old.owner.clone() } else { request.owner };
        if name.is_directory() != old.name.is_directory() {
            return Err(Status::invalid_argument(
                "both names, or neither, must be those of a directory bucket",
            ));
        }
        if name != old.name || owner != old.owner {
            // Otherwise the caller could move the objects out of the reach of a Deny.
            self.check_denies_by_id(&[Work::Read, Work::ReadPast], &old).await?;
        }
        if name != old.name {
            check_name_is_forgotten(self.running()?, deleted).await?;
        }
        match self.running()?.gateway.buckets.recover(old.id, name.clone(), owner.clone()).await {
            Ok(_) => {}
            Err(ObjectError::BucketAlreadyExists) => {
                return Err(Status::already_exists(format!(
                    "the name {name} is taken; choose another with --as"
                )));
            }
            Err(ObjectError::NoSuchUser) => {
                return Err(Status::failed_precondition(format!(
                    "there is no user {owner}; choose one with --owner"
                )));
            }
            Err(error) => return Err(refused(&given, &error)),
        }
        let mut warnings = vec!["if the bucket had replication or event rules, set them again".to_owned()];
        if name != old.name {
            warnings.push(format!("user policies that name {} do not cover {name}", old.name));
            let settings = self.running()?.gateway.buckets.settings(old.id).await.unwrap_or_default();
            let policy = settings
                .documents
                .get("policy")
                .map(|text| Policy::parse(text, PolicyOf::Bucket(name.as_str())));
            if policy.is_some_and(|policy| policy.is_err()) {
                warnings.push(
                    "its bucket policy does not fit the new name, and denies everything until you replace it"
                        .to_owned(),
                );
            }
        }
        Ok(wire::RecoverBucketReply { name: name.to_string(), owner, warnings })
    }

    async fn deleted_bucket(&self, given: &BucketRef) -> Result<(BucketInfo, Timestamp), Status> {
        let mut found = self.deleted_buckets().await?;
        found
            .retain(|(info, _)| [BucketRef::Id(info.id), BucketRef::Name(info.name.clone())].contains(given));
        if found.len() > 1 {
            let ids = found
                .iter()
                .map(|(info, time)| format!("{} (deleted {})", BucketRef::Id(info.id), time.rfc3339()));
            let ids = listed(&Vec::from_iter(ids));
            return Err(Status::failed_precondition(format!(
                "several deleted buckets were named {given}; choose one of {ids}"
            )));
        }
        let missing =
            || format!("there is no deleted bucket {given} to recover; see `ashlar bucket list --deleted`");
        found.pop().ok_or_else(|| Status::not_found(missing()))
    }

    /// Each with the time of its deletion.
    pub(super) async fn deleted_buckets(&self) -> Result<Vec<(BucketInfo, Timestamp)>, Status> {
        let rows = self.running()?.system_query(ask::BucketRows).await?;
        Ok(rows
            .into_iter()
            .filter_map(|row| row.deletion().map(|deletion| (row.info, deletion.time)))
            .collect())
    }
}
