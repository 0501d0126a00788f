//! Explains a decision: which statements match a request, and which rule decides.
//!
//! The outcome comes from the functions that decide real requests.

use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags, Sender, View, version_actions},
    action::{Action, FAN_OUT, HISTORY, Level},
    admin_action, administration,
    auth::{AuthMode, Identity},
    connection::Security,
    error::{S3Error, denied},
    policy::{Context, Known, Matched, Policy, PolicyOf, Principal, Question},
    replication::admission,
    settings::{Ownership, SettingsCache},
    table::{Operation, TABLE},
    target::Query,
};
use ashlar_proto::admin;
use ashlar_types::{
    BucketName, ObjectKey, Timestamp, VersionInfo,
    identity::Credentials,
    service::{BucketInfo, BucketSettings},
};
use http::HeaderMap;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::{net::IpAddr, sync::Arc};

/// A request without optional headers.
#[derive(Debug)]
pub struct Example {
    pub credentials: Credentials,
    pub is_root: bool,
    /// `s3:GetObject`, `GetObject` or `admin:Status`.
    pub action: String,
    pub bucket_name: Option<BucketName>,
    /// The object key, or the prefix of a listing.
    pub key: String,
    /// `None`: it does not exist.
    pub bucket: Option<(BucketInfo, BucketSettings)>,
    pub client: Option<IpAddr>,
    pub is_tls: bool,
    pub now: Timestamp,
}

#[derive(Debug)]
pub struct Explanation {
    /// `Unknown`: it depends on the object or the request's body.
    pub allowed: Known,
    pub reason: String,
    /// Each with the name of its policy.
    pub statements: Vec<(String, Matched)>,
}

const OF_BUCKET: &str = "the bucket policy";
const OF_LIMIT: &str = "the service account's policy";

/// The error says what is wrong with the example.
pub fn explain(example: Example) -> Result<Explanation, String> {
    let Example { credentials, is_root, action, bucket_name, key, bucket, client, is_tls, now } = example;
    let identity = Identity::of_key(credentials, AuthMode::Header, now);
    let parse =
        |text: &String| Policy::parse(text, PolicyOf::User).map(Arc::new).map_err(|error| error.to_string());
    let policies = identity.parsed_policies(|policy| parse(&policy.text))?;
    let limits = identity.scope.limits.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    let security = if is_tls { Security::Tls13 } else { Security::None };
    let has_limits = !limits.is_empty();

    if admin_action::is_one(&action) {
        let rule =
            admin::METHODS.iter().find(|rule| admin_action::named(rule.name).eq_ignore_ascii_case(&action));
        let rule = rule.ok_or_else(|| format!("there is no action {action}"))?;
        let method = rule.name;
        let sender = Sender { identity: &identity, client, security, now };
        let allowed = if rule.right == admin::Right::Root {
            Known::from(is_root && !has_limits)
        } else {
            administration::verdict(sender, (!is_root).then_some(&policies[..]), &limits, method).permits()
        };
        let mut statements = Vec::new();
        for other in [rule.covered_by, rule.denied_with, Some(method)].into_iter().flatten() {
            let found = matching(
                &identity,
                (&policies, None, &limits),
                &admin_action::named(other),
                admin_action::RESOURCE,
                &sender,
            );
            let counts = |found: &Matched| found.denies || rule.denied_with != Some(other);
            statements.extend(found.into_iter().filter(|(_, found)| counts(found)));
        }
        return Ok(conclude(
            allowed,
            statements,
            has_limits,
            "root may call every admin method",
            "no statement allows it",
        ));
    }

    let name = if action.contains(':') { action.clone() } else { format!("s3:{action}") };
    // A fan-out needs the right to upload, and its own.
    let fans_out = name.eq_ignore_ascii_case(FAN_OUT);
    // So does a read of the past: it is explained as a listing of the bucket or a read of the object.
    let view = if name.eq_ignore_ascii_case(HISTORY) { View::Past } else { View::Present };
    let name = match view {
        View::Present if fans_out => Action::PutObject.name(),
        View::Present => &name,
        View::Past | View::Deleted if key.is_empty() => Action::ListBucket.name(),
        View::Past | View::Deleted => Action::GetObject.name(),
    };
    let action =
        Action::ALL.iter().copied().find(|known| known.name().eq_ignore_ascii_case(name)).ok_or_else(
            || {
                let known = Action::ALL.iter().map(|known| known.name()).chain([FAN_OUT, HISTORY]);
                let nearest = known.min_by_key(|known| strsim::damerau_levenshtein(known, name));
                format!("there is no action {name}; the nearest is {}", nearest.unwrap_or_default())
            },
        )?;
    let lists = matches!(action, Action::ListBucket | Action::ListBucketVersions);
    let (name, level) = (action.name(), action.level());
    let object = match (level, &bucket_name) {
        (Level::Service, _) => None,
        (Level::Object, Some(_)) if !key.is_empty() => {
            Some(ObjectKey::parse(&key).map_err(|error| error.to_string())?)
        }
        (Level::Object, _) => {
            return Err(format!("{name} is about an object: give the resource as BUCKET/KEY"));
        }
        (Level::Bucket, Some(_)) if key.is_empty() || lists => None,
        (Level::Bucket, _) => return Err(format!("{name} is about a bucket: give the resource as BUCKET")),
    };
    let bucket = match (bucket, &bucket_name) {
        _ if level == Level::Service || action == Action::CreateBucket => None,
        (Some((info, kept)), _) => {
            let settings = Arc::new(SettingsCache::new(Ownership::default()).read(&info, kept));
            Some(Bucket { info: Arc::new(info), settings, view })
        }
        (None, _) => return Err("no such bucket; `ashlar bucket list` shows the existing buckets".to_owned()),
    };
    let row = TABLE.iter().find(|row| {
        (row.action == action || row.version_action == Some(action))
            && !row.operation.is_preflight()
            && row.method != http::Method::HEAD
    });
    let query =
        if lists { format!("prefix={}", utf8_percent_encode(&key, NON_ALPHANUMERIC)) } else { String::new() };
    let request = Request {
        identity: &identity,
        policies: &policies,
        limits: &limits,
        bucket: bucket.as_ref(),
        key: object.as_ref(),
        operation: row.map_or(Operation::HeadBucket, |row| row.operation),
        version: None,
        key_is_free: false,
        is_initiator: false,
        headers: &HeaderMap::new(),
        query: &Query::parse(&query).map_err(|error| error.message)?,
        tags: RequestTags::InHeaders,
        origin: Origin::Request,
        client,
        security,
        now,
        writers_overwrite: false,
    };
    let resource = match &bucket_name {
        Some(bucket) if action == Action::CreateBucket => format!("arn:aws:s3:::{bucket}"),
        Some(_) | None => request.resource(),
    };
    let allowed = match request.decide_about(action.into(), &resource, None, None) {
        Decision::Allowed => Known::Yes,
        Decision::Denied => Known::No,
        Decision::Depends => Known::Unknown,
    };
    let explanation = request.explain(allowed, action, &resource, None);
    if fans_out && allowed != Known::No && !request.may_fan_out() {
        let reason = format!("no policy of the user allows {FAN_OUT} by name, or a statement denies it");
        return Ok(Explanation { allowed: Known::No, reason, statements: Vec::new() });
    }
    if matches!(action, Action::ReplicateObject | Action::ReplicateDelete) {
        match (admission::check_store(&request, action == Action::ReplicateDelete), allowed) {
            (Err(why), Known::Yes) => {
                return Ok(Explanation { allowed: Known::No, reason: why.message, ..explanation });
            }
            (Ok(()), Known::No) => {
                let reason =
                    "a policy allows s3:ReplicateObject by name, and nothing denies delete markers".into();
                return Ok(Explanation { allowed: Known::Yes, reason, ..explanation });
            }
            _ => {}
        }
    }
    Ok(explanation)
}

impl Request<'_> {
    /// The error for a denied action, with the deciding statement as its reason.
    pub(crate) fn refusal(&self, action: Action, resource: &str, object: Option<&VersionInfo>) -> S3Error {
        denied().because(format!(
            "{}: {}",
            action.name(),
            self.explain(Known::No, action, resource, object).reason
        ))
    }

    /// The reason for a refused read of the past, unless a Deny or the rights of the present explain it.
    fn why_not_past(&self, action: Action, resource: &str, object: Option<&VersionInfo>) -> Option<String> {
        let verdict = self.past_verdict(action, resource, object, None);
        if verdict.denied == Known::Yes || self.denial(action, object) == Known::Yes {
            None
        } else if self.is_stranger_to_deleted() {
            Some("the bucket is deleted, so only its last bucket policy can allow it".to_owned())
        } else if verdict.allowed == Known::Yes {
            Some(format!("{HISTORY} is allowed, but {} is not", action.name()))
        } else if self.limits.is_empty() {
            Some(format!("no policy allows {HISTORY} by name"))
        } else {
            Some(format!("the user needs {HISTORY}, and {OF_LIMIT} must allow it by name"))
        }
    }

    fn explain(
        &self,
        allowed: Known,
        action: Action,
        resource: &str,
        object: Option<&VersionInfo>,
    ) -> Explanation {
        let policies =
            (self.policies, self.bucket.and_then(|bucket| bucket.settings.policy()?.ok()), self.limits);
        let mut statements =
            matching(self.identity, policies, action.name(), resource, &self.context(action, object));
        if self.is_shut_out() {
            return Explanation {
                allowed,
                reason: "the bucket was deleted on the primary site".to_owned(),
                statements,
            };
        }
        if self.reads_past() {
            let of_bucket = Request { key: None, ..*self }.resource();
            let of_versions = version_actions(action).map(|other| (other.name(), other, resource));
            for (name, action, resource) in
                of_versions.chain([(HISTORY, action, resource), (HISTORY, action, &of_bucket)])
            {
                for found in matching(self.identity, policies, name, resource, &self.context(action, object))
                {
                    if (found.1.denies || name == HISTORY) && !statements.contains(&found) {
                        statements.push(found);
                    }
                }
            }
            if let Some(reason) = self.why_not_past(action, resource, object).filter(|_| allowed == Known::No)
            {
                return Explanation { allowed, reason, statements };
            }
        }
        let (granted, refused) = match (self.has_default_rights(), self.bucket) {
            (true, None) => {
                ("a user without policies may create buckets and list their own", "no statement allows it")
            }
            (true, Some(_)) if self.owns_bucket() => {
                ("the user has no policies and owns the bucket", "no statement allows it")
            }
            (true, Some(_)) => {
                ("an ACL grants it", "no statement allows it, and the user does not own the bucket")
            }
            _ if self.identity.is_anonymous() => (
                "a public ACL grants it",
                "the request is not signed, and no statement allows it to everybody",
            ),
            (false, _) => (
                "a public ACL grants it",
                "no statement allows it, and this user gets nothing from ownership",
            ),
        };
        conclude(allowed, statements, !self.limits.is_empty(), granted, refused)
    }
}

/// The matching statements of the user's policies, the bucket policy and the limiting policies.
fn matching(
    identity: &Identity,
    (policies, of_bucket, limits): (&[Arc<Policy>], Option<&Policy>, &[Arc<Policy>]),
    action: &str,
    resource: &str,
    context: &dyn Context,
) -> Vec<(String, Matched)> {
    let principal =
        if identity.is_anonymous() { Principal::Anonymous } else { Principal::User(&identity.user.id) };
    let question = Question { principal, action, resource, context };
    let names = identity
        .policies
        .iter()
        .chain(&identity.scope.denies)
        .map(|policy| format!("policy {}", policy.name));
    let all = names
        .zip(policies.iter().map(|policy| &**policy))
        .chain(of_bucket.map(|policy| (OF_BUCKET.to_owned(), policy)))
        .chain(limits.iter().map(|policy| (OF_LIMIT.to_owned(), &**policy)));
    all.flat_map(|(name, policy)| {
        policy.matching(&question).into_iter().map(move |found| (name.clone(), found))
    })
    .collect()
}

/// `granted` and `refused` are the reasons where no statement decides.
fn conclude(
    allowed: Known,
    statements: Vec<(String, Matched)>,
    has_limits: bool,
    granted: &str,
    refused: &str,
) -> Explanation {
    let first = |denies: bool, is_meant: &dyn Fn(&str) -> bool| {
        let mut applying =
            statements.iter().filter(|(_, found)| found.applies == Known::Yes && found.denies == denies);
        applying.find(|(policy, _)| is_meant(policy)).map(|(policy, found)| {
            let sid = found.sid.as_ref().map(|sid| format!(" ({sid})")).unwrap_or_default();
            format!(
                "statement {}{sid} of {policy} {} it",
                found.statement,
                if denies { "denies" } else { "allows" }
            )
        })
    };
    let allowing = first(false, &|policy| policy != OF_LIMIT);
    let reason = match allowed {
        Known::Yes => allowing.unwrap_or_else(|| granted.to_owned()),
        Known::Unknown => "it depends on the object's owner, ACL or tags".to_owned(),
        Known::No => first(true, &|_| true).unwrap_or_else(|| match allowing {
            _ if has_limits && first(false, &|policy| policy == OF_LIMIT).is_none() => {
                format!("{OF_LIMIT} does not allow it")
            }
            Some(allowing) => {
                format!("{allowing}, but only its owner may do this, or public access is blocked")
            }
            None => refused.to_owned(),
        }),
    };
    Explanation { allowed, reason, statements }
}
