//! Raises the groups that this node leads to the feature level of the cluster map. Then each is scanned once for
//! crowded shards, which had no rows below level 2, and for shards outside their placement group, which had none
//! below level 5.
//!
//! The scan begins when no gateway writes with a map of the old level any more: such a gateway makes no rows for
//! crowded shards, and what it writes behind the scan would never be checked.

use crate::{
    context::Context,
    older_maps::OlderMaps,
    runner::{Backlog, Batch, Job, JobError, Pacing, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_member::member::Member;
use ashlar_types::{Feature, GroupId, MapEpoch, ObjectError};
use std::{collections::BTreeSet, time::Duration};

/// Between two checks. A group that is raised and scanned is not asked again while this node leads it.
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "raises metadata groups to the feature level of the cluster after `upgrade finalize`";
    Spec {
        pacing: Pacing::Scan,
        pausing: Pausing::Never,
        retry_max: INTERVAL,
        ..Spec::new("upgrade", purpose, "groups", Scope::Node, |_, _, _| Levels::default())
    }
}

/// What this node has done since it leads its groups.
#[derive(Default)]
struct Levels {
    raised: BTreeSet<(GroupId, u32)>,
    scanned: BTreeSet<GroupId>,
    /// The level, and the first map seen with it.
    first_map: Option<(u32, MapEpoch)>,
    older_maps: OlderMaps,
    /// Groups that the last step left to scan.
    left: u64,
}

impl Job<Context> for Levels {
    /// One page of each group. A group that fails holds up no other.
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let map = context.member.map.borrow().clone();
        let (level, led) = (map.feature_level, context.led_groups());
        self.raised.retain(|(group, raised)| led.contains(group) && *raised == level);
        self.first_map = self.first_map.filter(|(seen, _)| *seen == level);
        self.scanned.retain(|group| led.contains(group) && self.first_map.is_some());
        let (mut failure, mut has_more) = (None, false);
        for group in &led {
            if !self.raised.contains(&(*group, level)) {
                match context.member.raise_level(*group).await {
                    Ok(()) => batch.done += u64::from(self.raised.insert((*group, level))),
                    Err(error) => failure = Some(format!("cannot raise group {group}: {error}")),
                }
            }
        }
        self.left = 0;
        if Feature::Repair.is_enabled_at(level) {
            self.older_maps.since(self.first_map.get_or_insert((level, map.epoch)).1, context.now());
            for group in led.into_iter().filter(|group| *group != GroupId::SYSTEM) {
                if self.raised.contains(&(group, level)) && !self.scanned.contains(&group) {
                    match self.scan(&context.member, group).await {
                        Ok(goes_on) => has_more |= goes_on,
                        Err(error) => {
                            failure = Some(format!("cannot scan group {group} for crowded shards: {error}"))
                        }
                    }
                    self.left += u64::from(!self.scanned.contains(&group));
                }
            }
        }
        match failure {
            _ if has_more => Ok(Step::More),
            Some(failure) => Err(failure.into()),
            None if self.left > 0 => Ok(Step::Idle { again: INTERVAL }),
            None => Ok(Step::Passed { again: INTERVAL }),
        }
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::exactly(self.left)
    }
}

impl Levels {
    /// One page. Returns whether the next can follow at once.
    async fn scan(&mut self, member: &Member, group: GroupId) -> Result<bool, ObjectError> {
        if member.store.is_walked(group).await? {
            self.scanned.insert(group);
            return Ok(false);
        }
        if !self.older_maps.are_gone(member).await {
            return Ok(false);
        }
        member.store.walk_crowded(group).await?;
        Ok(true)
    }
}
