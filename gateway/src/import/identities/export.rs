//! The files of `mc admin cluster iam export`.

use ashlar_member::cluster::error::ChangeError;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use std::collections::BTreeMap;

type ByName<T> = BTreeMap<String, T>;

pub(super) struct Export {
    pub(super) policies: ByName<Value>,
    pub(super) users: ByName<User>,
    pub(super) groups: ByName<Group>,
    pub(super) accounts: ByName<Account>,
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
    pub(super) expiration: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Mapping {
    /// Names with commas between them.
    pub(super) policy: String,
}

pub(super) fn is_enabled(status: &str) -> bool {
    matches!(status, "enabled" | "on")
}

impl Export {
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
            user_mappings: file(&all, "user_mappings")?,
            group_mappings: file(&all, "group_mappings")?,
            external_mappings: file(&all, "stsuser_mappings")?,
        })
    }
}
