//! A replication service that keeps documents and takes every message.

use ashlar_s3api::{
    error::S3Result,
    replication::{Arrival, ReplicationService},
};
use ashlar_types::{
    BucketId, ObjectError,
    replication::{Receipt, Rules},
    service::BucketInfo,
};
use std::{collections::BTreeMap, sync::Mutex};

#[derive(Debug, Default)]
pub(crate) struct Documents(Mutex<BTreeMap<BucketId, Option<String>>>);

#[async_trait::async_trait]
impl ReplicationService for Documents {
    async fn configure(&self, bucket: &BucketInfo, configuration: Option<(Rules, String)>) -> S3Result<()> {
        self.0.lock().unwrap().insert(bucket.id, configuration.map(|(_, document)| document));
        Ok(())
    }

    async fn configuration(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError> {
        Ok(self.0.lock().unwrap().get(&bucket.id).cloned().flatten())
    }

    async fn receive(&self, _: Arrival) -> Result<Receipt, ObjectError> {
        Ok(Receipt::Done)
    }
}
