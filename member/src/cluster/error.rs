//! Errors of changes to the cluster: its members, its map, its users.

use crate::{
    cluster::{capacity::CapacityError, identity::IdentityError},
    start::StartError,
    text::with_causes,
    tls::TlsError,
};
use ashlar_catalog::command::TooLong;
use ashlar_types::{BucketName, ClusterId, ObjectError};
use tonic::Status;

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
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

impl ChangeError {
    pub const NO_SUCH_USER: Self =
        Self::Identities("there is no such user; `ashlar user list` shows those there are");
    pub const ACCESS_KEY_TAKEN: Self =
        Self::Identities("the access key belongs to another user: choose another one");
    pub const NO_SUCH_ACCESS_KEY: Self =
        Self::NotFound("there is no such access key; `ashlar user list` shows those there are");
    pub const POLICY_NOT_ATTACHED: Self =
        Self::NotFound("the user does not have this policy; `ashlar user list` shows those it has");
}

impl From<ChangeError> for Status {
    fn from(error: ChangeError) -> Self {
        let text = with_causes(&error);
        match error {
            ChangeError::Metadata(_) => Status::unavailable(text),
            ChangeError::Length(_) | ChangeError::Invalid(_) => Status::invalid_argument(text),
            ChangeError::NotFound(_) => Status::not_found(text),
            ChangeError::AlreadyFormed(_)
            | ChangeError::UserExists
            | ChangeError::PolicyAttached
            | ChangeError::Unformed
            | ChangeError::AlreadyBootstrapped(_)
            | ChangeError::BadProfile(_)
            | ChangeError::TooFewDrives { .. }
            | ChangeError::NoDrives
            | ChangeError::MapChanged
            | ChangeError::OldLevel
            | ChangeError::TooLong(_)
            | ChangeError::Refused { .. }
            | ChangeError::BadToken
            | ChangeError::Tls(_)
            | ChangeError::Capacity(_)
            | ChangeError::Start(_)
            | ChangeError::Identities(_)
            | ChangeError::OwnsBucket { .. }
            | ChangeError::UserWasDeleted
            | ChangeError::Identity(_) => Status::failed_precondition(text),
        }
    }
}

pub const ANOTHER_ANSWER: ChangeError =
    ChangeError::Metadata(ObjectError::Internal("group 0 gave another answer than asked"));
