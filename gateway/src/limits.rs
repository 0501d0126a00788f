//! The number of a user's buckets, and the rate limits of a bucket. The data path checks the other quotas.

use crate::gateway::Gateway;
use ashlar_s3api::actor::acting;
use ashlar_types::{
    BucketName, ObjectError,
    service::{BucketInfo, CreateBucket},
    tenant::{Limit, Limits},
};
use std::sync::Arc;
use tokio::sync::oneshot;

impl Gateway {
    /// Creates a bucket unless its owner has too many. Each node creates one at a time for such an owner.
    #[ashlar_runtime::boxed]
    pub async fn create_within_quota(
        self: Arc<Self>,
        create: CreateBucket,
    ) -> Result<BucketInfo, ObjectError> {
        let (store, tasks) = (&self.member.store, self.member.env.tasks.clone());
        let Some(max) = store.user_limits(&create.owner).await.get(Limit::Buckets) else {
            return self.buckets.create(create).await;
        };
        let turn = store.exclude_creation(&create.owner).await;
        // Some clients create their bucket again before every upload.
        let is_new = match self.buckets.get_fresh(&create.name).await {
            Err(ObjectError::NoSuchBucket) => true,
            found => found.map(|_| false)?,
        };
        if is_new
            && (self.buckets.has_deleted_too_many(&create.owner, max)
                || store.owned_buckets(&create.owner).await?.len() as u64 >= max)
        {
            return Err(ObjectError::TooManyBuckets);
        }
        // A client that disconnects must not leave a reserved name, which is not counted but completed later.
        let (done, result) = oneshot::channel();
        let creating = async move {
            let _ = done.send(acting(&create.owner.clone(), self.buckets.create(create)).await);
            drop(turn);
        };
        tasks.spawn("create-bucket", creating).detach();
        result.await.unwrap_or(Err(ObjectError::Ambiguous("the creation was interrupted")))
    }

    /// The rate limits of a bucket, by this node's copy of the directory.
    #[ashlar_runtime::boxed]
    pub async fn bucket_limits(&self, name: &BucketName) -> Result<Limits, ObjectError> {
        let info = self.buckets.get(name).await?;
        Ok(if info.settings.0 == 0 {
            Limits::default()
        } else {
            Limits::of_bucket(&self.buckets.settings(info.id).await?.documents)
        })
    }
}
