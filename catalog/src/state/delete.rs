//! Deletes: of the latest version (which may make a delete marker) and of one version by its id.

use super::{
    apply::{Applied, Apply, Halt},
    put::{KeyContext, existing},
    query,
};
use crate::history::ChangeKind;
use crate::{
    command::{Done, Refusal},
    planted::{Plant, planted},
    tables::record::VersionRecord,
};
use ashlar_types::{
    BucketId, Bypass, ETag, Existing, Feature, VersionId, Versioning, WriteCondition,
    condition::ConditionOutcome,
    event::EventName,
    service::{DeleteKey, Deleted},
};

impl Apply<'_> {
    /// In order, each by itself: the refusal of one leaves the others.
    pub(super) fn delete_versions(
        &mut self,
        bucket: BucketId,
        keys: &[DeleteKey],
        owner: &str,
        salt: u128,
        bypass: Bypass,
    ) -> Applied {
        let record = self.open_bucket(bucket)?;
        let (mut results, share) = (Vec::with_capacity(keys.len()), record.share()?);
        for delete in keys {
            if share.as_ref().is_some_and(|share| !self.may_write(&record, share, &delete.key)) {
                results.push(Err(Refusal::NotOwner));
                continue;
            }
            let mut place = self.place(bucket, &record, &delete.key)?;
            let result = match delete.version {
                None => self.delete_latest(&mut place, &delete.condition, owner, salt),
                Some(version) => self.delete_version(&mut place, version, &delete.condition, bypass),
            };
            match result {
                Ok(deleted) => {
                    if !planted(Plant::CountersOutsideApply) {
                        self.put_counters(bucket, &place.counts);
                    }
                    results.push(Ok(deleted));
                }
                Err(Halt::Refused(refusal)) => results.push(Err(refusal)),
                Err(failed) => return Err(failed),
            }
        }
        Ok(Done::Deleted(results))
    }

    pub(super) fn delete_latest(
        &mut self,
        place: &mut KeyContext<'_>,
        condition: &WriteCondition,
        owner: &str,
        salt: u128,
    ) -> Applied<Deleted> {
        let current = self.current(place.bucket, place.key)?;
        let mut deleted = Deleted { key: place.key.clone(), version_id: None, delete_marker: None };
        let marker = match &current {
            None if !condition.is_empty() => self.newest_noncurrent(place.bucket, place.key)?,
            _ => None,
        };
        let holds = condition_holds(condition, current.as_ref().or(marker.as_ref()))?;
        // Of two clients that delete one lock file, only one may succeed.
        if current.is_none() && condition.if_match.is_some() && self.group.has(Feature::StrictConditions) {
            return Err(Refusal::NoSuchKey { delete_marker: marker.map(|marker| marker.version_id) }.into());
        }
        if !holds {
            return Ok(deleted);
        }
        match place.versioning {
            Versioning::Unversioned => {
                // The import may not have copied it yet.
                self.mark_changed(place);
                if let Some(current) = current {
                    self.check_unlocked(&current, Bypass::Nothing)?;
                    self.drop_current(place, &current)?;
                    self.notify_of(place, EventName::Delete, &current)?;
                }
            }
            Versioning::Enabled | Versioning::Suspended => {
                deleted.delete_marker = Some(self.put_marker(place, current, salt, owner)?);
            }
        }
        Ok(deleted)
    }

    pub(super) fn delete_version(
        &mut self,
        place: &mut KeyContext<'_>,
        version: VersionId,
        condition: &WriteCondition,
        bypass: Bypass,
    ) -> Applied<Deleted> {
        let current = self.current(place.bucket, place.key)?;
        let is_current = current.as_ref().is_some_and(|current| current.version_id == version);
        let has_current = current.is_some();
        let found = if is_current {
            current
        } else {
            query::noncurrent(&self.tables, place.bucket, place.key, version)?
        };
        let mut deleted = Deleted { key: place.key.clone(), version_id: Some(version), delete_marker: None };
        if !condition_holds(condition, found.as_ref())? {
            return Ok(deleted);
        }
        let Some(found) = found else {
            self.mark_changed(place);
            return Ok(deleted);
        };
        self.check_unlocked(&found, bypass)?;
        place.change = ChangeKind::VersionDeleted;
        if found.is_delete_marker() {
            deleted.delete_marker = Some(version);
        }
        if is_current {
            self.drop_current(place, &found)?;
        } else {
            self.drop_noncurrent(place, &found)?;
        }
        if place.replicates {
            self.queue_delete(place, &found, bypass)?;
        }
        if is_current || !has_current {
            self.promote(place)?;
            if place.replicates {
                self.queue_undeleted(place)?;
            }
        }
        self.notify_of(place, EventName::Delete, &found)?;
        Ok(deleted)
    }

    /// Before a version goes, whatever the reason.
    pub(super) fn check_unlocked(&self, version: &VersionRecord, bypass: Bypass) -> Applied<()> {
        match version.object() {
            Some(object) if object.metadata.lock.holds(self.now(), bypass) => Err(Refusal::Locked.into()),
            _ => Ok(()),
        }
    }
}

/// Whether there is something to delete under the condition. A delete marker
/// exists, as a version without a tag and without bytes.
fn condition_holds(condition: &WriteCondition, found: Option<&VersionRecord>) -> Applied<bool> {
    let no_tag = ETag::parse("");
    let existing = found.map(|record| {
        let marker = Existing { etag: &no_tag, size: 0, last_modified: record.last_modified };
        existing(record).unwrap_or(marker)
    });
    match condition.evaluate(existing) {
        ConditionOutcome::Holds => Ok(true),
        ConditionOutcome::Absent => Ok(false),
        ConditionOutcome::Fails => Err(Refusal::PreconditionFailed.into()),
    }
}
