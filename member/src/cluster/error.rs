//! Errors of changes to the cluster: its members, its map, its users.

use crate::{
    cluster::{capacity::CapacityError, identity::IdentityError},
    start::StartError,
    text::with_causes,
    tls::TlsError,
};
use ashlar_catalog::{command::TooLong, rights::RightsRefusal};
use ashlar_types::{BucketName, ClusterId, MissingFeature, ObjectError};
use tonic::Status;

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error("this node already belongs to cluster {0}")]
    AlreadyFormed(ClusterId),
    #[error("this node belongs to no cluster yet: run `ashlar cluster init` or `ashlar cluster join` first")]
    Unformed,
    #[error("the cluster is already bootstrapped, with profile {0}")]
    AlreadyBootstrapped(String),
    #[error("`{0}` is not a profile: write k+m, for example 4+2")]
    BadProfile(String),
    #[error(
        "profile {profile} needs {needed} drives, but the cluster has {found}; add nodes or choose a \
         narrower profile"
    )]
    TooFewDrives { profile: String, needed: usize, found: usize },
    #[error("the cluster has no drive that can hold data")]
    NoDrives,
    #[error("the cluster map changed while the command ran; run the command again")]
    MapChanged,
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error("maintenance can last at most {0}; the data of a node that is down for longer must be rebuilt")]
    TooLong(String),
    #[error(
        "the join token is malformed or incomplete: copy it again, or create a new one with \
         `ashlar cluster token`"
    )]
    BadToken,
    #[error(
        "no node can be added while the CA is being replaced: run `ashlar cluster replace-ca finish` or `cancel` first"
    )]
    ReplacingCa,
    #[error(transparent)]
    Domain(#[from] ashlar_placement::DomainError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot join through the node at {peer}: {reason}")]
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
    #[error("no such user; `ashlar user list` shows the existing users")]
    NoSuchUser,
    #[error("no such policy; `ashlar policy list` shows the existing policies")]
    NoSuchPolicy,
    #[error(
        "the policy is attached to a user or group: detach it with `ashlar policy detach` or `ashlar idp unmap` first"
    )]
    PolicyInUse,
    #[error("the user does not have this policy; `ashlar user list` shows the attached policies")]
    PolicyNotAttached,
    #[error("the access key belongs to another user: choose another one")]
    AccessKeyTaken,
    #[error("a user with this id already exists")]
    UserExists,
    #[error("the user already has this policy")]
    PolicyAttached,
    /// An argument that no cluster would accept.
    #[error("{0}")]
    Invalid(String),
    #[error(
        "the user owns bucket {bucket}: delete the user's buckets, or give them to another user with `ashlar bucket set-owner`"
    )]
    OwnsBucket { bucket: BucketName },
    #[error(
        "a user with this id was deleted, and objects, grants and policies may still refer to it: choose \
         another id, or use `ashlar user create --restore` to give the new user the old one's access"
    )]
    UserWasDeleted,
    #[error(
        "the restore is still being checked: {drives} drives and {groups} metadata groups are left. Start all nodes, \
         remove the drives and nodes that are lost, and wait until `ashlar status` reports the objects. With \
         --force, objects whose shards are on the remaining drives may stay unreadable"
    )]
    RestoreUnchecked { drives: usize, groups: usize },
    #[error(
        "nothing was changed, because confirming gives up objects that are in no count: {ranges}. {others}. \
         Restore a backup, or pass --accept-loss to continue without them"
    )]
    RangesLost { ranges: String, others: String },
    #[error(transparent)]
    Rights(RightsRefusal),
    #[error(transparent)]
    Metadata(#[from] ObjectError),
}

impl ChangeError {
    pub const NO_SUCH_ACCESS_KEY: Self =
        Self::NotFound("no such access key; `ashlar user list` shows the existing keys");
}

impl From<ChangeError> for Status {
    fn from(error: ChangeError) -> Self {
        let text = with_causes(&error);
        let mut status = match &error {
            ChangeError::Metadata(standby @ ObjectError::Standby(_)) => {
                Status::failed_precondition(standby.to_string())
            }
            ChangeError::Metadata(_) => Status::unavailable(text),
            ChangeError::Length(_) | ChangeError::Invalid(_) => Status::invalid_argument(text),
            ChangeError::NotFound(_)
            | ChangeError::PolicyNotAttached
            | ChangeError::Rights(RightsRefusal::NoSuchGroup | RightsRefusal::NoSuchProvider) => {
                Status::not_found(text)
            }
            ChangeError::AlreadyFormed(_)
            | ChangeError::Rights(_)
            | ChangeError::NoSuchUser
            | ChangeError::NoSuchPolicy
            | ChangeError::PolicyInUse
            | ChangeError::AccessKeyTaken
            | ChangeError::UserExists
            | ChangeError::PolicyAttached
            | ChangeError::Unformed
            | ChangeError::AlreadyBootstrapped(_)
            | ChangeError::BadProfile(_)
            | ChangeError::TooFewDrives { .. }
            | ChangeError::NoDrives
            | ChangeError::MapChanged
            | ChangeError::OldLevel(_)
            | ChangeError::TooLong(_)
            | ChangeError::Refused { .. }
            | ChangeError::BadToken
            | ChangeError::ReplacingCa
            | ChangeError::Domain(_)
            | ChangeError::Tls(_)
            | ChangeError::Capacity(_)
            | ChangeError::Start(_)
            | ChangeError::Identities(_)
            | ChangeError::OwnsBucket { .. }
            | ChangeError::UserWasDeleted
            | ChangeError::RestoreUnchecked { .. }
            | ChangeError::RangesLost { .. }
            | ChangeError::Identity(_) => Status::failed_precondition(text),
        };
        // For callers in this process, which need not match the text.
        status.set_source(std::sync::Arc::new(error));
        status
    }
}
