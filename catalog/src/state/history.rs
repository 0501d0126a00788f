//! Applies the commands of [`crate::history`], and answers its queries.
//!
//! Invariants (`verify` checks the first three in tests):
//!  - every change references a version of its key, which counts them, and has one row in `Due`;
//!  - every hidden version has a change, and a sequence that no other object of its key has;
//!  - the usage equals a recount;
//!  - for each moment of a group's `Coverage`, the object of a key is its current one if that is old enough, or else the version of
//!    its first later change if that was current by then.

mod deleted;
mod differences;
mod edits;
mod expiry;
mod jobs;
mod moved;
mod pages;
mod past;
mod recording;
mod snapshots;
mod status;

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    query::Reader,
};
use crate::{
    command::{Done, Refusal},
    history::{HistoryCommand, HistoryDone, Settings},
    tables::{
        self,
        history::{self as rows, HistoryRecord},
        record::BucketRecord,
    },
};
use ashlar_kv::Table;
use ashlar_types::{BucketId, Timestamp, history::HistoryError};
use std::collections::BTreeSet;

impl From<HistoryError> for Halt {
    fn from(error: HistoryError) -> Self {
        Self::Refused(Refusal::History(error))
    }
}

impl Reader<'_> {
    pub(super) fn history_record(&self, bucket: BucketId) -> Result<Option<HistoryRecord>, StateError> {
        self.record(Table::Meta, &rows::history(bucket))
    }
}

impl Apply<'_> {
    pub(super) fn history_command(&mut self, bucket: BucketId, command: &HistoryCommand) -> Applied {
        let (record, stored) = (self.unsealed_bucket(bucket)?, self.reader().history_record(bucket)?);
        let history = &mut stored.clone().unwrap_or_default();
        let done = match *command {
            HistoryCommand::Edit { ref edit, ref user } => self.edit_history(history, edit, user)?,
            HistoryCommand::CancelRequest(id) => edits::cancel_request(&mut history.settings, id)?,
            HistoryCommand::Default { .. } if stored.is_some() => HistoryDone::Unchanged,
            HistoryCommand::Default { keep_ms } => edits::replace(&mut history.settings.keep_ms, keep_ms),
            HistoryCommand::SetBudget(budget) => edits::replace(&mut history.settings.budget, budget),
            HistoryCommand::Advance => self.advance_history(history),
            HistoryCommand::Snapshot(ref new) => self.begin_snapshot(&record, history, new)?,
            HistoryCommand::Hold { snapshot } => self.hold_writes(history, snapshot)?,
            HistoryCommand::Release { snapshot, time } => self.release_writes(history, snapshot, time)?,
            HistoryCommand::EndSnapshot { snapshot, marked } => {
                self.end_snapshot(bucket, history, snapshot, marked)?
            }
            HistoryCommand::Start { task, ref keys, ref user } => {
                self.start_restoring(history, task, keys, user)?
            }
            HistoryCommand::Report { job, ref from, ref progress } => history.report(job, from, progress)?,
            HistoryCommand::CancelJob(job) => history.cancel_job(job)?,
            HistoryCommand::Remove { job, ref key, ref owner, salt } => {
                self.remove_for_job(bucket, history.job(job)?, key, owner, salt)?
            }
            HistoryCommand::Erase { job, ref keys, ref from } => {
                self.erase(&record, history, job, keys, from)?
            }
            HistoryCommand::Expire => self.expire_history(&record, history)?,
            HistoryCommand::Reseal { ref key, sequence, uid, ref seal } => {
                self.reseal(bucket, key, (sequence, uid), seal)?
            }
            HistoryCommand::Reopen { deletion, ref name } => self.reopen(record, history, deletion, name),
            HistoryCommand::Abandon { deletion } => deleted::abandon(&mut history.settings, deletion)?,
        };
        if *history != stored.unwrap_or_default() {
            self.put_history(bucket, history)?;
        }
        Ok(Done::History(Box::new(done)))
    }

    /// Gives a member the home's settings. A recovered home may have none.
    pub(super) fn adopt_history(
        &mut self,
        bucket: BucketId,
        settings: Option<&Settings>,
    ) -> Result<(), StateError> {
        match (self.reader().history_record(bucket)?, settings) {
            (None, None) => Ok(()),
            (history, _) => {
                let settings = settings.cloned().unwrap_or_default();
                self.put_history(bucket, &mut HistoryRecord { settings, ..history.unwrap_or_default() })
            }
        }
    }

    /// Stores the record, with everything that follows from its settings.
    fn put_history(&mut self, bucket: BucketId, history: &mut HistoryRecord) -> Result<(), StateError> {
        let ids = BTreeSet::from_iter(history.settings.snapshots.iter().map(|snapshot| snapshot.id));
        let before = self.reader().history_record(bucket)?.unwrap_or_default();
        history.released.extend(before.pins());
        // A recovered home may also bring a deleted snapshot back.
        history.released.retain(|(id, _)| !ids.contains(id));
        history.hold.take_if(|(id, _)| !ids.contains(id));
        let (now, coverage) = (self.history_time(history), &mut history.coverage);
        coverage.marks.retain(|id, _| ids.contains(id));
        coverage.from = (history.settings.keep_ms > 0).then(|| coverage.from.unwrap_or(now));
        coverage.gaps.retain(|(_, end)| coverage.from.is_some_and(|from| from < *end));
        let oldest = coverage.marks.values().copied().chain(coverage.from).min();
        coverage.purges.retain(|(until, _)| oldest.is_some_and(|oldest| oldest < *until));
        let mut record: BucketRecord = self.promised(Table::Buckets, &tables::bucket(bucket))?;
        record.set_recording(history);
        self.put(Table::Buckets, tables::bucket(bucket), &record);
        self.put(Table::Meta, rows::history(bucket), history);
        Ok(())
    }

    fn history_time(&self, history: &HistoryRecord) -> Timestamp {
        self.now().max(history.floor)
    }
}

fn after(time: Timestamp, ms: u64) -> Timestamp {
    Timestamp(time.0.saturating_add(ms))
}
