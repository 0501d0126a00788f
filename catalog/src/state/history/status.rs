//! Decides which moments are readable, and reports the state of a bucket's history.

use crate::{
    history::{HistoryAnswer, HistoryQuery, Listing, Status, Summary, Task},
    query::{Answer, ContentWanted},
    ranges::Holding,
    state::{StateError, StateMachine, apply::Apply, query::Reader},
    tables::{
        self,
        history::{self as rows, HistoryRecord},
        record::BucketRecord,
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    BucketId, Timestamp,
    history::{HistoryError, Moment, Past},
};

/// The tag of the `GroupRecord` field that says that its clock has not advanced since a restore.
const IN_GAP: u32 = 6;

fn refused(error: HistoryError) -> Answer {
    Answer::History(HistoryAnswer::Refused(error))
}

impl HistoryRecord {
    /// Fails unless this group has all objects of the moment, and no later commit can change them.
    pub(super) fn check(&self, Past { time, snapshot }: Past, clock: Timestamp) -> Result<(), HistoryError> {
        let gap = self.coverage.gaps.iter().find(|(from, to)| (*from..*to).contains(&time));
        match (snapshot, self.coverage.from) {
            (Some(id), _) if self.coverage.marks.get(&id) == Some(&time) => Ok(()),
            (Some(id), _) if self.settings.snapshots.iter().any(|known| known.id == id) => {
                Err(HistoryError::BrokenSnapshot)
            }
            (Some(_), _) => Err(HistoryError::NoSuchSnapshot),
            (None, None) => Err(HistoryError::Off),
            (None, Some(from)) if time < from => Err(HistoryError::TooOld(from)),
            (None, _) if time >= clock => Err(HistoryError::Future),
            (None, _) => gap.map_or(Ok(()), |(from, to)| Err(HistoryError::Gap(*from, *to))),
        }
    }

    fn resolve(&self, moment: &Moment, now: Timestamp) -> Result<Past, HistoryError> {
        match (moment, self.coverage.oldest(self.settings.keep_ms, now)) {
            (Moment::Snapshot(name), _) => Ok(self.settings.snapshot(name)?.past()),
            (Moment::Time(time), Some(oldest)) if *time < oldest => Err(HistoryError::TooOld(oldest)),
            (Moment::Time(time), _) => Ok(Past { time: *time, snapshot: None }),
        }
    }
}

impl Reader<'_> {
    /// The answer for a moment that cannot be read.
    pub(super) fn unreadable(&self, bucket: BucketId, at: Past) -> Result<Option<Answer>, StateError> {
        Ok(match self.history_record(bucket)?.unwrap_or_default().check(at, self.group()?.clock) {
            Err(HistoryError::Future) => Some(Answer::History(HistoryAnswer::NotYet(self.id, at.time))),
            checked => checked.err().map(refused),
        })
    }

    pub(in crate::state) fn history(&self, id: BucketId, query: &HistoryQuery) -> Result<Answer, StateError> {
        let Some(bucket) = self.bucket(id)? else { return Ok(Answer::NoSuchBucket) };
        Ok(match *query {
            HistoryQuery::Status | HistoryQuery::GroupStatus => {
                Answer::History(HistoryAnswer::Status(Box::new(self.status(&bucket)?)))
            }
            HistoryQuery::Resolve { ref moment, now } => {
                match self.history_record(id)?.unwrap_or_default().resolve(moment, now) {
                    Ok(past) => {
                        self.unreadable(id, past)?.unwrap_or(Answer::History(HistoryAnswer::Past(past)))
                    }
                    Err(error) => refused(error),
                }
            }
            HistoryQuery::Page { listing, ref keys, ref from, limit } => {
                if let Listing::Differences { task, began } = listing {
                    let target = if let Task::Rollback { to } = task { Some(to) } else { None };
                    for moment in target.into_iter().chain(began) {
                        if let Some(answer) = self.unreadable(id, moment)? {
                            return Ok(answer);
                        }
                    }
                }
                Answer::History(HistoryAnswer::Page(self.history_page(id, listing, (keys, from), limit)?))
            }
            HistoryQuery::Version { ref key, change } => match self.version_of_change(id, key, change)? {
                Some(old) => Answer::Excerpt(Box::new(self.excerpt_of(
                    &bucket,
                    key,
                    old,
                    (ContentWanted::Yes, None),
                )?)),
                None => refused(HistoryError::NoSuchChange),
            },
        })
    }

    fn status(&self, bucket: &BucketRecord) -> Result<Status, StateError> {
        let HistoryRecord { settings, coverage, progress, last_job, .. } =
            self.history_record(bucket.info.id)?.unwrap_or_default();
        let usage = self.counter_record(bucket.info.id)?.history();
        let has_keys = bucket
            .share()?
            .is_none_or(|share| share.keys.has(Holding::Owned) || share.keys.has(Holding::Sealed));
        Ok(Status {
            coverage: has_keys.then_some(coverage),
            usage,
            limit_bytes: settings.limit_bytes(bucket.quota.bytes),
            is_full: bucket.recording().is_some_and(|recording| recording.is_full(usage, bucket.quota.bytes)),
            job: settings.job.clone().or(last_job).map(|job| (job, progress)),
            is_sealed: bucket.sealed,
            settings,
        })
    }

    pub(in crate::state) fn histories(&self, from: BucketId, limit: u32) -> Result<Vec<Summary>, StateError> {
        let range = KeyRange { from: rows::history(from), ..KeyRange::prefix(rows::HISTORIES) };
        let summary = |row: &[u8], history| {
            Some(self.summary(tables::parse_bucket(row.get(rows::HISTORIES.len()..)?)?, &history))
        };
        self.collect(Table::Meta, &range, limit, summary)?.into_iter().collect()
    }

    fn summary(&self, id: BucketId, history: &HistoryRecord) -> Result<Summary, StateError> {
        let bucket = self.bucket(id)?.ok_or(StateError::MissingRow { table: Table::Buckets })?;
        // A sealed bucket needs nothing but its purge.
        let history = if bucket.sealed { &HistoryRecord::default() } else { history };
        let settings = &history.settings;
        Ok(Summary {
            usage: self.counter_record(id)?.history(),
            limit: settings.limit,
            bucket_quota: bucket.quota.bytes,
            budget: settings.budget,
            next_expiry: if bucket.sealed { None } else { self.next_expiry(id, history)? },
            next_advance: settings.next_advance(),
            next_snapshot: settings.next_snapshot(),
            has_job: settings.job.is_some(),
            is_locked: settings.is_locked,
            next_request: settings.requests.iter().map(|request| request.due).min(),
            deleted: settings.deleted,
            recoverable_until: settings.recoverable_until(),
            info: bucket.info,
        })
    }
}

impl Apply<'_> {
    /// After a restore or recovery, the changes from the group's clock to its next commit are unknown.
    pub(in crate::state) fn open_gap(&mut self) -> Result<(), StateError> {
        if !self.keys(Table::Meta, &KeyRange::prefix(rows::HISTORIES), 1)?.is_empty() {
            self.group.kept.set(IN_GAP);
        }
        Ok(())
    }

    /// For keys that return to this group because a recovered one has forgotten them, with what was written there.
    pub(in crate::state) fn add_gap(&mut self, bucket: BucketId, from: Timestamp) -> Result<(), StateError> {
        let Some(mut history) = self.reader().history_record(bucket)? else { return Ok(()) };
        history.coverage.gaps.push((from, self.now()));
        self.put_history(bucket, &mut history)
    }

    /// Before the clock advances to `stamp`.
    pub(in crate::state) fn close_gap(&mut self, stamp: Timestamp) -> Result<(), StateError> {
        if stamp <= self.now() || !self.group.kept.has(IN_GAP) {
            return Ok(());
        }
        self.group.kept.remove(IN_GAP);
        for (row, mut history) in
            self.rows::<HistoryRecord>(Table::Meta, &KeyRange::prefix(rows::HISTORIES))?
        {
            history.coverage.gaps.extend(history.coverage.from.map(|_| (self.now(), stamp)));
            // The lost time may have had its cancellation.
            for request in &mut history.settings.requests {
                request.due = request.due.max(super::after(stamp, history.settings.keep_ms));
            }
            self.put(Table::Meta, row, &history);
        }
        Ok(())
    }
}

impl StateMachine {
    /// Whether the next stamp ends a gap in the history of buckets.
    pub fn is_in_gap(&self) -> bool {
        self.cached().group.kept.has(IN_GAP)
    }
}
