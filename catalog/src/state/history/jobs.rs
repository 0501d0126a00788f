//! The record of a bucket's job, and the writes of an undelete or a rollback.

use super::snapshots::REPLACING_MAX;
use crate::{
    command::{Done, Refusal},
    history::{Cursor, HistoryDone, Job, JobEnd, Keys, Progress, SnapshotKind, Task, Undelete},
    state::{
        apply::{Applied, Apply},
        put::{KeyContext, stored},
    },
    tables::{
        history::HistoryRecord,
        record::{ManifestRecord, ObjectRecord, Stored},
    },
};
use ashlar_types::{BucketId, Content, ObjectKey, ObjectMetadata, event::EventName, history::HistoryError};

impl HistoryRecord {
    pub(super) fn job(&self, id: u64) -> Result<&Job, HistoryError> {
        self.settings.job.as_ref().filter(|job| job.id == id).ok_or(HistoryError::NoSuchJob)
    }

    pub(super) fn report(&mut self, job: u64, from: &Cursor, progress: &Progress) -> Applied<HistoryDone> {
        self.job(job)?;
        if self.progress.next != *from {
            return Err(Refusal::Conflict.into());
        }
        self.progress = progress.clone();
        Ok(progress.end.map_or(HistoryDone::Changed, |end| self.end_job(end)))
    }

    pub(super) fn cancel_job(&mut self, job: u64) -> Result<HistoryDone, HistoryError> {
        self.job(job)?;
        Ok(self.end_job(JobEnd::Cancelled))
    }

    pub(super) fn end_job(&mut self, end: JobEnd) -> HistoryDone {
        (self.last_job, self.progress.end) = (self.settings.job.take(), Some(end));
        HistoryDone::Changed
    }
}

/// The part number, length and CRC of each entry.
fn outline(content: &Content) -> impl Iterator<Item = (u16, u64, u64)> {
    content.manifest.entries.iter().map(|entry| (entry.part_number, entry.len, entry.crc64))
}

impl Apply<'_> {
    pub(super) fn start_restoring(
        &mut self,
        history: &mut HistoryRecord,
        task: Task,
        keys: &Keys,
        user: &str,
    ) -> Applied<HistoryDone> {
        let undoable = history
            .settings
            .snapshots
            .iter()
            .filter(|snapshot| matches!(snapshot.kind, SnapshotKind::BeforeJob { replaces: true, .. }));
        match task {
            _ if task.replaces() && undoable.count() >= REPLACING_MAX => {
                return Err(HistoryError::TooManySnapshots.into());
            }
            Task::Purge { .. } => return Err(Refusal::NotUnderstood.into()),
            _ if history.settings.deleted.is_some() => return Err(HistoryError::BucketDeleted.into()),
            Task::Rollback { to } => history.check(to, self.now())?,
            Task::Undelete { .. } | Task::Version(_) => {}
        }
        Ok(self.start_job(history, task, keys, user)?)
    }

    pub(super) fn start_job(
        &mut self,
        history: &mut HistoryRecord,
        task: Task,
        keys: &Keys,
        user: &str,
    ) -> Result<HistoryDone, HistoryError> {
        if history.settings.job.is_some() {
            return Err(HistoryError::JobRunning);
        }
        let (id, started) = (self.next_revision().0, self.now());
        let job = Job { id, task, keys: keys.clone(), user: user.to_owned(), started, began: None };
        (history.settings.job, history.progress) = (Some(job.clone()), Progress::default());
        Ok(HistoryDone::Started(job))
    }

    /// Refuses a key that was written after the job began.
    fn place_for_job<'k>(&self, bucket: BucketId, job: &Job, key: &'k ObjectKey) -> Applied<KeyContext<'k>> {
        // A member may learn of the snapshot later than the job does.
        let began = job.began.ok_or(Refusal::Retry)?;
        if self.reader().has_changed(bucket, key, self.current(bucket, key)?.as_ref(), began.time)? {
            return Err(HistoryError::KeyChanged.into());
        }
        let mut place = self.place(bucket, &self.open_bucket(bucket)?, key)?;
        place.is_history_full = false;
        Ok(place)
    }

    pub(super) fn remove_for_job(
        &mut self,
        bucket: BucketId,
        job: &Job,
        key: &ObjectKey,
        owner: &str,
        salt: u128,
    ) -> Applied<HistoryDone> {
        let mut place = self.place_for_job(bucket, job, key)?;
        self.delete_latest(&mut place, &Default::default(), owner, salt)?;
        self.put_counters(bucket, &place.counts);
        Ok(HistoryDone::Changed)
    }

    pub(in crate::state) fn undelete(&mut self, undelete: &Undelete) -> Applied {
        let Undelete { bucket, job, ref key, change, uid, salt, lock, ref seal, archived, ref content } =
            *undelete;
        let history = self.reader().history_record(bucket)?.unwrap_or_default();
        let mut place = self.place_for_job(bucket, history.job(job)?, key)?;
        let old = self.reader().version_of_change(bucket, key, change)?.ok_or(HistoryError::NoSuchChange)?;
        let (manifest, object) = (self.reader().manifest_of(bucket, key, &old)?, old.object);
        // The last entry of a version that has grown since may have been cut.
        let is_same = match old.has_grown {
            true => content.manifest.len() == manifest.manifest.len(),
            false => {
                outline(content).eq(outline(&Content { manifest: manifest.manifest, ..Content::default() }))
            }
        };
        if !is_same || seal.is_some() != object.metadata.seal.is_some() {
            return Err(Refusal::SizeMismatch.into());
        }
        let object = ObjectRecord {
            uid,
            metadata: ObjectMetadata { lock, seal: seal.clone(), archived, lineage: None, ..object.metadata },
            upload: object.upload.map(|(_, parts)| (Undelete::upload(uid), parts)),
            stored: if object.upload.is_some() { Stored::Manifest } else { stored(content, object.crc64) },
            ..*object
        };
        self.check_lock(&object.metadata)?;
        let current = self.current(bucket, key)?;
        self.check_room(&place, current.as_ref(), object.size)?;
        let (slot, fenced) = (self.slot(&mut place, current.as_ref(), salt, None)?, self.fenced(content)?);
        // Nothing is refused from here on.
        let current = self.clear_slot(&mut place, current, &slot)?;
        self.name_parts(&place, |part_number| object.owner(part_number), &fenced)?;
        let record = ManifestRecord {
            manifest: fenced.content.manifest.clone(),
            parts: manifest.parts,
            ..ManifestRecord::default()
        };
        self.put_content(&place, slot.sequence, &object, record, &content.inline)?;
        let written = self.put_object(&mut place, current, &slot, object, EventName::Put)?;
        self.put_counters(bucket, &place.counts);
        Ok(Done::Written(Box::new(written)))
    }
}
