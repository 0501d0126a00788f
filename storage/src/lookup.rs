//! Questions to the index of an open drive. None holds the tables while it reads the device.

use crate::{
    drive::Drive,
    error::{FileOperation, Severity, StoreError, severity},
    format::{Entry, SegmentId},
    index::Runs,
    segment_file::Access,
    tables::Tables,
};
use ashlar_types::ShardId;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
};

/// Shards looked at while the tables are held still, and handed out together.
const AT_ONCE: usize = 4096;

/// Bytes that a shard has in a segment.
pub(crate) struct Holder {
    pub(crate) shard: ShardId,
    pub(crate) segment: SegmentId,
    pub(crate) range: Range<u64>,
}

impl Drive {
    /// Calls `read` with the shard's entry and the tables of the same moment. `Ok(None)` if the access is warm and the
    /// device has to be asked.
    pub(crate) fn with_entry<T>(
        &self,
        shard: ShardId,
        access: Access,
        read: impl Fn(&Tables, Option<&Entry>) -> T,
    ) -> Result<Option<T>, StoreError> {
        let mut searched: Option<(Runs, Option<Entry>)> = None;
        loop {
            let known = self.read_tables(|tables| {
                let is_current = |(runs, _): &&(Runs, _)| runs.is_same(&tables.index.runs);
                let found = || searched.as_ref().filter(is_current).map(|(_, entry)| entry.as_ref());
                let entry = tables.index.in_memory(shard).or_else(found);
                entry.map(|entry| read(tables, entry)).ok_or_else(|| tables.index.runs.clone())
            });
            let runs = match known {
                Ok(output) => return Ok(Some(output)),
                Err(runs) => runs,
            };
            match runs.get(shard, access) {
                Ok(entry) => searched = Some((runs, entry)),
                Err(_) if access == Access::Warm => return Ok(None),
                Err(error) => return Err(self.index_error(error)),
            }
        }
    }

    pub(crate) fn entry(&self, shard: ShardId) -> Result<Option<Entry>, StoreError> {
        Ok(self.with_entry(shard, Access::Any, |_, entry| entry.cloned())?.flatten())
    }

    /// Entries after `after`, in the order of their ids. Fewer than `limit` means that there are no more.
    pub(crate) fn entries(
        &self,
        mut after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<(ShardId, Entry)>, StoreError> {
        let mut entries = Vec::new();
        while entries.len() < limit {
            let wanted = AT_ONCE.min(limit - entries.len());
            let (changes, runs): (Vec<_>, _) = self.read_tables(|tables| {
                let changes = tables.index.in_memory_after(after, wanted).into_iter();
                (changes.map(|(shard, entry)| (shard, entry.cloned())).collect(), tables.index.runs.clone())
            });
            // Beyond the end of a list that was cut short, the other one says nothing reliable.
            let mut through = changes.last().map(|(shard, _)| *shard).filter(|_| changes.len() == wanted);
            let stored = runs.entries(after, through, wanted).map_err(|error| self.index_error(error))?;
            through = stored.last().map(|(shard, _)| *shard).filter(|_| stored.len() == wanted).or(through);
            let mut both: BTreeMap<_, _> =
                stored.into_iter().map(|(shard, entry)| (shard, Some(entry))).collect();
            both.extend(changes.into_iter().filter(|(shard, _)| through.is_none_or(|last| *shard <= last)));
            entries.extend(both.into_iter().filter_map(|(shard, entry)| Some((shard, entry?))));
            entries.truncate(limit);
            let Some(through) = through else { break };
            after = Some(through);
        }
        Ok(entries)
    }

    /// Hands out what is live in these segments, in batches, until `each` returns `false`. A shard that stays there
    /// is handed out at least once: changes only ever move into runs, and the runs are read last.
    pub(crate) fn for_each_holder(
        &self,
        segments: &BTreeSet<SegmentId>,
        mut each: impl FnMut(Vec<Holder>) -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let add = |batch: &mut Vec<Holder>, shard, entry: Option<&Entry>| {
            let places = entry.into_iter().flat_map(Entry::places).filter(|(at, _)| segments.contains(at));
            batch.extend(places.map(|(segment, range)| Holder { shard, segment, range }));
        };
        let (mut batch, mut after) = (Vec::new(), None);
        loop {
            after = self.read_tables(|tables| {
                let changes = tables.index.in_memory_after(after, AT_ONCE);
                changes.iter().for_each(|(shard, entry)| add(&mut batch, *shard, *entry));
                changes.last().map(|(shard, _)| *shard)
            });
            if batch.len() >= AT_ONCE && !each(std::mem::take(&mut batch))? {
                return Ok(());
            }
            if after.is_none() {
                break;
            }
        }
        let runs = self.read_tables(|tables| tables.index.runs.clone());
        for &segment in segments {
            let mut holders = runs.holders(segment).map_err(|error| self.index_error(error))?;
            while let Some((shard, ranges)) = holders.next_shard().map_err(|error| self.index_error(error))? {
                self.read_tables(|tables| match tables.index.in_memory(shard) {
                    Some(entry) => add(&mut batch, shard, entry),
                    None => batch.extend(ranges.into_iter().map(|range| Holder { shard, segment, range })),
                });
                if batch.len() >= AT_ONCE && !each(std::mem::take(&mut batch))? {
                    return Ok(());
                }
            }
        }
        each(batch).map(drop)
    }

    /// Without its index a drive can neither delete nor replace, so it fails.
    pub(crate) fn index_error(&self, error: io::Error) -> StoreError {
        match severity(&error) {
            Severity::NoResources => StoreError::Overloaded,
            Severity::NoSpace | Severity::Broken => self.fail(FileOperation::ReadIndex, None, error),
        }
    }

    /// Compares the sums with all entries.
    pub(crate) fn verify_index(&self) -> Result<(), String> {
        let (mut live, mut shards, mut after) = (BTreeMap::<SegmentId, u64>::new(), 0, None);
        loop {
            let entries = self.entries(after, AT_ONCE).map_err(|error| error.to_string())?;
            let Some((last, _)) = entries.last() else { break };
            (after, shards) = (Some(*last), shards + entries.len() as u64);
            for (segment, bytes) in entries.iter().flat_map(|(_, entry)| crate::tables::weights(entry)) {
                *live.entry(segment).or_default() += bytes;
            }
        }
        let (counted, weights, runs) =
            self.read_tables(|tables| (tables.index.len(), tables.weights(), tables.index.runs.clone()));
        if counted != shards {
            return Err(format!("the index counts {counted} shards, but has {shards}"));
        }
        if !weights.iter().map(|weight| (weight.segment, weight.live)).eq(live) {
            return Err("the live bytes of a segment differ from the sum of its shards".into());
        }
        let agree = runs.places_agree().map_err(|error| error.to_string())?;
        if agree { Ok(()) } else { Err("the index by segment differs from the index by shard".into()) }
    }
}
