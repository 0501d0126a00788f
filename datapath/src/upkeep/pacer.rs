//! Spreads one repair over time, so that a client request meets a slice of its work and not a whole shard.

use crate::store::Core;
use std::{ops::Range, time::Duration};

/// The most stripes that are read and written without a pause: what a drive reads with one call.
const SLICE_ROWS: u32 = 4;
/// Faster slices are joined, because a timer cannot measure out a much shorter pause.
const SLICE: Duration = Duration::from_millis(5);
/// A shard that has taken so long is finished without pauses. The leader gives up a call after ten minutes, so a slow
/// drive would otherwise make it begin again and again.
const PACED_MAX: Duration = Duration::from_secs(120);

/// The concurrency limit of repair: returns how many large shards a node may repair at a time now.
pub type AtOnce<'a> = &'a (dyn Fn() -> usize + Sync);

pub(crate) struct Pacer<'a> {
    core: &'a Core,
    at_once: AtOnce<'a>,
    /// The concurrency limit when this repair began.
    admitted: usize,
    /// The chunk survives the loss of another failure domain.
    has_margin: bool,
    began: Duration,
    working_since: Duration,
    /// The stripes of the current slice, and when it began.
    slice: (Range<u32>, Duration),
}

impl<'a> Pacer<'a> {
    pub(crate) fn new(core: &'a Core, at_once: AtOnce<'a>, admitted: usize, has_margin: bool) -> Self {
        Self {
            core,
            at_once,
            admitted,
            has_margin,
            began: core.now(),
            working_since: core.now(),
            slice: (0..0, core.now()),
        }
    }

    /// Pauses if a slice is over. Returns the rows of a slice, or `None` at full speed.
    pub(crate) async fn before_stripe(&mut self, stripe: u32) -> Option<u32> {
        if stripe >= self.slice.0.end {
            let now = self.core.now();
            let rows = next_rows(self.rows(), now.saturating_sub(self.slice.1));
            if now.saturating_sub(self.working_since) >= SLICE {
                self.pause().await;
            }
            self.slice = (stripe..stripe + rows, self.core.now());
        }
        self.core.throttle.is_throttling(self.core.now()).then_some(self.rows())
    }

    fn rows(&self) -> u32 {
        self.slice.0.end - self.slice.0.start
    }

    /// Pauses for the work since the last pause. Repairs that began when more were allowed share the time of those that
    /// are allowed now.
    pub(crate) async fn pause(&mut self) {
        let now = self.core.now();
        let crowding = u32::try_from(self.admitted / (self.at_once)().max(1)).unwrap_or(u32::MAX).max(1);
        let pause = self.core.throttle.rest_among(crowding, now.saturating_sub(self.working_since), now);
        // The nodes that send the shards work about as long as this one. Their time counts too, unless data is at risk.
        let pause = if self.has_margin && self.core.throttle.is_throttling(now) { 2 * pause } else { pause };
        if !pause.is_zero() && now < self.began + PACED_MAX {
            self.core.env.clock.sleep(pause).await;
        }
        self.working_since = self.core.now();
    }
}

/// A slice has one stripe, unless the last one showed that the nodes are fast enough for more.
fn next_rows(rows: u32, took: Duration) -> u32 {
    if took < SLICE * rows { SLICE_ROWS } else { 1 }
}
