//! Bucket history: opens the bucket of a request, and has what all methods do with it.
//!
//! The catalog enforces the lock and the limits, and a background job does the work on objects.

mod changes;
mod deleted;
mod job;
pub(crate) mod settings;
mod show;
mod snapshots;
pub(crate) mod space;
mod time;

use crate::{Admin, running::Running};
use ashlar_catalog::history::{self, HistoryCommand, HistoryDone};
use ashlar_gateway::audit::{OPERATOR, history_command};
use ashlar_types::{
    ObjectError, Timestamp,
    history::{Alias, BucketRef, HistoryError},
    service::BucketInfo,
};
use tonic::{Code, Status};

/// An active or deleted bucket, with the state of its history when the request began.
pub(crate) struct History<'a> {
    admin: &'a Admin,
    running: &'a Running,
    /// The name of the bucket in commands, or its id if it is deleted.
    name: BucketRef,
    info: BucketInfo,
    pub(crate) status: history::Status,
}

impl Admin {
    pub(crate) async fn history(&self, bucket: &str) -> Result<History<'_>, Status> {
        let (running, given) = (self.running()?, parse_bucket(bucket)?);
        let row = running.gateway.buckets.find(&given).await.map_err(|error| refused(&given, &error))?;
        let status = running.store.history(&row.info).await.map_err(|error| refused(&given, &error))?;
        let name = match row.deletion() {
            Some(_) => BucketRef::Id(row.info.id),
            None => BucketRef::Name(row.info.name.clone()),
        };
        Ok(History { admin: self, running, name, info: row.info, status })
    }
}

impl History<'_> {
    async fn propose(&self, command: HistoryCommand) -> Result<HistoryDone, Status> {
        let done = history_command(&*self.running.metadata, self.info.group, self.info.id, command).await;
        done.map_err(|error| self.refused(error))
    }

    /// Reads the state again after a change, and returns whether that worked. The change has succeeded in any case.
    async fn refresh(&mut self) -> bool {
        self.running.store.history(&self.info).await.map(|status| self.status = status).is_ok()
    }

    fn refused(&self, error: impl Into<ObjectError>) -> Status {
        refused(&self.name, &error.into())
    }

    fn require_history(&self) -> Result<(), Status> {
        if has_history(&self.status) { Ok(()) } else { Err(self.refused(HistoryError::Off)) }
    }

    fn user(&self) -> String {
        self.admin.signer.as_ref().map_or(OPERATOR, |signer| &signer.user).to_owned()
    }

    fn now(&self) -> Timestamp {
        self.running.env.clock.wall()
    }

    fn oldest(&self) -> Option<Timestamp> {
        self.status.coverage.as_ref()?.oldest(self.status.settings.keep_ms, self.now())
    }
}

fn has_history(status: &history::Status) -> bool {
    status.settings.has_past() || status.usage.changes > 0
}

fn parse_bucket(text: &str) -> Result<BucketRef, Status> {
    if let Some(Alias { bucket, .. }) = Alias::parse(text) {
        return Err(Status::invalid_argument(format!(
            "{text} is an alias for S3 clients; name the bucket {bucket} here"
        )));
    }
    BucketRef::parse(text).map_or_else(|| crate::bucket(text).map(BucketRef::Name), Ok)
}

fn wrong_outcome() -> Status {
    Status::internal("the metadata group gave an unexpected answer")
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the other errors need no advice")]
fn refused(bucket: &BucketRef, error: &ObjectError) -> Status {
    use {Code::FailedPrecondition, HistoryError as H};
    let (code, advice) = match error {
        ObjectError::NoSuchBucket => (
            Code::NotFound,
            "; a deleted one is named by its id in `ashlar bucket list --deleted`".to_owned(),
        ),
        ObjectError::History(error) => match error {
            H::Off => (
                FailedPrecondition,
                format!("; `ashlar bucket history {bucket} --keep 7d` keeps it from now on"),
            ),
            H::JobRunning => (
                FailedPrecondition,
                format!(" with `ashlar bucket history {bucket} --wait` or `--cancel-job`"),
            ),
            H::BucketDeleted => (FailedPrecondition, format!(" with `ashlar bucket recover {bucket}`")),
            H::NoSuchSnapshot => (Code::NotFound, format!("; see `ashlar bucket snapshot list {bucket}`")),
            H::NoSuchChange => (Code::NotFound, format!("; see `ashlar deleted s3://{bucket}`")),
            H::NoSuchJob | H::NoSuchRequest => {
                (Code::NotFound, format!("; see `ashlar bucket history {bucket}`"))
            }
            H::Future => (Code::InvalidArgument, "; times without an offset are in UTC".to_owned()),
            H::SnapshotName | H::InvalidSchedule => (Code::InvalidArgument, String::new()),
            H::SnapshotExists => (Code::AlreadyExists, String::new()),
            H::SnapshotFailed => (Code::Unavailable, String::new()),
            _ => (FailedPrecondition, String::new()),
        },
        ObjectError::Standby(_) | ObjectError::TooManyBuckets => (FailedPrecondition, String::new()),
        _ => (Code::Unavailable, String::new()),
    };
    Status::new(code, format!("bucket {bucket}: {error}{advice}"))
}
