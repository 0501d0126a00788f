//! Deletes a split bucket.
//!
//! ```text
//! BeginDelete (home) -> writes stop (all) -> all empty? -yes-> sealed (home) -> name freed -> purge (members, then home)
//!                                                 '-no-> writes continue (all)
//! ```

use super::{RangeError, SplitBucket};
use ashlar_catalog::{
    MetadataError,
    command::{Done, Outcome, PartitionCommand, Refusal},
    ranges::{
        HomeCommand, ShareCommand,
        planted::{Plant, planted},
    },
};

impl SplitBucket<'_> {
    /// `None`: versions are counted, but they may be deleted ones that a slice has not dropped yet.
    async fn is_empty(&self) -> Result<Option<bool>, MetadataError> {
        let mut states = self.states().await?;
        if planted(Plant::DeleteChecksHomeOnly) {
            states.answers.retain(|group, _| *group == self.home);
        }
        let is_empty = states.answers.values().all(|state| state.counters.versions() == 0);
        Ok((is_empty || states.is_exact).then_some(is_empty))
    }

    pub(super) async fn seal(&self) -> Result<Outcome, MetadataError> {
        let mut attempts = 0;
        while self.live_directory().await?.is_some() {
            self.pause(&mut attempts, "the bucket keeps changing").await?;
            // Checked first, so that a delete of a full bucket stops no write.
            if self.is_empty().await? == Some(false) {
                return Ok(Err(Refusal::BucketNotEmpty));
            }
            let decided = match self.tell_home(HomeCommand::BeginDelete).await {
                Ok(revision) => self.finish_delete(revision).await,
                Err(error) => Err(error),
            };
            match decided {
                Ok(true) => break,
                Err(RangeError::Refused(..)) => {}
                Ok(false) => return Ok(Err(Refusal::BucketNotEmpty)),
                Err(RangeError::Metadata(_)) => return Err(MetadataError::Ambiguous { group: self.home }),
            }
        }
        Ok(Ok(Done::Nothing))
    }

    /// Decides a delete that stopped writes at this revision. Returns whether the bucket is deleted.
    async fn finish_delete(&self, revision: u64) -> Result<bool, RangeError> {
        self.finish_changes().await?;
        let is_empty =
            !self.settled_directory().await?.owners.has(None) && self.is_empty().await? == Some(true);
        self.end_delete(revision, is_empty).await?;
        Ok(is_empty)
    }

    /// Allows writes again after a delete whose gateway has failed.
    pub async fn cancel_delete(&self, revision: u64) -> Result<(), RangeError> {
        self.end_delete(revision, false).await
    }

    async fn end_delete(&self, revision: u64, is_empty: bool) -> Result<(), RangeError> {
        self.tell_home(HomeCommand::EndDelete { revision, is_empty }).await?;
        self.finish_changes().await
    }

    /// The home is purged last, because it has the list of members.
    pub(super) async fn purge(&self, limit: u32) -> Result<Outcome, MetadataError> {
        let directory = self.directory().await?.filter(|directory| directory.is_deleted);
        let members = directory.map_or(Vec::new(), |directory| directory.members.keys().copied().collect());
        for group in members {
            if group != self.home && self.state(group).await?.is_some() {
                self.tell(group, ShareCommand::Purge { limit })
                    .await
                    .map_err(RangeError::into_unavailable)?;
                return Ok(Ok(Done::Purged { more: true }));
            }
        }
        let purge = PartitionCommand::PurgeBucket { bucket: self.id, limit };
        self.send_once(self.home, PartitionCommand::ForAllRanges(Box::new(purge))).await
    }
}
