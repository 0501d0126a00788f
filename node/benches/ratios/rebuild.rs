//! The rebuild of one lost drive of twelve: its speed, its cost, and its effect on clients.
//!
//! The drives are in memory, in one node, coded 4+2. The baseline of the first rows is a bare loop over the
//! same drives and calls, which reads four shards, computes one from them and writes it.

use crate::{
    clients::{connected, make_objects, send},
    server::{Endpoint, Server, signer},
};
use anyhow::{Context, Result, ensure};
use ashlar_admin::running::Running;
use ashlar_datapath::{ShardIo, Unit};
use ashlar_erasure::{Codec, Geometry, SlotSet};
use ashlar_hashing::crc64nvme;
use ashlar_jobs::{
    repair::Repair,
    runner::{Batch, Job, Step},
};
use ashlar_member::{
    budgets::Budgets,
    config::{Config, DriveConfig, Times, default_memory_limit},
    sizing::{Machine, Sizing, Tuning},
};
use ashlar_node::compose::node::Node;
use ashlar_placement::Labels;
use ashlar_runtime::Env;
use ashlar_storage::ScrubLimits;
use ashlar_types::{DriveId, GroupId, ShardId, ShardMeta, SlotIndex, UnitSum};
use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    future::{join_all, try_join_all},
    stream,
};
use http::Method;
use std::{
    collections::BTreeMap,
    fs,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tempfile::TempDir;

const DRIVES: u32 = 12;
const LOST: DriveId = DriveId(1);
const K: u8 = 4;
const SLOTS: u8 = 6;
const LARGE: (usize, usize) = (4 << 20, 512);
const SMALL: (usize, usize) = (64 << 10, 8192);
/// Shards at a time, on both sides.
const AT_ONCE: usize = 8;
const ROUNDS: usize = 5;
const CLIENTS: usize = 8;
const CLIENT_LEN: usize = 1 << 20;
const PUT_AND_GET: [Method; 2] = [Method::PUT, Method::GET];
/// Bytes a second of each drive.
const SCRUB_RATE: u64 = 4 << 20;
const WINDOW: Duration = Duration::from_secs(6);
const PAGE: usize = 1024;
const NEVER: Duration = Duration::from_secs(24 * 3600);

pub(crate) async fn measure(env: &Env) -> Result<()> {
    for (name, (len, count), goal) in [("4_mib", LARGE, 0.85), ("64_kib", SMALL, 0.6)] {
        let dir = TempDir::new_in("/dev/shm")?;
        let get = prepare(env, dir.path(), len, count).await?;
        let node = open(env, dir.path()).await?;
        let running = node.running().context("a node of a store that is there")?;
        let (rates, costs) = compare(env, &running, get).await?;
        at_least(&format!("rebuild_{name}_objects"), rates, goal);
        if name == "4_mib" {
            at_most("rebuild_cpu_against_get", costs, 2.0);
            felt(env, &node, &running).await?;
            scrubbed(env, &node, &running).await?;
        }
        drop(running);
        node.shutdown().await;
    }
    Ok(())
}

/// Fills a store. Returns the CPU seconds of its server for each byte that clients read.
async fn prepare(env: &Env, dir: &Path, len: usize, count: usize) -> Result<f64> {
    let arguments = ["--drives", "12", "--profile", "4+2"];
    let server = Server::start_in(env, dir, &arguments).await?;
    make_objects(env, server.endpoint(), len, count).await?;
    let before = server.cpu()?;
    connected(server.endpoint(), async |sender| {
        for number in 0..count {
            let path = format!("/bench/object-{number}");
            send(env, server.endpoint(), sender, Method::GET, &path, Bytes::new()).await?;
        }
        Ok(())
    })
    .await?;
    Ok((server.cpu()? - before).as_secs_f64() / as_f64(len * count))
}

fn as_f64(bytes: usize) -> f64 {
    f64::from(u32::try_from(bytes >> 10).unwrap_or(u32::MAX)) * 1024.0
}

/// The node of the store, in this process and without work of its own.
async fn open(env: &Env, dir: &Path) -> Result<Node> {
    let free = || -> Result<SocketAddr> { Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?) };
    let node = dir.join("data/node-1");
    let drive = |number| DriveConfig { path: node.join(format!("drive-{number}")), capacity: Some(4 << 30) };
    let config = Config {
        data_dir: node.join("data"),
        drives: (1..=DRIVES).map(drive).collect(),
        s3_listen: free()?,
        rpc_listen: free()?,
        rpc_advertise: None,
        rpc_peers: Vec::new(),
        s3_advertise: None,
        metrics_listen: None,
        website: None,
        console: None,
        labels: Labels::default(),
        key_file: None,
        vault: Default::default(),
        outbound: Default::default(),
        memory_limit: default_memory_limit(),
        sizing: Sizing::new(Machine::real(), default_memory_limit(), 0, Tuning::default()),
        segment_bytes_max: 64 << 20,
        region: "us-east-1".into(),
        s3_certificate: None,
        access_log: None,
        s3_domain: None,
        sigv2: None,
        customer_keys_over_http: false,
        sts_over_http: false,
        trusted_proxies: Default::default(),
        conformance: false,
        tag_hashing: ashlar_datapath::TagHashing::default(),
        times: Times {
            repair: NEVER,
            scrub_after_start: NEVER,
            reconcile_interval: NEVER,
            ..Times::default()
        },
    };
    let node = Node::start(config, env.clone(), Budgets::of(default_memory_limit())).await?;
    node.running().context("a node of a store that is there")?.wait_until_ready().await;
    Ok(node)
}

/// Deletes all that a drive has.
async fn lose(running: &Running) -> Result<Vec<ShardMeta>> {
    let store = running.drives.get(LOST)?;
    // Those that are being moved are not deleted, and come again.
    let mut lost = BTreeMap::new();
    loop {
        let page = store.copies(None, PAGE).await?;
        if page.is_empty() {
            return Ok(lost.into_values().collect());
        }
        store.delete_copies(page.iter().map(|(stat, copy)| (stat.meta.id, *copy)).collect()).await?;
        lost.extend(page.into_iter().map(|(stat, _)| (stat.meta.id, stat.meta)));
    }
}

/// Returns how many of them an object counts on.
async fn queue(running: &Running, lost: &[ShardMeta]) -> Result<usize> {
    let reports = lost.iter().map(|meta| running.store.report_damaged(LOST, meta.clone()));
    let queued: Vec<bool> = stream::iter(reports).buffer_unordered(64).try_collect().await?;
    Ok(queued.into_iter().filter(|queued| *queued).count())
}

/// Rates of the store against those of the loop, and its CPU for a byte restored against that for one read by clients.
/// One pass of the repair job over all groups, without the runner's waits.
async fn repair(running: &Running) -> Result<()> {
    let groups: Vec<GroupId> = running.map.borrow().groups.keys().copied().collect();
    for group in groups.into_iter().filter(|group| *group != GroupId::SYSTEM) {
        let mut job = Repair::new(group);
        while job.step(&running.jobs, &mut Batch::default()).await.map_err(anyhow::Error::from_boxed)?
            == Step::More
        {}
    }
    Ok(())
}

async fn compare(env: &Env, running: &Arc<Running>, get: f64) -> Result<(Vec<f64>, Vec<f64>)> {
    let mut places = BTreeMap::new();
    for (drive, store) in running.drives.iter() {
        let mut after = None;
        loop {
            let page = store.copies(after, PAGE).await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.meta.id);
            places.extend(page.iter().map(|(stat, _)| (stat.meta.id, drive)));
        }
    }
    let (mut rates, mut costs) = (Vec::new(), Vec::new());
    // The first round warms caches and pools.
    for round in 0..=ROUNDS {
        let lost = lose(running).await?;
        let bytes: u64 = lost.iter().map(|meta| meta.chunk_len / u64::from(K)).sum();
        let bytes = as_f64(usize::try_from(bytes)?);
        let began = env.clock.monotonic();
        bare(running, &places, &lost).await?;
        let bare = bytes / (env.clock.monotonic() - began).as_secs_f64();
        let again = lose(running).await?;
        ensure!(again.len() == lost.len(), "the loop did not make all shards");
        ensure!(queue(running, &lost).await? == lost.len(), "a lost shard was not taken for lost");
        let (cpu, began) = (cpu_time()?, env.clock.monotonic());
        repair(running).await?;
        let store = bytes / (env.clock.monotonic() - began).as_secs_f64();
        let cost = (cpu_time()? - cpu).as_secs_f64() / bytes;
        ensure!(
            running.drives.get(LOST)?.usage().shards == lost.len() as u64,
            "not all shards were made again"
        );
        println!(
            "# {} shards: {:.0} MiB/s and {:.0}/s, bare {:.0} MiB/s; CPU seconds a GiB: {:.2}, GET {:.2}",
            lost.len(),
            store / 1048576.0,
            store / bytes * f64::from(u32::try_from(lost.len())?),
            bare / 1048576.0,
            cost * 1073741824.0,
            get * 1073741824.0
        );
        if round > 0 {
            rates.push(store / bare);
            costs.push(cost / get);
        }
        env.clock.sleep(Duration::from_millis(100)).await;
    }
    Ok((rates, costs))
}

async fn bare(running: &Running, places: &BTreeMap<ShardId, DriveId>, lost: &[ShardMeta]) -> Result<()> {
    let codec = &Codec::new(K, SLOTS - K)?;
    let shards = lost.iter().map(|meta| async move {
        let ShardId { chunk, slot } = meta.id;
        let others = (0..SLOTS).filter(|other| *other != slot.0).take(K.into());
        let from: SlotSet = others.clone().collect();
        let geometry = Geometry::new(K, SLOTS - K, meta.profile.stripe_unit())?;
        let units = 0..geometry.stripe_count(meta.chunk_len);
        let open = others.map(|other| {
            let (shard, units) = (ShardId { chunk, slot: SlotIndex(other) }, units.clone());
            async move {
                let drive = places.get(&shard).context("a shard that nobody has")?;
                Ok::<_, anyhow::Error>(running.shards.get(*drive, shard, units).await?)
            }
        });
        let mut sources = try_join_all(open).await?;
        let mut sink = running.shards.put(LOST, meta.clone()).await?;
        loop {
            let units = try_join_all(sources.iter_mut().map(|source| source.next())).await?;
            let units: Vec<Unit> = units.into_iter().flatten().collect();
            let Some(first) = units.first() else { break };
            let plan = codec.plan(from, SlotSet::of(&[slot.0]))?;
            let mut made = vec![0; first.bytes.len()];
            let units: Vec<&[u8]> = units.iter().map(|unit| &unit.bytes[..]).collect();
            codec.reconstruct(&plan, &units, &mut [&mut made])?;
            let data = if slot.0 < K { Vec::new() } else { vec![0; K.into()] };
            let sum = UnitSum { len: u32::try_from(made.len())?, crc64: crc64nvme(&made), data };
            sink.append(Unit { bytes: made.into(), sum }).await?;
        }
        Ok::<_, anyhow::Error>(sink.commit().await?)
    });
    stream::iter(shards).buffer_unordered(AT_ONCE).try_collect().await
}

/// What clients feel of a rebuild at the pace `normal`.
async fn felt(env: &Env, node: &Node, running: &Arc<Running>) -> Result<()> {
    let signer = signer();
    let to = Endpoint { address: node.addresses().s3, signer: &signer };
    let (mut slower, mut fewer) = (Vec::new(), Vec::new());
    for round in 0..=ROUNDS {
        let alone = load(env, to, &PUT_AND_GET).await?;
        let lost = lose(running).await?;
        // What clients have written over needs no repair.
        let queued = queue(running, &lost).await?;
        let (repairing, done) = (Arc::clone(running), env.clock.monotonic());
        let rebuild = env
            .tasks
            .spawn("rebuild", async move { repair(&repairing).await.expect("the drives are in memory") });
        let beside = load(env, to, &PUT_AND_GET).await?;
        let is_done = rebuild.is_finished();
        while !rebuild.is_finished() {
            env.clock.sleep(Duration::from_millis(10)).await;
        }
        println!(
            "# {queued} shards; 8 clients: p99 {:?} alone, {:?} beside a rebuild; {} and {} requests; the rebuild took {:?}{}",
            alone.p99,
            beside.p99,
            alone.requests,
            beside.requests,
            env.clock.monotonic() - done,
            if is_done { ", less than the window" } else { "" }
        );
        if round > 0 {
            slower.push(beside.p99.as_secs_f64() / alone.p99.as_secs_f64());
            fewer.push(f64::from(beside.requests) / f64::from(alone.requests));
        }
    }
    at_most("p99_beside_rebuild", slower, 1.5);
    at_least("requests_beside_rebuild", fewer, 0.8);
    Ok(())
}

/// What readers feel while every drive is read again, at the rate that a small drive has at least.
async fn scrubbed(env: &Env, node: &Node, running: &Arc<Running>) -> Result<()> {
    let signer = signer();
    let to = Endpoint { address: node.addresses().s3, signer: &signer };
    let mut fewer = Vec::new();
    for round in 0..=ROUNDS {
        let alone = load(env, to, &[Method::GET]).await?;
        let limits = ScrubLimits { bytes_per_second: SCRUB_RATE, bytes: SCRUB_RATE * WINDOW.as_secs() };
        let pages = running.drives.iter().map(|(_, store)| async move { store.scrub(None, limits).await });
        let (beside, pages) = tokio::join!(load(env, to, &[Method::GET]), join_all(pages));
        let beside = beside?;
        let bytes: u64 = pages.into_iter().map(|page| page.map_or(0, |page| page.bytes)).sum();
        let mib = bytes >> 20;
        println!("# {} GETs alone, {} beside a scrub that read {mib} MiB", alone.requests, beside.requests);
        if round > 0 {
            fewer.push(f64::from(beside.requests) / f64::from(alone.requests));
        }
    }
    at_least("gets_beside_scrub", fewer, 0.97);
    Ok(())
}

struct Load {
    p99: Duration,
    requests: u32,
}

/// Requests of these kinds in turn.
async fn load(env: &Env, to: Endpoint<'_>, methods: &[Method]) -> Result<Load> {
    let end = env.clock.monotonic() + WINDOW;
    let client = |client: usize| async move {
        let body = Bytes::from(vec![7; CLIENT_LEN]);
        connected(to, async |sender| {
            let (path, mut took) = (format!("/bench/client-{client}"), Vec::new());
            while env.clock.monotonic() < end {
                for method in methods {
                    let body = if *method == Method::PUT { body.clone() } else { Bytes::new() };
                    let began = env.clock.monotonic();
                    send(env, to, sender, method.clone(), &path, body).await?;
                    took.push(env.clock.monotonic() - began);
                }
            }
            Ok(took)
        })
        .await
    };
    let mut took = try_join_all((0..CLIENTS).map(client)).await?.concat();
    took.sort_unstable();
    Ok(Load { p99: took[took.len() * 99 / 100], requests: u32::try_from(took.len())? })
}

fn median(mut rounds: Vec<f64>) -> f64 {
    rounds.sort_by(f64::total_cmp);
    rounds[rounds.len() / 2]
}

fn at_least(name: &str, rounds: Vec<f64>, goal: f64) {
    let value = median(rounds);
    let met = if value >= goal { "met" } else { "missed" };
    println!("ratio {name} {value:.3} goal >={goal} {met}");
}

fn at_most(name: &str, rounds: Vec<f64>, goal: f64) {
    let value = median(rounds);
    let met = if value <= goal { "met" } else { "missed" };
    println!("ratio {name} {value:.3} goal <={goal} {met}");
}

/// What this process has used of all processors.
fn cpu_time() -> Result<Duration> {
    crate::server::cpu_of(&fs::read_to_string("/proc/self/stat")?)
}
