//! Stories of devices that are full for a moment, and of a process at its open file limit.

use crate::groups::cluster::{Cluster, GROUP, LIMIT, Member, make_bucket, partition, put, until, versions};
use crate::groups::hooked::Hooked;
use ashlar_catalog::{MetadataApi, MetadataError, command::Command};
use ashlar_kv::{FjallKv, FjallOptions, KvError};
use ashlar_metadata::{MetadataConfig, node::Condition};
use ashlar_types::NodeId;
use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering},
    },
};

const EMFILE: i32 = 24;
const ENOSPC: i32 = 28;

/// The error of all writes of all nodes, or 0.
static ERRNO: AtomicI32 = AtomicI32::new(0);

fn fail_if_full() -> Result<(), KvError> {
    match ERRNO.load(Ordering::SeqCst) {
        0 => Ok(()),
        errno => Err(KvError::Io { step: "write", source: io::Error::from_raw_os_error(errno) }),
    }
}

fn filled(config: &mut MetadataConfig) {
    config.open_kv = Arc::new(|dir: &Path| {
        let kv = FjallKv::open(dir, FjallOptions::default())?;
        Ok(Arc::new(Hooked { kv, before_write: fail_if_full, before_install: || (), spare_bytes: || 0 }))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_found_no_space_or_file_handle_are_opened_again() {
    let cluster = Cluster::of_three(filled).await;
    let client = Arc::clone(&cluster.member(1).client);
    make_bucket(&client).await;
    partition(&client, put("before", 1)).await.unwrap();

    for (errno, uid) in [(ENOSPC, 2), (EMFILE, 4)] {
        ERRNO.store(errno, Ordering::SeqCst);
        let emptied = async {
            // Without them nothing is committed, so that the third may never meet the full device.
            let mut stopped = BTreeSet::new();
            until("a majority of the replicas has stopped", async || {
                let failed = |member: &&Member| {
                    member.status(GROUP).is_some_and(|status| status.condition == Condition::Failed)
                };
                stopped.extend(cluster.live().filter(failed).map(|member| member.number));
                (stopped.len() >= 2).then_some(())
            })
            .await;
            ERRNO.store(0, Ordering::SeqCst);
        };
        let (stored, ()) = tokio::join!(partition(&client, put("meanwhile", uid)), emptied);
        stored.unwrap();
        partition(&client, put("after", uid + 1)).await.unwrap();
        cluster.settle(GROUP).await;
    }
    assert_eq!(versions(&client).await, 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_objects_do_not_take_the_space_that_compaction_needs() {
    static SPARE: AtomicU64 = AtomicU64::new(0);
    let cluster = Cluster::of_three(|config| {
        config.open_kv = Arc::new(|dir: &Path| {
            let kv = FjallKv::open(dir, FjallOptions::default())?;
            let spare_bytes = || SPARE.load(Ordering::SeqCst);
            Ok(Arc::new(Hooked { kv, before_write: || Ok(()), before_install: || (), spare_bytes }))
        });
    })
    .await;
    let client = Arc::clone(&cluster.member(1).client);
    make_bucket(&client).await;
    for (spare, is_short, uid) in [(u64::MAX, true, 1), (0, false, 2)] {
        SPARE.store(spare, Ordering::SeqCst);
        until("all nodes have measured their space", async || {
            cluster.live().all(|member| member.node.is_short_of_space() == is_short).then_some(())
        })
        .await;
        assert_eq!(cluster.member(1).node.spare_bytes(), spare);
        let proposed = client.propose(GROUP, None, Command::Partition(put("new", uid)), LIMIT).await;
        assert_eq!(matches!(proposed, Err(MetadataError::NoSpace { .. })), is_short, "{proposed:?}");
    }
    assert_eq!(versions(&client).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_found_no_space_to_replay_its_log_at_the_start_is_opened_again() {
    static IS_FULL: AtomicBool = AtomicBool::new(false);
    let mut cluster = Cluster::of_three(|config| {
        config.open_kv = Arc::new(|dir: &Path| {
            let kv = FjallKv::open(dir, FjallOptions::default())?;
            let before_write: fn() -> _ = if dir.ends_with("group-1/kv") && IS_FULL.load(Ordering::SeqCst) {
                || Err(KvError::Io { step: "write", source: io::Error::from_raw_os_error(ENOSPC) })
            } else {
                || Ok(())
            };
            Ok(Arc::new(Hooked { kv, before_write, before_install: || (), spare_bytes: || 0 }))
        });
    })
    .await;
    let client = Arc::clone(&cluster.member(1).client);
    make_bucket(&client).await;
    partition(&client, put("before", 1)).await.unwrap();
    cluster.settle(GROUP).await;
    cluster.stop(NodeId(3)).await;
    // Without its tables, it replays the whole log.
    std::fs::remove_dir_all(cluster.dirs[2].path().join("group-1/kv")).unwrap();

    IS_FULL.store(true, Ordering::SeqCst);
    cluster.restart(NodeId(3)).await;
    assert!(cluster.member(3).node.tables(GROUP).is_none(), "the replay has not failed");
    IS_FULL.store(false, Ordering::SeqCst);
    until("the replica is open", async || cluster.member(3).node.tables(GROUP)).await;
    cluster.settle(GROUP).await;
}
