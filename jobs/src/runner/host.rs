//! What the runner needs from its node. A simulation provides it too.

use super::{JobError, Record, Scope, Spec};
use ashlar_proto::admin as wire;
use ashlar_runtime::Env;
use ashlar_types::Timestamp;
use async_trait::async_trait;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    No,
    /// The node has not read the pauses since it started.
    Unknown,
    /// `None`: until an operator resumes the job.
    Until(Option<Timestamp>),
    /// Until an operator confirms a restore.
    Held,
}

#[async_trait]
pub trait Host: Sized + Send + Sync + 'static {
    fn env(&self) -> &Env;

    /// The numbers of the groups or drives that this node works for now; 0 stands for the node.
    fn instances(&self, scope: Scope) -> Vec<u32>;

    /// Whether `instances` has this one. Asked before every step, so it is cheap.
    fn has_instance(&self, scope: Scope, instance: u32) -> bool;

    fn pause(&self, job: &Spec<Self>) -> Pause;

    /// Leaves clients their share after a step that took so long.
    async fn rest(&self, took: Duration);

    /// Whether records of the job can be stored now.
    fn stores(&self, job: &Spec<Self>) -> bool;

    /// The record that was stored last, by any node.
    async fn load(&self, job: &Spec<Self>, instance: u32) -> Result<Option<Record>, JobError>;

    async fn store(&self, job: &Spec<Self>, instance: u32, record: &Record) -> Result<(), JobError>;

    /// Receives the table at every tick.
    fn publish(&self, rows: &[wire::Job]);
}
