//! A cluster of processes on loopback: formed as an operator forms one, killed as the world kills one.
//!
//! Nodes are named by their number in the cluster, which counts from 1.

use crate::{
    cli,
    client::Access,
    node::Node,
    process::{Signal, signal_all},
    proxy::Links,
    status::{Explain, Status},
    story::Story,
    until::{Probe, until},
};
use anyhow::{Context, Result, ensure};
use aws_sdk_s3::Client;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

/// Metadata groups besides the system group: the fewest that show that there is more than one.
pub const GROUPS: u32 = 2;
/// The flag that keeps a new cluster at the first feature level. Only stories of upgrades use it.
pub const NO_FINALIZE: &str = "--no-finalize";
/// The newest format of a drive.
pub const DRIVE_FORMAT: u8 = 3;
/// Elections, membership changes and replay of six nodes on two cores.
const SETTLED_WITHIN: Duration = Duration::from_secs(90);

#[derive(Debug)]
pub struct Cluster {
    nodes: BTreeMap<u32, Node>,
    access: Access,
    links: Links,
}

impl Cluster {
    /// Starts, forms and settles a cluster with the default profile: 4+2 over six nodes.
    pub async fn start(story: &Story, nodes: usize, drives_per_node: usize) -> Result<Self> {
        Self::start_with(story, nodes, drives_per_node, &[]).await
    }

    /// The same with flags of `cluster bootstrap`.
    pub async fn start_with(
        story: &Story,
        nodes: usize,
        drives_per_node: usize,
        flags: &[&str],
    ) -> Result<Self> {
        Self::started(Self::prepare(story, nodes, drives_per_node)?, flags).await
    }

    /// Starts, forms and settles a cluster of one node that may use so much memory.
    pub async fn start_alone(story: &Story, drives: usize, memory_limit_mib: u64) -> Result<Self> {
        let node = Node::prepare(story.dir().join("node"), drives)?;
        let mut node = node.with_memory_limit(memory_limit_mib)?;
        node.spawn()?;
        node.wait_ready().await?;
        let mut cluster = Self::form(vec![node], 1).await?;
        cluster.settle().await?;
        Ok(cluster)
    }

    /// The same as [`Self::start`] with a proxy before each node: see [`Self::links`].
    pub async fn start_proxied(story: &Story, nodes: usize, drives_per_node: usize) -> Result<Self> {
        let links = Links::default();
        let mut proxied = Vec::new();
        // Nodes get their numbers in the order in which they join.
        for (node, number) in Self::prepare(story, nodes, drives_per_node)?.into_iter().zip(1..) {
            proxied.push(node.behind_proxy(number, &links).await?);
        }
        Ok(Self { links, ..Self::started(proxied, &[]).await? })
    }

    fn prepare(story: &Story, nodes: usize, drives_per_node: usize) -> Result<Vec<Node>> {
        (1..=nodes).map(|n| Node::prepare(story.dir().join(format!("n{n}")), drives_per_node)).collect()
    }

    async fn started(mut nodes: Vec<Node>, flags: &[&str]) -> Result<Self> {
        for node in &mut nodes {
            node.spawn()?;
        }
        for node in &mut nodes {
            node.wait_ready().await?;
        }
        let mut cluster = Self::form_with(nodes, GROUPS, flags).await?;
        cluster.settle().await?;
        Ok(cluster)
    }

    /// The links between nodes that were started behind proxies.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Makes one cluster out of started nodes that belong to none.
    pub async fn form(nodes: Vec<Node>, groups: u32) -> Result<Self> {
        Self::form_with(nodes, groups, &[]).await
    }

    /// The same with further flags of `cluster bootstrap`.
    pub async fn form_with(nodes: Vec<Node>, groups: u32, flags: &[&str]) -> Result<Self> {
        let first = nodes.first().context("a cluster has a node")?;
        let (admin, rpc) = (first.admin(), first.rpc_address());
        let init = cli::admin(&admin, &["cluster", "init"]).await?;
        let access = Access::new(&cli::text(&init, "access_key")?, &cli::text(&init, "secret_key")?);
        let mut token = Some(cli::text(&init, "join_token")?);
        let mut formed = BTreeMap::new();
        for (node, position) in nodes.into_iter().zip(0..) {
            let reply = if position == 0 {
                init.clone()
            } else {
                // A token admits one node.
                let token = match token.take() {
                    Some(token) => token,
                    None => cli::text(&cli::admin(&admin, &["cluster", "token"]).await?, "join_token")?,
                };
                let join = ["cluster", "join", "--peer", &rpc, "--token", &token];
                cli::admin(&node.admin(), &join).await?
            };
            let id = u32::try_from(cli::number(&reply, "node")?)?;
            ensure!(formed.insert(id, node).is_none(), "two nodes were given the number {id}");
        }
        let groups = groups.to_string();
        let bootstrap = ["cluster", "bootstrap", "--groups", &groups];
        let reply = cli::admin(&admin, &[&bootstrap[..], flags].concat()).await?;
        // A failure to finalize is only a warning of `bootstrap`, and would leave the story testing an old product.
        let build = cli::run(["version", "--json"]).await?;
        let highest = cli::number(&serde_json::from_slice(&build.stdout)?, "feature_level")?;
        let wanted = if flags.contains(&NO_FINALIZE) { 1 } else { highest };
        ensure!(reply["feature_level"] == wanted, "the cluster is not at feature level {wanted}: {reply}");
        let cluster = Self { nodes: formed, access, links: Links::default() };
        if wanted == highest {
            cluster.until_drives_are_converted().await?;
        }
        Ok(cluster)
    }

    /// A job converts the drives of a new cluster in its first seconds.
    async fn until_drives_are_converted(&self) -> Result<()> {
        until("the drives to get the newest format", SETTLED_WITHIN, async || {
            let formats = self.drive_formats()?;
            let is_done = formats.iter().all(|format| *format == DRIVE_FORMAT);
            Ok(if is_done { Probe::Done(()) } else { Probe::NotYet(format!("{formats:?}")) })
        })
        .await
    }

    /// Takes in one more node. Gives its number.
    pub async fn join(&mut self, mut node: Node) -> Result<u32> {
        node.spawn()?;
        node.wait_ready().await?;
        let first = self.node(1);
        let token = cli::text(&cli::admin(&first.admin(), &["cluster", "token"]).await?, "join_token")?;
        let join = ["cluster", "join", "--peer", &first.rpc_address(), "--token", &token];
        let id = u32::try_from(cli::number(&cli::admin(&node.admin(), &join).await?, "node")?)?;
        self.nodes.insert(id, node);
        Ok(id)
    }

    pub fn ids(&self) -> Vec<u32> {
        self.nodes.keys().copied().collect()
    }

    /// Those whose process runs.
    pub fn living(&self) -> BTreeSet<u32> {
        self.nodes.iter().filter(|(_, node)| node.is_running()).map(|(id, _)| *id).collect()
    }

    pub fn node(&self, id: u32) -> &Node {
        self.nodes.get(&id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    pub fn node_mut(&mut self, id: u32) -> &mut Node {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("there is no node {id}"))
    }

    /// The format version of every drive: the higher one of its two superblocks.
    pub fn drive_formats(&self) -> Result<Vec<u8>> {
        let version = |file: PathBuf| std::fs::read(file)?.get(8).copied().context("a short superblock");
        let drives = self.nodes.values().flat_map(Node::drives);
        drives
            .map(|drive| Ok(version(drive.join("superblock.a"))?.max(version(drive.join("superblock.b"))?)))
            .collect()
    }

    /// See [`Access::once`].
    pub fn once_client(&self, id: u32) -> Client {
        self.access.once(&self.node(id).s3_url())
    }

    /// Retries as a careful application would.
    pub fn client(&self, id: u32) -> Client {
        self.access.patient(&self.node(id).s3_url())
    }

    /// One attempt a call: for stories that have to know what became of each.
    pub fn exact_client(&self, id: u32) -> Client {
        self.access.exact(&self.node(id).s3_url())
    }

    pub fn exact_clients(&self) -> BTreeMap<u32, Client> {
        self.nodes.keys().map(|id| (*id, self.exact_client(*id))).collect()
    }

    pub async fn status(&self, id: u32) -> Result<Status> {
        self.node(id).status().await
    }

    /// On the drives of all living nodes, without those of the metadata archive.
    pub async fn object_shards(&self) -> Result<u64> {
        let mut shards = 0;
        for id in self.living() {
            shards += cli::object_shards(&self.node(id).admin()).await?;
        }
        Ok(shards)
    }

    pub async fn explain(&self, id: u32, bucket: &str, key: &str) -> Result<Explain> {
        self.node(id).explain(bucket, key).await
    }

    /// Waits until every living node is ready, sees the other living ones up, and names a living leader for
    /// every group.
    pub async fn settle(&mut self) -> Result<()> {
        let living = self.living();
        until("the cluster to settle", SETTLED_WITHIN, async || {
            for id in &living {
                self.node_mut(*id).check_alive()?;
                let reason = match self.status(*id).await {
                    Ok(status) => status.unsettled(&living),
                    Err(error) => Some(format!("{error:#}")),
                };
                if let Some(reason) = reason {
                    return Ok(Probe::NotYet(reason));
                }
            }
            Ok(Probe::Done(()))
        })
        .await
    }

    /// Waits until every group has this many voters, and all its replicas are sound.
    pub async fn until_grown(&self, witness: u32, voters: usize) -> Result<()> {
        until(&format!("{voters} sound voters in each group"), SETTLED_WITHIN, async || {
            let groups = cli::admin(&self.node(witness).admin(), &["group", "list"]).await?;
            let replicas = groups["replicas"].as_array().context("no replicas")?;
            let leaders: Vec<_> = replicas.iter().filter(|replica| replica["role"] == "leader").collect();
            let has_all = |leader: &&serde_json::Value| {
                leader["voters"].as_array().is_some_and(|listed| listed.len() == voters)
                    && leader["changing"] != true
            };
            let is_right = leaders.len() > usize::try_from(GROUPS)?
                && leaders.iter().all(has_all)
                && replicas.iter().all(|replica| replica["condition"] == "sound");
            Ok(if is_right { Probe::Done(()) } else { Probe::NotYet(format!("{replicas:?}")) })
        })
        .await
    }

    /// Waits until node `witness` names a living leader of `group`.
    pub async fn leader(&self, witness: u32, group: u32) -> Result<u32> {
        let living = self.living();
        self.leader_among(witness, group, &living).await
    }

    /// Waits until another node than `excluded` is named as the leader of `group` by one that is not `excluded` either.
    pub async fn leader_without(&self, excluded: u32, group: u32) -> Result<u32> {
        let mut living = self.living();
        living.remove(&excluded);
        let witness = *living.first().context("another node is alive")?;
        self.leader_among(witness, group, &living).await
    }

    async fn leader_among(&self, witness: u32, group: u32, candidates: &BTreeSet<u32>) -> Result<u32> {
        until(&format!("a leader of group {group}"), SETTLED_WITHIN, async || {
            let leader = match self.status(witness).await {
                Ok(status) => status.leader_of(group),
                Err(error) => return Ok(Probe::NotYet(format!("{error:#}"))),
            };
            Ok(match leader.filter(|leader| candidates.contains(leader)) {
                Some(leader) => Probe::Done(leader),
                None => Probe::NotYet(format!("node {witness} names {leader:?}")),
            })
        })
        .await
    }

    /// SIGKILL to all of these at the same moment.
    pub async fn kill(&mut self, ids: &[u32]) -> Result<()> {
        let mut dying = Vec::new();
        for id in ids {
            self.node_mut(*id).check_alive()?;
            dying.push(self.node_mut(*id).take_process()?);
        }
        let pids: Vec<u32> = dying.iter().map(|process| process.pid()).collect();
        signal_all(Signal::Kill, &pids)?;
        for mut process in dying {
            process.wait(SETTLED_WITHIN).await?;
        }
        Ok(())
    }

    pub async fn kill_all(&mut self) -> Result<()> {
        let ids = self.ids();
        self.kill(&ids).await
    }

    /// Starts these again, with the configuration they had, and settles.
    pub async fn restart(&mut self, ids: &[u32]) -> Result<()> {
        for id in ids {
            self.node_mut(*id).spawn()?;
        }
        for id in ids {
            let ready = self.node_mut(*id).wait_ready().await?;
            ensure!(ready.id == *id, "node {id} came back as node {}", ready.id);
        }
        self.settle().await
    }

    pub async fn restart_all(&mut self) -> Result<()> {
        let ids = self.ids();
        self.restart(&ids).await
    }

    /// SIGTERM to every living node; each must end in order.
    pub async fn stop(mut self) -> Result<()> {
        for id in self.living() {
            self.node_mut(id).stop().await.with_context(|| format!("node {id}"))?;
        }
        Ok(())
    }
}
