//! Chunks with their shards' drives, many in one answer: by name, by placement group, or by drive.

use super::{
    StateError,
    query::{Reader, rows_max},
};
use crate::{
    command::Walk,
    query::{ChunkAnswer, DrivePage, PgPage, ReversePosition, ReverseRow},
    tables::{self, record::RepairRecord},
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{DriveId, PgId, ShardId};
use std::ops::ControlFlow;

impl Reader<'_> {
    pub(super) fn chunks(&self, rows: &[ReverseRow]) -> Result<Vec<Option<ChunkAnswer>>, StateError> {
        rows.iter().map(|row| Ok(self.find_chunk(row.clone())?.map(|chunk| chunk.found))).collect()
    }

    pub(super) fn pg_chunks(
        &self,
        pgs: &[PgId],
        mut after: Option<ReversePosition>,
        limit: u32,
    ) -> Result<PgPage, StateError> {
        let (mut chunks, mut left) = (Vec::new(), rows_max(limit).max(1));
        for &pg in pgs {
            for row in self.reverse(pg, after.take(), u32::try_from(left).unwrap_or(limit))? {
                let next = Walk::At { pg, after: Some(row.position) };
                chunks.extend(self.find_chunk(row)?);
                left -= 1;
                // Decoding one such manifest, and paging it, is enough work for one step.
                if left == 0 || chunks.last().is_some_and(|chunk| chunk.is_unpaged) {
                    return Ok(PgPage { chunks, next });
                }
            }
        }
        Ok(PgPage { chunks, next: Walk::Ended })
    }

    pub(super) fn drive_chunks(
        &self,
        drive: DriveId,
        after: Option<ShardId>,
        limit: u32,
    ) -> Result<DrivePage, StateError> {
        let (mut range, limit) = (KeyRange::prefix(&tables::queued_on(drive)), rows_max(limit));
        if let Some(after) = after {
            range.from.extend(after.encode().into_iter().chain([0]));
        }
        let mut shards = Vec::new();
        super::for_each(self.kv, Table::Meta, &range, |row, _| {
            let shard = row.last_chunk::<{ ShardId::ENCODED_LEN }>().and_then(|id| ShardId::decode(id));
            shards.push(shard.ok_or(StateError::Key { table: Table::Meta })?);
            Ok(if shards.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        let mut page =
            DrivePage { chunks: Vec::new(), next: shards.last().copied().filter(|_| shards.len() >= limit) };
        for ShardId { chunk, slot } in shards {
            let repair = self.record(Table::Repair, &tables::repair(chunk, slot))?;
            let RepairRecord { bucket, key, owner, .. } =
                repair.ok_or(StateError::MissingRow { table: Table::Repair })?;
            let row = ReverseRow { position: ReversePosition { owner, chunk }, bucket, key };
            page.chunks.extend(self.find_chunk(row)?);
        }
        Ok(page)
    }
}
