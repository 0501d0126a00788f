//! Delivers bucket access logs and copies of the audit log to their buckets.

use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pausing, Scope, Spec, Step},
};
use ashlar_gateway::bucket_logs::ClosedLog;
use ashlar_s3api::S3Service;
use std::{collections::VecDeque, sync::Arc, time::Duration};

const ACCESS_LOG_INTERVAL: Duration = Duration::from_secs(10);
const AUDIT_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn access_logs_spec() -> Spec<Context> {
    let purpose = "delivers the access logs of buckets to their target buckets";
    Spec {
        retry_max: ACCESS_LOG_INTERVAL,
        ..Spec::new("access-logs", purpose, "files", Scope::Node, |_, _, _| AccessLogs::default())
    }
}

pub(crate) fn audit_copy_spec() -> Spec<Context> {
    let purpose = "copies new lines of the audit log to the audit bucket";
    Spec {
        // Somebody who can pause jobs must not be able to hide changes by it.
        pausing: Pausing::Never,
        start_delay: AUDIT_INTERVAL,
        retry_max: AUDIT_INTERVAL,
        ..Spec::new("audit-copy", purpose, "bytes", Scope::Node, |_, _, _| AuditCopy { left: 0 })
    }
}

fn service(context: &Context) -> Option<Arc<S3Service>> {
    context.gateway.s3.get()?.upgrade()
}

#[derive(Default)]
struct AccessLogs {
    /// What is left of the pass in progress.
    files: Option<VecDeque<ClosedLog>>,
    /// The files of the last pass, or of this one so far, that were not delivered.
    failed: Backlog,
    failure: Option<JobError>,
}

impl Job<Context> for AccessLogs {
    /// One file. A file that fails holds up no other.
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let env = &context.member.env;
        let Some(service) = service(context) else { return Ok(Step::Idle { again: Duration::from_secs(1) }) };
        let mut files = match self.files.take() {
            Some(files) => files,
            None => {
                self.failed = Backlog::default();
                ClosedLog::list(&*env.disk, &context.member.data_dir)?.into()
            }
        };
        let Some(file) = files.pop_front() else {
            return self.failure.take().map_or(Ok(Step::Passed { again: ACCESS_LOG_INTERVAL }), Err);
        };
        let first = file.first;
        match file.deliver(env, &service).await {
            Ok(()) => batch.done = 1,
            Err(error) => {
                (self.failed.items, self.failed.oldest) =
                    (self.failed.items + 1, self.failed.oldest.or(Some(first)));
                self.failure = Some(error.into());
            }
        }
        self.files = Some(files);
        Ok(Step::More)
    }

    fn backlog(&self, _: &Context) -> Backlog {
        let (left, next) = self.files.as_ref().map_or((0, None), |files| (files.len(), files.front()));
        let oldest = self.failed.oldest.or(next.map(|file| file.first));
        Backlog { items: self.failed.items + left as u64, is_partial: false, oldest }
    }
}

struct AuditCopy {
    left: u64,
}

impl Job<Context> for AuditCopy {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let Some(service) = service(context) else { return Ok(Step::Idle { again: AUDIT_INTERVAL }) };
        let (audit, member) = (&context.gateway.audit, &context.member);
        let copied = audit.copy_to_bucket((member, &context.gateway.buckets), &service).await;
        self.left = audit.unsent_bytes(member);
        batch.done = copied?;
        Ok(Step::Passed { again: AUDIT_INTERVAL })
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::exactly(self.left)
    }
}
