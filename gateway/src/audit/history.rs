//! Audit entries for bucket history. They depend on a command's outcome, because the lock can delay an edit.

use ashlar_catalog::{
    MetadataApi,
    command::{Command, Done, PartitionCommand},
    history::{DirectoryCommand, Edit, HistoryCommand, HistoryDone, Keys, NewSnapshot, Request, Task},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_types::{BucketId, Feature, GroupId, ObjectError};
use serde_json::{Value, json};
use std::time::Duration;

/// Long enough for several elections.
const DEADLINE: Duration = Duration::from_secs(10);

/// Proposes through a member's audited client. The commands of `ObjectStore` are not audited.
#[ashlar_runtime::boxed]
pub async fn history_command(
    metadata: &dyn MetadataApi,
    group: GroupId,
    bucket: BucketId,
    command: HistoryCommand,
) -> Result<HistoryDone, ObjectError> {
    metadata.map().require(Feature::History)?;
    let request = metadata.begin(group).await.map_err(query_error)?;
    let command = Command::Partition(PartitionCommand::History { bucket, command: Box::new(command) });
    let outcome = metadata.propose(group, Some(request), command, DEADLINE).await.map_err(propose_error)?;
    let Done::History(done) = outcome.map_err(object_error)? else {
        return Err(query_error(ashlar_catalog::MetadataError::WrongAnswer));
    };
    Ok(*done)
}

/// The entries of a command that was not refused. Without `done`, its outcome is unknown.
pub(super) fn changes(bucket: BucketId, command: &HistoryCommand, done: Option<&HistoryDone>) -> Vec<Value> {
    let of_request = |request: &Request, field: &str, value: String| {
        let (name, mut fields) = of_edit(&request.edit);
        (fields["request"], fields[field]) = (request.id.into(), value.into());
        entry(bucket, (name, fields))
    };
    let (field, value) = match done {
        Some(HistoryDone::Unchanged) => return Vec::new(),
        Some(HistoryDone::Delayed(request)) => {
            return vec![of_request(request, "delayed_until", request.due.rfc3339())];
        }
        Some(HistoryDone::Advanced(due)) => {
            return due
                .iter()
                .map(|request| of_request(request, "requested_by", request.user.clone()))
                .collect();
        }
        Some(HistoryDone::Started(job)) => ("job", json!(job.id)),
        Some(_) => return Vec::from_iter(of_command(command).map(|change| entry(bucket, change))),
        None => ("outcome", json!("unknown")),
    };
    let Some((name, mut fields)) = of_command(command) else { return Vec::new() };
    fields[field] = value;
    vec![entry(bucket, (name, fields))]
}

pub(super) fn of_directory(bucket: BucketId, command: &DirectoryCommand) -> Value {
    let change = match command {
        DirectoryCommand::Retain(_) => ("RemoveBucket", json!({ "is_recoverable": true })),
        DirectoryCommand::Recover { name, owner } => {
            ("RecoverBucket", json!({ "name": name.as_str(), "owner": owner }))
        }
        DirectoryCommand::Forget { .. } => ("ForgetBucket", json!({})),
    };
    entry(bucket, change)
}

/// `bucket` later becomes the name, which deleted buckets can share.
fn entry(bucket: BucketId, (name, mut fields): (&str, Value)) -> Value {
    (fields["bucket"], fields["bucket_id"]) = (bucket.0.into(), bucket.0.into());
    json!({ name: fields })
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "the others are steps of a logged job, schedule or retention"
)]
fn of_command(command: &HistoryCommand) -> Option<(&'static str, Value)> {
    Some(match command {
        HistoryCommand::Edit { edit, .. } => of_edit(edit),
        HistoryCommand::Default { keep_ms } => of_edit(&Edit::Keep(*keep_ms)),
        HistoryCommand::Advance => ("ApplyDelayedEdits", json!({})),
        HistoryCommand::CancelRequest(request) => ("CancelHistoryEdit", json!({ "request": request })),
        HistoryCommand::CancelJob(job) => ("CancelHistoryJob", json!({ "job": job })),
        HistoryCommand::Snapshot(NewSnapshot::Named(name)) => ("TakeSnapshot", json!({ "name": name })),
        HistoryCommand::Start { task, keys, .. } => {
            let (name, field, value) = match task {
                Task::Undelete { since } => ("Undelete", "since", since.rfc3339()),
                Task::Version(change) => ("Undelete", "change", change.to_string()),
                Task::Rollback { to } => ("RollBack", "to", to.time.rfc3339()),
                Task::Purge { until } => ("PurgeHistory", "until", until.rfc3339()),
            };
            (name, json!({ kind(keys): keys.as_str(), field: value }))
        }
        HistoryCommand::Report { job, progress, .. } => {
            let end = progress.end?;
            let fields = json!({
                "job": job, "end": end, "restored": progress.restored, "removed": progress.removed,
                "bytes": progress.bytes, "skipped": progress.skipped, "failed": progress.failed,
            });
            ("EndHistoryJob", fields)
        }
        _ => return None,
    })
}

fn of_edit(edit: &Edit) -> (&'static str, Value) {
    match edit {
        Edit::Keep(keep_ms) => ("SetHistory", json!({ "keep_ms": keep_ms })),
        Edit::Limit(limit) => ("SetHistory", json!({ "limit": limit })),
        Edit::Lock(lock) => ("SetHistory", json!({ "lock": lock })),
        Edit::Schedule(schedule) => ("SetHistory", json!({ "schedule": schedule })),
        Edit::DeleteSnapshot(name) => ("DropSnapshot", json!({ "name": name })),
        Edit::Purge(keys) => ("PurgeHistory", json!({ kind(keys): keys.as_str() })),
    }
}

fn kind(keys: &Keys) -> &'static str {
    match keys {
        Keys::Prefix(_) => "prefix",
        Keys::One(_) => "key",
    }
}
