//! Slots that have to move: begun, followed and ended by the node that leads group 0.
//!
//! ```text
//! begin (map) -> fence (all groups) -> look for shards that have not followed (all groups) -> end (map)
//!                                        '- queues them for repair, which the groups' leaders work off
//! ```
//! All that has to survive is in the map and in the groups: a new leader looks again, and each step may be done twice. A group
//! without a majority holds up the ends of moves, not the making of shards.

use super::{give_way, groups, older_maps::OlderMaps};
use crate::context::Context;
use ashlar_catalog::command::{
    Command, FEATURE_LEVEL_UPKEEP, FencePg, PartitionCommand, SupersededSlot, Walk,
};
use ashlar_datapath::{
    Displaced,
    planted::{Plant, planted},
};
use ashlar_member::cluster::error::ChangeError;
use ashlar_placement::{ClusterMap, Drive, DriveState, Phase, begin_moves, end_moves, is_placed_on};
use ashlar_types::{DriveId, GroupId, Interval, MapEpoch, PgId, SlotIndex};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks while there is nothing to move.
const INTERVAL: Duration = Duration::from_secs(2);
/// Between two looks for shards that have not followed: so many times what the last one took. A look gives way to clients by itself,
/// and a drive that clients write to takes several.
const LOOK_FACTOR: u32 = 1;
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(300);
const DEADLINE: Duration = Duration::from_secs(10);

/// What this node knows since it leads group 0.
#[derive(Default)]
struct Moves {
    /// The map in which there is nothing to begin.
    settled: Option<MapEpoch>,
    /// Since when drives do not answer.
    away: BTreeMap<DriveId, Duration>,
    /// Of these, those that are too many to count as lost.
    too_many: Vec<DriveId>,
    fenced: BTreeSet<(GroupId, PgId, Interval)>,
    /// Drives to be left that no chunk names any more.
    empty: BTreeSet<DriveId>,
    leaving: BTreeSet<DriveId>,
    older_maps: OlderMaps,
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let mut moves = Moves::default();
    while let Some(context) = node.upgrade() {
        let clock = Arc::clone(&context.member.env.clock);
        let begun = clock.monotonic();
        let mut pause = INTERVAL;
        if context.member.leads(GroupId::SYSTEM) {
            match moves.go_on(&context).await {
                Ok(true) => {
                    let took = clock.monotonic().saturating_sub(begun);
                    pause = (took * LOOK_FACTOR).clamp(INTERVAL, LOOK_PAUSE_MAX);
                }
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "moves of shards wait for the map"),
            }
        } else {
            moves = Moves::default();
        }
        drop(context);
        clock.sleep(pause).await;
    }
}

impl Moves {
    /// Whether there is anything to move.
    async fn go_on(&mut self, context: &Context) -> Result<bool, ChangeError> {
        self.count_lost(context).await?;
        let epoch = context.member.map.borrow().epoch;
        if self.settled != Some(epoch) {
            let begin = |map: &mut ClusterMap| {
                // Groups of an older level have no rows for shards that move.
                if map.phase == Phase::Ready && map.feature_level >= FEATURE_LEVEL_UPKEEP {
                    begin_moves(map);
                }
                Ok::<_, ChangeError>(())
            };
            self.settled = Some(context.member.change_map(begin).await?.epoch);
        }
        let map = Arc::clone(&context.member.map.borrow());
        if Some(map.epoch) < self.settled {
            // Word of it has not come back yet.
            return Ok(false);
        }
        let moving: BTreeMap<PgId, Interval> = map
            .pgs
            .iter()
            .filter(|(_, pg)| pg.slots.iter().any(|slot| slot.next.is_some()))
            .map(|(id, pg)| (*id, pg.interval))
            .collect();
        let is_done = |drive: &Drive| drive.state == DriveState::Out && drive.capacity_bytes == 0;
        let left = map.drives.iter().filter(|(id, drive)| map.is_leaving(**id) && !is_done(drive));
        let leaving: BTreeSet<DriveId> = left.map(|(id, _)| *id).collect();
        if self.leaving != leaving {
            self.older_maps.since(map.epoch, context.member.env.clock.monotonic());
            self.empty.retain(|drive| leaving.contains(drive));
            self.leaving = leaving;
        }
        let to_empty: BTreeSet<DriveId> = self.leaving.difference(&self.empty).copied().collect();
        if map.feature_level < FEATURE_LEVEL_UPKEEP || (moving.is_empty() && to_empty.is_empty()) {
            return Ok(false);
        }
        self.fence(context, &map, &moving).await;
        let no_older_maps = !to_empty.is_empty() && self.older_maps.are_gone(&context.member).await;
        let wanted = |pg: PgId| !to_empty.is_empty() || moving.contains_key(&pg);
        let Some(found) = look(context, wanted).await else { return Ok(true) };
        tracing::info!(shards = found.shards, placement_groups = moving.len(), "shards that have to move");

        let is_fenced = |pg: PgId, interval: Interval| {
            let mut holding = map.groups.keys().filter(|group| **group != GroupId::SYSTEM);
            holding.all(|group| self.fenced.contains(&(*group, pg, interval)))
        };
        let done: Vec<(PgId, Interval)> = moving
            .into_iter()
            .filter(|(pg, interval)| !found.pgs.contains(pg) && is_fenced(*pg, *interval))
            .collect();
        let emptied: Vec<DriveId> = to_empty
            .into_iter()
            .filter(|drive| no_older_maps && !found.drives.contains(drive) && !is_placed_on(&map, *drive))
            .collect();
        if done.is_empty() && emptied.is_empty() {
            return Ok(true);
        }
        let end = |map: &mut ClusterMap| {
            for (pg, interval) in &done {
                end_moves(map, *pg, *interval);
            }
            for drive in &emptied {
                // One that is lost may come back.
                let drained = |drive: &&mut Drive| drive.state != DriveState::Lost;
                if let Some(drive) = map.drives.get_mut(drive).filter(drained) {
                    drive.state = DriveState::Out;
                    // So that later leaders need not look again.
                    drive.capacity_bytes = 0;
                }
            }
            Ok::<_, ChangeError>(())
        };
        context.member.change_map(end).await?;
        for drive in &emptied {
            tracing::info!(%drive, "no object has a shard on this drive any more");
        }
        self.empty.extend(emptied);
        Ok(true)
    }

    async fn count_lost(&mut self, context: &Context) -> Result<(), ChangeError> {
        let (map, now) = (Arc::clone(&context.member.map.borrow()), context.member.env.clock.monotonic());
        if map.feature_level < FEATURE_LEVEL_UPKEEP {
            return Ok(());
        }
        let (wall, out_after) = (
            context.member.env.clock.wall().0,
            context.member.upkeep.out_after(context.member.times.lost_after),
        );
        let answers = |drive: DriveId| context.member.health.answers(&map, drive);
        // Those that are away on purpose have all of their time again afterwards.
        let is_missed = |drive: DriveId| {
            let node = map.drives.get(&drive).map(|drive| drive.node);
            !answers(drive) && !node.is_some_and(|node| context.member.upkeep.is_expected(node, wall))
        };
        self.away.retain(|drive, _| is_missed(*drive));
        for drive in map.drives.keys().filter(|drive| is_missed(**drive)) {
            self.away.entry(*drive).or_insert(now);
        }
        let away: BTreeSet<DriveId> = self
            .away
            .iter()
            .filter(|(_, since)| now.saturating_sub(**since) >= out_after)
            .map(|(drive, _)| *drive)
            .collect();
        let mut next = ClusterMap::clone(&map);
        let too_many = ashlar_placement::count_lost(&mut next, &away, answers);
        if !too_many.is_empty() && too_many != self.too_many {
            tracing::error!(
                drives = ?too_many,
                "more is away than parity makes good: look for a common cause. These drives are waited for, not replaced"
            );
        }
        self.too_many = too_many;
        if next != *map {
            let count = |map: &mut ClusterMap| {
                ashlar_placement::count_lost(map, &away, answers);
                Ok::<_, ChangeError>(())
            };
            context.member.change_map(count).await?;
        }
        Ok(())
    }

    /// From here on no group takes a write whose shards are where the moving slots were.
    async fn fence(&mut self, context: &Context, map: &ClusterMap, moving: &BTreeMap<PgId, Interval>) {
        self.fenced.retain(|(_, pg, interval)| moving.get(pg) == Some(interval));
        for group in groups(context).into_iter().filter(|group| *group != GroupId::SYSTEM) {
            for (pg, interval) in moving {
                if self.fenced.contains(&(group, *pg, *interval)) {
                    continue;
                }
                let Some(fence) = fence(map, *pg) else { continue };
                let command = Command::Partition(PartitionCommand::FencePg(fence));
                match context.member.metadata.propose(group, None, command, DEADLINE).await {
                    Ok(Ok(_)) => drop(self.fenced.insert((group, *pg, *interval))),
                    Ok(Err(refusal)) => tracing::warn!(%group, ?refusal, "a fence was refused"),
                    Err(error) => {
                        tracing::debug!(%group, %error, "moves cannot end before this group takes fences");
                        break;
                    }
                }
            }
        }
    }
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

/// All that has not followed yet; `None`: a group did not answer, so that it is not known.
async fn look(context: &Context, wanted: impl Fn(PgId) -> bool) -> Option<Displaced> {
    let (mut found, mut is_whole) = (Displaced::default(), true);
    if planted(Plant::MovedUnseen) {
        return Some(found);
    }
    for group in groups(context).into_iter().filter(|group| *group != GroupId::SYSTEM) {
        let mut at = Walk::Begin;
        while at != Walk::Ended {
            let began = context.member.env.clock.monotonic();
            match context.member.store.queue_displaced(group, at, &wanted).await {
                Ok((displaced, next)) => {
                    found.add(displaced);
                    at = next;
                    give_way(context, began).await;
                }
                Err(error) => {
                    tracing::debug!(%group, %error, "shards that have to move are looked for again later");
                    is_whole = false;
                    break;
                }
            }
        }
    }
    is_whole.then_some(found)
}
