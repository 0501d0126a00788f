//! The index of a drive: where each shard is.
//!
//! A log-structured merge tree. Changes since the last checkpoint are in memory, and older entries are in sorted files,
//! the runs. Below format version 3 there are no runs, so all entries count as changes.
//!
//! ```text
//! changes -freeze-> frozen -a checkpoint writes them-> newest run -merged with older ones-> run
//! ```
//! An entry is changed only in memory. If it may be in a run, the caller first looks it up and
//! [loads](Index::pull) it. So each change knows the entry that it replaces, and the sums stay exact.

mod cache;
mod cursor;
mod files;
mod run;
mod runs;
mod writer;

pub(crate) use cursor::Merged;
pub(crate) use files::RunFiles;
pub use run::INDEX_DAMAGED;
pub(crate) use run::Run;
pub(crate) use runs::Runs;
pub(crate) use writer::RunWriter;

use crate::{
    format::{ENTRIES, Entry, Extent, Key},
    sync::Arc,
};
use ashlar_types::ShardId;
use std::{
    collections::{BTreeMap, btree_map},
    io,
    ops::Bound,
};

/// Memory of one change without its extents, with the slack of the map's nodes.
const CHANGE_BYTES: usize = 240;

#[derive(Clone, Debug)]
pub(crate) struct Change {
    now: Option<Entry>,
    /// What the older layers have.
    below: Option<Box<Entry>>,
}

pub(crate) type Changes = BTreeMap<ShardId, Change>;

#[derive(Debug, Default)]
pub(crate) struct Index {
    changes: Changes,
    changes_bytes: usize,
    /// Being written to a run.
    frozen: Option<Arc<Changes>>,
    pub(crate) runs: Runs,
    shards: u64,
}

impl Index {
    pub(crate) fn of_runs(runs: Runs, shards: u64) -> Self {
        Self { runs, shards, ..Self::default() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.shards
    }

    /// Memory of the changes since the last checkpoint began.
    pub(crate) fn changes_bytes(&self) -> u64 {
        self.changes_bytes as u64
    }

    /// `None`: only the runs know.
    pub(crate) fn in_memory(&self, shard: ShardId) -> Option<Option<&Entry>> {
        let change = self.changes.get(&shard).or_else(|| self.frozen.as_ref()?.get(&shard));
        change.map(|change| change.now.as_ref()).or(self.runs.is_empty().then_some(None))
    }

    /// The first `limit` shards after `after` that are in memory, each with its entry unless it was deleted.
    pub(crate) fn in_memory_after(
        &self,
        after: Option<ShardId>,
        limit: usize,
    ) -> Vec<(ShardId, Option<&Entry>)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let layers = std::iter::once(&self.changes).chain(self.frozen.as_deref());
        let changes = layers.flat_map(|layer| layer.range(range).take(limit));
        let mut found: Vec<_> = changes.map(|(shard, change)| (*shard, change.now.as_ref())).collect();
        // Stable, so that the newer layer wins.
        found.sort_by_key(|(shard, _)| *shard);
        found.dedup_by_key(|(shard, _)| *shard);
        found.truncate(limit);
        found
    }

    /// The entries among the changes. For a drive that is being opened, which has none frozen.
    pub(crate) fn changed(&self) -> impl Iterator<Item = (&ShardId, &Entry)> {
        self.changes.iter().filter_map(|(shard, change)| Some((shard, change.now.as_ref()?)))
    }

    /// Brings into memory what a lookup found, unless the shard is there already.
    pub(crate) fn pull(&mut self, shard: ShardId, entry: Entry) {
        if self.in_memory(shard).is_none() {
            let change = Change { below: Some(Box::new(entry.clone())), now: Some(entry) };
            self.changes_bytes += change.bytes();
            self.changes.insert(shard, change);
        }
    }

    /// Returns the entry that was replaced. A shard that is not in memory counts as absent.
    pub(crate) fn set(&mut self, shard: ShardId, now: Option<Entry>) -> Option<Entry> {
        let is_there = now.is_some();
        let mut place = match self.changes.entry(shard) {
            btree_map::Entry::Occupied(place) => place,
            btree_map::Entry::Vacant(place) => {
                let below = self.frozen.as_ref().and_then(|frozen| frozen.get(&shard)?.now.clone());
                let change = Change { now: below.clone(), below: below.map(Box::new) };
                self.changes_bytes += change.bytes();
                place.insert_entry(change)
            }
        };
        self.changes_bytes -= place.get().bytes();
        let former = std::mem::replace(&mut place.get_mut().now, now);
        if is_there || place.get().below.is_some() {
            self.changes_bytes += place.get().bytes();
        } else {
            place.remove();
        }
        self.shards = (self.shards + u64::from(is_there)).saturating_sub(former.is_some().into());
        former
    }

    /// Sets the changes aside to be written. [`Self::settle`] or [`Self::thaw`] follows before the next call.
    pub(crate) fn freeze(&mut self) -> Arc<Changes> {
        self.changes_bytes = 0;
        Arc::clone(self.frozen.insert(Arc::new(std::mem::take(&mut self.changes))))
    }

    /// The frozen changes are in this run, or made no row.
    pub(crate) fn settle(&mut self, run: Option<Run>) {
        self.frozen = None;
        if let Some(run) = run {
            self.runs = self.runs.with(self.runs.len()..self.runs.len(), Some(run));
        }
    }

    /// The frozen changes could not be written. They are copied unless the caller has dropped its share.
    pub(crate) fn thaw(&mut self) {
        let Some(frozen) = self.frozen.take() else { return };
        for (shard, change) in std::mem::replace(&mut self.changes, Arc::unwrap_or_clone(frozen)) {
            self.changes.entry(shard).and_modify(|older| older.now = change.now.clone()).or_insert(change);
        }
        self.changes_bytes = self.changes.values().map(Change::bytes).sum();
    }
}

impl Change {
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.now.iter().chain(self.below.as_deref())
    }

    fn bytes(&self) -> usize {
        let extents: usize = self.entries().map(|entry| entry.extents.len()).sum();
        CHANGE_BYTES + extents * size_of::<Extent>() + self.below.as_ref().map_or(0, |_| size_of::<Entry>())
    }
}

/// Writes the rows of the changes: first the entries, then by segment the places that they took and left.
pub(crate) fn write_changes(changes: &Changes, writer: &mut RunWriter) -> io::Result<()> {
    let (mut places, mut segments, mut value) = (Vec::new(), Vec::new(), Vec::new());
    for (shard, change) in changes.iter().filter(|(_, change)| change.now.as_ref() != change.below.as_deref())
    {
        value.clear();
        change.now.iter().for_each(|entry| entry.put_value(&mut value));
        writer.push(Key::new(ENTRIES, *shard), change.now.as_ref().map(|_| &value[..]))?;
        segments.extend(change.entries().flat_map(Entry::places).map(|(segment, _)| segment));
        segments.sort_unstable();
        segments.dedup();
        places.extend(segments.drain(..).map(|segment| (segment, shard, change)));
    }
    places.sort_unstable_by_key(|(segment, shard, _)| (*segment, *shard));
    for (segment, shard, change) in places {
        value.clear();
        change.now.iter().for_each(|entry| entry.put_places(segment, &mut value));
        writer.push(Key::new(segment, *shard), Some(&value[..]).filter(|value| !value.is_empty()))?;
    }
    Ok(())
}
