//! Rewrites one shard of a committed chunk: rebuilt from the others, or moved from its current drive.

use super::target::Target;
use crate::{
    coding::Coding,
    read::{ChunkRange, ChunkReader, Experience, Suspects},
    report::Subject,
    shard_io::{ShardError, ShardSink},
    store::Core,
    upkeep::pacer::Pacer,
};
use ashlar_runtime::{ClockExt, RngExt};
use ashlar_types::{Blob, ByteRange, Chunk, DriveId, MissingSlot, ObjectError, ShardId, ShardMeta};
use std::{collections::BTreeSet, sync::Arc};

/// What became of a try.
pub(crate) enum Rebuild {
    /// The shard is durable there.
    Written(DriveId),
    /// The drive was busy, or too few others could be read for the moment.
    Later,
    /// Nothing that this gateway could do better later.
    NotHere,
    /// The object was deleted meanwhile.
    Unwanted,
}

/// Where the bytes of a new shard come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The slot has no good shard.
    Others,
    /// The slot's shard is good, and only stands in the wrong place.
    Itself,
}

/// `missing` names the interval of the placement group that the new shard is written under.
pub(crate) async fn rebuild(
    core: &Arc<Core>,
    target: &Target,
    blob: &Blob,
    (missing, source): (MissingSlot, Source),
    pacer: Option<&mut Pacer<'_>>,
) -> Rebuild {
    let index = usize::try_from(missing.chunk.index).unwrap_or(usize::MAX);
    let Some(chunk) = blob.chunks.get(index) else { return Rebuild::NotHere };
    // A slot that has moved since is repaired where it went.
    if core.map().pgs.get(&chunk.pg).is_none_or(|pg| pg.interval != missing.interval) {
        return Rebuild::NotHere;
    }
    let Some(drive) = drive_for(core, chunk, usize::from(missing.slot.0)) else { return Rebuild::Later };
    match write(core, target, blob, chunk, (missing, source), drive, pacer).await {
        Ok(()) => Rebuild::Written(drive),
        Err(RebuildError::Read(ObjectError::NoSuchVersion)) => Rebuild::Unwanted,
        // The read has logged it.
        Err(RebuildError::Read(ObjectError::Unreadable)) => Rebuild::Later,
        Err(error) => {
            tracing::info!(
                %drive,
                chunk = %missing.chunk,
                slot = %missing.slot,
                %error,
                "cannot rebuild a shard; retrying later"
            );
            Rebuild::Later
        }
    }
}

/// The slot's own drive if it takes shards, also in the place of a shard that is damaged there; else one that the chunk does not use.
fn drive_for(core: &Core, chunk: &Chunk, slot: usize) -> Option<DriveId> {
    let map = core.map();
    let taken: BTreeSet<DriveId> = chunk.slots.iter().flatten().copied().collect();
    let takes = |drive: DriveId| core.shards.takes_shards(drive) && !taken.contains(&drive);
    let own = map.pgs.get(&chunk.pg)?.slots.get(slot)?;
    let stands = chunk.slots.get(slot).copied().flatten();
    let others = taken.iter().copied().filter(|drive| Some(*drive) != stands).collect();
    own.next
        .or(own.current)
        .filter(|drive| takes(*drive) || (stands == Some(*drive) && core.shards.takes_shards(*drive)))
        .or_else(|| ashlar_placement::handoff(&map, chunk.pg, &others, takes, core.env.rng.u64()))
}

#[derive(Debug, thiserror::Error)]
enum RebuildError {
    #[error("cannot read the other shards: {0}")]
    Read(#[from] ObjectError),
    #[error("cannot write to the drive: {0}")]
    Write(#[from] ShardError),
}

async fn write(
    core: &Arc<Core>,
    target: &Target,
    blob: &Blob,
    chunk: &Chunk,
    (missing, source): (MissingSlot, Source),
    drive: DriveId,
    mut pacer: Option<&mut Pacer<'_>>,
) -> Result<(), RebuildError> {
    let coding = Coding::of(core, blob.profile)?;
    let start = u64::from(missing.chunk.index) * coding.profile.chunk_size();
    let chunk_len = coding.profile.chunk_size().min(blob.len - start);
    let meta = ShardMeta {
        id: ShardId { chunk: missing.chunk, slot: missing.slot },
        pg: chunk.pg,
        interval: missing.interval,
        profile: coding.profile,
        chunk_len,
        group: target.group,
        write_epoch: target.request.write_epoch,
        owner: target.owner,
        bucket: target.bucket,
        key: target.key.clone(),
    };
    let deadline = core.settings.request_deadline;
    let in_time = async |step: &mut (dyn Future<Output = Result<(), ShardError>> + Send + Unpin)| {
        core.env.clock.timeout(deadline, step).await.unwrap_or(Err(ShardError::Busy))
    };
    let opened = core.env.clock.timeout(deadline, core.shards.put(drive, meta)).await;
    let mut sink: Box<dyn ShardSink> = opened.unwrap_or(Err(ShardError::Busy))?;
    let subject = Subject {
        group: target.group,
        bucket: target.bucket,
        key: target.key.clone(),
        owner: Some(target.owner),
    };
    let range =
        ChunkRange { index: missing.chunk.index, chunk_len, range: ByteRange { start: 0, end: chunk_len } };
    let mut experience = Experience::new(core);
    // No client waits, and asking other drives adds load where drives are late from load.
    experience.pace.set_min(core.settings.hedge_most);
    let mut reader = ChunkReader::new(core, &coding, &subject, blob, range, &Suspects::default())?;
    reader.is_held = false;
    if source == Source::Others {
        reader.distrust(missing.slot);
    }
    // The units of a stripe, and the one that is made of them.
    let memory = &core.settings.memory.writes;
    let row_len = coding.coded_len(chunk_len);
    for stripe in reader.stripes() {
        if let Some(pacer) = &mut pacer {
            reader.pace(pacer.before_stripe(stripe).await);
        }
        let _turn = match memory.try_reserve(row_len) {
            Ok(turn) => turn,
            Err(_) => {
                // Nothing is held while this waits for its turn.
                reader.rest();
                in_time(&mut sink.rest()).await?;
                core.turn(memory, row_len).await?
            }
        };
        let unit = reader.read_unit(missing.slot.0, stripe, &mut experience).await?;
        in_time(&mut sink.append(unit)).await?;
    }
    let committed = core.env.clock.timeout(deadline, sink.commit()).await;
    Ok(committed.unwrap_or(Err(ShardError::Busy))?)
}
