//! Replicas that arrive, and the order of a key's versions in a bucket that takes them.
//!
//! Versions are ordered by [`rank`], which is the same on every site. Rows are ordered by sequence, so in such a bucket a
//! sequence is made from the version's time and leaves room for those that arrive late. A row of [`Placed`] leads from
//! the id to it. Versions that are in the way get a higher sequence: those of the same millisecond, and newer ones from
//! before the bucket took replicas.

mod merge;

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
        record::{BucketRecord, ManifestRecord, ObjectRecord, Stored, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{KeyRange, KvRead, Table};
use ashlar_types::{
    Archived, BucketId, Bypass, ObjectKey, ObjectMetadata, Sequence, Timestamp, VersionId, Versioning,
    lineage::{Origin, Source},
    replication::{Envelope, Presence},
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
pub(super) const DELETED_KEPT_MS: u64 = 7 * 24 * 3600 * 1000;
/// Rows of deleted versions that are removed for each new one.
const FORGOTTEN_PER_DELETE: usize = 2;

/// The position of a new version among those of its key.
pub(super) struct Slot {
    pub(super) sequence: Sequence,
    pub(super) version_id: VersionId,
    pub(super) time: Timestamp,
    pub(super) is_latest: bool,
    pub(super) is_replica: bool,
    /// For the marker of a lifecycle rule: the version that it ranks directly above.
    pub(super) expired: Option<(Timestamp, VersionId)>,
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
pub(super) fn floor(time: Timestamp) -> Sequence {
    Sequence(TIMED | time.0.min(TIME_MAX) << SLOT_BITS)
}

fn above(time: Timestamp, below: Option<Sequence>) -> Sequence {
    floor(time).max(Sequence(below.map_or(0, |below| below.0 + 1)))
}

/// The id has the sequence that its origin counted, and a random salt that separates two origins.
fn rank(own: (Timestamp, VersionId), expired: Option<(Timestamp, VersionId)>) -> Rank {
    let (time, id) = expired.unwrap_or(own);
    match id {
        VersionId::Id { sequence, salt } => (time, sequence.0, salt, expired.is_some()),
        VersionId::Null => (time, 0, 0, expired.is_some()),
    }
}

type Rank = (Timestamp, u64, u128, bool);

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

    fn expired(&self) -> Option<(Timestamp, VersionId)> {
        self.lineage()?.details.expired
    }

    fn rank(&self) -> Rank {
        rank((self.last_modified, self.version_id), self.expired())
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
            Some(origin) => {
                let mut slot = self.slot_by_origin(place, current, origin)?;
                if self.other_null(place, &slot)?.is_some_and(|null| null.last_modified > slot.time) {
                    slot.version_id = slot.version_id.unique(slot.time);
                }
                return Ok(slot);
            }
            None => {}
        }
        let (mut sequence, mut time) = (place.next_sequence(), self.now());
        let version_id = place.version_id(sequence, salt);
        let is_ranked = place.expires
            && self.verifies()
            && version_id != VersionId::Null
            && (place.receives || place.replicates);
        let expired = current
            .filter(|_| is_ranked)
            .map(|current| (current.last_modified, current.version_id.unique(current.last_modified)));
        if place.receives {
            let marker =
                if current.is_none() { self.newest_noncurrent(place.bucket, place.key)? } else { None };
            let newest = current.or(marker.as_ref());
            // A replica from a fast clock must not hide this write.
            let least =
                newest.map_or(0, |newest| newest.last_modified.0 + u64::from(newest.has_foreign_time()));
            time = time.max(Timestamp(least));
            sequence = above(expired.map_or(time, |(time, _)| time), newest.map(|newest| newest.sequence));
        }
        Ok(Slot {
            sequence,
            version_id,
            time,
            is_latest: true,
            is_replica: false,
            expired,
            moves: Vec::new(),
        })
    }

    /// The `null` version of the key, if the replica of this slot has that id too.
    fn other_null(&self, place: &KeyContext<'_>, slot: &Slot) -> Applied<Option<VersionRecord>> {
        if slot.is_replica && slot.version_id == VersionId::Null {
            self.version_by_id(place.bucket, place.key, VersionId::Null)
        } else {
            Ok(None)
        }
    }

    pub(super) fn slot_by_origin(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
        origin: &Origin,
    ) -> Applied<Slot> {
        let (bucket, key, Origin { version_id, time, .. }) = (place.bucket, place.key, origin.clone());
        let expired = place.sent.and_then(|sent| sent.expired);
        let own @ (ranked_at, ..) = rank((time, version_id), expired);
        // Rows from the next millisecond on are newer and not in the way.
        let next = floor(Timestamp(ranked_at.0.saturating_add(1)));
        let (mut newer, mut older) = (Vec::new(), None);
        let mut visit = |version: VersionRecord| {
            if version.rank() < own {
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
        let sequence = above(ranked_at, older);
        let (mut waiting, mut moves, mut below) = (newer, Vec::new(), sequence);
        let mut seen: std::collections::BTreeSet<_> =
            waiting.iter().map(|version| version.sequence).collect();
        while let Some(version) = waiting.pop() {
            if seen.len() > MOVES_MAX {
                return Err(Refusal::Replication(ReplicationRefusal::TooManyNewer).into());
            }
            below = above(version.rank().0, Some(below)).max(version.sequence);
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
            expired,
            moves,
        })
    }

    /// Moves the versions that are in the way. Returns the row of `Current` as it is then.
    pub(super) fn clear_slot(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        slot: &Slot,
    ) -> Applied<Option<VersionRecord>> {
        for sequence in slot.moves.iter().map(|(_, sequence)| *sequence).chain([slot.sequence]) {
            self.vacate(place, sequence)?;
        }
        let null = self.other_null(place, slot)?;
        if slot.moves.is_empty() && null.is_none() {
            return Ok(current);
        }
        // It is older than the replica, so it is not among those that move.
        if let Some(null) = null {
            let renamed = VersionRecord { version_id: null.version_id.unique(null.last_modified), ..null };
            self.remove(Table::Null, tables::object(place.bucket, place.key));
            self.rename_pending(place.bucket, &renamed)?;
            self.put_placed(place, &renamed);
        }
        for (version, sequence) in slot.moves.iter().rev() {
            let (table, row) = version.row(place.bucket, place.key);
            self.remove(table, row);
            self.remove_age(place, version);
            self.move_content(place, version, *sequence)?;
            self.put_placed(place, &version.moved_to(*sequence));
        }
        self.current(place.bucket, place.key)
    }

    pub(super) fn move_content(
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
        let was_null = self.verifies() && version.version_id == VersionId::Null.unique(version.last_modified);
        if is_timed(version.sequence) && !version.is_null() || was_null {
            let placed = Placed { sequence: version.sequence, deleted: None, kept: Default::default() };
            self.put(Table::Outbox, rows::placed(place.bucket, place.key, version.version_id), &placed);
        }
    }

    /// Keeps the place of a deleted version, for a retry of its source and for a listing whose marker it is.
    pub(super) fn remember_deleted(
        &mut self,
        place: &KeyContext<'_>,
        version: &VersionRecord,
    ) -> Result<(), StateError> {
        // Forwarding can bring back any version, not only one that arrived.
        if self.verifies() && place.receives {
            self.put_deleted(place, version.version_id.unique(version.last_modified), version.sequence)?;
            if !version.is_null() {
                return Ok(());
            }
        }
        if !is_timed(version.sequence) || version.is_null() && !version.is_replica() {
            return Ok(());
        }
        self.put_deleted(place, version.version_id, version.sequence)
    }

    pub(super) fn put_deleted(
        &mut self,
        place: &KeyContext<'_>,
        id: VersionId,
        sequence: Sequence,
    ) -> Result<(), StateError> {
        let (row, now) = (rows::placed(place.bucket, place.key, id), self.now());
        self.tables.put(Table::Outbox, rows::deleted(now, &row), Bytes::new());
        self.put(Table::Outbox, row, &Placed { sequence, deleted: Some(now), kept: Default::default() });
        self.forget_deleted(FORGOTTEN_PER_DELETE)
    }

    pub(super) fn forget_deleted(&mut self, limit: usize) -> Result<(), StateError> {
        let until = Timestamp(self.now().0.saturating_sub(DELETED_KEPT_MS));
        let range = KeyRange { from: rows::deleted(Timestamp(0), &[]), to: Some(rows::deleted(until, &[])) };
        for row in self.keys(Table::Outbox, &range, limit)? {
            let (time, placed) = rows::parse_deleted(&row).ok_or(StateError::Key { table: Table::Outbox })?;
            // It may have been sent again since.
            match self.record::<Placed>(Table::Outbox, placed)?.filter(|found| found.deleted == Some(time)) {
                Some(found) if !self.reader().pending_deletes(placed, &found)?.is_empty() => {
                    self.tables.put(Table::Outbox, rows::deleted(self.now(), placed), Bytes::new());
                    self.put(Table::Outbox, placed.to_vec(), &Placed { deleted: Some(self.now()), ..found });
                }
                Some(_) => self.remove(Table::Outbox, placed.to_vec()),
                None => {}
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
        let (bucket, key) = (place.bucket, place.key);
        let id = if self.verifies() { origin.version_id.unique(origin.time) } else { origin.version_id };
        let mut found = self.version_by_id(bucket, key, id)?;
        let mut placed = None;
        if found.is_none() && self.verifies() && id == VersionId::Null.unique(origin.time) {
            found = self
                .version_by_id(bucket, key, VersionId::Null)?
                .filter(|null| null.last_modified == origin.time);
            if found.as_ref().and_then(VersionRecord::object).is_some_and(|null| null.crc64 != origin.crc64) {
                return refused(ReplicationRefusal::OtherNullVersion);
            }
            let is_of_origin =
                |null: &Placed| null.sequence.0 >> SLOT_BITS == floor(origin.time).0 >> SLOT_BITS;
            placed = query::placed(&self.tables, bucket, key, VersionId::Null)?.filter(is_of_origin);
        }
        match found {
            Some(null) if null.is_null() && null.last_modified != origin.time => {
                refused(ReplicationRefusal::OtherNullVersion)
            }
            Some(found) => Ok((Presence::Present, Some(found))),
            None => {
                let Some(placed) = query::placed(&self.tables, bucket, key, id)?.or(placed) else {
                    return Ok((Presence::Absent, None));
                };
                let may_return = origin.is_resent
                    && self.reader().pending_deletes(&rows::placed(bucket, key, id), &placed)?.is_empty();
                Ok((if may_return { Presence::Absent } else { Presence::Deleted }, None))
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

    /// With `delete`, the version is deleted after its changes were merged.
    pub(super) fn offer(
        &mut self,
        bucket: BucketId,
        offer: &Offer,
        envelope: &Envelope,
        delete: Option<Bypass>,
    ) -> Applied {
        let Offer { key, origin, marker_of, .. } = offer;
        let mut place = self.place(bucket, &self.open_bucket(bucket)?, key)?;
        place.sent = Some(envelope.details);
        // The rule of this site may have expired the same version, with a marker of its own.
        let own_marker = match envelope.details.expired {
            None => None,
            expired => self.newest_noncurrent(bucket, key)?.filter(|own| own.expired() == expired),
        };
        let presence = self.presence(&place, origin)?;
        match (own_marker.map_or(presence, |own| (Presence::Present, Some(own))), marker_of) {
            ((Presence::Absent, _), _) if delete.is_some() => {
                self.put_deleted(&place, origin.version_id.unique(origin.time), floor(origin.time))?;
            }
            ((Presence::Absent, _), Some(owner)) => {
                let current = self.current(bucket, key)?;
                let slot = self.slot(&mut place, current.as_ref(), 0, Some(origin))?;
                let current = self.clear_slot(&mut place, current, &slot)?;
                self.insert_marker(&mut place, current, &slot, owner)?;
                self.put_counters(bucket, &place.counts);
            }
            ((_, Some(mut version)), _) => {
                let before = version.clone();
                self.merge(&mut version, offer, envelope);
                delete.map_or(Ok(()), |bypass| self.check_unlocked(&version, bypass))?;
                if version != before {
                    self.queue_merged(&place, &mut version, envelope.details.from)?;
                    let (table, row) = version.row(bucket, key);
                    self.put(table, row, &version);
                    if place.keeps_ages {
                        self.look_again(bucket, self.now(), key);
                    }
                }
                if let Some(bypass) = delete {
                    self.delete_version(&mut place, version.version_id, &Default::default(), bypass)?;
                    self.put_counters(bucket, &place.counts);
                }
            }
            ((presence, None), _) => return Ok(Done::Presence(presence)),
        }
        Ok(Done::Presence(if delete.is_some() { Presence::Deleted } else { Presence::Present }))
    }
}
