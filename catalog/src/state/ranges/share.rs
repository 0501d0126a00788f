//! The commands that change one group's share of a bucket.

use super::items::{InlineBytes, blob_ids};
use crate::{
    command::{Done, FencePg, Refusal, SupersededSlot},
    notify::Barrier,
    ranges::{
        Allowance, Cursor, Fences, Handover, Holding, KeySpan, Obstacle, Page, RangeDone, Share,
        ShareCommand,
        planted::{Plant, planted},
    },
    state::{
        StateError,
        apply::{Applied, Apply},
        decode,
    },
    tables::{
        self,
        record::{BucketRecord, FenceRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{BucketId, Timestamp, Versioning, service::Quota};

pub(super) fn ensure(holds: bool) -> Applied<()> {
    if holds { Ok(()) } else { Err(Refusal::Conflict.into()) }
}

/// Whether a command of this slice or check may still be applied.
fn is_current(share: &Share, generation: u64) -> bool {
    !share.is_unchecked && generation >= share.generation.max(share.check)
}

impl Apply<'_> {
    pub(in crate::state) fn share_command(&mut self, bucket: BucketId, command: &ShareCommand) -> Applied {
        match *command {
            ShareCommand::Update(ref update) => self.update_share(update, None),
            ShareCommand::UpdateWithHistory(ref update, ref history) => {
                self.update_share(update, Some(history))
            }
            ShareCommand::AddFences(ref fences) => self.add_fences(fences),
            ShareCommand::Purge { limit } => self.purge_share(bucket, limit),
            ShareCommand::Seal { generation, ref span, not_after } => {
                self.with_share(bucket, |apply, _, share| {
                    ensure(is_current(share, generation))?;
                    if generation > share.generation {
                        (share.generation, share.sealed_at) = (generation, apply.now());
                        share.declined = apply.obstacle(bucket, share, span, not_after)?;
                        if share.declined.is_none() {
                            share.keys.set(span, Holding::Sealed);
                        }
                    }
                    Ok(Done::Range(RangeDone::Sealed(share.declined.map_or(Ok(()), Err))))
                })
            }
            ShareCommand::Take { generation, ref page } => {
                self.with_share(bucket, |apply, record, share| apply.take(record, share, generation, page))
            }
            ShareCommand::Drop { generation, limit } => self.with_share(bucket, |apply, record, share| {
                ensure(is_current(share, generation) && generation == share.generation)?;
                apply.drop_stale(record, share, limit)
            }),
            ShareCommand::Freeze { round, quota_revision } => self.with_share(bucket, |apply, _, share| {
                ensure(
                    round >= share.allowance.round
                        && quota_revision == share.quota_revision
                        && !share.is_unchecked,
                )?;
                if round > share.allowance.round {
                    let base = apply.counters(bucket)?.counters.into();
                    share.allowance = Allowance { round, base, extra: Quota::default() };
                }
                Ok(Done::Range(RangeDone::Usage(share.allowance.base)))
            }),
            ShareCommand::Grant { round, quota_revision, extra } => self.with_share(bucket, |_, _, share| {
                ensure(round == share.allowance.round && quota_revision == share.quota_revision)?;
                // A repetition must not restore what a slice has taken along since.
                if share.allowance.extra == Quota::default() {
                    share.allowance.extra = extra;
                }
                Ok(Done::Nothing)
            }),
            ShareCommand::Inspect { generation } => self.with_share(bucket, |_, _, share| {
                ensure(generation >= share.check && generation > share.generation)?;
                share.check = generation;
                Ok(Done::Range(RangeDone::Share(Box::new(share.clone()))))
            }),
            ShareCommand::Assign { generation, ref owned } => self.with_share(bucket, |apply, _, share| {
                ensure(generation == share.check)?;
                if generation > share.generation {
                    apply.limit_history(bucket, share, owned)?;
                    assign(share, generation, owned);
                }
                Ok(Done::Nothing)
            }),
        }
    }

    fn with_share(
        &mut self,
        bucket: BucketId,
        change: impl FnOnce(&mut Self, &BucketRecord, &mut Share) -> Applied,
    ) -> Applied {
        let record = self.unsealed_bucket(bucket)?;
        let mut share = record.share()?.ok_or(Refusal::NoSuchBucket)?;
        let done = change(self, &record, &mut share)?;
        self.put_share(bucket, &share)?;
        Ok(done)
    }

    /// Before a check gives the share these keys.
    fn limit_history(
        &mut self,
        bucket: BucketId,
        share: &Share,
        owned: &[KeySpan],
    ) -> Result<(), StateError> {
        let is_assigned = |span| owned.iter().any(|owned| !owned.intersection(&span).is_empty());
        // A lost range that continues empty has no past.
        if share
            .keys
            .iter()
            .any(|(span, is)| !matches!(is, Holding::Owned | Holding::Sealed) && is_assigned(span))
        {
            self.take_coverage(bucket, share, &[])?;
        }
        if share.keys.spans_of(Holding::Sealed).any(is_assigned) {
            self.add_gap(bucket, share.sealed_at)?;
        }
        Ok(())
    }

    fn purge_share(&mut self, bucket: BucketId, limit: u32) -> Applied {
        if let Some(record) = self.reader().bucket(bucket)? {
            // A recovered home may not know of versions that are here.
            ensure(record.info.group != self.id && self.counters(bucket)?.counters.versions() == 0)?;
            // A recovered member may have half a slice of history, whose blobs belong to another group.
            if let Some(mut share) =
                record.share()?.filter(|share| record.recording().is_some() && !share.is_settled())
            {
                let (owned, generation) =
                    (Vec::from_iter(share.keys.spans_of(Holding::Owned)), share.generation);
                assign(&mut share, generation, &owned);
                self.drop_stale(&record, &mut share, limit)?;
                self.put_share(bucket, &share)?;
                return Ok(Done::Purged { more: true });
            }
            self.put_sealed(record, true)?;
        }
        self.purge_bucket(bucket, limit)
    }

    fn obstacle(
        &self,
        bucket: BucketId,
        share: &Share,
        span: &KeySpan,
        not_after: Timestamp,
    ) -> Result<Option<Obstacle>, StateError> {
        Ok(if !share.keys.is_all(span, Holding::Owned) {
            Some(Obstacle::NotOwned)
        } else if !self.work.as_ref().is_some_and(|work| work.summary().walked) {
            Some(Obstacle::NotScanned)
        } else if self.now() > not_after {
            Some(Obstacle::ClockAhead)
        } else {
            self.has_old_copies(bucket, span)?.then_some(Obstacle::OldCopies)
        })
    }

    /// In the target, a slot could return to a drive from which this group's garbage collection then deletes its shard.
    fn has_old_copies(&self, bucket: BucketId, span: &KeySpan) -> Result<bool, StateError> {
        if self.work.as_ref().is_some_and(|work| work.garbage_rows == 0)
            || self.keys(Table::Left, &KeyRange::all(), 1)?.is_empty()
            || planted(Plant::OldCopiesIgnored)
        {
            return Ok(false);
        }
        let (items, next) =
            self.reader().items(bucket, span, &Cursor::default(), u32::MAX, InlineBytes::Skip)?;
        for item in &items {
            for blob in blob_ids(item)? {
                if !self.keys(Table::Left, &KeyRange::prefix(&tables::shards_of(blob)), 1)?.is_empty() {
                    return Ok(true);
                }
            }
        }
        // A key with more rows than one apply may read waits until the group has no old copies at all.
        Ok(next.is_some())
    }

    fn take(&mut self, record: &BucketRecord, share: &mut Share, generation: u64, page: &Page) -> Applied {
        let (bucket, from) = (record.info.id, &page.handover);
        ensure(is_current(share, generation) || planted(Plant::LateTakeApplied))?;
        if generation != share.generation {
            ensure(share.keys.is_all(&from.span, Holding::Absent))?;
            (share.generation, share.cursor) = (generation, Cursor::default());
            share.keys.set(&from.span, Holding::Incoming);
        }
        if share.keys.has(Holding::Incoming) && share.cursor == page.from {
            if self.now() <= from.sealed_at && !planted(Plant::ClockStaysBehind)
                || share.revision < from.revision && !planted(Plant::SettingsStayBehind)
            {
                return Err(Refusal::Retry.into());
            }
            self.match_layout(record.clone(), from);
            let mut counts = self.counters(bucket)?;
            for item in &page.items {
                let added = self.take_item(record, item, from)?;
                counts.count_history(item.history_usage()?, u64::saturating_add);
                if !planted(Plant::CountersStayBehind) {
                    counts.counters = counts.counters.combine(added, u64::saturating_add);
                }
                share.allowance.base = share.allowance.base.plus(added.into());
            }
            if !planted(Plant::SequenceStaysBehind) {
                counts.next_sequence = counts.next_sequence.max(from.next_sequence);
            }
            self.put_counters(bucket, &counts);
            share.cursor = page.next.clone().unwrap_or_default();
            self.take_changes(bucket, &page.items)?;
            if page.next.is_none() {
                self.take_coverage(bucket, share, &page.items)?;
                share.keys.set(&from.span, Holding::Owned);
                self.add_barriers(&from.barriers)?;
            }
        }
        Ok(Done::Range(RangeDone::Taken(share.keys.has(Holding::Incoming).then(|| share.cursor.clone()))))
    }

    fn match_layout(&mut self, mut record: BucketRecord, source: &Handover) {
        if record.versioning == Versioning::Unversioned {
            record.versioning = source.versioning;
        }
        if source.receives {
            record.set_receives();
        }
        self.put(Table::Buckets, tables::bucket(record.info.id), &record);
    }

    fn add_barriers(&mut self, barriers: &[Barrier]) -> Result<(), StateError> {
        if barriers.is_empty() || planted(Plant::EventsOvertake) {
            return Ok(());
        }
        let mut queues = self.queues()?;
        for new in barriers.iter().filter(|barrier| barrier.group != self.id) {
            let (last, is_same) =
                (queues.last, |old: &Barrier| (&old.queue, old.group) == (&new.queue, new.group));
            if !queues.barriers.iter().any(|old| is_same(old) && old.through >= new.through) {
                queues.barriers.retain(|old| !is_same(old) || old.after < last);
                queues.barriers.push(Barrier { after: last, ..new.clone() });
            }
        }
        self.put_queues(queues);
        Ok(())
    }

    fn drop_stale(&mut self, record: &BucketRecord, share: &mut Share, limit: u32) -> Applied {
        for sealed in Vec::from_iter(share.keys.spans_of(Holding::Sealed)) {
            share.keys.set(&sealed, Holding::Stale);
        }
        let (bucket, first) = (record.info.id, share.keys.spans_of(Holding::Stale).next());
        if let Some(span) = first {
            let (items, next) =
                self.reader().items(bucket, &span, &share.cursor, limit, InlineBytes::Skip)?;
            let mut counts = self.counters(bucket)?;
            for item in &items {
                let removed = self.drop_item(record, item)?;
                counts.count_history(item.history_usage()?, u64::saturating_sub);
                counts.counters = counts.counters.combine(removed, u64::saturating_sub);
                share.allowance.release(removed.into());
            }
            self.put_counters(bucket, &counts);
            if next.is_none() {
                share.keys.set(&span, Holding::Absent);
            }
            share.cursor = next.unwrap_or_default();
        }
        Ok(Done::Purged { more: share.keys.has(Holding::Stale) })
    }

    /// A write that began before this group was opened can reach it through the bucket's home.
    fn add_fences(&mut self, fences: &Fences) -> Applied {
        for profile in &fences.refused_profiles {
            self.refuse_profile(*profile)?;
        }
        for (pg, row) in &fences.rows {
            let FenceRecord { quorum, superseded, .. } = decode(Table::Fences, row)?;
            for old in superseded {
                let superseded = vec![SupersededSlot { slot: old.slot, drive: old.drive }];
                self.fence_pg(&FencePg { pg: *pg, interval: old.since, quorum, superseded })?;
            }
        }
        Ok(Done::Nothing)
    }
}

fn assign(share: &mut Share, generation: u64, owned: &[KeySpan]) {
    for (span, _) in share.keys.clone().iter().filter(|(_, holding)| *holding != Holding::Absent) {
        share.keys.set(&span, Holding::Stale);
    }
    owned.iter().for_each(|span| share.keys.set(span, Holding::Owned));
    (share.generation, share.cursor, share.is_unchecked) = (generation, Cursor::default(), false);
    share.allowance = Allowance { round: generation, ..Allowance::default() };
}
