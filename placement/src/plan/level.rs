//! The step of a plan that moves slots off drives with too many bytes.
//!
//! Each move leaves both drives emptier than the fuller one was, so repeating the step ends.

use super::state::{SlotAt, State};
use crate::layout::DriveIndex;
use std::collections::BTreeSet;

/// After so many drives that can take no slot, only one drive of each further node is tried.
const TRIES_OF_ALL: usize = 64;

impl State<'_> {
    /// Returns the number of moves.
    pub(super) fn level(&mut self) -> usize {
        let by_fill = |state: &Self, drive| (state.bytes.fill(drive, 0), drive);
        let mut drives: BTreeSet<_> = self.layout.placeable().map(|drive| by_fill(self, drive)).collect();
        let mut givers: BTreeSet<_> =
            drives.iter().copied().filter(|(_, drive)| self.bytes.is_over(*drive, 0)).collect();
        if givers.is_empty() {
            return 0;
        }
        let (mut slots_of, mut moves) = (self.movable_slots(), 0);
        while let Some((_, giver)) = givers.pop_last() {
            let Some((at, taker)) = self.relief(giver, &slots_of[giver.0], &drives) else { continue };
            for drive in [giver, taker] {
                drives.remove(&by_fill(self, drive));
                givers.remove(&by_fill(self, drive));
            }
            slots_of[giver.0].retain(|other| *other != at);
            slots_of[taker.0].push(at);
            self.place(at, taker);
            for drive in [giver, taker] {
                drives.insert(by_fill(self, drive));
                givers.extend(self.bytes.is_over(drive, 0).then(|| by_fill(self, drive)));
            }
            moves += 1;
        }
        moves
    }

    /// The slot that leaves a drive, and the emptiest drive that can take it without more crowding.
    fn relief(
        &self,
        giver: DriveIndex,
        slots: &[SlotAt],
        drives: &BTreeSet<(u128, DriveIndex)>,
    ) -> Option<(SlotAt, DriveIndex)> {
        let (full, excess) = (self.bytes.fill(giver, 0), self.bytes.excess(giver));
        let mut slots: Vec<SlotAt> = slots.iter().copied().filter(|at| self.size(*at) > 0).collect();
        // The slot that brings the drive closest to its share comes first.
        slots.sort_by_key(|at| excess.abs_diff(self.size(*at).into()));
        let mut tried_nodes = BTreeSet::new();
        for (tries, &(_, taker)) in drives.range(..(full, giver)).enumerate() {
            if !tried_nodes.insert(self.layout.node(taker)) && tries >= TRIES_OF_ALL {
                continue;
            }
            let fits = |at: &&SlotAt| {
                let size = self.size(**at);
                // Two drives that merely trade places gain nothing.
                let margin = if self.bytes.is_over(taker, size) { size / 4 } else { 0 };
                self.bytes.fill(taker, size + margin) < full
                    && self.has_room(**at, taker, |limits| limits.takes)
                    && self.is_no_worse(**at, taker)
            };
            if let Some(at) = slots.iter().find(fits) {
                return Some((*at, taker));
            }
        }
        None
    }
}
