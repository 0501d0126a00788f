//! How the cluster comes to be, as an operator has it: the first machine makes it, the others join, then it is bootstrapped.
//! What travels between the operator and the nodes in production goes through memory here.

use crate::features::Feature;
use crate::{
    buckets::{BUCKETS, ENDING, OWNER, RULES},
    machine::{CAPACITY, DATA, Failure, Machine, shared::Shared},
};
use ashlar_admin::running::Running;
use ashlar_catalog::command::{Done, JoinDrive, JoinNode, SystemCommand};
use ashlar_member::{
    cluster::{
        entry::Entry,
        forming::Choices,
        identity::{Identity, IdentityDrive},
        settings::{self, Caution},
    },
    config::Config,
    tls::Certificates,
};
use ashlar_placement::{ClusterMap, Drive, DriveState, Labels, Node, NodeState};
use ashlar_runtime::{ClockExt, Env, RngExt, sync::lock};
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_storage::{DriveIdentity, DriveStore, FormatOptions};
use ashlar_types::{
    BucketName, ClusterId, DriveId, DriveUuid, NodeId, Timestamp, Versioning,
    service::{CreateBucket, User},
};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const CLUSTER: ClusterId = ClusterId(0x51);
const POLL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub struct Operator {
    /// Distinguishes the clusters of one run.
    pub(crate) site: u8,
    joins: Mutex<BTreeMap<usize, Join>>,
    is_ready: AtomicBool,
}

#[derive(Clone)]
enum Join {
    Asks { rpc: String, labels: Labels, drives: Vec<DriveUuid> },
    Joined { node: NodeId, drives: Vec<(DriveUuid, DriveId)>, map: Box<ClusterMap> },
}

impl Operator {
    /// The cluster takes data, and its buckets are there.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::SeqCst)
    }

    fn joins(&self) -> MutexGuard<'_, BTreeMap<usize, Join>> {
        lock(&self.joins)
    }

    /// Formats the drives and becomes a member.
    pub async fn enter(&self, machine: &Machine, env: &Env, config: &Config) -> Result<Identity, Failure> {
        let (rpc, cluster) = (machine.address.to_string(), ClusterId(CLUSTER.0 + u128::from(self.site)));
        let uuids: Vec<DriveUuid> = config.drives.iter().map(|_| DriveUuid(env.rng.u128())).collect();
        let (node, numbers, entry) = if machine.index == 0 {
            let (map, numbers) = first(rpc, config.labels.clone(), &uuids);
            (NodeId(1), numbers, Entry::Form(Box::new(ClusterMap { cluster, ..map })))
        } else {
            self.joins().insert(
                machine.index,
                Join::Asks { rpc, labels: config.labels.clone(), drives: uuids.clone() },
            );
            loop {
                let join = self.joins().get(&machine.index).cloned();
                if let Some(Join::Joined { node, drives, map }) = join {
                    break (node, drives.into_iter().collect(), Entry::Joined(map));
                }
                env.clock.sleep(POLL).await;
            }
        };
        let mut identity = Identity { cluster, node, drives: Vec::new() };
        for (uuid, drive) in uuids.iter().zip(&config.drives) {
            let options = FormatOptions { segment_bytes: config.segment_bytes_max };
            let own = DriveIdentity { cluster, drive: *uuid };
            DriveStore::format(&env.disk, &drive.path, own, options)?;
            let id = *numbers.get(uuid).ok_or("a drive without a number")?;
            identity.drives.push(IdentityDrive { uuid: *uuid, id, path: Some(drive.path.clone()) });
        }
        Certificates::first(env, cluster, node)?.store(&*env.disk, Path::new(DATA))?;
        entry.store(&identity, &*env.disk, Path::new(DATA))?;
        Ok(identity)
    }

    /// Runs on the first machine, until the cluster is ready.
    pub async fn complete(shared: Arc<Shared>, running: Arc<Running>) {
        let operator = &shared.operator;
        if operator.is_ready() {
            return;
        }
        let clock = Arc::clone(&running.env.clock);
        while let Err(error) = operator.try_to_complete(&shared, &running).await {
            shared.trace.event(format_args!("the cluster is not ready: {error}"));
            clock.sleep(POLL).await;
        }
        operator.is_ready.store(true, Ordering::SeqCst);
    }

    /// Lets a machine in as soon as it asks.
    pub async fn join(&self, running: &Running, index: usize) -> Result<(), Failure> {
        loop {
            let join = self.joins().get(&index).cloned();
            match join {
                None => running.env.clock.sleep(POLL).await,
                Some(Join::Joined { .. }) => return Ok(()),
                Some(Join::Asks { rpc, labels, drives }) => {
                    let joined = admit(running, index, rpc, labels, &drives).await?;
                    self.joins().insert(index, joined);
                }
            }
        }
    }

    /// Whether a node without labels is let in.
    pub async fn admits_unlabelled(running: &Running) -> bool {
        admit(running, 99, "unlabelled:1".into(), Labels::default(), &[DriveUuid(99)]).await.is_ok()
    }

    async fn try_to_complete(&self, shared: &Shared, running: &Running) -> Result<(), Failure> {
        for index in 1..shared.settings.founders {
            self.join(running, index).await?;
        }
        // Their replicas of group 0 have to be there before anything counts on them.
        running.env.clock.sleep(Duration::from_secs(3)).await;
        let choices = Choices {
            profile: Some(shared.settings.profile.to_owned()),
            groups: Some(shared.settings.groups),
            read_grace: Some(shared.settings.read_grace),
            ..Choices::default()
        };
        running.bootstrap(&choices).await?;
        running.env.clock.timeout(Duration::from_secs(60), running.wait_until_ready()).await?;
        running.raise_feature_level().await?;
        // The other runs compare the drives with the clients' objects alone.
        let window = if shared.settings.has(Feature::Archive) { "40s" } else { "off" };
        settings::set(running, "archive-window", window, Caution::Forced).await?;
        // As much parity as the others have, so that it bears the same losses.
        settings::set(running, "class.STANDARD_IA", "1+2", Caution::Careful).await?;
        settings::set(running, "backup-grace", "5s", Caution::Forced).await?;
        let user = User { id: OWNER.to_owned(), display_name: String::new(), email: String::new() };
        running.system(SystemCommand::PutUser { user }).await?;
        for name in BUCKETS {
            let create = CreateBucket {
                name: BucketName::parse(name)?,
                owner: OWNER.to_owned(),
                location: String::new(),
                documents: BTreeMap::new(),
            };
            let info = running.gateway.buckets.create(create).await?;
            if [BUCKETS[1], ENDING].contains(&name) {
                running.gateway.buckets.set_versioning(&info, Versioning::Enabled).await?;
            }
            if name == ENDING {
                running
                    .gateway
                    .buckets
                    .set_document(&info, "lifecycle", Some(ExpiryRules::begun(RULES)))
                    .await?;
            }
            shared.clients.know(Arc::new(info));
        }
        Ok(())
    }
}

/// The map of the first machine alone.
fn first(rpc: String, labels: Labels, uuids: &[DriveUuid]) -> (ClusterMap, BTreeMap<DriveUuid, DriveId>) {
    let node = Node { rpc, s3: String::new(), labels, state: NodeState::Member };
    let mut map = ClusterMap::forming(CLUSTER, node);
    let numbers: BTreeMap<DriveUuid, DriveId> = uuids.iter().copied().zip((1..).map(DriveId)).collect();
    for (uuid, id) in &numbers {
        let drive = Drive { uuid: *uuid, node: NodeId(1), capacity_bytes: CAPACITY, state: DriveState::In };
        map.drives.insert(*id, drive);
    }
    (map, numbers)
}

async fn admit(
    running: &Running,
    index: usize,
    rpc: String,
    labels: Labels,
    uuids: &[DriveUuid],
) -> Result<Join, Failure> {
    let token_hash = [u8::try_from(index).unwrap_or(u8::MAX); 32];
    running.system(SystemCommand::PutJoinToken { token_hash, expires: Timestamp(u64::MAX) }).await?;
    let drives = uuids.iter().map(|uuid| JoinDrive { uuid: *uuid, capacity_bytes: CAPACITY }).collect();
    let join = JoinNode { token_hash, rpc, s3: String::new(), labels, drives };
    let done = running.system(SystemCommand::JoinNode(join)).await?;
    let Done::Joined { node, drives, map } = done else { return Err("a machine was not let in".into()) };
    Ok(Join::Joined { node, drives: drives.into_iter().collect(), map })
}
