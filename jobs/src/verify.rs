//! Verifies some shards of a drive of this node, and queues the damaged ones for repair.

use crate::context::Context;
use ashlar_datapath::ShardError;
use ashlar_storage::{ScrubLimits, StoreError};
use ashlar_types::{DriveId, ShardId};
use std::collections::BTreeSet;

/// The result for one page of shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Where to continue; `None`: that was the last page.
    pub next: Option<ShardId>,
    pub shards: u64,
    pub bytes: u64,
    /// Shards that do not verify, or that the device does not read.
    pub damaged: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error("drive {0} is not open on this node; `ashlar status` shows the drives of each node")]
    NotHere(DriveId),
    #[error(transparent)]
    Drive(#[from] StoreError),
}

impl Context {
    #[ashlar_runtime::boxed]
    pub async fn verify(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limits: ScrubLimits,
    ) -> Result<Verified, VerifyError> {
        let store = self.member.drives.get(drive);
        let store = store.map_err(|_: ShardError| VerifyError::NotHere(drive))?;
        let page = store.scrub(after, limits).await?;
        let mut damaged: Vec<ShardId> = page.corrupt.iter().map(|unit| unit.shard).collect();
        damaged.extend(&page.unreadable);
        damaged.sort_unstable();
        damaged.dedup();
        let mut undescribed = BTreeSet::new();
        for shard in &damaged {
            let Ok(Some(stat)) = store.stat(*shard).await else {
                undescribed.insert(*shard);
                continue;
            };
            match self.member.store.report_damaged(drive, stat.meta).await {
                Ok(true) => tracing::warn!(%drive, %shard, "scrub found a damaged shard; repairing it"),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%drive, %shard, %error, "cannot queue a damaged shard for repair; the next scrub or read will")
                }
            }
        }
        if !undescribed.is_empty() {
            let shards = undescribed.len();
            match self.member.store.report_undescribed(drive, &undescribed).await {
                Ok(found) => {
                    tracing::warn!(%drive, shards, found, "damaged shards have unreadable headers; their objects were looked up in the metadata");
                }
                Err(error) => {
                    tracing::warn!(%drive, shards, %error, "cannot look up damaged shards with unreadable headers; the reconcile job will find them");
                }
            }
        }
        Ok(Verified {
            next: page.next,
            shards: page.shards,
            bytes: page.bytes,
            damaged: damaged.len() as u64,
        })
    }
}
