//! Sends the pending rows that a group's leader has given this node, and acknowledges them.

pub(super) mod copies;
mod order;

use super::link::{Deletion, Failure, Link, Peer};
use crate::{
    gateway::Gateway,
    remotes::{Kind, Remote, TRANSFERS_AT_ONCE},
};
use ashlar_catalog::{
    Ask, ask,
    command::Done,
    ranges::{RangeAnswer, RangeQuery},
    replication::{
        DeletedVersion, Pending, PendingKind, ReplicationAnswer, ReplicationCommand, ReplicationQuery,
        Report, VersionStep,
    },
};
use ashlar_datapath::{Outgoing, query_error};
use ashlar_s3api::bucket_log::VersionLine;
use ashlar_types::{
    Feature, GroupId, ObjectKey, Timestamp, VersionId, VersionInfo,
    lineage::{Delivery, LaneId, SKIPPED},
    replication::{Destination, Presence, Receipt},
    service::BucketInfo,
};
use copies::Copies;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Between two checks that the rule still exists.
const RECHECK: Duration = Duration::from_secs(2);
/// Throttling counts as an outage for so long. After that versions fail, so that they block no others for ever.
const THROTTLED_MAX: Duration = Duration::from_mins(5);
/// The most copies of one version that its record names. Repairs add no more.
pub(super) const COPIES_MAX: usize = 32;
const FAILURE_LEN_MAX: usize = 400;
const DEADLINE: Duration = Duration::from_secs(10);
const UNKNOWN_COPY: &str = "the store may have the deleted version under an unknown id";
const REVIVED: &str =
    "a restore has brought it back, and the other site has deleted it: delete it here too, or resend it";
const LATE: &str = "the store has a newer version, and would make this one current";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    pub bucket: BucketInfo,
    /// The group whose queue has the rows.
    pub group: GroupId,
    pub lane: LaneId,
    pub destination: Destination,
    /// In the order of their queue.
    pub rows: Vec<Pending>,
}

#[derive(Debug, Default)]
pub struct Sent {
    pub done: u64,
    pub bytes: u64,
    pub failure: Option<String>,
    /// Some rows are left without having failed.
    pub has_left: bool,
}

fn delivery(info: &VersionInfo, lane: LaneId) -> Option<&Delivery> {
    info.metadata.lineage.as_ref()?.delivery(lane)
}

fn report(row: &Pending, result: Result<Option<String>, String>) -> Report {
    Report { number: row.number, version: (row.key.clone(), row.version_id), revision: 0, result }
}

impl Batch {
    #[ashlar_runtime::boxed]
    pub async fn send(&self, gateway: &Gateway) -> Sent {
        let removed = async {
            loop {
                gateway.member.env.clock.sleep(RECHECK).await;
                let lanes =
                    gateway.ask_replication(self.group, ReplicationQuery::Lanes(Some(self.bucket.id))).await;
                if let Ok(ReplicationAnswer::Lanes(lanes)) = lanes
                    && lanes.iter().all(|state| state.id != self.lane || state.lane.is_removed)
                {
                    break;
                }
            }
        };
        let sent = tokio::select! {
            biased;
            sent = Box::pin(self.send_all(gateway)) => sent,
            () = removed => Ok(Sent::default()),
        };
        sent.unwrap_or_else(|failure| Sent { failure: Some(failure.why), has_left: true, ..Sent::default() })
    }

    async fn send_all(&self, gateway: &Gateway) -> Result<Sent, Failure> {
        let rules = gateway.replication_rules(&self.bucket).await?;
        let Some(rules) = rules.filter(|rules| rules.destinations().contains(&&self.destination)) else {
            return Ok(Sent::default());
        };
        let link = &Link::open(gateway, &self.bucket, &rules, &self.destination).await?;
        if let Peer::Local(_) = link.peer {
            let document = gateway.replication_document(&self.bucket).await?.unwrap_or_default();
            gateway.check_accounts(&document, &self.destination).await?;
        }
        let at_once =
            if let Peer::Remote(remote) = &link.peer { remote.at_once() } else { TRANSFERS_AT_ONCE };
        let mut by_key: BTreeMap<&ObjectKey, Vec<usize>> = BTreeMap::new();
        self.rows.iter().enumerate().for_each(|(index, row)| by_key.entry(&row.key).or_default().push(index));
        let is_down = &AtomicBool::new(false);
        let sending = stream::iter(by_key.into_values().collect::<Vec<_>>()).map(|indexes| async move {
            let mut results = Vec::new();
            for index in indexes.into_iter().take_while(|_| !is_down.load(Ordering::Relaxed)) {
                let result = Box::pin(self.send_or_blame(link, &self.rows[index], is_down)).await;
                let is_left = result.as_ref().is_err_and(|failure| failure.is_outage);
                results.push((index, result));
                if is_left {
                    break;
                }
            }
            results
        });
        let results = sending.buffer_unordered(at_once).boxed().concat().await;
        let (mut sent, mut reports) = (Sent::default(), Vec::new());
        for (index, result) in results {
            let row = &self.rows[index];
            match result {
                Ok(report) => {
                    (sent.done, sent.bytes) = (sent.done + 1, sent.bytes + row.size);
                    reports.extend(report);
                }
                Err(Failure { why, is_outage: true, .. }) => {
                    (sent.failure, sent.has_left) = (Some(why), true)
                }
                Err(Failure { mut why, .. }) => {
                    why.truncate(why.floor_char_boundary(FAILURE_LEN_MAX));
                    sent.failure = Some(format!("{}: {why}", row.key));
                    reports.push(report(row, Err(why)));
                }
            }
        }
        sent.has_left |= self.acknowledge(gateway, reports).await? || is_down.load(Ordering::Relaxed);
        Ok(sent)
    }

    /// Takes an outage for a failure of the version if it recurs while the destination answers probes, so that the
    /// version blocks no other. The batch ends either way, which bounds the failures during a real outage.
    /// Throttling only slows the batch down.
    async fn send_or_blame(
        &self,
        link: &Link<'_>,
        row: &Pending,
        is_down: &AtomicBool,
    ) -> Result<Option<Report>, Failure> {
        let clock = &link.gateway.member.env.clock;
        let mut attempts = usize::from(row.failure.is_some());
        loop {
            let failure = match Box::pin(self.send_row(link, row)).await {
                Err(failure) if failure.is_outage => failure,
                result => return result,
            };
            if failure.is_throttled
                && row.failure.is_none()
                && let Peer::Remote(remote) = &link.peer
                && remote.throttle.record(clock.monotonic()) < THROTTLED_MAX
            {
                clock.sleep(RECHECK / 2).await;
                return Err(failure);
            }
            let known = link.rules.route(&self.destination).peer;
            let probed = link.gateway.probe(&self.bucket, link.rules, &self.destination).await;
            let is_up = probed.is_ok_and(|answer| {
                answer.filter(|answer| !answer.is_held).map(|answer| answer.peer) == known
            }) && self.check_owner(link.gateway, &row.key).await.is_ok();
            attempts += 1;
            if !is_up || attempts > 1 {
                is_down.fetch_or(!is_up || row.failure.is_none(), Ordering::Relaxed);
                return Err(Failure { is_outage: !is_up, ..failure });
            }
            clock.sleep(RECHECK / 2).await;
        }
    }

    /// Fails if the key has moved to another group, which has its rows now.
    #[ashlar_runtime::boxed]
    async fn check_owner(&self, gateway: &Gateway, key: &ObjectKey) -> Result<(), Failure> {
        let question = ask::Ranges { query: RangeQuery::Share(self.bucket.id) };
        let answer =
            gateway.member.metadata.ask(self.group, question, DEADLINE).await.map_err(query_error)?;
        match matches!(answer, RangeAnswer::Share(state) if state.share.as_ref().is_some_and(|share| !share.owns(key.as_str())))
        {
            true => Err(Failure::outage("keys are moving to another metadata group")),
            false => Ok(()),
        }
    }

    async fn step(
        &self,
        link: &Link<'_>,
        (key, id): (ObjectKey, VersionId),
        step: VersionStep,
    ) -> Result<Done, Failure> {
        Ok(link
            .gateway
            .replicate(&self.bucket, ReplicationCommand::Version(self.lane, key, id, step))
            .await?)
    }

    /// Below feature level 6 the row fails instead.
    async fn skip(&self, link: &Link<'_>, row: &Pending, why: &str) -> Result<Option<Report>, Failure> {
        if !link.gateway.member.has(Feature::VerifiedReplication) {
            return Err(Failure::refused(why));
        }
        self.step(link, (row.key.clone(), row.id()), VersionStep::Skip(Some((row.number, why.to_owned()))))
            .await
            .map(|_| None)
    }

    /// Returns whether a version has changed meanwhile.
    async fn acknowledge(&self, gateway: &Gateway, reports: Vec<Report>) -> Result<bool, Failure> {
        if reports.is_empty() {
            return Ok(false);
        }
        let done = gateway
            .replicate_in(self.group, &self.bucket, ReplicationCommand::Acknowledge(self.lane, reports))
            .await?;
        Ok(done == Done::Purged { more: true })
    }

    /// `None`: there is nothing left to acknowledge.
    async fn send_row(&self, link: &Link<'_>, row: &Pending) -> Result<Option<Report>, Failure> {
        if let PendingKind::Deleted(deleted) = &row.kind {
            return Box::pin(self.send_delete(link, row, deleted)).await;
        }
        let store = &link.gateway.member.store;
        let Some(version) = store.outgoing(&self.bucket, &row.key, row.version_id).await? else {
            return Ok(None);
        };
        let known = delivery(&version.info, self.lane);
        let is_new = known.is_some_and(|delivery| !delivery.is_sent);
        if row.may_be_revived(link.rules.route(&self.destination).restored) {
            match (link.offer(&version.info).await?, known) {
                // Without further copies there, the offer was all that is due.
                (Receipt::Version(Presence::Present), Some(&Delivery { remote_id: None, revision, .. })) => {
                    return Ok(Some(Report { revision, ..report(row, Ok(None)) }));
                }
                (Receipt::Version(Presence::Present), _) => {}
                (Receipt::Version(Presence::Absent), _) if is_new => {}
                _ => return self.skip(link, row, REVIVED).await,
            }
        }
        let plain = if is_new { self.ordered_by_arrival(link, &version.info).await? } else { None };
        if plain.is_none() {
            return self.send_version(link, version, &row.kind, None).await;
        }
        // Such a store orders versions by their arrival, and stores a repeated one twice.
        if !version.info.is_latest && self.has_sent_newer(link, row).await? {
            return self.skip(link, row, LATE).await;
        }
        for id in self.unsent_before(link, row).await?.into_iter().rev().chain([row.version_id]) {
            // A second round sends what has changed during the first.
            while let Some(version) = store.outgoing(&self.bucket, &row.key, id).await? {
                self.check_owner(link.gateway, &row.key).await?;
                let is_new = delivery(&version.info, self.lane).is_some_and(|delivery| !delivery.is_sent);
                let sent = self.send_version(link, version, &row.kind, plain).await;
                if sent.is_err() && is_new {
                    self.cover_failed_write(link, &row.key, id).await?;
                }
                let has_changed = match sent? {
                    Some(Report { version, revision, result: Ok(remote_id), .. })
                        if is_new && link.gateway.member.has(Feature::VerifiedReplication) =>
                    {
                        self.step(link, version, VersionStep::Stored { revision, remote_id }).await?
                            == Done::Purged { more: true }
                    }
                    report if !is_new && id == row.version_id => return Ok(report),
                    report => self.acknowledge(link.gateway, report.into_iter().collect()).await?,
                };
                if !has_changed || !is_new {
                    break;
                }
            }
        }
        Ok(None)
    }

    /// Reports a failed write as a late one if another sender has passed its version: only the reply may be lost.
    #[ashlar_runtime::boxed]
    async fn cover_failed_write(
        &self,
        link: &Link<'_>,
        key: &ObjectKey,
        id: VersionId,
    ) -> Result<(), Failure> {
        let member = &link.gateway.member;
        if member.has(Feature::VerifiedReplication)
            && let Some(version) = member.store.outgoing(&self.bucket, key, id).await?
            && let Some(&Delivery { is_sent: true, revision, .. }) = delivery(&version.info, self.lane)
        {
            self.step(link, (key.clone(), id), VersionStep::Stored { revision, remote_id: None }).await?;
        }
        Ok(())
    }

    async fn send_delete(
        &self,
        link: &Link<'_>,
        row: &Pending,
        deleted: &DeletedVersion,
    ) -> Result<Option<Report>, Failure> {
        if !link.source.may_read(&row.key, None) {
            return Err(link.may_not_read());
        }
        if link.gateway.member.is_held().await {
            return Err(Failure::refused("deletes wait until the restore of this cluster is confirmed"));
        }
        // The rules of the buckets follow the option later.
        if link.rules.is_pair(&self.destination)
            && link.gateway.site().await?.0.is_none_or(|site| !site.options.deletes)
        {
            return self.skip(link, row, "deletes no longer cross between the sites").await;
        }
        if self.delete_copies(link, deleted).await? == Deletion::Protected {
            return self.skip(link, row, "a lock or MFA delete at the destination refuses its delete").await;
        }
        if link.may_have_unknown_copy(&deleted.info).await? {
            // An equal version below it may be the next one to be deleted.
            let is_certain = deleted.remote_id.is_none() || row.failure.is_some();
            return if is_certain {
                self.skip(link, row, UNKNOWN_COPY).await
            } else {
                Err(Failure::refused(UNKNOWN_COPY))
            };
        }
        link.log(&deleted.info, ["REPLICATION.DELETE.OBJECT"; 2]).await;
        Ok(Some(report(row, Ok(None))))
    }

    async fn send_version(
        &self,
        link: &Link<'_>,
        mut version: Outgoing,
        kind: &PendingKind,
        plain: Option<&Arc<Remote>>,
    ) -> Result<Option<Report>, Failure> {
        let (lock, now) = (&mut version.info.metadata.lock, link.gateway.member.env.clock.wall());
        if !link.is_verified() {
            lock.set_retention(lock.retention_at(now), now);
        }
        let lacks_lock = lock.then.is_some() && !link.is_verified();
        let info = &version.info;
        let Some(Delivery { pending: Some(number @ ..SKIPPED), revision, is_sent, remote_id, .. }) =
            delivery(info, self.lane).cloned()
        else {
            return Ok(None);
        };
        if !link.source.may_read(&info.key, Some(info)) {
            return Err(link.may_not_read());
        }
        if info.delete_marker && link.gateway.member.is_held().await {
            return Err(Failure::refused(
                "delete markers wait until the restore of this cluster is confirmed",
            ));
        }
        let rule = link.rules.deciding(&self.destination, info.key.as_str(), &info.metadata.tags);
        if !link.source.may_read_tags(info) {
            if rule.is_some_and(|rule| !rule.tags.is_empty()) {
                let user = &link.rules.author.user;
                return Err(Failure::refused(format!(
                    "the user {user} needs s3:GetObjectVersionTagging on the source to filter by tags"
                )));
            }
            let metadata = &mut version.info.metadata;
            metadata.tags.clear();
            // Tags that were never changed do not replace those of the destination.
            metadata.lineage.iter_mut().for_each(|lineage| lineage.changed.tags = Timestamp(0));
        }
        let named = (version.info.key.clone(), version.info.version_id);
        let mut copies = Copies::parse(remote_id.as_deref());
        let stored = match plain {
            _ if is_sent => link.send_changes(&version, rule, copies.id.as_ref()).await.map(|()| None),
            Some(remote) => Box::pin(link.send_foreign(remote, Kind::S3, &version, rule)).await,
            None => link.send_whole(&version, rule, kind).await,
        };
        if !copies.repeated.is_empty() {
            link.send_repeated(&mut version, rule, &copies.repeated, kind).await?;
        }
        let (stored, is_announced) = (stored?, copies.announce(kind));
        let id = (stored.is_some() || is_announced)
            .then(|| Copies { id: stored.or(copies.id), ..copies }.to_text());
        if lacks_lock && is_sent {
            let why = "the destination cannot keep a GOVERNANCE retention for later: resend it when its COMPLIANCE has ended";
            return self.step(link, named, VersionStep::Skip(Some((number, why.into())))).await.map(|_| None);
        }
        // The row stays for that, and for a copy that is now recorded.
        let revision = revision.wrapping_sub((lacks_lock && plain.is_none() || is_announced).into());
        link.log(&version.info, ["REPLICATION.GET.OBJECT", "REPLICATION.PUT.OBJECT"]).await;
        Ok(Some(Report { number, version: named, revision, result: Ok(id) }))
    }
}

impl Link<'_> {
    /// Returns the id that another store gave the version.
    #[ashlar_runtime::boxed]
    pub(super) async fn send_whole(
        &self,
        version: &Outgoing,
        rule: Option<&ashlar_types::replication::Rule>,
        kind: &PendingKind,
    ) -> Result<Option<String>, Failure> {
        match self.foreign() {
            Some(remote) => Box::pin(self.send_foreign(remote, remote.kind, version, rule)).await,
            None => Box::pin(self.send_native(version, rule, false, kind)).await.map(|()| None),
        }
    }

    /// Writes one operation to the access log of the source, and the other to that of a local destination.
    async fn log(&self, info: &VersionInfo, operations: [&'static str; 2]) {
        let local = if let Peer::Local(to) = &self.peer { Some(to.bucket()) } else { None };
        let user = if self.rules.is_pair(self.destination) { "" } else { &self.rules.author.user };
        for (bucket, operation) in [self.source.bucket()].into_iter().chain(local).zip(operations) {
            let line = VersionLine { operation, key: &info.key, version: info.version_id, size: info.size };
            self.gateway.log_version(bucket, user, line).await;
        }
    }
}
