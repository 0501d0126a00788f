//! Previews and starts the lifecycle rules of a bucket.

use crate::{Admin, bucket, refused};
use ashlar_jobs::lifecycle::{self, PlanError};
use ashlar_proto::admin as wire;
use ashlar_s3api::administration::Work;
use ashlar_types::BucketName;
use tonic::Status;

fn unplanned(bucket: &BucketName, error: &PlanError) -> Status {
    match error {
        PlanError::Object(error) => refused(bucket, error),
        PlanError::NoRules(_) => Status::not_found(error.to_string()),
        PlanError::BadRules(_) => Status::invalid_argument(error.to_string()),
    }
}

impl Admin {
    pub(crate) async fn lifecycle_plan(
        &self,
        request: wire::LifecyclePlanRequest,
    ) -> Result<wire::LifecyclePlanReply, Status> {
        let wire::LifecyclePlanRequest { bucket: name, after, rules } = request;
        let name = bucket(&name)?;
        let page = lifecycle::plan(&self.running()?.jobs, &name, after, &rules).await;
        page.map_err(|error| unplanned(&name, &error))
    }

    pub(crate) async fn lifecycle_start(
        &self,
        request: wire::LifecycleStartRequest,
    ) -> Result<wire::Changed, Status> {
        let name = bucket(&request.bucket)?;
        self.check_denies(Work::StartLifecycle, &name).await?;
        let started = lifecycle::start(&self.running()?.jobs, &name).await;
        started.map_err(|error| unplanned(&name, &error))?;
        Ok(wire::Changed::default())
    }
}
