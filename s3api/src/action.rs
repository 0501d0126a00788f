//! The actions that policies name
//! (<https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html>), and what of an ACL grants them.

use ashlar_types::Permission;

/// The kinds of things that a request can be about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Service,
    Bucket,
    Object,
}

impl Level {
    /// As errors call it.
    pub fn resource_type(self) -> &'static str {
        match self {
            Self::Service => "SERVICE",
            Self::Bucket => "BUCKET",
            Self::Object => "OBJECT",
        }
    }
}

/// The entry of an ACL that allows an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRight {
    /// No grant does: only owners and policies.
    None,
    Bucket(Permission),
    /// What is asked is the object's own ACL, and the right of ownership is that of the object's owner.
    Object(Permission),
}

macro_rules! actions {
    ($($action:ident $right:expr;)*) => {
        /// What a request wants to do. The name in policies is `s3:` and the variant's.
        #[allow(clippy::upper_case_acronyms, reason = "variants are spelled as policies spell the actions")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Action {
            $($action,)*
        }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$action,)*];

            /// As in policies.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$action => concat!("s3:", stringify!($action)),)*
                }
            }

            pub fn acl_right(self) -> AclRight {
                match self {
                    $(Self::$action => $right,)*
                }
            }
        }
    };
}

use AclRight::{Bucket, None, Object};
use Permission::{Read, ReadAcp, Write, WriteAcp};

actions! {
    ListAllMyBuckets None;
    CreateBucket None;
    DeleteBucket None;
    ListBucket Bucket(Read);
    ListBucketVersions Bucket(Read);
    ListBucketMultipartUploads Bucket(Read);
    GetBucketLocation None;
    GetBucketVersioning None;
    PutBucketVersioning None;
    GetBucketPolicy None;
    PutBucketPolicy None;
    DeleteBucketPolicy None;
    GetBucketPolicyStatus None;
    GetBucketAcl Bucket(ReadAcp);
    PutBucketAcl Bucket(WriteAcp);
    GetBucketCORS None;
    PutBucketCORS None;
    GetBucketTagging None;
    PutBucketTagging None;
    TagResource None;
    GetLifecycleConfiguration None;
    PutLifecycleConfiguration None;
    GetBucketPublicAccessBlock None;
    PutBucketPublicAccessBlock None;
    GetBucketOwnershipControls None;
    PutBucketOwnershipControls None;
    GetBucketRequestPayment None;
    PutBucketRequestPayment None;
    GetEncryptionConfiguration None;
    PutEncryptionConfiguration None;
    GetReplicationConfiguration None;
    GetBucketWebsite None;
    GetBucketNotification None;
    GetBucketLogging None;
    GetAccelerateConfiguration None;
    GetAnalyticsConfiguration None;
    GetIntelligentTieringConfiguration None;
    GetInventoryConfiguration None;
    GetMetricsConfiguration None;
    DeleteBucketWebsite None;
    PutBucketWebsite None;
    PutReplicationConfiguration None;
    ListenBucketNotification None;
    PutBucketNotification None;
    PutBucketLogging None;
    PutAccelerateConfiguration None;
    GetBucketObjectLockConfiguration None;
    PutBucketObjectLockConfiguration None;
    GetObject Object(Read);
    GetObjectVersion Object(Read);
    GetObjectAttributes Object(Read);
    GetObjectVersionAttributes Object(Read);
    GetObjectTorrent Object(Read);
    GetObjectAcl Object(ReadAcp);
    GetObjectVersionAcl Object(ReadAcp);
    PutObjectAcl Object(WriteAcp);
    PutObjectVersionAcl Object(WriteAcp);
    PutObject Bucket(Write);
    DeleteObject Bucket(Write);
    DeleteObjectVersion None;
    AbortMultipartUpload Bucket(Write);
    ListMultipartUploadParts Bucket(Write);
    GetObjectTagging None;
    GetObjectVersionTagging None;
    PutObjectTagging None;
    PutObjectVersionTagging None;
    DeleteObjectTagging None;
    DeleteObjectVersionTagging None;
    GetObjectRetention None;
    PutObjectRetention None;
    GetObjectLegalHold None;
    PutObjectLegalHold None;
    BypassGovernanceRetention None;
    RestoreObject None;
    ReplicateObject None;
    ReplicateDelete None;
    ReplicateTags None;
    GetObjectVersionForReplication None;
}

/// Lets the holder of a form name keys that its signer did not sign. It is no [`Action`], because wildcards, ownership
/// and translated policies must never give it.
pub const FAN_OUT: &str = "s3:PutObjectFanOut";

/// Lets a sender read the past of a bucket. It is no [`Action`], because wildcards must never give it.
pub const HISTORY: &str = "s3:GetBucketHistory";

/// Those of operations that do not exist here, which policies written for S3 may name all the same.
const OTHERS: &[&str] = &[
    "s3:CreateAccessPoint",
    "s3:DeleteObjectVersionAcl",
    "s3:GetObjectVersionTorrent",
    "s3:InitiateReplication",
    "s3:ObjectOwnerOverrideToBucketOwner",
    "s3:PutAnalyticsConfiguration",
    "s3:PutIntelligentTieringConfiguration",
    "s3:PutInventoryConfiguration",
    "s3:PutMetricsConfiguration",
];

impl Action {
    /// All that a policy may name.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::ALL.iter().map(|action| action.name()).chain(OTHERS.iter().copied()).chain([FAN_OUT, HISTORY])
    }

    /// What its resource is.
    pub(crate) fn level(self) -> Level {
        let of_upload = matches!(self, Self::AbortMultipartUpload | Self::ListMultipartUploadParts);
        let of_lock =
            matches!(self, Self::GetBucketObjectLockConfiguration | Self::PutBucketObjectLockConfiguration);
        if self == Self::ListAllMyBuckets {
            Level::Service
        } else if of_upload
            || (self.name().contains("Object") && !of_lock)
            || matches!(self, Self::BypassGovernanceRetention | Self::ReplicateDelete | Self::ReplicateTags)
        {
            Level::Object
        } else {
            Level::Bucket
        }
    }

    /// Whether an upload's initiator may do this to it
    /// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/mpuoverview.html#mpuAndPermissions>).
    pub(crate) fn is_the_initiators(self) -> bool {
        matches!(self, Self::AbortMultipartUpload | Self::ListMultipartUploadParts)
    }

    /// Whether S3 refuses the action to an unsigned request, even if the bucket's policy allows it.
    pub(crate) fn needs_a_signature(self) -> bool {
        self == Self::PutBucketOwnershipControls
    }

    /// What the owner of a bucket may do whatever its policy says, so that nobody locks himself out.
    pub(crate) fn mends_the_policy(self) -> bool {
        matches!(self, Self::GetBucketPolicy | Self::PutBucketPolicy | Self::DeleteBucketPolicy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_those_of_the_reference() {
        for line in include_str!("../tests/reference/actions.tsv").lines().skip(2) {
            let fields: Vec<&str> = line.split('\t').collect();
            let Some(action) = Action::ALL.iter().find(|action| action.name() == format!("s3:{}", fields[0]))
            else {
                continue;
            };
            let is_of = |kind: &str| fields[2].split(' ').any(|known| known.trim_end_matches('*') == kind);
            let level = match (is_of("object"), is_of("bucket")) {
                (true, _) => Level::Object,
                (false, true) => Level::Bucket,
                (false, false) => Level::Service,
            };
            assert_eq!(action.level(), level, "{action:?}");
        }
    }
}
