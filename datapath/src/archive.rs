//! Writes and reads the objects of the metadata archive, and decodes them from their shards without any metadata.

use crate::{
    store::ObjectStore,
    write::{Body, Expected, Intake, Target, Writer, commit, write},
};
use ashlar_catalog::{
    ask,
    command::{PartitionCommand, PutVersion},
};
use ashlar_erasure::{CHUNK_LEN_MAX, Codec, Geometry, SlotSet};
use ashlar_runtime::RngExt;
use ashlar_types::{
    BodyFrame, BucketId, BucketName, ETagPolicy, GroupId, ObjectError, ObjectKey, ObjectMetadata, OpenWith,
    Profile, ReadCondition, Revision, ShardOwner, StorageClass, Timestamp, VersionUid, WriteCondition,
    service::{BucketInfo, GetObject, Selection},
};
use bytes::Bytes;
use futures_util::TryStreamExt;
use std::collections::BTreeMap;

/// The archive's bucket in a group.
pub fn bucket(group: GroupId) -> BucketInfo {
    BucketInfo {
        id: BucketId::ARCHIVE,
        name: BucketName::parse("metadata-archive").expect("it is a valid name"),
        owner: String::new(),
        created: Timestamp(0),
        location: String::new(),
        group,
        etags: ETagPolicy::Opaque,
        settings: Revision(0),
        past: None,
    }
}

impl ObjectStore {
    /// Stores an object on the drives, however small it is. It uses their reserve only if they are full.
    #[ashlar_runtime::boxed]
    pub async fn put_archive(&self, group: GroupId, key: ObjectKey, bytes: Bytes) -> Result<(), ObjectError> {
        let core = &self.0;
        if core.ask(group, ask::BucketState { bucket: BucketId::ARCHIVE }).await?.is_none() {
            let bucket = BucketInfo { created: Timestamp(u64::MAX), ..bucket(group) };
            core.propose(group, None, PartitionCommand::CreateBucket { bucket }).await?;
        }
        match self.put_archive_as(Writer::Job, group, key.clone(), bytes.clone()).await {
            Err(ObjectError::StoreFull) => self.put_archive_as(Writer::Reserve, group, key, bytes).await,
            result => result,
        }
    }

    /// `None`: the object has expired.
    #[ashlar_runtime::boxed]
    pub async fn get_archive(&self, group: GroupId, key: ObjectKey) -> Result<Option<Vec<u8>>, ObjectError> {
        let get = GetObject {
            bucket: bucket(group).into(),
            key,
            version: None,
            selection: Selection::Whole,
            condition: ReadCondition::default(),
            head: false,
            key_of_bytes: OpenWith::Request(None),
        };
        let mut body = match self.get_object(get).await {
            Err(ObjectError::NoSuchKey { .. }) => return Ok(None),
            read => read?.body.ok_or(ObjectError::Internal("a read has no body"))?,
        };
        let mut bytes = Vec::new();
        while let Some(piece) = body.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(Some(bytes))
    }

    #[ashlar_runtime::boxed]
    async fn put_archive_as(
        &self,
        writer: Writer,
        group: GroupId,
        key: ObjectKey,
        bytes: Bytes,
    ) -> Result<(), ObjectError> {
        let core = &self.0;
        let (uid, bucket, request) =
            (VersionUid(core.env.rng.u128()), BucketId::ARCHIVE, core.begin(group).await?);
        let (owner, profile) = (ShardOwner::Version(uid), core.profile(StorageClass::Standard)?);
        let target =
            Target { bucket, group, key, owner, profile, writer, inline_max: 0, quota: None, request };
        let len = Some(bytes.len() as u64);
        let intake = Intake::of_kept(Box::pin(futures_util::stream::iter([Ok(BodyFrame::Data(bytes))])), len);
        let Body { content, digests, blob } = write(core, &target, 0, intake, &Expected::of_kept()).await?;
        let version = PutVersion {
            bucket,
            key: target.key.clone(),
            uid,
            salt: 0,
            condition: WriteCondition::default(),
            metadata: ObjectMetadata::default(),
            size: digests.len,
            etag: digests.tag(&*core.env.rng).into(),
            crc64: digests.crc64,
            checksum: None,
            content,
        };
        commit(core, &target, PartitionCommand::PutVersion(Box::new(version)), blob).await.map(drop)
    }
}

/// The bytes of a chunk, from the payloads of at least k of its shards, by slot. `None`: too few have the right length.
pub fn decode_chunk(profile: Profile, len: u64, shards: &BTreeMap<u8, Bytes>) -> Option<Vec<u8>> {
    let (k, m) = (profile.k(), profile.m());
    let geometry = Geometry::new(k, m, profile.stripe_unit()).ok().filter(|_| len <= CHUNK_LEN_MAX)?;
    let is_whole = |slot: &u8| {
        shards.get(slot).is_some_and(|shard| shard.len() as u64 == geometry.shard_len(len, *slot))
    };
    let codec = Codec::new(k, m).ok()?;
    let plan = codec.plan((0..k + m).filter(is_whole).collect(), SlotSet::first(k)).ok()?;
    let mut chunk = Vec::new();
    for stripe in geometry.stripes(len) {
        let stored = |slot| geometry.unit_data_len(len, stripe.index, slot) as usize;
        let padded = |slot| {
            let at = usize::try_from(geometry.unit_offset(len, slot, stripe.index)).ok()?;
            let mut unit = shards.get(&slot)?.get(at..at + stored(slot))?.to_vec();
            unit.resize(stripe.unit_len as usize, 0);
            Some(unit)
        };
        let sources = plan.sources().map(padded).collect::<Option<Vec<_>>>()?;
        let mut units = vec![vec![0; stripe.unit_len as usize]; usize::from(k)];
        let mut out = Vec::from_iter(units.iter_mut().map(Vec::as_mut_slice));
        codec.reconstruct(&plan, &Vec::from_iter(sources.iter().map(Vec::as_slice)), &mut out).ok()?;
        units.iter().zip(0..).for_each(|(unit, slot)| chunk.extend_from_slice(&unit[..stored(slot)]));
    }
    Some(chunk)
}
