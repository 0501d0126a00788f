//! Feature levels. A run begins at the highest one, like a new cluster, unless it tests the upgrade.
//!
//! An upgrade begins at the first level and takes one step at a time under the usual faults, so that snapshots, restarts
//! and lagging replicas meet both sides of every level. As in a real cluster, the map is raised first, then the groups.

use super::caller::{Caller, Pace};
use crate::Settings;
use ashlar_catalog::{
    ask,
    command::{Command, SystemCommand},
};
use ashlar_runtime::sync::lock;
use ashlar_types::{FEATURE_LEVEL, FEATURE_LEVEL_FIRST, GroupId, MapEpoch};
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

const POLL: Duration = Duration::from_millis(500);

pub(crate) struct Levels {
    /// Between two steps of an upgrade. `None`: the run is not one.
    step: Option<Duration>,
    /// The level that each group has acknowledged.
    reached: Mutex<BTreeMap<GroupId, u32>>,
}

impl Levels {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { step: settings.upgrades.then(|| settings.length / FEATURE_LEVEL), reached: Mutex::default() }
    }

    pub(crate) fn is_upgrade(&self) -> bool {
        self.step.is_some()
    }

    /// The group is at least at this level.
    fn of(&self, group: GroupId) -> u32 {
        lock(&self.reached).get(&group).copied().unwrap_or(FEATURE_LEVEL_FIRST)
    }

    pub(crate) fn is_raised(&self, group: GroupId) -> bool {
        self.of(group) > FEATURE_LEVEL_FIRST
    }

    pub(crate) fn is_highest(&self, group: GroupId) -> bool {
        self.of(group) == FEATURE_LEVEL
    }

    /// The level that the cluster should have at this time of the run.
    fn due(&self, now: Duration) -> u32 {
        let is_due = |level: &u32| self.step.is_none_or(|step| now >= step * (level - FEATURE_LEVEL_FIRST));
        (FEATURE_LEVEL_FIRST..=FEATURE_LEVEL).rfind(is_due).unwrap_or(FEATURE_LEVEL_FIRST)
    }
}

impl Caller {
    /// Raises the map and the groups whenever a level is due, until all have the highest.
    pub(super) async fn raise_levels(&mut self) {
        loop {
            let level = self.shared.levels.due(self.shared.now());
            let groups = (0..=self.shared.groups).map(GroupId);
            let behind: Vec<_> = groups.filter(|group| self.shared.levels.of(*group) < level).collect();
            if behind.is_empty() && level == FEATURE_LEVEL {
                return;
            }
            if !behind.is_empty() && self.raise_map(level).await {
                for group in behind {
                    self.raise_group(group, level).await;
                }
            }
            self.env.clock.sleep(POLL).await;
        }
    }

    /// Whether the map has the level now.
    async fn raise_map(&mut self, level: u32) -> bool {
        let Some(Some(known)) = self.ask(GroupId::SYSTEM, ask::Map).await else { return false };
        if known.feature_level >= level {
            return true;
        }
        let mut next = known.clone();
        (next.epoch, next.feature_level) = (MapEpoch(known.epoch.0 + 1), level);
        let replace = Command::System(SystemCommand::replace_map(&known, &next));
        matches!(self.propose(GroupId::SYSTEM, replace, Pace::Usual).await, Ok(Ok(_)))
    }

    async fn raise_group(&mut self, group: GroupId, level: u32) {
        if let Ok(Ok(_)) = self.propose(group, Command::SetFeatureLevel { level }, Pace::Usual).await {
            let mut reached = lock(&self.shared.levels.reached);
            let reached = reached.entry(group).or_insert(level);
            *reached = level.max(*reached);
        }
    }

    /// At the end of every run, the map and all groups have the highest level.
    pub(super) async fn check_levels(&self) {
        for group in (0..=self.shared.groups).map(GroupId) {
            let levels = loop {
                let map = self.ask(GroupId::SYSTEM, ask::Map).await.flatten();
                if let Some((map, state)) = map.zip(self.ask(group, ask::GroupState).await) {
                    break (map.feature_level, state.feature_level);
                }
                self.env.clock.sleep(POLL).await;
            };
            if levels != (FEATURE_LEVEL, FEATURE_LEVEL) {
                self.odd(format!("the map and group {group} end at the feature levels {levels:?}"));
            }
        }
    }
}
