//! The condition keys that are about who sends a request, how and when: those that requests of S3 and of operators share.

use crate::{
    auth::Identity,
    condition_key::{ConditionKey, Named},
    connection::Security,
    http_date,
    policy::{Context, Values},
};
use ashlar_types::{Timestamp, identity::EVERYONE};
use std::{borrow::Cow, net::IpAddr};

/// For requests without a signature, as AWS calls their sender.
const ANONYMOUS: &str = "anonymous";

#[derive(Clone, Copy)]
pub(crate) struct Sender<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) client: Option<IpAddr>,
    pub(crate) security: Security,
    pub(crate) now: Timestamp,
}

pub(super) fn one<'a>(value: impl Into<Cow<'a, str>>) -> Values<'a> {
    Values::Are(vec![value.into()])
}

pub(super) fn optional(value: Option<&str>) -> Values<'_> {
    value.map_or(Values::Absent, one)
}

impl Context for Sender<'_> {
    fn values(&self, key: &str) -> Values<'_> {
        match ConditionKey::parse(key) {
            Named::Key(key) => self.value(&key).unwrap_or(Values::Absent),
            Named::WithoutValue(_) | Named::Unknown => Values::Absent,
        }
    }
}

impl<'a> Sender<'a> {
    /// `None`: the key is about something else.
    #[allow(clippy::wildcard_enum_match_arm, reason = "all other keys are about buckets and objects")]
    pub(crate) fn value(self, key: &ConditionKey) -> Option<Values<'a>> {
        let Self { identity, client, security, now } = self;
        let user = (!identity.is_anonymous()).then_some(identity.user.id.as_str());
        Some(match key {
            ConditionKey::CurrentTime => one(http_date::format_iso(now)),
            ConditionKey::EpochTime => one(now.seconds().to_string()),
            ConditionKey::PrincipalAccount | ConditionKey::UserId => one(user.unwrap_or(ANONYMOUS)),
            ConditionKey::UserName => optional(user),
            ConditionKey::PrincipalArn => {
                user.map_or(Values::Absent, |id| one(format!("arn:aws:iam::{id}:user/{id}")))
            }
            ConditionKey::PrincipalType => one(if user.is_some() { "User" } else { "Anonymous" }),
            ConditionKey::SourceIp => client.map_or(Values::Absent, |client| one(client.to_string())),
            ConditionKey::SecureTransport => one(security.is_tls().to_string()),
            ConditionKey::TlsVersion => optional(security.tls_version()),
            ConditionKey::AuthType => optional(identity.mode.auth_type()),
            ConditionKey::SignatureVersion => optional(identity.mode.signature_version()),
            ConditionKey::SignatureAge => identity
                .signed_at
                .map_or(Values::Absent, |signed_at| one(now.0.saturating_sub(signed_at.0).to_string())),
            ConditionKey::Claim(name) => {
                let mut claims = identity.scope.login.iter().flat_map(|login| &login.claims);
                match claims.find(|(known, _)| known == name) {
                    None => Values::Absent,
                    Some((name, None)) if name.ends_with(":groups") => {
                        let groups = identity.scope.login.iter().flat_map(|login| &login.groups);
                        let known: Vec<_> = groups.filter(|name| *name != EVERYONE).map(Cow::from).collect();
                        if known.is_empty() { Values::Unknown } else { Values::Include(known) }
                    }
                    Some((_, None)) => Values::Unknown,
                    Some((_, Some(values))) => {
                        Values::Are(values.iter().map(|value| Cow::Borrowed(&**value)).collect())
                    }
                }
            }
            _ => return None,
        })
    }
}
