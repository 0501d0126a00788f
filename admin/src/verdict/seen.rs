//! The input of a verdict: the map, and the last reported state of its nodes, drives and groups.

use super::Warning;
use crate::running::Running;
use ashlar_catalog::query::Work;
use ashlar_jobs::{backup_grace::BackupGrace, totals::Sizes};
use ashlar_member::{
    cluster::{ca::ca_members, hold::Hold},
    key_state,
    shards::{
        fill::DriveSeen,
        health::Health,
        replicas::{Members, ReplicaState},
        work::{self, sum},
    },
    text::utc_day,
};
use ashlar_placement::{ClusterMap, DriveState, Exposure, Group, NodeState};
use ashlar_proto::admin::RestoreReport;
use ashlar_types::{DriveId, FailureDomain, GroupId, NodeId, ProfileId, ReplicaId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

#[derive(Clone, Debug)]
pub struct Seen {
    pub map: Arc<ClusterMap>,
    /// Nodes that do not answer, or have not answered yet.
    pub down: BTreeSet<NodeId>,
    /// A drive that is not listed is good. [`Seen::by`] lists one that has not been reported as failed.
    pub drives: BTreeMap<DriveId, DriveSeen>,
    /// Problem and remedy for each drive that has one.
    pub problems: BTreeMap<DriveId, (String, String)>,
    pub groups: BTreeMap<GroupId, GroupSeen>,
    /// Replicas of groups that stopped after an error, on nodes that answer.
    pub failed_replicas: BTreeSet<(GroupId, NodeId)>,
    /// Replicas that are damaged, on nodes that answer.
    pub damaged_replicas: BTreeSet<(GroupId, NodeId)>,
    /// Replicas that keep serving, but cannot read some small objects.
    pub damaged_values: BTreeSet<(GroupId, NodeId)>,
    /// Voters that their node does not report as working, for whatever reason.
    pub absent_voters: BTreeSet<(GroupId, ReplicaId)>,
    pub restore: Option<RestoreReport>,
    /// It is not known yet whether a restore waits for its confirmation.
    pub is_hold_unknown: bool,
    /// Nodes whose metadata has no room for new objects.
    pub short: BTreeSet<NodeId>,
    /// Nodes whose metadata disks are filling up.
    pub filling: BTreeSet<NodeId>,
    /// The highest feature level that all members support; `None` if one has not reported it.
    pub understood: Option<u32>,
    /// Nodes that answer, but whose build lacks the cluster's feature level.
    pub too_old: BTreeSet<NodeId>,
    /// The sizes lag by half a minute or more, and are empty until they are first collected.
    pub sizes: Arc<Sizes>,
    /// Closed profiles that hold old copies, and nothing else.
    pub only_old_copies: BTreeSet<ProfileId>,
    /// Warnings from other subsystems.
    pub others: Vec<Warning>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSeen {
    pub is_led: bool,
    /// Its leader has room for the metadata of new objects.
    pub has_room: bool,
    /// `None` if the leader has not reported it.
    pub work: Option<Work>,
    pub exposure: Option<Exposure>,
    pub members: Option<Members>,
}

impl Seen {
    pub fn by(running: &Running) -> Self {
        let map = running.map.borrow().clone();
        let health = &running.health;
        let drive = |id: &DriveId| (*id, health.drive(*id).map_or(DriveSeen::Failed, DriveSeen::of));
        let is_too_old = |node: &NodeId| {
            health.has_reported(*node)
                && health.feature_level(*node).is_some_and(|level| level < map.feature_level)
        };
        let mut seen = Self {
            down: map.nodes.keys().copied().filter(|node| !health.has_reported(*node)).collect(),
            drives: map.drives.keys().map(drive).collect(),
            problems: map.drives.keys().filter_map(|id| Some((*id, health.problem(*id)?))).collect(),
            groups: BTreeMap::new(),
            failed_replicas: BTreeSet::new(),
            damaged_replicas: BTreeSet::new(),
            damaged_values: map
                .nodes
                .keys()
                .flat_map(|node| health.damaged_groups(*node).into_iter().map(|group| (group, *node)))
                .collect(),
            absent_voters: BTreeSet::new(),
            restore: running.restore_report(),
            is_hold_unknown: running.restore_hold() == Hold::Unknown,
            short: health.short(),
            filling: health.filling(),
            understood: running.understood(&map),
            too_old: map.nodes.keys().copied().filter(is_too_old).collect(),
            sizes: running.jobs.sizes().unwrap_or_default(),
            only_old_copies: only_old_copies(running, &map),
            others: others(running, &map),
            map: Arc::clone(&map),
        };
        map.groups.iter().for_each(|(id, listed)| seen.add_group(health, *id, listed));
        let is_short = !seen.short.is_empty()
            || !seen.filling.is_empty()
            || seen.drives.values().any(|drive| matches!(drive, DriveSeen::NearlyFull | DriveSeen::Full));
        seen.others.extend(crate::history::space::warnings(running, is_short));
        seen
    }

    fn add_group(&mut self, health: &Health, id: GroupId, listed: &Group) {
        let (replicas, leader) = (health.replicas(id), health.group(id).and_then(|view| view.leader));
        let is_listed =
            |node: NodeId| listed.voters.iter().chain(&listed.learners).any(|replica| replica.node == node);
        for (node, report) in replicas.0.iter().filter(|(node, _)| is_listed(**node)) {
            self.failed_replicas.extend((report.state == ReplicaState::Failed).then_some((id, *node)));
            self.damaged_replicas.extend((report.state == ReplicaState::Damaged).then_some((id, *node)));
        }
        let members = replicas.members(leader).cloned();
        let voters = listed.voters.iter().chain(members.iter().flat_map(|members| &members.voters));
        let is_absent =
            |voter: &&ReplicaId| !replicas.0.get(&voter.node).is_some_and(|report| report.works_as(**voter));
        self.absent_voters.extend(voters.filter(is_absent).map(|voter| (id, *voter)));
        let has_room = leader.is_none_or(|leader| !self.short.contains(&leader));
        let (work, exposure) = (health.work(id), health.exposure(id));
        self.groups.insert(id, GroupSeen { is_led: leader.is_some(), has_room, work, exposure, members });
    }

    pub(super) fn may_have_lost_values(&self) -> bool {
        self.damaged_values.iter().any(|(id, _)| !self.all_damaged_voters(*id).is_empty())
    }

    /// The nodes of the group's working voters, if each has damaged small objects. Those may be the same ones.
    pub(crate) fn all_damaged_voters(&self, id: GroupId) -> Vec<NodeId> {
        let voters = self.map.groups.get(&id).into_iter().flat_map(|group| &group.voters);
        let nodes: Vec<_> = voters.filter(|voter| self.votes(id, **voter)).map(|voter| voter.node).collect();
        if nodes.iter().all(|node| self.damaged_values.contains(&(id, *node))) { nodes } else { Vec::new() }
    }

    /// The same with this node stopped: its groups elect other leaders where a majority is left.
    pub fn without(mut self, node: NodeId) -> Self {
        self.down.insert(node);
        for (id, listed) in &Arc::clone(&self.map).groups {
            let has_majority = |voters: &[ReplicaId], votes: &dyn Fn(ReplicaId) -> bool| {
                voters.iter().filter(|voter| votes(**voter)).count() > voters.len() / 2
            };
            // The voters of the map may take over at any moment.
            let is_led =
                self.voter_sets(*id).all(|voters| has_majority(voters, &|voter| self.votes(*id, voter)))
                    && has_majority(&listed.voters, &|voter| self.is_up(voter.node));
            if let Some(group) = self.groups.get_mut(id) {
                group.is_led &= is_led;
            }
        }
        self
    }

    /// Each set of voters of which the group needs a majority now.
    pub(super) fn voter_sets(&self, group: GroupId) -> impl Iterator<Item = &[ReplicaId]> {
        let members = self.groups.get(&group).and_then(|group| group.members.as_ref());
        let listed =
            self.map.groups.get(&group).filter(|_| members.is_none_or(|members| members.is_changing));
        members.map(|members| &members.voters[..]).into_iter().chain(listed.map(|listed| &listed.voters[..]))
    }

    /// Groups whose voters are not those of the map yet.
    pub(crate) fn unsettled_groups(&self) -> Vec<GroupId> {
        let is_unsettled = |(id, listed): &(&GroupId, &Group)| {
            self.groups.get(id).and_then(|group| group.members.as_ref()).is_some_and(|members| {
                members.voters.len() != listed.voters.len()
                    || !listed.voters.iter().all(|voter| members.voters.contains(voter))
            })
        };
        self.map.groups.iter().filter(is_unsettled).map(|(id, _)| *id).collect()
    }

    pub(super) fn exposures(&self) -> impl Iterator<Item = &Exposure> {
        self.groups.values().filter_map(|group| group.exposure.as_ref())
    }

    pub(super) fn lost_chunks(&self) -> u64 {
        self.exposures().map(|exposure| exposure.lost).sum()
    }

    /// Whether every shard that is missing or misplaced has a repair row, and all groups have reported their rows.
    pub(super) fn is_counted(&self) -> bool {
        // Below feature level 5, a profile that began on one node has no rows for shards that share a node.
        let is_narrow = self.map.margin_domain() != FailureDomain::Drive
            && self.map.live_profiles().any(|(_, profile)| profile.domain == FailureDomain::Drive);
        let with_data = || self.groups.iter().filter(|(id, _)| **id != GroupId::SYSTEM);
        self.work().is_some_and(|work| work.walked)
            && (!is_narrow || with_data().all(|(_, group)| group.exposure.is_some()))
            && !self.is_hold_unknown
            && self.restore.as_ref().is_none_or(|report| report.groups_left.is_empty())
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        !self.down.contains(&node)
    }

    /// Whether the replica works.
    pub(crate) fn votes(&self, group: GroupId, voter: ReplicaId) -> bool {
        self.is_up(voter.node)
            && !self.failed_replicas.contains(&(group, voter.node))
            && !self.absent_voters.contains(&(group, voter))
    }

    pub(super) fn drive(&self, id: DriveId) -> DriveSeen {
        self.drives.get(&id).copied().unwrap_or(DriveSeen::Good)
    }

    fn is_there(&self, id: DriveId) -> bool {
        self.map.drive_node(id).is_some_and(|(node, _)| self.is_up(node))
    }

    pub(super) fn answers(&self, id: DriveId) -> bool {
        self.is_there(id) && self.drive(id) != DriveSeen::Failed
    }

    pub(super) fn takes_shards(&self, id: DriveId) -> bool {
        self.is_there(id) && matches!(self.drive(id), DriveSeen::Good | DriveSeen::NearlyFull)
    }

    pub(super) fn is_full(&self, id: DriveId) -> bool {
        self.is_there(id) && self.drive(id) == DriveSeen::Full
    }

    /// Whether a drive is down or lost, or was removed and still has slots. A removed drive stays in the map
    /// forever, so it stops counting once its slots have moved.
    pub(super) fn lacks_a_drive(&self) -> bool {
        let has_slots =
            |id: DriveId| self.map.pgs.values().flat_map(|pg| &pg.slots).any(|slot| slot.current == Some(id));
        self.map.drives.iter().any(|(id, drive)| match drive.state {
            DriveState::In | DriveState::Draining => !self.answers(*id),
            DriveState::Lost => true,
            DriveState::Out => has_slots(*id),
        })
    }

    pub(super) fn is_led(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|group| group.is_led)
    }

    /// The work of all groups; `None` until every group with data has reported.
    pub(super) fn work(&self) -> Option<Work> {
        let with_data = self.map.groups.keys().filter(|id| **id != GroupId::SYSTEM);
        with_data
            .map(|id| self.groups.get(id)?.work)
            .try_fold(work::none(), |all, work| Some(sum(all, work?)))
    }
}

/// None during a restore's hold, because the sizes may be those of before.
fn only_old_copies(running: &Running, map: &ClusterMap) -> BTreeSet<ProfileId> {
    let sizes = running.jobs.sizes().filter(|_| running.restore_hold() == Hold::No);
    sizes.map(|sizes| sizes.only_old_copies(map)).unwrap_or_default()
}

/// Warnings about certificates, clocks, drive recovery, policies and rules of older builds, keys and backups.
fn others(running: &Running, map: &ClusterMap) -> Vec<Warning> {
    let now = running.env.clock.wall();
    let overdue = |id: &NodeId| {
        let outlook = running.certificate(*id).filter(|outlook| outlook.state(now) != "ok")?;
        let day = utc_day(outlook.expires.0);
        Some(Warning {
            code: "certificate-overdue",
            fields: [("node", id.to_string())].into(),
            what: format!("the certificate of node {id} expires on {day}, and its renewal is overdue"),
            to_do: "check that node's log for the cause".into(),
        })
    };
    let of_drives = running.drives.warnings().into_iter().map(|what| Warning {
        code: "drive-recovered",
        fields: [("node", running.identity.node.to_string())].into(),
        what,
        to_do: "check the device; `ashlar drive inspect` shows more while the node is stopped".into(),
    });
    let copies = running.jobs.copies.problem(running.env.clock.monotonic()).map(|problem| Warning {
        code: "metadata-copy-failed",
        fields: [].into(),
        what: format!("cannot store a new copy of the metadata on any drive: {problem}"),
        to_do: "free space on the drives, or run `ashlar backup metadata DIR`".into(),
    });
    let backup = BackupGrace::of(running)
        .filter(|_| !map.classes.profiles.is_empty() || map.closed_profiles().next().is_some());
    let members = map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out).map(|(id, _)| id);
    let damaged = members.clone().flat_map(|node| {
        running.health.damaged_groups(*node).into_iter().map(move |group| Warning {
            code: "metadata-damaged",
            fields: [("node", node.to_string()), ("group", group.to_string())].into(),
            what: format!("node {node} has found damaged data in metadata group {group}"),
            to_do: "check its log and metadata disk. Small objects are repaired automatically from another replica or the metadata \
                archive; `ashlar objects --unreadable` lists those that neither has"
                .into(),
        })
    });
    let refused = ca_members(map).into_iter().filter_map(|node| {
        let warning = Warning::new(
            "node-refused",
            format!("node {node} is running, but TLS with it fails: {}", running.health.tls_failure(node)?),
            "correct that cause, and do not recover metadata groups: that node may still serve them",
        );
        Some(warning.with("node", node))
    });
    damaged
        .chain(members.filter_map(overdue))
        .chain(running.ca_warnings())
        .chain(refused)
        .chain(running.clock_warnings())
        .chain(running.range_warnings())
        .chain(of_drives)
        .chain(running.earlier_policies.warning())
        .chain(running.jobs.waiting_rules.warning())
        .chain(ashlar_jobs::cluster::warnings(&running.runner))
        .chain(key_state::troubles(running))
        .chain(key_state::warning(running))
        .chain(copies)
        .chain(running.archive_warning())
        .chain(backup.and_then(|grace| grace.warning(running.env.clock.wall())))
        .collect()
}
