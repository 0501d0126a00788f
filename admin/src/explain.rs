//! `ashlar explain`: the data path's explanation of an object, with each shard's file, and its bytes verified
//! now.

use crate::{
    Admin,
    running::Running,
    verdict::{Seen, group_margin},
};
use ashlar_catalog::MetadataError;
use ashlar_datapath::{ExplainedChunk, ExplainedSlot, ExplainedSource, ShardError, ShardIo, SlotState};
use ashlar_proto::admin as wire;
use ashlar_types::{BucketName, DriveId, FailureDomain, ObjectError, ObjectKey, Profile, ShardId, VersionId};
use tonic::Status;

pub(crate) async fn answer(
    admin: &Admin,
    request: wire::ExplainRequest,
) -> Result<wire::ExplainReply, Status> {
    let invalid = |error: String| Status::invalid_argument(error);
    let bucket = BucketName::parse(&request.bucket).map_err(|error| invalid(error.to_string()))?;
    let key = ObjectKey::parse(&request.key).map_err(|error| invalid(error.to_string()))?;
    let version = match request.version.as_str() {
        "" => None,
        text => Some(text.parse().map_err(|_| invalid(format!("`{text}` is not a version id")))?),
    };
    let reply = explain(admin.running()?, &bucket, &key, version).await;
    reply.map_err(|error| {
        let is_damaged = matches!(error, ObjectError::Unavailable(MetadataError::VALUE_LOST));
        let next =
            if is_damaged { "; `ashlar objects --unreadable` lists it if its repair has failed" } else { "" };
        Status::not_found(format!("{error}{next}"))
    })
}

/// Reads every shard of the object: its state is what a read would find.
pub async fn explain(
    running: &Running,
    bucket: &BucketName,
    key: &ObjectKey,
    version: Option<VersionId>,
) -> Result<wire::ExplainReply, ObjectError> {
    let bucket = running.gateway.buckets.get(bucket).await?;
    let explained = running.store.explain(&bucket, key.clone(), version).await?;
    let directory = running.ranges_of(&bucket).directory().await.map_err(ashlar_datapath::query_error)?;
    let group = directory.and_then(|directory| directory.owners.get(key.as_str())).unwrap_or(bucket.group);
    let mut reply = wire::ExplainReply {
        version_id: explained.version.version_id.to_string(),
        size: explained.version.size,
        etag: explained.version.etag.to_string(),
        group: group.0,
        inline: true,
        ..Default::default()
    };
    let mut domain = None;
    for entry in &explained.entries {
        if let ExplainedSource::Blob { profile, chunks, .. } = &entry.source {
            reply.inline = false;
            let mut profile = *profile;
            profile.domain = running.map.borrow().margin_domain();
            domain = Some(profile.domain);
            for chunk in chunks {
                reply.chunks.push(explain_chunk(running, chunk, &profile, entry.part_number).await);
            }
        }
    }
    let weakest = reply.chunks.iter().map(|chunk| chunk.margin).min();
    (reply.margin, reply.domain) = match weakest.zip(domain) {
        Some((margin, domain)) => (margin, domain.to_string()),
        // An inline object is stored in the metadata, which every voter has.
        None => {
            let seen = Seen::by(running);
            let domain = seen.map.margin_domain().max(FailureDomain::Node);
            let margin = group_margin(&seen, group, domain, |voter| seen.votes(group, voter));
            (i32::try_from(margin).unwrap_or(i32::MAX), domain.to_string())
        }
    };
    Ok(reply)
}

async fn explain_chunk(
    running: &Running,
    chunk: &ExplainedChunk,
    profile: &Profile,
    part_number: u16,
) -> wire::Chunk {
    let mut slots = Vec::new();
    for slot in &chunk.slots {
        slots.push(explain_slot(running, slot).await);
    }
    let good: Vec<DriveId> =
        slots.iter().filter(|slot| slot.state == "ok").map(|slot| DriveId(slot.drive)).collect();
    let margin = ashlar_placement::margin(&running.map.borrow(), profile, &good);
    wire::Chunk {
        id: chunk.chunk.to_string(),
        part_number: u32::from(part_number),
        len: chunk.len,
        pg: chunk.pg.0,
        interval: chunk.interval.0,
        k: u32::from(profile.k()),
        m: u32::from(profile.m()),
        margin_at_ack: chunk.margin_at_ack,
        margin,
        slots,
    }
}

async fn explain_slot(running: &Running, explained: &ExplainedSlot) -> wire::Slot {
    let shard = explained.shard;
    let mut slot = wire::Slot { slot: u32::from(shard.slot.0), ..Default::default() };
    let Some(drive) = explained.drive else {
        slot.state = "unassigned".into();
        return slot;
    };
    slot.drive = drive.0;
    let map = running.map.borrow().clone();
    if let Some((id, node)) = map.drive_node(drive) {
        (slot.node, slot.domain) =
            (id.0, node.labels.of(map.failure_domain()).unwrap_or_default().to_owned());
    }
    let bytes = match running.shards.locate(drive, shard).await {
        Ok(Some((stat, location))) => {
            slot.file = location.file;
            slot.offset = location.offset;
            slot.len = location.len;
            slot.read_since_ms = location.read_since_ms;
            verify(running, drive, shard, stat.units).await
        }
        Ok(None) => Err(ShardError::NotFound),
        Err(error) => Err(error),
    };
    let state = match (explained.state, bytes) {
        (SlotState::Corrupt, _) | (_, Err(ShardError::Corrupt { .. })) => "corrupt",
        (SlotState::Ok, Ok(())) => "ok",
        (SlotState::Missing, _) | (_, Err(ShardError::NotFound)) => "missing",
        (SlotState::Unreachable, _) | (_, Err(_)) => "unreachable",
    };
    slot.state = state.into();
    slot
}

/// Has the drive read and check every unit.
async fn verify(running: &Running, drive: DriveId, shard: ShardId, units: u32) -> Result<(), ShardError> {
    let mut source = running.shards.get(drive, shard, 0..units).await?;
    while source.next().await?.is_some() {}
    Ok(())
}
