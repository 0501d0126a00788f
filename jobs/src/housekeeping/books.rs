//! The leader of each group compares all that the group names with what the drives say that they have: weekly, and after a drive
//! has come back.

use super::{give_way, groups};
use crate::context::Context;
use ashlar_catalog::command::{FEATURE_LEVEL_UPKEEP, Walk};
use ashlar_datapath::Compared;
use ashlar_types::{DriveId, GroupId, ObjectError};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks at whether something is due.
const INTERVAL: Duration = Duration::from_secs(5);

/// What this node knows since it leads its groups.
#[derive(Default)]
struct Books {
    /// When a group was compared last, and how often drives had come back by then.
    compared: BTreeMap<GroupId, (Duration, u64)>,
    away: BTreeSet<DriveId>,
    returns: u64,
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let mut books = Books::default();
    while let Some(context) = node.upgrade() {
        let clock = Arc::clone(&context.member.env.clock);
        books.look(&context).await;
        drop(context);
        clock.sleep(INTERVAL).await;
    }
}

impl Books {
    async fn look(&mut self, context: &Context) {
        let map = Arc::clone(&context.member.map.borrow());
        let away: BTreeSet<DriveId> =
            map.drives.keys().copied().filter(|drive| !context.member.health.answers(&map, *drive)).collect();
        if !self.away.is_subset(&away) {
            self.returns += 1;
        }
        self.away = away;
        if map.feature_level < FEATURE_LEVEL_UPKEEP {
            return;
        }
        let led: BTreeSet<GroupId> = groups(context)
            .into_iter()
            .filter(|group| *group != GroupId::SYSTEM && context.member.leads(*group))
            .collect();
        self.compared.retain(|group, _| led.contains(group));
        for group in led {
            let now = context.member.env.clock.monotonic();
            // A new leader does not know when the last one looked: its week begins with its election.
            let (last, returns) = *self.compared.entry(group).or_insert((now, self.returns));
            if now.saturating_sub(last) < context.member.times.books && returns == self.returns {
                continue;
            }
            match compare(context, group).await {
                Ok(compared) => {
                    self.compared.insert(group, (now, self.returns));
                    if compared.queued > 0 {
                        tracing::warn!(%group, chunks = compared.chunks, queued = compared.queued, "slots were found that have to be repaired");
                    }
                }
                Err(error) => tracing::debug!(%group, %error, "the books of a group are compared later"),
            }
        }
    }
}

async fn compare(context: &Context, group: GroupId) -> Result<Compared, ObjectError> {
    let (mut all, mut at) = (Compared::default(), Walk::Begin);
    while at != Walk::Ended && context.member.leads(group) {
        let began = context.member.env.clock.monotonic();
        let (compared, next) = context.member.store.compare(group, at).await?;
        all.add(compared);
        at = next;
        give_way(context, began).await;
    }
    Ok(all)
}
