//! The state that the jobs and messages of `tenants` share.

use ashlar_catalog::{
    ranges::Usage,
    tenants::{Used, UsedBy},
};
use ashlar_runtime::sync::Mutex;
use ashlar_s3api::tenants::Demands;
use ashlar_types::{NodeId, RequestId, Timestamp};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

#[derive(Default)]
pub struct State {
    /// The last report of each other node, and when it came.
    pub(crate) demands: Mutex<BTreeMap<NodeId, (Arc<Demands>, Duration)>>,
    pub(crate) unstored: tokio::sync::Mutex<Unstored>,
    pub(crate) sampler: tokio::sync::Mutex<Sampler>,
    /// The last samples of users and of buckets, on the leader of group 0.
    pub gauges: Mutex<[Vec<Gauge>; 2]>,
}

/// The usage that this node has counted and group 0 may lack.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Unstored {
    pub(crate) rows: Vec<(UsedBy, Used)>,
    /// When the first of them were collected, which decides their day.
    pub(crate) collected: Timestamp,
    /// The id under which so many of the first rows were proposed, while the outcome is unknown.
    pub(crate) proposed: Option<(RequestId, usize)>,
    #[serde(skip)]
    pub(crate) is_loaded: bool,
}

#[derive(Default)]
pub(crate) struct Sampler {
    pub(crate) next: Duration,
    /// The samples that were stored on `day`. An idle bucket costs one row a day.
    pub(crate) stored: BTreeMap<UsedBy, Usage>,
    pub(crate) day: String,
    /// The number of buckets whose size this pass could not read.
    pub(crate) unanswered: usize,
}

/// The size of a user or a bucket.
#[derive(Clone, Debug)]
pub struct Gauge {
    pub name: String,
    pub used: Usage,
    /// The used part of its fuller quota.
    pub ratio: Option<f64>,
}
