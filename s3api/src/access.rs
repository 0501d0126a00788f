//! Authorisation. Denies by default.
//!
//! One pure function combines everything that decides a request: user policies, the bucket policy, ownership,
//! ACLs and the public access block. It runs before the body is read and before any condition is evaluated,
//! so that a refusal reveals nothing about the bucket's contents.
//!
//! The order:
//!  1. a Deny in any policy is final, except for the bucket owner's right to fix the bucket policy;
//!  2. an Allow in a user policy or the bucket policy is enough;
//!  3. a user without policies may do everything with what they own; policies replace that default;
//!  4. the initiator of an upload may list its parts and abort it;
//!  5. ACL grants apply where ACLs are enabled;
//!  6. in every case, each policy of a session or service account must also allow the request.
//!
//! ACLs do not apply to a bucket's past, and `past` must also allow the request.

mod context;
mod indirect;
mod past;
mod sender;

#[cfg(test)]
mod cases;
#[cfg(test)]
mod tests;

pub(crate) use context::{Begun, Origin, RequestTags};
pub(crate) use past::{View, version_actions};
pub(crate) use sender::Sender;

use crate::{
    acl,
    action::{AclRight, Action},
    auth::Identity,
    connection::Security,
    error::{S3Result, denied},
    headers::{condition, has, lock, metadata, text},
    policy::{Context, Known, Policy, Principal, Question, Values, Verdict},
    settings::{Ownership, RequestPayment, Settings},
    table::{Operation, When},
    target::Query,
};
use ashlar_types::{
    Acl, BucketName, Bypass, Grantee, ObjectKey, Permission, Timestamp, VersionInfo, VersionUid,
    service::BucketInfo,
};
use context::RequestContext;
use http::HeaderMap;
use std::{net::IpAddr, sync::Arc};

/// Proof that a request was allowed; nothing outside this module makes one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permit {
    /// The version that it was judged by. Another one needs another look.
    pub(crate) judged_by: Option<VersionUid>,
    /// Whether the handler decides again when it has read the body. Until then, the request is not charged.
    pub(crate) is_provisional: bool,
}

/// A bucket with what was set for it.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    pub(crate) info: Arc<BucketInfo>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) view: View,
}

impl Bucket {
    fn ownership(&self) -> Ownership {
        if self.view == View::Present { self.settings.ownership() } else { Ownership::BucketOwnerEnforced }
    }
}

/// A right that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Right {
    /// What policies have to allow.
    pub(crate) action: Action,
    /// A caller allowed this action by ownership or an ACL may also do `action` as part of it.
    pub(crate) as_part_of: Action,
}

impl From<Action> for Right {
    fn from(action: Action) -> Self {
        Self { action, as_part_of: action }
    }
}

/// All that decides but the object itself.
pub(crate) struct Request<'a> {
    pub(crate) identity: &'a Identity,
    /// Of the user.
    pub(crate) policies: &'a [Arc<Policy>],
    /// Of the session or service account.
    pub(crate) limits: &'a [Arc<Policy>],
    pub(crate) bucket: Option<&'a Bucket>,
    pub(crate) key: Option<&'a ObjectKey>,
    pub(crate) operation: Operation,
    /// The version that is named, as the request has it.
    pub(crate) version: Option<&'a str>,
    /// Nothing is at the key, as was looked up: there are no tags to wait for.
    pub(crate) key_is_free: bool,
    /// The sender began the upload that the request names, as was looked up.
    pub(crate) is_initiator: bool,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) query: &'a Query,
    pub(crate) tags: RequestTags<'a>,
    pub(crate) origin: Origin<'a>,
    pub(crate) client: Option<IpAddr>,
    pub(crate) security: Security,
    pub(crate) now: Timestamp,
    /// Whether a right to write into a bucket is one to replace and delete what others wrote there.
    pub(crate) writers_overwrite: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Allowed,
    Denied,
    /// It hangs on the ACL, the owner or the tags of the object, or on tags in the body.
    Depends,
}

/// Checks `x-amz-expected-bucket-owner` and its counterpart for copy sources.
pub(crate) fn check_expected_owner(expected: Option<&str>, bucket: &BucketInfo) -> S3Result<()> {
    match expected {
        Some(expected) if expected != bucket.owner => {
            Err(denied().because("the request expects another owner of the bucket"))
        }
        _ => Ok(()),
    }
}

/// In a Requester Pays bucket, every caller but the owner must agree to pay
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/RequesterPaysBuckets.html>).
pub(crate) fn check_payer(bucket: &Bucket, identity: &Identity, headers: &HeaderMap) -> S3Result<()> {
    let is_owner = !identity.is_anonymous() && identity.user.id == bucket.info.owner;
    if is_owner || bucket.settings.payment() == RequestPayment::BucketOwner {
        return Ok(());
    }
    let agrees =
        text(headers, "x-amz-request-payer")?.is_some_and(|payer| payer.eq_ignore_ascii_case("requester"));
    if agrees && !identity.is_anonymous() {
        Ok(())
    } else {
        Err(denied().because("the bucket needs a signed request with x-amz-request-payer"))
    }
}

impl Request<'_> {
    /// All rights that the operation needs on its resource, its action first.
    pub(crate) fn rights(&self) -> impl Iterator<Item = Right> {
        let row = self.operation.row();
        let named = |action: Action, of_version: Option<Action>| {
            of_version.filter(|_| self.version.is_some()).unwrap_or(action)
        };
        let action = named(row.action, row.version_action);
        let also = row.also_needs.iter().filter(|also| self.needs(also.when));
        let also = also.map(move |also| named(also.action, also.version_action));
        [action].into_iter().chain(also).map(move |needed| Right { action: needed, as_part_of: action })
    }

    fn needs(&self, when: When) -> bool {
        match when {
            When::Always => true,
            When::AclIsSet => {
                let owner = self.bucket.map(|bucket| bucket.info.owner.as_str());
                acl::gives_to_others(
                    self.headers,
                    &[self.identity.user.id.as_str(), owner.unwrap_or_default()],
                )
            }
            When::TagsAreSet => match self.tags {
                // A header that does not parse is refused where it is used.
                RequestTags::InHeaders => self.tags_in_headers().map_or(true, |tags| !tags.is_empty()),
                RequestTags::Are(tags) => !tags.is_empty(),
                RequestTags::InBody => true,
            },
            When::OwnershipIsSet => has(self.headers, "x-amz-object-ownership"),
            When::BucketIsLocked => lock::of_bucket(self.headers).unwrap_or(true),
            When::RetentionIsSet => has(self.headers, lock::MODE) || has(self.headers, lock::UNTIL),
            When::LegalHoldIsSet => has(self.headers, lock::HOLD),
            When::GovernanceIsBypassed => lock::bypass(self.headers) != Ok(Bypass::Nothing),
            When::EtagIsCompared => {
                condition::of_write(self.headers).map_or(true, |asked| condition::compares_etags(&asked))
            }
        }
    }

    /// Whether a copy has the tags of its source. Those that the request names mean nothing then.
    pub(crate) fn copies_tags(&self) -> bool {
        let replaces = matches!(text(self.headers, "x-amz-tagging-directive"), Ok(Some("REPLACE")));
        self.operation == Operation::CopyObject && !replaces
    }

    /// `x-amz-tagging`, where the operation gives these tags to an object.
    fn tags_in_headers(&self) -> S3Result<Vec<(String, String)>> {
        let also_needs = self.operation.row().also_needs;
        let sets_tags = also_needs.iter().any(|also| also.action == Action::PutObjectTagging);
        if sets_tags && !self.copies_tags() { metadata::tags(self.headers) } else { Ok(Vec::new()) }
    }

    /// To read the object, as a part of what is asked.
    pub(crate) fn to_read(&self) -> Right {
        let row = self.operation.row();
        match self.version {
            None => Right { action: Action::GetObject, as_part_of: row.action },
            Some(_) => Right {
                action: Action::GetObjectVersion,
                as_part_of: row.version_action.unwrap_or(row.action),
            },
        }
    }

    /// The right to read the object's tags. Read access through ownership or an ACL includes it.
    pub(crate) fn to_read_tags(&self) -> Right {
        match self.version {
            None => Right { action: Action::GetObjectTagging, as_part_of: Action::GetObject },
            Some(_) => {
                Right { action: Action::GetObjectVersionTagging, as_part_of: Action::GetObjectVersion }
            }
        }
    }

    /// To see how long the object is kept, as a part of reading it.
    pub(crate) fn to_see_locks(&self) -> [Right; 2] {
        let as_part_of = self.to_read().action;
        [Action::GetObjectRetention, Action::GetObjectLegalHold].map(|action| Right { action, as_part_of })
    }

    /// The condition keys as a policy sees them where it allows or denies an action.
    pub(crate) fn context<'a>(
        &'a self,
        action: Action,
        object: Option<&'a VersionInfo>,
    ) -> impl Context + 'a {
        RequestContext { request: self, action, object, prefix: None }
    }

    /// `object`: the version that the request is about, where it was looked up.
    pub(crate) fn decide(&self, right: impl Into<Right>, object: Option<&VersionInfo>) -> Decision {
        self.decide_about(right.into(), &self.resource(), object, None)
    }

    /// Whether a policy denies an action, which may be another one than the request needs.
    pub(crate) fn denies(&self, action: Action) -> bool {
        self.denial(action, None) != Known::No
    }

    pub(crate) fn resource(&self) -> String {
        match (self.bucket, self.key) {
            (None, _) => "arn:aws:s3:::*".to_owned(),
            (Some(bucket), None) => format!("arn:aws:s3:::{}", bucket.info.name),
            (Some(bucket), Some(key)) => format!("arn:aws:s3:::{}/{key}", bucket.info.name),
        }
    }

    /// For a bucket of a name that may still be free; the directory refuses names that are taken.
    pub(crate) fn permit_to_create(&self, name: &BucketName) -> S3Result<Permit> {
        let resource = format!("arn:aws:s3:::{name}");
        match self
            .rights()
            .find(|right| self.decide_about(*right, &resource, None, None) != Decision::Allowed)
        {
            Some(right) => Err(self.refusal(right.action, &resource, None)),
            None => Ok(Permit { judged_by: None, is_provisional: false }),
        }
    }

    /// `prefix`: what a list would be asked for, where the question is not about the request itself.
    pub(crate) fn decide_about(
        &self,
        right: Right,
        resource: &str,
        object: Option<&VersionInfo>,
        prefix: Option<&str>,
    ) -> Decision {
        if self.is_of_pair() {
            return Decision::Allowed;
        }
        if self.is_shut_out() {
            return Decision::Denied;
        }
        let Right { action, as_part_of } = right;
        let context = RequestContext { request: self, action, object, prefix };
        let [of_user, of_bucket, of_limits] = self.verdicts(&context, resource);
        let mut within_limits = of_limits.permits();
        if self.reads_past() {
            within_limits = within_limits.min(self.past_verdict(action, resource, object, prefix).permits());
        }
        if within_limits == Known::No {
            return Decision::Denied;
        }

        let mends = action.mends_the_policy() && self.owns_bucket() && of_user.denied == Known::No;
        let verdict = of_user.and(of_bucket);
        match verdict.denied {
            _ if mends => {}
            Known::Yes => return Decision::Denied,
            Known::Unknown => return Decision::Depends,
            Known::No => {}
        }
        let otherwise = match (self.owns(as_part_of, object), self.granted(as_part_of, object)) {
            (Known::Yes, _) | (_, Known::Yes) => Known::Yes,
            (Known::Unknown, _) | (_, Known::Unknown) => Known::Unknown,
            (Known::No, Known::No) => Known::No,
        };
        match verdict.allowed.max(otherwise).min(within_limits) {
            Known::Yes => Decision::Allowed,
            Known::Unknown => Decision::Depends,
            Known::No => Decision::Denied,
        }
    }

    fn question<'a>(&'a self, context: &'a RequestContext<'_>, resource: &'a str) -> Question<'a> {
        let principal = if self.identity.is_anonymous() {
            Principal::Anonymous
        } else {
            Principal::User(&self.identity.user.id)
        };
        Question { principal, action: context.action.name(), resource, context }
    }

    /// The verdicts of the user's policies, the bucket policy, and the policies that limit the credentials.
    fn verdicts(&self, context: &RequestContext<'_>, resource: &str) -> [Verdict; 3] {
        self.verdicts_on(context.action, &self.question(context, resource))
    }

    fn verdicts_on(&self, action: Action, question: &Question<'_>) -> [Verdict; 3] {
        let mut of_user = Verdict::of_any(self.policies, question);
        if self.is_stranger_to_deleted() {
            of_user.allowed = Known::No;
        }
        let of_bucket =
            self.bucket.map_or(Verdict::SILENT, |bucket| self.bucket_verdict(bucket, action, question));
        [of_user, of_bucket, Verdict::of_limits(self.limits, question)]
    }

    fn bucket_verdict(&self, bucket: &Bucket, action: Action, question: &Question<'_>) -> Verdict {
        let Some(policy) = bucket.settings.policy() else { return Verdict::SILENT };
        let Ok(policy) = policy else {
            // What it forbids is not known.
            return Verdict { denied: Known::Yes, allowed: Known::No };
        };
        let verdict = policy.evaluate(question);
        // A caller who could replace the policy could take over the whole bucket.
        let is_the_owners = action.mends_the_policy() && !self.owns_bucket();
        let blocked = is_the_owners
            || action.needs_a_signature() && self.identity.is_anonymous()
            || bucket.settings.public_access().restrict_public_buckets
                && !self.owns_bucket()
                && policy.is_public();
        if blocked { Verdict { allowed: Known::No, ..verdict } } else { verdict }
    }

    /// Whether ownership and ACL grants to the user count.
    pub(crate) fn has_default_rights(&self) -> bool {
        !self.identity.is_anonymous() && self.policies.is_empty() && !self.identity.scope.restricted
    }

    /// Whether the user's policies allow listing the bucket, at least below some prefix.
    pub(crate) fn can_use(&self, bucket: &BucketName) -> bool {
        struct AnyListing<'a>(RequestContext<'a>);

        impl Context for AnyListing<'_> {
            fn values(&self, key: &str) -> Values<'_> {
                let is_of_listing = matches!(key, "s3:prefix" | "s3:delimiter" | "s3:max-keys");
                if is_of_listing { Values::Unknown } else { self.0.values(key) }
            }
        }
        let action = Action::ListBucket;
        let question = Question {
            principal: Principal::User(&self.identity.user.id),
            action: action.name(),
            resource: &format!("arn:aws:s3:::{bucket}"),
            context: &AnyListing(RequestContext { request: self, action, object: None, prefix: None }),
        };
        let of_limits = Verdict::of_limits(self.limits, &question);
        Verdict::of_any(self.policies, &question).permits().min(of_limits.permits()) != Known::No
    }

    pub(crate) fn owns_bucket(&self) -> bool {
        !self.identity.is_anonymous()
            && self.bucket.is_some_and(|bucket| bucket.info.owner == self.identity.user.id)
    }

    /// The right that comes from owning the action's resource.
    fn owns(&self, action: Action, object: Option<&VersionInfo>) -> Known {
        if !self.has_default_rights() {
            return Known::No;
        }
        let Some(bucket) = self.bucket else {
            // One's own list, and a name that is still free.
            return matches!(action, Action::ListAllMyBuckets | Action::CreateBucket).into();
        };
        match (action.acl_right(), bucket.ownership()) {
            (AclRight::Object(_), Ownership::ObjectWriter | Ownership::BucketOwnerPreferred) => {
                match object {
                    Some(object) => (object.metadata.owner == self.identity.user.id).into(),
                    None => Known::Unknown,
                }
            }
            _ => self.owns_bucket().into(),
        }
    }

    fn granted(&self, action: Action, object: Option<&VersionInfo>) -> Known {
        if self.is_initiator && action.is_the_initiators() {
            return Known::Yes;
        }
        let Some(bucket) = self.bucket else { return Known::No };
        if bucket.ownership() == Ownership::BucketOwnerEnforced {
            return Known::No;
        }
        match (action.acl_right(), object) {
            (AclRight::None, _) => Known::No,
            (AclRight::Bucket(Permission::Write), _) if !self.writers_overwrite => {
                match self.grants(bucket, bucket.settings.acl(), Permission::Write) {
                    true => self.may_replace(action, object),
                    false => Known::No,
                }
            }
            (AclRight::Bucket(wanted), _) => self.grants(bucket, bucket.settings.acl(), wanted).into(),
            (AclRight::Object(wanted), Some(object)) => {
                self.grants(bucket, &object.metadata.acl, wanted).into()
            }
            (AclRight::Object(_), None) => Known::Unknown,
        }
    }

    /// Write access to a bucket allows creating objects; an existing object belongs to its writer
    /// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#permissions>).
    fn may_replace(&self, action: Action, object: Option<&VersionInfo>) -> Known {
        if action.is_the_initiators() {
            return Known::No;
        }
        match object {
            _ if self.key_is_free => Known::Yes,
            // All anonymous writers are one owner, whose id no user can have.
            Some(object) => (object.metadata.owner == self.identity.user.id).into(),
            None => Known::Unknown,
        }
    }

    fn grants(&self, bucket: &Bucket, acl: &Acl, wanted: Permission) -> bool {
        let public = !bucket.settings.public_access().ignore_public_acls;
        acl.grants().iter().any(|grant| {
            let meant = match &grant.grantee {
                Grantee::AllUsers => public,
                Grantee::AuthenticatedUsers => public && !self.identity.is_anonymous(),
                Grantee::User(id) => self.has_default_rights() && *id == self.identity.user.id,
                Grantee::LogDelivery => false,
            };
            meant && grant.permission.includes(wanted)
        })
    }

    /// Whether the caller may learn that a key is missing: listing its prefix would reveal that too.
    pub(crate) fn may_list(&self) -> bool {
        let Some(bucket) = self.bucket else { return false };
        let resource = format!("arn:aws:s3:::{}", bucket.info.name);
        let prefix = Some(self.key.map_or("", |key| key.as_str()));
        self.decide_about(Action::ListBucket.into(), &resource, None, prefix) == Decision::Allowed
    }

    /// Whether any key could be deleted, which decides if the list of a DeleteObjects is read at all.
    pub(crate) fn may_delete_something(&self) -> bool {
        let has_policy = |bucket: &Bucket| bucket.settings.policy().is_some();
        !self.policies.is_empty()
            || self.bucket.is_some_and(has_policy)
            || self.decide(Action::DeleteObject, None) != Decision::Denied
    }

    /// The permit for all of some rights, where `object` is all that there is to know. `None`: that is not enough.
    pub(crate) fn permit(&self, rights: &[Right], object: Option<&VersionInfo>) -> S3Result<Option<Permit>> {
        let mut permit = Some(Permit { judged_by: object.map(|object| object.uid), is_provisional: false });
        for right in rights {
            match self.decide(*right, object) {
                Decision::Allowed => {}
                Decision::Denied => return Err(self.refusal(right.action, &self.resource(), object)),
                Decision::Depends => permit = None,
            }
        }
        Ok(permit)
    }
}

impl Permit {
    /// For an action whose last word is spoken by its handler, when the body was read.
    pub(crate) fn provisional(object: &VersionInfo) -> Self {
        Self { judged_by: Some(object.uid), is_provisional: true }
    }

    /// For requests that need no permit: each outcome is authorised separately, or nothing is revealed.
    pub(crate) fn of_nothing() -> Self {
        Self { judged_by: None, is_provisional: true }
    }
}
