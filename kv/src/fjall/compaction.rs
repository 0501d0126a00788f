//! The settings of the engine's compaction, and the steps that the engine omits.
//!
//! The engine takes one step after each flush, on the level that is furthest over its size. A step usually moves one table down one
//! level, so a store with several levels falls behind. Its writers then wait, and without their flushes no further step follows.

use super::{buffers::Buffers, generation::Generation};
use crate::KvError;
use fjall::compaction::Leveled;
use lsm_tree::AbstractTree;

/// Flushed buffers that are merged into the sorted tables at a time, and the size of those tables. Their product is the size of
/// the youngest level, which each merge rewrites. More buffers mean fewer rewrites, but a scan reads all of them.
/// A store keeps the values with which it was created.
const MERGED_BUFFERS: u8 = 16;
pub(super) const TABLE_BYTES: u64 = 16 << 20;
/// The number of unmerged tables at which writers wait. Earlier releases have the same, and must continue after a rollback.
const UNMERGED_TABLES_MAX: usize = 20;
/// The number of unmerged tables from which [`catch_up`] compacts, so that their merge need not wait for the deeper levels.
const CATCH_UP_TABLES: usize = 8;

pub(super) fn strategy() -> Leveled {
    Leveled::default().with_l0_threshold(MERGED_BUFFERS).with_table_target_size(TABLE_BYTES)
}

pub(super) fn is_full(buffers: &Buffers) -> bool {
    buffers.keyspace.l0_table_count() >= UNMERGED_TABLES_MAX
}

/// Takes a step on the calling thread, unless the engine still has time for it. Returns whether the tables have changed.
pub(super) fn catch_up(store: &Generation) -> Result<bool, KvError> {
    let buffers = &store.inline().buffers;
    Ok(buffers.keyspace.l0_table_count() >= CATCH_UP_TABLES && store.settle(step(buffers))?)
}

fn step(buffers: &Buffers) -> fjall::Result<bool> {
    let (tree, strategy) = (&buffers.keyspace.tree, &buffers.keyspace.config.compaction_strategy);
    let before = tree.current_version().id();
    tree.compact(strategy.clone(), buffers.obsolete_below())?;
    let has_changed = tree.current_version().id() != before;
    // The replaced files would otherwise take space until the next flush.
    if has_changed {
        buffers.release_old_versions()?;
    }
    Ok(has_changed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Batch, FjallKv, FjallOptions, Kv, KvRead, Table,
        fjall::upkeep::{Conditions, Upkeep},
    };
    use std::{sync::mpsc::channel, time::Duration};
    use tempfile::TempDir;

    const DEADLINE: Duration = Duration::from_secs(120);
    /// The flushes of a test: enough to stop the writers of a store that does not catch up.
    const FLUSHES: u8 = 128;

    /// A store whose sorted tables are far smaller than its flushed ones, so that it soon falls behind.
    fn with_small_tables() -> (FjallKv, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let small = std::sync::Arc::new(strategy().with_table_target_size(4 << 10));
        let options = || fjall::KeyspaceCreateOptions::default().compaction_strategy(small);
        drop(
            fjall::Database::builder(dir.path().join("0"))
                .open()
                .unwrap()
                .keyspace("tables", options)
                .unwrap(),
        );
        std::fs::write(dir.path().join("CURRENT"), "0\n").unwrap();
        (FjallKv::open(dir.path(), FjallOptions::default()).unwrap(), dir)
    }

    /// The keys of every flush are spread over all others.
    fn key(flush: u8, row: u8) -> Vec<u8> {
        vec![row, flush]
    }

    fn flush(kv: &FjallKv, number: u8) {
        let mut batch = Batch::default();
        (0..32).for_each(|row| batch.put(Table::Current, key(number, row), vec![1; 1024]));
        kv.write(batch).unwrap();
        kv.persist().unwrap();
    }

    #[test]
    fn writers_continue_when_the_deeper_levels_have_fallen_behind() {
        let (finished, finish) = channel();
        let _writer = ashlar_runtime::Tasks::real().worker("writer", move || {
            let (kv, _dir) = with_small_tables();
            (0..FLUSHES).for_each(|number| flush(&kv, number));
            let kept =
                (0..FLUSHES).filter(|number| kv.get(Table::Current, &key(*number, 31)).unwrap().is_some());
            finished.send(kept.count()).unwrap();
        });
        assert_eq!(finish.recv_timeout(DEADLINE), Ok(FLUSHES.into()));
    }

    #[test]
    fn the_upkeep_compacts_the_deeper_levels_before_writers_wait() {
        let ((kv, _dir), mut upkeep) = (with_small_tables(), Upkeep::default());
        let (store, busy) = (kv.generation(), Conditions { free_bytes: 1 << 40, is_idle: false });
        let buffers = &store.inline().buffers;
        for number in 0..FLUSHES {
            let steps = buffers.database.compactions_completed();
            flush(&kv, number);
            // The engine's own step would hide its tables from ours.
            while buffers.database.compactions_completed() == steps {
                buffers.check().unwrap();
                std::thread::yield_now();
            }
            while upkeep.step(&store, busy).unwrap() {}
            assert!(!is_full(buffers), "after {number}");
        }
    }
}
