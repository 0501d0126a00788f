//! The layouts of the chunks that have repair rows, counted in the apply, and the index of those rows by drive.
//! Both exist from feature level 5 on.
//!
//! A rebuild queues millions of chunks, but they share a few layouts, so the margin of all of them can be computed every
//! few seconds. A chunk whose rows are older than the level is counted when they change, or when the walk reaches it.
//!
//! Invariant (`verify` checks it in tests): a chunk's layout is that of its manifest without the slots that have a
//! `Missing` row, and the counts equal a recount of those layouts.

use crate::{
    query::{Layouts, RepairReason},
    state::{StateError, apply::Apply, decode, for_each, query::Reader},
    tables::{
        self,
        record::{LayoutRecord, RepairRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_placement::ChunkLayout;
use ashlar_types::{Chunk, ChunkId, Feature, SlotIndex};
use std::ops::ControlFlow;

/// A rebuild of four nodes of 24 drives has fewer.
const LAYOUTS_MAX: usize = 20_000;

impl Apply<'_> {
    /// Brings the counts and the index by drive up to date after the rows or the slots of a chunk have changed.
    pub(in crate::state) fn count_layout(&mut self, id: ChunkId, chunk: &Chunk) -> Result<(), StateError> {
        if !self.group.has(Feature::ChunkLayouts) {
            return Ok(());
        }
        let range = KeyRange::prefix(tables::repairs(&tables::repair(id, SlotIndex(0))));
        let rows: Vec<(Vec<u8>, RepairRecord)> = self.rows(Table::Repair, &range)?;
        for (row, drive) in rows.iter().filter_map(|(row, record)| Some((row, record.bad_drive?))) {
            self.tables.put(Table::Meta, [&tables::queued_on(drive), &row[..]].concat(), Vec::new());
        }
        let mut drives = chunk.slots.clone();
        for (row, _) in rows.iter().filter(|(_, record)| record.reason() == RepairReason::Missing) {
            let (_, slot) = tables::parse_repair(row).ok_or(StateError::Key { table: Table::Repair })?;
            drives.get_mut(usize::from(slot.0)).and_then(Option::take);
        }
        let now = (!rows.is_empty()).then_some(ChunkLayout { pg: chunk.pg, drives });
        let row = tables::chunk_layout(id);
        let before: Option<ChunkLayout> = self.record(Table::Meta, &row)?;
        if before == now {
            return Ok(());
        }
        match &now {
            Some(layout) => self.put(Table::Meta, row, layout),
            None => self.remove(Table::Meta, row),
        }
        for (layout, change) in [(before, -1), (now, 1)] {
            let Some(layout) = layout else { continue };
            let row = tables::layout_count(&layout);
            let known: Option<LayoutRecord> = self.record(Table::Meta, &row)?;
            match known.map_or(0, |known| known.chunks).saturating_add_signed(change) {
                0 => self.remove(Table::Meta, row),
                chunks => self.put(Table::Meta, row, &LayoutRecord { layout, chunks }),
            }
        }
        Ok(())
    }
}

impl Reader<'_> {
    /// `None` unless they cover every chunk that has a repair row.
    pub(in crate::state) fn layouts(&self) -> Result<Option<Layouts>, StateError> {
        let work = self.work()?;
        let mut layouts = Layouts::new();
        if work.repair_chunks > 0 {
            for_each(self.kv, Table::Meta, &KeyRange::prefix(tables::LAYOUT_COUNTS), |_, value| {
                let LayoutRecord { layout, chunks } = decode(Table::Meta, value)?;
                layouts.push((layout, chunks));
                Ok(if layouts.len() < LAYOUTS_MAX {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                })
            })?;
        }
        let counted: u64 = layouts.iter().map(|(_, chunks)| chunks).sum();
        let is_raised = self.group()?.has(Feature::ChunkLayouts);
        Ok((is_raised && work.exact && counted == work.repair_chunks).then_some(layouts))
    }
}
