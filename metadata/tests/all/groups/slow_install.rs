//! A replica whose snapshot takes long to install.

use super::cluster::{Cluster, GROUP, make_bucket, partition, put, replica, until, versions};
use super::hooked::Hooked;
use ashlar_kv::{FjallKv, FjallOptions};
use ashlar_metadata::MetadataConfig;
use ashlar_runtime::Env;
use ashlar_types::NodeId;
use std::{
    path::Path,
    sync::{
        Arc, RwLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

const STALL: Duration = Duration::from_millis(500);

/// Installs that have begun in the partition group, for each test.
static INSTALLS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];
/// They wait while it is locked for writing.
static GATES: [RwLock<()>; 2] = [const { RwLock::new(()) }; 2];

fn installs(test: usize) -> usize {
    INSTALLS[test].load(Ordering::SeqCst)
}

fn wait_at_gate<const TEST: usize>() {
    INSTALLS[TEST].fetch_add(1, Ordering::SeqCst);
    drop(GATES[TEST].read());
}

fn gated<const TEST: usize>(config: &mut MetadataConfig) {
    (config.raft.snapshot_entries, config.raft.kept_entries, config.raft.purge_entries) = (50, 5, 10);
    (config.raft.catch_up_stall, config.threads) = (STALL, 1);
    (config.raft.overflow_entries, config.raft.pinned_entries) = (20, 100);
    config.open_kv = Arc::new(|dir: &Path| {
        let kv = FjallKv::open(dir, FjallOptions::default())?;
        Ok(if dir.ends_with(format!("group-{GROUP}/kv")) {
            Arc::new(Hooked {
                kv,
                before_write: || Ok(()),
                before_install: wait_at_gate::<TEST>,
                spare_bytes: || 0,
            })
        } else {
            Arc::new(kv)
        })
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::await_holding_lock, reason = "the lock holds up a thread of another node")]
async fn one_snapshot_is_enough_however_long_its_install_takes() {
    let mut cluster = Cluster::of_three(gated::<0>).await;
    let (client, clock) = (Arc::clone(&cluster.member(1).client), Env::real().clock);
    make_bucket(&client).await;
    let mut written = 0_u64;
    let mut write = async |count| {
        for _ in 0..count {
            written += 1;
            partition(&client, put("key", written.into())).await.unwrap();
        }
    };
    write(120).await;
    until("the beginning of the log is purged", async || {
        cluster.live().all(|member| member.status(GROUP).unwrap().purged.is_some()).then_some(())
    })
    .await;
    let fourth = cluster.join().await;
    let (gate, before) = (GATES[0].write().unwrap(), installs(0));
    cluster.update_map(|map| map.groups.get_mut(&GROUP).unwrap().learners.push(replica(fourth.0))).await;
    until("the install begins", async || (installs(0) > before).then_some(())).await;

    let end = clock.monotonic() + 2 * STALL;
    while clock.monotonic() < end {
        write(1).await;
    }
    write(120).await;
    until("the leader's log has only the latest entries", async || {
        let leader = cluster.member(cluster.leader(GROUP).await.0).status(GROUP)?;
        // Entries have more than 100 bytes, and over 120 are kept.
        (leader.log_bytes? < 100 * 120).then_some(())
    })
    .await;
    // Group 0 needs the only apply thread of the node.
    cluster.update_map(|_| ()).await;
    cluster.settle(ashlar_types::GroupId::SYSTEM).await;

    drop(gate);
    cluster.settle(GROUP).await;
    assert_eq!(installs(0), before + 1);
    assert_eq!(versions(&cluster.member(fourth.0).client).await, written);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[allow(clippy::await_holding_lock, reason = "the lock holds up a thread of another node")]
async fn a_voter_that_the_majority_needs_receives_its_snapshot_once() {
    let mut cluster = Cluster::of_three(gated::<1>).await;
    let (client, behind) = (Arc::clone(&cluster.member(1).client), NodeId(3));
    make_bucket(&client).await;
    cluster.stop(behind).await;
    let mut written = 0_u64;
    until("the log is purged beyond what the third voter has", async || {
        written += 1;
        partition(&client, put("key", written.into())).await.unwrap();
        cluster.live().all(|member| member.status(GROUP).unwrap().purged > Some(200)).then_some(())
    })
    .await;
    let (gate, before) = (GATES[1].write().unwrap(), installs(1));
    cluster.restart(behind).await;
    until("the install begins", async || (installs(1) > before).then_some(())).await;

    let leader = cluster.leader(GROUP).await.0;
    cluster.stop(NodeId(3 - leader)).await;
    let has_no_majority = async || cluster.member(leader).status(GROUP)?.leader.is_none().then_some(());
    until("the leader has lost its majority", has_no_majority).await;
    drop(gate);

    partition(&cluster.member(leader).client, put("key", 0)).await.unwrap();
    assert_eq!(versions(&cluster.member(behind.0).client).await, written + 1);
    assert_eq!(cluster.member(behind.0).disk.snapshots_received(), 1);
}
