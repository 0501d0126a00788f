//! The document of `ashlar apply`. A field that is `None` was left out, and stays as it is in the cluster.

use super::invalid;
use ashlar_member::size::parse_size;
use ashlar_proto::admin::{QuotaLimit, SetLimitsRequest, ShortenHistoryRequest};
use ashlar_types::tenant::Limit;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// Keeps a run within the time that a remote caller waits.
const ENTRIES_MAX: usize = 5000;

pub(super) struct Document {
    pub(super) settings: Vec<(String, String)>,
    /// Each policy as JSON text.
    pub(super) policies: BTreeMap<String, String>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) buckets: BTreeMap<String, Bucket>,
    /// The limits of new users first, then those of users and buckets.
    pub(super) limits: Vec<SetLimitsRequest>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Sections {
    settings: BTreeMap<String, Value>,
    policies: BTreeMap<String, Value>,
    groups: BTreeMap<String, Value>,
    users: BTreeMap<String, Value>,
    buckets: BTreeMap<String, Value>,
    new_users: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    pub(super) policies: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    pub(super) access_key: Option<String>,
    #[serde(default, deserialize_with = "secret")]
    pub(super) secret_key: Option<String>,
    pub(super) policies: Option<BTreeSet<String>>,
    pub(super) groups: Option<BTreeSet<String>>,
    pub(super) disabled: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Bucket {
    pub(super) owner: Option<String>,
    #[serde(deserialize_with = "bytes")]
    pub(super) quota_bytes: Option<QuotaLimit>,
    #[serde(deserialize_with = "objects")]
    pub(super) quota_objects: Option<QuotaLimit>,
    history: Option<Value>,
    history_limit: Option<Value>,
    history_lock: Option<bool>,
    snapshot_every: Option<Value>,
    snapshot_keep: Option<u32>,
}

impl Bucket {
    /// `None` if the entry says nothing about history.
    pub(super) fn history(&self, name: &str) -> Option<ShortenHistoryRequest> {
        let request = ShortenHistoryRequest {
            keep: self.history.as_ref().map(text),
            limit: self.history_limit.as_ref().map(text),
            lock: self.history_lock,
            snapshot_every: self.snapshot_every.as_ref().map(text),
            snapshot_keep: self.snapshot_keep,
            ..Default::default()
        };
        (request != ShortenHistoryRequest::default())
            .then(|| ShortenHistoryRequest { bucket: name.into(), ..request })
    }
}

impl Document {
    pub(super) fn parse(json: &str) -> Result<Self, Status> {
        let value = serde_json::from_str(json).map_err(|error| invalid("the file", error))?;
        let Sections { settings, policies, groups, mut users, mut buckets, mut new_users } =
            table("the file", value)?;
        let mut limits = Vec::from_iter(
            take_limits(&mut new_users, &Limit::ALL).map(|set| SetLimitsRequest { new_users: true, ..set }),
        );
        if let Some((key, _)) = table::<BTreeMap<String, Value>>("new_users", new_users)?.pop_first() {
            return Err(invalid(
                "new_users",
                format!("unknown field `{key}`, expected one of {}", Limit::ALL.map(Limit::name).join(", ")),
            ));
        }
        for (id, user) in &mut users {
            limits.extend(
                take_limits(user, &Limit::ALL).map(|set| SetLimitsRequest { user: id.clone(), ..set }),
            );
        }
        for (name, bucket) in &mut buckets {
            limits.extend(
                take_limits(bucket, &Limit::RATES)
                    .map(|set| SetLimitsRequest { bucket: name.clone(), ..set }),
            );
        }
        let count = settings.len() + policies.len() + groups.len() + users.len() + buckets.len();
        if count == 0 && limits.is_empty() {
            return Err(Status::invalid_argument(
                "the file has no settings, policies, groups, users or buckets",
            ));
        }
        if count > ENTRIES_MAX {
            return Err(invalid(
                "the file",
                format!("has {count} entries; split it into files of {ENTRIES_MAX}"),
            ));
        }
        Ok(Self {
            settings: settings.into_iter().flat_map(|(key, value)| dotted(key, &value)).collect(),
            policies: policies.into_iter().map(|(name, policy)| (name, text(&policy))).collect(),
            groups: entries("group", groups, &[])?,
            users: entries("user", users, &Limit::ALL)?,
            buckets: entries("bucket", buckets, &Limit::RATES)?,
            limits,
        })
    }
}

/// Moves these limits out of an entry. `None`: it has none of them.
fn take_limits(entry: &mut Value, limits: &[Limit]) -> Option<SetLimitsRequest> {
    let entry = entry.as_object_mut()?;
    // An empty text would mean that the limit stays.
    let shown = |value: Value| if value == "" { value.to_string() } else { text(&value) };
    let taken: Value =
        limits.iter().filter_map(|limit| Some((limit.name(), shown(entry.remove(limit.name())?)))).collect();
    serde_json::from_value(taken).ok().filter(|request| *request != SetLimitsRequest::default())
}

fn entries<T: DeserializeOwned>(
    kind: &str,
    section: BTreeMap<String, Value>,
    limits: &[Limit],
) -> Result<BTreeMap<String, T>, Status> {
    // The limits are no fields of `T`, so its list of expected fields lacks them.
    let names: String = limits.iter().flat_map(|limit| ["`", limit.name(), "`, "]).collect();
    let complete = |error: Status| {
        Status::invalid_argument(
            error.message().replace("expected one of ", &format!("expected one of {names}")),
        )
    };
    section
        .into_iter()
        .map(|(name, value)| Ok((name.clone(), table(&format!("{kind} {name}"), value).map_err(complete)?)))
        .collect()
}

/// YAML turns an entry without keys into null.
fn table<T: DeserializeOwned>(entry: &str, value: Value) -> Result<T, Status> {
    let value = if value.is_null() { json!({}) } else { value };
    if !value.is_object() {
        return Err(invalid(entry, "expected a table of keys and values"));
    }
    serde_json::from_value(value).map_err(|error| invalid(entry, error))
}

/// TOML reads `class.GLACIER = "8+2"` as a nested table.
fn dotted(key: String, value: &Value) -> Vec<(String, String)> {
    match value.as_object() {
        Some(table) => table.iter().map(|(inner, value)| (format!("{key}.{inner}"), text(value))).collect(),
        None => vec![(key, text(value))],
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The default error would quote the value.
fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(deserializer).map_err(|_| D::Error::custom("`secret_key` must be text in quotes"))
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<QuotaLimit>, D::Error> {
    quota(deserializer, |text| parse_size(text).map_err(|error| format!("`quota_bytes`: {error}")))
}

fn objects<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<QuotaLimit>, D::Error> {
    quota(deserializer, |text| {
        text.parse().map_err(|_| "`quota_objects` must be a number, or \"none\"".into())
    })
}

fn quota<'de, D: Deserializer<'de>>(
    deserializer: D,
    parse: fn(&str) -> Result<u64, String>,
) -> Result<Option<QuotaLimit>, D::Error> {
    let text = text(&Value::deserialize(deserializer)?);
    let limit = (text != "none").then(|| parse(&text)).transpose().map_err(D::Error::custom)?;
    Ok(Some(QuotaLimit { limit }))
}
