//! Recovers a group from the tables of one replica, after the loss of its majority or from a backup.
//!
//! Numbers that the group issued after those tables were written may be known to clients, drives and other
//! groups. So every counter jumps past any value it can have reached, and earlier requests expire. A mark
//! warns later sweeps that orphan shards may belong to the lost metadata.

use super::{
    StateError, StateMachine,
    apply::{Apply, Halt},
    overlay::Overlay,
};
use crate::{
    planted::{Plant, planted},
    tables::{self, record::CounterRecord},
};
use ashlar_kv::{KeyRange, Table};
use ashlar_placement::ClusterMap;
use ashlar_types::{BucketId, Feature, GroupId, Sequence};

/// A group that gives out a thousand numbers a second is there after 12 days.
const JUMP: u64 = 1 << 30;
/// Nodes and drives are numbered for people: so many may have joined since.
const NODES: u32 = 100;
const DRIVES: u32 = 1_000;

/// The changes that a group gets when it restarts after a restore or recovery.
#[derive(Clone, Debug)]
pub struct Restart {
    /// The new cluster map. Only group 0 has one.
    pub map: Option<ClusterMap>,
    /// Settings that group 0 gets at once, if its feature level has settings.
    pub settings: Vec<(String, String)>,
    /// Added to every counter. Two restores of one backup need different ones.
    pub jump: u64,
    /// Buckets that were split, perhaps after these tables were written.
    pub split: Vec<BucketId>,
}

impl Default for Restart {
    fn default() -> Self {
        Self { map: None, settings: Vec::new(), jump: JUMP, split: Vec::new() }
    }
}

impl StateMachine {
    /// Recovers the group at `position` and persists the result.
    pub fn recover_group(&self, position: &[u8], restart: Restart) -> Result<(), StateError> {
        self.change(|cached, recent| {
            let mut apply = Apply::new(self.group, Overlay::new(&*self.kv, &self.gaps), cached, recent);
            if !planted(Plant::NumbersComeBack) {
                apply.recover_group(restart.map.as_ref().or(cached.map.as_deref()), restart.jump)?;
            }
            apply.end_archive();
            apply.open_gap()?;
            apply.suspend_shares(&restart.split)?;
            // The group reaches its map's level shortly after the map, and a backup may be taken in between.
            let level =
                restart.map.as_ref().map_or(0, |map| map.feature_level).max(cached.group.feature_level);
            for (name, value) in restart.settings.iter().filter(|_| Feature::Settings.is_enabled_at(level)) {
                if let Err(Halt::Failed(error)) = apply.put_setting(name, Some(value)) {
                    return Err(error);
                }
            }
            apply.map = restart.map;
            self.write(apply.finish(position, cached)?)?;
            Ok(())
        })?;
        self.persist()
    }
}

impl Apply<'_> {
    fn recover_group(&mut self, map: Option<&ClusterMap>, jump: u64) -> Result<(), StateError> {
        self.group.write_epoch.0 += jump;
        self.group.next_garbage += jump;
        self.group.revision.0 += jump;
        if self.id == GroupId::SYSTEM {
            self.group.next_bucket += jump;
        }
        // Rows that only newer releases know come with their level.
        if self.group.has(Feature::RecoveryMarks) {
            let last_node = map.and_then(|map| map.nodes.last_key_value()).map_or(0, |(id, _)| id.0);
            let last_drive = map.and_then(|map| map.drives.last_key_value()).map_or(0, |(id, _)| id.0);
            self.group.set_recovered(last_node + NODES, last_drive + DRIVES);
        }
        for row in self.keys(Table::Counters, &KeyRange::all(), usize::MAX)? {
            let bucket = row.first_chunk().copied().ok_or(StateError::Key { table: Table::Counters })?;
            let bucket = BucketId(u64::from_be_bytes(bucket));
            debug_assert_eq!(row, tables::bucket(bucket));
            let counters = self.counters(bucket)?;
            let next_sequence = Sequence(counters.next_sequence.0 + jump);
            self.put_counters(bucket, &CounterRecord { next_sequence, ..counters });
        }
        Ok(())
    }
}
