//! Fences of moving placement groups. A fenced group accepts no write whose shards are where the moving slots were.

use ashlar_catalog::command::{Command, FencePg, PartitionCommand, SupersededSlot};
use ashlar_member::member::Member;
use ashlar_placement::ClusterMap;
use ashlar_types::{Feature, GroupId, Interval, PgId, SlotIndex};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const DEADLINE: Duration = Duration::from_secs(10);
/// Fences that are proposed to a group at a time.
const AT_ONCE: usize = 128;
/// Beside clients, the groups take their turns within this time, because each node has replicas of many.
const SPREAD: Duration = Duration::from_secs(2);

/// The fences that groups have committed for this node.
#[derive(Default)]
pub(crate) struct Fences(BTreeSet<(GroupId, PgId, Interval)>);

impl Fences {
    pub(crate) fn has(&self, group: GroupId, pg: PgId, interval: Interval) -> bool {
        self.0.contains(&(group, pg, interval))
    }

    /// Returns why a group is not fenced.
    pub(crate) async fn add(
        &mut self,
        member: &Member,
        map: &ClusterMap,
        groups: &[GroupId],
        moving: &BTreeMap<PgId, Interval>,
    ) -> Option<String> {
        self.0.retain(|(_, pg, interval)| moving.get(pg) == Some(interval));
        let fencing = groups.iter().enumerate().map(|(turn, &group)| {
            let unfenced = moving.iter().filter(|(pg, interval)| !self.has(group, **pg, **interval));
            let delay = SPREAD.mul_f64(turn as f64 / groups.len() as f64);
            fence_group(member, group, unfenced.filter_map(|(pg, _)| fence(map, *pg)).collect(), delay)
        });
        let (fencing, mut failure): (Vec<_>, _) = (fencing.collect(), None);
        for (fenced, why_not) in join_all(fencing).await {
            self.0.extend(fenced);
            failure = failure.or(why_not);
        }
        failure
    }
}

/// Returns the fences that the group has committed, and why it has not committed all.
async fn fence_group(
    member: &Member,
    group: GroupId,
    fences: Vec<FencePg>,
    delay: Duration,
) -> (Vec<(GroupId, PgId, Interval)>, Option<String>) {
    if !fences.is_empty() && member.store.is_background_throttled() {
        member.env.clock.sleep(delay).await;
    }
    let mut fenced = Vec::new();
    for fences in fences.chunks(AT_ONCE) {
        if let Err(failure) = propose(member, group, fences).await {
            return (fenced, Some(failure));
        }
        fenced.extend(fences.iter().map(|fence| (group, fence.pg, fence.interval)));
    }
    (fenced, None)
}

async fn propose(member: &Member, group: GroupId, fences: &[FencePg]) -> Result<(), String> {
    let commands = if member.has(Feature::FenceBatches) {
        vec![PartitionCommand::FencePgs(fences.to_vec())]
    } else {
        fences.iter().cloned().map(PartitionCommand::FencePg).collect()
    };
    let propose = |command| member.metadata.propose(group, None, Command::Partition(command), DEADLINE);
    for outcome in join_all(Vec::from_iter(commands.into_iter().map(propose))).await {
        outcome
            .map_err(|error| format!("moves cannot end until group {group} is fenced: {error}"))?
            .map_err(|refusal| format!("group {group} refused a fence: {refusal:?}"))?;
    }
    Ok(())
}

fn fence(map: &ClusterMap, pg: PgId) -> Option<FencePg> {
    let known = map.pgs.get(&pg)?;
    let quorum = map.profiles.get(&known.profile)?.ack_quorum();
    let left = known.slots.iter().zip(0_u8..).filter(|(slot, _)| slot.next.is_some());
    let superseded = left
        .filter_map(|(slot, index)| Some(SupersededSlot { slot: SlotIndex(index), drive: slot.current? }))
        .collect();
    Some(FencePg { pg, interval: known.interval, quorum, superseded })
}
