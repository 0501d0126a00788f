//! Free space on the device of the metadata directory.
//!
//! A log or table that runs out of space stops, along with its replicas. So a node that is low on space
//! accepts no new objects into its tables, but still accepts deletes. It refuses them earlier by the space that its
//! largest replica needs for compaction, because only compaction frees deleted rows. If other programs use up
//! the rest, a placeholder file, the ballast, is removed to make room for deletes. Replicas that stopped anyway are
//! reopened once there is space.
//!
//! ```text
//! plenty -(less than `keep` is free)-> short -(cramped at two looks on end)-> the ballast is given up
//!   '---(twice `keep` is free)-----------'--------------------------------------'
//! ```

use super::MetadataNode;
use ashlar_runtime::{Disk, DiskUsage, OpenMode, disk::is_out_of_files};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

const BALLAST: &str = "ballast";
/// Of the device, in parts; within the limits below.
const BALLAST_PART: u64 = 500;
/// A group that stopped first writes out what its tables had in memory, up to 16 MiB, and begins a segment of the log.
const BALLAST_MIN: u64 = 32 << 20;
/// The same with segments as long as they get, and room to merge tables.
const BALLAST_MAX: u64 = 64 << 20;
/// No more of a small device than one part in so many.
const SMALL: u64 = 12;
/// Between two looks, and between two tries to open what stopped.
const INTERVAL: Duration = Duration::from_secs(1);

/// Bytes of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Marks {
    keep: u64,
    ballast: u64,
    total: u64,
}

impl Marks {
    fn of(total: u64) -> Self {
        let ballast = (total / BALLAST_PART).clamp(BALLAST_MIN, BALLAST_MAX).min(total / SMALL);
        Self { keep: 2 * ballast, ballast, total }
    }

    /// The space for the compaction of so many nodes of one host, which merge at the same moments and cannot see each other's
    /// merges. They may have devices of their own, so the others never raise it above half of this one.
    fn spare(self, own: u64, nodes: u64) -> u64 {
        own.saturating_mul(nodes).min(self.total / 2).max(own)
    }

    fn is_short(self, was: bool, available: u64) -> bool {
        available < if was { 2 * self.keep } else { self.keep }
    }

    /// Whether space is too low to reopen a stopped replica. The ballast is removed at the same threshold:
    /// between two thresholds a node would keep it and stay closed. The threshold is below the ballast size,
    /// because running groups use a little of that space.
    fn is_cramped(self, available: u64) -> bool {
        available < self.ballast / 4 * 3
    }
}

/// Makes the ballast or gives it up, as the device has room now and had at the look `before`. Blocks.
fn trim(disk: &dyn Disk, dir: &Path, marks: Marks, [before, available]: [u64; 2]) -> io::Result<()> {
    let path = dir.join(BALLAST);
    // Not at the first look: the program that fills the device would take the ballast's room too, before it is refused.
    if marks.is_cramped(before) && marks.is_cramped(available) {
        return match disk.unlink(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            unlinked => unlinked,
        };
    }
    let is_there = disk.open(&path, OpenMode::Read).is_ok();
    if is_there || available < 2 * marks.keep + marks.ballast {
        return Ok(());
    }
    disk.open(&path, OpenMode::Create)?.allocate(marks.ballast)
}

/// Runs until the node stops or is gone.
pub(super) async fn run(node: Weak<MetadataNode>) {
    let Some((clock, mut stopping)) =
        node.upgrade().map(|node| (Arc::clone(&node.shared.env.clock), node.stopping.subscribe()))
    else {
        return;
    };
    let (mut available, mut ballast_fails) = (u64::MAX, false);
    loop {
        let Some(node) = node.upgrade() else { return };
        if look(&node, &mut available, &mut ballast_fails).await {
            node.reopen_starved().await;
        }
        drop(node);
        tokio::select! {
            () = clock.sleep(INTERVAL) => {}
            () = super::stopped(&mut stopping) => return,
        }
    }
}

/// Whether there is room to open what stopped. `seen`: the free bytes at the last look. `ballast_fails`: that was
/// logged already.
async fn look(node: &MetadataNode, seen: &mut u64, ballast_fails: &mut bool) -> bool {
    let (disk, dir): (_, PathBuf) = (Arc::clone(&node.shared.env.disk), node.config.dir.clone());
    let (has_ballast, before) = (node.config.ballast, *seen);
    let looking = node.shared.apply_pool.run(move || {
        // A replica may stop without a cause, so the open file limit is probed here.
        if let Err(error) = disk.open(&dir.join("lock"), OpenMode::Read)
            && is_out_of_files(&error)
        {
            return Err(error);
        }
        let DiskUsage { total_bytes, available_bytes, device: _ } = disk.usage(&dir)?;
        let marks = Marks::of(total_bytes);
        let trimmed = if has_ballast { trim(&*disk, &dir, marks, [before, available_bytes]) } else { Ok(()) };
        let may_have_grown = marks.is_cramped(available_bytes);
        Ok::<_, io::Error>((
            marks,
            if may_have_grown { disk.usage(&dir)?.available_bytes } else { available_bytes },
            trimmed,
        ))
    });
    let looked = looking.await;
    if matches!(&looked, Ok(Err(error)) if is_out_of_files(error)) {
        node.shared.room.set_out_of_files(node.shared.env.clock.monotonic());
    }
    // A device that cannot be asked says nothing of its space.
    let Ok(Ok((marks, available, trimmed))) = looked else { return false };
    if !std::mem::replace(ballast_fails, trimmed.is_err())
        && let Err(error) = trimmed
    {
        tracing::warn!(%error, "cannot create or release `metadata/ballast`, the reserve for a full disk; retrying");
    }
    let room = &node.shared.room;
    let spare = (node.replicas.read().values())
        .try_fold(0_u64, |most, replica| Some(replica.state_shared().spare_bytes()?.max(most)));
    let sharing = node.node().map_or(1, |id| node.map.borrow().nodes_on_host(id));
    let (spare, refused) = (spare.map(|spare| marks.spare(spare, sharing)), room.refuses_objects());
    if let Some(spare) = spare {
        room.spare_bytes.store(spare, Ordering::Relaxed);
    }
    let lacks_spare = spare.map_or(refused, |spare| marks.is_short(refused, available.saturating_sub(spare)));
    room.set(marks.is_short(room.is_short(), available), lacks_spare, node.shared.env.clock.monotonic());
    node.shared.log.get().limit_spares(available);
    *seen = available;
    !marks.is_cramped(available)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;

    #[test]
    fn it_takes_more_to_have_room_again_than_to_lose_it() {
        let marks = Marks::of(10 << 30);
        assert_eq!(marks.keep, 2 * marks.ballast);
        assert!(!marks.is_short(false, marks.keep));
        assert!(marks.is_short(false, marks.keep - 1));
        assert!(marks.is_short(true, 2 * marks.keep - 1));
        assert!(!marks.is_short(true, 2 * marks.keep));
    }

    #[test]
    fn each_node_of_a_host_gets_space_for_compaction_up_to_half_of_the_device() {
        let spare = |total_gib: u64, nodes| Marks::of(total_gib << 30).spare(1 << 30, nodes) >> 30;
        assert_eq!([spare(100, 1), spare(100, 3), spare(10, 8), spare(1, 3)], [1, 3, 5, 1]);
    }

    #[test]
    fn the_ballast_comes_with_room_and_goes_without() {
        let dir = tempfile::tempdir().unwrap();
        let marks = Marks { keep: 64 << 10, ballast: 32 << 10, total: 1 << 30 };
        let bytes = || std::fs::metadata(dir.path().join(BALLAST)).map_or(0, |file| file.len());
        trim(&RealDisk, dir.path(), marks, [marks.keep; 2]).unwrap();
        assert_eq!(bytes(), 0, "not on a device that has just enough");
        trim(&RealDisk, dir.path(), marks, [1 << 30; 2]).unwrap();
        assert_eq!(bytes(), marks.ballast);
        trim(&RealDisk, dir.path(), marks, [marks.keep / 2; 2]).unwrap();
        assert_eq!(bytes(), marks.ballast);
        trim(&RealDisk, dir.path(), marks, [1 << 30, 0]).unwrap();
        assert_eq!(bytes(), marks.ballast, "the device may still be filling");
        let most = (0..marks.keep).rfind(|available| marks.is_cramped(*available)).unwrap();
        trim(&RealDisk, dir.path(), marks, [most; 2]).unwrap();
        assert_eq!(bytes(), 0, "it is kept although replicas stay closed");
        trim(&RealDisk, dir.path(), marks, [0; 2]).unwrap();
    }
}
