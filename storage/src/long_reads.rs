//! The shards of a drive that are being read in several steps, so that each step need not read the record again.
//!
//! Entries are found by the number of their record, so a shard that was moved or rewritten never matches an old entry.
//! Scrub, and the second attempt after a failed checksum, read the record from the device.

use crate::{
    format::Body,
    sync::{Arc, Mutex, locked},
};
use ashlar_types::ShardId;
use std::{collections::VecDeque, ops::Range};

/// Units that all entries may describe: 32 whole shards of 4+2, in about half a MiB.
const UNITS_MAX: usize = 8192;
const SHARDS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct LongReads(Mutex<VecDeque<LongRead>>);

struct LongRead {
    record: u64,
    body: Arc<Body>,
    /// A step had to wait for the device.
    is_cold: bool,
    /// The units of the latest read-ahead.
    ahead: Range<u32>,
}

impl LongReads {
    pub(crate) fn body(&self, shard: ShardId, record: u64) -> Option<Arc<Body>> {
        self.with(shard, |read| (read.record == record).then(|| Arc::clone(&read.body)))?
    }

    /// Keeps a verified body, in place of the oldest ones if necessary.
    pub(crate) fn open(&self, record: u64, body: Arc<Body>) {
        let mut reads = locked(&self.0);
        reads.retain(|read| read.body.meta.id != body.meta.id);
        reads.push_front(LongRead { record, body, is_cold: false, ahead: 0..0 });
        reads.truncate(SHARDS_MAX);
        while reads.iter().map(|read| read.body.units.len()).sum::<usize>() > UNITS_MAX {
            reads.pop_back();
        }
    }

    pub(crate) fn close(&self, shard: ShardId) {
        locked(&self.0).retain(|read| read.body.meta.id != shard);
    }

    pub(crate) fn mark_cold(&self, shard: ShardId) {
        self.with(shard, |read| read.is_cold = true);
    }

    /// Whether these units are worth a read-ahead: not twice, and not if all steps so far came from memory.
    pub(crate) fn begin_read_ahead(&self, shard: ShardId, units: &Range<u32>) -> bool {
        self.with(shard, |read| read.is_cold && std::mem::replace(&mut read.ahead, units.clone()) != *units)
            .unwrap_or(true)
    }

    fn with<T>(&self, shard: ShardId, visit: impl FnOnce(&mut LongRead) -> T) -> Option<T> {
        locked(&self.0).iter_mut().find(|read| read.body.meta.id == shard).map(visit)
    }
}
