//! The requests of an import to its source. An error is never taken for absence.

use crate::{
    gateway::Gateway,
    remotes::{
        Kind, Remote,
        listing::{Listed, Marker, extended},
        path,
        throttle::is_throttled,
    },
    replication::{Failure, remote},
};
use ashlar_catalog::import::Options;
use ashlar_runtime::{Clock, sync::lock};
use ashlar_s3api::{
    error::S3Error,
    import::{object, settings},
    replication::plain::encoded,
    xml::Element,
};
use ashlar_s3client::{Error, Reply};
use ashlar_types::{ETag, ObjectError, ObjectKey, ReadStream, Versioning};
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http::{HeaderMap, HeaderValue, Method, header};
use serde::{Deserialize, Serialize};
use std::{
    ops::Range,
    sync::{Arc, Mutex},
};

pub(super) const PAGE: u32 = 1000;
/// All versions of one key are in memory together.
pub(super) const KEY_VERSIONS_MAX: usize = 200_000;
const SETTING_LEN_MAX: usize = 2 << 20;

/// Why a step for one version failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportError {
    #[error("the source: {0}")]
    Source(#[from] Error),
    /// The source throttles listings too, so the whole batch waits.
    #[error("the source: {0}")]
    Busy(Error),
    #[error("{0}")]
    Here(#[from] ObjectError),
    #[error("{0}")]
    Refused(String),
}

impl From<S3Error> for ImportError {
    fn from(error: S3Error) -> Self {
        Self::Refused(
            error
                .elements
                .iter()
                .fold(error.message, |text, (name, value)| format!("{text} ({name}: {value})")),
        )
    }
}

impl ImportError {
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Self::Source(error) | Self::Busy(error) => error.is_outage(),
            Self::Here(error) => Failure::from(error.clone()).is_outage,
            Self::Refused(_) => false,
        }
    }
}

impl From<ImportError> for Failure {
    fn from(trouble: ImportError) -> Self {
        Self { is_outage: trouble.is_outage(), ..Self::refused(trouble.to_string()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Listing {
    Versions,
    /// For a bucket without versions, since not every store has ListObjectVersions.
    Objects,
    /// SeaweedFS can skip keys between two pages of ListObjectVersions. So only deleted keys are taken from it; the
    /// others come from ListObjectsV2, with one listing of versions each.
    Both,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Traits {
    pub(super) versioning: Versioning,
    pub(super) has_lock: bool,
    pub(super) listing: Listing,
}

pub(super) struct Source {
    pub(super) remote: Arc<Remote>,
    pub(super) bucket: String,
    pub(super) traits: Traits,
    pub(super) clock: Arc<dyn Clock>,
}

/// Takes the error that has ended the stream of a body.
pub(super) struct Interruption(Arc<Mutex<Option<Error>>>);

impl Interruption {
    pub(super) fn or(&self, error: ObjectError) -> ImportError {
        lock(&self.0).take().map_or(ImportError::Here(error), ImportError::Source)
    }
}

fn has_status(error: &Error, wanted: u16) -> bool {
    matches!(error, Error::Refused { status, .. } if *status == wanted)
}

/// Names what a lack of rights is about.
pub(super) fn denied(error: Error, what: &str) -> ImportError {
    if error.has_code("AccessDenied") {
        ImportError::Refused(format!("the remote's keys may not read {what}; they need s3:Get* and s3:List*"))
    } else {
        error.into()
    }
}

/// Whether the error says that a setting is not set, or that the store has no such settings.
fn is_unset(error: &Error) -> bool {
    has_status(error, 501)
        || matches!(error, Error::Refused { code, .. }
        if code == "NotImplemented" || (code.contains("NoSuch") || code.contains("NotFound")) && !["NoSuchBucket", "NoSuchKey", "NoSuchVersion"].contains(&code.as_str()))
}

impl Source {
    pub(super) async fn open(gateway: &Gateway, options: &Options) -> Result<Self, Failure> {
        let traits =
            Traits { versioning: Versioning::Unversioned, has_lock: false, listing: Listing::Versions };
        let source = Self::new(gateway, options, traits).await?;
        Ok(Self { traits: Box::pin(source.read_traits()).await?, ..source })
    }

    pub(super) async fn new(gateway: &Gateway, options: &Options, traits: Traits) -> Result<Self, Failure> {
        let (remote, clock) =
            (remote(gateway, &options.remote).await?, Arc::clone(&gateway.member.env.clock));
        Ok(Self { remote, bucket: encoded(&options.bucket), traits, clock })
    }

    async fn read_traits(&self) -> Result<Traits, ImportError> {
        let versioning = self.setting("versioning").await?;
        let versioning =
            match settings::content(&versioning)?.as_ref().and_then(|root| root.child_text("Status")) {
                Some("Enabled") => Versioning::Enabled,
                Some("Suspended") => Versioning::Suspended,
                _ => Versioning::Unversioned,
            };
        let has_lock = versioning == Versioning::Enabled
            && settings::content(&self.setting(settings::OBJECT_LOCK).await?)?.is_some();
        let listing = match (self.remote.kind, versioning) {
            (Kind::Ashlar | Kind::Minio, _) => Listing::Versions,
            (Kind::S3, Versioning::Unversioned) => Listing::Objects,
            (Kind::S3, _) if self.server().await?.starts_with("SeaweedFS") => Listing::Both,
            (Kind::S3, _) => Listing::Versions,
        };
        Ok(Traits { versioning, has_lock, listing })
    }

    pub(super) async fn send(
        &self,
        method: Method,
        target: &str,
        headers: HeaderMap,
    ) -> Result<Reply, Error> {
        let is_head = method == Method::HEAD;
        let (client, method, headers) = (&self.remote.client, &method, &headers);
        // The client's own retries would hide refusals from the throttle.
        let request = || async move {
            match client.send(method.clone(), target, headers.clone(), Bytes::new().into()).await {
                Err(error)
                    if error.is_outage() && !is_throttled(&error) && !matches!(error, Error::Timeout) =>
                {
                    client.retrying(method.clone(), target, headers.clone(), Bytes::new()).await
                }
                reply => reply,
            }
        };
        let mut reply = Box::pin(self.remote.throttle.send(&*self.clock, request)).await?;
        if is_head {
            // Returns the connection to the pool.
            reply.next().await?;
        }
        Ok(reply)
    }

    /// The `Server` header. Fails if the source is down.
    pub(super) async fn server(&self) -> Result<String, Error> {
        let target = format!("/{}?max-keys=1", self.bucket);
        let reply =
            Box::pin(self.remote.client.retrying(Method::GET, &target, HeaderMap::new(), Bytes::new()))
                .await?;
        Ok(reply.header("server").unwrap_or_default().to_owned())
    }

    /// Empty if it is not set.
    pub(super) async fn optional(&self, target: &str) -> Result<Bytes, Error> {
        match self.send(Method::GET, target, HeaderMap::new()).await {
            Err(error) if is_unset(&error) => Ok(Bytes::new()),
            reply => reply?.bytes(SETTING_LEN_MAX).await,
        }
    }

    pub(super) async fn setting(&self, name: &str) -> Result<Bytes, ImportError> {
        let is_listing = |document: &[u8]| {
            String::from_utf8_lossy(&document[..document.len().min(80)]).contains("<ListBucketResult")
        };
        match self.optional(&format!("/{}?{name}=", self.bucket)).await {
            // Ceph refuses the APIs that are switched off.
            Err(error)
                if error.has_code("MethodNotAllowed") && ["website", "notification"].contains(&name) =>
            {
                Ok(Bytes::new())
            }
            // The store does not know the subresource. The keys in its answer need not be valid XML.
            Ok(document) if is_listing(&document) => Ok(Bytes::new()),
            document => document.map_err(|error| denied(error, &format!("the bucket's {name}"))),
        }
    }

    /// A page of current keys from another operation than that of `page`, in the same order.
    pub(super) async fn second_page(&self, marker: &Marker) -> Result<(Vec<String>, Option<Marker>), Error> {
        let (page, next) = match self.remote.kind {
            Kind::S3 => self.remote.objects_v1(&self.bucket, marker, PAGE).await?,
            Kind::Minio | Kind::Ashlar => self.remote.objects(&self.bucket, marker, PAGE, "").await?,
        };
        let mut keys: Vec<_> = page.into_iter().map(|listed| listed.key).collect();
        if self.traits.listing == Listing::Versions {
            keys.sort();
        }
        if next.as_ref() == Some(marker) { Err(Error::Malformed) } else { Ok((keys, next)) }
    }

    pub(super) async fn page(
        &self,
        listing: Listing,
        marker: &Marker,
    ) -> Result<(Vec<Listed>, Option<Marker>), Error> {
        let versions = |more| self.remote.versions(&self.bucket, marker, PAGE, more);
        let page = match listing {
            Listing::Objects => self.remote.objects(&self.bucket, marker, PAGE, "").await,
            // Names of user metadata become names of elements there, which need not be valid XML.
            Listing::Versions if self.remote.kind == Kind::Minio => match versions("&metadata=true").await {
                Err(Error::Malformed) => versions("").await,
                page => page,
            },
            Listing::Versions | Listing::Both => versions("").await,
        }?;
        if page.1.as_ref() == Some(marker) { Err(Error::Malformed) } else { Ok(page) }
    }

    /// The newest first.
    pub(super) async fn versions_of(&self, key: &str) -> Result<Vec<Listed>, Error> {
        let more = format!("&prefix={}", encoded(key));
        let (mut found, mut marker) = (Vec::new(), Some(Marker::default()));
        while let Some(from) = marker.filter(|_| found.len() <= KEY_VERSIONS_MAX) {
            let (page, next) = match self.traits.listing {
                Listing::Objects => self.remote.objects(&self.bucket, &from, PAGE, &more).await?,
                Listing::Versions | Listing::Both => {
                    self.remote.versions(&self.bucket, &from, PAGE, &more).await?
                }
            };
            marker = next.filter(|next| *next != from && page.iter().all(|listed| listed.key == key));
            found.extend(page.into_iter().filter(|listed| listed.key == key));
        }
        Ok(found)
    }

    fn target(&self, key: &ObjectKey, version: &str, parameter: &str) -> String {
        let version = (self.traits.versioning != Versioning::Unversioned)
            .then(|| format!("versionId={}", encoded(version)));
        let query = version
            .as_deref()
            .into_iter()
            .chain((!parameter.is_empty()).then_some(parameter))
            .collect::<Vec<_>>()
            .join("&");
        format!("{}{}{query}", path(&self.bucket, key), if query.is_empty() { "" } else { "?" })
    }

    /// A second opinion on a version that a listing lacks.
    pub(super) async fn has(&self, key: &ObjectKey, version: &str) -> Result<bool, Error> {
        match self.send(Method::GET, &self.target(key, version, ""), HeaderMap::new()).await {
            Err(error) if error.has_code("NoSuchKey") || error.has_code("NoSuchVersion") => Ok(false),
            // A delete marker.
            Err(error) if has_status(&error, 405) => Ok(true),
            reply => reply.map(|_| true),
        }
    }

    /// Fails if the version is no longer the listed one.
    pub(super) async fn read(
        &self,
        method: Method,
        key: &ObjectKey,
        listed: &Listed,
        range: Option<Range<u64>>,
    ) -> Result<Reply, ImportError> {
        let (mut headers, target) = (HeaderMap::new(), self.target(key, &listed.version, ""));
        match &range {
            Some(Range { start, end }) => headers.insert(
                header::RANGE,
                format!("bytes={start}-{}", end - 1).parse().expect("numbers are ASCII"),
            ),
            None => headers.insert("x-amz-checksum-mode", HeaderValue::from_static("ENABLED")),
        };
        let reply = match self.send(method.clone(), &target, headers.clone()).await {
            // Only a GET gives the reason.
            Err(error) if method == Method::HEAD && (!error.is_outage() || has_status(&error, 503)) => {
                self.send(Method::GET, &target, headers).await
            }
            reply => reply,
        };
        if reply
            .as_ref()
            .is_err_and(|error| has_status(error, 400) && error.to_string().contains("ncryption"))
        {
            return Err(ImportError::Refused(
                "it is encrypted with a customer's key (SSE-C), so only that key's owner can copy it"
                    .to_owned(),
            ));
        }
        let reply = reply?;
        let len = range.map_or(listed.size, |range| range.end - range.start);
        if reply.header("etag").is_some_and(|etag| ETag::parse(etag) != listed.etag)
            || reply.header("content-length").is_some_and(|found| found.parse() != Ok(len))
        {
            return Err(ImportError::Refused(
                "it has changed at the source since it was listed; run the import again".to_owned(),
            ));
        }
        Ok(reply)
    }

    /// Within the bandwidth limit.
    pub(super) fn body(&self, reply: Reply) -> (ReadStream, Interruption) {
        let error = Arc::new(Mutex::new(None));
        let bytes = stream::try_unfold((reply, Arc::clone(&error)), |(mut reply, error)| async move {
            match reply.next().await {
                Ok(bytes) => Ok(bytes.map(|bytes| (bytes, (reply, error)))),
                Err(cause) => {
                    *lock(&error) = Some(cause);
                    Err(ObjectError::Unavailable("the source has interrupted the download"))
                }
            }
        });
        (self.remote.paced(Box::pin(bytes)), Interruption(error))
    }

    /// The size and the CRC-64/NVME of the content.
    pub(super) async fn digest(&self, reply: Reply) -> Result<(u64, u64), ImportError> {
        let (mut body, interruption) = self.body(reply);
        let mut digest = (0, 0);
        while let Some(bytes) = body.try_next().await.map_err(|error| interruption.or(error))? {
            digest = extended(digest, &bytes);
        }
        Ok(digest)
    }

    /// `None`: the source does not say. SeaweedFS says it only to a GET.
    pub(super) async fn part_size(
        &self,
        key: &ObjectKey,
        listed: &Listed,
        number: u16,
    ) -> Result<Option<u64>, Error> {
        let target = self.target(key, &listed.version, &format!("partNumber={number}"));
        for method in [Method::HEAD, Method::GET] {
            let size = match self.send(method, &target, HeaderMap::new()).await {
                Err(error) if !error.is_outage() => return Ok(None),
                reply => reply?.header("content-length").and_then(|len| len.parse().ok()),
            };
            if size != Some(listed.size) {
                return Ok(size);
            }
        }
        Ok(Some(listed.size))
    }

    async fn subresource(
        &self,
        key: &ObjectKey,
        version: &str,
        name: &str,
    ) -> Result<Option<Element>, ImportError> {
        let document = self.optional(&self.target(key, version, &format!("{name}="))).await;
        Ok(settings::content(&document.map_err(|error| denied(error, &format!("its {name}")))?)?)
    }

    pub(super) async fn tags(
        &self,
        key: &ObjectKey,
        version: &str,
    ) -> Result<Vec<(String, String)>, ImportError> {
        Ok(self
            .subresource(key, version, "tagging")
            .await?
            .map_or(Ok(Vec::new()), |root| object::tags(&root))?)
    }

    /// Stores silently omit tags and locks from their responses if the keys may not read them.
    pub(super) async fn check_rights(&self, key: &ObjectKey, version: &str) -> Result<(), ImportError> {
        for name in &["tagging", "retention", "legal-hold"][..if self.traits.has_lock { 3 } else { 1 }] {
            self.subresource(key, version, name).await?;
        }
        Ok(())
    }
}
