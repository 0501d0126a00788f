//! A listener's subscription: keeps its groups recording events, and reads them with a cursor of its own.
//!
//! All listeners of a group share one queue, so their number adds nothing to a write.

use super::targets::DEADLINE;
use crate::gateway::Gateway;
use ashlar_catalog::{
    Ask, ask,
    command::Done,
    notify::{LISTENERS, NotifyCommand},
};
use ashlar_datapath::query_error;
use ashlar_runtime::{ByteBudget, Reservation};
use ashlar_s3api::events::Subscription;
use ashlar_types::{BucketId, GroupId, ObjectError, Timestamp, event::ObjectEvent, service::BucketInfo};
use async_trait::async_trait;
use futures_util::future::try_join_all;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// A group records events for so long after a listener has last asked.
const LEASE_MS: u64 = 60_000;
const RENEW: Duration = Duration::from_secs(15);
/// Leaves room for the difference between this node's clock and the group's.
const LEASE_TRUSTED: Duration = Duration::from_secs(45);
const POLL: Duration = Duration::from_millis(100);
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);
/// Of all groups together.
const EVENTS_AT_ONCE: usize = 128;
/// So many are within the memory of a connection.
const EVENTS_UNRESERVED: usize = 8;
/// An event with the longest key and headers.
const EVENT_BYTES: u64 = 16 << 10;
const MISSED: ObjectError = ObjectError::Unavailable("a listener has fallen behind and missed events");

pub(super) struct Listener {
    gateway: Arc<Gateway>,
    bucket: Option<BucketId>,
    /// The bucket's home group, and when its members were last read.
    home: Option<(GroupId, Duration)>,
    /// Each with the last event that was read.
    groups: Vec<(GroupId, u64)>,
    /// Former members that were read to their end, each with its last event.
    idle: BTreeMap<GroupId, u64>,
    /// The generation of the bucket's directory at the last look, unless a slice was moving or a group was unread.
    generation: Option<u64>,
    /// Former members that were down when the listener began, with that time. Their earlier events are dropped.
    late: BTreeMap<GroupId, Timestamp>,
    /// By the monotonic clock.
    renewed: Duration,
    has_more: bool,
}

impl Gateway {
    /// Has a group that is about to open record its events, so that listeners of all buckets miss none before they
    /// notice the group.
    pub async fn record_for_listeners(&self, group: GroupId) -> Result<(), ObjectError> {
        self.notify(group, NotifyCommand::Listen { bucket: None, for_ms: LEASE_MS }).await.map(drop)
    }
}

impl Listener {
    pub(super) async fn begin(
        gateway: Arc<Gateway>,
        bucket: Option<&BucketInfo>,
    ) -> Result<Self, ObjectError> {
        let groups = bucket.map_or_else(|| gateway.bucket_groups(), |bucket| vec![bucket.group]);
        let (groups, home) = (
            groups.into_iter().map(|group| (group, 0)).collect(),
            bucket.map(|is| (is.group, Duration::ZERO)),
        );
        let bucket = bucket.map(|bucket| bucket.id);
        let mut listener = Self {
            gateway,
            bucket,
            home,
            groups,
            idle: BTreeMap::new(),
            generation: None,
            late: BTreeMap::new(),
            renewed: Duration::ZERO,
            has_more: false,
        };
        listener.groups = listener.renew().await?;
        // A group that becomes a member from here on gets the lease from the home.
        if listener.follow_members().await? {
            listener.groups = listener.renew().await?;
        }
        Ok(listener)
    }

    /// Follows the groups that a split has added to the bucket. Returns whether there are any.
    async fn follow_members(&mut self) -> Result<bool, ObjectError> {
        let member = &self.gateway.member;
        let (Some(bucket), Some((home, read))) = (self.bucket, &mut self.home) else { return Ok(false) };
        let is_first = std::mem::replace(read, member.env.clock.monotonic()).is_zero();
        let ranges = member.router.bucket(*home, bucket, DEADLINE);
        let Some(directory) = ranges.directory().await.map_err(query_error)? else { return Ok(false) };
        let members = ranges.members_in(&directory);
        let before = std::mem::replace(
            &mut self.generation,
            directory.slice.is_none().then_some(directory.generation),
        );
        let have_keys_moved = before != Some(directory.generation);
        // A former member may have got keys and lost them again between two looks.
        let has_unread = have_keys_moved || self.has_more;
        let is_led = |group| member.health.group(group).is_some_and(|view| view.leader.is_some());
        // A group that fails with unread events ends the stream, so that the client knows of the gap.
        let followed = Vec::from_iter(self.groups.iter().map(|(group, _)| *group));
        let is_needed = |group: &GroupId| {
            members.contains(group) || has_unread && (is_led(*group) || followed.contains(group))
        };
        self.generation.take_if(|_| has_unread && !directory.members.keys().all(is_needed));
        let late = directory.members.keys().filter(|group| is_first && !is_needed(group));
        self.late.extend(late.map(|group| (*group, member.env.clock.wall())));
        self.idle.extend(self.groups.extract_if(.., |(group, _)| !is_needed(group)));
        let known = self.groups.len();
        for group in Vec::from_iter(directory.members.keys().copied().filter(is_needed)) {
            if self.groups.iter().all(|(followed, _)| *followed != group) {
                ranges.finish_changes().await.map_err(|error| query_error(error.into_unavailable()))?;
                let first = ask::Queued { queue: LISTENERS.to_owned(), after: 0, limit: 0 };
                let removed = member.metadata.ask(group, first, DEADLINE).await.map_err(query_error)?.removed;
                self.groups.push((group, self.idle.remove(&group).unwrap_or(0).max(removed)));
            }
        }
        Ok(self.groups.len() > known)
    }

    /// Follows the groups that were opened since the last call, from their first event. Returns whether there are any.
    fn follow_added_groups(&mut self) -> bool {
        if self.bucket.is_some()
            || self.gateway.member.map.borrow().group_count() as usize == self.groups.len()
        {
            return false;
        }
        let cursors: BTreeMap<GroupId, u64> = self.groups.iter().copied().collect();
        let with_cursor = |group| (group, cursors.get(&group).copied().unwrap_or(0));
        self.groups = self.gateway.bucket_groups().into_iter().map(with_cursor).collect();
        true
    }

    /// Returns each group with its newest event.
    async fn renew(&mut self) -> Result<Vec<(GroupId, u64)>, ObjectError> {
        let (gateway, bucket, began) =
            (&*self.gateway, self.bucket, self.gateway.member.env.clock.monotonic());
        let renew = |group| async move {
            let Done::LastEvent(last) =
                gateway.notify(group, NotifyCommand::Listen { bucket, for_ms: LEASE_MS }).await?
            else {
                return Err(ObjectError::Internal("metadata returned an outcome of the wrong type"));
            };
            Ok((group, last))
        };
        let renewing: Vec<_> = self.groups.iter().map(|(group, _)| renew(*group)).collect();
        let newest = try_join_all(renewing).await?;
        self.renewed = began;
        Ok(newest)
    }
}

#[async_trait]
impl Subscription for Listener {
    async fn next(
        &mut self,
        memory: &ByteBudget,
    ) -> Result<(Vec<ObjectEvent>, Option<Reservation>), ObjectError> {
        let (member, renewed) = (Arc::clone(&self.gateway.member), self.renewed);
        if !self.has_more {
            member.env.clock.sleep(POLL).await;
        }
        let is_due =
            self.home.is_some_and(|(_, read)| member.env.clock.monotonic() >= read + MEMBERS_INTERVAL);
        if is_due && self.follow_members().await?
            || self.follow_added_groups()
            || member.env.clock.monotonic() >= renewed + RENEW
        {
            self.renew().await?;
            if member.env.clock.monotonic() >= renewed + LEASE_TRUSTED {
                return Err(MISSED);
            }
        }
        let groups = self.groups.len().max(1);
        let fit = usize::try_from(memory.limit() / EVENT_BYTES).unwrap_or(usize::MAX) / groups;
        let many = (EVENTS_AT_ONCE / groups).max(16).min(fit).max(1);
        let memory = memory.try_reserve((many * groups) as u64 * EVENT_BYTES).ok();
        let limit = if memory.is_some() { many } else { EVENTS_UNRESERVED.div_ceil(groups) };
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let read = |(group, after): &(GroupId, u64)| {
            member.metadata.ask(
                *group,
                ask::Queued { queue: LISTENERS.to_owned(), after: *after, limit },
                DEADLINE,
            )
        };
        let reading: Vec<_> = self.groups.iter().map(read).collect();
        let pages = try_join_all(reading).await.map_err(query_error)?;
        // Later events wait, because a group with a full page may have earlier ones of the same key.
        let end = pages.iter().filter_map(|page| Some(page.events.get(limit as usize - 1)?.time)).min();
        self.has_more = end.is_some();
        let mut events = Vec::new();
        for ((group, cursor), mut page) in self.groups.iter_mut().zip(pages) {
            if page.removed > *cursor {
                return Err(MISSED);
            }
            while page.events.pop_if(|event| end.is_some_and(|end| event.time > end)).is_some() {}
            *cursor = page.events.last().map_or(*cursor, |event| event.number);
            page.events.retain(|event| self.late.get(group).is_none_or(|began| event.time >= *began));
            events.extend(
                page.events.into_iter().filter(|event| self.bucket.is_none_or(|id| id == event.bucket_id)),
            );
        }
        // A key's events in its new group have later times than those in its old one.
        events.sort_by_key(|event| event.time);
        Ok((events, memory))
    }
}
