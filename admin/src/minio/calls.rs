//! Admin methods for the signer of a MinIO call, and their errors in MinIO's terms.

use crate::{Admin, host::Host, refusal::refusal, table::Handle};
use ashlar_catalog::rights::RightsRefusal;
use ashlar_member::cluster::error::ChangeError;
use ashlar_proto::admin::{self as wire, Call};
use ashlar_s3api::administration::{Refusal, Session};
use http::StatusCode;
use std::{error::Error, sync::Arc};
use tonic::{Code, Status};

pub(super) struct Calls {
    host: Arc<dyn Host>,
    pub(super) session: Box<dyn Session>,
}

impl Calls {
    pub(super) fn new(host: Arc<dyn Host>, session: Box<dyn Session>) -> Self {
        Self { host, session }
    }

    /// Fails unless the signer has the right to the method.
    pub(super) fn check<C: Call>(&self) -> Result<(), Failure> {
        Ok(self.session.admit(C::RULE.name).map(drop)?)
    }

    fn admitted<C: Call>(&self) -> Result<Admin, Failure> {
        let (caller, signer) = self.session.admit(C::RULE.name)?;
        Ok(Admin { host: Arc::clone(&self.host), caller, signer: Some(signer) })
    }

    pub(super) async fn call<C: Handle>(&self, request: C) -> Result<C::Reply, Failure> {
        self.admitted::<C>()?.call(request).await.map_err(Failure::OfMethod)
    }

    /// Whether a replication rule, even a disabled one, would lose its permission by this request.
    pub(super) async fn has_rule_for(&self, request: &wire::AllowRemoteRequest) -> Result<bool, Failure> {
        self.admitted::<wire::AllowRemoteRequest>()?.has_rule_for(request).await.map_err(Failure::OfMethod)
    }

    /// For a call that only adds to a route. `None`: the signer lacks the right.
    pub(super) async fn call_if_allowed<C: Handle>(&self, request: C) -> Result<Option<C::Reply>, Failure> {
        if self.check::<C>().is_ok() { self.call(request).await.map(Some) } else { Ok(None) }
    }
}

#[derive(Debug)]
pub(super) enum Failure {
    Refused(Refusal),
    OfMethod(Status),
}

impl Failure {
    pub(super) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        Self::Refused(Refusal { status, code: code.to_owned(), message: message.into() })
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "XMinioAdminInvalidArgument", message)
    }

    pub(super) fn cause(&self) -> Option<&ChangeError> {
        let Self::OfMethod(status) = self else { return None };
        status.source()?.downcast_ref()
    }

    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::OfMethod(status) if status.code() == Code::NotFound)
    }

    pub(super) fn is_denial(&self) -> bool {
        match self {
            Self::Refused(refusal) => refusal.status == StatusCode::FORBIDDEN,
            Self::OfMethod(status) => status.code() == Code::PermissionDenied,
        }
    }

    /// For a method that misses nothing but its bucket.
    pub(super) fn of_bucket(self) -> Self {
        if self.is_not_found() {
            Self::new(StatusCode::NOT_FOUND, "NoSuchBucket", "The specified bucket does not exist")
        } else {
            self
        }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Self {
        Self::OfMethod(error.into())
    }
}

impl From<Failure> for Refusal {
    #[allow(clippy::wildcard_enum_match_arm, reason = "clients match no other error")]
    fn from(failure: Failure) -> Self {
        let known = failure.cause().and_then(|cause| match cause {
            ChangeError::NoSuchUser => {
                Some((404, "XMinioAdminNoSuchUser", "The specified user does not exist"))
            }
            ChangeError::NoSuchPolicy => {
                Some((404, "XMinioAdminNoSuchPolicy", "The canned policy does not exist"))
            }
            ChangeError::Rights(RightsRefusal::NoSuchGroup) => {
                Some((404, "XMinioAdminNoSuchGroup", "The specified group does not exist"))
            }
            ChangeError::Rights(RightsRefusal::GroupNotEmpty) => {
                Some((400, "XMinioAdminGroupNotEmpty", "The specified group is not empty"))
            }
            ChangeError::PolicyInUse => Some((400, "XMinioIAMPolicyInUse", "The policy is in use")),
            ChangeError::AccessKeyTaken => {
                Some((400, "XMinioAdminInvalidAccessKey", "The access key is already taken"))
            }
            _ => None,
        });
        match (failure, known) {
            (Failure::Refused(refusal), _) => refusal,
            (Failure::OfMethod(_), Some((status, code, message))) => Self {
                status: StatusCode::from_u16(status).expect("the table has valid statuses"),
                code: code.to_owned(),
                message: message.to_owned(),
            },
            (Failure::OfMethod(status), None) => {
                let code = match status.code() {
                    Code::PermissionDenied => Some("AccessDenied"),
                    Code::InvalidArgument => Some("XMinioAdminInvalidArgument"),
                    _ => None,
                };
                let refusal = refusal(status);
                Self { code: code.map_or(refusal.code, str::to_owned), ..refusal }
            }
        }
    }
}
