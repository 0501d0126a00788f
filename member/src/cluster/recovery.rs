//! Recovery of a metadata group that has lost its quorum, from one surviving voter.

use crate::{cluster::error::ChangeError, member::Member};
use ashlar_metadata::node::{
    GroupStatus, LastEntry, Role,
    anew::{incarnation_at, next_history},
};
use ashlar_placement::{ClusterMap, Group};
use ashlar_types::{GroupId, MapEpoch, NodeId, ReplicaId};
use std::collections::BTreeMap;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("there is no metadata group {0}; `ashlar group list` shows the groups")]
    NoGroup(GroupId),
    #[error("metadata group {group} has a leader, node {leader}: there is nothing to recover")]
    HasLeader { group: GroupId, leader: NodeId },
    #[error(
        "this node has no readable replica of metadata group {0}; recover the group on a node that has one"
    )]
    NotHere(GroupId),
    #[error("node {node} has a newer replica of metadata group {group}; recover the group there")]
    NotNewest { group: GroupId, node: NodeId },
    #[error("cannot recover the group from this node's replica")]
    Replica(#[from] ashlar_metadata::node::ReplicaError),
    #[error(transparent)]
    Map(#[from] ChangeError),
}

/// The remaining voters of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivors {
    pub leader: Option<NodeId>,
    /// The last log entry of each voter; `None` if it does not answer or its replica is unreadable.
    pub voters: BTreeMap<NodeId, Option<LastEntry>>,
}

impl Member {
    pub async fn survivors(&self, group: GroupId) -> Result<Survivors, RecoveryError> {
        let listed = self.map.borrow().groups.get(&group).map(|group| group.voters.clone());
        let listed = listed.ok_or(RecoveryError::NoGroup(group))?;
        let reports = self.metadata_node.survey().await;
        let statuses = reports.values().flatten().flat_map(|report| &report.groups);
        // Followers keep naming a dead leader. A leader that hears from no majority names none.
        let leads = |status: &&GroupStatus| status.group == group && status.role == Role::Leader;
        let leader = statuses.filter(leads).find_map(|status| status.leader);
        let mut voters = BTreeMap::new();
        for ReplicaId { node, .. } in listed {
            voters.insert(node, self.metadata_node.last_entry(node, group).await);
        }
        Ok(Survivors { leader, voters })
    }

    /// Makes the replica here the only voter of its group. Others join it as in a new cluster.
    /// `audit` is called when all checks have passed, before anything changes.
    pub async fn recover_group(
        &self,
        group: GroupId,
        audit: impl FnOnce(),
    ) -> Result<ReplicaId, RecoveryError> {
        if let Some(id) = self.leads_unlisted(group) {
            self.list_alone(group, id).await?;
            return Ok(id);
        }
        let Survivors { leader, voters } = self.survivors(group).await?;
        if let Some(leader) = leader {
            return Err(RecoveryError::HasLeader { group, leader });
        }
        let mine = voters.get(&self.identity.node).copied().flatten();
        let mine = mine.ok_or(RecoveryError::NotHere(group))?;
        if let Some((node, _)) = voters.iter().find(|(_, entry)| **entry > Some(mine)) {
            return Err(RecoveryError::NotNewest { group, node: *node });
        }
        audit();
        let id = if group == GroupId::SYSTEM {
            // No one else can change the map, so it is written as part of the recovery.
            let mut map = ClusterMap::clone(&self.map.borrow());
            map.epoch = next_history(map.epoch);
            let incarnation = incarnation_at(map.epoch);
            let id = ReplicaId { node: self.identity.node, incarnation };
            map.groups.insert(group, alone(id));
            self.metadata_node.begin_anew(group, incarnation, Some(map)).await?
        } else {
            let known = self.change_map(|_| Ok::<_, ChangeError>(())).await?;
            let incarnation = incarnation_at(MapEpoch(known.epoch.0 + 1));
            let id = self.metadata_node.begin_anew(group, incarnation, None).await?;
            let listed = self.list_alone(group, id).await;
            // If the map was not updated, the next attempt resumes from here.
            self.metadata_node.open_anew(group, id).await?;
            return Ok(listed.map(|()| id)?);
        };
        self.metadata_node.open_anew(group, id).await?;
        Ok(id)
    }

    /// Detects an interrupted recovery: this replica has restarted its group, but the map lists its previous
    /// incarnation.
    fn leads_unlisted(&self, group: GroupId) -> Option<ReplicaId> {
        let status = self.metadata_node.status().into_iter().find(|status| status.group == group)?;
        let map = self.map.borrow();
        let mut listed = map.groups.get(&group)?.voters.iter();
        let is_older = listed.any(|voter| voter.node == status.replica.node && *voter < status.replica);
        (status.role == Role::Leader && is_older && status.voters == [status.replica])
            .then_some(status.replica)
    }

    async fn list_alone(&self, group: GroupId, id: ReplicaId) -> Result<(), ChangeError> {
        let change = |map: &mut ClusterMap| {
            map.groups.insert(group, alone(id));
            Ok::<_, ChangeError>(())
        };
        self.change_map(change).await.map(|_| ())
    }
}

fn alone(id: ReplicaId) -> Group {
    Group { voters: vec![id], learners: Vec::new() }
}
