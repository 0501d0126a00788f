//! Every drive is read whole within two weeks, so that decay is found while the other shards are good.
//!
//! How far each has come is kept in `DATA_DIR/scrub.json`: a restart goes on there.

use crate::{context::Context, verify::Verified};
use ashlar_member::{cluster::identity::write_durably, shards::drives::ReadThrough};
use ashlar_runtime::{Disk, OpenMode};
use ashlar_storage::{DriveStore, ScrubLimits};
use ashlar_types::{DriveId, ShardId};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};

const FILE: &str = "scrub.json";
const LEN_MAX: u64 = 1 << 20;
const PAUSE: Duration = Duration::from_secs(60);
/// Bytes a second that no drive and no client notices.
const RATE_MIN: u64 = 4 << 20;
/// Seconds of work between two notes of how far it is.
const PAGE_SECONDS: u64 = 30;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    begun_ms: u64,
    /// When the pass before began; 0: there was none.
    #[serde(default)]
    before_ms: u64,
    /// Encoded; absent: the pass is done.
    after: Option<Vec<u8>>,
    is_done: bool,
    shards: u64,
    damaged: u64,
}

impl Progress {
    /// Whether there is something to read, perhaps in a new pass.
    fn is_due(&mut self, now_ms: u64, pass: Duration) -> bool {
        let pass = u64::try_from(pass.as_millis()).unwrap_or(u64::MAX);
        if self.is_done && now_ms.saturating_sub(self.begun_ms) < pass {
            return false;
        }
        if self.is_done || self.begun_ms == 0 {
            *self = Self { begun_ms: now_ms, before_ms: self.begun_ms, ..Self::default() };
        }
        true
    }

    fn after(&self) -> Option<ShardId> {
        ShardId::decode(self.after.as_deref()?)
    }

    fn read_through(&self) -> ReadThrough {
        let Self { begun_ms, before_ms, is_done, .. } = *self;
        ReadThrough { began_ms: begun_ms, before_ms, last: self.after(), is_done }
    }

    fn add(&mut self, verified: &Verified) {
        self.shards += verified.shards;
        self.damaged += verified.damaged;
        self.after = verified.next.map(|next| next.encode().to_vec());
        self.is_done = verified.next.is_none();
    }
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let Some((clock, times)) =
        node.upgrade().map(|context| (Arc::clone(&context.member.env.clock), context.member.times))
    else {
        return;
    };
    let Some(mut progress) = node.upgrade().map(|context| {
        let known = load(&*context.member.env.disk, &context.member.data_dir);
        tell(&context, &known);
        known
    }) else {
        return;
    };
    clock.sleep(times.scrub_after_start).await;
    while let Some(context) = node.upgrade() {
        let is_busy = round(&context, &mut progress).await;
        tell(&context, &progress);
        drop(context);
        if !is_busy {
            clock.sleep(PAUSE).await;
        }
    }
}

fn tell(context: &Context, progress: &BTreeMap<u32, Progress>) {
    for (drive, known) in progress {
        context.member.drives.set_read_through(DriveId(*drive), known.read_through());
    }
}

/// A page of each drive that is due; `false`: none is.
async fn round(context: &Context, progress: &mut BTreeMap<u32, Progress>) -> bool {
    let (now, pass) = (context.member.env.clock.wall().0, context.member.times.scrub_pass);
    let due: Vec<(DriveId, DriveStore)> = context
        .member
        .drives
        .iter()
        .filter(|(id, _)| progress.entry(id.0).or_default().is_due(now, pass))
        .collect();
    let pages = due.iter().map(|(id, store)| {
        let rate = (store.usage().live / pass.as_secs().max(1)).max(RATE_MIN);
        let limits = ScrubLimits { bytes_per_second: rate, bytes: rate * PAGE_SECONDS };
        let after = progress.get(&id.0).and_then(Progress::after);
        async move { (*id, context.verify(*id, after, limits).await) }
    });
    let mut is_busy = false;
    for (id, page) in join_all(pages).await {
        let verified = match page {
            Ok(verified) => verified,
            Err(error) => {
                tracing::debug!(drive = %id, %error, "the drive is read again later");
                continue;
            }
        };
        is_busy = true;
        let known = progress.entry(id.0).or_default();
        known.add(&verified);
        if known.is_done {
            tracing::info!(drive = %id, shards = known.shards, damaged = known.damaged, "the drive was read whole");
        }
    }
    if is_busy && let Err(error) = note(&*context.member.env.disk, &context.member.data_dir, progress) {
        tracing::warn!(%error, "how far drives were read could not be noted");
    }
    is_busy
}

/// Without a file that can be read, drives are read from the beginning.
fn load(disk: &dyn Disk, data_dir: &Path) -> BTreeMap<u32, Progress> {
    let read = || -> io::Result<Vec<u8>> {
        let file = disk.open(&data_dir.join(FILE), OpenMode::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?.min(LEN_MAX)).expect("bounded by 1 MiB")];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    };
    read().ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

fn note(disk: &dyn Disk, data_dir: &Path, progress: &BTreeMap<u32, Progress>) -> io::Result<()> {
    let bytes = serde_json::to_vec(progress).map_err(io::Error::other)?;
    write_durably(disk, &data_dir.join(format!("{FILE}.new")), &data_dir.join(FILE), &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_member::shards::drives::Drives;
    use ashlar_runtime::RealDisk;
    use ashlar_types::{BlobId, ChunkId, SlotIndex};

    #[test]
    fn a_pass_goes_on_after_a_restart_and_begins_anew_when_it_is_due() {
        let dir = tempfile::tempdir().unwrap();
        let (day, week) = (24 * 3600 * 1000, Duration::from_secs(7 * 24 * 3600));
        let mut all = load(&RealDisk, dir.path());
        let drive = all.entry(1).or_default();
        assert!(drive.is_due(5, week) && drive.after().is_none());
        let next = ShardId { chunk: ChunkId { blob: BlobId(7), index: 1 }, slot: SlotIndex(2) };
        drive.add(&Verified { next: Some(next), shards: 3, bytes: 9, damaged: 1 });
        note(&RealDisk, dir.path(), &all).unwrap();

        let mut all = load(&RealDisk, dir.path());
        let drive = all.get_mut(&1).unwrap();
        assert!(drive.is_due(20 * day, week));
        assert_eq!((drive.after(), drive.shards), (Some(next), 3));
        drive.add(&Verified { next: None, shards: 2, ..Verified::default() });
        assert_eq!((drive.is_done, drive.shards, drive.damaged), (true, 5, 1));
        assert!(!drive.is_due(6 * day, week));
        assert!(drive.is_due(8 * day, week));
        assert_eq!((drive.after(), drive.shards, drive.begun_ms), (None, 0, 8 * day));
        drive.add(&Verified { next: Some(next), shards: 3, bytes: 9, damaged: 0 });
        let drives = Drives::new(BTreeMap::new());
        drives.set_read_through(DriveId(1), drive.read_through());
        let later = ShardId { slot: SlotIndex(3), ..next };
        let since = [next, later].map(|shard| drives.read_since_ms(DriveId(1), shard));
        assert_eq!(since, [8 * day, 5], "what this pass has not reached was read by the one before");
    }
}
