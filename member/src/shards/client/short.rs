//! Writes a shard of a few units to another node with one message each way, instead of a stream with its extra round trips.
//!
//! One unit travels in a small call, and more in one burst on a payload connection. A stream remains the fallback.

use super::{RemoteSink, ShardClient, WRITE_TIMEOUT};
use crate::shards::{
    endpoint,
    wire::{self as convert, PutFrame},
};
use ashlar_datapath::{ShardError, ShardIo, ShardSink, Unit};
use ashlar_proto::shard as wire;
use ashlar_rpc::{
    PayloadConnection, PeerService, Target,
    payload::{self, Messages},
};
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, NodeId, ShardMeta};
use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use prost::Message;
use std::{pin::pin, time::Duration};
use tonic::{Code, Status};

/// Between two checks that a drive which has not answered is still up.
const HEALTH_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct ShortSink {
    pub(super) client: ShardClient,
    pub(super) drive: DriveId,
    pub(super) meta: ShardMeta,
    pub(super) units: Vec<Unit>,
}

impl ShortSink {
    fn open(&self, whole_units: u32) -> wire::Open {
        wire::Open { drive: self.drive.0, meta: convert::encode(&self.meta), whole_units }
    }

    async fn small_call(&self, node: NodeId, target: Target, unit: Unit) -> Result<(), ShardError> {
        let shard = wire::ShortShard { open: Some(self.open(0)), unit: Some(convert::unit_to_wire(unit)) };
        let payload = shard.encode_to_vec().into();
        self.outcome(node, self.client.peers.call_bulk(target, endpoint::PUT_SHORT, payload, WRITE_TIMEOUT))
            .await
    }

    async fn burst(
        &self,
        node: NodeId,
        service: PeerService,
        connection: PayloadConnection,
    ) -> Result<(), ShardError> {
        let open =
            PutFrame::Open(self.open(u32::try_from(self.units.len()).map_err(|_| ShardError::Failed)?));
        let units = self.units.clone().into_iter().map(|unit| PutFrame::Unit { unit, confirm: false });
        let frames =
            stream::iter(std::iter::once(open).chain(units).map(|frame| Ok(convert::put_parts(frame))));
        let call = async {
            let mut replies: Messages<wire::PutReply> =
                payload::exchange(service, Some(connection), endpoint::PUT, WRITE_TIMEOUT, frames).await?;
            match replies.next().await.transpose()? {
                Some(reply) if reply.stage() == wire::PutStage::Committed => Ok(()),
                Some(_) | None => Err(Status::unavailable("the shard was not committed")),
            }
        };
        self.outcome(node, call).await
    }

    async fn outcome<T: Send>(
        &self,
        node: NodeId,
        call: impl Future<Output = Result<T, Status>> + Send,
    ) -> Result<(), ShardError> {
        let (client, mut call) = (&self.client, pin!(call));
        let began = client.env.clock.monotonic();
        loop {
            match client.env.clock.timeout(HEALTH_INTERVAL, &mut call).await {
                Ok(Ok(_)) => return Ok(()),
                // A slow or overloaded peer is not marked down.
                Ok(Err(status)) if status.code() == Code::DeadlineExceeded => {
                    return Err(ShardError::Unreachable);
                }
                Ok(Err(status)) if status.code() == Code::ResourceExhausted => return Err(ShardError::Busy),
                Ok(Err(status)) => return client.remember(node, Err(convert::error_from_wire(&status))),
                Err(_)
                    if client.answers(self.drive) && client.env.clock.monotonic() < began + WRITE_TIMEOUT => {
                }
                Err(_) => return Err(ShardError::Unreachable),
            }
        }
    }
}

#[async_trait]
impl ShardSink for ShortSink {
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError> {
        self.units.push(unit);
        Ok(())
    }

    /// The commit follows the units at once.
    async fn rest(&mut self) -> Result<(), ShardError> {
        Ok(())
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        let client = &self.client;
        let (node, target) = client.target(self.drive)?;
        let service = || client.peers.bulk(target.clone());
        let connection = || client.payload_connection(|| service().write_connection());
        let attempt = if let [unit] = &self.units[..] {
            Some(self.small_call(node, target.clone(), unit.clone()).await)
        } else if let Some(connection) = connection() {
            Some(self.burst(node, service(), connection).await)
        } else {
            None
        };
        // A stream waits for memory, and distinguishes a full drive from a busy one.
        let connection = match attempt {
            Some(Err(ShardError::Busy)) => connection(),
            Some(outcome) => return outcome,
            None => None,
        };
        let mut stream =
            Box::new(RemoteSink::open(client, node, service(), connection, self.drive, &self.meta).await?);
        for unit in self.units {
            stream.append(unit).await?;
        }
        stream.commit().await
    }
}
