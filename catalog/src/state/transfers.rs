//! Transfers: a version's bytes move to the profile of its new storage class, or are copied out of an archive
//! for some days.
//!
//! The apply that requires a transfer writes its row in `Due`. A row is only a pointer: the version decides
//! what is done, so a row for a deleted version or an extended restore is removed without effect. Bytes move
//! one manifest entry at a time, so the version is complete between any two commands and a new leader resumes
//! where the last one stopped.
//!
//! Invariants (`verify` checks them in tests):
//!  - a version has restored copies only while it is being restored or is restored; it then has a row and,
//!    once restored, a copy of every blob;
//!  - a blob that a transition or `restripe` replaces stays as a former copy, with a row for the transition
//!    or for its release;
//!  - copies are referenced like other blobs, so that repair and moves cover them.

use super::{
    StateError,
    apply::{Applied, Apply},
    copies::Copies,
    for_each,
    overlay::Overlay,
    pages,
    query::{Reader, rows_max},
    record,
};
use crate::{
    command::{Done, Refusal, Transfer, TransferBlob, TransferKind},
    query::Transferred,
    tables::{
        self,
        record::{ManifestRecord, ObjectRecord, VersionBody, VersionRecord},
    },
};
use ashlar_kv::{KeyRange, KvRead, Table};
use ashlar_types::{
    Archived, BucketId, Feature, ManifestEntry, ObjectKey, Sequence, StorageClass, Timestamp,
    event::EventName,
};
use bytes::Bytes;
use std::ops::ControlFlow;

/// A version with bytes, current, noncurrent or hidden, and the row that it was found in.
pub(super) struct Located {
    table: Table,
    row: Vec<u8>,
    pub(super) record: VersionRecord,
    /// The body of `record`, to be changed.
    pub(super) object: Box<ObjectRecord>,
}

impl Located {
    pub(super) fn find(
        kv: &dyn KvRead,
        bucket: BucketId,
        key: &ObjectKey,
        sequence: Sequence,
    ) -> Result<Option<Self>, StateError> {
        for table in [Table::Current, Table::Versions, Table::Hidden] {
            let row = if table == Table::Current {
                tables::object(bucket, key)
            } else {
                tables::version(bucket, key, sequence)
            };
            if let Some(record) = record::<VersionRecord>(kv, table, &row)?
                && record.sequence == sequence
                && let VersionBody::Object(object) = record.body.clone()
            {
                return Ok(Some(Self { table, row, record, object }));
            }
        }
        Ok(None)
    }

    pub(super) fn write(self, tables: &mut Overlay<'_>) -> VersionRecord {
        let record = VersionRecord { body: VersionBody::Object(self.object), ..self.record };
        tables.put_record(self.table, self.row, &record);
        record
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.table == Table::Hidden
    }

    fn is_restoring(&self) -> bool {
        matches!(self.object.metadata.archived, Some(Archived::Restoring(_)))
    }
}

fn manifest_row(transfer: &Transfer) -> Vec<u8> {
    tables::version(transfer.bucket, &transfer.key, transfer.sequence)
}

/// The version of a transfer with its manifest, which is empty where it has no row of its own.
fn subject(kv: &dyn KvRead, transfer: &Transfer) -> Result<Option<(Located, ManifestRecord)>, StateError> {
    let Some(found) = Located::find(kv, transfer.bucket, &transfer.key, transfer.sequence)? else {
        return Ok(None);
    };
    Ok(Some((found, pages::whole(kv, &manifest_row(transfer))?.unwrap_or_default())))
}

impl Apply<'_> {
    pub(super) fn queue_transfer(&mut self, transfer: &Transfer) {
        self.tables.put(Table::Due, tables::transfer(transfer), Bytes::new());
    }

    pub(super) fn transfer_blob(&mut self, command: &TransferBlob) -> Applied {
        let TransferBlob { transfer, entry: index, from, owner, content } = command;
        let fenced = self.fenced(content)?;
        if transfer.kind != TransferKind::Restore && self.group.has(Feature::CompleteCopies) {
            // The writer cannot see a fence that overtakes its commit.
            if !fenced.superseded.is_empty() {
                return Err(Refusal::Conflict.into());
            }
            self.start_former_count();
        }
        let found = Located::find(&self.tables, transfer.bucket, &transfer.key, transfer.sequence)?;
        let (found, row) = (found.ok_or(Refusal::Conflict)?, manifest_row(transfer));
        let (mut page, index) = pages::with_entry(&self.tables, &row, *index)?;
        let record = &mut page.record;
        let place = self.place(transfer.bucket, &self.bucket(transfer.bucket)?, &transfer.key)?;
        let mut copies = record.copies()?;
        let entry = usize::try_from(index).ok().and_then(|index| record.manifest.entries.get_mut(index));
        let entry =
            entry.filter(|entry| found.object.owner(entry.part_number) == *owner).ok_or(Refusal::Conflict)?;
        if entry.blob().is_none_or(|blob| blob.id != *from) {
            return Err(Refusal::Conflict.into());
        }
        let [new] = &fenced.content.manifest.entries[..] else { return Err(Refusal::SizeMismatch.into()) };
        let added = new.blob().ok_or(Refusal::SizeMismatch)?.id;
        if (new.part_number, new.len, new.crc64) != (entry.part_number, entry.len, entry.crc64) {
            return Err(Refusal::SizeMismatch.into());
        }
        match transfer.kind {
            // Only the end of a transition's row queues the release.
            TransferKind::Transition
                if self
                    .tables
                    .get(Table::Due, &tables::transfer(transfer))
                    .map_err(StateError::from)?
                    .is_some() =>
            {
                self.keep_former(&mut copies, std::mem::replace(entry, new.clone()));
            }
            TransferKind::Restripe if self.group.has(Feature::Restripe) => {
                self.queue_release(transfer);
                self.keep_former(&mut copies, std::mem::replace(entry, new.clone()));
            }
            TransferKind::Restore if found.is_restoring() && !copies.restored.contains_key(&index) => {
                copies.restored.insert(index, new.clone());
            }
            TransferKind::Transition
            | TransferKind::Restore
            | TransferKind::Release
            | TransferKind::Restripe => {
                return Err(Refusal::Conflict.into());
            }
        }
        record.set_copies(&copies);
        self.name_content(&place, *owner, &fenced)?;
        self.put_page(&row, page, added);
        Ok(Done::Nothing)
    }

    fn keep_former(&mut self, copies: &mut Copies, entry: ManifestEntry) {
        let former = [(self.now(), entry)];
        self.count_former(&former, u64::saturating_add);
        copies.former.extend(former);
    }

    pub(super) fn end_transfer(&mut self, transfer: &Transfer, class: StorageClass) -> Applied {
        if transfer.due > self.now() {
            return Err(Refusal::Conflict.into());
        }
        let found = match self.share(transfer.bucket)? {
            Some(share) if share.is_in_transit(transfer.key.as_str()) => return Err(Refusal::Conflict.into()),
            // The key's new owner has a row of its own.
            Some(share) if !share.owns(transfer.key.as_str()) => None,
            Some(_) | None => subject(&self.tables, transfer)?,
        };
        let next = match (transfer.kind, found) {
            (TransferKind::Transition, Some((found, _))) if found.object.metadata.class() != class => {
                return Err(Refusal::Conflict.into());
            }
            (TransferKind::Transition, Some((_, record))) => {
                record.copies()?.former.last().map(|(replaced, _)| (TransferKind::Release, *replaced))
            }
            (TransferKind::Restore, Some((found, record))) => {
                self.advance_restore(transfer, found, record)?.map(|due| (TransferKind::Restore, due))
            }
            (TransferKind::Release, Some((found, record))) => {
                self.release(transfer, &found, record)?;
                None
            }
            (TransferKind::Restripe, Some(_)) | (_, None) => None,
        };
        self.remove(Table::Due, tables::transfer(transfer));
        if let Some((kind, due)) = next {
            self.queue_transfer(&Transfer { kind, due, ..transfer.clone() });
        }
        Ok(Done::Nothing)
    }

    /// Ends the former copies up to the time of the row. Those of a later transition have a row of their own.
    fn release(&mut self, transfer: &Transfer, found: &Located, mut record: ManifestRecord) -> Applied<()> {
        let mut copies = record.copies()?;
        let over = copies.former.partition_point(|(replaced, _)| *replaced <= transfer.due);
        if over > 0 {
            self.count_former(&copies.former[..over], u64::saturating_sub);
            self.discard_copies(found, copies.former.drain(..over).map(|(_, entry)| entry))?;
            record.set_copies(&copies);
            self.put_manifest(manifest_row(transfer), record)?;
        }
        Ok(())
    }

    fn discard_copies(
        &mut self,
        found: &Located,
        copies: impl Iterator<Item = ManifestEntry>,
    ) -> Applied<()> {
        for copy in copies {
            if let Some(blob) = copy.blob() {
                self.discard_blob(found.object.owner(copy.part_number), blob.clone())?;
            }
        }
        Ok(())
    }

    /// Makes a whole copy readable, or ends one whose time is over. Gives the time of the next look.
    fn advance_restore(
        &mut self,
        transfer: &Transfer,
        mut found: Located,
        mut record: ManifestRecord,
    ) -> Applied<Option<Timestamp>> {
        let mut copies = record.copies()?;
        let until = match found.object.metadata.archived {
            Some(Archived::Restoring(_)) if record.blobs_without(&copies).next().is_some() => {
                return Err(Refusal::Conflict.into());
            }
            Some(Archived::Restoring(time)) => Some(time.end(self.now())),
            Some(Archived::Restored { until }) if until <= self.now() => None,
            Some(Archived::Restored { .. } | Archived::Stored) | None => return Ok(None),
        };
        if until.is_none() && !copies.restored.is_empty() {
            self.discard_copies(&found, std::mem::take(&mut copies.restored).into_values())?;
            record.set_copies(&copies);
            self.put_manifest(manifest_row(transfer), record)?;
        }
        found.object.metadata.archived =
            Some(until.map_or(Archived::Stored, |until| Archived::Restored { until }));
        let (is_hidden, changed) = (found.is_hidden(), found.write(&mut self.tables));
        let name = if until.is_some() { EventName::RestoreCompleted } else { EventName::RestoreEnded };
        if !is_hidden {
            self.notify(transfer.bucket, name, transfer.key.as_str(), Some(&changed))?;
        }
        Ok(until)
    }
}

impl Reader<'_> {
    pub(super) fn transfers(
        &self,
        kind: TransferKind,
        until: Timestamp,
        after: Option<&Transfer>,
        limit: u32,
    ) -> Result<Vec<Transfer>, StateError> {
        let from = match after {
            Some(after) => [tables::transfer(after), vec![0]].concat(),
            None => tables::transfers_from(kind, Timestamp(0)),
        };
        let end = Timestamp(until.max(self.group()?.clock).0.saturating_add(1));
        let range = KeyRange { from, to: Some(tables::transfers_from(kind, end)) };
        let mut rows = Vec::new();
        for_each(self.kv, Table::Due, &range, |row, _| {
            rows.push(tables::parse_transfer(kind, row).ok_or(StateError::Key { table: Table::Due })?);
            Ok(if rows.len() < rows_max(limit) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(rows)
    }

    pub(super) fn transferred(&self, transfer: &Transfer) -> Result<Transferred, StateError> {
        let Some((found, record)) = subject(self.kv, transfer)? else { return Ok(Transferred::default()) };
        let class = found.object.metadata.class();
        let done = match transfer.kind {
            TransferKind::Transition | TransferKind::Restripe => Copies::default(),
            TransferKind::Restore if found.is_restoring() => record.copies()?,
            TransferKind::Restore | TransferKind::Release => {
                return Ok(Transferred { class, entries: Vec::new() });
            }
        };
        let entries = record.blobs_without(&done);
        let entries =
            entries.map(|(index, entry)| (index, found.object.owner(entry.part_number), entry.clone()));
        Ok(Transferred { class, entries: entries.collect() })
    }
}
