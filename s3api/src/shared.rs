//! What all requests share: the object service, the node's environment, settings, and what was read before.

use crate::{backend::Backend, config::S3Config, policy::Policy, settings::SettingsCache};
use ashlar_hashing::Lanes;
use ashlar_runtime::Env;
use ashlar_types::{Revision, service::BucketInfo};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

pub(crate) struct Shared {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) env: Env,
    pub(crate) config: S3Config,
    /// For the digests of signed bodies.
    pub(crate) lanes: Lanes,
    pub(crate) settings: SettingsCache,
    /// Of users, parsed.
    pub(crate) policies: Mutex<BTreeMap<Revision, Arc<Policy>>>,
    /// Of sessions and service accounts, by their text.
    pub(crate) limits: Mutex<BTreeMap<String, Arc<Policy>>>,
    /// Names that no bucket had when health was asked for below them.
    pub(crate) free_names: Mutex<BTreeSet<&'static str>>,
}

impl Shared {
    pub(crate) fn new(backend: Arc<dyn Backend>, env: Env, config: S3Config) -> Self {
        let config = config.with_profile();
        let lanes = Lanes::new(&env.tasks, config.hashing_threads);
        let settings = SettingsCache::new(config.ownership);
        Self {
            backend,
            env,
            config,
            lanes,
            settings,
            policies: Mutex::default(),
            limits: Mutex::default(),
            free_names: Mutex::default(),
        }
    }

    /// Where a bucket is, as clients see it.
    pub(crate) fn region_of<'a>(&'a self, bucket: &'a BucketInfo) -> &'a str {
        if bucket.location.is_empty() { &self.config.region } else { &bucket.location }
    }
}
