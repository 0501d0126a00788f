//! Copies one version, or checks one that is here.
//!
//! No version is committed unverified. Its bytes must give the source's ETag; where that is no MD5, as with many encrypted
//! objects, a second download must give the same CRC-64/NVME.

use super::{batch::Worker, key::own_id, lacking, source::ImportError};
use crate::remotes::{
    Kind,
    listing::{Listed, extended},
};
use ashlar_catalog::import::ImportCommand;
use ashlar_datapath::Arriving;
use ashlar_hashing::{combine_crc64nvme, multipart_etag};
use ashlar_runtime::sync::lock;
use ashlar_s3api::{import::object, replication::check_time};
use ashlar_s3client::Reply;
use ashlar_types::{
    BodyError, BodyFrame, BodyStream, ChecksumAlgorithm, ChecksumKind, ObjectError, ObjectKey,
    ObjectMetadata, PieceTag, ReadStream, SealWith, Timestamp, UploadId, VersionInfo,
    limits::{PART_MIN_LEN, PART_NUMBER_MAX, PUT_MAX_LEN},
    lineage::{Lineage, Origin, Source},
    replication::{Changeable, Piece},
    service::BucketInfo,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Method};
use std::{
    ops::Range,
    sync::{Arc, Mutex},
};

const PARTS_AT_ONCE: usize = 4;
/// The part size for an object whose own parts cannot be kept.
const OWN_PART_LEN: u64 = 256 << 20;
const ENCRYPTION: &str = "x-amz-server-side-encryption";

pub(super) struct Copying<'a> {
    pub(super) worker: &'a Worker<'a>,
    pub(super) key: &'a ObjectKey,
    pub(super) listed: &'a Listed,
}

#[derive(Default)]
pub(super) struct Outcome {
    /// It was compared by content.
    pub(super) is_read: bool,
    pub(super) is_updated: bool,
    pub(super) note: Option<&'static str>,
    /// The attributes that the version lacks, because its key is left alone.
    pub(super) lacks: Vec<&'static str>,
}

fn refused<T>(why: &str) -> Result<T, ImportError> {
    Err(ImportError::Refused(why.to_owned()))
}

fn frames(bytes: ReadStream) -> BodyStream {
    Box::pin(bytes.map(|bytes| bytes.map(BodyFrame::Data).map_err(|_| BodyError::Incomplete)))
}

fn piece(number: u16, size: u64) -> Piece {
    Piece { number, size, tag: PieceTag::Opaque([0; 16]), checksum: None, sealed: None }
}

fn changeable(metadata: &ObjectMetadata) -> Changeable {
    Changeable {
        tags: metadata.tags.clone(),
        retention: metadata.lock.retention,
        legal_hold: metadata.lock.legal_hold,
        ..Changeable::default()
    }
}

/// Whether an object of this size can have these parts here.
fn are_parts_of(sizes: &[u64], size: u64) -> bool {
    sizes.iter().all(|size| *size <= PUT_MAX_LEN)
        && sizes.iter().rev().skip(1).all(|size| *size >= PART_MIN_LEN)
        && sizes.iter().sum::<u64>() == size
}

fn own_parts(size: u64) -> Vec<u64> {
    let len = OWN_PART_LEN.max(size.div_ceil(PART_NUMBER_MAX.into()));
    (0..size.div_ceil(len).max(1)).map(|index| len.min(size - index * len)).collect()
}

impl Copying<'_> {
    async fn check_rights(&self) -> Result<(), ImportError> {
        let Worker { source, has_rights, .. } = self.worker;
        let check = || Box::pin(source.check_rights(self.key, &self.listed.version));
        // A lock that the keys may not read looks like none, and so do tags at Ashlar. Rights can differ by prefix.
        if source.traits.has_lock || source.remote.kind == Kind::Ashlar {
            check().await
        } else {
            has_rights.get_or_try_init(check).await.copied()
        }
    }

    async fn metadata(&self, headers: &HeaderMap) -> Result<ObjectMetadata, ImportError> {
        let Worker { source, plan, .. } = self.worker;
        let mut metadata =
            object::metadata(headers, plan.bucket.as_ref().map_or("", |bucket| &bucket.owner))?;
        // To some stores an empty key that ends in a slash is a folder, which has no subresources.
        let is_folder = self.listed.size == 0 && self.listed.key.ends_with('/');
        if !is_folder {
            self.check_rights().await?;
        }
        if headers.contains_key("x-amz-tagging-count") || source.remote.kind == Kind::S3 && !is_folder {
            metadata.tags = Box::pin(source.tags(self.key, &self.listed.version)).await?;
        }
        Ok(metadata)
    }

    /// An object that is encrypted at the source is never stored in the clear.
    fn seal(&self, headers: &HeaderMap) -> Result<SealWith, ImportError> {
        let Some(seal) =
            self.worker.seal.clone().or(headers.contains_key(ENCRYPTION).then_some(SealWith::Store))
        else {
            return Ok(SealWith::default());
        };
        match self.worker.gateway.member.store.keyring().check_present(&seal) {
            Ok(_) => Ok(seal),
            Err(error) => refused(&format!("it must be encrypted here: {error}")),
        }
    }

    /// Stores it with this time. A dry run only checks that it could.
    pub(super) async fn copy(&self, time: Timestamp) -> Result<Outcome, ImportError> {
        let Listed { size, etag, .. } = self.listed.clone();
        check_time(self.listed.time, self.worker.gateway.member.env.clock.wall())
            .map_err(|error| ImportError::Refused(error.message))?;
        let origin = Origin {
            version_id: own_id(self.listed),
            time,
            size,
            etag,
            crc64: 0,
            checksum: None,
            is_resent: false,
        };
        let copied = match (self.listed.is_delete_marker, self.worker.plan.target()) {
            (true, None) => Ok(Outcome::default()),
            (true, Some((bucket, _))) => {
                let put = ImportCommand::PutMarker {
                    key: self.key.clone(),
                    lineage: self.lineage(origin),
                    owner: bucket.owner.clone(),
                };
                self.worker
                    .gateway
                    .import_command(bucket, put)
                    .await
                    .map(|_| Outcome::default())
                    .map_err(ImportError::from)
            }
            _ if origin.etag.as_str().len() > 128
                || !origin.etag.as_str().bytes().all(|byte| byte.is_ascii_graphic()) =>
            {
                refused("its ETag is malformed")
            }
            (false, None) => Box::pin(self.inspect()).await,
            (false, Some((bucket, _))) if self.parts_count().is_none() && size <= PUT_MAX_LEN => {
                Box::pin(self.copy_whole(bucket, origin)).await
            }
            (false, Some((bucket, _))) => Box::pin(self.copy_parts(bucket, origin)).await,
        };
        match copied {
            // An earlier attempt has stored it.
            Err(ImportError::Here(ObjectError::ConditionalConflict)) => Ok(Outcome::default()),
            Err(ImportError::Here(ObjectError::BadContentMd5 { .. } | ObjectError::BadChecksum(_))) => {
                refused(
                    "the content that the source sends does not match its ETag or checksum, or differs between two downloads",
                )
            }
            copied => copied,
        }
    }

    fn lineage(&self, origin: Origin) -> Box<Lineage> {
        let source = Source::Import { run: self.worker.plan.run.unwrap_or_default(), time: self.listed.time };
        Box::new(Lineage { source, origin: Some(origin), ..Lineage::default() })
    }

    async fn arriving<'b>(
        &'b self,
        bucket: &'b BucketInfo,
        headers: &HeaderMap,
        origin: Origin,
    ) -> Result<Arriving<'b>, ImportError> {
        let metadata =
            ObjectMetadata { lineage: Some(self.lineage(origin)), ..self.metadata(headers).await? };
        Ok(Arriving { bucket, key: self.key, metadata, seal: self.seal(headers)? })
    }

    fn parts_count(&self) -> Option<u16> {
        self.listed
            .etag
            .as_str()
            .rsplit_once('-')?
            .1
            .parse()
            .ok()
            .filter(|count| (1..=PART_NUMBER_MAX).contains(count))
    }

    async fn inspect(&self) -> Result<Outcome, ImportError> {
        let headers = self.worker.source.read(Method::HEAD, self.key, self.listed, None).await?.headers;
        self.seal(&headers)?;
        // It may be archived.
        if self.metadata(&headers).await?.storage_class.is_some() && self.listed.size > 0 {
            self.worker.source.read(Method::GET, self.key, self.listed, Some(0..1)).await?.bytes(1).await?;
        }
        Ok(Outcome::default())
    }

    async fn copy_whole(&self, bucket: &BucketInfo, mut origin: Origin) -> Result<Outcome, ImportError> {
        let download = || Box::pin(self.worker.source.read(Method::GET, self.key, self.listed, None));
        let (reply, digest) = (download().await?, Arc::default());
        origin.crc64 = if let Some(md5) = origin.etag.md5() {
            let is_encrypted = reply.headers.contains_key(ENCRYPTION);
            match Box::pin(self.put(bucket, origin.clone(), reply, Some(md5), Arc::clone(&digest))).await {
                Err(ImportError::Here(ObjectError::BadContentMd5 { .. })) if is_encrypted => lock(&digest).1,
                put => return put.map(|()| Outcome::default()),
            }
        } else {
            self.seal(&reply.headers)?;
            self.worker.source.digest(reply).await?.1
        };
        Box::pin(self.put(bucket, origin, download().await?, None, Arc::default())).await?;
        Ok(Outcome { is_read: true, ..Outcome::default() })
    }

    /// Stores a download that has this MD5, or else the origin's CRC. `digest` gets its size and CRC in any case.
    async fn put(
        &self,
        bucket: &BucketInfo,
        mut origin: Origin,
        reply: Reply,
        md5: Option<[u8; 16]>,
        digest: Arc<Mutex<(u64, u64)>>,
    ) -> Result<(), ImportError> {
        let Worker { gateway, source, .. } = self.worker;
        origin.checksum =
            object::checksum(&reply.headers, false).filter(|whole| whole.kind == ChecksumKind::FullObject);
        let piece =
            Piece { checksum: origin.checksum.clone().map(|whole| whole.checksum), ..piece(0, origin.size) };
        let arriving = self.arriving(bucket, &reply.headers, origin).await?;
        let (body, interruption) = source.body(reply);
        let body = Box::pin(body.inspect_ok(move |bytes| {
            let mut digest = lock(&digest);
            *digest = extended(*digest, bytes);
        }));
        Box::pin(gateway.member.store.put_verified(arriving, &piece, md5, frames(body)))
            .await
            .map_err(|error| interruption.or(error))
    }

    /// `None` if they are unknown or beyond the limits of S3.
    async fn part_sizes(&self) -> Result<Option<Vec<u64>>, ImportError> {
        let sizes = match self.parts_count() {
            None | Some(1) => vec![Some(self.listed.size)],
            Some(count) => {
                let sizes = stream::iter(1..=count)
                    .map(|number| self.worker.source.part_size(self.key, self.listed, number));
                sizes.buffered(2 * PARTS_AT_ONCE).boxed().try_collect().await?
            }
        };
        Ok(sizes
            .into_iter()
            .collect::<Option<Vec<_>>>()
            .filter(|sizes| are_parts_of(sizes, self.listed.size)))
    }

    async fn copy_parts(&self, bucket: &BucketInfo, mut origin: Origin) -> Result<Outcome, ImportError> {
        let Worker { gateway, source, .. } = self.worker;
        let headers = source.read(Method::HEAD, self.key, self.listed, None).await?.headers;
        let sizes = self.part_sizes().await?;
        let note = sizes.is_none().then_some(
            "it has its ETag, but other parts: those of the source are unknown or beyond the limits of S3",
        );
        origin.checksum = object::checksum(&headers, true)
            .filter(|whole| sizes.is_some() || whole.kind == ChecksumKind::FullObject);
        let algorithm =
            origin.checksum.as_ref().map_or(ChecksumAlgorithm::Crc64Nvme, |whole| whole.checksum.algorithm());
        gateway.abort_attempts(bucket, self.key, origin.version_id).await?;
        let upload =
            gateway.member.store.begin_replica(self.arriving(bucket, &headers, origin).await?).await?;
        let sizes = sizes.unwrap_or_else(|| own_parts(self.listed.size));
        let filled = Box::pin(self.fill((bucket, self.key, upload), &sizes, algorithm)).await;
        if filled.is_err() {
            // If this fails too, the end of the run aborts it.
            drop(gateway.member.store.abort_upload(bucket, self.key, upload).await);
        }
        Ok(Outcome { is_read: filled?, note, ..Outcome::default() })
    }

    /// Copies the parts and completes the upload. Returns whether it took a second download.
    async fn fill(
        &self,
        upload: (&BucketInfo, &ObjectKey, UploadId),
        sizes: &[u64],
        algorithm: ChecksumAlgorithm,
    ) -> Result<bool, ImportError> {
        let ranges =
            sizes.iter().scan(0, |start, size| Some(std::mem::replace(start, *start + size)..*start));
        let parts = stream::iter((1..).zip(ranges).collect::<Vec<(u16, _)>>()).map(|(number, range)| {
            self.worker.retrying(move || self.copy_part(upload, number, range.clone(), algorithm))
        });
        let parts: Vec<(PieceTag, u64)> = parts.buffered(PARTS_AT_ONCE).boxed().try_collect().await?;
        let is_read = multipart_etag(parts.iter().map(|(tag, _)| tag.bytes())) != self.listed.etag;
        let crc64 =
            parts.iter().zip(sizes).fold(0, |all, ((_, crc64), size)| combine_crc64nvme(all, *crc64, *size));
        if is_read && self.digest_there().await? != (self.listed.size, crc64) {
            return Err(ObjectError::BadChecksum(ChecksumAlgorithm::Crc64Nvme).into());
        }
        let tags = (1..).zip(parts).map(|(number, (tag, _))| (number, tag)).collect();
        self.worker.gateway.complete_replica(upload, tags).await?;
        Ok(is_read)
    }

    async fn copy_part(
        &self,
        upload: (&BucketInfo, &ObjectKey, UploadId),
        number: u16,
        range: Range<u64>,
        algorithm: ChecksumAlgorithm,
    ) -> Result<(PieceTag, u64), ImportError> {
        let (Worker { gateway, source, .. }, piece) = (self.worker, piece(number, range.end - range.start));
        let put =
            |body| Box::pin(gateway.member.store.put_imported_part(upload, &piece, algorithm, frames(body)));
        if range.is_empty() {
            return Ok(put(Box::pin(stream::empty())).await?);
        }
        let (body, interruption) =
            source.body(source.read(Method::GET, self.key, self.listed, Some(range)).await?);
        put(body).await.map_err(|error| interruption.or(error))
    }

    async fn digest_there(&self) -> Result<(u64, u64), ImportError> {
        let source = &self.worker.source;
        source.digest(source.read(Method::GET, self.key, self.listed, None).await?).await
    }

    /// Reads the version from the drives and from the source.
    pub(super) async fn compare(&self) -> Result<(), ImportError> {
        let (store, mut digest) = (&self.worker.gateway.member.store, (0, 0));
        let bucket = self.worker.plan.bucket.as_ref().ok_or(ObjectError::NoSuchBucket)?;
        let version =
            store.outgoing(bucket, self.key, own_id(self.listed)).await?.ok_or(ObjectError::NoSuchVersion)?;
        for piece in version.pieces()? {
            let mut body = store.read_piece(bucket, &version, &piece).await?;
            while let Some(bytes) = body.try_next().await? {
                digest = extended(digest, &bytes);
            }
        }
        if digest == self.digest_there().await? {
            Ok(())
        } else {
            refused("its content differs from the source's")
        }
    }

    /// Finds what a version lacks whose key is left alone, and changes nothing.
    pub(super) async fn examine(&self, info: &VersionInfo) -> Result<Outcome, ImportError> {
        let (Worker { plan, source, .. }, here) = (self.worker, &info.metadata);
        let is_imported = here.lineage.as_deref().and_then(Lineage::import_run).is_some();
        let mut outcome = Outcome::default();
        let there = match &self.listed.changeable {
            _ if info.delete_marker => return Ok(outcome),
            Some(listed) if is_imported && *listed == changeable(here) => return Ok(outcome),
            None if is_imported && plan.options.is_quick => return Ok(outcome),
            Some(_) | None => source.read(Method::HEAD, self.key, self.listed, None).await?.headers,
        };
        let (is_encrypted, there) = (there.contains_key(ENCRYPTION), self.metadata(&there).await?);
        let lacks_tags = lacking::lacks_pair(&here.tags, &there.tags);
        outcome.lacks = lacking::of_lock(&here.lock, &there.lock, source.clock.wall());
        if is_imported {
            // It arrived with its tags, and a client may have replaced them.
            outcome.note = lacks_tags.then_some("the source has other tags; those here are kept");
        } else {
            outcome.lacks.extend(lacking::of_metadata(here, &there));
            outcome.lacks.extend(lacks_tags.then_some("tags"));
            outcome.lacks.extend((is_encrypted && here.seal.is_none()).then_some("encryption"));
        }
        Ok(outcome)
    }

    /// Follows changes of the tags and the lock of a version that is here.
    pub(super) async fn refresh(&self, info: &VersionInfo) -> Result<Outcome, ImportError> {
        let (Worker { gateway, plan, source, .. }, own) = (self.worker, changeable(&info.metadata));
        if info.delete_marker
            || self.listed.changeable.as_ref().map_or(plan.options.is_quick, |listed| *listed == own)
        {
            return Ok(Outcome::default());
        }
        let headers = source.read(Method::HEAD, self.key, self.listed, None).await?.headers;
        let there = self.metadata(&headers).await?;
        let lock = info.metadata.lock.following(
            there.lock.retention,
            there.lock.legal_hold,
            gateway.member.env.clock.wall(),
            plan.options.deletes,
        );
        let is_updated = lock != info.metadata.lock || there.tags != own.tags;
        if is_updated {
            self.worker.change(info, Some(changeable(&there))).await?;
        }
        let note = (lock != there.lock).then_some(
            "its lock is weaker at the source now; --delete lifts a legal hold or GOVERNANCE here too",
        );
        let note = note.or((!lacking::of_metadata(&info.metadata, &there).is_empty())
            .then_some("its metadata has changed at the source, and stays as it was imported"));
        Ok(Outcome { is_updated, note, ..Outcome::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_beyond_the_limit_of_a_part_is_split_within_the_limits() {
        for size in [PUT_MAX_LEN + 1, 5 << 40, 10_000 * PUT_MAX_LEN] {
            let parts = own_parts(size);
            assert!(
                !are_parts_of(&[size], size) && are_parts_of(&parts, size) && parts.len() <= 10_000,
                "{size}"
            );
        }
    }
}
