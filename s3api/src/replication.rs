//! Replication as clients and other stores see it: its document, its rights and its requests. The node stores the rules
//! and sends the versions, behind [`ReplicationService`].

pub(crate) mod admission;
pub mod document;
pub mod plain;
mod rights;
pub mod wire;

pub use admission::{Terms, check_time, retagged};
pub use rights::BucketRights;

use crate::error::S3Result;
use ashlar_types::{
    BodyStream, ObjectError, ObjectKey,
    replication::{Envelope, Message, Receipt, Rules},
    service::BucketInfo,
};
use async_trait::async_trait;
use std::{fmt, sync::Arc};

/// A message for one key of a destination, from a sender who may replicate to it.
pub struct Arrival {
    pub bucket: Arc<BucketInfo>,
    pub key: ObjectKey,
    pub terms: Terms,
    pub message: Message,
    /// `None`: the sender is below feature level 6.
    pub envelope: Option<Envelope>,
    pub body: BodyStream,
}

#[async_trait]
pub trait ReplicationService: fmt::Debug + Send + Sync + 'static {
    /// Checks the author's rights and every destination, then stores the rules with their document. `None` removes them.
    async fn configure(&self, bucket: &BucketInfo, configuration: Option<(Rules, String)>) -> S3Result<()>;

    async fn configuration(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError>;

    async fn receive(&self, arrival: Arrival) -> Result<Receipt, ObjectError>;
}
