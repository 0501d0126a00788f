//! Shard client of the data path: local drives by direct call, remote ones by gRPC.

mod short;

use self::short::ShortSink;
use crate::shards::{
    drives::{Drives, shard_error},
    endpoint,
    health::Health,
    reader::DriveReader,
    service::check_open,
    wire::{self as convert, PutFrame},
};
use ashlar_datapath::{ShardError, ShardIo, ShardSink, ShardSource, Unit};
use ashlar_placement::ClusterMap;
use ashlar_proto::{
    node::DriveCondition,
    shard::{self as wire, shard_service_client::ShardServiceClient},
};
use ashlar_rpc::{
    Class, InFlight, MAX_MESSAGE_BYTES, PayloadConnection, PeerService, Peers, SendWindow, Target,
    payload::{self, Messages, Parts},
    request as request_within,
};
use ashlar_runtime::{ClockExt, Env, TaskHandle};
use ashlar_storage::{DriveStore, ShardUnit, ShardWriter};
use ashlar_types::{DriveId, Feature, NodeId, ShardId, ShardMeta, ShardStat};
use async_trait::async_trait;
use futures_util::{Stream, StreamExt, stream};
use prost::Message as _;
use std::{collections::BTreeSet, ops::Range, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

/// Units queued for a remote drive in addition to HTTP/2's buffers: a burst and the commit.
const PUT_QUEUE_UNITS: usize = 5;
/// Units that are sent together share their system calls and wake-ups on both nodes.
const PUT_BURST_BYTES: usize = 256 << 10;
/// A single call that moves no payload.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// If reading a unit takes longer, its stripe is reconstructed from other shards.
const UNIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a busy drive may delay the open, a unit or the final flush. The data path's straggler rule
/// usually ends the wait earlier.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct ShardClient {
    pub drives: Drives,
    pub map: watch::Receiver<Arc<ClusterMap>>,
    pub peers: Peers,
    pub health: Health,
    pub env: Env,
}

/// How a drive is reached.
enum DriveRoute {
    Local(DriveStore),
    Remote(NodeId, PeerService),
}

/// Which connection a call takes.
#[derive(Clone, Copy, Debug)]
enum Size {
    Small,
    Bulk,
    Fetch,
}

/// Position of a shard on its drive, for `explain`.
#[derive(Clone, Debug, Default)]
pub struct Located {
    pub file: String,
    pub offset: u64,
    pub len: u64,
    /// The shard was scrubbed after this time, in milliseconds since 1970; 0 if unknown.
    pub read_since_ms: u64,
}

impl ShardClient {
    fn route(&self, drive: DriveId, size: Size) -> Result<DriveRoute, ShardError> {
        match self.drives.get(drive) {
            Ok(store) => return Ok(DriveRoute::Local(store)),
            Err(ShardError::NotMine) => {}
            Err(error) => return Err(error),
        }
        let (node, target) = self.target(drive)?;
        let service = match size {
            Size::Small => self.peers.service(target, Class::Small),
            Size::Bulk => self.peers.bulk(target),
            Size::Fetch => self.peers.fetch(target),
        };
        Ok(DriveRoute::Remote(node, service))
    }

    fn target(&self, drive: DriveId) -> Result<(NodeId, Target), ShardError> {
        let map = self.map.borrow();
        let (node, entry) = map.drive_node(drive).ok_or(ShardError::Unreachable)?;
        Ok((node, Target::node(node, &entry.rpc)))
    }

    fn payload_connection(
        &self,
        take: impl FnOnce() -> Option<PayloadConnection>,
    ) -> Option<PayloadConnection> {
        let is_allowed = self.map.borrow().has(Feature::PayloadConnections);
        is_allowed.then(take).flatten()
    }

    /// A call with payload, until its answer begins.
    async fn exchange<M: prost::Message + Default>(
        &self,
        node: NodeId,
        service: PeerService,
        connection: Option<PayloadConnection>,
        path: &'static str,
        messages: impl Stream<Item = Result<Parts, Status>> + Unpin + Send + 'static,
    ) -> Result<Messages<M>, ShardError> {
        let call = async {
            payload::exchange(service, connection, path, CALL_TIMEOUT, messages)
                .await
                .map(tonic::Response::new)
        };
        self.call(node, call).await
    }

    /// Reads one unit of another node by a small call.
    async fn get_unit(
        &self,
        drive: DriveId,
        shard: ShardId,
        units: Range<u32>,
    ) -> Result<Box<dyn ShardSource>, ShardError> {
        let (node, target) = self.target(drive)?;
        let request = get_request(drive, shard, units).encode_to_vec().into();
        let reply = match self.peers.call_fetch(target, endpoint::GET_UNIT, request, CALL_TIMEOUT).await {
            Ok(reply) => reply,
            // A slow or overloaded peer is not marked down.
            Err(status) if status.code() == Code::DeadlineExceeded => return Err(ShardError::Unreachable),
            Err(status) if status.code() == Code::ResourceExhausted => return Err(ShardError::Busy),
            Err(status) => return self.remember(node, Err(convert::error_from_wire(&status))),
        };
        let unit = wire::Unit::decode(reply).ok().and_then(|unit| convert::unit_from_wire(unit).ok());
        Ok(Box::new(OneUnit(Some(unit.ok_or(ShardError::Unreachable)?))))
    }

    /// A small call with its deadline. An unreachable peer is marked down. A slow one is not: it may be busy,
    /// and pings decide.
    async fn call<T>(
        &self,
        node: NodeId,
        call: impl Future<Output = Result<tonic::Response<T>, Status>> + Send,
    ) -> Result<T, ShardError> {
        match self.env.clock.timeout(CALL_TIMEOUT, call).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) => self.remember(node, Err(convert::error_from_wire(&status))),
            Err(_) => Err(ShardError::Unreachable),
        }
    }

    fn remember<T>(&self, node: NodeId, result: Result<T, ShardError>) -> Result<T, ShardError> {
        if matches!(result, Err(ShardError::Unreachable)) {
            self.health.mark_down(node);
        }
        result
    }

    /// The shard's description and location, whether or not its bytes verify.
    #[ashlar_runtime::boxed]
    pub async fn locate(
        &self,
        drive: DriveId,
        shard: ShardId,
    ) -> Result<Option<(ShardStat, Located)>, ShardError> {
        match self.route(drive, Size::Small)? {
            DriveRoute::Local(store) => {
                let stat = store.stat(shard).await.map_err(shard_error)?;
                let location = store.location(shard).await.map(|location| Located {
                    file: location.path.display().to_string(),
                    offset: location.offset,
                    len: location.len,
                    read_since_ms: self.drives.read_since_ms(drive, shard),
                });
                Ok(stat.map(|stat| (stat, location.unwrap_or_default())))
            }
            DriveRoute::Remote(node, service) => {
                let mut client = small_calls(service);
                let request = wire::StatRequest { drive: drive.0, shard: shard.encode().to_vec().into() };
                let reply = self.call(node, client.stat(request_within(request, CALL_TIMEOUT))).await?;
                if reply.stat.is_empty() {
                    return Ok(None);
                }
                let stat = convert::stat(&reply.stat).map_err(|status| convert::error_from_wire(&status))?;
                Ok(Some((
                    stat,
                    Located {
                        file: reply.file,
                        offset: reply.offset,
                        len: reply.len,
                        read_since_ms: reply.read_since_ms,
                    },
                )))
            }
        }
    }
}

#[async_trait]
impl ShardIo for ShardClient {
    async fn put(&self, drive: DriveId, meta: ShardMeta) -> Result<Box<dyn ShardSink>, ShardError> {
        match self.route(drive, Size::Bulk)? {
            DriveRoute::Local(store) => {
                check_open(&self.map.borrow(), drive, &meta)?;
                Ok(Box::new(LocalSink(store.put(meta).await.map_err(shard_error)?)))
            }
            DriveRoute::Remote(node, service) => {
                let connection = self.payload_connection(|| service.write_connection());
                Ok(Box::new(RemoteSink::open(self, node, service, connection, drive, &meta).await?))
            }
        }
    }

    fn has_short_puts(&self) -> bool {
        self.map.borrow().has(Feature::SmallShardCalls)
    }

    async fn put_short(&self, drive: DriveId, meta: ShardMeta) -> Result<Box<dyn ShardSink>, ShardError> {
        match self.drives.get(drive) {
            Err(ShardError::NotMine) => {
                Ok(Box::new(ShortSink { client: self.clone(), drive, meta, units: Vec::new() }))
            }
            Ok(_) | Err(_) => self.put(drive, meta).await,
        }
    }

    async fn get(
        &self,
        drive: DriveId,
        shard: ShardId,
        units: Range<u32>,
    ) -> Result<Box<dyn ShardSource>, ShardError> {
        let is_remote = || matches!(self.drives.get(drive), Err(ShardError::NotMine));
        if units.len() == 1 && is_remote() && self.map.borrow().has(Feature::SmallShardCalls) {
            return self.get_unit(drive, shard, units).await;
        }
        match self.route(drive, Size::Fetch)? {
            DriveRoute::Local(store) => Ok(Box::new(DriveReader::open(store, shard, units, None).await?)),
            DriveRoute::Remote(node, service) => {
                let request = stream::iter([Ok(Parts::whole(&get_request(drive, shard, units)))]);
                let connection = self.payload_connection(|| service.payload_connection());
                let stream = self.exchange(node, service, connection, endpoint::GET, request).await?;
                Ok(Box::new(RemoteSource { stream, env: self.env.clone() }))
            }
        }
    }

    async fn delete(&self, drive: DriveId, shards: Vec<ShardId>) -> Result<(), ShardError> {
        match self.route(drive, Size::Small)? {
            DriveRoute::Local(store) => store.delete(shards).await.map_err(shard_error),
            DriveRoute::Remote(node, service) => {
                let mut client = small_calls(service);
                let shards = shards.into_iter().map(|shard| shard.encode().to_vec().into()).collect();
                let request = wire::DeleteRequest { drive: drive.0, shards };
                self.call(node, client.delete(request_within(request, CALL_TIMEOUT)))
                    .await
                    .map(|wire::DeleteReply {}| ())
            }
        }
    }

    async fn list(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: u32,
    ) -> Result<Vec<ShardStat>, ShardError> {
        match self.route(drive, Size::Small)? {
            DriveRoute::Local(store) => {
                let limit = usize::try_from(limit).unwrap_or(usize::MAX);
                store.list(after, limit).await.map_err(shard_error)
            }
            DriveRoute::Remote(node, service) => {
                let mut client = small_calls(service);
                let after = after.map(|shard| shard.encode().to_vec().into()).unwrap_or_default();
                let request = wire::ListRequest { drive: drive.0, after, limit };
                let reply = self.call(node, client.list(request_within(request, CALL_TIMEOUT))).await?;
                let stats = reply.stats.iter().map(|stat| convert::stat(stat)).collect::<Result<_, _>>();
                stats.map_err(|status| convert::error_from_wire(&status))
            }
        }
    }

    async fn stat(&self, drive: DriveId, shard: ShardId) -> Result<Option<ShardStat>, ShardError> {
        self.locate(drive, shard).await.map(|found| found.map(|(stat, _)| stat))
    }

    async fn lacking(&self, drive: DriveId, shards: Vec<ShardId>) -> Result<Vec<ShardId>, ShardError> {
        match self.route(drive, Size::Small)? {
            DriveRoute::Local(store) => store.lacking(&shards).await.map_err(shard_error),
            DriveRoute::Remote(node, service) => {
                let mut client = small_calls(service);
                let shards = shards.into_iter().map(|shard| shard.encode().to_vec().into()).collect();
                let request = wire::LackingRequest { drive: drive.0, shards };
                let reply = self.call(node, client.lacking(request_within(request, CALL_TIMEOUT))).await?;
                let shards = reply.shards.iter().map(|id| convert::shard_id(id)).collect::<Result<_, _>>();
                shards.map_err(|status| convert::error_from_wire(&status))
            }
        }
    }

    fn answers(&self, drive: DriveId) -> bool {
        self.health.answers(&self.map.borrow(), drive)
    }

    fn is_local(&self, drive: DriveId) -> bool {
        self.drives.get(drive).is_ok()
    }

    fn report_slow(&self, drives: BTreeSet<DriveId>) {
        self.health.set_slow(drives);
    }

    fn confirmed_slow(&self) -> BTreeSet<DriveId> {
        self.health.confirmed_slow()
    }

    fn takes_shards(&self, drive: DriveId) -> bool {
        self.health.takes_shards(&self.map.borrow(), drive)
    }
}

/// Peers of the first release report a full drive as busy, so the drive's reported condition decides.
fn busy_or_full(health: &Health, drive: DriveId, error: ShardError) -> ShardError {
    let is_full = || health.drive(drive).is_some_and(|drive| drive.condition == DriveCondition::Full);
    if error == ShardError::Busy && is_full() { ShardError::Full } else { error }
}

struct LocalSink(ShardWriter);

#[async_trait]
impl ShardSink for LocalSink {
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError> {
        let Unit { bytes, sum } = unit;
        self.0.append(ShardUnit { bytes, sum }).await.map_err(shard_error)
    }

    fn allow_long_writes(&mut self, is_allowed: bool) {
        self.0.allow_long_pieces(is_allowed);
    }

    async fn rest(&mut self) -> Result<(), ShardError> {
        self.0.rest().await.map_err(shard_error)
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        self.0.commit().await.map_err(shard_error)
    }
}

fn get_request(drive: DriveId, shard: ShardId, units: Range<u32>) -> wire::GetRequest {
    wire::GetRequest {
        drive: drive.0,
        shard: shard.encode().to_vec().into(),
        first_unit: units.start,
        end_unit: units.end,
    }
}

struct OneUnit(Option<Unit>);

#[async_trait]
impl ShardSource for OneUnit {
    async fn next(&mut self) -> Result<Option<Unit>, ShardError> {
        Ok(self.0.take())
    }
}

fn small_calls(service: PeerService) -> ShardServiceClient<PeerService> {
    ShardServiceClient::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// A shard being sent to another node, whose drive has accepted it. A separate task awaits the replies; this
/// end only fills the queue.
struct RemoteSink {
    frames: mpsc::Sender<PutFrame>,
    /// `None` for a node of an earlier release, which does not confirm units.
    window: Option<Arc<SendWindow>>,
    /// The part of the window that each unit holds, for the task to drop. The window limits how many there
    /// are.
    unconfirmed: mpsc::UnboundedSender<InFlight>,
    result: oneshot::Receiver<Result<(), ShardError>>,
    env: Env,
    /// Aborts the call, and so the shard, when the sink is dropped.
    _call: TaskHandle,
}

impl RemoteSink {
    async fn open(
        client: &ShardClient,
        node: NodeId,
        service: PeerService,
        connection: Option<PayloadConnection>,
        drive: DriveId,
        meta: &ShardMeta,
    ) -> Result<Self, ShardError> {
        let (frames, stream) = mpsc::channel(PUT_QUEUE_UNITS);
        let (done, result) = oneshot::channel();
        let open = wire::Open { drive: drive.0, meta: convert::encode(meta), whole_units: 0 };
        frames.send(PutFrame::Open(open)).await.map_err(|_| ShardError::Unreachable)?;
        let frames_sent = ReceiverStream::new(stream).map(|frame| Ok(convert::put_parts(frame)));
        let refused = |error| busy_or_full(&client.health, drive, error);
        let mut replies: Messages<wire::PutReply> =
            client.exchange(node, service, connection, endpoint::PUT, frames_sent).await.map_err(refused)?;
        let window_bytes = match client.env.clock.timeout(WRITE_TIMEOUT, replies.next()).await {
            Ok(Some(Ok(reply))) if reply.stage() == wire::PutStage::Opened => Ok(reply.window_bytes),
            Ok(Some(Err(status))) => client.remember(node, Err(convert::error_from_wire(&status))),
            Ok(Some(Ok(_)) | None) | Err(_) => Err(ShardError::Unreachable),
        }
        .map_err(refused)?;
        let window = (window_bytes > 0).then(|| client.peers.send_window(drive));
        if let Some(window) = &window {
            window.resize(window_bytes);
        }
        let (unconfirmed, in_flight) = mpsc::unbounded_channel();
        let (health, resized) = (client.health.clone(), window.clone());
        let call = client.env.tasks.spawn("shard-put", async move {
            let outcome = follow_replies(replies, resized.as_deref(), in_flight).await;
            if matches!(outcome, Err(ShardError::Unreachable)) {
                health.mark_down(node);
            }
            // The sink may have been dropped.
            let _ = done.send(outcome);
        });
        Ok(Self { frames, window, unconfirmed, result, env: client.env.clone(), _call: call })
    }

    /// Waits for room in the drive's window and in the queue. `false`: the call has ended.
    async fn send(&self, unit: Unit) -> bool {
        let mut confirm = false;
        if let Some(window) = &self.window {
            let in_flight = tokio::select! {
                biased;
                in_flight = window.admit(unit.bytes.len() as u64) => in_flight,
                () = self.unconfirmed.closed() => return false,
            };
            confirm = in_flight.needs_confirmation();
            if self.unconfirmed.send(in_flight).is_err() {
                return false;
            }
        }
        self.frames.send(PutFrame::Unit { unit, confirm }).await.is_ok()
    }

    /// The call has ended while frames were still to come: its own error says why.
    async fn failure(&mut self) -> ShardError {
        match self.env.clock.timeout(CALL_TIMEOUT, &mut self.result).await {
            Ok(Ok(Err(error))) => error,
            Ok(Ok(Ok(())) | Err(_)) | Err(_) => ShardError::Unreachable,
        }
    }
}

/// Reads the replies to a put up to its outcome, and returns confirmed units to the window.
async fn follow_replies(
    mut replies: Messages<wire::PutReply>,
    window: Option<&SendWindow>,
    mut in_flight: mpsc::UnboundedReceiver<InFlight>,
) -> Result<(), ShardError> {
    let mut confirmed_units = 0;
    loop {
        let reply = replies.next().await.ok_or(ShardError::Unreachable)?;
        let reply = reply.map_err(|status| convert::error_from_wire(&status))?;
        match (reply.stage(), window) {
            (wire::PutStage::Committed, _) => return Ok(()),
            (wire::PutStage::Taken, Some(window)) => {
                window.resize(reply.window_bytes);
                while confirmed_units < reply.taken_units && in_flight.try_recv().is_ok() {
                    confirmed_units += 1;
                }
            }
            (wire::PutStage::Taken | wire::PutStage::Opened | wire::PutStage::Unspecified, _) => {
                return Err(ShardError::Unreachable);
            }
        }
    }
}

#[async_trait]
impl ShardSink for RemoteSink {
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError> {
        match self.env.clock.timeout(WRITE_TIMEOUT, self.send(unit)).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.failure().await),
            Err(_) => Err(ShardError::Unreachable),
        }
    }

    fn burst_bytes(&self) -> usize {
        PUT_BURST_BYTES
    }

    /// Nothing to flush: the receiver buffers units in its own memory.
    async fn rest(&mut self) -> Result<(), ShardError> {
        Ok(())
    }

    async fn commit(mut self: Box<Self>) -> Result<(), ShardError> {
        if self.frames.send(PutFrame::Commit).await.is_err() {
            return Err(self.failure().await);
        }
        // This ends the request, so that its connection can be reused.
        drop(self.frames);
        match self.env.clock.timeout(WRITE_TIMEOUT, &mut self.result).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => Err(ShardError::Unreachable),
        }
    }
}

struct RemoteSource {
    stream: Messages<wire::Unit>,
    env: Env,
}

#[async_trait]
impl ShardSource for RemoteSource {
    async fn next(&mut self) -> Result<Option<Unit>, ShardError> {
        match self.env.clock.timeout(UNIT_TIMEOUT, self.stream.next()).await {
            Ok(Some(Ok(unit))) => {
                convert::unit_from_wire(unit).map(Some).map_err(|status| convert::error_from_wire(&status))
            }
            Ok(None) => Ok(None),
            Ok(Some(Err(status))) => Err(convert::error_from_wire(&status)),
            Err(_) => Err(ShardError::Unreachable),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shards::health::DriveHealth;

    #[test]
    fn a_busy_drive_that_is_reported_full_is_full() {
        let (health, drive) = (Health::new(NodeId(1)), DriveId(2));
        assert_eq!(busy_or_full(&health, drive, ShardError::Busy), ShardError::Busy);
        let full =
            DriveHealth { condition: DriveCondition::Full, capacity_bytes: 1, used_bytes: 1, shards: 1 };
        health.set_drive(drive, full);
        assert_eq!(busy_or_full(&health, drive, ShardError::Busy), ShardError::Full);
        assert_eq!(busy_or_full(&health, drive, ShardError::Failed), ShardError::Failed);
    }
}
