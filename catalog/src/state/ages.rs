//! Rows by age, for versions that expire: each leads in `Due` from a time to a version that has been as it is since then.
//!
//! Only buckets with rules have such rows. Each version has one, which follows from its own row: so it goes with the version, and
//! nothing is crawled to find what is due. What age alone does not tell has rows of its own: keys that are to be looked at again
//! because their tags, their lock or their last delete marker changed.
//!
//! ```text
//! no rows -Keep until nothing is left-> a row for each version -Drop until nothing is left-> no rows
//! ```
//! Invariant (`verify` checks it in tests): once `Keep` has come to its end, versions and rows match.

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    decode, for_each,
    put::KeyContext,
    query::{Reader, rows_max},
    transfers::Located,
};
use crate::{
    command::{
        AgeStep, Done, Expired, Expiry, Looked, Refusal, SeenKey, Transfer, TransferKind, fingerprint,
    },
    encoding::{decode as decode_field, encode},
    query::{AgedKeys, Ages, AgesState, Aging, AgingVersion, KeyVersions},
    ranges::Holding,
    tables::{
        self,
        record::{BucketRecord, VersionRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    Archived, BucketId, Bypass, ObjectKey, Sequence, Timestamp, Versioning, WriteCondition, event::EventName,
    service::Deleted,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;

/// Tag of the field of a [`BucketRecord`] with its [`AgesRecord`].
const AGES: u32 = 1;
/// Versions of one key that an answer has at most.
const VERSIONS_MAX: usize = 100;
/// A key is looked at again after this time if a legal hold, which has no end of its own, keeps its version.
const LOCKED_AGAIN_MS: u64 = 24 * 3600 * 1000;

/// How far the rows of a bucket are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AgesRecord {
    pub(super) rows: AgeRows,
    looked: Option<Looked>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum AgeRows {
    /// Those of `Current`, and then of `Versions`, before this row have theirs, and all that were written since it began.
    Growing {
        noncurrent: bool,
        from: Vec<u8>,
        versions: u64,
    },
    Whole,
    Going,
}

impl BucketRecord {
    pub(super) fn ages(&self) -> Result<Option<AgesRecord>, StateError> {
        let field = self.kept.get(AGES).map(decode_field).transpose();
        field.map_err(|source| StateError::Row { table: Table::Buckets, source })
    }

    fn set_ages(&mut self, ages: &AgesRecord) {
        self.kept.put(AGES, encode(ages));
    }

    /// Whether its versions get rows.
    pub(super) fn keeps_ages(&self) -> Result<bool, StateError> {
        Ok(self.ages()?.is_some_and(|ages| ages.rows != AgeRows::Going))
    }
}

impl VersionRecord {
    /// From when the version is what it is.
    pub(super) fn since(&self) -> Timestamp {
        self.noncurrent_since.unwrap_or(self.last_modified)
    }
}

impl Apply<'_> {
    pub(super) fn age(&mut self, bucket: BucketId, step: &AgeStep) -> Applied {
        match step {
            AgeStep::Keep { limit } => self.keep_ages(bucket, rows_max(*limit)),
            AgeStep::Drop { limit } => {
                let mut record = self.open_bucket(bucket)?;
                if let Some(ages) = record.ages()? {
                    record.set_ages(&AgesRecord { rows: AgeRows::Going, ..ages });
                }
                let more = self.drop_ages(bucket, rows_max(*limit))?;
                if !more {
                    record.kept.remove(AGES);
                }
                self.put(Table::Buckets, tables::bucket(bucket), &record);
                Ok(Done::Purged { more })
            }
            AgeStep::Looked(looked) => {
                let mut record = self.open_bucket(bucket)?;
                if let Some(ages) = record.ages()? {
                    record.set_ages(&AgesRecord { looked: Some(*looked), ..ages });
                    self.put(Table::Buckets, tables::bucket(bucket), &record);
                }
                Ok(Done::Nothing)
            }
            AgeStep::Expire { versions, looked, salt } => self.expire(bucket, versions, looked, *salt),
            AgeStep::ExpireSeen { keys, salt } => self.expire_seen(bucket, keys, *salt),
        }
    }

    fn keep_ages(&mut self, bucket: BucketId, limit: usize) -> Applied {
        let mut record = self.open_bucket(bucket)?;
        let mut ages = record.ages()?;
        if ages.as_ref().is_some_and(|ages| ages.rows == AgeRows::Going) {
            // Versions that changed meanwhile have left theirs behind.
            if self.drop_ages(bucket, limit)? {
                return Ok(Done::Purged { more: true });
            }
            ages = None;
        }
        let begin = || AgeRows::Growing { noncurrent: false, from: tables::bucket(bucket), versions: 0 };
        let mut ages = ages.unwrap_or_else(|| AgesRecord { rows: begin(), looked: None });
        if let AgeRows::Growing { noncurrent, from, versions } = &mut ages.rows {
            let table = if *noncurrent { Table::Versions } else { Table::Current };
            let range = KeyRange { from: from.clone(), to: KeyRange::prefix(&tables::bucket(bucket)).to };
            let (mut rows, mut last) = (Vec::new(), None);
            for_each(&self.tables, table, &range, |row, value| {
                let version: VersionRecord = decode(table, value)?;
                let key = match *noncurrent {
                    true => tables::parse_escaped(row).map(|(key, _)| key),
                    false => tables::parse_object(row),
                };
                let key = key.ok_or(StateError::Key { table })?;
                rows.push(tables::aged(bucket, version.since(), &key, version.sequence));
                last = Some(row.to_vec());
                Ok(if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            })?;
            *versions += rows.len() as u64;
            let is_over = rows.len() < limit;
            for row in rows {
                self.tables.put(Table::Due, row, Bytes::new());
            }
            match last {
                _ if is_over && *noncurrent => ages.rows = AgeRows::Whole,
                _ if is_over => (*noncurrent, *from) = (true, tables::bucket(bucket)),
                Some(mut last) => {
                    last.push(0);
                    *from = last;
                }
                None => {}
            }
        }
        let more = ages.rows != AgeRows::Whole;
        record.set_ages(&ages);
        self.put(Table::Buckets, tables::bucket(bucket), &record);
        Ok(Done::Purged { more })
    }

    /// Whether there are more.
    pub(super) fn drop_ages(&mut self, bucket: BucketId, limit: usize) -> Result<bool, StateError> {
        let mut left = limit;
        for kind in [tables::DUE_AGED, tables::DUE_AWAITED] {
            let rows = self.keys(Table::Due, &KeyRange::prefix(&tables::timed_of(kind, bucket)), left)?;
            left -= rows.len();
            for row in rows {
                self.remove(Table::Due, row);
            }
        }
        Ok(left == 0)
    }

    /// A version that is from now on what its row says.
    pub(super) fn put_age(&mut self, place: &KeyContext<'_>, version: &VersionRecord) {
        if place.keeps_ages {
            let row = tables::aged(place.bucket, version.since(), place.key, version.sequence);
            self.tables.put(Table::Due, row, Bytes::new());
        }
    }

    /// Before a version goes, or is changed.
    pub(super) fn remove_age(&mut self, place: &KeyContext<'_>, version: &VersionRecord) {
        if place.keeps_ages {
            self.remove(Table::Due, tables::aged(place.bucket, version.since(), place.key, version.sequence));
        }
    }

    /// The key is to be looked at, whatever the age of its versions.
    pub(super) fn look_again(&mut self, bucket: BucketId, from: Timestamp, key: &ObjectKey) {
        self.tables.put(Table::Due, tables::awaited(bucket, from, key), Bytes::new());
    }

    /// A delete marker that has lost the last version behind it may be over.
    pub(super) fn look_at_lone_marker(&mut self, place: &KeyContext<'_>) -> Applied<()> {
        if place.keeps_ages
            && self.is_alone(place)?
            && self
                .newest_noncurrent(place.bucket, place.key)?
                .is_some_and(|newest| newest.is_delete_marker())
        {
            self.look_again(place.bucket, self.now(), place.key);
        }
        Ok(())
    }

    /// Whether the key has one row of `Versions`, and none of `Current`.
    fn is_alone(&self, place: &KeyContext<'_>) -> Applied<bool> {
        let versions = KeyRange::prefix(&tables::escaped(place.bucket, place.key));
        Ok(self.keys(Table::Versions, &versions, 2)?.len() == 1
            && self.current(place.bucket, place.key)?.is_none())
    }

    fn expire(
        &mut self,
        bucket: BucketId,
        versions: &[Expiry],
        looked: &[(Timestamp, ObjectKey)],
        salt: u128,
    ) -> Applied {
        let record = self.open_bucket(bucket)?;
        for (from, key) in looked {
            self.remove(Table::Due, tables::awaited(bucket, *from, key));
        }
        let results = versions.iter().map(|expiry| self.expire_one(bucket, &record, expiry, salt));
        Ok(Done::Deleted(results.collect::<Applied<_>>()?))
    }

    fn expire_seen(&mut self, bucket: BucketId, keys: &[SeenKey], salt: u128) -> Applied {
        let record = self.open_bucket(bucket)?;
        let mut results = Vec::new();
        for seen in keys {
            // All are compared first: expiring one version changes others of its key.
            for (version, is_unchanged) in seen.versions.iter().zip(self.unchanged(bucket, seen)?) {
                if is_unchanged {
                    let (key, what) = (seen.key.clone(), version.what.clone());
                    let expiry = Expiry { key, sequence: version.sequence, due: version.due, what };
                    results.push(self.expire_one(bucket, &record, &expiry, salt)?);
                    continue;
                }
                if record.keeps_ages()? {
                    self.look_again(bucket, self.now(), &seen.key);
                }
                results.push(Err(Refusal::Conflict));
            }
        }
        Ok(Done::Deleted(results))
    }

    /// For each version, whether it and the newer versions that the rules counted are as the rules saw them.
    fn unchanged(&self, bucket: BucketId, seen: &SeenKey) -> Applied<Vec<bool>> {
        let noncurrent = |sequence| {
            self.record::<VersionRecord>(Table::Versions, &tables::version(bucket, &seen.key, sequence))
        };
        let mut newest_missing = None;
        for kept in &seen.kept {
            if noncurrent(*kept)?.is_none() {
                newest_missing = newest_missing.max(Some(*kept));
            }
        }
        let current = self.current(bucket, &seen.key)?;
        let mut unchanged = Vec::with_capacity(seen.versions.len());
        for version in &seen.versions {
            let found = match current.clone().filter(|current| current.sequence == version.sequence) {
                Some(current) => Some(current),
                None => noncurrent(version.sequence)?,
            };
            let is_same =
                found.is_some_and(|found| fingerprint(&AgingVersion::from(found)) == version.fingerprint);
            unchanged.push(is_same && newest_missing.is_none_or(|missing| missing < version.sequence));
        }
        Ok(unchanged)
    }

    /// The refusal of one version leaves the others of its command.
    fn expire_one(
        &mut self,
        bucket: BucketId,
        record: &BucketRecord,
        expiry: &Expiry,
        salt: u128,
    ) -> Applied<Result<Deleted, Refusal>> {
        if let Some(share) = record.share()?.filter(|share| !self.may_write(record, share, &expiry.key)) {
            if share.keys.get(expiry.key.as_str()) != Holding::Absent && record.keeps_ages()? {
                self.look_again(bucket, self.now(), &expiry.key);
            }
            return Ok(Err(Refusal::NotOwner));
        }
        let mut place = self.place(bucket, record, &expiry.key)?;
        place.expires = true;
        match self.expire_version(&mut place, expiry, &record.info.owner, salt) {
            Ok(deleted) => {
                self.put_counters(bucket, &place.counts);
                Ok(Ok(deleted))
            }
            Err(Halt::Refused(refusal)) => Ok(Err(refusal)),
            Err(failed) => Err(failed),
        }
    }

    fn expire_version(
        &mut self,
        place: &mut KeyContext<'_>,
        expiry: &Expiry,
        owner: &str,
        salt: u128,
    ) -> Applied<Deleted> {
        let Expiry { key, sequence, due, what } = expiry;
        let found = match what {
            Expired::Latest => {
                self.current(place.bucket, key)?.filter(|current| current.sequence == *sequence)
            }
            Expired::Version => {
                self.record(Table::Versions, &tables::version(place.bucket, key, *sequence))?
            }
            Expired::Class(class) | Expired::Transition(class) => {
                return self.set_class(place, expiry, class);
            }
        };
        let Some(found) = found.filter(|_| *due <= self.now()) else {
            return Err(Refusal::NoSuchVersion.into());
        };
        let done = match what {
            _ if self.awaits_replication(place, &found)? => Err(Refusal::Locked.into()),
            Expired::Latest => self.delete_latest(place, &WriteCondition::default(), owner, salt),
            Expired::Version | Expired::Class(_) | Expired::Transition(_) => {
                self.expire_noncurrent(place, &found)
            }
        };
        if let Err(Halt::Refused(Refusal::Locked)) = &done
            && place.keeps_ages
        {
            let retention = found.object().and_then(|object| object.metadata.lock.retention_at(self.now()));
            let until = retention.map(|retention| retention.until).filter(|until| *until > self.now());
            let again = until.unwrap_or(Timestamp(self.now().0.saturating_add(LOCKED_AGAIN_MS)));
            self.look_again(place.bucket, again, key);
        }
        done
    }

    fn set_class(&mut self, place: &KeyContext<'_>, expiry: &Expiry, class: &str) -> Applied<Deleted> {
        let (bucket, key, sequence) = (place.bucket, expiry.key.clone(), expiry.sequence);
        let found = Located::find(&self.tables, bucket, &key, sequence)?;
        let mut found = found
            .filter(|found| !found.is_hidden() && expiry.due <= self.now())
            .ok_or(Refusal::NoSuchVersion)?;
        let deleted =
            Deleted { key: key.clone(), version_id: Some(found.record.version_id), delete_marker: None };
        let metadata = &mut found.object.metadata;
        metadata.storage_class = Some(class.to_owned());
        if matches!(expiry.what, Expired::Transition(_)) {
            if metadata.class().can_archive() {
                metadata.archived.get_or_insert(Archived::Stored);
            }
            self.queue_transfer(&Transfer {
                kind: TransferKind::Transition,
                due: self.now(),
                bucket,
                key,
                sequence,
            });
        }
        let changed = found.write(&mut self.tables);
        self.notify_of(place, EventName::Transition, &changed)?;
        Ok(deleted)
    }

    fn expire_noncurrent(&mut self, place: &mut KeyContext<'_>, found: &VersionRecord) -> Applied<Deleted> {
        if found.noncurrent_since.is_none() && !self.is_alone(place)? {
            return Err(Refusal::NoSuchVersion.into());
        }
        // A lone marker still hides the older versions that are on their way here.
        let is_young = self.now().0 < found.last_modified.0.saturating_add(super::arrival::DELETED_KEPT_MS);
        if found.noncurrent_since.is_none() && place.receives && self.verifies() && is_young {
            return Err(Refusal::Locked.into());
        }
        self.check_unlocked(found, Bypass::Nothing)?;
        place.change = crate::history::ChangeKind::VersionDeleted;
        self.drop_noncurrent(place, found)?;
        self.notify_of(place, EventName::Delete, found)?;
        let delete_marker = found.is_delete_marker().then_some(found.version_id);
        Ok(Deleted { key: place.key.clone(), version_id: Some(found.version_id), delete_marker })
    }
}

impl Reader<'_> {
    pub(super) fn ages(&self, bucket: BucketId) -> Result<Option<AgesState>, StateError> {
        let Some(record) = self.bucket(bucket)? else { return Ok(None) };
        let ages = record.ages()?;
        let rows = match ages.as_ref().map(|ages| &ages.rows) {
            None => Ages::None,
            Some(AgeRows::Growing { versions, .. }) => Ages::Growing { versions: *versions },
            Some(AgeRows::Whole) => Ages::Whole,
            Some(AgeRows::Going) => Ages::Going,
        };
        Ok(Some(AgesState { rows, looked: ages.and_then(|ages| ages.looked) }))
    }

    /// Keys with a row from `after`, or the time, on and not after `until`.
    pub(super) fn aged(&self, bucket: BucketId, aged: &Aging, limit: u32) -> Result<AgedKeys, StateError> {
        let kind = if aged.awaited { tables::DUE_AWAITED } else { tables::DUE_AGED };
        let from = aged.after.clone().unwrap_or_else(|| tables::timed(kind, bucket, aged.from));
        let to = match aged.until.0.checked_add(1) {
            Some(end) => Some(tables::timed(kind, bucket, Timestamp(end))),
            None => KeyRange::prefix(&tables::timed_of(kind, bucket)).to,
        };
        let (limit, mut page) = (rows_max(limit), AgedKeys::default());
        for_each(self.kv, Table::Due, &KeyRange { from, to }, |row, _| {
            if page.keys.len() == limit {
                page.next = Some(row.to_vec());
                return Ok(ControlFlow::Break(()));
            }
            page.keys.push(tables::parse_timed(row).ok_or(StateError::Key { table: Table::Due })?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(page)
    }

    pub(super) fn versions_of_keys(
        &self,
        bucket: BucketId,
        keys: &[ObjectKey],
        before: Option<Sequence>,
    ) -> Result<Vec<KeyVersions>, StateError> {
        let versioning = self.bucket(bucket)?.map_or(Versioning::Unversioned, |record| record.versioning);
        keys.iter().map(|key| self.key_versions(bucket, versioning, key, before)).collect()
    }

    /// The versions of a key before one, the newest first.
    fn key_versions(
        &self,
        bucket: BucketId,
        versioning: Versioning,
        key: &ObjectKey,
        before: Option<Sequence>,
    ) -> Result<KeyVersions, StateError> {
        let mut found = KeyVersions::default();
        if before.is_none() {
            let current: Option<VersionRecord> = self.record(Table::Current, &tables::object(bucket, key))?;
            found.versions.extend(current.map(Into::into));
        }
        // A scan costs several times a lookup, also where it finds nothing.
        if versioning == Versioning::Unversioned {
            return Ok(found);
        }
        let mut range = KeyRange::prefix(&tables::escaped(bucket, key));
        if let Some(before) = before {
            range.from = tables::version(bucket, key, before);
            range.from.push(0);
        }
        for_each(self.kv, Table::Versions, &range, |_, value| {
            if found.versions.len() >= VERSIONS_MAX {
                found.more = true;
                return Ok(ControlFlow::Break(()));
            }
            found.versions.push(decode::<VersionRecord>(Table::Versions, value)?.into());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }
}
