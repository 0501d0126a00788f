//! Checks the shards of a drive against the metadata, for the orphan sweep and for `ashlar check`.

use crate::context::Context;
use ashlar_datapath::{Floors, ShardError, ShardStatus};
use ashlar_member::{archive::ArchiveError, cluster::hold::UNTIL_CONFIRMED};
use ashlar_storage::{DriveStore, DriveUsage, ShardCopy, StoreError};
use ashlar_types::{BucketId, DriveId, ObjectError, ShardId, ShardMeta, Timestamp};
use std::{collections::BTreeMap, time::Duration};

const PAGE: usize = 256;
/// One request that deletes checks pages for so long, and at most so many.
const GATHERING: Duration = Duration::from_secs(3);
const PAGES_MAX: usize = 256;
/// A compaction that moves a shard between its check and its delete saves it, so the page is checked again.
const DELETES_MAX: usize = 8;

/// The shards of a drive, by whether the metadata references them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub shards: BTreeMap<ShardStatus, u64>,
    /// Of their payload.
    pub bytes: BTreeMap<ShardStatus, u64>,
    /// The shards and bytes of the metadata archive that are kept. They are in no other count.
    pub archive: (u64, u64),
}

impl Tally {
    fn plus(mut self, other: Self) -> Self {
        for (sums, counts) in [(&mut self.shards, other.shards), (&mut self.bytes, other.bytes)] {
            counts.into_iter().for_each(|(standing, count)| *sums.entry(standing).or_default() += count);
        }
        Self { archive: (self.archive.0 + other.archive.0, self.archive.1 + other.archive.1), ..self }
    }
}

/// A page of shards that was checked.
pub struct Page {
    pub books: Tally,
    /// Orphans, each with the clock of its group.
    pub(crate) unnamed: Vec<(ShardId, ShardCopy, Timestamp)>,
    before_restore: Vec<(ShardId, ShardCopy)>,
    /// Unreferenced shards of metadata archives from before a restore.
    pub(crate) archives: Vec<(ShardMeta, ShardCopy)>,
    pub next: Option<ShardId>,
}

impl Page {
    /// The copies that the operator wants deleted.
    fn take(&mut self, deleting: Deleting) -> Vec<(ShardId, ShardCopy)> {
        let unnamed =
            self.unnamed.drain(..).filter(|_| deleting.unnamed).map(|(shard, copy, _)| (shard, copy));
        unnamed.chain(self.before_restore.drain(..).filter(|_| deleting.before_restore)).collect()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("drive {0} is not open on this node; `ashlar status` shows the drives of each node")]
    NotHere(DriveId),
    #[error("no shards are deleted {UNTIL_CONFIRMED}")]
    Held,
    #[error(transparent)]
    Metadata(#[from] ObjectError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Drive(#[from] StoreError),
}

/// Which unreferenced shards an operator wants deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleting {
    pub unnamed: bool,
    /// A newer backup than the one that was restored may still reference these.
    pub before_restore: bool,
}

/// A page of a drive as an operator sees it.
pub struct Checked {
    /// The shards that are left.
    pub books: Tally,
    pub next: Option<ShardId>,
    pub usage: DriveUsage,
    pub deleted: u64,
}

impl Context {
    /// One page of `ashlar check`.
    #[ashlar_runtime::boxed]
    pub async fn check_drive(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        deleting: Deleting,
    ) -> Result<Checked, CheckError> {
        let store = self.member.drives.get(drive).map_err(|_: ShardError| CheckError::NotHere(drive))?;
        if deleting != Deleting::default() && self.member.is_held().await {
            return Err(CheckError::Held);
        }
        let floors = self.member.store.floors().await?;
        // Deletes wait some seconds for the archive, so many pages share that wait.
        let end = self.now() + if deleting == Deleting::default() { Duration::ZERO } else { GATHERING };
        let (mut pages, mut next, mut deleted) = (Vec::new(), after, 0);
        loop {
            let page = self.judge_page(drive, &store, (next, None), &floors).await?;
            let range = (std::mem::replace(&mut next, page.next), page.next);
            pages.push((range, page));
            if next.is_none() || pages.len() == PAGES_MAX || self.now() >= end {
                break;
            }
        }
        for _ in 0..DELETES_MAX {
            let doomed = pages.iter_mut().map(|(range, page)| (page.take(deleting), *range, page));
            let doomed = Vec::from_iter(doomed.filter(|(copies, ..)| !copies.is_empty()));
            if doomed.is_empty() {
                break;
            }
            self.member.wait_for_archive().await?;
            for (copies, range, page) in doomed {
                deleted += store.delete_copies(copies).await?;
                *page = self.judge_page(drive, &store, range, &floors).await?;
            }
        }
        if deleted > 0 {
            tracing::info!(%drive, shards = deleted, "orphan shards were deleted by an operator");
        }
        if deleting.unnamed && next.is_none() {
            self.member.drives.note(drive, None);
        }
        let books = pages.into_iter().fold(Tally::default(), |all, (_, page)| all.plus(page.books));
        Ok(Checked { books, next, usage: store.usage(), deleted })
    }

    /// Checks the next page of shards against the metadata, up to `through` at most.
    pub async fn judge_page(
        &self,
        drive: DriveId,
        store: &DriveStore,
        (after, through): (Option<ShardId>, Option<ShardId>),
        floors: &Floors,
    ) -> Result<Page, CheckError> {
        let mut copies = store.copies(after, PAGE).await?;
        copies.retain(|(stat, _)| through.is_none_or(|through| stat.meta.id <= through));
        let next = copies.last().map(|(stat, _)| stat.meta.id).filter(|_| copies.len() == PAGE);
        let shards: Vec<_> = copies.iter().map(|(stat, _)| stat.meta.clone()).collect();
        let standings = self.member.store.standings(drive, &shards, floors).await?;
        let mut page = Page {
            books: Tally::default(),
            unnamed: Vec::new(),
            before_restore: Vec::new(),
            archives: Vec::new(),
            next,
        };
        for ((stat, copy), standing) in copies.into_iter().zip(standings) {
            if stat.meta.bucket == BucketId::ARCHIVE && standing != ShardStatus::Unnamed {
                page.books.archive = (page.books.archive.0 + 1, page.books.archive.1 + stat.len);
                if standing == ShardStatus::BeforeRestore {
                    page.archives.push((stat.meta, copy));
                }
                continue;
            }
            *page.books.shards.entry(standing).or_default() += 1;
            *page.books.bytes.entry(standing).or_default() += stat.len;
            if standing == ShardStatus::BeforeRestore {
                page.before_restore.push((stat.meta.id, copy));
            }
            if standing == ShardStatus::Unnamed
                && let Some(clock) = floors.clock(stat.meta.group)
            {
                page.unnamed.push((stat.meta.id, copy, clock));
            }
        }
        Ok(page)
    }
}
