//! Shard audit of an idle cluster: compares each drive's contents with what the metadata references.
//!
//! Each machine lists and reads its own drives, and one scans the metadata. The simulation driver compares.

use crate::cluster::Cluster;
use ashlar_admin::running::Running;
use ashlar_catalog::{Ask, MetadataError, ask, command::TransferKind, query::ChunkAnswer};
use ashlar_placement::ClusterMap;
use ashlar_runtime::sync::lock;
use ashlar_storage::ScrubLimits;
use ashlar_types::{DriveId, GroupId, ShardId, SlotIndex};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(10);
const PAGE: u32 = 500;

/// What one look found.
#[derive(Clone, Default)]
pub struct Books(Arc<Mutex<Found>>);

#[derive(Default)]
struct Found {
    /// Machines, and the walk, that have not said yet.
    waiting: usize,
    stored: BTreeMap<DriveId, BTreeSet<ShardId>>,
    named: BTreeSet<(DriveId, ShardId)>,
    /// Where reads look too: what is there goes with its object.
    looked_for: BTreeSet<(DriveId, ShardId)>,
    /// Shards whose bytes are not theirs, or cannot be read.
    damaged: BTreeSet<(DriveId, ShardId)>,
    wrong: Vec<String>,
    moved: usize,
}

/// How far the cluster is from being whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub wrong: Vec<String>,
    /// Orphans: stored shards that no metadata references.
    pub unnamed: Vec<(DriveId, ShardId)>,
    pub chunks: usize,
    /// Chunks that a rule has moved to another profile.
    pub moved: usize,
}

impl Books {
    fn found(&self) -> MutexGuard<'_, Found> {
        lock(&self.0)
    }

    /// Asks all machines that run.
    pub fn open(cluster: &Cluster) -> Self {
        let books = Self::default();
        let running: Vec<_> = cluster.machines.iter().filter(|machine| machine.running().is_some()).collect();
        books.found().waiting = running.len() + 1;
        for machine in &running {
            let books = books.clone();
            machine.order(Box::new(|running| Box::pin(async move { books.count(&running).await })));
        }
        if let Some(first) = running.first() {
            let books = books.clone();
            first.order(Box::new(|running| Box::pin(async move { books.walk(&running).await })));
        }
        books
    }

    pub fn are_closed(&self) -> bool {
        self.found().waiting == 0
    }

    async fn count(&self, running: &Running) {
        // Once the faults have ended, every job has to recover by itself.
        for job in running.runner.rows().into_iter().filter(|job| ["failing", "stuck"].contains(&&*job.state))
        {
            self.found().wrong.push(format!("job {} is {}: {}", job.name, job.state, job.last_error));
        }
        for (drive, store) in running.drives.iter() {
            let (mut after, mut shards) = (None, BTreeSet::new());
            loop {
                let limits = ScrubLimits { bytes_per_second: 0, bytes: u64::MAX };
                match store.scrub(after, limits).await {
                    Ok(page) => {
                        let bad = page.corrupt.iter().map(|unit| unit.shard).chain(page.unreadable);
                        self.found().damaged.extend(bad.map(|shard| (drive, shard)));
                        after = page.next;
                    }
                    Err(error) => {
                        self.found().wrong.push(format!("drive {drive} cannot be read: {error}"));
                        break;
                    }
                }
                if after.is_none() {
                    break;
                }
            }
            let mut last = None;
            while let Ok(page) = store.list(last, PAGE as usize).await {
                shards.extend(page.iter().map(|stat| stat.meta.id));
                last = page.last().map(|stat| stat.meta.id);
                if page.len() < PAGE as usize {
                    break;
                }
            }
            self.found().stored.insert(drive, shards);
        }
        self.found().waiting -= 1;
    }

    async fn walk(&self, running: &Running) {
        let map = running.map.borrow().clone();
        self.found().wrong.extend(map.closed_profiles().map(|id| format!("profile {id} is not retired")));
        if let Err(error) = Box::pin(crate::ranges::check_owners(running)).await {
            self.found().wrong.push(error.to_string());
        }
        for group in map.groups.keys().filter(|group| **group != GroupId::SYSTEM) {
            if let Err(error) = self.walk_group(running, &map, *group).await {
                self.found().wrong.push(format!("group {group}: {error}"));
            }
        }
        self.found().waiting -= 1;
    }

    async fn walk_group(&self, running: &Running, map: &ClusterMap, group: GroupId) -> Result<(), String> {
        let (metadata, failed) = (&running.metadata, |error: MetadataError| error.to_string());
        let work = metadata.ask(group, ask::Work, LIMIT).await.map_err(failed)?;
        if work.repair_chunks > 0 || work.garbage_rows > 0 || !work.walked {
            self.found().wrong.push(format!("group {group} has work left: {work:?}"));
        }
        for kind in [TransferKind::Transition, TransferKind::Release] {
            let waiting = running.store.transfers(group, kind, None, 1).await;
            if !waiting.as_ref().is_ok_and(Vec::is_empty) {
                self.found().wrong.push(format!("group {group} has transfers left: {waiting:?}"));
            }
        }
        for (id, pg) in &map.pgs {
            if pg.slots.iter().any(|slot| slot.next.is_some() || slot.current.is_none()) {
                self.found().wrong.push(format!("placement group {id} has a slot that moves, or none"));
            }
            let mut after = None;
            loop {
                let question = ask::Reverse { pg: *id, after, limit: PAGE };
                let rows = metadata.ask(group, question, LIMIT).await.map_err(failed)?;
                for row in &rows {
                    let chunk = row.position.chunk;
                    let (bucket, key, owner) = (row.bucket, row.key.clone(), row.position.owner);
                    let question = ask::Chunk { bucket, key, owner, chunk };
                    match metadata.ask(group, question, LIMIT).await.map_err(failed)? {
                        Some(found) => self.judge(map, chunk, &found),
                        None => self.found().wrong.push(format!("{chunk} has a row and no object")),
                    }
                }
                after = rows.last().map(|row| row.position);
                if rows.len() < PAGE as usize {
                    break;
                }
            }
        }
        Ok(())
    }

    fn judge(&self, map: &ClusterMap, id: ashlar_types::ChunkId, answer: &ChunkAnswer) {
        let mut found = self.found();
        let pg = map.pgs.get(&answer.chunk.pg).filter(|pg| pg.interval != answer.chunk.interval);
        for (slot, drive) in (0..).map(SlotIndex).zip(&answer.chunk.slots) {
            let shard = ShardId { chunk: id, slot };
            let now = pg.and_then(|pg| pg.slots.get(usize::from(slot.0))).and_then(|slot| slot.current);
            found.looked_for.extend(now.map(|drive| (drive, shard)));
            match drive {
                None => found.wrong.push(format!("{shard} is missing")),
                Some(drive) if map.is_leaving(*drive) => {
                    found.wrong.push(format!("{shard} stands on drive {drive}, which is to be left"));
                }
                Some(drive) if !found.named.insert((*drive, shard)) => {
                    found.wrong.push(format!("{shard} is named twice"));
                }
                Some(_) => {}
            }
        }
        found.moved += usize::from(map.default_profile != Some(answer.profile));
        let profile = map.profiles.get(&answer.profile);
        let crowded = profile.map(|profile| ashlar_placement::crowded_slots(map, profile, &answer.chunk));
        if crowded.as_ref().is_none_or(|slots| !slots.is_empty()) {
            found.wrong.push(format!("{id} stands crowded: {crowded:?}"));
        }
    }

    pub fn verdict(&self) -> Verdict {
        let found = self.found();
        let has = |(drive, shard): &(DriveId, ShardId)| {
            found.stored.get(drive).is_some_and(|shards| shards.contains(shard))
        };
        let mut wrong = found.wrong.clone();
        let lacking = found.named.iter().filter(|place| !has(place));
        wrong.extend(lacking.map(|(drive, shard)| format!("drive {drive} does not have {shard}")));
        // Orphans may be corrupt, or lost with a removed drive.
        let damaged = found.damaged.intersection(&found.named);
        wrong.extend(damaged.map(|(drive, shard)| format!("{shard} on drive {drive} is damaged")));
        let stored =
            found.stored.iter().flat_map(|(drive, shards)| shards.iter().map(|shard| (*drive, *shard)));
        let unnamed = stored
            .filter(|place| !found.named.contains(place) && !found.looked_for.contains(place))
            .collect();
        let chunks: BTreeSet<_> = found.named.iter().map(|(_, shard)| shard.chunk).collect();
        Verdict { wrong, unnamed, chunks: chunks.len(), moved: found.moved }
    }
}
