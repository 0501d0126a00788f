//! The actions that MinIO checks for a request, where they differ from those that Ashlar checks.

use crate::action::Action::{self, *};

/// MinIO checks the first action instead of the second.
const INSTEAD: [(Action, Action); 6] = [
    (GetObject, GetObjectVersion),
    (ListBucket, ListBucketVersions),
    (DeleteObject, DeleteObjectVersion),
    (GetObjectTagging, GetObjectVersionTagging),
    (PutObjectTagging, PutObjectVersionTagging),
    (DeleteObjectTagging, DeleteObjectVersionTagging),
];

/// The first action is a precondition of the others. Settings that MinIO lacks count as a part of the bucket's policy.
const GUARDS: [(Action, &[Action]); 7] = [
    (PutObject, &[ReplicateObject, ReplicateTags]),
    (DeleteObject, &[ReplicateDelete]),
    (GetObject, &[GetObjectVersionForReplication]),
    (GetObjectVersion, &[GetObjectVersionAttributes]),
    (PutBucketTagging, &[TagResource]),
    (
        GetBucketPolicy,
        &[
            GetBucketAcl,
            GetObjectAcl,
            GetObjectVersionAcl,
            GetBucketWebsite,
            GetBucketLogging,
            GetBucketRequestPayment,
            GetAccelerateConfiguration,
            GetBucketOwnershipControls,
            GetBucketPublicAccessBlock,
        ],
    ),
    (
        PutBucketPolicy,
        &[
            PutBucketAcl,
            PutObjectAcl,
            PutObjectVersionAcl,
            PutBucketWebsite,
            DeleteBucketWebsite,
            PutBucketLogging,
            PutBucketRequestPayment,
            PutAccelerateConfiguration,
            PutBucketOwnershipControls,
            PutBucketPublicAccessBlock,
        ],
    ),
];

/// The actions on objects for which MinIO checks a right on the bucket.
pub(super) const OBJECT_ACLS: [Action; 4] =
    [GetObjectAcl, GetObjectVersionAcl, PutObjectAcl, PutObjectVersionAcl];

/// The actions that an Allow for `BUCKET/*` keeps on the bucket itself.
pub(super) const LISTING: [Action; 4] =
    [GetBucketLocation, ListBucket, ListBucketMultipartUploads, ListBucketVersions];

/// Requests for which the first action is enough at MinIO, and which need the second here.
pub(super) const NEEDED_HERE: [(Action, Action, &str); 19] = [
    (PutObject, PutObjectTagging, "an upload or copy with tags"),
    (GetObject, GetObjectTagging, "copying a tagged object, or seeing its number of tags,"),
    (PutObject, PutObjectAcl, "an upload with an ACL for others, which MinIO ignores,"),
    (PutObject, GetObject, "an upload with If-Match"),
    (DeleteObject, GetObject, "a delete with If-Match"),
    (DeleteObject, BypassGovernanceRetention, "a delete with the bypass header, even without a lock,"),
    (PutObjectRetention, BypassGovernanceRetention, "setting a retention with the bypass header"),
    (BypassGovernanceRetention, PutObjectRetention, "changing a retention"),
    (CreateBucket, PutBucketAcl, "a new bucket with an ACL for others"),
    (GetBucketLocation, ListBucket, "seeing a bucket in the list of buckets"),
    (ListAllMyBuckets, ListBucket, "seeing a bucket in the list of buckets"),
    (GetBucketPolicy, GetBucketAcl, "reading a bucket's ACL"),
    (GetBucketPolicy, GetObjectAcl, "reading an object's ACL"),
    (GetBucketPolicy, GetBucketWebsite, "reading the website setting"),
    (GetBucketPolicy, GetBucketLogging, "reading the logging setting"),
    (GetBucketPolicy, GetBucketRequestPayment, "reading the payment setting"),
    (GetBucketPolicy, GetAccelerateConfiguration, "reading the acceleration setting"),
    (PutBucketPolicy, PutBucketAcl, "setting a bucket's ACL"),
    (PutBucketPolicy, PutObjectAcl, "setting an object's ACL"),
];

fn instead_of(action: Action) -> Option<Action> {
    INSTEAD.iter().find(|(_, here)| *here == action).map(|(there, _)| *there)
}

pub(super) fn guard_of(action: Action) -> Option<Action> {
    GUARDS.iter().find(|(_, guarded)| guarded.contains(&action)).map(|(guard, _)| *guard)
}

/// Whether an Allow that `matches` these actions at MinIO may allow `action` here.
pub(super) fn is_allowed(action: Action, matches: impl Fn(Action) -> bool) -> bool {
    match instead_of(action) {
        Some(there) => matches(there) || action == ListBucketVersions && matches(action),
        None => matches(action) && guard_of(action).is_none_or(matches),
    }
}

/// Whether a Deny that `matches` these actions at MinIO must deny `action` here.
pub(super) fn is_denied(action: Action, matches: impl Fn(Action) -> bool) -> bool {
    matches(action) || instead_of(action).or(guard_of(action)).is_some_and(matches)
}

/// The requests that a Deny refuses here and not at MinIO.
pub(super) fn denied_only_here(action: Action, matches: impl Fn(Action) -> bool) -> Option<String> {
    let name = action.name();
    if action == ListBucket && !matches(ListBucketVersions) {
        return Some(format!("its Deny of {name} also refuses HeadBucket and s3:ListBucketVersions here"));
    }
    let is_ignored = action == ListAllMyBuckets
        || action != DeleteObjectVersion && instead_of(action).is_some_and(|there| !matches(there));
    is_ignored.then(|| format!("its Deny of {name} refuses requests that MinIO serves under another action"))
}
