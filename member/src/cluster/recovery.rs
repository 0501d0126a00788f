//! Recovery of a metadata group that has lost its quorum, from one surviving replica.

use crate::{
    cluster::{error::ChangeError, hold},
    member::Member,
    ranges::Note,
};
use ashlar_catalog::{command::SystemCommand, state::Restart};
use ashlar_metadata::node::{
    GroupStatus, LastEntry, Role,
    recover::{NoHistoryLeft, incarnation_at, new_history},
};
use ashlar_placement::{ClusterMap, Group};
use ashlar_types::{Feature, GroupId, MapEpoch, MissingFeature, NodeId, ReplicaId};
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};

const ELECTION_MAX: Duration = Duration::from_secs(5);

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
    #[error("cannot recover metadata group {group} yet; remove the lost nodes first: {missing}")]
    OldLevel { group: GroupId, missing: MissingFeature },
    #[error(transparent)]
    History(#[from] NoHistoryLeft),
    #[error("cannot recover the group from this node's replica")]
    Replica(#[from] ashlar_metadata::node::ReplicaError),
    #[error(transparent)]
    Map(#[from] ChangeError),
}

/// The remaining replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivors {
    pub leader: Option<NodeId>,
    /// The last log entry of each voter and learner; `None` if it does not answer or its replica is unreadable.
    pub voters: BTreeMap<NodeId, Option<LastEntry>>,
}

impl Member {
    #[ashlar_runtime::boxed]
    pub async fn survivors(&self, group: GroupId) -> Result<Survivors, RecoveryError> {
        let listed =
            self.map.borrow().groups.get(&group).map(|group| [&group.voters[..], &group.learners].concat());
        let listed = listed.ok_or(RecoveryError::NoGroup(group))?;
        let reports = self.metadata_node.survey().await;
        let statuses = reports.values().flatten().flat_map(|report| &report.groups);
        // Followers keep naming a dead leader. A leader that hears from no majority names none.
        let leads = |status: &&GroupStatus| status.group == group && status.role == Role::Leader;
        let leader = statuses.filter(leads).find_map(|status| status.leader);
        let last = async |replica: ReplicaId| {
            (replica.node, self.metadata_node.last_entry(replica.node, group).await)
        };
        let voters = join_all(listed.into_iter().map(last)).await.into_iter().collect();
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
        let seen = self.map.borrow().clone();
        let listed = seen.groups.get(&group).map_or(&[][..], |group| &group.voters);
        let is_one_of_few = listed.len() < 3 && listed.iter().any(|voter| voter.node == self.identity.node);
        if group != GroupId::SYSTEM && is_one_of_few {
            seen.require(Feature::SmallGroupRecovery)
                .map_err(|missing| RecoveryError::OldLevel { group, missing })?;
        }
        audit();
        let id = if group == GroupId::SYSTEM {
            // No one else can change the map, so it is written as part of the recovery.
            let (mut map, roster) = (ClusterMap::clone(&seen), self.roster.borrow().clone());
            roster.complete(&mut map);
            let (id, restart) =
                new_history(map, roster.highest(), (self.identity.node, &[group]), &*self.env.rng)?;
            let settings = vec![(hold::SETTING.into(), id.incarnation.0.to_string())];
            self.metadata_node.recover_group(group, id.incarnation, Restart { settings, ..restart }).await?
        } else {
            let known = self.change_map(|_| Ok::<_, ChangeError>(())).await?;
            let incarnation = incarnation_at(MapEpoch(known.epoch.0 + 1));
            if known.has(Feature::RestoreHold) {
                self.put_setting(hold::SETTING.into(), Some(incarnation.0.to_string())).await?;
            }
            let split = self.range_notes(Note::Split, group).into_keys().collect();
            let id = self
                .metadata_node
                .recover_group(group, incarnation, Restart { split, ..Restart::default() })
                .await?;
            let listed = self.list_alone(group, id).await;
            // If the map was not updated, the next attempt resumes from here.
            self.reopen(group, id).await?;
            return Ok(listed.map(|()| id)?);
        };
        self.reopen(group, id).await?;
        Ok(id)
    }

    /// Waits for the election, so that the next command finds a leader.
    async fn reopen(&self, group: GroupId, id: ReplicaId) -> Result<(), RecoveryError> {
        self.metadata_node.open_recovered(group, id).await?;
        let end = self.env.clock.monotonic() + ELECTION_MAX;
        while !self.leads(group) && self.env.clock.monotonic() < end {
            self.env.clock.sleep(ELECTION_MAX / 100).await;
        }
        Ok(())
    }

    /// Detects an interrupted recovery: this replica has restarted its group, but the map lists its previous
    /// incarnation.
    fn leads_unlisted(&self, group: GroupId) -> Option<ReplicaId> {
        let status = self.metadata_node.status().into_iter().find(|status| status.group == group)?;
        let map = self.map.borrow();
        let known = map.groups.get(&group)?;
        let mut listed = known.voters.iter().chain(&known.learners);
        let is_older = listed.any(|voter| voter.node == status.replica.node && *voter < status.replica);
        (status.role == Role::Leader && is_older && status.voters == [status.replica])
            .then_some(status.replica)
    }

    async fn list_alone(&self, group: GroupId, id: ReplicaId) -> Result<(), ChangeError> {
        if group != GroupId::SYSTEM && self.has(Feature::SmallGroupRecovery) {
            return self.system(SystemCommand::ListRecovered { group, replica: id }).await.map(drop);
        }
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
