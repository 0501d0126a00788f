//! Metadata nodes with real sockets, simulated disks and tables in memory.

use ashlar_catalog::{
    MetadataApi,
    command::{Command, SystemCommand},
};
use ashlar_kv::{Batch, Direction, KeyRange, Kv, KvError, KvRead, KvReplacement, MemKv, Table, Visit};
use ashlar_metadata::{
    MetadataClient, MetadataConfig, MetadataNode,
    node::{Condition, Role},
};
use ashlar_placement::{ClusterMap, Labels, Node, NodeState};
use ashlar_rpc::{Peers, RpcIdentity, bind, serve};
use ashlar_runtime::{Env, SimDisk};
use ashlar_types::{ClusterId, GroupId, NodeId, Timestamp};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const CLUSTER: ClusterId = ClusterId(0xad);
const LIMIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

/// Stores by their directories, which outlive what has them open.
#[derive(Clone, Default)]
struct Tables {
    stores: Arc<Mutex<BTreeMap<PathBuf, MemKv>>>,
    full: Arc<AtomicBool>,
}

struct Opened {
    kv: MemKv,
    full: Arc<AtomicBool>,
}

impl Tables {
    fn open(&self, dir: &Path) -> Arc<dyn Kv> {
        let kv = self.stores.lock().unwrap().entry(dir.to_owned()).or_default().clone();
        Arc::new(Opened { kv, full: Arc::clone(&self.full) })
    }
}

impl KvRead for Opened {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.kv.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.kv.scan(table, range, direction, visit)
    }
}

impl Kv for Opened {
    fn write(&self, batch: Batch) -> Result<(), KvError> {
        if self.full.load(Ordering::SeqCst) {
            return Err(KvError::Io { step: "write", source: io::ErrorKind::StorageFull.into() });
        }
        self.kv.write(batch)
    }

    fn persist(&self) -> Result<(), KvError> {
        self.kv.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn KvRead>, KvError> {
        self.kv.snapshot()
    }

    fn replace(&self) -> Result<Box<dyn KvReplacement + '_>, KvError> {
        self.kv.replace()
    }
}

async fn start(identity: &RpcIdentity, tables: &Tables) -> (Env, Arc<MetadataNode>) {
    let env = Env { disk: Arc::new(SimDisk::new()), ..Env::real() };
    let mut config = MetadataConfig::new("/metadata".into());
    let tables = tables.clone();
    config.open_kv = Arc::new(move |dir| Ok(tables.open(dir)));
    config.ballast = false;
    let peers = Peers::new(env.clone(), identity.clone());
    let node = MetadataNode::start(config, env.clone(), peers).await.unwrap();
    (env, node)
}

fn at(address: &str) -> Node {
    Node { rpc: address.to_owned(), s3: String::new(), labels: Labels::default(), state: NodeState::Member }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap()
        .block_on(future)
}

/// Node 2 is dead, and node 1 has its address: only node 1 is heard of.
pub(super) fn an_address_is_no_node() -> Result<u64, String> {
    block_on(async {
        let living = RpcIdentity::of(CLUSTER, NodeId(1));
        let (env, node) = start(&living, &Tables::default()).await;
        let listener = bind(&env, "127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let routes = node.routes();
        let serving = env.clone().tasks.spawn("serve", async move {
            serve(&env, listener, routes, living, std::future::pending()).await;
        });

        let (_env, asks) = start(&RpcIdentity::unformed(), &Tables::default()).await;
        let mut map = ClusterMap::forming(CLUSTER, at(&address));
        map.nodes.insert(NodeId(2), at(&address));
        map.nodes.insert(NodeId(3), at("127.0.0.1:1"));
        asks.rejoin(NodeId(3), map).unwrap();
        let heard = asks.survey().await;
        asks.halt().await;
        node.halt().await;
        serving.abort();
        match (heard[&NodeId(1)].is_some(), heard[&NodeId(2)].is_some()) {
            (true, false) => Ok(1),
            (false, _) => Err("the living node is not heard of".to_owned()),
            (true, true) => {
                Err("a dead node is taken for living, because another one has its address".to_owned())
            }
        }
    })
}

/// Tables find no space, and then there is some.
pub(super) fn a_full_device_passes() -> Result<u64, String> {
    block_on(async {
        let tables = Tables::default();
        let (env, node) = start(&RpcIdentity::unformed(), &tables).await;
        node.form(ClusterMap::forming(CLUSTER, at("127.0.0.1:1"))).await.unwrap();
        let client = MetadataClient::new(Arc::clone(&node));
        let command =
            || Command::System(SystemCommand::PutJoinToken { token_hash: [1; 32], expires: Timestamp(1) });
        tables.full.store(true, Ordering::SeqCst);
        // It has no outcome.
        let _ = client.propose(GroupId::SYSTEM, None, command(), POLL).await;
        let has = |condition: Condition| {
            node.status().first().is_some_and(|status| {
                status.condition == condition
                    && (condition == Condition::Failed || status.role == Role::Leader)
            })
        };
        let deadline = env.clock.monotonic() + LIMIT;
        while !has(Condition::Failed) && env.clock.monotonic() < deadline {
            env.clock.sleep(POLL).await;
        }
        let has_stopped = has(Condition::Failed);
        tables.full.store(false, Ordering::SeqCst);
        while !has(Condition::Sound) && env.clock.monotonic() < deadline {
            env.clock.sleep(POLL).await;
        }
        let goes_on = has(Condition::Sound);
        node.halt().await;
        match (has_stopped, goes_on) {
            (true, true) => Ok(1),
            (false, _) => Err("a replica went on though its tables found no space".to_owned()),
            (true, false) => Err("a replica stays closed though there is space again".to_owned()),
        }
    })
}
