//! One entry: recognises retries, dispatches, collects garbage, forgets what is old.

use super::{
    Cached, StateError, decode,
    digest::{Digests, Marked},
    for_each,
    overlay::Overlay,
    recent::Recent,
    record,
};
use crate::{
    archive::{Archive, Changes},
    command::{Command, Done, Entry, Outcome, PartitionCommand, Refusal, SystemCommand},
    encoding::{Row, encode_row},
    notify::Target,
    planted::{Plant, planted},
    ranges::planted as ranges,
    tables::{
        self,
        record::{BucketRecord, CounterRecord, GroupRecord, OutcomeRecord, WorkRecord},
    },
};
use ashlar_kv::{Batch, KeyRange, KvError, Table};
use ashlar_placement::ClusterMap;
use ashlar_runtime::sync::Arc;
use ashlar_types::{
    Blob, BucketId, Bypass, FEATURE_LEVEL, Feature, GroupId, RequestId, Timestamp, WriteEpoch, event::Cause,
    service::Quota,
};
use std::ops::ControlFlow;

/// Rows forgotten with each entry: more than an entry makes, so that they never pile up.
const PRUNED_PER_ENTRY: usize = 4;
/// And when the floor moves.
const PRUNED_PER_EPOCH: usize = 1000;

/// Of the bug that keeps only so many.
const OUTCOMES_KEPT: usize = 32;

/// Applies entries to an overlay.
pub(super) struct Apply<'a> {
    pub(super) id: GroupId,
    pub(super) tables: Overlay<'a>,
    pub(super) group: GroupRecord,
    /// There from feature level 2 on.
    pub(super) work: Option<WorkRecord>,
    /// The cluster map, if it was changed.
    pub(super) map: Option<ClusterMap>,
    pub(super) archive: Arc<Archive>,
    pub(super) changes: Changes,
    /// Of the tables below the overlay.
    digests: Digests,
    /// The last one.
    mark: Option<Marked>,
    /// What the present entry made garbage.
    pub(super) garbage: Vec<Blob>,
    /// The request that caused the present entry.
    pub(super) cause: Option<std::sync::Arc<Cause>>,
    recent: &'a mut Recent,
}

/// Why a command ends without being done.
pub(super) enum Halt {
    Refused(Refusal),
    Failed(StateError),
}

impl From<Refusal> for Halt {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<KvError> for Halt {
    fn from(error: KvError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<StateError> for Halt {
    fn from(error: StateError) -> Self {
        Self::Failed(error)
    }
}

pub(super) type Applied<T = Done> = Result<T, Halt>;

impl<'a> Apply<'a> {
    pub(super) fn new(id: GroupId, tables: Overlay<'a>, cached: &Cached, recent: &'a mut Recent) -> Self {
        let Cached { group, work, map: _, digests, mark, archive, changes } = cached.clone();
        let (map, garbage, cause) = Default::default();
        Self { id, tables, group, work, map, archive, changes, digests, mark, garbage, cause, recent }
    }

    /// The changes, as one batch, with the position they lead to; and what is cached of them.
    pub(super) fn finish(mut self, position: &[u8], cached: &mut Cached) -> Result<Batch, StateError> {
        self.put_held();
        self.tables.put(Table::Meta, tables::POSITION.to_vec(), position.to_vec());
        let (mut batch, digests) = self.tables.into_batch(&self.digests)?;
        batch.put(Table::Meta, tables::DIGESTS, encode_row(&digests));
        let map = self.map.map(Arc::new).or_else(|| cached.map.take());
        let (group, work, mark, archive, changes) =
            (self.group, self.work, self.mark, self.archive, self.changes);
        *cached = Cached { group, work, map, digests, mark, archive, changes };
        Ok(batch)
    }

    /// Rows that are held outside the overlay while entries are applied. No command may read them from `tables`: the result
    /// would depend on where the batch began, which differs between replicas.
    fn put_held(&mut self) {
        self.tables.put_record(Table::Meta, tables::GROUP.to_vec(), &self.group);
        if let Some(work) = &self.work {
            self.tables.put_record(Table::Meta, tables::WORK.to_vec(), work);
        }
        if self.changes != Changes::default() {
            self.tables.put_record(Table::Meta, tables::CHANGES.to_vec(), &self.changes);
        }
        if let Some(map) = &self.map {
            self.tables.put_record(Table::Map, tables::MAP.to_vec(), map);
        }
    }

    fn mark_digests(&mut self, mark: u64) -> Applied {
        if self.mark.as_ref().is_none_or(|last| last.mark < mark) {
            self.put_held();
            let marked = self.tables.digests(&self.digests)?.marked(mark);
            self.tables.put_record(Table::Meta, tables::MARK.to_vec(), &marked);
            self.mark = Some(marked);
        }
        Ok(Done::Nothing)
    }

    pub(super) fn entry(&mut self, entry: &Entry) -> Result<Outcome, StateError> {
        self.close_gap(entry.stamp)?;
        self.group.clock = self.group.clock.max(entry.stamp);
        if let Some(request) = entry.request {
            if request.write_epoch < self.group.floor() && !planted(Plant::ExpiredCommandApplied) {
                return Ok(Err(Refusal::Expired));
            }
            if ranges::planted(ranges::Plant::OwnerBeforeOutcome) && self.check_owner(&entry.command).is_err()
            {
                return Ok(Err(Refusal::NotOwner));
            }
            if !self.recent.is_new(request, &self.tables)?
                && let Some(known) =
                    record::<OutcomeRecord>(&self.tables, Table::Requests, &tables::request(request))?
            {
                // A machine whose image was resumed twice numbers its requests like its twin.
                let is_same = known.is_of(&entry.command) || planted(Plant::RequestKnownById);
                return Ok(if is_same { known.outcome } else { Err(Refusal::Expired) });
            }
        }
        let limit = match entry.command {
            Command::AdvanceWriteEpoch { .. } | Command::Partition(PartitionCommand::HoldBlobs { .. }) => {
                PRUNED_PER_EPOCH
            }
            Command::System(_)
            | Command::Partition(_)
            | Command::Nothing
            | Command::DigestMark { .. }
            | Command::SetArchive(_)
            | Command::SetFeatureLevel { .. } => PRUNED_PER_ENTRY,
        };
        // Expired holds are removed first, so that a reader that renews late starts a new hold.
        self.forget_holds(limit)?;
        let is_change = self.is_change(&entry.command)?;
        let outcome = match self.command(&entry.command) {
            Ok(done) => Ok(done),
            // Shards of blobs that are too old are the sweep's: it may have deleted some already.
            Err(Halt::Refused(Refusal::Expired)) => Err(Refusal::Expired),
            // The proposer sends the same blobs again.
            Err(Halt::Refused(refusal @ (Refusal::NotOwner | Refusal::AllowanceExceeded(_))))
                if !ranges::planted(ranges::Plant::NotOwnerFreesBlobs) =>
            {
                Err(refusal)
            }
            Err(Halt::Refused(refusal)) => {
                self.garbage.extend(blobs_of(&entry.command).cloned());
                Err(refusal)
            }
            Err(Halt::Failed(error)) => return Err(error),
        };
        self.count_for_archive(&entry.command, is_change);
        self.flush_garbage();
        if let Some(request) = entry.request {
            self.remember(request, &entry.command, &outcome);
        }
        self.prune(limit)?;
        if let Command::AdvanceWriteEpoch { .. } = entry.command {
            self.recent.forget_before(WriteEpoch(self.group.write_epoch.0.saturating_sub(1)));
            self.forget_purged(limit)?;
            self.forget_deleted(limit)?;
        }
        Ok(outcome)
    }

    fn command(&mut self, command: &Command) -> Applied {
        if command.feature_level() > self.group.feature_level {
            return Err(Refusal::NotUnderstood.into());
        }
        self.check_owner(command)?;
        match command {
            Command::System(command) if self.id == GroupId::SYSTEM => self.system_of_site(command),
            Command::Partition(command) if self.id != GroupId::SYSTEM => self.partition(command),
            Command::System(_) | Command::Partition(_) => Err(Refusal::NotUnderstood.into()),
            Command::AdvanceWriteEpoch { from } => {
                if self.group.write_epoch == *from {
                    self.group.write_epoch = WriteEpoch(from.0 + 1);
                }
                Ok(Done::WriteEpoch(self.group.write_epoch))
            }
            Command::Nothing => Ok(Done::Nothing),
            Command::SetArchive(archive) => self.set_archive(archive),
            Command::DigestMark { mark } => self.mark_digests(*mark),
            Command::SetFeatureLevel { level } if *level > FEATURE_LEVEL => {
                Err(StateError::FeatureLevel { level: *level }.into())
            }
            Command::SetFeatureLevel { level } => {
                if !self.group.has(Feature::ChunkLayouts) && Feature::ChunkLayouts.is_enabled_at(*level) {
                    self.repeat_walk()?;
                }
                self.group.feature_level = self.group.feature_level.max(*level);
                if Feature::WorkCounts.is_enabled_at(*level)
                    && self.work.is_none()
                    && self.id != GroupId::SYSTEM
                {
                    self.begin_work()?;
                }
                Ok(Done::Nothing)
            }
        }
    }

    pub(super) fn system(&mut self, command: &SystemCommand) -> Applied {
        match command {
            SystemCommand::Site(command) => self.site_command(command),
            SystemCommand::Following { .. } => Err(Refusal::NotUnderstood.into()),
            SystemCommand::AddUsage(time, rows) => self.add_usage(*time, rows),
            SystemCommand::History { bucket, command } => self.directory_command(*bucket, command),
            SystemCommand::Form { map } => self.form(map),
            SystemCommand::UpdateMap { expected, map } => self.update_map(*expected, map),
            SystemCommand::ChangeMap(difference) => self.change_map(difference),
            SystemCommand::ListRecovered { group, replica } => self.list_recovered(*group, *replica),
            SystemCommand::Rights(change) => self.change_rights(change),
            SystemCommand::PutTarget { name, config, secret, replace } => self.put_target(
                tables::TARGETS,
                &Target { name: name.clone(), config: config.clone(), secret: secret.clone() },
                *replace,
            ),
            SystemCommand::DeleteTarget { name } => self.delete_target(tables::TARGETS, name),
            SystemCommand::PutRemote { name, config, secret, replace } => self.put_target(
                tables::REMOTES,
                &Target { name: name.clone(), config: config.clone(), secret: secret.clone() },
                *replace,
            ),
            SystemCommand::DeleteRemote { name } => self.delete_target(tables::REMOTES, name),
            SystemCommand::ChangeRemote { name, expected, config } => {
                self.change_remote(name, expected, config, None)
            }
            SystemCommand::ReplaceRemote { name, expected, config, secret } => {
                self.change_remote(name, expected, config, Some(secret))
            }
            SystemCommand::JoinNode(join) => self.join_node(join),
            SystemCommand::PutJoinToken { token_hash, expires } => self.put_join_token(token_hash, *expires),
            SystemCommand::ReserveBucket { name, owner, location, group, documents } => {
                self.reserve_bucket(name, owner, location, *group, documents)
            }
            SystemCommand::ActivateBucket { bucket } => self.activate_bucket(*bucket),
            SystemCommand::RemoveBucket { bucket } => self.remove_bucket(*bucket),
            SystemCommand::PutAccessKey { id, secret, user } => self.put_access_key(id, secret, user),
            SystemCommand::DeleteAccessKey { id } => self.delete_access_key(id),
            SystemCommand::AbandonBucket { bucket } => self.abandon_bucket(*bucket),
            SystemCommand::SetETagPolicy { bucket, etags } => self.set_etag_policy(*bucket, *etags),
            SystemCommand::SetBucketDocument { bucket, name, document } => {
                self.set_bucket_document(*bucket, name, document.as_ref())
            }
            SystemCommand::PutUser { user } => self.put_user(user),
            SystemCommand::DeleteUser { id } => self.delete_user(id),
            SystemCommand::PutPolicy { name, text } => self.put_policy(name, text),
            SystemCommand::DeletePolicy { name } => self.delete_policy(name),
            SystemCommand::SetUserPolicies { user, policies } => self.set_user_policies(user, policies),
            SystemCommand::RestoreUser { user } => self.restore_user(user),
            SystemCommand::PutSetting { name, value } => self.put_setting(name, value.as_deref()),
            SystemCommand::CreateUser { user, access_key, secret, restore } => {
                self.create_user(user, access_key, secret, *restore)
            }
            SystemCommand::AddAccessKey { user, access_key, secret } => {
                self.add_access_key(user, access_key, secret)
            }
            SystemCommand::RemoveAccessKey { id } => self.remove_access_key(id),
            SystemCommand::RemovePolicy { name } => self.remove_policy(name),
            SystemCommand::AttachPolicy { user, policy } => self.attach_policy(user, policy),
            SystemCommand::DetachPolicy { user, policy } => self.detach_policy(user, policy),
            SystemCommand::ReplaceBucketDocument { bucket, name, expected, document } => {
                self.replace_bucket_document(*bucket, name, expected, document)
            }
        }
    }

    pub(super) fn partition(&mut self, command: &PartitionCommand) -> Applied {
        match command {
            PartitionCommand::Caused { cause, command } => {
                self.cause = Some(cause.clone());
                let applied = self.partition(command);
                self.cause = None;
                applied
            }
            PartitionCommand::Replication { bucket, command } => self.replication_command(*bucket, command),
            PartitionCommand::History { bucket, command } => self.history_command(*bucket, command),
            PartitionCommand::Undelete(undelete) => self.undelete(undelete),
            PartitionCommand::Notify(command) => self.notify_command(command),
            PartitionCommand::CreateBucket { bucket } => self.create_bucket(bucket),
            PartitionCommand::SealBucket { bucket } => self.seal_bucket(*bucket),
            PartitionCommand::UnsealBucket { bucket } => self.unseal_bucket(*bucket),
            PartitionCommand::PurgeBucket { bucket, limit } => self.purge_bucket(*bucket, *limit),
            PartitionCommand::SetVersioning { bucket, versioning } => {
                self.set_versioning(*bucket, *versioning)
            }
            PartitionCommand::PutVersion(put) => self.put_version(put),
            PartitionCommand::DeleteVersions { bucket, keys, owner, salt } => {
                self.delete_versions(*bucket, keys, owner, *salt, Bypass::Nothing)
            }
            PartitionCommand::DeleteBypassing { bucket, keys, owner, salt } => {
                self.delete_versions(*bucket, keys, owner, *salt, Bypass::Governance)
            }
            PartitionCommand::Age { bucket, step } => self.age(*bucket, step),
            PartitionCommand::TransferBlob(blob) => self.transfer_blob(blob),
            PartitionCommand::EndTransfer { transfer, class } => self.end_transfer(transfer, *class),
            PartitionCommand::CreateUpload(create) => self.create_upload(create, None),
            PartitionCommand::BeginUpload(begin) => self.begin_upload(begin),
            PartitionCommand::PutPart(part) => self.put_part(part),
            PartitionCommand::AppendVersion(append) => self.append_version(append),
            PartitionCommand::CompleteUpload(complete) => self.complete_upload(complete),
            PartitionCommand::AbortUpload { bucket, key, upload } => self.abort_upload(*bucket, key, *upload),
            PartitionCommand::FillSlot(fill) => self.fill_slot(fill),
            PartitionCommand::FillSlots(slots) => self.fill_slots(slots),
            PartitionCommand::FillMisplaced(slots) => self.fill_misplaced(slots),
            PartitionCommand::Home { bucket, command } => self.home_command(*bucket, command),
            PartitionCommand::Share { bucket, command } => self.share_command(*bucket, command),
            PartitionCommand::ForAllRanges(command) => self.for_all_ranges(command),
            PartitionCommand::PauseSlices { holder, for_ms } => self.pause_slices(*holder, *for_ms),
            PartitionCommand::CountSizes => self.count_sizes(),
            PartitionCommand::RefuseProfile(profile) => self.refuse_profile(*profile),
            PartitionCommand::KeepShards(shards) => self.keep_shards(shards),
            PartitionCommand::ReportSlots { bucket, key, owner, slots } => {
                self.report_slots(*bucket, key, *owner, slots)
            }
            PartitionCommand::QueueGarbage { blobs } => {
                self.garbage.extend_from_slice(blobs);
                Ok(Done::Nothing)
            }
            PartitionCommand::GarbageDone { rows } => self.garbage_done(rows),
            PartitionCommand::SetQuota { bucket, quota } => self.set_quota(*bucket, *quota),
            PartitionCommand::ChangeQuota { bucket, bytes, objects } => {
                let known = self.open_bucket(*bucket)?.quota;
                let (bytes, objects) = (bytes.unwrap_or(known.bytes), objects.unwrap_or(known.objects));
                self.set_quota(*bucket, Quota { bytes, objects })
            }
            PartitionCommand::FencePg(fence) => self.fence_pg(fence),
            PartitionCommand::FencePgs(fences) => {
                fences.iter().try_fold(Done::Nothing, |_, fence| self.fence_pg(fence))
            }
            PartitionCommand::SetEvents(retired)
            | PartitionCommand::SetOutboxLimits(retired)
            | PartitionCommand::TrimOutbox(retired) => match *retired {},
            PartitionCommand::ChangeVersion(change) => self.change_version(change),
            PartitionCommand::CrowdedWrite(write) => self.crowded_write(write),
            PartitionCommand::WalkReverse(step) => self.walk_reverse(step),
            PartitionCommand::HoldBlobs { reader, blobs, for_ms } => self.hold_blobs(*reader, blobs, *for_ms),
        }
    }

    fn remember(&mut self, request: RequestId, command: &Command, outcome: &Outcome) {
        let row = if self.group.has(Feature::RequestDigests) {
            encode_row(&OutcomeRecord::new(outcome.clone(), command))
        } else {
            encode_row(outcome)
        };
        self.tables.put_first(Table::Requests, tables::request(request), row);
        self.recent.applied(request);
    }

    /// Forgets outcomes of epochs below the floor, a few at a time. A cursor says how far that is done, so that
    /// the usual entry reads nothing here.
    fn prune(&mut self, limit: usize) -> Result<(), StateError> {
        if planted(Plant::OutcomesEvictedByCount) {
            let rows = self.keys(Table::Requests, &KeyRange::all(), OUTCOMES_KEPT + 1)?;
            if let [oldest, rest @ ..] = rows.as_slice()
                && rest.len() == OUTCOMES_KEPT
            {
                self.tables.remove(Table::Requests, oldest.clone());
            }
        }
        let floor = self.group.floor();
        if self.group.requests_pruned < floor {
            let rows = self.recent.expired.take(&self.tables, self.group.requests_pruned..floor, limit)?;
            self.group.requests_pruned = match rows.last() {
                Some((last, _)) if rows.len() == limit => {
                    tables::parse_request_epoch(last).ok_or(StateError::Key { table: Table::Requests })?
                }
                _ => floor,
            };
            for (row, outcome) in rows {
                self.tables.remove_known(Table::Requests, row, outcome);
            }
        }
        if self.group.completed_pruned < floor {
            let from = tables::due_completed(self.group.completed_pruned, &[]);
            let range = KeyRange { from, to: Some(tables::due_completed(floor, &[])) };
            let rows = self.keys(Table::Due, &range, limit)?;
            let whole = rows.len() < limit;
            for row in rows {
                let (epoch, completed) =
                    tables::parse_due_completed(&row).ok_or(StateError::Key { table: Table::Due })?;
                self.group.completed_pruned = epoch;
                self.tables.remove(Table::Completed, completed.to_vec());
                self.tables.remove(Table::Due, row);
            }
            if whole {
                self.group.completed_pruned = floor;
            }
        }
        Ok(())
    }

    /// The first keys of a range.
    pub(super) fn keys(
        &self,
        table: Table,
        range: &KeyRange,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, StateError> {
        let mut keys = Vec::new();
        if limit > 0 {
            for_each(&self.tables, table, range, |key, _| {
                keys.push(key.to_vec());
                Ok(if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            })?;
        }
        Ok(keys)
    }

    /// All rows of a range that is known to be bounded.
    pub(super) fn rows<T: Row>(
        &self,
        table: Table,
        range: &KeyRange,
    ) -> Result<Vec<(Vec<u8>, T)>, StateError> {
        let mut rows = Vec::new();
        for_each(&self.tables, table, range, |key, value| {
            rows.push((key.to_vec(), decode(table, value)?));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(rows)
    }

    pub(super) fn now(&self) -> Timestamp {
        self.group.clock
    }

    pub(super) fn record<T: Row>(&self, table: Table, key: &[u8]) -> Result<Option<T>, StateError> {
        record(&self.tables, table, key)
    }

    /// A row that must be there because another one says so.
    pub(super) fn promised<T: Row>(&self, table: Table, key: &[u8]) -> Result<T, StateError> {
        self.record(table, key)?.ok_or(StateError::MissingRow { table })
    }

    pub(super) fn put<T: Row>(&mut self, table: Table, key: Vec<u8>, record: &T) {
        self.tables.put_record(table, key, record);
    }

    pub(super) fn remove(&mut self, table: Table, key: Vec<u8>) {
        self.tables.remove(table, key);
    }

    /// A bucket of this group in any state.
    pub(super) fn bucket(&self, bucket: BucketId) -> Applied<BucketRecord> {
        self.record(Table::Buckets, &tables::bucket(bucket))?.ok_or(Halt::Refused(Refusal::NoSuchBucket))
    }

    /// One that takes writes.
    pub(super) fn open_bucket(&self, bucket: BucketId) -> Applied<BucketRecord> {
        let record = self.unsealed_bucket(bucket)?;
        if record.is_deleted() { Err(Refusal::NoSuchBucket.into()) } else { Ok(record) }
    }

    /// The same, or a deleted one that can be recovered.
    pub(super) fn unsealed_bucket(&self, bucket: BucketId) -> Applied<BucketRecord> {
        let record = self.bucket(bucket)?;
        if record.sealed { Err(Refusal::BucketSealed.into()) } else { Ok(record) }
    }

    pub(super) fn counters(&self, bucket: BucketId) -> Result<CounterRecord, StateError> {
        self.reader().counter_record(bucket)
    }

    pub(super) fn put_counters(&mut self, bucket: BucketId, record: &CounterRecord) {
        self.put(Table::Counters, tables::bucket(bucket), record);
    }

    pub(super) fn remove_counters(&mut self, bucket: BucketId) {
        self.remove(Table::Counters, tables::bucket(bucket));
    }
}

/// What becomes garbage if the command is refused.
#[allow(clippy::wildcard_enum_match_arm, reason = "no other command brings blobs")]
pub(super) fn blobs_of(command: &Command) -> impl Iterator<Item = &Blob> {
    let command =
        if let Command::Partition(command) = command { Some(command.without_cause()) } else { None };
    let content = command.and_then(|command| match command {
        PartitionCommand::PutVersion(put) => Some(&put.content),
        PartitionCommand::PutPart(part) => Some(&part.content),
        PartitionCommand::AppendVersion(append) => Some(&append.content),
        PartitionCommand::TransferBlob(blob) => Some(&blob.content),
        PartitionCommand::Undelete(undelete) => Some(&undelete.content),
        PartitionCommand::CrowdedWrite(write) => Some(write.write.content()),
        _ => None,
    });
    content.into_iter().flat_map(|content| content.manifest.blobs())
}
