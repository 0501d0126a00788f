//! The replication of a bucket: sets it up, reports it, compares both sides, and sends versions again.

use crate::{
    Admin,
    remotes::{destination, failed},
};
use ashlar_catalog::{
    command::Done,
    replication::{LaneState, ReplicationAnswer, ReplicationCommand, ReplicationQuery},
};
use ashlar_datapath::query_error;
use ashlar_gateway::{remotes::Kind, replication::Failure};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::Work, error::S3Error, replication::document};
use ashlar_types::{
    ObjectKey, Versioning,
    replication::{Author, Destination, Rules},
    service::BucketInfo,
};
use futures_util::future::join_all;
use std::time::Duration;
use tonic::Status;

const FAILURES_SHOWN: usize = 10;
/// Rows among which failures are looked for, and versions of one request to resend.
const ROWS_MAX: u32 = 1000;

/// The effect on a replication rule when the credentials behind it end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    KeepsRunning,
    Removed,
}

fn refused(error: S3Error) -> Status {
    Status::failed_precondition(error.message)
}

fn state(state: &LaneState) -> wire::ReplicationState {
    let lane = &state.lane;
    wire::ReplicationState {
        bucket: state.bucket.name.to_string(),
        to: lane.destination.to_string(),
        recovery_point_ms: state.recovery_point().map(|point| point.0),
        is_listing_existing: lane.walk.is_some(),
        pending: lane.pending,
        pending_bytes: lane.pending_bytes,
        pending_existing: lane.existing,
        failed: lane.failed,
        sent: lane.sent,
        sent_bytes: lane.sent_bytes,
        dropped: lane.dropped,
        ..Default::default()
    }
}

impl Admin {
    /// With a warning for each group that does not answer.
    pub(crate) async fn all_lanes(&self) -> Result<(Vec<LaneState>, Vec<String>), Status> {
        let (gateway, mut lanes, mut warnings) = (self.gateway()?, Vec::<LaneState>::new(), Vec::new());
        let groups = gateway.bucket_groups();
        let reading: Vec<_> = groups
            .iter()
            .map(|group| gateway.ask_replication(*group, ReplicationQuery::Lanes(None)))
            .collect();
        for (group, answer) in groups.iter().zip(join_all(reading).await) {
            match answer {
                Ok(ReplicationAnswer::Lanes(found)) => lanes.extend(
                    found.into_iter().filter(|state| !state.lane.is_removed && state.bucket.group == *group),
                ),
                Ok(_) | Err(_) => warnings.push(format!(
                    "metadata group {} does not answer, so the state of its buckets is unknown",
                    group.0
                )),
            }
        }
        for state in &mut lanes {
            match gateway.lanes(&state.bucket).await {
                Ok(sums) => *state = sums.into_iter().find(|sum| sum.id == state.id).unwrap_or(state.clone()),
                Err(error) => {
                    warnings
                        .push(format!("the state of bucket {} is incomplete: {error}", state.bucket.name));
                    // The home's keys alone give no recovery point.
                    state.lane.walk.get_or_insert_default();
                }
            }
        }
        Ok((lanes, warnings))
    }

    /// Reports each rule of these authors, or removes it. The caller has made its change, so failures are warnings too.
    pub(crate) async fn rules_by(
        &self,
        is_meant: &(dyn Fn(&Author) -> bool + Sync),
        fate: Fate,
    ) -> Vec<String> {
        let listing = async {
            let (lanes, unanswered) = self.all_lanes().await?;
            let (mut warnings, mut ended) = (Vec::new(), Vec::new());
            for LaneState { bucket, lane, .. } in lanes {
                let author = self
                    .gateway()?
                    .replication_rules(&bucket)
                    .await
                    .map_err(failed)?
                    .unwrap_or_default()
                    .author;
                if is_meant(&author) {
                    let what = match fate {
                        Fate::KeepsRunning => "may come from these credentials, and keeps running until `ashlar bucket replication remove`".into(),
                        Fate::Removed => format!("was removed, with {} pending versions", lane.pending),
                    };
                    warnings.push(format!(
                        "the rule of {} that replicates {} to {} {what}",
                        author.user, bucket.name, lane.destination
                    ));
                    ended.extend((fate == Fate::Removed).then_some(bucket));
                }
            }
            for bucket in ended {
                self.gateway()?.configure_replication(&bucket, None).await.map_err(refused)?;
            }
            Ok::<_, Status>((warnings, unanswered.is_empty()))
        };
        let (mut warnings, is_complete) = listing.await.unwrap_or_default();
        warnings.extend((!is_complete).then(|| {
            "some replication rules could not be checked; see `ashlar bucket replication status`".into()
        }));
        warnings
    }

    /// A remote decides by its own keys.
    async fn may_send(&self, bucket: &BucketInfo, to: &Destination) -> Result<(), Status> {
        self.check_denies(Work::Read, &bucket.name).await?;
        if to.remote.is_none() { self.check_denies(Work::Write, &to.bucket).await } else { Ok(()) }
    }

    pub(crate) async fn replicate(
        &self,
        request: wire::ReplicateBucketRequest,
    ) -> Result<wire::Updated, Status> {
        let (gateway, bucket, to) =
            (self.gateway()?, self.source(&request.bucket).await?, destination(&request.to)?);
        self.check_denies(Work::ConfigureReplication, &bucket.name).await?;
        self.may_send(&bucket, &to).await?;
        let rules = gateway.replication_rules(&bucket).await.map_err(failed)?.unwrap_or_default();
        let (is_known, mut author) = (rules.destinations().contains(&&to), rules.author.clone());
        if !author.user.is_empty() {
            return Err(Status::failed_precondition(format!(
                "the user {} has configured the bucket's replication: change it with PutBucketReplication, or remove it first",
                author.user
            )));
        }
        if to.remote.is_none()
            && self.remote(to.bucket.as_str()).await.is_ok()
            && self.source(to.bucket.as_str()).await.is_err()
        {
            return Err(Status::invalid_argument(format!(
                "{to} is a remote: write --to {to}/{}",
                bucket.name
            )));
        }
        let cannot =
            |failure: Failure| Status::failed_precondition(format!("Cannot replicate to {to}: {failure}"));
        gateway.check_versioning(&bucket, Versioning::Enabled).await.map_err(cannot)?;
        let mut warnings = gateway.prepare_destination(&bucket, &to).await.map_err(cannot)?;
        let mut changed = !warnings.is_empty();
        let allow = wire::AllowRemoteRequest { bucket: request.bucket, to: request.to, revoke: false };
        let is_newly_allowed = to.remote.is_some() && self.allow_for_remote(allow.clone()).await?.changed;
        if to.remote.is_none() {
            let BucketInfo { id, owner, .. } = self.source(to.bucket.as_str()).await?;
            if owner != bucket.owner {
                warnings.push(format!(
                    "{to} belongs to the user {owner}, who receives every object of {}",
                    bucket.name
                ));
            }
            author.buckets.extend((!author.buckets.contains(&id)).then_some(id));
        }
        changed |= is_newly_allowed || !is_known || author != rules.author;
        let stored = gateway.replication_document(&bucket).await.map_err(failed)?;
        let (rules, text) = match stored {
            Some(stored) if is_known => (Rules { author, ..rules }, stored),
            stored => document::with_destination(stored.as_deref(), &to, author).map_err(refused)?,
        };
        // Before versioning is enabled, which cannot be undone.
        if let Err(failure) = gateway.probe(&bucket, &rules, &to).await {
            if is_newly_allowed {
                self.allow_for_remote(wire::AllowRemoteRequest { revoke: true, ..allow }).await?;
            }
            return Err(cannot(failure));
        }
        if gateway.buckets.versioning(&bucket).await.map_err(failed)? != Versioning::Enabled {
            gateway.buckets.set_versioning(&bucket, Versioning::Enabled).await.map_err(failed)?;
            warnings.push(format!(
                "versioning is now enabled on {}: old versions stay until a lifecycle rule deletes them",
                bucket.name
            ));
        }
        if changed {
            gateway.configure_replication(&bucket, Some((rules, text))).await.map_err(refused)?;
        }
        Ok(wire::Updated { changed, warnings })
    }

    pub(crate) async fn stop_replicating(
        &self,
        request: wire::RemoveReplicationRequest,
    ) -> Result<wire::Updated, Status> {
        let (gateway, bucket) = (self.gateway()?, self.source(&request.bucket).await?);
        let lanes = gateway.lanes(&bucket).await.map_err(failed)?;
        let behind =
            lanes.iter().map(|state| &state.lane).filter(|lane| lane.pending > 0 || lane.walk.is_some());
        let warnings: Vec<_> = behind
            .map(|lane| format!("{} has not received at least {} versions", lane.destination, lane.pending))
            .collect();
        if !request.force && !warnings.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{}. Wait for them, or add --force",
                warnings.join("; ")
            )));
        }
        let changed = gateway.replication_document(&bucket).await.map_err(failed)?.is_some();
        gateway.configure_replication(&bucket, None).await.map_err(refused)?;
        Ok(wire::Updated { changed, warnings })
    }

    pub(crate) async fn replication_states(
        &self,
        request: wire::ReplicationStatusRequest,
    ) -> Result<wire::ReplicationStatusReply, Status> {
        let gateway = self.gateway()?;
        let clock = &gateway.member.env.clock;
        if request.bucket.is_empty() {
            let (mut lanes, warnings) = self.all_lanes().await?;
            lanes.sort_by(|a, b| a.bucket.name.cmp(&b.bucket.name));
            let mut destinations = Vec::new();
            for lane in &lanes {
                destinations
                    .push(wire::ReplicationState { since_ms: self.since(lane).await?, ..state(lane) });
            }
            return Ok(wire::ReplicationStatusReply { destinations, warnings });
        }
        let bucket = self.source(&request.bucket).await?;
        let unknown = |error| {
            Status::unavailable(format!("the recovery point is unknown: {}", failed(error).message()))
        };
        let (before, began) = (gateway.lanes(&bucket).await.map_err(unknown)?, clock.monotonic());
        let rules = gateway.replication_rules(&bucket).await.map_err(unknown)?.unwrap_or_default();
        let document = gateway.replication_document(&bucket).await.map_err(unknown)?.unwrap_or_default();
        let probes = join_all(
            before
                .iter()
                .map(|state| gateway.probe(&bucket, &rules, &state.lane.destination))
                .collect::<Vec<_>>(),
        )
        .await;
        if before.iter().any(|state| state.lane.pending > 0) {
            clock.sleep(Duration::from_secs(1)).await;
        }
        for group in
            gateway.member.ranges_of(&bucket).members().await.map_err(query_error).map_err(unknown)?
        {
            gateway.advance_clock(group).await.map_err(unknown)?;
        }
        let (lanes, mut destinations) = (gateway.lanes(&bucket).await.map_err(unknown)?, Vec::new());
        let millis = u64::try_from((clock.monotonic() - began).as_millis()).unwrap_or(u64::MAX).max(1000);
        for (before, probe) in before.iter().zip(probes) {
            let Some(now) = lanes.iter().find(|state| state.id == before.id) else { continue };
            let accounts = gateway.check_accounts(&document, &now.lane.destination).await;
            destinations.push(wire::ReplicationState {
                warnings: accounts.clone().unwrap_or_default(),
                since_ms: self.since(now).await?,
                versions_per_second: now.lane.sent.saturating_sub(before.lane.sent) * 1000 / millis,
                bytes_per_second: now
                    .lane
                    .sent_bytes
                    .saturating_sub(before.lane.sent_bytes)
                    .saturating_mul(1000)
                    / millis,
                error: probe.and(accounts).err().map(|failure| failure.why).unwrap_or_default(),
                failures: self.failures(now).await?,
                ..state(now)
            });
        }
        Ok(wire::ReplicationStatusReply { destinations, warnings: Vec::new() })
    }

    async fn since(&self, state: &LaneState) -> Result<Option<u64>, Status> {
        let rules =
            self.gateway()?.replication_rules(&state.bucket).await.map_err(failed)?.unwrap_or_default();
        let skips =
            rules.rules.iter().any(|rule| rule.destination == state.lane.destination && !rule.existing);
        Ok(skips.then_some(state.lane.created.0))
    }

    async fn failures(&self, state: &LaneState) -> Result<Vec<wire::Difference>, Status> {
        let limit = if state.lane.failed > 0 { ROWS_MAX } else { 0 };
        let query = ReplicationQuery::Pending { bucket: state.bucket.id, lane: state.id, from: 0, limit };
        let (gateway, mut rows) = (self.gateway()?, Vec::new());
        for group in
            gateway.member.ranges_of(&state.bucket).members().await.map_err(query_error).map_err(failed)?
        {
            if let ReplicationAnswer::Pending(page) =
                gateway.ask_replication(group, query.clone()).await.map_err(failed)?
            {
                rows.extend(page.into_iter().filter(|row| row.failure.is_some()).take(FAILURES_SHOWN));
            }
        }
        let failures = rows.into_iter().filter_map(|row| {
            Some(wire::Difference {
                kind: "failed".into(),
                key: row.key.to_string(),
                version: row.version_id.to_string(),
                detail: row.failure?,
            })
        });
        Ok(failures.take(FAILURES_SHOWN).collect())
    }

    pub(crate) async fn compare(
        &self,
        request: wire::CompareBucketRequest,
    ) -> Result<wire::CompareBucketReply, Status> {
        let (bucket, to) = (self.source(&request.bucket).await?, destination(&request.to)?);
        let compared = self.gateway()?.compare(&bucket, &to, &request.after, request.read).await;
        compared
            .map_err(|failure| Status::failed_precondition(format!("cannot compare with {to}: {failure}")))
    }

    pub(crate) async fn resend(
        &self,
        request: wire::ResendVersionsRequest,
    ) -> Result<wire::ResendVersionsReply, Status> {
        let (gateway, bucket, to) =
            (self.gateway()?, self.source(&request.bucket).await?, destination(&request.to)?);
        self.may_send(&bucket, &to).await?;
        let lanes = gateway.lanes(&bucket).await.map_err(failed)?;
        let lane = lanes.iter().find(|state| state.lane.destination == to).ok_or_else(|| {
            Status::failed_precondition(format!(
                "the bucket is not replicated there: run `ashlar bucket replicate {} --to {to}`",
                bucket.name
            ))
        })?;
        if request.versions.len() > ROWS_MAX as usize {
            return Err(Status::invalid_argument(format!("a request has at most {ROWS_MAX} versions")));
        }
        let orders_by_arrival = match &to.remote {
            Some(name) => self.remote(name).await?.kind == Kind::S3,
            None => false,
        };
        let (mut reply, mut versions, mut asked) =
            (wire::ResendVersionsReply::default(), Vec::new(), Vec::new());
        for version in request.versions {
            let named = ObjectKey::parse(&version.key).ok().zip(version.version.parse().ok());
            let (key, id) =
                named.ok_or_else(|| Status::invalid_argument("a key or a version id is invalid"))?;
            if orders_by_arrival && !self.is_latest(&bucket, &key, id).await? {
                reply.skipped.push(wire::Difference {
                    detail: "it is not the latest version, and would become that there".into(),
                    ..version
                });
            } else {
                versions.push((key, id));
                asked.push(version);
            }
        }
        if let Done::Filled(queued) =
            gateway.replicate(&bucket, ReplicationCommand::Resend(lane.id, versions)).await.map_err(failed)?
        {
            reply.queued = queued.iter().filter(|queued| **queued).count() as u64;
            let gone = asked.into_iter().zip(queued).filter(|(_, queued)| !queued);
            reply.skipped.extend(
                gone.map(|(version, _)| wire::Difference { detail: "it was deleted here".into(), ..version }),
            );
        }
        Ok(reply)
    }

    async fn is_latest(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
        id: ashlar_types::VersionId,
    ) -> Result<bool, Status> {
        let found = self.gateway()?.member.store.outgoing(bucket, key, id).await.map_err(failed)?;
        Ok(found.is_none_or(|version| version.info.is_latest))
    }
}
