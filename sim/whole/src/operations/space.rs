//! Checks of the use of space: balance, the free space that `status` shows, early garbage collection, and the old copies of re-striping.

use super::{
    objects::{LIMIT, put},
    world::{Failed, World},
};
use crate::machine::DATA;
use ashlar_admin::status::free_space;
use ashlar_catalog::{Ask, ask};
use ashlar_datapath::EARLY_GRACE;
use ashlar_runtime::{Disk, OpenMode};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

const WRITES_AT_ONCE: usize = 10;
const FILLER_LEN: usize = 500_000;
/// Too little for new objects, and enough for deletes.
const METADATA_LEFT_BYTES: u64 = 48 << 20;
/// The plan tolerates what chance explains: a fifth, with the few hundred shards that a drive has here.
const FULLEST_PERCENT_MAX: usize = 125;
/// Long enough to re-encode all objects of a case.
const RESTRIPE_SECONDS: u64 = 40;

impl World {
    pub(super) fn fill(&mut self, count: usize, len: usize) -> Result<(), Failed> {
        for _ in 0..count / WRITES_AT_ONCE {
            let (machine, bucket) = (self.any()?, self.bucket()?);
            let new = (self.objects.written as u64..).take(WRITES_AT_ONCE);
            self.objects.written += WRITES_AT_ONCE;
            let written = self.on(machine, move |running| async move {
                join_all(new.map(async |object| (object, put(&running, &bucket, object, len).await))).await
            })?;
            for (object, chunk) in written {
                let (id, _) = chunk.ok_or_else(|| Failed(format!("the write of {object} has failed")))?;
                self.objects.lens.insert(object, len);
                self.objects.acknowledged(object, id);
            }
        }
        Ok(())
    }

    /// The second half is deleted when the collection of the first has ended the shortage.
    pub(super) fn fill_and_empty(&mut self) -> Result<(), Failed> {
        while self.fill(WRITES_AT_ONCE, FILLER_LEN).is_ok() {}
        let objects = Vec::from_iter(self.objects.expected());
        if objects.len() < 2 * WRITES_AT_ONCE {
            return Err(Failed(format!("writes have failed after {} objects", objects.len())));
        }
        for half in objects.chunks(objects.len().div_ceil(2)) {
            self.delete(half.to_vec())?;
            self.wait(3 * EARLY_GRACE.as_secs())?;
        }
        self.check_no_garbage()
    }

    pub(super) fn empty_beside_full_metadata(&mut self) -> Result<(), Failed> {
        let (disk, path) =
            (self.cluster.machines[self.focus].data_disk(), Path::new(DATA).join("other-program"));
        let failed = |error| Failed(format!("cannot use {}: {error}", path.display()));
        let len = disk.usage(Path::new(DATA)).map_err(failed)?.available_bytes - METADATA_LEFT_BYTES;
        disk.open(&path, OpenMode::Create).and_then(|file| file.allocate(len)).map_err(failed)?;
        self.delete(Vec::from_iter(self.objects.expected()))?;
        self.wait(3 * EARLY_GRACE.as_secs())?;
        self.check_no_garbage()?;
        disk.unlink(&path).map_err(failed)
    }

    fn check_no_garbage(&mut self) -> Result<(), Failed> {
        let (machine, group) = (self.any()?, self.bucket()?.group);
        let rows = self.on(machine, move |running| async move {
            running.metadata.ask(group, ask::Work, LIMIT).await.map(|work| work.garbage_rows)
        })?;
        match rows {
            Ok(0) => Ok(()),
            rows => Err(Failed(format!("an emptied store has these rows of garbage: {rows:?}"))),
        }
    }

    pub(super) fn unbalance(&mut self) -> Result<(), Failed> {
        let (held, first) = (self.sample()?.held, self.drives.keys().next());
        let kept: BTreeSet<_> =
            held.iter().filter(|(_, drive)| Some(drive) == first).map(|(shard, _)| shard.chunk).collect();
        let others = self.objects.chunks().into_iter().filter(|(_, chunk)| !kept.contains(chunk));
        self.delete(others.map(|(object, _)| object).collect())
    }

    /// Counts the objects of `fill`, on drives of one size.
    pub(super) fn check_balance(&mut self) -> Result<(), Failed> {
        let (held, chunks) = (self.sample()?.held, self.objects.chunks());
        let lens: BTreeMap<_, usize> =
            self.objects.lens.iter().filter_map(|(object, len)| Some((*chunks.get(object)?, *len))).collect();
        let mut sums = BTreeMap::<_, usize>::new();
        for (shard, drive) in held {
            *sums.entry(drive).or_default() += lens.get(&shard.chunk).unwrap_or(&0);
        }
        let percent =
            sums.values().max().unwrap_or(&0) * 100 * self.drives.len() / sums.values().sum::<usize>();
        let found = format!("the fullest drive has {percent} % of the mean");
        self.note(format_args!("{found}"));
        if percent <= FULLEST_PERCENT_MAX { Ok(()) } else { Err(Failed(found)) }
    }

    /// For 4+2 in three racks: each stores half as many bytes as the objects have.
    pub(super) fn check_free_space(&mut self) -> Result<(), Failed> {
        let (map, mut racks) = (self.map()?, BTreeMap::<String, u64>::new());
        for drive in map.drives.values() {
            *racks.entry(map.nodes[&drive.node].labels.rack.clone()).or_default() += drive.capacity_bytes;
        }
        let (fits, machine) = (2 * racks.into_values().min().unwrap_or(0), self.any()?);
        match self.on(machine, move |running| async move { free_space::estimate(&running, &map) })? {
            Some(free) if (fits / 2..=fits).contains(&free) => Ok(()),
            free => {
                Err(Failed(format!("status shows {free:?} free bytes, and the smallest rack allows {fits}")))
            }
        }
    }

    /// Re-stripes the objects of `fill` from 2+2 while a backup keeps all old copies.
    pub(super) fn restripe_to_the_budget(&mut self, profile: &'static str) -> Result<bool, Failed> {
        let before = self.objects.chunks();
        if !self.restripe(profile)? {
            return Ok(false);
        }
        self.wait(RESTRIPE_SECONDS)?;
        let (now, lens) = (self.objects.chunks(), &self.objects.lens);
        let rewritten = lens.iter().filter(|(object, _)| now.get(object) != before.get(object));
        // An object is always finished, so one may exceed the budget.
        let old_copies: u64 = rewritten.skip(1).map(|(_, len)| 2 * *len as u64).sum();
        let budget = self.cluster.shared.settings.capacity * self.drives.len() as u64 / 10;
        let found = format!("old copies take {old_copies} bytes, with a budget of {budget}");
        self.note(format_args!("{found}"));
        if (budget / 2..=budget).contains(&old_copies) { Ok(true) } else { Err(Failed(found)) }
    }
}
