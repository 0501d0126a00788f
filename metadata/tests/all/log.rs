//! Crash tests of the Raft log. After a power cut, a kill, a full disk or damage, every acknowledged write is
//! present, any other is complete or absent, and a replica with damaged records reports that and never serves
//! wrong ones.
//!
//! Replicas of several groups share one log on a simulated disk, which records every change and, in between,
//! the acknowledgements to the replicas (`model`). The history is then cut at every event, keeping a chosen
//! subset of the changes that were not durable, and the log is recovered from the result and read in full
//! (`sweep`). Everything runs on one thread, in an order determined by the seed. The tests share only public
//! types with the product.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

mod client;
mod crash;
mod damage;
mod exhaustive;
mod failing;
mod model;
mod node;
mod sweep;

/// SplitMix64: a seed means the same run in every release.
#[derive(Clone, Debug)]
pub(crate) struct Dice(u64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A number in `0..bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        let product = u128::from(self.next()) * u128::from(bound);
        u64::try_from(product >> 64).expect("less than the bound")
    }
}
