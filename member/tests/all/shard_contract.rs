//! Real drives, of this node and of another one, keep the contract on which the data path is tested.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(unreachable_pub, reason = "nothing outside this test binary can reach it anyway")]

#[path = "../../../datapath/tests/contract/suite.rs"]
mod suite;

use ashlar_member::shards::{
    client::ShardClient,
    drives::{Absence, AbsentDrive, Drives},
    endpoint::ShardEndpoint,
    health::Health,
    service::ShardService,
};
use ashlar_placement::{ClusterMap, Drive, DriveState, Labels, Node, NodeState};
use ashlar_rpc::{Peers, RpcIdentity};
use ashlar_runtime::{
    ByteBudget, Env, SimDisk,
    disk::sim::{Fault, FaultKind, FaultOn, Operation},
};
use ashlar_storage::{DriveIdentity, DriveOptions, DriveStore, FormatOptions, StoreError};
use ashlar_types::{ClusterId, DriveId, DriveUuid, Feature, NodeId};
use std::{collections::BTreeMap, path::Path, sync::Arc};
use suite::{Condition, Subject, check, write, written};
use tokio::sync::watch;

const CLUSTER: ClusterId = ClusterId(7);
const DRIVE: DriveId = DriveId(2);
const SERVER: NodeId = NodeId(2);
const MEMORY: u64 = 1 << 20;

/// On which node the drive is, as its caller sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Here,
    There,
}

async fn subject(place: Place, condition: Condition) -> Subject {
    let disk = SimDisk::new();
    let env = Env { disk: Arc::new(disk.clone()), ..Env::real() };
    let (identity, dir) = (DriveIdentity { cluster: CLUSTER, drive: DriveUuid(2) }, Path::new("/drive"));
    DriveStore::format(&env.disk, dir, identity, FormatOptions { segment_bytes: 1 << 20 }).unwrap();
    let options = DriveOptions { capacity: Some(16 << 20), ..DriveOptions::default() };
    let store = DriveStore::open(&env, dir, identity, options).await.unwrap();

    let listener = ashlar_rpc::bind(&env, "127.0.0.1:0").await.unwrap();
    let node =
        |rpc: String| Node { rpc, s3: String::new(), labels: Labels::default(), state: NodeState::Member };
    let mut map = ClusterMap::forming(CLUSTER, node("127.0.0.1:1".into()));
    map.nodes.insert(SERVER, node(listener.local_addr().unwrap().to_string()));
    let drive = Drive { uuid: DriveUuid(2), node: SERVER, capacity_bytes: 16 << 20, state: DriveState::In };
    map.drives.insert(DRIVE, drive);
    map.feature_level = Feature::SmallShardCalls.level();
    let (map, watched) = watch::channel(Arc::new(map));

    let present = Drives::new(BTreeMap::from([(DRIVE, store.clone())]));
    let absent = AbsentDrive { path: None, why: Absence::NotConfigured };
    let drives = if condition == Condition::Absent {
        Drives::with_absent(BTreeMap::new(), BTreeMap::from([(DRIVE, absent)]))
    } else {
        present
    };
    let writes = ByteBudget::new(MEMORY);
    let service = ShardService {
        drives: drives.clone(),
        map: watched.clone(),
        env: env.clone(),
        writes: writes.clone(),
        reads: ByteBudget::new(MEMORY),
    };
    let routes = ShardEndpoint::new(service).routes();
    let served = env.clone();
    let mut server = Some(env.tasks.spawn("server", async move {
        let identity = RpcIdentity::of(CLUSTER, SERVER);
        ashlar_rpc::serve(&served, listener, routes, identity, std::future::pending()).await;
    }));
    let (this, own) = match place {
        Place::Here => (SERVER, drives.clone()),
        Place::There => (NodeId(1), Drives::new(BTreeMap::new())),
    };
    let health = Health::new(this);
    let client = ShardClient {
        drives: own,
        map: watched,
        peers: Peers::new(env.clone(), RpcIdentity::of(CLUSTER, this)),
        health: health.clone(),
        env,
    };
    if condition != Condition::Absent {
        write(&client, DRIVE, written()).await.unwrap();
    }

    let mut reservation = None;
    match condition {
        Condition::Sound | Condition::Absent => {}
        Condition::Busy => reservation = Some(writes.try_reserve(MEMORY).unwrap()),
        Condition::Full => fill(&store).await,
        Condition::Failed => {
            let on = FaultOn { operation: Operation::SyncFile, path_contains: String::new(), nth: 0 };
            disk.faults().inject_lasting(Fault { on, kind: FaultKind::Eio });
            assert!(store.delete(vec![written().id]).await.is_err());
        }
        Condition::NodeDown => server = None,
        Condition::ShardGone => store.delete(vec![written().id]).await.unwrap(),
    }
    // As the node tells it with each ping.
    drives.report(&health);
    Subject {
        io: Arc::new(client),
        drive: DRIVE,
        relieve: Box::new(move || drop(reservation)),
        alive: Box::new((map, store, server)),
    }
}

/// Until the drive takes no more.
async fn fill(store: &DriveStore) {
    for number in 0.. {
        let mut meta = written();
        meta.id.chunk.index = number + 1;
        let writer = match store.put(meta).await {
            Ok(writer) => writer,
            Err(error) => return assert!(matches!(error, StoreError::Full), "{error}"),
        };
        let bytes = bytes::Bytes::from(vec![1; 200_000]);
        let sum = ashlar_types::UnitSum {
            len: 200_000,
            crc64: ashlar_hashing::crc64nvme(&bytes),
            data: Vec::new(),
        };
        let mut writer = writer;
        let appended = writer.append(ashlar_storage::ShardUnit { bytes, sum }).await;
        if let Err(error) = appended.and(writer.commit().await) {
            return assert!(matches!(error, StoreError::Full), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn real_drives_keep_the_contract() {
    for place in [Place::Here, Place::There] {
        for condition in Condition::ALL {
            // A node does not outlive itself; and its own writers wait at the drive, which has a test of its own for that.
            if place == Place::Here && matches!(condition, Condition::NodeDown | Condition::Busy) {
                continue;
            }
            check(condition, subject(place, condition).await).await;
        }
    }
}
