//! Changes of what is said about a version: its ACL, its tags.

use super::{
    apply::{Applied, Apply},
    query,
};
use crate::{
    command::{ChangeVersion, Done, Refusal, Transfer, TransferKind},
    tables::{self, record::VersionBody},
};
use ashlar_kv::Table;
use ashlar_types::{Archived, Versioning, event::EventName, service::ObjectChange};

impl Apply<'_> {
    pub(super) fn change_version(&mut self, change: &ChangeVersion) -> Applied {
        let ChangeVersion { bucket, key, version, seen, change } = change;
        let place = self.open_bucket(*bucket)?;
        let versioning = place.versioning;
        let current = self.current(*bucket, key)?;
        let is_current = match (&current, version) {
            (Some(current), Some(version)) => current.version_id == *version,
            (current, None) => current.is_some(),
            (None, Some(_)) => false,
        };
        let found = match version {
            _ if is_current => current,
            Some(version) => query::noncurrent(&self.tables, *bucket, key, *version)?,
            None => None,
        };
        let Some(mut record) = found else {
            return Err(match version {
                Some(_) => Refusal::NoSuchVersion,
                None => Refusal::NoSuchKey {
                    delete_marker: self.newest_noncurrent(*bucket, key)?.map(|marker| marker.version_id),
                },
            }
            .into());
        };
        let (version_id, now) = (record.version_id, self.now());
        let VersionBody::Object(object) = &mut record.body else {
            return Err(Refusal::IsDeleteMarker { version_id }.into());
        };
        if seen.is_some_and(|seen| seen != object.uid) {
            return Err(Refusal::Conflict.into());
        }
        let event = match change {
            ObjectChange::Acl(acl) => (*acl != object.metadata.acl).then_some(EventName::PutAcl),
            ObjectChange::Tags(_) => Some(EventName::PutTags),
            ObjectChange::Retention { .. } => Some(EventName::PutRetention),
            ObjectChange::LegalHold(_) => Some(EventName::PutLegalHold),
            ObjectChange::Restore(_) => Some(EventName::RestoreBegun),
            ObjectChange::Seal(_) => None,
        };
        match change {
            ObjectChange::Acl(acl) => object.metadata.acl = acl.clone(),
            ObjectChange::Tags(tags) => object.metadata.tags.clone_from(tags),
            ObjectChange::LegalHold(on) => object.metadata.lock.legal_hold = Some(*on),
            // What is not encrypted cannot be made so by a key.
            ObjectChange::Seal(_) if object.metadata.seal.is_none() => return Err(Refusal::Conflict.into()),
            ObjectChange::Seal(seal) => object.metadata.seal = Some(seal.clone()),
            ObjectChange::Restore(time) => {
                let state = object.metadata.archived.as_mut().ok_or(Refusal::NotArchived)?;
                *state = state.restored(*time, now).ok_or(Refusal::RestoreInProgress)?;
                let due = if let Archived::Restored { until } = *state { until } else { now };
                let (bucket, key, sequence) = (*bucket, key.clone(), record.sequence);
                self.queue_transfer(&Transfer { kind: TransferKind::Restore, due, bucket, key, sequence });
            }
            ObjectChange::Retention { retention, bypass } => {
                let lock = &mut object.metadata.lock;
                if retention.is_some_and(|retention| retention.until <= now) {
                    return Err(Refusal::RetentionInPast.into());
                }
                if !lock.may_become(*retention, now, *bypass) {
                    return Err(Refusal::Locked.into());
                }
                let before = *lock;
                lock.set_retention(*retention, now);
                if self.verifies() {
                    record.date_governance(&before, now);
                }
            }
        }
        if place.imports() && !matches!(change, ObjectChange::Seal(_) | ObjectChange::Restore(_)) {
            self.mark_changed(&self.place(*bucket, &place, key)?);
        }
        self.queue_change(&place, key, &mut record, change)?;
        let (table, row) = if is_current {
            (Table::Current, tables::object(*bucket, key))
        } else {
            (Table::Versions, tables::version(*bucket, key, record.sequence))
        };
        self.put(table, row, &record);
        if let Some(name) = event.filter(|_| self.notifies(&place)) {
            self.notify(*bucket, name, key.as_str(), Some(&record))?;
        }
        // Tags and locks say whether it may expire.
        if place.keeps_ages()? {
            self.look_again(*bucket, now, key);
        }
        Ok(Done::Changed((versioning != Versioning::Unversioned).then_some(version_id)))
    }
}
