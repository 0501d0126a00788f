//! The handler of each admin method, and the checks that every call passes first.
//!
//! The dispatch is generated from `admin.proto`, so a method without a handler does not compile. On the S3 port,
//! `s3api` has already checked the method's right.

use crate::{
    Admin, apply, buckets, ca, cluster, domains, drives, explain, groups, jobs, key_use, limits, objects,
    pages::Paged, plan, ranges, refused, remotes::unusable, restripe, settings, status::status, upgrade,
};
use ashlar_catalog::ask;
use ashlar_gateway::policy_check;
use ashlar_jobs::history;
use ashlar_member::{cluster::error::ChangeError, key_state};
use ashlar_proto::{
    admin::{self as wire, Call, Encoding, Method},
    admin_server::Dispatch,
};
use ashlar_s3api::administration::{Signer, Work};
use ashlar_types::{BucketName, ObjectError, service::BucketInfo};
use futures_util::future::BoxFuture;
use serde_json::Value;
use tonic::Status;

type Pending<'a, T> = BoxFuture<'a, Result<T, Status>>;

/// Proof that a call has passed its method's rule.
pub(crate) struct Admitted(());

pub(crate) trait Handle: Call + Send {
    fn handle(self, admin: &Admin, _: Admitted) -> Pending<'_, Self::Reply>;
}

impl Admin {
    /// Nothing happens before the result is awaited.
    pub(crate) fn call<C: Handle>(&self, request: C) -> Pending<'_, C::Reply> {
        match self.admit(&C::RULE, &|| request.to_json()) {
            Ok(admitted) => request.handle(self, admitted),
            Err(refusal) => Box::pin(async { Err(refusal) }),
        }
    }

    fn admit(
        &self,
        method: &Method,
        fields: &dyn Fn() -> serde_json::Result<Value>,
    ) -> Result<Admitted, Status> {
        if !method.has_passphrase {
            let fields = fields().map_err(|error| Status::internal(error.to_string()))?;
            limits::check("", &fields).map_err(Status::invalid_argument)?;
        }
        self.check_rule(method).map(|()| Admitted(()))
    }

    /// The part of the admission that does not depend on a request, for a plan of several calls.
    pub(crate) fn check_rule(&self, method: &Method) -> Result<(), Status> {
        let scope = self.signer.as_ref().map(|signer| &signer.scope);
        if method.issues_keys && scope.is_some_and(|scope| scope.expires.is_some() && !scope.is_personal()) {
            return Err(Status::permission_denied(
                "a session or an expiring service account cannot obtain keys, which would outlive it: use the \
                 user's own key or login",
            ));
        }
        if method.is_socket_only && self.signer.is_some() {
            return Err(Status::permission_denied(
                "this command works only on a node's admin socket: run it on the node, without --endpoint",
            ));
        }
        if method.reveals_ca_key && self.signer.is_some() && self.running()?.renewal.current().guards_key() {
            return Err(Status::permission_denied(
                "this command reveals the new CA's key, so it works only on a node's admin socket until \
                 `ashlar cluster replace-ca confirm`",
            ));
        }
        if let Some(feature) = method.needs {
            self.running()?.require(feature).map_err(ChangeError::from)?;
        }
        Ok(())
    }

    /// For a method that starts work on all objects of a bucket, which need not exist yet.
    pub(crate) async fn check_denies(&self, work: Work, bucket: &BucketName) -> Result<(), Status> {
        let Some(signer) = &self.signer else { return Ok(()) };
        let buckets = &self.running()?.gateway.buckets;
        let reading =
            async { Ok((Some(buckets.get_fresh(bucket).await?.owner), buckets.documents(bucket).await?)) };
        let (owner, settings) = match reading.await {
            Err(ObjectError::NoSuchBucket) => Default::default(),
            found => found.map_err(|error| refused(bucket, &error))?,
        };
        refuse_denied(signer, bucket, signer.denied(work, bucket, owner.as_deref(), &settings))
    }

    /// The same for a bucket that may be deleted, so that another one may have its name.
    pub(crate) async fn check_denies_by_id(&self, work: &[Work], info: &BucketInfo) -> Result<(), Status> {
        let Some(signer) = &self.signer else { return Ok(()) };
        let settings = self.running()?.system_query(ask::BucketSettings { bucket: info.id }).await?;
        let documents = settings.map(|settings| settings.documents).unwrap_or_default();
        let denied =
            work.iter().find_map(|work| signer.denied(*work, &info.name, Some(&info.owner), &documents));
        refuse_denied(signer, &info.name, denied)
    }

    fn answer<C: Handle>(&self, encoding: Encoding, request: &[u8]) -> Pending<'_, Vec<u8>> {
        let call = C::decode(encoding, request).map(|request| self.call(request));
        Box::pin(async move { C::encode_reply(encoding, &call?.await?) })
    }
}

fn refuse_denied(signer: &Signer, bucket: &BucketName, action: Option<&str>) -> Result<(), Status> {
    let Some(action) = action else { return Ok(()) };
    Err(Status::permission_denied(format!(
        "a policy denies {} {action} for {bucket} or some of its objects; change that policy, or use root's own key",
        signer.user
    )))
}

macro_rules! dispatch {
    ($($name:literal $request:ident)+) => {
        impl Dispatch for Admin {
            fn dispatch(&self, method: &str, encoding: Encoding, request: &[u8]) -> Option<Pending<'_, Vec<u8>>> {
                match method {
                    $($name => Some(self.answer::<wire::$request>(encoding, request)),)+
                    _ => None,
                }
            }
        }
    };
}

ashlar_proto::with_admin_methods!(dispatch);

macro_rules! handlers {
    (|$admin:ident, $request:ident| $($call:ident => $body:expr,)+) => {
        $(impl Handle for wire::$call {
            #[allow(unused_variables, reason = "some requests have no fields")]
            fn handle(self, $admin: &Admin, _: Admitted) -> Pending<'_, Self::Reply> {
                let $request = self;
                Box::pin(async move { $body })
            }
        })+
    };
}

handlers! { |admin, request|
    InitRequest => cluster::init(admin, request).await,
    JoinRequest => cluster::join(admin, request).await,
    BootstrapRequest => cluster::bootstrap(admin, request).await,
    TokenRequest => admin.token().await,
    ReplaceCaRequest => ca::replace(admin.running()?, request).await,
    StatusRequest => Ok(status(&*admin.host)),
    ExplainRequest => explain::answer(admin, request).await,
    GroupsRequest => Ok(groups::groups(admin.running()?).await),
    SettingsRequest => settings::list(admin),
    SetSettingRequest => settings::set(admin, request).await,
    LabelDrivesRequest => settings::label_drives(admin, request).await,
    LabelNodesRequest => domains::label_nodes(admin.running()?, request).await,
    RestripeRequest => restripe::restripe(admin.running()?, request).await,
    UpgradeStatusRequest => upgrade::status(admin).await,
    UpgradeFinalizeRequest => upgrade::finalize(admin).await,
    MayStopRequest => upgrade::may_stop(admin, request).await,
    NeedsNodeRequest => objects::needing_node(admin.running()?, request).await,
    DamagedObjectsRequest => objects::damaged(admin.running()?, request).await,
    ConfirmRestoreRequest => jobs::confirm_restore(admin.running()?, request).await,
    SurvivorsRequest => groups::survivors(admin, request).await,
    RecoverGroupRequest => groups::recover(admin, request).await,
    RetireRequest => drives::retire(admin, request).await,
    AddDriveRequest => drives::add(admin, request).await,
    VerifyDriveRequest => admin.verify_drive(request).await,
    CheckDriveRequest => admin.check_drive(request).await,
    MaintenanceRequest => cluster::maintenance(admin, request).await,
    BackupMetadataRequest => admin.backup_metadata(request).await,
    ReceiveBackupRequest => {
        let piece = admin.receive_backup(request).await?;
        // A replacement of the CA may have begun while the call waited for this piece.
        admin.check_rule(&Self::RULE).map(|()| piece)
    },
    SetRecoveryKeyRequest => admin.set_recovery_key(request).await,
    ListBucketsRequest => request.page(admin.list_buckets(&request).await?),
    CreateBucketRequest => buckets::create_bucket(admin, request).await,
    DeleteBucketRequest => admin.delete_bucket(request).await,
    BucketStatsRequest => buckets::bucket_stats(admin, request).await,
    SetBucketQuotaRequest => buckets::set_bucket_quota(admin, request).await,
    ChangeBucketQuotaRequest => buckets::change_bucket_quota(admin, request).await,
    StoreKeysRequest => Ok(key_state::keys(admin.running()?)),
    StoreKeysCopiedRequest => admin.store_keys_copied(request).await,
    UnlockKeysRequest => admin.unlock_keys(request).await,
    RewrapKeysRequest => admin.rewrap_keys(request).await,
    RewrapAllRequest => jobs::rewrap_all(admin.running()?, request.start).await,
    JobsRequest => Ok(jobs::list(admin.running()?).await),
    PauseJobRequest => jobs::pause(admin.running()?, request).await,
    ResumeJobRequest => jobs::resume(admin.running()?, &request.name).await,
    TrafficRequest => Ok(history::traffic(&admin.running()?.jobs).await),
    TopRequest => admin.top(request).await,
    TraceRequest => admin.trace(request).await,
    RequestDetailsRequest => admin.request_details(&request.id).await,
    UsageRequest => admin.usage(request).await,
    LimitsRequest => admin.limits(request).await,
    SetLimitsRequest => admin.set_limits(request).await,
    ListBucketStatsRequest => admin.list_bucket_stats(request).await,
    AuditEntriesRequest => history::audit(&admin.running()?.jobs, &request.after).await,
    RunJobRequest => jobs::run(admin.running()?, &request.name).await,
    KeyUseRequest => key_use::key_use(admin.running()?, request).await,
    LifecyclePlanRequest => admin.lifecycle_plan(request).await,
    LifecycleStartRequest => admin.lifecycle_start(request).await,
    PlanChangesRequest => plan::plan(admin.running()?, request).await,
    BucketRangesRequest => ranges::show(admin.running()?, &request.bucket).await,
    SplitBucketRequest => ranges::split(admin.running()?, request).await,
    SetBucketETagsRequest => buckets::set_bucket_e_tags(admin, request).await,
    ShowHistoryRequest => Ok(admin.history(&request.bucket).await?.show()),
    ShowChangesRequest => admin.history(&request.bucket).await?.changes(request).await,
    KeepHistoryRequest => admin.history(&request.bucket).await?.keep(request).await,
    ShortenHistoryRequest => admin.history(&request.bucket).await?.shorten(request).await,
    TakeSnapshotRequest => admin.history(&request.bucket).await?.take_snapshot(request.name).await,
    DropSnapshotRequest => admin.history(&request.bucket).await?.drop_snapshot(request).await,
    UndeleteRequest => admin.history(&request.bucket).await?.undelete(request).await,
    RollBackRequest => admin.history(&request.bucket).await?.roll_back(request).await,
    PurgeHistoryRequest => admin.history(&request.bucket).await?.purge(request).await,
    CancelHistoryJobRequest => admin.history(&request.bucket).await?.cancel_job(request.job).await,
    CancelHistoryEditRequest => admin.history(&request.bucket).await?.cancel_edit(request.request).await,
    ListDeletedBucketsRequest => admin.list_deleted_buckets(request).await,
    RecoverBucketRequest => admin.recover_bucket(request).await,
    CreateUserRequest => admin.create_user(request).await,
    AddAccessKeyRequest => admin.add_access_key(request).await,
    ListUsersRequest => request.page(admin.users().await?),
    DeleteUserRequest => admin.delete_user(request).await,
    DeleteAccessKeyRequest => admin.delete_access_key(request).await,
    ListPoliciesRequest => request.page(admin.list_policies().await?),
    Policy => admin.put_policy(request).await,
    DeletePolicyRequest => admin.delete_policy(request).await,
    SetUserPoliciesRequest => admin.set_user_policies(request).await,
    AttachPolicyRequest => admin.attach_policy(request).await,
    DetachPolicyRequest => admin.detach_policy(request).await,
    CheckPoliciesRequest => Ok(policy_check::page(&admin.running()?.gateway, &request.after).await?),
    SetUserStateRequest => admin.change_user(request).await,
    RevokeSessionsRequest => admin.end_sessions(request).await,
    SetAccessKeyStateRequest => admin.change_key(request).await,
    AddMfaDeviceRequest => admin.add_device(request).await,
    RemoveMfaDeviceRequest => admin.remove_device(request).await,
    ListUserGroupsRequest => request.page(admin.groups().await?),
    CreateUserGroupRequest => admin.add_group(request).await,
    DeleteUserGroupRequest => admin.remove_group(request).await,
    SetUserGroupStateRequest => admin.change_group(request).await,
    SetGroupMemberRequest => admin.change_member(request).await,
    SetGroupPolicyRequest => admin.change_group_policy(request).await,
    CreateServiceAccountRequest => admin.add_account(request).await,
    UpdateServiceAccountRequest => admin.change_account(request).await,
    ListServiceAccountsRequest => request.page(admin.accounts(request.clone()).await?),
    DeleteServiceAccountRequest => admin.remove_account(request).await,
    AllowBucketRequest => admin.add_bucket_account(request).await,
    SetBucketOwnerRequest => admin.change_owner(request).await,
    ListProvidersRequest => request.page(admin.providers().await?),
    PutProviderRequest => admin.store_provider(request).await,
    DeleteProviderRequest => admin.remove_provider(request).await,
    MapProviderGroupRequest => admin.change_mapping(request).await,
    RebindUsersRequest => admin.rebind(request).await,
    TestProviderRequest => admin.try_provider(request).await,
    ExplainPolicyRequest => admin.explain(request).await,
    ListTargetsRequest => request.page(admin.targets().await?),
    PutTargetRequest => admin.store_target(request).await,
    DeleteTargetRequest => admin.remove_target(request).await,
    SkipEventRequest => admin.skip_event(request).await,
    TestTargetRequest => admin.try_target(request).await,
    ListRemotesRequest => request.page(admin.remotes().await?),
    PutRemoteRequest => admin.store_remote(request).await,
    DeleteRemoteRequest => admin.remove_remote(request).await,
    TestRemoteRequest => admin.try_remote(request).await,
    AllowRemoteRequest => admin.allow_for_remote(request).await,
    ReplicateBucketRequest => admin.replicate(request).await,
    RemoveReplicationRequest => admin.stop_replicating(request).await,
    ReplicationStatusRequest => admin.replication_states(request).await,
    CompareBucketRequest => admin.compare(request).await,
    ResendVersionsRequest => admin.resend(request).await,
    RepairVersionsRequest => admin.repair_versions(request).await,
    SkipVersionsRequest => admin.skip(request).await,
    AcceptDestinationRequest => admin.accept(request).await,
    AddSiteRequest => admin.gateway()?.add_site(request).await.map_err(unusable),
    SiteStatusRequest => admin.gateway()?.site_status().await.map_err(unusable),
    PromoteSiteRequest => admin.gateway()?.promote_site(request.force).await.map_err(unusable),
    RemoveSiteRequest => admin.gateway()?.remove_site().await.map_err(unusable),
    AskSiteRequest => admin.gateway()?.answer_site(request).await.map_err(unusable),
    ListRemoteBucketsRequest => request.page(admin.remote_buckets(request.clone()).await?),
    StartImportRequest => admin.begin_import(request).await,
    PlanImportRequest => admin.preview_import(request).await,
    ImportStatusRequest => admin.import_states(request).await,
    StopImportRequest => admin.end_import(request).await,
    ImportIdentitiesRequest => admin.take_identities(request).await,
    ApplyRequest => apply::apply(admin, request).await,
}
