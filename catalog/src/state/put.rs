//! New versions, and what they do to the ones before them.

mod content;

use super::{
    StateError,
    apply::{Applied, Apply},
    arrival::{Slot, origin},
    notify::Audience,
    quota::Growth,
};
use crate::{
    command::{Done, PutVersion, Refusal, WrittenVersion},
    encoding::Extensions,
    planted::{Plant, planted},
    query::Counters,
    tables::{
        self,
        record::{
            BucketRecord, CounterRecord, ManifestRecord, ObjectRecord, Stored, VersionBody, VersionRecord,
        },
    },
};
use crate::{history::ChangeKind, tables::history::Recording};
use ashlar_kv::Table;
use ashlar_types::{
    BucketId, Bypass, Content, Existing, ExtentSource, ManifestEntry, ObjectKey, ObjectMetadata, Sequence,
    ShardOwner, Timestamp, VersionId, Versioning, WriteCondition,
    condition::ConditionOutcome,
    event::EventName,
    limits::PUT_MAX_LEN,
    lineage::{Changed, Details, Lineage, Source},
    seal::sealed_len,
    service::Quota,
};

/// A key of a bucket, with what every change of it needs.
pub(super) struct KeyContext<'a> {
    pub(super) bucket: BucketId,
    pub(super) versioning: Versioning,
    pub(super) key: &'a ObjectKey,
    /// Written back by the caller that created this context.
    pub(super) counts: CounterRecord,
    /// For a split bucket, this group's part of it.
    pub(super) quota: Quota,
    pub(super) is_split: bool,
    /// A change may have an event notification.
    notifies: bool,
    /// A lifecycle rule makes the change.
    pub(super) expires: bool,
    /// Versions have rows by age.
    pub(super) keeps_ages: bool,
    /// The bucket has replication rules.
    pub(super) replicates: bool,
    /// The bucket takes replicas, so the sequences of its versions follow their times.
    pub(super) receives: bool,
    /// The bucket has an import, which must learn of this change.
    pub(super) marks_changes: bool,
    /// An import makes the change.
    pub(super) imported: Option<Source>,
    /// Another bucket has sent the change, with these details.
    pub(super) sent: Option<Details>,
    /// `None`: the bucket has never had history.
    pub(super) recording: Option<Recording>,
    pub(super) is_history_full: bool,
    /// What history records for the versions that are replaced or removed.
    pub(super) change: ChangeKind,
}

impl KeyContext<'_> {
    pub(super) fn note_sender(&mut self, metadata: &ObjectMetadata) {
        self.sent = metadata.lineage.as_ref().map(|lineage| lineage.details);
    }

    pub(super) fn is_of_pair(&self) -> bool {
        self.sent.is_some_and(|sent| sent.is_of_pair)
    }

    pub(super) fn next_sequence(&mut self) -> Sequence {
        let sequence = self.counts.next_sequence;
        self.counts.next_sequence = Sequence(sequence.0 + 1);
        sequence
    }

    pub(super) fn version_id(&self, sequence: Sequence, salt: u128) -> VersionId {
        match self.versioning {
            Versioning::Enabled => VersionId::Id { sequence, salt },
            Versioning::Unversioned | Versioning::Suspended => VersionId::Null,
        }
    }
}

impl Apply<'_> {
    pub(super) fn place<'k>(
        &self,
        bucket: BucketId,
        record: &BucketRecord,
        key: &'k ObjectKey,
    ) -> Applied<KeyContext<'k>> {
        let BucketRecord { versioning, .. } = *record;
        let keeps_ages = record.keeps_ages()?;
        let (counts, notifies) = (self.counters(bucket)?, self.notifies(record));
        let recording = record.recording();
        Ok(KeyContext {
            recording,
            is_history_full: recording
                .is_some_and(|recording| recording.is_full(counts.history(), record.quota.bytes)),
            change: ChangeKind::Deleted,
            bucket,
            versioning,
            key,
            counts,
            quota: record.allowed()?,
            is_split: record.is_split(),
            notifies,
            expires: false,
            keeps_ages,
            replicates: record.replicates(),
            receives: record.receives(),
            marks_changes: record.imports(),
            imported: None,
            sent: None,
        })
    }

    pub(super) fn notify_of(
        &mut self,
        place: &KeyContext<'_>,
        name: EventName,
        version: &VersionRecord,
    ) -> Result<(), StateError> {
        if !place.notifies {
            return Ok(());
        }
        let name = match (place.expires, name) {
            (true, EventName::Delete) => EventName::Expired,
            (true, EventName::DeleteMarker) => EventName::ExpiredWithMarker,
            _ => name,
        };
        // The rules of the other site have reported it.
        let audience = if place.is_of_pair() { Audience::Listeners } else { Audience::All };
        self.notify_for(audience, place.bucket, name, place.key.as_str(), Some(version))
    }

    pub(super) fn put_version(&mut self, put: &PutVersion) -> Applied {
        let bucket = self.open_bucket(put.bucket)?;
        if put.size > PUT_MAX_LEN {
            return Err(Refusal::EntityTooLarge.into());
        }
        if put.content.manifest.len() != kept_len(&put.metadata, put.size) {
            return Err(Refusal::SizeMismatch.into());
        }
        let mut place = self.place(put.bucket, &bucket, &put.key)?;
        let current = self.current(place.bucket, place.key)?;
        self.check_condition(&place, current.as_ref(), &put.condition)?;
        self.check_lock(&put.metadata)?;
        place.note_sender(&put.metadata);
        self.admit_import(&mut place, current.as_ref(), put.metadata.lineage.as_deref())?;
        self.check_room(&place, current.as_ref(), put.size)?;
        let slot = self.slot(&mut place, current.as_ref(), put.salt, origin(&put.metadata))?;
        let fenced = self.fenced(&put.content)?;
        let object = ObjectRecord {
            uid: put.uid,
            size: put.size,
            etag: put.etag.clone(),
            crc64: put.crc64,
            metadata: put.metadata.clone(),
            checksum: put.checksum.clone(),
            upload: None,
            stored: stored(&put.content, put.crc64),
        };
        let current = self.clear_slot(&mut place, current, &slot)?;
        self.name_content(&place, ShardOwner::Version(put.uid), &fenced)?;
        let Content { manifest, inline } = fenced.content.into_owned();
        self.put_content(
            &place,
            slot.sequence,
            &object,
            ManifestRecord { manifest, ..ManifestRecord::default() },
            &inline,
        )?;
        let written = self.put_object(&mut place, current, &slot, object, EventName::Put)?;
        self.put_counters(place.bucket, &place.counts);
        Ok(Done::Written(Box::new(written)))
    }

    /// Refuses a new version of this size that the quota has no room for, or that would replace a locked one.
    pub(super) fn check_room(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
        size: u64,
    ) -> Applied<()> {
        let replaced = self.replaced(place, current)?;
        place.check_quota(Growth {
            bytes_added: size,
            bytes_freed: replaced.as_ref().map_or(0, VersionRecord::size),
            objects_added: 1,
            objects_freed: replaced.map_or(0, |replaced| u64::from(!replaced.is_delete_marker())),
        })
    }

    /// Makes an object a version of its key. Its content is in the tables already.
    pub(super) fn put_object(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        slot: &Slot,
        mut object: ObjectRecord,
        event: EventName,
    ) -> Applied<WrittenVersion> {
        object.metadata.lock = object.metadata.lock.committed(self.now());
        let (version_id, lineage) = (slot.version_id, object.metadata.lineage.take());
        let written = WrittenVersion {
            etag: object.etag.clone(),
            version_id: (place.versioning != Versioning::Unversioned).then_some(version_id),
            last_modified: slot.time,
            size: object.size,
            checksum: object.checksum.clone(),
        };
        let changed = lineage.map(|lineage| lineage.changed).unwrap_or_default();
        let record = self.insert(place, current, slot, VersionBody::Object(Box::new(object)), changed)?;
        self.notify_of(place, event, &record)?;
        Ok(written)
    }

    /// A retention that is over already protects nothing, which its writer does not expect.
    pub(super) fn check_lock(&self, metadata: &ObjectMetadata) -> Applied<()> {
        match metadata.lock.retention.filter(|_| origin(metadata).is_none()) {
            Some(retention) if retention.until <= self.now() => Err(Refusal::RetentionInPast.into()),
            _ => Ok(()),
        }
    }

    /// Makes a delete marker the latest version.
    pub(super) fn put_marker(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        salt: u128,
        owner: &str,
    ) -> Applied<VersionId> {
        let slot = self.slot(place, current.as_ref(), salt, None)?;
        self.insert_marker(place, current, &slot, owner)
    }

    pub(super) fn insert_marker(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        slot: &Slot,
        owner: &str,
    ) -> Applied<VersionId> {
        let body = VersionBody::DeleteMarker { owner: owner.to_owned() };
        let record = self.insert(place, current, slot, body, Changed::default())?;
        self.notify_of(place, EventName::DeleteMarker, &record)?;
        Ok(slot.version_id)
    }

    /// Writes the row of a new version, and all that follows from it.
    fn insert(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        slot: &Slot,
        body: VersionBody,
        changed: Changed,
    ) -> Applied<VersionRecord> {
        place.change = if matches!(body, VersionBody::Object(_)) {
            ChangeKind::Overwritten
        } else {
            ChangeKind::Deleted
        };
        let may_be_hidden = slot.is_latest && place.replicates && place.is_of_pair();
        let copy = if may_be_hidden { self.newest_copy(place, current.as_ref())? } else { None };
        if slot.is_latest {
            // An imported history ages as it did at its source.
            self.make_room(place, current, if place.imported.is_some() { slot.time } else { self.now() })?;
        } else if let Some(null) = self.replaced(place, None)? {
            self.drop_noncurrent(place, &null)?;
        }
        let mut record = VersionRecord {
            sequence: slot.sequence,
            version_id: slot.version_id,
            last_modified: slot.time,
            noncurrent_since: (!slot.is_latest).then(|| self.now()),
            body,
            kept: Extensions::default(),
        };
        self.stamp(place, &mut record);
        let counters = &mut place.counts.counters;
        counters.bytes += record.size();
        match (record.is_delete_marker(), slot.is_latest) {
            (true, _) => counters.delete_markers += 1,
            (false, true) => counters.objects += 1,
            (false, false) => counters.noncurrent += 1,
        }
        let mut details = Details { expired: slot.expired, ..place.sent.unwrap_or_default() };
        let is_expiry = slot.expired.is_some() || place.expires && place.replicates;
        if let Some(source) = place.imported.or(slot.is_replica.then_some(Source::Replica)) {
            let source = if is_expiry { Source::Lifecycle } else { source };
            record.set_lineage(&Lineage { source, changed, details, ..Lineage::default() });
            // Its age may be one that the lifecycle rules have passed already.
            if place.keeps_ages {
                self.look_again(place.bucket, self.now(), place.key);
            }
        } else {
            details.is_plain_copy =
                self.verifies() && self.cause.as_ref().is_some_and(|cause| cause.is_replication());
            let source = if is_expiry { Source::Lifecycle } else { Source::Client };
            record.set_lineage(&Lineage { source, details, ..Lineage::default() });
        }
        if place.replicates && !is_expiry {
            if let Some(copy) = copy.filter(|(_, time)| *time > slot.time) {
                self.queue_hidden(place, &mut record, copy)?;
            }
            self.queue_new(place, &mut record)?;
        }
        self.put_placed(place, &record);
        Ok(record)
    }

    /// Writes a version that is new, or has a new sequence, with the rows that lead to it.
    pub(super) fn put_placed(&mut self, place: &KeyContext<'_>, record: &VersionRecord) {
        let (table, row) = record.row(place.bucket, place.key);
        if record.is_null() && table == Table::Versions {
            self.put(Table::Null, tables::object(place.bucket, place.key), &record.sequence);
        }
        self.put(table, row, record);
        self.put_age(place, record);
        self.index_timed(place, record);
        self.index_moved(place, record);
    }

    /// The version that a new latest one takes the place of: the null version, if the new one is to be that.
    pub(super) fn replaced(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
    ) -> Applied<Option<VersionRecord>> {
        let replaced = match (place.versioning, current) {
            (Versioning::Enabled, _) => None,
            (Versioning::Unversioned | Versioning::Suspended, Some(current)) if current.is_null() => {
                Some(current.clone())
            }
            (Versioning::Unversioned | Versioning::Suspended, _) => self.noncurrent_null(place)?,
        };
        if let Some(replaced) = &replaced {
            self.check_unlocked(replaced, Bypass::Nothing)?;
        }
        Ok(replaced)
    }

    /// Before a new latest version: the present one steps back, or, if the new one is to be the null version, the
    /// old null version goes. Leaves no row in `Current`.
    fn make_room(
        &mut self,
        place: &mut KeyContext<'_>,
        current: Option<VersionRecord>,
        now: Timestamp,
    ) -> Applied<()> {
        match (self.replaced(place, current.as_ref())?, current) {
            (Some(replaced), Some(current)) if replaced.sequence == current.sequence => {
                self.drop_current(place, &current)?;
            }
            (replaced, current) => {
                if let Some(null) = replaced {
                    self.drop_noncurrent(place, &null)?;
                }
                match current {
                    Some(current) => self.step_back(place, current, now),
                    None => self.latest_marker_ages(place, now)?,
                }
            }
        }
        Ok(())
    }

    /// `Current` to `Versions`.
    fn step_back(&mut self, place: &mut KeyContext<'_>, mut current: VersionRecord, now: Timestamp) {
        self.record_end(place, &mut current);
        self.remove_age(place, &current);
        current.noncurrent_since = Some(now);
        self.put_age(place, &current);
        place.counts.counters.objects -= 1;
        place.counts.counters.noncurrent += 1;
        let object = tables::object(place.bucket, place.key);
        if current.is_null() {
            self.put(Table::Null, object.clone(), &current.sequence);
        }
        self.put(Table::Versions, tables::version(place.bucket, place.key, current.sequence), &current);
        self.remove(Table::Current, object);
    }

    /// A delete marker that was the latest version is so no more.
    fn latest_marker_ages(&mut self, place: &KeyContext<'_>, now: Timestamp) -> Applied<()> {
        if place.versioning == Versioning::Unversioned {
            return Ok(());
        }
        if let Some(mut marker) = self.newest_noncurrent(place.bucket, place.key)? {
            self.remove_age(place, &marker);
            marker.noncurrent_since = Some(now);
            self.put_age(place, &marker);
            self.put(Table::Versions, tables::version(place.bucket, place.key, marker.sequence), &marker);
        }
        Ok(())
    }

    /// `Versions` to `Current`, if the newest row there is an object: nothing newer is left.
    pub(super) fn promote(&mut self, place: &mut KeyContext<'_>) -> Applied<()> {
        let Some(mut newest) = self.newest_noncurrent(place.bucket, place.key)? else { return Ok(()) };
        let before = newest.clone();
        if newest.noncurrent_since.take().is_none() {
            return Ok(());
        }
        if place.keeps_ages {
            self.remove_age(place, &before);
            self.put_age(place, &newest);
            self.look_again(place.bucket, self.now(), place.key);
        }
        let version = tables::version(place.bucket, place.key, newest.sequence);
        if newest.is_delete_marker() {
            self.put(Table::Versions, version, &newest);
            return Ok(());
        }
        place.counts.counters.noncurrent -= 1;
        place.counts.counters.objects += 1;
        let object = tables::object(place.bucket, place.key);
        if newest.is_null() {
            self.remove(Table::Null, object.clone());
        }
        self.remove(Table::Versions, version);
        self.stamp(place, &mut newest);
        self.put(Table::Current, object, &newest);
        Ok(())
    }

    pub(super) fn drop_current(&mut self, place: &mut KeyContext<'_>, record: &VersionRecord) -> Applied<()> {
        place.counts.counters.objects -= 1;
        self.remove_age(place, record);
        self.remove(Table::Current, tables::object(place.bucket, place.key));
        self.drop_content(place, record)
    }

    pub(super) fn drop_noncurrent(
        &mut self,
        place: &mut KeyContext<'_>,
        record: &VersionRecord,
    ) -> Applied<()> {
        let Counters { noncurrent, delete_markers, .. } = &mut place.counts.counters;
        match record.body {
            VersionBody::Object(_) => *noncurrent -= 1,
            VersionBody::DeleteMarker { .. } => *delete_markers -= 1,
        }
        if record.is_null() {
            self.remove(Table::Null, tables::object(place.bucket, place.key));
        }
        self.remove_age(place, record);
        self.remove(Table::Versions, tables::version(place.bucket, place.key, record.sequence));
        self.look_at_lone_marker(place)?;
        self.drop_content(place, record)
    }

    fn drop_content(&mut self, place: &mut KeyContext<'_>, record: &VersionRecord) -> Applied<()> {
        self.drop_pending(place.bucket, record, true)?;
        self.remember_deleted(place, record)?;
        self.mark_changed(place);
        place.counts.counters.bytes -= record.size();
        if self.hide(place, record) { Ok(()) } else { self.remove_content(place, record) }
    }

    pub(super) fn current(&self, bucket: BucketId, key: &ObjectKey) -> Applied<Option<VersionRecord>> {
        Ok(self.record(Table::Current, &tables::object(bucket, key))?)
    }

    /// The newest row of `Versions`: the latest version if there is none in `Current`.
    pub(super) fn newest_noncurrent(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
    ) -> Applied<Option<VersionRecord>> {
        Ok(super::query::newest_noncurrent(&self.tables, bucket, key)?)
    }

    /// The null version, if it is not in `Current`.
    pub(super) fn noncurrent_null(&self, place: &KeyContext<'_>) -> Applied<Option<VersionRecord>> {
        // A bucket that was never versioned has nothing outside `Current`.
        if place.versioning == Versioning::Unversioned {
            return Ok(None);
        }
        let object = tables::object(place.bucket, place.key);
        let Some(sequence) = self.record::<Sequence>(Table::Null, &object)? else { return Ok(None) };
        let row = tables::version(place.bucket, place.key, sequence);
        Ok(Some(self.promised(Table::Versions, &row)?))
    }

    pub(super) fn check_condition(
        &self,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
        condition: &WriteCondition,
    ) -> Applied<()> {
        match condition.evaluate(current.and_then(existing)) {
            ConditionOutcome::Holds => Ok(()),
            _ if planted(Plant::ConditionOutsideLog) => Ok(()),
            ConditionOutcome::Fails => Err(Refusal::PreconditionFailed.into()),
            ConditionOutcome::Absent => {
                let marker = self.newest_noncurrent(place.bucket, place.key)?;
                let delete_marker = marker.filter(VersionRecord::is_delete_marker).map(|m| m.version_id);
                Err(Refusal::NoSuchKey { delete_marker }.into())
            }
        }
    }
}

pub(super) fn existing(record: &VersionRecord) -> Option<Existing<'_>> {
    let last_modified = record.last_modified;
    record.object().map(|object| Existing { etag: &object.etag, size: object.size, last_modified })
}

/// Bytes that are kept of so many: more where they are encrypted.
pub(super) fn kept_len(metadata: &ObjectMetadata, len: u64) -> u64 {
    if metadata.seal.is_some() { sealed_len(len) } else { len }
}

/// Which object a key has, if it has one.
pub(super) fn object_sequence(current: Option<&VersionRecord>) -> Option<Sequence> {
    current.filter(|record| record.object().is_some()).map(|record| record.sequence)
}

/// Where the content of a plain PUT goes.
pub(super) fn stored(content: &Content, crc64: u64) -> Stored {
    match content.manifest.entries.as_slice() {
        [] => Stored::Nothing,
        [
            ManifestEntry {
                part_number: 0,
                len,
                crc64: entry_crc64,
                source: ExtentSource::Inline { offset: 0 },
            },
        ] if *len == content.inline.len() as u64 && *entry_crc64 == crc64 => Stored::Inline,
        _ => Stored::Manifest,
    }
}

impl ManifestRecord {
    /// There is a row in `Inline` too.
    pub(super) fn has_inline(&self) -> bool {
        self.manifest.entries.iter().any(|entry| matches!(entry.source, ExtentSource::Inline { .. }))
    }
}
