//! Health of peers and drives, as seen from this node.
//!
//! This is soft state, outside the cluster map: a peer that fails a ping or a call counts as down until it
//! answers again. Reads and writes consult it before they try a drive. It never decides what exists.

use crate::{
    shards::{device::Location, work},
    store_keys::NodeKeys,
    tls::Outlook,
};
use ashlar_catalog::{command::FEATURE_LEVEL_FIRST, query::Work};
use ashlar_placement::{ClusterMap, DriveState};
use ashlar_proto::node::{DriveCondition, PingReply, PingRequest, node_service_client::NodeServiceClient};
use ashlar_rpc::{Class, Peers, Target};
use ashlar_runtime::{ClockExt, Env, sync};
use ashlar_types::{DriveId, GroupId, NodeId, Timestamp};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, RwLock},
    time::Duration,
};
use tokio::sync::watch;

/// Between two pings of one peer.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a peer is down: its drives stay unused until it is seen again.
const PING_INTERVAL_DOWN: Duration = Duration::from_millis(250);
/// A peer that takes longer is treated as down: five missed heartbeats' worth, within which leaders move too.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// What is known of one drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DriveHealth {
    pub condition: DriveCondition,
    pub capacity_bytes: u64,
    pub used_bytes: u64,
    pub shards: u64,
}

#[derive(Debug, Default)]
struct State {
    up: BTreeMap<NodeId, bool>,
    drives: BTreeMap<DriveId, DriveHealth>,
    locations: BTreeMap<DriveId, Location>,
    problems: BTreeMap<DriveId, (String, String)>,
    groups: BTreeMap<GroupId, GroupView>,
    /// Leaders, with their term, that others still name but that deny leading.
    denied: BTreeMap<GroupId, (NodeId, u64)>,
    /// Replicas that stopped after an error.
    failed_replicas: BTreeSet<(GroupId, NodeId)>,
    certificates: BTreeMap<NodeId, Outlook>,
    work: BTreeMap<GroupId, Work>,
    feature_levels: BTreeMap<NodeId, u32>,
    policies_are_checked: bool,
    /// Nodes whose metadata has no room for new objects.
    short: BTreeSet<NodeId>,
    keys: BTreeMap<NodeId, NodeKeys>,
    builds: BTreeMap<NodeId, String>,
    /// Names of background jobs that are stuck or overdue.
    troubled_jobs: BTreeMap<NodeId, Vec<String>>,
    /// Percentage of time that background work may use, given each node's client load; 0 if not reported.
    shares: BTreeMap<NodeId, u32>,
}

/// Who leads a group, as its replica with the highest term says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupView {
    pub leader: Option<NodeId>,
    pub term: u64,
    pub last_applied: u64,
}

/// Shared view; cheap to clone.
#[derive(Clone, Debug)]
pub struct Health {
    this: NodeId,
    state: Arc<RwLock<State>>,
}

impl Health {
    pub fn new(this: NodeId) -> Self {
        Self { this, state: Arc::default() }
    }

    /// A peer that has not been asked yet counts as up: the first call finds out.
    pub fn is_up(&self, node: NodeId) -> bool {
        node == self.this || self.read(|state| state.up.get(&node).copied().unwrap_or(true))
    }

    pub fn drive(&self, drive: DriveId) -> Option<DriveHealth> {
        self.read(|state| state.drives.get(&drive).copied())
    }

    /// Whether the drive may be read and deleted from; a full one may.
    pub fn answers(&self, map: &ClusterMap, drive: DriveId) -> bool {
        self.is_in(map, drive, |condition| matches!(condition, DriveCondition::Ok | DriveCondition::Full))
    }

    /// Whether new shards may be sent to the drive.
    pub fn takes_shards(&self, map: &ClusterMap, drive: DriveId) -> bool {
        let is_out = map.drives.get(&drive).is_none_or(|known| known.state == DriveState::Out);
        !is_out && self.is_in(map, drive, |condition| condition == DriveCondition::Ok)
    }

    /// A drive that has not been reported yet counts as sound: the first call finds out.
    fn is_in(&self, map: &ClusterMap, drive: DriveId, wanted: impl Fn(DriveCondition) -> bool) -> bool {
        let Some((node, _)) = map.drive_node(drive) else { return false };
        self.is_up(node) && self.drive(drive).is_none_or(|health| wanted(health.condition))
    }

    /// Records that a call could not reach the peer.
    pub fn mark_down(&self, node: NodeId) {
        self.set_up(node, false);
    }

    pub fn set_drive(&self, drive: DriveId, health: DriveHealth) {
        self.write(|state| state.drives.insert(drive, health));
    }

    /// Problem and remedy, as the drive's node reports them.
    pub fn problem(&self, drive: DriveId) -> Option<(String, String)> {
        self.read(|state| state.problems.get(&drive).cloned())
    }

    pub fn set_problem(&self, drive: DriveId, problem: Option<(String, String)>) {
        self.write(|state| match problem {
            Some(problem) => state.problems.insert(drive, problem),
            None => state.problems.remove(&drive),
        });
    }

    /// The last known directory and device of a drive, also while the drive or its node is down.
    pub fn location(&self, drive: DriveId) -> Location {
        self.read(|seen| seen.locations.get(&drive).cloned()).unwrap_or_default()
    }

    pub(crate) fn set_location(&self, drive: DriveId, location: Location) {
        self.write(|seen| seen.locations.entry(drive).or_default().update(location));
    }

    fn set_up(&self, node: NodeId, up: bool) {
        let before = self.write(|state| state.up.insert(node, up));
        match (before, up) {
            (None | Some(true), false) => tracing::warn!(peer = node.0, "peer is down"),
            (Some(false), true) => tracing::info!(peer = node.0, "peer is up"),
            (None | Some(true), true) | (Some(false), false) => {}
        }
    }

    fn answered(&self, node: NodeId, reply: &PingReply) {
        for drive in &reply.drives {
            let health = DriveHealth {
                condition: drive.condition(),
                capacity_bytes: drive.capacity_bytes,
                used_bytes: drive.used_bytes,
                shards: drive.shards,
            };
            self.set_drive(DriveId(drive.drive), health);
            let location = Location {
                path: drive.path.clone(),
                device: drive.device.clone(),
                model: drive.model.clone(),
                serial: drive.serial.clone(),
            };
            self.set_location(DriveId(drive.drive), location);
            let problem = (drive.problem.clone(), drive.to_do.clone());
            self.set_problem(DriveId(drive.drive), Some(problem).filter(|(problem, _)| !problem.is_empty()));
        }
        if let Some(certificate) = &reply.certificate {
            let outlook =
                Outlook { expires: Timestamp(certificate.expires_ms), overdue: certificate.overdue };
            self.write(|state| state.certificates.insert(node, outlook));
        }
        let leads = reply.groups.iter().filter(|view| view.leader == node.0);
        self.set_leads(node, &leads.map(|view| GroupId(view.group)).collect());
        for view in &reply.groups {
            let leader = (view.leader != 0).then_some(NodeId(view.leader));
            let reported = GroupView { leader, term: view.term, last_applied: view.last_applied };
            self.set_group(GroupId(view.group), reported);
            self.set_replica(GroupId(view.group), node, view.failed);
            if let Some(work) = &view.work {
                self.set_work(GroupId(view.group), work::from_wire(work));
            }
        }
        self.write(|state| {
            state.feature_levels.insert(node, reply.feature_level);
            state.policies_are_checked |= reply.policies_are_checked;
            state.builds.insert(node, reply.build.clone());
            state.troubled_jobs.insert(node, reply.troubled_jobs.clone());
            state.keys.insert(node, NodeKeys::from(reply));
        });
        self.set_short(node, reply.metadata_is_short);
        self.set_share(node, reply.background_share);
        self.set_up(node, true);
    }

    /// Records the groups that a node claims to lead. A node that came back without its metadata leads none,
    /// although its followers may name it until the next election.
    pub fn set_leads(&self, node: NodeId, leads: &BTreeSet<GroupId>) {
        self.write(|state| {
            state.denied.retain(|group, (denying, _)| *denying != node || !leads.contains(group));
            for (group, view) in &mut state.groups {
                if view.leader == Some(node) && !leads.contains(group) {
                    state.denied.insert(*group, (node, view.term));
                    view.leader = None;
                }
            }
        });
    }

    /// Keeps the view with the newest term.
    pub fn set_group(&self, group: GroupId, view: GroupView) {
        self.write(|state| {
            let denied = state.denied.get(&group).copied();
            let leader = view.leader.filter(|leader| denied != Some((*leader, view.term)));
            let view = GroupView { leader, ..view };
            let known = state.groups.entry(group).or_insert(view);
            if (view.term, view.leader.is_some()) >= (known.term, known.leader.is_some()) {
                *known = view;
            }
        });
    }

    /// The view of a group. A leader whose replica has failed is not reported as leader.
    pub fn group(&self, group: GroupId) -> Option<GroupView> {
        self.read(|state| {
            let view = state.groups.get(&group).copied()?;
            let leader = view.leader.filter(|leader| !state.failed_replicas.contains(&(group, *leader)));
            Some(GroupView { leader, ..view })
        })
    }

    pub fn set_replica(&self, group: GroupId, node: NodeId, failed: bool) {
        self.write(|state| {
            if failed {
                state.failed_replicas.insert((group, node))
            } else {
                state.failed_replicas.remove(&(group, node))
            }
        });
    }

    /// Whether the node answers and its replica of the group has not failed.
    pub fn votes(&self, group: GroupId, node: NodeId) -> bool {
        self.is_up(node) && self.read(|state| !state.failed_replicas.contains(&(group, node)))
    }

    pub fn set_short(&self, node: NodeId, short: bool) {
        self.write(|state| if short { state.short.insert(node) } else { state.short.remove(&node) });
    }

    /// Nodes whose metadata has no room for new objects.
    pub fn short(&self) -> BTreeSet<NodeId> {
        self.read(|state| state.short.clone())
    }

    /// The keys of the peers that answer.
    pub fn keys(&self) -> BTreeMap<NodeId, NodeKeys> {
        self.read(|state| {
            let up = state.keys.iter().filter(|(node, _)| state.up.get(node).copied().unwrap_or(true));
            up.map(|(node, keys)| (*node, keys.clone())).collect()
        })
    }

    pub fn set_troubled_jobs(&self, node: NodeId, names: Vec<String>) {
        self.write(|state| state.troubled_jobs.insert(node, names));
    }

    /// Names of the node's background jobs that are stuck or overdue, as it reported last.
    pub fn troubled_jobs(&self, node: NodeId) -> Vec<String> {
        self.read(|state| state.troubled_jobs.get(&node).cloned()).unwrap_or_default()
    }

    pub fn set_share(&self, node: NodeId, percent: u32) {
        self.write(|state| state.shares.insert(node, percent));
    }

    pub fn share(&self, node: NodeId) -> u32 {
        self.read(|state| state.shares.get(&node).copied()).unwrap_or_default()
    }

    /// Percentage of time that background work may use, given the client load of the other nodes that are up.
    pub fn others_share(&self) -> u32 {
        self.read(|state| {
            let others = state
                .shares
                .iter()
                .filter(|(node, _)| **node != self.this && state.up.get(node).copied().unwrap_or(true));
            others.map(|(_, share)| *share).filter(|share| *share > 0).min().unwrap_or(100)
        })
    }

    pub fn failed_replicas(&self) -> BTreeSet<(GroupId, NodeId)> {
        self.read(|state| state.failed_replicas.clone())
    }

    /// The group's pending work, as its leader last counted it; `None` if not reported.
    pub fn work(&self, group: GroupId) -> Option<Work> {
        self.read(|state| state.work.get(&group).copied())
    }

    pub fn set_work(&self, group: GroupId, work: Work) {
        self.write(|state| state.work.insert(group, work));
    }

    /// The build that a peer runs; empty if not reported.
    pub fn build(&self, node: NodeId) -> String {
        self.read(|state| state.builds.get(&node).cloned()).unwrap_or_default()
    }

    /// The highest level that a peer last reported. A build that reports none supports the first.
    pub fn feature_level(&self, node: NodeId) -> Option<u32> {
        self.read(|state| state.feature_levels.get(&node).copied())
            .map(|level| level.max(FEATURE_LEVEL_FIRST))
    }

    /// Whether a peer has reported that an operator ran `ashlar policy check`.
    pub fn policies_are_checked(&self) -> bool {
        self.read(|state| state.policies_are_checked)
    }

    /// The certificate state that a peer last reported.
    pub fn certificate(&self, node: NodeId) -> Option<Outlook> {
        self.read(|state| state.certificates.get(&node).copied())
    }

    fn read<T>(&self, f: impl FnOnce(&State) -> T) -> T {
        f(&sync::read(&self.state))
    }

    fn write<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut sync::write(&self.state))
    }

    /// Pings all peers in the map until the task is aborted.
    pub async fn watch(self, env: Env, peers: Peers, map: watch::Receiver<Arc<ClusterMap>>) {
        loop {
            let nodes: Vec<_> = map
                .borrow()
                .nodes
                .iter()
                .filter(|(id, _)| **id != self.this)
                .map(|(id, node)| (*id, node.rpc.clone()))
                .collect();
            let ids: Vec<_> = nodes.iter().map(|(id, _)| *id).collect();
            let pings = nodes.into_iter().map(|(id, address)| self.ping(&env, &peers, id, address));
            futures_util::future::join_all(pings).await;
            let all_up = ids.into_iter().all(|id| self.is_up(id));
            env.clock.sleep(if all_up { PING_INTERVAL } else { PING_INTERVAL_DOWN }).await;
        }
    }

    async fn ping(&self, env: &Env, peers: &Peers, node: NodeId, address: String) {
        let mut client = NodeServiceClient::new(peers.service(Target::node(node, &address), Class::Small));
        match env
            .clock
            .timeout(PING_TIMEOUT, client.ping(ashlar_rpc::request(PingRequest::default(), PING_TIMEOUT)))
            .await
        {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                // Another process may have taken over the address.
                if reply.node == node.0 { self.answered(node, &reply) } else { self.mark_down(node) }
            }
            Ok(Err(_)) | Err(_) => self.mark_down(node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_replica_has_failed_leads_no_more() {
        let (health, group, leader) = (Health::new(NodeId(1)), GroupId(3), NodeId(2));
        let view = GroupView { leader: Some(leader), term: 5, last_applied: 9 };
        health.set_group(group, view);
        assert_eq!((health.group(group), health.votes(group, leader)), (Some(view), true));
        health.set_replica(group, leader, true);
        // Others keep naming it until one of them is elected.
        health.set_group(group, view);
        assert_eq!(health.group(group), Some(GroupView { leader: None, ..view }));
        assert!(!health.votes(group, leader) && health.votes(GroupId(4), leader));
        health.set_replica(group, leader, false);
        assert_eq!(health.group(group), Some(view));
    }

    #[test]
    fn a_node_that_says_that_it_does_not_lead_leads_no_more() {
        let (health, group, leader) = (Health::new(NodeId(1)), GroupId(3), NodeId(2));
        let view = GroupView { leader: Some(leader), term: 5, last_applied: 9 };
        let led_by = |health: &Health| health.group(group).and_then(|view| view.leader);
        health.set_group(group, view);
        health.set_leads(leader, &BTreeSet::new());
        assert_eq!(led_by(&health), None);
        health.set_group(group, view);
        assert_eq!(led_by(&health), None, "others go on naming it");
        health.set_group(group, GroupView { term: 6, ..view });
        assert_eq!(led_by(&health), Some(leader), "it was elected anew");
        health.set_leads(leader, &BTreeSet::new());
        health.set_leads(leader, &[group].into());
        health.set_group(group, GroupView { term: 6, ..view });
        assert_eq!(led_by(&health), Some(leader), "and says so");
    }
}
