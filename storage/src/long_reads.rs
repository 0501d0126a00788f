//! The shards of a drive that are being read in several steps, so that each step need not read the record again.
//!
//! Entries are found by the number of their record, so a shard that was moved or rewritten never matches an old entry.
//! Scrub, and the second attempt after a failed checksum, read the record from the device.

use crate::{
    format::Body,
    sync::{Arc, Mutex, locked},
};
use ashlar_types::ShardId;
use std::collections::VecDeque;

/// Units that all entries may describe: 32 whole shards of 4+2, in about half a MiB.
const UNITS_MAX: usize = 8192;
const SHARDS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct LongReads(Mutex<VecDeque<LongRead>>);

struct LongRead {
    record: u64,
    body: Arc<Body>,
}

impl LongReads {
    pub(crate) fn body(&self, shard: ShardId, record: u64) -> Option<Arc<Body>> {
        let reads = locked(&self.0);
        let read = reads.iter().find(|read| read.record == record && read.body.meta.id == shard)?;
        Some(Arc::clone(&read.body))
    }

    /// Keeps a verified body, in place of the oldest ones if necessary.
    pub(crate) fn open(&self, record: u64, body: Arc<Body>) {
        let mut reads = locked(&self.0);
        reads.retain(|read| read.body.meta.id != body.meta.id);
        reads.push_front(LongRead { record, body });
        reads.truncate(SHARDS_MAX);
        while reads.iter().map(|read| read.body.units.len()).sum::<usize>() > UNITS_MAX {
            reads.pop_back();
        }
    }

    pub(crate) fn close(&self, shard: ShardId) {
        locked(&self.0).retain(|read| read.body.meta.id != shard);
    }
}
