//! The field `x-minio-fanout-list`: the keys that one file is stored under.

use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_types::limits::PAGE_MAX;
use serde::Deserialize;
use std::collections::BTreeMap;

/// A key to be written, as clients of MinIO send it: objects one after the other, or an array of them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Entry {
    pub(crate) key: String,
    #[serde(default)]
    pub(crate) metadata: Option<BTreeMap<String, String>>,
    #[serde(default)]
    pub(crate) tags: Option<BTreeMap<String, String>>,
    pub(crate) content_type: Option<String>,
    pub(crate) content_encoding: Option<String>,
    pub(crate) content_disposition: Option<String>,
    pub(crate) content_language: Option<String>,
    pub(crate) cache_control: Option<String>,
    pub(crate) retention: Option<String>,
    pub(crate) retain_until: Option<String>,
}

pub(crate) fn malformed(why: &str) -> S3Error {
    S3Error::new(ErrorCode::MalformedPOSTRequest)
        .message(format!("The field x-minio-fanout-list is no list of keys: {why}"))
}

/// At least one entry.
pub(crate) fn parse(list: &str) -> S3Result<Vec<Entry>> {
    let text = list.trim_ascii();
    // An entry in memory is many times as large as its text, so no more are built than the limit needs.
    let entries = if !text.starts_with('[') {
        serde_json::Deserializer::from_str(text).into_iter().take(PAGE_MAX as usize + 1).collect()
    } else if serde_json::from_str::<Vec<serde::de::IgnoredAny>>(text)
        .is_ok_and(|all| all.len() > PAGE_MAX as usize)
    {
        Ok(Vec::new())
    } else {
        serde_json::from_str(text)
    };
    let entries: Vec<Entry> = entries.map_err(|error| malformed(&error.to_string()))?;
    if entries.is_empty() || entries.len() > PAGE_MAX as usize {
        return Err(malformed("it has 1 to 1000 keys"));
    }
    Ok(entries)
}
