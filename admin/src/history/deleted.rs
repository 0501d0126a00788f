//! Lists and recovers deleted buckets.

use super::{parse_bucket, refused};
use crate::{Admin, bucket, pages};
use ashlar_catalog::ask;
use ashlar_member::text::listed;
use ashlar_proto::admin as wire;
use ashlar_s3api::administration::Work;
use ashlar_types::{ObjectError, Timestamp, history::BucketRef, service::BucketInfo};
use futures_util::future::join_all;
use tonic::Status;

const PAGE: usize = 100;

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
        let old = self.deleted_bucket(&given).await?;
        let name = if request.name.is_empty() { old.name.clone() } else { bucket(&request.name)? };
        let owner = if request.owner.is_empty() { old.owner.clone() } else { request.owner };
        if name.is_directory() != old.name.is_directory() {
            return Err(Status::invalid_argument(
                "both names, or neither, must be those of a directory bucket",
            ));
        }
        if name != old.name || owner != old.owner {
            // Otherwise the caller could move the objects out of the reach of a Deny.
            self.check_denies_by_id(&[Work::Read], &old).await?;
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
        }
        Ok(wire::RecoverBucketReply { name: name.to_string(), owner, warnings })
    }

    async fn deleted_bucket(&self, given: &BucketRef) -> Result<BucketInfo, Status> {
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
        found.pop().map(|(info, _)| info).ok_or_else(|| Status::not_found(missing()))
    }

    /// Each with the time of its deletion.
    async fn deleted_buckets(&self) -> Result<Vec<(BucketInfo, Timestamp)>, Status> {
        let rows = self.running()?.system_query(ask::BucketRows).await?;
        Ok(rows
            .into_iter()
            .filter_map(|row| row.deletion().map(|deletion| (row.info, deletion.time)))
            .collect())
    }
}
