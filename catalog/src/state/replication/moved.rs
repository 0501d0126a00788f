//! The pending rows of a version that has come from another group.

use super::Tracked;
use crate::{
    ranges::planted::{Plant, planted},
    replication::{Lane, Pending},
    state::{StateError, apply::Apply, put::KeyContext},
    tables::record::VersionRecord,
};
use ashlar_types::{
    BucketId,
    lineage::{LaneId, SKIPPED},
};

impl Apply<'_> {
    /// Gives the rows numbers of this group, before the row of the version is written.
    pub(in crate::state) fn take_pending(
        &mut self,
        place: &KeyContext<'_>,
        version: &mut VersionRecord,
        pending: &[(LaneId, Pending)],
    ) -> Result<(), StateError> {
        if !place.replicates && pending.is_empty() {
            return Ok(());
        }
        let (bucket, mut lineage) = (place.bucket, version.lineage().unwrap_or_default());
        let (rules, lanes) = (self.replication_rules(bucket)?, self.lanes(bucket)?);
        let is_live = |lane: LaneId| lanes.iter().any(|(id, _)| *id == lane);
        lineage.deliveries.retain(|delivery| delivery.pending.is_none() || is_live(delivery.lane));
        let mut tracked = Tracked { key: place.key, version, lineage };
        for (id, mut lane) in lanes {
            let delivery = tracked.lineage.deliveries.iter_mut().find(|delivery| delivery.lane == id);
            if let Some((delivery, (_, row))) = delivery.zip(pending.iter().find(|(lane, _)| *lane == id)) {
                delivery.pending = Some(self.put_old_row((bucket, id, &mut lane), row.clone()));
            }
            // The source's walk may not have reached the key, and this group's may have passed it.
            self.queue_restored(&rules, (bucket, id, &mut lane), &mut tracked);
            self.queue_existing(&rules, (bucket, id, &mut lane), &mut tracked);
            self.put_lane(bucket, id, &lane);
        }
        tracked.version.set_lineage(&tracked.lineage);
        Ok(())
    }

    /// Queues a row that may be older than those before it. Returns its number.
    pub(super) fn put_old_row(
        &mut self,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        row: Pending,
    ) -> u64 {
        let earlier = lane.moved.filter(|(below, _)| lane.pending > 0 && lane.first < *below);
        if row.number < SKIPPED && !planted(Plant::PendingTimeLost) {
            lane.moved = Some((lane.next + 1, earlier.map_or(row.since, |(_, since)| since.min(row.since))));
        }
        self.put_row((bucket, id, lane), row)
    }
}
