//! Sends a version to a store other than Ashlar, by plain S3 requests. MinIO also keeps its time and ETag, under an id
//! that follows from ours, so that a repeated request stores nothing twice.
//!
//! MinIO chooses the id of a delete marker itself. With an id, a repeated request would remove the marker.

use super::{
    link::{Deletion, Failure, Link},
    native::PARTS_AT_ONCE,
};
use crate::remotes::{Kind, Remote, path};
use ashlar_datapath::Outgoing;
use ashlar_hashing::EtagHasher;
use ashlar_s3api::{
    http_date,
    replication::plain::{self, encoded},
    xml::{self, XmlWriter},
};
use ashlar_s3client::{Body, Error, Reply, between};
use ashlar_types::{
    ETag, ListEntry, PieceTag, Sealer, VersionId, VersionInfo, VersionQuery,
    replication::{Changeable, Piece, Rule},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Method, StatusCode};
use std::sync::Arc;

const ANSWER_LEN_MAX: usize = 1 << 20;

fn set(headers: &mut HeaderMap, name: &'static str, value: &str) {
    headers.insert(name, value.parse().expect("ids, times and digests are ASCII"));
}

pub(super) fn with_md5(md5: [u8; 16], mut headers: HeaderMap) -> HeaderMap {
    set(&mut headers, "content-md5", &STANDARD.encode(md5));
    headers
}

/// The id under which MinIO keeps a version.
pub(super) fn uuid(info: &VersionInfo) -> String {
    if info.version_id.is_uuid() {
        return info.version_id.to_string();
    }
    let hash = blake3::hash(format!("{} {} {}", info.version_id, info.last_modified.0, info.key).as_bytes())
        .to_hex();
    format!("{}-{}-4{}-8{}-{}", &hash[..8], &hash[8..12], &hash[12..15], &hash[15..18], &hash[18..30])
}

/// The headers by which MinIO takes a replica.
fn of_minio(info: &VersionInfo) -> HeaderMap {
    // It orders versions by their time alone, so the sequence separates those of one millisecond.
    let nanoseconds =
        if let VersionId::Id { sequence, .. } = info.version_id { sequence.0 % 1_000_000 } else { 0 };
    let time = http_date::format_iso(info.last_modified).replace('Z', &format!("{nanoseconds:06}Z"));
    let mut headers = HeaderMap::new();
    set(&mut headers, "x-minio-source-mtime", &time);
    set(&mut headers, "x-minio-source-replication-request", "true");
    set(&mut headers, "x-amz-replication-status", "REPLICA");
    match info.delete_marker {
        true => set(&mut headers, "x-minio-source-deletemarker", "true"),
        false => set(&mut headers, "x-minio-source-etag", info.etag.as_str()),
    }
    headers
}

/// The requests about one version.
struct Sending<'a> {
    link: &'a Link<'a>,
    remote: &'a Arc<Remote>,
    version: &'a Outgoing,
    path: String,
}

impl Link<'_> {
    pub(super) async fn probe_foreign(&self, remote: &Remote, has_locks: bool) -> Result<(), Failure> {
        let bucket = &self.destination.bucket;
        if remote.document(&format!("/{bucket}?versioning=")).await?.child_text("Status") != Some("Enabled") {
            return Err(Failure::refused("versioning is not enabled on the destination"));
        }
        match has_locks {
            false => Ok(()),
            true => match remote.document(&format!("/{bucket}?object-lock=")).await {
                Err(error) if error.has_code("ObjectLockConfigurationNotFoundError") => {
                    Err(Failure::refused("the source has object lock, and the destination does not"))
                }
                found => Ok(found.map(drop)?),
            },
        }
    }

    /// Returns the id that the version has there.
    pub(super) async fn send_foreign(
        &self,
        remote: &Arc<Remote>,
        version: &Outgoing,
        rule: Option<&Rule>,
    ) -> Result<Option<String>, Failure> {
        let (info, own) = (&version.info, version.info.version_id.to_string());
        let is_imported =
            info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.import_run().is_some());
        self.check_key(remote, info).await?;
        let id = if is_imported && self.has_foreign(remote, info, &own).await? {
            own
        } else if let Some(id) = self.marker_at_minio(remote, info).await? {
            id
        } else {
            match Box::pin(self.store_foreign(remote, version, rule)).await {
                // MinIO refuses a replica that it has, as after a lost response.
                Err(_)
                    if remote.kind == Kind::Minio && self.has_foreign(remote, info, &uuid(info)).await? =>
                {
                    uuid(info)
                }
                stored => return stored,
            }
        };
        self.change_foreign(remote, info, &id).await.map(|()| Some(id))
    }

    /// Refuses a key that the store would take for another one. An upload that is begun and aborted shows that without
    /// touching any object.
    #[ashlar_runtime::boxed]
    async fn check_key(&self, remote: &Remote, info: &VersionInfo) -> Result<(), Failure> {
        let (key, path) = (info.key.as_str(), path(&self.destination.bucket, &info.key));
        if !key.strip_suffix('/').unwrap_or(key).split('/').any(|segment| matches!(segment, "" | "." | ".."))
        {
            return Ok(());
        }
        let send = async |method, query: String| {
            remote
                .client
                .retrying(method, &format!("{path}?{query}"), HeaderMap::new(), Bytes::new())
                .await?
                .bytes(ANSWER_LEN_MAX)
                .await
        };
        let begun = xml::parse(&send(Method::POST, "uploads=".into()).await?, &xml::Limits::default())
            .map_err(|_| Error::Malformed)?;
        let upload = begun.child_text("UploadId").filter(|id| !id.is_empty()).ok_or(Error::Malformed)?;
        drop(send(Method::DELETE, format!("uploadId={}", encoded(upload))).await);
        match begun.child_text("Key").unwrap_or_default() {
            stored if stored == key => Ok(()),
            stored => Err(Failure::refused(format!("the remote would store it under the key {stored:.200}"))),
        }
    }

    /// The id of this delete marker at MinIO, which keeps its time. In doubt it is `None`: a second marker does no harm.
    #[ashlar_runtime::boxed]
    async fn marker_at_minio(&self, remote: &Remote, info: &VersionInfo) -> Result<Option<String>, Failure> {
        if remote.kind != Kind::Minio || !info.delete_marker {
            return Ok(None);
        }
        let listed =
            match remote.versions_since(&self.destination.bucket, &info.key, info.last_modified).await {
                Err(error) if error.has_code("AccessDenied") => Vec::new(),
                listed => listed?,
            };
        let mut alike = listed
            .into_iter()
            .rev()
            .filter(|listed| listed.is_delete_marker && listed.time == info.last_modified)
            .peekable();
        if alike.peek().is_none() {
            return Ok(None);
        }
        // Older markers of the same millisecond come first.
        let (prefix, version_after) = (info.key.to_string(), Some(info.version_id));
        let query = VersionQuery {
            key_after: prefix.clone(),
            prefix,
            version_after,
            max_entries: 100,
            ..VersionQuery::default()
        };
        let older = self.gateway.member.store.list_versions(self.source.bucket(), query).await?.entries;
        let is_alike = |entry: &&ListEntry| matches!(entry, ListEntry::Object(own) if own.key == info.key && own.delete_marker && own.last_modified == info.last_modified);
        Ok(alike.nth(older.iter().filter(is_alike).count()).map(|listed| listed.version))
    }

    pub(super) async fn delete_foreign(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        id: Option<String>,
    ) -> Result<Deletion, Failure> {
        let id = match id {
            None if remote.kind == Kind::Minio => {
                self.marker_at_minio(remote, info).await?.unwrap_or_else(|| uuid(info))
            }
            None => return Ok(Deletion::Done),
            Some(id) => id,
        };
        self.check_key(remote, info).await?;
        let target = format!("{}?versionId={}", path(&self.destination.bucket, &info.key), encoded(&id));
        match remote.client.retrying(Method::DELETE, &target, HeaderMap::new(), Bytes::new()).await {
            Err(error) if error.is_outage() => return Err(error.into()),
            Err(error) if error.has_code("NoSuchVersion") || error.has_code("NoSuchKey") => {}
            // The words of MinIO and of S3.
            Err(Error::Refused { message, .. })
                if !info.metadata.lock.is_unset()
                    || message.contains("WORM")
                    || message.contains("object lock") =>
            {
                return Ok(Deletion::Protected);
            }
            reply => drop(reply?.bytes(ANSWER_LEN_MAX).await?),
        }
        match self.has_foreign(remote, info, &id).await? {
            true => Err(Failure::refused("the remote has confirmed the delete, and still has the version")),
            false => Ok(Deletion::Done),
        }
    }

    /// Whether the copy with this id may rank above a version that keeps its time.
    pub(super) async fn may_be_later(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        id: &str,
    ) -> Result<bool, Failure> {
        let target = format!("{}?versionId={}", path(&self.destination.bucket, &info.key), encoded(id));
        match remote.client.retrying(Method::HEAD, &target, HeaderMap::new(), Bytes::new()).await {
            Ok(reply) => Ok(reply
                .header("last-modified")
                .and_then(http_date::parse_http)
                .is_none_or(|time| time.seconds() >= info.last_modified.seconds())),
            Err(error) if error.is_outage() => Err(error.into()),
            Err(_) => Ok(true),
        }
    }

    /// Whether a store that chooses its ids serves the bytes of a deleted version, as after a lost reply.
    #[ashlar_runtime::boxed]
    pub(super) async fn may_have_unknown_copy(&self, deleted: &VersionInfo) -> Result<bool, Failure> {
        if self.foreign().is_none_or(|remote| remote.kind != Kind::S3) {
            return Ok(false);
        }
        let is_alike = |is_marker, etag: &ETag| {
            is_marker == deleted.delete_marker && (is_marker || *etag == deleted.etag)
        };
        Ok(self
            .latest(&deleted.key)
            .await?
            .is_some_and(|theirs| is_alike(theirs.is_delete_marker, &theirs.etag))
            && self
                .gateway
                .latest(self.source.bucket(), &deleted.key)
                .await?
                .is_none_or(|own| !is_alike(own.delete_marker, &own.etag)))
    }

    /// Whether the store shows that it has the version under this id.
    async fn has_foreign(&self, remote: &Remote, info: &VersionInfo, id: &str) -> Result<bool, Failure> {
        let target = format!("{}?versionId={}", path(&self.destination.bucket, &info.key), encoded(id));
        match remote.client.retrying(Method::HEAD, &target, HeaderMap::new(), Bytes::new()).await {
            Ok(mut reply) => Ok(reply.next().await?.is_none()
                && reply.header("etag").is_some_and(|etag| ETag::parse(etag) == info.etag)),
            Err(error) if error.is_outage() => Err(error.into()),
            Err(error) => Ok(info.delete_marker
                && matches!(error, Error::Refused { status: StatusCode::METHOD_NOT_ALLOWED, .. })),
        }
    }

    async fn store_foreign(
        &self,
        remote: &Arc<Remote>,
        version: &Outgoing,
        rule: Option<&Rule>,
    ) -> Result<Option<String>, Failure> {
        if version.has_customer_key() {
            return Err(Failure::refused("an object with SSE-C can be replicated only to Ashlar"));
        }
        let info = &version.info;
        if let Some(name) = plain::instruction(&info.metadata) {
            return Err(Failure::refused(format!(
                "the remote would act on the metadata {name}: copy the object without it, and delete this version"
            )));
        }
        let sending =
            Sending { link: self, remote, version, path: path(&self.destination.bucket, &info.key) };
        let id = (remote.kind == Kind::Minio && !info.delete_marker).then(|| uuid(info));
        let origin = if remote.kind == Kind::Minio { of_minio(info) } else { HeaderMap::new() };
        let query = id.as_ref().map(|id| format!("?versionId={id}")).unwrap_or_default();
        let target = format!("{}{query}", sending.path);
        let reply = if info.delete_marker {
            remote.client.send(Method::DELETE, &target, origin, Bytes::new().into()).await?
        } else {
            let (class, key) =
                rule.map_or((None, None), |rule| (rule.storage_class.as_deref(), rule.key_name.as_deref()));
            let mut headers =
                plain::headers(&info.metadata, class, key, self.gateway.member.env.clock.wall());
            headers.extend(origin.clone());
            match &version.pieces()?[..] {
                [whole @ Piece { number: 0, .. }] => sending.put(&target, headers, whole).await?,
                parts => {
                    let begin = format!("{}?uploads={}", sending.path, query.replace('?', "&"));
                    sending.upload(&begin, headers, origin, parts).await?
                }
            }
        };
        match reply.header("x-amz-version-id").filter(|id| (1..=1024).contains(&id.len()) && *id != "null") {
            Some(given) if id.is_none_or(|id| id == given) => Ok(Some(given.to_owned())),
            Some(_) => Err(Failure::refused(
                "the remote has not kept the version id, so it is not of the kind minio",
            )),
            None => self.check_without_id(remote, info).await.map(|()| None),
        }
    }

    /// Checks a write whose reply names no version. MinIO keeps no versions of folders, and no marker of an absent key.
    #[ashlar_runtime::boxed]
    async fn check_without_id(&self, remote: &Remote, info: &VersionInfo) -> Result<(), Failure> {
        self.probe_foreign(remote, false).await.map_err(|failure| Failure::outage(failure.why))?;
        let target = path(&self.destination.bucket, &info.key);
        let is_right =
            match remote.client.retrying(Method::HEAD, &target, HeaderMap::new(), Bytes::new()).await {
                Ok(_) => !info.delete_marker && info.size == 0 && info.key.as_str().ends_with('/'),
                Err(Error::Refused { status: StatusCode::NOT_FOUND, .. }) => info.delete_marker,
                Err(error) => return Err(error.into()),
            };
        if is_right { Ok(()) } else { Err(Failure::refused("the reply of the remote names no version")) }
    }

    /// A version that is gone there needs no change.
    pub(super) async fn change_foreign(
        &self,
        remote: &Remote,
        info: &VersionInfo,
        id: &str,
    ) -> Result<(), Failure> {
        for (resource, document) in
            plain::changes(&Changeable::of(info), self.gateway.member.env.clock.wall())
        {
            let target = format!(
                "{}?{resource}=&versionId={}",
                path(&self.destination.bucket, &info.key),
                encoded(id)
            );
            let mut md5 = EtagHasher::new();
            md5.update(&document);
            match remote
                .client
                .retrying(Method::PUT, &target, with_md5(md5.finish(), HeaderMap::new()), document.into())
                .await
            {
                Err(error) if error.has_code("NoSuchVersion") || error.has_code("NoSuchKey") => break,
                reply => drop(reply?.bytes(ANSWER_LEN_MAX).await?),
            }
        }
        Ok(())
    }
}

impl Sending<'_> {
    /// With `Content-MD5`, which every store verifies. Where the ETag is no MD5, the bytes are read twice.
    async fn put(&self, target: &str, headers: HeaderMap, piece: &Piece) -> Result<Reply, Failure> {
        let read = || {
            Box::pin(self.link.gateway.member.store.read_piece(
                self.link.source.bucket(),
                self.version,
                piece,
            ))
        };
        let is_hidden = self
            .version
            .info
            .metadata
            .seal
            .as_ref()
            .is_some_and(|seal| matches!(seal.by, Sealer::Named { .. }));
        let md5 = match piece.tag {
            PieceTag::Md5(md5) if !is_hidden => md5,
            PieceTag::Md5(_) | PieceTag::Opaque(_) => {
                let (mut bytes, mut md5) = (read().await?, EtagHasher::new());
                while let Some(bytes) = bytes.try_next().await? {
                    md5.update(&bytes);
                }
                md5.finish()
            }
        };
        let body = Body { len: piece.size, stream: self.remote.paced(read().await?) };
        let mut reply = self.remote.client.send(Method::PUT, target, with_md5(md5, headers), body).await?;
        reply.bytes(ANSWER_LEN_MAX).await?;
        Ok(reply)
    }

    async fn upload(
        &self,
        begin: &str,
        headers: HeaderMap,
        origin: HeaderMap,
        parts: &[Piece],
    ) -> Result<Reply, Failure> {
        let client = &self.remote.client;
        let begun =
            client.retrying(Method::POST, begin, headers, Bytes::new()).await?.bytes(ANSWER_LEN_MAX).await?;
        let upload = between(&begun, "<UploadId>", "</UploadId>").ok_or(Error::Malformed)?;
        let target = &format!("{}?uploadId={}", self.path, encoded(&upload));
        let completed = async {
            let sending = stream::iter(parts.to_vec()).map(|part| async move {
                let reply = self
                    .put(&format!("{target}&partNumber={}", part.number), HeaderMap::new(), &part)
                    .await?;
                Ok::<_, Failure>((part.number, reply.header("etag").ok_or(Error::Malformed)?.to_owned()))
            });
            let mut xml = XmlWriter::new("CompleteMultipartUpload");
            for (number, etag) in sending.buffered(PARTS_AT_ONCE).boxed().try_collect::<Vec<_>>().await? {
                xml.open("Part").element("PartNumber", number).element("ETag", etag).close();
            }
            let mut reply =
                client.send(Method::POST, target, origin, Bytes::from(xml.finish()).into()).await?;
            // It may fail after its status was sent.
            let document = reply.bytes(ANSWER_LEN_MAX).await?;
            match between(&document, "<Code>", "</Code>") {
                Some(_) => Err(Error::refused(StatusCode::OK, "", &document).into()),
                None => Ok(reply),
            }
        };
        let completed: Result<Reply, Failure> = completed.await;
        if completed.is_err() {
            drop(client.retrying(Method::DELETE, target, HeaderMap::new(), Bytes::new()).await);
        }
        completed
    }
}
