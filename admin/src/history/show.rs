//! The state of a bucket's history as admin messages.

use super::{History, settings::describe};
use ashlar_catalog::history::{Job, JobEnd, Keys, Limit, Progress, Request, Snapshot, SnapshotKind, Task};
use ashlar_proto::admin as wire;
use ashlar_types::{
    Timestamp,
    history::{Alias, BucketRef, Moment},
};

impl History<'_> {
    pub(crate) fn show(&self) -> wire::BucketHistory {
        let (status, settings) = (&self.status, &self.status.settings);
        let gaps = status.coverage.iter().flat_map(|coverage| &coverage.gaps);
        let snapshots = settings.snapshots.iter().filter(|snapshot| !snapshot.is_pending);
        let limit = match settings.limit {
            Limit::Quota => "quota",
            Limit::Bytes(_) => "fixed",
            Limit::Unlimited => "none",
        };
        wire::BucketHistory {
            bucket: self.name.to_string(),
            id: self.info.id.0,
            keep_ms: settings.keep_ms,
            oldest_ms: self.oldest().map(|time| time.0),
            gaps: gaps.map(|(from, until)| wire::HistoryGap { from_ms: from.0, until_ms: until.0 }).collect(),
            example_alias: self.example().map(|time| self.alias(Moment::Time(time))).unwrap_or_default(),
            bytes: status.usage.bytes(),
            changes: status.usage.changes,
            hidden_versions: status.usage.hidden_versions,
            limit: limit.into(),
            limit_bytes: status.limit_bytes,
            full: status.is_full,
            locked: settings.is_locked,
            requests: settings.requests.iter().map(delayed).collect(),
            schedule: settings
                .schedule
                .map(|set| wire::SnapshotSchedule { every_ms: set.every_ms, keep: set.keep }),
            snapshots: snapshots.map(|snapshot| self.show_snapshot(snapshot)).collect(),
            job: status.job.as_ref().map(|(job, progress)| self.show_job(job, progress)),
            deleted_ms: settings.deleted.map(|deletion| deletion.time.0),
            recoverable_until_ms: settings.recoverable_until().map(|time| time.0),
        }
    }

    /// A recent readable time, as round as possible.
    fn example(&self) -> Option<Timestamp> {
        let gaps = &self.status.coverage.as_ref()?.gaps;
        let first = gaps.iter().map(|(_, until)| *until).fold(self.oldest()?, Ord::max);
        let last = self.status.settings.deleted.map_or(self.now(), |deletion| deletion.time).0;
        [60_000, 1000, 1].into_iter().map(|unit| Timestamp(last - last % unit)).find(|time| *time >= first)
    }

    fn alias(&self, moment: Moment) -> String {
        match &self.name {
            BucketRef::Name(name) => Alias::new(name, self.info.id, moment).to_string(),
            BucketRef::Id(_) => Alias { bucket: self.name.clone(), moment }.to_string(),
        }
    }

    pub(super) fn show_snapshot(&self, snapshot: &Snapshot) -> wire::BucketSnapshot {
        let kind = match snapshot.kind {
            SnapshotKind::Manual => "manual",
            SnapshotKind::Scheduled => "scheduled",
            SnapshotKind::BeforeJob { .. } => "undo",
        };
        wire::BucketSnapshot {
            name: snapshot.name.clone(),
            time_ms: snapshot.time.0,
            kind: kind.into(),
            alias: self.alias(Moment::Snapshot(snapshot.name.clone())),
            broken: self
                .status
                .coverage
                .as_ref()
                .is_some_and(|coverage| !coverage.marks.contains_key(&snapshot.id)),
            purged: self
                .status
                .coverage
                .iter()
                .any(|coverage| coverage.purged(snapshot.time).next().is_some()),
            expires_ms: snapshot.end().map(|time| time.0),
        }
    }

    pub(super) fn show_job(&self, job: &Job, progress: &Progress) -> wire::HistoryJob {
        let kind = match job.task {
            Task::Undelete { .. } | Task::Version(_) => "undelete",
            Task::Rollback { .. } => "rollback",
            Task::Purge { .. } => "purge",
        };
        let state = match progress.end {
            None => "running",
            Some(JobEnd::Finished) => "finished",
            Some(JobEnd::Cancelled) => "cancelled",
            Some(JobEnd::Failed) => "failed",
        };
        let (key, prefix) = match &job.keys {
            Keys::One(key) => (Some(key.as_str().to_owned()), None),
            Keys::Prefix(prefix) => (None, Some(prefix.clone())),
        };
        let undo = self.status.settings.snapshots.iter().find(|snapshot| Some(snapshot.past()) == job.began);
        let paused =
            ashlar_jobs::bucket_history::pause_reason(&self.running.jobs).filter(|_| progress.end.is_none());
        let failed = progress.failed_keys.iter();
        wire::HistoryJob {
            id: job.id,
            kind: kind.into(),
            key,
            prefix,
            user: job.user.clone(),
            started_ms: job.started.0,
            state: state.into(),
            problem: paused.or_else(|| progress.problem.clone()).unwrap_or_default(),
            restored: progress.restored,
            removed: progress.removed,
            bytes: progress.bytes,
            skipped: progress.skipped,
            failed: progress.failed,
            skipped_keys: progress.skipped_keys.iter().map(|key| key.as_str().to_owned()).collect(),
            failed_keys: failed
                .map(|(key, why)| wire::KeyNote { key: key.as_str().into(), note: why.clone() })
                .collect(),
            undo: undo.map(|snapshot| self.show_snapshot(snapshot)),
        }
    }
}

pub(super) fn delayed(request: &Request) -> wire::DelayedEdit {
    wire::DelayedEdit {
        id: request.id,
        what: describe(&request.edit),
        user: request.user.clone(),
        made_ms: request.made.0,
        due_ms: request.due.0,
    }
}
