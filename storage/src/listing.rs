//! Listing shards, with what each says of itself.

use crate::{
    answers::{ShardCopy, ShardLocation},
    drive::Drive,
    error::StoreError,
    format::{DAMAGED, Entry, RecordHeader},
    segment_file::Access,
    sync::locked,
    width,
};
use ashlar_types::{ShardId, ShardStat};
use std::collections::BTreeSet;

/// Ids looked up at once.
const BATCH: usize = 256;

/// Skips what does not verify. A page on which every shard failed to be read is an error and not an empty page: a
/// drive that answers no read must not look like one without shards.
pub(crate) fn list(
    drive: &Drive,
    after: Option<ShardId>,
    limit: usize,
) -> Result<Vec<ShardStat>, StoreError> {
    Ok(copies(drive, after, limit)?.into_iter().map(|(stat, _)| stat).collect())
}

/// As [`list`], each with the copy that it is.
pub(crate) fn copies(
    drive: &Drive,
    after: Option<ShardId>,
    limit: usize,
) -> Result<Vec<(ShardStat, ShardCopy)>, StoreError> {
    let mut page = Vec::new();
    let mut unreadable = None;
    let mut cursor = after;
    while page.len() < limit {
        let copies = drive.entries(cursor, BATCH.min(limit - page.len()))?;
        let Some((last, _)) = copies.last() else { break };
        cursor = Some(*last);
        for (shard, entry) in copies {
            match drive.read_stat(shard) {
                Ok(stat) => page.push((stat, ShardCopy(entry.record))),
                Err(error @ StoreError::Overloaded) => return Err(error),
                Err(error @ StoreError::Failed(_)) => unreadable = Some(error),
                // Deleted meanwhile, or damaged and reported.
                Err(
                    StoreError::NotFound
                    | StoreError::Corrupt { .. }
                    | StoreError::NoSuchUnit { .. }
                    | StoreError::Full
                    | StoreError::CrcMismatch
                    | StoreError::TooLarge
                    | StoreError::Closed,
                ) => {}
            }
        }
    }
    match unreadable {
        Some(error) if page.is_empty() => Err(error),
        Some(_) | None => Ok(page),
    }
}

/// `Ok(None)` if the access is warm and the device has to be asked.
pub(crate) fn lacking(
    drive: &Drive,
    shards: &[ShardId],
    access: Access,
) -> Result<Option<Vec<ShardId>>, StoreError> {
    let (undescribed, mut lacking) = (locked(&drive.undescribed).clone(), Vec::new());
    for &shard in shards {
        let is_sound = |entry: &Entry| !entry.damaged && !undescribed.contains(&(shard, entry.record));
        let Some(is_there) = drive.with_entry(shard, access, |_, entry| entry.is_some_and(is_sound))? else {
            return Ok(None);
        };
        lacking.extend((!is_there).then_some(shard));
    }
    Ok(Some(lacking))
}

/// At most `limit` ids after `after`, in order.
pub(crate) fn ids(drive: &Drive, after: Option<ShardId>, limit: usize) -> Result<Vec<ShardId>, StoreError> {
    Ok(drive.entries(after, limit)?.into_iter().map(|(shard, _)| shard).collect())
}

/// As far as the index can be read.
pub(crate) fn damaged(drive: &Drive) -> Vec<ShardId> {
    let mut damaged = BTreeSet::new();
    // The drive has logged the error.
    let _ = drive.for_each_holder(&BTreeSet::from([DAMAGED]), |holders| {
        damaged.extend(holders.iter().map(|holder| holder.shard));
        Ok(true)
    });
    damaged.into_iter().collect()
}

pub(crate) fn locate(drive: &Drive, shard: ShardId) -> Option<ShardLocation> {
    let found = drive.with_entry(shard, Access::Any, |tables, entry| {
        let entry = entry?;
        let (segment, offset, len) = match entry.extents.first() {
            Some(extent) => (extent.segment, extent.offset, extent.len),
            None => {
                let header = width::file(RecordHeader::LEN) + u64::from(entry.body_len);
                (entry.segment, entry.offset + header, entry.payload_len)
            }
        };
        let (file, _) = tables.file(segment)?;
        Some(ShardLocation { path: file.path.clone(), offset, len })
    });
    found.ok()??
}
