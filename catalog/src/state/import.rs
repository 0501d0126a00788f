//! An import's record, and the rule that it never replaces or revives what was written or deleted here.
//!
//! A key is changed here if its latest version is not the import's, or if it has a mark. Every delete and every change of a
//! version writes that mark in its own commit, until the import is finished. Only the current run may write.

use super::{
    StateError,
    apply::{Applied, Apply},
    arrival::Slot,
    put::KeyContext,
    query::Reader,
};
use crate::{
    command::{Done, Refusal},
    import::{Import, ImportAnswer, ImportCommand, ImportQuery, KeyVersions, Options, Phase, Progress},
    replication::ReplicationRefusal::{ChangedHere, ImportEnded, OtherSource},
    tables::{
        self,
        record::{BucketRecord, VersionBody, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{KeyRange, KvRead, Table, Table::Outbox};
use ashlar_types::{
    BucketId, Bypass, ObjectKey, Sequence, VersionId, Versioning,
    lineage::{Lineage, Origin},
    replication::Changeable,
    service::ObjectChange,
};
use bytes::Bytes;

/// Tag of the field that marks a `BucketRecord` with an import that is not finished.
const IMPORTS: u32 = 6;
const PURGED_AT_ONCE: usize = 1000;
const PAGE: u32 = 200;

impl BucketRecord {
    pub(super) fn imports(&self) -> bool {
        self.kept.has(IMPORTS)
    }

    pub(super) fn set_imports(&mut self, imports: bool) {
        if imports { self.kept.set(IMPORTS) } else { self.kept.remove(IMPORTS) }
    }
}

impl Apply<'_> {
    pub(super) fn import_command(&mut self, bucket: BucketId, command: &ImportCommand) -> Applied {
        let record = if *command == ImportCommand::Purge {
            self.unsealed_bucket(bucket)?
        } else {
            self.open_bucket(bucket)?
        };
        match command {
            ImportCommand::Start(options) => self.start_import(record, options)?,
            ImportCommand::Advance { run, from, progress } => {
                let import = self.running(bucket, *run)?;
                if import.position != *from || progress.to.phase > Phase::Done {
                    return Err(Refusal::Conflict.into());
                }
                self.advance_import(bucket, import, progress);
            }
            ImportCommand::Fail { run, error, stops } => {
                let mut import = Import { error: Some(error.clone()), ..self.running(bucket, *run)? };
                if *stops {
                    import.position.phase = Phase::Stopped;
                }
                self.put_import(bucket, import);
            }
            ImportCommand::PutMarker { key, lineage, owner } => {
                let (mut place, current) = (self.place(bucket, &record, key)?, self.current(bucket, key)?);
                self.admit_import(&mut place, current.as_ref(), Some(lineage))?;
                if place.imported.is_none() || place.versioning == Versioning::Unversioned {
                    return Err(Refusal::Replication(ImportEnded).into());
                }
                let slot = self.slot(&mut place, current.as_ref(), 0, lineage.origin.as_ref())?;
                let current = self.clear_slot(&mut place, current, &slot)?;
                self.insert_marker(&mut place, current, &slot, owner)?;
                self.put_counters(bucket, &place.counts);
            }
            ImportCommand::Change { run, key, version, time, to } => {
                let (import, mut place) = (self.running(bucket, *run)?, self.place(bucket, &record, key)?);
                self.check_unchanged(&import, &place, self.current(bucket, key)?.as_ref())?;
                let is_meant = |found: &VersionRecord| {
                    found.last_modified == *time && import.owns(found.lineage().as_ref())
                };
                let found = self
                    .version_by_id(bucket, key, *version)?
                    .filter(is_meant)
                    .ok_or(Refusal::NoSuchVersion)?;
                if let Some(to) = to {
                    self.update_imported(&record, key, found, to, import.options.deletes)?;
                } else {
                    (place.imported, place.marks_changes) =
                        (found.lineage().map(|lineage| lineage.source), false);
                    self.delete_version(&mut place, *version, &Default::default(), Bypass::Nothing)?;
                    self.put_counters(bucket, &place.counts);
                }
            }
            ImportCommand::Finish => {
                let import =
                    self.import(bucket)?.filter(|import| !import.is_running()).ok_or(Refusal::Conflict)?;
                self.finish_import(record, import);
            }
            ImportCommand::Purge => {
                return Ok(Done::Purged { more: !record.imports() && self.drop_import(bucket)? });
            }
        }
        Ok(Done::Nothing)
    }

    pub(super) fn import(&self, bucket: BucketId) -> Result<Option<Import>, StateError> {
        self.record(Outbox, &rows::of_bucket(rows::IMPORTS, bucket))
    }

    pub(super) fn finish_import(&mut self, mut record: BucketRecord, mut import: Import) {
        import.position.phase = Phase::Finished;
        self.put_import(record.info.id, import);
        record.kept.remove(IMPORTS);
        self.put(Table::Buckets, tables::bucket(record.info.id), &record);
    }

    fn running(&self, bucket: BucketId, run: u64) -> Applied<Import> {
        let import = self.import(bucket)?.filter(|import| import.run == run && import.is_running());
        Ok(import.ok_or(Refusal::Replication(ImportEnded))?)
    }

    fn put_import(&mut self, bucket: BucketId, import: Import) {
        self.put(Outbox, rows::of_bucket(rows::IMPORTS, bucket), &Import { updated: self.now(), ..import });
    }

    fn start_import(&mut self, mut record: BucketRecord, options: &Options) -> Applied<()> {
        let (bucket, options) = (record.info.id, options.clone());
        let before = self.import(bucket)?;
        let is_same =
            |before: &Options| (&before.remote, &before.bucket) == (&options.remote, &options.bucket);
        if before.as_ref().is_some_and(|before| !record.imports() || !is_same(&before.options)) {
            return Err(Refusal::Replication(OtherSource).into());
        }
        let run = self.next_revision().0;
        let (first_run, settings) =
            before.map_or((run, Default::default()), |before| (before.first_run, before.settings));
        self.put_import(
            bucket,
            Import { options, first_run, run, started: self.now(), settings, ..Import::default() },
        );
        record.kept.set(IMPORTS);
        if record.versioning != Versioning::Unversioned {
            record.set_receives();
        }
        self.put(Table::Buckets, tables::bucket(bucket), &record);
        Ok(())
    }

    fn advance_import(&mut self, bucket: BucketId, mut import: Import, progress: &Progress) {
        import.tally.add(&progress.tally);
        for exception in &progress.exceptions {
            if import.tally.count(exception.kind) {
                self.put(Outbox, rows::exception(bucket, import.named), exception);
                import.named += 1;
            }
        }
        let settings = progress.settings.clone().unwrap_or(import.settings);
        self.put_import(bucket, Import { position: progress.to.clone(), error: None, settings, ..import });
    }

    /// Deletes some rows, the record last. Returns whether there were any.
    pub(super) fn drop_import(&mut self, bucket: BucketId) -> Result<bool, StateError> {
        for kind in [rows::CHANGED, rows::EXCEPTIONS, rows::IMPORTS] {
            let found =
                self.keys(Outbox, &KeyRange::prefix(&rows::of_bucket(kind, bucket)), PURGED_AT_ONCE)?;
            if !found.is_empty() {
                found.into_iter().for_each(|row| self.remove(Outbox, row));
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn mark_changed(&mut self, place: &KeyContext<'_>) {
        if place.marks_changes {
            self.tables.put(Outbox, rows::changed(place.bucket, place.key), Bytes::new());
        }
    }

    fn check_unchanged(
        &self,
        import: &Import,
        place: &KeyContext<'_>,
        current: Option<&VersionRecord>,
    ) -> Applied<()> {
        let may_have_marker = current.is_none() && place.versioning != Versioning::Unversioned;
        let marker = if may_have_marker { self.newest_noncurrent(place.bucket, place.key)? } else { None };
        if current.or(marker.as_ref()).is_some_and(|latest| !import.owns(latest.lineage().as_ref()))
            || self.tables.get(Outbox, &rows::changed(place.bucket, place.key))?.is_some()
        {
            return Err(Refusal::Replication(ChangedHere).into());
        }
        Ok(())
    }

    /// Checks the write of an import, and sets the place up for it. Does nothing for other writes.
    pub(super) fn admit_import(
        &self,
        place: &mut KeyContext<'_>,
        current: Option<&VersionRecord>,
        lineage: Option<&Lineage>,
    ) -> Applied<()> {
        let Some((Lineage { source, origin: Some(origin), .. }, run)) =
            lineage.zip(lineage.and_then(Lineage::import_run))
        else {
            return Ok(());
        };
        self.check_unchanged(&self.running(place.bucket, run)?, place, current)?;
        // The id decides whether it replaces the null version, whatever the bucket's state is now.
        place.versioning = match (place.versioning, origin.version_id) {
            (Versioning::Unversioned, VersionId::Null) => Versioning::Unversioned,
            _ if !place.receives => return Err(Refusal::Replication(ImportEnded).into()),
            (_, VersionId::Null) => Versioning::Suspended,
            (_, VersionId::Id { .. }) => Versioning::Enabled,
        };
        let is_here = match origin.version_id {
            VersionId::Null => {
                self.replaced(place, current)?.is_some_and(|null| null.last_modified >= origin.time)
            }
            id @ VersionId::Id { .. } => self.version_by_id(place.bucket, place.key, id)?.is_some(),
        };
        (place.imported, place.marks_changes) = (Some(*source), false);
        if is_here { Err(Refusal::Conflict.into()) } else { Ok(()) }
    }

    pub(super) fn slot_of_import(
        &self,
        place: &mut KeyContext<'_>,
        current: Option<&VersionRecord>,
        origin: &Origin,
    ) -> Applied<Slot> {
        if place.receives {
            return self.slot_by_origin(place, current, origin);
        }
        let mut slot = self.slot(place, current, 0, None)?;
        slot.time = origin.time;
        Ok(slot)
    }

    /// Leaves a lock that the source has weakened, unless `lifts`. COMPLIANCE is never weakened.
    fn update_imported(
        &mut self,
        bucket: &BucketRecord,
        key: &ObjectKey,
        mut version: VersionRecord,
        to: &Changeable,
        lifts: bool,
    ) -> Applied<()> {
        let VersionBody::Object(object) = &mut version.body else {
            return Err(Refusal::NoSuchVersion.into());
        };
        let (metadata, mut changes) = (&mut object.metadata, Vec::new());
        if metadata.tags != to.tags {
            metadata.tags.clone_from(&to.tags);
            changes.push(ObjectChange::Tags(to.tags.clone()));
        }
        let lock = metadata.lock.following(to.retention, to.legal_hold, self.now(), lifts);
        if lock.retention != metadata.lock.retention {
            changes.push(ObjectChange::Retention { retention: lock.retention, bypass: Bypass::Nothing });
        }
        if lock.legal_hold != metadata.lock.legal_hold {
            changes.push(ObjectChange::LegalHold(lock.legal_hold == Some(true)));
        }
        metadata.lock = lock;
        for change in &changes {
            self.queue_change(bucket, key, &mut version, change)?;
        }
        let (table, row) = version.row(bucket.info.id, key);
        self.put(table, row, &version);
        if bucket.keeps_ages()? {
            self.look_again(bucket.info.id, self.now(), key);
        }
        Ok(())
    }
}

impl Reader<'_> {
    pub(super) fn imports(&self, prefix: &[u8]) -> Result<ImportAnswer, StateError> {
        let of_bucket = |row: &[u8], import| Some((tables::parse_bucket(row.get(2..)?)?, import));
        let mut records = Vec::new();
        for (bucket, import) in self.collect(Outbox, &KeyRange::prefix(prefix), u32::MAX, of_bucket)? {
            records.extend(
                self.bucket(bucket)?
                    .filter(|bucket| !bucket.sealed && bucket.info.group == self.id)
                    .map(|bucket| (bucket.info, import)),
            );
        }
        Ok(ImportAnswer::Records(records))
    }

    pub(super) fn import(&self, bucket: BucketId, query: &ImportQuery) -> Result<ImportAnswer, StateError> {
        let row = rows::of_bucket(rows::IMPORTS, bucket);
        match query {
            ImportQuery::Record => self.imports(&row),
            ImportQuery::Exceptions { from } => {
                let Import { run, named, .. } = self.record(Outbox, &row)?.unwrap_or_default();
                let limit = u32::try_from(named.saturating_sub(*from)).unwrap_or(u32::MAX).min(5 * PAGE);
                let range = KeyRange {
                    from: rows::exception(bucket, *from),
                    ..KeyRange::prefix(&rows::of_bucket(rows::EXCEPTIONS, bucket))
                };
                Ok(ImportAnswer::Exceptions {
                    run,
                    page: self.collect(Outbox, &range, limit, |_, row| Some(row))?,
                })
            }
            ImportQuery::Key { key, below } => self.imported_key(bucket, key, *below).map(ImportAnswer::Key),
        }
    }

    fn imported_key(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        below: Option<Sequence>,
    ) -> Result<KeyVersions, StateError> {
        let newest = Sequence(below.map_or(u64::MAX, |below| below.0.saturating_sub(1)));
        let current = self.record::<VersionRecord>(Table::Current, &tables::object(bucket, key))?;
        let mut found = Vec::from_iter(current.filter(|current| current.sequence <= newest));
        if self.bucket(bucket)?.is_some_and(|bucket| bucket.versioning != Versioning::Unversioned) {
            let range = KeyRange {
                from: tables::version(bucket, key, newest),
                ..KeyRange::prefix(&tables::escaped(bucket, key))
            };
            found.extend(
                self.collect(Table::Versions, &range, PAGE, |_, version: VersionRecord| Some(version))?,
            );
        }
        let mut is_changed = self.kv.get(Outbox, &rows::changed(bucket, key))?.is_some();
        if let Some(latest) = found.first().filter(|_| below.is_none()) {
            let import: Option<Import> = self.record(Outbox, &rows::of_bucket(rows::IMPORTS, bucket))?;
            is_changed |= !import.is_some_and(|import| import.owns(latest.lineage().as_ref()));
        }
        let next =
            found.last().map(|last| last.sequence).filter(|last| found.len() >= PAGE as usize && last.0 > 0);
        let info = |(index, version): (usize, VersionRecord)| {
            version.into_info(key.clone(), index == 0 && below.is_none())
        };
        Ok(KeyVersions { is_changed, versions: found.into_iter().enumerate().map(info).collect(), next })
    }
}
