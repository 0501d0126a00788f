//! Replicas that arrive, and the order of a key's versions in a bucket that takes them.
//!
//! Versions are ordered by [`rank`], which is the same on every site. Rows are ordered by sequence, so in such a bucket a
//! sequence is made from the version's time and leaves room for those that arrive late. A row of [`Placed`] leads from
//! the id to it. Versions that are in the way get a higher sequence: those of the same millisecond, and newer ones from
//! before the bucket took replicas.

use super::{
    StateError,
    apply::{Applied, Apply},
    decode, for_each,
    put::KeyContext,
    query,
};
use crate::{
    command::{Done, Refusal, Transfer, TransferKind},
    replication::{Offer, Placed, ReplicationRefusal},
    tables::{
        self,
        record::{BucketRecord, ManifestRecord, ObjectRecord, Stored, VersionBody, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{KeyRange, KvRead, Table};
use ashlar_types::{
    Archived, BucketId, Bypass, Lock, LockMode, ObjectKey, ObjectMetadata, Retention, Sequence, Timestamp,
    VersionId, Versioning,
    lineage::{Origin, Source},
    replication::{Changeable, Grants, Presence},
};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Tag of the field that marks a `BucketRecord` that takes replicas.
const RECEIVES: u32 = 5;
/// A timed sequence is this bit, 44 bits of milliseconds, and 18 bits for the versions of one millisecond.
const TIMED: u64 = 1 << 62;
const TIME_MAX: u64 = 1 << 43;
const SLOT_BITS: u32 = 18;
/// Versions that one arrival moves.
const MOVES_MAX: usize = 1000;
/// A deleted version does not arrive again for so long.
const DELETED_KEPT_MS: u64 = 7 * 24 * 3600 * 1000;
/// Rows of deleted versions that are removed for each new one.
const FORGOTTEN_PER_DELETE: usize = 2;

/// The position of a new version among those of its key.
pub(super) struct Slot {
    pub(super) sequence: Sequence,
    pub(super) version_id: VersionId,
    pub(super) time: Timestamp,
    pub(super) is_latest: bool,
    pub(super) is_replica: bool,
    /// The versions in its way with their new sequences, the oldest first.
    moves: Vec<(VersionRecord, Sequence)>,
}

pub(super) fn origin(metadata: &ObjectMetadata) -> Option<&Origin> {
    metadata.lineage.as_ref()?.origin.as_ref()
}

pub(super) fn is_timed(sequence: Sequence) -> bool {
    sequence.0 >= TIMED
}

/// The first sequence of a millisecond.
fn floor(time: Timestamp) -> Sequence {
    Sequence(TIMED | time.0.min(TIME_MAX) << SLOT_BITS)
}

fn above(time: Timestamp, below: Option<Sequence>) -> Sequence {
    floor(time).max(Sequence(below.map_or(0, |below| below.0 + 1)))
}

/// The id has the sequence that its origin counted, and a random salt that separates two origins.
fn rank(time: Timestamp, id: VersionId) -> (Timestamp, u64, u128) {
    match id {
        VersionId::Null => (time, 0, 0),
        VersionId::Id { sequence, salt } => (time, sequence.0, salt),
    }
}

impl BucketRecord {
    pub(super) fn receives(&self) -> bool {
        self.kept.has(RECEIVES)
    }

    pub(super) fn set_receives(&mut self) {
        self.kept.set(RECEIVES);
    }
}

impl VersionRecord {
    pub(super) fn row(&self, bucket: BucketId, key: &ObjectKey) -> (Table, Vec<u8>) {
        if self.noncurrent_since.is_none() && !self.is_delete_marker() {
            (Table::Current, tables::object(bucket, key))
        } else {
            (Table::Versions, tables::version(bucket, key, self.sequence))
        }
    }

    fn has_foreign_time(&self) -> bool {
        self.lineage()
            .is_some_and(|lineage| matches!(lineage.source, Source::Replica | Source::Import { .. }))
    }

    fn is_replica(&self) -> bool {
        self.lineage().is_some_and(|lineage| lineage.source == Source::Replica)
    }
}

impl Apply<'_> {
    pub(super) fn version_by_id(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        id: VersionId,
    ) -> Applied<Option<VersionRecord>> {
        match self.current(bucket, key)?.filter(|current| current.version_id == id) {
            None => Ok(query::noncurrent(&self.tables, bucket, key, id)?),
            current => Ok(current),
        }
    }

    /// Decides where a new version goes, and writes nothing. A replica that is or was here is refused with `Conflict`.
    pub(super) fn slot(
        &self,
        place: &mut KeyContext<'_>,
        current: Option<&VersionRecord>,
        salt: u128,
        origin: Option<&Origin>,
    ) -> Applied<Slot> {
        match origin {
            Some(origin) if origin.time.0 >= TIME_MAX / 2 => {
                return Err(Refusal::Replication(ReplicationRefusal::InvalidTime).into());
            }
            Some(origin) if place.imported.is_some() => return self.slot_of_import(place, current, origin),
            Some(origin) if self.presence(place, origin)?.0 != Presence::Absent => {
                return Err(Refusal::Conflict.into());
            }
            Some(origin) => return self.slot_by_origin(place, current, origin),
            None => {}
        }
        let (mut sequence, mut time) = (place.next_sequence(), self.now());
        let version_id = place.version_id(sequence, salt);
        if place.receives {
            let marker =
                if current.is_none() { self.newest_noncurrent(place.bucket, place.key)? } else { None };
            let newest = current.or(marker.as_ref());
            // A replica from a fast clock must not hide this write.
            let least =
                newest.map_or(0, |newest| newest.last_modified.0 + u64::from(newest.has_foreign_time()));
            time = time.max(Timestamp(least));
            sequence = above(time, newest.map(|newest| newest.sequence));
        }
        Ok(Slot { sequence, version_id, time, is_latest: true, is_replica: false, moves: Vec::new() })
    }

    pub(super) fn slot_by_origin(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
        origin: &Origin,
    ) -> Applied<Slot> {
        let (bucket, key, Origin { version_id, time, .. }) = (place.bucket, place.key, origin.clone());
        // Rows from the next millisecond on are newer and not in the way.
        let (next, own) = (floor(Timestamp(time.0 + 1)), rank(time, version_id));
        let (mut newer, mut older) = (Vec::new(), None);
        let mut visit = |version: VersionRecord| {
            if rank(version.last_modified, version.version_id) < own {
                older = Some(version.sequence);
                return ControlFlow::Break(());
            }
            newer.push(version);
            if newer.len() > MOVES_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let near = current.filter(|current| current.sequence < next).cloned();
        if near.is_none_or(|current| visit(current).is_continue()) {
            let to = KeyRange::prefix(&tables::escaped(bucket, key)).to;
            let range = KeyRange { from: tables::version(bucket, key, Sequence(next.0 - 1)), to };
            for_each(&self.tables, Table::Versions, &range, |_, value| {
                Ok(visit(decode(Table::Versions, value)?))
            })?;
        }
        let latest = match current {
            Some(current) => Some(current.sequence),
            None => self.newest_noncurrent(bucket, key)?.map(|marker| marker.sequence),
        };
        let sequence = above(time, older);
        let (mut waiting, mut moves, mut below) = (newer, Vec::new(), sequence);
        let mut seen: std::collections::BTreeSet<_> =
            waiting.iter().map(|version| version.sequence).collect();
        while let Some(version) = waiting.pop() {
            if seen.len() > MOVES_MAX {
                return Err(Refusal::Replication(ReplicationRefusal::TooManyNewer).into());
            }
            below = above(version.last_modified, Some(below)).max(version.sequence);
            if seen.insert(below) || below == version.sequence {
                let there = match current.filter(|current| current.sequence == below) {
                    None => self.record(Table::Versions, &tables::version(bucket, key, below))?,
                    current => current.cloned(),
                };
                // It is newer than all that wait, so it moves last.
                match there {
                    Some(there) if there.sequence != version.sequence => waiting.insert(0, there),
                    Some(_) => {}
                    None => drop(seen.remove(&below)),
                }
            }
            if below != version.sequence {
                moves.push((version, below));
            }
        }
        Ok(Slot {
            sequence,
            version_id,
            time,
            is_latest: latest == older,
            is_replica: place.imported.is_none(),
            moves,
        })
    }

    /// Moves the versions that are in the way. Returns the row of `Current` as it is then.
    pub(super) fn clear_slot(
        &mut self,
        place: &KeyContext<'_>,
        current: Option<VersionRecord>,
        slot: &Slot,
    ) -> Applied<Option<VersionRecord>> {
        if slot.moves.is_empty() {
            return Ok(current);
        }
        for (version, sequence) in slot.moves.iter().rev() {
            let (table, row) = version.row(place.bucket, place.key);
            self.remove(table, row);
            self.remove_age(place, version);
            self.move_content(place, version, *sequence)?;
            self.put_placed(place, &VersionRecord { sequence: *sequence, ..version.clone() });
        }
        self.current(place.bucket, place.key)
    }

    fn move_content(
        &mut self,
        place: &KeyContext<'_>,
        version: &VersionRecord,
        sequence: Sequence,
    ) -> Applied<()> {
        let Some(object) = version.object() else { return Ok(()) };
        let row = tables::version(place.bucket, place.key, version.sequence);
        let inline = self.tables.get(Table::Inline, &row)?.unwrap_or_default();
        let has_manifest = object.stored == Stored::Manifest;
        let content = if has_manifest { self.manifest(&row)? } else { ManifestRecord::default() };
        if content.may_be_long() {
            self.replace_pages(&row, &[])?;
        }
        self.remove(Table::Manifest, row.clone());
        self.remove(Table::Inline, row);
        let release = content.copies()?.former.last().map(|(replaced, _)| *replaced);
        self.put_content(place, sequence, object, content, &inline)?;
        // Its transfers name the old sequence, and end without it.
        self.requeue_transfers(place, (sequence, object), release, true);
        Ok(())
    }

    /// Queues every transfer that a version may be waiting for. `release`: the time of its latest former copy.
    pub(super) fn requeue_transfers(
        &mut self,
        place: &KeyContext<'_>,
        (sequence, object): (Sequence, &ObjectRecord),
        release: Option<Timestamp>,
        may_transition: bool,
    ) {
        let restore = match object.metadata.archived {
            Some(Archived::Restoring(_)) => Some(self.now()),
            Some(Archived::Restored { until }) => Some(until),
            Some(Archived::Stored) | None => None,
        };
        let transition =
            (may_transition && object.stored == Stored::Manifest && object.metadata.storage_class.is_some())
                .then(|| self.now());
        for (kind, due) in [
            (TransferKind::Restore, restore),
            (TransferKind::Transition, transition),
            (TransferKind::Release, release),
        ] {
            if let Some(due) = due {
                self.queue_transfer(&Transfer {
                    kind,
                    due,
                    bucket: place.bucket,
                    key: place.key.clone(),
                    sequence,
                });
            }
        }
    }

    pub(super) fn index_timed(&mut self, place: &KeyContext<'_>, version: &VersionRecord) {
        if is_timed(version.sequence) && !version.is_null() {
            let placed = Placed { sequence: version.sequence, deleted: None };
            self.put(Table::Outbox, rows::placed(place.bucket, place.key, version.version_id), &placed);
        }
    }

    /// Keeps the place of a deleted version, for a retry of its source and for a listing whose marker it is.
    pub(super) fn remember_deleted(
        &mut self,
        place: &KeyContext<'_>,
        version: &VersionRecord,
    ) -> Result<(), StateError> {
        if !is_timed(version.sequence) || version.is_null() && !version.is_replica() {
            return Ok(());
        }
        let (row, now) = (rows::placed(place.bucket, place.key, version.version_id), self.now());
        self.tables.put(Table::Outbox, rows::deleted(now, &row), Bytes::new());
        self.put(Table::Outbox, row, &Placed { sequence: version.sequence, deleted: Some(now) });
        self.forget_deleted(FORGOTTEN_PER_DELETE)
    }

    pub(super) fn forget_deleted(&mut self, limit: usize) -> Result<(), StateError> {
        let until = Timestamp(self.now().0.saturating_sub(DELETED_KEPT_MS));
        let range = KeyRange { from: rows::deleted(Timestamp(0), &[]), to: Some(rows::deleted(until, &[])) };
        for row in self.keys(Table::Outbox, &range, limit)? {
            let (time, placed) = rows::parse_deleted(&row).ok_or(StateError::Key { table: Table::Outbox })?;
            // It may have been sent again since.
            if self
                .record::<Placed>(Table::Outbox, placed)?
                .is_some_and(|placed| placed.deleted == Some(time))
            {
                self.remove(Table::Outbox, placed.to_vec());
            }
            self.remove(Table::Outbox, row);
        }
        Ok(())
    }

    /// Refuses a replica that the bucket cannot take.
    fn presence(
        &self,
        place: &KeyContext<'_>,
        origin: &Origin,
    ) -> Applied<(Presence, Option<VersionRecord>)> {
        let refused = |why| Err(Refusal::Replication(why).into());
        if place.versioning != Versioning::Enabled || !place.receives {
            return refused(ReplicationRefusal::NotVersioned);
        }
        match self.version_by_id(place.bucket, place.key, origin.version_id)? {
            Some(null) if null.is_null() && null.last_modified != origin.time => {
                refused(ReplicationRefusal::OtherNullVersion)
            }
            Some(found) => Ok((Presence::Present, Some(found))),
            None if origin.is_resent => Ok((Presence::Absent, None)),
            None => {
                let placed = query::placed(&self.tables, place.bucket, place.key, origin.version_id)?;
                Ok((if placed.is_some() { Presence::Deleted } else { Presence::Absent }, None))
            }
        }
    }

    pub(super) fn receive(&mut self, bucket: BucketId) -> Applied<BucketRecord> {
        let mut record = self.open_bucket(bucket)?;
        if record.versioning != Versioning::Enabled {
            return Err(Refusal::Replication(ReplicationRefusal::NotVersioned).into());
        }
        if !record.receives() {
            record.set_receives();
            self.put(Table::Buckets, tables::bucket(bucket), &record);
        }
        Ok(record)
    }

    pub(super) fn offer(&mut self, bucket: BucketId, offer: &Offer) -> Applied {
        let Offer { key, origin, marker_of, changeable, grants } = offer;
        let mut place = self.place(bucket, &self.open_bucket(bucket)?, key)?;
        match (self.presence(&place, origin)?, marker_of) {
            ((Presence::Absent, _), Some(owner)) => {
                let current = self.current(bucket, key)?;
                let slot = self.slot(&mut place, current.as_ref(), 0, Some(origin))?;
                let current = self.clear_slot(&place, current, &slot)?;
                self.insert_marker(&mut place, current, &slot, owner)?;
                self.put_counters(bucket, &place.counts);
            }
            ((_, Some(mut version)), _) => {
                let before = version.clone();
                merge(&mut version, changeable, *grants, self.now());
                if version != before {
                    let (table, row) = version.row(bucket, key);
                    self.put(table, row, &version);
                    if place.keeps_ages {
                        self.look_again(bucket, self.now(), key);
                    }
                }
            }
            ((presence, None), _) => return Ok(Done::Presence(presence)),
        }
        Ok(Done::Presence(Presence::Present))
    }
}

/// Takes each part that was changed later at the source. Of two changes of the same time, the greater value wins.
fn merge(version: &mut VersionRecord, other: &Changeable, grants: Grants, now: Timestamp) {
    let mut lineage = version.lineage().unwrap_or_default();
    let VersionBody::Object(object) = &mut version.body else { return };
    let (ObjectMetadata { tags, lock, .. }, changed) = (&mut object.metadata, &mut lineage.changed);
    if (other.changed.tags, &other.tags) > (changed.tags, tags) {
        (changed.tags, *tags) = (other.changed.tags, other.tags.clone());
    }
    let strength =
        |retention: Option<Retention>| retention.map(|kept| (kept.mode == LockMode::Compliance, kept.until));
    let is_later =
        (other.changed.retention, strength(other.retention)) > (changed.retention, strength(lock.retention));
    let grows = |lock: &Lock| {
        let both = strength(lock.retention).zip(strength(other.retention));
        both.is_some_and(|(own, other)| other.0 >= own.0 && other.1 >= own.1)
    };
    let bypass = if grants.shorten_governance { Bypass::Governance } else { Bypass::Nothing };
    // A longer COMPLIANCE is taken whatever its time, because the other site can never take the shorter one.
    let is_binding = other.retention.is_some_and(|kept| kept.mode == LockMode::Compliance) && grows(lock);
    if is_binding || is_later && (grows(lock) || lock.may_become(other.retention, now, bypass)) {
        (changed.retention, lock.retention) =
            (changed.retention.max(other.changed.retention), other.retention);
    }
    let is_later = (other.changed.legal_hold, other.legal_hold) > (changed.legal_hold, lock.legal_hold);
    if is_later && (grants.lift_hold || lock.legal_hold != Some(true) || other.legal_hold == Some(true)) {
        (changed.legal_hold, lock.legal_hold) = (other.changed.legal_hold, other.legal_hold);
    }
    version.set_lineage(&lineage);
}
