//! How a node comes into a cluster: as its first, with a number that group 0 gave it, or again after it lost its metadata.

use super::{Closed, MetadataNode, StartError, chain};
use crate::{
    calls::Refused,
    raft::{replica::ReplicaError, status::Condition},
};
use ashlar_catalog::command::{Command, Done, SystemCommand};
use ashlar_placement::ClusterMap;
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, MapEpoch, NodeId};
use std::time::Duration;

const FORM_LIMIT: Duration = Duration::from_secs(30);
const FORM_POLL: Duration = Duration::from_millis(20);

impl MetadataNode {
    /// Makes this node the first of a cluster. A retry with a map of the same cluster resumes where it
    /// stopped.
    #[ashlar_runtime::boxed]
    pub async fn form(&self, map: ClusterMap) -> Result<(), StartError> {
        let first = map.groups.get(&GroupId::SYSTEM).and_then(|group| group.voters.first().copied());
        let first = first.ok_or(StartError::NotInMap(NodeId(1)))?;
        let known = self.map.borrow().cluster;
        if self.map.borrow().epoch > MapEpoch(0) && known != map.cluster {
            return Err(StartError::AlreadyFormed(known));
        }
        let taken = |taken: ashlar_rpc::IdentityTaken| StartError::AlreadyFormed(taken.cluster);
        self.shared.peers.identity().set(map.cluster, first.node).map_err(taken)?;
        let failed = |source| StartError::Replica { group: GroupId::SYSTEM, source };
        self.ensure(&map, GroupId::SYSTEM, first).await.map_err(failed)?;
        let replica = self.replica(GroupId::SYSTEM).ok_or(StartError::NotInMap(first.node))?;
        if !replica.is_initialized().await {
            let begun = replica.initialize(&[first]).await;
            begun.map_err(|error| failed(ReplicaError::Raft(error)))?;
        }
        let command = Command::System(SystemCommand::Form { map: Box::new(map) });
        let deadline = self.shared.env.clock.monotonic() + FORM_LIMIT;
        loop {
            match replica.propose(command.clone()).await {
                Ok(Ok(Done::Map(_))) => return Ok(()),
                Ok(_) => return Err(StartError::AlreadyFormed(self.map.borrow().cluster)),
                // The only voter elects itself within the election timeout.
                Err(Refused::NotLeader(_) | Refused::Busy | Refused::NoSpace)
                    if self.shared.env.clock.monotonic() < deadline =>
                {
                    self.shared.env.clock.sleep(FORM_POLL).await;
                }
                Err(Refused::NotLeader(_) | Refused::Busy | Refused::NoSpace) => {
                    return Err(StartError::Form("there is no leader"));
                }
                Err(Refused::Damaged) => return Err(StartError::Form("the tables are damaged")),
                Err(Refused::Unknown(reason)) => return Err(StartError::Form(reason)),
            }
        }
    }

    /// Takes up the number that group 0 gave this node, with the map that came with it: an empty replica of group 0
    /// waits for its leader.
    #[ashlar_runtime::boxed]
    pub async fn join(&self, node: NodeId, map: ClusterMap) -> Result<(), StartError> {
        let taken = |taken: ashlar_rpc::IdentityTaken| StartError::AlreadyFormed(taken.cluster);
        self.shared.peers.identity().set(map.cluster, node).map_err(taken)?;
        let system = map.groups.get(&GroupId::SYSTEM).ok_or(StartError::NotInMap(node))?;
        let listed = system.voters.iter().chain(&system.learners).find(|replica| replica.node == node);
        let id = *listed.ok_or(StartError::NotInMap(node))?;
        self.set_map_hint(map.clone());
        match self.ensure(&map, GroupId::SYSTEM, id).await {
            // The task that follows the map asks again.
            Ok(()) | Err(ReplicaError::NotSure) => Ok(()),
            // The group remembers a replica whose files are gone: another one will take its place.
            Err(error @ ReplicaError::Lost) => {
                tracing::error!(error = %chain(&error), "this node lost its replica of group 0");
                Ok(())
            }
            Err(source) => Err(StartError::Replica { group: GroupId::SYSTEM, source }),
        }
    }

    /// For a node whose metadata is gone and who knows the last map it had: none of its replicas of that map votes again,
    /// and the others are asked what came after it.
    pub fn rejoin(&self, node: NodeId, map: ClusterMap) -> Result<(), StartError> {
        let taken = |taken: ashlar_rpc::IdentityTaken| StartError::AlreadyFormed(taken.cluster);
        self.shared.peers.identity().set(map.cluster, node).map_err(taken)?;
        {
            let mut closed = lock(&self.closed);
            for (group, members) in map.hosted_groups() {
                let mut listed = members.voters.iter().chain(&members.learners);
                if self.replica(*group).is_none()
                    && let Some(id) = listed.find(|replica| replica.node == node)
                {
                    tracing::error!(
                        %group,
                        incarnation = %id.incarnation,
                        "the files of a metadata replica are missing; it will be replaced"
                    );
                    closed.entry(*group).or_insert(Closed::new(*id, Condition::Damaged));
                }
            }
        }
        self.set_map_hint(map);
        Ok(())
    }
}
