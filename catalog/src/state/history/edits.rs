//! Administrators' edits of the history settings, and the lock that delays those that destroy history.

use super::{after, snapshots::check_count};
use crate::{
    history::{Edit, HistoryDone, Request, Settings, SnapshotKind, Task},
    state::apply::Apply,
    tables::history::HistoryRecord,
};
use ashlar_types::{Timestamp, history::HistoryError};
use std::mem::discriminant;

const REQUESTS_MAX: usize = 100;
const SCHEDULE_MIN_MS: u64 = 1000;

pub(super) fn replace<T: PartialEq>(setting: &mut T, value: T) -> HistoryDone {
    if std::mem::replace(setting, value) == *setting { HistoryDone::Unchanged } else { HistoryDone::Changed }
}

pub(super) fn cancel_request(settings: &mut Settings, id: u64) -> Result<HistoryDone, HistoryError> {
    let index = settings.requests.iter().position(|request| request.id == id);
    settings.requests.remove(index.ok_or(HistoryError::NoSuchRequest)?);
    Ok(HistoryDone::Changed)
}

fn check(settings: &Settings, edit: &Edit) -> Result<(), HistoryError> {
    match edit {
        Edit::Lock(true) if settings.keep_ms == 0 => Err(HistoryError::Off),
        Edit::Schedule(Some(new)) if new.every_ms < SCHEDULE_MIN_MS || new.keep == 0 => {
            Err(HistoryError::InvalidSchedule)
        }
        Edit::Schedule(Some(new)) => check_count(settings, new.keep),
        Edit::DeleteSnapshot(name) => settings.snapshot(name).map(drop),
        Edit::Keep(_) | Edit::Limit(_) | Edit::Lock(_) | Edit::Schedule(None) | Edit::Purge(_) => Ok(()),
    }
}

impl Apply<'_> {
    pub(super) fn edit_history(
        &mut self,
        history: &mut HistoryRecord,
        edit: &Edit,
        user: &str,
    ) -> Result<HistoryDone, HistoryError> {
        let (made, settings) = (self.history_time(history), &mut history.settings);
        check(settings, edit)?;
        let is_delayed = settings.is_locked && settings.is_weakened_by(edit);
        // A second purge covers later changes than the first.
        let is_repeated =
            |request: &&Request| is_delayed && request.edit == *edit && !matches!(edit, Edit::Purge(_));
        if let Some(request) = settings.requests.iter().find(is_repeated) {
            return Ok(HistoryDone::Delayed(request.clone()));
        }
        let waiting = settings.requests.len();
        if !matches!(edit, Edit::DeleteSnapshot(_) | Edit::Purge(_)) {
            settings.requests.retain(|request| discriminant(&request.edit) != discriminant(edit));
        }
        if !is_delayed {
            let has_cancelled = settings.requests.len() < waiting;
            let done = self.carry_out(history, edit, user, made)?;
            return Ok(if has_cancelled { HistoryDone::Changed } else { done });
        }
        if settings.requests.len() >= REQUESTS_MAX {
            return Err(HistoryError::TooManyRequests);
        }
        let (id, due) = (self.next_revision().0, after(made, settings.keep_ms));
        let request = Request { id, edit: edit.clone(), user: user.to_owned(), made, due };
        settings.requests.push(request.clone());
        Ok(HistoryDone::Delayed(request))
    }

    fn carry_out(
        &mut self,
        history: &mut HistoryRecord,
        edit: &Edit,
        user: &str,
        made: Timestamp,
    ) -> Result<HistoryDone, HistoryError> {
        let settings = &mut history.settings;
        Ok(match *edit {
            Edit::Keep(keep_ms) if keep_ms < settings.keep_ms && settings.job.is_some() => {
                return Err(HistoryError::JobRunning);
            }
            Edit::Keep(keep_ms) => {
                settings.is_locked &= keep_ms > 0;
                for request in &mut settings.requests {
                    request.due = request.due.max(after(request.made, keep_ms));
                }
                replace(&mut settings.keep_ms, keep_ms)
            }
            Edit::Limit(limit) => {
                settings.budget.is_full &= limit == settings.limit;
                replace(&mut settings.limit, limit)
            }
            Edit::Lock(is_locked) => replace(&mut settings.is_locked, is_locked),
            Edit::Schedule(schedule) => {
                // Otherwise a new schedule could rotate them away in spite of the lock.
                let ended = settings
                    .snapshots
                    .iter_mut()
                    .filter(|snapshot| schedule.is_none() && snapshot.kind == SnapshotKind::Scheduled);
                ended.for_each(|snapshot| snapshot.kind = SnapshotKind::Manual);
                replace(&mut settings.schedule, schedule)
            }
            Edit::DeleteSnapshot(ref name) => {
                let id = settings.snapshot(name)?.id;
                if settings.job_needs(id) {
                    return Err(HistoryError::JobRunning);
                }
                settings.delete_snapshots(|snapshot| snapshot.id == id);
                HistoryDone::Changed
            }
            Edit::Purge(ref keys) => self.start_job(history, Task::Purge { until: made }, keys, user)?,
        })
    }

    pub(super) fn advance_history(&mut self, history: &mut HistoryRecord) -> HistoryDone {
        let (now, mut done) = (self.now(), Vec::new());
        history.settings.delete_snapshots(|snapshot| snapshot.end().is_some_and(|end| end <= now));
        while history.settings.job.is_none()
            && let Some(index) = history.settings.requests.iter().position(|request| request.due <= now)
        {
            let request = history.settings.requests.remove(index);
            if self.carry_out(history, &request.edit, &request.user, request.made).is_ok() {
                done.push(request);
            }
        }
        HistoryDone::Advanced(done)
    }
}
