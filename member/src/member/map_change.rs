//! Changes of the cluster map, retried when a concurrent change wins.

use super::Member;
use crate::cluster::error::ChangeError;
use ashlar_catalog::{Ask, ask, command::SystemCommand};
use ashlar_datapath::query_error;
use ashlar_placement::ClusterMap;
use ashlar_types::{GroupId, MapEpoch};
use std::time::Duration;

/// A map that changes more often within moments is unstable, and an operator should check why.
const TRIES_MAX: usize = 10;
const DEADLINE: Duration = Duration::from_secs(20);

impl Member {
    /// Returns the resulting map. Nothing is proposed if `change` leaves it unchanged.
    pub async fn change_map<E: From<ChangeError>>(
        &self,
        change: impl Fn(&mut ClusterMap) -> Result<(), E>,
    ) -> Result<ClusterMap, E> {
        for _ in 0..TRIES_MAX {
            let known = self.metadata.ask(GroupId::SYSTEM, ask::Map, DEADLINE).await.map_err(query_error);
            let known = known.map_err(ChangeError::from)?.ok_or(ChangeError::Unformed)?;
            let mut map = ClusterMap::clone(&known);
            change(&mut map)?;
            if map == *known {
                return Ok(map);
            }
            map.epoch = MapEpoch(known.epoch.0 + 1);
            match self.system(SystemCommand::replace_map(&known, &map)).await {
                Ok(_) => return Ok(map),
                Err(ChangeError::MapChanged) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(ChangeError::MapChanged.into())
    }
}
