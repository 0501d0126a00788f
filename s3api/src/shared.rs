//! What all requests share: the object service, the node's environment, settings, and what was read before.

use crate::{
    backend::Backend,
    config::S3Config,
    document_memory::DocumentMemory,
    error::{ErrorCode, S3Result},
    events::{EventService, seats::Seats},
    policy::Policy,
    quota::Unlimited,
    replication::ReplicationService,
    settings::SettingsCache,
    tenants::places::Places,
};
use ashlar_hashing::Lanes;
use ashlar_runtime::{ByteBudget, Env, share::Pool};
use ashlar_types::{Feature, MissingFeature, Revision, service::BucketInfo};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

pub(crate) struct Shared {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) env: Env,
    pub(crate) config: S3Config,
    /// For the digests of signed bodies.
    pub(crate) lanes: Lanes,
    pub(crate) settings: SettingsCache,
    pub(crate) documents: Arc<DocumentMemory>,
    /// It is apart from `documents`, so that no upload delays a listing.
    pub(crate) lists: Arc<DocumentMemory>,
    /// Of users, parsed.
    pub(crate) policies: Mutex<BTreeMap<Revision, Arc<Policy>>>,
    /// Of sessions and service accounts, by their text.
    pub(crate) limits: Mutex<BTreeMap<String, Arc<Policy>>>,
    /// Names that no bucket had when health was asked for below them.
    pub(crate) free_names: Mutex<BTreeSet<&'static str>>,
    pub(crate) unlimited: Unlimited,
    pub(crate) listeners: Seats,
    /// One place for each connection with an authorised request in flight, so that no tenant occupies all connections.
    pub(crate) places: Places,
    /// For the events that listeners have not read yet.
    pub(crate) listener_memory: ByteBudget,
    /// The server accepts no more connections.
    pub(crate) stopping: AtomicBool,
    this: Weak<Self>,
}

impl Shared {
    pub(crate) fn new(backend: Arc<dyn Backend>, env: Env, config: S3Config) -> Arc<Self> {
        let config = config.with_profile();
        let lanes = Lanes::new(&env.tasks, config.hashing_threads);
        let settings = SettingsCache::new(config.ownership);
        let pool = if config.serves_websites { Pool::WebsiteConnections } else { Pool::Connections };
        Arc::new_cyclic(|this| Self {
            places: Places::new(config.connections.open_max.max(1), pool),
            documents: DocumentMemory::new(config.documents.clone(), Arc::clone(&env.clock)),
            lists: DocumentMemory::new(ByteBudget::new(config.documents.limit() / 2), Arc::clone(&env.clock)),
            listener_memory: ByteBudget::new(config.documents.limit() / 2),
            backend,
            env,
            config,
            lanes,
            settings,
            policies: Mutex::default(),
            limits: Mutex::default(),
            free_names: Mutex::default(),
            unlimited: Unlimited::default(),
            listeners: Seats::default(),
            stopping: AtomicBool::new(false),
            this: Weak::clone(this),
        })
    }

    /// For a response body that outlives its request.
    pub(crate) fn owned(&self) -> Arc<Self> {
        self.this.upgrade().expect("it is borrowed from its Arc")
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Refuses what nodes of an older release would not understand.
    pub(crate) fn require(&self, feature: Feature) -> Result<(), MissingFeature> {
        feature.require(self.backend.feature_level())
    }

    pub(crate) fn events(&self) -> S3Result<&dyn EventService> {
        self.require(Feature::Events)?;
        self.config.events.as_deref().ok_or_else(|| ErrorCode::NotImplemented.into())
    }

    pub(crate) fn replication(&self) -> S3Result<&dyn ReplicationService> {
        self.require(Feature::Replication)?;
        self.config.replication.as_deref().ok_or_else(|| ErrorCode::NotImplemented.into())
    }

    /// Where a bucket is, as clients see it.
    pub(crate) fn region_of<'a>(&'a self, bucket: &'a BucketInfo) -> &'a str {
        if bucket.location.is_empty() { &self.config.region } else { &bucket.location }
    }
}
