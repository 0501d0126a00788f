//! `ashlar dev`: a whole cluster in this process, over real loopback sockets.
//!
//! Its nodes are ordinary ones. This command configures and starts them, then does what an operator does with
//! `cluster init`, `join` and `bootstrap`. An existing directory is started with the nodes and drives that it
//! was created with, whatever the defaults are.

mod capacity;
mod container;
mod folder;
mod greeting;
mod keys;
mod moved;

use super::{Hangup, Signals, parse_duration, passphrase, s3_uri};
use crate::{compose::node::Node, ready};
use anyhow::{Context, bail};
use ashlar_datapath::TagHashing;
use ashlar_gateway::self_signed;
use ashlar_member::{
    budgets::Budgets,
    cluster::{credentials::root_user, forming::Choices},
    config::{
        CertificateFiles, Config, ConsoleConfig, Times, WebsiteConfig, default_memory_limit, parse_listen,
    },
    sizing::{Machine, Sizing, Tuning},
    store_keys,
};
use ashlar_placement::{Labels, Phase};
use ashlar_runtime::{ClockExt, Disk, Env};
use ashlar_types::{BucketName, ObjectError, service::CreateBucket};
use clap::{Args, ValueEnum};
use folder::{DevLayout, DevNode};
use greeting::greet;
use http::uri::Authority;
pub(super) use keys::Keys;
use moved::Moved;
use std::{
    collections::BTreeMap,
    io::IsTerminal,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The most nodes that one process runs.
const NODES_MAX: u16 = 32;
/// Default drives per node, for one node and for several.
const DRIVES_ALONE: u16 = 6;
const DRIVES_BESIDE_OTHERS: u16 = 2;
/// RPC ports are this far above the S3 ports, metrics ports twice as far. If one is in use (9100 is the port
/// of Prometheus' `node_exporter`), both move up by two more steps.
const PORT_STEP: u16 = 100;
const PORT_TRIES: u16 = 10;
/// Two groups exercise the code for several; more would only add heartbeats.
const GROUPS: u32 = 2;
/// Small segments keep an empty drive small.
const SEGMENT_BYTES_MAX: u64 = 64 << 20;
/// The key file in the directory, so that encryption works without setup.
const STORE_KEYS: &str = "keys";
/// How long the cluster may take to become ready.
const READY_DEADLINE: Duration = Duration::from_secs(60);
const READY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Args)]
pub(super) struct Dev {
    /// Store all data in this directory. The next run reuses it.
    #[arg(long, value_name = "DIR", default_value = "./ashlar-data")]
    dir: PathBuf,
    /// Create this many nodes, each with its own ports, drives and Raft membership (first run only). Default:
    /// 1.
    #[arg(long)]
    nodes: Option<u16>,
    /// Create this many drive directories per node (first run only). Default: 6 for one node, 2 for several.
    #[arg(long)]
    drives: Option<u16>,
    /// Serve S3 on this address; 0.0.0.0:9000 opens it to other machines. Further nodes use the following ports.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9000", value_parser = on_loopback)]
    listen: SocketAddr,
    /// Create this bucket if it does not exist.
    #[arg(long, value_name = "NAME", value_parser = bucket_name)]
    bucket: Option<BucketName>,
    /// Use this access key for root. Default: generated on the first run.
    #[arg(long)]
    access_key: Option<String>,
    /// Use this secret key for root. Default: generated on the first run.
    #[arg(long)]
    secret_key: Option<String>,
    /// Write this file when the cluster is ready.
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    /// Use this erasure coding profile, for example 4+2 (first run only). Default: chosen from the number of
    /// nodes and drives.
    #[arg(long, value_name = "K+M")]
    profile: Option<String>,
    /// Keep deleted data this long for reads in progress (first run only). Default: 1h.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    read_grace: Option<Duration>,
    /// Shorten a day of lifecycle rules to this duration, for testing them.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lifecycle_day: Option<Duration>,
    /// Serve S3 over TLS, with a self-signed certificate that is created on the first run.
    #[arg(long)]
    tls: bool,
    /// Select the S3 compatibility settings.
    #[arg(long, value_enum, default_value_t = S3Profile::Default)]
    s3_profile: S3Profile,
    /// Compute each MD5 separately, as a baseline for benchmarks.
    #[arg(long, hide = true)]
    md5_alone: bool,
    #[arg(skip)]
    in_container: bool,
    /// Serves the console to other machines, with TLS of its own.
    #[arg(skip)]
    console_port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum S3Profile {
    /// Behave as a production cluster does.
    Default,
    /// Behave as the S3 conformance suite expects.
    Conformance,
}

/// The metrics address of the nodes in `dir`, which share one recorder. `None` if there is no cluster.
pub(super) fn metrics_address(disk: &dyn Disk, dir: &Path) -> Option<Authority> {
    let made = DevLayout::find(disk, dir).ok()??;
    let mut address = made.nodes.first()?.rpc?;
    address.set_port(address.port().checked_add(PORT_STEP)?);
    address.to_string().parse().ok()
}

/// A port without an address means loopback.
fn on_loopback(text: &str) -> Result<SocketAddr, String> {
    parse_listen(text, Ipv4Addr::LOCALHOST)
}

fn bucket_name(text: &str) -> Result<BucketName, String> {
    BucketName::parse(&s3_uri::bucket(text)?).map_err(|error| error.to_string())
}

impl Dev {
    pub(super) async fn run(mut self) -> anyhow::Result<()> {
        if !self.listen.ip().is_loopback() {
            if self.s3_profile == S3Profile::Conformance {
                bail!("the conformance profile weakens access control, so it listens on loopback only");
            }
            eprintln!(
                "warning: other machines can reach this development store at {}{}. All its data is on one disk",
                self.listen,
                if self.tls { "" } else { ", without TLS" }
            );
        }
        // Without a terminal, SIGHUP can only be an operator's request to reload.
        let hangup = if std::io::stdin().is_terminal() { Hangup::Stop } else { Hangup::Reload };
        // The kernel discards a signal that the first process of a container does not handle.
        let early_signals = self.in_container.then(|| Signals::take(hangup)).transpose()?;
        let env = Env::real();
        // The other ports are counted from this one.
        if self.listen.port() == 0 {
            let bound = env.net.listen(self.listen).await.and_then(|listener| listener.local_addr());
            self.listen = bound.with_context(|| format!("cannot listen on {}", self.listen))?;
        }
        let dir = std::path::absolute(&self.dir)?;
        env.disk.create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let _lock = folder::lock(&*env.disk, &dir)?;
        if let Some(stale) = self.ready_file.as_ref().filter(|path| self.in_container && path.exists()) {
            std::fs::remove_file(stale).with_context(|| format!("cannot remove {}", stale.display()))?;
        }
        let found = DevLayout::find(&*env.disk, &dir)?;
        let is_new = found.is_none();
        let mut made = match found {
            Some(made) => {
                self.check(&made)?;
                made
            }
            None => {
                let new = self.new_nodes()?;
                folder::reset(&*env.disk, &dir)?;
                new
            }
        };
        for number in &made.missing {
            println!(
                "warning: {} is missing; starting the other nodes without it",
                folder::node_dir(&dir, *number).display()
            );
        }
        let certificate = if self.tls { Some(self_signed::keep(&env, &dir)?) } else { None };

        let store_keys = dir.join(STORE_KEYS);
        if !store_keys.exists() {
            store_keys::add(&*env.disk, &*env.rng, &store_keys, None, &*passphrase::keeper(None)).await?;
            if !is_new {
                println!(
                    "note: {} was missing and was created with a new key. If this store had keys, add \
                     their lines to the file",
                    store_keys.display()
                );
            }
        }

        let nodes = self.start(&env, &dir, &made, certificate.as_ref()).await?;
        nodes.iter().for_each(Node::watch_process);
        let keys = match self.bring_up(&env, &dir, &nodes, &mut made).await {
            Ok(keys) => keys,
            Err(error) => {
                stop(nodes).await;
                return Err(error);
            }
        };
        let signals = early_signals.map_or_else(|| Signals::take(hangup), Ok)?;
        if let (Some(name), Some(running)) = (&self.bucket, nodes[0].running()) {
            let create = CreateBucket {
                name: name.clone(),
                owner: root_user().id,
                location: String::new(),
                documents: BTreeMap::new(),
            };
            match running.gateway.buckets.create(create).await {
                // It may have been given to another user since the last start.
                Ok(_) | Err(ObjectError::BucketAlreadyExists) => {}
                Err(error) => return Err(error).with_context(|| format!("cannot create the bucket {name}")),
            }
        }
        if let Some(path) = &self.ready_file {
            let shown = (!self.in_container).then_some((keys.access_key.as_str(), keys.secret_key.as_str()));
            ready::write(&*env.disk, path, &nodes, shown)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        if self.in_container {
            self.greet_in_container(&keys, is_new);
        } else {
            greet(&self.dir, &nodes, &keys, self.bucket.as_ref(), certificate.as_ref());
        }
        signals.until_stop(async || nodes.iter().for_each(Node::reload)).await;
        println!("stopping");
        stop(nodes).await;
        Ok(())
    }

    /// The layout for a new directory.
    fn new_nodes(&self) -> anyhow::Result<DevLayout> {
        let nodes = self.nodes.unwrap_or(1);
        if nodes == 0 || nodes > NODES_MAX {
            bail!("--nodes must be between 1 and {NODES_MAX}");
        }
        let drives = self.drives.unwrap_or(if nodes == 1 { DRIVES_ALONE } else { DRIVES_BESIDE_OTHERS });
        let nodes = (1..=nodes).map(|number| DevNode { number, drives, rpc: None }).collect();
        Ok(DevLayout { nodes, profile: self.profile.clone(), missing: Vec::new() })
    }

    /// Refuses flags that differ from an existing directory's layout: other nodes or drives would hide its
    /// data.
    fn check(&self, made: &DevLayout) -> anyhow::Result<()> {
        let mut others = Vec::new();
        if let Some(nodes) = self.nodes
            && usize::from(nodes) != made.nodes.len() + made.missing.len()
        {
            others.push(format!("--nodes {nodes}"));
        }
        if let Some(drives) = self.drives
            && made.nodes.iter().any(|node| node.drives != drives)
        {
            others.push(format!("--drives {drives}"));
        }
        if let (Some(asked), Some(known)) = (&self.profile, &made.profile)
            && asked != known
        {
            others.push(format!("--profile {asked}"));
        }
        if others.is_empty() {
            return Ok(());
        }
        let others = others.join(" ");
        bail!(
            "{} was created with {made}. Start it without {others}, or use `--dir` with another directory \
             for a new store",
            self.dir.display()
        )
    }

    /// Starts all nodes of the directory.
    async fn start(
        &self,
        env: &Env,
        dir: &Path,
        made: &DevLayout,
        certificate: Option<&CertificateFiles>,
    ) -> anyhow::Result<Vec<Node>> {
        let budgets = Budgets::of(default_memory_limit());
        let above = self.free_ports(env, made).await?;
        let mut now = BTreeMap::new();
        for node in &made.nodes {
            if let Some(known) = node.rpc {
                now.insert(known, self.address(above, node.number)?);
            }
        }
        let env = Env { net: Arc::new(Moved { net: Arc::clone(&env.net), now }), ..env.clone() };
        let free_share = capacity::free_share(&*env.disk, dir, made)?;
        let mut nodes = Vec::new();
        for node in &made.nodes {
            let listen = self.spare_address(&env, self.listen.ip(), above + 2 * PORT_STEP, node.number).await;
            let website =
                WebsiteConfig { listen, domain: Some("localhost".into()), certificate: certificate.cloned() };
            // Without TLS, the console refuses other machines.
            let ip = if self.tls { self.listen.ip() } else { self.loopback() };
            let listen = self.spare_address(&env, ip, above + 3 * PORT_STEP, node.number).await;
            let console = match self.console_port {
                Some(port) => ConsoleConfig {
                    listen: SocketAddr::new(self.listen.ip(), port),
                    certificate: Some(self_signed::keep(&env, dir)?),
                    s3_url: Some(format!("http://localhost:{}", self.listen.port())),
                },
                None => ConsoleConfig { listen, certificate: None, s3_url: None },
            };
            let config = Config {
                console: Some(console),
                s3_certificate: certificate.cloned(),
                website: Some(website),
                ..self.config(dir, made, node, above, free_share)?
            };
            match Node::start(config, env.clone(), budgets.clone()).await {
                Ok(node) => nodes.push(node),
                Err(error) => {
                    stop(nodes).await;
                    return Err(error.into());
                }
            }
        }
        Ok(nodes)
    }

    /// The offset of the RPC ports from the S3 ports. If no offset is free, startup reports the port in use.
    async fn free_ports(&self, env: &Env, made: &DevLayout) -> anyhow::Result<u16> {
        for above in (0..PORT_TRIES).map(|tried| (2 * tried + 1) * PORT_STEP) {
            let mut is_free = true;
            for node in &made.nodes {
                for above in [above, above + PORT_STEP] {
                    let Ok(address) = self.address(above, node.number) else { return Ok(PORT_STEP) };
                    is_free &= env.net.listen(address).await.is_ok();
                }
            }
            if is_free {
                return Ok(above);
            }
        }
        Ok(PORT_STEP)
    }

    /// For websites and the console. If the port is in use, any free one.
    async fn spare_address(&self, env: &Env, ip: IpAddr, above: u16, number: u16) -> SocketAddr {
        match self.address(above, number).map(|address| SocketAddr::new(ip, address.port())) {
            Ok(address) if env.net.listen(address).await.is_ok() => address,
            Ok(_) | Err(_) => SocketAddr::new(ip, 0),
        }
    }

    /// The address for RPC and metrics, which never leave the machine.
    fn loopback(&self) -> IpAddr {
        Some(self.listen.ip()).filter(IpAddr::is_loopback).unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// The loopback address `above` ports above a node's S3 port.
    fn address(&self, above: u16, number: u16) -> anyhow::Result<SocketAddr> {
        let port = self.listen.port().checked_add(above + number - 1);
        let port =
            port.context("the port of --listen is too high: the RPC and metrics ports must fit above it")?;
        Ok(SocketAddr::new(self.loopback(), port))
    }

    fn config(
        &self,
        dir: &Path,
        made: &DevLayout,
        node: &DevNode,
        above: u16,
        free_share: u64,
    ) -> anyhow::Result<Config> {
        // A single node updates its own address in the cluster map.
        let known = node.rpc.filter(|_| made.nodes.len() > 1);
        // All nodes share this process.
        let (all, nodes) = (Machine::real(), made.nodes.len().max(1));
        let share =
            Machine { processors: all.processors.div_ceil(nodes), open_files: all.open_files / nodes as u64 };
        Ok(Config {
            data_dir: folder::data_dir(dir, node.number),
            drives: capacity::drives(dir, node, free_share),
            s3_listen: SocketAddr::new(self.listen.ip(), self.address(0, node.number)?.port()),
            rpc_listen: self.address(above, node.number)?,
            rpc_advertise: known.map(|address| address.to_string()),
            rpc_peers: Vec::new(),
            s3_advertise: None,
            metrics_listen: Some(self.address(above + PORT_STEP, node.number)?),
            website: None,
            console: None,
            labels: Labels::default(),
            key_file: Some(dir.join(STORE_KEYS)),
            vault: Default::default(),
            outbound: Default::default(),
            memory_limit: default_memory_limit(),
            sizing: Sizing::new(share, default_memory_limit(), node.drives as usize, Tuning::default()),
            segment_bytes_max: SEGMENT_BYTES_MAX,
            region: "us-east-1".into(),
            s3_certificate: None,
            access_log: None,
            s3_domain: None,
            sigv2: None,
            // Applications under test need these without TLS.
            customer_keys_over_http: true,
            sts_over_http: true,
            trusted_proxies: Default::default(),
            conformance: self.s3_profile == S3Profile::Conformance,
            tag_hashing: if self.md5_alone { TagHashing::Alone } else { TagHashing::BesideOthers },
            times: Times { day: self.lifecycle_day.unwrap_or(Times::default().day), ..Times::default() },
        })
    }

    /// Forms the cluster if necessary, and waits until it is ready.
    async fn bring_up(
        &self,
        env: &Env,
        dir: &Path,
        nodes: &[Node],
        made: &mut DevLayout,
    ) -> anyhow::Result<Keys> {
        let first = &nodes[0];
        let keys = match first.running() {
            Some(_) => None,
            None => {
                let access = self.access_key.clone().unwrap_or_default();
                let secret = self.secret_key.clone().unwrap_or_default();
                let formed = first.shared().init(&access, &secret).await?;
                let keys = Keys { access_key: formed.root.id, secret_key: formed.root.secret };
                keys.store(&*env.disk, dir)?;
                Some(keys)
            }
        };
        let running = first.running().context("the first node is not running")?;
        for node in &nodes[1..] {
            if node.running().is_none() {
                let token = running.new_token().await?;
                node.shared().join(&first.addresses().rpc.to_string(), &token).await?;
            }
        }
        if running.map.borrow().phase == Phase::Forming {
            let choices = Choices {
                profile: self.profile.clone(),
                groups: Some(GROUPS),
                read_grace: self.read_grace,
                ..Choices::default()
            };
            let settled = running.bootstrap(&choices).await?;
            made.profile = Some(settled.profile.to_string());
            for warning in &settled.warnings {
                println!("warning: {warning}");
            }
        } else if self.read_grace.is_some() {
            println!(
                "warning: --read-grace applies only to a new store; change it with `ashlar cluster set \
                 read-grace`"
            );
        }
        env.clock
            .timeout(READY_DEADLINE, all_answer(env, nodes))
            .await
            .context("the cluster did not become ready in time; run again with ASHLAR_LOG=info")?;
        made.store(&*env.disk, dir)?;
        // All nodes are in this process, so none can be of an older build.
        if let Err(error) = running.raise_feature_level().await {
            tracing::warn!(%error, "cannot raise the feature level; continuing at the current level");
        }
        let keys = match keys {
            Some(keys) => keys,
            None => Keys::of(&running, dir).await?,
        };

        let given = (self.access_key.as_ref(), self.secret_key.as_ref());
        if given.0.is_some_and(|access| *access != keys.access_key) && given.1.is_none() {
            println!("warning: the store already has an access key; pass --secret-key too to add this one");
        }
        if let (Some(access), Some(secret)) = given
            && (*access != keys.access_key || *secret != keys.secret_key)
        {
            running
                .gateway
                .create_user(root_user(), ashlar_gateway::users::Deleted::Restored, access, secret)
                .await?;
            let new = Keys { access_key: access.clone(), secret_key: secret.clone() };
            if self.in_container {
                container::replace_key(&running, dir, &keys, &new).await?;
            }
            return Ok(new);
        }
        Ok(keys)
    }
}

/// Waits until each node reaches all groups and nodes. Earlier writes would be refused for lack of drives.
async fn all_answer(env: &Env, nodes: &[Node]) {
    let running: Vec<_> = nodes.iter().filter_map(Node::running).collect();
    for node in &running {
        node.wait_until_ready().await;
        // Other nodes in the cluster map may be gone permanently.
        while !running.iter().all(|other| node.health.is_up(other.identity.node)) {
            env.clock.sleep(READY_PAUSE).await;
        }
    }
}

/// Stops all nodes in reverse order.
async fn stop(nodes: Vec<Node>) {
    for node in nodes.into_iter().rev() {
        node.shutdown().await;
    }
}
