//! Relieves a group whose buckets are too large together, although none of them is above `split-size`.

use crate::runner::JobError;
use ashlar_catalog::{
    Ask, MetadataError, ask,
    ranges::{HomeCommand, KeySpan, Move, RangeAnswer, RangeQuery},
};
use ashlar_member::member::Member;
use ashlar_types::{BucketId, GroupId, service::BucketInfo};
use std::{cmp::Reverse, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
/// A group may hold so many times `split-size`.
const GROUP_FACTOR: u64 = 2;
/// Buckets below this part of `split-size` are not counted, which bounds the queries of one check.
const COUNTED_PART: u64 = 64;
/// Groups that are measured as a target, the lightest on disk first.
const CANDIDATES: usize = 8;
/// The prefix of a setting for each target group: the home and id of the last bucket that was sent there.
const INCOMING: &str = "job/ranges/incoming/";

/// The buckets with keys in the group that count for its size, or get at least `rate` writes a second.
pub(super) async fn heavy_buckets(
    member: &Member,
    group: GroupId,
    split_size: Option<u64>,
    rate: Option<u64>,
) -> Result<Vec<BucketInfo>, MetadataError> {
    let bytes = split_size.map_or(u64::MAX, |size| size / COUNTED_PART);
    let query = RangeQuery::Heavy { bytes, rate: rate.unwrap_or(u64::MAX) };
    let answer = member.metadata.ask(group, ask::Ranges { query }, DEADLINE).await?;
    Ok(if let RangeAnswer::Heavy(buckets) = answer { buckets } else { Vec::new() })
}

/// Plans at most one move: of all keys that one of the `heavy` buckets has in the group.
pub(super) async fn relieve(
    member: &Member,
    from: GroupId,
    heavy: &[BucketInfo],
    split_size: u64,
) -> Result<(), JobError> {
    if heavy.len() as u64 <= GROUP_FACTOR {
        return Ok(());
    }
    let sizes = sizes_in(member, from, heavy).await?;
    let Some(index) = share_to_move(&sizes, split_size) else { return Ok(()) };
    for bucket in heavy {
        let directory = member.ranges_of(bucket).directory().await?;
        // The sizes do not show yet what an earlier move will achieve.
        if directory.is_some_and(|is| !is.moves.is_empty()) {
            return Ok(());
        }
    }
    let (bucket, ranges) = (&heavy[index], member.ranges_of(&heavy[index]));
    let directory = ranges.directory().await?.unwrap_or_default();
    let is_free = |group: &GroupId| *group != from && !directory.owners.has(Some(*group));
    let target = light_group(member, is_free, split_size).await?;
    let Some(to) = target.filter(|_| directory.moves.is_empty()) else { return Ok(()) };
    member
        .put_setting(format!("{INCOMING}{}", to.0), Some(format!("{}/{}", bucket.group.0, bucket.id.0)))
        .await?;
    tracing::info!(
        bucket = %bucket.name, from = from.0, to = to.0, cause = "its group is above twice split-size",
        "moving keys of a bucket to another metadata group"
    );
    let moves = vec![Move { span: KeySpan::default(), from: Some(from), to, versions: None }];
    let (move_number, is_manual) = (directory.move_number, directory.is_manual);
    ranges.tell_home(HomeCommand::Plan { move_number, moves, is_manual }).await?;
    Ok(())
}

async fn sizes_in(
    member: &Member,
    group: GroupId,
    buckets: &[BucketInfo],
) -> Result<Vec<u64>, MetadataError> {
    let mut sizes = Vec::new();
    for bucket in buckets {
        sizes.push(member.share_size(bucket, group).await?.metadata_bytes());
    }
    Ok(sizes)
}

/// The largest share, if the group is too large. Those above `split-size` are left to the rule that halves them.
fn share_to_move(sizes: &[u64], split_size: u64) -> Option<usize> {
    let whole = || sizes.iter().copied().enumerate().filter(|(_, size)| *size < split_size);
    let is_too_large = whole().map(|(_, size)| size).sum::<u64>() > split_size.saturating_mul(GROUP_FACTOR);
    whole().min_by_key(|(_, size)| Reverse(*size)).map(|(index, _)| index).filter(|_| is_too_large)
}

/// A group below `split-size`. It stays within its limit with any share, so that share does not move on.
async fn light_group(
    member: &Member,
    is_free: impl Fn(&GroupId) -> bool,
    split_size: u64,
) -> Result<Option<GroupId>, MetadataError> {
    let mut groups = Vec::from_iter(member.map.borrow().groups.keys().copied().filter(is_free));
    groups.retain(|group| *group != GroupId::SYSTEM && member.leader_with_space(*group).is_some());
    groups.sort_by_cached_key(|group| member.health.table_bytes(*group));
    groups.truncate(CANDIDATES);
    for group in groups {
        let buckets = heavy_buckets(member, group, Some(split_size), None).await?;
        if sizes_in(member, group, &buckets).await?.iter().sum::<u64>() < split_size
            && !is_receiving(member, group).await?
        {
            return Ok(Some(group));
        }
    }
    Ok(None)
}

/// A move takes hours. Without this check, all large groups would choose the same target meanwhile.
async fn is_receiving(member: &Member, group: GroupId) -> Result<bool, MetadataError> {
    let last = member.upkeep.get(&format!("{INCOMING}{}", group.0)).and_then(|text| {
        let (home, bucket) = text.split_once('/')?;
        Some((GroupId(home.parse().ok()?), BucketId(bucket.parse().ok()?)))
    });
    let Some((home, bucket)) = last else { return Ok(false) };
    let directory = member.router.bucket(home, bucket, DEADLINE).directory().await?;
    Ok(directory.is_some_and(|is| !is.is_deleted && is.moves.iter().any(|planned| planned.to == group)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_share_leaves_a_group_above_twice_the_split_size() {
        assert_eq!(share_to_move(&[60, 80, 60], 100), None);
        assert_eq!(share_to_move(&[60, 81, 60], 100), Some(1));
        assert_eq!(share_to_move(&[500, 90, 90], 100), None);
        assert_eq!(share_to_move(&[500, 30, 90, 90], 100), Some(2));
    }
}
