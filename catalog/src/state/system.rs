//! Group 0: the cluster map.

use super::apply::{Applied, Apply};
use crate::{
    command::{Done, Refusal},
    tables,
};
use ashlar_kv::Table;
use ashlar_placement::{ClusterMap, Group, MapDifference};
use ashlar_types::{Feature, GroupId, MapEpoch, ReplicaId, Revision};

impl Apply<'_> {
    /// Again with the map of the same cluster, it answers the epoch of now.
    pub(super) fn form(&mut self, map: &ClusterMap) -> Applied {
        match self.current_map()? {
            None => self.put_map(map.clone()),
            Some(known) if known.cluster == map.cluster => Ok(Done::Map(known.epoch)),
            Some(known) => Err(Refusal::MapChanged { epoch: known.epoch }.into()),
        }
    }

    pub(super) fn update_map(&mut self, expected: MapEpoch, map: &ClusterMap) -> Applied {
        self.replace_map(self.current_map()?, expected, map.clone())
    }

    pub(super) fn change_map(&mut self, difference: &MapDifference) -> Applied {
        let known = self.current_map()?.filter(|known| known.has(Feature::MapDifferences));
        let next = difference.apply(known.clone().ok_or(Refusal::NotUnderstood)?);
        self.replace_map(known, difference.base, next)
    }

    fn replace_map(&mut self, known: Option<ClusterMap>, expected: MapEpoch, map: ClusterMap) -> Applied {
        let epoch = known.as_ref().map_or(MapEpoch(0), |known| known.epoch);
        let known = known.filter(|known| {
            known.epoch == expected && map.cluster == known.cluster && map.epoch == MapEpoch(expected.0 + 1)
        });
        let Some(known) = known else { return Err(Refusal::MapChanged { epoch }.into()) };
        for (id, group) in &known.groups {
            if map.groups.get(id).is_some_and(|next| forgets(group, next)) {
                return Err(Refusal::GroupForgotten { group: *id }.into());
            }
        }
        self.put_map(map)
    }

    /// Refused unless the replica is newer than every one that the map lists on its node.
    pub(super) fn list_recovered(&mut self, group: GroupId, replica: ReplicaId) -> Applied {
        let mut map = self.current_map()?.ok_or(Refusal::NotUnderstood)?;
        let (epoch, alone) = (map.epoch, Group { voters: vec![replica], learners: Vec::new() });
        let known =
            map.groups.get_mut(&group).filter(|_| group != GroupId::SYSTEM).ok_or(Refusal::NotUnderstood)?;
        if *known == alone {
            return Ok(Done::Map(epoch));
        }
        if known
            .voters
            .iter()
            .chain(&known.learners)
            .any(|other| other.node == replica.node && *other >= replica)
        {
            return Err(Refusal::MapChanged { epoch }.into());
        }
        *known = alone;
        map.epoch = MapEpoch(epoch.0.saturating_add(1));
        self.put_map(map)
    }

    /// As of the entries applied so far.
    pub(super) fn current_map(&self) -> Applied<Option<ClusterMap>> {
        match &self.map {
            Some(map) => Ok(Some(map.clone())),
            None => Ok(self.record(Table::Map, tables::MAP)?),
        }
    }

    pub(super) fn put_map(&mut self, map: ClusterMap) -> Applied {
        let epoch = map.epoch;
        self.map = Some(map);
        Ok(Done::Map(epoch))
    }

    /// Never given before.
    pub(super) fn next_revision(&mut self) -> Revision {
        self.group.revision.0 += 1;
        self.group.revision
    }
}

/// A node that is given another incarnation of a replica drops the one it has. Where that befalls so many voters at once that
/// those left are no majority, what the group holds would be gone.
fn forgets(known: &Group, next: &Group) -> bool {
    let dropped = |voter: &&ReplicaId| {
        let mut listed = next.voters.iter().chain(&next.learners);
        listed.any(|replica| replica.node == voter.node && replica.incarnation != voter.incarnation)
    };
    let left = known.voters.len() - known.voters.iter().filter(dropped).count();
    left <= known.voters.len() / 2
}
