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
    "BucketStats",
    "SetBucketQuota",
    "SetBucketETags",
    "LifecyclePlan",
    "LifecycleStart",
    "StoreKeys",
    "StoreKeysCopied",
    "UnlockKeys",
    "RewrapKeys",
    "KeyUse",
    "Groups",
    "Settings",
    "SetSetting",
    "UpgradeStatus",
    "UpgradeFinalize",
    "MayStop",
    "NeedsNode",
    "Survivors",
    "RecoverGroup",
    "BackupMetadata",
    "Retire",
    "AddDrive",
    "LabelDrives",
    "VerifyDrive",
    "CheckDrive",
    "Maintenance",
    "CreateUser",
    "ListUsers",
    "DeleteUser",
    "DeleteAccessKey",
    "ListPolicies",
    "PutPolicy",
    "DeletePolicy",
    "SetUserPolicies",
    "CheckPolicies",
];

pub(crate) fn named(method: &str) -> String {
    format!("{PREFIX}{method}")
}

pub(crate) fn is_one(action: &str) -> bool {
    action.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
}
