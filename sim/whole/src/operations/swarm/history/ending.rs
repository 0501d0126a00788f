//! The space of history: it is counted exactly, and nothing is left once history is off and the snapshots are deleted.

use super::journal::Fate;
use crate::{
    features::Feature,
    operations::{
        objects::LIMIT,
        swarm::clients::buckets,
        world::{Failed, World},
    },
};
use ashlar_catalog::{
    Ask, ask,
    history::{Cursor, Keys, Usage},
    query::{Holder, ReverseRow},
};
use ashlar_types::{BucketId, DriveId, ShardId, SlotIndex, Timestamp};
use std::collections::BTreeSet;

/// More than a placement group has chunks.
const PAGE: u32 = 1000;

type Shards = BTreeSet<(DriveId, ShardId)>;

impl World {
    pub(in crate::operations) fn end_history(&mut self) -> Result<bool, Failed> {
        self.poll("the usage of history to equal its rows", |world| Ok(world.history_usage()?.is_some()))?;
        let (shards, journal) = (self.hidden_shards(None)?, self.history.journal.clone());
        self.keep_history(0)?;
        // Snapshots outlive the retention.
        self.wait(5)?;
        self.check_past()?;
        journal.records().moments.iter_mut().for_each(|known| known.fate = Fate::Unknown);
        self.delete_snapshots(self.bucket()?)?;
        self.poll("all history to expire", |world| Ok(world.history_usage()? == Some(Usage::default())))?;
        if let Some(left) = self.hidden_shards(None)?.first() {
            return Err(Failed(format!("history: it is empty, and still holds {left:?}")));
        }
        self.until_freed(shards)?;
        if !["past_reads", "past_pages"].iter().all(|what| journal.records().counts.contains_key(what)) {
            return Err(Failed(
                "history: the run is invalid, because it has checked no read of the past".into(),
            ));
        }
        self.swarm.used.insert(Feature::History);
        Ok(true)
    }

    /// Of both buckets. `None`: a recount differs, as it may while rows expire or move.
    fn history_usage(&mut self) -> Result<Option<Usage>, Failed> {
        self.must("count history", async |node| {
            let (mut reported, mut counted, all) =
                (Usage::default(), Usage::default(), Keys::Prefix(String::new()));
            for bucket in buckets(&node).await? {
                reported = reported.combine(node.store.history(&bucket).await?.usage, u64::saturating_add);
                let mut next = Some(Cursor::default());
                while let Some(from) = next {
                    let page = node.store.hidden_versions(&bucket, all.clone(), from, PAGE).await?;
                    counted.hidden_versions += page.entries.len() as u64;
                    counted.hidden_bytes += page.entries.iter().map(|hidden| hidden.info.size).sum::<u64>();
                    next = page.next;
                }
                next = Some(Cursor::default());
                while let Some(from) = next {
                    let page = node.store.changes(&bucket, all.clone(), Timestamp(0), from, PAGE).await?;
                    counted.changes += page.entries.len() as u64;
                    next = page.next;
                }
            }
            Ok((reported == counted).then_some(counted))
        })
    }

    /// The shards that hidden versions have, in one bucket or in all.
    pub(super) fn hidden_shards(&mut self, only: Option<BucketId>) -> Result<Shards, Failed> {
        let pgs = Vec::from_iter(self.map()?.pgs.keys().copied());
        self.must("find hidden shards", async move |node| {
            let mut shards = Shards::new();
            for group in node.gateway.bucket_groups() {
                for pg in pgs.clone() {
                    let mut rows = node
                        .metadata
                        .ask(group, ask::Reverse { pg, after: None, limit: PAGE }, LIMIT)
                        .await?;
                    rows.retain(|row| only.is_none_or(|bucket| row.bucket == bucket));
                    if rows.is_empty() {
                        continue;
                    }
                    let holders =
                        node.metadata.ask(group, ask::Holders { rows: rows.clone() }, LIMIT).await?;
                    for (ReverseRow { position, bucket, key }, holder) in rows.into_iter().zip(holders) {
                        let (owner, chunk) = (position.owner, position.chunk);
                        if matches!(holder, Some(Holder::Hidden(_)))
                            && let Some(found) = node
                                .metadata
                                .ask(group, ask::Chunk { bucket, key, owner, chunk }, LIMIT)
                                .await?
                        {
                            let slots = found.chunk.slots.iter().zip((0..).map(SlotIndex));
                            shards.extend(
                                slots.filter_map(|(drive, slot)| Some(((*drive)?, ShardId { chunk, slot }))),
                            );
                        }
                    }
                }
            }
            Ok(shards)
        })
    }

    pub(super) fn until_freed(&mut self, shards: Shards) -> Result<(), Failed> {
        *self.history.journal.records().counts.entry("hidden_shards_freed").or_default() +=
            shards.len() as u64;
        self.poll("the shards of expired history to be deleted", |world| {
            let mut nodes = world.cluster.machines.iter().filter_map(|machine| machine.running());
            Ok(!nodes.any(|node| {
                shards.iter().any(|(drive, shard)| {
                    node.drives.get(*drive).is_ok_and(|store| store.locate(*shard).is_some())
                })
            }))
        })
    }
}
