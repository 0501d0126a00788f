//! What the author of a replication may do in a bucket, decided like a request of that user.

use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags, Right},
    action::Action,
    auth::{AuthMode, Identity},
    connection::Security,
    policy::{Policy, PolicyOf},
    settings::{Ownership, SettingsCache},
    table::Operation,
    target::Query,
};
use ashlar_types::{
    ObjectKey, RetentionPeriod, SealWith, Timestamp, VersionInfo,
    identity::Credentials,
    replication::Grants,
    service::{BucketInfo, BucketSettings},
};
use http::HeaderMap;
use std::sync::Arc;

/// What a destination allows a sender for one key, and what it adds to replicas.
#[derive(Clone, Debug)]
pub struct Terms {
    pub grants: Grants,
    pub takes_markers: bool,
    pub takes_customer_keys: bool,
    pub has_object_lock: bool,
    pub has_foreign_ids: bool,
    pub period: Option<RetentionPeriod>,
    pub seal: Option<SealWith>,
}

impl Terms {
    /// Without a request: for an operator.
    pub(crate) fn new(bucket: &Bucket, request: Option<&Request<'_>>, now: Timestamp) -> Self {
        let may = |action| request.is_none_or(|request| request.decide(action, None) == Decision::Allowed);
        let lock = bucket.settings.object_lock();
        Self {
            grants: Grants {
                shorten_governance: may(Action::BypassGovernanceRetention),
                lift_hold: may(Action::PutObjectLegalHold),
            },
            takes_markers: request.is_none_or(|request| !request.denies(Action::ReplicateDelete)),
            takes_customer_keys: !bucket.settings.blocks_customer_keys(),
            has_object_lock: lock.is_some(),
            has_foreign_ids: bucket.settings.has_foreign_ids(),
            period: lock.and_then(|lock| lock.period(now)),
            seal: bucket.settings.encryption().cloned(),
        }
    }
}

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
    /// `None` if a policy of the user cannot be read.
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
                let policies =
                    identity.policies.iter().map(|policy| parse(&policy.text)).collect::<Option<_>>()?;
                let limits = identity.scope.limits.iter().map(parse).collect::<Option<_>>()?;
                Some(User { identity, policies, limits })
            }
        };
        let settings = Arc::new(SettingsCache::new(Ownership::default()).read(&info, kept));
        Some(Self { bucket: Bucket { info: Arc::new(info), settings }, user, now })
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
            version: None,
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
        self.decide(Operation::GetObject, key, |request| {
            request.is_none_or(|request| {
                [Action::GetObject, Action::GetObjectVersion].into_iter().all(|action| {
                    match request.decide(Right::from(action), version) {
                        Decision::Allowed => true,
                        Decision::Depends => version.is_none(),
                        Decision::Denied => false,
                    }
                })
            })
        })
    }

    /// `None`: the user may not replicate to this key.
    pub fn terms(&self, key: &ObjectKey) -> Option<Terms> {
        self.decide(Operation::PutReplica, key, |request| {
            let is_allowed = request
                .is_none_or(|request| request.decide(Action::ReplicateObject, None) == Decision::Allowed);
            is_allowed.then(|| Terms::new(&self.bucket, request, self.now))
        })
    }
}
