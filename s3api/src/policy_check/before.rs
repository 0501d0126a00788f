//! The decision of release 0.1.0 about a request, as far as policies made it.
//!
//! Differences: a condition key had a value for every request that carried one, whatever was asked; the right to the
//! operation's own action was enough.

use crate::{
    access::{Request, RequestTags},
    action::Action,
    condition_key::{ConditionKey, Named},
    headers::{metadata, text},
    policy::{Context, Values},
};
use ashlar_types::VersionInfo;
use std::borrow::Cow;

/// Condition keys as that release filled them.
pub(super) struct Before<'a> {
    pub(super) request: &'a Request<'a>,
    pub(super) object: Option<&'a VersionInfo>,
}

impl Before<'_> {
    /// Of any request, also where they are given to no object.
    fn request_tags(&self) -> Vec<(String, String)> {
        match self.request.tags {
            RequestTags::Are(tags) => tags.to_vec(),
            RequestTags::InHeaders | RequestTags::InBody => {
                metadata::tags(self.request.headers).unwrap_or_default()
            }
        }
    }

    /// The value that the key has today where `action` is asked about, which has the key.
    fn as_of(&self, action: Action, key: &str) -> Values<'_> {
        match self.request.context(action, self.object).values(key) {
            Values::Absent => Values::Absent,
            Values::Unknown | Values::Include(_) => Values::Unknown,
            Values::Are(values) => {
                Values::Are(values.into_iter().map(|value| Cow::Owned(value.into_owned())).collect())
            }
        }
    }
}

fn optional(value: Option<&str>) -> Values<'_> {
    value.map_or(Values::Absent, |value| Values::Are(vec![Cow::Borrowed(value)]))
}

impl Context for Before<'_> {
    fn values(&self, name: &str) -> Values<'_> {
        let Named::Key(key) = ConditionKey::parse(name) else { return Values::Absent };
        let request = self.request;
        let identity = request.identity;
        match key {
            ConditionKey::ResourceAccount
            | ConditionKey::SignatureAge
            | ConditionKey::TlsVersion
            | ConditionKey::RemainingRetentionDays
            | ConditionKey::SourceArn
            | ConditionKey::SourceAccount
            | ConditionKey::ObjectCreationOperation => Values::Absent,
            ConditionKey::PrincipalAccount | ConditionKey::UserId => {
                optional((!identity.is_anonymous()).then_some(identity.user.id.as_str()))
            }
            ConditionKey::Prefix => match request.key {
                Some(key) => optional(Some(key.as_str())),
                None => optional(request.query.get("prefix")),
            },
            ConditionKey::Delimiter => optional(request.query.get("delimiter")),
            ConditionKey::MaxKeys => optional(request.query.get("max-keys")),
            ConditionKey::VersionId => optional(request.version),
            ConditionKey::Header(header) => optional(text(request.headers, header).ok().flatten()),
            ConditionKey::ExistingObjectTag(_) => self.as_of(Action::GetObject, name),
            ConditionKey::RequestObjectTag(tag) => {
                let same = self.request_tags().into_iter().find(|(name, _)| name.to_lowercase() == tag);
                same.map_or(Values::Absent, |(_, value)| Values::Are(vec![Cow::Owned(value)]))
            }
            ConditionKey::RequestObjectTagKeys => match self.request_tags() {
                tags if tags.is_empty() => Values::Absent,
                tags => Values::Are(tags.into_iter().map(|(name, _)| Cow::Owned(name)).collect()),
            },
            ConditionKey::ContentSha256
            | ConditionKey::CurrentTime
            | ConditionKey::EpochTime
            | ConditionKey::PrincipalArn
            | ConditionKey::PrincipalType
            | ConditionKey::Referer
            | ConditionKey::SecureTransport
            | ConditionKey::SourceIp
            | ConditionKey::UserAgent
            | ConditionKey::UserName
            | ConditionKey::Claim(_)
            | ConditionKey::AuthType
            | ConditionKey::SignatureVersion => self.as_of(Action::PutObject, name),
        }
    }
}
