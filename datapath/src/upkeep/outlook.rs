//! This node's copy of the planned margins. It is computed only when a job asks, once for each map and state of the drives.

use ashlar_placement::{ClusterMap, Space, pg_margin, planned_margins};
use ashlar_runtime::sync::lock;
use ashlar_types::{Chunk, Feature, MapEpoch, PgId};
use std::{collections::BTreeMap, sync::Mutex};

#[derive(Default)]
pub(crate) struct Outlook {
    space: Mutex<Space>,
    planned: Mutex<Planned>,
}

#[derive(Default)]
struct Planned {
    inputs: Option<(MapEpoch, Space)>,
    margins: BTreeMap<PgId, i32>,
}

impl Outlook {
    pub(crate) fn set_space(&self, space: Space) {
        *lock(&self.space) = space;
    }

    /// The margin below which no move may take a chunk. Only a drain may end without a margin. `None`: the feature level
    /// has no repair rows for shards that stay outside their placement group.
    pub(crate) fn goal(&self, map: &ClusterMap, chunk: &Chunk) -> Option<i32> {
        let is_drained =
            chunk.slots.iter().flatten().any(|drive| map.is_leaving(*drive) && !map.is_lost(*drive));
        map.has(Feature::ChunkLayouts).then(|| self.margin(map, chunk.pg).max(i32::from(!is_drained)))
    }

    /// Whether the placement group has this margin, or all that is planned for it.
    pub(crate) fn keeps(&self, map: &ClusterMap, id: PgId, margin: i32) -> bool {
        map.pgs
            .get(&id)
            .map(|pg| pg_margin(map, pg))
            .is_some_and(|now| now >= margin || now >= self.margin(map, id))
    }

    /// The present or the planned margin, whichever is higher.
    fn margin(&self, map: &ClusterMap, id: PgId) -> i32 {
        let Some(pg) = map.pgs.get(&id) else { return 0 };
        let now = pg_margin(map, pg);
        // No slot moves below the level of repair.
        if !map.has(Feature::Repair)
            || map.profiles.get(&pg.profile).is_none_or(|profile| now == i32::from(profile.m()))
        {
            return now;
        }
        let space = lock(&self.space).clone();
        let mut planned = lock(&self.planned);
        // A caller with an older map must not cause a plan for every chunk.
        if planned.inputs.as_ref().is_none_or(|(epoch, known)| *epoch < map.epoch || *known != space) {
            *planned = Planned { margins: planned_margins(map, &space), inputs: Some((map.epoch, space)) };
        }
        planned.margins.get(&id).map_or(now, |planned| now.max(*planned))
    }
}
