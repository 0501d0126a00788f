//! A deleted bucket that can be recovered: in its home group, and in the directory of group 0.

use crate::{
    command::{Done, Refusal},
    encoding::{decode, encode},
    history::{Deletion, DirectoryCommand, HistoryDone, JobEnd, Settings},
    notify::NotifyCommand,
    query::{BucketPhase, BucketRow},
    state::apply::{Applied, Apply},
    tables::{
        self,
        history::{self as rows, HistoryRecord},
        record::{BucketRecord, SettingsRecord},
    },
};
use ashlar_kv::Table;
use ashlar_types::{BucketId, BucketName, service::PAIR_ID};

/// The tag of the `BucketRow` field with its last [`Deletion`], which stays after a recovery.
const DELETION: u32 = 1;

impl BucketRow {
    /// `None` unless it is deleted.
    pub fn deletion(&self) -> Option<Deletion> {
        self.last_deletion().filter(|_| self.phase == BucketPhase::Deleted)
    }

    fn last_deletion(&self) -> Option<Deletion> {
        decode(self.kept.get(DELETION)?).ok()
    }
}

pub(super) fn abandon(settings: &mut Settings, deletion: u64) -> Applied<HistoryDone> {
    let deleted = settings.deleted.filter(|deleted| deleted.number == deletion).ok_or(Refusal::Conflict)?;
    *settings = Settings { deleted: Some(deleted), ..Settings::default() };
    Ok(HistoryDone::Changed)
}

impl Apply<'_> {
    /// Marks an empty bucket as deleted, if it has a past. Its rules end, so that they keep no target or remote in use.
    pub(in crate::state) fn retain_bucket(&mut self, bucket: BucketId) -> Applied<bool> {
        let Some(mut history) =
            self.reader().history_record(bucket)?.filter(|history| history.settings.has_past())
        else {
            return Ok(false);
        };
        if history.settings.deleted.is_none() {
            self.notify_command(&NotifyCommand::SetRules { bucket, rules: Vec::new(), document: None })?;
            self.configure(self.bucket(bucket)?, None, None)?;
            if let Some(import) = self.import(bucket)? {
                self.finish_import(self.bucket(bucket)?, import);
            }
            if history.job_pin().is_some() {
                history.progress.problem = Some("the bucket was deleted".to_owned());
                history.end_job(JobEnd::Failed);
            }
            history.settings.deleted =
                Some(Deletion { number: self.next_revision().0, time: self.history_time(&history) });
            self.put_history(bucket, &mut history)?;
        }
        Ok(true)
    }

    /// For a restore: makes the group agree with group 0, which has the bucket as deleted or has forgotten it.
    pub(in crate::state) fn force_deletion(
        &mut self,
        bucket: BucketId,
        deletion: Option<Deletion>,
    ) -> Applied<()> {
        if deletion.is_some() {
            self.retain_bucket(bucket)?;
        }
        let mut history = self.reader().history_record(bucket)?.unwrap_or_default();
        let settings = match deletion {
            Some(_) => Settings { deleted: deletion, ..history.settings.clone() },
            None => Settings::default(),
        };
        if history.settings != settings {
            history.settings = settings;
            self.put_history(bucket, &mut history)?;
        }
        Ok(())
    }

    pub(super) fn reopen(
        &mut self,
        mut bucket: BucketRecord,
        history: &mut HistoryRecord,
        deletion: u64,
        name: &BucketName,
    ) -> HistoryDone {
        if history.settings.deleted.take_if(|deleted| deleted.number <= deletion).is_none() {
            return HistoryDone::Unchanged;
        }
        bucket.info.name = name.clone();
        self.put(Table::Buckets, tables::bucket(bucket.info.id), &bucket);
        HistoryDone::Changed
    }

    pub(in crate::state) fn directory_command(
        &mut self,
        bucket: BucketId,
        command: &DirectoryCommand,
    ) -> Applied {
        let Some(mut row) = self.reader().bucket_by_id(bucket)? else {
            let is_done = matches!(command, DirectoryCommand::Forget { .. });
            return if is_done { Ok(Done::Nothing) } else { Err(Refusal::NoSuchBucket.into()) };
        };
        let (last, is_deleted) =
            (row.last_deletion().map(|last| last.number), row.phase == BucketPhase::Deleted);
        match command {
            DirectoryCommand::Retain(deletion) if last >= Some(deletion.number) => {
                Ok(if is_deleted { Done::Nothing } else { Done::Bucket(row.info) })
            }
            DirectoryCommand::Retain(deletion) => {
                self.free_name(bucket)?;
                row.phase = BucketPhase::Deleted;
                row.kept.put(DELETION, encode(deletion));
                self.put(Table::Directory, rows::deleted_bucket(bucket), &row);
                Ok(Done::Nothing)
            }
            DirectoryCommand::Recover { name, owner } if is_deleted => self.recover_bucket(row, name, owner),
            DirectoryCommand::Recover { .. } => Err(Refusal::NoSuchBucket.into()),
            DirectoryCommand::Forget { deletion } if is_deleted && last == Some(*deletion) => {
                self.remove_bucket(bucket)
            }
            DirectoryCommand::Forget { .. } => Err(Refusal::Conflict.into()),
        }
    }

    fn recover_bucket(&mut self, mut row: BucketRow, name: &BucketName, owner: &str) -> Applied {
        self.user(owner)?;
        if self.record::<BucketRow>(Table::Directory, &tables::directory_name(name))?.is_some() {
            return Err(Refusal::BucketTaken.into());
        }
        let (bucket, old_name) = (row.info.id, row.info.name.clone());
        (row.phase, row.info.name, row.info.owner) = (BucketPhase::Active, name.clone(), owner.to_owned());
        // A paired site has dropped its copy, so this is a new bucket for it. The new revision also renews the gateways' caches.
        if let Some(mut record) =
            self.record::<SettingsRecord>(Table::Directory, &tables::directory_settings(bucket))?
        {
            record.settings.documents.remove(PAIR_ID);
            // A policy that names another bucket denies everything.
            if let Some(policy) = record.settings.documents.get_mut("policy") {
                for end in ['"', '/', '\\'] {
                    *policy =
                        policy.replace(&format!(":s3:::{old_name}{end}"), &format!(":s3:::{name}{end}"));
                }
            }
            row.info.settings = self.next_revision();
            record.settings.revision = row.info.settings;
            self.put(Table::Directory, tables::directory_settings(bucket), &record);
        }
        self.remove(Table::Directory, rows::deleted_bucket(bucket));
        self.put(Table::Directory, tables::directory_name(name), &row);
        self.put(Table::Directory, tables::directory_id(bucket), name);
        Ok(Done::Bucket(row.info))
    }
}
