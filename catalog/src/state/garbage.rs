//! Garbage collection: creates `Gc` rows for unreferenced content, and removes them.
//!
//! One row per entry: it is processed as a whole and has the entry's time.
//!
//! A moved slot leaves its old shard behind. That shard also goes into a row, as a blob that lists only this
//! shard and has no placement group to suggest other locations. `Left` tracks it until it is deleted: the
//! slot must not return to that drive earlier, because shards are deleted by id. `KeepShards` removes the
//! `Left` row of a slot that has to return, and garbage without such a row is not handed out.

use super::{
    StateError,
    apply::{Applied, Apply},
    work::pg_sizes::{Change, chunk_len},
};
use crate::{
    command::{Done, GarbageId},
    tables,
};
use ashlar_kv::{KvRead, Table};
use ashlar_types::{
    Blob, Chunk, ChunkId, DriveId, Interval, PgId, ShardId, ShardOwner, SlotIndex, manifest::slot_numbers,
};
use bytes::Bytes;

/// The placement group of chunks of which one shard is garbage: there is none of this number, so that only the drive
/// that is named is asked to delete.
pub const NO_PG: PgId = PgId(u32::MAX);

/// A blob as garbage that names one shard, on one drive.
pub(super) fn one_shard(blob: &Blob, shard: ShardId, drive: DriveId) -> Blob {
    let none = Chunk { pg: NO_PG, interval: Interval(0), slots: Vec::new() };
    let chunks =
        usize::try_from(shard.chunk.index).expect("a chunk's index fits, as the chunk was found by it");
    let mut chunks = vec![none.clone(); chunks];
    let mut slots = vec![None; usize::from(shard.slot.0)];
    slots.push(Some(drive));
    chunks.push(Chunk { slots, ..none });
    Blob { id: blob.id, len: 0, crc64: 0, chunks, ..*blob }
}

/// The shards of a blob that [`one_shard`] made; none of any other.
pub(super) fn left_shards(blob: &Blob) -> impl Iterator<Item = (ShardId, DriveId)> {
    blob.chunks.iter().zip(0_u32..).filter(|(chunk, _)| chunk.pg == NO_PG).flat_map(|(chunk, index)| {
        let id = ChunkId { blob: blob.id, index };
        let slots = chunk.slots.iter().zip(slot_numbers());
        slots.filter_map(move |(drive, slot)| Some((ShardId { chunk: id, slot: SlotIndex(slot) }, (*drive)?)))
    })
}

impl Apply<'_> {
    /// Makes a blob garbage that was named by `owner`, with its rows in `Reverse` and `Repair`.
    pub(super) fn discard_blob(&mut self, owner: ShardOwner, blob: Blob) -> Result<(), StateError> {
        for (chunk, index) in blob.chunks.iter().zip(0u32..) {
            let id = ChunkId { blob: blob.id, index };
            let row = tables::reverse(chunk.pg, owner, id);
            self.count_chunk((chunk.pg, &row), chunk_len(blob.len, index), Change::Removed)?;
            self.remove(Table::Reverse, row);
            for (_, slot) in chunk.slots.iter().zip(slot_numbers()) {
                self.set_repair((id, chunk), SlotIndex(slot), None)?;
            }
        }
        self.garbage.push(blob);
        Ok(())
    }

    /// Makes the shard garbage that a slot leaves on a drive. Below feature level 2 the sweep of the drive finds it.
    pub(super) fn discard_shard(&mut self, blob: &Blob, shard: ShardId, drive: DriveId) {
        if self.work.is_some() {
            self.tables.put(Table::Left, tables::left(shard, drive), Bytes::new());
            self.garbage.push(one_shard(blob, shard, drive));
        }
    }

    /// Whether a shard that the slot has left on this drive still waits to be deleted.
    pub(super) fn has_left(&self, shard: ShardId, drive: DriveId) -> Result<bool, StateError> {
        Ok(self.work.is_some() && self.tables.get(Table::Left, &tables::left(shard, drive))?.is_some())
    }

    pub(super) fn keep_shards(&mut self, shards: &[(ShardId, DriveId)]) -> Applied {
        for (shard, drive) in shards {
            self.remove(Table::Left, tables::left(*shard, *drive));
        }
        Ok(Done::Nothing)
    }

    pub(super) fn flush_garbage(&mut self) {
        if self.garbage.is_empty() {
            return;
        }
        let id = GarbageId { since: self.now(), number: self.group.next_garbage };
        self.group.next_garbage += 1;
        let blobs = std::mem::take(&mut self.garbage);
        self.put_garbage(id, &blobs);
    }

    pub(super) fn garbage_done(&mut self, rows: &[GarbageId]) -> Applied {
        for row in rows {
            for (shard, drive) in self.take_garbage(*row)?.iter().flatten().flat_map(left_shards) {
                self.remove(Table::Left, tables::left(shard, drive));
            }
        }
        Ok(Done::Nothing)
    }
}
