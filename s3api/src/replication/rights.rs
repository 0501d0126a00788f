//! What the author of a replication may do in a bucket, decided like a request of that user.

use super::admission::{self, Terms};
use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags, Right, View},
    action::Action,
    auth::{AuthMode, Identity},
    connection::Security,
    error::S3Result,
    policy::{Known, Policy, PolicyOf},
    settings::{Ownership, SettingsCache},
    table::Operation,
    target::Query,
};
use ashlar_types::{
    ObjectKey, Timestamp, VersionInfo,
    identity::Credentials,
    replication::{Envelope, Message},
    service::{BucketInfo, BucketSettings},
};
use http::HeaderMap;
use std::sync::Arc;

struct User {
    identity: Identity,
    policies: Vec<Arc<Policy>>,
    limits: Vec<Arc<Policy>>,
}

pub struct BucketRights {
    bucket: Bucket,
    /// `None`: an operator, who may do everything.
    user: Option<User>,
    now: Timestamp,
}

impl BucketRights {
    /// `None` if a policy cannot be read.
    pub fn new(
        user: Option<Credentials>,
        info: BucketInfo,
        kept: BucketSettings,
        now: Timestamp,
    ) -> Option<Self> {
        let parse = |text: &String| Policy::parse(text, PolicyOf::User).ok().map(Arc::new);
        let user = match user {
            None => None,
            Some(credentials) => {
                let identity = Identity::of_key(credentials, AuthMode::Header, now);
                let policies = identity.parsed_policies(|policy| parse(&policy.text).ok_or(())).ok()?;
                let limits = identity.scope.limits.iter().map(parse).collect::<Option<_>>()?;
                Some(User { identity, policies, limits })
            }
        };
        let settings = Arc::new(SettingsCache::new(Ownership::default()).read(&info, kept));
        Some(Self { bucket: Bucket { info: Arc::new(info), settings, view: View::Present }, user, now })
    }

    pub fn bucket(&self) -> &Arc<BucketInfo> {
        &self.bucket.info
    }

    pub fn has_object_lock(&self) -> bool {
        self.bucket.settings.object_lock().is_some()
    }

    fn decide<T>(
        &self,
        operation: Operation,
        key: &ObjectKey,
        version: Option<&VersionInfo>,
        decide: impl FnOnce(Option<&Request<'_>>) -> T,
    ) -> T {
        let Some(User { identity, policies, limits }) = &self.user else { return decide(None) };
        decide(Some(&Request {
            identity,
            policies,
            limits,
            bucket: Some(&self.bucket),
            key: Some(key),
            operation,
            version: version.map(|version| version.version_id.to_string()).as_deref(),
            key_is_free: false,
            is_initiator: false,
            headers: &HeaderMap::new(),
            query: &Query::default(),
            tags: RequestTags::InHeaders,
            origin: Origin::Request,
            client: None,
            security: Security::Tls13,
            now: self.now,
            writers_overwrite: false,
        }))
    }

    /// Without the version: whether it may be allowed for some version of the key.
    pub fn may_read(&self, key: &ObjectKey, version: Option<&VersionInfo>) -> bool {
        self.decide(Operation::GetObject, key, version, |request| {
            request.is_none_or(|request| {
                let lock = version.map(|version| version.metadata.lock).unwrap_or_default();
                let disclosed = [
                    Some(Action::GetObjectVersionForReplication),
                    lock.retention.map(|_| Action::GetObjectRetention),
                    lock.legal_hold.map(|_| Action::GetObjectLegalHold),
                ];
                !disclosed.into_iter().flatten().any(|action| request.denies(action))
                    && [Action::GetObject, Action::GetObjectVersion].into_iter().all(|action| {
                        match request.decide(Right::from(action), version) {
                            Decision::Allowed => true,
                            Decision::Depends => version.is_none(),
                            Decision::Denied => false,
                        }
                    })
            })
        })
    }

    /// One of the two actions must be allowed, and neither denied.
    pub fn may_read_tags(&self, version: &VersionInfo) -> bool {
        self.decide(Operation::GetObjectTagging, &version.key, Some(version), |request| {
            request.is_none_or(|request| {
                let actions = [Action::GetObjectTagging, Action::GetObjectVersionTagging];
                actions.iter().any(|action| request.decide(*action, Some(version)) == Decision::Allowed)
                    && actions.iter().all(|action| request.denial(*action, Some(version)) == Known::No)
            })
        })
    }

    /// For a destination in this cluster.
    pub fn admit(
        &self,
        key: &ObjectKey,
        message: (&mut Message, Option<&Envelope>),
        existing: Option<&VersionInfo>,
    ) -> S3Result<Terms> {
        self.decide(Operation::PutReplica, key, None, |request| {
            admission::admit(&self.bucket, request, message, existing, self.now)
        })
    }
}
