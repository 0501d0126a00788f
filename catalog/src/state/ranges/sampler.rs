//! Samples the keys of recent writes, to find where a busy bucket can be split. It is in memory only, and no apply
//! depends on it.

use crate::{
    command::{Command, Entry, Scope},
    ranges::WriteSamples,
};
use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::{BucketId, ObjectKey, Timestamp};
use std::collections::{BTreeMap, VecDeque};

/// One in so many entries is sampled. A prime, so that clients that take turns are all seen.
const STRIDE: u64 = 31;
const SAMPLES_MAX: usize = 512;
const WINDOW_MS: u64 = 30_000;

#[derive(Default)]
pub(in crate::state) struct Sampler(Mutex<Samples>);

#[derive(Default)]
struct Samples {
    entries: u64,
    latest: VecDeque<(Timestamp, BucketId, ObjectKey)>,
}

impl Sampler {
    pub(in crate::state) fn observe(&self, entries: &[Entry]) {
        let mut samples = lock(&self.0);
        for entry in entries {
            samples.entries += 1;
            if samples.entries.is_multiple_of(STRIDE)
                && let Command::Partition(command) = &entry.command
                && let Scope::Key(bucket, key) = command.scope()
            {
                let latest = &mut samples.latest;
                let old =
                    latest.partition_point(|(time, ..)| entry.stamp.0.saturating_sub(time.0) > WINDOW_MS);
                latest.drain(..old.max(usize::from(latest.len() == SAMPLES_MAX)));
                latest.push_back((entry.stamp, bucket, key.clone()));
            }
        }
    }

    pub(super) fn by_bucket(&self) -> BTreeMap<BucketId, WriteSamples> {
        let (latest, mut all) = (lock(&self.0).latest.clone(), BTreeMap::<_, WriteSamples>::new());
        let span_ms =
            latest.back().zip(latest.front()).map_or(0, |(last, first)| last.0.0.saturating_sub(first.0.0));
        for (time, bucket, key) in latest {
            let writes = all.entry(bucket).or_default();
            writes.keys.push(key);
            (writes.until, writes.rate) =
                (time, writes.keys.len() as u64 * STRIDE * 1000 / span_ms.max(1000));
        }
        all
    }
}
