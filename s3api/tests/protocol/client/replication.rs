//! A replication service that keeps documents and takes every message.

use ashlar_s3api::{
    error::S3Result,
    replication::{Arrival, ReplicationService},
};
use ashlar_types::{
    BodyFrame, BucketId, ObjectError,
    replication::{Envelope, Message, Receipt, Rules},
    service::BucketInfo,
};
use futures_util::StreamExt;
use std::{collections::BTreeMap, sync::Mutex};

/// A message, its envelope, and the bytes that followed them.
pub(crate) type Received = (Message, Option<Envelope>, Vec<u8>);

#[derive(Debug, Default)]
pub(crate) struct Documents {
    documents: Mutex<BTreeMap<BucketId, Option<String>>>,
    last: Mutex<Option<Received>>,
}

impl Documents {
    pub(crate) fn take_received(&self) -> Option<Received> {
        self.last.lock().unwrap().take()
    }
}

#[async_trait::async_trait]
impl ReplicationService for Documents {
    async fn configure(&self, bucket: &BucketInfo, configuration: Option<(Rules, String)>) -> S3Result<()> {
        self.documents.lock().unwrap().insert(bucket.id, configuration.map(|(_, document)| document));
        Ok(())
    }

    async fn configuration(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError> {
        Ok(self.documents.lock().unwrap().get(&bucket.id).cloned().flatten())
    }

    async fn receive(&self, mut arrival: Arrival) -> Result<Receipt, ObjectError> {
        let mut bytes = Vec::new();
        while let Some(frame) = arrival.body.next().await {
            if let BodyFrame::Data(data) = frame.map_err(ObjectError::Body)? {
                bytes.extend_from_slice(&data);
            }
        }
        *self.last.lock().unwrap() = Some((arrival.message, arrival.envelope, bytes));
        Ok(Receipt::Done)
    }
}
