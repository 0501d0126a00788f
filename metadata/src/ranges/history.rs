//! The history of a split bucket: snapshots over all members, their summed status, and pages that continue in the next range.

use super::{RangeError, SplitBucket, bucket::WRONG_ANSWER};
use ashlar_catalog::{
    MetadataError,
    command::{Done, Outcome, PartitionCommand, Refusal},
    history::{Cursor, HOLD_TIME, HistoryAnswer, HistoryCommand, HistoryDone, HistoryQuery, Keys},
    query::{Answer, Query},
};
use ashlar_runtime::ClockExt;
use ashlar_types::{GroupId, Timestamp, history::HistoryError};
use futures_util::future::join_all;
use std::time::Duration;

/// The slice in progress waits for the metadata archive.
const SLICE_TIME: Duration = Duration::from_secs(8);

impl SplitBucket<'_> {
    fn within(&self, time: Duration) -> Self {
        self.router.bucket(self.home, self.id, time)
    }

    fn of_history(&self, command: HistoryCommand) -> PartitionCommand {
        PartitionCommand::History { bucket: self.id, command: Box::new(command) }
    }

    async fn tell_history(
        &self,
        group: GroupId,
        command: PartitionCommand,
    ) -> Result<HistoryDone, RangeError> {
        // Getting a request id has a deadline of its own.
        let sent = self.router.env.clock.timeout(self.left(), self.send_once(group, command)).await;
        match sent.map_err(|_| MetadataError::Ambiguous { group })?? {
            Ok(Done::History(done)) => Ok(*done),
            Ok(_) => Err(WRONG_ANSWER),
            Err(refusal) => Err(RangeError::Refused(group, refusal)),
        }
    }

    pub(super) async fn take_snapshot(&self, command: &PartitionCommand) -> Result<Outcome, MetadataError> {
        match self.snapshot_steps(command).await {
            Ok(HistoryDone::Changed) => Ok(Err(Refusal::History(HistoryError::SnapshotFailed))),
            Ok(done) => Ok(Ok(Done::History(Box::new(done)))),
            Err(RangeError::Refused(_, refusal)) => Ok(Err(refusal)),
            Err(RangeError::Metadata(error)) => Err(error),
        }
    }

    async fn snapshot_steps(&self, command: &PartitionCommand) -> Result<HistoryDone, RangeError> {
        let (for_all, mut attempts) = (|command| PartitionCommand::ForAllRanges(Box::new(command)), 0);
        let snapshot = loop {
            self.pause(&mut attempts, "another snapshot of the bucket is being taken").await?;
            match self.tell_history(self.home, for_all(command.clone())).await {
                Ok(HistoryDone::Snapshot(snapshot)) if snapshot.is_pending => break snapshot.id,
                Err(RangeError::Refused(_, Refusal::Retry)) => {}
                done => return done,
            }
        };
        let marked = self
            .mark(snapshot)
            .await
            .inspect_err(|error| tracing::warn!(bucket = %self.id, %error, "a snapshot failed"));
        let end = for_all(self.of_history(HistoryCommand::EndSnapshot { snapshot, marked: marked.ok() }));
        let done = self.within(self.left().max(HOLD_TIME)).tell_history(self.home, end).await?;
        // Reads need only the marks, and the home's leader repeats this.
        drop(self.briefly().finish_changes().await);
        Ok(done)
    }

    /// Returns the snapshot's time, and the generation of the members that have marked it. None is released until all hold, so a
    /// write that follows one outside the snapshot is outside too.
    async fn mark(&self, snapshot: u64) -> Result<(Timestamp, u64), RangeError> {
        // First, so that a member that is down stops no other member's writes.
        self.within(HOLD_TIME).finish_changes().await?;
        let directory = self.within(SLICE_TIME).settled_directory().await?;
        let members = self.members_in(&directory);
        let held = self.tell_members(&members, HistoryCommand::Hold { snapshot }).await;
        let times = held
            .iter()
            .flatten()
            .filter_map(|done| if let HistoryDone::Time(time) = done { Some(*time) } else { None });
        let time = times.max();
        let released = self.tell_members(&members, HistoryCommand::Release { snapshot, time }).await;
        held.and(released)?;
        Ok((time.ok_or(WRONG_ANSWER)?, directory.generation))
    }

    async fn tell_members(
        &self,
        members: &[GroupId],
        command: HistoryCommand,
    ) -> Result<Vec<HistoryDone>, RangeError> {
        let (bucket, command) = (self.within(HOLD_TIME), self.of_history(command));
        join_all(Vec::from_iter(members.iter().map(|group| bucket.tell_history(*group, command.clone()))))
            .await
            .into_iter()
            .collect()
    }

    pub(super) async fn history_status(&self) -> Result<Answer, MetadataError> {
        let mut answers =
            self.survey(&Query::History { bucket: self.id, query: HistoryQuery::GroupStatus }).await?.answers;
        // A setting is shown only when every member has it.
        self.finish_changes().await.map_err(RangeError::into_unavailable)?;
        let mut sum = answers.remove(&self.home).ok_or(MetadataError::WrongAnswer)?;
        for answer in answers.into_values() {
            if let (
                Answer::History(HistoryAnswer::Status(sum)),
                Answer::History(HistoryAnswer::Status(member)),
            ) = (&mut sum, answer)
            {
                sum.add(*member);
            }
        }
        Ok(sum)
    }

    pub(super) async fn history_page(
        &self,
        query: &Query,
        keys: &Keys,
        from: &Cursor,
    ) -> Result<Answer, MetadataError> {
        let answer = self.ask_owner(keys.first(from), query).await?;
        let Answer::Clipped(mut answer, end) = answer else { return Ok(answer) };
        if let Answer::History(HistoryAnswer::Page(page)) = &mut *answer {
            page.next = page.next.take().or_else(|| keys.continued(end));
        }
        Ok(*answer)
    }
}
