//! Writes a shard of one unit to another node with one small call, instead of a stream with its extra round trip.

use super::{ShardClient, WRITE_TIMEOUT};
use crate::shards::{endpoint, wire as convert};
use ashlar_datapath::{ShardError, ShardIo, ShardSink, Unit};
use ashlar_proto::shard as wire;
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, ShardMeta};
use async_trait::async_trait;
use prost::Message;
use std::{pin::pin, time::Duration};
use tonic::Code;

/// Between two checks that a drive which has not answered is still up.
const HEALTH_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct ShortSink {
    pub(super) client: ShardClient,
    pub(super) drive: DriveId,
    pub(super) meta: ShardMeta,
    pub(super) unit: Option<Unit>,
}

impl ShortSink {
    async fn call(&self, unit: Unit) -> Result<(), ShardError> {
        let Self { client, drive, meta, .. } = self;
        let (node, target) = client.target(*drive)?;
        let open = wire::Open { drive: drive.0, meta: convert::encode(meta) };
        let shard = wire::ShortShard { open: Some(open), unit: Some(convert::unit_to_wire(unit)) };
        let payload = shard.encode_to_vec().into();
        let mut call = pin!(client.peers.call_bulk(target, endpoint::PUT_SHORT, payload, WRITE_TIMEOUT));
        loop {
            match client.env.clock.timeout(HEALTH_INTERVAL, &mut call).await {
                Ok(Ok(_)) => return Ok(()),
                // A slow or overloaded peer is not marked down.
                Ok(Err(status)) if status.code() == Code::DeadlineExceeded => {
                    return Err(ShardError::Unreachable);
                }
                Ok(Err(status)) if status.code() == Code::ResourceExhausted => return Err(ShardError::Busy),
                Ok(Err(status)) => return client.remember(node, Err(convert::error_from_wire(&status))),
                Err(_) if client.answers(*drive) => {}
                Err(_) => return Err(ShardError::Unreachable),
            }
        }
    }
}

#[async_trait]
impl ShardSink for ShortSink {
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError> {
        self.unit.replace(unit).map_or(Ok(()), |_| Err(ShardError::Failed))
    }

    /// The commit follows the unit at once.
    async fn rest(&mut self) -> Result<(), ShardError> {
        Ok(())
    }

    async fn commit(mut self: Box<Self>) -> Result<(), ShardError> {
        let unit = self.unit.take().ok_or(ShardError::Failed)?;
        match self.call(unit.clone()).await {
            // A stream waits for memory, and distinguishes a full drive from a busy one.
            Err(ShardError::Busy) => {
                let mut stream = self.client.put(self.drive, self.meta).await?;
                stream.append(unit).await?;
                stream.commit().await
            }
            outcome => outcome,
        }
    }
}
