//! Decides what an undelete or a rollback does to a key. The preview and the job both ask this.

use super::{
    after,
    past::{Old, parse_change},
};
use crate::{
    history::{Action, ChangeId, ChangeKind, Coverage, Difference, Task},
    state::{StateError, decode, query::Reader},
    tables::{
        history::{self as rows, ChangeRecord, Was},
        record::{ObjectRecord, VersionRecord},
    },
};
use ashlar_kv::{Direction, KeyRange, Table};
use ashlar_types::{BucketId, ObjectKey, Sealer, Timestamp};
use std::ops::ControlFlow;

/// A version that was current for longer was meant to be.
const PASSING_MS: u64 = 10_000;

/// The fields that an undelete copies, so that a restored key compares as equal. A customer's key counts, because only its holder can read.
fn likeness(old: Option<&Old>) -> Option<impl PartialEq> {
    let ObjectRecord { size, etag, crc64, checksum, metadata: of, .. } = &*old?.object;
    let customer =
        of.seal.as_ref().map(|seal| Some(&seal.by).filter(|by| matches!(by, Sealer::Customer { .. })));
    Some((
        size,
        etag,
        crc64,
        checksum,
        &of.headers,
        &of.user,
        &of.tags,
        &of.owner,
        &of.acl,
        of.class(),
        customer,
    ))
}

impl Reader<'_> {
    pub(super) fn difference(
        &self,
        bucket: BucketId,
        (key, current): (&ObjectKey, Option<&VersionRecord>),
        task: Task,
        began: Option<Timestamp>,
        coverage: &Coverage,
    ) -> Result<Option<Difference>, StateError> {
        let present = current.and_then(Old::present);
        let changed_after = match began {
            Some(began) => self.has_changed(bucket, key, current, began)?.then_some(began),
            None => None,
        };
        let earlier = changed_after.map(|began| self.version_at(bucket, key, current, began)).transpose()?;
        let before = earlier.as_ref().unwrap_or(&present).as_ref();
        let wanted = match task {
            Task::Rollback { to } => self.version_at(bucket, key, current, to.time)?,
            Task::Version(change) => self.version_of_change(bucket, key, change)?,
            Task::Undelete { since } if before.is_none() => {
                self.last_object(bucket, key, since, began.unwrap_or(Timestamp(u64::MAX)))?
            }
            Task::Undelete { .. } | Task::Purge { .. } => None,
        };
        // After a purge, the moment may only have lost the key's object, so a rollback must not delete the present one.
        let was_absent = || matches!(task, Task::Rollback { to } if !coverage.purged(to.time).any(|keys| keys.contains(key.as_str())));
        if wanted.is_none() && !was_absent() {
            return Ok(None);
        }
        let [was_right, is_right] =
            [before, present.as_ref()].map(|version| likeness(version) == likeness(wanted.as_ref()));
        let action = match &wanted {
            _ if was_right && is_right => return Ok(None),
            _ if changed_after.is_some() && !is_right => Action::Skip,
            Some(Old { change: Some(change), object, .. }) => {
                Action::Restore { change: *change, size: object.size, replaces: before.is_some() }
            }
            Some(_) => return Ok(None),
            None => Action::Remove,
        };
        Ok(Some(Difference { key: key.clone(), action, is_done: is_right }))
    }

    /// The object that the key has lost last. Deleting all versions by id, the newest first, makes each older one current in passing, so
    /// of such a series this is the newest.
    fn last_object(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        since: Timestamp,
        until: Timestamp,
    ) -> Result<Option<Old>, StateError> {
        let row = |time| rows::changes_from(bucket, key, Was::Current, time);
        let (range, mut found, mut outcome) = (
            KeyRange { from: row(since), to: Some(row(after(until, 1))) },
            None::<(ChangeId, ChangeRecord)>,
            Ok(true),
        );
        let mut is_passing = |row: &[u8], value: &[u8]| -> Result<bool, StateError> {
            let (id, change) = (parse_change(row)?.2, decode::<ChangeRecord>(Table::Changes, value)?);
            // The key's last object was the successor of this one, and history does not have it.
            if found.is_none() && matches!(change.kind, ChangeKind::Overwritten | ChangeKind::Appended) {
                return Ok(false);
            }
            if found.as_ref().is_some_and(|(later_id, later)| {
                change.sequence < later.sequence
                    || change.kind == ChangeKind::Appended
                    || later_id.time.0.saturating_sub(later.from.0) > PASSING_MS
            }) {
                return Ok(false);
            }
            Ok(found.insert((id, change)).1.kind == ChangeKind::VersionDeleted)
        };
        if !range.is_empty() {
            self.kv.scan(Table::Changes, &range, Direction::Backward, &mut |row, value| {
                outcome = is_passing(row, value);
                if matches!(outcome, Ok(true)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        outcome?;
        found.map(|(id, change)| self.old(bucket, key, id, change)).transpose()
    }
}
