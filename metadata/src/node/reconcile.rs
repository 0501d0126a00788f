//! Reconciles replicas and Raft membership with the map, after every new map and periodically.
//!
//! Every node opens the replicas that the map assigns to it. The first listed voter of an uninitialised group
//! initialises it once all its voters are present, none of them knows it as initialised, and no other node
//! has a replica of it. A replica that the others remember as a voter but that has no files here is not
//! recreated, because it has forgotten its promises. A replica that the map no longer lists is retired when
//! the group's leader reports that it is not a member, or when the group is dropped. Until then the group may
//! rely on it.
//!
//! Each leader moves its group's membership towards the map, one step per pass, and raises the write epoch
//! when due. A node without a replica of group 0 asks other nodes for the map. Every step is idempotent.

use super::{
    MetadataNode, chain, controller, files,
    peer::{Answer, Question, ask, ask_other},
    reinstall, values,
};
use crate::{
    calls::{self, Address},
    raft::{
        replica::{Membership, Replica, ReplicaError},
        status::{Condition, GroupStatus},
    },
};
use ashlar_catalog::{command::Command, encoding::decode};
use ashlar_placement::{
    ClusterMap, Group,
    planted::{Plant, planted},
};
use ashlar_rpc::Target;
use ashlar_runtime::{ClockExt, RngExt, sync::lock};
use ashlar_types::{Feature, GroupId, Incarnation, MapEpoch, NodeId, ReplicaId};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tonic::Code;

/// Between two questions for the map of a node that group 0's leader tells.
const OTHERS_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_LIMIT: Duration = Duration::from_secs(1);
/// A change of members that takes longer has lost its quorum or its leadership; the next pass looks again.
const CHANGE_LIMIT: Duration = Duration::from_secs(5);

/// What is remembered from pass to pass.
#[derive(Default)]
struct Memory {
    tenures: BTreeMap<GroupId, LeaderState>,
    /// Epoch of the map that is in the file.
    kept: MapEpoch,
    /// When another node was asked for its map, by the monotonic clock.
    asked: Duration,
}

/// When the leader of a group here last did what it does from time to time, by the monotonic clock. It begins with its
/// election: a new leader waits a whole interval.
#[derive(Clone, Copy, Debug)]
struct LeaderState {
    epoch: Duration,
}

/// Runs until the node stops or is gone.
pub(super) async fn run(node: Weak<MetadataNode>) {
    let Some((env, mut stopping, mut map, interval)) = node.upgrade().map(|node| {
        let interval = node.config.reconcile_interval;
        (node.shared.env.clone(), node.stopping.subscribe(), node.map.subscribe(), interval)
    }) else {
        return;
    };
    let mut memory = Memory::default();
    loop {
        let known = Arc::clone(&map.borrow_and_update());
        let Some(node) = node.upgrade() else { return };
        let mut stop = stopping.clone();
        tokio::select! {
            () = pass(&node, &known, &mut memory) => {}
            () = super::stopped(&mut stop) => return,
        }
        drop(node);
        tokio::select! {
            () = env.clock.sleep(interval) => {}
            changed = map.changed() => if changed.is_err() { return },
            () = super::stopped(&mut stopping) => return,
        }
    }
}

async fn pass(node: &Arc<MetadataNode>, map: &Arc<ClusterMap>, memory: &mut Memory) {
    let Some(me) = node.node() else { return };
    keep_map(node, map, &mut memory.kept).await;
    hear_of_newer_map(node, map, memory).await;
    node.leave_older_history(map).await;
    let mut led = Vec::new();
    for (id, group) in map.hosted_groups() {
        let Some(mine) = listed(group, me) else { continue };
        match node.ensure(map, *id, mine).await {
            Ok(()) => {}
            Err(error @ ReplicaError::NotSure) => {
                tracing::info!(
                    group = %id,
                    error = %chain(&error),
                    "cannot create a metadata replica yet; retrying"
                );
            }
            Err(error) => {
                tracing::error!(group = %id, error = %chain(&error), "cannot create a metadata replica");
            }
        }
        let Some(replica) = node.replica(*id) else { continue };
        if replica.has_damaged_tables() {
            if replica.status().condition != Condition::Failed {
                values::repair(node, map, group, &replica).await;
            } else if group.voters.iter().any(|voter| *voter != replica.id) {
                node.close_damaged(&replica).await;
                continue;
            }
        }
        led.push((replica, group));
    }
    led.extend(unlisted_leaders(node, map, me));
    let now = node.shared.env.clock.monotonic();
    let passes = led.into_iter().map(|(replica, group)| {
        let tenure = memory.tenures.get(&replica.group).copied();
        async move {
            // The group was recovered after this map: the replicas listed are no longer members.
            if listed(group, me).is_some_and(|listed| listed < replica.id) {
                return None;
            }
            if listed(group, me).is_none() && hand_over_to_listed(&replica, group).await {
                return None;
            }
            if group.voters.first() == Some(&replica.id) {
                begin(node, map, &replica, group).await;
            }
            change_members(node, map, &replica, group).await;
            if !replica.leads() {
                return None;
            }
            let mut tenure = tenure.unwrap_or(LeaderState { epoch: now });
            advance_epoch(node, &replica, now, &mut tenure.epoch).await;
            Some((replica.group, tenure))
        }
    });
    let replicas: Vec<_> = node.replicas.read().values().cloned().collect();
    // One at a time: a flush takes a thread that the other groups need for their writes.
    let mut is_flushing = false;
    for replica in replicas {
        replica.tend();
        is_flushing = is_flushing || replica.purge_early().await;
        if replica.is_ahead() {
            node.give_up(&replica).await;
        }
    }
    memory.tenures = join_all(passes).await.into_iter().flatten().collect();
    tend_closed(node).await;
    retire_unlisted(node, map, me).await;
}

/// Writes a new map to the file from which a node starts that lost its replica of group 0.
async fn keep_map(node: &MetadataNode, map: &Arc<ClusterMap>, kept: &mut MapEpoch) {
    if map.epoch <= *kept {
        return;
    }
    let (disk, root, map) = (Arc::clone(&node.shared.env.disk), node.config.dir.clone(), Arc::clone(map));
    let epoch = map.epoch;
    match node.shared.apply_pool.run(move || files::save_map(&*disk, &root, &map)).await {
        Ok(Ok(())) => *kept = epoch,
        Ok(Err(error)) => tracing::warn!(%error, "cannot save the cluster map to disk"),
        // The node shuts down.
        Err(_) => {}
    }
}

/// A node that group 0's leader does not tell asks another one, in turn at random.
async fn hear_of_newer_map(node: &Arc<MetadataNode>, map: &ClusterMap, memory: &mut Memory) {
    let is_led = node.replica(GroupId::SYSTEM).is_some_and(|replica| replica.leader().is_some());
    // A follower gets the map from its leader, but that leader may be in a history that the others have left.
    let now = node.shared.env.clock.monotonic();
    if is_led && now.saturating_sub(memory.asked) < OTHERS_INTERVAL {
        return;
    }
    memory.asked = now;
    let others: Vec<NodeId> = map.nodes.keys().copied().filter(|id| Some(*id) != node.node()).collect();
    let Ok(count) = u64::try_from(others.len()) else { return };
    let place = usize::try_from(node.shared.env.rng.below(count)).ok();
    let Some(other) = place.and_then(|place| others.get(place)) else { return };
    let question = Question::Map { known: map.epoch };
    if let Some(Answer::Map(Some(newer))) = ask(node, map, *other, &question, PROBE_LIMIT).await
        && newer.cluster == map.cluster
    {
        node.set_map_hint(*newer);
    }
}

/// Resumes unfinished reinstalls.
async fn tend_closed(node: &Arc<MetadataNode>) {
    let closed = lock(&node.closed).clone();
    for (group, closed) in closed {
        if closed.condition == Condition::Reinstalling {
            reinstall::begin(node, group, closed.id, None).await;
        }
    }
}

/// Ends replicas here that the map does not list and whose groups were dropped or do not count on them any more.
async fn retire_unlisted(node: &Arc<MetadataNode>, map: &ClusterMap, me: NodeId) {
    let open = node.replicas.read().values().map(|replica| (replica.group, replica.id)).collect::<Vec<_>>();
    let closed = lock(&node.closed).iter().map(|(group, closed)| (*group, closed.id)).collect::<Vec<_>>();
    for (id, replica) in open.into_iter().chain(closed) {
        let is_listed = map.hosted_group(id).is_some_and(|group| listed(group, me).is_some());
        if is_listed || lock(&node.reinstalling).contains_key(&id) {
            continue;
        }
        if !map.is_group_dropped(id) && !has_left(node, map, id, replica).await {
            continue;
        }
        match node.retire(id, replica).await {
            Ok(()) => {
                tracing::info!(group = %id, incarnation = %replica.incarnation, "retired a metadata replica")
            }
            Err(error) => tracing::warn!(group = %id, %error, "cannot retire a metadata replica"),
        }
    }
}

/// Whether the group's leader says that the replica is no member.
async fn has_left(node: &Arc<MetadataNode>, map: &ClusterMap, id: GroupId, replica: ReplicaId) -> bool {
    let Some(group) = map.groups.get(&id) else { return false };
    let question = Question::Member { group: id, replica };
    let asked = group.voters.iter().map(|voter| ask(node, map, voter.node, &question, PROBE_LIMIT));
    join_all(asked).await.contains(&Some(Answer::Member(Membership::NotMember)))
}

/// Replicas here that lead their groups although the map does not list them any more. Only a leader can change the members.
fn unlisted_leaders<'m>(
    node: &MetadataNode,
    map: &'m ClusterMap,
    me: NodeId,
) -> Vec<(Arc<Replica>, &'m Group)> {
    let replicas = node.replicas.read();
    let unlisted = replicas.values().filter_map(|replica| {
        let group = map.groups.get(&replica.group).filter(|group| listed(group, me).is_none())?;
        replica.leads().then(|| (Arc::clone(replica), group))
    });
    unlisted.collect()
}

/// `false`: no voter of the map votes yet and has caught up.
async fn hand_over_to_listed(replica: &Replica, group: &Group) -> bool {
    for voter in &group.voters {
        if replica.hand_over(*voter).await {
            return true;
        }
    }
    false
}

fn listed(group: &Group, node: NodeId) -> Option<ReplicaId> {
    group.voters.iter().chain(&group.learners).find(|replica| replica.node == node).copied()
}

/// Any other group has had a leader. Initializing it again would replace its buckets with nothing.
fn may_begin(map: &ClusterMap, id: GroupId, group: &Group) -> bool {
    let is_of_bootstrap = group.voters.iter().all(|voter| voter.incarnation == Incarnation(1));
    is_of_bootstrap || map.growth.new_groups.contains_key(&id)
}

async fn begin(node: &Arc<MetadataNode>, map: &ClusterMap, replica: &Replica, group: &Group) {
    if !may_begin(map, replica.group, group) || replica.is_initialized().await {
        return;
    }
    for voter in group.voters.iter().filter(|voter| **voter != replica.id) {
        match probe(node, map, replica.group, *voter, replica.id).await {
            Probed::Replica { initialized: false, .. } => {}
            // If it has begun, it did without us, and its leader will come.
            Probed::Replica { initialized: true, .. } | Probed::NoReplica | Probed::Unreachable => return,
        }
    }
    if !is_unheard_of(node, map, replica.group, group).await {
        return;
    }
    match replica.initialize(&group.voters).await {
        Ok(()) => {
            tracing::info!(
                group = %replica.group,
                voters = group.voters.len(),
                "initialized a metadata group"
            )
        }
        Err(error) => tracing::warn!(group = %replica.group, error, "cannot initialize a metadata group"),
    }
}

/// Whether no node has a replica that may have initialised the group, apart from its voters, which were
/// already asked. A map can be wrong, and a vote can move to a node that does not know the group yet;
/// initialising it again there would lose its data. A node that does not respond may have such a replica,
/// unless the group is new, meaning that its voters have never changed.
async fn is_unheard_of(node: &Arc<MetadataNode>, map: &ClusterMap, id: GroupId, group: &Group) -> bool {
    let looks = map.nodes.keys().map(|other| async move {
        let report = controller::look(node, map, *other, PROBE_LIMIT).await;
        (*other, report)
    });
    join_all(looks).await.into_iter().all(|(other, report)| {
        let Some(report) = report else {
            if map.growth.new_groups.contains_key(&id) && !planted(Plant::NewGroupWaitsForAll) {
                return true;
            }
            tracing::info!(
                group = %id,
                node = %other,
                "waiting for a node to respond before initializing a metadata group"
            );
            return false;
        };
        let begun = report.groups.iter().find(|status| status.group == id && may_have_begun(group, status));
        if let Some(begun) = begun {
            let incarnation = begun.replica.incarnation;
            tracing::info!(
                group = %id,
                node = %other,
                %incarnation,
                "the metadata group already exists; waiting for its leader"
            );
        }
        begun.is_none()
    })
}

fn may_have_begun(group: &Group, replica: &GroupStatus) -> bool {
    // The learners of a new group have heard nothing either.
    let is_new = group.learners.contains(&replica.replica)
        && replica.condition == Condition::Sound
        && replica.last_log.is_none();
    !is_new && !group.voters.contains(&replica.replica)
}

/// What a node says about its replica of a group.
enum Probed {
    Replica { initialized: bool, asker_votes: bool },
    NoReplica,
    Unreachable,
}

async fn probe(
    node: &MetadataNode,
    map: &ClusterMap,
    group: GroupId,
    target: ReplicaId,
    asker: ReplicaId,
) -> Probed {
    let Some(address) = map.nodes.get(&target.node).map(|node| Target::node(target.node, &node.rpc)) else {
        return Probed::Unreachable;
    };
    let question = Address { group, raft_id: target.raft_id() }.with(&asker.raft_id());
    match node.shared.peers.call(address, calls::PROBE, question, PROBE_LIMIT).await {
        Ok(reply) => match decode(&reply) {
            Ok(calls::Probed { initialized, asker_votes }) => Probed::Replica { initialized, asker_votes },
            Err(_) => Probed::Unreachable,
        },
        Err(status) if status.code() == Code::NotFound => Probed::NoReplica,
        Err(_) => Probed::Unreachable,
    }
}

/// What the other replicas of a group remember of one that has no files here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    None,
    /// The replica is a learner and not a voter now, but may have been one before this node lost its files.
    MayHaveVoted,
    /// It is a voter, so it has had a log and a vote.
    Voted,
    Unknown,
}

/// A membership that took effect is known to a majority of its voters, possibly including `asker`. Asking
/// enough of the others to intersect every such majority therefore reaches a voter that knows it.
pub(super) async fn history(
    node: &MetadataNode,
    map: &ClusterMap,
    group: GroupId,
    asker: ReplicaId,
) -> History {
    let voters = map.hosted_group(group).map_or(&[][..], |group| &group.voters);
    let others: Vec<ReplicaId> = voters.iter().filter(|voter| **voter != asker).copied().collect();
    let enough = (voters.len() - voters.len() / 2).min(others.len());
    let probes = others.iter().map(|other| probe(node, map, group, *other, asker));
    let mut has_begun = !map.hosted_group(group).is_some_and(|listed| may_begin(map, group, listed));
    let (mut answers, may_have_run) = (0, is_learner_of_earlier_run(node, map, group, asker));
    for probed in join_all(probes).await {
        has_begun |= matches!(probed, Probed::Replica { initialized: true, .. });
        match probed {
            Probed::Replica { asker_votes: true, .. } => return History::Voted,
            Probed::Replica { initialized: true, .. } if may_have_run => {
                return History::MayHaveVoted;
            }
            Probed::Replica { asker_votes: false, .. } | Probed::NoReplica => answers += 1,
            Probed::Unreachable => {}
        }
    }
    let plant =
        if voters.contains(&asker) { Plant::PromotedLearnerReturns } else { Plant::UnknownLearnerReturns };
    if has_begun && map.has(Feature::MembersExist) && !planted(plant) && !planted(Plant::LostLearnerReturns) {
        match ask_leader(node, map, (group, voters), asker).await {
            Some(Membership::Member) => return History::MayHaveVoted,
            Some(Membership::NotMember) => {}
            None => return History::Unknown,
        }
    }
    if answers >= enough { History::None } else { History::Unknown }
}

/// Whether a replica is a member. The leader need not be among the voters that the map lists.
async fn ask_leader(
    node: &MetadataNode,
    map: &ClusterMap,
    (group, voters): (GroupId, &[ReplicaId]),
    replica: ReplicaId,
) -> Option<Membership> {
    let question = Question::Member { group, replica };
    let (listed, others): (Vec<NodeId>, _) =
        map.nodes.keys().partition(|id| voters.iter().any(|voter| voter.node == **id));
    for nodes in [listed, others] {
        let mut asking = FuturesUnordered::from_iter(
            nodes.into_iter().map(|id| ask_other(node, map, id, &question, PROBE_LIMIT)),
        );
        while let Some(answer) = asking.next().await {
            if let Some(Answer::Member(membership)) = answer {
                return Some(membership);
            }
        }
    }
    None
}

/// Whether a learner without files was already in the map when this node started. A demoted voter keeps its id. If it
/// replayed the log under that id, it would count as a voter of earlier memberships, and could elect itself.
fn is_learner_of_earlier_run(node: &MetadataNode, map: &ClusterMap, group: GroupId, id: ReplicaId) -> bool {
    let at_start = node.config.newest_map.as_ref().and_then(|map| listed(map.hosted_group(group)?, id.node));
    // Creating the replica would have replaced an older incarnation.
    let has_older = node.replica(group).is_some() || lock(&node.closed).contains_key(&group);
    let is_learner = map.hosted_group(group).is_some_and(|group| group.learners.contains(&id));
    is_learner && at_start == Some(id) && !has_older && !planted(Plant::LostLearnerReturns)
}

/// Whether the group may have been restored or recovered without this replica: a voter of the map that is not among
/// its members votes elsewhere, or cannot be asked. Adding such a voter would overwrite the restored group's log.
async fn may_be_superseded(node: &MetadataNode, map: &ClusterMap, replica: &Replica, group: &Group) -> bool {
    if listed(group, replica.id.node) == Some(replica.id) {
        return false;
    }
    let GroupStatus { voters, learners, .. } = replica.status();
    let strangers = group.voters.iter().filter(|voter| !voters.contains(voter) && !learners.contains(voter));
    let probes = strangers.map(|voter| probe(node, map, replica.group, *voter, *voter));
    !join_all(probes).await.iter().all(|probed| matches!(probed, Probed::Replica { asker_votes: false, .. }))
}

/// The listed replicas that are no members, and may not exist yet. `history` relies on their not being added.
async fn not_created(
    node: &MetadataNode,
    map: &ClusterMap,
    leader: &Replica,
    group: &Group,
) -> Vec<ReplicaId> {
    let GroupStatus { voters, learners, .. } = leader.status();
    let is_new =
        |id: &&ReplicaId| map.has(Feature::MembersExist) && !voters.contains(id) && !learners.contains(id);
    let probes = group.voters.iter().chain(&group.learners).filter(is_new).map(|id| async move {
        (!matches!(probe(node, map, leader.group, *id, *id).await, Probed::Replica { .. })).then_some(*id)
    });
    join_all(Vec::from_iter(probes)).await.into_iter().flatten().collect()
}

async fn change_members(node: &MetadataNode, map: &ClusterMap, replica: &Replica, group: &Group) {
    let ids = |replicas: &[ReplicaId]| replicas.iter().map(|id| id.raft_id()).collect::<BTreeSet<_>>();
    let next =
        |absent: &[ReplicaId]| replica.next_change(&ids(&group.voters), &ids(&group.learners), &ids(absent));
    if next(&[]).is_none() {
        return;
    }
    let Some(change) = next(&not_created(node, map, replica, group).await) else { return };
    if may_be_superseded(node, map, replica, group).await {
        return;
    }
    let changing = replica.change_members(change.clone());
    match node.shared.env.clock.timeout(CHANGE_LIMIT, changing).await {
        Ok(Ok(())) => {
            tracing::info!(group = %replica.group, ?change, "changed the members of a metadata group")
        }
        Ok(Err(error)) => {
            tracing::info!(
                group = %replica.group,
                ?change,
                error,
                "cannot change the members of a metadata group; retrying"
            )
        }
        Err(_) => tracing::warn!(
            group = %replica.group,
            ?change,
            "timed out changing the members of a metadata group; retrying"
        ),
    }
}

/// Requests of the old epoch stay welcome far longer than the interval.
async fn advance_epoch(node: &MetadataNode, replica: &Replica, now: Duration, last: &mut Duration) {
    if now.saturating_sub(*last) < node.config.write_epoch {
        return;
    }
    let from = replica.state().group_state().write_epoch;
    let proposing = replica.propose(Command::AdvanceWriteEpoch { from });
    // Without an outcome the next pass tries again.
    if let Ok(Ok(_)) = node.shared.env.clock.timeout(CHANGE_LIMIT, proposing).await {
        *last = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_a_learner_knows_is_not_reinitialized() {
        let [old, new, other] =
            [1, 2, 3].map(|node| ReplicaId { node: NodeId(node), incarnation: Incarnation(1) });
        let group = Group { voters: vec![new], learners: vec![old] };
        let status = |replica, condition, last_log| GroupStatus {
            last_log,
            ..GroupStatus::closed(GroupId::SYSTEM, replica, condition)
        };
        // Its vote has just moved to node 2, which has heard nothing yet.
        assert!(may_have_begun(&group, &status(old, Condition::Sound, Some(12))));
        assert!(!may_have_begun(&group, &status(old, Condition::Sound, None)));
        // What a closed one holds is not known.
        assert!(may_have_begun(&group, &status(old, Condition::Failed, None)));
        assert!(may_have_begun(&group, &status(other, Condition::Sound, None)));
        assert!(!may_have_begun(&group, &status(new, Condition::Sound, None)));
    }
}
