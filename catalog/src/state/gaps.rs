//! Cache of key ranges of `Versions` that hold no row.
//!
//! The engine keeps removed rows until compaction, and a scan has to step over each. Deleting the versions of one
//! key would step over all earlier deletions each time, which is quadratic. A scan that passed many removed rows
//! records the range here, and later scans of an apply seek past it.
//!
//! The cache is in memory only and never changes a result, so replicas need not agree on it.
//! Invariant: the ranges are disjoint, and none contains a row, as the overlay shows the table.

use ashlar_kv::KeyRange;
use std::{collections::BTreeMap, ops::Bound};

/// Fewer removed rows cost less than the seek that would skip them.
pub(super) const REMOVED_MIN: u32 = 16;
/// A range has two keys of about 2 KiB at most, so this is 16 MiB in the worst case and 400 KiB as a rule.
const RANGES_MAX: usize = 4096;

/// The end of each range by its start.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<Vec<u8>, Vec<u8>>);

impl Gaps {
    /// The first range that ends after `from` and starts before the end of the scan, as start and end.
    pub(super) fn next_in(&self, scan: &KeyRange) -> Option<(Vec<u8>, Vec<u8>)> {
        let after = || self.0.range::<[u8], _>((Bound::Excluded(&*scan.from), Bound::Unbounded)).next();
        let (start, end) = self.around(&scan.from).or_else(after)?;
        scan.to.as_ref().is_none_or(|to| start < to).then(|| (start.clone(), end.clone()))
    }

    /// Records that `start..end` holds no row.
    pub(super) fn insert(&mut self, mut start: Vec<u8>, mut end: Vec<u8>) {
        if start >= end {
            return;
        }
        if let Some((earlier, _)) = self.around(&start) {
            start = earlier.clone();
        }
        while let Some((inside, _)) = self.0.range(start.clone()..=end.clone()).next() {
            let inside = inside.clone();
            end = end.max(self.0.remove(&inside).unwrap_or_default());
        }
        self.0.insert(start, end);
        self.trim();
    }

    /// A row was written: the range around it, if any, is split.
    pub(super) fn fill(&mut self, key: &[u8]) {
        let Some((start, end)) = self.around(key).map(|(start, end)| (start.clone(), end.clone())) else {
            return;
        };
        self.0.remove(&start);
        for (start, end) in [(start, key.to_vec()), (successor(key), end)] {
            if start < end {
                self.0.insert(start, end);
            }
        }
        self.trim();
    }

    fn around(&self, key: &[u8]) -> Option<(&Vec<u8>, &Vec<u8>)> {
        let before = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        before.filter(|(_, end)| key < end.as_slice())
    }

    /// A range that is still needed costs one scan to find again.
    fn trim(&mut self) {
        if self.0.len() > RANGES_MAX {
            self.0.clear();
        }
    }
}

/// The least key after this one.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}
