//! Old entries that a leader keeps only for a member that is catching up.
//!
//! The shared log needs memory for each entry, and an install can take hours. So applied entries are copied to a
//! temporary file in blocks, and purged from the shared log without Raft's knowledge. The file does not outlive the
//! process: after a restart they count as purged.

use crate::raft::{stored::Entry, types::RaftEntry};
use ashlar_catalog::{
    encoding::{decode, encode},
    state::Spill,
};
use ashlar_runtime::DiskFile;
use std::{io, ops::Range, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// The blocks of one replica, in order and without gaps. The last one ends where the shared log begins.
#[derive(Debug, Default)]
pub(super) struct Overflow(Vec<Block>);

#[derive(Clone, Debug)]
pub(super) struct Block {
    indexes: Range<u64>,
    file: Arc<dyn DiskFile>,
    offset: u64,
    len: usize,
    checksum: u64,
}

impl Overflow {
    pub(super) fn last(&self) -> Option<Block> {
        self.0.last().cloned()
    }

    pub(super) fn push(&mut self, block: Block) {
        self.0.push(block);
    }

    pub(super) fn block_of(&self, index: u64) -> Option<Block> {
        let place = self.0.partition_point(|block| block.indexes.end <= index);
        self.0.get(place).filter(|block| block.indexes.contains(&index)).cloned()
    }

    /// Frees the file once all of its entries are purged.
    pub(super) fn purge(&mut self, upto: u64) {
        if self.0.last().is_some_and(|last| last.indexes.end <= upto.saturating_add(1)) {
            self.0 = Vec::new();
        }
    }
}

impl Block {
    /// Writes consecutive entries after `previous`, or to a new file. Blocks.
    pub(super) fn write(spill: &Spill, previous: Option<Self>, entries: &[RaftEntry]) -> io::Result<Self> {
        let (file, offset) = match previous {
            Some(previous) => (previous.file, previous.offset + previous.len as u64),
            None => ((spill.file)()?.into(), 0),
        };
        let first = entries.first().map_or(0, |entry| entry.log_id.index);
        let bytes = encode(&entries.iter().map(Entry::from).collect::<Vec<_>>());
        spill.append(&*file, offset, &bytes)?;
        let indexes = first..first + entries.len() as u64;
        Ok(Self { indexes, file, offset, len: bytes.len(), checksum: xxh3_64(&bytes) })
    }

    /// The index after its last entry.
    pub(super) fn end(&self) -> u64 {
        self.indexes.end
    }

    /// Its entries within a range. Blocks.
    pub(super) fn read(&self, range: &Range<u64>) -> io::Result<Vec<RaftEntry>> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.offset)?;
        if xxh3_64(&bytes) != self.checksum {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a temporary file of the Raft log is corrupt",
            ));
        }
        let entries: Vec<Entry> =
            decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(entries
            .into_iter()
            .map(RaftEntry::from)
            .filter(|entry| range.contains(&entry.log_id.index))
            .collect())
    }
}
