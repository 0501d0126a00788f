//! Searches a group's archive for the small objects that its leader cannot read, a little in each step of the archiver.
//!
//! A base cannot be completed while an object is damaged, so a current archive has it in its last base or the entries after that.

use super::expiry::is_current;
use crate::{context::Context, runner::JobError};
use ashlar_catalog::{
    archive::{Archive, ArchiveState, Item, LATE, Name, Object},
    state::{Salvage, StateMachine},
};
use ashlar_datapath::archive::bucket;
use ashlar_types::{GroupId, ListEntry, ListQuery, ObjectError};
use std::time::Duration;

/// A step begins no read after this time, so that the archive stays current.
const STEP_TIME: Duration = Duration::from_millis(250);
/// The pause after a failed read. The archive is written meanwhile as usual.
const RETRY: Duration = Duration::from_secs(20);
const PAGE: u32 = 100;

#[derive(Default)]
pub(super) struct Search {
    pass: Option<Pass>,
    /// By the monotonic clock, like `Pass::began`.
    retry_at: Duration,
}

struct Pass {
    salvage: Salvage,
    /// The group's count of changes when the damaged objects were listed.
    changes: u64,
    began: Duration,
    /// The state of the archive when the reading began, and the last key that was searched.
    progress: Option<(ArchiveState, String)>,
}

impl Search {
    pub(super) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    /// A failed read is repeated later: the objects that it may hold must not count as lost.
    pub(super) async fn step(&mut self, context: &Context, group: GroupId) {
        if context.now() >= self.retry_at
            && let Err(error) = self.try_step(context, group).await
        {
            tracing::warn!(%group, %error, "cannot search the metadata archive for damaged small objects; retrying");
            self.retry_at = context.now() + RETRY;
        }
    }

    async fn try_step(&mut self, context: &Context, group: GroupId) -> Result<(), JobError> {
        let (node, end) = (&context.member.metadata_node, context.now() + STEP_TIME);
        let Some(tables) = node.tables(group).filter(|_| context.member.archive_window().is_some()) else {
            self.pass = None;
            return Ok(());
        };
        while let Some(pass) = &mut self.pass {
            pass.salvage.refresh(&tables);
            if pass.salvage.wanted() == 0 {
                self.pass = None;
            } else if context.now() >= end || !pass.may_begin(&tables, context.now()) {
                return Ok(());
            } else if !pass.read_page(context, group, end).await? {
                self.conclude(&tables);
            }
        }
        if !tables.unsearched_values().is_empty() {
            let salvage = node.begin_salvage(group).await?;
            if let objects @ 1.. = salvage.wanted() {
                tracing::warn!(%group, objects, "searching the metadata archive for damaged small objects");
                let (changes, began) = (tables.archive().changes.count, context.now());
                self.pass = Some(Pass { salvage, changes, began, progress: None });
            }
        }
        Ok(())
    }

    fn conclude(&mut self, tables: &StateMachine) {
        let Some(Pass { salvage, changes, progress: Some((searched, _)), .. }) = self.pass.take() else {
            return;
        };
        let base = |archive: &Archive| archive.position.map(|position| (position.lineage, position.base));
        // A base that was completed meanwhile has the objects, and the one that was searched may have expired.
        if base(&searched.archive) == base(&tables.archive().archive) {
            let (group, objects) = (tables.group(), salvage.wanted());
            tracing::error!(%group, objects, "the metadata archive lacks damaged small objects; see `ashlar objects --unreadable`");
            tables.end_salvage(salvage, (!searched.has(changes)).then_some(changes));
        }
    }
}

impl Pass {
    /// An archive that is stalled or has no base is searched as it is.
    fn may_begin(&mut self, tables: &StateMachine, now: Duration) -> bool {
        if self.progress.is_none() {
            let state = tables.archive();
            let is_stalled = !state.is_current() || now >= self.began + LATE;
            self.progress = (state.has(self.changes) || is_stalled).then(|| (state, String::new()));
        }
        self.progress.is_some()
    }

    /// Returns whether there is more to read.
    async fn read_page(
        &mut self,
        context: &Context,
        group: GroupId,
        end: Duration,
    ) -> Result<bool, JobError> {
        let (member, Some((state, after))) = (&context.member, &mut self.progress) else { return Ok(true) };
        let query = ListQuery {
            prefix: Name::prefix(group),
            after: after.clone(),
            max_entries: PAGE,
            ..ListQuery::default()
        };
        let page = match member.store.list_objects(&bucket(group), query).await {
            Err(ObjectError::NoSuchBucket) => return Ok(false),
            page => page?,
        };
        for entry in page.entries {
            let ListEntry::Object(info) = entry else { continue };
            if let Some(name) = Name::parse(&info.key).filter(|name| is_searched(name, &state.archive))
                && let _turn = context.archive_writes.acquire().await?
                && let Some(bytes) = member.store.get_archive(group, info.key.clone()).await?
                && let Some(object) = Object::from_bytes(&bytes)
            {
                // If the replica fails here, the pass ends without a result.
                let salvage = std::mem::take(&mut self.salvage);
                self.salvage = member.metadata_node.salvage(salvage, name, object).await?;
            }
            *after = info.key.to_string();
            if self.salvage.wanted() == 0 || context.now() >= end {
                return Ok(true);
            }
        }
        Ok(page.next.map(|next| *after = next).is_some())
    }
}

/// Entries from after the beginning are left out, or a pass over a busy group might never end. Without a position, the
/// remains of earlier archives count.
fn is_searched(name: &Name, archive: &Archive) -> bool {
    let is_later = matches!(name.item, Item::Entries { first, .. } if first > archive.tip.index);
    archive.position.is_none() || is_current(name, archive) && !is_later
}
