//! Shards on this node's drives that nothing names: left by gateways that died, and deleted here.
//!
//! A shard goes when it was found unnamed twice, so long apart that no reader can still need it, and only as the very copy that was
//! looked at: one that was written anew since stays. Too many at once are no leftovers but a sign that metadata have forgotten
//! something: then nothing is deleted until a person says so.

use super::give_way;
use crate::context::Context;
use ashlar_datapath::{Floors, ShardError, Standing};
use ashlar_storage::{DriveStore, DriveUsage, ShardCopy, StoreError};
use ashlar_types::{DriveId, ObjectError, ShardId, ShardStat, Timestamp};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks at whether a pass is due.
const INTERVAL: Duration = Duration::from_secs(5);
const PAGE: usize = 256;
/// Shards asked for at a time.
const QUESTIONS: usize = 16;
/// Killed gateways leave no more than this part of a drive's shards, or fewer than the least.
const PART: u64 = 1000;
const LEAST: u64 = 1000;
const MOST: u64 = 10_000;

/// What a drive has, by what it is to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Books {
    pub shards: BTreeMap<Standing, u64>,
    /// Of their payload.
    pub bytes: BTreeMap<Standing, u64>,
}

/// A page of a drive that was looked at.
pub struct Page {
    pub books: Books,
    /// Since when, by the clock of their group.
    unnamed: Vec<(ShardId, ShardCopy, Timestamp)>,
    before_restore: Vec<(ShardId, ShardCopy)>,
    pub next: Option<ShardId>,
}

#[derive(Debug, thiserror::Error)]
pub enum BooksError {
    #[error("drive {0} is not open on this node: ask the node that has it")]
    NotHere(DriveId),
    #[error(transparent)]
    Metadata(#[from] ObjectError),
    #[error(transparent)]
    Drive(#[from] StoreError),
}

/// What is known of a drive from pass to pass.
#[derive(Default)]
struct Known {
    /// When the last pass ended.
    passed: Option<Duration>,
    /// Copies that were found unnamed, and when first.
    since: BTreeMap<(ShardId, ShardCopy), Timestamp>,
}

/// What an operator has deleted of the shards that no object needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleting {
    pub unnamed: bool,
    /// A newer copy of the metadata than that which was restored may still name them.
    pub before_restore: bool,
}

/// A page of a drive as an operator sees it.
pub struct Checked {
    pub books: Books,
    pub next: Option<ShardId>,
    pub usage: DriveUsage,
    pub deleted: u64,
}

impl Context {
    /// Looks at some shards of a drive; deletes those that no object needs, if a person says so.
    pub async fn check_drive(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        deleting: Deleting,
    ) -> Result<Checked, BooksError> {
        let store = self.member.drives.get(drive).map_err(|_: ShardError| BooksError::NotHere(drive))?;
        let floors = self.member.store.floors().await?;
        let Page { books, unnamed, before_restore, next } =
            self.judge_page(drive, &store, after, &floors).await?;
        let unnamed = unnamed.into_iter().map(|(shard, copy, _)| (shard, copy));
        let copies: Vec<(ShardId, ShardCopy)> = unnamed
            .filter(|_| deleting.unnamed)
            .chain(before_restore.into_iter().filter(|_| deleting.before_restore))
            .collect();
        let deleted = copies.len() as u64;
        if deleted > 0 {
            store.delete_copies(copies).await?;
            tracing::info!(%drive, shards = deleted, "shards that belong to no object were deleted by an operator");
        }
        if deleting.unnamed && next.is_none() {
            self.member.drives.note(drive, None);
        }
        Ok(Checked { books, next, usage: store.usage(), deleted })
    }

    /// Judges the shards of a drive after one.
    pub async fn judge_page(
        &self,
        drive: DriveId,
        store: &DriveStore,
        after: Option<ShardId>,
        floors: &Floors,
    ) -> Result<Page, BooksError> {
        let copies = store.copies(after, PAGE).await?;
        let next = copies.last().map(|(stat, _)| stat.meta.id).filter(|_| copies.len() == PAGE);
        let judged = stream::iter(copies).map(async |(stat, copy): (ShardStat, ShardCopy)| {
            let standing = self.member.store.standing(drive, &stat.meta, floors).await?;
            Ok::<_, ObjectError>((stat, copy, standing))
        });
        let judged: Vec<_> = judged.buffered(QUESTIONS).try_collect().await?;
        let mut page =
            Page { books: Books::default(), unnamed: Vec::new(), before_restore: Vec::new(), next };
        for (stat, copy, standing) in judged {
            *page.books.shards.entry(standing).or_default() += 1;
            *page.books.bytes.entry(standing).or_default() += stat.len;
            if standing == Standing::BeforeRestore {
                page.before_restore.push((stat.meta.id, copy));
            }
            if standing == Standing::Unnamed
                && let Some(clock) = floors.clock(stat.meta.group)
            {
                page.unnamed.push((stat.meta.id, copy, clock));
            }
        }
        Ok(page)
    }
}

/// Runs until the node is gone.
pub(super) async fn keep(node: Weak<Context>) {
    let mut known: BTreeMap<DriveId, Known> = BTreeMap::new();
    while let Some(context) = node.upgrade() {
        let clock = Arc::clone(&context.member.env.clock);
        for (drive, store) in context.member.drives.iter() {
            let known = known.entry(drive).or_default();
            if !known.is_due(clock.monotonic(), context.member.times.books, context.member.times.unnamed) {
                continue;
            }
            if let Err(error) = known.pass(&context, drive, &store).await {
                tracing::debug!(%drive, %error, "what nothing names is looked for later");
            }
        }
        drop(context);
        clock.sleep(INTERVAL).await;
    }
}

impl Known {
    /// Again soon while something waits to be found unnamed a second time.
    fn is_due(&self, now: Duration, books: Duration, unnamed: Duration) -> bool {
        let pause = if self.since.is_empty() { books } else { unnamed.min(books) };
        self.passed.is_none_or(|passed| now >= passed + pause)
    }

    async fn pass(
        &mut self,
        context: &Context,
        drive: DriveId,
        store: &DriveStore,
    ) -> Result<(), BooksError> {
        let floors = context.member.store.floors().await?;
        let (mut found, mut after) = (BTreeMap::new(), None);
        loop {
            let began = context.member.env.clock.monotonic();
            let page = context.judge_page(drive, store, after, &floors).await?;
            for (shard, copy, clock) in page.unnamed {
                let first = self.since.get(&(shard, copy)).copied().unwrap_or(clock);
                found.insert((shard, copy), (first, clock));
            }
            after = page.next;
            if after.is_none() || found.len() as u64 > MOST {
                break;
            }
            give_way(context, began).await;
        }
        self.passed = Some(context.member.env.clock.monotonic());
        let limit = (store.usage().shards / PART).clamp(LEAST, MOST);
        let is_too_much = found.len() as u64 > limit;
        context.member.drives.note(drive, is_too_much.then(|| too_much(found.len())));
        if is_too_much {
            tracing::error!(%drive, shards = found.len(), "too many shards belong to no object: they are kept");
            self.since.clear();
            return Ok(());
        }
        let age = u64::try_from(context.member.times.unnamed.as_millis()).unwrap_or(u64::MAX);
        let (old, young): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|(_, (first, clock))| clock.0.saturating_sub(first.0) >= age);
        self.since = young.into_iter().map(|(copy, (first, _))| (copy, first)).collect();
        if !old.is_empty() {
            let shards = old.len();
            store.delete_copies(old.into_iter().map(|(copy, _)| copy).collect()).await?;
            tracing::info!(%drive, shards, "shards were deleted that belonged to no object");
        }
        Ok(())
    }
}

fn too_much(shards: usize) -> (String, String) {
    (
        format!("at least {shards} of its shards belong to no object, more than failed writes leave; they are kept"),
        "if metadata were restored from an old backup, look for a newer one; else run `ashlar check --delete-unnamed`"
            .to_owned(),
    )
}
