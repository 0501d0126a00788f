//! Sends a version to a store other than Ashlar, by plain S3 requests. MinIO also keeps its time and ETag, under an id
//! that follows from ours, so that a repeated request stores nothing twice.

mod changes;
pub(super) mod keys;
mod markers;

use super::{
    link::{Failure, Link},
    native::PARTS_AT_ONCE,
};
use crate::remotes::{Kind, Remote, listing::Listed, path};
use ashlar_datapath::Outgoing;
use ashlar_hashing::EtagHasher;
use ashlar_s3api::{
    http_date,
    replication::plain::{self, encoded},
    xml::XmlWriter,
};
use ashlar_s3client::{Body, Error, Reply, between};
use ashlar_types::{
    ETag, ObjectKey, PieceTag, Sealer, VersionId, VersionInfo,
    replication::{Piece, Rule},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Method, StatusCode};
use std::sync::Arc;

const ANSWER_LEN_MAX: usize = 1 << 20;
/// The length of a UUID without its last group, which is random in the id of a delete marker.
const STEM_LEN: usize = 24;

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

/// Whether this cluster has chosen the id for the version, which has then kept its time too.
pub(super) fn is_id_of(info: &VersionInfo, id: &str) -> bool {
    id.starts_with(&uuid(info)[..STEM_LEN])
}

fn given_id(reply: &Reply) -> Option<&str> {
    reply.header("x-amz-version-id").filter(|id| (1..=1024).contains(&id.len()) && *id != "null")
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

    /// Returns the id that the version has there. `kind` may be lower than that of the remote.
    pub(super) async fn send_foreign(
        &self,
        remote: &Arc<Remote>,
        kind: Kind,
        version: &Outgoing,
        rule: Option<&Rule>,
    ) -> Result<Option<String>, Failure> {
        let (info, own) = (&version.info, version.info.version_id.to_string());
        let is_imported =
            info.metadata.lineage.as_ref().is_some_and(|lineage| lineage.import_run().is_some());
        if let Some(why) = self.key_refusal(remote, &info.key).await? {
            return Err(why);
        }
        let id = if is_imported && self.has_foreign(remote, info, &own).await? {
            own
        } else if kind == Kind::Minio && info.delete_marker {
            self.store_marker(remote, info).await?
        } else {
            match Box::pin(self.store_foreign(remote, kind, version, rule)).await {
                // MinIO refuses a replica that it has, as after a lost response.
                Err(failure)
                    if kind == Kind::Minio
                        && !failure.is_throttled
                        && self.has_foreign(remote, info, &uuid(info)).await? =>
                {
                    uuid(info)
                }
                stored => return stored,
            }
        };
        self.change_foreign(remote, info, &id).await.map(|()| Some(id))
    }

    /// The version with this id, or the current object, by a HEAD. A delete marker has no time.
    #[ashlar_runtime::boxed]
    pub(super) async fn head(
        &self,
        remote: &Remote,
        key: &ObjectKey,
        id: Option<&str>,
    ) -> Result<Option<Listed>, Error> {
        let query = id.map(|id| format!("?versionId={}", encoded(id))).unwrap_or_default();
        let target = path(&self.destination.bucket, key) + &query;
        let reply = match remote.client.retrying(Method::HEAD, &target, HeaderMap::new(), Bytes::new()).await
        {
            // An id of another store's format is a bad request.
            Err(Error::Refused { status: StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST, .. }) => {
                return Ok(None);
            }
            Err(Error::Refused { status: StatusCode::METHOD_NOT_ALLOWED, .. }) => None,
            reply => Some(reply?),
        };
        let header = |name| reply.as_ref().and_then(|reply| reply.header(name));
        Ok(Some(Listed {
            key: key.to_string(),
            version: header("x-amz-version-id").or(id).unwrap_or("null").to_owned(),
            is_delete_marker: reply.is_none(),
            size: header("content-length").and_then(|len| len.parse().ok()).unwrap_or(0),
            etag: ETag::parse(header("etag").unwrap_or_default()),
            time: header("last-modified").and_then(http_date::parse_http).unwrap_or_default(),
            is_latest: id.is_none(),
            changeable: None,
        }))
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
        if self.foreign().is_none_or(|remote| remote.kind != Kind::S3)
            || keys::check_dots(deleted.key.as_str()).is_err()
        {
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
        kind: Kind,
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
        let id = (kind == Kind::Minio).then(|| uuid(info));
        let origin = if kind == Kind::Minio { of_minio(info) } else { HeaderMap::new() };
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
        match given_id(&reply) {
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
