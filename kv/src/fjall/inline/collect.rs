//! Empties value files by appending their live records to the newest one. `upkeep` chooses the files.

use super::{Inline, Usage};
use crate::{KvError, fjall::values::Record};
use ashlar_runtime::sync::lock;

impl Inline {
    /// The files that take no more records.
    pub(in crate::fjall) fn ended_files(&self) -> Vec<(u64, Usage)> {
        let writer = lock(&self.writer);
        writer.files.range(..writer.tail.number).map(|(file, usage)| (*file, *usage)).collect()
    }

    /// Ends the newest file early, so that it can be collected.
    pub(in crate::fjall) fn end_file_if(&self, condition: impl FnOnce(&Usage) -> bool) {
        let mut writer = lock(&self.writer);
        if writer.files.get(&writer.tail.number).is_some_and(condition) {
            writer.end_file();
        }
    }

    /// Drops the records that no row points to. This also caches the blocks that [`Self::relocate`] reads while writers wait.
    pub(in crate::fjall) fn live_records(&self, records: Vec<Record>) -> Result<Vec<Record>, KvError> {
        let mut live = Vec::new();
        for record in records {
            if self.pointer(&record.key)? == Some(record.pointer) {
                live.push(record);
            }
        }
        Ok(live)
    }

    /// Appends those of the records that are still live, and points their rows to the copies.
    pub(in crate::fjall) fn relocate(&self, records: Vec<Record>) -> Result<(), KvError> {
        self.commit(|writer, staged| {
            for Record { pointer, key, value } in self.live_records(records)? {
                self.release(writer, staged, pointer)?;
                writer.put(staged, &key, Some(&value), None);
            }
            Ok(())
        })
    }

    /// Durably forgets ended files without live records. Only earlier snapshots can read them afterwards.
    pub(in crate::fjall) fn forget(&self, files: &[u64]) -> Result<(), KvError> {
        self.commit(|writer, staged| {
            for file in files {
                assert_eq!(writer.files.remove(file).map(|usage| usage.live_bytes), Some(0));
                staged.changed_files.insert(*file);
                let mut damage = lock(&self.damage);
                damage.files.remove(file);
                damage.is_partial &= !damage.files.is_empty();
            }
            Ok(())
        })?;
        Ok(self.buffers.persist()?)
    }
}
