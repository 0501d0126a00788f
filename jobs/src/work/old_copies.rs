//! Takes old copies out of the unreadable chunks that a group reports.
//!
//! The counts by layout do not know whose a chunk is. So while there are unreadable chunks, the leader keeps walking the
//! repair rows. A chunk counts as an object's until a pass has shown otherwise.

use ashlar_datapath::CensusAt;
use ashlar_member::{
    census::{Census, Position, Wanted},
    member::Member,
};
use ashlar_placement::Exposure;
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, GroupId, ObjectError};
use std::{collections::BTreeSet, time::Duration};

/// For the pages of one count, and for the last of them to end.
const STEP_TIME: Duration = Duration::from_millis(100);
const STEP_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct OldCopies {
    absent: BTreeSet<DriveId>,
    /// Its position, and what it has found.
    pass: Option<(CensusAt, Found)>,
    last: Found,
}

/// Unreadable chunks.
#[derive(Clone, Copy, Default)]
struct Found {
    lost: Split,
    unavailable: Split,
}

#[derive(Clone, Copy, Default)]
struct Split {
    old: u64,
    needed: u64,
    /// At the last count.
    total: u64,
}

impl Split {
    /// The chunks of a later total that are not old copies. A fall may be the release of old copies.
    fn needed_of(&mut self, total: u64) -> u64 {
        let before = std::mem::replace(&mut self.total, total).max(self.old + self.needed);
        self.old = self.old.saturating_sub(before.saturating_sub(total));
        total.saturating_sub(self.old).max(self.needed).min(total)
    }
}

impl OldCopies {
    pub(super) async fn subtract(&mut self, member: &Member, group: GroupId, exposure: &mut Exposure) {
        let is_readable = exposure.lost + exposure.unavailable == 0;
        if is_readable || exposure.absent != self.absent {
            *self = Self { absent: exposure.absent.clone(), ..Self::default() };
        }
        if !is_readable {
            // After a failure, the last complete pass still applies, and the next count repeats the page.
            drop(member.env.clock.timeout(STEP_MAX, self.walk(member, group)).await);
            let needed = self.last.lost.needed_of(exposure.lost);
            (exposure.lost, exposure.lost_old_copies) = (needed, exposure.lost - needed);
            let needed = self.last.unavailable.needed_of(exposure.unavailable);
            (exposure.unavailable, exposure.unavailable_old_copies) = (needed, exposure.unavailable - needed);
        }
    }

    /// Cancel-safe.
    async fn walk(&mut self, member: &Member, group: GroupId) -> Result<(), ObjectError> {
        let census = Census { member, absent: self.absent.clone(), wanted: Wanted::Unreadable };
        let end = member.env.clock.monotonic() + STEP_TIME;
        while member.env.clock.monotonic() < end {
            let (at, found) = self.pass.get_or_insert((CensusAt::BEGIN, Found::default()));
            let (page, map) = (census.page(Position { group, at: *at }).await?, member.map.borrow().clone());
            for affected in page.found {
                let kept = affected.chunk.drives.iter().filter(|drive| !map.is_lost(**drive)).count();
                let split =
                    if kept < affected.chunk.needed { &mut found.lost } else { &mut found.unavailable };
                *(if affected.is_old_copy() { &mut split.old } else { &mut split.needed }) += 1;
            }
            let Some(Position { at: next @ CensusAt::Queued { .. }, .. }) = page.next else {
                (self.last, self.pass) = (*found, None);
                break;
            };
            *at = next;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_hides_no_lost_object_and_a_new_loss_counts_at_once() {
        let mut split = Split { old: 10, needed: 3, total: 0 };
        assert_eq!([13, 15, 10, 13, 1].map(|total| split.needed_of(total)), [3, 5, 5, 8, 1]);
    }
}
