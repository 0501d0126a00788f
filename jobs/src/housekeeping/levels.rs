//! Groups follow the feature level of the cluster map; then each is walked once for slots that stand crowded, which have
//! had no rows before.
//!
//! The walk begins when no gateway writes by a map of the old level any more: such a one makes no rows for crowded slots,
//! and what it writes behind the walk would never be looked at.

use super::{give_way, groups, older_maps::OlderMaps};
use crate::context::Context;
use ashlar_catalog::command::FEATURE_LEVEL_UPKEEP;
use ashlar_datapath::WalkStep;
use ashlar_types::{GroupId, MapEpoch};
use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks. A group that has followed, or was walked, is asked no more while this node leads it.
const INTERVAL: Duration = Duration::from_secs(1);
/// Steps of one group before the others have their turn.
const STEPS: usize = 10;

/// What this node has seen to since it leads its groups.
#[derive(Default)]
struct Levels {
    /// Groups at the level of the map.
    followed: BTreeSet<(GroupId, u32)>,
    walked: BTreeSet<GroupId>,
    /// The first map seen with the level.
    raised: Option<MapEpoch>,
    older_maps: OlderMaps,
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let mut levels = Levels::default();
    while let Some(context) = node.upgrade() {
        levels.look(&context).await;
        let clock = Arc::clone(&context.member.env.clock);
        drop(context);
        clock.sleep(INTERVAL).await;
    }
}

impl Levels {
    async fn look(&mut self, context: &Context) {
        let (level, epoch) = {
            let map = context.member.map.borrow();
            (map.feature_level, map.epoch)
        };
        let led: BTreeSet<GroupId> =
            groups(context).into_iter().filter(|group| context.member.leads(*group)).collect();
        self.followed.retain(|(group, followed)| led.contains(group) && *followed == level);
        self.walked.retain(|group| led.contains(group));
        for group in &led {
            if self.followed.contains(&(*group, level)) {
                continue;
            }
            match context.member.raise_level(*group).await {
                Ok(()) => drop(self.followed.insert((*group, level))),
                Err(error) => {
                    tracing::debug!(%error, %group, "the feature level could not be raised; trying again");
                }
            }
        }
        if level < FEATURE_LEVEL_UPKEEP {
            return;
        }
        self.older_maps.since(*self.raised.get_or_insert(epoch), context.member.env.clock.monotonic());
        for group in led.into_iter().filter(|group| *group != GroupId::SYSTEM) {
            if self.followed.contains(&(group, level)) && !self.walked.contains(&group) {
                self.walk(context, group).await;
            }
        }
    }

    /// Some steps, until the group is walked or cannot go on for now.
    async fn walk(&mut self, context: &Context, group: GroupId) {
        for _ in 0..STEPS {
            match context.member.store.is_walked(group).await {
                Ok(true) => {
                    self.walked.insert(group);
                    return;
                }
                Ok(false)
                    if !self.older_maps.are_gone(&context.member).await || !context.member.leads(group) =>
                {
                    return;
                }
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(%error, %group, "the walk for crowded slots waits");
                    return;
                }
            }
            let began = context.member.env.clock.monotonic();
            match context.member.store.walk_crowded(group).await {
                Ok(WalkStep::Ended) => tracing::info!(%group, "all chunks were looked at for crowded slots"),
                Ok(WalkStep::More { chunks }) => {
                    tracing::debug!(%group, chunks, "looked for crowded slots");
                    give_way(context, began).await;
                }
                Err(error) => {
                    tracing::debug!(%error, %group, "the walk for crowded slots waits");
                    return;
                }
            }
        }
    }
}
