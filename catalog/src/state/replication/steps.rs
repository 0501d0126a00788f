//! Changes of single pending rows: sending again, skipping, late writes at other stores, and their events.

use super::{STEP, rows_of};
use crate::{
    command::Done,
    encoding::{decode, encode},
    replication::{Lane, OVERDUE, Pending, PendingKind, Report, VersionStep},
    state::{
        StateError,
        apply::{Applied, Apply},
        listing,
    },
    tables::{
        record::{BucketRecord, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::Table::Outbox;
use ashlar_types::{
    BucketId, ListEntry, ObjectKey, VersionId, VersionQuery,
    event::EventName,
    lineage::{Delivery, LaneId, SKIPPED, Source},
};

/// Tag of the field of a [`Lane`] with the first row that was not reported as overdue.
const REPORTED: u32 = 1;

type Named<'a> = (&'a ObjectKey, VersionId);

impl Apply<'_> {
    fn delivery(&self, bucket: BucketId, id: LaneId, (key, version): Named<'_>) -> Applied<Option<Delivery>> {
        Ok(self.version_by_id(bucket, key, version)?.and_then(|found| found.lineage()?.delivery(id).cloned()))
    }

    /// The pending or skipped row of a version, or of its delete.
    pub(super) fn row_of(
        &self,
        bucket: BucketId,
        id: LaneId,
        version: Named<'_>,
    ) -> Applied<Option<Pending>> {
        if let Some(number) = self.delivery(bucket, id, version)?.and_then(|delivery| delivery.pending) {
            return Ok(Some(self.promised(Outbox, &rows::pending(bucket, id, number))?));
        }
        let deletes = self.deletes_of(&rows::placed(bucket, version.0, version.1))?;
        Ok(deletes.into_iter().find(|(lane, _)| *lane == id).map(|(_, row)| row))
    }

    /// Replaces a row by one with a new number, for which no attempt in flight counts.
    pub(super) fn replace_row(
        &mut self,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        old: &Pending,
        new: &Pending,
    ) -> Applied<()> {
        self.unqueue((bucket, id, lane), old);
        let number = self.put_old_row((bucket, id, lane), new.clone());
        if let PendingKind::Deleted(_) = new.kind {
            return Ok(self.list_delete(bucket, new, (id, number))?);
        }
        self.track(bucket, (&new.key, new.version_id), |_, tracked| {
            for delivery in tracked.lineage.deliveries.iter_mut().filter(|delivery| delivery.lane == id) {
                (delivery.pending, delivery.has_failed) = (Some(number), new.failure.is_some());
                delivery.revision = delivery.revision.wrapping_add(1);
                delivery.is_sent &= new.kind != PendingKind::Resent;
            }
        })?;
        Ok(())
    }

    /// A row that has failed or was skipped is tried again. Any other version is sent whole.
    pub(super) fn resend(
        &mut self,
        bucket: BucketId,
        id: LaneId,
        versions: &[(ObjectKey, VersionId)],
    ) -> Applied {
        let (mut lane, mut queued) = (self.live_lane(bucket, id)?, Vec::new());
        let restored = self.replication_rules(bucket)?.route(&lane.destination).restored;
        for (key, version) in versions {
            let at = (bucket, id, &mut lane);
            match self.row_of(bucket, id, (key, *version))?.filter(|_| self.verifies()) {
                Some(row) if row.number >= SKIPPED && row.may_be_revived(restored) => {
                    queued.push(self.send_whole(at, (key, *version))?);
                }
                Some(row) if row.failure.is_some() || matches!(row.kind, PendingKind::Deleted(_)) => {
                    self.replace_row(at, &row, &Pending { number: 0, failure: None, ..row.clone() })?;
                    queued.push(true);
                }
                Some(_) | None => queued.push(self.send_whole(at, (key, *version))?),
            }
        }
        self.put_lane(bucket, id, &lane);
        Ok(Done::Filled(queued))
    }

    /// Returns whether the version exists.
    fn send_whole(
        &mut self,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        version: Named<'_>,
    ) -> Applied<bool> {
        if let Some(row) = self.row_of(bucket, id, version)?.filter(|_| self.verifies()) {
            let whole = Pending { number: 0, failure: None, kind: PendingKind::Resent, ..row.clone() };
            return self.replace_row((bucket, id, lane), &row, &whole).map(|()| true);
        }
        Ok(self
            .track(bucket, version, |apply, tracked| {
                apply.queue((bucket, id, lane), tracked, &PendingKind::Resent)
            })?
            .is_some())
    }

    pub(super) fn version_step(
        &mut self,
        bucket: BucketId,
        id: LaneId,
        version: Named<'_>,
        step: &VersionStep,
    ) -> Applied {
        let (mut lane, record) = (self.live_lane(bucket, id)?, self.bucket(bucket)?);
        let (at, mut done) = ((bucket, id, &mut lane), Done::Filled(vec![true]));
        match (step, self.row_of(bucket, id, version)?) {
            (VersionStep::Skip(why), Some(row))
                if row.number < SKIPPED && why.as_ref().is_none_or(|(number, _)| *number == row.number) =>
            {
                let why = why.clone().map(|(_, why)| why);
                let failure = why.or(row.failure.clone()).or(Some("an administrator has skipped it".into()));
                self.replace_row(at, &row, &Pending { number: SKIPPED, failure, ..row.clone() })?;
                self.notify_row(&record, &row, EventName::ReplicationSkipped)?;
                if record.keeps_ages()? {
                    self.look_again(bucket, self.now(), &row.key);
                }
            }
            // No version is left whose deletion would remove the row.
            (VersionStep::Skip(None), Some(row @ Pending { kind: PendingKind::Deleted(_), .. })) => {
                self.unqueue(at, &row)
            }
            (VersionStep::Repeat(time), None) => {
                let found = self.track(bucket, version, |apply, tracked| {
                    apply.queue(at, tracked, &PendingKind::Repeated(*time))
                })?;
                done = Done::Filled(vec![found.is_some()]);
            }
            (VersionStep::Skip(_) | VersionStep::Repeat(_), _) => done = Done::Filled(vec![false]),
            (VersionStep::Stored { revision, remote_id }, row) => {
                let unsent = self
                    .delivery(bucket, id, version)?
                    .filter(|delivery| !delivery.is_sent && !delivery.is_skipped());
                // A write sent before the version was requeued may be hidden by a late write.
                if let Some((delivery, row)) = unsent.zip(row.as_ref())
                    && (delivery.revision == *revision || row.kind != PendingKind::Resent)
                {
                    // A replica can arrive below a version that another sender is writing, or has written since.
                    let lineage =
                        self.version_by_id(bucket, version.0, version.1)?.and_then(|found| found.lineage());
                    if lineage.is_some_and(|lineage| lineage.source == Source::Replica) {
                        self.cover_late_write(at, version, |newest| {
                            newest.is_sent || newest.pending < Some(row.number)
                        })?;
                        self.put_lane(bucket, id, &lane);
                    }
                    let (version, result) = ((version.0.clone(), version.1), Ok(remote_id.clone()));
                    return self.acknowledge(
                        bucket,
                        id,
                        &[Report { number: row.number, version, revision: *revision, result }],
                    );
                }
                if let Some(row @ Pending { kind: PendingKind::Deleted(deleted), .. }) = &row {
                    let mut deleted = deleted.clone();
                    deleted.remote_id = deleted.remote_id.or(remote_id.clone());
                    self.replace_row(
                        at,
                        row,
                        &Pending { kind: PendingKind::Deleted(deleted), ..row.clone() },
                    )?;
                } else {
                    self.cover_late_write(at, version, |_| true)?;
                }
                done = Done::Purged { more: true };
            }
        }
        self.put_lane(bucket, id, &lane);
        Ok(done)
    }

    /// Sends the newest version of a key again. Another sender has gone on to it while this one was still being
    /// written, as after a split or a change of the leader.
    fn cover_late_write(
        &mut self,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        (key, late): Named<'_>,
        may_be_hidden: impl Fn(&Delivery) -> bool,
    ) -> Applied<()> {
        let query =
            VersionQuery { prefix: key.as_str().to_owned(), max_entries: STEP, ..VersionQuery::default() };
        let newest = listing::versions(&self.tables, bucket, &query)?.entries.into_iter().find_map(|entry| {
            let ListEntry::Object(info) = entry else { return None };
            let delivery = info.metadata.lineage.as_ref()?.delivery(id)?;
            let is_there = delivery.remote_id.is_some()
                || if delivery.is_sent { info.delete_marker } else { !delivery.has_failed };
            let is_late = info.version_id == late;
            (info.key == *key && (is_there || is_late))
                .then(|| (info.version_id, !is_late && may_be_hidden(delivery)))
        });
        if let Some((newest, true)) = newest {
            self.send_whole((bucket, id, lane), (key, newest))?;
        }
        Ok(())
    }

    /// Updates the rows of a version that has a new id.
    pub(in crate::state) fn rename_pending(
        &mut self,
        bucket: BucketId,
        version: &VersionRecord,
    ) -> Result<(), StateError> {
        for Delivery { lane, pending, .. } in version.lineage().unwrap_or_default().deliveries {
            if let Some(row) = pending.map(|number| rows::pending(bucket, lane, number)) {
                let renamed = Pending { version_id: version.version_id, ..self.promised(Outbox, &row)? };
                self.put(Outbox, row, &renamed);
            }
        }
        Ok(())
    }

    pub(super) fn notify_row(
        &mut self,
        bucket: &BucketRecord,
        row: &Pending,
        name: EventName,
    ) -> Applied<()> {
        if self.verifies() && self.notifies(bucket) && row.kind != PendingKind::Restored {
            let version = self.version_by_id(bucket.info.id, &row.key, row.version_id)?;
            self.notify(bucket.info.id, name, row.key.as_str(), version.as_ref())?;
        }
        Ok(())
    }

    pub(super) fn report_overdue(&mut self, bucket: BucketId, id: LaneId) -> Applied {
        let (mut lane, record) = (self.live_lane(bucket, id)?, self.bucket(bucket)?);
        let from = lane.kept.get(REPORTED).and_then(|field| decode(field).ok()).unwrap_or(0);
        let page = self.keys(
            Outbox,
            &rows_of(bucket, id, &lane, from),
            if self.notifies(&record) { STEP as usize } else { 0 },
        )?;
        let mut more = page.len() == STEP as usize;
        for row in page {
            let row: Pending = self.promised(Outbox, &row)?;
            if row.since.plus(OVERDUE) >= self.now() {
                more = false;
                break;
            }
            if !row.is_existing() {
                self.notify_row(&record, &row, EventName::ReplicationOverdue)?;
            }
            lane.kept.put(REPORTED, encode(&(row.number + 1)));
        }
        self.put_lane(bucket, id, &lane);
        Ok(Done::Purged { more })
    }
}
