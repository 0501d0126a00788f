//! The space that history takes, for `bucket info`, `usage` and `status`.

use super::has_history;
use crate::running::Running;
use ashlar_catalog::history::Status;
use ashlar_member::{size::show_size, text::listed, warning::Warning};
use ashlar_proto::admin as wire;
use ashlar_types::{BucketName, Feature, ObjectError, history::BucketRef, service::BucketInfo};
use futures_util::future::try_join_all;

const QUERIES_AT_ONCE: usize = 32;

/// `None` if the bucket has no history.
pub(crate) async fn of_bucket(running: &Running, name: &BucketName) -> Result<Option<Status>, ObjectError> {
    of_info(running, &running.gateway.buckets.get(name).await?).await
}

async fn of_info(running: &Running, info: &BucketInfo) -> Result<Option<Status>, ObjectError> {
    if !running.has(Feature::History) {
        return Ok(None);
    }
    Ok(Some(running.store.history(info).await?).filter(has_history))
}

/// Stops at the first error, because every further bucket of that group would wait for its deadline.
pub(crate) async fn add_to_usage(running: &Running, rows: &mut [wire::UsageRow]) -> Result<(), ObjectError> {
    for rows in rows.chunks_mut(QUERIES_AT_ONCE) {
        try_join_all(rows.iter_mut().map(|row| add_to_row(running, row))).await?;
    }
    Ok(())
}

async fn add_to_row(running: &Running, row: &mut wire::UsageRow) -> Result<(), ObjectError> {
    let buckets = &running.gateway.buckets;
    let found = match BucketRef::parse(&row.bucket) {
        Some(BucketRef::Name(name)) => buckets.get(&name).await.map(Some),
        // A recovered bucket has its history in the row of its name.
        Some(id @ BucketRef::Id(_)) => {
            buckets.find(&id).await.map(|found| found.deletion().and(Some(found.info)))
        }
        None => Ok(None),
    };
    let status = match found {
        Ok(Some(info)) if info.owner == row.user => of_info(running, &info).await,
        other => other.map(|_| None),
    };
    if !matches!(status, Err(ObjectError::NoSuchBucket)) {
        row.history_bytes = status?.map(|status| status.usage.bytes());
    }
    Ok(())
}

pub(crate) fn totals(running: &Running) -> Option<wire::HistoryTotals> {
    let totals =
        running.jobs.bucket_history().filter(|totals| totals.bytes > 0 || totals.deleted_buckets > 0)?;
    Some(wire::HistoryTotals {
        bytes: totals.bytes,
        deleted_buckets: totals.deleted_buckets,
        complete: totals.is_complete,
    })
}

/// `is_short`: a drive or a storage class is full, or nearly so.
pub(crate) fn warnings(running: &Running, is_short: bool) -> Vec<Warning> {
    let Some(totals) = running.jobs.bucket_history() else { return Vec::new() };
    let mut warnings = Vec::new();
    if totals.bytes > 0 && is_short {
        let largest =
            totals.largest.iter().take(5).map(|used| format!("{} {}", used.bucket, show_size(used.bytes)));
        warnings.push(Warning::new(
            "history-takes-space",
            format!("space is short, and bucket history takes {} ({})", show_size(totals.bytes), listed(&Vec::from_iter(largest))),
            "`ashlar purge s3://BUCKET` frees that, and destroys what is not undeleted yet; deleting objects of these buckets frees nothing until their history ends",
        ));
    }
    for (due, bucket) in &totals.waiting {
        let what = format!(
            "a request that destroys or weakens the history of bucket {bucket} takes effect at {}",
            due.rfc3339()
        );
        let to_do = format!(
            "`ashlar bucket history {bucket}` shows who made it; if nobody intended it, add `--cancel ID`"
        );
        warnings.push(Warning::new("history-request-waiting", what, to_do).with("bucket", bucket));
    }
    for used in &totals.near_limit {
        let (bucket, size) = (&used.bucket, show_size(used.bytes));
        let limit = used.limit.map(|limit| format!(" of {}", show_size(limit))).unwrap_or_default();
        let (code, state) = match used.is_full {
            true => ("history-full", format!("has reached its limit{limit}, so uploads are refused")),
            false => {
                ("history-near-limit", format!("is near its limit{limit}, at which uploads are refused"))
            }
        };
        let to_do = format!(
            "raise it with `ashlar bucket history {bucket} --limit SIZE`, keep less, or run `ashlar purge`"
        );
        warnings.push(
            Warning::new(code, format!("the history of bucket {bucket} ({size}) {state}"), to_do)
                .with("bucket", bucket),
        );
    }
    warnings
}
