//! The settings of a split bucket: changed in its home, and copied to the other members under a revision.

use super::share::ensure;
use crate::{
    command::{Done, PartitionCommand, Refusal},
    encoding::Extensions,
    import::{Import, Phase, Position},
    notify::NotifyCommand,
    ranges::{Directory, LaneName, Settings, Share, Update},
    replication::Lane,
    state::{
        StateError,
        apply::{Applied, Apply},
        notify::{listen_until, listened_until},
        query::Reader,
    },
    tables::{
        self,
        record::{BucketRecord, PurgedRecord},
        replication as rows,
    },
};
use ashlar_kv::Table::{self, Outbox};
use ashlar_types::{BucketId, Versioning, lineage::LaneId, service::Quota};

impl Reader<'_> {
    pub(in crate::state) fn bucket_settings(&self, record: &BucketRecord) -> Result<Settings, StateError> {
        let (bucket, mut lanes) = (record.info.id, Vec::new());
        for id in
            self.record::<Vec<LaneId>>(Outbox, &rows::of_bucket(rows::LIVE, bucket))?.unwrap_or_default()
        {
            let lane: Option<Lane> = self.record(Outbox, &rows::lane(bucket, id))?;
            lanes.extend(lane.map(|Lane { destination, created, .. }| LaneName { id, destination, created }));
        }
        let import: Option<Import> = self.record(Outbox, &rows::of_bucket(rows::IMPORTS, bucket))?;
        let import = import.filter(|_| record.imports()).map(|import| {
            let phase = if import.is_running() { Phase::Versions } else { Phase::Done };
            let Import { options, first_run, run, .. } = import;
            Import {
                options,
                first_run,
                run,
                position: Position { phase, after: String::new() },
                ..Import::default()
            }
        });
        Ok(Settings {
            info: record.info.clone(),
            versioning: record.versioning,
            quota: record.quota,
            recording: record.events,
            event_rules: self
                .record(Outbox, &tables::of_events(tables::EVENT_RULES, bucket))?
                .unwrap_or_default(),
            replication: self.record(Outbox, &rows::of_bucket(rows::RULES, bucket))?,
            lanes,
            receives: record.receives(),
            import,
        })
    }

    pub(super) fn update(&self, bucket: BucketId) -> Result<Option<Update>, StateError> {
        let Some((record, share)) = self.bucket(bucket)?.zip(self.share(bucket)?) else { return Ok(None) };
        Ok(Some(Update {
            settings: self.bucket_settings(&record)?,
            revision: share.revision,
            quota_revision: share.quota_revision,
            is_closing: share.is_closing,
            floor: self.group()?.floor(),
            listened_until: listened_until(&record.kept),
        }))
    }
}

impl Apply<'_> {
    pub(in crate::state) fn for_all_ranges(&mut self, command: &PartitionCommand) -> Applied {
        let bucket = command.scope().bucket().ok_or(Refusal::NotUnderstood)?;
        let Some(mut directory) = self.reader().range_directory(bucket)?.filter(|is| !is.is_deleted) else {
            return self.partition(command);
        };
        let before = self.reader().bucket_settings(&self.bucket(bucket)?)?;
        let history_of =
            |apply: &Self| apply.reader().history_record(bucket).map(|found| Some(found?.settings));
        let history = history_of(self)?;
        let done = self.partition(command)?;
        let after = self.reader().bucket_settings(&self.bucket(bucket)?)?;
        if after != before || history_of(self)? != history {
            self.revise(bucket, &mut directory, after.quota != before.quota)?;
            self.put_directory(bucket, &directory);
        }
        Ok(done)
    }

    /// Gives the settings a new revision, which the home's own share has at once.
    pub(super) fn revise(
        &mut self,
        bucket: BucketId,
        directory: &mut Directory,
        is_quota_new: bool,
    ) -> Result<(), StateError> {
        let mut share = self.share(bucket)?.unwrap_or_default();
        directory.revision = self.next_revision().0;
        let quota_revision = if is_quota_new { directory.revision } else { share.quota_revision };
        set_revision(&mut share, (directory.revision, quota_revision), directory.is_closing);
        self.put_share(bucket, &share)
    }

    pub(super) fn update_share(
        &mut self,
        update: &Update,
        history: Option<&crate::history::Settings>,
    ) -> Applied {
        let Settings { info, versioning, quota, recording: events, .. } = update.settings.clone();
        let (bucket, row) = (info.id, tables::bucket(info.id));
        ensure(info.group != self.id && self.record::<PurgedRecord>(Table::Purged, &row)?.is_none())?;
        let new =
            BucketRecord { info, versioning, sealed: false, quota, events, kept: Extensions::default() };
        let mut record = self.record(Table::Buckets, &row)?.unwrap_or(new);
        ensure(!record.sealed)?;
        let (mut share, mut more) = (record.share()?.unwrap_or_default(), false);
        share.floor = share.floor.max(update.floor);
        listen_until(&mut record.kept, update.listened_until);
        self.put(Table::Buckets, row, &record);
        if update.revision > share.revision {
            more = self.adopt_settings(record, &update.settings)?;
            if !more {
                self.adopt_history(bucket, history)?;
                set_revision(&mut share, (update.revision, update.quota_revision), update.is_closing);
            }
        }
        self.put_share(bucket, &share)?;
        Ok(Done::Purged { more })
    }

    /// Returns `true`, and adopts nothing yet, while it deletes the rows of a finished import.
    fn adopt_settings(&mut self, mut record: BucketRecord, settings: &Settings) -> Applied<bool> {
        let (bucket, first_run) = (record.info.id, settings.import.as_ref().map(|import| import.first_run));
        if self.import(bucket)?.is_some_and(|import| Some(import.first_run) != first_run) {
            record.set_imports(false);
            self.put(Table::Buckets, tables::bucket(bucket), &record);
            return Ok(self.drop_import(bucket)?);
        }
        if let Some(import) = &settings.import {
            record.set_imports(true);
            self.put(Outbox, rows::of_bucket(rows::IMPORTS, bucket), import);
        }
        if settings.receives {
            record.set_receives();
        }
        // A recovered home may have forgotten that versioning was enabled, and the rows here depend on it.
        record.versioning = match (record.versioning, settings.versioning) {
            (Versioning::Enabled | Versioning::Suspended, Versioning::Unversioned) => record.versioning,
            (_, versioning) => versioning,
        };
        (record.quota, record.events) = (settings.quota, settings.recording);
        // A deleted bucket can be recovered under another name.
        record.info.name = settings.info.name.clone();
        // Only the home keeps the documents.
        let configuration = settings.replication.clone().map(|rules| (rules, String::new()));
        self.configure(record, configuration.as_ref(), Some(&settings.lanes))?;
        self.notify_command(&NotifyCommand::SetRules {
            bucket,
            rules: settings.event_rules.clone(),
            document: None,
        })?;
        Ok(false)
    }
}

fn set_revision(share: &mut Share, (revision, quota_revision): (u64, u64), is_closing: bool) {
    if share.quota_revision != quota_revision {
        share.allowance.extra = Quota::default();
    }
    (share.revision, share.quota_revision, share.is_closing) = (revision, quota_revision, is_closing);
}
