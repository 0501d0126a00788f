//! Decides from sizes and sampled writes whether a bucket's ranges should change.

use ashlar_catalog::{
    query::Counters,
    ranges::{RangeMap, WriteSamples},
};
use ashlar_member::cluster::split_limits::{RATE_DEFAULT, SplitLimits};
use ashlar_placement::ClusterMap;
use ashlar_types::{GroupId, ObjectKey};
use std::collections::{BTreeMap, BTreeSet};

/// Two shares merge when they are so many times below both limits together, so that they do not split again soon.
const MERGE_FACTOR: u64 = 8;
const SAMPLES_MIN: usize = 32;
/// A group's single apply thread does over a quarter of the work for a small write. A node with fewer processors than this is
/// saturated before that thread is.
const PROCESSORS_MIN: usize = 4;

/// A bucket's keys in one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    pub(super) counters: Counters,
    pub(super) writes: WriteSamples,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Large(GroupId),
    /// With the key that halves its writes.
    Busy(GroupId, ObjectKey),
    /// Busy, and no key halves its writes.
    Hot(String),
    Small {
        from: GroupId,
        to: GroupId,
    },
}

/// All findings, the most urgent first.
pub(super) fn findings(
    home: GroupId,
    owners: &RangeMap<Option<GroupId>>,
    loads: &BTreeMap<GroupId, Load>,
    limits: SplitLimits,
) -> Vec<Finding> {
    let mut by_rate = Vec::from_iter(loads);
    by_rate.sort_by_key(|(_, load)| std::cmp::Reverse((load.writes.rate, load.counters.metadata_bytes())));
    let large = by_rate
        .iter()
        .filter(|(_, load)| limits.bytes.is_some_and(|max| load.counters.metadata_bytes() >= max));
    let mut found = Vec::from_iter(large.map(|(group, _)| Finding::Large(**group)));
    for (group, Load { writes, .. }) in by_rate {
        // Samples of keys that have left are from before the last split.
        let is_fresh = writes.keys.len() >= SAMPLES_MIN
            && writes.keys.iter().all(|key| owners.get(key.as_str()) == Some(*group));
        if is_fresh && limits.rate.is_some_and(|max| writes.rate >= max) {
            found.push(
                halving_key(&writes.keys)
                    .map_or_else(|| Finding::Hot(hot_prefix(&writes.keys)), |key| Finding::Busy(*group, key)),
            );
        }
    }
    let groups = Vec::from_iter(owners.iter().filter_map(|(_, owner)| loads.get_key_value(&owner?)));
    let is_below = |sum: u64, max: Option<u64>| max.is_none_or(|max| sum.saturating_mul(MERGE_FACTOR) < max);
    // Without a size limit, nothing says what is small.
    for pair in groups.windows(2).filter(|pair| limits.bytes.is_some() && pair[0].0 != pair[1].0) {
        let mut pair = [pair[0], pair[1]];
        pair.sort_by_key(|(group, load)| (**group == home, load.counters.metadata_bytes()));
        let [(from, less), (to, more)] = pair;
        if is_below(less.counters.metadata_bytes() + more.counters.metadata_bytes(), limits.bytes)
            && is_below(less.writes.rate + more.writes.rate, limits.rate)
        {
            found.push(Finding::Small { from: *from, to: *to });
        }
    }
    found
}

/// Whether a split at the limit for the rate can make writes faster. The default rate saturates small nodes. If those are the
/// voters of all groups, a split uses no further processor, and halves the batches.
pub(super) fn can_spread_load(limits: SplitLimits, map: &ClusterMap, processors: usize) -> bool {
    let groups = map.groups.iter().filter(|(id, _)| **id != GroupId::SYSTEM);
    let voters: BTreeSet<BTreeSet<_>> =
        groups.map(|(_, group)| group.voters.iter().map(|voter| voter.node).collect()).collect();
    processors >= PROCESSORS_MIN || voters.len() > 1 || limits.rate.is_some_and(|rate| rate < RATE_DEFAULT)
}

fn sorted(keys: &[ObjectKey]) -> Vec<&ObjectKey> {
    let mut keys = Vec::from_iter(keys);
    keys.sort();
    keys
}

/// A key of the older samples that has at least a quarter of the newer ones on each side. Keys in sequence have none.
fn halving_key(keys: &[ObjectKey]) -> Option<ObjectKey> {
    let (older, newer) = (&keys[..keys.len() / 3], sorted(&keys[keys.len() / 2..]));
    let smaller_side = |key: &&ObjectKey| {
        let below = newer.partition_point(|other| other < key);
        below.min(newer.len() - below)
    };
    older.iter().max_by_key(smaller_side).filter(|key| smaller_side(key) * 4 >= newer.len()).cloned()
}

/// The prefix of the middle half of the keys, up to its last slash if it has one.
fn hot_prefix(keys: &[ObjectKey]) -> String {
    let keys = sorted(keys);
    let (low, high) = (keys[keys.len() / 4].as_str(), keys[keys.len() * 3 / 4].as_str());
    let common: String = low.chars().zip(high.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a).collect();
    common.rfind('/').filter(|_| low != high).map_or(common.clone(), |slash| common[..=slash].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::ranges::KeySpan;
    use ashlar_placement::{Group, Labels, Node, NodeState};
    use ashlar_types::{ClusterId, Incarnation, NodeId, ReplicaId};

    const LIMITS: SplitLimits = SplitLimits { bytes: Some(512_000), rate: Some(800) };
    const HOME: GroupId = GroupId(1);

    fn of_writes(rate: u64, key: impl Fn(u32) -> String) -> Vec<Finding> {
        let keys = (0..200).map(|n| ObjectKey::parse(&key(n)).unwrap()).collect();
        let load = Load { writes: WriteSamples { keys, rate, ..WriteSamples::default() }, ..Load::default() };
        findings(HOME, &RangeMap::new(Some(HOME)), &[(HOME, load)].into(), LIMITS)
    }

    #[test]
    fn a_busy_bucket_is_split_only_where_both_halves_get_writes() {
        let busy = |key| [Finding::Busy(HOME, ObjectKey::parse(key).unwrap())];
        assert_eq!(of_writes(800, |n| format!("{}", n % 10)), busy("5"));
        assert_eq!(of_writes(799, |n| format!("{}", n % 10)), []);
        assert_eq!(of_writes(800, |n| format!("{}/{n:03}", n % 2)), busy("1/065"));
        assert_eq!(of_writes(800, |n| format!("log/{n:06}")), [Finding::Hot("log/".into())]);
        assert_eq!(of_writes(800, |n| format!("log/{}", 999 - n)), [Finding::Hot("log/".into())]);
        assert_eq!(of_writes(800, |_| "a/lock".into()), [Finding::Hot("a/lock".into())]);
    }

    #[test]
    fn a_saturating_rate_splits_only_if_that_uses_further_processors() {
        let splits = |rate, processors, groups: [[u32; 3]; 2]| {
            let (rpc, s3) = Default::default();
            let node = Node { rpc, s3, labels: Labels::default(), state: NodeState::Member };
            // Group 0 has other voters, but never holds keys.
            let mut map = ClusterMap::forming(ClusterId(1), node);
            for (id, nodes) in (1..).zip(groups) {
                let voters = nodes.map(|node| ReplicaId { node: NodeId(node), incarnation: Incarnation(id) });
                map.groups.insert(GroupId(id), Group { voters: voters.into(), learners: Vec::new() });
            }
            can_spread_load(SplitLimits { rate: Some(rate), ..LIMITS }, &map, processors)
        };
        let (same, different) = ([[1, 2, 3], [3, 1, 2]], [[1, 2, 3], [2, 3, 4]]);
        assert!(!splits(3000, 3, same));
        assert_eq!([splits(2999, 3, same), splits(3000, 4, same), splits(3000, 3, different)], [true; 3]);
    }

    #[test]
    fn shares_split_at_the_size_and_merge_far_below_it() {
        let (other, mut owners) = (GroupId(2), RangeMap::new(Some(HOME)));
        owners.set(&KeySpan { start: "m".into(), end: None }, Some(other));
        let of = |objects, rate| {
            let load = Load {
                counters: Counters { objects, ..Counters::default() },
                writes: WriteSamples { rate, ..WriteSamples::default() },
            };
            findings(HOME, &owners, &[(HOME, Load::default()), (other, load)].into(), LIMITS)
        };
        assert_eq!(of(1000, 0), [Finding::Large(other)]);
        assert_eq!([of(999, 0), of(125, 0), of(1, 100)], [[], [], []]);
        assert_eq!(of(124, 99), [Finding::Small { from: other, to: HOME }]);
    }
}
