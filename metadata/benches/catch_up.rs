//! The cost of a long snapshot install for a group, as JSON lines for `bench/slopes`.
//!
//! A fourth replica joins a group of three, and its install is held up for 60,000 writes, and then for 600,000.

#![allow(clippy::unwrap_used, reason = "it uses the cluster of the tests, where a failed step panics")]

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/all/groups/cluster.rs"]
mod cluster;
#[path = "../tests/all/groups/hooked.rs"]
mod hooked;

use ashlar_kv::{FjallMemory, FjallOptions};
use ashlar_metadata::MetadataConfig;
use ashlar_runtime::{Clock, RealClock};
use cluster::{Cluster, GROUP, make_bucket, partition, put, replica, until, versions};
use futures_util::{StreamExt, stream};
use hooked::Hooked;
use std::{
    io::{self, Write},
    ops::Range,
    path::Path,
    sync::{
        Arc, RwLock,
        atomic::{AtomicU32, Ordering},
    },
};

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

/// Writes before the join: enough for the beginning of the log to be purged.
const BEFORE: u32 = 50_000;
const CLIENTS: usize = 64;

/// Installs that have begun in the partition group. They wait while the gate is locked for writing.
static INSTALLS: AtomicU32 = AtomicU32::new(0);
static GATE: RwLock<()> = RwLock::new(());

fn wait_at_gate() {
    INSTALLS.fetch_add(1, Ordering::SeqCst);
    drop(GATE.read());
}

fn gated(config: &mut MetadataConfig) {
    let memory = FjallMemory::new(FjallOptions::default());
    config.open_kv = Arc::new(move |dir: &Path| {
        let before_install = if dir.ends_with(format!("group-{GROUP}/kv")) { wait_at_gate } else { || () };
        Ok(Arc::new(Hooked {
            kv: memory.open(dir)?,
            before_write: || Ok(()),
            before_install,
            spare_bytes: || 0,
        }))
    });
}

/// Seconds for each write.
async fn write(cluster: &Cluster, numbers: Range<u32>) -> f64 {
    let (client, clock, count) = (&cluster.member(1).client, RealClock::new(), numbers.end - numbers.start);
    let began = clock.monotonic();
    let one =
        async |number: u32| drop(partition(client, put(&number.to_string(), number.into())).await.unwrap());
    stream::iter(numbers).for_each_concurrent(CLIENTS, one).await;
    (clock.monotonic() - began).as_secs_f64() / f64::from(count)
}

/// The slowdown of writes, the leader's shared log in MiB, and the number of installs.
#[allow(clippy::await_holding_lock, reason = "the lock holds up a thread of another node")]
async fn measure(writes: u32) -> [f64; 3] {
    let mut cluster = Cluster::of_three(gated).await;
    make_bucket(&cluster.member(1).client).await;
    let usual = write(&cluster, 0..BEFORE).await;
    let fourth = cluster.join().await;
    let (gate, installs) = (GATE.write().unwrap(), INSTALLS.load(Ordering::SeqCst));
    cluster.update_map(|map| map.groups.get_mut(&GROUP).unwrap().learners.push(replica(fourth.0))).await;
    until("the install begins", async || (INSTALLS.load(Ordering::SeqCst) > installs).then_some(())).await;
    let during = write(&cluster, BEFORE..BEFORE + writes).await;
    let leader = cluster.member(cluster.leader(GROUP).await.0).status(GROUP).unwrap();
    drop(gate);
    let applied = || cluster.member(fourth.0).status(GROUP).unwrap().last_applied;
    while applied() < leader.last_applied {
        let before = applied();
        until("the new replica makes progress", async || (applied() > before).then_some(())).await;
    }
    assert_eq!(versions(&cluster.member(fourth.0).client).await, u64::from(BEFORE + writes));
    for member in cluster.members.drain(..).flatten() {
        member.shut_down().await;
    }
    let log_mib = leader.log_bytes.unwrap() as f64 / f64::from(1 << 20);
    [during / usual, log_mib, (INSTALLS.load(Ordering::SeqCst) - installs).into()]
}

#[tokio::main]
async fn main() -> io::Result<()> {
    let (small, large) = (Box::pin(measure(60_000)).await, Box::pin(measure(600_000)).await);
    let costs = [
        ("time of a write during an install, as a multiple of the usual", "2"),
        ("leader's log that is indexed in memory, MiB", "null"),
        ("snapshot transfers", "1"),
    ];
    for ((cost, limit), (small, large)) in costs.into_iter().zip(small.into_iter().zip(large)) {
        writeln!(
            io::stdout(),
            r#"{{"cost": "{cost}", "small": {small}, "large": {large}, "limit": {limit}}}"#
        )?;
    }
    Ok(())
}
