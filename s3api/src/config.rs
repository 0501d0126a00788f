//! Settings of the S3 front end.

use crate::{
    access_log::AccessLog,
    administration::Administration,
    archive::Spool,
    auth::AuthConfig,
    bucket_log::BucketLog,
    events::EventService,
    proxies::TrustedProxies,
    replication::ReplicationService,
    server::S3Tls,
    settings::{Ownership, lifecycle::expiry::Calendar},
    sts::TokenService,
};
use ashlar_runtime::ByteBudget;
use std::{sync::Arc, time::Duration};

/// Settings of the S3 front end of one node.
#[derive(Clone, Debug)]
pub struct S3Config {
    /// Label of metrics.
    pub node: Arc<str>,
    /// `x-amz-id-2` and `HostId`: which node answered. Visible ASCII.
    pub host_id: String,
    /// Shown for buckets that were created without a location.
    pub region: String,
    pub auth: AuthConfig,
    /// A request body of which no byte arrives for this long is given up.
    pub body_idle_max: Duration,
    /// From the head of a request to the head of its response. A body of which a mebibyte has come meanwhile has as long
    /// again.
    pub request_time_max: Duration,
    pub connections: ConnectionLimits,
    pub tenants: Arc<crate::tenants::Tenants>,
    /// Threads for the digests of signed bodies.
    pub hashing_threads: usize,
    /// For long documents of requests, as lists of keys to delete are. Beyond it the answer is 503 `SlowDown`.
    pub documents: ByteBudget,
    /// Temporary storage for tar archives until they are extracted.
    pub archives: Arc<Spool>,
    /// Of buckets whose owners chose none.
    pub ownership: Ownership,
    /// Counts the days of restored copies.
    pub calendar: Calendar,
    /// `None`: connections are in the clear.
    pub tls: Option<S3Tls>,
    /// Where a line for each request goes, besides the log of the process.
    pub access_log: Option<AccessLog>,
    /// Where lines for buckets go whose owners want a log.
    pub bucket_log: Option<BucketLog>,
    /// Answers operators at `/-/admin/`. `None`: nobody does.
    pub administration: Option<Arc<dyn Administration>>,
    /// Whether clients may send keys for the encryption of their objects in the clear: where something before this server ends
    /// TLS, or nobody listens.
    pub customer_keys_over_http: bool,
    pub proxies: TrustedProxies,
    /// Issues temporary credentials and checks MFA codes. `None`: there are neither.
    pub tokens: Option<Arc<dyn TokenService>>,
    /// `None`: there are no event notifications.
    pub events: Option<Arc<dyn EventService>>,
    /// `None`: there is no replication.
    pub replication: Option<Arc<dyn ReplicationService>>,
    /// The URL of this node's S3 port, from which Object Lambda functions fetch objects.
    pub own_url: String,
    /// This service is the website port, not the S3 port. `auth.domains` are then those of the websites.
    pub serves_websites: bool,
    /// This service is the console's port, and these answer all its requests.
    pub pages: Option<Arc<dyn crate::pages::Pages>>,
    /// Whether STS answers requests from other machines without TLS.
    pub sts_over_http: bool,
    /// Answers as the ceph/s3-tests suite expects; the module `conformance` lists what that changes.
    pub conformance: bool,
}

/// Bounds of the accept loop.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    /// Beyond it, the connection that is idle longest is closed for a new one. If all have requests in flight, further
    /// clients wait in the listener's queue.
    pub open_max: usize,
    /// Connections that may have wide buffers at a time, which only fast clients need.
    pub wide_max: usize,
    /// Requests that one connection of HTTP/2 may have at a time.
    pub http2_streams_max: u32,
    /// From the start of a connection to its first byte, TLS included; from there, or from the end of the last response,
    /// to the end of the next request's head.
    pub head_time_max: Duration,
    /// A response of which the client takes no byte for this long is given up.
    pub write_idle_max: Duration,
    /// How long requests in flight may continue after shutdown begins.
    pub shutdown_time_max: Duration,
}

impl ConnectionLimits {
    /// Bytes that one connection may hold, idle or slow: buffers of HTTP and TLS, and the state of a request.
    pub const OPEN_BYTES: u64 = 64 << 10;
    /// Bytes that it may hold besides with a wide place.
    pub const WIDE_BYTES: u64 = 512 << 10;
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            open_max: 4096,
            wide_max: 1024,
            http2_streams_max: 128,
            head_time_max: Duration::from_secs(30),
            write_idle_max: Duration::from_secs(60),
            shutdown_time_max: Duration::from_secs(10),
        }
    }
}

impl Default for S3Config {
    fn default() -> Self {
        Self {
            node: Arc::from(""),
            host_id: String::new(),
            calendar: Calendar::REAL,
            region: "us-east-1".to_owned(),
            auth: AuthConfig::default(),
            body_idle_max: Duration::from_secs(30),
            request_time_max: Duration::from_mins(15),
            connections: ConnectionLimits::default(),
            tenants: Arc::default(),
            hashing_threads: 1,
            documents: ByteBudget::new(64 << 20),
            archives: Spool::new("/tmp"),
            ownership: Ownership::default(),
            tls: None,
            access_log: None,
            bucket_log: None,
            administration: None,
            customer_keys_over_http: false,
            proxies: TrustedProxies::default(),
            tokens: None,
            events: None,
            replication: None,
            own_url: String::new(),
            serves_websites: false,
            pages: None,
            sts_over_http: false,
            conformance: false,
        }
    }
}
