//! The condition keys of a request: which value each has (`condition_key` says for which actions it has one).

use super::{
    Request,
    sender::{Sender, one, optional},
};
use crate::{
    action::Action,
    condition_key::{ConditionKey, Named, reads_header},
    headers::{encryption, lock, text},
    http_date,
    policy::{Context, Values},
    table::Operation,
};
use ashlar_types::{Timestamp, VersionInfo, limits::PAGE_MAX};
use http::HeaderMap;
use std::borrow::Cow;

const DAY_MILLIS: u64 = 86_400_000;

/// Tags that a request gives to an object.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestTags<'a> {
    /// In `x-amz-tagging`, if there are any and the operation reads them.
    InHeaders,
    /// In a body that was not read yet. So are the words of a lock that is being changed.
    InBody,
    Are(&'a [(String, String)]),
}

/// Which request chose the encryption, ACL, class and lock of the object that a request writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Origin<'a> {
    Request,
    /// An append uses the named key of its object, which may have none.
    Appended(Option<&'a str>),
    /// A part or a completion.
    Upload(&'a Begun),
    /// A replication message that does not describe the object.
    Unknown,
}

/// A request that could have begun an upload.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) headers: HeaderMap,
    pub(crate) key_id: Option<String>,
    pub(crate) at: Timestamp,
}

pub(super) struct RequestContext<'a> {
    pub(super) request: &'a Request<'a>,
    /// What is asked about.
    pub(super) action: Action,
    /// The version that the request is about, once it was looked up.
    pub(super) object: Option<&'a VersionInfo>,
    /// The prefix of a list that the sender did not ask for: whether it might is the question.
    pub(super) prefix: Option<&'a str>,
}

impl Context for RequestContext<'_> {
    fn values(&self, key: &str) -> Values<'_> {
        match ConditionKey::parse(key) {
            Named::Key(key) if key.is_of(self.action) => self.value(&key),
            Named::Key(_) | Named::WithoutValue(_) | Named::Unknown => Values::Absent,
        }
    }
}

impl RequestContext<'_> {
    fn value(&self, key: &ConditionKey) -> Values<'_> {
        let request = self.request;
        let Request { identity, client, security, now, .. } = *request;
        if let Some(value) = (Sender { identity, client, security, now }).value(key) {
            return value;
        }
        let header = |name| optional(text(request.headers, name).ok().flatten());
        match key {
            ConditionKey::ResourceAccount => {
                optional(request.bucket.map(|bucket| bucket.info.owner.as_str()))
            }
            ConditionKey::Referer => header("referer"),
            ConditionKey::UserAgent => header("user-agent"),
            ConditionKey::ContentSha256 => header("x-amz-content-sha256"),
            ConditionKey::Prefix => match self.prefix {
                Some(prefix) => one(prefix),
                None => self.of_list("prefix"),
            },
            ConditionKey::Delimiter => self.of_list("delimiter"),
            ConditionKey::MaxKeys if self.lists() => match request.query.get("max-keys") {
                Some(given) => one(given),
                None => one(PAGE_MAX.to_string()),
            },
            ConditionKey::MaxKeys => Values::Absent,
// A moment selects a version just as an id does.
ConditionKey::VersionId if request.version.is_none() && request.reads_past() => {
self.object.map_or(Values::Unknown, |object| one(object.version_id.to_string()))
}
            ConditionKey::VersionId => optional(request.version),
            ConditionKey::ExistingObjectTag(tag) => match self.object {
                None if request.key.is_some() && !request.key_is_free => Values::Unknown,
                object => optional(object.and_then(|object| tag_value(&object.metadata.tags, tag))),
            },
            ConditionKey::RequestObjectTag(tag) => {
                let Some(tags) = self.request_tags() else { return Values::Unknown };
                tag_value(&tags, tag).map_or(Values::Absent, |value| one(value.to_owned()))
            }
            ConditionKey::RequestObjectTagKeys => match self.request_tags() {
                None => Values::Unknown,
                Some(tags) if tags.is_empty() => Values::Absent,
                Some(tags) => Values::Are(tags.iter().map(|(key, _)| Cow::Owned(key.clone())).collect()),
            },
            ConditionKey::ObjectCreationOperation => one(creates_object(request.operation).to_string()),
            ConditionKey::Header(name)
                if name.starts_with("x-amz-object-lock-") && self.lock_is_in_body() =>
            {
                Values::Unknown
            }
            ConditionKey::RemainingRetentionDays if self.lock_is_in_body() => Values::Unknown,
            ConditionKey::RemainingRetentionDays => {
                let (headers, now) = match request.origin {
                    Origin::Upload(begun) => (&begun.headers, begun.at),
                    Origin::Unknown => return Values::Unknown,
                    Origin::Request | Origin::Appended(_) => (request.headers, now),
                };
                let until = text(headers, lock::UNTIL).ok().flatten().and_then(http_date::parse_iso);
                let days = until.map(|until| until.0.saturating_sub(now.0) / DAY_MILLIS);
                days.map_or(Values::Absent, |days| one(days.to_string()))
            }
            ConditionKey::Header(name) if *name == encryption::KEY_ID => self.key_id(),
            ConditionKey::Header(name) if reads_header(request.operation, name) => header(name),
            ConditionKey::Header(name) => match request.origin {
                Origin::Upload(begun) => optional(text(&begun.headers, name).ok().flatten()),
                Origin::Unknown => Values::Unknown,
                Origin::Request | Origin::Appended(_) => Values::Absent,
            },
            // Answered above.
            ConditionKey::CurrentTime
            | ConditionKey::EpochTime
            | ConditionKey::PrincipalAccount
            | ConditionKey::PrincipalArn
            | ConditionKey::PrincipalType
            | ConditionKey::SecureTransport
            | ConditionKey::SourceIp
            // Users ask for themselves.
            | ConditionKey::SourceArn
            | ConditionKey::SourceAccount
            | ConditionKey::UserId
            | ConditionKey::UserName
            | ConditionKey::Claim(_)
            | ConditionKey::AuthType
            | ConditionKey::SignatureAge
            | ConditionKey::SignatureVersion
            | ConditionKey::TlsVersion => Values::Absent,
        }
    }

    /// The key that is used, not only one that is named: leaving the header out must not get around a Deny.
    fn key_id(&self) -> Values<'_> {
        let request = self.request;
        match request.origin {
            Origin::Appended(id) => optional(id),
            Origin::Upload(begun) => optional(begun.key_id.as_deref()),
            Origin::Request if reads_header(request.operation, encryption::KEY_ID) => {
                let of_bucket = request.bucket.and_then(|bucket| bucket.settings.encryption());
                encryption::effective_key(request.headers, of_bucket).map_or(Values::Absent, one)
            }
            Origin::Request => Values::Absent,
            Origin::Unknown => Values::Unknown,
        }
    }

    fn lock_is_in_body(&self) -> bool {
        let changes = [Operation::PutObjectRetention, Operation::PutObjectLegalHold];
        changes.contains(&self.request.operation) && matches!(self.request.tags, RequestTags::InBody)
    }

    /// A parameter that only lists of objects and versions read.
    fn of_list(&self, parameter: &str) -> Values<'_> {
        optional(self.request.query.get(parameter).filter(|_| self.lists()))
    }

    fn lists(&self) -> bool {
        let lists = [Operation::ListObjects, Operation::ListObjectsV2, Operation::ListObjectVersions];
        self.prefix.is_none() && lists.contains(&self.request.operation)
    }

    /// `None`: not known yet.
    fn request_tags(&self) -> Option<Cow<'_, [(String, String)]>> {
        match self.request.tags {
            RequestTags::InBody => None,
            RequestTags::Are(tags) => Some(Cow::Borrowed(tags)),
            // A header that does not parse is refused where it is used.
            RequestTags::InHeaders => Some(Cow::Owned(self.request.tags_in_headers().unwrap_or_default())),
        }
    }
}

/// Beginning an upload and sending its parts make no object yet.
fn creates_object(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject
            | Operation::PostObject
            | Operation::CopyObject
            | Operation::CompleteMultipartUpload
    )
}

/// Condition keys are compared without case, and so the tag's name in them.
fn tag_value<'a>(tags: &'a [(String, String)], name: &str) -> Option<&'a str> {
    tags.iter().find(|(key, _)| key.to_lowercase() == name).map(|(_, value)| value.as_str())
}
