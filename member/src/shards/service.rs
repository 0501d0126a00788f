//! The gRPC shard service: serves this node's drives to its peers.
//!
//! A put reads the next unit only after the drive's queue has taken the previous one, and confirms what it
//! has read, so that the caller stays within a send window. A get reads as its connection asks. A stalled caller of
//! either holds no memory that others wait for. A short shard arrives whole, and is refused if there is no memory for it.

use crate::shards::{
    drives::{Drives, shard_error},
    reader::{DriveReader, UNIT_BYTES},
    shares::{DriveShare, Memory, OpenPut, SharedBudget, Transit, in_transit_bytes},
    wire as convert,
};
use ashlar_datapath::{ShardError, ShardSource, Unit};
use ashlar_placement::ClusterMap;
use ashlar_proto::shard::{
    self as wire, put_frame::Frame, shard_service_server::ShardService as ShardServiceTrait,
};
use ashlar_runtime::{ByteBudget, ClockExt, Env, buf::counted};
use ashlar_storage::{ShardUnit, ShardWriter};
use ashlar_types::{DriveId, NodeId, ShardMeta};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// A sender that is silent for longer leaves nothing in memory here.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A sender that pauses for longer loses the memory that it holds here, when others need it.
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub struct ShardService {
    pub drives: Drives,
    pub map: watch::Receiver<Arc<ClusterMap>>,
    pub env: Env,
    /// Units that wait for a drive.
    pub writes: ByteBudget,
    /// Units that are being read from a drive. Apart, so that readers hold up no writers.
    pub reads: ByteBudget,
}

/// Checks at the opening of a shard that the drive holds the slot under the interval the writer saw. A
/// handoff holds no slot of the placement group, so only the interval is checked for drives outside the
/// acting set.
pub fn check_open(map: &ClusterMap, drive: DriveId, meta: &ShardMeta) -> Result<(), ShardError> {
    let Some(pg) = map.pgs.get(&meta.pg) else { return Ok(()) };
    if meta.interval < pg.interval {
        return Err(ShardError::StaleInterval { current: pg.interval });
    }
    if meta.interval > pg.interval {
        // The writer's map is newer than ours: accept the shard, and let the commit decide.
        return Ok(());
    }
    let owns = |slot: usize| {
        pg.slots.get(slot).is_some_and(|slot| slot.current == Some(drive) || slot.next == Some(drive))
    };
    let own_slot = usize::from(meta.id.slot.0);
    let elsewhere = (0..pg.slots.len()).any(|slot| slot != own_slot && owns(slot));
    if elsewhere && !owns(own_slot) { Err(ShardError::NotMine) } else { Ok(()) }
}

/// Memory of the units that a writer may still hold. It is not tied to their bytes, so that a put which gives up on a stalled
/// drive returns it at once. The drive's own queue counts the piece that is left there.
#[derive(Default)]
struct Gathered {
    units: VecDeque<Memory>,
    bytes: u64,
}

impl Gathered {
    /// Releases the memory of the oldest units, which the drive has by now. The writer holds the last `held_bytes`.
    fn add(&mut self, unit: Memory, held_bytes: u64) {
        self.bytes += unit.bytes();
        self.units.push_back(unit);
        while let Some(written) = self.units.pop_front_if(|oldest| self.bytes - oldest.bytes() >= held_bytes)
        {
            self.bytes -= written.bytes();
        }
    }
}

fn refuse(error: ShardError) -> Status {
    convert::error_to_wire(&error)
}

/// Counts a unit that has arrived already, and therefore cannot wait for memory, until its drive has written it.
fn admit(share: &DriveShare, Unit { bytes, sum }: Unit) -> Option<ShardUnit> {
    let memory = share.try_reserve(bytes.len() as u64)?;
    Some(ShardUnit { bytes: counted(bytes, memory), sum })
}

type PutReplies = mpsc::Sender<Result<wire::PutReply, Status>>;

/// A shard that arrives from another node.
struct Put {
    env: Env,
    writer: ShardWriter,
    share: DriveShare,
    gathered: Gathered,
    open: OpenPut,
    taken_units: u32,
}

impl Put {
    /// Writes the shard, and answers as it goes. Without Commit nothing is kept.
    async fn run(
        mut self,
        frames: impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send,
        replies: PutReplies,
    ) {
        let received = tokio::select! {
            biased;
            received = self.receive(frames, &replies) => received,
            // Unread frames of a caller that gave up would fill the connection's window until a slow drive
            // gets to them.
            () = replies.closed() => return,
        };
        let committed = self.reply(wire::PutStage::Committed);
        let outcome = match received {
            Ok(()) => self.writer.commit().await.map_err(|error| refuse(shard_error(error))),
            Err(status) => Err(status),
        };
        // The caller may be gone.
        let _ = replies.send(outcome.map(|()| committed)).await;
    }

    fn reply(&self, stage: wire::PutStage) -> wire::PutReply {
        wire::PutReply {
            stage: stage.into(),
            window_bytes: self.open.window_bytes(),
            taken_units: self.taken_units,
        }
    }

    /// Units up to Commit, each handed on only after the drive's queue took the one before.
    async fn receive(
        &mut self,
        mut frames: impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send,
        replies: &PutReplies,
    ) -> Result<(), Status> {
        loop {
            let wire::PutFrame { frame, confirm } = self.next_frame(&mut frames).await?.unwrap_or_default();
            let Unit { bytes, sum } = match frame {
                Some(Frame::Unit(unit)) => convert::unit_from_wire(unit)?,
                // A caller that has left since may have deleted the shard already, which would make it an orphan.
                Some(Frame::Commit(wire::Commit {})) => {
                    return frames.next().now_or_never().flatten().transpose().map(drop);
                }
                // The caller gave up: dropping the writer leaves nothing.
                None => return Err(Status::cancelled("the stream ended without Commit")),
                Some(Frame::Open(_)) => return Err(Status::invalid_argument("a put has one Open")),
            };
            let memory = self.memory(bytes.len() as u64).await?;
            self.taken_units = self.taken_units.saturating_add(1);
            if confirm {
                // A caller that is gone is noticed by `run`.
                let _ = replies.send(Ok(self.reply(wire::PutStage::Taken))).await;
            }
            self.writer.allow_long_pieces(self.share.is_ample());
            self.writer.append(ShardUnit { bytes, sum }).await.map_err(|error| refuse(shard_error(error)))?;
            self.gathered.add(memory, self.writer.held_bytes());
        }
    }

    /// Writes out what was gathered while the sender is silent. That is done early when memory is short: the
    /// sender may be waiting for its send window, which is held by puts that wait for this memory.
    async fn next_frame(
        &mut self,
        frames: &mut (impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send),
    ) -> Result<Option<wire::PutFrame>, Status> {
        let mut silence = Duration::ZERO;
        while self.gathered.bytes > 0 {
            if let Ok(frame) = self.env.clock.timeout(PAUSE_MAX, frames.next()).await {
                return frame.transpose();
            }
            silence += PAUSE_MAX;
            if silence >= SILENCE_MAX || self.share.lacks(UNIT_BYTES) {
                self.rest().await?;
            }
        }
        frames.next().await.transpose()
    }

    /// Reserves memory unit by unit, in order. A writer that must wait first writes out what it has gathered,
    /// so that releasing memory never depends on this budget.
    async fn memory(&mut self, bytes: u64) -> Result<Memory, Status> {
        if let Some(memory) = self.share.try_reserve(bytes) {
            return Ok(memory);
        }
        self.rest().await?;
        self.share.reserve(bytes).await.map_err(refuse)
    }

    async fn rest(&mut self) -> Result<(), Status> {
        self.writer.rest().await.map_err(|error| refuse(shard_error(error)))?;
        self.gathered = Gathered::default();
        Ok(())
    }
}

/// The two calls of a [`ShardService`] that move payload, with the memory that they share.
pub(super) struct Payloads {
    service: Arc<ShardService>,
    writes: SharedBudget,
    reads: SharedBudget,
    transit: Arc<Transit>,
}

impl Payloads {
    pub(super) fn new(service: Arc<ShardService>) -> Self {
        Self {
            writes: SharedBudget::new(service.writes.clone()),
            reads: SharedBudget::new(service.reads.clone()),
            transit: Transit::new(in_transit_bytes(&service.writes)),
            service,
        }
    }

    /// Writes the shard in the frames; the replies report progress.
    pub(super) async fn write(
        &self,
        caller: Option<NodeId>,
        mut frames: impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send + 'static,
    ) -> Result<ReceiverStream<Result<wire::PutReply, Status>>, Status> {
        let Some(Frame::Open(open)) = frames.next().await.transpose()?.and_then(|first| first.frame) else {
            return Err(Status::invalid_argument("a put begins with Open"));
        };
        let (replies, stream) = mpsc::channel(2);
        let reply = |reply| replies.try_send(Ok(reply)).expect("a new channel has room");
        if open.whole_units > 0 {
            self.write_burst(&open, frames).await?;
            reply(wire::PutReply { stage: wire::PutStage::Committed.into(), ..wire::PutReply::default() });
            return Ok(ReceiverStream::new(stream));
        }
        let (env, drive) = (&self.service.env, DriveId(open.drive));
        let put = Put {
            env: env.clone(),
            writer: self.open(&open).await?,
            share: self.writes.of(drive),
            gathered: Gathered::default(),
            open: self.transit.open(caller, drive),
            taken_units: 0,
        };
        // It leaves together with the head of the response.
        reply(put.reply(wire::PutStage::Opened));
        // Ends with its call.
        env.tasks.spawn("shard-put", put.run(frames, replies)).detach();
        Ok(ReceiverStream::new(stream))
    }

    pub(super) async fn write_short(&self, shard: wire::ShortShard) -> Result<(), Status> {
        let (Some(open), Some(unit)) = (shard.open, shard.unit) else {
            return Err(Status::invalid_argument("expected a shard of one unit"));
        };
        let unit = admit(&self.writes.of(DriveId(open.drive)), convert::unit_from_wire(unit)?);
        self.write_whole(&open, unit.map(|unit| vec![unit])).await
    }

    /// Reads the request to its end even if it is refused, so that the connection can be used again.
    async fn write_burst(
        &self,
        open: &wire::Open,
        mut frames: impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send,
    ) -> Result<(), Status> {
        let (share, mut units) = (self.writes.of(DriveId(open.drive)), Some(Vec::new()));
        for _ in 0..open.whole_units {
            let frame = self.next_of_burst(&mut frames, &mut units).await?;
            let Some(Frame::Unit(unit)) = frame.and_then(|frame| frame.frame) else {
                return Err(Status::cancelled("the stream ended before its last unit"));
            };
            match (&mut units, admit(&share, convert::unit_from_wire(unit)?)) {
                (Some(units), Some(unit)) => units.push(unit),
                _ => units = None,
            }
        }
        if self.next_of_burst(&mut frames, &mut units).await?.is_some() {
            return Err(Status::invalid_argument("a put has more frames than it announced"));
        }
        self.write_whole(open, units).await
    }

    /// A sender that stalls loses the units that have arrived.
    async fn next_of_burst(
        &self,
        frames: &mut (impl Stream<Item = Result<wire::PutFrame, Status>> + Unpin + Send),
        units: &mut Option<Vec<ShardUnit>>,
    ) -> Result<Option<wire::PutFrame>, Status> {
        if let Ok(frame) = self.service.env.clock.timeout(SILENCE_MAX, frames.next()).await {
            return frame.transpose();
        }
        *units = None;
        frames.next().await.transpose()
    }

    /// `None`: there was no memory for the units. The caller then gets `Busy`, and opens a stream.
    async fn write_whole(&self, open: &wire::Open, units: Option<Vec<ShardUnit>>) -> Result<(), Status> {
        let mut writer = self.open(open).await?;
        for unit in units.ok_or_else(|| refuse(ShardError::Busy))? {
            writer.append(unit).await.map_err(|error| refuse(shard_error(error)))?;
        }
        writer.commit().await.map_err(|error| refuse(shard_error(error)))
    }

    async fn open(&self, open: &wire::Open) -> Result<ShardWriter, Status> {
        let (drive, meta) = (DriveId(open.drive), convert::meta(&open.meta)?);
        check_open(&self.service.map.borrow(), drive, &meta).map_err(refuse)?;
        let store = self.service.drives.get(drive).map_err(refuse)?;
        store.put(meta).await.map_err(|error| refuse(shard_error(error)))
    }

    /// Units of a shard, as its drive has verified them.
    pub(super) async fn read(
        &self,
        request: wire::GetRequest,
    ) -> Result<impl Stream<Item = Result<Unit, Status>> + Unpin + use<>, Status> {
        let (drive, shard) = (DriveId(request.drive), convert::shard_id(&request.shard)?);
        let store = self.service.drives.get(drive).map_err(refuse)?;
        let units = request.first_unit..request.end_unit;
        let reader = DriveReader::open(store, shard, units.clone(), Some(self.reads.of(drive))).await;
        let stream = stream::try_unfold(reader.map_err(refuse)?, async |mut reader| {
            Ok(reader.next().await.map_err(refuse)?.map(|unit| (unit, reader)))
        });
        // The count lets the connection send the end together with the last unit.
        Ok(Box::pin(stream).take(units.len()))
    }
}

#[tonic::async_trait]
impl ShardServiceTrait for ShardService {
    type PutStream = ReceiverStream<Result<wire::PutReply, Status>>;
    type GetStream = ReceiverStream<Result<wire::Unit, Status>>;

    /// Never called: `ShardEndpoint` answers Put with `write`, and Get with `read`.
    async fn put(&self, _: Request<Streaming<wire::PutFrame>>) -> Result<Response<Self::PutStream>, Status> {
        Err(Status::unimplemented("Put is answered by the endpoint"))
    }

    /// Never called: see `put`.
    async fn get(&self, _: Request<wire::GetRequest>) -> Result<Response<Self::GetStream>, Status> {
        Err(Status::unimplemented("Get is answered by the endpoint"))
    }

    async fn delete(
        &self,
        request: Request<wire::DeleteRequest>,
    ) -> Result<Response<wire::DeleteReply>, Status> {
        let request = request.into_inner();
        let shards = request.shards.iter().map(|id| convert::shard_id(id)).collect::<Result<Vec<_>, _>>()?;
        let store = self.drives.get(DriveId(request.drive)).map_err(refuse)?;
        store.delete(shards).await.map_err(|error| refuse(shard_error(error)))?;
        Ok(Response::new(wire::DeleteReply {}))
    }

    async fn list(&self, request: Request<wire::ListRequest>) -> Result<Response<wire::ListReply>, Status> {
        let request = request.into_inner();
        let after = match &request.after[..] {
            [] => None,
            id => Some(convert::shard_id(id)?),
        };
        let store = self.drives.get(DriveId(request.drive)).map_err(refuse)?;
        let limit = usize::try_from(request.limit.min(10_000)).expect("bounded");
        let stats = store.list(after, limit).await.map_err(|error| refuse(shard_error(error)))?;
        Ok(Response::new(wire::ListReply { stats: stats.iter().map(convert::encode).collect() }))
    }

    async fn lacking(
        &self,
        request: Request<wire::LackingRequest>,
    ) -> Result<Response<wire::LackingReply>, Status> {
        let request = request.into_inner();
        let shards = request.shards.iter().map(|id| convert::shard_id(id)).collect::<Result<Vec<_>, _>>()?;
        let store = self.drives.get(DriveId(request.drive)).map_err(refuse)?;
        let lacking = store.lacking(&shards).await.map_err(|error| refuse(shard_error(error)))?;
        let shards = lacking.iter().map(|shard| shard.encode().to_vec().into()).collect();
        Ok(Response::new(wire::LackingReply { shards }))
    }

    async fn stat(&self, request: Request<wire::StatRequest>) -> Result<Response<wire::StatReply>, Status> {
        let request = request.into_inner();
        let shard = convert::shard_id(&request.shard)?;
        let store = self.drives.get(DriveId(request.drive)).map_err(refuse)?;
        let Some(stat) = store.stat(shard).await.map_err(|error| refuse(shard_error(error)))? else {
            return Ok(Response::new(wire::StatReply::default()));
        };
        let location = store.location(shard).await;
        Ok(Response::new(wire::StatReply {
            stat: convert::encode(&stat),
            file: location.as_ref().map(|l| l.path.display().to_string()).unwrap_or_default(),
            offset: location.as_ref().map_or(0, |l| l.offset),
            len: location.as_ref().map_or(0, |l| l.len),
            read_since_ms: self.drives.read_since_ms(DriveId(request.drive), shard),
        }))
    }
}
