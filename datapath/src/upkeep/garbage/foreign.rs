//! Garbage of split buckets whose home is another group. Readers hold blobs in the home, wherever their keys move.

use crate::store::Core;
use ashlar_catalog::{
    query::GarbageRow,
    ranges::{
        RangeAnswer, RangeQuery,
        planted::{Plant, planted},
    },
};
use ashlar_types::{BlobId, GroupId, ObjectError};
use std::collections::{BTreeMap, BTreeSet};

/// Leaves out the rows with a blob that its home holds, or whose home does not respond.
pub(super) async fn without_held(core: &Core, group: GroupId, mut rows: Vec<GarbageRow>) -> Vec<GarbageRow> {
    if planted(Plant::ForeignHoldsIgnored) {
        return rows;
    }
    let (mut by_home, mut held) = (BTreeMap::<GroupId, Vec<BlobId>>::new(), BTreeSet::new());
    for blob in rows.iter().flat_map(|row| &row.blobs).filter(|blob| blob.group != group) {
        by_home.entry(blob.group).or_default().push(blob.id);
    }
    for (home, blobs) in by_home {
        match core.ask_ranges(home, RangeQuery::Held(blobs.clone())).await {
            Ok(RangeAnswer::Held(found)) => held.extend(found),
            Ok(_) | Err(_) => held.extend(blobs),
        }
    }
    rows.retain(|row| row.blobs.iter().all(|blob| !held.contains(&blob.id)));
    rows
}

/// The groups in which readers hold the blobs of this one.
pub(super) async fn homes(core: &Core, group: GroupId) -> Result<BTreeSet<GroupId>, ObjectError> {
    let RangeAnswer::Shares(buckets) = core.ask_ranges(group, RangeQuery::Shares).await? else {
        return Ok([group].into());
    };
    Ok(buckets.iter().map(|bucket| bucket.group).chain([group]).collect())
}
