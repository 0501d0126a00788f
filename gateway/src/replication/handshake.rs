//! Verifies that a destination is still the bucket that was filled. The job and every report use this one check.

use super::link::Failure;
use crate::gateway::Gateway;
use ashlar_catalog::replication::{LaneState, Met, ReplicationCommand};
use ashlar_member::cluster::hold::Hold;
use ashlar_types::{
    Feature, ObjectError, Timestamp, Versioning,
    lineage::Fingerprint,
    replication::{Handshake, Peer, Route},
    service::BucketInfo,
};

/// A bucket that is younger than its lane by more than this has replaced the one that the lane was created for.
const AGE_SLACK_MS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DestinationState {
    Verified,
    /// The destination answers, but has no handshake.
    Unverified,
    /// The destination does not answer, and its last answer gave no reason for doubt.
    Unreachable(String),
    /// Nothing is sent, and the recovery point is unknown.
    Stopped(String),
}

impl DestinationState {
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Verified | Self::Unverified => None,
            Self::Unreachable(why) | Self::Stopped(why) => Some(why),
        }
    }

    pub fn recovery_point(&self, state: &LaneState) -> Option<Timestamp> {
        state.recovery_point().filter(|_| !matches!(self, Self::Stopped(_)))
    }
}

fn refilling() -> DestinationState {
    DestinationState::Stopped("the destination is being refilled".into())
}

/// Judges the answer to a probe. Returns the standing, and the change that the route has to record.
pub(super) fn judge(
    state: &LaneState,
    route: &Route,
    probed: Result<Option<Handshake>, Failure>,
) -> (DestinationState, Option<Met>) {
    let doubt = |why: String| (DestinationState::Stopped(why), (!route.is_doubted).then_some(Met::Other));
    let replaced = || {
        doubt(format!(
            "the destination is another bucket or cluster than before, and may belong to somebody else. If it is right, run \
             `ashlar bucket replication accept {} --to {}`",
            state.bucket.name, route.destination
        ))
    };
    let answer = match probed {
        Err(Failure { why, is_gone: true, .. }) => return doubt(why),
        Err(Failure { why, is_outage: true, .. }) if !route.is_doubted => {
            return (DestinationState::Unreachable(why), None);
        }
        Err(Failure { why, .. }) => return (DestinationState::Stopped(why), None),
        Ok(None) if route.peer.is_none() && !route.is_doubted => return (DestinationState::Unverified, None),
        Ok(None) => return replaced(),
        Ok(Some(answer)) => answer,
    };
    let is_young = answer.bucket_age_ms.saturating_add(AGE_SLACK_MS)
        < state.clock.0.saturating_sub(state.lane.created.0);
    // At the first handshake, any restore may have come after the lane.
    let first = (!is_young && !route.is_doubted).then_some(Peer { restore: 0, ..answer.peer });
    match route.peer.or(first).filter(|known| known.is_same_bucket(answer.peer)) {
        None => replaced(),
        Some(_) if answer.is_held => {
            let (standing, met) = doubt(
                "the destination was restored, and is refilled after `ashlar restore confirm` there".into(),
            );
            (standing, met.filter(|_| route.peer.is_some()))
        }
        Some(known) if known != answer.peer => (refilling(), Some(Met::Refill(Some(answer.peer)))),
        Some(known) => (
            DestinationState::Verified,
            (route.is_doubted || route.peer.is_none()).then_some(Met::Same(known)),
        ),
    }
}

impl Gateway {
    /// Asks the destination of a lane, and records a change. A restored one gets a new lane.
    #[ashlar_runtime::boxed]
    pub async fn verify(&self, state: &LaneState) -> Result<DestinationState, ObjectError> {
        let (bucket, to) = (&state.bucket, &state.lane.destination);
        if !self.member.has(Feature::VerifiedReplication) {
            let rules = self.replication_rules(bucket).await?.unwrap_or_default();
            return Ok(judge(state, &rules.route(to), self.probe(bucket, &rules, to).await).0);
        }
        let settings = self.home_settings(bucket).await?;
        let (route, is_pair) = (settings.rules.route(to), settings.rules.is_pair(to));
        if !settings.lanes.contains(&state.id) {
            return Ok(refilling());
        }
        if is_pair && self.site_nearby().await?.is_none() && self.site().await?.0.is_none() {
            self.replicate(bucket, ReplicationCommand::Pair(None)).await?;
            return Ok(DestinationState::Stopped("the sites are no longer paired".into()));
        }
        let is_restored = || is_pair && route.own_restore != self.member.restore_count();
        if is_restored() {
            self.member.refresh_upkeep().await;
        }
        if is_pair && self.member.restore_hold() != Hold::No {
            return Ok(DestinationState::Stopped(
                "this site was restored, and sends nothing until `ashlar restore confirm`".into(),
            ));
        }
        let (standing, met) = match judge(state, &route, self.probe(bucket, &settings.rules, to).await) {
            (DestinationState::Verified | DestinationState::Unreachable(_), _) if is_restored() => (
                DestinationState::Stopped(
                    "this site was restored, and its versions are being checked".into(),
                ),
                Some(Met::Restored(self.member.restore_count())),
            ),
            judged => judged,
        };
        let Some(met) = met else { return Ok(standing) };
        tracing::info!(bucket = %bucket.name, %to, ?met, "the destination of a bucket has a new state");
        match self.replicate(bucket, ReplicationCommand::Meet(state.id, met)).await {
            Err(ObjectError::ConditionalConflict) => Ok(refilling()),
            recorded => recorded.map(|_| standing),
        }
    }

    /// Takes the bucket that answers for the destination, and sends it everything. Returns `false` if it is verified to
    /// be the one that was filled.
    #[ashlar_runtime::boxed]
    pub async fn accept(&self, state: &LaneState) -> Result<bool, Failure> {
        let (bucket, to) = (&state.bucket, &state.lane.destination);
        let mut rules = self.home_settings(bucket).await?.rules;
        if rules.is_pair(to) {
            return Err(Failure::refused(
                "it belongs to the paired site; `ashlar site status` says what to do",
            ));
        }
        if to.remote.is_none() {
            rules.author.buckets.push(self.buckets.get_fresh(&to.bucket).await?.id);
        }
        let peer = self.probe(bucket, &rules, to).await?.map(|answer| answer.peer);
        let is_new = peer.is_none() || peer != rules.route(to).peer;
        if is_new {
            self.replicate(bucket, ReplicationCommand::Meet(state.id, Met::Refill(peer))).await?;
        }
        Ok(is_new)
    }

    pub(crate) fn peer(&self, bucket: &BucketInfo) -> Peer {
        let cluster = self.member.map.borrow().cluster;
        Peer { cluster, bucket: bucket.id, restore: self.member.restore_count() }
    }

    /// Whether the bucket is the one that a sender expects. A no rests on the newest settings.
    pub(super) async fn is_peer(&self, bucket: &BucketInfo, expected: Option<Fingerprint>) -> bool {
        let is_it =
            || self.member.restore_hold() == Hold::No && Some(self.peer(bucket).fingerprint()) == expected;
        if !is_it() {
            self.member.refresh_upkeep().await;
        }
        is_it()
    }

    /// Answers a probe. Only the first one writes.
    #[ashlar_runtime::boxed]
    pub(super) async fn handshake(
        &self,
        bucket: &BucketInfo,
        expected: Option<Fingerprint>,
    ) -> Result<Handshake, ObjectError> {
        let settings = self.home_settings(bucket).await?;
        if !settings.receives || settings.versioning != Versioning::Enabled {
            self.replicate(bucket, ReplicationCommand::Receive).await?;
        }
        if !self.is_peer(bucket, expected).await && self.member.restore_hold() == Hold::Unknown {
            return Err(ObjectError::Unavailable("this node has not read the cluster's settings yet"));
        }
        let bucket_age_ms = self.member.env.clock.wall().0.saturating_sub(bucket.created.0);
        Ok(Handshake {
            is_held: self.member.restore_hold() != Hold::No,
            peer: self.peer(bucket),
            bucket_age_ms,
        })
    }
}
