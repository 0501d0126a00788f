//! Transfers: rewrites blobs with the profile of their version's storage class, or copies them out of an
//! archive.
//!
//! A transfer is a read that feeds a write, one manifest entry at a time. It handles the bytes as stored, so
//! it needs no encryption key. Every step may run twice: metadata accepts a new blob only with the length and
//! CRC of the old one, and only once.
//!
//! A new copy replaces the old one only if it is complete and spread as its profile demands. A restore only adds a copy,
//! and writes like a client.

use super::crowding::misplaced;
use crate::{
    planted::{Plant, planted},
    read::{ReadPlan, open_stream},
    report::Subject,
    store::{Core, ObjectStore},
    write::{Body, Expected, Intake, NO_SAFE_PLACE, Target, Writer, commit, write},
};
use ashlar_catalog::{
    ask,
    command::{PartitionCommand, Transfer, TransferBlob, TransferKind},
    query::Transferred,
};
use ashlar_placement::{ClusterMap, is_safe_place, margin, safe_pgs};
use ashlar_types::{
    Blob, BodyFrame, ByteRange, Content, GroupId, Manifest, ManifestEntry, ObjectError, ProfileId,
    ShardOwner, StorageClass,
};
use futures_util::TryStreamExt;
use std::sync::Arc;

impl ObjectStore {
    /// The rows of a queue that are due, starting after `after`.
    pub async fn transfers(
        &self,
        group: GroupId,
        kind: TransferKind,
        after: Option<Transfer>,
        limit: u32,
    ) -> Result<Vec<Transfer>, ObjectError> {
        // The group's clock stops while nothing is written, but it still decides when a row may be completed.
        let query = ask::Transfers { kind, until: self.0.env.clock.wall(), after, limit };
        self.0.ask(group, query).await
    }

    /// Whether a copy in this profile could replace another now.
    pub fn has_safe_place(&self, profile: ProfileId) -> bool {
        has_place(&self.0, profile, 0) || planted(Plant::CopiesLikeClients)
    }

    /// Performs the transfer, removes its row, and returns the bytes written. `ConditionalConflict`: the
    /// version changed in the meantime, and the row remains to be tried again.
    #[ashlar_runtime::boxed]
    pub async fn transfer(&self, group: GroupId, transfer: &Transfer) -> Result<u64, ObjectError> {
        let core = &self.0;
        let Transferred { class, entries } = core.ask(group, ask::Transferred(transfer.clone())).await?;
        let is_restore = transfer.kind == TransferKind::Restore;
        let profile = core.profile(if is_restore { StorageClass::Standard } else { class })?;
        let (map, is_restripe, mut bytes) = (core.map(), transfer.kind == TransferKind::Restripe, 0);
        let has_to_move = |blob: &&Blob| {
            if is_restripe { map.is_closed(blob.profile) } else { is_restore || blob.profile != profile }
        };
        let replaces = !is_restore && !planted(Plant::CopiesLikeClients);
        for (index, owner, entry) in entries {
            let Some(from) = entry.blob().filter(has_to_move) else { continue };
            let margin = best_margin(&map, from);
            let writer = if replaces { Writer::Replacing { margin } } else { Writer::Job };
            if replaces && !has_place(core, profile, margin) {
                return Err(NO_SAFE_PLACE);
            }
            let (from, began, group) = (from.id, core.now(), core.home(group, transfer.bucket).await?);
            let (bucket, key, request) = (transfer.bucket, transfer.key.clone(), core.begin(group).await?);
            let target =
                Target { bucket, group, key, owner, profile, writer, inline_max: 0, quota: None, request };
            let Body { content, digests, blob } = rewrite(core, &target, Some(owner), entry).await?;
            // A client waits for a restore, so only transitions are throttled. The pause precedes the commit,
            // which fails for a deleted version: the next read would report its collected shards as lost.
            if !is_restore {
                core.rest(core.now().saturating_sub(began)).await;
            }
            if replaces && !content.manifest.blobs().all(|blob| is_safe(core, &core.map(), blob, margin)) {
                return Err(ObjectError::Unavailable(
                    "a drive failed or a slot moved while the new copy was written",
                ));
            }
            let command = TransferBlob { transfer: transfer.clone(), entry: index, from, owner, content };
            commit(core, &target, PartitionCommand::TransferBlob(Box::new(command)), blob).await?;
            bytes += digests.len;
        }
        if !is_restripe {
            core.propose(group, None, PartitionCommand::EndTransfer { transfer: transfer.clone(), class })
                .await?;
        }
        Ok(bytes)
    }
}

/// The highest margin among the chunks of the blob, when all its drives are up.
fn best_margin(map: &ClusterMap, blob: &Blob) -> i32 {
    let margins = blob.chunks.iter().filter_map(|chunk| {
        Some(margin(
            map,
            map.profiles.get(&blob.profile)?,
            &Vec::from_iter(chunk.slots.iter().flatten().copied()),
        ))
    });
    margins.max().unwrap_or(0)
}

fn has_place(core: &Core, profile: ProfileId, margin: i32) -> bool {
    let map = core.map();
    safe_pgs(&map, profile, |drive| core.shards.takes_shards(drive), None, 0)
        .any(|pg| core.outlook.keeps(&map, pg, margin))
}

fn is_safe(core: &Core, map: &ClusterMap, blob: &Blob, margin: i32) -> bool {
    blob.chunks.iter().all(|chunk| {
        let drives =
            Vec::from_iter(chunk.slots.iter().flatten().copied().filter(|drive| core.shards.answers(*drive)));
        is_safe_place(map, blob.profile, &drives)
            && core.outlook.keeps(map, chunk.pg, margin)
            && misplaced(map, &map.profiles[&blob.profile], chunk).is_empty()
    })
}

/// Copies an entry as stored. `source`: the owner of its shards, if that is known.
pub(crate) async fn rewrite(
    core: &Arc<Core>,
    target: &Target,
    source: Option<ShardOwner>,
    entry: ManifestEntry,
) -> Result<Body, ObjectError> {
    let (part_number, len) = (entry.part_number, entry.len);
    let plan = ReadPlan {
        subject: Subject {
            group: target.group,
            bucket: target.bucket,
            key: target.key.clone(),
            owner: source,
        },
        range: ByteRange::whole(len),
        has_client: false,
        whole_crc64: Some(entry.crc64),
        content: Content { manifest: Manifest { entries: vec![entry] }, ..Content::default() },
    };
    let frames = open_stream(core, plan).await?.map_ok(BodyFrame::Data);
    write(core, target, part_number, Intake::of_kept(Box::pin(frames), Some(len)), &Expected::of_kept()).await
}
