//! Takes snapshots. A snapshot is a time, and a floor that gives every later change a later time.
//!
//! ```text
//! split bucket: Snapshot (home; no new slice) -> Hold (all) -> Release at the greatest time (all) -> EndSnapshot (home)
//! ```

use super::after;
use crate::{
    command::Refusal,
    history::{Edit, HOLD_TIME, HistoryDone, NewSnapshot, Settings, Snapshot, SnapshotKind},
    state::{
        StateError,
        apply::{Applied, Apply},
    },
    tables::{history::HistoryRecord, record::BucketRecord},
};
use ashlar_types::{
    BucketId, Timestamp,
    history::{HistoryError, Moment, SNAPSHOTS_MAX, is_snapshot_name},
};

/// The snapshot before a job lasts as long as history, and at least this long.
const BEFORE_JOB_MS: u64 = 24 * 3600 * 1000;
/// A script may undelete thousands of keys one by one.
const BEFORE_JOB_MAX: usize = 16;
/// The snapshots of jobs that replace objects are never deleted early, so further such jobs are refused.
pub(super) const REPLACING_MAX: usize = SNAPSHOTS_MAX;

/// Fails unless there is room for so many snapshots beside the manual ones.
pub(super) fn check_count(settings: &Settings, more: u32) -> Result<(), HistoryError> {
    let manual = settings.snapshots.iter().filter(|snapshot| snapshot.kind == SnapshotKind::Manual).count();
    if manual + more as usize > SNAPSHOTS_MAX { Err(HistoryError::TooManySnapshots) } else { Ok(()) }
}

impl Settings {
    /// Leaves those that the running job needs.
    pub(super) fn delete_snapshots(&mut self, is_over: impl Fn(&Snapshot) -> bool) {
        for snapshot in std::mem::take(&mut self.snapshots) {
            if !is_over(&snapshot) || self.job_needs(snapshot.id) {
                self.snapshots.push(snapshot);
            } else {
                let edit = Edit::DeleteSnapshot(snapshot.name);
                self.requests.retain(|request| request.edit != edit);
            }
        }
    }

    fn keep_newest(&mut self, count: usize, is_of_kind: fn(&Snapshot) -> bool) {
        let newest_over = self
            .snapshots
            .iter()
            .filter(|snapshot| is_of_kind(snapshot))
            .nth_back(count)
            .map(|snapshot| snapshot.id);
        self.delete_snapshots(|snapshot| is_of_kind(snapshot) && Some(snapshot.id) <= newest_over);
    }

    fn pending(&mut self, id: u64) -> Result<&mut Snapshot, HistoryError> {
        self.snapshots
            .iter_mut()
            .find(|snapshot| snapshot.id == id && snapshot.is_pending)
            .ok_or(HistoryError::SnapshotFailed)
    }

    fn complete(&mut self, id: u64, time: Timestamp) -> Result<HistoryDone, HistoryError> {
        let snapshot = self.pending(id)?;
        (snapshot.time, snapshot.is_pending) = (time, false);
        let snapshot = snapshot.clone();
        match (snapshot.kind, self.schedule) {
            (SnapshotKind::Scheduled, Some(schedule)) => {
                self.keep_newest(schedule.keep as usize, |snapshot| snapshot.kind == SnapshotKind::Scheduled);
            }
            (SnapshotKind::BeforeJob { .. }, _) => {
                // A later job has replaced the one that it was begun for.
                if let Some(job) = self.job.as_mut().filter(|job| job.id < id) {
                    job.began.get_or_insert(snapshot.past());
                }
                self.keep_newest(BEFORE_JOB_MAX, |snapshot| {
                    matches!(snapshot.kind, SnapshotKind::BeforeJob { replaces: false, .. })
                });
            }
            (SnapshotKind::Manual | SnapshotKind::Scheduled, _) => {}
        }
        Ok(HistoryDone::Snapshot(snapshot))
    }
}

impl HistoryRecord {
    fn mark(&mut self, snapshot: u64, time: Timestamp) {
        self.floor = self.floor.max(after(time, 1));
        self.coverage.marks.insert(snapshot, time);
    }
}

impl Apply<'_> {
    /// Refused with `Retry` while another snapshot is pending.
    pub(super) fn begin_snapshot(
        &mut self,
        bucket: &BucketRecord,
        history: &mut HistoryRecord,
        new: &NewSnapshot,
    ) -> Applied<HistoryDone> {
        if bucket.is_deleted() {
            return Err(HistoryError::BucketDeleted.into());
        }
        if self.is_taking_snapshot(bucket.info.id)? {
            return Err(Refusal::Retry.into());
        }
        history.settings.delete_snapshots(|snapshot| snapshot.is_pending);
        let (time, settings) = (self.history_time(history), &history.settings);
        let (mut name, kind) = match new {
            NewSnapshot::Named(name) if !is_snapshot_name(name) => {
                return Err(HistoryError::SnapshotName.into());
            }
            NewSnapshot::Named(name) if settings.snapshot(name).is_ok() => {
                return Err(HistoryError::SnapshotExists.into());
            }
            NewSnapshot::Named(name) => {
                check_count(settings, settings.schedule.map_or(0, |schedule| schedule.keep) + 1)?;
                (name.clone(), SnapshotKind::Manual)
            }
            NewSnapshot::Scheduled if settings.next_snapshot().is_none_or(|due| due > time) => {
                return Ok(HistoryDone::Unchanged);
            }
            NewSnapshot::Scheduled => {
                (format!("auto{}", Moment::Time(Timestamp(time.seconds() * 1000))), SnapshotKind::Scheduled)
            }
            NewSnapshot::BeforeJob(job) if history.job(*job)?.began.is_some() => {
                return Ok(HistoryDone::Unchanged);
            }
            NewSnapshot::BeforeJob(job) => (
                format!("before{job}"),
                SnapshotKind::BeforeJob {
                    expires: after(time, settings.keep_ms.max(BEFORE_JOB_MS)),
                    replaces: history.job(*job)?.task.replaces(),
                },
            ),
        };
        while settings.snapshot(&name).is_ok() {
            name.push('x');
        }
        let snapshot = Snapshot { id: self.next_revision().0, name, kind, time, is_pending: true };
        history.settings.snapshots.push(snapshot.clone());
        if bucket.is_split() {
            return Ok(HistoryDone::Snapshot(snapshot));
        }
        history.mark(snapshot.id, time);
        Ok(history.settings.complete(snapshot.id, time)?)
    }

    pub(in crate::state) fn is_taking_snapshot(&self, bucket: BucketId) -> Result<bool, StateError> {
        let snapshots = self.reader().history_record(bucket)?.unwrap_or_default().settings.snapshots;
        Ok(snapshots.iter().any(|snapshot| snapshot.is_pending && snapshot.end() > Some(self.now())))
    }

    pub(super) fn hold_writes(&self, history: &mut HistoryRecord, snapshot: u64) -> Applied<HistoryDone> {
        history.settings.pending(snapshot)?;
        history.hold = Some((snapshot, self.now().plus(HOLD_TIME)));
        Ok(HistoryDone::Time(self.history_time(history)))
    }

    pub(super) fn release_writes(
        &self,
        history: &mut HistoryRecord,
        snapshot: u64,
        time: Option<Timestamp>,
    ) -> Applied<HistoryDone> {
        history
            .hold
            .take_if(|(id, until)| *id == snapshot && self.now() < *until)
            .ok_or(HistoryError::SnapshotFailed)?;
        if let Some(time) = time {
            history.mark(snapshot, time);
        }
        Ok(HistoryDone::Changed)
    }

    /// Answers `Changed` if the snapshot is abandoned.
    pub(super) fn end_snapshot(
        &self,
        bucket: BucketId,
        history: &mut HistoryRecord,
        id: u64,
        marked: Option<(Timestamp, u64)>,
    ) -> Applied<HistoryDone> {
        let generation = self.reader().range_directory(bucket)?.map(|directory| directory.generation);
        if let Some((time, _)) = marked.filter(|(_, seen)| Some(*seen) == generation) {
            return Ok(history.settings.complete(id, time)?);
        }
        history.settings.delete_snapshots(|snapshot| snapshot.id == id && snapshot.is_pending);
        Ok(HistoryDone::Changed)
    }
}
