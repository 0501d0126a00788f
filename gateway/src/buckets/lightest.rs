//! Chooses the metadata group of a new bucket: the one with the least metadata and the fewest buckets.
//!
//! The choice only balances load, so its inputs may be out of date.

use ashlar_catalog::query::BucketRow;
use ashlar_member::shards::health::Health;
use ashlar_placement::ClusterMap;
use ashlar_runtime::{Rng, RngExt};
use ashlar_types::{BucketName, GroupId};
use std::{collections::BTreeMap, time::Duration};

/// The weight of a bucket besides its metadata. Without it, buckets created together would all go to one group.
const BUCKET_BYTES: u64 = 256 << 20;
/// The most buckets that are counted for every choice. More are counted at an interval: a count reads them all.
const FEW_BUCKETS: u64 = 256;
const COUNT_INTERVAL: Duration = Duration::from_secs(60);

/// The buckets of each group. Times are by the monotonic clock.
#[derive(Default)]
pub(super) struct Counts {
    buckets: BTreeMap<GroupId, u64>,
    counted: Duration,
    /// Choices of this gateway that no count has found in the directory yet.
    pending: BTreeMap<BucketName, (GroupId, Duration)>,
}

impl Counts {
    /// Whether the caller should count now. Of concurrent callers, only one counts a large directory.
    pub(super) fn claim_count(&mut self, now: Duration) -> bool {
        let is_due =
            self.buckets.values().sum::<u64>() <= FEW_BUCKETS || now >= self.counted + COUNT_INTERVAL;
        if is_due {
            self.counted = now;
        }
        is_due
    }

    pub(super) fn count(&mut self, rows: &[BucketRow], now: Duration) {
        self.pending.retain(|_, (_, chosen)| now < *chosen + super::STEP_DEADLINE);
        for row in rows {
            self.pending.remove(&row.info.name);
        }
        self.buckets.clear();
        for group in
            rows.iter().map(|row| row.info.group).chain(self.pending.values().map(|(group, _)| *group))
        {
            *self.buckets.entry(group).or_default() += 1;
        }
    }

    /// Equal groups are chosen at random, so that gateways with the same counts spread their buckets.
    pub(super) fn choose(
        &mut self,
        name: &BucketName,
        groups: &[Candidate],
        rng: &dyn Rng,
        now: Duration,
    ) -> Option<GroupId> {
        let weight = |group: &Candidate| {
            (
                group.is_unwritable,
                group.bytes / BUCKET_BYTES + self.buckets.get(&group.id).copied().unwrap_or(0),
            )
        };
        let least = groups.iter().map(weight).min()?;
        let lightest: Vec<GroupId> =
            groups.iter().filter(|group| weight(group) == least).map(|group| group.id).collect();
        let chosen = *lightest.get(usize::try_from(rng.below(lightest.len() as u64)).ok()?)?;
        *self.buckets.entry(chosen).or_default() += 1;
        self.pending.insert(name.clone(), (chosen, now));
        Some(chosen)
    }
}

pub(super) struct Candidate {
    id: GroupId,
    bytes: u64,
    /// It has no leader, or its leader has no space.
    is_unwritable: bool,
}

pub(super) fn candidates(map: &ClusterMap, health: &Health) -> Vec<Candidate> {
    let short = health.short();
    let candidate = |id: GroupId| Candidate {
        id,
        bytes: health.table_bytes(id).unwrap_or(0),
        is_unwritable: health
            .group(id)
            .and_then(|view| view.leader)
            .is_none_or(|leader| short.contains(&leader)),
    };
    map.groups.keys().copied().filter(|id| *id != GroupId::SYSTEM).map(candidate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::Env;

    /// Creates buckets at one moment, before any reaches the directory. Returns how often it was read.
    fn create(counts: &mut Counts, buckets: u64) -> u64 {
        let groups = [(1, 0, false), (2, 4 * BUCKET_BYTES, false), (3, 1000, false), (4, 0, true)]
            .map(|(id, bytes, is_unwritable)| Candidate { id: GroupId(id), bytes, is_unwritable });
        let (rng, mut reads) = (Env::real().rng, 0);
        for number in 0..buckets {
            if counts.claim_count(Duration::ZERO) {
                counts.count(&[], Duration::ZERO);
                reads += 1;
            }
            let name = BucketName::parse(&format!("bucket-{number}")).unwrap();
            counts.choose(&name, &groups, &*rng, Duration::ZERO).unwrap();
        }
        reads
    }

    #[test]
    fn concurrent_buckets_even_out_the_writable_groups() {
        let mut counts = Counts::default();
        create(&mut counts, 11);
        assert_eq!(counts.buckets, [(GroupId(1), 5), (GroupId(2), 1), (GroupId(3), 5)].into());
    }

    #[test]
    fn a_large_directory_is_not_read_for_every_bucket() {
        let mut counts = Counts::default();
        assert_eq!(create(&mut counts, 10_000), create(&mut Counts::default(), 1000));
        assert!(counts.claim_count(COUNT_INTERVAL) && !counts.claim_count(COUNT_INTERVAL));
        counts.count(&[], COUNT_INTERVAL);
        assert!(counts.buckets.is_empty(), "creates that failed still count");
    }
}
