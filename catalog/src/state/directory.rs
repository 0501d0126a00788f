//! Group 0: which bucket has a name, and what was set for it.
//!
//! ```text
//! ReserveBucket -> Reserved -ActivateBucket (its group knows it)-> Active -RemoveBucket (its group sealed it)-> gone
//!                      '-AbandonBucket (its group will not make it)-> gone
//! ```

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    decode, for_each,
    query::Reader,
};
use crate::{
    command::{Done, Refusal},
    encoding::Extensions,
    query::{BucketPhase, BucketRow},
    tables::{self, record::SettingsRecord},
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    BucketId, BucketName, ETagPolicy, GroupId, Revision,
    service::{BucketInfo, BucketSettings},
};
use std::{collections::BTreeMap, ops::ControlFlow};

impl Apply<'_> {
    /// Answers the bucket that has the name, if it is the same owner's.
    pub(super) fn reserve_bucket(
        &mut self,
        name: &BucketName,
        owner: &str,
        location: &str,
        group: GroupId,
        documents: &BTreeMap<String, String>,
    ) -> Applied {
        if self.owners_are_users() {
            self.user(owner)?;
        }
        let row = tables::directory_name(name);
        if let Some(known) = self.record::<BucketRow>(Table::Directory, &row)? {
            let same = known.info.owner == owner;
            return if same { Ok(Done::Bucket(known.info)) } else { Err(Refusal::BucketTaken.into()) };
        }
        let id = BucketId(self.group.next_bucket);
        let settings = if documents.is_empty() { Revision(0) } else { self.next_revision() };
        if !documents.is_empty() {
            let settings = BucketSettings { revision: settings, documents: documents.clone() };
            let record = SettingsRecord { settings, kept: Extensions::default() };
            self.put(Table::Directory, tables::directory_settings(id), &record);
        }
        let info = BucketInfo {
            id,
            name: name.clone(),
            owner: owner.to_owned(),
            created: self.now(),
            location: location.to_owned(),
            group,
            etags: ETagPolicy::default(),
            settings,
            past: None,
        };
        self.group.next_bucket += 1;
        self.put(
            Table::Directory,
            row,
            &BucketRow { info: info.clone(), phase: BucketPhase::Reserved, kept: Extensions::default() },
        );
        self.put(Table::Directory, tables::directory_id(info.id), &info.name);
        Ok(Done::Bucket(info))
    }

    pub(super) fn activate_bucket(&mut self, bucket: BucketId) -> Applied {
        let name = self.bucket_name(bucket)?.ok_or(Halt::Refused(Refusal::NoSuchBucket))?;
        let row = tables::directory_name(&name);
        let mut known: BucketRow = self.promised(Table::Directory, &row)?;
        known.phase = BucketPhase::Active;
        self.put(Table::Directory, row, &known);
        Ok(Done::Bucket(known.info))
    }

    /// A name that is gone stays gone.
    pub(super) fn remove_bucket(&mut self, bucket: BucketId) -> Applied {
        self.free_name(bucket)?;
        self.remove(Table::Directory, tables::directory_settings(bucket));
        self.remove(Table::Directory, tables::history::deleted_bucket(bucket));
        Ok(Done::Nothing)
    }

    pub(super) fn free_name(&mut self, bucket: BucketId) -> Result<(), StateError> {
        if let Some(name) = self.bucket_name(bucket)? {
            self.remove(Table::Directory, tables::directory_name(&name));
            self.remove(Table::Directory, tables::directory_id(bucket));
        }
        Ok(())
    }

    /// Only if it was never activated: its group has not made it, and refuses to from now on.
    pub(super) fn abandon_bucket(&mut self, bucket: BucketId) -> Applied {
        let Some(name) = self.bucket_name(bucket)? else { return Ok(Done::Nothing) };
        let row: BucketRow = self.promised(Table::Directory, &tables::directory_name(&name))?;
        match row.phase {
            BucketPhase::Active | BucketPhase::Deleted => Ok(Done::Nothing),
            BucketPhase::Reserved => self.remove_bucket(bucket),
        }
    }

    pub(super) fn set_etag_policy(&mut self, bucket: BucketId, etags: ETagPolicy) -> Applied {
        let name = self.bucket_name(bucket)?.ok_or(Halt::Refused(Refusal::NoSuchBucket))?;
        let row = tables::directory_name(&name);
        let mut known: BucketRow = self.promised(Table::Directory, &row)?;
        known.info.etags = etags;
        self.put(Table::Directory, row, &known);
        Ok(Done::Bucket(known.info))
    }

    /// The row of an active bucket, with its key.
    pub(super) fn active_bucket(&self, bucket: BucketId) -> Applied<(Vec<u8>, BucketRow)> {
        let row = tables::directory_name(&self.bucket_name(bucket)?.ok_or(Refusal::NoSuchBucket)?);
        let known: BucketRow = self.promised(Table::Directory, &row)?;
        if known.phase == BucketPhase::Active { Ok((row, known)) } else { Err(Refusal::NoSuchBucket.into()) }
    }

    pub(super) fn set_bucket_document(
        &mut self,
        bucket: BucketId,
        name: &str,
        document: Option<&String>,
    ) -> Applied {
        let bucket_name = self.bucket_name(bucket)?.ok_or(Halt::Refused(Refusal::NoSuchBucket))?;
        let row = tables::directory_name(&bucket_name);
        let mut known: BucketRow = self.promised(Table::Directory, &row)?;
        let settings_row = tables::directory_settings(bucket);
        let mut record: SettingsRecord = self.record(Table::Directory, &settings_row)?.unwrap_or_default();
        match document {
            Some(document) => record.settings.documents.insert(name.to_owned(), document.clone()),
            None => record.settings.documents.remove(name),
        };
        let revision = self.next_revision();
        record.settings.revision = revision;
        known.info.settings = revision;
        self.put(Table::Directory, settings_row, &record);
        self.put(Table::Directory, row, &known);
        Ok(Done::Bucket(known.info))
    }

    /// Replaces a document if it is as expected. From feature level 6 on, an absent one counts as empty.
    pub(super) fn replace_bucket_document(
        &mut self,
        bucket: BucketId,
        name: &str,
        expected: &str,
        document: &str,
    ) -> Applied {
        self.bucket_name(bucket)?.ok_or(Refusal::NoSuchBucket)?;
        let record: Option<SettingsRecord> =
            self.record(Table::Directory, &tables::directory_settings(bucket))?;
        let absent = self.group.has(ashlar_types::Feature::Sites).then_some("");
        let known = record.as_ref().and_then(|record| record.settings.documents.get(name));
        if known.map(String::as_str).or(absent) != Some(expected) {
            return Err(Refusal::Conflict.into());
        }
        self.set_bucket_document(bucket, name, Some(&document.to_owned()))
    }

    /// The first bucket of a user by name, in any phase.
    pub(super) fn bucket_of(&self, user: &str) -> Result<Option<BucketName>, StateError> {
        let mut found = None;
        for_each(&self.tables, Table::Directory, &KeyRange::prefix(tables::DIRECTORY_NAMES), |_, value| {
            let row: BucketRow = decode(Table::Directory, value)?;
            if row.info.owner == user {
                found = Some(row.info.name);
                return Ok(ControlFlow::Break(()));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    pub(super) fn bucket_name(&self, bucket: BucketId) -> Result<Option<BucketName>, StateError> {
        self.record(Table::Directory, &tables::directory_id(bucket))
    }
}

impl Reader<'_> {
    /// The first active buckets whose names have the prefix and sort after `after`.
    pub(super) fn bucket_page(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BucketRow>, StateError> {
        let prefix = [tables::DIRECTORY_NAMES, prefix.as_bytes()].concat();
        let from = [tables::DIRECTORY_NAMES, after.as_bytes(), &[0]].concat().max(prefix.clone());
        let mut page = Vec::new();
        for_each(self.kv, Table::Directory, &KeyRange { from, to: None }, |key, value| {
            if page.len() == limit || !key.starts_with(&prefix) {
                return Ok(ControlFlow::Break(()));
            }
            page.extend(
                Some(decode::<BucketRow>(Table::Directory, value)?)
                    .filter(|row| row.phase == BucketPhase::Active),
            );
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(page)
    }
}
