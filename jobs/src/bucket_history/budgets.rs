//! Decides which buckets have reached their limit of history. Pure.
//!
//! The buckets that take their limit from the owner's quota share it, deleted ones included. An incomplete count can
//! find a limit reached, but never lifts one.

use crate::bucket_history_totals::{Totals, Use};
use ashlar_catalog::history::{Budget, Limit};
use ashlar_gateway::buckets::DELETED_BEYOND_QUOTA;
use ashlar_types::{Timestamp, history::BucketRef};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

const NEAR_RATIO: f64 = 0.8;
const LISTED_MAX: usize = 100;
const FULL_OWNERS_MAX: usize = 1000;

/// A bucket's history over all groups.
pub(super) struct Counted {
    pub(super) bucket: BucketRef,
    pub(super) owner: String,
    pub(super) bytes: u64,
    pub(super) limit: Limit,
    pub(super) bucket_quota: Option<u64>,
    /// With the owner's present quota.
    pub(super) budget: Budget,
    pub(super) next_request: Option<Timestamp>,
}

impl Counted {
    pub(super) fn shares_limit(&self) -> bool {
        self.limit == Limit::Quota && self.bucket_quota.is_none()
    }

    fn is_deleted(&self) -> bool {
        matches!(self.bucket, BucketRef::Id(_))
    }

    fn used(&self, bytes: u64) -> Use {
        let limit = match self.limit {
            Limit::Quota => self.bucket_quota.or(self.budget.owner_quota),
            Limit::Bytes(bytes) => Some(bytes),
            Limit::Unlimited => None,
        };
        Use { bucket: self.bucket.clone(), bytes, limit, is_full: self.budget.is_full }
    }
}

/// Sets `is_full` of each bucket. `earlier`: the last totals, if a group has not answered this time.
pub(super) fn decide(buckets: &mut [Counted], earlier: Option<&Totals>) -> Totals {
    let mut shared = BTreeMap::<String, u64>::new();
    for bucket in buckets.iter().filter(|bucket| bucket.shares_limit()) {
        *shared.entry(bucket.owner.clone()).or_default() += bucket.bytes;
    }
    for bucket in buckets.iter_mut() {
        let bytes = if bucket.shares_limit() { shared[&bucket.owner] } else { bucket.bytes };
        let stays_full = bucket.budget.is_full && earlier.is_some();
        bucket.budget.is_full =
            bucket.used(bytes).limit.is_some_and(|limit| stays_full || bytes >= limit.max(1));
    }
    let mut by_size = Vec::from_iter(buckets.iter().filter(|bucket| bucket.bytes > 0));
    by_size.sort_by_key(|bucket| Reverse(bucket.bytes));
    let mut near = Vec::from_iter(by_size.iter().filter_map(|bucket| {
        // A deleted bucket's own limit refuses nothing.
        let own = (!bucket.is_deleted()).then_some(bucket.bytes);
        let used = bucket.used(if bucket.shares_limit() { shared.remove(&bucket.owner) } else { own }?);
        (used.ratio() >= NEAR_RATIO).then_some((used, bucket))
    }));
    near.sort_by(|(a, _), (b, _)| b.ratio().total_cmp(&a.ratio()));
    let full = near.iter().filter(|(used, bucket)| used.is_full && bucket.shares_limit());
    let full = full.filter_map(|(used, bucket)| Some((bucket.owner.clone(), used.limit?)));
    let full_owners = full
        .chain(earlier.into_iter().flat_map(|totals| totals.full_owners.clone()))
        .take(FULL_OWNERS_MAX)
        .collect();
    let mut near_limit = Vec::from_iter(near.into_iter().map(|(used, _)| used).take(LISTED_MAX));
    for old in earlier.into_iter().flat_map(|totals| &totals.near_limit) {
        if near_limit.len() < LISTED_MAX && near_limit.iter().all(|new| new.bucket != old.bucket) {
            near_limit.push(old.clone());
        }
    }
    let mut deleted = BTreeMap::<String, u64>::new();
    for bucket in buckets.iter().filter(|bucket| bucket.is_deleted()) {
        *deleted.entry(bucket.owner.clone()).or_default() += 1;
    }
    deleted.retain(|_, count| *count >= DELETED_BEYOND_QUOTA);
    let waiting = buckets.iter().filter_map(|bucket| Some((bucket.next_request?, bucket.bucket.to_string())));
    let waiting =
        BTreeSet::from_iter(waiting.chain(earlier.into_iter().flat_map(|totals| totals.waiting.clone())));
    Totals {
        deleting_owners: deleted.into_iter().take(FULL_OWNERS_MAX).collect(),
        waiting: waiting.into_iter().take(LISTED_MAX).collect(),
        bytes: buckets.iter().map(|bucket| bucket.bytes).sum(),
        deleted_buckets: buckets.iter().filter(|bucket| bucket.is_deleted()).count() as u64,
        is_complete: earlier.is_none(),
        largest: by_size.iter().take(LISTED_MAX).map(|bucket| bucket.used(bucket.bytes)).collect(),
        near_limit,
        full_owners,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(name: &str, owner: &str, bytes: u64, limit: Limit) -> Counted {
        let (bucket, budget) =
            (BucketRef::parse(name).unwrap(), Budget { owner_quota: Some(100), is_full: false });
        Counted {
            bucket,
            owner: owner.to_owned(),
            bytes,
            limit,
            bucket_quota: None,
            budget,
            next_request: None,
        }
    }

    #[test]
    fn an_owners_buckets_share_the_limit_unless_they_have_their_own() {
        let mut buckets = [
            counted("sthree-1", "ann", 60, Limit::Quota),
            counted("live", "ann", 40, Limit::Quota),
            counted("own", "ann", 160, Limit::Bytes(200)),
            counted("other", "bob", 79, Limit::Quota),
        ];
        let totals = decide(&mut buckets, None);
        assert_eq!(buckets.map(|bucket| bucket.budget.is_full), [true, true, false, false]);
        assert_eq!(Vec::from_iter(totals.near_limit.iter().map(|used| used.bytes)), [100, 160]);
        assert_eq!(totals.full_owners, BTreeMap::from([("ann".to_owned(), 100)]));
        assert_eq!((totals.bytes, totals.deleted_buckets), (339, 1));
    }

    #[test]
    fn only_a_complete_count_lifts_a_limit() {
        let mut buckets = [counted("split", "ann", 100, Limit::Quota)];
        let full = decide(&mut buckets, None);
        buckets[0].bytes = 10;
        let partial = decide(&mut buckets, Some(&full));
        assert!(buckets[0].budget.is_full && !partial.is_complete);
        assert_eq!((partial.near_limit, partial.full_owners), (full.near_limit, full.full_owners));
        assert!(decide(&mut buckets, None).near_limit.is_empty());
        assert!(!buckets[0].budget.is_full);
    }
}
