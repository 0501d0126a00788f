//! Reads versions for replication, and writes replicas.
//!
//! A replica keeps its source's ETag and checksums, so only its CRC-64/NVME is computed, and compared with the source's.
//! Bytes with a customer's key are read and written as they are stored.

use crate::{
    quota::WriteKind,
    read::{ReadPlan, body, data_key, entry_bytes, open_stream},
    seal::DataKey,
    store::{Core, ObjectStore, WRONG_OUTCOME},
    upload::{find_upload, part_target},
    write::{Body, Expected, Intake, Target, Writer, add_salt, commit, write, written},
};
use ashlar_catalog::{
    ask,
    command::{CreateUpload, Done, PartitionCommand, PutPart, PutVersion},
    query::{ContentWanted, VersionAnswer},
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    BodyStream, ByteRange, ChecksumAlgorithm, Content, ETag, ETagPolicy, ExtentSource, Manifest,
    ManifestEntry, ObjectError, ObjectKey, ObjectMetadata, OpenWith, PartInfo, PieceTag, ReadStream, Seal,
    SealWith, Sealer, ShardOwner, UploadId, VersionId, VersionInfo, VersionUid,
    limits::PUT_MAX_LEN,
    replication::Piece,
    seal::{SALT_LEN, segments_len},
    service::{BucketInfo, DeclaredChecksum, ExpectedChecksum},
};
use futures_util::StreamExt;
use std::sync::Arc;

const APPENDED: ObjectError = ObjectError::Replication(
    "An object that was appended to cannot be replicated if it has SSE-C or over 5 GiB.",
);
const DAMAGED: ObjectError = ObjectError::BadChecksum(ChecksumAlgorithm::Crc64Nvme);

/// A version or delete marker that is to be sent.
pub struct Outgoing {
    pub info: VersionInfo,
    content: Content,
    parts: Vec<PartInfo>,
}

/// A replica whose metadata has its origin, and the seal of a customer's key if there is one.
pub struct Arriving<'a> {
    pub bucket: &'a BucketInfo,
    pub key: &'a ObjectKey,
    pub metadata: ObjectMetadata,
    pub seal: SealWith,
}

fn has_customer_key(metadata: &ObjectMetadata) -> bool {
    matches!(metadata.seal, Some(Seal { by: Sealer::Customer { .. }, .. }))
}

/// The 16 bytes of an MD5, or of an opaque ETag.
fn tag(etag: &ETag) -> PieceTag {
    let front = || ETag::parse(etag.as_str().split('-').next().unwrap_or_default()).md5().unwrap_or_default();
    etag.md5().map_or_else(|| PieceTag::Opaque(front()), PieceTag::Md5)
}

impl Outgoing {
    /// A delete marker, or a version that was deleted.
    pub fn without_bytes(info: VersionInfo) -> Self {
        Self { info, content: Content::default(), parts: Vec::new() }
    }

    pub fn has_customer_key(&self) -> bool {
        has_customer_key(&self.info.metadata)
    }

    /// Its parts, or one piece with the number 0.
    pub fn pieces(&self) -> Result<Vec<Piece>, ObjectError> {
        let piece = |number, size, etag, checksum| {
            Ok(Piece { number, size, tag: tag(etag), checksum, sealed: self.sealed(number, size)? })
        };
        if !self.parts.is_empty() && self.parts.iter().map(|part| part.size).sum::<u64>() == self.info.size {
            let parts = self.parts.iter();
            return parts
                .map(|part| piece(part.part_number, part.size, &part.etag, part.checksum.clone()))
                .collect();
        }
        if self.info.size > PUT_MAX_LEN {
            return Err(APPENDED);
        }
        Ok(vec![piece(0, self.info.size, &self.info.etag, None)?])
    }

    fn entries(&self, number: u16) -> &[ManifestEntry] {
        let all = &self.content.manifest.entries;
        if number == 0 {
            return all;
        }
        let before = |number| all.partition_point(|entry| entry.part_number < number);
        &all[before(number)..before(number + 1)]
    }

    fn sealed(&self, number: u16, size: u64) -> Result<Option<([u8; 32], u64)>, ObjectError> {
        if !self.has_customer_key() {
            return Ok(None);
        }
        match self.entries(number) {
            [] if size == 0 => Ok(Some(Default::default())),
            [salt @ ManifestEntry { source: ExtentSource::Inline { offset }, .. }, segments] => {
                let salt = entry_bytes(salt, *offset, &self.content.inline)?;
                Ok(Some((salt[..].try_into().map_err(|_| APPENDED)?, segments.crc64)))
            }
            _ => Err(APPENDED),
        }
    }
}

/// The bytes that travel for a piece.
pub fn sent_len(piece: &Piece) -> u64 {
    if piece.sealed.is_some() { segments_len(piece.size) } else { piece.size }
}

impl ObjectStore {
    /// `None`: it does not exist.
    #[ashlar_runtime::boxed]
    pub async fn outgoing(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        id: VersionId,
    ) -> Result<Option<Outgoing>, ObjectError> {
        let query = ask::Version {
            bucket: bucket.id,
            key: key.clone(),
            version: Some(id),
            content: ContentWanted::Yes,
        };
        let VersionAnswer::Found { mut info, content, parts, .. } = *self.0.ask(bucket.group, query).await?
        else {
            return Ok(None);
        };
        // Only clients have to restore it first.
        info.metadata.archived = None;
        Ok(Some(Outgoing { info: *info, content: content.unwrap_or_default(), parts }))
    }

    /// [`sent_len`] bytes.
    #[ashlar_runtime::boxed]
    pub async fn read_piece(
        &self,
        bucket: &BucketInfo,
        version: &Outgoing,
        piece: &Piece,
    ) -> Result<ReadStream, ObjectError> {
        let (core, Outgoing { info, content, parts }) = (&self.0, version);
        if piece.size == 0 {
            return Ok(Box::pin(futures_util::stream::empty()) as ReadStream);
        }
        let manifest = Manifest { entries: version.entries(piece.number).to_vec() };
        let content = Content { manifest, inline: content.inline.clone() };
        if piece.sealed.is_some() {
            let range = ByteRange { start: SALT_LEN, end: SALT_LEN + sent_len(piece) };
            return open_stream(core, ReadPlan::of_stored(bucket, info, content, range)?).await;
        }
        let start =
            parts.iter().take_while(|part| part.part_number < piece.number).map(|part| part.size).sum();
        let (range, origin) =
            (ByteRange { start, end: start + piece.size }, (piece.number > 0).then_some(start));
        let key = data_key(core, info, &OpenWith::Request(None))?;
        body(core, bucket, info, (content, origin), range, key.as_ref()).await
    }

    /// Fails with `ConditionalConflict` if the version is here already, or was deleted here.
    pub async fn put_replica(
        &self,
        replica: Arriving<'_>,
        piece: &Piece,
        body: BodyStream,
    ) -> Result<(), ObjectError> {
        self.put_verified(replica, piece, None, body).await
    }

    /// The same for an import. The bytes must have this MD5 and the piece's checksum, or without an MD5 the origin's CRC.
    #[ashlar_runtime::boxed]
    pub async fn put_verified<'a>(
        &'a self,
        replica: Arriving<'a>,
        piece: &Piece,
        md5: Option<[u8; 16]>,
        body: BodyStream,
    ) -> Result<(), ObjectError> {
        let declared = piece.checksum.clone().map(|value| DeclaredChecksum {
            algorithm: value.algorithm(),
            expected: ExpectedChecksum::Value(value),
        });
        let expected = match md5 {
            Some(_) => Expected::new(md5, declared, ChecksumAlgorithm::Crc64Nvme, ETagPolicy::Md5),
            None => Expected::of_kept(),
        };
        let (core, bucket, key) = (&self.0, replica.bucket, replica.key);
        let (metadata, data_key) = sealed(core, replica)?;
        let origin = metadata.lineage.as_ref().and_then(|lineage| lineage.origin.clone());
        let origin = origin.ok_or(ObjectError::Internal("a replica has no origin"))?;
        let uid = VersionUid(core.env.rng.u128());
        let target = Target {
            quota: core
                .owner_quota(bucket, WriteKind::Version(key.clone()))
                .await
                .filter(|_| !crate::quota::is_of_pair(&metadata)),
            inline_max: core.inline_max(bucket, key),
            bucket: bucket.id,
            group: bucket.group,
            key: key.clone(),
            owner: ShardOwner::Version(uid),
            profile: core.profile(metadata.class())?,
            writer: Writer::Job,
            request: core.begin(bucket.group).await?,
        };
        let Body { content, digests, blob } =
            write_piece(core, &target, (&metadata, data_key), piece, &expected, body).await?;
        let crc64 = if md5.is_some() { digests.crc64 } else { origin.crc64 };
        if (piece.number, piece.size) != (0, origin.size) || piece.sealed.is_none() && digests.crc64 != crc64
        {
            return Err(DAMAGED);
        }
        let version = PutVersion {
            bucket: bucket.id,
            key: key.clone(),
            uid,
            salt: 0,
            condition: Default::default(),
            metadata,
            size: origin.size,
            etag: origin.etag,
            crc64,
            checksum: origin.checksum,
            content,
        };
        commit(core, &target, PartitionCommand::PutVersion(Box::new(version)), blob).await.map(drop)
    }

    #[ashlar_runtime::boxed]
    pub async fn begin_replica<'a>(&'a self, replica: Arriving<'a>) -> Result<UploadId, ObjectError> {
        let (core, bucket, key) = (&self.0, replica.bucket, replica.key.clone());
        let upload = CreateUpload {
            bucket: bucket.id,
            key,
            uid: VersionUid(core.env.rng.u128()),
            salt: core.env.rng.u128(),
            metadata: sealed(core, replica)?.0,
            checksum: None,
            condition: Default::default(),
        };
        let (request, command) =
            (core.begin(bucket.group).await?, PartitionCommand::CreateUpload(Box::new(upload)));
        let Done::Upload(upload) = core.propose(bucket.group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(upload.upload)
    }

    /// Completing the upload verifies the CRC of all parts.
    #[ashlar_runtime::boxed]
    pub async fn put_replica_part(
        &self,
        upload: (&BucketInfo, &ObjectKey, UploadId),
        piece: &Piece,
        body: BodyStream,
    ) -> Result<(), ObjectError> {
        self.put_piece(upload, piece, Expected::of_kept(), body).await.map(drop)
    }

    /// A part whose tag and checksum are not known yet. Returns its tag and its CRC-64/NVME.
    #[ashlar_runtime::boxed]
    pub async fn put_imported_part(
        &self,
        upload: (&BucketInfo, &ObjectKey, UploadId),
        piece: &Piece,
        checksum: ChecksumAlgorithm,
        body: BodyStream,
    ) -> Result<(PieceTag, u64), ObjectError> {
        self.put_piece(upload, piece, Expected::new(None, None, checksum, ETagPolicy::Md5), body).await
    }

    async fn put_piece(
        &self,
        (bucket, key, upload): (&BucketInfo, &ObjectKey, UploadId),
        piece: &Piece,
        expected: Expected,
        body: BodyStream,
    ) -> Result<(PieceTag, u64), ObjectError> {
        let core = &self.0;
        let info = self.replica_upload(bucket, key, upload).await?;
        let seal = info.metadata.seal.as_ref().filter(|_| !has_customer_key(&info.metadata));
        let data_key = seal.map(|seal| DataKey::of(&core.settings.keyring, seal, None)).transpose()?;
        let target =
            Target { writer: Writer::Job, ..part_target(core, bucket, &info, piece.number).await?.target };
        let Body { content, digests, blob } =
            write_piece(core, &target, (&info.metadata, data_key), piece, &expected, body).await?;
        let (tag, checksum) = match digests.md5 {
            Some(md5) => (PieceTag::Md5(md5), Some(digests.checksum)),
            None => (piece.tag, piece.checksum.clone()),
        };
        let part = PutPart {
            bucket: bucket.id,
            key: key.clone(),
            upload,
            part_number: piece.number,
            size: piece.size,
            tag,
            crc64: digests.crc64,
            checksum,
            content,
        };
        commit(core, &target, PartitionCommand::PutPart(Box::new(part)), blob)
            .await
            .map(|_| (tag, digests.crc64))
    }

    /// Refuses the upload of a client.
    pub async fn replica_upload(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        upload: UploadId,
    ) -> Result<ashlar_types::UploadInfo, ObjectError> {
        let info = find_upload(&self.0, bucket, key, upload).await?;
        if info.metadata.lineage.is_some() { Ok(info) } else { Err(ObjectError::NoSuchUpload) }
    }
}

/// Its metadata as it is stored, and the key to encrypt its bytes with.
fn sealed(core: &Core, replica: Arriving<'_>) -> Result<(ObjectMetadata, Option<DataKey>), ObjectError> {
    let Arriving { mut metadata, seal, .. } = replica;
    let (key, seal) = DataKey::new(&*core.env.rng, &core.settings.keyring, &seal)?.unzip();
    (metadata.seal, metadata.archived) = (seal.or(metadata.seal.take()), core.archived(metadata.class()));
    Ok((metadata, key))
}

async fn write_piece(
    core: &Arc<Core>,
    target: &Target,
    (metadata, key): (&ObjectMetadata, Option<DataKey>),
    piece: &Piece,
    expected: &Expected,
    body: BodyStream,
) -> Result<Body, ObjectError> {
    if piece.size > PUT_MAX_LEN {
        return Err(ObjectError::EntityTooLarge);
    }
    if piece.sealed.is_some() != has_customer_key(metadata) {
        return Err(ObjectError::KeyOfNothing);
    }
    let frames = Box::pin(body.map(|frame| frame.map_err(ObjectError::Body)));
    let intake = Intake::of_kept(frames, Some(sent_len(piece)));
    let Some((salt, crc64)) = &piece.sealed else {
        return written(core, target, piece.number, intake, expected, key.as_ref()).await;
    };
    let mut body = Box::pin(write(core, target, piece.number, intake, expected)).await?;
    add_salt(&mut body.content, piece.number, salt);
    if body.digests.crc64 == *crc64 { Ok(body) } else { Err(DAMAGED) }
}
