//! How a cluster comes to be: `init` on the first node, `join` on the others, `bootstrap` once all are there.

use crate::{
    cluster::{
        capacity::{CapacityError, capacities},
        credentials::{JoinToken, root_user, token_hash},
        entry::Entry,
        identity::{Identity, IdentityDrive, IdentityError},
    },
    node::Shared,
    running::Running,
    start::StartError,
    tls::{Authority, Certificates, Issued, NodeKey, TlsError},
};
use ashlar_catalog::{
    MetadataApi,
    command::{Command, Done, Outcome, Refusal, SystemCommand, TooLong},
    query::{Answer, Query},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_placement::{ClusterMap, Drive, DriveState, Group, Node, NodeState, Phase};
use ashlar_proto::node::{self as wire, join_service_client::JoinServiceClient};
use ashlar_rpc::{Class, ConnectError, Fingerprint, Peers, RpcIdentity};
use ashlar_runtime::{ClockExt, RngExt};
use ashlar_storage::{DriveIdentity, DriveStore, FormatOptions};
use ashlar_types::{
    BucketName, ClusterId, DriveId, DriveUuid, FailureDomain, GroupId, Incarnation, MapEpoch, NodeId,
    ObjectError, Profile, ProfileId, ReplicaId, Timestamp, service::AccessKey,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Partition groups of a new cluster: each has timers and heartbeats of its own, so few; enough that the buckets of
/// one cluster spread over the nodes.
pub const GROUPS_DEFAULT: u32 = 8;
/// Each group costs every voter threads and open files, and the number cannot be lowered after the bootstrap.
const GROUPS_MAX: u32 = 1024;
/// Long enough for an operator to walk to the next machine.
const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Within which a group must elect a leader and commit.
const STEP_DEADLINE: Duration = Duration::from_secs(20);

#[derive(Debug, thiserror::Error)]
pub enum FormError {
    #[error("this node belongs to cluster {0} already")]
    AlreadyFormed(ClusterId),
    #[error("this node belongs to no cluster yet: run `ashlar cluster init` or `ashlar cluster join` first")]
    Unformed,
    #[error("the cluster is bootstrapped already, with profile {0}")]
    AlreadyBootstrapped(String),
    #[error("`{0}` is not a profile: write k+m, for example 4+2")]
    BadProfile(String),
    #[error(
        "profile {profile} needs {needed} drives, the cluster has {found}; add nodes or choose a narrower one"
    )]
    TooFewDrives { profile: String, needed: usize, found: usize },
    #[error("the cluster has no drive that can hold data")]
    NoDrives,
    #[error("the cluster map was changed meanwhile; run the command again")]
    MapChanged,
    #[error(
        "the cluster does not keep this setting yet: run `ashlar upgrade finalize` once all nodes are upgraded"
    )]
    OldLevel,
    #[error("at most {0}: what is away for longer has to be made good")]
    TooLong(String),
    #[error(
        "this is not a join token, or not a whole one: copy it again, or make another with `ashlar cluster token`"
    )]
    BadToken,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("the node at {peer} did not take this node in: {reason}")]
    Refused { peer: String, reason: String },
    #[error(transparent)]
    Capacity(#[from] CapacityError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("{0}")]
    Identities(&'static str),
    #[error(transparent)]
    Length(#[from] TooLong),
    #[error("{0}")]
    NotFound(&'static str),
    #[error("a user with this id exists already")]
    UserExists,
    #[error("the user has this policy already")]
    PolicyAttached,
    /// An argument that no cluster would accept.
    #[error("{0}")]
    Invalid(String),
    #[error("the user owns bucket {bucket}: delete it, and all others of this user, first")]
    OwnsBucket { bucket: BucketName },
    #[error(
        "a user with this id was deleted, and objects, grants and policies may still name it: choose another id, or add \
         --restore if the new user may have what the old one had"
    )]
    UserWasDeleted,
    #[error(transparent)]
    Metadata(#[from] ObjectError),
}

impl FormError {
    pub(crate) const NO_SUCH_USER: Self =
        Self::Identities("there is no such user; `ashlar user list` shows those there are");
    pub(crate) const ACCESS_KEY_TAKEN: Self =
        Self::Identities("the access key belongs to another user: choose another one");
    pub(crate) const NO_SUCH_ACCESS_KEY: Self =
        Self::NotFound("there is no such access key; `ashlar user list` shows those there are");
    pub(crate) const POLICY_NOT_ATTACHED: Self =
        Self::NotFound("the user does not have this policy; `ashlar user list` shows those it has");
}

/// What `init` hands to the operator; shown once.
pub struct Formed {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub root: AccessKey,
    pub join_token: String,
}

/// What `bootstrap` settled.
#[derive(Debug)]
pub struct Settled {
    pub profile: Profile,
    pub groups: u32,
    pub voters: usize,
    pub placement_groups: usize,
    pub warnings: Vec<String>,
}

/// What an operator may choose at bootstrap.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    pub profile: Option<String>,
    pub groups: Option<u32>,
    pub read_grace: Option<Duration>,
}

/// A drive about to be formatted.
struct NewDrive {
    uuid: DriveUuid,
    capacity_bytes: u64,
}

impl Shared {
    /// Makes a cluster of this node alone.
    pub(crate) async fn init(&self, access: &str, secret: &str) -> Result<Formed, FormError> {
        if let Some(running) = self.running.get() {
            return Err(FormError::AlreadyFormed(running.identity.cluster));
        }
        // Before the cluster exists: it would have no root key.
        crate::admin::users::syntax::access_key(access)?;
        crate::admin::users::syntax::secret_key(secret)?;
        let rng = &*self.env.rng;
        let cluster = ClusterId(rng.u128());
        let node = NodeId(1);
        let drives = self.new_drives()?;
        let mut map = ClusterMap::forming(
            cluster,
            Node {
                rpc: self.advertised_rpc(),
                s3: self.advertised_s3(),
                labels: self.config.labels.clone(),
                state: NodeState::Member,
            },
        );
        let mut identity = Identity { cluster, node, drives: Vec::new() };
        for ((drive, config), id) in drives.iter().zip(&self.config.drives).zip(1..) {
            let id = DriveId(id);
            let entry =
                Drive { uuid: drive.uuid, node, capacity_bytes: drive.capacity_bytes, state: DriveState::In };
            map.drives.insert(id, entry);
            identity.drives.push(IdentityDrive { uuid: drive.uuid, id, path: Some(config.path.clone()) });
        }
        self.format(cluster, &drives)?;
        Certificates::first(&self.env, cluster, node)?.store(&*self.env.disk, &self.config.data_dir)?;
        Entry::Form(Box::new(map)).store(&identity, &*self.env.disk, &self.config.data_dir)?;
        let running = self.run(identity).await?;

        let root =
            running.create_user(root_user(), crate::admin::users::Deleted::Refused, access, secret).await?;
        let join_token = running.new_token().await?;
        tracing::info!(%cluster, "cluster made");
        Ok(Formed { cluster, node, root, join_token })
    }

    /// Has a member take this node in.
    pub(crate) async fn join(&self, peer: &str, token: &str) -> Result<Arc<Running>, FormError> {
        if let Some(running) = self.running.get() {
            return Err(FormError::AlreadyFormed(running.identity.cluster));
        }
        let refused = |reason: String| FormError::Refused { peer: peer.to_owned(), reason };
        let token = JoinToken::parse(token).ok_or(FormError::BadToken)?;
        let key = NodeKey::generate(&*self.env.rng)?;
        let drives = self.new_drives()?;
        // Takes no peer but those of the cluster that made the token.
        let joining = RpcIdentity::joining(&self.env, token.authority);
        let peers = Peers::new(self.env.clone(), joining);
        let mut client = JoinServiceClient::new(peers.service(peer, Class::Small));
        let request = wire::JoinRequest {
            token: token.secret.clone(),
            rpc: self.advertised_rpc(),
            s3: self.advertised_s3(),
            rack: self.config.labels.rack.clone(),
            zone: self.config.labels.zone.clone(),
            drives: drives
                .iter()
                .map(|drive| wire::JoinDrive {
                    uuid: drive.uuid.0.to_be_bytes().to_vec().into(),
                    capacity_bytes: drive.capacity_bytes,
                })
                .collect(),
            public_key: key.public().to_vec().into(),
        };
        let reply = match self
            .env
            .clock
            .timeout(STEP_DEADLINE, client.join(ashlar_rpc::request(request, STEP_DEADLINE)))
            .await
        {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(status)) => return Err(refused(told(&status))),
            Err(elapsed) => return Err(refused(elapsed.to_string())),
        };
        let malformed = || refused("its answer is malformed; are both the same version?".to_owned());
        let cluster: [u8; 16] = reply.cluster[..].try_into().map_err(|_| malformed())?;
        let cluster = ClusterId(u128::from_be_bytes(cluster));
        if Fingerprint::of(&reply.authority) != token.authority {
            return Err(malformed());
        }
        let seed: [u8; 32] = reply.authority_key[..].try_into().map_err(|_| malformed())?;
        let certificates = Certificates {
            authority: Authority::restore(cluster, NodeKey::from_seed(seed)?, reply.authority.to_vec()),
            key,
            issued: Issued {
                certificate: reply.certificate.to_vec(),
                at: Timestamp(reply.issued_ms),
                expires: Timestamp(reply.expires_ms),
            },
        };
        let map: ClusterMap = crate::shards::wire::decode(&reply.map).map_err(|_| malformed())?;
        let numbers = reply
            .drives
            .iter()
            .map(|drive| {
                Ok((crate::cluster::join::uuid(&drive.uuid).map_err(|_| malformed())?, DriveId(drive.id)))
            })
            .collect::<Result<BTreeMap<_, _>, FormError>>()?;
        let identity = Identity {
            cluster,
            node: NodeId(reply.node),
            drives: drives
                .iter()
                .zip(&self.config.drives)
                .map(|(drive, config)| {
                    let id = *numbers.get(&drive.uuid).ok_or_else(malformed)?;
                    Ok(IdentityDrive { uuid: drive.uuid, id, path: Some(config.path.clone()) })
                })
                .collect::<Result<_, FormError>>()?,
        };
        self.format(cluster, &drives)?;
        certificates.store(&*self.env.disk, &self.config.data_dir)?;
        Entry::Joined(Box::new(map)).store(&identity, &*self.env.disk, &self.config.data_dir)?;
        let running = self.run(identity).await?;
        tracing::info!(%cluster, node = reply.node, "joined");
        Ok(running)
    }

    fn new_drives(&self) -> Result<Vec<NewDrive>, FormError> {
        let capacities = capacities(&self.config, &self.env)?;
        let drive = |capacity_bytes| NewDrive { uuid: DriveUuid(self.env.rng.u128()), capacity_bytes };
        Ok(capacities.into_iter().map(drive).collect())
    }

    fn format(&self, cluster: ClusterId, drives: &[NewDrive]) -> Result<(), StartError> {
        for (config, drive) in self.config.drives.iter().zip(drives) {
            let identity = DriveIdentity { cluster, drive: drive.uuid };
            let options = FormatOptions::for_capacity(drive.capacity_bytes, self.config.segment_bytes_max);
            DriveStore::format(&self.env.disk, &config.path, identity, options)
                .map_err(|source| StartError::Drive { path: config.path.clone(), source })?;
        }
        Ok(())
    }
}

impl Running {
    /// Proposes one command to group 0.
    pub(crate) async fn propose_system(&self, command: SystemCommand) -> Result<Outcome, ObjectError> {
        // A leader of an older release does not check this, and would panic with all other replicas.
        if command.check_lengths().is_err() {
            return Ok(Err(Refusal::EntityTooLarge));
        }
        let request = self.metadata.begin(GroupId::SYSTEM).await.map_err(query_error)?;
        let command = Command::System(command);
        self.metadata
            .propose(GroupId::SYSTEM, Some(request), command, STEP_DEADLINE)
            .await
            .map_err(propose_error)
    }

    /// The same, with refusals as errors for operators.
    pub async fn system(&self, command: SystemCommand) -> Result<Done, FormError> {
        command.check_lengths()?;
        match self.propose_system(command).await? {
            Ok(done) => Ok(done),
            Err(Refusal::MapChanged { .. }) => Err(FormError::MapChanged),
            Err(Refusal::NoSuchUser) => Err(FormError::NO_SUCH_USER),
            Err(Refusal::NoSuchPolicy) => Err(FormError::Identities(
                "there is no such policy; `ashlar policy list` shows those there are",
            )),
            Err(Refusal::PolicyInUse) => Err(FormError::Identities(
                "a user has the policy: take it away with `ashlar policy detach` first",
            )),
            Err(Refusal::AccessKeyTaken) => Err(FormError::ACCESS_KEY_TAKEN),
            Err(Refusal::NoSuchAccessKey) => Err(FormError::NO_SUCH_ACCESS_KEY),
            Err(Refusal::PolicyNotAttached) => Err(FormError::POLICY_NOT_ATTACHED),
            Err(Refusal::PolicyAttached) => Err(FormError::PolicyAttached),
            Err(Refusal::UserExists) => Err(FormError::UserExists),
            Err(Refusal::OwnsBucket { bucket }) => Err(FormError::OwnsBucket { bucket }),
            Err(Refusal::UserWasDeleted) => Err(FormError::UserWasDeleted),
            Err(refusal) => Err(FormError::Metadata(object_error(refusal))),
        }
    }

    /// A one-time token for the next node.
    pub async fn new_token(&self) -> Result<String, FormError> {
        let authority = self.renewal.current().authority.fingerprint();
        let token = JoinToken::make(&*self.env.rng, authority);
        let expires = self.env.clock.wall().plus(TOKEN_LIFETIME);
        self.system(SystemCommand::PutJoinToken { token_hash: token_hash(&token.secret), expires }).await?;
        Ok(token.to_string())
    }

    /// Settles profile, placement groups, metadata groups and voters, in one change of the map.
    pub async fn bootstrap(&self, choices: &Choices) -> Result<Settled, FormError> {
        let answer = self.metadata.query(GroupId::SYSTEM, Query::Map, STEP_DEADLINE).await;
        let Answer::Map(Some(map)) = answer.map_err(query_error)? else {
            return Err(FormError::Unformed);
        };
        let mut map = *map;
        if map.phase == Phase::Ready {
            let profile = map.default_profile.and_then(|id| map.profiles.get(&id));
            return Err(FormError::AlreadyBootstrapped(profile.map(ToString::to_string).unwrap_or_default()));
        }
        let settled = settle(&mut map, choices)?;
        let expected = map.epoch;
        map.epoch = MapEpoch(expected.0 + 1);
        self.system(SystemCommand::UpdateMap { expected, map: Box::new(map) }).await?;
        tracing::info!(profile = %settled.profile, groups = settled.groups, "cluster bootstrapped");
        Ok(settled)
    }
}

/// Why a call failed: what the peer said, or why there is no connection to it.
fn told(status: &tonic::Status) -> String {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(connect) = error.downcast_ref::<ConnectError>() {
            return connect.to_string();
        }
        cause = error.source();
    }
    status.message().to_owned()
}

/// Pure: the map of a cluster that is ready, from one that is forming.
pub(crate) fn settle(map: &mut ClusterMap, choices: &Choices) -> Result<Settled, FormError> {
    let drives = map.placeable().count();
    let by_rule = ashlar_placement::default_profile(map).ok_or(FormError::NoDrives)?;
    let profile = match &choices.profile {
        None => by_rule,
        Some(name) => {
            let chosen: Profile = name.parse().map_err(|_| FormError::BadProfile(name.clone()))?;
            Profile::new(chosen.k(), chosen.m(), by_rule.domain)
                .map_err(|_| FormError::BadProfile(name.clone()))?
        }
    };
    let needed = usize::from(profile.slots());
    if drives < needed {
        return Err(FormError::TooFewDrives { profile: profile.to_string(), needed, found: drives });
    }
    let mut warnings = Vec::new();
    if profile.m() == 0 {
        warnings.push(format!("profile {profile} has no redundancy: losing a drive loses data"));
    }
    let id = ProfileId(1);
    map.profiles.insert(id, profile);
    map.default_profile = Some(id);
    map.phase = Phase::Ready;
    if let Some(grace) = choices.read_grace {
        map.read_grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
    }
    let count = ashlar_placement::default_pg_count(map, &profile);
    let pgs = ashlar_placement::plan_initial(map, id, count);
    let crowded = pgs.iter().filter(|pg| crowded(map, pg, profile)).count();
    if crowded > 0 {
        warnings.push(format!(
            "{crowded} placement groups have more than {} slots in one {:?}: losing it makes their data unreadable",
            profile.m(),
            profile.domain
        ));
    }
    map.pgs = (1..).map(ashlar_types::PgId).zip(pgs).collect();

    let groups = choices.groups.unwrap_or(GROUPS_DEFAULT).max(1);
    if groups > GROUPS_MAX {
        return Err(FormError::Invalid(format!(
            "{groups} metadata groups are too many; the limit is {GROUPS_MAX}"
        )));
    }
    let ids: Vec<_> = (0..=groups).map(GroupId).collect();
    let voters = ashlar_placement::voter_count(profile.m(), ashlar_placement::voter_domains(map));
    let planned = ashlar_placement::plan_voters(map, &ids, voters);
    let first = |node: NodeId| ReplicaId { node, incarnation: Incarnation(1) };
    for (group, mut nodes) in planned {
        // The first one listed begins as the leader: another one for each group.
        if let Some(shift) = usize::try_from(group.0).ok().and_then(|group| group.checked_rem(nodes.len())) {
            nodes.rotate_left(shift);
        }
        let learners = if group == GroupId::SYSTEM {
            map.nodes.keys().filter(|node| !nodes.contains(node)).map(|node| first(*node)).collect()
        } else {
            Vec::new()
        };
        map.groups.insert(group, Group { voters: nodes.into_iter().map(first).collect(), learners });
    }
    let placement_groups = map.pgs.len();
    Ok(Settled { profile, groups, voters, placement_groups, warnings })
}

/// More than m slots in one domain.
fn crowded(map: &ClusterMap, pg: &ashlar_placement::PlacementGroup, profile: Profile) -> bool {
    let mut counts = BTreeMap::new();
    for drive in pg.slots.iter().filter_map(|slot| slot.current) {
        if let Some(domain) = map.domain_of(drive, profile.domain) {
            *counts.entry(domain).or_insert(0u8) += 1;
        }
    }
    profile.domain != FailureDomain::Drive && counts.values().any(|count| *count > profile.m())
}
