//! A node, from its configuration to its orderly shutdown.
//!
//! Lifecycle: Unformed -init-> Running, Unformed -join-> Running; Starting -> Running for a node with an
//! identity. All listeners are bound first, so that a port in use changes nothing. The S3 and metrics ports
//! answer from then until the node has stopped, but S3 refuses requests, with a reason, until the node runs.

use crate::{
    compose::{
        health::NodeHealth,
        logins::NodeLogins,
        shared::{Addresses, Shared},
    },
    metrics_server,
};
use ashlar_admin::{json::JsonCalls, running::Running};
use ashlar_console::Console;
use ashlar_gateway::{
    access_log::AccessLogWriter, audit::ByOperator, backend::NodeBackend, bucket_logs::BucketLogWriter,
    certificate::ServedCertificate,
};
use ashlar_member::{
    budgets::Budgets,
    cluster::{added_drives::with_added, entry::Entry, identity::Identity},
    config::{CertificateFiles, Config},
    member::until,
    shards::drives::recognise,
    start::StartError,
};
use ashlar_rpc::RpcIdentity;
use ashlar_runtime::{Env, Listener, TaskSet};
use ashlar_s3api::{
    ConnectionLimits, S3Config, S3Service,
    access_log::AccessLog,
    auth::{AuthConfig, Version2},
    bucket_log::BucketLog,
};
use ashlar_storage::DriveStore;
use std::{
    fmt::Debug,
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock, Weak},
};
use tokio::sync::{Mutex, watch};

/// File name of the admin socket in the data directory.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// The ports of the websites and the console may have these fractions of the S3 port's connections in addition.
const WEBSITE_SHARE: usize = 4;
const CONSOLE_SHARE: usize = 16;

pub struct Node {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    tasks: TaskSet,
    /// Raised after everything else has stopped.
    end: watch::Sender<bool>,
    last_tasks: TaskSet,
    /// Weak, because the writers of logs end only once the S3 service is gone.
    console: Weak<Console>,
    /// Of all ports that serve HTTPS.
    certificates: Vec<Arc<ServedCertificate>>,
    access_log: Option<AccessLogWriter>,
    bucket_logs: BucketLogWriter,
    _lock: Box<dyn Debug + Send + Sync>,
}

impl Node {
    /// Binds, opens and serves. `budgets` may be shared by several nodes of one process.
    pub async fn start(config: Config, env: Env, budgets: Budgets) -> Result<Self, StartError> {
        // Checked before anything is created, and again under the lock.
        check(&config, &env)?;
        let ports = Ports::bind(&config, &env).await?;
        let lock = lock_data_dir(&config, &env)?;
        let identity = check(&config, &env)?;
        let (access_log, log_writer) = open_access_log(&config, &env, &ports.s3_label)?.unzip();
        let (bucket_log, records) = BucketLog::new(Arc::clone(&ports.s3_label));
        let bucket_logs =
            BucketLogWriter::start(&env, &config.data_dir, records).map_err(unusable(&config))?;
        let addresses = ports.addresses(&config)?;
        let admin = env.net.listen_unix(&addresses.admin).await.map_err(unusable(&config))?;

        let Ports { s3, s3_label, certificate, rpc, rpc_identity, metrics, website, console } = ports;
        let of_sides: Vec<_> =
            website.iter().chain(&console).filter_map(|port| port.certificate.clone()).collect();
        let shared = Shared {
            config,
            env,
            budgets,
            rpc_identity,
            running: Arc::default(),
            gateway: Arc::default(),
            s3: OnceLock::new(),
            tenants: Arc::default(),
            addresses,
            rpc: Mutex::new(Some(rpc)),
            superseded: watch::channel(None).0,
        };
        let mut node = Self {
            console: Weak::new(),
            shared: Arc::new(shared),
            stop: watch::Sender::new(false),
            tasks: TaskSet::new(),
            end: watch::Sender::new(false),
            last_tasks: TaskSet::new(),
            certificates: certificate.iter().cloned().chain(of_sides).collect(),
            access_log: log_writer,
            bucket_logs,
            _lock: lock,
        };
        let backend = node.backend(identity.as_ref());
        node.serve_metrics(metrics, &backend);
        node.tend_tenants();
        let tls = certificate.map(|certificate| certificate.tls());
        let s3_config = S3Config { tls, ..node.s3_config(s3_label, access_log, bucket_log) };
        if let Some(website) = website {
            node.serve_websites(website, Arc::clone(&backend), &s3_config);
        }
        let s3 = node.serve("s3", s3, backend, s3_config.clone());
        node.shared.s3.get_or_init(|| Arc::downgrade(&s3));
        node.console =
            console.map(|port| Arc::downgrade(&node.serve_console(port, s3, s3_config))).unwrap_or_default();

        if let Some(identity) = identity
            && let Err(error) = node.shared.run(identity).await
        {
            let _ = node.stop.send(true);
            node.tasks.join_all().await;
            // If this fails, the next start replaces the socket.
            let _ = node.shared.env.disk.unlink(&node.shared.addresses.admin);
            return Err(error);
        }
        node.serve_admin(admin);
        node.watch_certificates();
        Ok(node)
    }

    /// Until the node runs, the backend reports it as starting if it has an identity, and else as unformed.
    fn backend(&self, identity: Option<&Identity>) -> Arc<NodeBackend> {
        let health = NodeHealth::new(Arc::clone(&self.shared.running)).until(self.stop.subscribe());
        let health = if identity.is_some() { health.starting() } else { health };
        Arc::new(NodeBackend::new(Arc::clone(&self.shared.gateway), Arc::new(health)))
    }

    fn serve_metrics(&self, listener: Option<Box<dyn Listener>>, backend: &Arc<NodeBackend>) {
        let env = &self.shared.env;
        let upkeep = metrics_server::run_upkeep(env.clone(), until(self.end.subscribe()));
        self.last_tasks.push(env.tasks.spawn("metrics-upkeep", upkeep));
        if let Some(listener) = listener {
            let ended = until(self.end.subscribe());
            let serving = metrics_server::serve(
                env.clone(),
                listener,
                Arc::clone(backend) as _,
                Arc::clone(&self.shared.running),
                ended,
            );
            self.last_tasks.push(env.tasks.spawn("metrics", serving));
        }
    }

    fn tend_tenants(&self) {
        let (shared, ended) = (Arc::clone(&self.shared), until(self.end.subscribe()));
        self.last_tasks.push(self.shared.env.tasks.spawn("tenants", async move {
            tokio::select! {
                () = shared.tenants.run(&*shared.env.clock, shared.config.sizing.machine.processors) => {}
                () = ended => {}
            }
        }));
    }

    fn s3_config(
        &self,
        s3_label: Arc<str>,
        access_log: Option<AccessLog>,
        bucket_log: BucketLog,
    ) -> S3Config {
        let shared = &self.shared;
        S3Config {
            host_id: format!("ashlar-{s3_label}"),
            node: s3_label,
            tenants: Arc::clone(&shared.tenants),
            region: shared.config.region.clone(),
            conformance: shared.config.conformance,
            calendar: shared.config.times.calendar(),
            customer_keys_over_http: shared.config.customer_keys_over_http,
            sts_over_http: shared.config.sts_over_http,
            proxies: shared.config.trusted_proxies.clone(),
            tokens: Some(self.backend(None)),
            events: Some(self.backend(None)),
            replication: Some(self.backend(None)),
            own_url: shared.advertised_s3(),
            connections: ConnectionLimits {
                open_max: shared.config.sizing.client_connections,
                wide_max: shared.budgets.wide_connections,
                ..ConnectionLimits::default()
            },
            hashing_threads: shared.config.sizing.sha256_threads,
            documents: shared.budgets.documents.clone(),
            archives: ashlar_s3api::archive::Spool::new(&shared.config.data_dir),
            auth: AuthConfig {
                sigv2: Version2::configured(shared.config.sigv2),
                domains: shared.config.s3_domain.iter().cloned().collect(),
                ..AuthConfig::default()
            },
            access_log,
            bucket_log: Some(bucket_log),
            administration: Some(Arc::new(JsonCalls::new(shared.clone()))),
            ..S3Config::default()
        }
    }

    fn serve(
        &self,
        name: &'static str,
        listener: Box<dyn Listener>,
        backend: Arc<NodeBackend>,
        config: S3Config,
    ) -> Arc<S3Service> {
        let service = Arc::new(S3Service::new(backend, self.shared.env.clone(), config));
        self.tasks.push(
            self.shared
                .env
                .tasks
                .spawn(name, Arc::clone(&service).serve(listener, until(self.stop.subscribe()))),
        );
        service
    }

    fn serve_websites(&self, port: SidePort, backend: Arc<NodeBackend>, of_s3: &S3Config) {
        let domains =
            self.shared.config.website.iter().filter_map(|website| website.domain.clone()).collect();
        let config = S3Config {
            serves_websites: true,
            auth: AuthConfig { domains, ..AuthConfig::default() },
            ..port.config(of_s3, WEBSITE_SHARE)
        };
        self.serve("websites", port.listener, backend, config);
    }

    fn serve_console(&self, port: SidePort, s3: Arc<S3Service>, of_s3: S3Config) -> Arc<Console> {
        let shared = &self.shared;
        let s3_url = shared.config.console.as_ref().and_then(|console| console.s3_url.clone());
        let settings = ashlar_console::Settings {
            region: of_s3.region.clone(),
            s3_url: s3_url.unwrap_or_else(|| shared.advertised_s3()),
            port: port.address.port(),
        };
        let console = Arc::new(Console::new(
            shared.env.clone(),
            s3,
            Box::new(NodeLogins(Arc::clone(&shared.running))),
            settings,
        ));
        let config = S3Config { pages: Some(console.clone()), ..port.config(&of_s3, CONSOLE_SHARE) };
        self.serve("console", port.listener, self.backend(None), config);
        console
    }

    /// A link that signs in to the console once, with these keys.
    pub fn console_link(&self, access_key: &str, secret_key: &str) -> Option<String> {
        Some(format!(
            "{}/{}",
            self.addresses().console_url()?,
            self.console.upgrade()?.invite(access_key, secret_key)
        ))
    }

    fn serve_admin(&self, listener: Box<dyn Listener>) {
        let (shared, stopped) = (Arc::clone(&self.shared), until(self.stop.subscribe()));
        self.tasks.push(self.shared.env.tasks.spawn("admin", async move {
            let env = shared.env.clone();
            let (admin, identities) = ashlar_admin::services(shared);
            let routes =
                ashlar_rpc::Routes::new().add_open(ByOperator(identities)).add_open(ByOperator(admin));
            ashlar_rpc::serve(&env, listener, routes, RpcIdentity::unformed(), stopped).await;
        }));
    }

    fn watch_certificates(&self) {
        for certificate in self.certificates.clone() {
            let stopped = until(self.stop.subscribe());
            self.tasks.push(self.shared.env.tasks.spawn("s3-certificate", async move {
                tokio::select! {
                    () = certificate.run() => {}
                    () = stopped => {}
                }
            }));
        }
    }

    /// Reports the CPU and memory of the process to `status`. A simulation must not call this.
    pub fn watch_process(&self) {
        let (shared, stopped) = (Arc::clone(&self.shared), until(self.stop.subscribe()));
        self.tasks.push(self.shared.env.tasks.spawn("process", async move {
            let mut stopped = std::pin::pin!(stopped);
            loop {
                tokio::select! {
                    usage = crate::metrics::process::usage(&*shared.env.clock) => {
                        shared.running.get().into_iter().for_each(|running| running.health.set_usage(usage));
                    }
                    () = &mut stopped => return,
                }
            }
        }));
    }

    /// Reloads the certificates of all ports, and reopens the access log.
    pub fn reload(&self) {
        self.certificates.iter().for_each(|certificate| certificate.reload());
        if let Some(access_log) = &self.access_log {
            access_log.reopen();
        }
    }

    pub fn addresses(&self) -> &Addresses {
        &self.shared.addresses
    }

    pub fn drive_paths(&self) -> Vec<PathBuf> {
        self.shared.config.drives.iter().map(|drive| drive.path.clone()).collect()
    }

    /// `None` while unformed.
    pub fn running(&self) -> Option<Arc<Running>> {
        self.shared.running.get().cloned()
    }

    /// Resolves, with the reason, when the node must stop.
    pub async fn superseded(&self) -> String {
        let mut reason = self.shared.superseded.subscribe();
        let reason = reason.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            // The sender lives as long as the node.
            None => std::future::pending().await,
        }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Requests in flight end first, then replicas and drives are closed.
    pub async fn shutdown(self) {
        // Without a receiver nothing is left to stop.
        let _ = self.stop.send(true);
        self.tasks.join_all().await;
        if let Some(running) = self.running() {
            running.shutdown().await;
        }
        if let Some(access_log) = self.access_log {
            access_log.end(&*self.shared.env.clock).await;
        }
        self.bucket_logs.end(&*self.shared.env.clock).await;
        let _ = self.end.send(true);
        self.last_tasks.join_all().await;
        // If this fails, the next start replaces the socket.
        let _ = self.shared.env.disk.unlink(&self.shared.addresses.admin);
    }
}

/// The bound network ports of a node, with their TLS state.
struct Ports {
    s3: Box<dyn Listener>,
    /// The S3 address, which identifies the node in metrics and logs.
    s3_label: Arc<str>,
    certificate: Option<Arc<ServedCertificate>>,
    rpc: Box<dyn Listener>,
    rpc_identity: RpcIdentity,
    metrics: Option<Box<dyn Listener>>,
    website: Option<SidePort>,
    console: Option<SidePort>,
}

/// The port of the websites or the console. It has a service of its own, so that neither it nor the S3 port can use up the
/// other's connections.
struct SidePort {
    listener: Box<dyn Listener>,
    address: SocketAddr,
    certificate: Option<Arc<ServedCertificate>>,
}

impl SidePort {
    async fn bind(
        config: &Config,
        env: &Env,
        (role, key): (&'static str, &'static str),
        wanted: Option<(SocketAddr, Option<CertificateFiles>)>,
    ) -> Result<Option<Self>, StartError> {
        let Some((address, certificate)) = wanted else { return Ok(None) };
        let listener = listen(env, address, role, key).await?;
        let address = listener.local_addr().map_err(unusable(config))?;
        let load = |files| ServedCertificate::load(env, label(config, address), files).map(Arc::new);
        Ok(Some(Self { listener, address, certificate: certificate.map(load).transpose()? }))
    }

    fn with_scheme(&self) -> (&'static str, SocketAddr) {
        (if self.certificate.is_some() { "https" } else { "http" }, self.address)
    }

    fn config(&self, of_s3: &S3Config, share: usize) -> S3Config {
        let limits = &of_s3.connections;
        S3Config {
            tls: self.certificate.as_ref().map(|certificate| certificate.tls()),
            connections: ConnectionLimits {
                open_max: limits.open_max.div_ceil(share),
                wide_max: limits.wide_max.div_ceil(share),
                ..limits.clone()
            },
            hashing_threads: 1,
            administration: None,
            tokens: None,
            events: None,
            replication: None,
            ..of_s3.clone()
        }
    }
}

impl Ports {
    async fn bind(config: &Config, env: &Env) -> Result<Self, StartError> {
        let s3 = listen(env, config.s3_listen, "S3", "s3_listen").await?;
        let rpc_identity = RpcIdentity::secured(env);
        let rpc = ashlar_rpc::bind_for(env, &config.rpc_listen.to_string(), &rpc_identity)
            .await
            .map_err(|source| StartError::Rpc { source })?;
        let metrics = match config.metrics_listen {
            Some(address) => Some(listen(env, address, "metrics", "metrics_listen").await?),
            None => None,
        };
        let s3_label = label(config, s3.local_addr().map_err(unusable(config))?);
        let certificate = match &config.s3_certificate {
            Some(files) => {
                let label = Arc::clone(&s3_label);
                Some(Arc::new(ServedCertificate::load(env, label, files.clone())?))
            }
            None => None,
        };
        let website = config.website.clone().map(|website| (website.listen, website.certificate));
        let website = SidePort::bind(config, env, ("websites", "website_listen"), website).await?;
        let console = config
            .console
            .clone()
            .map(|console| (console.listen, console.certificate.or(config.s3_certificate.clone())));
        let console = SidePort::bind(config, env, ("the console", "console_listen"), console).await?;
        Ok(Self { s3, s3_label, certificate, rpc, rpc_identity, metrics, website, console })
    }

    fn addresses(&self, config: &Config) -> Result<Addresses, StartError> {
        let bound = |listener: &dyn Listener| listener.local_addr().map_err(unusable(config));
        Ok(Addresses {
            s3: bound(&*self.s3)?,
            s3_scheme: if self.certificate.is_some() { "https" } else { "http" },
            rpc: bound(&*self.rpc)?,
            admin: config.data_dir.join(ADMIN_SOCKET),
            metrics: self.metrics.as_deref().map(bound).transpose()?,
            website: self.website.as_ref().map(SidePort::with_scheme),
            console: self.console.as_ref().map(SidePort::with_scheme),
        })
    }
}

/// The name of a port in metrics and responses. A wildcard address is replaced with the host by which peers
/// reach the node.
fn label(config: &Config, address: SocketAddr) -> Arc<str> {
    let rpc = config.rpc_advertise.clone().unwrap_or_else(|| config.rpc_listen.to_string());
    match rpc.rsplit_once(':') {
        Some((host, _)) if address.ip().is_unspecified() => {
            format!("{}:{}", host.escape_default(), address.port()).into()
        }
        Some(_) | None => address.to_string().into(),
    }
}

/// Creates the data directory, and locks it until the result is dropped.
fn lock_data_dir(config: &Config, env: &Env) -> Result<Box<dyn Debug + Send + Sync>, StartError> {
    env.disk.create_dir_all(&config.data_dir).map_err(unusable(config))?;
    env.disk.lock(&config.data_dir.join("lock")).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            StartError::DataDirLocked { path: config.data_dir.clone() }
        } else {
            unusable(config)(error)
        }
    })
}

fn open_access_log(
    config: &Config,
    env: &Env,
    s3_label: &Arc<str>,
) -> Result<Option<(AccessLog, AccessLogWriter)>, StartError> {
    let Some(log) = &config.access_log else { return Ok(None) };
    let (access_log, lines) = AccessLog::new(log.format, Arc::clone(s3_label));
    Ok(Some((access_log, AccessLogWriter::start(env, &log.to, lines)?)))
}

fn unusable(config: &Config) -> impl Fn(io::Error) -> StartError {
    |source| StartError::DataDir { path: config.data_dir.clone(), source }
}

/// Loads the identity and checks the drives: a member must have its own, an unformed node empty directories.
/// Changes nothing.
pub(crate) fn check(config: &Config, env: &Env) -> Result<Option<Identity>, StartError> {
    let identity = Identity::load(&*env.disk, &config.data_dir)?;
    match identity.clone() {
        Some(mut identity) => {
            let map = Entry::load(&*env.disk, &config.data_dir).ok().and_then(Entry::into_map);
            let (config, _, map) = with_added(&*env.disk, config, &mut identity, map.as_ref())?;
            recognise(&config, env, &identity, map.as_ref())?;
        }
        None => {
            for drive in &config.drives {
                let found = DriveStore::identity(&env.disk, &drive.path)
                    .map_err(|source| StartError::Drive { path: drive.path.clone(), source })?;
                if let Some(found) = found {
                    return Err(StartError::UnknownDrive { path: drive.path.clone(), uuid: found.drive });
                }
            }
        }
    }
    Ok(identity)
}

async fn listen(
    env: &Env,
    address: SocketAddr,
    role: &'static str,
    key: &'static str,
) -> Result<Box<dyn Listener>, StartError> {
    env.net.listen(address).await.map_err(|source| StartError::Listen {
        role,
        key,
        address: address.to_string(),
        source,
    })
}
