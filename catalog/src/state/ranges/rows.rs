//! Writes the rows of a slice in its target and removes them in its source, with their indexes. Neither causes events
//! or garbage.

use super::items::{key_of, table_of, version_of};
use crate::{
    encoding::Extensions,
    query::Counters,
    ranges::{
        Handover, Item, Section,
        planted::{Plant, planted},
    },
    replication::Placed,
    state::{
        StateError,
        apply::{Applied, Apply},
        decode,
        put::KeyContext,
    },
    tables::{
        self,
        record::{BucketRecord, ManifestRecord, PartRecord, RepairRecord, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::Table;
use ashlar_types::{Blob, ShardOwner};
use bytes::Bytes;

fn counts_of(item: &Item, version: &VersionRecord) -> Counters {
    let (is_current, is_marker) = (item.section == Section::Current, version.is_delete_marker());
    Counters {
        objects: is_current.into(),
        noncurrent: (!is_current && !is_marker).into(),
        delete_markers: is_marker.into(),
        bytes: version.size(),
        ..Counters::default()
    }
}

fn owner_of_part(row: &[u8]) -> Option<ShardOwner> {
    let (upload, number) = tables::parse_escaped(row)?.1.split_last_chunk()?;
    Some(ShardOwner::Part { upload: tables::parse_upload(upload)?, part_number: u16::from_be_bytes(*number) })
}

impl Apply<'_> {
    /// Returns what the item adds to the counters.
    pub(super) fn take_item(
        &mut self,
        bucket: &BucketRecord,
        item: &Item,
        from: &Handover,
    ) -> Applied<Counters> {
        let mut counts = Counters::default();
        match item.section {
            Section::Current | Section::Versions => {
                let (key, mut version) = (key_of(item)?, decode(table_of(item.section), &item.value)?);
                let place = self.place(bucket.info.id, bucket, &key)?;
                self.take_pending(&place, &mut version, &item.pending)?;
                self.put_placed(&place, &version);
                self.take_content(&place, item, &version, from)?;
                // Lifecycle rules may have passed its age here already.
                if place.keeps_ages && !planted(Plant::DueNotRebuilt) {
                    self.look_again(place.bucket, self.now(), &key);
                }
                return Ok(counts_of(item, &version));
            }
            Section::Hidden => {
                let (key, version) = (key_of(item)?, decode(Table::Hidden, &item.value)?);
                let place = self.place(bucket.info.id, bucket, &key)?;
                self.put_hidden(&place, &version);
                self.take_content(&place, item, &version, from)?;
                return Ok(counts);
            }
            // These are taken for a whole page.
            Section::Changes | Section::History => return Ok(counts),
            Section::Uploads => counts.uploads = 1,
            Section::Parts => {
                let (key, part): (_, PartRecord) = (key_of(item)?, decode(Table::Parts, &item.value)?);
                let owner = owner_of_part(&item.row).ok_or(StateError::Key { table: Table::Parts })?;
                let place = self.place(bucket.info.id, bucket, &key)?;
                for blob in part.content.manifest.blobs() {
                    self.take_blob(&place, item, owner, blob)?;
                }
                counts.upload_bytes = part.size;
            }
            Section::Completed => {
                self.tables.put(
                    Table::Due,
                    tables::due_completed(self.group.write_epoch, &item.row),
                    Bytes::new(),
                );
            }
            Section::Placed => {
                let placed: Placed = decode(Table::Outbox, &item.value)?;
                if let Some(deleted) = placed.deleted {
                    self.tables.put(Table::Outbox, rows::deleted(deleted, &item.row), Bytes::new());
                }
                self.put(Table::Outbox, item.row.to_vec(), &Placed { kept: Extensions::default(), ..placed });
                item.pending
                    .iter()
                    .try_for_each(|(lane, row)| self.take_delete(bucket.info.id, *lane, row))?;
                return Ok(counts);
            }
            Section::Changed if !bucket.imports() => return Ok(counts),
            Section::Changed => {}
        }
        self.tables.put(table_of(item.section), item.row.to_vec(), item.value.clone());
        Ok(counts)
    }

    fn take_content(
        &mut self,
        place: &KeyContext<'_>,
        item: &Item,
        version: &VersionRecord,
        from: &Handover,
    ) -> Result<(), StateError> {
        let Some(object) = version.object() else { return Ok(()) };
        let (row, mut release) = (tables::version(place.bucket, place.key, version.sequence), None);
        if let Some(inline) = &item.inline {
            self.tables.put(Table::Inline, row.clone(), inline.clone());
        }
        if let Some(manifest) = &item.manifest {
            let mut record: ManifestRecord = decode(Table::Manifest, manifest)?;
            let mut copies = record.copies()?;
            if !copies.former.is_empty() {
                self.take_former(&mut copies.former);
                record.set_copies(&copies);
            }
            release = copies.former.last().map(|(replaced, _)| *replaced);
            for entry in record.manifest.entries.iter().chain(&Vec::from_iter(copies.into_entries())) {
                if let Some(blob) = entry.blob() {
                    self.take_blob(place, item, object.owner(entry.part_number), blob)?;
                }
            }
            for owner in object.owners(&record.manifest) {
                self.put(Table::Owners, tables::owner(place.bucket, place.key, owner), &version.sequence);
            }
            self.put_manifest(row, record)?;
        }
        if !planted(Plant::DueNotRebuilt) {
            self.requeue_transfers(place, (version.sequence, object), release, from.has_transitions);
        }
        Ok(())
    }

    fn take_blob(
        &mut self,
        place: &KeyContext<'_>,
        item: &Item,
        owner: ShardOwner,
        blob: &Blob,
    ) -> Result<(), StateError> {
        self.index_blob(place, owner, blob)?;
        let first = item.repairs.partition_point(|moved| moved.shard.chunk.blob < blob.id);
        for moved in item.repairs[first..].iter().take_while(|moved| moved.shard.chunk.blob == blob.id) {
            let (id, slot) = (moved.shard.chunk, moved.shard.slot);
            let Some(chunk) = blob.chunks.get(id.index as usize) else { continue };
            let mut repair = RepairRecord {
                pg: chunk.pg,
                interval: moved.interval,
                bucket: place.bucket,
                key: place.key.clone(),
                owner,
                bad_drive: chunk.slots.get(usize::from(slot.0)).copied().flatten(),
                kept: Extensions::default(),
            };
            repair.set_reason(moved.reason);
            self.set_repair((id, chunk), slot, Some(&repair))?;
        }
        Ok(())
    }

    /// Returns what the item takes from the counters. Rows that are ordered by time end when they are due.
    pub(super) fn drop_item(&mut self, bucket: &BucketRecord, item: &Item) -> Applied<Counters> {
        let mut counts =
            Counters { uploads: (item.section == Section::Uploads).into(), ..Counters::default() };
        if let Some(version) = version_of(item)? {
            let key = key_of(item)?;
            let place = self.place(bucket.info.id, bucket, &key)?;
            if version.is_null() && item.section == Section::Versions {
                self.remove(Table::Null, tables::object(place.bucket, &key));
            }
            if item.section != Section::Hidden {
                self.remove_age(&place, &version);
                self.drop_pending(place.bucket, &version, false)?;
                counts = counts_of(item, &version);
            }
            self.remove_content(&place, &version)?;
        } else if item.section == Section::Changes {
            self.drop_change(bucket.info.id, item)?;
        } else if item.section == Section::Placed {
            self.drop_deletes(bucket.info.id, &item.row)?;
        } else if item.section == Section::Parts {
            counts.upload_bytes = self.purge_part(&item.row)?;
        }
        self.remove(table_of(item.section), item.row.to_vec());
        if !planted(Plant::DropMakesGarbage) {
            self.garbage.clear();
        }
        Ok(counts)
    }
}
