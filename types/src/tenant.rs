//! The quotas and rate limits that an operator sets for a user or a bucket.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A quantity that can be limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Limit {
    Bytes,
    Objects,
    Buckets,
    RequestRate,
    ByteRate,
}

impl Limit {
    pub const ALL: [Self; 5] = [Self::Bytes, Self::Objects, Self::Buckets, Self::RequestRate, Self::ByteRate];
    pub const RATES: [Self; 2] = [Self::RequestRate, Self::ByteRate];

    /// The key in the admin API and in `ashlar apply`. A bucket stores a rate as a document of this name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bytes => "quota_bytes",
            Self::Objects => "quota_objects",
            Self::Buckets => "quota_buckets",
            Self::RequestRate => "requests_per_second",
            Self::ByteRate => "bytes_per_second",
        }
    }

    pub fn counts_bytes(self) -> bool {
        matches!(self, Self::Bytes | Self::ByteRate)
    }
}

/// The limits that are set. Any other quantity is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits(pub BTreeMap<Limit, u64>);

impl Limits {
    /// The rate limits among the documents of a bucket.
    pub fn of_bucket(documents: &BTreeMap<String, String>) -> Self {
        let stored = |limit: Limit| Some((limit, documents.get(limit.name())?.parse().ok()?));
        Self(Limit::RATES.into_iter().filter_map(stored).collect())
    }

    pub fn get(&self, limit: Limit) -> Option<u64> {
        self.0.get(&limit).copied()
    }
}
