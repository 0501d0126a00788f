//! A [standstill](super::standstill) for a scan that a client requests page by page. Its state travels in the scan's
//! cursor, so any node can continue it, and the pause of an abandoned scan expires.

use super::{
    Router,
    slice_pause::{PAUSE_MS, POLL, RENEWAL, homes},
};
use ashlar_catalog::ranges::Activity;
use ashlar_runtime::RngExt;
use ashlar_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The longest wait for a query or a moving slice. The scan then goes ahead, because it is most needed in a failure.
const DEADLINE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanLease {
    /// The home group whose buckets are paused; `None`: all groups.
    home: Option<GroupId>,
    holder: u64,
    renewed: Timestamp,
    /// The sum of the homes' counts of changes, which only rise. `None`: the slices did not stop.
    changes: Option<u64>,
}

impl Router {
    /// Pauses the slices of all buckets, or of those with one home.
    #[ashlar_runtime::boxed]
    pub async fn begin_scan(&self, home: Option<GroupId>) -> ScanLease {
        let clock = &self.env.clock;
        let lease = ScanLease { home, holder: self.env.rng.u64(), renewed: clock.wall(), changes: None };
        let end = clock.monotonic() + DEADLINE;
        let mut seen = self.pause_for(lease, PAUSE_MS).await;
        // The first read was before the pause.
        while seen.iter().flatten().any(|activity| activity.has_split_buckets) {
            seen = self.activity(&self.groups_of(lease), DEADLINE).await.ok();
            if seen.as_deref().and_then(changes_at_rest).is_some() || clock.monotonic() >= end {
                break;
            }
            clock.sleep(POLL).await;
        }
        ScanLease { changes: seen.as_deref().and_then(changes_at_rest), ..lease }
    }

    /// Renews the pause when that is due. Call it before each page.
    pub async fn continue_scan(&self, lease: ScanLease) -> ScanLease {
        let now = self.env.clock.wall();
        if (lease.renewed..lease.renewed.plus(RENEWAL)).contains(&now) {
            return lease;
        }
        self.pause_for(lease, PAUSE_MS).await;
        ScanLease { renewed: now, ..lease }
    }

    /// Ends the pause. Returns whether every key is known to have stayed in its group.
    pub async fn end_scan(&self, lease: ScanLease) -> bool {
        self.pause_for(lease, 0).await.is_some_and(|seen| lease.changes == Some(changes(&seen)))
    }

    fn groups_of(&self, lease: ScanLease) -> Vec<GroupId> {
        let all = || self.direct.map().groups.keys().copied().filter(|id| *id != GroupId::SYSTEM).collect();
        lease.home.map_or_else(all, |home| vec![home])
    }

    /// Returns the activity just before; `None` if a group does not answer.
    async fn pause_for(&self, lease: ScanLease, for_ms: u64) -> Option<Vec<Activity>> {
        let groups = self.groups_of(lease);
        let seen = self.activity(&groups, DEADLINE).await.ok()?;
        self.pause_slices(&homes(&groups, &seen), lease.holder, for_ms).await;
        Some(seen)
    }
}

fn changes(seen: &[Activity]) -> u64 {
    seen.iter().fold(0, |sum, activity| sum.wrapping_add(activity.changes))
}

fn changes_at_rest(seen: &[Activity]) -> Option<u64> {
    seen.iter().all(|activity| !activity.is_moving).then(|| changes(seen))
}
