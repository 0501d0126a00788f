//! Early garbage collection: frees space before the read grace ends, for a store that is short of space.
//!
//! The caller decides when to collect and what backups still need. This module protects running reads:
//!
//! ```text
//! tick, read the group clock: T      a tick every second, each one committed      collect rows older than T
//!             |------------------------------ EARLY_GRACE ------------------------------|
//! reads of those rows began before:  they end, or ask for a hold after HOLD_AFTER
//! ```
//!
//! Why no read loses its bytes:
//!  1. Stamps never go back, so a row older than T was applied before T was read. Lookups are linearizable: one that
//!     begins later does not find the row's blobs. Only reads that were running at T matter. No two clocks are compared.
//!  2. Every read of this release asks for its hold at the age of [`HOLD_AFTER`], and repeats a request that fails. It does
//!     so at every feature level that has holds and whatever the space, so no gateway has to learn anything in time.
//!     Reads of the release before wait for a quarter of the read grace. Nothing is collected early below
//!     [`Feature::EarlyGarbage`], and no node of that release runs at this level.
//!  3. The wait is counted in commits, not in time. While the group has no leader or no majority, no reader can take a hold,
//!     and no tick counts either. A slow tick ends the attempt, because holds may have run out meanwhile.
//!  4. Pages of garbage are read after the wait, and leave out every row with a blob that is held.
//!
//! One assumption remains: a gateway reaches a working group within the wait, and again before its hold runs out. A read on
//! a gateway that is suspended or cut off for longer ends with an error. It never returns wrong bytes: blob ids are not used
//! twice, and every unit is verified.

use super::{GarbagePass, earlier, foreign};
use crate::store::ObjectStore;
use ashlar_types::{Feature, GroupId, ObjectError, Timestamp};
use std::time::Duration;

/// A read asks for its hold at this age, or after a quarter of the read grace if that is sooner.
pub(crate) const HOLD_AFTER: Duration = Duration::from_secs(2);
/// How long running reads are given to take their holds. Early collection gains nothing on a read grace this short.
pub const EARLY_GRACE: Duration = HOLD_AFTER.saturating_mul(5);
const TICKS: u32 = 10;
const TICK_DEADLINE: Duration = Duration::from_secs(5);

/// Proof that every read of a group's garbage up to some time has ended or holds its blobs.
#[derive(Clone, Copy, Debug)]
pub struct HoldsTaken {
    group: GroupId,
    /// The youngest garbage that may go.
    through: Timestamp,
    /// The group clock when the wait ended.
    ended: Timestamp,
}

impl HoldsTaken {
    /// Leaves out garbage from this time on.
    pub fn before(self, time: Timestamp) -> Self {
        Self { through: self.through.min(Timestamp(time.0.saturating_sub(1))), ..self }
    }

    /// Leaves out garbage that is younger than this now.
    pub fn older_than(self, age: Duration) -> Self {
        Self { through: self.through.min(earlier(self.ended, age).unwrap_or(Timestamp(0))), ..self }
    }
}

impl ObjectStore {
    /// Takes at least [`EARLY_GRACE`]. `None`, at once: a node of the release before may run, so the full grace holds.
    /// Cancel-safe.
    #[ashlar_runtime::boxed]
    pub async fn wait_for_holds(&self, group: GroupId) -> Result<Option<HoldsTaken>, ObjectError> {
        if !self.0.map().has(Feature::EarlyGarbage) {
            return Ok(None);
        }
        self.tick(group, TICK_DEADLINE).await?;
        let began = self.group_clock(group).await?;
        let homes = foreign::homes(&self.0, group).await?;
        for _ in 0..TICKS {
            self.0.env.clock.sleep(EARLY_GRACE / TICKS).await;
            for home in &homes {
                self.tick(*home, TICK_DEADLINE).await?;
            }
        }
        let ended = self.group_clock(group).await?;
        // Later entries may have the very stamp that was read.
        Ok(Some(HoldsTaken { group, through: began, ended }.before(began)))
    }

    /// Begins a pass like [`Self::garbage_pass`], whatever the read grace.
    pub fn early_garbage_pass(&self, taken: HoldsTaken) -> GarbagePass {
        self.pass_until(taken.group, taken.through)
    }

    /// A whole pass of [`Self::early_garbage_pass`]. Returns how many rows were completed.
    pub async fn collect_garbage_early(&self, taken: HoldsTaken) -> Result<usize, ObjectError> {
        self.collect_all(self.early_garbage_pass(taken)).await
    }
}
