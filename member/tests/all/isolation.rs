//! Stalled readers and a stalled drive stop no other calls between two nodes, and hold a bounded amount of memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use ashlar_datapath::{ShardError, ShardIo, Unit};
use ashlar_hashing::crc64nvme;
use ashlar_member::shards::{
    client::ShardClient,
    drives::Drives,
    endpoint::{PUT, ShardEndpoint},
    health::Health,
    service::ShardService,
    wire as convert,
    wire::PutFrame,
};
use ashlar_placement::{ClusterMap, Drive, DriveState, Labels, Node, NodeState};
use ashlar_proto::{shard as wire, shard::PutStage};
use ashlar_rpc::{PeerService, Peers, RpcIdentity, SEND_WINDOW_BYTES, Target, payload};
use ashlar_runtime::{
    ByteBudget, Env, SimDisk, TaskHandle,
    disk::sim::{Fault, FaultKind, FaultOn, Operation},
};
use ashlar_storage::{DriveIdentity, DriveOptions, DriveStore, FormatOptions};
use ashlar_types::{
    BlobId, BucketId, ChunkId, ClusterId, DriveId, DriveUuid, FailureDomain, Feature, GroupId, Interval,
    NodeId, ObjectKey, PgId, Profile, ShardId, ShardMeta, ShardOwner, SlotIndex, UnitSum, VersionUid,
    WriteEpoch,
};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, future::try_join_all, stream};
use std::{
    collections::BTreeMap,
    path::Path,
    pin::pin,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::watch;

const CLUSTER: ClusterId = ClusterId(7);
const SERVER: NodeId = NodeId(2);
const SOUND: DriveId = DriveId(1);
const SLOW: DriveId = DriveId(2);
const UNIT_BYTES: u32 = 64 << 10;
/// Real time after which a test that waits has failed.
const WATCHDOG: Duration = Duration::from_secs(20);

/// Keeps the writes of the slow drive waiting while it is closed.
#[derive(Default)]
struct Gate {
    is_closed: Mutex<bool>,
    changed: Condvar,
}

impl Gate {
    fn pass(&self) {
        drop(self.changed.wait_while(self.is_closed.lock().unwrap(), |is_closed| *is_closed).unwrap());
    }

    fn close(&self) {
        *self.is_closed.lock().unwrap() = true;
    }

    fn open(&self) {
        *self.is_closed.lock().unwrap() = false;
        self.changed.notify_all();
    }
}

/// A node with two drives, and another one as its client.
struct Pair {
    client: ShardClient,
    address: String,
    gate: Arc<Gate>,
    writes: ByteBudget,
    reads: ByteBudget,
    sound_disk: SimDisk,
    _map: watch::Sender<Arc<ClusterMap>>,
    _server: TaskHandle,
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.gate.open();
    }
}

async fn store(disk: SimDisk, drive: DriveId, segment_bytes: u64) -> DriveStore {
    let env = Env { disk: Arc::new(disk), ..Env::real() };
    let (identity, dir) =
        (DriveIdentity { cluster: CLUSTER, drive: DriveUuid(drive.0.into()) }, Path::new("/drive"));
    DriveStore::format(&env.disk, dir, identity, FormatOptions { segment_bytes }).unwrap();
    let options = DriveOptions { capacity: Some(1 << 30), ..DriveOptions::default() };
    DriveStore::open(&env, dir, identity, options).await.unwrap()
}

/// The first calls use this many payload connections, and all others HTTP/2.
async fn pair(connections: usize) -> Pair {
    pair_with(connections, 2 << 20).await
}

async fn pair_with(connections: usize, read_bytes: u64) -> Pair {
    pair_on(4 << 20, connections, read_bytes).await
}

async fn pair_on(segment_bytes: u64, connections: usize, read_bytes: u64) -> Pair {
    let (env, gate) = (Env::real(), Arc::new(Gate::default()));
    let passed = Arc::clone(&gate);
    let slow_disk = SimDisk::new().with_delay(move |_| passed.pass());
    let on = FaultOn { operation: Operation::Write, path_contains: String::new(), nth: 0 };
    slow_disk.faults().inject_lasting(Fault { on, kind: FaultKind::Slow(Duration::MAX) });
    let sound_disk = SimDisk::new();
    let stores = BTreeMap::from([
        (SOUND, store(sound_disk.clone(), SOUND, segment_bytes).await),
        (SLOW, store(slow_disk, SLOW, segment_bytes).await),
    ]);

    let listener = ashlar_rpc::bind(&env, "127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node =
        |rpc: String| Node { rpc, s3: String::new(), labels: Labels::default(), state: NodeState::Member };
    let mut map = ClusterMap::forming(CLUSTER, node("127.0.0.1:1".into()));
    map.nodes.insert(SERVER, node(address.clone()));
    for id in [SOUND, SLOW] {
        let uuid = DriveUuid(id.0.into());
        map.drives.insert(id, Drive { uuid, node: SERVER, capacity_bytes: 1 << 30, state: DriveState::In });
    }
    map.feature_level = Feature::PayloadConnections.level();
    let (map, watched) = watch::channel(Arc::new(map));

    let (writes, reads) = (ByteBudget::new(12 << 20), ByteBudget::new(read_bytes));
    let service = ShardService {
        drives: Drives::new(stores),
        map: watched.clone(),
        env: env.clone(),
        writes: writes.clone(),
        reads: reads.clone(),
    };
    let (routes, served) =
        (ShardEndpoint::new(service).routes().payload_connections(connections), env.clone());
    let server = env.tasks.spawn("server", async move {
        let identity = RpcIdentity::of(CLUSTER, SERVER);
        ashlar_rpc::serve(&served, listener, routes, identity, std::future::pending()).await;
    });
    let client = ShardClient {
        drives: Drives::new(BTreeMap::new()),
        map: watched,
        peers: Peers::new(env.clone(), RpcIdentity::of(CLUSTER, NodeId(1))),
        health: Health::new(NodeId(1)),
        env,
    };
    client.peers.set_payload_connections(connections);
    in_time(fill_pool(client.peers.bulk(&address), connections)).await;
    Pair { client, address, gate, writes, reads, sound_disk, _map: map, _server: server }
}

async fn fill_pool(service: PeerService, count: usize) {
    let mut connections = Vec::new();
    while connections.len() < count {
        connections.extend(service.payload_connection());
        tokio::task::yield_now().await;
    }
    // A connection returns to the pool after a call.
    for connection in connections {
        let call = payload::exchange::<wire::PutReply, _>(
            service.clone(),
            Some(connection),
            PUT,
            WATCHDOG,
            stream::empty(),
        );
        assert_eq!(call.await.unwrap_err().message(), "a put begins with Open");
    }
}

fn meta(number: u32) -> ShardMeta {
    ShardMeta {
        id: ShardId { chunk: ChunkId { blob: BlobId(9), index: number }, slot: SlotIndex(0) },
        pg: PgId(1),
        interval: Interval(1),
        profile: Profile::new(4, 2, FailureDomain::Node).unwrap(),
        chunk_len: 0,
        group: GroupId(1),
        write_epoch: WriteEpoch(0),
        owner: ShardOwner::Version(VersionUid(5)),
        bucket: BucketId(1),
        key: ObjectKey::parse("k").unwrap(),
    }
}

/// Each unit of a shard has other bytes.
fn unit(index: u32) -> Unit {
    let bytes = Bytes::from(vec![index.to_le_bytes()[0]; UNIT_BYTES as usize]);
    Unit { sum: UnitSum { len: UNIT_BYTES, crc64: crc64nvme(&bytes), data: Vec::new() }, bytes }
}

impl Pair {
    async fn write(&self, drive: DriveId, number: u32, units: u32) -> Result<(), ShardError> {
        let mut sink = self.client.put(drive, meta(number)).await?;
        for index in 0..units {
            sink.append(unit(index)).await?;
        }
        sink.commit().await
    }

    async fn read(&self, drive: DriveId, number: u32, units: u32) {
        let mut source = self.client.get(drive, meta(number).id, 0..units).await.unwrap();
        for index in 0..units {
            assert!(source.next().await.unwrap() == Some(unit(index)), "unit {index}");
        }
    }

    /// Moves more than any window holds, over every connection.
    async fn use_the_sound_drive(&self) {
        for number in 0..2 {
            self.write(SOUND, number, 80).await.unwrap();
            self.read(SOUND, number, 80).await;
        }
    }
}

async fn until(is_done: impl Fn() -> bool) {
    while !is_done() {
        tokio::task::yield_now().await;
    }
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(WATCHDOG, work).await.expect("nothing waits for what has stalled")
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_unread_answers_stop_no_other_call() {
    let pair = pair(4).await;
    pair.write(SOUND, 9, 4).await.unwrap();
    let gets = (0..200).map(|_| pair.client.get(SOUND, meta(9).id, 0..4));
    let unread = in_time(try_join_all(gets)).await.unwrap();
    in_time(pair.use_the_sound_drive()).await;
    for mut source in unread {
        assert!(source.next().await.unwrap() == Some(unit(0)));
    }
}

/// Gateways of earlier releases request whole shards.
#[tokio::test(flavor = "multi_thread")]
async fn readers_that_stall_within_a_long_shard_lose_their_memory_and_no_unit() {
    let pair = pair(4).await;
    pair.write(SOUND, 9, 80).await.unwrap();
    // More than the server has batches for.
    let gets = (0..10).map(|_| pair.client.get(SOUND, meta(9).id, 0..80));
    let stalled = in_time(try_join_all(gets)).await.unwrap();
    in_time(pair.use_the_sound_drive()).await;
    in_time(until(|| pair.reads.available() == pair.reads.limit())).await;
    for mut source in stalled {
        for index in 0..80 {
            assert!(source.next().await.unwrap() == Some(unit(index)), "unit {index}");
        }
        assert!(source.next().await.unwrap().is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_readers_keep_long_batches_in_at_most_half_of_a_drives_share() {
    let pair = pair_with(0, 8 << 20).await;
    let held = || pair.reads.limit() - pair.reads.available();
    let mut stalled = Vec::new();
    for number in 10..20 {
        pair.write(SOUND, number, 80).await.unwrap();
        stalled.push(in_time(pair.client.get(SOUND, meta(number).id, 0..80)).await.unwrap());
    }
    in_time(pair.use_the_sound_drive()).await;
    in_time(until(|| [1 << 20, 2 << 20].contains(&held()))).await;
    for mut source in stalled {
        for index in 0..80 {
            assert!(source.next().await.unwrap() == Some(unit(index)), "unit {index}");
        }
    }
    in_time(until(|| held() == 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_units_before_an_unreadable_sector_are_delivered() {
    let pair = pair(0).await;
    pair.write(SOUND, 9, 4).await.unwrap();
    // The batch fails, two units are read singly, and the third fails. The drive tries each failed read twice.
    for nth in [0, 1, 4, 5] {
        let on = FaultOn { operation: Operation::Read, path_contains: "extents/".into(), nth };
        pair.sound_disk.inject(Fault { on, kind: FaultKind::Eio });
    }
    let mut source = pair.client.get(SOUND, meta(9).id, 0..4).await.unwrap();
    for index in 0..2 {
        assert!(source.next().await.unwrap() == Some(unit(index)));
    }
    assert_eq!(source.next().await.err(), Some(ShardError::Failed));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_drive_stops_no_call_to_another_and_holds_a_bounded_part_of_memory() {
    let pair = pair(4).await;
    pair.gate.close();
    // These fill the drive's share of the server's memory.
    let share = pair.writes.limit() / 2;
    let mut sinks = Vec::new();
    for number in 0..32 {
        let mut sink = pair.client.put(SLOW, meta(number)).await.unwrap();
        for index in 0..3 {
            in_time(sink.append(unit(index))).await.unwrap();
        }
        sinks.push(sink);
    }
    // What follows is more than the rest of that memory and the windows of all connections.
    let sent = &AtomicU64::new(share);
    let mut stalled = pin!(try_join_all(sinks.into_iter().map(|mut sink| async move {
        for index in 3..24 {
            sink.append(unit(index)).await?;
            sent.fetch_add(UNIT_BYTES.into(), Ordering::Relaxed);
        }
        sink.commit().await
    })));
    let others = async {
        until(|| sent.load(Ordering::Relaxed) >= share + u64::from(SEND_WINDOW_BYTES / 4)).await;
        pair.use_the_sound_drive().await;
    };
    tokio::select! {
        ended = &mut stalled => panic!("the drive takes no writes: {ended:?}"),
        () = in_time(others) => {}
    }
    let sent = sent.load(Ordering::Relaxed);
    assert!(sent <= share + u64::from(SEND_WINDOW_BYTES), "{sent} bytes are on their way");

    pair.gate.open();
    in_time(stalled).await.unwrap();
    pair.read(SLOW, 31, 24).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_give_up_on_a_stalled_drive_leave_nothing_in_the_connection() {
    let pair = pair(0).await;
    pair.gate.close();
    let window = pair.client.peers.send_window(SLOW);
    // Each fills the window, and together they would fill the connections.
    for number in 0..24 {
        let mut sink = pair.client.put(SLOW, meta(number)).await.unwrap();
        in_time(async {
            for index in 0..31 {
                sink.append(unit(index)).await.unwrap();
            }
        })
        .await;
        assert!(window.admit(u64::MAX).now_or_never().is_none(), "the window is full");
        drop(sink);
        in_time(until(|| pair.writes.available() == pair.writes.limit())).await;
    }
    in_time(pair.use_the_sound_drive()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_gives_up_on_a_stalled_drive_frees_the_memory_behind_its_payload_connection() {
    let pair = pair(1).await;
    pair.gate.close();
    let mut sink = pair.client.put(SLOW, meta(0)).await.unwrap();
    for index in 0..12 {
        in_time(sink.append(unit(index))).await.unwrap();
    }
    in_time(until(|| pair.writes.limit() - pair.writes.available() >= u64::from(8 * UNIT_BYTES))).await;
    drop(sink);
    in_time(until(|| pair.writes.available() == pair.writes.limit())).await;
}

#[tokio::test]
async fn reads_and_writes_take_a_payload_connection_and_return_it() {
    let pair = pair(1).await;
    let idle = || pair.client.peers.bulk(&pair.address).payload_connection();
    let mut sink = pair.client.put(SOUND, meta(0)).await.unwrap();
    assert!(idle().is_none());
    for index in 0..4 {
        sink.append(unit(index)).await.unwrap();
    }
    sink.commit().await.unwrap();
    let mut source = pair.client.get(SOUND, meta(0).id, 0..4).await.unwrap();
    assert!(idle().is_none());
    for index in 0..4 {
        assert!(source.next().await.unwrap() == Some(unit(index)));
    }
    drop(source);
    assert!(idle().is_some());
}

async fn write_short(pair: &Pair, drive: DriveId, number: u32, units: u32) -> Result<(), ShardError> {
    let mut sink = pair.client.put_short(drive, meta(number)).await?;
    for index in 0..units {
        sink.append(unit(index)).await?;
    }
    sink.commit().await
}

#[tokio::test(flavor = "multi_thread")]
async fn short_shards_are_stored_with_and_without_a_payload_connection() {
    for connections in [0, 1] {
        let pair = pair(connections).await;
        for units in 1..=4 {
            in_time(write_short(&pair, SOUND, units, units)).await.unwrap();
            pair.read(SOUND, units, units).await;
        }
        assert_eq!(pair.writes.available(), pair.writes.limit());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_that_does_not_fit_in_memory_becomes_a_stream() {
    let pair = pair(1).await;
    let _taken = pair.writes.try_reserve(pair.writes.limit() - u64::from(2 * UNIT_BYTES)).unwrap();
    in_time(write_short(&pair, SOUND, 0, 4)).await.unwrap();
    pair.read(SOUND, 0, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_that_stalls_loses_its_memory() {
    let pair = pair(0).await;
    let open = PutFrame::Open(wire::Open { drive: SOUND.0, meta: convert::encode(&meta(0)), whole_units: 2 });
    let frames = [open, PutFrame::Unit { unit: unit(0), confirm: false }].map(convert::put_parts).map(Ok);
    let (frames, service) =
        (stream::iter(frames).chain(stream::pending()), pair.client.peers.bulk(&pair.address));
    let released = async {
        until(|| pair.writes.available() < pair.writes.limit()).await;
        until(|| pair.writes.available() == pair.writes.limit()).await;
    };
    tokio::select! {
        _ = payload::exchange::<wire::PutReply, _>(service, None, PUT, 2 * WATCHDOG, frames) => panic!("the call ended"),
        () = in_time(released) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_reports_the_failure_of_its_drive() {
    let pair = pair(1).await;
    let on = FaultOn { operation: Operation::Write, path_contains: "extents/".into(), nth: 0 };
    pair.sound_disk.faults().inject_lasting(Fault { on, kind: FaultKind::Eio });
    assert_eq!(in_time(write_short(&pair, SOUND, 0, 4)).await, Err(ShardError::Failed));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_gets_one_reply_and_is_stored_only_if_it_is_complete() {
    let pair = pair(0).await;
    let refused = [(3, Err(tonic::Code::Cancelled)), (5, Err(tonic::Code::InvalidArgument))];
    for (sent, reply) in refused.into_iter().chain([(4, Ok(PutStage::Committed))]) {
        let open =
            PutFrame::Open(wire::Open { drive: SOUND.0, meta: convert::encode(&meta(0)), whole_units: 4 });
        let units = (0..sent).map(|index| PutFrame::Unit { unit: unit(index), confirm: true });
        let frames = stream::iter([open].into_iter().chain(units).map(convert::put_parts).map(Ok));
        let service = pair.client.peers.bulk(Target::node(SERVER, &pair.address));
        let stages = match payload::exchange::<wire::PutReply, _>(service, None, PUT, WATCHDOG, frames).await
        {
            Ok(replies) => Ok(in_time(replies.map(|reply| reply.unwrap().stage()).collect::<Vec<_>>()).await),
            Err(status) => Err(status.code()),
        };
        assert_eq!(stages, reply.map(|stage| vec![stage]));
        assert_eq!(pair.client.get(SOUND, meta(0).id, 0..1).await.is_ok(), reply.is_ok());
    }
    pair.read(SOUND, 0, 4).await;
}

/// Gateways of earlier releases take any other reply for a broken node.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_that_asks_for_no_confirmation_gets_only_its_two_replies() {
    let pair = pair(4).await;
    let open = PutFrame::Open(wire::Open { drive: SOUND.0, meta: convert::encode(&meta(0)), whole_units: 0 });
    let units = (0..80).map(|index| PutFrame::Unit { unit: unit(index), confirm: false });
    let frames = [open].into_iter().chain(units).chain([PutFrame::Commit]).map(convert::put_parts).map(Ok);
    let service = pair.client.peers.bulk(Target::node(SERVER, &pair.address));
    let replies = payload::exchange::<wire::PutReply, _>(service, None, PUT, WATCHDOG, stream::iter(frames))
        .await
        .unwrap();
    let stages: Vec<_> = replies.map(|reply| reply.unwrap().stage()).collect().await;
    assert_eq!(stages, [PutStage::Opened, PutStage::Committed]);
    pair.read(SOUND, 0, 80).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_gathers_long_pieces_only_while_memory_is_ample_and_counts_each_unit() {
    let pair = pair_on(64 << 20, 4, 2 << 20).await;
    let holds = |units: u32| pair.writes.limit() - pair.writes.available() == u64::from(units * UNIT_BYTES);
    let send_31_units = async |number| {
        let mut sink = pair.client.put(SOUND, meta(number)).await.unwrap();
        for index in 0..31 {
            sink.append(unit(index)).await.unwrap();
        }
        sink
    };
    // The last piece of the first MiB may still be on its way, and a long one is being gathered.
    let sink = send_31_units(0).await;
    in_time(until(|| holds(4 + 15))).await;
    drop(sink);
    in_time(until(|| holds(0))).await;

    let _taken = pair.writes.try_reserve(pair.writes.limit() / 2).unwrap();
    let before = pair.sound_disk.operations_of(Operation::Write);
    let sink = send_31_units(1).await;
    in_time(until(|| pair.sound_disk.operations_of(Operation::Write) >= before + 7)).await;
    sink.commit().await.unwrap();
    pair.read(SOUND, 1, 31).await;
}
