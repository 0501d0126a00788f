//! Remotes: the other S3 stores that an administrator has registered, each with its client.

pub mod listing;
pub(crate) mod throttle;

use anyhow::{Context, bail, ensure};
use ashlar_catalog::{Ask, ask, command::SystemCommand, notify::Target, rights::Secret};
use ashlar_datapath::query_error;
use ashlar_member::member::Member;
use ashlar_outbound::Trust;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Opaque, sync::lock};
use ashlar_s3api::{
    auth::sign::{SigV4Signer, SignedPayload},
    replication::{plain::encoded, wire::SITE},
};
use ashlar_s3client::{Client, Endpoint, Error, Region, Signer};
use ashlar_types::{
    BucketId, BucketName, Feature, GroupId, ObjectError, ObjectKey, ReadStream, Timestamp,
    event::REPLICATION_AGENT,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

const DEADLINE: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(60);
pub(crate) const TRANSFERS_AT_ONCE: usize = 16;
/// A paced connection gets at least so many bytes a second, or the remote would close it.
const CONNECTION_RATE_MIN: u64 = 256 << 10;
const BANDWIDTH_MIN: u64 = 64 << 10;
/// Bytes that a paced stream sends at a time.
const PACED_LEN: usize = 64 << 10;

/// A remote of another kind is asked so often whether it is Ashlar.
const IDENTIFY_INTERVAL: Duration = Duration::from_secs(600);
/// The hash of the body of an admin call, in hexadecimal. Other bodies are not signed.
const BODY_HASH: &str = "x-amz-content-sha256";

/// In the order of what they keep of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    S3,
    Minio,
    Ashlar,
}

pub struct Remotes {
    member: Arc<Member>,
    /// As they were read last. One that has not changed keeps its connections.
    known: Opaque<Mutex<Vec<Arc<Remote>>>>,
}

pub struct Remote {
    member: Arc<Member>,
    stored: Target,
    /// Without the secret key.
    pub config: wire::Remote,
    pub kind: Kind,
    pub client: Client,
    /// By the monotonic clock: when this node's share of the bandwidth is free again.
    free: Arc<Mutex<Duration>>,
    /// By the monotonic clock: when it is next asked whether it is Ashlar.
    next_identified: Mutex<Duration>,
    as_site: OnceLock<Arc<Self>>,
    pub(crate) throttle: throttle::Throttle,
}

/// Separates a stored secret key from its session token.
pub const BEFORE_TOKEN: char = '\n';

struct Keys {
    access_key: String,
    secret: Secret,
    /// The region of buckets for which the store has named no other.
    region: Region,
    /// The headers that every request gets.
    headers: HeaderMap,
}

impl Signer for Keys {
    fn sign(&self, request: &mut Request<()>, now: Timestamp) -> Result<(), String> {
        request.headers_mut().extend(self.headers.clone());
        let (mut secrets, Region(region)) =
            (self.secret.0.split(BEFORE_TOKEN), request.extensions().get().unwrap_or(&self.region));
        let signer = SigV4Signer::new(&self.access_key, secrets.next().unwrap_or_default(), region)
            .with_token(secrets.next().map(str::to_owned));
        let hash = request.headers().get(BODY_HASH).and_then(|hash| blake3::Hash::from_hex(hash).ok());
        let payload = hash.map_or(SignedPayload::Unsigned, |hash| SignedPayload::Sha256(hash.into()));
        signer.sign(request, now, &payload).map(drop).map_err(|error| error.message)
    }
}

impl Remotes {
    pub fn new(member: Arc<Member>) -> Self {
        Self { member, known: Opaque::default() }
    }

    /// Linearizable, sorted by name.
    pub async fn list(&self) -> Result<Vec<Arc<Remote>>, ObjectError> {
        if !self.member.has(Feature::Remotes) {
            return Ok(Vec::new());
        }
        let stored =
            self.member.metadata.ask(GroupId::SYSTEM, ask::Remotes, DEADLINE).await.map_err(query_error)?;
        let mut known = lock(&self.known);
        let remote = |stored: Target| match known.iter().find(|known| known.stored == stored) {
            Some(same) => Some(Arc::clone(same)),
            None => {
                let config = serde_json::from_str(&stored.config).unwrap_or_default();
                let remote = Remote::new(&self.member, config, stored.secret);
                remote
                    .inspect_err(|error| tracing::error!(remote = stored.name, %error, "cannot use a remote"))
                    .ok()
                    .map(Arc::new)
            }
        };
        *known = stored.into_iter().filter_map(remote).collect();
        Ok(known.clone())
    }

    pub async fn get(&self, name: &str) -> Result<Option<Arc<Remote>>, ObjectError> {
        Ok(self.list().await?.into_iter().find(|remote| remote.config.name == name))
    }
}

impl Remote {
    /// The error says what is wrong with the settings. An empty kind counts as `s3`.
    pub fn new(member: &Arc<Member>, config: wire::Remote, secret: Secret) -> anyhow::Result<Self> {
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        ensure!(
            (1..=64).contains(&config.name.len()) && config.name.bytes().all(is_name),
            "the name of a remote has 1 to 64 letters, digits, dots, hyphens and underscores"
        );
        let wrong = "write the URL as https://HOST:PORT, without a bucket or keys";
        let url: Uri = config.url.parse().ok().context(wrong)?;
        let host = url.authority().filter(|host| !host.as_str().contains('@')).context(wrong)?.clone();
        ensure!(matches!(url.path(), "" | "/") && url.query().is_none(), wrong);
        let tls = match url.scheme_str() {
            Some("https") => Some(Trust::parse(&config.ca).context("cannot use the CA file")?),
            Some("http") => None,
            _ => bail!(wrong),
        };
        let kind = match config.kind.as_str() {
            "ashlar" => Kind::Ashlar,
            "minio" => Kind::Minio,
            "s3" | "" => Kind::S3,
            _ => bail!("the kind is ashlar, minio or s3"),
        };
        ensure!(
            !config.access_key.is_empty() && !secret.0.is_empty(),
            "a remote needs an access key and a secret key"
        );
        ensure!(
            !(1..BANDWIDTH_MIN).contains(&config.bandwidth),
            "the bandwidth limit is at least 64 KiB a second"
        );
        let is_address = host.host().trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
        ensure!(
            !(config.virtual_hosted && is_address),
            "virtual-hosted style needs a host name in the URL, not an address"
        );
        let endpoint = Endpoint { host, tls, is_virtual_hosted: config.virtual_hosted };
        let keys = Self::keys(&config, &secret, HeaderMap::new());
        Ok(Self {
            client: Client::new(&member.outbound, endpoint, keys, SILENCE_MAX),
            stored: Target { name: config.name.clone(), config: serde_json::to_string(&config)?, secret },
            member: Arc::clone(member),
            config,
            kind,
            free: Arc::default(),
            throttle: Default::default(),
            next_identified: Mutex::default(),
            as_site: OnceLock::new(),
        })
    }

    fn keys(config: &wire::Remote, secret: &Secret, mut headers: HeaderMap) -> Arc<Keys> {
        let region = if config.region.is_empty() { "us-east-1" } else { &config.region };
        headers.insert(header::USER_AGENT, HeaderValue::from_static(REPLICATION_AGENT));
        Arc::new(Keys {
            access_key: config.access_key.clone(),
            secret: secret.clone(),
            region: Region(region.to_owned()),
            headers,
        })
    }

    /// The same remote, whose requests have the rights of the paired site.
    pub(crate) fn as_site(&self) -> Arc<Self> {
        Arc::clone(self.as_site.get_or_init(|| {
            let headers = [(SITE, "paired"), ("x-amz-request-payer", "requester")];
            let headers = headers.map(|(name, value)| {
                (header::HeaderName::from_static(name), HeaderValue::from_static(value))
            });
            let keys = Self::keys(&self.config, &self.stored.secret, HeaderMap::from_iter(headers));
            Arc::new(Self {
                member: Arc::clone(&self.member),
                stored: self.stored.clone(),
                config: self.config.clone(),
                kind: Kind::Ashlar,
                client: self.client.with_signer(keys),
                free: Arc::clone(&self.free),
                throttle: Default::default(),
                next_identified: Mutex::default(),
                as_site: OnceLock::new(),
            })
        }))
    }

    /// Whether secrets may be sent to it: it has TLS, or is on this machine.
    pub(crate) fn is_private(&self) -> bool {
        ashlar_outbound::is_private(&self.config.url.parse().unwrap_or_default())
    }

    /// Calls an admin method of an Ashlar cluster, in JSON.
    pub(crate) async fn administer(
        &self,
        method: &str,
        request: Vec<u8>,
        reply_len_max: usize,
    ) -> Result<Bytes, Error> {
        let (hash, mut headers) =
            (blake3::Hash::from(ashlar_hashing::sha256(&request)).to_hex(), HeaderMap::new());
        headers.insert(BODY_HASH, hash.parse().expect("it is hexadecimal"));
        self.client
            .retrying(Method::POST, &format!("/-/admin/{method}"), headers, request.into())
            .await?
            .bytes(reply_len_max)
            .await
    }

    pub(crate) fn is_due_to_identify(&self) -> bool {
        *lock(&self.next_identified) <= self.member.env.clock.monotonic()
    }

    /// Records whether a remote of another kind has answered like Ashlar.
    pub(crate) async fn identified(&self, is_ashlar: bool) -> Result<(), ObjectError> {
        if !is_ashlar {
            *lock(&self.next_identified) = self.member.env.clock.monotonic() + IDENTIFY_INTERVAL;
            return Ok(());
        }
        let config = wire::Remote { kind: "ashlar".into(), ..self.config.clone() };
        let config = serde_json::to_string(&config).expect("its maps have text keys");
        let Target { name, config: expected, .. } = self.stored.clone();
        if self.member.propose_system(SystemCommand::ChangeRemote { name, expected, config }).await?.is_ok() {
            tracing::info!(
                remote = self.config.name,
                "the remote answers like Ashlar, which is now its kind"
            );
        }
        Ok(())
    }

    pub fn stored(&self) -> &Target {
        &self.stored
    }

    pub fn allowed(&self, source: BucketId, to: &BucketName) -> Option<&wire::AllowedBucket> {
        self.config.allowed.iter().find(|pair| pair.bucket_id == source.0 && pair.to == to.as_str())
    }

    /// Tries the keys. Returns the kind of store that answers, and whether the keys may list buckets.
    #[ashlar_runtime::boxed]
    pub async fn identify(&self) -> Result<(&'static str, bool), Error> {
        let (server, lists) = match self
            .client
            .retrying(Method::GET, "/", HeaderMap::new(), Bytes::new())
            .await
        {
            Ok(mut reply) => {
                let front = reply.next().await?.unwrap_or_default();
                if !front.trim_ascii_start().starts_with(b"<?xml") && !front.starts_with(b"<ListAllMyBuckets")
                {
                    return Err(Error::Invalid("the address does not answer like an S3 store".to_owned()));
                }
                (reply.header("server").unwrap_or_default().to_owned(), true)
            }
            Err(Error::Refused { code, server, .. }) if code == "AccessDenied" => (server, false),
            Err(error) => return Err(error),
        };
        // A proxy replaces that header. Every release refuses this request in the same words.
        let admin =
            self.client.send(Method::GET, "/-/admin/Status", HeaderMap::new(), Bytes::new().into()).await;
        if matches!(admin, Err(Error::Refused { message, .. }) if message.starts_with("Methods of administration"))
        {
            return Ok(("ashlar", lists));
        }
        let server = server.to_ascii_lowercase();
        Ok((["ashlar", "minio"].into_iter().find(|kind| server.starts_with(kind)).unwrap_or("s3"), lists))
    }

    /// This node's share of the bandwidth limit, in bytes a second.
    pub fn share(&self) -> Option<u64> {
        let nodes = self.member.map.borrow().nodes.len().max(1) as u64;
        (self.config.bandwidth > 0).then(|| (self.config.bandwidth / nodes).max(1))
    }

    /// How many transfers of one batch run at a time.
    pub fn at_once(&self) -> usize {
        let paced = self.share().and_then(|share| usize::try_from(share / CONNECTION_RATE_MIN).ok());
        paced.map_or(TRANSFERS_AT_ONCE, |paced| paced.clamp(1, TRANSFERS_AT_ONCE))
    }

    /// The same bytes within that share.
    pub fn paced(self: &Arc<Self>, bytes: ReadStream) -> ReadStream {
        let Some(share) = self.share() else { return bytes };
        let len_max = usize::try_from(share).map_or(PACED_LEN, |share| share.min(PACED_LEN));
        Box::pin(stream::try_unfold(
            (Arc::clone(self), bytes, Bytes::new()),
            move |(remote, mut bytes, mut left)| async move {
                while left.is_empty() {
                    let Some(next) = bytes.next().await else { return Ok(None) };
                    left = next?;
                }
                let (piece, clock) = (left.split_to(left.len().min(len_max)), &remote.member.env.clock);
                let wait = {
                    let (mut free, now) = (lock(&remote.free), clock.monotonic());
                    *free = now.max(*free) + Duration::from_micros(piece.len() as u64 * 1_000_000 / share);
                    *free - now
                };
                clock.sleep(wait).await;
                Ok(Some((piece, (remote, bytes, left))))
            },
        ))
    }
}

/// The path of an object.
pub fn path(bucket: impl std::fmt::Display, key: &ObjectKey) -> String {
    format!("/{bucket}/{}", encoded(key.as_str()).replace("%2F", "/"))
}
