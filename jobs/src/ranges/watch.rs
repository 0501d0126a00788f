//! Measures the buckets of one home, and plans a move where a finding of `policy` lasts.

use super::{
    policy::{Finding, Load, can_spread_load, findings},
    relief::{heavy_buckets, relieve},
};
use crate::{context::Context, runner::JobError};
use ashlar_catalog::{
    history::{Cursor, Keys},
    ranges::{HomeCommand, KeySpan, Move, RANGES_MAX, RangeAnswer, RangeMap, RangeQuery},
};
use ashlar_member::{
    cluster::split_limits::SplitLimits,
    member::Member,
    ranges::{Note, RangeError},
};
use ashlar_types::{BucketId, GroupId, Timestamp, service::BucketInfo};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Samples of a bucket whose last sampled write is older count as none.
const IDLE_AFTER: Duration = Duration::from_secs(10);
/// Looks in a row before a busy share is split, and before small ones are merged: a minute, and an hour.
const BUSY_LOOKS: u32 = 3;
const SMALL_LOOKS: u32 = 120;

#[derive(Default)]
pub(super) struct Watch {
    /// By the monotonic clock.
    next_look: Duration,
    streaks: BTreeMap<BucketId, Streak>,
}

#[derive(Clone, Default)]
struct Streak {
    busy: u32,
    small: u32,
    /// The sources of the merges of this hour. One that is still there has a key that is too large to move.
    merged: BTreeSet<GroupId>,
}

impl Watch {
    pub(super) async fn look(
        &mut self,
        context: &Context,
        home: GroupId,
        mut buckets: Vec<BucketInfo>,
        is_requested: bool,
    ) -> Result<(), JobError> {
        let member = &context.member;
        if context.now() < self.next_look && !is_requested {
            return Ok(());
        }
        self.next_look = context.now() + member.times.groups;
        let limits = SplitLimits::of(&member.upkeep);
        let heavy = heavy_buckets(member, home, limits.bytes, limits.rate).await?;
        buckets.extend(heavy.iter().filter(|bucket| bucket.group == home).cloned());
        buckets.sort_by_key(|bucket| bucket.id);
        buckets.dedup_by_key(|bucket| bucket.id);
        let (before, mut hot) = (std::mem::take(&mut self.streaks), BTreeMap::new());
        for bucket in buckets {
            let streak =
                self.streaks.entry(bucket.id).or_insert(before.get(&bucket.id).cloned().unwrap_or_default());
            match decide(member, &bucket, limits, streak).await {
                Ok(prefix) => {
                    hot.extend(prefix.map(|prefix| (bucket.id, format!("{}/{prefix}", bucket.name))))
                }
                Err(error) => {
                    tracing::info!(bucket = %bucket.name, %error, "cannot measure the ranges of a bucket; retrying")
                }
            }
        }
        if let Some(split_size) = limits.bytes
            && let Err(error) = relieve(member, home, &heavy, split_size).await
        {
            tracing::info!(group = %home, %error, "cannot move a bucket out of a large metadata group; retrying");
        }
        Ok(member.replace_range_notes(Note::Hot, home, &hot).await?)
    }
}

/// Plans at most one move. Returns a prefix that is too busy and cannot be split.
async fn decide(
    member: &Member,
    bucket: &BucketInfo,
    limits: SplitLimits,
    streak: &mut Streak,
) -> Result<Option<String>, RangeError> {
    let ranges = member.ranges_of(bucket);
    let directory = ranges.directory().await?;
    if directory.as_ref().is_some_and(|is| !is.moves.is_empty() || !is.is_settled() || is.is_closing) {
        return Ok(None);
    }
    let (move_number, is_manual) = directory.as_ref().map_or((0, false), |is| (is.move_number, is.is_manual));
    let owners = directory.map_or(RangeMap::new(Some(bucket.group)), |is| is.owners.clone());
    let mut loads = BTreeMap::new();
    for group in BTreeSet::from_iter(owners.iter().filter_map(|(_, owner)| owner)) {
        let mut load = Load { counters: member.share_size(bucket, group).await?, ..Load::default() };
        if let RangeAnswer::Writes(writes) = ranges.ask(group, RangeQuery::Writes(bucket.id)).await?
            && member.env.clock.wall() < writes.until.plus(IDLE_AFTER)
        {
            load.writes = writes;
        }
        loads.insert(group, load);
    }
    let found = findings(bucket.group, &owners, &loads, limits);
    let count = |looks: u32, is_meant: fn(&Finding) -> bool| {
        if found.iter().any(is_meant) { looks.saturating_add(1) } else { 0 }
    };
    streak.busy = count(streak.busy, |is| matches!(is, Finding::Busy(..) | Finding::Hot(_)));
    streak.small = count(streak.small, |is| matches!(is, Finding::Small { .. }));
    streak.merged.retain(|_| !streak.small.is_multiple_of(SMALL_LOOKS));
    let (mut hot, mut planned, has_room) = (None, None, owners.iter().len() < RANGES_MAX);
    let can_spread = can_spread_load(limits, &member.map.borrow(), member.sizing.machine.processors);
    for finding in found {
        match finding {
            Finding::Large(from) if has_room && planned.is_none() => {
                // The versions of a single key cannot be divided, and would move from group to group.
                if loads[&from].counters.objects > 1
                    || has_history_of_two_keys(member, bucket, &owners, from).await
                {
                    planned = by_size(member, from, &loads).map(|halving| (halving, "above split-size"));
                }
            }
            Finding::Busy(from, key) if has_room && can_spread && streak.busy >= BUSY_LOOKS => {
                let span = KeySpan { start: key.to_string(), end: None };
                planned = planned.or(idle_group(member, from, &loads)
                    .map(|to| (Move { span, from: Some(from), to, versions: None }, "above split-rate")));
            }
            Finding::Hot(prefix) if streak.busy >= BUSY_LOOKS => hot = hot.or(Some(prefix)),
            Finding::Small { from, to }
                if !is_manual
                    && streak.small >= SMALL_LOOKS
                    && planned.is_none()
                    && streak.merged.insert(from) =>
            {
                planned = planned.or(Some((
                    Move { span: KeySpan::default(), from: Some(from), to, versions: None },
                    "small and idle",
                )));
            }
            Finding::Large(_) | Finding::Busy(..) | Finding::Hot(_) | Finding::Small { .. } => {}
        }
    }
    if let Some((planned, cause)) = planned {
        tracing::info!(
            bucket = %bucket.name, from = planned.from.map(|from| from.0), to = planned.to.0, cause,
            "moving keys of a bucket to another metadata group"
        );
        ranges.tell_home(HomeCommand::Plan { move_number, moves: vec![planned], is_manual }).await?;
    }
    Ok(hot)
}

/// After a failed query the answer is no, and the next look asks again.
async fn has_history_of_two_keys(
    member: &Member,
    bucket: &BucketInfo,
    owners: &RangeMap<Option<GroupId>>,
    group: GroupId,
) -> bool {
    let mut has_one = false;
    for span in Vec::from_iter(owners.spans_of(Some(group))) {
        let mut from = Cursor { key: span.start, within: Vec::new() };
        while let Ok(page) =
            member.store.changes(bucket, Keys::Prefix(String::new()), Timestamp(0), from, 1).await
            && let Some(change) = page.entries.first()
            && span.end.as_deref().is_none_or(|end| change.key.as_str() < end)
        {
            if std::mem::replace(&mut has_one, true) {
                return true;
            }
            from = Cursor { key: format!("{}\0", change.key.as_str()), within: Vec::new() };
        }
    }
    false
}

/// Halves a share into an unused group, or evens it out with one that has less than half as much.
fn by_size(member: &Member, from: GroupId, loads: &BTreeMap<GroupId, Load>) -> Option<Move> {
    let versions = |group: GroupId| loads.get(&group).map_or(0, |load| load.counters.versions());
    let used = Vec::from_iter(loads.keys().copied());
    let to =
        member.next_range_group(&used).or_else(|| used.into_iter().min_by_key(|group| versions(*group)))?;
    let is_useful = versions(to) * 2 < versions(from);
    is_useful.then(|| Move {
        span: KeySpan::default(),
        from: Some(from),
        to,
        versions: Some((versions(from) - versions(to)) / 2),
    })
}

/// A group on another node that has no keys of the bucket, or hardly any of its writes.
fn idle_group(member: &Member, from: GroupId, loads: &BTreeMap<GroupId, Load>) -> Option<GroupId> {
    let busy = loads
        .iter()
        .filter(|(_, load)| load.writes.rate * 8 >= loads[&from].writes.rate)
        .map(|(group, _)| *group);
    let to = member.next_range_group(&Vec::from_iter(busy))?;
    (member.leader_with_space(to) != member.leader_with_space(from)).then_some(to)
}
