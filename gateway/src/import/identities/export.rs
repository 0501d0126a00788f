//! The files of `mc admin cluster iam export`.

use ashlar_member::cluster::error::ChangeError;
use ashlar_s3api::http_date;
use ashlar_types::Timestamp;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use std::collections::BTreeMap;

type ByName<T> = BTreeMap<String, T>;

pub(super) struct Export {
    pub(super) policies: ByName<Value>,
    pub(super) users: ByName<User>,
    pub(super) groups: ByName<Group>,
    pub(super) accounts: ByName<Account>,
    /// Whether it has the file of service accounts. Without that, a missing account may still exist.
    pub(super) lists_accounts: bool,
    pub(super) user_mappings: ByName<Mapping>,
    pub(super) group_mappings: ByName<Mapping>,
    pub(super) external_mappings: ByName<Mapping>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub(super) secret_key: String,
    pub(super) status: String,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) status: String,
    pub(super) members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Account {
    pub(super) parent: String,
    pub(super) secret_key: String,
    pub(super) status: String,
    #[serde(default)]
    pub(super) session_policy: Value,
    #[serde(default)]
    pub(super) claims: Value,
    pub(super) name: Option<String>,
    pub(super) description: Option<String>,
    expiration: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Mapping {
    /// Names with commas between them.
    pub(super) policy: String,
}

pub(super) fn is_enabled(status: &str) -> bool {
    matches!(status, "enabled" | "on")
}

impl Account {
    pub(super) fn expires(&self) -> Result<Option<Timestamp>, ChangeError> {
        // Go's and Unix's zero both mean never.
        let time = self
            .expiration
            .as_deref()
            .filter(|time| !time.starts_with("0001-") && !time.starts_with("1970-01-01"));
        let invalid = || ChangeError::Invalid("its expiration is no time".to_owned());
        time.map(|time| http_date::parse_iso(time).ok_or_else(invalid)).transpose()
    }
}

impl Export {
    /// Why MinIO refuses all requests of a user.
    pub(super) fn why_disabled(&self, id: &str) -> Option<String> {
        if !is_enabled(&self.users.get(id)?.status) {
            return Some("it is disabled at MinIO".to_owned());
        }
        let mut disabled = self.groups.iter().filter(|(_, group)| !is_enabled(&group.status));
        let (name, _) =
            disabled.find(|(_, group)| group.members.iter().flatten().any(|member| member == id))?;
        Some(format!("its group {name} is disabled at MinIO, which disables the user"))
    }

    /// The error quotes no value, which could be a secret.
    pub(super) fn parse(document: &str) -> Result<Self, ChangeError> {
        fn file<T: DeserializeOwned>(all: &Value, name: &str) -> Result<ByName<T>, ChangeError> {
            let invalid = |what: &str| {
                ChangeError::Invalid(format!(
                    "{name}.json {what}; use the unchanged file of `mc admin cluster iam export`"
                ))
            };
            // Without the groups or the mappings, a Deny could be missing.
            let file =
                all.get(name).or(["svcaccts", "stsuser_mappings"].contains(&name).then_some(&Value::Null));
            let entries: Option<ByName<Value>> =
                Deserialize::deserialize(file.ok_or_else(|| invalid("is missing"))?)
                    .map_err(|_| invalid("is no JSON object"))?;
            let entry = |(key, value): (String, Value)| match serde_json::from_value(value) {
                Ok(value) => Ok((key, value)),
                Err(_) => Err(invalid(&format!("has a malformed entry for {key}"))),
            };
            entries.unwrap_or_default().into_iter().map(entry).collect()
        }
        let all = serde_json::from_str(document)
            .map_err(|_| ChangeError::Invalid("the document is no JSON".to_owned()))?;
        Ok(Self {
            policies: file(&all, "policies")?,
            users: file(&all, "users")?,
            groups: file(&all, "groups")?,
            accounts: file(&all, "svcaccts")?,
            lists_accounts: all.get("svcaccts").is_some(),
            user_mappings: file(&all, "user_mappings")?,
            group_mappings: file(&all, "group_mappings")?,
            external_mappings: file(&all, "stsuser_mappings")?,
        })
    }
}
