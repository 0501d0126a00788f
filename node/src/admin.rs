//! The admin service. It is served on the Unix socket in the data directory, which grants full access, and as
//! JSON on the S3 port.
//!
//! Methods check the request's limits and delegate to the file of their noun in `admin/`.

pub(crate) mod buckets;
pub mod explain;
pub(crate) mod groups;
pub(crate) mod json;
mod key_use;
mod limits;
mod rewrap;
pub mod status;
pub mod users;

use crate::{
    admin::{explain::explain, limits::checked, status::status},
    compose::{running::Running, shared::Shared},
    stopping::{MayStop, ScanPosition},
};
use ashlar_datapath::Standing;
use ashlar_jobs::{
    housekeeping::{Deleting, backup_grace::note_backup},
    lifecycle::{self, PlanError},
};
use ashlar_member::{
    backup::{Kept, private_tmp},
    cluster::{
        added_drives::AddDriveError,
        credentials::root_user,
        error::ChangeError,
        forming::{Choices, GROUPS_DEFAULT},
        retiring::{RetireError, Retired, Step},
        settings::{self, Caution, Setting, SettingError},
        upgrade::{Levels, UpgradeError},
        upkeep::Maintenance,
    },
    config::DriveConfig,
    key_state,
    text::with_causes,
};
use ashlar_metadata::node::LastEntry;
use ashlar_proto::{
    admin as wire,
    admin::admin_service_server::{AdminService as AdminServiceTrait, AdminServiceServer},
};
use ashlar_storage::ScrubLimits;
use ashlar_types::{
    BucketName, DriveId, ETagPolicy, GroupId, NodeId, ObjectError, ObjectKey, ShardId, Timestamp,
    service::Quota,
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tonic::{Request, Response, Status};

pub(crate) struct AdminService {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) fn service(shared: Arc<Shared>) -> AdminServiceServer<impl AdminServiceTrait> {
    AdminServiceServer::new(AdminService { shared })
}

impl AdminService {
    fn running(&self) -> Result<&Arc<Running>, Status> {
        self.shared.running.get().ok_or_else(|| Status::from(ChangeError::Unformed))
    }
}

/// Bytes of a drive that one call reads again: a second or so.
const VERIFIED_AT_ONCE: u64 = 256 << 20;

fn position_of(shard: ShardId) -> String {
    shard.encode().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn shard_at(position: &str) -> Option<ShardId> {
    let digits = position.as_bytes().chunks(2);
    let bytes = digits.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok());
    ShardId::decode(&bytes.collect::<Option<Vec<u8>>>()?)
}

#[tonic::async_trait]
impl AdminServiceTrait for AdminService {
    async fn init(&self, request: Request<wire::InitRequest>) -> Result<Response<wire::InitReply>, Status> {
        let request = checked(request)?;
        let formed = self.shared.init(&request.access_key, &request.secret_key).await;
        let formed = formed.map_err(Status::from)?;
        Ok(Response::new(wire::InitReply {
            cluster: formed.cluster.to_string(),
            node: formed.node.0,
            access_key: formed.root.id,
            secret_key: formed.root.secret,
            join_token: formed.join_token,
        }))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> Result<Response<wire::JoinReply>, Status> {
        let request = checked(request)?;
        let running = self.shared.join(&request.peer, &request.token).await.map_err(Status::from)?;
        Ok(Response::new(wire::JoinReply {
            cluster: running.identity.cluster.to_string(),
            node: running.identity.node.0,
        }))
    }

    async fn bootstrap(
        &self,
        request: Request<wire::BootstrapRequest>,
    ) -> Result<Response<wire::BootstrapReply>, Status> {
        let request = checked(request)?;
        let choices = Choices {
            profile: (!request.profile.is_empty()).then_some(request.profile),
            groups: Some(if request.groups == 0 { GROUPS_DEFAULT } else { request.groups }),
            read_grace: request.read_grace_ms.map(Duration::from_millis),
        };
        let running = self.running()?;
        let mut settled = running.bootstrap(&choices).await.map_err(Status::from)?;
        if running.store.keyring().mark().is_some() && !key_state::keys(running).copied {
            settled.warnings.push(
                "encrypted objects cannot be read without the store's keys: run `ashlar key backup FILE` \
                 and keep the file off these machines"
                    .into(),
            );
        }
        Ok(Response::new(wire::BootstrapReply {
            profile: settled.profile.to_string(),
            domain: format!("{:?}", settled.profile.domain).to_lowercase(),
            groups: settled.groups,
            voters: u32::try_from(settled.voters).unwrap_or(u32::MAX),
            placement_groups: u32::try_from(settled.placement_groups).unwrap_or(u32::MAX),
            warnings: settled.warnings,
        }))
    }

    async fn token(&self, _: Request<wire::TokenRequest>) -> Result<Response<wire::TokenReply>, Status> {
        let join_token = self.running()?.new_token().await.map_err(Status::from)?;
        Ok(Response::new(wire::TokenReply { join_token }))
    }

    async fn status(&self, _: Request<wire::StatusRequest>) -> Result<Response<wire::StatusReply>, Status> {
        Ok(Response::new(status(&self.shared)))
    }

    async fn explain(
        &self,
        request: Request<wire::ExplainRequest>,
    ) -> Result<Response<wire::ExplainReply>, Status> {
        let request = checked(request)?;
        let invalid = |error: String| Status::invalid_argument(error);
        let bucket = BucketName::parse(&request.bucket).map_err(|error| invalid(error.to_string()))?;
        let key = ObjectKey::parse(&request.key).map_err(|error| invalid(error.to_string()))?;
        let version = match request.version.as_str() {
            "" => None,
            text => Some(text.parse().map_err(|_| invalid(format!("`{text}` is not a version id")))?),
        };
        let reply = explain(self.running()?, &bucket, &key, version).await;
        reply.map(Response::new).map_err(|error| Status::not_found(error.to_string()))
    }

    async fn groups(
        &self,
        _request: Request<wire::GroupsRequest>,
    ) -> Result<Response<wire::GroupsReply>, Status> {
        Ok(Response::new(groups::groups(self.running()?).await))
    }

    async fn settings(
        &self,
        _request: Request<wire::SettingsRequest>,
    ) -> Result<Response<wire::SettingsReply>, Status> {
        let settings = settings::settings(&self.running()?.map.borrow(), &self.running()?.upkeep);
        Ok(Response::new(wire::SettingsReply { settings: settings.into_iter().map(setting).collect() }))
    }

    async fn set_setting(
        &self,
        request: Request<wire::SetSettingRequest>,
    ) -> Result<Response<wire::Setting>, Status> {
        let wire::SetSettingRequest { key, value, force } = checked(request)?;
        let caution = if force { Caution::Forced } else { Caution::Careful };
        let set = settings::set(self.running()?, &key, &value, caution).await;
        set.map(setting).map(Response::new).map_err(not_set)
    }

    async fn label_drives(
        &self,
        request: Request<wire::LabelDrivesRequest>,
    ) -> Result<Response<wire::Changed>, Status> {
        let wire::LabelDrivesRequest { drives, label, force } = checked(request)?;
        let drives: Vec<DriveId> = drives.into_iter().map(DriveId).collect();
        let caution = if force { Caution::Forced } else { Caution::Careful };
        settings::label(self.running()?, &drives, &label, caution).await.map_err(not_set)?;
        Ok(Response::new(wire::Changed {}))
    }

    async fn upgrade_status(
        &self,
        _request: Request<wire::UpgradeStatusRequest>,
    ) -> Result<Response<wire::UpgradeReply>, Status> {
        let running = self.running()?;
        Ok(Response::new(upgrade(running, &running.feature_levels().await)))
    }

    async fn upgrade_finalize(
        &self,
        _request: Request<wire::UpgradeFinalizeRequest>,
    ) -> Result<Response<wire::UpgradeReply>, Status> {
        let running = self.running()?;
        let current = running.raise_feature_level().await.map_err(|error| match error {
            UpgradeError::Map(error) => error.into(),
            UpgradeError::Silent { .. } | UpgradeError::Older { .. } => {
                Status::failed_precondition(error.to_string())
            }
        })?;
        // This node's copy of the map may not have the change yet.
        Ok(Response::new(upgrade(running, &Levels { current, ..running.feature_levels().await })))
    }

    async fn may_stop(
        &self,
        request: Request<wire::MayStopRequest>,
    ) -> Result<Response<wire::MayStopReply>, Status> {
        let running = self.running()?;
        let node = member(running, checked(request)?.node)?;
        let answer = running.ask_may_stop(node).await;
        let (may_stop, unknown) = (matches!(answer, MayStop::Yes(_)), matches!(answer, MayStop::Perhaps(_)));
        let (MayStop::Yes(reason) | MayStop::Perhaps(reason) | MayStop::No(reason)) = answer;
        Ok(Response::new(wire::MayStopReply { node: node.0, may_stop, reason, unknown }))
    }

    async fn needs_node(
        &self,
        request: Request<wire::NeedsNodeRequest>,
    ) -> Result<Response<wire::NeedsNodeReply>, Status> {
        let wire::NeedsNodeRequest { node, after } = checked(request)?;
        let running = self.running()?;
        let node = member(running, node)?;
        let from =
            match after.as_str() {
                "" => None,
                text => Some(ScanPosition::parse(text).ok_or_else(|| {
                    Status::invalid_argument("`after` is not the `next` of the previous page")
                })?),
            };
        let needing = running.needs_node(node, from).await;
        let needing = needing.map_err(|error| Status::unavailable(error.to_string()))?;
        let name = |(bucket, key): (BucketName, ObjectKey)| wire::ObjectName {
            bucket: bucket.to_string(),
            key: key.to_string(),
        };
        Ok(Response::new(wire::NeedsNodeReply {
            objects: needing.objects.into_iter().map(name).collect(),
            chunks: needing.chunks as u64,
            next: needing.next.map(ScanPosition::to_text).unwrap_or_default(),
        }))
    }

    async fn survivors(
        &self,
        request: Request<wire::SurvivorsRequest>,
    ) -> Result<Response<wire::SurvivorsReply>, Status> {
        let running = self.running()?;
        let left = running.survivors(GroupId(checked(request)?.group)).await;
        let left = left.map_err(|error| Status::not_found(with_causes(&error)))?;
        let map = running.map.borrow().clone();
        let voter = |(node, entry): (NodeId, Option<LastEntry>)| wire::Survivor {
            node: node.0,
            term: entry.map(|entry| entry.term),
            last_log_index: entry.map(|entry| entry.index),
            s3: map.nodes.get(&node).map(|node| node.s3.clone()).unwrap_or_default(),
        };
        Ok(Response::new(wire::SurvivorsReply {
            node: running.identity.node.0,
            leader: left.leader.map_or(0, |leader| leader.0),
            voters: left.voters.into_iter().map(voter).collect(),
        }))
    }

    async fn recover_group(
        &self,
        request: Request<wire::RecoverGroupRequest>,
    ) -> Result<Response<wire::RecoverGroupReply>, Status> {
        let (running, group) = (self.running()?, GroupId(checked(request)?.group));
        let audit = || running.gateway.audit.note(serde_json::json!({ "RecoverGroup": { "group": group } }));
        let recovered = running.recover_group(group, audit).await;
        let id = recovered.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        Ok(Response::new(wire::RecoverGroupReply { node: id.node.0, incarnation: id.incarnation.0 }))
    }

    async fn retire(
        &self,
        request: Request<wire::RetireRequest>,
    ) -> Result<Response<wire::RetireReply>, Status> {
        let wire::RetireRequest { node, drive, step, preview } = checked(request)?;
        let what = match (node, drive) {
            (0, drive @ 1..) => Retired::Drive(DriveId(drive)),
            (node @ 1.., 0) => Retired::Node(NodeId(node)),
            _ => return Err(Status::invalid_argument("specify either `node` or `drive`")),
        };
        let step = match step.as_str() {
            "drain" => Step::Drain,
            "remove" => Step::Remove,
            "keep" => Step::Keep,
            _ => return Err(Status::invalid_argument("`step` must be `drain`, `remove` or `keep`")),
        };
        let retired = self.running()?.retire(what, step, !preview).await;
        let cost = retired.map_err(|error| match error {
            RetireError::Map(error) => error.into(),
            RetireError::Unknown(_) => Status::not_found(error.to_string()),
            RetireError::Gone(_)
            | RetireError::InUse(_)
            | RetireError::Needed { .. }
            | RetireError::NoPlace { .. }
            | RetireError::NoRoom { .. }
            | RetireError::OldLevel => Status::failed_precondition(error.to_string()),
        })?;
        Ok(Response::new(wire::RetireReply {
            drives: cost.drives.iter().map(|drive| drive.0).collect(),
            bytes: cost.bytes,
            slots: u32::try_from(cost.slots).unwrap_or(u32::MAX),
        }))
    }

    async fn add_drive(
        &self,
        request: Request<wire::AddDriveRequest>,
    ) -> Result<Response<wire::AddDriveReply>, Status> {
        let wire::AddDriveRequest { path, same_device, replaces, label } = checked(request)?;
        let running = self.running()?;
        let path = match running.drive_path(DriveId(replaces)).filter(|_| path.is_empty()) {
            Some(former) => former,
            None if path.is_empty() => {
                return Err(Status::not_found(format!(
                    "this node does not know the path of drive {replaces}: give the new drive's \
                     directory, or run the command on the drive's node"
                )));
            }
            None => PathBuf::from(path),
        };
        check_lasting(&path)?;
        let drive = DriveConfig { path, capacity: None };
        let inherited = running.map.borrow().classes.drive_labels.get(&DriveId(replaces)).cloned();
        let label = Some(label).filter(|label| !label.is_empty()).or(inherited);
        let added = running.add_drive(drive, same_device, label.as_deref()).await;
        let drive = added.map_err(|error| match error {
            AddDriveError::Map(error) => error.into(),
            AddDriveError::Relative(_)
            | AddDriveError::Known(_)
            | AddDriveError::Label(_)
            | AddDriveError::SameDevice { .. }
            | AddDriveError::Foreign(_)
            | AddDriveError::Unusable { .. }
            | AddDriveError::Identity(_) => Status::failed_precondition(with_causes(&error)),
        })?;
        Ok(Response::new(wire::AddDriveReply { drive: drive.0 }))
    }

    async fn verify_drive(
        &self,
        request: Request<wire::VerifyDriveRequest>,
    ) -> Result<Response<wire::VerifyDriveReply>, Status> {
        let wire::VerifyDriveRequest { drive, after } = checked(request)?;
        let running = self.running()?;
        let from = match after.as_str() {
            "" => None,
            position => {
                Some(shard_at(position).ok_or_else(|| Status::invalid_argument("`after` is no position"))?)
            }
        };
        let drive = DriveId(drive);
        let limits = ScrubLimits { bytes_per_second: 0, bytes: VERIFIED_AT_ONCE };
        let verified = running.jobs.verify(drive, from, limits).await;
        let verified = verified.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        Ok(Response::new(wire::VerifyDriveReply {
            shards: verified.shards,
            bytes: verified.bytes,
            damaged: verified.damaged,
            next: verified.next.map(position_of).unwrap_or_default(),
            total_shards: running.drives.get(drive).map_or(0, |store| store.usage().shards),
        }))
    }

    async fn check_drive(
        &self,
        request: Request<wire::CheckDriveRequest>,
    ) -> Result<Response<wire::CheckDriveReply>, Status> {
        let wire::CheckDriveRequest { drive, after, delete_unnamed: unnamed, delete_before_restore } =
            checked(request)?;
        let deleting = Deleting { unnamed, before_restore: delete_before_restore };
        let from = match after.as_str() {
            "" => None,
            position => {
                Some(shard_at(position).ok_or_else(|| Status::invalid_argument("`after` is no position"))?)
            }
        };
        let checked = self.running()?.jobs.check_drive(DriveId(drive), from, deleting).await;
        let checked = checked.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        let held = |standing: Standing| {
            let of = |counts: &BTreeMap<Standing, u64>| counts.get(&standing).copied().unwrap_or(0);
            Some(wire::Held { shards: of(&checked.books.shards), bytes: of(&checked.books.bytes) })
        };
        Ok(Response::new(wire::CheckDriveReply {
            live: held(Standing::Named),
            young: held(Standing::Young),
            unnamed: held(Standing::Unnamed),
            before_restore: held(Standing::BeforeRestore),
            next: checked.next.map(position_of).unwrap_or_default(),
            total_shards: checked.usage.shards,
            capacity_bytes: checked.usage.capacity,
            used_bytes: checked.usage.used,
            live_bytes: checked.usage.live,
            dead_bytes: checked.usage.dead,
            free_bytes: checked.usage.free,
            deleted: checked.deleted,
        }))
    }

    async fn maintenance(
        &self,
        request: Request<wire::MaintenanceRequest>,
    ) -> Result<Response<wire::MaintenanceReply>, Status> {
        let wire::MaintenanceRequest { step, node, for_ms } = checked(request)?;
        let running = self.running()?;
        let node = if node == 0 { None } else { Some(member(running, node)?) };
        let maintained = match step.as_str() {
            "" => Ok(running.upkeep.maintenance(running.env.clock.wall().0)),
            "start" => running.maintain(node, Some(Duration::from_millis(for_ms))).await,
            "end" => running.maintain(node, None).await,
            _ => return Err(Status::invalid_argument("`step` must be `start`, `end` or empty")),
        };
        let maintained = maintained.map_err(Status::from)?;
        let to_wire = |known: &Maintenance| wire::Maintained {
            node: known.node.map_or(0, |node| node.0),
            until_ms: known.until,
        };
        Ok(Response::new(wire::MaintenanceReply { maintained: maintained.iter().map(to_wire).collect() }))
    }

    async fn backup_metadata(
        &self,
        request: Request<wire::BackupMetadataRequest>,
    ) -> Result<Response<wire::BackupMetadataReply>, Status> {
        let dir = PathBuf::from(checked(request)?.dir);
        if !dir.is_absolute() {
            return Err(Status::invalid_argument("`dir` is an absolute path on the node that is asked"));
        }
        check_lasting(&dir)?;
        let made = self.running()?.back_up(&dir, Kept::Verified).await;
        let made = made.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        note_backup(self.running()?, made.at).await;
        Ok(Response::new(made.into()))
    }

    async fn receive_backup(
        &self,
        request: Request<wire::ReceiveBackupRequest>,
    ) -> Result<Response<wire::ReceiveBackupReply>, Status> {
        let wire::ReceiveBackupRequest { session, kept, stored_ms } = checked(request)?;
        let running = self.running()?;
        Ok(Response::new(match stored_ms {
            Some(made) => {
                note_backup(running, Timestamp(made).min(running.env.clock.wall())).await;
                wire::ReceiveBackupReply { done: true, ..Default::default() }
            }
            None if session.is_empty() => {
                running.gateway.audit.note(serde_json::json!({ "ReceiveBackup": {} }));
                running.sent_backups.begin(running, kept)
            }
            None => running.sent_backups.next(&running.env, session).await?,
        }))
    }

    async fn list_buckets(
        &self,
        _: Request<wire::ListBucketsRequest>,
    ) -> Result<Response<wire::ListBucketsReply>, Status> {
        let buckets = buckets::list(self.running()?).await.map_err(Status::from)?;
        Ok(Response::new(wire::ListBucketsReply { buckets }))
    }

    async fn create_bucket(
        &self,
        request: Request<wire::CreateBucketRequest>,
    ) -> Result<Response<wire::Bucket>, Status> {
        let wire::CreateBucketRequest { name, owner } = checked(request)?;
        let name = bucket(&name)?;
        let owner = if owner.is_empty() { root_user().id } else { owner };
        let made = buckets::create(self.running()?, name.clone(), owner).await;
        made.map(Response::new).map_err(|error| refused(&name, &error))
    }

    async fn delete_bucket(
        &self,
        _: Request<wire::DeleteBucketRequest>,
    ) -> Result<Response<wire::Changed>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn bucket_stats(
        &self,
        request: Request<wire::BucketStatsRequest>,
    ) -> Result<Response<wire::BucketStatsReply>, Status> {
        let name = bucket(&checked(request)?.bucket)?;
        let stats = buckets::stats(self.running()?, &name).await;
        stats.map(Response::new).map_err(|error| refused(&name, &error))
    }

    async fn set_bucket_quota(
        &self,
        request: Request<wire::SetBucketQuotaRequest>,
    ) -> Result<Response<wire::BucketStatsReply>, Status> {
        let request = checked(request)?;
        let name = bucket(&request.bucket)?;
        let quota = Quota { bytes: request.bytes, objects: request.objects };
        let set = buckets::set_quota(self.running()?, &name, quota).await;
        set.map_err(|error| refused(&name, &error))?;
        let stats = buckets::stats(self.running()?, &name).await;
        stats.map(Response::new).map_err(|error| refused(&name, &error))
    }

    async fn change_bucket_quota(
        &self,
        request: Request<wire::ChangeBucketQuotaRequest>,
    ) -> Result<Response<wire::BucketStatsReply>, Status> {
        let wire::ChangeBucketQuotaRequest { bucket: name, bytes, objects } = checked(request)?;
        let name = bucket(&name)?;
        let (bytes, objects) = (bytes.map(|bytes| bytes.limit), objects.map(|objects| objects.limit));
        let changed = buckets::change_quota(self.running()?, &name, bytes, objects).await;
        changed.map_err(|error| refused(&name, &error))?;
        let stats = buckets::stats(self.running()?, &name).await;
        stats.map(Response::new).map_err(|error| refused(&name, &error))
    }

    async fn store_keys(
        &self,
        _: Request<wire::StoreKeysRequest>,
    ) -> Result<Response<wire::StoreKeysReply>, Status> {
        Ok(Response::new(key_state::keys(self.running()?)))
    }

    async fn store_keys_copied(
        &self,
        request: Request<wire::StoreKeysCopiedRequest>,
    ) -> Result<Response<wire::Changed>, Status> {
        let copied = key_state::copied(self.running()?, checked(request)?.mark).await;
        copied.map_err(Status::from)?;
        Ok(Response::new(wire::Changed {}))
    }

    async fn unlock_keys(
        &self,
        request: Request<wire::UnlockKeysRequest>,
    ) -> Result<Response<wire::Changed>, Status> {
        let passphrase = limits::checked_passphrase(request.into_inner().passphrase)?;
        let unlocked = key_state::unlock(self.running()?, passphrase).await;
        unlocked.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        Ok(Response::new(wire::Changed {}))
    }

    async fn rewrap_keys(
        &self,
        request: Request<wire::RewrapKeysRequest>,
    ) -> Result<Response<wire::RewrapKeysReply>, Status> {
        let wire::RewrapKeysRequest { bucket: name, after } = checked(request)?;
        rewrap::rewrap(self.running()?, &bucket(&name)?, after).await.map(Response::new)
    }

    async fn rewrap_all(
        &self,
        _: Request<wire::RewrapAllRequest>,
    ) -> Result<Response<wire::RewrapAllReply>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn jobs(&self, _: Request<wire::JobsRequest>) -> Result<Response<wire::JobsReply>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn pause_job(
        &self,
        _: Request<wire::PauseJobRequest>,
    ) -> Result<Response<wire::JobChanged>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn resume_job(
        &self,
        _: Request<wire::ResumeJobRequest>,
    ) -> Result<Response<wire::JobChanged>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn run_job(&self, _: Request<wire::RunJobRequest>) -> Result<Response<wire::JobChanged>, Status> {
        Err(Status::unimplemented("this build does not have the method"))
    }

    async fn key_use(
        &self,
        request: Request<wire::KeyUseRequest>,
    ) -> Result<Response<wire::KeyUseReply>, Status> {
        key_use::key_use(self.running()?, checked(request)?).await.map(Response::new)
    }

    async fn lifecycle_plan(
        &self,
        request: Request<wire::LifecyclePlanRequest>,
    ) -> Result<Response<wire::LifecyclePlanReply>, Status> {
        let wire::LifecyclePlanRequest { bucket: name, after, rules } = checked(request)?;
        let name = bucket(&name)?;
        let page = lifecycle::plan(&self.running()?.jobs, &name, after, &rules).await;
        page.map(Response::new).map_err(|error| unplanned(&name, &error))
    }

    async fn lifecycle_start(
        &self,
        request: Request<wire::LifecycleStartRequest>,
    ) -> Result<Response<wire::Changed>, Status> {
        let name = bucket(&checked(request)?.bucket)?;
        let started = lifecycle::start(&self.running()?.jobs, &name).await;
        started.map_err(|error| unplanned(&name, &error))?;
        Ok(Response::new(wire::Changed {}))
    }

    async fn set_bucket_e_tags(
        &self,
        request: Request<wire::SetBucketETagsRequest>,
    ) -> Result<Response<wire::BucketStatsReply>, Status> {
        let wire::SetBucketETagsRequest { bucket: name, etags } = checked(request)?;
        let name = bucket(&name)?;
        let etags = ETagPolicy::parse(&etags).ok_or_else(|| {
            Status::invalid_argument(format!("the ETag policy must be `md5` or `opaque`, not `{etags}`"))
        })?;
        let running = self.running()?;
        let set = running.gateway.buckets.set_etag_policy(&name, etags).await;
        let info = set.map_err(|error| refused(&name, &error))?;
        let stats = buckets::stats(running, &name).await;
        // This node's copy of the directory may not have the change yet.
        let stats =
            stats.map(|stats| wire::BucketStatsReply { etags: info.etags.name().to_owned(), ..stats });
        stats.map(Response::new).map_err(|error| refused(&name, &error))
    }
}

/// Refuses a directory that is deleted when the service stops.
fn check_lasting(dir: &Path) -> Result<(), Status> {
    if private_tmp::contains(dir) {
        return Err(Status::failed_precondition(format!(
            "{} is in the service's private temporary directory, which is deleted when it stops; choose \
             another directory",
            dir.display()
        )));
    }
    Ok(())
}

fn setting(setting: Setting) -> wire::Setting {
    let Setting { key, value, default, meaning } = setting;
    wire::Setting { key, value, default, meaning: meaning.into() }
}

/// Resolves a node id; 0 means this node.
fn member(running: &Running, node: u32) -> Result<NodeId, Status> {
    let node = if node == 0 { running.identity.node } else { NodeId(node) };
    if running.map.borrow().nodes.contains_key(&node) {
        Ok(node)
    } else {
        Err(Status::not_found(format!("the cluster has no node {node}; `ashlar status` lists the nodes")))
    }
}

fn upgrade(running: &Running, levels: &Levels) -> wire::UpgradeReply {
    let (target, obstacle) = match levels.target() {
        Ok(target) => (target, String::new()),
        Err(error) => (levels.current, error.to_string()),
    };
    let map = running.map.borrow();
    let node = |(id, understands): (&NodeId, &Option<u32>)| wire::NodeLevel {
        node: id.0,
        understands: *understands,
        build: if *id == running.identity.node { running.build.into() } else { running.health.build(*id) },
        rpc: map.nodes.get(id).map(|node| node.rpc.clone()).unwrap_or_default(),
    };
    wire::UpgradeReply {
        feature_level: levels.current,
        target,
        obstacle,
        nodes: levels.nodes.iter().map(node).collect(),
    }
}

fn bucket(text: &str) -> Result<BucketName, Status> {
    BucketName::parse(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn not_set(error: SettingError) -> Status {
    match error {
        SettingError::Map(error) => error.into(),
        SettingError::Unknown { .. }
        | SettingError::Duration(_)
        | SettingError::Class(_)
        | SettingError::Refused(_) => Status::invalid_argument(error.to_string()),
    }
}

fn unplanned(bucket: &BucketName, error: &PlanError) -> Status {
    match error {
        PlanError::Object(error) => refused(bucket, error),
        PlanError::NoRules(_) => Status::not_found(error.to_string()),
        PlanError::BadRules(_) => Status::invalid_argument(error.to_string()),
    }
}

fn refused(bucket: &BucketName, error: &ObjectError) -> Status {
    let text = format!("bucket {bucket}: {error}");
    if matches!(error, ObjectError::NoSuchBucket) {
        Status::not_found(text)
    } else if matches!(error, ObjectError::BucketAlreadyExists | ObjectError::NoSuchUser) {
        Status::failed_precondition(text)
    } else {
        Status::unavailable(text)
    }
}
