//! Admin methods for background jobs, and for the rewrap job in particular.

use crate::{objects::find_bucket, refused, running::Running};
use ashlar_jobs::{
    cluster,
    context::Context,
    pauses::{self, PauseError},
    rewrap::{self, RewrapError},
    runner::{Host, Pause, Spec},
};
use ashlar_proto::{admin as wire, node::JobReportRequest};
use ashlar_types::Feature;
use std::{sync::Arc, time::Duration};
use tonic::Status;

/// Other words that operators use for jobs.
const ALIASES: [(&str, &str); 4] =
    [("gc", "garbage-collection"), ("rebuild", "repair"), ("heal", "repair"), ("orphan-sweep", "orphans")];

pub(crate) async fn list(running: &Running) -> wire::JobsReply {
    cluster::table(&running.runner, &JobReportRequest::default()).await
}

pub(crate) async fn pause(
    running: &Running,
    request: wire::PauseJobRequest,
) -> Result<wire::JobChanged, Status> {
    let job = find(running, &request.name)?;
    let time = (request.for_ms > 0).then(|| Duration::from_millis(request.for_ms));
    pauses::pause(&running.jobs, job, time).await.map_err(not_paused)?;
    Ok(announce(running, job.name, "").await)
}

pub(crate) async fn resume(running: &Running, name: &str) -> Result<wire::JobChanged, Status> {
    let job = find(running, name)?;
    pauses::resume(&running.jobs, job).await.map_err(not_paused)?;
    Ok(announce(running, job.name, "").await)
}

pub(crate) async fn run(running: &Running, name: &str) -> Result<wire::JobChanged, Status> {
    let job = find(running, name)?;
    check_not_paused(running, job).await?;
    running.gateway.audit.note(serde_json::json!({ "RunJob": { "name": job.name } }));
    let changed = announce(running, job.name, job.name).await;
    if changed.job.as_ref().is_none_or(|job| job.instances == 0) {
        return Err(Status::unavailable(format!(
            "no node that responds can run job {} now; see `ashlar status`",
            job.name
        )));
    }
    Ok(changed)
}

pub(crate) async fn confirm_restore(
    running: &Running,
    request: wire::ConfirmRestoreRequest,
) -> Result<wire::RestoreReport, Status> {
    let report = running.confirm_restore(request).await?;
    announce(running, "", "").await;
    Ok(report)
}

pub(crate) async fn rewrap_page(
    running: &Running,
    bucket: &str,
    after: String,
) -> Result<wire::RewrapKeysReply, Status> {
    let bucket = Arc::new(find_bucket(running, bucket).await?);
    rewrap::page(&running.jobs, Arc::clone(&bucket), after).await.map_err(|error| match error {
        RewrapError::Object(error) => refused(&bucket.name, &error),
        RewrapError::Keys(_) | RewrapError::Change(_) => not_rewrapped(error),
    })
}

pub(crate) async fn rewrap_all(running: &Running, start: bool) -> Result<wire::RewrapAllReply, Status> {
    if let Err(missing) = running.require(Feature::RewrapJob) {
        // The command line then pages through `RewrapKeys`, as it does with an older node.
        return Err(Status::unimplemented(missing.to_string()));
    }
    check_not_paused(running, find(running, rewrap::NAME)?).await?;
    if start {
        rewrap::start(running).await.map_err(not_rewrapped)?;
        announce(running, rewrap::NAME, "").await;
    }
    rewrap::progress(running).await.map_err(|error| not_rewrapped(error.into()))
}

fn find<'a>(running: &'a Running, name: &str) -> Result<&'a Spec<Context>, Status> {
    let typed = name.trim().to_ascii_lowercase().replace(['_', ' '], "-");
    let wanted = ALIASES.iter().find(|(alias, _)| *alias == typed).map_or(&*typed, |(_, name)| name);
    let specs = running.runner.specs();
    specs.iter().find(|spec| spec.name == wanted).ok_or_else(|| {
        let names: Vec<&str> = specs.iter().map(|spec| spec.name).collect();
        Status::not_found(format!("there is no job `{name}`; the jobs are: {}", names.join(", ")))
    })
}

async fn check_not_paused(running: &Running, job: &Spec<Context>) -> Result<(), Status> {
    running.refresh_upkeep().await;
    match running.jobs.pause(job) {
        Pause::Until(_) => Err(Status::failed_precondition(format!(
            "job {0} is paused; run `ashlar jobs resume {0}` first",
            job.name
        ))),
        Pause::Held => Err(not_paused(PauseError::Held(job.name))),
        Pause::No | Pause::Unknown => Ok(()),
    }
}

/// Has all nodes follow a change now rather than within seconds, and start a pass of the job `run`.
async fn announce(running: &Running, name: &str, run: &str) -> wire::JobChanged {
    let table = cluster::table(&running.runner, &JobReportRequest { refresh: true, run: run.into() }).await;
    wire::JobChanged {
        job: table.jobs.into_iter().find(|job| job.name == name),
        missing_nodes: table.missing_nodes,
    }
}

fn not_paused(error: PauseError) -> Status {
    match error {
        PauseError::Change(error) => error.into(),
        PauseError::TooLong(_) => Status::invalid_argument(error.to_string()),
        PauseError::Essential(_)
        | PauseError::Held(_)
        | PauseError::NotPaused(_)
        | PauseError::OldLevel(_) => Status::failed_precondition(error.to_string()),
    }
}

fn not_rewrapped(error: RewrapError) -> Status {
    match error {
        RewrapError::Keys(reason) => Status::failed_precondition(reason),
        RewrapError::Object(error) => Status::unavailable(error.to_string()),
        RewrapError::Change(error) => error.into(),
    }
}
