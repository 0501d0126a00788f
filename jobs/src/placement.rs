//! Placement: marks silent drives as lost, and begins, follows and ends the moves of slots. Runs on the leader of
//! group 0.
//!
//! ```text
//! begin (map) -> fence (all groups) -> scan for shards that have not followed (all groups) -> end (map)
//!                                        '- queues them; repair and rebalance work them off
//! ```
//! Everything that must survive is in the map and in the groups: a new leader finishes the scan from its stored
//! position and then scans again, and each step may be repeated.
//! A group without a majority delays the end of moves, not the rebuild of shards.

use crate::{
    abandoned::{self, Abandoned},
    context::Context,
    fences::Fences,
    move_scan::MoveScan,
    older_maps::OlderMaps,
    packed::{pack, unpack},
    records,
    runner::{Backlog, Batch, Job, JobError, Pacing, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::command::Walk;
use ashlar_member::{
    cluster::{error::ChangeError, hold::Hold},
    member::Member,
    ranges::SlicePause,
};
use ashlar_placement::{
    ClusterMap, DriveState, Moves, Phase, Space, add_placement_groups, begin_moves_within, end_moves,
    is_placed_on, widen_domains,
};
use ashlar_types::{DriveId, FailureDomain, Feature, GroupId, Interval, MapEpoch, PgId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Between two checks while there is nothing to move.
const INTERVAL: Duration = Duration::from_secs(2);
/// After a scan the job waits as long as the scan took, up to this.
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(300);
const DEADLINE: Duration = Duration::from_secs(10);
/// A scan queues shards for repair, so it does not wait long for a group or a slice.
const STANDSTILL_WITHIN: Duration = Duration::from_secs(3);
/// Between two writes of a scan's position. A shorter scan stores none.
const STORE_INTERVAL: Duration = Duration::from_secs(30);
const NAME: &str = "placement";

pub(crate) fn spec() -> Spec<Context> {
    let purpose =
        "marks silent drives as lost, and finds the shards that repair and rebalance have to relocate";
    Spec {
        pacing: Pacing::Scan,
        pausing: Pausing::Never,
        retry_max: INTERVAL,
        ..Spec::new(NAME, purpose, "shards", Scope::SystemLeader, |_, _, _| Placement::default())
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
    fences: Fences,
    /// Drives to be left that no chunk references any more.
    empty: BTreeSet<DriveId>,
    leaving: BTreeSet<DriveId>,
    older_maps: OlderMaps,
    scan: Option<Scan>,
    /// When the map was last checked for moves to begin.
    checked: Duration,
    /// Until when no scan begins, unless the map is newer than this.
    rest: Option<(MapEpoch, Duration)>,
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
    /// The moves that may be given up, because that is recorded.
    abandoned: Abandoned,
}

impl Inputs {
    fn of(member: &Member, abandoned: Abandoned) -> Self {
        let (map, health) = (member.map.borrow().clone(), &member.health);
        let is_placed = |group: &GroupId| {
            health.exposure(*group).is_some()
                && health.work(*group).is_some_and(|work| work.walked && work.crowded_slots == 0)
        };
        let is_narrow = map.live_profiles().any(|(_, profile)| profile.domain == FailureDomain::Drive);
        Self {
            abandoned,
            space: member.space(&map),
            moves: if member.restore_hold() == Hold::No { Moves::All } else { Moves::Rebuilds },
            is_placed: is_narrow
                && map.groups.keys().filter(|group| **group != GroupId::SYSTEM).all(is_placed),
        }
    }

    fn begin_moves(&self, map: &mut ClusterMap) {
        // Groups of an older level have no rows for shards that move.
        if map.phase == Phase::Ready
            && map.has(Feature::Repair)
            && abandoned::due(map).is_subset(&self.abandoned)
        {
            if map.has(Feature::MorePlacementGroups) && self.moves == Moves::All {
                add_placement_groups(map);
            }
            begin_moves_within(map, &self.space, self.moves);
            if self.is_placed && map.margin_domain() != FailureDomain::Drive {
                widen_domains(map);
            }
        }
    }
}

/// The moves that one version of the cluster map requires.
struct Wanted {
    map: Arc<ClusterMap>,
    groups: Vec<GroupId>,
    moving: BTreeMap<PgId, Interval>,
    abandoned: Abandoned,
    to_empty: BTreeSet<DriveId>,
    fence_failure: Option<String>,
}

/// One scan of all groups, with what was true when it began.
struct Scan {
    wanted: Wanted,
    /// The moves that all groups were fenced for.
    fenced: Vec<(PgId, Interval)>,
    no_older_maps: bool,
    began: Duration,
    stored: Duration,
    /// It began at the position of another leader's, so it proves nothing.
    is_resumed: bool,
    parts: MoveScan,
    /// `None`: keys may move between groups during the scan, so it proves nothing.
    still: Option<SlicePause>,
}

/// The map that a scan began with, and how far each group is.
type Position = Option<(MapEpoch, BTreeMap<GroupId, Walk>)>;

impl Job<Context> for Placement {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if self.scan.is_none() || context.now() >= self.checked + INTERVAL {
            self.checked = context.now();
            match (self.begin(context).await?, &mut self.scan) {
                (Some(wanted), Some(scan)) => scan.parts.cover(&wanted.groups, &wanted.moving),
                (Some(wanted), None)
                    if self
                        .rest
                        .is_some_and(|(epoch, until)| epoch == wanted.map.epoch && context.now() < until) =>
                {
                    return Ok(Step::Idle { again: INTERVAL });
                }
                (Some(wanted), None) => self.scan = Some(self.new_scan(context, wanted).await),
                (None, _) => {}
            }
        }
        if let Some(scan) = &mut self.scan {
            scan.parts.step(context).await?;
            if !scan.parts.is_done() {
                scan.store_if_due(context).await;
                return Ok(Step::More);
            }
        }
        let Some(scan) = self.scan.take() else {
            batch.done = std::mem::take(&mut self.left);
            return Ok(Step::Passed { again: INTERVAL });
        };
        if stored_position(context).is_some() {
            store_position(context, None).await?;
        }
        if let Some(failure) = scan.parts.failure {
            return Err(failure.into());
        }
        if scan.is_resumed {
            return Ok(Step::More);
        }
        let shards = scan.parts.found.shards;
        batch.done = std::mem::replace(&mut self.left, shards).saturating_sub(shards);
        tracing::info!(shards, placement_groups = scan.wanted.moving.len(), "shards left to rebuild or move");
        if let Some(still) = &scan.still
            && still.has_held(DEADLINE).await?
        {
            self.end(&context.member, &scan).await?;
        }
        let pause = context.now().saturating_sub(scan.began).clamp(INTERVAL, SCAN_PAUSE_MAX);
        self.rest = Some((scan.wanted.map.epoch, context.now() + pause));
        scan.wanted.fence_failure.map_or(Ok(Step::Passed { again: INTERVAL }), |failure| Err(failure.into()))
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        match &self.scan {
            Some(scan) if scan.parts.found.shards > self.left => Backlog::at_least(scan.parts.found.shards),
            Some(_) | None => Backlog::exactly(self.left),
        }
    }
}

fn stored_position(context: &Context) -> Position {
    unpack(&records::cached_setting(&context.member, NAME, 0)?.position)
}

async fn store_position(context: &Context, position: Position) -> Result<(), JobError> {
    records::store_setting(
        &context.member,
        NAME,
        0,
        &Record { position: pack(&position), ..Record::default() },
    )
    .await
}

impl Scan {
    async fn store_if_due(&mut self, context: &Context) {
        if context.now() >= self.stored + STORE_INTERVAL && context.has(Feature::JobRecords) {
            self.stored = context.now();
            if let Err(error) =
                store_position(context, Some((self.wanted.map.epoch, self.parts.positions()))).await
            {
                tracing::warn!(%error, "cannot store the position of a scan; a new leader would repeat more of it");
            }
        }
    }
}

impl Placement {
    async fn new_scan(&mut self, context: &Context, wanted: Wanted) -> Scan {
        let (Wanted { map, groups, moving, to_empty, .. }, began) = (&wanted, context.now());
        let is_fenced = |(pg, interval): &(PgId, Interval)| {
            groups.iter().all(|group| self.fences.has(*group, *pg, *interval))
        };
        let fenced = moving.iter().map(|(pg, interval)| (*pg, *interval)).filter(is_fenced).collect();
        let no_older_maps = !to_empty.is_empty() && self.older_maps.are_gone(&context.member).await;
        let to_empty = to_empty.iter().map(|drive| (*drive, !is_placed_on(map, *drive))).collect();
        let still = context.member.router.stand_still(groups.clone(), STANDSTILL_WITHIN).await.ok();
        let mut parts = MoveScan::new(context, groups, (moving, &wanted.abandoned), &to_empty).await;
        let resumed = stored_position(context).filter(|(epoch, _)| *epoch == map.epoch);
        resumed.iter().for_each(|(_, positions)| parts.resume(positions));
        Scan {
            fenced,
            no_older_maps,
            began,
            stored: began,
            is_resumed: resumed.is_some(),
            parts,
            still,
            wanted,
        }
    }

    /// Begins and fences the moves that the map calls for. `None`: there is nothing to scan for.
    async fn begin(&mut self, context: &Context) -> Result<Option<Wanted>, JobError> {
        let member = &context.member;
        self.count_lost(context).await?;
        let before = Arc::clone(&member.map.borrow());
        let (epoch, inputs) = (before.epoch, Inputs::of(member, abandoned::due(&before)));
        if self.settled.as_ref().is_none_or(|settled| (settled.0, &settled.1) != (epoch, &inputs)) {
            for given_up in &inputs.abandoned {
                abandoned::set(member, *given_up, true).await?;
            }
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
        if !map.has(Feature::Repair) || (moving.is_empty() && to_empty.is_empty()) {
            return Ok(None);
        }
        let groups: Vec<GroupId> =
            map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM).collect();
        let fence_failure = self.fences.add(member, &map, &groups, &moving).await;
        let abandoned = if to_empty.is_empty() { Abandoned::new() } else { abandoned::load(member).await? };
        Ok(Some(Wanted { map, groups, moving, abandoned, to_empty, fence_failure }))
    }

    /// Ends the moves, and takes out the drives, for which a complete scan has found nothing.
    async fn end(&mut self, member: &Member, scan: &Scan) -> Result<(), ChangeError> {
        let Scan {
            wanted: Wanted { map, to_empty, .. }, parts: MoveScan { found, .. }, no_older_maps, ..
        } = scan;
        let done: Vec<(PgId, Interval)> =
            scan.fenced.iter().copied().filter(|(pg, _)| !found.pgs.contains(pg)).collect();
        for &(pg, interval) in scan.wanted.abandoned.iter().filter(|_| *no_older_maps) {
            if map.pgs.get(&pg).is_none_or(|pg| pg.interval > interval) {
                abandoned::set(member, (pg, interval), false).await?;
            }
        }
        // A removed drive was down, so no write by an older map has put a shard on it.
        let is_safe_from_writes =
            |drive: DriveId| *no_older_maps || (map.is_removed(drive) && !member.health.answers(map, drive));
        let is_empty = |drive: &DriveId| {
            is_safe_from_writes(*drive) && !found.drives.contains(drive) && !is_placed_on(map, *drive)
        };
        let emptied: Vec<DriveId> = to_empty.iter().copied().filter(is_empty).collect();
        if done.is_empty() && emptied.is_empty() {
            return Ok(());
        }
        let inputs = Inputs::of(member, Abandoned::new());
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
        if !map.has(Feature::Repair) {
            return Ok(());
        }
        let (wall, out_after) = (
            context.member.env.clock.wall().0,
            context.member.upkeep.out_after(context.member.times.lost_after),
        );
        let answers = |drive: DriveId| context.member.health.answers(&map, drive);
        // A drive in maintenance or in a silent rack gets its full time again afterwards.
        let silent = ashlar_placement::unrebuilt_drives(&map, answers);
        let is_missed = |drive: DriveId| {
            let node = map.drives.get(&drive).map(|drive| drive.node);
            !answers(drive)
                && !silent.contains(&drive)
                && !node.is_some_and(|node| context.member.upkeep.is_expected(node, wall))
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
}
