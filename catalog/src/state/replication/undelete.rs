//! Versions that an undelete or a restore brings back, and what the paired site must learn of them.
//!
//! The paired site must serve an undeleted version too. Its copy may be noncurrent, so a lifecycle rule can delete it.

use super::Tracked;
use crate::{
    replication::{Lane, Pending, PendingKind},
    state::{
        apply::{Applied, Apply},
        put::KeyContext,
    },
    tables::record::VersionRecord,
};
use ashlar_types::{
    BucketId, Timestamp,
    lineage::{LaneId, Source, copy_times},
    replication::Rules,
};

impl Apply<'_> {
    /// Queues the current version for the paired site. If deletes are not replicated, a copy of it becomes
    /// the current version there.
    pub(in crate::state) fn queue_undeleted(&mut self, place: &KeyContext<'_>) -> Applied<()> {
        let (bucket, rules) = (place.bucket, self.replication_rules(place.bucket)?);
        let Some(rule) = rules.pair().filter(|_| !place.is_of_pair()) else { return Ok(()) };
        let lane = self.lanes(bucket)?.into_iter().find(|(_, lane)| lane.destination == rule.destination);
        let Some(((id, mut lane), current)) = lane.zip(self.current(bucket, place.key)?) else {
            return Ok(());
        };
        let (at, version) = ((bucket, id, &mut lane), (place.key, current.version_id));
        let kind = if rule.deletes { PendingKind::Written } else { PendingKind::Repeated(self.now()) };
        match self.row_of(bucket, id, version)? {
            Some(row) => {
                let kind = if rule.deletes { row.kind.clone() } else { kind };
                self.replace_row(at, &row, &Pending { number: 0, failure: None, kind, ..row.clone() })?
            }
            None => drop(self.track(bucket, version, |apply, tracked| apply.queue(at, tracked, &kind))?),
        }
        self.put_lane(bucket, id, &lane);
        Ok(())
    }

    /// Queues the check of a version that both sites had before this one was restored.
    pub(super) fn queue_restored(
        &mut self,
        rules: &Rules,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        tracked: &mut Tracked<'_>,
    ) {
        let (lineage, to) = (&tracked.lineage, &lane.destination);
        let is_theirs = lineage.source == Source::Replica && !rules.forwards(to, lineage.details.from);
        if rules.route(to).restored > Some(tracked.version.last_modified)
            && lineage.delivery(id).map_or(is_theirs, |delivery| delivery.is_sent)
        {
            self.queue((bucket, id, lane), tracked, &PendingKind::Restored);
        }
    }

    /// The lane to the paired site, and the time of the newest copy that the key's latest version has or gets there.
    pub(in crate::state) fn newest_copy(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
    ) -> Applied<Option<(LaneId, Timestamp)>> {
        let bucket = place.bucket;
        let marker = if current.is_none() { self.newest_noncurrent(bucket, place.key)? } else { None };
        let Some(latest) = current.or(marker.as_ref()) else { return Ok(None) };
        let (rules, lineage) = (self.replication_rules(bucket)?, latest.lineage().unwrap_or_default());
        let lane = self.lanes(bucket)?.into_iter().find(|(_, lane)| rules.is_pair(&lane.destination));
        let Some(delivery) = lane.and_then(|(id, _)| lineage.delivery(id)) else { return Ok(None) };
        let row = self.row_of(bucket, delivery.lane, (place.key, latest.version_id))?;
        let queued =
            if let Some(Pending { kind: PendingKind::Repeated(time), .. }) = row { Some(time) } else { None };
        Ok(copy_times(delivery.remote_id.as_deref()).chain(queued).max().map(|time| (delivery.lane, time)))
    }

    /// Queues a copy of a new version from the paired site, where the copy with this time hides it.
    pub(in crate::state) fn queue_hidden(
        &mut self,
        place: &KeyContext<'_>,
        version: &mut VersionRecord,
        (id, time): (LaneId, Timestamp),
    ) -> Applied<()> {
        let (bucket, mut lane) = (place.bucket, self.live_lane(place.bucket, id)?);
        let mut tracked = Tracked { key: place.key, lineage: version.lineage().unwrap_or_default(), version };
        let kind = PendingKind::Repeated(Timestamp(time.0.saturating_add(1)));
        self.queue((bucket, id, &mut lane), &mut tracked, &kind);
        self.put_lane(bucket, id, &lane);
        Ok(())
    }
}
