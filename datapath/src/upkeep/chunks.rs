//! Reads chunks from the metadata for background work: hundreds with one query from feature level 5 on, and with one
//! query each before that.

use crate::store::Core;
use ashlar_catalog::{
    ask,
    command::Walk,
    query::{ChunkAnswer, FoundChunk, PgPage, ReversePosition, ReverseRow},
};
use ashlar_placement::ClusterMap;
use ashlar_types::{Feature, GroupId, ObjectError, PgId};
use futures_util::{StreamExt, TryStreamExt, stream};

/// Chunks of one step.
pub(super) const STEP_CHUNKS: u32 = 256;
/// Placement groups of one step; most of them may be empty.
const STEP_PGS: usize = 64;
const QUERY_PGS: usize = 512;
/// Concurrent queries about one chunk each.
pub(super) const QUESTIONS: usize = 16;

/// Each chunk as its object references it now; `None` if none does.
pub(super) async fn look_up(
    core: &Core,
    group: GroupId,
    rows: Vec<ReverseRow>,
) -> Result<Vec<Option<ChunkAnswer>>, ObjectError> {
    if core.map().has(Feature::ChunkBatches) && !rows.is_empty() {
        return core.ask(group, ask::Chunks { rows }).await;
    }
    let found =
        stream::iter(rows).map(|ReverseRow { position: ReversePosition { owner, chunk }, bucket, key }| {
            core.ask(group, ask::Chunk { bucket, key, owner, chunk })
        });
    found.buffered(QUESTIONS).map_ok(|found| found.map(|found| *found)).try_collect().await
}

/// The next chunks of the `wanted` placement groups after a position, and the position that follows them.
pub(super) async fn next_chunks(
    core: &Core,
    map: &ClusterMap,
    group: GroupId,
    walk: Walk,
    wanted: impl Fn(PgId) -> bool,
) -> Result<(Vec<FoundChunk>, Walk), ObjectError> {
    let (first, after) = match walk {
        Walk::Begin => (PgId(0), None),
        Walk::At { pg, after } => (pg, after),
        Walk::Ended => return Ok((Vec::new(), Walk::Ended)),
    };
    let is_batched = map.has(Feature::ChunkBatches);
    let most = if is_batched { QUERY_PGS } else { STEP_PGS };
    let mut pgs: Vec<PgId> =
        map.pgs.range(first..).map(|(pg, _)| *pg).filter(|pg| wanted(*pg)).take(most + 1).collect();
    let later = pgs.get(most).map_or(Walk::Ended, |&pg| Walk::At { pg, after: None });
    pgs.truncate(most);
    // A placement group that was not started yet has no position.
    let after = after.filter(|_| pgs.first() == Some(&first));
    let PgPage { chunks, next } = if is_batched && !pgs.is_empty() {
        core.ask(group, ask::PgChunks { pgs, after, limit: STEP_CHUNKS }).await?
    } else {
        one_by_one(core, group, pgs, after).await?
    };
    Ok((chunks, if next == Walk::Ended { later } else { next }))
}

#[ashlar_runtime::boxed]
async fn one_by_one(
    core: &Core,
    group: GroupId,
    pgs: Vec<PgId>,
    mut after: Option<ReversePosition>,
) -> Result<PgPage, ObjectError> {
    let (mut rows, mut next, mut limit) = (Vec::new(), Walk::Ended, STEP_CHUNKS);
    for pg in pgs {
        let page = core.ask(group, ask::Reverse { pg, after: after.take(), limit }).await?;
        limit = limit.saturating_sub(u32::try_from(page.len()).unwrap_or(u32::MAX));
        rows.extend(page);
        if limit == 0 {
            next = Walk::At { pg, after: rows.last().map(|row| row.position) };
            break;
        }
    }
    let found = look_up(core, group, rows.clone()).await?;
    let chunks = rows
        .into_iter()
        .zip(found)
        .filter_map(|(row, found)| Some(FoundChunk { row, found: found?, is_unpaged: false }));
    Ok(PgPage { chunks: chunks.collect(), next })
}
