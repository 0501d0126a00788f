//! Fixes the differences that a comparison has found. It only adds versions and markers at the destination.

use super::batch::COPIES_MAX;
use super::{
    batch::copies::{Copies, repeated_id},
    compare::{CURRENT, DELETED_THERE, MISSING, PENDING, is_expiry},
    foreign::keys::check_dots,
    link::{Failure, Link, Peer},
};
use crate::{
    gateway::Gateway,
    remotes::{Kind, listing::Listed},
};
use ashlar_catalog::{
    command::Done,
    replication::{LaneState, PendingKind, ReplicationCommand, VersionStep},
};
use ashlar_datapath::Outgoing;
use ashlar_proto::admin as wire;
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_types::{
    ETag, Feature, ObjectError, ObjectKey, Timestamp, VersionId, VersionInfo,
    lineage::LaneId,
    replication::{Message, Receipt},
    service::BucketInfo,
};
use bytes::Bytes;
use http::{HeaderMap, Method};
use std::time::Duration;

/// Listings may have times in whole seconds.
const PRECISION: Duration = Duration::from_secs(1);
const DOCUMENT_LEN_MAX: usize = 4 << 20;

const EXPIRED_THERE: &str = "a lifecycle rule of the destination may have expired it";
const EXPIRED_HERE: &str = "a lifecycle rule may have expired it here, and its deletes do not cross";

fn refuse_if(is_refused: bool, why: &str) -> Result<(), Failure> {
    if is_refused { Err(Failure::refused(why)) } else { Ok(()) }
}

fn may_expire(document: Option<&str>, key: &ObjectKey) -> bool {
    document.is_some_and(|text| ExpiryRules::of(text).is_none_or(|rules| rules.may_expire(key)))
}

struct Repair<'a> {
    link: Link<'a>,
    lane: LaneId,
    /// The lifecycle documents of both sides.
    own_rules: Option<String>,
    their_rules: Result<Option<String>, Failure>,
}

impl Gateway {
    #[ashlar_runtime::boxed]
    pub async fn repair_versions(
        &self,
        state: &LaneState,
        request: wire::RepairVersionsRequest,
    ) -> Result<wire::ResendVersionsReply, Failure> {
        let (bucket, mut reply) = (&state.bucket, wire::ResendVersionsReply::default());
        self.verify(state).await?.error().map_or(Ok(()), |why| Err(Failure::refused(why)))?;
        refuse_if(self.member.is_held().await, "the restore of this cluster is not confirmed")?;
        let rules = self.replication_rules(bucket).await?.unwrap_or_default();
        let link = Link::open(self, bucket, &rules, &state.lane.destination).await?;
        let repair = Repair {
            own_rules: self.lifecycle(bucket).await?,
            their_rules: link.lifecycle().await,
            link,
            lane: state.id,
        };
        let mut is_checked = request.continues;
        for found in request.versions {
            let key = ObjectKey::parse(&found.key).map_err(|error| Failure::refused(error.to_string()))?;
            if !std::mem::replace(&mut is_checked, true) {
                refuse_if(
                    state.lane.pending > 0 || state.lane.walk.is_some(),
                    "versions are pending; wait for them, or skip those that fail",
                )?;
                let is_busy = matches!(
                    repair.describe(&key, VersionId::Null).await?,
                    Some(Receipt::Described { has_pending: true, .. })
                );
                refuse_if(is_busy, "the destination has pending versions for this bucket; wait for them")?;
            }
            match Box::pin(repair.fix(&key, &found)).await {
                Ok(()) => reply.queued += 1,
                Err(failure) => reply.skipped.push(wire::Difference { detail: failure.why, ..found }),
            }
        }
        Ok(reply)
    }

    async fn lifecycle(&self, bucket: &BucketInfo) -> Result<Option<String>, Failure> {
        Ok(self.buckets.documents(&bucket.name).await?.remove("lifecycle"))
    }
}

impl Link<'_> {
    async fn lifecycle(&self) -> Result<Option<String>, Failure> {
        let remote = match &self.peer {
            Peer::Local(rights) => return self.gateway.lifecycle(rights.bucket()).await,
            Peer::Remote(remote) => remote,
        };
        match remote
            .client
            .retrying(
                Method::GET,
                &format!("/{}?lifecycle=", self.destination.bucket),
                HeaderMap::new(),
                Bytes::new(),
            )
            .await
        {
            Err(error)
                if error.has_code("NoSuchLifecycleConfiguration") || error.has_code("NotImplemented") =>
            {
                Ok(None)
            }
            Err(error) => {
                Err(Failure::refused(format!("cannot read the lifecycle rules of the destination: {error}")))
            }
            Ok(mut reply) => {
                Ok(Some(String::from_utf8_lossy(&reply.bytes(DOCUMENT_LEN_MAX).await?).into_owned()))
            }
        }
    }
}

impl Repair<'_> {
    fn orders_by_arrival(&self) -> bool {
        self.link.foreign().is_some_and(|remote| remote.kind == Kind::S3)
    }

    fn check_not_expired_there(&self, key: &ObjectKey) -> Result<(), Failure> {
        refuse_if(may_expire(self.their_rules.clone()?.as_deref(), key), EXPIRED_THERE)
    }

    /// `None`: the destination has no handshake.
    async fn describe(&self, key: &ObjectKey, version: VersionId) -> Result<Option<Receipt>, Failure> {
        if !self.link.is_verified() {
            return Ok(None);
        }
        self.link.exchange(key, Message::Describe(version), Default::default(), None).await.map(Some)
    }

    async fn queue(&self, command: ReplicationCommand) -> Result<(), Failure> {
        let done = self.link.gateway.replicate(self.link.source.bucket(), command).await?;
        refuse_if(done != Done::Filled(vec![true]), "it was deleted here, or is pending")
    }

    async fn fix(&self, key: &ObjectKey, found: &wire::Difference) -> Result<(), Failure> {
        refuse_if(
            found.kind == PENDING,
            "it is pending or skipped; `ashlar bucket replication resend` tries it again",
        )?;
        self.link.foreign().map_or(Ok(()), |_| check_dots(key.as_str()))?;
        let (own, id) =
            (self.link.gateway.latest(self.link.source.bucket(), key).await?, found.version.parse().ok());
        let is_latest = own.as_ref().is_some_and(|own| Some(own.version_id) == id);
        refuse_if(own.as_ref().is_some_and(is_expiry), EXPIRED_HERE)?;
        if found.kind == DELETED_THERE {
            self.check_not_expired_there(key)?;
        } else if found.kind != MISSING {
            refuse_if(
                found.kind != CURRENT && !is_latest,
                "a repair cannot replace a noncurrent version: delete it there, then add --resend-deleted",
            )?;
            return self.make_current(key, found.kind != CURRENT).await;
        }
        refuse_if(
            self.orders_by_arrival() && !is_latest,
            "it is not the latest version, and would become that there",
        )?;
        self.queue(ReplicationCommand::Resend(self.lane, Vec::from_iter(id.map(|id| (key.clone(), id)))))
            .await
    }

    /// Adds a copy of the current version, or a marker, directly above the destination's latest version. Any later write
    /// on either side ranks above it.
    async fn make_current(&self, key: &ObjectKey, is_damaged: bool) -> Result<(), Failure> {
        let (link, clock) = (&self.link, &self.link.gateway.member.env.clock);
        let theirs =
            link.latest(key).await?.ok_or_else(|| Failure::refused("it is gone there; compare again"))?;
        let time = Timestamp(theirs.time.seconds() * 1000).plus(PRECISION);
        if time > clock.wall() {
            clock.sleep(PRECISION).await;
            refuse_if(
                time > clock.wall() || link.latest(key).await?.as_ref() != Some(&theirs),
                "it was just written there; compare again",
            )?;
        }
        let own = link.gateway.latest(link.source.bucket(), key).await?;
        refuse_if(!link.selects(key.as_str(), own.as_ref(), Some(self.lane)), "no rule selects it")?;
        refuse_if(
            !is_damaged && link.current_differs(own.as_ref(), Some(&theirs), true).await?.is_none(),
            "it no longer differs",
        )?;
        self.check_may_cover(key, own.as_ref(), &theirs).await?;
        let repeats = !self.orders_by_arrival() && link.gateway.member.has(Feature::VerifiedReplication);
        match own.filter(|own| repeats || !own.delete_marker) {
            Some(own) if self.orders_by_arrival() => {
                self.queue(ReplicationCommand::Resend(self.lane, vec![(own.key, own.version_id)])).await
            }
            Some(own) => {
                link.gateway.member.require(Feature::VerifiedReplication).map_err(ObjectError::from)?;
                refuse_if(
                    Copies::of(&own, self.lane).repeated.len() >= COPIES_MAX,
                    "it was repaired too often; write it again",
                )?;
                self.queue(ReplicationCommand::Version(
                    self.lane,
                    own.key,
                    own.version_id,
                    VersionStep::Repeat(time),
                ))
                .await
            }
            None => {
                link.send_whole(&marker(key, time), None, &PendingKind::Resent).await?;
                // A write may have arrived there before the marker.
                match link
                    .gateway
                    .latest(link.source.bucket(), key)
                    .await?
                    .filter(|new| self.orders_by_arrival() && !new.delete_marker)
                {
                    Some(new) => {
                        self.queue(ReplicationCommand::Resend(self.lane, vec![(new.key, new.version_id)]))
                            .await
                    }
                    None => Ok(()),
                }
            }
        }
    }

    /// Refuses to hide what somebody else has written there, and to undo a lifecycle rule.
    async fn check_may_cover(
        &self,
        key: &ObjectKey,
        own: Option<&VersionInfo>,
        theirs: &Listed,
    ) -> Result<(), Failure> {
        refuse_if(own.map_or_else(|| may_expire(self.own_rules.as_deref(), key), is_expiry), EXPIRED_HERE)?;
        match self.describe(key, theirs.version.parse().unwrap_or(VersionId::Null)).await? {
            Some(Receipt::Described { is_expiry: true, .. }) => Err(Failure::refused(EXPIRED_THERE)),
            Some(Receipt::Described { is_shared: Some(is_shared), .. }) => refuse_if(
                !is_shared,
                "the current version there did not come from this bucket, and a repair would hide it",
            ),
            _ if theirs.is_delete_marker => self.check_not_expired_there(key),
            _ => refuse_if(
                own.is_none(),
                "the key has no version here, and the destination cannot say who wrote it",
            ),
        }
    }
}

fn marker(key: &ObjectKey, time: Timestamp) -> Outgoing {
    Outgoing::without_bytes(VersionInfo {
        key: key.clone(),
        version_id: repeated_id(key, time),
        uid: Default::default(),
        is_latest: true,
        delete_marker: true,
        size: 0,
        etag: ETag::parse(""),
        last_modified: time,
        metadata: Default::default(),
        checksum: None,
        crc64: None,
        parts_count: None,
    })
}
