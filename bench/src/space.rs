//! Write limits of a benchmark run, so that it does not fill the store that it measures.
//!
//! Deleted objects keep their space for a while, so every byte that is written counts, also if the run deletes it again.

use crate::plan::Plan;
use ashlar_types::limits::INLINE_MAX;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A run takes at most one part in so many of the free space, with the replicas of inline objects.
const FREE_SHARE: u64 = 2;
/// An inline object takes this many times the space of another: three replicas and the archive, against 1.5 bytes a byte under 4+2.
const INLINE_COST: u64 = 3;
/// Bytes of the objects for readers where the free space is not known.
const PREPARED_MAX: u64 = 4 << 30;
/// The warm-up takes at most one part in so many of what the clients may write.
const WARM_UP_SHARE: u64 = 4;

/// The store's free space, and the limits that the user has set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Bytes of objects that still fit.
    pub free: Option<u64>,
    /// Bytes that the run may write, in place of a share of the free space.
    pub write_limit: Option<u64>,
    /// The plan's number of objects is not reduced to fit.
    pub objects_are_fixed: bool,
}

/// The objects and bytes that a run is going to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizing {
    /// For readers, in all buckets together.
    pub objects: u64,
    pub objects_bytes: u64,
    pub load: LoadBytes,
}

/// The bytes that clients write while they are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadBytes {
    Nothing,
    /// The run ends early when it has written so much.
    AtMost(u64),
    /// As much as the store takes in the run's time.
    Unlimited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the run needs to write about {needed} bytes, but its limit is {allowed}")]
pub struct NoRoom {
    pub needed: u64,
    pub allowed: u64,
}

impl Space {
    /// `rounds`: for each number of an object that the plan wants for readers, its bytes in all of the `buckets`.
    pub(crate) fn size(
        self,
        plan: &Plan,
        buckets: u64,
        rounds: impl Iterator<Item = u64>,
    ) -> Result<Sizing, NoRoom> {
        let cost = if plan.longest() <= INLINE_MAX { INLINE_COST } else { 1 };
        let limit = self.write_limit.or(self.free.map(|free| free / cost / FREE_SHARE));
        let allowed = match limit {
            _ if self.objects_are_fixed => self.write_limit.or(self.free).unwrap_or(u64::MAX),
            Some(limit) if plan.writes() => limit / 2,
            Some(limit) => limit,
            None => PREPARED_MAX,
        };
        let (mut objects, mut objects_bytes) = (0, 0_u64);
        let wanted = rounds.size_hint().0 as u64;
        for (round, count) in rounds.zip(1..) {
            let needed = objects_bytes.saturating_add(round);
            if needed <= allowed {
                (objects, objects_bytes) = (objects + buckets, needed);
            } else if self.objects_are_fixed {
                // By the mean so far: there may be billions.
                return Err(NoRoom { needed: (needed / count).saturating_mul(wanted).max(needed), allowed });
            } else if objects == 0 {
                return Err(NoRoom { needed, allowed });
            } else {
                break;
            }
        }
        let left = match (self.write_limit, self.free) {
            (None, Some(free)) if self.objects_are_fixed => Some((free - objects_bytes) / cost / FREE_SHARE),
            _ => limit.map(|limit| limit - objects_bytes),
        };
        let load = match left {
            _ if !plan.writes() => LoadBytes::Nothing,
            None => LoadBytes::Unlimited,
            Some(left) if left >= plan.longest() => LoadBytes::AtMost(left),
            Some(left) => {
                return Err(NoRoom { needed: objects_bytes + plan.longest(), allowed: objects_bytes + left });
            }
        };
        Ok(Sizing { objects, objects_bytes, load })
    }
}

/// The remaining write allowance of a run's clients.
#[derive(Debug)]
pub(crate) struct Allowance {
    limit: u64,
    taken: AtomicU64,
    is_used_up: AtomicBool,
}

impl Allowance {
    pub(crate) fn of(load: LoadBytes) -> Self {
        let limit = match load {
            LoadBytes::AtMost(limit) => limit,
            LoadBytes::Nothing | LoadBytes::Unlimited => u64::MAX,
        };
        Self { limit, taken: AtomicU64::new(0), is_used_up: AtomicBool::new(false) }
    }

    /// Whether an object of the warm-up may be written.
    pub(crate) fn take_for_warm_up(&self, len: u64) -> bool {
        self.take_within(self.limit / WARM_UP_SHARE, len)
    }

    /// Whether an object may be written; the first that may not ends the run.
    pub(crate) fn take(&self, len: u64) -> bool {
        let is_taken = self.take_within(self.limit, len);
        if !is_taken {
            self.is_used_up.store(true, Ordering::Relaxed);
        }
        is_taken
    }

    fn take_within(&self, limit: u64, len: u64) -> bool {
        let more = |taken: u64| taken.checked_add(len).filter(|taken| *taken <= limit);
        self.taken.try_update(Ordering::Relaxed, Ordering::Relaxed, more).is_ok()
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.is_used_up.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        compare::tests::report,
        plan::{Operation, Weighted},
    };

    const LEN: u64 = 256 << 20;

    /// The sizing of a plan with a thousand objects for readers.
    fn size(mix: &str, space: Space) -> Result<(u64, LoadBytes), NoRoom> {
        let mix = Weighted::parse(mix, |name| Operation::parse(name).ok_or("no operation")).unwrap();
        let plan = Plan { mix, sizes: Weighted::one(LEN), ..report(1000, 1).plan };
        let rounds = std::iter::repeat_n(LEN, if plan.reads() { 1000 } else { 0 });
        space.size(&plan, 1, rounds).map(|sizing| (sizing.objects, sizing.load))
    }

    fn free(objects: u64) -> Space {
        Space { free: Some(objects * LEN), ..Space::default() }
    }

    #[test]
    fn a_run_takes_half_of_the_free_space_at_most() {
        assert_eq!(size("get", free(40)), Ok((20, LoadBytes::Nothing)));
        assert_eq!(size("get", free(40_000)), Ok((1000, LoadBytes::Nothing)));
        assert_eq!(size("get,put", free(40)), Ok((10, LoadBytes::AtMost(10 * LEN))));
        assert_eq!(size("delete", free(40)), Ok((0, LoadBytes::AtMost(20 * LEN))));
        for mix in ["get", "multipart"] {
            assert_eq!(size(mix, free(1)), Err(NoRoom { needed: LEN, allowed: LEN / 2 }));
        }
        assert_eq!(size("get,put", Space::default()), Ok((16, LoadBytes::Unlimited)));
    }

    #[test]
    fn inline_objects_count_with_their_replicas() {
        let puts = Weighted::one(Operation::parse("put").unwrap());
        for (len, write_limit, allowed) in
            [(INLINE_MAX, None, 10 * LEN), (INLINE_MAX + 1, None, 30 * LEN), (INLINE_MAX, Some(LEN), LEN)]
        {
            let plan = Plan { mix: puts.clone(), sizes: Weighted::one(len), ..report(1000, 1).plan };
            let sizing = Space { write_limit, ..free(60) }.size(&plan, 1, std::iter::empty()).unwrap();
            assert_eq!(sizing.load, LoadBytes::AtMost(allowed));
        }
    }

    #[test]
    fn what_the_user_has_fixed_is_done_or_refused() {
        let fixed = |space| Space { objects_are_fixed: true, ..space };
        assert_eq!(size("get,put", fixed(free(1010))), Ok((1000, LoadBytes::AtMost(5 * LEN))));
        assert_eq!(size("get", fixed(Space::default())), Ok((1000, LoadBytes::Nothing)));
        assert_eq!(size("get", fixed(free(9))), Err(NoRoom { needed: 1000 * LEN, allowed: 9 * LEN }));
        let limited = Space { write_limit: Some(30 * LEN), ..free(40) };
        assert_eq!(size("put", limited), Ok((0, LoadBytes::AtMost(30 * LEN))));
    }

    #[test]
    fn the_warm_up_leaves_most_of_the_allowance_to_what_is_counted() {
        let allowance = Allowance::of(LoadBytes::AtMost(100));
        assert_eq!((0..20).filter(|_| allowance.take_for_warm_up(10)).count(), 2);
        assert!(!allowance.is_used_up());
        assert_eq!((0..20).filter(|_| allowance.take(10)).count(), 8);
        assert!(allowance.is_used_up());
    }
}
