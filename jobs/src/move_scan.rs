//! One scan of all groups for the shards that have to follow moving slots or leave a drive. It queues them for repair.
//!
//! It reads only the moving placement groups, and for a drive that is to be emptied the index by drive. Where a group's
//! index may be incomplete, it reads all placement groups instead. Groups are scanned side by side.

use crate::{abandoned::Abandoned, context::Context, reconcile};
use ashlar_catalog::command::Walk;
use ashlar_datapath::{
    Displaced,
    planted::{Plant, planted},
};
use ashlar_member::cluster::hold::Hold;
use ashlar_types::{DriveId, Feature, GroupId, Interval, ObjectError, PgId, ShardId};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// Parts that one step advances, each for so long.
const PARTS_AT_ONCE: usize = 8;
const STEP_TIME: Duration = Duration::from_millis(200);
/// A part whose page fails so often in a row is given up, so that a group without a majority holds up no later scan.
const FAILURES_MAX: u32 = 3;

#[derive(Default)]
pub(crate) struct MoveScan {
    parts: VecDeque<Part>,
    /// The moves that it has parts for.
    covered: BTreeSet<(PgId, Interval)>,
    pub(crate) found: Displaced,
    /// A part was given up, so nothing may be concluded from what was found.
    pub(crate) failure: Option<String>,
}

struct Part {
    group: GroupId,
    source: Source,
    failures: u32,
}

enum Source {
    /// `None`: all placement groups.
    Pgs(Option<Arc<BTreeSet<PgId>>>, Walk),
    Drive(DriveId, Option<ShardId>),
}

/// Whether every shard of the group that is outside its placement group is in its index by drive.
async fn is_indexed(context: &Context, group: GroupId) -> bool {
    let member = &context.member;
    // The level is read before the walk, because reaching it begins the walk again.
    let Ok(state) = member.store.group_state(group).await else { return false };
    context.has(Feature::ChunkLayouts)
        && Feature::ChunkLayouts.is_enabled_at(state.feature_level)
        && member.restore_hold() == Hold::No
        && reconcile::is_current(context, group, &state)
        && member.store.is_walked(group).await == Ok(true)
}

impl MoveScan {
    /// `to_empty`: the drives to be left, each with whether no placement group has it any more.
    pub(crate) async fn new(
        context: &Context,
        groups: &[GroupId],
        (moving, abandoned): (&BTreeMap<PgId, Interval>, &Abandoned),
        to_empty: &BTreeMap<DriveId, bool>,
    ) -> Self {
        let mut scan =
            Self { covered: moving.iter().map(|(pg, at)| (*pg, *at)).collect(), ..Self::default() };
        let pgs = Arc::new(moving.keys().chain(abandoned.iter().map(|(pg, _)| pg)).copied().collect());
        let is_targeted = groups
            .iter()
            .map(|&group| async move { to_empty.is_empty() || is_indexed(context, group).await });
        let is_targeted: Vec<_> = is_targeted.collect();
        for (&group, is_targeted) in groups.iter().zip(join_all(is_targeted).await) {
            let drives = to_empty.iter().filter(|(_, is_unplaced)| is_targeted && **is_unplaced);
            let sources = drives.map(|(drive, _)| Source::Drive(*drive, None));
            let sources = sources.chain([Source::Pgs(is_targeted.then(|| Arc::clone(&pgs)), Walk::Begin)]);
            scan.parts.extend(sources.map(|source| Part { group, source, failures: 0 }));
        }
        scan
    }

    /// Also queues the shards of moves that have begun since, so that a rebuild need not wait for a long scan.
    pub(crate) fn cover(&mut self, groups: &[GroupId], moving: &BTreeMap<PgId, Interval>) {
        let new = moving.iter().filter(|(pg, interval)| self.covered.insert((**pg, **interval)));
        let pgs: Arc<BTreeSet<PgId>> = Arc::new(new.map(|(pg, _)| *pg).collect());
        for &group in groups.iter().filter(|_| !pgs.is_empty()) {
            self.parts.push_front(Part {
                group,
                source: Source::Pgs(Some(Arc::clone(&pgs)), Walk::Begin),
                failures: 0,
            });
        }
    }

    /// For each group that has placement groups left, the position before which it has none.
    pub(crate) fn positions(&self) -> BTreeMap<GroupId, Walk> {
        let mut positions = BTreeMap::new();
        for part in &self.parts {
            if let Source::Pgs(_, at) = part.source {
                positions.entry(part.group).and_modify(|twice| *twice = Walk::Begin).or_insert(at);
            }
        }
        positions
    }

    /// Skips what an earlier scan of the same moves had queued when it had these positions.
    pub(crate) fn resume(&mut self, positions: &BTreeMap<GroupId, Walk>) {
        for part in &mut self.parts {
            if let Source::Pgs(_, at) = &mut part.source {
                *at = positions.get(&part.group).copied().unwrap_or(Walk::Ended);
            }
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.parts.is_empty()
    }

    /// Fails if no part could advance; the next step retries their pages.
    pub(crate) async fn step(&mut self, context: &Context) -> Result<(), String> {
        if planted(Plant::MovedUnseen) {
            self.parts.clear();
        }
        let parts: Vec<_> = self
            .parts
            .drain(..self.parts.len().min(PARTS_AT_ONCE))
            .map(|part| part.advance(context))
            .collect();
        let (mut failure, mut has_advanced) = (None, false);
        for (mut part, found, result) in join_all(parts).await {
            self.found.add(found);
            has_advanced |= result.is_ok();
            match result {
                Ok(true) => self.parts.push_back(Part { failures: 0, ..part }),
                Ok(false) => {}
                Err(error) => {
                    part.failures += 1;
                    failure =
                        Some(format!("cannot scan group {} for shards to relocate: {error}", part.group));
                    if part.failures < FAILURES_MAX {
                        self.parts.push_back(part);
                    } else {
                        self.failure.clone_from(&failure);
                    }
                }
            }
        }
        failure.filter(|_| !has_advanced && !self.is_done()).map_or(Ok(()), Err)
    }
}

impl Part {
    /// The result says whether there is more.
    async fn advance(mut self, context: &Context) -> (Self, Displaced, Result<bool, ObjectError>) {
        let (mut found, end) = (Displaced::default(), context.now() + STEP_TIME);
        loop {
            let result = self.page(context, &mut found).await;
            if !matches!(result, Ok(true)) || context.now() >= end {
                return (self, found, result);
            }
        }
    }

    async fn page(&mut self, context: &Context, found: &mut Displaced) -> Result<bool, ObjectError> {
        let store = &context.member.store;
        match &mut self.source {
            Source::Pgs(pgs, at) => {
                let wanted = |pg| pgs.as_ref().is_none_or(|pgs| pgs.contains(&pg));
                let (displaced, next) = store.queue_displaced(self.group, *at, wanted).await?;
                found.add(displaced);
                *at = next;
                Ok(next != Walk::Ended)
            }
            Source::Drive(drive, after) => {
                let (displaced, next) = store.queue_displaced_on(self.group, *drive, *after).await?;
                found.add(displaced);
                *after = next;
                Ok(next.is_some())
            }
        }
    }
}
