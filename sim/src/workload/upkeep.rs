//! Slots that stand crowded are queued, and what a reader holds is not handed out as garbage.
//!
//! Groups at the first feature level do neither.

use super::caller::{Caller, Pace};
use ashlar_catalog::{
    ask,
    command::{Command, PartitionCommand},
    query::{ContentWanted, GarbagePage, VersionAnswer},
};
use ashlar_runtime::sync::lock;
use ashlar_types::{BlobId, ChunkId, GroupId, ShardId, SlotIndex, Timestamp};
use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

const PAGE: u32 = 50;
const LOOK_AGAIN: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Upkeep(Mutex<State>);

#[derive(Default)]
struct State {
    /// Slots whose commit said that they stand crowded, and was acknowledged by a group that was raised.
    crowded: BTreeSet<(BlobId, SlotIndex)>,
    /// At the garbage, while a hold was surely live.
    looks: u64,
}

impl Upkeep {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    pub(crate) fn acknowledged(&self, slots: &[ShardId]) {
        self.state().crowded.extend(slots.iter().map(|shard| (shard.chunk.blob, shard.slot)));
    }

    pub(crate) fn is_crowded(&self, blob: BlobId, slot: SlotIndex) -> bool {
        self.state().crowded.contains(&(blob, slot))
    }

    pub(crate) fn looks(&self) -> u64 {
        self.state().looks
    }
}

impl Caller {
    /// The first slot of a blob of one chunk, now and then.
    pub(super) fn some_crowded(&mut self, blob: Option<BlobId>) -> Vec<ShardId> {
        let Some(blob) = blob.filter(|_| self.seed.chance(50)) else { return Vec::new() };
        vec![ShardId { chunk: ChunkId { blob, index: 0 }, slot: SlotIndex(0) }]
    }

    /// Reads slowly: holds the blobs of a version, and looks at the garbage until the hold runs out.
    pub(super) async fn hold(&mut self) {
        let (index, bucket) = self.bucket();
        let (id, group) = (bucket.info.id, bucket.info.group);
        let place = self.place(index);
        if !self.shared.levels.is_raised(group) {
            return;
        }
        let key = super::words::key(&place.key);
        let version = ask::Version { bucket: id, key, version: None, content: ContentWanted::Yes };
        let Some(answer) = self.ask(group, version).await else { return };
        let VersionAnswer::Found { content: Some(content), .. } = *answer else { return };
        let blobs: Vec<BlobId> = content.manifest.blobs().map(|blob| blob.id).collect();
        let Some(before) = self.clock_of(group).await else { return };
        let for_ms = self.seed.between(2_000, 10_000);
        let hold = PartitionCommand::HoldBlobs { reader: self.seed.u128(), blobs: blobs.clone(), for_ms };
        if blobs.is_empty()
            || !matches!(self.propose(group, Command::Partition(hold), Pace::Usual).await, Ok(Ok(_)))
        {
            return;
        }
        loop {
            self.env.clock.sleep(LOOK_AGAIN).await;
            let Some(garbage) = self.garbage(group).await else { return };
            // The hold began after the first look at the clock, and the garbage was asked for before this one.
            let Some(after) = self.clock_of(group).await else { return };
            if after.0 >= before.0 + for_ms {
                return;
            }
            self.shared.upkeep.state().looks += 1;
            if let Some(held) = blobs.iter().find(|blob| garbage.contains(blob)) {
                self.odd(format!("{held:?} is handed out as garbage while it is held"));
            }
        }
    }

    async fn clock_of(&self, group: GroupId) -> Option<Timestamp> {
        let state = self.ask(group, ask::GroupState).await?;
        Some(state.clock)
    }

    async fn garbage(&self, group: GroupId) -> Option<BTreeSet<BlobId>> {
        let (mut found, mut after) = (BTreeSet::new(), None);
        loop {
            let question = ask::GarbageAfter { before: Timestamp(u64::MAX), after, limit: PAGE };
            let GarbagePage { rows, next } = self.ask(group, question).await?;
            found.extend(rows.iter().flat_map(|row| &row.blobs).map(|blob| blob.id));
            if next.is_none() {
                return Some(found);
            }
            after = next;
        }
    }
}
