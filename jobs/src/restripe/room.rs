//! The space that re-striping may use, and what it waits for when that is taken.

use crate::{
    backup_grace::BackupGrace,
    totals::{GroupSizes, Sizes},
};
use ashlar_catalog::query::OldCopies;
use ashlar_member::{
    cluster::hold::{Hold, UNTIL_CONFIRMED},
    member::Member,
    text::listed,
};
use ashlar_placement::{
    ClusterMap,
    planted::{Plant, planted},
    survives_a_domain,
};
use ashlar_types::{DriveId, GroupId, ProfileId};
use std::collections::BTreeSet;

/// Old copies take at most so much of the capacity of the drives concerned.
pub const BUDGET_PERCENT: u64 = 10;
/// Nothing is re-encoded while the drives of the new profile are fuller.
pub const FULL_PERCENT: u64 = 85;

/// In bytes on drives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpaceEstimate {
    pub budget: u64,
    pub old_copies: u64,
    /// The capacity of the drives that take the new copies.
    pub capacity: u64,
    pub used: u64,
}

/// The space on drives that so many bytes take in a profile.
pub fn raw(map: &ClusterMap, profile: ProfileId, bytes: u64) -> u64 {
    let raw =
        map.profiles.get(&profile).map(|is| u128::from(bytes) * u128::from(is.slots()) / u128::from(is.k()));
    raw.map_or(0, |raw| u64::try_from(raw).unwrap_or(u64::MAX))
}

/// The bytes that a group has yet to re-encode.
pub fn left(map: &ClusterMap, group: &GroupSizes) -> u64 {
    map.closed_profiles().map(|profile| group.live(profile)).sum()
}

/// The space of a group's old copies, until garbage collection has deleted them.
fn held(map: &ClusterMap, old: &OldCopies) -> u64 {
    let former = old.former.iter().map(|(profile, bytes)| raw(map, *profile, *bytes));
    let closed = old.garbage.iter().filter(|(profile, _)| map.stage(**profile).is_some());
    former
        .chain(closed.filter_map(|(profile, size)| Some(size / u64::from(map.profiles.get(profile)?.k()))))
        .sum()
}

pub fn old_copies(map: &ClusterMap, sizes: &Sizes) -> u64 {
    sizes.groups.values().map(|group| held(map, &group.old)).sum()
}

/// The profile that replaces each closed one.
pub fn successors(map: &ClusterMap) -> impl Iterator<Item = ProfileId> {
    map.closed_profiles().filter_map(|id| Some(map.growth.retiring.get(&id)?.successor))
}

/// Names the drives that are down, if there are any.
pub fn awaited_drives(member: &Member, map: &ClusterMap) -> Option<String> {
    let down =
        Vec::from_iter(member.health.absent_drives(map).into_iter().filter(|drive| !map.is_removed(*drive)));
    (!down.is_empty()).then(|| format!("these drives to return or be replaced: {}", listed(&down)))
}

/// Why no new copy can be written safely now.
pub(super) fn unsafe_place(member: &Member, map: &ClusterMap) -> Option<String> {
    let mut open = successors(map).filter(|id| map.stage(*id).is_none()).peekable();
    (open.peek().is_some() && open.all(|id| !member.store.has_safe_place(id))).then(|| {
        let otherwise = if successors(map).all(|id| survives_a_domain(map, id)) {
            "space on the drives, or for a rebalance"
        } else {
            "more drives or nodes, or for a narrower profile"
        };
        let awaited = awaited_drives(member, map).unwrap_or_else(|| otherwise.into());
        format!("new copies need all their shards, spread over the failure domains; waiting for {awaited}")
    })
}

impl SpaceEstimate {
    pub fn of(member: &Member, map: &ClusterMap, sizes: &Sizes) -> Self {
        let drives: BTreeSet<DriveId> = successors(map).flat_map(|id| map.drives_of(id)).collect();
        let reported = || drives.iter().filter_map(|drive| member.health.drive(*drive));
        let capacity: u64 = reported().map(|drive| drive.capacity_bytes).sum();
        Self {
            budget: if planted(Plant::OldCopiesUnlimited) {
                capacity
            } else {
                capacity / 100 * BUDGET_PERCENT
            },
            old_copies: old_copies(map, sizes),
            capacity,
            used: reported().map(|drive| drive.used_bytes).sum(),
        }
    }

    pub fn limit(&self) -> u64 {
        self.capacity / 100 * FULL_PERCENT
    }

    /// The bytes of objects that a group may re-encode now, given its present `old` copies. The groups with work share
    /// the room that was left when `sizes` were collected, so together they stay within it.
    pub(super) fn allowance(&self, map: &ClusterMap, sizes: &Sizes, group: GroupId, old: &OldCopies) -> u64 {
        let room = self.budget.saturating_sub(self.old_copies).min(self.limit().saturating_sub(self.used));
        let working = sizes.groups.values().filter(|group| left(map, group) > 0).count().max(1) as u64;
        let before = sizes.groups.get(&group).map_or(0, |group| held(map, &group.old));
        let own = room.div_ceil(working).saturating_sub(held(map, old).saturating_sub(before));
        let profiles = map.closed_profiles().chain(successors(map)).filter_map(|id| map.profiles.get(&id));
        profiles
            .map(|profile| own.div_ceil(profile.slots().into()) * u64::from(profile.k()))
            .min()
            .unwrap_or(0)
    }

    /// Why nothing is re-encoded or retired now, unless the reason is a pause or a single object.
    pub fn obstacle(&self, member: &Member, map: &ClusterMap, sizes: &Sizes) -> Option<String> {
        let is_encoded = sizes.groups.values().all(|group| left(map, group) == 0);
        let oldest = sizes.groups.values().filter_map(|group| group.old.oldest).min();
        let awaited =
            oldest.and_then(|oldest| BackupGrace::of(member)?.awaited(oldest, member.env.clock.wall()));
        let undeleted = awaited_drives(member, map).filter(|_| self.old_copies > 0);
        let why = if matches!(member.restore_hold(), Hold::Active { .. }) {
            return Some(format!("nothing is re-striped {UNTIL_CONFIRMED}"));
        } else if is_encoded {
            let kept = awaited.map(|awaited| format!("the old copies are kept until {awaited}"));
            return kept
                .or(undeleted.map(|drives| format!("the deletion of the old copies waits for {drives}")));
        } else if let Some(obstacle) = unsafe_place(member, map) {
            return Some(obstacle);
        } else if self.used >= self.limit() {
            format!("the drives are more than {FULL_PERCENT} % full")
        } else if self.old_copies >= self.budget {
            format!("old copies take {BUDGET_PERCENT} % of the capacity")
        } else {
            return None;
        };
        Some(match awaited.or(undeleted) {
            Some(awaited) => format!("{why}; waiting for {awaited}"),
            None if self.old_copies > 0 => {
                format!("{why}; waiting for garbage collection after the `read-grace`")
            }
            None => format!("{why}; add drives or delete objects"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Labels, Node, NodeState, Retiring, Stage};
    use ashlar_types::ClusterId;

    const OLD: ProfileId = ProfileId(1);

    #[test]
    fn groups_share_the_room_and_stop_at_the_budget_and_at_85_percent() {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let mut map = ClusterMap::forming(ClusterId(1), node);
        map.profiles = [(OLD, "2+2".parse().unwrap()), (ProfileId(2), "8+4".parse().unwrap())].into();
        map.growth.retiring.insert(OLD, Retiring { stage: Stage::Closed, successor: ProfileId(2) });
        let group = |bytes| GroupSizes { bytes: [(OLD, bytes)].into(), ..GroupSizes::default() };
        let groups = [(GroupId(1), group(9000)), (GroupId(2), group(9000)), (GroupId(3), group(0))].into();
        let sizes = Sizes { groups, ..Sizes::default() };
        let allowance = |room: SpaceEstimate, former| {
            room.allowance(
                &map,
                &sizes,
                GroupId(1),
                &OldCopies { former: [(OLD, former)].into(), ..OldCopies::default() },
            )
        };
        let room = SpaceEstimate { budget: 8000, old_copies: 0, capacity: 80_000, used: 36_000 };
        assert_eq!([0, 500, 2000].map(|former| allowance(room, former)), [2000, 1500, 0]);
        assert_eq!(allowance(SpaceEstimate { old_copies: 8000, ..room }, 0), 0);
        assert_eq!([67_600, 68_000].map(|used| allowance(SpaceEstimate { used, ..room }, 0)), [100, 0]);
    }
}
