//! Deletes an outdated archive that has filled the drives and leaves no room for its much smaller successor.
//!
//! Small objects live in the archive, so it can fill a store alone. Deleting them would then free nothing.

use super::{
    chain::{BASE_RETRY, OBJECT_BYTES, commit},
    expiry::is_large,
    trend::is_oversized,
};
use crate::{context::Context, runner::JobError};
use ashlar_catalog::archive::Sizes;
use ashlar_types::GroupId;
use std::time::Duration;

/// Garbage collection gets so long to free the space of the earlier states.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Blocking {
    /// When the archive may be deleted, by the monotonic clock.
    due: Option<Duration>,
}

impl Blocking {
    /// `is_stalled`: the earlier states are deleted, and no base makes progress.
    pub(super) async fn step(
        &mut self,
        context: &Context,
        group: GroupId,
        sizes: Sizes,
        is_stalled: bool,
    ) -> Result<(), JobError> {
        let (member, now) = (&context.member, context.now());
        let is_late = context.archive_ages.is_late(context, group);
        if !(is_late && is_oversized(sizes) && is_large(context, sizes.archive)) {
            self.due = None;
            return Ok(());
        }
        if !is_stalled
            || !member.archive_health().lacks_space
            || now < *self.due.get_or_insert(now + PATIENCE)
        {
            return Ok(());
        }
        let bytes = member.metadata_node.archive_sizes(group).await?.archive;
        if !base_fits(context, group, bytes / 2).await? {
            self.due = Some(context.now() + BASE_RETRY);
            return Ok(());
        }
        tracing::warn!(group = group.0, "an outdated metadata archive fills the drives; replacing it");
        self.due = None;
        commit(context, group, &mut member.archive_of(group).await?.archive.cleared()).await
    }
}

/// Measures a base without storing it, because the estimate of the tables can be far too low.
async fn base_fits(context: &Context, group: GroupId, limit: u64) -> Result<bool, JobError> {
    let node = &context.member.metadata_node;
    let (mut next, mut bytes) = (Some(node.begin_base(group).await?), 0);
    while let Some(reader) = next.filter(|_| bytes <= limit) {
        let _turn = context.archive_writes.acquire().await?;
        let (pieces, rest) = node.read_base(reader, OBJECT_BYTES).await?;
        bytes += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        next = rest;
    }
    Ok(bytes <= limit)
}
