//! Event notifications as clients see them: names, rules and JSON. The node stores and delivers them, behind
//! [`EventService`].

mod json;
pub(crate) mod names;
pub(crate) mod rules;
pub(crate) mod seats;

pub(crate) use json::listened;
pub use json::{Dialect, Sender, event_id, message, test_message};
pub use names::name as event_name;

use ashlar_runtime::{ByteBudget, Reservation};
use ashlar_types::{
    ObjectError, ReadStream,
    event::{EventRule, ObjectEvent},
    service::BucketInfo,
};
use async_trait::async_trait;
use bytes::Bytes;
use std::fmt;

/// A registered target.
#[derive(Clone)]
pub struct TargetInfo {
    pub name: String,
    /// `webhook`, `kafka` or `nats`.
    pub kind: &'static str,
    pub dialect: Dialect,
    /// Of a webhook. It may contain a secret, so it is only compared.
    pub url: Option<String>,
    /// Object Lambda may not call it.
    pub events_only: bool,
}

impl TargetInfo {
    /// In MinIO's form, which `mc` and migrated configurations use.
    pub fn arn(&self) -> String {
        format!("arn:minio:sqs::{}:{}", self.name, self.kind)
    }

    /// Accepts `arn:PARTITION:SERVICE:REGION:NAME:KIND`, and AWS's forms, which end with the name.
    pub(crate) fn has_arn(&self, arn: &str) -> bool {
        match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, _, _, name, kind] if name == self.name && kind == self.kind => true,
            ["arn", partition, _, _, _, name] | ["arn", partition, _, _, _, "function", name] => {
                partition != "minio" && name == self.name
            }
            _ => false,
        }
    }
}

/// Errors of type `String` are for the node's log: they may name addresses.
#[async_trait]
pub trait EventService: fmt::Debug + Send + Sync + 'static {
    fn sender(&self) -> Result<Sender, ObjectError>;

    async fn targets(&self) -> Result<Vec<TargetInfo>, ObjectError>;

    /// Sends a message at once. Without one, only connects.
    async fn test(&self, target: &str, message: Option<Bytes>) -> Result<(), String>;

    /// Posts a document to a webhook, and returns its response unread.
    async fn call(&self, target: &str, document: Bytes) -> Result<http::Response<ReadStream>, String>;

    /// In force for every write that commits after the return.
    async fn set_rules(
        &self,
        bucket: &BucketInfo,
        rules: Vec<EventRule>,
        document: Option<String>,
    ) -> Result<(), ObjectError>;

    async fn document(&self, bucket: &BucketInfo) -> Result<Option<String>, ObjectError>;

    /// The events of one bucket, or of all, that commit after the return.
    async fn listen(&self, bucket: Option<&BucketInfo>) -> Result<Box<dyn Subscription>, ObjectError>;
}

#[async_trait]
pub trait Subscription: Send {
    /// The next events, in order for each bucket; none after a short wait. Fails if events were missed.
    /// More than a few come only with a reservation from `memory`, for which it never waits.
    async fn next(
        &mut self,
        memory: &ByteBudget,
    ) -> Result<(Vec<ObjectEvent>, Option<Reservation>), ObjectError>;
}
