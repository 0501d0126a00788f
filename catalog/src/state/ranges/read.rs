//! Answers the queries about split buckets.

use super::{home::SlicesRecord, items::InlineBytes, sampler::Sampler};
use crate::{
    command::TransferKind,
    encoding::encode_row,
    notify::Barrier,
    ranges::{
        Activity, Cursor, Directory, Fences, Handover, Holding, Page, RangeAnswer, RangeQuery, ShareState,
    },
    state::{StateError, decode, for_each, hold::Holds, query::Reader},
    tables::{
        self,
        record::{CounterRecord, FenceRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{BucketId, PgId, Timestamp, event::EventRule, service::BucketInfo};
use std::{collections::BTreeSet, ops::ControlFlow};

const FENCES_AT_ONCE: u32 = 500;

impl Reader<'_> {
    pub(in crate::state) fn ranges(
        &self,
        sampler: &Sampler,
        query: &RangeQuery,
    ) -> Result<RangeAnswer, StateError> {
        let found = match *query {
            RangeQuery::Directory(bucket) => {
                self.range_directory(bucket)?.map(Box::new).map(RangeAnswer::Directory)
            }
            RangeQuery::Update(bucket) => {
                let history = self.history_record(bucket)?;
                self.update(bucket)?.zip(self.range_directory(bucket)?).map(|(update, directory)| {
                    match history {
                        Some(history) => {
                            RangeAnswer::UpdateWithHistory(Box::new(update), Box::new(history.settings))
                        }
                        None => {
                            RangeAnswer::Update(Box::new(update), directory.members.into_keys().collect())
                        }
                    }
                })
            }
            RangeQuery::Share(bucket) => self.share_state(bucket)?.map(Box::new).map(RangeAnswer::Share),
            RangeQuery::Shares => Some(RangeAnswer::Shares(self.split_buckets()?)),
            RangeQuery::Cut { bucket, ref span, limit, bytes_max } => {
                let (slice, versions) = self.cut(bucket, span, limit, bytes_max)?;
                // A sealed slice with a lost object could never move, and all its keys would stay unavailable.
                if bytes_max < u64::MAX {
                    self.verify_inline(bucket, &slice, limit)?;
                }
                Some(RangeAnswer::Cut(slice, versions))
            }
            RangeQuery::Page { bucket, generation, ref from, limit } => {
                self.slice_page(bucket, generation, from, limit)?.map(Box::new).map(RangeAnswer::Page)
            }
            RangeQuery::Fences(from) => Some(self.fences(from)?),
            RangeQuery::Activity => Some(RangeAnswer::Activity(self.activity()?)),
            RangeQuery::Held(ref blobs) => {
                let (holds, mut held) = (Holds::new(self.kv, self.group()?.clock)?, BTreeSet::new());
                for blob in blobs {
                    held.extend(holds.has(*blob)?.then_some(*blob));
                }
                Some(RangeAnswer::Held(held))
            }
            RangeQuery::Writes(bucket) => sampler.by_bucket().remove(&bucket).map(RangeAnswer::Writes),
            RangeQuery::Heavy { bytes, rate } => {
                let writes = sampler.by_bucket();
                Some(RangeAnswer::Heavy(self.buckets_in(Table::Counters, &[], |bucket, value| {
                    let size = decode::<CounterRecord>(Table::Counters, value)?.metadata_bytes();
                    let is_busy = writes.get(&bucket).is_some_and(|writes| writes.rate >= rate);
                    Ok((size >= bytes || is_busy) && bucket != BucketId::ARCHIVE)
                })?))
            }
        };
        Ok(found.unwrap_or(RangeAnswer::Absent))
    }

    pub(in crate::state) fn range_directory(
        &self,
        bucket: BucketId,
    ) -> Result<Option<Directory>, StateError> {
        self.record(Table::Meta, &tables::of_split(tables::DIRECTORIES, bucket))
    }

    pub(super) fn split_buckets(&self) -> Result<Vec<BucketInfo>, StateError> {
        self.buckets_in(Table::Meta, tables::SHARES, |_, _| Ok(true))
    }

    /// The wanted buckets among the rows that consist of the prefix and a bucket.
    fn buckets_in(
        &self,
        table: Table,
        prefix: &[u8],
        is_wanted: impl Fn(BucketId, &[u8]) -> Result<bool, StateError>,
    ) -> Result<Vec<BucketInfo>, StateError> {
        let mut ids = Vec::new();
        for_each(self.kv, table, &KeyRange::prefix(prefix), |row, value| {
            let bucket = tables::parse_bucket(&row[prefix.len()..]).ok_or(StateError::Key { table })?;
            ids.extend(is_wanted(bucket, value)?.then_some(bucket));
            Ok(ControlFlow::Continue(()))
        })?;
        ids.into_iter().filter_map(|id| self.bucket(id).map(|found| Some(found?.info)).transpose()).collect()
    }

    fn share_state(&self, bucket: BucketId) -> Result<Option<ShareState>, StateError> {
        let Some(record) = self.bucket(bucket)? else { return Ok(None) };
        Ok(Some(ShareState {
            home: record.info.group,
            share: record.share()?,
            counters: self.counters(bucket)?,
            quota: record.quota,
        }))
    }

    fn slice_page(
        &self,
        bucket: BucketId,
        generation: u64,
        from: &Cursor,
        limit: u32,
    ) -> Result<Option<Page>, StateError> {
        let share = self.share(bucket)?.filter(|share| share.generation == generation).unwrap_or_default();
        let Some(span) = share.keys.spans_of(Holding::Sealed).next() else { return Ok(None) };
        let (mut items, next) = self.items(bucket, &span, from, limit, InlineBytes::Read)?;
        if self.work_record()?.is_none_or(|work| !work.chunks.is_empty()) {
            items.iter_mut().try_for_each(|item| self.add_repairs(item))?;
        }
        items.extend(self.history_handover(bucket)?.filter(|_| next.is_none()));
        let record = self.bucket(bucket)?.ok_or(StateError::MissingRow { table: Table::Buckets })?;
        let counts: Option<CounterRecord> = self.record(Table::Counters, &tables::bucket(bucket))?;
        let handover = Handover {
            span,
            sealed_at: share.sealed_at,
            revision: share.revision,
            versioning: record.versioning,
            receives: record.receives(),
            next_sequence: counts.unwrap_or_default().next_sequence,
            has_transitions: !self.transfers(TransferKind::Transition, Timestamp(0), None, 1)?.is_empty(),
            barriers: self.barriers(bucket)?,
        };
        Ok(Some(Page { from: from.clone(), items, next, handover }))
    }

    /// The undelivered events that may be about the bucket's keys: those here, and those that this group waits for.
    fn barriers(&self, bucket: BucketId) -> Result<Vec<Barrier>, StateError> {
        let rules: Option<Vec<EventRule>> =
            self.record(Table::Outbox, &tables::of_events(tables::EVENT_RULES, bucket))?;
        let queues = self.queues()?;
        let waiting = queues.by_name.into_iter().filter(|(_, queue)| queue.events > 0);
        let own =
            waiting.map(|(queue, state)| Barrier { queue, after: 0, group: self.id, through: state.last });
        let is_used = |barrier: &Barrier| rules.iter().flatten().any(|rule| rule.target == barrier.queue);
        Ok(own.chain(queues.barriers).filter(is_used).collect())
    }

    fn fences(&self, from: PgId) -> Result<RangeAnswer, StateError> {
        let range = KeyRange { from: tables::pg(from), to: None };
        let mut rows =
            self.collect(Table::Fences, &range, FENCES_AT_ONCE + 1, |row, fence: FenceRecord| {
                Some((PgId(u32::from_be_bytes(*row.first_chunk()?)), encode_row(&fence).into()))
            })?;
        let next = if rows.len() > FENCES_AT_ONCE as usize { rows.pop().map(|(pg, _)| pg) } else { None };
        let refused_profiles = self.work_record()?.map(|work| work.refused()).unwrap_or_default();
        Ok(RangeAnswer::Fences(Fences { rows, refused_profiles }, next))
    }

    fn activity(&self) -> Result<Activity, StateError> {
        let slices: SlicesRecord = self.record(Table::Meta, tables::SLICES)?.unwrap_or_default();
        let mut activity = Activity { changes: slices.changes, ..Activity::default() };
        for_each(self.kv, Table::Meta, &KeyRange::prefix(tables::DIRECTORIES), |_, value| {
            activity.has_split_buckets = true;
            activity.is_moving |= !decode::<Directory>(Table::Meta, value)?.is_settled();
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(activity)
    }
}
