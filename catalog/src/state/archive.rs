//! Counts the changes that the metadata archive must bring back, and keeps its record.

use super::{
    StateError, StateMachine,
    apply::{Applied, Apply, Halt},
    listing,
    overlay::Overlay,
    query::Reader,
};
use crate::history::Deletion;
use crate::{
    archive::{Archive, ArchiveState, Changes, Cut, Sizes},
    command::{Command, Done, PartitionCommand, Refusal, SystemCommand},
    notify::NotifyCommand,
    ranges::{HomeCommand, ShareCommand},
    tables::{
        self,
        record::{BucketRecord, CounterRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    BucketId, Bypass, Feature, ListEntry, VersionQuery, WriteCondition,
    service::{BucketInfo, DeleteKey},
};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Begins the names of the settings in which background jobs keep their state.
pub const JOB_RECORD: &str = "job/";
const DELETED_AT_ONCE: u32 = 1000;

impl Apply<'_> {
    /// Whether the archive has to be written for this command. The others are archived along with the next change.
    #[allow(clippy::wildcard_enum_match_arm, reason = "every command is a change unless it is listed")]
    pub(super) fn is_change(&self, command: &Command) -> Result<bool, StateError> {
        Ok(match command {
            Command::System(SystemCommand::PutSetting { name, .. }) => !name.starts_with(JOB_RECORD),
            Command::System(command) => !matches!(command, SystemCommand::AddUsage(..)),
            // The home repeats it with each write epoch.
            Command::Partition(PartitionCommand::Share {
                bucket,
                command: ShareCommand::Update(update) | ShareCommand::UpdateWithHistory(update, _),
            }) => self.share(*bucket)?.is_none_or(|share| share.revision != update.revision),
            Command::Partition(
                PartitionCommand::HoldBlobs { .. }
                | PartitionCommand::GarbageDone { .. }
                | PartitionCommand::QueueGarbage { .. }
                | PartitionCommand::PauseSlices { .. }
                | PartitionCommand::Notify(NotifyCommand::Listen { .. })
                | PartitionCommand::Home { command: HomeCommand::Synced { .. }, .. },
            ) => false,
            Command::Partition(
                PartitionCommand::FillSlots(slots) | PartitionCommand::FillMisplaced(slots),
            ) => slots.iter().any(|slot| slot.fill.bucket != BucketId::ARCHIVE),
            Command::Partition(command) => command.scope().bucket() != Some(BucketId::ARCHIVE),
            _ => false,
        })
    }

    /// After the command, and before its garbage is stored. Garbage is a change because it is freed only once it is archived.
    pub(super) fn count_for_archive(&mut self, command: &Command, is_change: bool) {
        let has_garbage = self.garbage.iter().any(|blob| !blob.id.is_archive());
        if !self.group.has(Feature::MetadataArchive) || !is_change && !has_garbage {
            return;
        }
        if self.changes.count == self.archive.position.map_or(0, |position| position.cut.changes) {
            self.changes.pending_since = self.now();
        }
        self.changes.count += 1;
        if has_garbage {
            self.changes.last_garbage = self.changes.count;
        }
        if let Command::Partition(PartitionCommand::Share { command, .. }) = command {
            self.changes.drops += u64::from(matches!(command, ShareCommand::Drop { .. }));
            if matches!(command, ShareCommand::Take { .. }) {
                self.changes.last_take = self.changes.count;
            }
        }
    }

    pub(super) fn set_archive(&mut self, archive: &Archive) -> Applied {
        if archive.revision.checked_sub(1) != Some(self.archive.revision) {
            return Err(Refusal::Conflict.into());
        }
        let before = self.archive.position.map(|position| position.cut.changes);
        if let Some(position) = archive.position.filter(|position| Some(position.cut.changes) != before) {
            self.changes.pending_since = position.cut.clock;
        }
        self.put_archive(archive.clone());
        Ok(Done::Nothing)
    }

    /// After a restore or a recovery the log continues differently, so the group needs a new lineage.
    pub(super) fn end_archive(&mut self) {
        if self.archive.revision > 0 {
            self.put_archive(self.archive.cleared());
        }
    }

    fn put_archive(&mut self, archive: Archive) {
        self.put(Table::Meta, tables::ARCHIVE.to_vec(), &archive);
        self.archive = archive.into();
    }

    /// Deletes a page of versions, and seals the bucket after the last one. Returns the next page.
    fn empty_bucket(
        &mut self,
        bucket: BucketId,
        query: &VersionQuery,
        retained: Option<Deletion>,
    ) -> Applied<Option<VersionQuery>> {
        if retained.is_none() || self.bucket(bucket)?.is_deleted() {
            self.force_deletion(bucket, retained)?;
        }
        let page = listing::versions(&self.tables, bucket, query)?;
        let keys = page.entries.into_iter().filter_map(|entry| {
            let ListEntry::Object(info) = entry else { return None };
            Some(DeleteKey {
                key: info.key,
                version: Some(info.version_id),
                condition: WriteCondition::default(),
            })
        });
        self.delete_versions(bucket, &Vec::from_iter(keys), "", 0, Bypass::Governance)?;
        self.flush_garbage();
        if page.next.is_none() && retained.is_some() {
            self.force_deletion(bucket, retained)?;
        } else if page.next.is_none() && !self.bucket(bucket)?.is_split() {
            self.seal_bucket(bucket)?;
        }
        Ok(page.next.map(|(key_after, version_after)| VersionQuery {
            key_after,
            version_after,
            ..query.clone()
        }))
    }
}

impl Reader<'_> {
    pub(super) fn archive(&self) -> Result<ArchiveState, StateError> {
        Ok(ArchiveState {
            archive: self.record(Table::Meta, tables::ARCHIVE)?.unwrap_or_default(),
            changes: self.record(Table::Meta, tables::CHANGES)?.unwrap_or_default(),
            clock: self.group()?.clock,
        })
    }
}

impl StateMachine {
    /// As of the last batch, from memory.
    pub fn archive(&self) -> ArchiveState {
        let cached = self.cached();
        ArchiveState {
            archive: Archive::clone(&cached.archive),
            changes: cached.changes,
            clock: cached.group.clock,
        }
    }

    /// The last entry on the drives, after which the log is still needed. `None`: the group has no archive.
    pub fn archived_index(&self) -> Option<u64> {
        let archive = &self.cached().archive;
        (archive.lineage != 0).then_some(archive.tip.index)
    }

    /// The position of the tables, and their state there without its index.
    pub fn cut(&self) -> Result<(Option<Bytes>, Cut), StateError> {
        let snapshot = self.kv.snapshot()?;
        let reader = Reader::new(self.group, &*snapshot);
        let (group, changes) = (reader.group()?, reader.record(Table::Meta, tables::CHANGES)?);
        let Changes { count: changes, drops, .. } = changes.unwrap_or_default();
        let cut = Cut { index: 0, changes, drops, garbage: group.next_garbage, clock: group.clock };
        Ok((snapshot.get(Table::Meta, tables::POSITION)?, cut))
    }

    /// The buckets that have rows here, each with whether it is split.
    pub fn buckets(&self) -> Result<Vec<(BucketInfo, bool)>, StateError> {
        let mut buckets = Vec::new();
        super::for_each(&*self.kv, Table::Buckets, &KeyRange::all(), |_, value| {
            let record: BucketRecord = super::decode(Table::Buckets, value)?;
            let is_split = record.is_split();
            buckets.extend((record.info.id != BucketId::ARCHIVE).then_some((record.info, is_split)));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(buckets)
    }

    /// It reads the counters of all buckets.
    pub fn archive_sizes(&self) -> Result<Sizes, StateError> {
        let mut sizes = Sizes::default();
        super::for_each(&*self.kv, Table::Counters, &KeyRange::all(), |key, value| {
            let counts: CounterRecord = super::decode(Table::Counters, value)?;
            if key == tables::bucket(BucketId::ARCHIVE) {
                sizes.archive = counts.counters.bytes;
            } else {
                sizes.tables += counts.metadata_bytes();
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(sizes)
    }

    /// For a restore: completes the delete of a bucket whose name group 0 has removed.
    pub fn empty_bucket(&self, bucket: BucketId) -> Result<(), StateError> {
        self.finish_delete(bucket, None)
    }

    /// The same for a bucket that group 0 keeps for recovery. Its versions are hidden.
    pub fn retain_bucket(&self, bucket: BucketId, deletion: Deletion) -> Result<(), StateError> {
        self.finish_delete(bucket, Some(deletion))
    }

    fn finish_delete(&self, bucket: BucketId, retained: Option<Deletion>) -> Result<(), StateError> {
        let position = self.position()?.unwrap_or_default();
        let mut next = Some(VersionQuery { max_entries: DELETED_AT_ONCE, ..VersionQuery::default() });
        while let Some(query) = next {
            next = self.change(|cached, recent| {
                let mut apply = Apply::new(self.group, Overlay::new(&*self.kv, &self.gaps), cached, recent);
                let next = match apply.empty_bucket(bucket, &query, retained) {
                    Ok(next) => next,
                    Err(Halt::Refused(_)) => None,
                    Err(Halt::Failed(error)) => return Err(error),
                };
                self.write(apply.finish(&position, cached)?)?;
                Ok(next)
            })?;
        }
        Ok(())
    }
}
