//! The runs of an index at one moment, and the questions that they answer together.

use super::{
    cursor::Merged,
    run::{Run, malformed},
};
use crate::{
    format::{ENTRIES, Entry, Key, SegmentId, take_places},
    planted::{Plant, planted},
    segment_file::Access,
    sync::Arc,
};
use ashlar_hashing::crc64nvme;
use ashlar_types::ShardId;
use std::{
    collections::BTreeSet,
    io,
    ops::{Deref, Range},
};

/// Summaries that one step of preloading reads: about 1 MiB.
const PRELOAD_SECTIONS: usize = 32;

/// The oldest first. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(Arc<Vec<Arc<Run>>>);

/// Shards of one segment in the order of their ids, each with its bytes there.
pub(crate) struct Holders {
    rows: Merged,
    segment: SegmentId,
}

impl Deref for Runs {
    type Target = [Arc<Run>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl FromIterator<Run> for Runs {
    fn from_iter<T: IntoIterator<Item = Run>>(runs: T) -> Self {
        Self(Arc::new(runs.into_iter().map(Arc::new).collect()))
    }
}

impl Runs {
    /// With `run` in place of these.
    pub(crate) fn with(&self, replaced: Range<usize>, run: Option<Run>) -> Self {
        let mut runs = self.to_vec();
        runs.splice(replaced, run.map(Arc::new));
        Self(Arc::new(runs))
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.iter().map(|run| run.info.file_len()).sum()
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        self.iter().map(|run| run.resident_bytes() as u64).sum()
    }

    /// Reads some summaries ahead of need. `false`: all were in memory already.
    pub(crate) fn preload(&self) -> io::Result<bool> {
        self.iter().rev().try_fold(false, |has_read, run| Ok(has_read || run.preload(PRELOAD_SECTIONS)?))
    }

    pub(crate) fn get(&self, shard: ShardId, access: Access) -> io::Result<Option<Entry>> {
        let key = Key::new(ENTRIES, shard);
        let hash = key.hash();
        for run in self.iter().rev() {
            match run.get(&key, hash, access)? {
                Some(Some(value)) => return Entry::from_value(&value).map(Some).ok_or_else(malformed),
                Some(None) if !planted(Plant::TombstoneIgnored) => return Ok(None),
                Some(None) | None => {}
            }
        }
        Ok(None)
    }

    /// The first `limit` entries after `after`, but none after `through`.
    pub(crate) fn entries(
        &self,
        after: Option<ShardId>,
        through: Option<ShardId>,
        limit: usize,
    ) -> io::Result<Vec<(ShardId, Entry)>> {
        let from = after.map_or(Key::first(ENTRIES), |after| Key::new(ENTRIES, after));
        let (mut rows, mut entries) = (Merged::new(self, &from)?, Vec::new());
        let is_wanted = |key: Key| key.segment() == ENTRIES && through.is_none_or(|last| key.shard() <= last);
        while entries.len() < limit && rows.next_key().is_some_and(is_wanted) {
            if let Some((key, Some(value))) = rows.next_row()?.filter(|(key, _)| Some(key.shard()) != after) {
                entries.push((key.shard(), Entry::from_value(&value).ok_or_else(malformed)?));
            }
        }
        Ok(entries)
    }

    pub(crate) fn holders(&self, segment: SegmentId) -> io::Result<Holders> {
        let runs = if segment == ENTRIES { &[][..] } else { &self[..] };
        Ok(Holders { rows: Merged::new(runs, &Key::first(segment))?, segment })
    }

    /// Whether the rows by segment say the same as the entries. Reads everything.
    pub(crate) fn places_agree(&self) -> io::Result<bool> {
        let digest = |key: Key, value: &[u8]| key.hash().wrapping_mul(crc64nvme(value) ^ key.segment().0);
        let (mut rows, mut balance) = (Merged::new(self, &Key::first(ENTRIES))?, 0_u64);
        while let Some((key, value)) = rows.next_row()? {
            let Some(value) = value else { continue };
            if key.segment() != ENTRIES {
                balance = balance.wrapping_sub(digest(key, &value));
                continue;
            }
            let entry = Entry::from_value(&value).ok_or_else(malformed)?;
            for segment in entry.places().map(|(segment, _)| segment).collect::<BTreeSet<_>>() {
                let mut places = Vec::new();
                entry.put_places(segment, &mut places);
                balance = balance.wrapping_add(digest(Key::new(segment, key.shard()), &places));
            }
        }
        Ok(balance == 0)
    }
}

impl Holders {
    pub(crate) fn next_shard(&mut self) -> io::Result<Option<(ShardId, Vec<Range<u64>>)>> {
        while self.rows.next_key().is_some_and(|key| key.segment() == self.segment) {
            if let Some((key, Some(value))) = self.rows.next_row()? {
                return Ok(Some((key.shard(), take_places(&value).ok_or_else(malformed)?)));
            }
        }
        Ok(None)
    }
}
