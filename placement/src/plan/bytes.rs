//! The bytes that a plan would put on each drive, and how far they may be from its share.
//!
//! Placement groups of different age differ in size, so drives with equally many slots need not be equally full.

use crate::layout::{DriveIndex, Layout};

/// A drive may exceed its share by so many percent.
pub const EXCESS_PERCENT: u64 = 3;
/// An excess below this part of a drive's capacity is not worth a move.
const CAPACITY_PARTS: u128 = 1000;
/// Neither is one that chance explains: so many standard deviations, and so many shards.
const DEVIATIONS: u128 = 3;
const SHARDS: u128 = 4;

pub(super) struct Bytes<'a> {
    layout: &'a Layout,
    held: Vec<u128>,
    /// What each drive would hold if capacities alone decided, and the excess or shortfall that is tolerated.
    shares: Vec<(u128, u128)>,
}

impl<'a> Bytes<'a> {
    /// `total`: of all slots. `shard_len`: the mean length of a shard, weighted by length.
    pub(super) fn new(layout: &'a Layout, total: u128, shard_len: u128) -> Self {
        let capacity: u128 = layout.placeable().map(|drive| u128::from(layout.weights[drive.0])).sum();
        let share = |weight: &u64| {
            let share = total.saturating_mul(u128::from(*weight)) / capacity.max(1);
            let by_chance = (DEVIATIONS * share.saturating_mul(shard_len).isqrt()).max(SHARDS * shard_len);
            let negligible =
                (share * u128::from(EXCESS_PERCENT) / 100).max(u128::from(*weight) / CAPACITY_PARTS);
            (share.max(1), by_chance.max(negligible))
        };
        Self {
            layout,
            held: vec![0; layout.drives.len()],
            shares: layout.weights.iter().map(share).collect(),
        }
    }

    pub(super) fn add(&mut self, drive: DriveIndex, bytes: u64) {
        self.held[drive.0] += u128::from(bytes);
    }

    pub(super) fn remove(&mut self, drive: DriveIndex, bytes: u64) {
        self.held[drive.0] -= u128::from(bytes);
    }

    /// With so many more bytes, in millionths of the drive's capacity.
    pub(super) fn fill(&self, drive: DriveIndex, more: u64) -> u128 {
        (self.held[drive.0] + u128::from(more)) * 1_000_000 / u128::from(self.layout.weights[drive.0])
    }

    /// What the drive holds beyond its share.
    pub(super) fn excess(&self, drive: DriveIndex) -> u128 {
        self.held[drive.0].saturating_sub(self.shares[drive.0].0)
    }

    pub(super) fn is_over(&self, drive: DriveIndex, more: u64) -> bool {
        let (share, tolerance) = self.shares[drive.0];
        self.held[drive.0] + u128::from(more) > share + tolerance
    }

    /// Whether a slot of this size can move without taking either drive too far from its share.
    pub(super) fn allows(&self, from: DriveIndex, to: DriveIndex, bytes: u64) -> bool {
        let (share, tolerance) = self.shares[from.0];
        bytes == 0 || !self.is_over(to, bytes) && self.held[from.0] + tolerance >= share + u128::from(bytes)
    }

    /// `unit` times the part of its share that a drive would hold with so many more bytes. 0 while there is so little
    /// data that this is mostly chance.
    pub(super) fn relative(&self, drive: DriveIndex, more: u64, unit: u128) -> u128 {
        let (share, tolerance) = self.shares[drive.0];
        if tolerance * 4 > share { 0 } else { (self.held[drive.0] + u128::from(more)) * unit / share }
    }
}
