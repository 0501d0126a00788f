//! Bare loops that write a file past the page cache, and read it through the page cache.

use crate::cpu::{STEP_BYTES, STEPS, of_steps};
use anyhow::{Context, Result, ensure};
use ashlar_hashing::crc64nvme;
use ashlar_runtime::{AlignedBuf, Disk, OpenMode, disk::RealDisk};
use std::path::Path;

/// Steps of one read-ahead hint, and the distance of that hint from the read.
const HINT_STEPS: usize = 4;
const AHEAD_STEPS: usize = 16;

/// The CPU seconds per GiB of writing, of the first read, and of the second.
pub(crate) fn write_and_read(dir: &Path) -> Result<[f64; 3]> {
    let path = dir.join(format!("ashlar-floor-{}", std::process::id()));
    let direct = RealDisk.open_direct(&path, OpenMode::CreateNew);
    let direct = direct.with_context(|| format!("cannot create {} for direct I/O", path.display()))?;
    let cached = RealDisk.open(&path, OpenMode::Read);
    RealDisk.unlink(&path)?;
    let (cached, mut bytes) = (cached?, AlignedBuf::zeroed(STEP_BYTES));
    bytes.fill(7);
    let (crc64, offset) = (crc64nvme(&bytes), |step: usize| (step * STEP_BYTES) as u64);
    direct.allocate(offset(STEPS))?;
    let write = of_steps(STEP_BYTES, |step| Ok(direct.write_all_at(&bytes, offset(step))?))?;
    direct.sync_data()?;
    let mut read = |step| {
        cached.read_exact_at(&mut bytes, offset(step))?;
        ensure!(crc64nvme(&bytes) == crc64, "the drive returned other bytes");
        Ok(())
    };
    let cold = of_steps(STEP_BYTES, |step| {
        if step.is_multiple_of(HINT_STEPS) {
            cached.read_ahead(offset(step + AHEAD_STEPS), offset(HINT_STEPS));
        }
        read(step)
    })?;
    Ok([write, cold, of_steps(STEP_BYTES, read)?])
}
