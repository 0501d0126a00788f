//! Deletes the objects in a group's archive bucket that no restore can need, and replaces an archive that has lost one.

use super::chain::commit;
use crate::{context::Context, runner::JobError};
use ashlar_catalog::archive::{Archive, ArchiveState, Item, Name};
use ashlar_datapath::archive::bucket;
use ashlar_member::{
    census::{Census, Position, Wanted},
    shards::fill::DriveSeen,
};
use ashlar_types::{
    Bypass, DriveId, GroupId, ListEntry, ListQuery, ObjectError, ObjectKey, ShardMeta, Timestamp,
    WriteCondition, service::DeleteKey,
};
use std::{collections::BTreeSet, time::Duration};

const INTERVAL_MAX: Duration = Duration::from_secs(60);
const INTERVAL_MIN: Duration = Duration::from_secs(2);
const PAGE: u32 = 500;

#[derive(Default)]
pub(super) struct Expiry {
    /// When the last pass ended, by the monotonic clock.
    passed: Option<Duration>,
    /// Those of the group and of group 0. A pass begins when one changes.
    lineages: [u64; 2],
    /// The last key of the pass that is running.
    after: String,
    /// The group's lost chunks when the last search among them began, and its position.
    lost: (u64, Option<Position>),
    pub(super) is_pressed: bool,
    /// A pass has deleted all earlier states since space ran short.
    pub(super) is_trimmed: bool,
    /// The shards that this node's drives have refused, and when that count last rose.
    refusals: Option<(u64, Option<Duration>)>,
}

impl Expiry {
    /// One page, if a pass is due. `bytes` is the size of the group's archive bucket. While that is searched for
    /// damaged small objects, it may have their only copies, and expires only for lack of space.
    pub(super) async fn step(
        &mut self,
        context: &Context,
        group: GroupId,
        bytes: u64,
        is_searched: bool,
    ) -> Result<(), JobError> {
        self.replace_lost(context, group).await?;
        let is_pressed = self.needs_space(context, bytes);
        self.is_trimmed &= is_pressed;
        if !std::mem::replace(&mut self.is_pressed, is_pressed) && is_pressed {
            (self.passed, self.after) = Default::default();
            tracing::warn!(
                group = group.0,
                "drives are full: the metadata archive keeps only its newest state"
            );
        }
        let window = context.member.archive_window().map(|set| if is_pressed { Duration::ZERO } else { set });
        let interval = window.map_or(INTERVAL_MAX, |window| (window / 24).clamp(INTERVAL_MIN, INTERVAL_MAX));
        let lineage =
            context.member.local_archive_of(group).zip(context.member.local_archive_of(GroupId::SYSTEM));
        let lineages =
            lineage.map(|(own, system)| [own.archive.lineage, system.archive.lineage]).unwrap_or_default();
        if std::mem::replace(&mut self.lineages, lineages) != lineages {
            (self.passed, self.after, self.is_trimmed) = Default::default();
        }
        if self.passed.is_none_or(|at| context.now() >= at + interval) && (is_pressed || !is_searched) {
            let window = window.unwrap_or_default();
            let next = expire_page(context, group, &self.after, window).await?;
            self.passed = next.is_none().then(|| context.now());
            self.is_trimmed |= is_pressed && next.is_none();
            self.after = next.unwrap_or_default();
        }
        Ok(())
    }

    /// Whether the drives refuse the archive, or one refuses other shards and the archive is large.
    fn needs_space(&mut self, context: &Context, bytes: u64) -> bool {
        let (member, map, now) = (&context.member, context.member.map.borrow().clone(), context.now());
        let drives = BTreeSet::from_iter(map.default_profile.into_iter().flat_map(|it| map.drives_of(it)));
        let is_full = |drive: &DriveId| {
            member.health.drive(*drive).is_some_and(|drive| DriveSeen::of(drive) == DriveSeen::Full)
        };
        // A drive that has refused a large upload is no longer full.
        let count =
            member.drives.iter().filter(|(id, _)| drives.contains(id)).map(|(_, it)| it.refusals()).sum();
        let refused = self.refusals.and_then(|(known, at)| if count > known { Some(now) } else { at });
        self.refusals = Some((count, refused));
        let refuses = refused.is_some_and(|at| now < at + INTERVAL_MAX) || drives.iter().any(is_full);
        member.archive_health().lacks_space || refuses && is_large(context, bytes)
    }

    /// No operator can upload a lost object of the archive again, so its row goes, and the archive begins again if it needs it.
    async fn replace_lost(&mut self, context: &Context, group: GroupId) -> Result<(), JobError> {
        let member = &context.member;
        let lost = member.health.exposure(group).map_or(0, |exposure| exposure.lost);
        if self.lost.1.is_none() && lost != self.lost.0 {
            self.lost = (lost, (lost > 0).then(|| Position::first(group)));
        }
        let Some(from) = self.lost.1 else { return Ok(()) };
        let page = Census { member, absent: BTreeSet::new(), wanted: Wanted::Unreadable }.page(from).await?;
        let own = page.found.iter().filter(|found| found.is_metadata_archive() && !found.is_old_copy());
        for name in own.filter_map(|found| Name::parse(&found.chunk.key)).collect::<Vec<_>>() {
            let archive = member.archive_of(name.group).await?.archive;
            if is_current(&name, &archive) {
                tracing::warn!(
                    group = name.group.0,
                    "a part of the metadata archive is lost; writing a new archive"
                );
                commit(context, name.group, &mut archive.cleared()).await?;
            }
            delete(context, group, vec![name.key()]).await?;
        }
        self.lost.1 = page.next.filter(|next| next.group == group);
        Ok(())
    }
}

/// Whether the archives take a hundredth of the drives, if every group has so many bytes.
pub(super) fn is_large(context: &Context, bytes: u64) -> bool {
    let map = context.member.map.borrow().clone();
    let drives = map.default_profile.into_iter().flat_map(|profile| map.drives_of(profile));
    let capacities = drives.filter_map(|id| map.drives.get(&id)).map(|drive| drive.capacity_bytes / 100);
    bytes > capacities.sum::<u64>() / map.groups.len() as u64
}

/// Whether the newest state needs the object.
pub(super) fn is_current(name: &Name, archive: &Archive) -> bool {
    let base = archive.position.map_or(0, |position| position.base.index);
    name.lineage == archive.lineage
        && match name.item {
            Item::Base { index, .. } => index == base || index == archive.attempt,
            Item::Entries { last, .. } => last > base,
            Item::Head { number, .. } => archive.head.as_ref().is_none_or(|head| number >= head.number),
        }
}

async fn delete(context: &Context, group: GroupId, keys: Vec<ObjectKey>) -> Result<(), ObjectError> {
    let keys =
        keys.into_iter().map(|key| DeleteKey { key, version: None, condition: WriteCondition::default() });
    let keys = Vec::from_iter(keys);
    if !keys.is_empty() {
        context.member.store.delete_objects(&bucket(group), keys, "", Bypass::Nothing).await?;
    }
    Ok(())
}

/// Returns the key after which the pass continues. It skips the objects that are newer than one that is kept.
async fn expire_page(
    context: &Context,
    group: GroupId,
    after: &str,
    window: Duration,
) -> Result<Option<String>, JobError> {
    let member = &context.member;
    let query = ListQuery { after: after.to_owned(), max_entries: PAGE, ..ListQuery::default() };
    let page = match member.store.list_objects(&bucket(group), query).await {
        Err(ObjectError::NoSuchBucket) => return Ok(None),
        page => page?,
    };
    let keys = page
        .entries
        .iter()
        .filter_map(|entry| if let ListEntry::Object(info) = entry { Some(&info.key) } else { None });
    let names = Vec::from_iter(keys.filter_map(Name::parse));
    if names.is_empty() {
        return Ok(page.next);
    }
    // A lineage is committed before its first object, so the records must be read after the keys.
    let (own, system) = (member.archive_of(group).await?, member.archive_of(GroupId::SYSTEM).await?);
    let has_expired =
        |(at, name): &(usize, &Name)| has_expired(name, names.get(at + 1), [&own, &system], window);
    let (expired, kept): (Vec<_>, Vec<_>) = names.iter().enumerate().partition(has_expired);
    delete(context, group, expired.iter().map(|(_, name)| name.key()).collect()).await?;
    let Some((_, last)) = kept.last().filter(|(at, _)| at + 1 == names.len() && page.next.is_some()) else {
        return Ok(page.next);
    };
    let archive = if last.group == group { &own.archive } else { &system.archive };
    let current = archive.position.map_or(0, |position| position.base.index);
    let item = match last.item {
        Item::Base { index, .. } => Item::Base { index: index.max(current), part: u64::MAX },
        Item::Entries { .. } => Item::Entries { last: u64::MAX, first: 0 },
        // The last head of a page is judged by the first of the next, so it is listed again.
        Item::Head { .. }
            if let Some((_, before)) = expired.last().filter(|(at, _)| at + 2 == names.len()) =>
        {
            return Ok(Some(before.key().to_string()));
        }
        Item::Head { .. } => Item::Head { history: u64::MAX, time: Timestamp(0), number: 0 },
    };
    Ok(Some(Name { item, ..**last }.key().to_string()))
}

/// `next` is the following key. A head is needed until the next one has left the window.
fn has_expired(
    name: &Name,
    next: Option<&Name>,
    [own, system]: [&ArchiveState; 2],
    window: Duration,
) -> bool {
    let (head, now) = (system.archive.head.as_ref(), own.clock);
    let archive = if name.group == GroupId::SYSTEM { &system.archive } else { &own.archive };
    let next = next.filter(|next| (next.group, next.lineage) == (name.group, name.lineage));
    archive.has_expired(name, head, now, window)
        || matches!(next, Some(Name { item: Item::Head { time, number, .. }, .. })
            if matches!(name.item, Item::Head { .. })
                && now.since(*time) >= window
                && head.is_some_and(|head| *number <= head.number))
}

/// Restored tables reference objects that have expired since. This deletes their rows before anything looks for their shards.
pub(crate) async fn delete_other_lineages(context: &Context, group: GroupId) -> Result<(), JobError> {
    let mut next = context.has(ashlar_types::Feature::MetadataArchive).then(String::new);
    while let Some(after) = next {
        next = expire_page(context, group, &after, Duration::MAX).await?;
    }
    Ok(())
}

/// Whether an unreferenced shard belongs to an archive that a complete newer one has replaced.
pub(crate) async fn superseded(context: &Context, shard: &ShardMeta) -> Result<bool, JobError> {
    let (member, Some(name)) = (&context.member, Name::parse(&shard.key)) else { return Ok(false) };
    if member.archive_window().is_none() || member.map.borrow().is_group_dropped(name.group) {
        return Ok(true);
    }
    let lineage = member.archive_of(name.group).await?.archive.lineage;
    let head = member.archive_of(GroupId::SYSTEM).await?.archive.head;
    Ok(lineage != name.lineage && head.is_some_and(|head| head.position(name.group, lineage).is_some()))
}
