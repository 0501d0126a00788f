//! Pending deletes by version id.
//!
//! The version is gone, so its row of [`Placed`] leads to the pending rows. That row moves with its key, keeps the version
//! from arriving again, and stays while a delete is pending. It may also name rows that were acknowledged since.

use super::rule_for;
use crate::{
    encoding::{decode, encode},
    replication::{DeletedVersion, Lane, Pending, PendingKind, Placed},
    state::{StateError, apply::Apply, put::KeyContext, query::Reader},
    tables::{self, record::VersionRecord, replication as rows},
};
use ashlar_kv::Table::Outbox;
use ashlar_types::{BucketId, Bypass, ObjectMetadata, lineage::LaneId};

/// Tag of the field of a [`Placed`] with the lanes and numbers of its pending rows.
const ROWS: u32 = 1;

impl Reader<'_> {
    /// The pending and skipped deletes of the version whose row of `Placed` has this key.
    pub(in crate::state) fn pending_deletes(
        &self,
        row: &[u8],
        placed: &Placed,
    ) -> Result<Vec<(LaneId, Pending)>, StateError> {
        let Some(field) = placed.kept.get(ROWS) else { return Ok(Vec::new()) };
        let bucket = row.get(2..).and_then(tables::parse_bucket).ok_or(StateError::Key { table: Outbox })?;
        let mut found = Vec::new();
        for (lane, number) in
            decode::<Vec<_>>(field).map_err(|source| StateError::Row { table: Outbox, source })?
        {
            let pending: Option<Pending> = self.record(Outbox, &rows::pending(bucket, lane, number))?;
            let is_meant = |pending: &Pending| rows::placed(bucket, &pending.key, pending.id()) == row;
            found.extend(pending.filter(is_meant).map(|pending| (lane, pending)));
        }
        Ok(found)
    }
}

impl Apply<'_> {
    /// Queues the delete of a version that was just deleted, for the rules that ask for it.
    pub(in crate::state) fn queue_delete(
        &mut self,
        place: &KeyContext<'_>,
        version: &VersionRecord,
        bypass: Bypass,
    ) -> Result<(), StateError> {
        let (rules, mut lanes) = (self.replication_rules(place.bucket)?, self.lanes(place.bucket)?);
        lanes.retain(|(_, Lane { destination: to, .. })| {
            rule_for(&rules, to, place.key, version).is_some_and(|rule| rule.deletes)
                && place.sent.is_none_or(|sent| rules.forwards(to, sent.from))
        });
        if lanes.is_empty() {
            return Ok(());
        }
        let (key, mut info) = (place.key.clone(), version.clone().into_info(place.key.clone(), false));
        info.metadata =
            ObjectMetadata { lock: info.metadata.lock, lineage: info.metadata.lineage, ..Default::default() };
        info.metadata.lineage.iter_mut().for_each(|lineage| lineage.changed.tags = Default::default());
        self.put_deleted(place, version.version_id.unique(version.last_modified), version.sequence)?;
        for (id, mut lane) in lanes {
            let remote_id = version.lineage().and_then(|lineage| lineage.delivery(id)?.remote_id.clone());
            let deleted = DeletedVersion {
                info: info.clone(),
                bypass,
                destination: lane.destination.clone(),
                remote_id,
            };
            let (key, version_id, kind) =
                (key.clone(), version.version_id, PendingKind::Deleted(Box::new(deleted)));
            let row = Pending { number: 0, key, version_id, size: 0, since: self.now(), kind, failure: None };
            let number = self.put_row((place.bucket, id, &mut lane), row.clone());
            self.list_delete(place.bucket, &row, (id, number))?;
            self.put_lane(place.bucket, id, &lane);
        }
        Ok(())
    }

    pub(super) fn deletes_of(&self, row: &[u8]) -> Result<Vec<(LaneId, Pending)>, StateError> {
        self.record(Outbox, row)?.map_or(Ok(Vec::new()), |placed| self.reader().pending_deletes(row, &placed))
    }

    /// Records the lane and number of a new pending row.
    pub(super) fn list_delete(
        &mut self,
        bucket: BucketId,
        pending: &Pending,
        new: (LaneId, u64),
    ) -> Result<(), StateError> {
        let row = rows::placed(bucket, &pending.key, pending.id());
        if let Some(mut placed) = self.record::<Placed>(Outbox, &row)? {
            let others = self.deletes_of(&row)?.into_iter().map(|(lane, pending)| (lane, pending.number));
            placed
                .kept
                .put(ROWS, encode(&Vec::from_iter(others.filter(|(lane, _)| *lane != new.0).chain([new]))));
            self.put(Outbox, row, &placed);
        }
        Ok(())
    }

    /// Queues a delete from another group, or from a lane that a refill has replaced.
    pub(in crate::state) fn take_delete(
        &mut self,
        bucket: BucketId,
        from: LaneId,
        row: &Pending,
    ) -> Result<(), StateError> {
        let PendingKind::Deleted(deleted) = &row.kind else { return Ok(()) };
        let is_refill = self.replication_rules(bucket)?.route(&deleted.destination).began.is_some();
        let is_meant =
            |(id, lane): &(LaneId, Lane)| *id == from || is_refill && lane.destination == deleted.destination;
        if let Some((id, mut lane)) = self.lanes(bucket)?.into_iter().find(is_meant) {
            let number = self.put_old_row((bucket, id, &mut lane), row.clone());
            self.list_delete(bucket, row, (id, number))?;
            self.put_lane(bucket, id, &lane);
        }
        Ok(())
    }

    /// Removes the deletes of a version whose key has moved to another group.
    pub(in crate::state) fn drop_deletes(
        &mut self,
        bucket: BucketId,
        placed: &[u8],
    ) -> Result<(), StateError> {
        for (id, row) in self.deletes_of(placed)? {
            if let Some(mut lane) = self.record::<Lane>(Outbox, &rows::lane(bucket, id))? {
                self.unqueue((bucket, id, &mut lane), &row);
                self.put_lane(bucket, id, &lane);
            }
        }
        Ok(())
    }
}
