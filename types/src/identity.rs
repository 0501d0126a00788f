//! Credentials beyond a user's plain keys: service accounts, sessions and logins at identity providers.

use crate::{
    Revision, Timestamp,
    service::{AccessKey, PolicyDocument},
};
use serde::{Deserialize, Serialize};

/// What a request is signed with, and the rights behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credentials {
    /// With all policies of the user: attached ones, those of groups, and those of the login.
    pub key: AccessKey,
    pub scope: Scope,
}

impl From<AccessKey> for Credentials {
    fn from(key: AccessKey) -> Self {
        Self { key, scope: Scope::default() }
    }
}

/// How credentials differ from the plain key of a plain user, which is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub kind: CredentialKind,
    /// The user gets nothing from ownership and cannot create buckets, even without policies.
    pub restricted: bool,
    /// Policy documents that must each allow a request too. They never grant anything.
    pub limits: Vec<String>,
    /// Policies of groups that the user may have left since the login. Only their Denies count.
    pub denies: Vec<PolicyDocument>,
    pub login: Option<Box<Login>>,
    pub expires: Option<Timestamp>,
}

impl Scope {
    /// Whether the credentials stand for the person, and may therefore manage the person's service accounts.
    pub fn is_personal(&self) -> bool {
        matches!(self.kind, CredentialKind::Key | CredentialKind::Login) && self.limits.is_empty()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialKind {
    #[default]
    Key,
    ServiceAccount,
    /// From AssumeRole. The name is `ROLE/SESSION`, as the client gave them.
    Role {
        name: String,
    },
    /// From GetSessionToken.
    SessionToken,
    /// From a login at an identity provider.
    Login,
    /// From CreateSession, for one directory bucket.
    Express,
}

impl CredentialKind {
    pub fn is_session(&self) -> bool {
        !matches!(self, Self::Key | Self::ServiceAccount)
    }
}

pub const ROOT_USER: &str = "root";

/// What an identity provider said about a user at one login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub provider: String,
    /// Distinguishes the provider from a later one of the same name.
    pub provider_created: Revision,
    /// The user's groups at the provider that were mapped to policies.
    pub groups: Vec<String>,
    /// Policies that a claim named directly.
    pub policies: Vec<String>,
    /// Condition keys such as `jwt:sub`, with their values. `None`: too many values to keep, or not verified.
    pub claims: Vec<(String, Option<Vec<String>>)>,
}

impl Login {
    /// The groups that were not mapped at the login, as far as its claims have them.
    pub fn other_groups(&self) -> Vec<String> {
        let claims =
            self.claims.iter().filter(|(key, _)| matches!(key.as_str(), "jwt:groups" | "ldap:groups"));
        let claimed = claims.flat_map(|(_, values)| values.iter().flatten());
        claimed.filter(|group| !self.groups.contains(group)).cloned().collect()
    }
}

/// The group of a provider that has all of its users.
pub const EVERYONE: &str = "*";

/// These texts are part of the stored format: users hold them by name.
pub const BUILT_IN_POLICIES: [(&str, &str); 4] = [
    (
        "admin",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*"}]}"#,
    ),
    (
        "readonly",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": "*"}]}"#,
    ),
    (
        "readwrite",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}"#,
    ),
    (
        "writeonly",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:PutObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts", "s3:GetBucketLocation"], "Resource": "*"}]}"#,
    ),
];

/// Built-in policies count their revisions down from the largest, which no stored policy reaches.
pub fn built_in_policy(name: &str) -> Option<PolicyDocument> {
    let (number, (name, text)) = (0..).zip(BUILT_IN_POLICIES).find(|(_, (known, _))| *known == name)?;
    Some(PolicyDocument { name: name.into(), revision: Revision(u64::MAX - number), text: text.into() })
}

/// The policy that denies everything to the members of a disabled group.
pub fn policy_of_disabled(group: &str) -> PolicyDocument {
    let text = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": ["s3:*", "admin:*"], "Resource": "*"}]}"#;
    let revision = Revision(u64::MAX - BUILT_IN_POLICIES.len() as u64);
    PolicyDocument { name: format!("of the disabled group {group}"), revision, text: text.into() }
}
