//! The space that history takes in the cluster, as the leader of group 0 has last counted it.

use ashlar_types::{BucketId, BucketName, Timestamp, history::BucketRef};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    pub bytes: u64,
    pub deleted_buckets: u64,
    /// All metadata groups have answered.
    pub is_complete: bool,
    pub largest: Vec<Use>,
    /// The fullest first. Buckets that share their owner's limit appear as the largest of them, with their sum.
    pub near_limit: Vec<Use>,
    /// The owners whose shared limit is reached, with that limit.
    pub full_owners: BTreeMap<String, u64>,
    /// The owners with very many deleted buckets, with their number.
    pub deleting_owners: BTreeMap<String, u64>,
    /// The buckets with requests that wait for the lock, the earliest first, as `sthree-ID` if they are deleted.
    pub waiting: Vec<(Timestamp, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Use {
    #[serde(with = "SentRef")]
    pub bucket: BucketRef,
    pub bytes: u64,
    pub limit: Option<u64>,
    pub is_full: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "BucketRef")]
enum SentRef {
    Name(BucketName),
    Id(BucketId),
}

impl Use {
    /// The used part of the limit; 0 without one.
    pub fn ratio(&self) -> f64 {
        self.limit.map_or(0.0, |limit| self.bytes as f64 / limit.max(1) as f64)
    }
}
