//! Connects the runner to its node: leadership, drives, pauses, records and metrics.

use crate::{
    context::Context,
    metrics, pauses, records,
    runner::{Host, JobError, Pause, Record, Scope, Spec, State},
    scrub,
};
use ashlar_member::shards::drives::Drives;
use ashlar_proto::{admin as wire, node::DriveCondition};
use ashlar_runtime::Env;
use ashlar_types::{DriveId, Feature, GroupId};
use async_trait::async_trait;
use std::time::Duration;

#[async_trait]
impl Host for Context {
    fn env(&self) -> &Env {
        &self.member.env
    }

    fn instances(&self, scope: Scope) -> Vec<u32> {
        let mut all = match scope {
            Scope::LedGroup => self.groups().into_iter().map(|group| group.0).collect(),
            Scope::LocalDrive => self.member.drives.iter().map(|(drive, _)| drive.0).collect(),
            Scope::SystemLeader | Scope::Node => vec![0],
        };
        all.retain(|instance| self.has_instance(scope, *instance));
        all
    }

    fn has_instance(&self, scope: Scope, instance: u32) -> bool {
        let member = &self.member;
        match scope {
            Scope::LedGroup => GroupId(instance) != GroupId::SYSTEM && member.leads(GroupId(instance)),
            Scope::SystemLeader => member.leads(GroupId::SYSTEM),
            // A failed drive has a warning and an alert of its own.
            Scope::LocalDrive => member
                .drives
                .get(DriveId(instance))
                .is_ok_and(|store| Drives::health(&store).condition != DriveCondition::Failed),
            Scope::Node => true,
        }
    }

    fn pause(&self, job: &Spec<Self>) -> Pause {
        pauses::of(self, job)
    }

    async fn rest(&self, took: Duration) {
        self.member.store.rest(took).await;
    }

    fn stores(&self, job: &Spec<Self>) -> bool {
        job.name == scrub::NAME || self.has(Feature::JobRecords)
    }

    async fn load(&self, job: &Spec<Self>, instance: u32) -> Result<Option<Record>, JobError> {
        match job.scope {
            Scope::LocalDrive if job.name == scrub::NAME => Ok(self.scrub_file.record(instance)),
            Scope::LocalDrive | Scope::Node => Ok(records::load_file(&self.member, job.name, instance)),
            Scope::LedGroup | Scope::SystemLeader => {
                records::load_setting(&self.member, job.name, instance).await
            }
        }
    }

    async fn store(&self, job: &Spec<Self>, instance: u32, record: &Record) -> Result<(), JobError> {
        match job.scope {
            Scope::LocalDrive if job.name == scrub::NAME => Ok(self.scrub_file.store(instance, record)?),
            Scope::LocalDrive | Scope::Node => {
                Ok(records::store_file(&self.member, job.name, instance, record)?)
            }
            Scope::LedGroup | Scope::SystemLeader => {
                records::store_setting(&self.member, job.name, instance, record).await
            }
        }
    }

    fn publish(&self, rows: &[wire::Job]) {
        let node = self.member.identity.node;
        let troubled = rows.iter().filter(|row| State::of(row) >= State::Overdue);
        self.member.health.set_troubled_jobs(node, troubled.map(|row| row.name.clone()).collect());
        metrics::record(node, rows, self.member.env.clock.wall(), self.now());
    }
}
