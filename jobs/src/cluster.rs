//! The job table of the whole cluster. It is collected from all nodes when an operator asks, so it costs nothing
//! otherwise. Only the names of stuck and overdue jobs travel with pings, for `ashlar status`.

use crate::{
    context::Context,
    runner::{Host, Pause, Runner, merge},
    sharing,
};
use ashlar_member::{member::Member, text::counted, text::utc_minute, warning::Warning};
use ashlar_placement::NodeState;
use ashlar_proto::{
    admin as wire,
    node::{
        HistoryReply, HistoryRequest, JobReport, JobReportRequest, SizesReply, SizesRequest, TenantsRequest,
        WorkReply, WorkRequest,
        job_service_client::JobServiceClient,
        job_service_server::{JobService as JobServiceTrait, JobServiceServer},
    },
};
use ashlar_rpc::{Class, Routes, Target};
use ashlar_runtime::ClockExt;
use ashlar_types::NodeId;
use async_trait::async_trait;
use futures_util::future::{join, join_all};
use prost::Message;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tonic::{Code, Request, Response, Status};

/// Longer than a node takes to give up reading the settings.
const ANSWER_LIMIT: Duration = Duration::from_secs(7);

/// Answers other nodes. It is served before the runner starts.
#[derive(Clone, Default)]
pub struct JobService(Arc<OnceLock<Weak<Runner<Context>>>>);

impl JobService {
    pub fn routes(&self) -> Routes {
        Routes::new().add(JobServiceServer::new(self.clone()))
    }

    pub fn serve(&self, runner: &Arc<Runner<Context>>) {
        self.0.get_or_init(|| Arc::downgrade(runner));
    }

    fn runner(&self) -> Result<Arc<Runner<Context>>, Status> {
        self.0.get().and_then(Weak::upgrade).ok_or_else(|| Status::unavailable("the node is starting"))
    }
}

#[async_trait]
impl JobServiceTrait for JobService {
    async fn report(&self, request: Request<JobReportRequest>) -> Result<Response<JobReport>, Status> {
        let runner = self.runner()?;
        let jobs = own_rows(&runner, request.get_ref()).await;
        Ok(Response::new(JobReport {
            jobs: wire::JobsReply { jobs, ..Default::default() }.encode_to_vec().into(),
        }))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> Result<Response<HistoryReply>, Status> {
        crate::history::serve(self.runner()?.host(), request.into_inner()).map(Response::new)
    }

    async fn tenants(&self, request: Request<TenantsRequest>) -> Result<Response<HistoryReply>, Status> {
        crate::tenants::serve(self.runner()?.host(), request.into_inner()).await.map(Response::new)
    }

    async fn sizes(&self, _: Request<SizesRequest>) -> Result<Response<SizesReply>, Status> {
        Ok(Response::new(crate::sizes::serve(self.runner()?.host())))
    }

    async fn work(&self, request: Request<WorkRequest>) -> Result<Response<WorkReply>, Status> {
        let runner = self.runner()?;
        sharing::serve(runner.host(), request.into_inner()).await.map(Response::new)
    }
}

async fn own_rows(runner: &Runner<Context>, request: &JobReportRequest) -> Vec<wire::Job> {
    let member = &runner.host().member;
    if request.refresh {
        member.refresh_upkeep().await;
    }
    runner.request(&request.run);
    let mut rows = runner.rows();
    for row in rows.iter_mut().filter(|row| !row.last_error.is_empty()) {
        row.last_error = format!("node {}: {}", member.identity.node, row.last_error);
    }
    rows
}

/// Sends the request to all nodes, and merges their rows.
#[ashlar_runtime::boxed]
pub async fn table(runner: &Runner<Context>, request: &JobReportRequest) -> wire::JobsReply {
    let member = &runner.host().member;
    let map = member.map.borrow().clone();
    let others =
        map.nodes.iter().filter(|(id, node)| **id != member.identity.node && node.state != NodeState::Out);
    let asking = join_all(others.map(|(id, node)| rows_of(member, *id, &node.rpc, request)));
    let (mut jobs, answers) = join(own_rows(runner, request), asking).await;
    let mut missing_nodes = Vec::new();
    for answer in answers {
        for row in answer.map_err(|reason| missing_nodes.push(reason)).unwrap_or_default() {
            match jobs.iter_mut().find(|all| all.name == row.name) {
                Some(all) => *all = merge(std::mem::take(all), row),
                None => jobs.push(row),
            }
        }
    }
    wire::JobsReply { jobs, missing_nodes, now_ms: member.env.clock.wall().0 }
}

async fn rows_of(
    member: &Member,
    node: NodeId,
    address: &str,
    request: &JobReportRequest,
) -> Result<Vec<wire::Job>, String> {
    if !member.health.is_up(node) {
        return Err(format!("node {node} is down"));
    }
    let mut client = JobServiceClient::new(member.peers.service(Target::node(node, address), Class::Small));
    let call = client.report(ashlar_rpc::request(request.clone(), ANSWER_LIMIT));
    match member.env.clock.timeout(ANSWER_LIMIT, call).await {
        Ok(Ok(report)) => match wire::JobsReply::decode(report.into_inner().jobs) {
            Ok(reply) => Ok(reply.jobs),
            Err(error) => Err(format!("node {node} sent a malformed report: {error}")),
        },
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            Err(format!("node {node} runs an older build, which does not report its jobs"))
        }
        Ok(Err(_)) | Err(_) => Err(format!("node {node} does not respond")),
    }
}

/// For `ashlar status`: pauses, and the jobs that are stuck or overdue on any node that is up.
pub fn warnings(runner: &Runner<Context>) -> Vec<Warning> {
    let context = runner.host();
    let paused = runner.specs().iter().filter_map(|job| {
        let Pause::Until(until) = context.pause(job) else { return None };
        let until = until.map(|until| format!(" until {}", utc_minute(until.0))).unwrap_or_default();
        Some(Warning {
            code: "job-paused",
            fields: [("job", job.name.to_string())].into(),
            what: format!("background job {} is paused{until}", job.name),
            to_do: format!("run `ashlar jobs resume {}` to continue it", job.name),
        })
    });
    let (health, map) = (&context.member.health, context.member.map.borrow().clone());
    let mut troubled: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in map.nodes.keys().filter(|node| health.is_up(**node)) {
        for job in health.troubled_jobs(*node) {
            troubled.entry(job).or_default().push(node.to_string());
        }
    }
    let troubled = troubled.into_iter().map(|(job, nodes)| Warning {
        code: "job-stuck",
        fields: [("job", job.to_string())].into(),
        what: format!(
            "background job {job} is stuck or overdue on {} {}",
            counted(nodes.len(), "node"),
            nodes.join(", ")
        ),
        to_do: "run `ashlar jobs` to see its last error".into(),
    });
    paused.chain(troubled).collect()
}
