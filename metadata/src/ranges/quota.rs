//! Distributes the quota of a split bucket among its groups.
//!
//! ```text
//! BeginRound (home; no new slice) -> Freeze (all; exact usage) -> Grant (all) -> EndRound (home)
//! ```
//! All allowances are withdrawn before any is granted, so their sum never exceeds the quota. The group that ran out gets
//! half of what is free, so a bucket that fills up needs few rounds. The next write repeats a round that broke off.

use super::{RangeError, SplitBucket, bucket::WRONG_ANSWER};
use ashlar_catalog::{
    command::Done,
    query::Counters,
    ranges::{HomeCommand, RangeDone, ShareCommand, Usage},
};
use ashlar_types::{GroupId, service::Quota};
use futures_util::future::try_join_all;

impl SplitBucket<'_> {
    /// Distributes the quota if a member has no allowance, so that its next write needs no other group.
    #[ashlar_runtime::boxed]
    pub async fn prepare_allowances(&self) -> Result<(), RangeError> {
        if self.state(self.home).await?.is_none_or(|home| home.quota == Quota::default()) {
            return Ok(());
        }
        for (group, state) in self.states().await?.answers {
            if state.share.is_some_and(|share| share.allowance.extra == Quota::default()) {
                return self.request_allowance(group, Usage { bytes: 1, objects: 1 }).await.map(drop);
            }
        }
        Ok(())
    }

    /// Returns `false` if the quota has no room for the growth, and `true` if the write should be tried again.
    pub(super) async fn request_allowance(&self, group: GroupId, needed: Usage) -> Result<bool, RangeError> {
        let states = self.states().await?;
        let used = Usage::from(states.answers.values().map(|state| state.counters).sum::<Counters>());
        match (states.answers.get(&group), states.answers.get(&self.home)) {
            (Some(own), _) if own.has_room(needed) => return Ok(true),
            (_, Some(home)) if states.is_exact && !used.may_grow(needed, home.quota) => return Ok(false),
            _ => {}
        }
        let result = match self.tell_home(HomeCommand::BeginRound).await {
            Ok(round) => {
                let result = self.distribute(round, group, needed).await;
                // A round that is not ended runs out.
                drop(self.tell_home(HomeCommand::EndRound(round)).await);
                result
            }
            Err(error) => Err(error),
        };
        result.or_else(|error| if error.is_contention() { Ok(true) } else { Err(error) })
    }

    async fn distribute(&self, round: u64, requester: GroupId, needed: Usage) -> Result<bool, RangeError> {
        self.finish_changes().await?;
        let directory = self.settled_directory().await?;
        // Writes that the last round has refused must not each begin another.
        let Some(state) = self.state(requester).await?.filter(|state| !state.has_room(needed)) else {
            return Ok(true);
        };
        let (quota, quota_revision) = (state.quota, state.share.unwrap_or_default().quota_revision);
        let members = self.members_in(&directory);
        let freezing = Vec::from_iter(
            members.iter().map(|group| self.tell(*group, ShareCommand::Freeze { round, quota_revision })),
        );
        let mut used = Usage::default();
        for done in try_join_all(freezing).await? {
            let Done::Range(RangeDone::Usage(usage)) = done else { return Err(WRONG_ANSWER) };
            used = used.plus(usage);
        }
        let now = self.live_directory().await?;
        if now.is_none_or(|now| now.generation != directory.generation || self.members_in(&now) != members) {
            return Ok(true);
        }
        let fits = used.may_grow(needed, quota);
        let reserved = if fits { needed } else { Usage::default() };
        let granting = Vec::from_iter(members.iter().map(|group| {
            let portion = |max: Option<u64>, used: u64, reserved: u64| {
                let free = max?.checked_sub(used)?;
                let each = (free - reserved) / 2 / members.len() as u64;
                Some(if *group == requester { free - each * (members.len() as u64 - 1) } else { each })
            };
            let extra = Quota {
                bytes: portion(quota.bytes, used.bytes, reserved.bytes),
                objects: portion(quota.objects, used.objects, reserved.objects),
            };
            self.tell(*group, ShareCommand::Grant { round, quota_revision, extra })
        }));
        try_join_all(granting).await?;
        Ok(fits)
    }
}
