//! Ping service: the state that a node reports to its peers once a second.

use crate::{
    cluster::{earlier_policies::EarlierPolicies, twin::Start},
    shards::{
        device::Location,
        drives::{DriveReport, Drives},
        health::Health,
        replicas::ReplicaReport,
        work,
    },
    store_keys::{KeyReport, NodeKeys},
    tls::Renewal,
};
use ashlar_datapath::Keyring;
use ashlar_metadata::MetadataNode;
use ashlar_placement::ClusterMap;
use ashlar_proto::node::{
    Certificate, DriveHealth, GroupView, PingReply, PingRequest,
    node_service_server::NodeService as NodeServiceTrait,
};
use ashlar_types::{FEATURE_LEVEL, NodeId};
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
                probe_us: self
                    .health
                    .probe_time(id)
                    .map_or(0, |time| u32::try_from(time.as_micros()).unwrap_or(u32::MAX)),
            }
        });
        let groups = self.metadata.status().into_iter().map(|status| {
            // Only a group's leader reports its work; other nodes know it second-hand.
            let (group, leads) = (status.group, status.leader == Some(self.node));
            GroupView {
                work: self.health.work(group).filter(|_| leads).map(work::to_wire),
                exposure: self.health.exposure(group).filter(|_| leads).as_ref().map(work::exposure_to_wire),
                table_bytes: self.health.table_bytes(group).filter(|_| leads),
                ..ReplicaReport::of(status).to_wire(group)
            }
        });
        let (outlook, keys) = (self.renewal.outlook(), NodeKeys::of(&self.keyring));
        let report = if request.get_ref().report_keys { KeyReport::of(&self.keyring) } else { None };
        let claim = self.renewal.current().claim(self.node);
        let (ca_stage, ca_proof) = claim.map(|claim| (claim.stage as u32, claim.proof)).unwrap_or_default();
        let archive = self.health.archive(self.node);
        Ok(Response::new(PingReply {
            node: self.node.0,
            map_epoch: self.map.borrow().epoch.0,
            drives: drives.collect(),
            groups: groups.collect(),
            certificate: Some(Certificate {
                expires_ms: outlook.expires.0,
                overdue: outlook.overdue,
                ca_stage,
                ca_proof,
            }),
            feature_level: FEATURE_LEVEL,
            policies_are_checked: self.earlier_policies.are_checked(),
            build: self.build.into(),
            metadata_is_short: self.metadata.is_short_of_space(),
            metadata_is_filling: self.health.filling().contains(&self.node),
            damaged_groups: self.metadata.damaged_groups().iter().map(|group| group.0).collect(),
            archive_age_ms: u64::try_from(archive.age.as_millis()).unwrap_or(u64::MAX),
            archive_is_overtaken: archive.is_overtaken,
            archive_lacks_space: archive.lacks_space,
            usage: self.health.usage(self.node),
            start: self.start.number(),
            background_share: self.health.share(self.node),
            slow_drives: self.health.slow().iter().map(|drive| drive.0).collect(),
            troubled_jobs: self.health.troubled_jobs(self.node),
            wall_ms: self.metadata.env().clock.wall().0,
            keys_are_locked: keys.are_locked,
            keys_mark: keys.mark,
            lacks_a_key: keys.lack_one,
            keys: report.map(Into::into),
        }))
    }
}
