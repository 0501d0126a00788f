//! The worst recent counts of a group that has keys of a split bucket.
//!
//! Groups are counted at different moments. A slice can take its repair rows to a group that was just counted, so the
//! source keeps reporting them until the target's next count has reached all nodes. A new leader continues from
//! the last report of the previous one.

use ashlar_catalog::query::Work;
use ashlar_placement::Exposure;
use std::time::Duration;

/// Twice the time of one count and one slow ping.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// With their times by the monotonic clock.
pub(super) struct RecentCounts(Vec<(Duration, Work, Option<Exposure>)>);

impl RecentCounts {
    /// Begins with the previous leader's last report. Without one, the group is reported as not counted at first.
    pub(super) fn succeeding(now: Duration, work: Option<Work>, exposure: Option<Exposure>) -> Self {
        Self(vec![(now, work.unwrap_or(Work { walked: false, ..Work::default() }), exposure)])
    }

    pub(super) fn add(&mut self, now: Duration, work: Work, exposure: Option<Exposure>) {
        self.0.retain(|(at, ..)| *at + KEPT_FOR > now);
        self.0.push((now, work, exposure));
    }

    pub(super) fn include_in(&self, work: &mut Work, exposure: &mut Option<Exposure>) {
        for (_, earlier_work, earlier) in &self.0 {
            work.missing_slots = work.missing_slots.max(earlier_work.missing_slots);
            work.walked &= earlier_work.walked;
            include_earlier(exposure, earlier.as_ref());
        }
    }
}

/// Makes the exposure hold for the chunks of an earlier count too.
pub fn include_earlier(exposure: &mut Option<Exposure>, earlier: Option<&Exposure>) {
    if let (Some(exposure), Some(earlier)) = (exposure, earlier) {
        exposure.margin = exposure.margin.min(earlier.margin);
        exposure.critical.extend(&earlier.critical);
        exposure.lost = exposure.lost.max(earlier.lost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::Margin;
    use ashlar_types::{DriveId, FailureDomain};

    #[test]
    fn rows_that_left_a_group_are_reported_for_ten_more_seconds() {
        let healthy = Exposure {
            absent: [].into(),
            domain: FailureDomain::Node,
            margin: Margin::UNLIMITED,
            critical: [].into(),
            unavailable: 0,
            lost: 0,
            lost_old_copies: 0,
            unavailable_old_copies: 0,
        };
        let margin = Margin { domains: 0, drives: 1 };
        let degraded = Exposure { margin, critical: [DriveId(2)].into(), lost: 1, ..healthy.clone() };
        let (good, bad) = ((0, Some(healthy)), (4, Some(degraded)));
        let mut recent = RecentCounts(Vec::new());
        for (second, counted, reported) in
            [(0, &good, &good), (2, &bad, &bad), (11, &good, &bad), (12, &good, &good)]
        {
            let (mut work, mut exposure) =
                (Work { missing_slots: counted.0, ..Work::default() }, counted.1.clone());
            recent.add(Duration::from_secs(second), work, exposure.clone());
            recent.include_in(&mut work, &mut exposure);
            assert_eq!(&(work.missing_slots, exposure), reported, "at {second} s");
        }
    }

    #[test]
    fn a_new_leader_repeats_the_last_report_or_claims_nothing() {
        let good = Work { walked: true, ..Work::default() };
        let reports = |previous| {
            let mut recent = RecentCounts::succeeding(Duration::ZERO, previous, None);
            [9, 10].map(|second| {
                let mut work = good;
                recent.add(Duration::from_secs(second), work, None);
                recent.include_in(&mut work, &mut None);
                (work.walked, work.missing_slots)
            })
        };
        assert_eq!(reports(Some(good)), [(true, 0); 2]);
        assert_eq!(reports(Some(Work { missing_slots: 4, ..good })), [(true, 4), (true, 0)]);
        assert_eq!(reports(None), [(false, 0), (true, 0)]);
    }
}
