//! Changes of the retention, limit, schedule and lock: what they would do, and carrying them out.

use super::{
    History,
    show::delayed,
    time::{DAY_MS, duration, milliseconds},
};
use ashlar_catalog::history::{self, Edit, HistoryCommand, HistoryDone, Keys, Limit, Schedule, Settings};
use ashlar_member::size::{parse_size, show_size};
use ashlar_proto::admin as wire;
use ashlar_s3api::administration::Work;
use ashlar_types::history::{HistoryError, SNAPSHOTS_MAX};
use std::{mem::discriminant, time::Duration};
use tonic::Status;

impl History<'_> {
    pub(crate) async fn keep(self, request: wire::KeepHistoryRequest) -> Result<wire::HistoryEdited, Status> {
        let wire::KeepHistoryRequest { bucket, keep, limit, lock, snapshot_every, snapshot_keep, dry_run } =
            request;
        let request =
            wire::ShortenHistoryRequest { bucket, keep, limit, lock, snapshot_every, snapshot_keep, dry_run };
        let edits = edits(&self.status.settings, &request).map_err(Status::invalid_argument)?;
        match edits.iter().find(|edit| !dry_run && self.status.settings.is_weakened_by(edit)) {
            Some(edit) => {
                Err(Status::permission_denied(format!("only ShortenHistory can {}", describe(edit))))
            }
            None => self.edit(edits, dry_run).await,
        }
    }

    pub(crate) async fn shorten(
        self,
        request: wire::ShortenHistoryRequest,
    ) -> Result<wire::HistoryEdited, Status> {
        let edits = edits(&self.status.settings, &request).map_err(Status::invalid_argument)?;
        self.edit(edits, request.dry_run).await
    }

    pub(super) async fn edit(
        mut self,
        edits: Vec<Edit>,
        dry_run: bool,
    ) -> Result<wire::HistoryEdited, Status> {
        let mut reply = plan(&self.status, &edits);
        if reply.weakens {
            self.admin.check_denies_by_id(&[Work::DeleteVersions], &self.info).await?;
        }
        if dry_run || edits.is_empty() {
            return Ok(wire::HistoryEdited { history: Some(self.show()), ..reply });
        }
        let planned = std::mem::take(&mut reply.changes);
        for (index, edit) in edits.into_iter().enumerate() {
            match self.propose(HistoryCommand::Edit { edit, user: self.user() }).await {
                Ok(HistoryDone::Delayed(request)) => reply.delayed.push(delayed(&request)),
                Ok(HistoryDone::Unchanged) => {}
                Ok(_) => reply.changes.push(planned[index].clone()),
                Err(error) if index == 0 => return Err(error),
                Err(error) => {
                    let text =
                        format!("{}. Accepted before that: {}", error.message(), planned[..index].join("; "));
                    return Err(Status::new(error.code(), text));
                }
            }
        }
        reply.history = self.refresh().await.then(|| self.show());
        Ok(reply)
    }

    pub(crate) async fn cancel_edit(self, id: u64) -> Result<wire::DelayedEdit, Status> {
        let request = self.status.settings.requests.iter().find(|request| request.id == id);
        let request = request.ok_or_else(|| self.refused(HistoryError::NoSuchRequest))?;
        self.propose(HistoryCommand::CancelRequest(id)).await.map(|_| delayed(request))
    }
}

/// The edits that are neither in force nor waiting already. The lock comes last, so that it does not delay the others.
pub(crate) fn edits(now: &Settings, request: &wire::ShortenHistoryRequest) -> Result<Vec<Edit>, String> {
    let keep_ms = request.keep.as_deref().map(parse_period).transpose()?;
    if request.lock == Some(true) && keep_ms.unwrap_or(now.keep_ms) == 0 {
        return Err("the lock delays changes by the time that history is kept, so history must be on".into());
    }
    let wanted = [
        (keep_ms.map(Edit::Keep), Edit::Keep(now.keep_ms)),
        (request.limit.as_deref().map(parse_limit).transpose()?.map(Edit::Limit), Edit::Limit(now.limit)),
        (schedule(now.schedule, request)?, Edit::Schedule(now.schedule)),
        (request.lock.map(Edit::Lock), Edit::Lock(now.is_locked)),
    ];
    if wanted.iter().all(|(edit, _)| edit.is_none()) {
        return Err("no setting is given".into());
    }
    let differing = |(edit, present): (Option<Edit>, Edit)| {
        edit.filter(|edit| edit != waiting(now, edit).map_or(&present, |request| &request.edit))
    };
    Ok(wanted.into_iter().filter_map(differing).collect())
}

/// The request that an edit of the same setting replaces.
fn waiting<'a>(settings: &'a Settings, edit: &Edit) -> Option<&'a history::Request> {
    let is_setting = !matches!(edit, Edit::DeleteSnapshot(_) | Edit::Purge(_));
    settings.requests.iter().find(|request| is_setting && discriminant(&request.edit) == discriminant(edit))
}

/// In milliseconds; 0 for `off`.
fn parse_period(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    let ms = milliseconds(text).map_err(|error| format!("{error}, or `off`"))?;
    if history::KEEP_RANGE.contains(&Duration::from_millis(ms)) {
        Ok(ms)
    } else {
        Err(format!("`{text}` must be from 1s to 36500d, or `off`"))
    }
}

fn parse_limit(text: &str) -> Result<Limit, String> {
    match (text.to_ascii_lowercase().as_str(), parse_size(text)) {
        ("quota", _) => Ok(Limit::Quota),
        ("none", _) => Ok(Limit::Unlimited),
        (_, Ok(0)) => Err("a limit of 0 would refuse uploads; `none` removes the limit".into()),
        (_, size) => size.map(Limit::Bytes).map_err(|error| format!("{error}, or `quota` or `none`")),
    }
}

fn schedule(now: Option<Schedule>, request: &wire::ShortenHistoryRequest) -> Result<Option<Edit>, String> {
    let every_ms = match request.snapshot_every.as_deref().map(str::to_ascii_lowercase).as_deref() {
        None if request.snapshot_keep.is_none() => return Ok(None),
        None => now.map(|now| now.every_ms),
        Some("hourly") => Some(DAY_MS / 24),
        Some("daily") => Some(DAY_MS),
        Some("weekly") => Some(7 * DAY_MS),
        Some(text) => {
            Some(parse_period(text).map_err(|error| format!("{error}, `hourly`, `daily` or `weekly`"))?)
        }
    };
    match (every_ms, request.snapshot_keep.or(now.map(|now| now.keep))) {
        (Some(0), _) => Ok(Some(Edit::Schedule(None))),
        (Some(every_ms), Some(keep)) if (1..SNAPSHOTS_MAX).contains(&(keep as usize)) => {
            Ok(Some(Edit::Schedule(Some(Schedule { every_ms, keep }))))
        }
        (Some(_), Some(_)) => Err(format!("a schedule keeps from 1 to {} snapshots", SNAPSHOTS_MAX - 1)),
        _ => Err("a new schedule needs both an interval and the number of snapshots to keep".into()),
    }
}

/// The reply of a dry run.
pub(crate) fn plan(status: &history::Status, edits: &[Edit]) -> wire::HistoryEdited {
    let (now, mut reply) = (&status.settings, wire::HistoryEdited::default());
    let keep_ms = if let Some(Edit::Keep(keep_ms)) = edits.first() { *keep_ms } else { now.keep_ms };
    for edit in edits {
        let replaced = waiting(now, edit).map(|request| format!(", which cancels request {}", request.id));
        reply.changes.push(describe(edit) + &replaced.unwrap_or_default());
        if let Some(same) =
            now.requests.iter().find(|request| matches!(edit, Edit::Purge(_)) && request.edit == *edit)
        {
            reply
                .warnings
                .push(format!("request {} for the same keys is waiting already, and stays", same.id));
        }
        reply.weakens |= now.is_weakened_by(edit);
        reply.warnings.extend(consequence(status, edit, &duration(keep_ms)));
    }
    if reply.weakens && now.deleted.is_some() {
        reply
            .warnings
            .push("a deleted bucket is gone for good once it has neither history nor snapshots".into());
    }
    if reply.weakens && now.is_locked && now.keep_ms > 0 {
        reply.warnings.push(format!("the lock delays this by {}", duration(keep_ms.max(now.keep_ms))));
    }
    reply
}

fn consequence(status: &history::Status, edit: &Edit, keep: &str) -> Option<String> {
    let (now, size) = (&status.settings, show_size(status.usage.bytes()));
    Some(match (edit, now.is_weakened_by(edit)) {
        (Edit::Keep(0), true) => format!("the history ({size}) is destroyed, except what snapshots keep"),
        (Edit::Keep(_), true) => {
            format!("history older than {keep} is destroyed, except what snapshots keep")
        }
        (Edit::Keep(keep_ms), false) if now.is_locked && *keep_ms > now.keep_ms => {
            format!("the lock then delays every purge, and undoing this, by {keep}")
        }
        (Edit::Limit(Limit::Bytes(limit)), _) if status.usage.reaches(Some(*limit)) => {
            format!("the history takes {size} already, so uploads will be refused")
        }
        (Edit::Lock(true), _) if !now.is_locked => {
            format!(
                "every purge, and removing the lock, then waits for {keep}, even for root and on a full cluster"
            )
        }
        (Edit::Lock(false), true) => "without the lock, administrators can destroy history at once".into(),
        (Edit::Schedule(None), true) => {
            "no more snapshots are taken; the existing ones stay until you delete them".into()
        }
        (Edit::Schedule(Some(new)), true) => {
            let every = duration(new.every_ms);
            format!(
                "the schedule then keeps only its newest {} snapshots, which it takes every {every}",
                new.keep
            )
        }
        (Edit::DeleteSnapshot(_), _) => "the versions that only this snapshot keeps are destroyed".into(),
        (Edit::Purge(_), _) => {
            "this cannot be undone, and snapshots and earlier times lose these versions too; \
            the objects and versions that the bucket still has stay"
                .into()
        }
        _ => return None,
    })
}

pub(super) fn describe(edit: &Edit) -> String {
    match edit {
        Edit::Keep(0) => "turn history off".into(),
        Edit::Keep(keep_ms) => format!("keep history for {}", duration(*keep_ms)),
        Edit::Limit(Limit::Quota) => "limit history to the size of the quota".into(),
        Edit::Limit(Limit::Bytes(bytes)) => format!("limit history to {}", show_size(*bytes)),
        Edit::Limit(Limit::Unlimited) => "remove the history limit".into(),
        Edit::Lock(true) => "lock history".into(),
        Edit::Lock(false) => "remove the history lock".into(),
        Edit::Schedule(None) => "end the snapshot schedule".into(),
        Edit::Schedule(Some(new)) => {
            format!("take a snapshot every {} and keep {}", duration(new.every_ms), new.keep)
        }
        Edit::DeleteSnapshot(name) => format!("delete the snapshot {name}"),
        Edit::Purge(Keys::Prefix(prefix)) if prefix.is_empty() => "purge all history".into(),
        Edit::Purge(Keys::Prefix(prefix)) => format!("purge the history of the prefix {prefix:?}"),
        Edit::Purge(Keys::One(key)) => format!("purge the history of the key {:?}", key.as_str()),
    }
}
