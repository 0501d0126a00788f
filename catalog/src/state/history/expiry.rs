//! Removes changes: when their retention or their snapshot ends, and for a purge.
//!
//! Each change has one row in `Due`: first by its time, and after its retention under the newest snapshot that shows it. So a change of the
//! retention rewrites nothing, and deleting a snapshot visits only its own changes.

use super::{
    after,
    pages::{cursor_at, escaped_range},
    past::parse_change,
};
use crate::{
    command::Refusal,
    encoding::{decode, encode},
    history::{Cursor, HistoryDone, Keys, Task, Usage},
    ranges::{
        KeySpan,
        planted::{Plant, planted},
    },
    state::{
        StateError, StateMachine,
        apply::{Applied, Apply},
        for_each,
        query::Reader,
        transfers::Located,
    },
    tables::{
        self,
        history::{self as rows, ChangeRecord, HistoryRecord, RETENTION, Trace},
        record::BucketRecord,
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{BucketId, Timestamp};
use bytes::Bytes;
use std::ops::ControlFlow;

/// One command removes so many changes. It also stops once it has made so many blobs garbage, which share a row.
const AT_ONCE: usize = 500;
/// The tag of the `GroupRecord` field with the time of the last purge.
const LAST_PURGE: u32 = 5;
/// A purge has the home's time, and another member's clock may be so far ahead.
const SKEW_MAX_MS: u64 = 5000;
const NEVER: Timestamp = Timestamp(u64::MAX);

fn due_range(bucket: BucketId, holder: u64, from: Timestamp, until: Timestamp) -> KeyRange {
    KeyRange {
        from: rows::due(bucket, holder, from, &[]),
        to: Some(rows::due(bucket, holder, after(until, 1).max(from), &[])),
    }
}

impl Apply<'_> {
    pub(super) fn expire_history(
        &mut self,
        bucket: &BucketRecord,
        history: &mut HistoryRecord,
    ) -> Applied<HistoryDone> {
        if bucket.is_deleted()
            && bucket.share()?.is_none_or(|share| share.is_settled())
            && self.drop_uploads(bucket.info.id, AT_ONCE)?
        {
            return Ok(HistoryDone::Expired { changes: 0, more: true });
        }
        let (before, pins) = (self.counters(bucket.info.id)?.history(), Vec::from_iter(history.pins()));
        let retained = Timestamp(self.now().0.saturating_sub(history.settings.keep_ms));
        let until = if bucket.sealed { NEVER } else { retained.min(history.job_pin().unwrap_or(NEVER)) };
        history.coverage.from = history.coverage.from.map(|from| from.max(until));
        let (mut more, next) = self.visit(bucket, &pins, (RETENTION, history.expired_to), until)?;
        history.expired_to = next.unwrap_or(until.max(history.expired_to));
        if let Some(first) = history.released.first().copied().filter(|_| history.job_pin().is_none()) {
            let (is_cut, next) = self.visit(bucket, &pins, first, NEVER)?;
            history.released.splice(..1, next.map(|next| (first.0, next)));
            more |= is_cut || next.is_none() && !history.released.is_empty();
        }
        Ok(HistoryDone::Expired {
            changes: before.changes - self.counters(bucket.info.id)?.history().changes,
            more,
        })
    }

    /// Removes a holder's changes up to a time, or passes them to a snapshot. Returns whether to continue at once, and the time of the first that is left.
    fn visit(
        &mut self,
        bucket: &BucketRecord,
        pins: &[(u64, Timestamp)],
        (holder, from): (u64, Timestamp),
        until: Timestamp,
    ) -> Applied<(bool, Option<Timestamp>)> {
        let (id, share, mut left, mut has_worked) = (bucket.info.id, bucket.share()?, None, false);
        for (index, due) in
            self.keys(Table::Due, &due_range(id, holder, from, until), AT_ONCE + 1)?.into_iter().enumerate()
        {
            let row = rows::parse_due(&due).to_vec();
            let (key, _, change_id) = parse_change(&row)?;
            let time = change_id.time;
            if index == AT_ONCE || has_worked && self.garbage.len() >= AT_ONCE {
                return Ok((has_worked, left.or(Some(time))));
            }
            // Another group may have a copy of the rows, with the same blobs.
            if !bucket.sealed && share.as_ref().is_some_and(|share| !share.owns(key.as_str())) {
                left = left.or(Some(time));
                continue;
            }
            let change: ChangeRecord = self.promised(Table::Changes, &row)?;
            match pins.iter().rfind(|(_, pin)| {
                (change.from..time).contains(pin) && !planted(Plant::ExpiryIgnoresSnapshots)
            }) {
                Some(&(holder, _)) => {
                    self.remove(Table::Due, due);
                    self.tables.put(Table::Due, rows::due(id, holder, time, &row), Bytes::new());
                    self.put(Table::Changes, row, &ChangeRecord { holder, ..change });
                }
                None => self.remove_change(bucket, row, &change)?,
            }
            has_worked = true;
        }
        Ok((false, left))
    }

    /// Also removes its version, if that is hidden and has no other change.
    fn remove_change(&mut self, bucket: &BucketRecord, row: Vec<u8>, change: &ChangeRecord) -> Applied<()> {
        let (key, _, id) = parse_change(&row)?;
        let mut place = self.place(bucket.info.id, bucket, &key)?;
        self.remove(Table::Due, rows::due(place.bucket, change.holder, id.time, &row));
        self.remove(Table::Changes, row);
        place.counts.count_history(Usage::CHANGE, u64::saturating_sub);
        let mut found = Located::of_change(&self.tables, place.bucket, &key, change)?;
        let trace = found.record.trace();
        if trace.changes <= 1 && found.is_hidden() {
            place.counts.count_history(Usage::of_hidden(&key, &found.object), u64::saturating_sub);
            self.remove(Table::Hidden, tables::version(place.bucket, &key, found.record.sequence));
            self.remove_content(&place, &found.record)?;
        } else {
            found.record.set_trace(Trace { changes: trace.changes.saturating_sub(1), ..trace });
            found.write(&mut self.tables);
        }
        self.put_counters(place.bucket, &place.counts);
        Ok(())
    }

    pub(super) fn erase(
        &mut self,
        bucket: &BucketRecord,
        history: &mut HistoryRecord,
        job: u64,
        keys: &Keys,
        from: &Cursor,
    ) -> Applied<HistoryDone> {
        let job = history.job(job)?;
        let (Task::Purge { until }, true) = (job.task, job.keys == *keys) else {
            return Err(Refusal::NotUnderstood.into());
        };
        let (id, before) = (bucket.info.id, self.counters(bucket.info.id)?.history());
        let until = if bucket.is_split() { after(until, SKEW_MAX_MS) } else { until };
        let KeySpan { end, .. } = bucket.share()?.unwrap_or_default().keys.rest(keys.first(from));
        let mut range = escaped_range(id, keys, from);
        range.to = range.to.into_iter().chain(end.as_ref().map(|end| tables::escaped_text(id, end))).min();
        let mut next = keys.continued(end);
        for (index, row) in self.keys(Table::Changes, &range, AT_ONCE + 1)?.into_iter().enumerate() {
            if index == AT_ONCE || self.garbage.len() >= AT_ONCE {
                next = Some(cursor_at(&row)?);
                break;
            }
            if parse_change(&row)?.2.time <= until {
                let change = self.promised(Table::Changes, &row)?;
                self.remove_change(bucket, row, &change)?;
                self.group.kept.put(LAST_PURGE, encode(&self.now()));
            }
        }
        let freed = before.combine(self.counters(id)?.history(), u64::saturating_sub);
        if freed.changes > 0 {
            history.coverage.add_purge(until, keys.clone());
            // No earlier time has anything left to show but the present.
            if keys.as_str().is_empty() {
                history.coverage.from = history.coverage.from.map(|from| from.max(until));
            }
        }
        Ok(HistoryDone::Erased { freed, next })
    }

    /// Removes some of the history of a sealed bucket. Returns whether there was any.
    pub(in crate::state) fn drop_history(&mut self, bucket: &BucketRecord) -> Applied<bool> {
        let id = bucket.info.id;
        let Some(mut history) = self.reader().history_record(id)? else { return Ok(false) };
        history.settings = Default::default();
        self.put_history(id, &mut history)?;
        if let HistoryDone::Expired { more: true, .. } = self.expire_history(bucket, &mut history)? {
            self.put_history(id, &mut history)?;
        } else {
            self.remove(Table::Meta, rows::history(id));
        }
        Ok(true)
    }
}

impl Reader<'_> {
    /// When `Expire` has work.
    pub(super) fn next_expiry(
        &self,
        bucket: BucketId,
        history: &HistoryRecord,
    ) -> Result<Option<Timestamp>, StateError> {
        let counts = self.counter_record(bucket)?;
        if !history.released.is_empty() && history.job_pin().is_none()
            || history.settings.deleted.is_some() && counts.counters.uploads > 0
        {
            return Ok(Some(Timestamp(0)));
        }
        let (range, mut first) =
            (due_range(bucket, RETENTION, history.expired_to, history.job_pin().unwrap_or(NEVER)), None);
        if counts.history().changes > 0 && !range.is_empty() {
            for_each(self.kv, Table::Due, &range, |due, _| {
                first = Some(after(parse_change(rows::parse_due(due))?.2.time, history.settings.keep_ms));
                Ok(ControlFlow::Break(()))
            })?;
        }
        Ok(first)
    }
}

impl StateMachine {
    /// When a purge last removed history, by the group's clock.
    pub fn last_purge(&self) -> Option<Timestamp> {
        decode(self.cached().group.kept.get(LAST_PURGE)?).ok()
    }
}
