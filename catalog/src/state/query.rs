//! Answers from one view of the tables.

use super::{StateError, StateMachine, decode, for_each, group_state, listing, pages, record};
use crate::{
    encoding::Row,
    query::{
        Answer, BucketPhase, BucketRow, BucketState, BucketStats, ContentWanted, Counters, Excerpt, Holder,
        PartsAnswer, Query, ReversePosition, ReverseRow, Span, VersionAnswer,
    },
    replication::Placed,
    tables::{
        self,
        record::{
            BucketRecord, CounterRecord, GroupRecord, ManifestRecord, ObjectRecord, PartRecord,
            SettingsRecord, Stored, UploadRecord, VersionRecord, WorkRecord,
        },
    },
};
use ashlar_kv::{KeyRange, KvRead, Table};
use ashlar_types::{
    Archived, BucketId, Content, ExtentSource, GroupId, ObjectKey, PartInfo, Sequence, UploadId, VersionId,
};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Rows of one answer, whatever was asked for.
const ROWS_MAX: usize = 10_000;

pub(super) struct Reader<'a> {
    pub(super) id: GroupId,
    pub(super) kv: &'a dyn KvRead,
}

impl<'a> Reader<'a> {
    pub(super) fn new(id: GroupId, kv: &'a dyn KvRead) -> Self {
        Self { id, kv }
    }

    pub(super) fn answer(&self, state: &StateMachine, query: &Query) -> Result<Answer, StateError> {
        if self.can_answer(query)? { self.answer_here(state, query) } else { Ok(Answer::NotOwner) }
    }

    /// Answers from this group's rows, whichever group owns the keys.
    pub(super) fn answer_here(&self, state: &StateMachine, query: &Query) -> Result<Answer, StateError> {
        Ok(match query {
            Query::Ranges { query } => Answer::Ranges(self.ranges(&state.sampler, query)?),
            Query::OfShare { bucket, from, query } => self.of_share(state, *bucket, from, query)?,
            Query::History { bucket, query } => self.history(*bucket, query)?,
            Query::Past { at, query } => self.past(*at, query)?,
            Query::Histories { from, limit } => Answer::Histories(self.histories(*from, *limit)?),
            Query::Map => Answer::Map(self.record(Table::Map, tables::MAP)?.map(Box::new)),
            Query::Bucket { name } => {
                Answer::Bucket(self.record(Table::Directory, &tables::directory_name(name))?)
            }
            Query::Buckets { owner } => Answer::Buckets(
                self.directory(|row| row.phase == BucketPhase::Active && row.info.owner == *owner)?,
            ),
            Query::BucketRows => Answer::Buckets(self.directory(|_| true)?),
            Query::BucketById { bucket } => Answer::Bucket(self.bucket_by_id(*bucket)?),
            Query::BucketPage { owner, prefix, after, limit } => {
                Answer::Buckets(state.owners.page(&*state.kv, owner, (prefix, after), *limit)?)
            }
            Query::AccessKey { id } => Answer::AccessKey(self.access_key(id)?),
            Query::Site { query } => Answer::Site(self.site(query)?),
            Query::Rights { query } => Answer::Rights(self.rights(query)?),
            Query::AllBucketsPage { prefix, after, limit } => {
                Answer::Buckets(self.bucket_page(prefix, after, ROWS_MAX.min(*limit as usize))?)
            }
            Query::Targets => Answer::Targets(self.identities(tables::TARGETS, |_, target| target)?),
            Query::Remotes => Answer::Targets(self.identities(tables::REMOTES, |_, remote| remote)?),
            Query::Replication { query } => Answer::Replication(self.replication(query)?),
            Query::Queues => Answer::Queues(self.queues()?),
            Query::Queued { queue, after, limit } => Answer::Queued(self.queued(queue, *after, *limit)?),
            Query::NotificationDocument { bucket } => match self.bucket(*bucket)? {
                Some(_) => Answer::NotificationDocument(
                    self.record(Table::Outbox, &tables::of_events(tables::EVENT_DOCUMENT, *bucket))?,
                ),
                None => Answer::NoSuchBucket,
            },
            Query::Limits { user } => Answer::Limits(self.limits(user)?),
            Query::Usage { query } => Answer::Usage(self.usage(query)?),
            Query::UsageOfAllBuckets { query } => Answer::Usage(self.usage_of_all_buckets(state, query)?),
            Query::Archive => Answer::Archive(Box::new(self.archive()?)),
            Query::Users => Answer::Users(self.users()?),
            Query::Settings => Answer::Settings(self.settings()?),
            Query::BucketState { bucket } => Answer::BucketState(self.bucket_state(*bucket)?),
            Query::Version { bucket, key, version, content } => {
                Answer::Version(Box::new(self.version(*bucket, key, *version, (*content, None))?.version))
            }
            Query::Excerpt { bucket, key, version, span } => Answer::Excerpt(Box::new(self.version(
                *bucket,
                key,
                *version,
                (ContentWanted::Yes, Some(*span)),
            )?)),
            Query::List { bucket, query } => match self.present_bucket(*bucket)? {
                Some(_) => Answer::List(listing::objects(self.kv, *bucket, query)?),
                None => Answer::NoSuchBucket,
            },
            Query::Versions { bucket, query } => match self.present_bucket(*bucket)? {
                Some(_) => Answer::Versions(listing::versions(self.kv, *bucket, query)?),
                None => Answer::NoSuchBucket,
            },
            Query::Uploads { bucket, query } => match self.present_bucket(*bucket)? {
                Some(_) => Answer::Uploads(listing::uploads(self.kv, *bucket, query)?),
                None => Answer::NoSuchBucket,
            },
            Query::Upload { bucket, key, upload } => {
                let found =
                    self.record::<UploadRecord>(Table::Uploads, &tables::upload(*bucket, key, *upload))?;
                Answer::Upload(found.map(|record| Box::new(record.into_info(key.clone(), *upload))))
            }
            Query::Initiator { bucket, key, upload } => {
                let found =
                    self.record::<UploadRecord>(Table::Uploads, &tables::upload(*bucket, key, *upload))?;
                Answer::Initiator(found.and_then(|record| record.initiator().map(str::to_owned)))
            }
            Query::Parts { bucket, key, upload, after, limit } => {
                Answer::Parts(self.parts(*bucket, key, *upload, *after, *limit)?)
            }
            Query::Counters { bucket } => match self.bucket(*bucket)? {
                Some(_) => Answer::Counters(self.counters(*bucket)?),
                None => Answer::NoSuchBucket,
            },
            Query::BucketStats { bucket } => match self.bucket(*bucket)? {
                Some(record) => Answer::BucketStats(BucketStats {
                    counters: self.counters(*bucket)?,
                    quota: record.quota,
                }),
                None => Answer::NoSuchBucket,
            },
            Query::SealedBuckets => Answer::SealedBuckets(self.sealed_buckets()?),
            Query::Reverse { pg, after, limit } => Answer::Reverse(self.reverse(*pg, *after, *limit)?),
            Query::Chunk { bucket, key, owner, chunk } => {
                let position = ReversePosition { owner: *owner, chunk: *chunk };
                let chunk = self.find_chunk(ReverseRow { position, bucket: *bucket, key: key.clone() })?;
                Answer::Chunk(chunk.map(|chunk| Box::new(chunk.found)))
            }
            Query::Chunks { rows } => Answer::Chunks(self.chunks(rows)?),
            Query::PgChunks { pgs, after, limit } => Answer::PgChunks(self.pg_chunks(pgs, *after, *limit)?),
            Query::DriveChunks { drive, after, limit } => {
                Answer::DriveChunks(self.drive_chunks(*drive, *after, *limit)?)
            }
            Query::Fence { pg } => Answer::Fence(self.fence(*pg)?.map(Box::new)),
            Query::Due { limit } => Answer::Due(self.due(*limit)?),
            Query::Outbox(retired) => match *retired {},
            Query::Garbage { before, limit } => Answer::Garbage(self.garbage(*before, *limit)?),
            Query::Repairs { after, limit } => Answer::Repairs(
                self.repairs_by_reason(*after, *limit)?.into_iter().map(|(_, row)| row).collect(),
            ),
            Query::GroupState => Answer::GroupState(group_state(&self.group()?)),
            Query::Work => Answer::Work(self.work()?),
            Query::GarbageSize => {
                let work: Option<WorkRecord> = self.record(Table::Meta, tables::WORK)?;
                Answer::GarbageSize(work.and_then(|work| work.garbage_size()))
            }
            Query::PgSizes { from, limit } => Answer::PgSizes(self.pg_sizes(*from, *limit)?),
            Query::AreOldCopies { rows } => Answer::AreOldCopies(
                self.holders(rows)?.into_iter().map(|holder| holder == Some(Holder::OldCopy)).collect(),
            ),
            Query::Holders { rows } => Answer::Holders(self.holders(rows)?),
            Query::Restripes { pgs, after, limit, bytes } => {
                Answer::Restripes(self.restripes(pgs, *after, (*limit, *bytes))?)
            }
            Query::OldCopies => Answer::OldCopies(self.old_copies()?),
            Query::Layouts => Answer::Layouts(self.layouts()?),
            Query::LeftShards { shards } => Answer::LeftShards(self.left_shards(shards)?),
            Query::GarbageAfter { before, after, limit } => {
                Answer::GarbagePage(self.garbage_page(*before, *after, *limit)?)
            }
            Query::RepairsByReason { after, limit } => {
                Answer::RepairsByReason(self.repairs_by_reason(*after, *limit)?)
            }
            Query::Walk => Answer::Walk(self.walk()?),
            Query::Ages { bucket } => Answer::Ages(self.ages(*bucket)?),
            Query::Aged { bucket, aged, limit } => Answer::Aged(self.aged(*bucket, aged, *limit)?),
            Query::KeyVersions { bucket, keys, before } => {
                Answer::KeyVersions(self.versions_of_keys(*bucket, keys, *before)?)
            }
            Query::Transfers { kind, until, after, limit } => {
                Answer::Transfers(self.transfers(*kind, *until, after.as_ref(), *limit)?)
            }
            Query::Transferred(transfer) => Answer::Transferred(self.transferred(transfer)?),
            Query::User { id } => Answer::User(self.user(id)?.map(|record| record.user)),
            Query::Policies => Answer::Policies(self.policies()?),
            Query::BucketSettings { bucket } => {
                let record: Option<SettingsRecord> =
                    self.record(Table::Directory, &tables::directory_settings(*bucket))?;
                Answer::BucketSettings(record.map(|record| Box::new(record.settings)))
            }
        })
    }

    pub(super) fn record<T: Row>(&self, table: Table, key: &[u8]) -> Result<Option<T>, StateError> {
        record(self.kv, table, key)
    }

    pub(super) fn group(&self) -> Result<GroupRecord, StateError> {
        Ok(self.record(Table::Meta, tables::GROUP)?.unwrap_or_else(|| GroupRecord::new(self.id)))
    }

    pub(super) fn bucket(&self, bucket: BucketId) -> Result<Option<BucketRecord>, StateError> {
        self.record(Table::Buckets, &tables::bucket(bucket))
    }

    pub(super) fn counters(&self, bucket: BucketId) -> Result<Counters, StateError> {
        Ok(self.counter_record(bucket)?.counters)
    }

    pub(super) fn counter_record(&self, bucket: BucketId) -> Result<CounterRecord, StateError> {
        Ok(self.record(Table::Counters, &tables::bucket(bucket))?.unwrap_or_default())
    }

    /// `None` also if only its past is left, so that a gateway looks its name up again.
    fn present_bucket(&self, bucket: BucketId) -> Result<Option<BucketRecord>, StateError> {
        Ok(self.bucket(bucket)?.filter(|record| !record.is_deleted()))
    }

    fn bucket_state(&self, bucket: BucketId) -> Result<Option<BucketState>, StateError> {
        let Some(record) = self.present_bucket(bucket)? else { return Ok(None) };
        let write_epoch = self.group()?.write_epoch;
        Ok(Some(BucketState { versioning: record.versioning, sealed: record.sealed, write_epoch }))
    }

    fn directory(&self, wanted: impl Fn(&BucketRow) -> bool) -> Result<Vec<BucketRow>, StateError> {
        let mut rows: Vec<BucketRow> = Vec::new();
        for prefix in [tables::DIRECTORY_NAMES, tables::history::DELETED_BUCKETS] {
            for_each(self.kv, Table::Directory, &KeyRange::prefix(prefix), |_, value| {
                rows.push(decode(Table::Directory, value)?);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        rows.retain(wanted);
        Ok(rows)
    }

    pub(super) fn bucket_by_id(&self, bucket: BucketId) -> Result<Option<BucketRow>, StateError> {
        let Some(name) = self.record(Table::Directory, &tables::directory_id(bucket))? else {
            return self.record(Table::Directory, &tables::history::deleted_bucket(bucket));
        };
        self.record(Table::Directory, &tables::directory_name(&name))
    }

    fn version(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        version: Option<VersionId>,
        (wanted, span): (ContentWanted, Option<Span>),
    ) -> Result<Excerpt, StateError> {
        let absent = |version| Ok(Excerpt { version, origin: None });
        let Some(BucketRecord { versioning, .. }) = self.present_bucket(bucket)? else {
            return absent(VersionAnswer::NoSuchBucket);
        };
        let current: Option<VersionRecord> = self.record(Table::Current, &tables::object(bucket, key))?;
        let (found, is_latest) = match (current, version) {
            (Some(current), None) => (current, true),
            (Some(current), Some(version)) if current.version_id == version => (current, true),
            (None, None) => {
                let newest = newest_noncurrent(self.kv, bucket, key)?;
                return absent(VersionAnswer::NoSuchKey {
                    delete_marker: newest.map(|marker| marker.version_id),
                });
            }
            (current, Some(version)) => {
                let Some(found) = noncurrent(self.kv, bucket, key, version)? else {
                    return absent(VersionAnswer::NoSuchVersion);
                };
                let is_latest = current.is_none() && found.noncurrent_since.is_none();
                (found, is_latest)
            }
        };
        let sequence = found.sequence;
        let (content, parts, origin) = match (wanted, found.object()) {
            (ContentWanted::Yes, Some(object)) => {
                let (content, parts, origin) =
                    self.content(&tables::version(bucket, key, sequence), object, span)?;
                (Some(content), parts, origin)
            }
            (ContentWanted::Yes, None) | (ContentWanted::No, _) => (None, Vec::new(), None),
        };
        let info = Box::new(found.into_info(key.clone(), is_latest));
        Ok(Excerpt { version: VersionAnswer::Found { info, sequence, versioning, content, parts }, origin })
    }

    /// With its parts, and its [origin](Excerpt::origin).
    pub(super) fn content(
        &self,
        row: &[u8],
        object: &ObjectRecord,
        span: Option<Span>,
    ) -> Result<(Content, Vec<PartInfo>, Option<u64>), StateError> {
        let inline =
            || self.kv.get(Table::Inline, row)?.ok_or(StateError::MissingRow { table: Table::Inline });
        // An object that was not uploaded in parts is its own part 1.
        let span = span.filter(|span| object.upload.is_some() || !matches!(span, Span::Part(_)));
        let (mut record, origin) = match (object.stored, span) {
            (Stored::Nothing, _) => return Ok(Default::default()),
            (Stored::Inline, _) => {
                return Ok((
                    Content { manifest: object.inline_manifest(), inline: inline()? },
                    Vec::new(),
                    None,
                ));
            }
            (Stored::Manifest, Some(span)) => {
                pages::excerpt(self.kv, row, span, (object.size, object.metadata.seal.is_some()))?
            }
            (Stored::Manifest, None) => {
                (pages::whole(self.kv, row)?.ok_or(StateError::MissingRow { table: Table::Manifest })?, None)
            }
        };
        if object.metadata.archived.is_some_and(Archived::is_readable) {
            record.use_copies()?;
        }
        let inline = if record.has_inline() { inline()? } else { Bytes::new() };
        let inline = if origin.is_some() { needed_inline(&mut record, &inline) } else { inline };
        Ok((Content { manifest: record.manifest, inline }, record.parts, origin))
    }

    fn parts(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        upload: UploadId,
        after: u16,
        limit: u32,
    ) -> Result<Option<Box<PartsAnswer>>, StateError> {
        let row = tables::upload(bucket, key, upload);
        let Some(record) = self.record::<UploadRecord>(Table::Uploads, &row)? else { return Ok(None) };
        let limit = rows_max(limit);
        let mut range = KeyRange::prefix(&row);
        range.from.extend_from_slice(&after.saturating_add(1).to_be_bytes());
        let (mut parts, mut truncated) = (Vec::new(), false);
        for_each(self.kv, Table::Parts, &range, |row, value| {
            if parts.len() == limit {
                truncated = true;
                return Ok(ControlFlow::Break(()));
            }
            let part: PartRecord = decode(Table::Parts, value)?;
            let number = tables::parse_part_number(row).ok_or(StateError::Key { table: Table::Parts })?;
            parts.push(part.info(number));
            Ok(ControlFlow::Continue(()))
        })?;
        let upload = record.into_info(key.clone(), upload);
        Ok(Some(Box::new(PartsAnswer { upload, parts, truncated })))
    }

    pub(super) fn collect<R: Row, T>(
        &self,
        table: Table,
        range: &KeyRange,
        limit: u32,
        row_of: impl Fn(&[u8], R) -> Option<T>,
    ) -> Result<Vec<T>, StateError> {
        let (limit, mut rows) = (rows_max(limit), Vec::new());
        if limit > 0 {
            for_each(self.kv, table, range, |key, value| {
                rows.push(row_of(key, decode(table, value)?).ok_or(StateError::Key { table })?);
                // Many removed rows may precede the next one.
                Ok(if rows.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            })?;
        }
        Ok(rows)
    }
}

/// The inline bytes of these entries, whose offsets are changed to match.
pub(super) fn needed_inline(record: &mut ManifestRecord, inline: &Bytes) -> Bytes {
    // Offsets are not in the order of the entries: a salt is stored after the inline bytes that it precedes.
    let places = record.manifest.entries.iter_mut().filter_map(|entry| match &mut entry.source {
        ExtentSource::Inline { offset } => Some((offset, entry.len)),
        ExtentSource::Blob { .. } => None,
    });
    let places: Vec<_> = places.collect();
    let first = places.iter().map(|(offset, _)| **offset).min().unwrap_or(0);
    let end = places.iter().map(|(offset, len)| len.saturating_add((**offset).into())).max().unwrap_or(0);
    for (offset, _) in places {
        *offset -= first;
    }
    let within = |at: u64| usize::try_from(at).map_or(inline.len(), |at| at.min(inline.len()));
    inline.slice(within(first.into())..within(end))
}

pub(super) fn rows_max(limit: u32) -> usize {
    usize::try_from(limit).map_or(ROWS_MAX, |limit| limit.min(ROWS_MAX))
}

/// The newest row of `Versions` of a key.
pub(super) fn newest_noncurrent(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Option<VersionRecord>, StateError> {
    let mut newest = None;
    for_each(kv, Table::Versions, &KeyRange::prefix(&tables::escaped(bucket, key)), |_, value| {
        newest = Some(decode(Table::Versions, value)?);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(newest)
}

/// A row of `Versions` by its id.
pub(super) fn noncurrent(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<VersionRecord>, StateError> {
    let sequence = match version {
        VersionId::Id { sequence, .. } => Some(sequence),
        VersionId::Null => record(kv, Table::Null, &tables::object(bucket, key))?,
    };
    let at = |sequence: Option<Sequence>| -> Result<_, StateError> {
        let Some(sequence) = sequence else { return Ok(None) };
        let found: Option<VersionRecord> =
            record(kv, Table::Versions, &tables::version(bucket, key, sequence))?;
        Ok(found.filter(|record| record.version_id == version))
    };
    match at(sequence)? {
        None => at(placed(kv, bucket, key, version)?.map(|placed| placed.sequence)),
        found => Ok(found),
    }
}

pub(super) fn placed(
    kv: &dyn KvRead,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<Placed>, StateError> {
    record(kv, Table::Outbox, &tables::replication::placed(bucket, key, version))
}
