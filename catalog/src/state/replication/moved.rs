//! The pending rows of a version that has come from another group.

use super::Tracked;
use crate::{
    ranges::planted::{Plant, planted},
    replication::{Lane, Pending, PendingKind},
    state::{StateError, apply::Apply, put::KeyContext},
    tables::{record::VersionRecord, replication as rows},
};
use ashlar_kv::Table::Outbox;
use ashlar_types::lineage::LaneId;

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
                let row = Pending { number: lane.next, ..row.clone() };
                delivery.pending = Some(row.number);
                count(&mut lane, &row);
                self.put(Outbox, rows::pending(bucket, id, row.number), &row);
            }
            // The source's walk may not have reached the key, and this group's may have passed it.
            self.queue_existing(&rules, (bucket, id, &mut lane), &mut tracked);
            self.put_lane(bucket, id, &lane);
        }
        tracked.version.set_lineage(&tracked.lineage);
        Ok(())
    }
}

fn count(lane: &mut Lane, row: &Pending) {
    let earlier = lane.moved.filter(|(below, _)| lane.pending > 0 && lane.first < *below);
    lane.next += 1;
    lane.pending += 1;
    lane.pending_bytes += row.size;
    lane.existing += u64::from(row.kind != PendingKind::Written);
    lane.failed += u64::from(row.failure.is_some());
    if !planted(Plant::PendingTimeLost) {
        lane.moved = Some((lane.next, earlier.map_or(row.since, |(_, since)| since.min(row.since))));
    }
}
