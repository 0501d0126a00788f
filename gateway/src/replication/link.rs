//! The way from a source bucket to one destination, with the rights of the rules' author as they are now.

use crate::{
    gateway::Gateway,
    remotes::{Kind, Remote, path},
};
use ashlar_s3api::{
    backend::Rejected,
    replication::{Arrival, BucketRights, retagged, wire},
};
use ashlar_s3client::{Body, Error};
use ashlar_types::{
    BodyError, BodyFrame, BucketName, Feature, ObjectError, ObjectKey, ReadStream, VersionId,
    replication::{Author, Destination, Envelope, Handshake, Message, Presence, Receipt, Rules},
    service::{BucketInfo, BucketSettings},
};
use futures_util::{StreamExt, stream};
use http::{HeaderMap, Method};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
#[error("{why}")]
pub struct Failure {
    pub why: String,
    /// A store is down or busy. The version is not the cause, and stays PENDING.
    pub is_outage: bool,
    /// The destination bucket does not exist.
    #[serde(skip)]
    pub is_gone: bool,
    /// The remote has asked to slow down.
    #[serde(skip)]
    pub is_throttled: bool,
}

impl Failure {
    pub fn refused(why: impl Into<String>) -> Self {
        Self { why: why.into(), is_outage: false, is_gone: false, is_throttled: false }
    }

    pub fn outage(why: impl Into<String>) -> Self {
        Self { is_outage: true, ..Self::refused(why) }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let is_outage = error.is_outage();
        let why = match &error {
            Error::Connect(ashlar_outbound::Error::Untrusted) => {
                format!("{error}; give it or its CA with --ca-file")
            }
            Error::Source(cause) => format!("cannot read the version: {cause}"),
            Error::Refused { .. } => format!("the remote answered {error}"),
            Error::Connect(_)
            | Error::Region(_)
            | Error::Invalid(_)
            | Error::Broken
            | Error::Timeout
            | Error::Malformed => error.to_string(),
        };
        let is_throttled =
            matches!(&error, Error::Refused { status, code, .. } if *status == 429 || code == "SlowDown");
        Self { why, is_outage, is_gone: error.has_code("NoSuchBucket"), is_throttled }
    }
}

impl From<ObjectError> for Failure {
    fn from(error: ObjectError) -> Self {
        use ObjectError::{Ambiguous, BucketBusy, SlowDown, StoreFull, TooFewDrives, Unavailable};
        let is_outage = matches!(
            error,
            Ambiguous(_) | BucketBusy | SlowDown(_) | StoreFull | TooFewDrives | Unavailable(_)
        );
        Self { is_outage, ..Self::refused(error.to_string()) }
    }
}

/// The result of a delete by version id at the destination.
#[derive(PartialEq, Eq)]
pub(super) enum Deletion {
    Done,
    Protected,
}

pub(super) enum Peer {
    Local(Box<BucketRights>),
    Remote(Arc<Remote>),
}

pub(super) struct Link<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) rules: &'a Rules,
    pub(super) destination: &'a Destination,
    pub(super) source: BucketRights,
    pub(super) peer: Peer,
}

async fn rights(gateway: &Gateway, author: &Author, name: &BucketName) -> Result<BucketRights, Failure> {
    let info = match gateway.buckets.get_fresh(name).await {
        Err(ObjectError::NoSuchBucket) => {
            return Err(Failure {
                is_gone: true,
                ..Failure::refused(format!("the bucket {name} does not exist"))
            });
        }
        found => found?,
    };
    let settings = if info.settings.0 == 0 {
        BucketSettings::default()
    } else {
        gateway.buckets.settings(info.id).await?
    };
    let unusable = || {
        Failure::refused(format!(
            "the user {}, who configured it, is deleted or disabled, or has an invalid policy or a removed provider",
            author.user
        ))
    };
    let mut user = None;
    if !author.user.is_empty() {
        let mut credentials = match gateway.identities.standing_rights(&author.user).await {
            Err(Rejected::Failed(error)) => return Err(error.into()),
            found => found.ok().ok_or_else(unusable)?,
        };
        credentials.scope.limits.clone_from(&author.limits);
        user = Some(credentials);
    }
    BucketRights::new(user, info, settings, gateway.member.env.clock.wall()).ok_or_else(unusable)
}

pub(crate) async fn remote(gateway: &Gateway, name: &str) -> Result<Arc<Remote>, Failure> {
    let absent = || {
        Failure::refused(format!(
            "there is no remote {name}; `ashlar remote list` shows the existing remotes"
        ))
    };
    gateway.remotes.get(name).await?.ok_or_else(absent)
}

impl<'a> Link<'a> {
    pub(super) async fn open(
        gateway: &'a Gateway,
        bucket: &BucketInfo,
        rules: &'a Rules,
        destination: &'a Destination,
    ) -> Result<Self, Failure> {
        if rules.is_pair(destination) {
            return Self::to_compare(gateway, bucket, rules, destination).await;
        }
        let (author, to) = (&rules.author, &destination.bucket);
        let source = rights(gateway, author, &bucket.name).await?;
        let peer = match &destination.remote {
            _ if source.bucket().id != bucket.id => return Err(ObjectError::BucketBusy.into()),
            None if *to == bucket.name => {
                return Err(Failure::refused("a bucket cannot be its own destination"));
            }
            None => {
                let rights = rights(gateway, author, to).await?;
                // An administrator may have accepted it since.
                if rules.route(destination).peer.is_none_or(|peer| peer.bucket != rights.bucket().id) {
                    gateway.check_pinned(bucket, author, rights.bucket()).await?;
                }
                Peer::Local(Box::new(rights))
            }
            Some(name) => {
                let remote = remote(gateway, name).await?;
                let deletes = rules.rules.iter().any(|rule| rule.deletes && rule.destination == *destination);
                if remote.allowed(bucket.id, to).is_none_or(|allowed| deletes && !allowed.deletes) {
                    let flag = if deletes { " --deletes" } else { "" };
                    let command = format!("ashlar remote allow {} --to {destination}{flag}", bucket.name);
                    return Err(Failure::refused(format!(
                        "an administrator must allow it first: `{command}`"
                    )));
                }
                Peer::Remote(remote)
            }
        };
        Ok(Self { gateway, rules, destination, source, peer })
    }

    /// For an operator who only reads, or for the paired site. Neither needs the destination to be allowed.
    pub(super) async fn to_compare(
        gateway: &'a Gateway,
        bucket: &BucketInfo,
        rules: &'a Rules,
        destination: &'a Destination,
    ) -> Result<Self, Failure> {
        let operator = Author::default();
        let peer = match &destination.remote {
            None => Peer::Local(Box::new(rights(gateway, &operator, &destination.bucket).await?)),
            Some(name) if rules.is_pair(destination) => {
                Peer::Remote(gateway.site_remote(name).await?.as_site())
            }
            Some(name) => Peer::Remote(remote(gateway, name).await?),
        };
        let source = rights(gateway, &operator, &bucket.name).await?;
        if source.bucket().id != bucket.id {
            return Err(ObjectError::BucketBusy.into());
        }
        Ok(Self { gateway, rules, destination, source, peer })
    }

    /// `None`: the destination is Ashlar.
    pub(super) fn foreign(&self) -> Option<&Arc<Remote>> {
        match &self.peer {
            Peer::Remote(remote) if remote.kind != Kind::Ashlar => Some(remote),
            Peer::Remote(_) | Peer::Local(_) => None,
        }
    }

    /// The remote that has, or is to get, a version by plain requests. It may have become of the kind Ashlar since it
    /// gave the version an id.
    pub(super) fn plain(&self, remote_id: Option<&String>) -> Option<&Arc<Remote>> {
        match &self.peer {
            Peer::Remote(remote) if remote_id.is_some() => Some(remote),
            Peer::Remote(_) | Peer::Local(_) => self.foreign(),
        }
    }

    pub(super) fn is_verified(&self) -> bool {
        self.rules.route(self.destination).peer.is_some()
    }

    pub(super) fn may_not_read(&self) -> Failure {
        Failure::refused(format!(
            "the user {} needs s3:GetObject and s3:GetObjectVersion on the source, and no Deny of \
             s3:GetObjectVersionForReplication or of reading locks",
            self.rules.author.user
        ))
    }

    /// Checks the rights below each rule's prefix, and that the destination takes replicas.
    pub(super) async fn probe(&self) -> Result<Option<Handshake>, Failure> {
        let (has_locks, mut receipt) = (self.source.has_object_lock(), None);
        let rules = self.rules.rules.iter().filter(|rule| rule.destination == *self.destination);
        for prefix in rules.map(|rule| &rule.prefix).collect::<std::collections::BTreeSet<_>>() {
            let key = ObjectKey::parse(&format!("{prefix}*"))
                .map_err(|error| Failure::refused(error.to_string()))?;
            if !self.source.may_read(&key, None) {
                return Err(self.may_not_read());
            }
            let probing = self.exchange(&key, Message::Probe { has_locks }, Envelope::default(), None);
            match self.foreign() {
                None => receipt = Some(probing.await?),
                Some(remote) if remote.is_due_to_identify() => {
                    receipt = probing.await.ok();
                    if receipt.is_none() {
                        self.probe_foreign(remote, has_locks).await?;
                    }
                    remote.identified(receipt.is_some()).await?;
                }
                Some(_) => {}
            }
        }
        match (receipt, self.foreign()) {
            (Some(Receipt::Handshake(answer)), _)
                if answer.peer.is_same_bucket(self.gateway.peer(self.source.bucket())) =>
            {
                Err(Failure::refused("the remote leads to this very bucket of this cluster"))
            }
            (Some(Receipt::Handshake(answer)), _) => Ok(Some(answer)),
            (None, Some(remote)) => self.probe_foreign(remote, has_locks).await.map(|()| None),
            _ => Ok(None),
        }
    }

    /// Whether the destination proves to be the source itself. Unlike a probe, this changes nothing there.
    #[ashlar_runtime::boxed]
    pub(super) async fn leads_back(&self) -> bool {
        let source = self.source.bucket();
        if self.destination.bucket != source.name || self.foreign().is_some() {
            return false;
        }
        let envelope = Envelope { to: Some(self.gateway.peer(source).fingerprint()), ..Envelope::default() };
        let key = ObjectKey::parse("*").expect("it is a valid key");
        let asking = self.transmit(&key, Message::Describe(VersionId::Null), Some(envelope), None);
        self.destination.remote.is_none() || matches!(asking.await, Ok(Receipt::Described { .. }))
    }

    /// Sends a message to a destination that is Ashlar, with the bytes of its piece and their length.
    pub(super) async fn exchange(
        &self,
        key: &ObjectKey,
        message: Message,
        mut envelope: Envelope,
        bytes: Option<(ReadStream, u64)>,
    ) -> Result<Receipt, Failure> {
        envelope.to = self.rules.route(self.destination).peer.map(|peer| peer.fingerprint());
        envelope.details.from = Some(self.gateway.peer(self.source.bucket()).fingerprint());
        envelope.details.is_of_pair = self.rules.is_pair(self.destination);
        let fits: fn(&Receipt) -> bool = match &message {
            Message::Probe { .. } => |receipt| matches!(receipt, Receipt::Done | Receipt::Handshake(_)),
            Message::Offer(replica) if !replica.is_delete_marker => {
                |receipt| matches!(receipt, Receipt::Version(_))
            }
            Message::Offer(_) => {
                |receipt| matches!(receipt, Receipt::Version(Presence::Present | Presence::Deleted))
            }
            Message::Put(..) | Message::Complete(..) => |receipt| {
                matches!(receipt, Receipt::Done | Receipt::Version(Presence::Present | Presence::Deleted))
            },
            Message::Begin(_) => |receipt| matches!(receipt, Receipt::Upload(_)),
            Message::Part(..) | Message::Abort(_) => |receipt| *receipt == Receipt::Done,
            Message::Delete(..) => {
                |receipt| matches!(receipt, Receipt::Version(Presence::Deleted) | Receipt::Protected)
            }
            Message::Describe(_) => |receipt| matches!(receipt, Receipt::Described { .. }),
        };
        let envelope = self.gateway.member.has(Feature::VerifiedReplication).then_some(envelope);
        let receipt = Box::pin(self.transmit(key, message, envelope, bytes)).await?;
        if receipt == Receipt::OtherPeer {
            return Err(Failure::outage("the destination was replaced or restored"));
        }
        Some(receipt).filter(fits).ok_or_else(|| {
            Failure::refused(format!("the destination did not confirm the request: {receipt:?}"))
        })
    }

    async fn transmit(
        &self,
        key: &ObjectKey,
        mut message: Message,
        envelope: Option<Envelope>,
        bytes: Option<(ReadStream, u64)>,
    ) -> Result<Receipt, Failure> {
        let has_bytes = bytes.is_some();
        let (bytes, len) = bytes.unwrap_or_else(|| (Box::pin(stream::empty()), 0));
        let remote = match &self.peer {
            Peer::Remote(remote) => remote,
            Peer::Local(rights) => {
                let existing = match retagged(&message) {
                    Some(id) => self
                        .gateway
                        .member
                        .store
                        .outgoing(rights.bucket(), key, id)
                        .await?
                        .map(|found| found.info),
                    None => None,
                };
                let terms = rights
                    .admit(key, (&mut message, envelope.as_ref()), existing.as_ref())
                    .map_err(|error| Failure::refused(error.message))?;
                let body = Box::pin(
                    bytes.map(|bytes| bytes.map(BodyFrame::Data).map_err(|_| BodyError::Incomplete)),
                );
                let arrival = Arrival {
                    bucket: Arc::clone(rights.bucket()),
                    key: key.clone(),
                    terms,
                    message,
                    envelope,
                    body,
                };
                return Ok(Box::pin(self.gateway.receive(arrival)).await?);
            }
        };
        let (header, front) = wire::encode(&message, envelope.as_ref());
        let mut headers = HeaderMap::new();
        headers.insert(wire::HEADER, header.parse().expect("it is a number and base64"));
        let target = format!("{}?{}=", path(&self.destination.bucket, key), wire::PARAMETER);
        let mut reply = if has_bytes {
            let len = len + front.len() as u64;
            let stream = remote.paced(Box::pin(stream::iter([Ok(front)]).chain(bytes)));
            remote.client.send(Method::POST, &target, headers, Body { len, stream }).await?
        } else {
            remote.client.retrying(Method::POST, &target, headers, front).await?
        };
        wire::decode_receipt(&reply.bytes(64).await?)
            .ok_or_else(|| Failure::refused("the remote does not answer like Ashlar; check its --kind"))
    }
}
