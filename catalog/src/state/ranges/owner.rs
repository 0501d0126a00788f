//! Ownership checks: in the apply of every command, and in the snapshot of every query.

use super::items::rows_in;
use crate::history::HistoryAnswer;
use crate::{
    command::{Command, PartitionCommand, Refusal, Scope},
    encoding::{decode, encode},
    query::{Answer, Query},
    ranges::{
        Holding, KeySpan, Section, Share,
        planted::{Plant, planted},
    },
    state::{
        StateError, StateMachine,
        apply::{Applied, Apply, blobs_of},
        query::Reader,
    },
    tables::{self, record::BucketRecord},
};
use ashlar_kv::{Direction, KeyRange, KvError, KvRead, Table, Visit};
use ashlar_types::{BucketId, ObjectKey, WriteEpoch, service::Quota};
use bytes::Bytes;

/// The tag of the `BucketRecord` field with its [`Share`].
const SHARE: u32 = 7;
/// The tag of the `GroupRecord` field that says that the group has had a share. Without it, an apply reads no row here.
const HAS_SHARES: u32 = 4;

impl BucketRecord {
    pub(in crate::state) fn is_split(&self) -> bool {
        self.kept.has(SHARE)
    }

    pub(in crate::state) fn share(&self) -> Result<Option<Share>, StateError> {
        let field = self.kept.get(SHARE).map(decode).transpose();
        field.map_err(|source| StateError::Row { table: Table::Buckets, source })
    }

    /// The limits for the bucket's rows in this group.
    pub(in crate::state) fn allowed(&self) -> Result<Quota, StateError> {
        if self.quota == Quota::default() || planted(Plant::WholeQuotaEverywhere) {
            return Ok(self.quota);
        }
        Ok(self.share()?.map_or(self.quota, |share| share.allowance.limit(self.quota)))
    }
}

impl Apply<'_> {
    pub(in crate::state) fn may_write(&self, bucket: &BucketRecord, share: &Share, key: &ObjectKey) -> bool {
        let is_held = bucket.recording().is_some_and(|recording| self.now() < recording.held_until)
            && !planted(Plant::SnapshotHoldsNothing);
        share.owns(key.as_str()) && !share.is_closing && !is_held || planted(Plant::WriteWithoutOwner)
    }

    pub(in crate::state) fn reader(&self) -> Reader<'_> {
        Reader::new(self.id, &self.tables)
    }

    fn split_bucket(&self, bucket: BucketId) -> Result<Option<(BucketRecord, Share)>, StateError> {
        let record = if self.group.kept.has(HAS_SHARES) { self.reader().bucket(bucket)? } else { None };
        let Some(record) = record else { return Ok(None) };
        Ok(record.share()?.map(|share| (record, share)))
    }

    pub(in crate::state) fn share(&self, bucket: BucketId) -> Result<Option<Share>, StateError> {
        Ok(self.split_bucket(bucket)?.map(|(_, share)| share))
    }

    pub(super) fn put_share(&mut self, bucket: BucketId, share: &Share) -> Result<(), StateError> {
        let mut record: BucketRecord = self.promised(Table::Buckets, &tables::bucket(bucket))?;
        if !record.is_split() {
            self.group.kept.set(HAS_SHARES);
            self.tables.put(Table::Meta, tables::of_split(tables::SHARES, bucket), Bytes::new());
        }
        record.kept.put(SHARE, encode(share));
        self.put(Table::Buckets, tables::bucket(bucket), &record);
        Ok(())
    }

    /// The oldest write epoch whose shards may still be recorded for the bucket.
    pub(in crate::state) fn floor_of(&self, bucket: BucketId) -> Result<WriteEpoch, StateError> {
        let foreign = self.split_bucket(bucket)?.filter(|(record, _)| record.info.group != self.id);
        Ok(foreign.map_or(self.group.floor(), |(_, share)| share.floor))
    }

    pub(in crate::state) fn check_owner(&self, whole: &Command) -> Applied<()> {
        let Command::Partition(command) = whole else { return Ok(()) };
        match (command.scope(), command.without_cause()) {
            (Scope::Key(bucket, key), _) => {
                let floor = self.check_key(bucket, key)?;
                if blobs_of(whole).any(|blob| blob.write_epoch < floor)
                    && !planted(Plant::ForeignEpochAccepted)
                {
                    return Err(Refusal::Expired.into());
                }
            }
            (_, PartitionCommand::FillSlots(slots) | PartitionCommand::FillMisplaced(slots)) => {
                for slot in slots {
                    self.check_key(slot.fill.bucket, &slot.fill.key)?;
                }
            }
            // Deletes and expiries are checked key by key.
            (_, PartitionCommand::DeleteVersions { .. } | PartitionCommand::DeleteBypassing { .. })
            | (Scope::Group, _) => {}
            (Scope::Keys(bucket) | Scope::Bucket(bucket), _) => {
                if self
                    .share(bucket)?
                    .is_some_and(|share| command.first_erased().is_none_or(|key| !share.owns(key)))
                {
                    return Err(Refusal::NotOwner.into());
                }
            }
        }
        Ok(())
    }

    /// Returns the floor that the home has sent, or 0 if the group's own applies.
    fn check_key(&self, bucket: BucketId, key: &ObjectKey) -> Applied<WriteEpoch> {
        match self.split_bucket(bucket)? {
            Some((record, share)) if !record.sealed && !self.may_write(&record, &share, key) => {
                Err(Refusal::NotOwner.into())
            }
            found => Ok(found.map(|(_, share)| share.floor).unwrap_or_default()),
        }
    }
}

impl Reader<'_> {
    /// `None` also for a deleted bucket, which has no keys left in any group.
    pub(super) fn share(&self, bucket: BucketId) -> Result<Option<Share>, StateError> {
        self.bucket(bucket)?.filter(|record| !record.sealed).map_or(Ok(None), |record| record.share())
    }

    pub(in crate::state) fn owns(&self, bucket: BucketId, key: &ObjectKey) -> Result<bool, StateError> {
        Ok(self.share(bucket)?.is_none_or(|share| share.owns(key.as_str()))
            || planted(Plant::ReadWithoutOwner))
    }

    pub(in crate::state) fn can_answer(&self, query: &Query) -> Result<bool, StateError> {
        match (query.scope(), query) {
            (Scope::Key(bucket, key), _) => self.owns(bucket, key),
            (Scope::Keys(bucket) | Scope::Bucket(bucket), _) => Ok(self.share(bucket)?.is_none()),
            (_, Query::Chunks { rows }) => {
                for rows in rows.chunk_by(|a, b| a.bucket == b.bucket) {
                    let share = self.share(rows[0].bucket)?;
                    if share.is_some_and(|share| rows.iter().any(|row| !share.owns(row.key.as_str()))) {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            // Lifecycle rules must not judge a key by some of its versions.
            (_, Query::KeyVersions { bucket, keys, .. }) => Ok(self.share(*bucket)?.is_none_or(|share| {
                keys.iter().all(|key| share.keys.get(key.as_str()) != Holding::Incoming)
            })),
            (Scope::Group, _) => Ok(true),
        }
    }

    pub(in crate::state) fn of_share(
        &self,
        state: &StateMachine,
        bucket: BucketId,
        from: &str,
        query: &Query,
    ) -> Result<Answer, StateError> {
        let Some(share) = self.share(bucket)? else { return Ok(Answer::NotOwner) };
        match query.scope() {
            Scope::Keys(_) if share.owns(from) => {
                let clipped = Clipped { below: self.kv, bucket, span: share.keys.rest(from) };
                let page = Reader::new(self.id, &clipped).answer_here(state, query)?;
                // Without a page, the listing must not continue in the next range.
                let is_refusal = matches!(
                    page,
                    Answer::NoSuchBucket
                        | Answer::History(HistoryAnswer::Refused(_) | HistoryAnswer::NotYet(..))
                );
                Ok(if is_refusal { page } else { Answer::Clipped(Box::new(page), clipped.span.end) })
            }
            Scope::Key(_, key) if share.owns(key.as_str()) => self.answer_here(state, query),
            Scope::Bucket(_) => self.answer_here(state, query),
            Scope::Key(..) | Scope::Keys(_) | Scope::Group => self.answer(state, query),
        }
    }
}

/// A view for listings, whose scans see only the keys of a span.
struct Clipped<'a> {
    below: &'a dyn KvRead,
    bucket: BucketId,
    span: KeySpan,
}

impl Clipped<'_> {
    fn clip(&self, table: Table, range: &KeyRange) -> Option<KeyRange> {
        // The keys of `Uploads`, `Changes` and `Hidden` begin like those of `Versions`.
        let section = if table == Table::Current { Section::Current } else { Section::Versions };
        let KeyRange { from, to } = rows_in(section, self.bucket, &self.span);
        let clipped =
            KeyRange { from: from.max(range.from.clone()), to: to.into_iter().chain(range.to.clone()).min() };
        (!clipped.is_empty()).then_some(clipped)
    }
}

impl KvRead for Clipped<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.below.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), KvError> {
        self.clip(table, range).map_or(Ok(()), |range| self.below.scan(table, &range, direction, visit))
    }

    fn scan_bounded(
        &self,
        table: Table,
        range: &KeyRange,
        patience: &mut u32,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Bytes>, KvError> {
        self.clip(table, range)
            .map_or(Ok(None), |range| self.below.scan_bounded(table, &range, patience, visit))
    }
}
