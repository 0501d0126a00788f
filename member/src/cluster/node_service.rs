//! Ping service: the state that a node reports to its peers once a second.

use crate::{
    cluster::{earlier_policies::EarlierPolicies, twin::Start},
    shards::{
        device::Location,
        drives::{DriveReport, Drives},
        health::Health,
        work,
    },
    store_keys::{KeyReport, NodeKeys},
    tls::Renewal,
};
use ashlar_catalog::command::FEATURE_LEVEL;
use ashlar_datapath::Keyring;
use ashlar_metadata::{MetadataNode, node::Condition};
use ashlar_placement::ClusterMap;
use ashlar_proto::node::{
    Certificate, DriveHealth, GroupView, PingReply, PingRequest,
    node_service_server::NodeService as NodeServiceTrait,
};
use ashlar_types::NodeId;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub struct NodeService {
    pub node: NodeId,
    pub build: &'static str,
    pub drives: Drives,
    pub health: Health,
    pub metadata: Arc<MetadataNode>,
    pub map: watch::Receiver<Arc<ClusterMap>>,
    pub renewal: Arc<Renewal>,
    pub earlier_policies: Arc<EarlierPolicies>,
    pub start: Arc<Start>,
    pub keyring: Keyring,
}

#[tonic::async_trait]
impl NodeServiceTrait for NodeService {
    async fn ping(&self, request: Request<PingRequest>) -> Result<Response<PingReply>, Status> {
        self.start.detect_twin(self.node, request.get_ref());
        let drives = self.drives.reports().map(|DriveReport { id, health, problem }| {
            let (problem, to_do) = problem.unwrap_or_default();
            let Location { path, device, model, serial } = self.drives.location(id);
            DriveHealth {
                drive: id.0,
                condition: health.condition.into(),
                capacity_bytes: health.capacity_bytes,
                used_bytes: health.used_bytes,
                shards: health.shards,
                problem,
                to_do,
                path,
                device,
                model,
                serial,
            }
        });
        let groups = self.metadata.status().into_iter().map(|group| GroupView {
            group: group.group.0,
            leader: group.leader.map_or(0, |leader| leader.0),
            term: group.term,
            last_applied: group.last_applied.unwrap_or(0),
            // Only a group's leader reports its work; other nodes know it second-hand.
            work: self
                .health
                .work(group.group)
                .filter(|_| group.leader == Some(self.node))
                .map(work::to_wire),
            failed: group.condition == Condition::Failed,
        });
        let (outlook, keys) = (self.renewal.outlook(), NodeKeys::of(&self.keyring));
        let report = if request.get_ref().report_keys { KeyReport::of(&self.keyring) } else { None };
        Ok(Response::new(PingReply {
            node: self.node.0,
            map_epoch: self.map.borrow().epoch.0,
            drives: drives.collect(),
            groups: groups.collect(),
            certificate: Some(Certificate { expires_ms: outlook.expires.0, overdue: outlook.overdue }),
            feature_level: FEATURE_LEVEL,
            policies_are_checked: self.earlier_policies.are_checked(),
            build: self.build.into(),
            metadata_is_short: self.metadata.is_short_of_space(),
            start: self.start.number(),
            background_share: self.health.share(self.node),
            troubled_jobs: self.health.troubled_jobs(self.node),
            keys_are_locked: keys.are_locked,
            keys_mark: keys.mark,
            lacks_a_key: keys.lack_one,
            keys: report.map(Into::into),
        }))
    }
}
