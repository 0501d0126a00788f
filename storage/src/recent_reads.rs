//! The parts of shards that a drive has read recently. Only those are worth a place in the page cache.
//!
//! A drive is far larger than the cache, so most data is evicted before it is read again. Caching it costs more CPU than
//! reading it, and evicts metadata.

use crate::sync::{Mutex, locked};
use ashlar_hashing::crc64nvme;
use ashlar_types::ShardId;
use std::{collections::BTreeSet, ops::Range};

/// Units that one entry stands for. A read of fewer always uses the cache.
const STEP_UNITS: u32 = 4;
/// Steps that are recorded for one read. Only verification and gateways of the first releases request more.
const STEPS_MAX: usize = 16;
/// Entries of one generation. Both together cover 2 to 4 GiB, in about 300 KiB.
const GENERATION_LEN: usize = 8192;

/// Hashes of the steps, in the current generation and the previous one.
#[derive(Default)]
pub(crate) struct RecentReads(Mutex<[BTreeSet<u64>; 2]>);

impl RecentReads {
    /// Records a read. Returns whether it is long enough to bypass the cache, and its start was not read recently.
    pub(crate) fn record(&self, shard: ShardId, units: &Range<u32>) -> bool {
        if units.len() < STEP_UNITS as usize {
            return false;
        }
        let shard = crc64nvme(&shard.encode());
        let steps = units.start.div_ceil(STEP_UNITS)..units.end.div_ceil(STEP_UNITS);
        let entry = |step| shard.wrapping_add(u64::from(step));
        let [current, previous] = &mut *locked(&self.0);
        let is_known = current.contains(&entry(steps.start)) || previous.contains(&entry(steps.start));
        if current.len() >= GENERATION_LEN {
            *previous = std::mem::take(current);
        }
        current.extend(steps.take(STEPS_MAX).map(entry));
        !is_known
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::{BlobId, ChunkId, SlotIndex};

    fn shard(blob: u128) -> ShardId {
        ShardId { chunk: ChunkId { blob: BlobId(blob), index: 0 }, slot: SlotIndex(0) }
    }

    #[test]
    fn only_a_second_read_of_the_same_units_uses_the_cache() {
        let reads = RecentReads::default();
        for (units, is_first) in
            [(1..7, true), (7..23, true), (23..27, true), (8..24, false), (40..43, false)]
        {
            assert_eq!(reads.record(shard(1), &units), is_first, "{units:?}");
        }
        assert!(reads.record(shard(2), &(8..24)));
    }

    #[test]
    fn old_reads_are_forgotten_unless_they_are_repeated() {
        let reads = RecentReads::default();
        assert!(reads.record(shard(0), &(0..4)) && reads.record(shard(1), &(0..4)));
        for blob in 2..2000 {
            assert!(reads.record(shard(blob), &(0..u32::MAX)));
            assert!(!reads.record(shard(1), &(0..4)));
        }
        assert!(reads.record(shard(0), &(0..4)));
        assert!(locked(&reads.0).iter().all(|generation| generation.len() < GENERATION_LEN + STEPS_MAX));
    }
}
