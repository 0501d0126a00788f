//! The rows that hold the bytes of a version or lead to its shards.

use super::KeyContext;
use crate::{
    encoding::{Extensions, encode_row},
    state::{
        StateError,
        apply::{Applied, Apply},
        arrival::is_timed,
        fence::Fenced,
        overlay::Overlay,
        pages,
        work::pg_sizes::{Change, chunk_len},
    },
    tables::{
        self,
        record::{ManifestRecord, ObjectRecord, RepairRecord, ReverseRecord, Stored, VersionRecord},
    },
};
use ashlar_kv::Table;
use ashlar_types::{Blob, ChunkId, ExtentSource, Sequence, ShardOwner};

impl Apply<'_> {
    /// Removes the rows with the bytes of a version, and makes its blobs garbage.
    pub(in crate::state) fn remove_content(
        &mut self,
        place: &KeyContext<'_>,
        record: &VersionRecord,
    ) -> Applied<()> {
        let Some(object) = record.object() else { return Ok(()) };
        if let Some(row) = record.moved_row(place.bucket, place.key) {
            self.remove(Table::Owners, row);
        }
        let row = tables::version(place.bucket, place.key, record.sequence);
        match object.stored {
            Stored::Nothing => {}
            Stored::Inline => self.remove(Table::Inline, row),
            Stored::Manifest => {
                let content = self.manifest(&row)?;
                let copies = content.copies()?;
                self.count_former(&copies.former, u64::saturating_sub);
                if content.may_be_long() {
                    self.replace_pages(&row, &[])?;
                }
                self.remove(Table::Manifest, row.clone());
                if content.has_inline() {
                    self.remove(Table::Inline, row);
                }
                for owner in object.owners(&content.manifest) {
                    self.remove(Table::Owners, tables::owner(place.bucket, place.key, owner));
                }
                for entry in content.manifest.entries.into_iter().chain(copies.into_entries()) {
                    let owner = object.owner(entry.part_number);
                    if let ExtentSource::Blob { blob, offset: _ } = entry.source {
                        self.discard_blob(owner, blob)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Rows with the bytes of a version, or the way to them. The sequence is a new one, or its rows were read before.
    pub(in crate::state) fn put_content(
        &mut self,
        place: &KeyContext<'_>,
        sequence: Sequence,
        object: &ObjectRecord,
        record: ManifestRecord,
        inline: &bytes::Bytes,
    ) -> Result<(), StateError> {
        let row = tables::version(place.bucket, place.key, sequence);
        // A sequence that follows a time may have been another version's.
        let put = if is_timed(sequence) { Overlay::put } else { Overlay::put_first };
        match object.stored {
            Stored::Nothing => {}
            Stored::Inline => put(&mut self.tables, Table::Inline, row, inline.clone()),
            Stored::Manifest => {
                if record.has_inline() {
                    put(&mut self.tables, Table::Inline, row.clone(), inline.clone());
                }
                for owner in object.owners(&record.manifest) {
                    self.put(Table::Owners, tables::owner(place.bucket, place.key, owner), &sequence);
                }
                if record.may_be_long() {
                    return self.put_manifest(row, record);
                }
                put(&mut self.tables, Table::Manifest, row, encode_row(&record).into());
            }
        }
        Ok(())
    }

    /// The whole manifest of a version that has one.
    pub(in crate::state) fn manifest(&self, row: &[u8]) -> Result<ManifestRecord, StateError> {
        pages::whole(&self.tables, row)?.ok_or(StateError::MissingRow { table: Table::Manifest })
    }

    /// Rows of `Reverse` and `Repair` for blobs that are new in the tables.
    pub(in crate::state) fn name_content(
        &mut self,
        place: &KeyContext<'_>,
        owner: ShardOwner,
        fenced: &Fenced<'_>,
    ) -> Applied<()> {
        self.name_parts(place, |_| owner, fenced)
    }

    /// The same with an owner for each part number.
    pub(in crate::state) fn name_parts(
        &mut self,
        place: &KeyContext<'_>,
        owner_of: impl Fn(u16) -> ShardOwner,
        fenced: &Fenced<'_>,
    ) -> Applied<()> {
        for entry in &fenced.content.manifest.entries {
            let (Some(blob), owner) = (entry.blob(), owner_of(entry.part_number)) else { continue };
            self.index_blob(place, owner, blob)?;
            for missing in blob.missing() {
                // A late shard under an older interval does not fill a slot that was fenced.
                let superseded = fenced.superseded.get(&(missing.chunk, missing.slot)).copied();
                let repair = RepairRecord {
                    pg: missing.pg,
                    interval: superseded.unwrap_or(missing.interval),
                    bucket: place.bucket,
                    key: place.key.clone(),
                    owner,
                    bad_drive: None,
                    kept: Extensions::default(),
                };
                let chunk =
                    usize::try_from(missing.chunk.index).ok().and_then(|index| blob.chunks.get(index));
                if let Some(chunk) = chunk {
                    self.set_repair((missing.chunk, chunk), missing.slot, Some(&repair))?;
                }
            }
        }
        Ok(())
    }

    /// Writes the rows of `Reverse` for a blob.
    pub(in crate::state) fn index_blob(
        &mut self,
        place: &KeyContext<'_>,
        owner: ShardOwner,
        blob: &Blob,
    ) -> Result<(), StateError> {
        let named = ReverseRecord { bucket: place.bucket, key: place.key.clone() };
        for (chunk, index) in blob.chunks.iter().zip(0u32..) {
            let row = tables::reverse(chunk.pg, owner, ChunkId { blob: blob.id, index });
            self.count_chunk((chunk.pg, &row), chunk_len(blob.len, index), Change::Added)?;
            self.put(Table::Reverse, row, &named);
        }
        Ok(())
    }
}
