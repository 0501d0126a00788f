//! CPU time, and the sizes that all steps use.

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};

pub(crate) const SMALL_BYTES: usize = 4 << 10;
pub(crate) const UNIT_BYTES: usize = 64 << 10;
/// Bytes of one system call.
pub(crate) const STEP_BYTES: usize = 4 * UNIT_BYTES;
/// Steps of one measurement.
pub(crate) const STEPS: usize = 2048;

pub(crate) fn seconds(clock: ClockId) -> f64 {
    let time = clock_gettime(clock);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

pub(crate) fn per_gib(seconds: f64, bytes: usize) -> f64 {
    seconds * f64::from(1 << 30) / bytes as f64
}

/// The CPU seconds per GiB that this thread needs for steps of `step_bytes`. A step gets its number.
pub(crate) fn of_steps(step_bytes: usize, step: impl FnMut(usize) -> Result<()>) -> Result<f64> {
    let before = seconds(ClockId::ThreadCPUTime);
    (0..STEPS).try_for_each(step)?;
    Ok(per_gib(seconds(ClockId::ThreadCPUTime) - before, STEPS * step_bytes))
}
