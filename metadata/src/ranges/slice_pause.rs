//! Pauses all slices while a backup or a scan reads one group after another, and proves afterwards that none moved.
//! Otherwise keys could go from a group that is still to be read to one that was read already.

use super::Router;
use ashlar_catalog::{
    Ask, MetadataApi, MetadataError, ask,
    command::{Command, PartitionCommand},
    ranges::{
        Activity, RangeAnswer, RangeQuery,
        planted::{Plant, planted},
    },
};
use ashlar_runtime::RngExt;
use ashlar_types::GroupId;
use futures_util::future::{join_all, try_join_all};
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The pause of a node that has died ends after this time.
pub(super) const PAUSE_MS: u64 = 30_000;
pub(super) const RENEWAL: Duration = Duration::from_secs(10);
pub(super) const POLL: Duration = Duration::from_millis(20);

/// Dropping it ends the pause.
pub struct SlicePause {
    router: Arc<Router>,
    groups: Vec<GroupId>,
    seen: Vec<Activity>,
    _running: oneshot::Sender<()>,
}

impl Router {
    /// Returns when no slice is in progress. `groups`: those that the caller will read.
    pub async fn stand_still(
        self: &Arc<Self>,
        mut groups: Vec<GroupId>,
        deadline: Duration,
    ) -> Result<SlicePause, MetadataError> {
        groups.retain(|group| *group != GroupId::SYSTEM);
        let (mut seen, end) =
            (self.activity(&groups, deadline).await?, self.env.clock.monotonic() + deadline);
        let homes = homes(&groups, &seen);
        let (running, ended) = oneshot::channel();
        if !homes.is_empty() {
            let holder = self.env.rng.u64();
            self.pause_slices(&homes, holder, PAUSE_MS).await;
            self.env.tasks.spawn("pause-slices", Arc::clone(self).keep_paused(homes, holder, ended)).detach();
            seen = self.activity(&groups, deadline).await?;
        }
        while let Some(index) = seen.iter().position(|activity| activity.is_moving) {
            if self.env.clock.monotonic() >= end {
                return Err(MetadataError::Unavailable {
                    group: groups[index],
                    reason: "a move of keys has not finished",
                });
            }
            self.env.clock.sleep(POLL).await;
            seen[index] = self.activity(&groups[index..=index], deadline).await?[0];
        }
        Ok(SlicePause { router: Arc::clone(self), groups, seen, _running: running })
    }

    async fn keep_paused(
        self: Arc<Self>,
        homes: Vec<GroupId>,
        holder: u64,
        mut ended: oneshot::Receiver<()>,
    ) {
        loop {
            tokio::select! {
                biased;
                _ = &mut ended => break,
                () = self.env.clock.sleep(RENEWAL) => self.pause_slices(&homes, holder, PAUSE_MS).await,
            }
        }
        self.pause_slices(&homes, holder, 0).await;
    }

    /// A failure can only make the proof fail.
    pub(super) async fn pause_slices(&self, homes: &[GroupId], holder: u64, for_ms: u64) {
        let command = Command::Partition(PartitionCommand::PauseSlices { holder, for_ms });
        join_all(Vec::from_iter(
            homes.iter().map(|home| self.direct.propose(*home, None, command.clone(), RENEWAL)),
        ))
        .await;
    }

    pub(super) async fn activity(
        &self,
        groups: &[GroupId],
        deadline: Duration,
    ) -> Result<Vec<Activity>, MetadataError> {
        if !self.can_split() || planted(Plant::MovesUnnoticed) {
            return Ok(vec![Activity::default(); groups.len()]);
        }
        let question = || ask::Ranges { query: RangeQuery::Activity };
        let asking = Vec::from_iter(groups.iter().map(|group| self.direct.ask(*group, question(), deadline)));
        let unpack = |answer| {
            if let RangeAnswer::Activity(is) = answer { Ok(is) } else { Err(MetadataError::WrongAnswer) }
        };
        try_join_all(asking).await?.into_iter().map(unpack).collect()
    }
}

/// The groups that are the home of a split bucket.
pub(super) fn homes(groups: &[GroupId], seen: &[Activity]) -> Vec<GroupId> {
    groups.iter().zip(seen).filter(|(_, is)| is.has_split_buckets).map(|(id, _)| *id).collect()
}

impl SlicePause {
    /// Whether every key has stayed in its group, and none can be in a group that the caller did not read.
    #[ashlar_runtime::boxed]
    pub async fn has_held(&self, deadline: Duration) -> Result<bool, MetadataError> {
        let now = self.router.activity(&self.groups, deadline).await?;
        let has_all_groups = self.router.map().group_count() as usize == self.groups.len();
        let is_same = |(now, seen): (&Activity, &Activity)| {
            now.changes == seen.changes && (has_all_groups || !now.has_split_buckets)
        };
        Ok(now.iter().zip(&self.seen).all(is_same))
    }
}
