//! The oracle: true margins, from what drives and replicas hold, against the margins that nodes claim.
//!
//! Margins are found by trying every set of losses; nothing is shared with the product's calculation. A node needs a
//! few seconds to learn of a failure, so a claim may be as high as the best truth of the last `LAG_MS`.

use super::objects::key;
use ashlar_admin::{
    running::Running,
    verdict::{Level, Verdict, verdict},
};
use ashlar_catalog::{
    query::{Answer, ContentWanted, Query, VersionAnswer},
    ranges::{Directory, RangeAnswer, RangeQuery, Share},
};
use ashlar_metadata::node::{Condition, GroupStatus, Role};
use ashlar_placement::ClusterMap;
use ashlar_types::{
    Chunk, ChunkId, DriveId, FailureDomain, GroupId, NodeId, ReplicaId, ShardId, SlotIndex, history::Past,
    service::BucketInfo,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// A drive is probed every five seconds, counts are taken every two, and a ping may take three.
pub(super) const LAG_MS: u64 = 11_000;
const SLOTS_MAX: u8 = 6;

/// What the nodes that run hold and claim at one moment.
#[derive(Default)]
pub(super) struct Sample {
    pub(super) claims: BTreeMap<NodeId, Verdict>,
    /// The newest.
    pub(super) map: Option<Arc<ClusterMap>>,
    pub(super) replicas: Vec<GroupStatus>,
    /// The shards of the objects on devices that work.
    pub(super) held: BTreeSet<(ShardId, DriveId)>,
    pub(super) nodes: BTreeMap<DriveId, NodeId>,
    /// The range directory of the bucket, if it is split and its home has a leader.
    pub(super) directory: Option<Box<Directory>>,
    /// From the newest leader of each group of the bucket, with its incarnation and term.
    manifests: BTreeMap<GroupId, (Leadership, BTreeMap<u64, Manifest>)>,
    /// Its shares in the groups that have a leader.
    pub(super) shares: BTreeMap<GroupId, Share>,
    pub(super) truth: Truth,
    /// A node that starts answers its peers shortly before it can be sampled.
    pub(super) is_any_starting: bool,
}

type Leadership = (u32, u64);

#[derive(Clone)]
pub(super) struct Manifest {
    pub(super) id: ChunkId,
    pub(super) k: usize,
    pub(super) chunk: Chunk,
}

/// Losses that everything survives; -1: something is unavailable now.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Truth {
    /// Of objects.
    pub(super) drives: i32,
    pub(super) nodes: i32,
    /// Of metadata groups, in nodes.
    pub(super) groups: i32,
    /// The same two in racks.
    pub(super) racks: i32,
    pub(super) group_racks: i32,
    /// Every object has all its shards.
    pub(super) is_whole: bool,
}

impl Sample {
    pub(super) fn add(
        &mut self,
        running: &Running,
        bucket: Option<&BucketInfo>,
        objects: &BTreeMap<u64, (ChunkId, Option<Past>)>,
        plugged: &BTreeSet<DriveId>,
    ) {
        let (node, map) = (running.identity.node, running.map.borrow().clone());
        running.report();
        self.claims.insert(node, verdict(running));
        let shards = |(chunk, _): &(ChunkId, _)| {
            let chunk = *chunk;
            (0..SLOTS_MAX).map(move |slot| ShardId { chunk, slot: SlotIndex(slot) })
        };
        let shards: Vec<ShardId> = objects.values().flat_map(shards).collect();
        for (drive, store) in running.drives.iter().filter(|(drive, _)| plugged.contains(drive)) {
            let damaged = store.damaged();
            let is_held = |shard: &&ShardId| store.locate(**shard).is_some() && !damaged.contains(shard);
            self.held.extend(shards.iter().filter(is_held).map(|shard| (*shard, drive)));
            self.nodes.insert(drive, node);
        }
        let replicas = running.metadata_node.status();
        let leaders = replicas.iter().filter(|is| is.role == Role::Leader);
        for (leader, bucket) in leaders.filter_map(|leader| Some((leader, bucket?))) {
            let (group, tenure) = (leader.group, (newest_incarnation(leader), leader.term));
            let share = share(running, group, bucket);
            let has_share = share.is_some();
            self.shares.extend(share.map(|share| (group, share)));
            if (has_share || group == bucket.group)
                && self.manifests.get(&group).is_none_or(|(known, _)| *known < tenure)
            {
                let manifest = |object: &u64| {
                    Some((*object, manifest(running, &map, (group, bucket), *object, objects[object].1)?))
                };
                self.manifests.insert(group, (tenure, objects.keys().filter_map(manifest).collect()));
                if group == bucket.group {
                    let answer = ask_ranges(running, group, RangeQuery::Directory(bucket.id));
                    self.directory =
                        if let Some(RangeAnswer::Directory(found)) = answer { Some(found) } else { None };
                }
            }
        }
        self.replicas.extend(replicas);
        if self.map.as_ref().is_none_or(|known| known.epoch < map.epoch) {
            self.map = Some(map);
        }
    }

    /// The chunk that each object has now; re-striping and restores change it.
    pub(super) fn chunks(&self) -> impl Iterator<Item = (u64, ChunkId)> {
        self.manifests
            .values()
            .flat_map(|(_, manifests)| manifests)
            .map(|(object, manifest)| (*object, manifest.id))
    }

    /// The nodes that have a working replica of the group.
    pub(super) fn holders(&self, group: GroupId) -> BTreeSet<NodeId> {
        let sound = self.replicas.iter().filter(|is| is.group == group && has_data(is));
        sound.map(|is| is.replica.node).collect()
    }

    /// The drive of each slot that a reader finds.
    fn found(&self, Manifest { id, chunk, .. }: &Manifest) -> Vec<DriveId> {
        let slots = chunk.slots.iter().zip(0_u8..);
        let has = |slot: u8, drive: &DriveId| {
            self.held.contains(&(ShardId { chunk: *id, slot: SlotIndex(slot) }, *drive))
        };
        slots.filter_map(|(drive, slot)| drive.filter(|drive| has(slot, drive))).collect()
    }

    fn rack(&self, node: NodeId) -> Option<&str> {
        Some(&self.map.as_ref()?.nodes.get(&node)?.labels.rack)
    }

    /// In the places that the nodes are mapped to.
    pub(super) fn group_margin<T: Ord>(&self, group: GroupId, place: impl Fn(NodeId) -> T) -> i32 {
        self.group_margin_with(group, &BTreeSet::new(), place)
    }

    /// The same if the voters on these nodes worked too.
    fn group_margin_with<T: Ord>(
        &self,
        group: GroupId,
        nodes: &BTreeSet<NodeId>,
        place: impl Fn(NodeId) -> T,
    ) -> i32 {
        let replicas = || self.replicas.iter().filter(move |is| is.group == group && has_data(is));
        let newest = replicas().max_by_key(|is| (newest_incarnation(is), is.term, is.last_log));
        let Some(voters) = newest.map(|is| &is.voters) else { return -1 };
        let works =
            |voter: &&ReplicaId| nodes.contains(&voter.node) || replicas().any(|is| is.replica == **voter);
        let places: Vec<T> = voters.iter().filter(works).map(|voter| place(voter.node)).collect();
        survived(&places, voters.len() / 2 + 1)
    }
}

fn has_data(replica: &GroupStatus) -> bool {
    replica.condition == Condition::Sound && replica.last_applied.is_some()
}

/// Higher after each restore or recovery, whereas terms are not.
fn newest_incarnation(replica: &GroupStatus) -> u32 {
    replica.voters.iter().map(|voter| voter.incarnation.0).max().unwrap_or_default()
}

fn share(running: &Running, group: GroupId, bucket: &BucketInfo) -> Option<Share> {
    let answer = ask_ranges(running, group, RangeQuery::Share(bucket.id));
    if let Some(RangeAnswer::Share(state)) = answer { state.share } else { None }
}

fn ask_ranges(running: &Running, group: GroupId, query: RangeQuery) -> Option<RangeAnswer> {
    let answer = running.metadata_node.tables(group)?.query(&Query::Ranges { query }).ok()?;
    if let Answer::Ranges(answer) = answer { Some(answer) } else { None }
}

fn manifest(
    running: &Running,
    map: &ClusterMap,
    (group, bucket): (GroupId, &BucketInfo),
    object: u64,
    past: Option<Past>,
) -> Option<Manifest> {
    let query =
        Query::Version { bucket: bucket.id, key: key(object), version: None, content: ContentWanted::Yes };
    let query = if let Some(at) = past { Query::Past { at, query: Box::new(query) } } else { query };
    let Answer::Version(answer) = running.metadata_node.tables(group)?.query(&query).ok()? else {
        return None;
    };
    let VersionAnswer::Found { content: Some(content), .. } = *answer else { return None };
    let blob = content.manifest.blobs().next()?;
    let k = usize::from(map.profiles.get(&blob.profile)?.k());
    Some(Manifest { id: ChunkId { blob: blob.id, index: 0 }, k, chunk: blob.chunks.first()?.clone() })
}

/// How many of the places may be lost, whichever they are, so that `needed` of the items are left.
pub(super) fn survived<T: Ord>(places: &[T], needed: usize) -> i32 {
    let distinct: Vec<&T> = places.iter().collect::<BTreeSet<_>>().into_iter().collect();
    let is_fatal = |lost: &u32| {
        let is_left =
            |place: &&T| distinct.iter().zip(0..).all(|(other, bit)| other != place || lost >> bit & 1 == 0);
        places.iter().filter(is_left).count() < needed
    };
    let fewest = (0_u32..1 << distinct.len()).filter(is_fatal).map(u32::count_ones).min();
    fewest.map_or(-1, |fewest| fewest.cast_signed() - 1)
}

#[derive(Default)]
pub(super) struct Oracle {
    /// Kept while the group has no leader.
    manifests: BTreeMap<u64, Manifest>,
    recent: VecDeque<(u64, Truth)>,
    /// The drives that worked within the lag, each with the last time and its node.
    lately_up: BTreeMap<DriveId, (u64, NodeId)>,
    /// The truth if those still worked. A node may hear of a repair or a new voter before it notices an earlier failure.
    unnoticed: Option<Truth>,
    pub(super) maps: super::profiles::Seen,
    /// Claims that were made while a node started. They are judged with the next sample.
    deferred: Vec<(NodeId, Verdict)>,
    /// Shards that must stay, because a restore is not confirmed yet.
    pub(super) frozen: BTreeSet<(ShardId, DriveId)>,
    /// The map of the last sample, if no group could have gone back to an earlier manifest then.
    steady_map: Option<Arc<ClusterMap>>,
}

impl Oracle {
    pub(super) fn has_enough_shards(&self, sample: &Sample, object: u64) -> bool {
        self.manifests.get(&object).is_some_and(|manifest| sample.found(manifest).len() >= manifest.k)
    }

    fn judge_jobs(&mut self, sample: &Sample, expected: &BTreeSet<u64>) -> Result<(), String> {
        let is_steady = !sample.claims.is_empty()
            && sample.claims.values().all(|claim| claim.restore.is_none() && claim.is_counted);
        let earlier = std::mem::replace(&mut self.steady_map, sample.map.clone().filter(|_| is_steady));
        let (Some(earlier), Some(map)) = (earlier, &self.steady_map) else {
            return Ok(());
        };
        for (object, new) in sample.manifests.values().flat_map(|(_, manifests)| manifests) {
            if let Some(old) = self.manifests.get(object).filter(|_| expected.contains(object)) {
                // A move between two samples may have followed either map.
                let check = |map| super::margin::check(sample, map, old, new);
                check(map)
                    .or_else(|what| if old.id == new.id { check(&earlier) } else { Err(what) })
                    .map_err(|what| format!("{what} (object {object})"))?;
            }
        }
        Ok(())
    }

    /// Sets the truth of the sample, and fails if a claim is above it.
    pub(super) fn judge(
        &mut self,
        now_ms: u64,
        sample: &mut Sample,
        expected: &BTreeSet<u64>,
    ) -> Result<(), String> {
        self.judge_jobs(sample, expected)?;
        if !sample.manifests.is_empty() {
            let manifests: BTreeMap<_, _> =
                std::mem::take(&mut sample.manifests).into_values().flat_map(|(_, found)| found).collect();
            let used = expected.iter().filter_map(|object| Some(manifests.get(object)?.chunk.pg)).collect();
            sample.map.iter().try_for_each(|map| self.maps.check(map, &used))?;
            // Keys that are moving, or whose group has no leader, keep their last manifest.
            self.manifests.retain(|_, _| !sample.shares.is_empty());
            self.manifests.extend(manifests);
        }
        let all = || sample.map.iter().flat_map(|map| map.groups.keys());
        self.lately_up.retain(|_, (at, _)| *at + LAG_MS >= now_ms);
        self.lately_up.extend(sample.nodes.iter().map(|(drive, node)| (*drive, (now_ms, *node))));
        let [truth, unnoticed] = [false, true].map(|is_unnoticed| {
            let nodes = self.lately_up.values().map(|(_, node)| *node);
            let nodes = nodes.filter(|node| is_unnoticed && !sample.claims.contains_key(node)).collect();
            let groups = all().map(|group| sample.group_margin_with(*group, &nodes, |node| node));
            let racks = all().map(|group| sample.group_margin_with(*group, &nodes, |node| sample.rack(node)));
            let (groups, group_racks) = (groups.min().unwrap_or(-1), racks.min().unwrap_or(-1));
            let mut truth = Truth {
                drives: i32::MAX,
                nodes: i32::MAX,
                racks: i32::MAX,
                groups,
                group_racks,
                is_whole: true,
            };
            let seems_up = |drive: &&DriveId| {
                is_unnoticed && !sample.nodes.contains_key(drive) && self.lately_up.contains_key(drive)
            };
            for manifest in expected.iter().filter_map(|object| self.manifests.get(object)) {
                let mut drives = sample.found(manifest);
                drives.extend(manifest.chunk.slots.iter().flatten().filter(seems_up));
                let nodes: Vec<_> = drives.iter().map(|drive| self.lately_up[drive].1).collect();
                truth.drives = truth.drives.min(survived(&drives, manifest.k));
                truth.nodes = truth.nodes.min(survived(&nodes, manifest.k));
                let racks: Vec<_> = nodes.iter().map(|node| sample.rack(*node)).collect();
                truth.racks = truth.racks.min(survived(&racks, manifest.k));
                truth.is_whole &= drives.len() == manifest.chunk.slots.len();
            }
            truth
        });
        (sample.truth, self.unnoticed) = (truth, Some(unnoticed));
        self.recent.retain(|(at, _)| at + LAG_MS >= now_ms);
        self.recent.push_back((now_ms, truth));
        let is_gone =
            |place: &&(ShardId, DriveId)| sample.nodes.contains_key(&place.1) && !sample.held.contains(place);
        let is_tracked =
            |(shard, _): &&(ShardId, DriveId)| sample.held.iter().any(|(held, _)| held.chunk == shard.chunk);
        if let Some((shard, drive)) = self.frozen.iter().filter(is_gone).find(is_tracked) {
            return Err(format!("{shard} was deleted from drive {drive} before the restore was confirmed"));
        }
        let several = sample.claims.len() > 1;
        let mut claims = std::mem::take(&mut self.deferred);
        for (node, claim) in sample.claims.clone() {
            let is_deferred = sample.is_any_starting && self.check(&claim, several).is_err();
            if is_deferred { &mut self.deferred } else { &mut claims }.push((node, claim));
        }
        claims.iter().try_for_each(|(node, claim)| {
            self.check(claim, several)
                .map_err(|what| format!("node {node} says `{}`, but {what}: {:?}", claim.line, self.recent))
        })
    }

    fn check(&self, claim: &Verdict, several_nodes: bool) -> Result<(), &'static str> {
        let lately = |holds: &dyn Fn(Truth) -> bool| {
            self.recent.iter().map(|(_, truth)| *truth).chain(self.unnoticed).any(holds)
        };
        // Until shards are counted there is no claim.
        let claimed = if claim.reads && claim.is_counted {
            i32::try_from(claim.margin).unwrap_or(i32::MAX)
        } else {
            -1
        };
        // Reports of shards and of replicas arrive separately, so each may be late by itself.
        let was_true = if claim.domain == FailureDomain::Drive {
            lately(&|truth| truth.drives >= claimed)
        } else if claim.domain == FailureDomain::Rack {
            lately(&|truth| truth.racks >= claimed) && lately(&|truth| truth.group_racks >= claimed)
        } else {
            lately(&|truth| truth.nodes >= claimed) && lately(&|truth| truth.groups >= claimed)
        };
        if !was_true {
            return Err("the margin is lower");
        }
        if claim.level == Level::Safe && !lately(&|truth| truth.is_whole) {
            return Err("shards are missing");
        }
        // A machine that joins runs before the others have its map.
        let is_settled = self.recent.len() > 5 && several_nodes && !lately(&|truth| truth.groups < 1);
        if claim.level == Level::Safe && is_settled && !lately(&|truth| truth.nodes >= 1) {
            return Err("data does not survive the loss of a node");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_that_of_the_worst_losses() {
        assert_eq!(survived(&[1, 2, 3, 4], 2), 2);
        assert_eq!(survived(&[1, 1, 2, 3], 2), 1);
        assert_eq!(survived(&[1, 1, 1, 2], 2), 0);
        assert_eq!(survived(&[1], 2), -1);
    }
}
