//! Telling metadata about shards that a reader found missing or corrupt.
//!
//! Lost drives are not reported: they are repaired by slot.

use crate::store::Core;
use ashlar_catalog::{ask, command::PartitionCommand};
use ashlar_runtime::ClockExt;
use ashlar_types::{BucketId, ChunkId, DriveId, GroupId, MissingSlot, ObjectKey, ShardId, ShardOwner};
use std::sync::Arc;

/// The object that a damaged slot belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) group: GroupId,
    pub(crate) bucket: BucketId,
    pub(crate) key: ObjectKey,
    /// `None` if the shards were written for parts: which, the shards themselves know.
    pub(crate) owner: Option<ShardOwner>,
}

impl Subject {
    /// Whether metadata confirms that the object no longer has the chunk, whose shards may then have been collected.
    #[ashlar_runtime::boxed]
    pub(crate) async fn has_dropped(&self, core: &Core, chunk: ChunkId) -> bool {
        let Some(owner) = self.owner else { return false };
        let query = ask::Chunk { bucket: self.bucket, key: self.key.clone(), owner, chunk };
        matches!(core.ask(self.group, query).await, Ok(None))
    }
}

/// A damaged slot, and where others of its chunk may be asked.
pub(crate) struct Damaged {
    pub(crate) slot: MissingSlot,
    pub(crate) others: Vec<(DriveId, ShardId)>,
}

/// Reports in the background, unless it was done lately or too much was.
pub(crate) fn report(core: &Arc<Core>, subject: &Subject, damaged: Damaged) {
    let slot = damaged.slot;
    if !core.reporter.admit((slot.chunk, slot.slot), core.now()) {
        core.metrics.suppressed_reports.increment(1);
        return;
    }
    let tasks = core.env.tasks.clone();
    // Bounded by the deadlines of its calls.
    tasks.spawn("report-slot", tell(Arc::clone(core), subject.clone(), damaged)).detach();
}

async fn tell(core: Arc<Core>, subject: Subject, damaged: Damaged) {
    let owner = match subject.owner {
        Some(owner) => Some(owner),
        None => owner_of(&core, &damaged.others).await,
    };
    let Some(owner) = owner else {
        tracing::info!(chunk = %damaged.slot.chunk, "cannot report a damaged shard: its owner is unknown");
        return;
    };
    let (slot, key) = (damaged.slot, subject.key.clone());
    let query = ask::Chunk { bucket: subject.bucket, key, owner, chunk: slot.chunk };
    match core.ask(subject.group, query).await {
        Ok(Some(_)) => {}
        // The version was deleted while it was read, and its garbage is being collected: nothing is damaged.
        Ok(None) => return,
        Err(error) => return tracing::info!(%error, "cannot report a damaged shard"),
    }
    core.metrics.reported_slots.increment(1);
    tracing::warn!(
        key = %subject.key,
        chunk = %slot.chunk,
        slot = %slot.slot,
        "found a damaged shard; reporting it for repair"
    );
    let command = PartitionCommand::ReportSlots {
        bucket: subject.bucket,
        key: subject.key,
        owner,
        slots: vec![damaged.slot],
    };
    if let Err(error) = core.propose(subject.group, None, command).await {
        tracing::info!(%error, "cannot report a damaged shard");
    }
}

/// The owner of a chunk, a version or a part, as one of its shards says.
async fn owner_of(core: &Core, shards: &[(DriveId, ShardId)]) -> Option<ShardOwner> {
    for (drive, shard) in shards {
        let stat = core.shards.stat(*drive, *shard);
        if let Ok(Ok(Some(stat))) = core.env.clock.timeout(core.settings.open_deadline, stat).await {
            return Some(stat.meta.owner);
        }
    }
    None
}
