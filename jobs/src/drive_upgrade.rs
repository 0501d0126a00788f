//! Moves the index of each drive from memory to the drive, once the cluster has reached feature level 5. A node upgrades
//! one drive at a time, because that needs some more memory while it runs.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Scope, Spec, Step, Urgency},
};
use ashlar_storage::DriveStore;
use ashlar_types::{DriveId, Feature};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "moves the index of each drive from memory to the drive after `upgrade finalize`";
    Spec::new("drive-upgrade", purpose, "drives", Scope::LocalDrive, |_, drive, _| Upgrade(DriveId(drive)))
}

struct Upgrade(DriveId);

impl Upgrade {
    fn waiting(&self, context: &Context) -> Option<DriveStore> {
        let store = context.member.drives.get(self.0).ok()?;
        (context.has(Feature::DriveIndex) && !store.is_upgraded()).then_some(store)
    }
}

impl Job<Context> for Upgrade {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if let Some(store) = self.waiting(context) {
            store.upgrade().await?;
            tracing::info!(drive = %self.0, shards = store.usage().shards, "the drive has format 3: its index is on the drive");
            batch.done = 1;
        }
        Ok(Step::Passed { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, context: &Context) -> Backlog {
        Backlog::exactly(self.waiting(context).is_some().into())
    }
}
