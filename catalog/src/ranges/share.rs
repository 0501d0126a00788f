//! The record that a split bucket has in each of its groups, and the settings that the home copies there.

use super::{
    map::RangeMap,
    planted::{Plant, planted},
    slice::Cursor,
};
use crate::{import::Import, retired::EventRecording, values::Counters};
use ashlar_types::{
    GroupId, Timestamp, Versioning, WriteEpoch,
    event::EventRule,
    lineage::LaneId,
    replication::{Destination, Rules},
    service::{BucketInfo, Quota},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// ```text
/// Absent -Take-> Incoming -last Take-> Owned -Seal-> Sealed -Drop-> Stale -last Drop-> Absent
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holding {
    #[default]
    Absent,
    Incoming,
    Owned,
    Sealed,
    Stale,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub keys: RangeMap<Holding>,
    /// The last slice or check that this group took part in.
    pub generation: u64,
    /// Commands of generations before this check are refused.
    pub check: u64,
    /// The reason why the slice of `generation` was not sealed.
    pub declined: Option<Obstacle>,
    pub sealed_at: Timestamp,
    /// The next row to take or to drop.
    pub cursor: Cursor,
    /// The revision of the settings, and the one at which the quota last changed.
    pub revision: u64,
    pub quota_revision: u64,
    /// Shards from before this write epoch of the home are refused.
    pub floor: WriteEpoch,
    pub allowance: Allowance,
    pub is_closing: bool,
    /// The group was restored or recovered, and serves no key until a check has compared all shares.
    pub is_unchecked: bool,
}

impl Share {
    pub fn owns(&self, key: &str) -> bool {
        !self.is_unchecked && self.keys.get(key) == Holding::Owned
    }

    /// Whether all its rows belong to keys that it owns.
    pub fn is_settled(&self) -> bool {
        !self.is_unchecked && self.keys.iter().all(|(_, is)| matches!(is, Holding::Absent | Holding::Owned))
    }

    /// Whether the key has rows here that may become, or have just been, the valid ones.
    pub fn is_in_transit(&self, key: &str) -> bool {
        self.is_unchecked || matches!(self.keys.get(key), Holding::Incoming | Holding::Sealed)
    }
}

/// The owner of each key, given the shares of all groups. The latest claim wins, and a sealed slice counts unless its
/// target has all of it.
pub fn decide_owners(shares: &BTreeMap<GroupId, Share>) -> RangeMap<Option<GroupId>> {
    let mut claims = Vec::new();
    for (group, share) in shares {
        let complete = share.keys.iter().filter(|(_, is)| matches!(is, Holding::Owned | Holding::Sealed));
        claims.extend(complete.map(|(span, is)| ((share.generation, is == Holding::Owned), *group, span)));
    }
    claims.sort_by_key(|(rank, ..)| *rank);
    if planted(Plant::OlderClaimWins) {
        claims.reverse();
    }
    let mut owners = RangeMap::new(None);
    claims.iter().for_each(|(_, group, span)| owners.set(span, Some(*group)));
    owners
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Obstacle {
    #[error("it does not own the keys")]
    NotOwned,
    #[error("old copies of moved shards wait for garbage collection, which takes one `read-grace`")]
    OldCopies,
    #[error("the job `upgrade` has not scanned it yet")]
    NotScanned,
    #[error("its clock is ahead of the target group's")]
    ClockAhead,
}

/// The amounts that a quota limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub bytes: u64,
    pub objects: u64,
}

impl From<Counters> for Usage {
    fn from(counters: Counters) -> Self {
        Self {
            bytes: counters.bytes + counters.upload_bytes,
            objects: counters.objects + counters.noncurrent,
        }
    }
}

impl Usage {
    /// An amount that does not grow may stay above its limit.
    pub fn may_grow(self, by: Self, limit: Quota) -> bool {
        let fits = |used: u64, by: u64, max: Option<u64>| {
            by == 0 || max.is_none_or(|max| used.saturating_add(by) <= max)
        };
        fits(self.bytes, by.bytes, limit.bytes) && fits(self.objects, by.objects, limit.objects)
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            objects: self.objects.saturating_add(other.objects),
        }
    }

    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            objects: self.objects.saturating_sub(other.objects),
        }
    }
}

/// A group's part of the quota. The allowances of all groups never add up to more than the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowance {
    pub round: u64,
    /// The usage when the round began, adjusted by every slice since.
    pub base: Usage,
    /// The growth that is allowed beyond `base`. `None`: no write may add anything.
    pub extra: Quota,
}

impl Allowance {
    /// Gives up what a slice has taken along, which may have been written since the round.
    pub(crate) fn release(&mut self, moved: Usage) {
        let beyond = moved.minus(self.base);
        self.base = self.base.minus(moved);
        self.extra.bytes = self.extra.bytes.map(|extra| extra.saturating_sub(beyond.bytes));
        self.extra.objects = self.extra.objects.map(|extra| extra.saturating_sub(beyond.objects));
    }

    pub(crate) fn limit(&self, quota: Quota) -> Quota {
        let limit = |base: u64, extra: Option<u64>| extra.map_or(0, |extra| base.saturating_add(extra));
        Quota {
            bytes: quota.bytes.map(|_| limit(self.base.bytes, self.extra.bytes)),
            objects: quota.objects.map(|_| limit(self.base.objects, self.extra.objects)),
        }
    }
}

/// Everything about a bucket that an apply depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub info: BucketInfo,
    pub versioning: Versioning,
    pub quota: Quota,
    pub recording: EventRecording,
    pub event_rules: Vec<EventRule>,
    pub replication: Option<Rules>,
    pub lanes: Vec<LaneName>,
    pub receives: bool,
    /// Only its runs, its options and whether it is running.
    pub import: Option<Import>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneName {
    pub id: LaneId,
    pub destination: Destination,
    pub created: Timestamp,
}

/// The state that the home sends to the other members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub settings: Settings,
    pub revision: u64,
    pub quota_revision: u64,
    pub is_closing: bool,
    pub floor: WriteEpoch,
    pub listened_until: Timestamp,
}
