//! The actions of administration as policies of users name them: `admin:` and the method.
//!
//! Policies that were written for S3 must not come to give more: only patterns that begin with the prefix are about these
//! actions. `*` and `NotAction` go on meaning those of S3.

const PREFIX: &str = "admin:";

/// The cluster, which all of them are about. Policies name it with `*`.
pub(crate) const RESOURCE: &str = "arn:ashlar:admin:::cluster";

/// As `admin.proto` has them. The node's tests hold the two lists against each other.
pub const METHODS: &[&str] = &[
    "Init",
    "Join",
    "Bootstrap",
    "Token",
    "Status",
    "Explain",
    "ListBuckets",
    "CreateBucket",
    "DeleteBucket",
    "BucketStats",
    "SetBucketQuota",
    "ChangeBucketQuota",
    "SetBucketETags",
    "BucketRanges",
    "SplitBucket",
    "LifecyclePlan",
    "LifecycleStart",
    "StoreKeys",
    "StoreKeysCopied",
    "UnlockKeys",
    "RewrapKeys",
    "RewrapAll",
    "KeyUse",
    "Groups",
    "Settings",
    "SetSetting",
    "UpgradeStatus",
    "UpgradeFinalize",
    "MayStop",
    "NeedsNode",
    "DamagedObjects",
    "Survivors",
    "RecoverGroup",
    "BackupMetadata",
    "ReceiveBackup",
    "ConfirmRestore",
    "Retire",
    "AddDrive",
    "LabelDrives",
    "LabelNodes",
    "Restripe",
    "PlanChanges",
    "VerifyDrive",
    "CheckDrive",
    "Maintenance",
    "Jobs",
    "PauseJob",
    "ResumeJob",
    "RunJob",
    "Traffic",
    "AuditEntries",
    "CreateUser",
    "AddAccessKey",
    "ListUsers",
    "DeleteUser",
    "DeleteAccessKey",
    "ListPolicies",
    "PutPolicy",
    "DeletePolicy",
    "SetUserPolicies",
    "AttachPolicy",
    "DetachPolicy",
    "CheckPolicies",
    "SetUserState",
    "RevokeSessions",
    "SetAccessKeyState",
    "AddMfaDevice",
    "RemoveMfaDevice",
    "ListUserGroups",
    "CreateUserGroup",
    "DeleteUserGroup",
    "SetGroupMember",
    "SetGroupPolicy",
    "CreateServiceAccount",
    "ListServiceAccounts",
    "DeleteServiceAccount",
    "AllowBucket",
    "SetBucketOwner",
    "ListProviders",
    "PutProvider",
    "DeleteProvider",
    "MapProviderGroup",
    "TestProvider",
    "ExplainPolicy",
    "ListTargets",
    "PutTarget",
    "DeleteTarget",
    "TestTarget",
    "ListRemotes",
    "PutRemote",
    "DeleteRemote",
    "TestRemote",
    "AllowRemote",
    "ReplicateBucket",
    "RemoveReplication",
    "ReplicationStatus",
    "CompareBucket",
    "ResendVersions",
    "ListRemoteBuckets",
    "StartImport",
    "PlanImport",
    "ImportStatus",
    "StopImport",
    "ImportIdentities",
    "Apply",
];

/// Builds of feature level 4 cannot read a policy that names one of these.
pub const SINCE_LEVEL_5: &[&str] = &[
    "ChangeBucketQuota",
    "DeleteBucket",
    "KeyUse",
    "ReceiveBackup",
    "AddAccessKey",
    "AttachPolicy",
    "DetachPolicy",
    "RewrapAll",
    "Jobs",
    "PauseJob",
    "ResumeJob",
    "RunJob",
    "Traffic",
    "AuditEntries",
    "DamagedObjects",
    "ConfirmRestore",
    "BucketRanges",
    "SplitBucket",
    "LabelNodes",
    "Restripe",
    "PlanChanges",
    "SetUserState",
    "RevokeSessions",
    "SetAccessKeyState",
    "AddMfaDevice",
    "RemoveMfaDevice",
    "ListUserGroups",
    "CreateUserGroup",
    "DeleteUserGroup",
    "SetGroupMember",
    "SetGroupPolicy",
    "CreateServiceAccount",
    "ListServiceAccounts",
    "DeleteServiceAccount",
    "AllowBucket",
    "SetBucketOwner",
    "ListProviders",
    "PutProvider",
    "DeleteProvider",
    "MapProviderGroup",
    "TestProvider",
    "ExplainPolicy",
    "ListTargets",
    "PutTarget",
    "DeleteTarget",
    "TestTarget",
    "ListRemotes",
    "PutRemote",
    "DeleteRemote",
    "TestRemote",
    "AllowRemote",
    "ReplicateBucket",
    "RemoveReplication",
    "ReplicationStatus",
    "CompareBucket",
    "ResendVersions",
    "ListRemoteBuckets",
    "StartImport",
    "PlanImport",
    "ImportStatus",
    "StopImport",
    "ImportIdentities",
    "Apply",
];

/// No policy gives these: a backup holds every secret key, and the others create users with any right.
pub(crate) const ROOT_ONLY: &[&str] = &["ReceiveBackup", "ImportIdentities", "Apply"];

/// Every user may call these for their own service accounts, unless a policy denies it.
pub(crate) const SELF_SERVICE: &[&str] =
    &["CreateServiceAccount", "ListServiceAccounts", "DeleteServiceAccount"];

/// The method that can do all that this one does. What a policy allows or denies for it holds for this one too.
pub(crate) fn covered_by(method: &str) -> Option<&'static str> {
    match method {
        "AttachPolicy" | "DetachPolicy" => Some("SetUserPolicies"),
        "RewrapAll" => Some("RewrapKeys"),
        "ChangeBucketQuota" => Some("SetBucketQuota"),
        _ => None,
    }
}

/// The method whose Deny holds for this one too. A user who may not create users may not add keys either.
pub(crate) fn denied_with(method: &str) -> Option<&'static str> {
    match method {
        "AddAccessKey" => Some("CreateUser"),
        // These change somebody's rights too.
        "SetUserState" | "SetGroupMember" | "SetGroupPolicy" | "AllowBucket" | "SetBucketOwner"
        | "PutProvider" | "MapProviderGroup" | "ReplicateBucket" | "StartImport" => Some("SetUserPolicies"),
        _ => covered_by(method),
    }
}

pub(crate) fn named(method: &str) -> String {
    format!("{PREFIX}{method}")
}

pub(crate) fn is_one(action: &str) -> bool {
    action.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
}
