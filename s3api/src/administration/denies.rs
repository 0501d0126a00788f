//! Explicit Denies for admin methods that start work on all objects of a bucket.
//!
//! The work runs for no user, so a Deny that may cover any one object refuses the call.

use super::Signer;
use crate::{
    access::Sender,
    action::Action,
    auth::Identity,
    condition_key::{ConditionKey, Named},
    connection::Connection,
    policy::{Context, Policy, PolicyOf, Principal, Question, Values},
    settings::POLICY,
};
use ashlar_types::{BucketName, Timestamp};
use std::{collections::BTreeMap, sync::Arc};

/// What a method does to the objects of a bucket.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    Read,
    /// Adds versions and delete markers, with their tags and locks.
    Write,
    DeleteVersions,
}

#[derive(Clone, Debug)]
pub(super) struct Denies {
    pub(super) identity: Identity,
    /// Of the user, and of the session or service account.
    pub(super) policies: Vec<Arc<Policy>>,
    pub(super) connection: Connection,
    pub(super) now: Timestamp,
}

impl Work {
    fn actions(self) -> &'static [Action] {
        use Action as A;
        match self {
            Self::Read => &[
                A::GetObject,
                A::GetObjectVersion,
                A::GetObjectVersionForReplication,
                A::GetObjectTagging,
                A::GetObjectVersionTagging,
                A::GetObjectRetention,
                A::GetObjectLegalHold,
            ],
            Self::Write => &[
                A::PutObject,
                A::DeleteObject,
                A::PutObjectTagging,
                A::PutObjectVersionTagging,
                A::PutObjectRetention,
                A::PutObjectLegalHold,
                A::ReplicateObject,
                A::ReplicateDelete,
                A::ReplicateTags,
            ],
            Self::DeleteVersions => &[A::DeleteObjectVersion],
        }
    }
}

/// Whatever depends on an object is unknown.
impl Context for Denies {
    fn values(&self, key: &str) -> Values<'_> {
        let Named::Key(key) = ConditionKey::parse(key) else { return Values::Absent };
        let Connection { client, security } = self.connection;
        Sender { identity: &self.identity, client, security, now: self.now }
            .value(&key)
            .unwrap_or(Values::Unknown)
    }
}

impl Signer {
    /// An action of the work that may be denied for an object of the bucket, which has these settings.
    pub fn denied(
        &self,
        work: Work,
        bucket: &BucketName,
        settings: &BTreeMap<String, String>,
    ) -> Option<&'static str> {
        let (denies, resource) = (self.denies.as_deref()?, &format!("arn:aws:s3:::{bucket}/"));
        let of_bucket =
            settings.get(POLICY).map(|text| Policy::parse(text, PolicyOf::Bucket(bucket.as_str())));
        work.actions().iter().map(|action| action.name()).find(|action| {
            let question =
                Question { principal: Principal::User(&self.user), action, resource, context: denies };
            of_bucket
                .iter()
                .any(|policy| !policy.as_ref().is_ok_and(|policy| !policy.may_deny_below(&question)))
                || denies.policies.iter().any(|policy| policy.may_deny_below(&question))
        })
    }
}
