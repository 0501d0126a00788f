//! A request to try policies with, as a sender would make it.

use super::before::Before;
use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags, Right, View},
    action::Action,
    auth::{ANONYMOUS_USER_ID, AuthMode, Identity},
    condition_key::{ConditionKey, reads_header},
    connection::Security,
    http_date,
    policy::{Context, Known, Policy, Principal, Question, Values},
    settings::Settings,
    table::{Operation, Row, Selector, When},
    target::Query,
};
use ashlar_types::{
    BucketId, BucketName, ETag, ETagPolicy, GroupId, ObjectKey, ObjectMetadata, Revision, Timestamp,
    VersionId, VersionInfo, VersionUid,
    service::{BucketInfo, User},
};
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::{fmt, net::IpAddr, sync::Arc, time::Duration};

/// A day in 2026: any time is as good where no policy asks for one.
const NOW: Timestamp = Timestamp(1_767_225_600_000);

type Fields = Vec<(String, String)>;

#[derive(Clone, Debug)]
pub(super) struct Example {
    pub(super) row: &'static Row,
    /// `None`: there is no signature.
    pub(super) user: Option<String>,
    /// Of the bucket.
    pub(super) owner: String,
    /// `None` where the list of buckets is asked for.
    pub(super) bucket: Option<BucketName>,
    pub(super) key: Option<ObjectKey>,
    parameters: Fields,
    headers: Fields,
    /// Of a PutObjectTagging.
    body_tags: Fields,
    object_tags: Fields,
    client: Option<IpAddr>,
    security: Security,
    mode: AuthMode,
    age_ms: u64,
    time: Option<Timestamp>,
}

/// What decides about a request besides itself.
pub(super) struct Rules {
    pub(super) of_user: Vec<Arc<Policy>>,
    pub(super) of_bucket: Arc<Settings>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Allow,
    Deny,
}

/// All statements of one effect that decide together, each as a policy of its own.
pub(super) struct Side {
    pub(super) effect: Effect,
    pub(super) before: Vec<Arc<Policy>>,
    pub(super) now: Vec<Arc<Policy>>,
    /// The same for today's decision. Where they deny, all that they do not deny is allowed.
    pub(super) rules: Rules,
}

/// How statements are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Statements {
    AsBefore,
    AsNow,
}

/// How condition keys are filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    Before,
    Now,
}

/// What became of a condition key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyChange {
    /// There is none for the action.
    Lost(Action),
    Gained,
    Differs,
}

fn set(fields: &mut Fields, name: &str, value: &str) {
    if !fields.iter().any(|(known, _)| known == name) {
        fields.push((name.to_owned(), value.to_owned()));
    }
}

impl Example {
    pub(super) fn new(
        row: &'static Row,
        user: &str,
        owner: &str,
        bucket: Option<BucketName>,
        key: Option<ObjectKey>,
    ) -> Self {
        let mut example = Self {
            row,
            user: Some(user.to_owned()),
            owner: owner.to_owned(),
            bucket,
            key,
            parameters: Fields::new(),
            headers: Fields::new(),
            body_tags: Fields::new(),
            object_tags: Fields::new(),
            client: None,
            security: Security::None,
            mode: AuthMode::Header,
            age_ms: 0,
            time: None,
        };
        for selector in row.selectors {
            match selector {
                Selector::Parameter(name @ ("uploadId" | "partNumber")) => {
                    set(&mut example.parameters, name, "1");
                }
                Selector::Parameter(name) => set(&mut example.parameters, name, ""),
                Selector::Value(name, value) => set(&mut example.parameters, name, value),
                Selector::Header(name) => {
                    let path = example.path();
                    set(&mut example.headers, name, path.trim_start_matches('/'));
                }
            }
        }
        example
    }

    /// Adds what makes the operation need another right.
    pub(super) fn with(&self, when: When) -> Self {
        let mut example = self.clone();
        match when {
            When::Always => {}
            When::AclIsSet => set(&mut example.headers, "x-amz-acl", "public-read"),
            When::TagsAreSet => set(&mut example.headers, "x-amz-tagging", "a=b"),
            When::OwnershipIsSet => set(&mut example.headers, "x-amz-object-ownership", "ObjectWriter"),
            When::EtagIsCompared => set(&mut example.headers, "if-match", "\"0123\""),
            When::BucketIsLocked => set(&mut example.headers, "x-amz-bucket-object-lock-enabled", "true"),
            When::RetentionIsSet => {
                set(&mut example.headers, "x-amz-object-lock-mode", "GOVERNANCE");
                set(&mut example.headers, "x-amz-object-lock-retain-until-date", "2030-01-01T00:00:00Z");
            }
            When::LegalHoldIsSet => set(&mut example.headers, "x-amz-object-lock-legal-hold", "ON"),
            When::GovernanceIsBypassed => {
                set(&mut example.headers, "x-amz-bypass-governance-retention", "true");
            }
        }
        example
    }

    pub(super) fn of_version(&self) -> Self {
        let mut example = self.clone();
        set(&mut example.parameters, "versionId", "null");
        example
    }

    /// A copy of an object that has tags, which go along.
    pub(super) fn of_tagged(&self) -> Self {
        let mut example = self.clone();
        set(&mut example.object_tags, "a", "b");
        example
    }

    /// Gives a condition key a value. Where S3 defines the key for the action, the sender of an ordinary request puts it
    /// into operations only that read it; anywhere else it was put to please a policy.
    pub(super) fn put(&mut self, key: &ConditionKey, value: &str) {
        let operation = self.row.operation;
        let is_out_of_place = !key.is_of(self.row.action);
        let lists = matches!(
            operation,
            Operation::ListObjects | Operation::ListObjectsV2 | Operation::ListObjectVersions
        );
        let mut in_list = |name| {
            if lists || is_out_of_place {
                set(&mut self.parameters, name, value);
            }
        };
        match key {
            ConditionKey::Prefix if self.key.is_none() => in_list("prefix"),
            // It was the key of the object.
            ConditionKey::Prefix => {}
            ConditionKey::Delimiter => in_list("delimiter"),
            ConditionKey::MaxKeys => in_list("max-keys"),
            ConditionKey::VersionId if self.row.parameters.contains(&"versionId") => {
                set(&mut self.parameters, "versionId", value);
            }
            ConditionKey::VersionId | ConditionKey::ObjectCreationOperation => {}
            ConditionKey::RemainingRetentionDays => {
                let until = NOW.plus(Duration::from_hours(24 * value.parse().unwrap_or(0)));
                set(&mut self.headers, "x-amz-object-lock-retain-until-date", &http_date::format_iso(until));
            }
            ConditionKey::ExistingObjectTag(tag) => set(&mut self.object_tags, tag, value),
            ConditionKey::RequestObjectTag(tag) => self.tag(is_out_of_place, tag, value),
            ConditionKey::RequestObjectTagKeys => self.tag(is_out_of_place, value, "b"),
            ConditionKey::Header(name) if reads_header(operation, name) || is_out_of_place => {
                set(&mut self.headers, name, value);
            }
            ConditionKey::Header(_) => {}
            ConditionKey::ContentSha256 => set(&mut self.headers, "x-amz-content-sha256", value),
            ConditionKey::Referer => set(&mut self.headers, "referer", value),
            ConditionKey::UserAgent => set(&mut self.headers, "user-agent", value),
            ConditionKey::CurrentTime => self.time = http_date::parse_iso(value),
            ConditionKey::EpochTime => {
                self.time = value.parse().ok().map(|seconds: u64| Timestamp(seconds.saturating_mul(1000)));
            }
            ConditionKey::PrincipalType if value == "Anonymous" => {
                (self.user, self.mode) = (None, AuthMode::Anonymous);
            }
            // The one who has the policy, or is named in it, is who he is.
            ConditionKey::PrincipalType
            | ConditionKey::PrincipalAccount
            | ConditionKey::PrincipalArn
            | ConditionKey::UserId
            | ConditionKey::UserName
            | ConditionKey::Claim(_)
            | ConditionKey::ResourceAccount
            | ConditionKey::SourceArn
            | ConditionKey::SourceAccount => {}
            ConditionKey::SecureTransport if value == "false" => self.security = Security::None,
            ConditionKey::SecureTransport if self.security == Security::None => {
                self.security = Security::Tls13;
            }
            ConditionKey::SecureTransport => {}
            ConditionKey::TlsVersion => {
                self.security = if value == "1.2" { Security::Tls12 } else { Security::Tls13 };
            }
            ConditionKey::SourceIp => self.client = value.parse().ok(),
            ConditionKey::AuthType if self.user.is_some() => {
                self.mode = match value {
                    "REST-QUERY-STRING" => AuthMode::Presigned,
                    "POST" => AuthMode::Form,
                    _ => AuthMode::Header,
                };
            }
            ConditionKey::SignatureVersion if self.user.is_some() && value == "AWS" => {
                self.mode = AuthMode::HeaderV2;
            }
            ConditionKey::AuthType | ConditionKey::SignatureVersion => {}
            ConditionKey::SignatureAge => self.age_ms = value.parse().unwrap_or(0),
        }
    }

    fn tag(&mut self, is_out_of_place: bool, tag: &str, value: &str) {
        if self.row.operation == Operation::PutObjectTagging {
            set(&mut self.body_tags, tag, value);
        } else if is_out_of_place || self.row.also_needs.iter().any(|also| also.when == When::TagsAreSet) {
            let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
            set(&mut self.headers, "x-amz-tagging", &format!("{}={}", encode(tag), encode(value)));
        }
    }

    fn object(&self) -> Option<VersionInfo> {
        let metadata = ObjectMetadata {
            owner: self.owner.clone(),
            tags: self.object_tags.clone(),
            ..ObjectMetadata::default()
        };
        self.key.clone().map(|key| VersionInfo {
            key,
            version_id: VersionId::Null,
            uid: VersionUid(1),
            is_latest: true,
            delete_marker: false,
            size: 0,
            etag: ETag::parse(""),
            last_modified: NOW,
            metadata,
            checksum: None,
            crc64: None,
            parts_count: None,
        })
    }

    /// `None`: no client can send this.
    fn ask<T>(&self, rules: &Rules, ask: impl FnOnce(&Request<'_>, Option<&VersionInfo>) -> T) -> Option<T> {
        let now = self.time.unwrap_or(NOW);
        let identity = Identity {
            user: User {
                id: self.user.clone().unwrap_or_else(|| ANONYMOUS_USER_ID.to_owned()),
                display_name: String::new(),
                email: String::new(),
            },
            access_key_id: String::new(),
            mode: self.mode,
            signed_at: self.user.is_some().then(|| Timestamp(now.0.saturating_sub(self.age_ms))),
            policies: Vec::new(),
            scope: Default::default(),
            is_express: false,
        };
        let bucket = self.bucket.clone().map(|name| Bucket {
            info: Arc::new(BucketInfo {
                id: BucketId(1),
                name,
                owner: self.owner.clone(),
                created: NOW,
                location: String::new(),
                group: GroupId(1),
                etags: ETagPolicy::default(),
                settings: Revision(1),
                past: None,
            }),
            settings: Arc::clone(&rules.of_bucket),
            view: View::Present,
        });
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            headers.insert(name.parse::<HeaderName>().ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?);
        }
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let parameters: Vec<String> =
            self.parameters.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        let query = Query::parse(&parameters.join("&")).ok()?;
        crate::headers::unsupported::refuse(self.row.operation, &headers).ok()?;
        let request = Request {
            identity: &identity,
            policies: &rules.of_user,
            limits: &[],
            bucket: bucket.as_ref(),
            key: self.key.as_ref(),
            operation: self.row.operation,
            version: query.get("versionId"),
            key_is_free: false,
            is_initiator: false,
            origin: Origin::Request,
            headers: &headers,
            query: &query,
            tags: if self.row.operation == Operation::PutObjectTagging {
                RequestTags::Are(&self.body_tags)
            } else {
                RequestTags::InHeaders
            },
            client: self.client,
            security: self.security,
            now,
            writers_overwrite: false,
        };
        Some(ask(&request, self.object().as_ref()))
    }

    /// The first right that is missing today.
    pub(super) fn missing(&self, rules: &Rules) -> Option<Action> {
        self.ask(rules, |request, object| {
            let is_missing =
                |request: &Request<'_>, right: &Right| request.decide(*right, object) != Decision::Allowed;
            if let Some(right) = request.rights().find(|right| is_missing(request, right)) {
                return Some(right.action);
            }
            if !self.row.copies {
                return None;
            }
            let source = source(request);
            if let Some(right) = source.rights().find(|right| is_missing(&source, right)) {
                return Some(right.action);
            }
            if self.object_tags.is_empty() || self.row.operation != Operation::CopyObject {
                return None;
            }
            // The tags go along.
            let target = Request { tags: RequestTags::Are(&self.object_tags), ..*request };
            let tag = [(target, Action::PutObjectTagging), (source, Action::GetObjectTagging)];
            tag.into_iter()
                .find(|(request, action)| is_missing(request, &(*action).into()))
                .map(|(_, action)| action)
        })
        .flatten()
    }

    /// Whether today's decision would be to allow it if the operation's own action were all that it needs.
    pub(super) fn may_act(&self, rules: &Rules) -> bool {
        let may_act = |request: &Request<'_>, object: Option<&VersionInfo>| {
            let may = |request: &Request<'_>| {
                request
                    .rights()
                    .next()
                    .is_some_and(|right| request.decide(right, object) == Decision::Allowed)
            };
            may(request) && (!self.row.copies || may(&source(request)))
        };
        self.ask(rules, may_act).unwrap_or(false)
    }

    /// Whether what the statements of a side say of the operation's own action comes to their effect.
    pub(super) fn meets(&self, side: &Side, statements: Statements, keys: Keys) -> bool {
        let policies = match statements {
            Statements::AsBefore => &side.before,
            Statements::AsNow => &side.now,
        };
        let meets = |request: &Request<'_>, object: Option<&VersionInfo>| {
            let applies = |request: &Request<'_>| {
                let action = request.rights().next().map(|right| right.action);
                action.is_some_and(|action| self.applies(policies, request, object, action, keys))
            };
            match (self.row.copies, side.effect) {
                (false, _) => applies(request),
                (true, Effect::Allow) => applies(request) && applies(&source(request)),
                (true, Effect::Deny) => applies(request) || applies(&source(request)),
            }
        };
        self.ask(&side.rules, meets).unwrap_or(false)
    }

    /// Whether one statement applies to an action, or to the operation's own.
    pub(super) fn is_met_by(
        &self,
        rules: &Rules,
        policy: &Arc<Policy>,
        action: Option<Action>,
        keys: Keys,
    ) -> bool {
        let is_met = |request: &Request<'_>, object: Option<&VersionInfo>| {
            let own = request.rights().next().map(|right| right.action);
            let policies = std::slice::from_ref(policy);
            action.or(own).is_some_and(|action| self.applies(policies, request, object, action, keys))
        };
        self.ask(rules, is_met).unwrap_or(false)
    }

    fn applies(
        &self,
        policies: &[Arc<Policy>],
        request: &Request<'_>,
        object: Option<&VersionInfo>,
        action: Action,
        keys: Keys,
    ) -> bool {
        let resource = match (&self.bucket, &self.key) {
            (None, _) => "arn:aws:s3:::*".to_owned(),
            (Some(bucket), None) => format!("arn:aws:s3:::{bucket}"),
            (Some(bucket), Some(key)) => format!("arn:aws:s3:::{bucket}/{key}"),
        };
        let (before, now) = (Before { request, object }, request.context(action, object));
        let context: &dyn Context = match keys {
            Keys::Before => &before,
            Keys::Now => &now,
        };
        let principal = self.user.as_deref().map_or(Principal::Anonymous, Principal::User);
        let question = Question { principal, action: action.name(), resource: &resource, context };
        policies.iter().any(|policy| {
            let verdict = policy.evaluate(&question);
            verdict.allowed.max(verdict.denied) == Known::Yes
        })
    }

    /// How the value of a condition key changed for the operation's own action; `None`: it did not.
    pub(super) fn change_of(&self, rules: &Rules, key: &str) -> Option<KeyChange> {
        let change = |request: &Request<'_>, object: Option<&VersionInfo>| {
            let action = request.rights().next()?.action;
            let (before, now) = (Before { request, object }, request.context(action, object));
            match (before.values(key), now.values(key)) {
                (before, now) if before == now => None,
                (_, Values::Absent) => Some(KeyChange::Lost(action)),
                (Values::Absent, _) => Some(KeyChange::Gained),
                _ => Some(KeyChange::Differs),
            }
        };
        self.ask(rules, change).flatten()
    }
}

/// What a copy reads.
fn source<'a>(request: &Request<'a>) -> Request<'a> {
    Request { operation: Operation::GetObject, version: None, ..*request }
}

/// As a person would tell it.
impl fmt::Display for Example {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.row.method, self.path())?;
        for (at, (name, value)) in self.parameters.iter().enumerate() {
            let (sign, equals) = (if at == 0 { "?" } else { "&" }, if value.is_empty() { "" } else { "=" });
            write!(f, "{sign}{name}{equals}{value}")?;
        }
        for (at, (name, value)) in self.headers.iter().enumerate() {
            write!(f, " {} {name}: {value}", if at == 0 { "with" } else { "and" })?;
        }
        let tags = |f: &mut fmt::Formatter<'_>, what: &str, tags: &Fields| {
            let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
            if tags.is_empty() { Ok(()) } else { write!(f, " {what} {}", tags.join("&")) }
        };
        tags(f, "with the tags", &self.body_tags)?;
        tags(f, "of an object tagged", &self.object_tags)?;
        if let Some(client) = self.client {
            write!(f, " from {client}")?;
        }
        if let Some(version) = self.security.tls_version() {
            write!(f, " over TLS {version}")?;
        }
        if let Some(time) = self.time {
            write!(f, " at {}", http_date::format_iso(time))?;
        }
        if self.age_ms > 0 {
            write!(f, " signed {} s ago", self.age_ms.div_ceil(1000))?;
        }
        match &self.user {
            Some(user) => write!(f, " by {user}"),
            None => f.write_str(" without a signature"),
        }
    }
}

impl Example {
    fn path(&self) -> String {
        match (&self.bucket, &self.key) {
            (None, _) => "/".to_owned(),
            (Some(bucket), None) => format!("/{bucket}"),
            (Some(bucket), Some(key)) => format!("/{bucket}/{key}"),
        }
    }
}
