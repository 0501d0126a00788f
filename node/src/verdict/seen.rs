//! The input of a verdict: the map, and the last reported state of its nodes, drives and groups.

use super::Warning;
use crate::compose::running::Running;
use ashlar_catalog::query::Work;
use ashlar_jobs::backup_grace::BackupGrace;
use ashlar_member::{
    key_state,
    shards::{
        fill::DriveSeen,
        work::{self, sum},
    },
    tls::Outlook,
};
use ashlar_placement::{ClusterMap, DriveState, NodeState};
use ashlar_types::{DriveId, GroupId, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

#[derive(Clone, Debug)]
pub struct Seen {
    pub map: Arc<ClusterMap>,
    /// Nodes that do not answer.
    pub down: BTreeSet<NodeId>,
    /// Drives that have not been reported yet count as good: the first call finds out.
    pub drives: BTreeMap<DriveId, DriveSeen>,
    /// Problem and remedy for each drive that has one.
    pub problems: BTreeMap<DriveId, (String, String)>,
    pub groups: BTreeMap<GroupId, GroupSeen>,
    /// Replicas of groups that stopped after an error, on nodes that answer.
    pub failed_replicas: BTreeSet<(GroupId, NodeId)>,
    /// Nodes whose metadata has no room for new objects.
    pub short: BTreeSet<NodeId>,
    /// The highest feature level that all members support; `None` if one has not reported it.
    pub understood: Option<u32>,
    /// Warnings from other subsystems.
    pub others: Vec<Warning>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupSeen {
    pub is_led: bool,
    /// Its leader has room for the metadata of new objects.
    pub has_room: bool,
    /// `None` if the leader has not reported it.
    pub work: Option<Work>,
}

impl Seen {
    pub fn by(running: &Running) -> Self {
        let map = running.map.borrow().clone();
        let health = &running.health;
        let drive = |id: &DriveId| Some((*id, DriveSeen::of(health.drive(*id)?)));
        let short = health.short();
        let group = |id: &GroupId| {
            let leader = health.group(*id).and_then(|view| view.leader);
            (
                *id,
                GroupSeen {
                    is_led: leader.is_some_and(|leader| health.is_up(leader)),
                    has_room: leader.is_none_or(|leader| !short.contains(&leader)),
                    work: health.work(*id),
                },
            )
        };
        Self {
            down: map.nodes.keys().copied().filter(|node| !health.is_up(*node)).collect(),
            drives: map.drives.keys().filter_map(drive).collect(),
            problems: map.drives.keys().filter_map(|id| Some((*id, health.problem(*id)?))).collect(),
            groups: map.groups.keys().map(group).collect(),
            failed_replicas: health.failed_replicas(),
            short,
            understood: running.understood(&map),
            others: others(running, &map),
            map,
        }
    }

    /// The same with this node stopped: its groups elect other leaders where a majority is left.
    pub fn without(mut self, node: NodeId) -> Self {
        self.down.insert(node);
        for (id, group) in &mut self.groups {
            let voters = self.map.groups.get(id).map_or(&[][..], |group| &group.voters);
            let is_up =
                |node: NodeId| !self.down.contains(&node) && !self.failed_replicas.contains(&(*id, node));
            let up = voters.iter().filter(|voter| is_up(voter.node)).count();
            group.is_led = group.is_led && up > voters.len() / 2;
        }
        self
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        !self.down.contains(&node)
    }

    /// Whether the node's replica of the group works.
    pub(super) fn votes(&self, group: GroupId, node: NodeId) -> bool {
        self.is_up(node) && !self.failed_replicas.contains(&(group, node))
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

/// Warnings about certificates, drive recovery, policies and rules of older builds, keys and backups.
fn others(running: &Running, map: &ClusterMap) -> Vec<Warning> {
    let now = running.env.clock.wall();
    let overdue = |id: &NodeId| {
        let outlook = running.certificate(*id).filter(|outlook| outlook.state(now) != "ok")?;
        let day = Outlook::day(outlook.expires.0);
        Some(Warning {
            what: format!("the certificate of node {id} expires on {day}, and its renewal is overdue"),
            to_do: "check that node's log for the cause".into(),
        })
    };
    let of_drives = running.drives.warnings().into_iter().map(|what| Warning {
        what,
        to_do: "check the device; `ashlar drive inspect` shows more while the node is stopped".into(),
    });
    let copies = running.jobs.copies.problem(running.env.clock.monotonic()).map(|problem| Warning {
        what: format!("cannot store a new copy of the metadata on any drive: {problem}"),
        to_do: "free space on the drives, or run `ashlar backup metadata DIR`".into(),
    });
    let backup = BackupGrace::of(&running.upkeep).filter(|_| !map.classes.profiles.is_empty());
    let members = map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out).map(|(id, _)| id);
    members
        .filter_map(overdue)
        .chain(of_drives)
        .chain(running.earlier_policies.warning())
        .chain(running.jobs.waiting_rules.warning())
        .chain(ashlar_jobs::cluster::warnings(&running.runner))
        .chain(key_state::troubles(running))
        .chain(key_state::warning(running))
        .chain(copies)
        .chain(backup.and_then(|grace| grace.warning(running.env.clock.wall())))
        .collect()
}
