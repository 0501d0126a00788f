//! Previews, starts and cancels an undelete, a rollback or a purge.

use super::{
    History,
    changes::{PAGE, parse_cursor, parse_keys, show_cursor},
    settings::plan,
    show::delayed,
    time, wrong_outcome,
};
use crate::status::free_space;
use ashlar_catalog::history::{
    Action, ChangeId, Cursor, Edit, HistoryCommand, HistoryDone, Job, JobEnd, Keys, NewSnapshot, Progress,
    Task, Usage,
};
use ashlar_member::{size::show_size, text::listed};
use ashlar_proto::admin::{self as wire, HistoryJobReply, HistoryPreview};
use ashlar_s3api::administration::Work;
use ashlar_types::{
    ListEntry, ObjectError, ObjectKey, Timestamp, VersionQuery, Versioning,
    history::{BucketRef, HistoryError, Moment},
};
use tonic::Status;

/// The queries of one page of a preview.
const QUERIES_MAX: usize = 20;
const EXAMPLES_MAX: usize = 10;

impl History<'_> {
    pub(crate) async fn undelete(self, request: wire::UndeleteRequest) -> Result<HistoryJobReply, Status> {
        self.admit_restore().await?;
        let (keys, since) = (parse_keys(request.key, request.prefix)?, self.since(request.since.as_deref())?);
        let task = match (request.change, &keys, since) {
            (None, ..) => Task::Undelete { since: since.unwrap_or(Timestamp(0)) },
            (Some(id), Keys::One(_), None) => {
                Task::Version(ChangeId::parse(&id).ok_or_else(|| self.refused(HistoryError::NoSuchChange))?)
            }
            (Some(_), ..) => {
                return Err(Status::invalid_argument("a change needs its exact key, and no prefix or time"));
            }
        };
        let (moment, warnings) = (since.map(time::fixed), self.blind_spots(since));
        let page = request.dry_run.then_some(request.after.as_str());
        let mut preview = HistoryPreview { moment, ..self.preview(task, &keys, page).await? };
        preview.warnings.extend(warnings);
        if request.dry_run { Ok(previewed(preview)) } else { self.start(task, keys).await }
    }

    pub(crate) async fn roll_back(self, request: wire::RollBackRequest) -> Result<HistoryJobReply, Status> {
        self.admit_restore().await?;
        let (keys, moment) = (parse_keys(request.key, request.prefix)?, self.moment(&request.to)?);
        let to = self.running.store.resolve_moment(&self.info, moment.clone()).await;
        let to = to.map_err(|error| self.refused(error))?;
        let versioning = self.running.gateway.buckets.versioning(&self.info).await;
        if versioning.map_err(|error| self.refused(error))? != Versioning::Enabled {
            self.admin.check_denies_by_id(&[Work::DeleteVersions], &self.info).await?;
        }
        let (task, warnings) = (Task::Rollback { to }, Vec::from_iter(self.purged_since(to.time, &keys)));
        let moment = Some(match moment {
            Moment::Time(time) => time::fixed(time),
            Moment::Snapshot(name) => name,
        });
        let page = request.dry_run.then_some(request.after.as_str());
        let preview = noted(self.preview(task, &keys, page).await, warnings)?;
        let preview = HistoryPreview { moment, ..preview };
        if request.dry_run { Ok(previewed(preview)) } else { self.start(task, keys).await }
    }

    pub(crate) async fn purge(self, request: wire::PurgeHistoryRequest) -> Result<HistoryJobReply, Status> {
        self.admin.check_denies_by_id(&[Work::DeleteVersions], &self.info).await?;
        let (keys, task) = (parse_keys(request.key, request.prefix)?, Task::Purge { until: self.now() });
        let remains = self.remains(&keys).await?;
        noted(self.require_history().map(|()| HistoryPreview::default()), remains.clone())?;
        let page = request.dry_run.then_some(request.after.as_str());
        let mut preview = noted(self.preview(task, &keys, page).await, remains)?;
        if !finds_nothing(&request.after, &preview) {
            preview.warnings.extend(plan(&self.status, &[Edit::Purge(keys.clone())]).warnings);
        }
        if request.dry_run { Ok(previewed(preview)) } else { self.start(task, keys).await }
    }

    pub(crate) async fn cancel_job(mut self, id: u64) -> Result<wire::HistoryJob, Status> {
        let running =
            self.status.job.clone().filter(|(job, progress)| job.id == id && progress.end.is_none());
        let (job, progress) = running.ok_or_else(|| self.refused(HistoryError::NoSuchJob))?;
        self.propose(HistoryCommand::CancelJob(id)).await?;
        Ok(self.latest(&job, &Progress { end: Some(JobEnd::Cancelled), ..progress }).await)
    }

    /// Warns of the keys among these that a rollback does not delete, because the moment may only have lost them.
    fn purged_since(&self, moment: Timestamp, keys: &Keys) -> Option<String> {
        let overlaps = |purged: &&Keys| purged.contains(keys.as_str()) || keys.contains(purged.as_str());
        let purged = self.status.coverage.as_ref()?.purged(moment).filter(overlaps).map(place);
        let purged = Some(Vec::from_iter(purged)).filter(|purged| !purged.is_empty())?;
        Some(format!(
            "a purge has removed history of {} since that moment, so no object there is deleted",
            listed(&purged)
        ))
    }

    /// Warns of the places in which a purge leaves data of these keys.
    async fn remains(&self, keys: &Keys) -> Result<Vec<String>, Status> {
        let mut namesakes = self.admin.deleted_buckets().await?;
        namesakes.retain(|(info, _)| info.name == self.info.name && info.id != self.info.id);
        let ids = Vec::from_iter(namesakes.iter().map(|(info, _)| BucketRef::Id(info.id)));
        let mut warnings = Vec::from_iter((!ids.is_empty()).then(|| {
            format!("deleted buckets of this name have their own history, which stays: {}", listed(&ids))
        }));
        if self.status.settings.deleted.is_none() {
            let query =
                VersionQuery { prefix: keys.as_str().to_owned(), max_entries: 100, ..Default::default() };
            let page = self
                .running
                .store
                .list_versions(&self.info, query)
                .await
                .map_err(|error| self.refused(error))?;
            let is_left = |entry: &ListEntry| matches!(entry, ListEntry::Object(info) if !info.delete_marker && keys.contains(info.key.as_str()));
            warnings.extend(
                page.entries
                    .iter()
                    .any(is_left)
                    .then(|| format!("{} still has objects or older versions, which stay", place(keys))),
            );
        }
        Ok(warnings)
    }

    async fn admit_restore(&self) -> Result<(), Status> {
        self.admin.check_denies_by_id(&[Work::Read, Work::ReadPast, Work::Write], &self.info).await?;
        match self.status.settings.deleted {
            Some(_) => Err(self.refused(HistoryError::BucketDeleted)),
            None => self.require_history(),
        }
    }

    async fn start(mut self, task: Task, keys: Keys) -> Result<HistoryJobReply, Status> {
        let (user, is_purge) = (self.user(), matches!(task, Task::Purge { .. }));
        let command = match is_purge {
            true => HistoryCommand::Edit { edit: Edit::Purge(keys), user },
            false => HistoryCommand::Start { task, keys, user },
        };
        let done = self.propose(command).await?;
        if let HistoryDone::Delayed(request) = &done {
            return Ok(HistoryJobReply { delayed: Some(delayed(request)), ..Default::default() });
        }
        let HistoryDone::Started(job) = done else { return Err(wrong_outcome()) };
        if !is_purge {
            // The job then skips whatever is written after this call. If the snapshot fails, the job takes it itself.
            drop(self.propose(HistoryCommand::Snapshot(NewSnapshot::BeforeJob(job.id))).await);
        }
        Ok(HistoryJobReply { job: Some(self.latest(&job, &Progress::default()).await), ..Default::default() })
    }

    /// The job as it is now, or as given if that cannot be read.
    async fn latest(&mut self, job: &Job, progress: &Progress) -> wire::HistoryJob {
        match (self.refresh().await, &self.status.job) {
            (true, Some((stored, progress))) if stored.id == job.id => self.show_job(stored, progress),
            _ => self.show_job(job, progress),
        }
    }

    /// `page` is the position of a dry run, and `None` before a start. Having nothing to do is a warning in a dry run,
    /// and otherwise an error.
    async fn preview(&self, task: Task, keys: &Keys, page: Option<&str>) -> Result<HistoryPreview, Status> {
        if self.status.settings.job.is_some() {
            return Err(self.refused(HistoryError::JobRunning));
        }
        let after = page.unwrap_or_default();
        let (mut preview, mut next) = (HistoryPreview::default(), Some(parse_cursor(after)?));
        for _ in 0..QUERIES_MAX {
            let Some(from) = next.take() else { break };
            next = self
                .count(task, keys.clone(), from, &mut preview)
                .await
                .map_err(|error| self.refused(error))?;
        }
        preview.next = next.as_ref().map(show_cursor).unwrap_or_default();
        if finds_nothing(after, &preview) {
            if page.is_none() {
                return Err(Status::not_found(nothing_to_do(task, keys)));
            }
            preview.warnings.push(nothing_to_do(task, keys));
        }
        let map = self.running.map.borrow().clone();
        let free = free_space::estimate(self.running, &map).filter(|_| !matches!(task, Task::Purge { .. }));
        preview.warnings.extend(free.filter(|free| *free < preview.bytes).map(|free| {
            format!("the cluster has room for only {}, so the copies would fill it; choose a prefix, or add drives", show_size(free))
        }));
        Ok(preview)
    }

    /// Adds the answer of one query to the preview.
    async fn count(
        &self,
        task: Task,
        keys: Keys,
        from: Cursor,
        preview: &mut HistoryPreview,
    ) -> Result<Option<Cursor>, ObjectError> {
        let HistoryPreview { restore, replace, remove, bytes, examples, .. } = preview;
        let mut add = |count: &mut u64, size: u64, key: &ObjectKey, note: &str| {
            (*count, *bytes) = (*count + 1, bytes.saturating_add(size));
            if examples.len() < EXAMPLES_MAX && examples.last().is_none_or(|last| last.key != key.as_str()) {
                examples.push(wire::KeyNote { key: key.as_str().into(), note: note.into() });
            }
        };
        if let Task::Purge { .. } = task {
            let page = self.running.store.changes(&self.info, keys, Timestamp(0), from, PAGE).await?;
            for change in page.entries {
                let hidden_bytes = if change.is_hiding { change.size } else { 0 };
                add(
                    remove,
                    Usage { changes: 1, hidden_bytes, ..Usage::default() }.bytes(),
                    &change.key,
                    "purge",
                );
            }
            return Ok(page.next);
        }
        let page = self.running.store.differences(&self.info, keys, (task, None), from, PAGE).await?;
        for difference in page.entries {
            match difference.action {
                Action::Restore { size, replaces: false, .. } => {
                    add(restore, size, &difference.key, "restore")
                }
                Action::Restore { size, replaces: true, .. } => {
                    add(replace, size, &difference.key, "replace")
                }
                Action::Remove => add(remove, 0, &difference.key, "delete"),
                Action::Skip => {}
            }
        }
        Ok(page.next)
    }
}

/// Whether this page is the only one, and has no key.
fn finds_nothing(after: &str, preview: &HistoryPreview) -> bool {
    after.is_empty() && preview.next.is_empty() && preview.examples.is_empty()
}

fn previewed(preview: HistoryPreview) -> HistoryJobReply {
    HistoryJobReply { preview: Some(preview), ..Default::default() }
}

/// The warnings also explain why there is nothing to do.
fn noted(preview: Result<HistoryPreview, Status>, warnings: Vec<String>) -> Result<HistoryPreview, Status> {
    match preview {
        Ok(preview) => Ok(HistoryPreview { warnings: [preview.warnings, warnings].concat(), ..preview }),
        Err(error) => Err(Status::new(
            error.code(),
            [vec![error.message().to_owned()], warnings].concat().join(". Note: "),
        )),
    }
}

fn place(keys: &Keys) -> String {
    match keys {
        Keys::One(key) => format!("the key {:?}", key.as_str()),
        Keys::Prefix(prefix) if prefix.is_empty() => "the bucket".into(),
        Keys::Prefix(prefix) => format!("the prefix {prefix:?}"),
    }
}

fn nothing_to_do(task: Task, keys: &Keys) -> String {
    let hint =
        if matches!(keys, Keys::One(_)) { ". For a prefix, end it with / or add --prefix" } else { "" };
    let place = place(keys);
    match task {
        Task::Undelete { since } => format!(
            "nothing to undelete: {place} has no deleted object{}. An overwritten one needs --change, with an id from `ashlar deleted`{hint}",
            if since.0 == 0 { String::new() } else { format!(" since {}", since.rfc3339()) }
        ),
        Task::Version(id) => {
            format!("nothing to undelete: {place} has no change {id}, or has that version now")
        }
        Task::Rollback { to } => {
            format!("nothing to roll back: {place} is as it was at {}{hint}", to.time.rfc3339())
        }
        Task::Purge { .. } => format!(
            "nothing to purge: {place} has no history{hint}. Delete present objects and versions first"
        ),
    }
}
