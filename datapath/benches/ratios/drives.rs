//! Drives that keep the units of their first shards in memory, as they were handed over, and drop all others.

use ashlar_datapath::{ShardError, ShardIo, ShardSink, ShardSource, Unit};
use ashlar_runtime::sync::lock;
use ashlar_types::{DriveId, ShardId, ShardMeta, ShardStat};
use async_trait::async_trait;
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

#[derive(Clone, Default)]
pub(crate) struct Drives(Arc<Shared>);

#[derive(Default)]
struct Shared {
    shards: Mutex<BTreeMap<(DriveId, ShardId), Vec<Unit>>>,
    drops: AtomicBool,
}

impl Drives {
    /// What is written from here on is gone.
    pub(crate) fn drop_units(&self) {
        self.0.drops.store(true, Ordering::Relaxed);
    }
}

struct Sink {
    drives: Drives,
    shard: (DriveId, ShardId),
    units: Vec<Unit>,
}

struct Source(VecDeque<Unit>);

#[async_trait]
impl ShardIo for Drives {
    async fn put(&self, drive: DriveId, meta: ShardMeta) -> Result<Box<dyn ShardSink>, ShardError> {
        Ok(Box::new(Sink { drives: self.clone(), shard: (drive, meta.id), units: Vec::new() }))
    }

    async fn get(
        &self,
        drive: DriveId,
        shard: ShardId,
        units: Range<u32>,
    ) -> Result<Box<dyn ShardSource>, ShardError> {
        let shards = lock(&self.0.shards);
        let found = shards.get(&(drive, shard)).ok_or(ShardError::NotFound)?;
        let end = found.len().min(units.end as usize);
        Ok(Box::new(Source(found[(units.start as usize).min(end)..end].iter().cloned().collect())))
    }

    async fn delete(&self, drive: DriveId, deleted: Vec<ShardId>) -> Result<(), ShardError> {
        let mut shards = lock(&self.0.shards);
        deleted.iter().for_each(|shard| drop(shards.remove(&(drive, *shard))));
        Ok(())
    }

    async fn list(&self, _: DriveId, _: Option<ShardId>, _: u32) -> Result<Vec<ShardStat>, ShardError> {
        Ok(Vec::new())
    }

    async fn stat(&self, _: DriveId, _: ShardId) -> Result<Option<ShardStat>, ShardError> {
        Ok(None)
    }

    fn answers(&self, _: DriveId) -> bool {
        true
    }

    fn takes_shards(&self, _: DriveId) -> bool {
        true
    }
}

#[async_trait]
impl ShardSink for Sink {
    async fn append(&mut self, unit: Unit) -> Result<(), ShardError> {
        if !self.drives.0.drops.load(Ordering::Relaxed) {
            self.units.push(unit);
        }
        Ok(())
    }

    async fn rest(&mut self) -> Result<(), ShardError> {
        Ok(())
    }

    async fn commit(self: Box<Self>) -> Result<(), ShardError> {
        if !self.units.is_empty() {
            let mut shards = lock(&self.drives.0.shards);
            shards.insert(self.shard, self.units);
        }
        Ok(())
    }
}

#[async_trait]
impl ShardSource for Source {
    async fn next(&mut self) -> Result<Option<Unit>, ShardError> {
        Ok(self.0.pop_front())
    }
}
