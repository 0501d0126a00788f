//! Rights of replication, listeners and fan-outs, which do by one action what others do by several.
//!
//! A wildcard or ownership gives such an action only together with the ordinary ones. A policy that names it gives
//! it alone, so that a replica can be read-only. Only its name gives the action of fan-outs.

use super::{Decision, Request, RequestContext};
use crate::{
    action::{Action, FAN_OUT, Level},
    headers::SITE,
    policy::{Context, Known, Policy, Principal, Question, Values, Verdict},
    table::Operation,
};
use ashlar_types::{
    VersionInfo,
    identity::ROOT_USER,
    service::{LEFT_OVER, PAIR_ID},
};

impl Request<'_> {
    /// Whether the paired site replicates or compares a bucket, which no policy of a user may prevent. It signs with an
    /// unrestricted key of root, which could also obtain the keys of the bucket's owner.
    pub(crate) fn is_of_pair(&self) -> bool {
        use Operation::*;
        self.bucket.is_some_and(|bucket| bucket.settings.document(PAIR_ID).is_some())
            && !self.reads_past()
            && self.headers.contains_key(SITE)
            && self.identity.user.id == ROOT_USER
            && self.identity.mode == crate::auth::AuthMode::Header
            && self.limits.is_empty()
            && self.identity.scope.expires.is_none()
            && matches!(
                self.operation,
                PutReplica
                    | ListObjectVersions
                    | GetObject
                    | HeadObject
                    | GetObjectTagging
                    | GetObjectRetention
                    | GetObjectLegalHold
                    | GetBucketLifecycleConfiguration
            )
    }

    /// Whether the bucket is another user's, and was deleted on the primary site. Its own policy may be outdated, and those
    /// of users may mean a new bucket of its name.
    pub(crate) fn is_shut_out(&self) -> bool {
        self.bucket.is_some_and(|bucket| bucket.settings.document(LEFT_OVER).is_some())
            && !self.owns_bucket()
            && self.identity.user.id != ROOT_USER
    }

    /// Whether `action` is allowed by name, and therefore does not need `ordinary`.
    pub(crate) fn is_granted_by_name(&self, action: Action, ordinary: Action) -> bool {
        let key = self.key.filter(|_| action.level() == Level::Object);
        if (Request { key, ..*self }).decide(action, None) != Decision::Allowed {
            return false;
        }
        let resource = self.resource();
        let [of_action, of_ordinary] = [action, ordinary].map(|action| RequestContext {
            request: self,
            action,
            object: None,
            prefix: None,
        });
        let of_bucket = Request { key: None, ..*self }.resource();
        let resource = |action: Action| if action.level() == Level::Object { &resource } else { &of_bucket };
        let (asked, ordinary) =
            (self.question(&of_action, resource(action)), self.question(&of_ordinary, resource(ordinary)));
        let names = |policy: &Policy| policy.allows_by_name(&asked);
        let by_bucket = self.bucket.is_some_and(|bucket| {
            // Users who can write the bucket's policy must not lift their own Denies with it.
            let is_own_exception =
                Verdict::of_any(self.policies, &ordinary).denied != Known::No && self.user_may_write_policy();
            matches!(bucket.settings.policy(), Some(Ok(policy)) if names(policy))
                && self.bucket_verdict(bucket, action, &asked).allowed == Known::Yes
                && !is_own_exception
        });
        // The policy of a session or service account grants nothing, and its wildcards narrow like any other.
        let keeps = |limit: &Policy| names(limit) || limit.evaluate(&ordinary).permits() == Known::Yes;
        (by_bucket || self.policies.iter().any(|policy| names(policy)))
            && self.limits.iter().all(|limit| keeps(limit))
    }

    /// Whether a form may write the request's key by a list that its signer did not sign. Only a policy of the user can
    /// allow that: the owner of a bucket must not widen the forms of others.
    pub(crate) fn may_fan_out(&self) -> bool {
        let (action, resource) = (Action::PutObject, self.resource());
        let context = RequestContext { request: self, action, object: None, prefix: None };
        let question = Question { action: FAN_OUT, ..self.question(&context, &resource) };
        let of_bucket =
            self.bucket.map_or(Verdict::SILENT, |bucket| self.bucket_verdict(bucket, action, &question));
        self.policies.iter().any(|policy| policy.allows_by_name(&question))
            && Verdict::of_any(self.policies, &question).and(of_bucket).denied == Known::No
            && Verdict::of_limits(self.limits, &question).permits() == Known::Yes
    }

    /// Under any conditions. The user chooses those of a request, and the policies of sessions and of the bucket.
    fn user_may_write_policy(&self) -> bool {
        struct Any;

        impl Context for Any {
            fn values(&self, _: &str) -> Values<'_> {
                Values::Unknown
            }
        }
        let question = Question {
            principal: Principal::User(&self.identity.user.id),
            action: Action::PutBucketPolicy.name(),
            resource: &Request { key: None, ..*self }.resource(),
            context: &Any,
        };
        self.owns_bucket() || Verdict::of_any(self.policies, &question).permits() != Known::No
    }

    /// Whether a policy explicitly denies an action. For `ListBucket`, that is listing the request's key.
    pub(crate) fn denial(&self, action: Action, object: Option<&VersionInfo>) -> Known {
        let lists = action == Action::ListBucket;
        let prefix = lists.then(|| self.key.map_or("", |key| key.as_str()));
        let resource = Request { key: self.key.filter(|_| !lists), ..*self }.resource();
        let [of_user, of_bucket, of_limits] =
            self.verdicts(&RequestContext { request: self, action, object, prefix }, &resource);
        of_user.and(of_bucket).and(of_limits).denied
    }
}
