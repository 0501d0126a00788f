//! Turns `ashlar bucket split` and `merge` into moves.

use crate::member::Member;
use ashlar_catalog::{
    Ask, MetadataError, ask,
    history::{HistoryAnswer, HistoryQuery},
    query::Counters,
    ranges::{Directory, HomeCommand, KeySpan, Move, RANGES_MAX, RangeMap},
};
use ashlar_metadata::ranges::{RangeError, SplitBucket};
use ashlar_types::{Feature, GroupId, MissingFeature, NodeId, ObjectKey, service::BucketInfo};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The first keys of the ranges after the first.
    At(BTreeSet<ObjectKey>),
    /// So many ranges with about the same number of versions.
    Even(usize),
    Merged,
    /// The ranges stay as they are now.
    Present,
}

#[derive(Debug, thiserror::Error)]
pub enum SplitError {
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error("a bucket can be split into 2 to {RANGES_MAX} ranges; `ashlar bucket merge` makes it one")]
    Count,
    #[error(
        "this needs {needed} metadata groups that have a leader and free space, and the cluster has {usable}; see \
         `ashlar group list`. `ashlar cluster set metadata-groups N` adds groups, which cannot be removed again"
    )]
    FewGroups { needed: usize, usable: usize },
    #[error("the bucket has too few versions ({0}) to choose the ranges from; name them with `--at KEY`")]
    FewVersions(u64),
    #[error(transparent)]
    Range(#[from] RangeError),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
}

impl Member {
    /// A handle whose operations end within 20 seconds.
    pub fn ranges_of(&self, bucket: &BucketInfo) -> SplitBucket<'_> {
        self.router.bucket(bucket.group, bucket.id, DEADLINE)
    }

    /// The size of a bucket's rows in one group. Its history counts, because that moves with the keys.
    #[ashlar_runtime::boxed]
    pub async fn share_size(&self, bucket: &BucketInfo, group: GroupId) -> Result<Counters, MetadataError> {
        let Some(state) = self.ranges_of(bucket).state(group).await? else { return Ok(Counters::default()) };
        if !self.has(Feature::History) {
            return Ok(state.counters);
        }
        let question = ask::History { bucket: bucket.id, query: HistoryQuery::GroupStatus };
        match self.metadata.ask(group, question, DEADLINE).await {
            Ok(HistoryAnswer::Status(status)) => Ok(state.counters.with_history(status.usage)),
            Ok(_) => Err(MetadataError::WrongAnswer),
            Err(MetadataError::NoSuchBucket) => Ok(state.counters),
            Err(error) => Err(error),
        }
    }

    /// The group's leader, if no voter is short of space.
    pub fn leader_with_space(&self, group: GroupId) -> Option<NodeId> {
        let short = self.health.short();
        let has_space =
            self.map.borrow().groups.get(&group)?.voters.iter().all(|voter| !short.contains(&voter.node));
        self.health.group(group)?.leader.filter(|_| has_space)
    }

    /// A group for a further range beside those in `used`: the lightest of the node that leads the fewest of them.
    pub fn next_range_group(&self, used: &[GroupId]) -> Option<GroupId> {
        let mut led = BTreeMap::<NodeId, usize>::new();
        used.iter()
            .filter_map(|group| self.health.group(*group)?.leader)
            .for_each(|node| *led.entry(node).or_default() += 1);
        let map = Arc::clone(&self.map.borrow());
        let free = map.groups.keys().filter(|group| **group != GroupId::SYSTEM && !used.contains(group));
        let ranked = free.filter_map(|group| {
            Some((led.get(&self.leader_with_space(*group)?), self.health.table_bytes(*group), *group))
        });
        ranked.min().map(|(.., group)| group)
    }

    /// Replaces the bucket's moves. Returns whether that changed anything.
    #[ashlar_runtime::boxed]
    pub async fn plan_ranges(&self, bucket: &BucketInfo, layout: &Layout) -> Result<bool, SplitError> {
        self.require(Feature::SplitBuckets)?;
        let ranges = self.ranges_of(bucket);
        loop {
            let whole =
                || Arc::new(Directory { owners: RangeMap::new(Some(bucket.group)), ..Directory::default() });
            let directory = ranges.directory().await?.unwrap_or_else(whole);
            let (moves, is_manual) = match layout {
                Layout::At(keys) => (self.moves_at(&directory, keys)?, true),
                Layout::Even(count) => (self.even_moves(bucket, &directory, *count).await?, true),
                Layout::Merged => (vec![moving(KeySpan::default(), bucket.group)], false),
                Layout::Present => (Vec::new(), directory.is_manual),
            };
            let is_done = |planned: &Move| directory.owners.is_all(&planned.span, Some(planned.to));
            let is_idle = directory.moves.is_empty() && (directory.is_settled() || moves.is_empty());
            if is_idle && moves.iter().all(is_done) && is_manual == directory.is_manual {
                return Ok(false);
            }
            match ranges
                .tell_home(HomeCommand::Plan { move_number: directory.move_number, moves, is_manual })
                .await
            {
                Err(error) if error.is_contention() => {}
                planned => return Ok(planned.map(|_| true)?),
            }
        }
    }

    fn moves_at(&self, directory: &Directory, keys: &BTreeSet<ObjectKey>) -> Result<Vec<Move>, SplitError> {
        let starts =
            Vec::from_iter([""].into_iter().chain(keys.iter().map(ObjectKey::as_str)).map(str::to_owned));
        let present = starts.iter().map(|start| directory.owners.get(start));
        let is_same = directory.owners.iter().map(|(span, _)| span.start).eq(starts.iter().cloned());
        let kept = present.clone().collect::<Option<Vec<_>>>().filter(|_| is_same && starts.len() > 1);
        let groups = kept.map_or_else(|| self.assign_groups(present.collect(), 2), Ok)?;
        let ends = starts.iter().skip(1).cloned().map(Some).chain([None]);
        let spans = starts.iter().cloned().zip(ends).map(|(start, end)| KeySpan { start, end });
        Ok(spans.zip(groups).map(|(span, to)| moving(span, to)).collect())
    }

    async fn even_moves(
        &self,
        bucket: &BucketInfo,
        directory: &Directory,
        count: usize,
    ) -> Result<Vec<Move>, SplitError> {
        let owners = Vec::from_iter(directory.owners.iter().map(|(_, owner)| owner));
        let wishes = (0..count.min(RANGES_MAX + 1)).map(|index| owners[index * owners.len() / count]);
        let (groups, mut sizes) = (self.assign_groups(wishes.collect(), count)?, Vec::new());
        for group in BTreeSet::from_iter(owners.iter().flatten().copied()) {
            sizes.push(self.share_size(bucket, group).await?.versions());
        }
        let total: u64 = sizes.iter().sum();
        let each = total / count as u64;
        if each == 0 {
            return Err(SplitError::FewVersions(total));
        }
        let tolerance = each / 20 + total % count as u64;
        if [owners.len(), sizes.len()] == [count; 2]
            && sizes.iter().all(|size| size.abs_diff(each) <= tolerance)
        {
            return Ok(Vec::new());
        }
        let counted = |(to, place): (GroupId, usize)| Move {
            versions: (place < count).then_some(each),
            ..moving(KeySpan::default(), to)
        };
        Ok(groups.into_iter().zip(1..).map(counted).collect())
    }

    /// A group for each range: the wished one where that is free. If there are too few, the ranges take them in turn.
    fn assign_groups(
        &self,
        mut wishes: Vec<Option<GroupId>>,
        needed: usize,
    ) -> Result<Vec<GroupId>, SplitError> {
        if !(2..=RANGES_MAX).contains(&wishes.len()) {
            return Err(SplitError::Count);
        }
        let mut used = Vec::new();
        for wish in &mut wishes {
            wish.take_if(|group| used.contains(group));
            used.extend(*wish);
        }
        for wish in wishes.iter_mut().filter(|wish| wish.is_none()) {
            let Some(group) = self.next_range_group(&used) else { break };
            used.push(*wish.insert(group));
        }
        if used.len() < needed {
            return Err(SplitError::FewGroups { needed, usable: used.len() });
        }
        Ok(wishes.iter().flatten().copied().cycle().take(wishes.len()).collect())
    }
}

fn moving(span: KeySpan, to: GroupId) -> Move {
    Move { span, from: None, to, versions: None }
}
