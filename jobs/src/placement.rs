//! Placement: marks silent drives as lost, and begins, follows and ends the moves of slots. Runs on the leader of
//! group 0.
//!
//! ```text
//! begin (map) -> fence (all groups) -> scan for shards that have not followed (all groups) -> end (map)
//!                                        '- queues them; repair and rebalance work them off
//! ```
//! Everything that must survive is in the map and in the groups: a new leader scans again, and each step may be
//! repeated. A group without a majority delays the end of moves, not the rebuild of shards.

use crate::{
    context::Context,
    older_maps::OlderMaps,
    runner::{Backlog, Batch, Job, JobError, Pacing, Pausing, Scope, Spec, Step, Urgency},
    space,
};
use ashlar_catalog::command::{
    Command, FEATURE_LEVEL_UPKEEP, FencePg, PartitionCommand, SupersededSlot, Walk,
};
use ashlar_datapath::{
    Displaced,
    planted::{Plant, planted},
};
use ashlar_member::{
    cluster::{error::ChangeError, hold::Hold},
    member::Member,
};
use ashlar_placement::{
    ClusterMap, DriveState, Moves, Phase, Space, begin_moves_within, end_moves, is_placed_on, widen_domains,
};
use ashlar_types::{DriveId, FailureDomain, GroupId, Interval, MapEpoch, PgId, SlotIndex};
use async_trait::async_trait;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// Between two checks while there is nothing to move.
const INTERVAL: Duration = Duration::from_secs(2);
/// After a scan the job waits as long as the scan took, up to this.
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(300);
const DEADLINE: Duration = Duration::from_secs(10);

pub(crate) fn spec() -> Spec<Context> {
    let purpose =
        "marks silent drives as lost, and finds the shards that repair and rebalance have to relocate";
    Spec {
        pacing: Pacing::Scan,
        pausing: Pausing::Never,
        retry_max: INTERVAL,
        ..Spec::new("placement", purpose, "shards", Scope::SystemLeader, |_, _, _| Placement::default())
    }
}

/// What this node knows since it leads group 0.
#[derive(Default)]
struct Placement {
    /// The map in which there is nothing to begin, with what else the plan depended on.
    settled: Option<(MapEpoch, Inputs)>,
    /// Since when drives do not respond.
    down: BTreeMap<DriveId, Duration>,
    /// Of these, those that are too many to count as lost.
    too_many: Vec<DriveId>,
    fenced: BTreeSet<(GroupId, PgId, Interval)>,
    /// Drives to be left that no chunk references any more.
    empty: BTreeSet<DriveId>,
    leaving: BTreeSet<DriveId>,
    older_maps: OlderMaps,
    scan: Option<Scan>,
    /// Shards that the last complete scan found.
    left: u64,
}

/// The inputs of the placement plan besides the cluster map.
#[derive(Clone, PartialEq, Eq)]
struct Inputs {
    space: Space,
    moves: Moves,
    /// Every shard is on a drive of its placement group, or missing.
    is_placed: bool,
}

impl Inputs {
    fn of(member: &Member) -> Self {
        let (map, health) = (member.map.borrow().clone(), &member.health);
        let is_placed = |group: &GroupId| {
            health.exposure(*group).is_some()
                && health.work(*group).is_some_and(|work| work.walked && work.crowded_slots == 0)
        };
        let is_narrow = map.profiles.values().any(|profile| profile.domain == FailureDomain::Drive);
        Self {
            space: space::of(member, &map),
            moves: if member.restore_hold() == Hold::No { Moves::All } else { Moves::Rebuilds },
            is_placed: is_narrow
                && map.groups.keys().filter(|group| **group != GroupId::SYSTEM).all(is_placed),
        }
    }

    fn begin_moves(&self, map: &mut ClusterMap) {
        // Groups of an older level have no rows for shards that move.
        if map.phase == Phase::Ready && map.feature_level >= FEATURE_LEVEL_UPKEEP {
            begin_moves_within(map, &self.space, self.moves);
            if self.is_placed && map.margin_domain() != FailureDomain::Drive {
                widen_domains(map);
            }
        }
    }
}

/// One scan of all groups, with what was true when it began.
struct Scan {
    map: Arc<ClusterMap>,
    began: Duration,
    moving: BTreeMap<PgId, Interval>,
    to_empty: BTreeSet<DriveId>,
    no_older_maps: bool,
    /// The first is being scanned, from `at` on.
    groups: VecDeque<GroupId>,
    at: Walk,
    found: Displaced,
    /// A group was not scanned to its end, so nothing may be concluded from what was found.
    scan_failure: Option<String>,
    fence_failure: Option<String>,
}

#[async_trait]
impl Job<Context> for Placement {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let scan = match self.scan.take() {
            Some(scan) => Some(scan),
            None => self.begin(context).await?,
        };
        let Some(mut scan) = scan else {
            batch.done = std::mem::take(&mut self.left);
            return Ok(Step::Passed { again: INTERVAL });
        };
        scan.step(&context.member).await;
        if !scan.groups.is_empty() {
            self.scan = Some(scan);
            return Ok(Step::More);
        }
        if let Some(failure) = scan.scan_failure {
            return Err(failure.into());
        }
        let shards = scan.found.shards;
        batch.done = std::mem::replace(&mut self.left, shards).saturating_sub(shards);
        tracing::info!(shards, placement_groups = scan.moving.len(), "shards left to rebuild or move");
        self.end(&context.member, &scan).await?;
        let again = context.now().saturating_sub(scan.began).clamp(INTERVAL, SCAN_PAUSE_MAX);
        scan.fence_failure.map_or(Ok(Step::Passed { again }), |failure| Err(failure.into()))
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        match &self.scan {
            Some(scan) if scan.found.shards > self.left => Backlog::at_least(scan.found.shards),
            Some(_) | None => Backlog::exactly(self.left),
        }
    }
}

impl Scan {
    /// One page of the first group. A group that fails holds up no other.
    async fn step(&mut self, member: &Member) {
        if planted(Plant::MovedUnseen) {
            self.groups.clear();
        }
        let Some(&group) = self.groups.front() else { return };
        let wanted = |pg: PgId| !self.to_empty.is_empty() || self.moving.contains_key(&pg);
        match member.store.queue_displaced(group, self.at, wanted).await {
            Ok((displaced, next)) => {
                self.found.add(displaced);
                self.at = next;
            }
            Err(error) => {
                self.scan_failure =
                    Some(format!("cannot scan group {group} for shards to relocate: {error}"));
                self.at = Walk::Ended;
            }
        }
        if self.at == Walk::Ended {
            self.groups.pop_front();
            self.at = Walk::Begin;
        }
    }
}

impl Placement {
    /// Begins and fences the moves that the map calls for. `None`: there is nothing to scan for.
    async fn begin(&mut self, context: &Context) -> Result<Option<Scan>, ChangeError> {
        let (member, began) = (&context.member, context.now());
        self.count_lost(context).await?;
        // Separate statements: borrowing the map twice deadlocks if a writer comes in between.
        let epoch = member.map.borrow().epoch;
        let inputs = Inputs::of(member);
        if self.settled.as_ref().is_none_or(|settled| (settled.0, &settled.1) != (epoch, &inputs)) {
            let begin = |map: &mut ClusterMap| {
                inputs.begin_moves(map);
                Ok::<_, ChangeError>(())
            };
            self.settled = Some((member.change_map(begin).await?.epoch, inputs));
        }
        let map = Arc::clone(&member.map.borrow());
        if self.settled.as_ref().is_some_and(|(settled, _)| map.epoch < *settled) {
            // This node's copy of the map does not have the change yet.
            return Ok(None);
        }
        let moving = map.pgs.iter().filter(|(_, pg)| pg.slots.iter().any(|slot| slot.next.is_some()));
        let moving: BTreeMap<PgId, Interval> = moving.map(|(id, pg)| (*id, pg.interval)).collect();
        let left = map.drives.iter().filter(|(id, drive)| map.is_leaving(**id) && !drive.is_emptied());
        let leaving: BTreeSet<DriveId> = left.map(|(id, _)| *id).collect();
        if self.leaving != leaving {
            self.older_maps.since(map.epoch, context.now());
            self.empty.retain(|drive| leaving.contains(drive));
            self.leaving = leaving;
        }
        let to_empty: BTreeSet<DriveId> = self.leaving.difference(&self.empty).copied().collect();
        if map.feature_level < FEATURE_LEVEL_UPKEEP || (moving.is_empty() && to_empty.is_empty()) {
            return Ok(None);
        }
        let groups: VecDeque<GroupId> =
            map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM).collect();
        let fence_failure = self.fence(member, &map, &groups, &moving).await;
        let no_older_maps = !to_empty.is_empty() && self.older_maps.are_gone(member).await;
        let (at, found) = (Walk::Begin, Displaced::default());
        Ok(Some(Scan {
            map,
            began,
            moving,
            to_empty,
            no_older_maps,
            groups,
            at,
            found,
            scan_failure: None,
            fence_failure,
        }))
    }

    /// Ends the moves, and takes out the drives, for which a complete scan has found nothing.
    async fn end(&mut self, member: &Member, scan: &Scan) -> Result<(), ChangeError> {
        let Scan { map, found, no_older_maps, .. } = scan;
        let is_fenced = |pg: PgId, interval: Interval| {
            let mut holding = map.groups.keys().filter(|group| **group != GroupId::SYSTEM);
            holding.all(|group| self.fenced.contains(&(*group, pg, interval)))
        };
        let moving = scan.moving.iter().map(|(pg, interval)| (*pg, *interval));
        let done: Vec<(PgId, Interval)> =
            moving.filter(|(pg, interval)| !found.pgs.contains(pg) && is_fenced(*pg, *interval)).collect();
        // A removed drive was down, so no write by an older map has put a shard on it.
        let is_safe_from_writes =
            |drive: DriveId| *no_older_maps || (map.is_removed(drive) && !member.health.answers(map, drive));
        let is_empty = |drive: &DriveId| {
            is_safe_from_writes(*drive) && !found.drives.contains(drive) && !is_placed_on(map, *drive)
        };
        let emptied: Vec<DriveId> = scan.to_empty.iter().copied().filter(is_empty).collect();
        if done.is_empty() && emptied.is_empty() {
            return Ok(());
        }
        let inputs = Inputs::of(member);
        let end = |map: &mut ClusterMap| {
            for (pg, interval) in &done {
                end_moves(map, *pg, *interval);
            }
            for id in &emptied {
                // A lost drive may come back, and an operator may have kept a draining one during the scan.
                let is_leaving = map.is_leaving(*id);
                if let Some(drive) =
                    map.drives.get_mut(id).filter(|drive| is_leaving && drive.state != DriveState::Lost)
                {
                    drive.state = DriveState::Out;
                    // So that later leaders need not scan again.
                    drive.capacity_bytes = 0;
                }
            }
            // In the same change, so that no map between two batches looks like the end of the rebalance.
            inputs.begin_moves(map);
            Ok::<_, ChangeError>(())
        };
        member.change_map(end).await?;
        for drive in &emptied {
            tracing::info!(%drive, "no object has a shard on this drive any more");
        }
        self.empty.extend(emptied);
        Ok(())
    }

    /// Marks the drives that have been silent for `out-after` as lost, and those that are back as in use.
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
        // A drive in maintenance gets its full time again afterwards.
        let is_missed = |drive: DriveId| {
            let node = map.drives.get(&drive).map(|drive| drive.node);
            !answers(drive) && !node.is_some_and(|node| context.member.upkeep.is_expected(node, wall))
        };
        self.down.retain(|drive, _| is_missed(*drive));
        for drive in map.drives.keys().filter(|drive| is_missed(**drive)) {
            self.down.entry(*drive).or_insert(now);
        }
        let down: BTreeSet<DriveId> = self
            .down
            .iter()
            .filter(|(_, since)| now.saturating_sub(**since) >= out_after)
            .map(|(drive, _)| *drive)
            .collect();
        let mut next = ClusterMap::clone(&map);
        let too_many = ashlar_placement::count_lost(&mut next, &down, answers);
        if !too_many.is_empty() && too_many != self.too_many {
            tracing::error!(
                drives = ?too_many,
                "more drives are down than parity covers; not rebuilding them. Look for a common cause"
            );
        }
        self.too_many = too_many;
        if next != *map {
            let count = |map: &mut ClusterMap| {
                ashlar_placement::count_lost(map, &down, answers);
                Ok::<_, ChangeError>(())
            };
            context.member.change_map(count).await?;
        }
        Ok(())
    }

    /// From here on no group accepts a write whose shards are where the moving slots were. Returns why a group is
    /// not fenced.
    async fn fence(
        &mut self,
        member: &Member,
        map: &ClusterMap,
        groups: &VecDeque<GroupId>,
        moving: &BTreeMap<PgId, Interval>,
    ) -> Option<String> {
        self.fenced.retain(|(_, pg, interval)| moving.get(pg) == Some(interval));
        let mut failure = None;
        for &group in groups {
            for (pg, interval) in moving {
                if self.fenced.contains(&(group, *pg, *interval)) {
                    continue;
                }
                let Some(fence) = fence(map, *pg) else { continue };
                let command = Command::Partition(PartitionCommand::FencePg(fence));
                match member.metadata.propose(group, None, command, DEADLINE).await {
                    Ok(Ok(_)) => drop(self.fenced.insert((group, *pg, *interval))),
                    Ok(Err(refusal)) => failure = Some(format!("group {group} refused a fence: {refusal:?}")),
                    Err(error) => {
                        failure = Some(format!("moves cannot end until group {group} is fenced: {error}"));
                        break;
                    }
                }
            }
        }
        failure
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
