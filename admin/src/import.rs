//! Imports of buckets: starts, previews, reports and ends them.

use crate::{
    Admin,
    remotes::{bucket_name, failed},
};
use ashlar_catalog::{
    import::{Amount, Exception, Import, ImportAnswer, ImportCommand, ImportQuery, Options, Phase, Progress},
    replication::{ReplicationAnswer, ReplicationQuery},
};
use ashlar_gateway::{
    gateway::Gateway,
    import::{Plan, Walk},
    replication::Failure,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::Work, replication::plain::encoded};
use ashlar_types::{BucketName, service::BucketInfo};
use tonic::Status;

/// A page of a dry run ends after so many versions, so that it needs one page of the source's listing.
const PREVIEWED_VERSIONS: usize = 850;

fn cannot(failure: Failure) -> Status {
    Status::failed_precondition(failure.why)
}

fn owner(request: &wire::StartImportRequest) -> Option<&str> {
    Some(request.owner.as_str()).filter(|owner| !owner.is_empty())
}

fn options(request: &wire::StartImportRequest) -> Result<(Options, BucketName), Status> {
    let wire::StartImportRequest { remote, bucket, to, delete, read, quick, no_settings, owner: _ } =
        request.clone();
    crate::users::given(&bucket, "the source's bucket")?;
    let name = bucket_name(if to.is_empty() { &bucket } else { &to })?;
    Ok((
        Options {
            url: String::new(),
            remote,
            bucket,
            deletes: delete,
            reads: read,
            is_quick: quick,
            skips_settings: no_settings,
        },
        name,
    ))
}

fn state(bucket: &BucketName, import: Import, exceptions: Vec<Exception>) -> wire::ImportState {
    let amount = |Amount { objects, versions, delete_markers, bytes }| {
        Some(wire::ImportAmount { objects, versions, delete_markers, bytes })
    };
    let difference = |Exception { kind, key, version, detail }| wire::Difference {
        kind: kind.name().to_owned(),
        key,
        version,
        detail,
    };
    let (is_done, tally) = (import.position.phase == Phase::Done, &import.tally);
    wire::ImportState {
        bucket: bucket.to_string(),
        from: format!("{}/{}", import.options.remote, import.options.bucket),
        state: if import.is_running() {
            "running"
        } else if is_done {
            "done"
        } else {
            "stopped"
        }
        .to_owned(),
        complete: is_done && !tally.has_failures() && tally.arrived == tally.source,
        run: import.run,
        started_ms: import.started.0,
        updated_ms: import.updated.0,
        source: amount(tally.source),
        here: amount(tally.here),
        arrived: amount(tally.arrived),
        copied: amount(tally.copied),
        by_checksum: tally.arrived.versions.saturating_sub(tally.by_content),
        by_content: tally.by_content,
        updated: tally.updated,
        counts: tally.exceptions.iter().map(|(kind, count)| (kind.name().to_owned(), *count)).collect(),
        exceptions: exceptions.into_iter().map(difference).collect(),
        position: import.position.after,
        error: import.error.unwrap_or_default(),
    }
}

async fn preview(gateway: &Gateway, plan: &Plan, import: &Import) -> Result<Progress, Failure> {
    let from = import.position.clone();
    if from.phase >= Phase::Settings {
        return plan.conclude(gateway, &import.tally).await;
    }
    let (mut walk, mut all, mut versions) = (Walk::new(gateway, plan, from).await?, Progress::default(), 0);
    while versions < PREVIEWED_VERSIONS
        && let Some(batch) = walk.next().await?
    {
        versions += batch.versions().max(1);
        all.extend(batch.run(gateway).await?);
    }
    Ok(all)
}

impl Admin {
    pub(crate) async fn take_identities(
        &self,
        request: wire::ImportIdentitiesRequest,
    ) -> Result<wire::ImportIdentitiesReply, Status> {
        Ok(wire::ImportIdentitiesReply { identities: self.gateway()?.import_identities(&request).await? })
    }

    pub(crate) async fn remote_buckets(
        &self,
        request: wire::ListRemoteBucketsRequest,
    ) -> Result<wire::ListRemoteBucketsReply, Status> {
        let (remote, mut buckets, mut target) =
            (self.remote(&request.name).await?, Vec::new(), "/".to_owned());
        loop {
            let root = remote.document(&target).await.map_err(|error| cannot(error.into()))?;
            let listed = root.children("Buckets").flat_map(|all| all.children("Bucket"));
            buckets.extend(listed.filter_map(|bucket| bucket.child_text("Name")).map(str::to_owned));
            let token = root.child_text("ContinuationToken").filter(|token| !token.is_empty());
            match token.map(|token| format!("/?continuation-token={}", encoded(token))) {
                Some(next) if next != target => target = next,
                Some(_) | None => return Ok(wire::ListRemoteBucketsReply { buckets, next: String::new() }),
            }
        }
    }

    async fn import_of(&self, bucket: &BucketInfo) -> Result<Import, Status> {
        let import = self.gateway()?.import(bucket).await.map_err(failed)?;
        import.filter(|import| import.position.phase != Phase::Finished).ok_or_else(|| {
            Status::not_found("the bucket has no import; `ashlar import status` lists the imports")
        })
    }

    async fn plan_import(&self, request: &wire::StartImportRequest) -> Result<Plan, Status> {
        let (options, name) = options(request)?;
        self.check_denies(Work::Write, &name).await?;
        if self.leads_to_site(&options.remote).await? {
            self.check_denies(Work::Read, &bucket_name(&options.bucket)?).await?;
        }
        if !options.skips_settings {
            self.check_denies(Work::ImportSettings, &name).await?;
        }
        if options.deletes {
            self.check_denies(Work::DeleteVersions, &name).await?;
        }
        self.gateway()?.plan_import(options, name, owner(request)).await.map_err(cannot)
    }

    pub(crate) async fn begin_import(
        &self,
        request: wire::StartImportRequest,
    ) -> Result<wire::ImportState, Status> {
        let (gateway, plan) = (self.gateway()?, self.plan_import(&request).await?);
        let bucket = gateway.start_import(plan, owner(&request)).await.map_err(cannot)?;
        Ok(state(&bucket.name, self.import_of(&bucket).await?, Vec::new()))
    }

    pub(crate) async fn preview_import(
        &self,
        request: wire::PlanImportRequest,
    ) -> Result<wire::PlanImportReply, Status> {
        let (asked, mut import) = (request.import.unwrap_or_default(), Import::default());
        if !request.after.is_empty() {
            (import.position, import.tally) = serde_json::from_str(&request.after)
                .map_err(|_| Status::invalid_argument("`after` is not the `next` of a reply"))?;
        }
        let (gateway, plan) = (self.gateway()?, self.plan_import(&asked).await?);
        let Progress { to, tally, mut exceptions, .. } =
            Box::pin(preview(gateway, &plan, &import)).await.map_err(cannot)?;
        import.tally.add(&tally);
        exceptions.retain(|exception| import.tally.count(exception.kind));
        let next = if to.phase == Phase::Done {
            String::new()
        } else {
            serde_json::json!([to, import.tally]).to_string()
        };
        let (options, name) = options(&asked)?;
        let state = state(&name, Import { options, position: to, ..import }, exceptions);
        Ok(wire::PlanImportReply { import: Some(wire::ImportState { by_checksum: 0, ..state }), next })
    }

    pub(crate) async fn import_states(
        &self,
        request: wire::ImportStatusRequest,
    ) -> Result<wire::ImportStatusReply, Status> {
        if request.bucket.is_empty() {
            return Ok(wire::ImportStatusReply { imports: self.all_imports().await? });
        }
        let bucket = self.source(&request.bucket).await?;
        let (import, mut exceptions) = (self.import_of(&bucket).await?, Vec::new());
        if let Some(from) = request.exceptions_from {
            match self
                .gateway()?
                .ask_import(&bucket, ImportQuery::Exceptions { from })
                .await
                .map_err(failed)?
            {
                ImportAnswer::Exceptions { run, page } if run == import.run => exceptions = page,
                ImportAnswer::Exceptions { .. } | ImportAnswer::Records(_) | ImportAnswer::Key(_) => {
                    return Err(Status::aborted("the import was started again meanwhile"));
                }
            }
        }
        Ok(wire::ImportStatusReply { imports: vec![state(&bucket.name, import, exceptions)] })
    }

    pub(crate) async fn all_imports(&self) -> Result<Vec<wire::ImportState>, Status> {
        let (gateway, mut imports) = (self.gateway()?, Vec::new());
        let groups = gateway.bucket_groups();
        for group in groups {
            if let ReplicationAnswer::Import(ImportAnswer::Records(records)) =
                gateway.ask_replication(group, ReplicationQuery::Imports).await.map_err(failed)?
            {
                let open = records.into_iter().filter(|(_, import)| import.position.phase != Phase::Finished);
                imports.extend(open.map(|(bucket, import)| state(&bucket.name, import, Vec::new())));
            }
        }
        imports.sort_by(|a, b| a.bucket.cmp(&b.bucket));
        Ok(imports)
    }

    pub(crate) async fn end_import(&self, request: wire::StopImportRequest) -> Result<wire::Updated, Status> {
        let (gateway, bucket) = (self.gateway()?, self.source(&request.bucket).await?);
        let import = self.import_of(&bucket).await?;
        let command = match (request.finish, import.is_running()) {
            (true, false) => ImportCommand::Finish,
            (false, true) => {
                ImportCommand::Fail { run: import.run, error: "it was cancelled".to_owned(), stops: true }
            }
            (true, true) => {
                return Err(Status::failed_precondition(
                    "the import is running: wait for it, or run `ashlar import cancel` first",
                ));
            }
            (false, false) => return Err(Status::failed_precondition("the import is not running")),
        };
        gateway.import_command(&bucket, command).await.map_err(failed)?;
        gateway.abort_import_uploads(&bucket, import.run).await.map_err(failed)?;
        Ok(wire::Updated { changed: true, warnings: Vec::new() })
    }
}
