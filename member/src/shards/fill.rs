//! The state of a drive by its fill level and its reported condition.

use crate::shards::health::DriveHealth;
use ashlar_proto::node::DriveCondition;

/// A drive is nearly full from this percentage of its capacity; at 95 % it takes no new shards.
const NEARLY_FULL_PERCENT: u64 = 85;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriveSeen {
    Good,
    NearlyFull,
    Full,
    /// It no longer accepts writes, or is missing.
    Failed,
}

impl DriveSeen {
    pub fn of(health: DriveHealth) -> Self {
        let is_nearly_full = health.capacity_bytes > 0
            && u128::from(health.used_bytes) * 100
                >= u128::from(health.capacity_bytes) * u128::from(NEARLY_FULL_PERCENT);
        match health.condition {
            DriveCondition::Ok if is_nearly_full => Self::NearlyFull,
            DriveCondition::Ok => Self::Good,
            DriveCondition::Full => Self::Full,
            DriveCondition::Failed | DriveCondition::Unspecified => Self::Failed,
        }
    }
}
