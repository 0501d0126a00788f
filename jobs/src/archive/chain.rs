//! Stores the bases and entries of one group, and commits its position.

use super::{
    removals::{Mark, Removals},
    trend::{Trend, is_oversized},
};
use crate::{context::Context, runner::JobError};
use ashlar_catalog::{
    MetadataApi,
    archive::{Archive, ArchiveState, Base, Cut, Item, Name, Object, PublicKey, Sizes, secrets::placeholder},
    command::Command,
    encoding::encode,
    ranges::planted::{Plant, planted},
    state::PieceRewriter,
};
use ashlar_member::archive::{BaseReader, recovery_key, rewrite_entry};
use ashlar_runtime::RngExt;
use ashlar_types::{GroupId, ObjectError};
use bytes::Bytes;
use std::{io, time::Duration};

/// Changes wait so long for others to share an object with.
const GATHERING: Duration = Duration::from_secs(3);
/// The waiting entries, or their bytes, that are stored without further delay, while the log still has them in its cache.
const ENTRIES_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 4 * OBJECT_BYTES as u64;
pub(super) const OBJECT_BYTES: usize = 2 << 20;
/// An object weighs at least as much as its shards take on the drives.
const OBJECT_WEIGHT_MIN: u64 = 16 << 10;
/// A base that has failed is begun again after this time, unless the archive cannot continue without it.
pub(super) const BASE_RETRY: Duration = Duration::from_secs(600);
/// Beside busy clients, the pause after a part of a base is so many times its duration.
const PAUSE_FACTOR: u32 = 4;
const DEADLINE: Duration = Duration::from_secs(5);

/// Times are by the monotonic clock.
#[derive(Default)]
pub(super) struct Chain {
    base: Option<Attempt>,
    base_at: Option<Duration>,
    entries_at: Option<Duration>,
    /// The next step begins a base.
    pub(super) wants_base: bool,
    removals: Removals,
    written: u64,
    /// The drives refused the last object for lack of space.
    pub(super) is_full: bool,
    pub(super) sizes: Sizes,
    pub(super) trend: Trend,
}

/// A base that is being written.
struct Attempt {
    lineage: u64,
    base: Base,
    /// `None`: all parts are stored.
    reader: Option<BaseReader>,
    rewriter: PieceRewriter,
    next_part_at: Duration,
}

/// Replaces the group's record, unless another leader has.
pub(super) async fn commit(context: &Context, group: GroupId, archive: &mut Archive) -> Result<(), JobError> {
    archive.revision += 1;
    let router = &context.member.router;
    let (request, command) = (router.begin(group).await?, Command::SetArchive(Box::new(archive.clone())));
    let outcome = router.propose(group, Some(request), command, DEADLINE).await?;
    outcome.map(drop).map_err(|_| "another leader has changed the archive meanwhile".into())
}

/// Seals what has secrets. Without a key it is left out.
pub(super) fn seal(context: &Context, key: Option<PublicKey>, whole: &Vec<Bytes>) -> Option<Bytes> {
    recovery_key::seal(&*context.member.env.rng, &key?, encode(whole)).map(Bytes::from)
}

impl Chain {
    pub(super) fn take_written(&mut self) -> u64 {
        std::mem::take(&mut self.written)
    }

    /// `None`: no base is being written.
    pub(super) fn next_part_in(&self, context: &Context) -> Option<Duration> {
        self.base.as_ref().map(|attempt| attempt.next_part_at.saturating_sub(context.now()))
    }

    /// Ends the archive, because it was switched off.
    pub(super) async fn end(
        &mut self,
        context: &Context,
        group: GroupId,
        state: ArchiveState,
    ) -> Result<(), JobError> {
        (self.base, self.is_full) = (None, false);
        if state.archive.lineage == 0 {
            Ok(())
        } else {
            commit(context, group, &mut state.archive.cleared()).await
        }
    }

    /// Stores the entries if they are due, and the next part of a base. Returns the record.
    pub(super) async fn step(
        &mut self,
        context: &Context,
        group: GroupId,
        ArchiveState { mut archive, changes, .. }: ArchiveState,
    ) -> Result<Archive, JobError> {
        let key = context.member.recovery_key().filter(|_| group == GroupId::SYSTEM);
        self.base
            .take_if(|attempt| (attempt.lineage, attempt.base.index) != (archive.lineage, archive.attempt));
        let base = archive.position.map(|position| position.base).filter(|base| base.index >= archive.start);
        let has_shrunk = self.base.is_none() && self.has_shrunk(context, group, &archive).await?;
        // Full drives may take a small base, but not the entries that lead to it.
        let is_stuck = self.is_full && is_oversized(self.read_sizes(context, group).await?);
        let is_broken = archive.lineage == 0 || archive.key != key || is_stuck;
        // The tables may have grown since they were estimated.
        let is_outweighed = self.base.is_none() && self.trend.needs_base(&archive, self.sizes) && {
            let sizes = self.read_sizes(context, group).await?;
            self.trend.needs_base(&archive, sizes)
        };
        let is_retried = base.is_some_and(|base| base.index < archive.attempt)
            && self.base_at.is_none_or(|at| context.now() >= at + BASE_RETRY);
        self.wants_base |= self.removals.need_base(context, group).await;
        if is_broken || is_outweighed || has_shrunk || self.base.is_none() && (is_retried || self.wants_base)
        {
            let restart = (is_broken || base.is_none()).then_some(key);
            // Such a base would be attempted every few seconds, and write all rows before the damaged one each time.
            if restart.is_some() && context.member.metadata_node.damaged_groups().contains(&group) {
                return Err(
                    "a damaged small object prevents a base; see `ashlar objects --unreadable`".into()
                );
            }
            self.begin_base(context, group, &mut archive, restart).await?;
        }
        self.store_part(context, group, &archive).await?;
        let is_complete = self.base.as_ref().is_some_and(|attempt| attempt.reader.is_none());
        let node = &context.member.metadata_node;
        let is_many = node.applied(group).saturating_sub(archive.tip.index) >= ENTRIES_MAX
            || node.has_log_bytes(group, archive.tip.index + 1, BYTES_MAX);
        let has_gathered = self.entries_at.is_none_or(|at| context.now() >= at + GATHERING);
        let is_awaited = group == GroupId::SYSTEM
            || changes.last_take > archive.tip.changes && !planted(Plant::DropBeforeArchive);
        if is_complete || is_many || changes.count > archive.tip.changes && (has_gathered || is_awaited) {
            self.store_entries(context, group, &mut archive).await?;
        }
        Ok(archive)
    }

    async fn has_shrunk(&mut self, context: &Context, group: GroupId, archive: &Archive) -> io::Result<bool> {
        let (applied, now) = (context.member.metadata_node.applied(group), context.now());
        if !self.trend.is_due(now, applied) {
            return Ok(false);
        }
        let tables = self.read_sizes(context, group).await?.tables;
        Ok(self.trend.has_shrunk(now, applied, archive, tables) && group != GroupId::SYSTEM)
    }

    async fn read_sizes(&mut self, context: &Context, group: GroupId) -> io::Result<Sizes> {
        self.sizes = context.member.metadata_node.archive_sizes(group).await?;
        Ok(self.sizes)
    }

    /// With `restart`, the entries begin again too, sealed for that key.
    async fn begin_base(
        &mut self,
        context: &Context,
        group: GroupId,
        archive: &mut Archive,
        restart: Option<Option<PublicKey>>,
    ) -> Result<(), JobError> {
        (self.base, self.base_at) = (None, Some(context.now()));
        // The snapshot must come after the last attempt, so that its parts have other names.
        context.member.archive_of(group).await?;
        let mark = Mark::read(context, group);
        let reader = context.member.metadata_node.begin_base(group).await?;
        let index = reader.index;
        if archive.lineage == 0 {
            archive.lineage = context.member.env.rng.u64().max(1);
        }
        if let Some(key) = restart {
            (archive.start, archive.tip, archive.key) = (index, Cut { index, ..Cut::default() }, key);
        }
        (archive.attempt, archive.weight, archive.objects) = (index, 0, 0);
        commit(context, group, archive).await?;
        self.removals.cover(mark);
        let (base, reader) = (Base { index, key: archive.key, ..Base::default() }, Some(reader));
        let (lineage, rewriter, next_part_at) = (archive.lineage, PieceRewriter::default(), Duration::ZERO);
        (self.base, self.wants_base) =
            (Some(Attempt { lineage, base, reader, rewriter, next_part_at }), false);
        Ok(())
    }

    /// A failure ends the attempt, because the snapshot cannot be read twice.
    async fn store_part(
        &mut self,
        context: &Context,
        group: GroupId,
        archive: &Archive,
    ) -> Result<(), JobError> {
        let began = context.now();
        let Some(mut attempt) = self.base.take_if(|is| is.reader.is_some() && began >= is.next_part_at)
        else {
            return Ok(());
        };
        let (_turn, reader) = (context.archive_writes.acquire().await?, attempt.reader.take());
        let reader = reader.ok_or("the base has ended")?;
        let (pieces, reader) = context.member.metadata_node.read_base(reader, OBJECT_BYTES).await?;
        let rewrite = |piece: &[u8]| {
            attempt.rewriter.rewrite(piece, &placeholder).ok_or(io::ErrorKind::InvalidData.into())
        };
        let object = object(context, group, archive, pieces, rewrite)?;
        let item = Item::Base { index: attempt.base.index, part: attempt.base.parts };
        attempt.base.bytes +=
            self.put(context, Name { group, lineage: archive.lineage, item }, object).await?;
        attempt.base.parts += 1;
        let factor = if context.member.store.is_background_throttled() { PAUSE_FACTOR } else { 0 };
        let next_part_at = context.now() + (context.now() - began) * factor;
        self.base = Some(Attempt { reader, next_part_at, ..attempt });
        Ok(())
    }

    /// Stores all entries that the replica has applied, and commits the new position.
    async fn store_entries(
        &mut self,
        context: &Context,
        group: GroupId,
        archive: &mut Archive,
    ) -> Result<(), JobError> {
        let (member, began) = (&context.member, context.now());
        let (cut, mut first) = (member.metadata_node.cut(group).await?, archive.tip.index + 1);
        while first <= cut.index {
            let turn = context.archive_writes.acquire().await?;
            let Some(entries) = member.metadata_node.entries(group, first..=cut.index, OBJECT_BYTES).await?
            else {
                drop(turn);
                tracing::warn!(
                    group = group.0,
                    "the metadata archive has fallen too far behind; writing a new base"
                );
                return self.begin_base(context, group, archive, Some(archive.key)).await;
            };
            let last = first + entries.len() as u64 - 1;
            let object =
                object(context, group, archive, entries, |entry| rewrite_entry(entry, &placeholder))?;
            let name = Name { group, lineage: archive.lineage, item: Item::Entries { last, first } };
            archive.weight += self.put(context, name, object).await?.max(OBJECT_WEIGHT_MIN);
            archive.objects += 1;
            first = last + 1;
        }
        if cut.index <= archive.tip.index {
            return Ok(());
        }
        archive.tip = cut;
        if let Some(attempt) =
            self.base.as_ref().filter(|is| is.reader.is_none() && is.base.index <= cut.index)
        {
            archive.adopt(attempt.base, cut.clock, member.archive_window().unwrap_or_default());
        }
        if let Some(position) =
            archive.position.as_mut().filter(|position| position.base.index >= archive.start)
        {
            position.cut = cut;
        }
        commit(context, group, archive).await?;
        self.base.take_if(|attempt| archive.position.is_some_and(|position| position.base == attempt.base));
        self.entries_at = Some(began);
        Ok(())
    }

    /// Returns the size of the object.
    pub(super) async fn put(
        &mut self,
        context: &Context,
        name: Name,
        object: Object,
    ) -> Result<u64, JobError> {
        let (member, bytes) = (&context.member, object.to_bytes());
        let len = bytes.len() as u64;
        let host = if name.group == GroupId::SYSTEM { host(context)? } else { name.group };
        let stored = member.store.put_archive(host, name.key(), bytes).await;
        self.is_full = matches!(stored, Err(ObjectError::StoreFull));
        stored?;
        self.written += len;
        Ok(len)
    }
}

/// The group whose bucket takes group 0's objects.
pub(super) fn host(context: &Context) -> Result<GroupId, JobError> {
    let (member, map) = (&context.member, context.member.map.borrow().clone());
    let open = map
        .groups
        .keys()
        .filter(|group| **group != GroupId::SYSTEM && !map.growth.new_groups.contains_key(group));
    let leader = |group| member.health.group(group)?.leader.filter(|leader| member.health.is_up(*leader));
    open.copied()
        .find(|group| leader(*group).is_some())
        .ok_or_else(|| "no metadata group has a leader".into())
}

/// Only group 0 has secrets, which `public` replaces.
fn object(
    context: &Context,
    group: GroupId,
    archive: &Archive,
    whole: Vec<Bytes>,
    mut public: impl FnMut(&[u8]) -> io::Result<Vec<u8>>,
) -> io::Result<Object> {
    if group != GroupId::SYSTEM {
        return Ok(Object { public: whole, sealed: None });
    }
    let public = whole.iter().map(|part| public(part).map(Bytes::from)).collect::<io::Result<Vec<_>>>()?;
    let sealed = if public == whole { None } else { seal(context, archive.key, &whole) };
    Ok(Object { public, sealed })
}
