//! The background work of a store with value files, one step at a time: `worker` calls it.
//!
//! In order of urgency: delete empty value files, empty those with damage or much garbage, migrate plain rows,
//! compact the tables of an idle store, and release their old versions. Work that needs more space than the disk has waits.

use super::{
    compaction::{Reserved, TABLE_BYTES},
    generation::Generation,
    inline::Usage,
};
use crate::KvError;
use ashlar_runtime::sync::{Arc, atomic::Ordering, lock};
use std::collections::BTreeMap;

/// A step copies this fraction of a value file: 1 MiB of 64.
const STEPS_PER_FILE: u64 = 64;
/// The free space that the migration and most full compactions leave: twice the space at which a node with small tables accepts objects again.
const AMPLE_BYTES: u64 = 512 << 20;
/// Emptying a file leaves this much free, for the flush that precedes its deletion.
const RESERVE_BYTES: u64 = 24 << 20;
/// A file is emptied at this share of garbage. A busy store waits longer, because more of the file may be removed soon.
const BUSY_GARBAGE_PERCENT: u64 = 50;
const IDLE_GARBAGE_PERCENT: u64 = 20;
/// Larger tables are left to the steps of `compaction`, because a full one suspends them.
const COMPACTED_BYTES_MAX: u64 = 1 << 30;
/// The tables are compacted after removals of one in so many of their entries.
const REMOVED_PART: u64 = 8;
/// A snapshot that stays open for more writes than this holds the old versions, so releasing them is not tried.
const PINNED_BYTES_MAX: u64 = 1 << 20;

/// The circumstances of a step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    pub(super) free_bytes: u64,
    /// Little was written for some seconds.
    pub(super) is_idle: bool,
}

/// The progress of the work on one generation. A restart may lose it.
#[derive(Default)]
pub(super) struct Upkeep {
    /// The file that is being emptied, and the offset of its next record.
    collecting: Option<(u64, u64)>,
    /// Keeps other stores from emptying files. If all began one, the space might suffice to finish none.
    turn: Option<Arc<()>>,
    /// Files that could not be emptied, with the key at which the search for their rows continues, if it has not ended.
    damaged: BTreeMap<u64, Option<Vec<u8>>>,
    /// Files that wait for the snapshots from before a mark of `pins`.
    forgotten: Vec<(u64, u64)>,
    /// Steps of the migration since obsolete rows were last dropped; `None` before the first time.
    migration_steps: Option<u64>,
    waits_for_space: bool,
    has_obsolete_rows: bool,
}

impl Upkeep {
    /// Returns whether there may be more to do.
    pub(super) fn step(&mut self, store: &Generation, conditions: Conditions) -> Result<bool, KvError> {
        let turn = self.turn.take();
        store.check()?;
        for (file, _) in self.forgotten.extract_if(.., |(_, mark)| !store.pins.is_open_before(*mark)) {
            store.inline().buffers.values.delete(file)?;
        }
        let has_more = self.collect(store, conditions, turn)?
            || self.search(store)?
            || self.migrate(store, conditions)?
            || conditions.is_idle && self.compact(store, conditions)?;
        if !has_more && store.pinned_bytes() < PINNED_BYTES_MAX {
            store.settle(store.inline().buffers.release_old_versions())?;
        }
        Ok(has_more)
    }

    fn collect(
        &mut self,
        store: &Generation,
        conditions: Conditions,
        turn: Option<Arc<()>>,
    ) -> Result<bool, KvError> {
        let inline = store.inline();
        let is_eager = conditions.is_idle || conditions.free_bytes < AMPLE_BYTES;
        let percent = if is_eager { IDLE_GARBAGE_PERCENT } else { BUSY_GARBAGE_PERCENT };
        if is_eager {
            inline.end_file_if(|usage| usage.len >= step_bytes(store) && garbage_percent(usage) >= percent);
        }
        let mut files = inline.ended_files();
        let empty: Vec<_> =
            files.iter().filter(|(_, usage)| usage.live_bytes == 0).map(|(file, _)| *file).collect();
        if !empty.is_empty() {
            store.make_room()?;
            store.settle(inline.forget(&empty))?;
            self.damaged.retain(|file, _| !empty.contains(file));
            let mark = store.pins.mark();
            self.forgotten.extend(empty.into_iter().map(|file| (file, mark)));
            return Ok(true);
        }
        files.retain(|(file, usage)| {
            (garbage_percent(usage) >= percent || inline.is_damaged(*file))
                && usage.live_bytes + RESERVE_BYTES <= conditions.free_bytes
                && !self.damaged.contains_key(file)
        });
        let offset =
            |file| self.collecting.filter(|(begun, _)| *begun == file).map_or(0, |(_, offset)| offset);
        let best = files.into_iter().max_by_key(|(file, usage)| (offset(*file), garbage_percent(usage)));
        let Some((file, usage)) = best else { return Ok(false) };
        if conditions.free_bytes < AMPLE_BYTES {
            let mut holder = lock(&store.shared.collecting);
            if turn.is_none() && holder.strong_count() > 0 {
                return Ok(false);
            }
            *holder = Arc::downgrade(self.turn.insert(turn.unwrap_or_default()));
        }
        self.relocate(store, file, offset(file)..usage.len.min(offset(file) + step_bytes(store)))?;
        Ok(true)
    }

    fn relocate(
        &mut self,
        store: &Generation,
        file: u64,
        range: std::ops::Range<u64>,
    ) -> Result<(), KvError> {
        let inline = store.inline();
        // The whole file was read, so a live record is damaged.
        if range.is_empty() {
            self.damaged.insert(file, Some(Vec::new()));
            return Ok(());
        }
        let records = match inline.buffers.values.records(file, range.clone()) {
            Err(KvError::DamagedValues { .. }) => Vec::new(),
            read => read?,
        };
        let end = records.last().map_or(range.end, |last| last.pointer.end().max(range.end));
        let live = inline.live_records(records)?;
        store.make_room()?;
        store.settle(inline.relocate(live))?;
        self.collecting = Some((file, end));
        Ok(())
    }

    /// Finds the rows of damaged records, whose own keys cannot be trusted.
    fn search(&mut self, store: &Generation) -> Result<bool, KvError> {
        let inline = store.inline();
        let next = self.damaged.iter().find_map(|(file, from)| Some((*file, from.clone()?)));
        let Some((file, from)) = next.filter(|_| inline.can_record_damage()) else { return Ok(false) };
        let (readable, from) = inline.search(file, from)?;
        store.make_room()?;
        store.settle(inline.relocate(readable))?;
        self.damaged.insert(file, from);
        Ok(true)
    }

    fn migrate(&mut self, store: &Generation, conditions: Conditions) -> Result<bool, KvError> {
        let (inline, path) = (store.inline(), store.path.display());
        let fits = || conditions.free_bytes >= AMPLE_BYTES || store.stored_bytes() <= step_bytes(store);
        let goes_on = !inline.is_migrated() && fits();
        if self.migration_steps.is_none_or(|steps| steps >= if goes_on { STEPS_PER_FILE } else { 1 }) {
            if inline.has_obsolete_rows()? {
                store.settle(inline.drop_obsolete_rows())?;
                self.has_obsolete_rows = inline.is_migrated();
                if inline.is_migrated() && self.migration_steps.is_some() {
                    tracing::info!(%path, "moved all small objects of a metadata replica to value files");
                }
            }
            self.migration_steps = Some(0);
            return Ok(true);
        }
        if !goes_on {
            if !inline.is_migrated() && !std::mem::replace(&mut self.waits_for_space, true) {
                tracing::warn!(%path, "moving small objects to value files waits for 512 MiB of free space");
            }
            return Ok(false);
        }
        if let Ok(_turn) = store.shared.upkeep_turn.try_lock() {
            store.make_room()?;
            store.settle(inline.migrate(step_bytes(store)))?;
            self.migration_steps = self.migration_steps.map(|steps| steps + 1);
        }
        Ok(true)
    }

    /// Other compactions follow only writes, so an idle store would keep its removed rows.
    fn compact(&mut self, store: &Generation, conditions: Conditions) -> Result<bool, KvError> {
        let (inline, keyspace) = (store.inline(), &store.inline().buffers.keyspace);
        let (removed, bytes) = (store.removed_rows.load(Ordering::Relaxed), keyspace.disk_space());
        let entries = keyspace.approximate_len() as u64;
        // Each removal takes a row with it, so at most a third remains.
        let frees_most = removed * 3 > entries;
        if (self.has_obsolete_rows || removed * REMOVED_PART > entries)
            && (frees_most || bytes + AMPLE_BYTES <= conditions.free_bytes)
            && (step_bytes(store)..=COMPACTED_BYTES_MAX).contains(&bytes)
            && let Ok(_turn) = store.shared.upkeep_turn.try_lock()
            && let Some(_reserved) = Reserved::new(&store.shared, bytes, conditions.free_bytes)
        {
            store.settle(inline.checkpoint())?;
            store.settle(inline.buffers.compact(TABLE_BYTES))?;
            store.removed_rows.fetch_sub(removed, Ordering::Relaxed);
            self.has_obsolete_rows = false;
            return Ok(true);
        }
        Ok(false)
    }
}

fn step_bytes(store: &Generation) -> u64 {
    store.inline().file_bytes.div_ceil(STEPS_PER_FILE)
}

fn garbage_percent(usage: &Usage) -> u64 {
    (usage.len - usage.live_bytes) * 100 / usage.len
}
