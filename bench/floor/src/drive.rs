//! Bare loops that write a file and read it past the page cache, and read it from the page cache.

use crate::cpu::{STEP_BYTES, STEPS, of_steps};
use anyhow::{Context, Result, ensure};
use ashlar_hashing::crc64nvme;
use ashlar_runtime::{AlignedBuf, Disk, OpenMode, disk::RealDisk};
use std::path::Path;

/// Steps of one read from the drive.
const DIRECT_STEPS: usize = 4;

/// The CPU seconds per GiB of writing, of reading from the drive, and of reading from the cache.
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
    let verify = |bytes: &[u8]| {
        ensure!(crc64nvme(bytes) == crc64, "the drive returned other bytes");
        Ok(())
    };
    let mut long = AlignedBuf::zeroed(DIRECT_STEPS * STEP_BYTES);
    let cold = of_steps(STEP_BYTES, |step| {
        if step.is_multiple_of(DIRECT_STEPS) {
            direct.read_exact_at(&mut long, offset(step))?;
        }
        verify(&long[step % DIRECT_STEPS * STEP_BYTES..][..STEP_BYTES])
    })?;
    let mut read = |step| {
        cached.read_exact_at(&mut bytes, offset(step))?;
        verify(&bytes)
    };
    (0..STEPS).try_for_each(&mut read)?;
    Ok([write, cold, of_steps(STEP_BYTES, read)?])
}
