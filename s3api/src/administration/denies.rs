//! Explicit Denies for admin methods that start work on all objects of a bucket.
//!
//! The work runs for no user, so a Deny that may cover any one object refuses the call.

use super::Signer;
use crate::{
    access::Sender,
    action::{Action, HISTORY, Level},
    auth::Identity,
    condition_key::{ConditionKey, Named},
    connection::Connection,
    policy::{Context, Known, Policy, PolicyOf, Principal, Question, Values},
    settings::POLICY,
};
use ashlar_types::{BucketName, Timestamp};
use std::{collections::BTreeMap, sync::Arc};

/// The kind of access that an admin method has to a bucket and its objects.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    Read,
    /// Makes versions readable that only history has.
    ReadPast,
    /// Adds versions and delete markers, with their tags and locks.
    Write,
    DeleteVersions,
    ImportSettings,
    ConfigureReplication,
    /// As in S3, no Deny on objects binds the rules afterwards.
    StartLifecycle,
}

#[derive(Clone, Debug)]
pub(super) struct Denies {
    pub(super) identity: Identity,
    /// The policies of the user, and of the session or service account.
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
            Self::ReadPast => &[A::ListBucketVersions, A::GetObjectVersion],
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
            Self::ImportSettings => &[
                A::PutBucketPolicy,
                A::PutLifecycleConfiguration,
                A::PutEncryptionConfiguration,
                A::PutBucketObjectLockConfiguration,
                A::PutBucketPublicAccessBlock,
                A::PutBucketOwnershipControls,
                A::PutBucketCORS,
                A::PutBucketTagging,
                A::PutBucketWebsite,
                A::PutBucketRequestPayment,
            ],
            Self::ConfigureReplication => &[A::PutReplicationConfiguration],
            Self::StartLifecycle => &[A::PutLifecycleConfiguration],
        }
    }
}

/// The condition keys of one action. Whatever depends on an object is unknown.
struct Keys<'a> {
    sender: Sender<'a>,
    action: Action,
    owner: Option<&'a str>,
}

impl Context for Keys<'_> {
    fn values(&self, key: &str) -> Values<'_> {
        match ConditionKey::parse(key) {
            Named::Key(ConditionKey::Referer | ConditionKey::UserAgent) => Values::Absent,
            Named::Key(ConditionKey::ResourceAccount) => {
                self.owner.map_or(Values::Unknown, |id| Values::Are(vec![id.into()]))
            }
            Named::Key(key) if key.is_of(self.action) => self.sender.value(&key).unwrap_or(Values::Unknown),
            Named::Key(_) | Named::WithoutValue(_) | Named::Unknown => Values::Absent,
        }
    }
}

impl Signer {
    /// An action of the work that may be denied in the bucket. One that does not exist yet has no owner and no settings.
    pub fn denied(
        &self,
        work: Work,
        bucket: &BucketName,
        owner: Option<&str>,
        settings: &BTreeMap<String, String>,
    ) -> Option<&'static str> {
        let Denies { identity, policies, connection, now } = self.denies.as_deref()?;
        let sender = Sender { identity, client: connection.client, security: connection.security, now: *now };
        let of_bucket =
            settings.get(POLICY).map(|text| Policy::parse(text, PolicyOf::Bucket(bucket.as_str())));
        // The past has one action, on the bucket and on its objects, with the condition keys of these two.
        let name = |action: &Action| if matches!(work, Work::ReadPast) { HISTORY } else { action.name() };
        let is_denied = |action: &&Action| {
            let (is_of_objects, context) =
                (action.level() == Level::Object, &Keys { sender, action: **action, owner });
            let resource = &format!("arn:aws:s3:::{bucket}{}", if is_of_objects { "/" } else { "" });
            let question =
                Question { principal: Principal::User(&self.user), action: name(action), resource, context };
            let denies = |policy: &Policy| {
                if is_of_objects {
                    policy.may_deny_below(&question)
                } else {
                    policy.evaluate(&question).denied != Known::No
                }
            };
            of_bucket.iter().any(|policy| policy.as_ref().ok().is_none_or(denies))
                || policies.iter().any(|policy| denies(policy))
        };
        work.actions().iter().find(is_denied).map(name)
    }
}
