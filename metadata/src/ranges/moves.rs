//! Moves the slices of a bucket. Every step may be repeated, and by several nodes at once.

use super::{RangeError, SplitBucket, bucket::WRONG_ANSWER};
use ashlar_catalog::{
    Ask, ask,
    command::{Command, Done, Refusal},
    ranges::{
        Cursor, Directory, Holding, HomeCommand, KeySpan, Obstacle, RANGES_MAX, RangeAnswer, RangeDone,
        RangeQuery, ShareCommand, Slice,
        planted::{Plant, planted},
    },
};
use ashlar_types::{Feature, GroupId, PgId};
use std::time::Duration;

/// The most that the source's clock may be ahead. The keys of a slice wait until the target's has caught up.
const SKEW_MAX: Duration = Duration::from_secs(2);
/// Every event reads the barriers of its group.
const BARRIERS_MAX: usize = 32;
/// The size limit of a slice, for each row that it may have.
const BYTES_PER_ROW: u64 = 2 << 10;
/// A key is unavailable while it moves, and a manifest travels in one message. So a key with more stays where it is.
const KEY_ROWS_MAX: u32 = 1000;
const KEY_BYTES_MAX: u64 = 4 << 20;
/// Counting a row costs one replica a read. Moving it costs all replicas of two groups a write.
const COUNTED_PER_MOVED: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// With the number of versions.
    Moved(u64),
    Declined(GroupId, Obstacle),
    /// The target waits for the delivery of too many earlier events.
    EventsWaiting,
    RangeLost,
    /// Each key that stays is a range of its own.
    TooManyLargeKeys,
}

impl SplitBucket<'_> {
    /// Moves the next slice of the first move, with about so many rows.
    #[ashlar_runtime::boxed]
    pub async fn move_slice(&self, directory: &Directory, rows: u32) -> Result<Progress, RangeError> {
        if let Some(slice) = &directory.slice {
            return self.resume_slice(directory.generation, slice, rows).await;
        }
        let Some(first) = directory.moves.front() else { return Ok(Progress::Moved(0)) };
        let Some(from) = directory.owners.get(&first.span.start) else { return Ok(Progress::RangeLost) };
        let is_wanted = first.from.is_none_or(|only| only == from);
        let mut slice = Slice {
            span: directory.owners.rest(&first.span.start).intersection(&first.span),
            from,
            to: if is_wanted { first.to } else { from },
            versions: 0,
            move_number: directory.move_number,
        };
        if slice.to != from {
            if self.router.direct.ask(slice.to, ask::Queues, self.left()).await?.barriers.len()
                >= BARRIERS_MAX
            {
                return Ok(Progress::EventsWaiting);
            }
            self.prepare_target(directory, slice.to).await?;
        }
        // Keys that stay are read only to count them.
        if is_wanted && (slice.to != from || first.versions.is_some()) {
            let (rows, bytes_max) = match slice.to == from {
                true => (rows.saturating_mul(COUNTED_PER_MOVED), u64::MAX),
                false => (rows, u64::from(rows) * BYTES_PER_ROW),
            };
            let limit =
                first.versions.and_then(|left| u32::try_from(left).ok()).map_or(rows, |left| left.min(rows));
            let cut = self
                .ask(from, RangeQuery::Cut { bucket: self.id, span: slice.span, limit, bytes_max })
                .await?;
            let RangeAnswer::Cut(span, versions) = cut else { return Err(WRONG_ANSWER) };
            (slice.span, slice.versions) = (span, versions);
        }
        if slice.to != from && !self.count_single_key(&mut slice).await? {
            if directory.owners.iter().len() >= 2 * RANGES_MAX {
                return Ok(Progress::TooManyLargeKeys);
            }
            tracing::info!(bucket = %self.id, group = %from, end = ?slice.span.end, "a key is too large to move, and stays in its group");
            (slice.to, slice.versions) = (from, 0);
        }
        let begin = HomeCommand::BeginSlice { after: directory.generation, slice: slice.clone() };
        let generation = self.tell_home(begin).await?;
        if slice.to == from {
            Ok(Progress::Moved(0))
        } else {
            self.finish_slice(generation, &slice, rows).await
        }
    }

    /// Finishes a slice that was begun earlier. Before the seal it is cut again, which finds small objects that were damaged since.
    #[ashlar_runtime::boxed]
    pub async fn resume_slice(
        &self,
        generation: u64,
        slice: &Slice,
        rows: u32,
    ) -> Result<Progress, RangeError> {
        if self
            .state(slice.from)
            .await?
            .and_then(|state| state.share)
            .is_some_and(|is| is.generation < generation)
        {
            let (span, limit) = (slice.span.clone(), rows.max(KEY_ROWS_MAX));
            let bytes_max = KEY_BYTES_MAX.max(u64::from(rows) * BYTES_PER_ROW);
            self.ask(slice.from, RangeQuery::Cut { bucket: self.id, span, limit, bytes_max }).await?;
        }
        self.finish_slice(generation, slice, rows).await
    }

    /// A cut ends right after its first key only if that key alone exceeds the limits, and then has not counted all its
    /// versions. Returns whether the slice is small enough to move.
    async fn count_single_key(&self, slice: &mut Slice) -> Result<bool, RangeError> {
        let Some(end) = slice.span.end.as_ref().filter(|end| end.ends_with('\0')) else { return Ok(true) };
        let cut = async |span| {
            let cut =
                RangeQuery::Cut { bucket: self.id, span, limit: KEY_ROWS_MAX, bytes_max: KEY_BYTES_MAX };
            let RangeAnswer::Cut(span, versions) = self.ask(slice.from, cut).await? else {
                return Err(WRONG_ANSWER);
            };
            Ok((span, versions))
        };
        // The end differs from the slice's, so that the answer shows whether the key was cut off again.
        let (wider, _) =
            cut(KeySpan { start: slice.span.start.clone(), end: Some(format!("{end}\0")) }).await?;
        (_, slice.versions) = cut(slice.span.clone()).await?;
        Ok(wider != slice.span)
    }

    async fn prepare_target(&self, directory: &Directory, target: GroupId) -> Result<(), RangeError> {
        if !directory.members.contains_key(&target) {
            self.tell_home(HomeCommand::AddMember(target)).await?;
        }
        self.finish_changes().await?;
        let mut next = (directory.members.get(&target) != Some(&true)).then_some(PgId(0));
        // A target without a share would look like one that a recovery has emptied.
        if next.is_some() {
            self.update_target(target).await?;
        }
        while let Some(from) = next {
            let RangeAnswer::Fences(fences, later) = self.ask(self.home, RangeQuery::Fences(from)).await?
            else {
                return Err(WRONG_ANSWER);
            };
            self.tell(target, ShareCommand::AddFences(fences)).await?;
            next = later;
        }
        Ok(())
    }

    #[ashlar_runtime::boxed]
    async fn finish_slice(&self, generation: u64, slice: &Slice, rows: u32) -> Result<Progress, RangeError> {
        let (direct, limit) = (&self.router.direct, rows.saturating_mul(2));
        self.admit_target(generation, slice.to).await?;
        // A commit advances the target's clock, and shows that it can take the slice.
        drop(direct.propose(slice.to, None, Command::Nothing, self.left()).await?);
        let not_after = direct.ask(slice.to, ask::GroupState, self.left()).await?.clock.plus(SKEW_MAX);
        let sealed = self
            .tell(slice.from, ShareCommand::Seal { generation, span: slice.span.clone(), not_after })
            .await?;
        let Done::Range(RangeDone::Sealed(sealed)) = sealed else { return Err(WRONG_ANSWER) };
        if sealed.is_ok() {
            self.copy_rows(generation, slice, limit).await?;
            self.wait_for_archive(slice).await?;
            self.repeat(slice.from, ShareCommand::Drop { generation, limit }).await?;
        }
        self.tell_home(HomeCommand::EndSlice { generation, has_moved: sealed.is_ok() }).await?;
        Ok(sealed.map_or_else(
            |obstacle| Progress::Declined(slice.from, obstacle),
            |()| Progress::Moved(slice.versions),
        ))
    }

    /// A restore from the drives must find the slice in one of the two groups. Clients use the target meanwhile.
    async fn wait_for_archive(&self, slice: &Slice) -> Result<(), RangeError> {
        let direct = &self.router.direct;
        if !direct.map().has(Feature::MetadataArchive) || planted(Plant::DropBeforeArchive) {
            return Ok(());
        }
        let (mut taken, mut attempts) = (None, 0);
        loop {
            let target = direct.ask(slice.to, ask::Archive, self.left()).await?;
            if target.has(*taken.get_or_insert(target.changes.last_take)) {
                return Ok(());
            }
            // If both begin an archive later, their first bases have the move.
            if target.archive.lineage == 0
                && direct.ask(slice.from, ask::Archive, self.left()).await?.archive.lineage == 0
            {
                return Ok(());
            }
            self.pause(&mut attempts, "the metadata archive of the target is behind").await?;
        }
    }

    /// A group without keys may have missed settings, floors and rounds of the quota. The slice has made it a member,
    /// so it misses no more.
    async fn admit_target(&self, generation: u64, target: GroupId) -> Result<(), RangeError> {
        if target == self.home || !self.has_former_members() {
            return Ok(());
        }
        let share = self.state(target).await?.and_then(|state| state.share).unwrap_or_default();
        if share.keys.has(Holding::Owned) || share.generation >= generation {
            return Ok(());
        }
        let quota_revision = self.update_target(target).await?;
        if share.allowance.round < generation {
            self.tell(target, ShareCommand::Freeze { round: generation, quota_revision }).await?;
        }
        Ok(())
    }

    /// Returns the revision of the quota.
    async fn update_target(&self, target: GroupId) -> Result<u64, RangeError> {
        let Some((update, command)) = self.read_update().await? else {
            return Err(RangeError::Refused(self.home, Refusal::NoSuchBucket));
        };
        self.send_update(&[target], &command).await.map(|()| update.quota_revision)
    }

    /// Returns when the target owns the slice, or the source no longer has it sealed.
    async fn copy_rows(&self, generation: u64, slice: &Slice, limit: u32) -> Result<(), RangeError> {
        let (mut next, mut attempts) = (Some(Cursor::default()), 0);
        while let Some(from) = next.clone() {
            let page =
                self.ask(slice.from, RangeQuery::Page { bucket: self.id, generation, from, limit }).await?;
            let RangeAnswer::Page(page) = page else { break };
            match self.tell(slice.to, ShareCommand::Take { generation, page }).await {
                Ok(Done::Range(RangeDone::Taken(cursor))) => next = cursor,
                Ok(_) => return Err(WRONG_ANSWER),
                Err(RangeError::Refused(_, Refusal::Retry)) => {
                    // Only the target needs the settings now, so another member may be down.
                    drop(self.finish_changes().await);
                    self.pause(&mut attempts, "the clock or the settings of the target are behind").await?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
