//! Decides the owner of every key after a restore or a recovery, in which a group may have forgotten slices.

use super::{RangeError, SplitBucket, bucket::WRONG_ANSWER};
use ashlar_catalog::{
    MetadataError,
    command::{Done, Refusal},
    ranges::{Directory, Holding, HomeCommand, KeySpan, RangeDone, ShareCommand, decide_owners},
};
use ashlar_types::GroupId;
use futures_util::future::join_all;
use std::collections::BTreeMap;

const DROPPED_AT_ONCE: u32 = 1000;

impl SplitBucket<'_> {
    /// Whether a member was restored or recovered since the last check. Members that do not respond are skipped.
    #[ashlar_runtime::boxed]
    pub async fn needs_check(&self, directory: &Directory) -> Result<bool, MetadataError> {
        let members = Vec::from_iter(directory.members.keys().copied());
        let (former, brief) = (self.former_members_in(directory), self.briefly());
        let asking =
            members.iter().map(|group| if former.contains(group) { &brief } else { self }.state(*group));
        let states = join_all(Vec::from_iter(asking)).await;
        let mut differs = false;
        for (group, state) in members.into_iter().zip(states) {
            let Ok(state) = state else { continue };
            match state.and_then(|state| state.share) {
                Some(share) if share.is_unchecked => return Ok(true),
                Some(share) => {
                    differs |= !share.keys.spans_of(Holding::Owned).eq(directory.owners.spans_of(Some(group)))
                }
                // A group that has lost its whole share cannot know it.
                None if directory.members[&group] || directory.owners.has(Some(group)) => return Ok(true),
                None => {}
            }
        }
        let is_same = |now: std::sync::Arc<Directory>| now.generation == directory.generation;
        Ok(differs && directory.is_settled() && self.live_directory().await?.is_some_and(is_same))
    }

    /// Needs every group of the cluster, because the home may have forgotten members. `abandoned`: lost ranges that
    /// continue empty in the home.
    #[ashlar_runtime::boxed]
    pub async fn check(&self, abandoned: &[KeySpan]) -> Result<(), RangeError> {
        let generation = self.tell_home(HomeCommand::BeginCheck).await?;
        let groups = Vec::from_iter(
            self.router.direct.map().groups.keys().copied().filter(|id| *id != GroupId::SYSTEM),
        );
        let inspecting = Vec::from_iter(
            groups.iter().map(|group| self.tell(*group, ShareCommand::Inspect { generation })),
        );
        let mut shares = BTreeMap::new();
        for (inspected, group) in join_all(inspecting).await.into_iter().zip(groups) {
            match inspected {
                Ok(Done::Range(RangeDone::Share(share))) => drop(shares.insert(group, *share)),
                Ok(_) => return Err(WRONG_ANSWER),
                Err(RangeError::Refused(_, Refusal::NoSuchBucket | Refusal::BucketSealed)) => {}
                Err(error) => return Err(error),
            }
        }
        let mut owners = decide_owners(&shares);
        for span in abandoned {
            if owners.is_all(span, None) {
                owners.set(span, Some(self.home));
            }
        }
        let members = Vec::from_iter(shares.into_keys());
        for group in &members {
            self.tell(
                *group,
                ShareCommand::Assign { generation, owned: owners.spans_of(Some(*group)).collect() },
            )
            .await?;
        }
        for group in &members {
            self.repeat(*group, ShareCommand::Drop { generation, limit: DROPPED_AT_ONCE }).await?;
        }
        self.tell_home(HomeCommand::EndCheck { generation, owners, members }).await?;
        self.finish_changes().await
    }
}
