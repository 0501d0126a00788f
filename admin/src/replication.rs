//! The replication of a bucket: sets it up, reports it, compares both sides, and sends versions again.

use crate::{
    Admin,
    remotes::{destination, failed, unusable},
};
use ashlar_catalog::{
    command::Done,
    replication::{LaneState, ReplicationCommand, VersionStep},
};
use ashlar_datapath::query_error;
use ashlar_gateway::{remotes::Kind, replication::Failure};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::Work, error::S3Error, replication::document};
use ashlar_types::{
    Feature, ObjectKey, VersionId, Versioning,
    replication::{Author, Destination, Rules},
    service::BucketInfo,
};
use std::time::Duration;
use tonic::Status;

/// The most versions of one request.
const ROWS_MAX: usize = 1000;

/// The effect on a replication rule when the credentials behind it end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    KeepsRunning,
    Removed,
}

fn refused(error: S3Error) -> Status {
    Status::failed_precondition(error.message)
}

fn named(versions: &[wire::Difference]) -> Result<Vec<(ObjectKey, VersionId)>, Status> {
    let named =
        versions.iter().map(|version| ObjectKey::parse(&version.key).ok().zip(version.version.parse().ok()));
    named.collect::<Option<_>>().ok_or_else(|| Status::invalid_argument("a key or a version id is invalid"))
}

fn left((key, version): &(ObjectKey, VersionId), why: &str) -> wire::Difference {
    wire::Difference {
        kind: String::new(),
        key: key.to_string(),
        version: version.to_string(),
        detail: why.to_owned(),
    }
}

impl Admin {
    /// Reports each rule of these authors, or removes it. The caller has made its change, so failures are warnings too.
    pub(crate) async fn rules_by(
        &self,
        is_meant: &(dyn Fn(&Author) -> bool + Sync),
        fate: Fate,
    ) -> Vec<String> {
        let listing = async {
            let (lanes, unanswered) = self.gateway()?.all_lanes().await;
            let (mut warnings, mut ended) = (Vec::new(), Vec::new());
            for LaneState { bucket, lane, .. } in lanes {
                let rules =
                    self.gateway()?.replication_rules(&bucket).await.map_err(failed)?.unwrap_or_default();
                let author = &rules.author;
                if is_meant(author) && !rules.is_pair(&lane.destination) {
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

    /// Whether the destination is a bucket of this cluster, or its copy on the paired site.
    async fn is_ours(&self, to: &Destination) -> Result<bool, Status> {
        match &to.remote {
            Some(name) => self.leads_to_site(name).await,
            None => Ok(true),
        }
    }

    /// Any other remote decides by its own keys.
    async fn may_send(&self, bucket: &BucketInfo, to: &Destination) -> Result<(), Status> {
        self.check_denies(Work::Read, &bucket.name).await?;
        if self.is_ours(to).await? { self.check_denies(Work::Write, &to.bucket).await } else { Ok(()) }
    }

    pub(crate) async fn replicate(
        &self,
        request: wire::ReplicateBucketRequest,
    ) -> Result<wire::Updated, Status> {
        let (gateway, bucket, to) =
            (self.gateway()?, self.source(&request.bucket).await?, destination(&request.to)?);
        self.check_denies(Work::ConfigureReplication, &bucket.name).await?;
        self.may_send(&bucket, &to).await?;
        let mut rules = gateway.replication_rules(&bucket).await.map_err(failed)?.unwrap_or_default();
        let (is_known, mut author) = (rules.destinations().contains(&&to), rules.author.clone());
        let (deletes, verifies) = (request.deletes(), gateway.member.has(Feature::VerifiedReplication));
        if deletes {
            gateway
                .member
                .require(Feature::VerifiedReplication)
                .map_err(|missing| Status::failed_precondition(missing.to_string()))?;
        }
        if deletes && rules.rules.iter().any(|rule| rule.destination == to && !rule.deletes) {
            return Err(Status::failed_precondition(
                "the bucket is replicated there without deletes: remove the replication and add it again, or for a paired site run `ashlar site add --deletes`",
            ));
        }
        if rules.is_pair(&to) {
            return Ok(wire::Updated::default());
        }
        rules.rules.retain(|rule| !rule.is_pair);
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
        if deletes && self.is_ours(&to).await? {
            self.check_denies(Work::DeleteVersions, &to.bucket).await?;
        }
        let (is_created, mut warnings) = gateway.prepare_destination(&bucket, &to).await.map_err(cannot)?;
        let mut changed = !warnings.is_empty();
        let allow =
            wire::AllowRemoteRequest { bucket: request.bucket, to: request.to, revoke: false, deletes };
        let mut is_newly_allowed = false;
        if let Some(name) = &to.remote {
            is_newly_allowed = self.remote(name).await?.allowed(bucket.id, &to.bucket).is_none();
            changed |= self.allow_for_remote(allow.clone()).await?.changed;
        }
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
        changed |= !is_known || author != rules.author;
        let stored = gateway.replication_document(&bucket).await.map_err(failed)?;
        let (rules, text) = match stored {
            Some(stored) if is_known => (Rules { author, ..rules }, stored),
            stored => {
                let (new, text) =
                    document::with_destination(stored.as_deref(), &to, author, deletes).map_err(refused)?;
                if verifies {
                    rules.route_mut(&to).forwards = true;
                }
                (Rules { routes: rules.routes, ..new }, text)
            }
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
        if verifies && is_known {
            let lane = self.lane(bucket.name.as_str(), &to.to_string(), &[]).await?;
            // This command has created the bucket, or has named the owner of a local one.
            if is_created || to.remote.is_none() {
                changed |= gateway.accept(&lane).await.map_err(cannot)?;
            } else if let Some(why) = gateway.verify(&lane).await.map_err(failed)?.error() {
                return Err(cannot(Failure::refused(why)));
            }
        }
        Ok(wire::Updated { changed, warnings })
    }

    pub(crate) async fn stop_replicating(
        &self,
        request: wire::RemoveReplicationRequest,
    ) -> Result<wire::Updated, Status> {
        let (gateway, bucket) = (self.gateway()?, self.source(&request.bucket).await?);
        let mut lanes = gateway.lanes(&bucket).await.map_err(failed)?;
        let rules = gateway.replication_rules(&bucket).await.map_err(failed)?.unwrap_or_default();
        lanes.retain(|state| !rules.is_pair(&state.lane.destination));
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
        if !changed && rules.pair().is_some() {
            return Err(Status::not_found(
                "the bucket replicates only to the paired site, which `ashlar site remove` ends",
            ));
        }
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
            let (lanes, warnings) = gateway.all_lanes().await;
            return Ok(wire::ReplicationStatusReply {
                destinations: gateway.replication_states(&lanes).await,
                warnings,
            });
        }
        let bucket = self.source(&request.bucket).await?;
        let unknown = |error| {
            Status::unavailable(format!("the recovery point is unknown: {}", failed(error).message()))
        };
        let (before, began) = (gateway.lanes(&bucket).await.map_err(unknown)?, clock.monotonic());
        let document = gateway.replication_document(&bucket).await.map_err(unknown)?.unwrap_or_default();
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
        for (now, state) in lanes.iter().zip(gateway.replication_states(&lanes).await) {
            let before = before.iter().find(|state| state.id == now.id).unwrap_or(now);
            let accounts = gateway.check_accounts(&document, &now.lane.destination).await;
            destinations.push(wire::ReplicationState {
                warnings: accounts.clone().unwrap_or_default(),
                versions_per_second: now.lane.sent.saturating_sub(before.lane.sent) * 1000 / millis,
                bytes_per_second: now
                    .lane
                    .sent_bytes
                    .saturating_sub(before.lane.sent_bytes)
                    .saturating_mul(1000)
                    / millis,
                error: accounts
                    .err()
                    .filter(|_| state.error.is_empty())
                    .map_or(state.error, |failure| failure.why),
                ..state
            });
        }
        Ok(wire::ReplicationStatusReply { destinations, warnings: Vec::new() })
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

    /// The lane that a request about these versions means. An empty `to` is the bucket's only destination.
    async fn lane(&self, bucket: &str, to: &str, versions: &[wire::Difference]) -> Result<LaneState, Status> {
        if versions.len() > ROWS_MAX {
            return Err(Status::invalid_argument(format!("a request has at most {ROWS_MAX} versions")));
        }
        let (bucket, to) =
            (self.source(bucket).await?, (!to.is_empty()).then(|| destination(to)).transpose()?);
        if let Some(to) = &to {
            self.may_send(&bucket, to).await?;
        }
        let mut lanes = self.gateway()?.lanes(&bucket).await.map_err(failed)?;
        lanes.retain(|state| to.as_ref().is_none_or(|to| state.lane.destination == *to));
        match (lanes.pop(), to) {
            (Some(state), _) if lanes.is_empty() => {
                self.may_send(&bucket, &state.lane.destination).await.map(|()| state)
            }
            (Some(_), _) => {
                Err(Status::invalid_argument("the bucket has several destinations: choose one with --to"))
            }
            (None, None) => Err(Status::failed_precondition("the bucket is not replicated")),
            (None, Some(to)) => Err(Status::failed_precondition(format!(
                "the bucket is not replicated there: run `ashlar bucket replicate {} --to {to}`",
                bucket.name
            ))),
        }
    }

    pub(crate) async fn accept(
        &self,
        request: wire::AcceptDestinationRequest,
    ) -> Result<wire::Updated, Status> {
        let state = self.lane(&request.bucket, &request.to, &[]).await?;
        self.check_denies(Work::ConfigureReplication, &state.bucket.name).await?;
        Ok(wire::Updated {
            changed: self.gateway()?.accept(&state).await.map_err(unusable)?,
            warnings: Vec::new(),
        })
    }

    pub(crate) async fn repair_versions(
        &self,
        request: wire::RepairVersionsRequest,
    ) -> Result<wire::ResendVersionsReply, Status> {
        let state = self.lane(&request.bucket, &request.to, &request.versions).await?;
        self.gateway()?
            .repair_versions(&state, request)
            .await
            .map_err(|failure| Status::failed_precondition(format!("cannot repair: {failure}")))
    }

    pub(crate) async fn skip(
        &self,
        request: wire::SkipVersionsRequest,
    ) -> Result<wire::ResendVersionsReply, Status> {
        let (state, mut reply) = (
            self.lane(&request.bucket, &request.to, &request.versions).await?,
            wire::ResendVersionsReply::default(),
        );
        for version in named(&request.versions)? {
            let command =
                ReplicationCommand::Version(state.id, version.0.clone(), version.1, VersionStep::Skip(None));
            if self.gateway()?.replicate(&state.bucket, command).await.map_err(failed)?
                == Done::Filled(vec![true])
            {
                reply.queued += 1;
            } else {
                reply.skipped.push(left(&version, "it is not pending"));
            }
        }
        Ok(reply)
    }

    /// Without versions: the oldest that have failed.
    pub(crate) async fn resend(
        &self,
        request: wire::ResendVersionsRequest,
    ) -> Result<wire::ResendVersionsReply, Status> {
        let (gateway, state) =
            (self.gateway()?, self.lane(&request.bucket, &request.to, &request.versions).await?);
        let orders_by_arrival = match &state.lane.destination.remote {
            Some(name) => self.remote(name).await?.kind == Kind::S3,
            None => false,
        };
        let (failures, skipped) = gateway.troubled_rows(&state).await.map_err(failed)?;
        let troubled = Vec::from_iter(failures.iter().chain(&skipped).map(|row| (row.key.clone(), row.id())));
        let (mut reply, mut versions) = (wire::ResendVersionsReply::default(), Vec::new());
        if request.versions.is_empty() && gateway.member.has(Feature::VerifiedReplication) {
            // Skipped ones need their names: a plain copy could loop.
            versions.extend(troubled.iter().take(failures.len().min(ROWS_MAX)).cloned());
        }
        for version in named(&request.versions)? {
            if orders_by_arrival
                && !troubled.contains(&version)
                && !self.is_latest(&state.bucket, &version.0, version.1).await?
            {
                reply
                    .skipped
                    .push(left(&version, "it is not the latest version, and would become that there"));
            } else {
                versions.push(version);
            }
        }
        if let Done::Filled(queued) = gateway
            .replicate(&state.bucket, ReplicationCommand::Resend(state.id, versions.clone()))
            .await
            .map_err(failed)?
        {
            reply.queued = queued.iter().filter(|queued| **queued).count() as u64;
            let gone = versions.iter().zip(queued).filter(|(_, queued)| !queued);
            reply.skipped.extend(gone.map(|(version, _)| left(version, "it does not exist here")));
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
