//! The source's side of replication: a pending row for each destination, written in the commit of its version.
//!
//! Invariants: a row exists exactly while its version's delivery has its number, and a lane's counts match its rows. A
//! row goes only when that very revision is acknowledged, its version is deleted, or its lane is removed.

mod moved;

use super::{
    StateError,
    apply::{Applied, Apply},
    decode, for_each, listing,
    put::KeyContext,
    query::Reader,
};
use crate::{
    command::{Done, Refusal},
    ranges::LaneName,
    replication::{
        DESTINATIONS_MAX, Lane, LaneState, Pending, PendingKind, ReplicationAnswer, ReplicationCommand,
        ReplicationQuery, ReplicationRefusal, Report,
    },
    tables::{
        self,
        record::{BucketRecord, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{KeyRange, Table, Table::Outbox};
use ashlar_types::{
    BucketId, ListEntry, ObjectKey, Timestamp, VersionId, VersionQuery, Versioning,
    lineage::{Changed, Delivery, LaneId, Lineage, Source},
    replication::{Destination, Rule, Rules},
    service::ObjectChange,
};
use std::ops::ControlFlow;

/// Tag of the field that marks a `BucketRecord` with replication rules.
const REPLICATES: u32 = 4;
/// Versions of one step of a walk or a removal.
const STEP: u32 = 500;

impl BucketRecord {
    pub(super) fn replicates(&self) -> bool {
        self.kept.has(REPLICATES)
    }
}

fn rule_for<'r>(
    rules: &'r Rules,
    to: &Destination,
    key: &ObjectKey,
    version: &VersionRecord,
) -> Option<&'r Rule> {
    let tags = version.object().map_or(&[][..], |object| &object.metadata.tags);
    rules.deciding(to, key.as_str(), tags).filter(|rule| rule.delete_markers || !version.is_delete_marker())
}

fn rows_of(bucket: BucketId, id: LaneId, lane: &Lane, from: u64) -> KeyRange {
    KeyRange {
        from: rows::pending(bucket, id, from.max(lane.first)),
        to: Some(rows::pending(bucket, id, lane.next.max(from))),
    }
}

/// A version with the rest of what a change of its deliveries needs.
struct Tracked<'a> {
    key: &'a ObjectKey,
    version: &'a mut VersionRecord,
    lineage: Lineage,
}

impl Apply<'_> {
    pub(super) fn replication_command(&mut self, bucket: BucketId, command: &ReplicationCommand) -> Applied {
        match command {
            ReplicationCommand::Configure(configuration) => {
                self.configure(self.open_bucket(bucket)?, configuration.as_ref(), None)
            }
            ReplicationCommand::Advance(id) => Ok(Done::Purged { more: self.advance(bucket, *id)? }),
            ReplicationCommand::Acknowledge(id, reports) => self.acknowledge(bucket, *id, reports),
            ReplicationCommand::Resend(id, versions) => self.resend(bucket, *id, versions),
            ReplicationCommand::Receive => self.receive(bucket).map(|_| Done::Nothing),
            ReplicationCommand::Offer(offer) => self.offer(bucket, offer),
            ReplicationCommand::Import(command) => self.import_command(bucket, command),
        }
    }

    /// `names`: the lanes of the bucket's home, if this is another group.
    pub(super) fn configure(
        &mut self,
        mut record: BucketRecord,
        configuration: Option<&(Rules, String)>,
        names: Option<&[LaneName]>,
    ) -> Applied {
        let (bucket, none) = (record.info.id, Rules::default());
        let rules = configuration.map_or(&none, |(rules, _)| rules);
        if configuration.is_some() && record.versioning != Versioning::Enabled {
            return Err(Refusal::Replication(ReplicationRefusal::NotVersioned).into());
        }
        let mut wanted = rules.destinations();
        if wanted.len() > DESTINATIONS_MAX {
            return Err(Refusal::EntityTooLarge.into());
        }
        let before = self.replication_rules(bucket)?;
        let of = |rules: &Rules, to: &Destination| -> Vec<Rule> {
            rules.rules.iter().filter(|rule| rule.destination == *to).cloned().collect()
        };
        let walk = |to: &Destination| of(rules, to).iter().any(|rule| rule.existing).then(Default::default);
        let mut live = Vec::new();
        for (id, mut lane) in self.lanes(bucket)? {
            lane.is_removed = !wanted.contains(&&lane.destination)
                || names.is_some_and(|names| names.iter().all(|name| name.id != id));
            live.extend((!lane.is_removed).then_some(id));
            wanted.retain(|to| lane.is_removed || **to != lane.destination);
            if of(rules, &lane.destination) != of(&before, &lane.destination) {
                lane.walk = walk(&lane.destination);
            }
            self.put_lane(bucket, id, &lane);
        }
        for destination in wanted {
            let name = names.into_iter().flatten().find(|name| name.destination == *destination);
            let new = Lane {
                destination: destination.clone(),
                created: name.map_or(self.now(), |name| name.created),
                is_removed: false,
                walk: walk(destination),
                first: 0,
                next: 0,
                pending: 0,
                pending_bytes: 0,
                existing: 0,
                failed: 0,
                sent: 0,
                sent_bytes: 0,
                dropped: 0,
                moved: None,
            };
            let id = name.map_or_else(|| LaneId(self.next_revision().0), |name| name.id);
            // A recovered home may bring back a lane whose rows are still being deleted here.
            let lane = match self.record::<Lane>(Outbox, &rows::lane(bucket, id))? {
                Some(removed) => Lane { is_removed: false, walk: new.walk, ..removed },
                None => new,
            };
            live.push(id);
            self.put_lane(bucket, id, &lane);
        }
        let [of_rules, of_document, of_live] =
            [rows::RULES, rows::DOCUMENT, rows::LIVE].map(|kind| rows::of_bucket(kind, bucket));
        if let Some((rules, document)) = configuration {
            record.kept.set(REPLICATES);
            self.put(Outbox, of_rules, rules);
            self.put(Outbox, of_document, document);
            self.put(Outbox, of_live, &live);
        } else {
            record.kept.remove(REPLICATES);
            self.remove(Outbox, of_rules);
            self.remove(Outbox, of_document);
            self.remove(Outbox, of_live);
        }
        self.put(Table::Buckets, tables::bucket(bucket), &record);
        Ok(Done::Nothing)
    }

    /// Before an empty bucket is purged, whose lanes have no rows. Returns whether there was something to remove.
    pub(super) fn drop_replication(&mut self, bucket: BucketId) -> Result<bool, StateError> {
        let mut found = Vec::new();
        for kind in [rows::RULES, rows::DOCUMENT, rows::LIVE, rows::LANES] {
            found.extend(self.keys(Outbox, &KeyRange::prefix(&rows::of_bucket(kind, bucket)), usize::MAX)?);
        }
        let has_rows = !found.is_empty();
        found.into_iter().for_each(|row| self.remove(Outbox, row));
        Ok(has_rows)
    }

    fn replication_rules(&self, bucket: BucketId) -> Result<Rules, StateError> {
        Ok(self.record(Outbox, &rows::of_bucket(rows::RULES, bucket))?.unwrap_or_default())
    }

    /// Those that are not removed.
    fn lanes(&self, bucket: BucketId) -> Result<Vec<(LaneId, Lane)>, StateError> {
        let mut lanes = Vec::new();
        for id in
            self.record::<Vec<LaneId>>(Outbox, &rows::of_bucket(rows::LIVE, bucket))?.unwrap_or_default()
        {
            lanes.push((id, self.promised(Outbox, &rows::lane(bucket, id))?));
        }
        Ok(lanes)
    }

    fn put_lane(&mut self, bucket: BucketId, id: LaneId, lane: &Lane) {
        self.put(Outbox, rows::lane(bucket, id), lane);
    }

    /// Makes the version pending for a lane, or counts a further revision if it is.
    fn queue(
        &mut self,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        tracked: &mut Tracked<'_>,
        kind: PendingKind,
    ) {
        let Tracked { key, version, lineage } = tracked;
        if lineage.delivery(id).is_none() {
            let is_sent = lineage.source == Source::Replica;
            lineage.deliveries.push(Delivery { lane: id, is_sent, ..Delivery::default() });
        }
        for delivery in lineage.deliveries.iter_mut().filter(|delivery| delivery.lane == id) {
            delivery.revision = delivery.revision.wrapping_add(1);
            if delivery.pending.is_some() {
                continue;
            }
            delivery.is_sent &= kind != PendingKind::Resent;
            let (number, size) = (lane.next, if delivery.is_sent { 0 } else { version.size() });
            delivery.pending = Some(number);
            (lane.next, lane.pending, lane.pending_bytes) =
                (number + 1, lane.pending + 1, lane.pending_bytes + size);
            lane.existing += u64::from(kind != PendingKind::Written);
            let (key, version_id) = ((*key).clone(), version.version_id);
            let row = Pending { number, key, version_id, size, since: self.now(), kind, failure: None };
            self.tables.put_first(
                Outbox,
                rows::pending(bucket, id, number),
                crate::encoding::encode_row(&row),
            );
        }
        version.set_lineage(lineage);
    }

    fn unqueue(&mut self, (bucket, id, lane): (BucketId, LaneId, &mut Lane), row: &Pending) {
        (lane.pending, lane.pending_bytes) = (lane.pending - 1, lane.pending_bytes - row.size);
        lane.existing -= u64::from(row.kind != PendingKind::Written);
        lane.failed -= u64::from(row.failure.is_some());
        self.remove(Outbox, rows::pending(bucket, id, row.number));
    }

    /// Before the row of a new version is written.
    pub(super) fn queue_new(
        &mut self,
        place: &KeyContext<'_>,
        version: &mut VersionRecord,
    ) -> Result<(), StateError> {
        if place.expires {
            version.set_lineage(&Lineage { source: Source::Lifecycle, ..Lineage::default() });
            return Ok(());
        }
        let rules = self.replication_rules(place.bucket)?;
        let mut tracked = Tracked { key: place.key, lineage: version.lineage().unwrap_or_default(), version };
        for (id, mut lane) in self.lanes(place.bucket)? {
            if rule_for(&rules, &lane.destination, place.key, tracked.version).is_some() {
                self.queue((place.bucket, id, &mut lane), &mut tracked, PendingKind::Written);
                self.put_lane(place.bucket, id, &lane);
            }
        }
        Ok(())
    }

    /// Before the row of a changed version is written.
    pub(super) fn queue_change(
        &mut self,
        bucket: &BucketRecord,
        key: &ObjectKey,
        version: &mut VersionRecord,
        change: &ObjectChange,
    ) -> Result<(), StateError> {
        let Some(mut lineage) = version.lineage().or_else(|| bucket.replicates().then(Lineage::default))
        else {
            return Ok(());
        };
        let stamp = match change {
            ObjectChange::Tags(_) => &mut lineage.changed.tags,
            ObjectChange::Retention { .. } => &mut lineage.changed.retention,
            ObjectChange::LegalHold(_) => &mut lineage.changed.legal_hold,
            ObjectChange::Acl(_) | ObjectChange::Seal(_) | ObjectChange::Restore(_) => return Ok(()),
        };
        *stamp = self.now().max(Timestamp(stamp.0.saturating_add(1)));
        version.set_lineage(&lineage);
        let (bucket, mut tracked) = (bucket.info.id, Tracked { key, version, lineage });
        let rules = self.replication_rules(bucket)?;
        for (id, mut lane) in self.lanes(bucket)? {
            let rule = rule_for(&rules, &lane.destination, key, tracked.version);
            let is_due = match tracked.lineage.source {
                Source::Replica => rule.is_some_and(|rule| rule.replica_changes),
                Source::Client | Source::Lifecycle | Source::Import { .. } => {
                    let is_new = tracked.version.last_modified >= lane.created;
                    tracked.lineage.delivery(id).is_some() || rule.is_some_and(|rule| rule.existing || is_new)
                }
            };
            if is_due {
                self.queue((bucket, id, &mut lane), &mut tracked, PendingKind::Written);
                self.put_lane(bucket, id, &lane);
            }
        }
        Ok(())
    }

    /// When a version is deleted, or has moved to another group.
    pub(super) fn drop_pending(
        &mut self,
        bucket: BucketId,
        version: &VersionRecord,
        is_deleted: bool,
    ) -> Result<(), StateError> {
        for Delivery { lane: id, pending, .. } in version.lineage().unwrap_or_default().deliveries {
            let Some(number) = pending else { continue };
            let mut lane: Lane = self.promised(Outbox, &rows::lane(bucket, id))?;
            self.unqueue(
                (bucket, id, &mut lane),
                &self.promised(Outbox, &rows::pending(bucket, id, number))?,
            );
            lane.dropped += u64::from(is_deleted);
            self.put_lane(bucket, id, &lane);
        }
        Ok(())
    }

    /// Whether lifecycle rules must leave the version alone. The walk may still find it.
    pub(super) fn awaits_replication(
        &self,
        place: &KeyContext<'_>,
        version: &VersionRecord,
    ) -> Result<bool, StateError> {
        Ok(place.replicates
            && (version.lineage().is_some_and(|lineage| lineage.is_pending())
                || self.lanes(place.bucket)?.iter().any(|(_, lane)| lane.walk.is_some())))
    }

    /// Changes the stored version, if there is one. Deliveries of lanes that are gone are dropped from it.
    fn track<T>(
        &mut self,
        bucket: BucketId,
        (key, id): (&ObjectKey, VersionId),
        change: impl FnOnce(&mut Self, &mut Tracked<'_>) -> T,
    ) -> Applied<Option<T>> {
        let Some(mut version) = self.version_by_id(bucket, key, id)? else { return Ok(None) };
        let (before, mut lineage) = (version.clone(), version.lineage().unwrap_or_default());
        let live: Vec<LaneId> =
            self.record(Outbox, &rows::of_bucket(rows::LIVE, bucket))?.unwrap_or_default();
        lineage.deliveries.retain(|delivery| delivery.pending.is_some() || live.contains(&delivery.lane));
        let mut tracked = Tracked { key, version: &mut version, lineage };
        let result = change(self, &mut tracked);
        tracked.version.set_lineage(&tracked.lineage);
        if version != before {
            let (table, row) = version.row(bucket, key);
            self.put(table, row, &version);
        }
        Ok(Some(result))
    }

    /// Returns whether more steps are needed.
    fn advance(&mut self, bucket: BucketId, id: LaneId) -> Applied<bool> {
        let Some(mut lane) = self.record::<Lane>(Outbox, &rows::lane(bucket, id))? else { return Ok(false) };
        if lane.is_removed {
            for row in self.keys(Outbox, &rows_of(bucket, id, &lane, 0), STEP as usize)? {
                let row: Pending = self.promised(Outbox, &row)?;
                self.track(bucket, (&row.key, row.version_id), |_, tracked| {
                    tracked.lineage.deliveries.retain(|delivery| delivery.lane != id);
                })?;
                self.unqueue((bucket, id, &mut lane), &row);
                lane.first = row.number + 1;
            }
            if lane.pending == 0 {
                self.remove(Outbox, rows::lane(bucket, id));
                return Ok(false);
            }
        } else if let Some((key_after, version_after)) = lane.walk.take() {
            let query =
                VersionQuery { key_after, version_after, max_entries: STEP, ..VersionQuery::default() };
            let (page, rules) =
                (listing::versions(&self.tables, bucket, &query)?, self.replication_rules(bucket)?);
            for entry in page.entries.iter().rev() {
                let ListEntry::Object(info) = entry else { continue };
                self.track(bucket, (&info.key, info.version_id), |apply, tracked| {
                    apply.queue_existing(&rules, (bucket, id, &mut lane), tracked);
                })?;
            }
            lane.walk = page.next;
        }
        self.put_lane(bucket, id, &lane);
        Ok(lane.is_removed || lane.walk.is_some())
    }

    /// Queues a version from before the lane, if a rule asks for that.
    fn queue_existing(
        &mut self,
        rules: &Rules,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        tracked: &mut Tracked<'_>,
    ) {
        let rule = rule_for(rules, &lane.destination, tracked.key, tracked.version);
        let is_due = rule.filter(|rule| rule.existing).is_some_and(|rule| match tracked.lineage.source {
            Source::Client | Source::Import { .. } => true,
            // Its tags or lock may have been changed here before this lane existed.
            Source::Replica => rule.replica_changes && tracked.lineage.changed != Changed::default(),
            Source::Lifecycle => false,
        });
        if is_due && tracked.lineage.delivery(id).is_none() {
            self.queue((bucket, id, lane), tracked, PendingKind::Existing);
        }
    }

    fn live_lane(&self, bucket: BucketId, id: LaneId) -> Applied<Lane> {
        let lane = self.record::<Lane>(Outbox, &rows::lane(bucket, id))?;
        Ok(lane.filter(|lane| !lane.is_removed).ok_or(Refusal::Conflict)?)
    }

    fn acknowledge(&mut self, bucket: BucketId, id: LaneId, reports: &[Report]) -> Applied {
        let (mut lane, keeps_ages) = (self.live_lane(bucket, id)?, self.bucket(bucket)?.keeps_ages()?);
        let mut more = false;
        for Report { number, version, revision, result } in reports {
            let Some(mut row) = self.record::<Pending>(Outbox, &rows::pending(bucket, id, *number))? else {
                continue;
            };
            if (&row.key, row.version_id) != (&version.0, version.1) {
                more = true;
                continue;
            }
            let is_done = self.track(bucket, (&row.key, row.version_id), |_, tracked| {
                let delivery = tracked.lineage.deliveries.iter_mut().find(|delivery| delivery.lane == id)?;
                delivery.has_failed = result.is_err();
                let remote_id = result.as_ref().ok()?;
                (delivery.is_sent, delivery.remote_id) =
                    (true, remote_id.clone().or(delivery.remote_id.take()));
                delivery.pending.take_if(|_| delivery.revision == *revision)
            })?;
            if is_done.flatten().is_some() {
                self.unqueue((bucket, id, &mut lane), &row);
                (lane.sent, lane.sent_bytes) = (lane.sent + 1, lane.sent_bytes.saturating_add(row.size));
                if keeps_ages {
                    self.look_again(bucket, self.now(), &row.key);
                }
                continue;
            }
            more |= result.is_ok();
            lane.failed = lane.failed - u64::from(row.failure.is_some()) + u64::from(result.is_err());
            row.failure = result.clone().err();
            self.put(Outbox, rows::pending(bucket, id, *number), &row);
        }
        let first = self.keys(Outbox, &rows_of(bucket, id, &lane, 0), usize::from(lane.pending > 0))?.pop();
        lane.first = first.and_then(|row| row.last_chunk().copied()).map_or(lane.next, u64::from_be_bytes);
        self.put_lane(bucket, id, &lane);
        Ok(Done::Purged { more })
    }

    fn resend(&mut self, bucket: BucketId, id: LaneId, versions: &[(ObjectKey, VersionId)]) -> Applied {
        let (mut lane, mut queued) = (self.live_lane(bucket, id)?, Vec::new());
        for (key, version) in versions {
            let found = self.track(bucket, (key, *version), |apply, tracked| {
                apply.queue((bucket, id, &mut lane), tracked, PendingKind::Resent);
            })?;
            queued.push(found.is_some());
        }
        self.put_lane(bucket, id, &lane);
        Ok(Done::Filled(queued))
    }
}

impl Reader<'_> {
    pub(super) fn replication(&self, query: &ReplicationQuery) -> Result<ReplicationAnswer, StateError> {
        Ok(match *query {
            ReplicationQuery::Imports => {
                ReplicationAnswer::Import(self.imports(&[rows::REPLICATION, rows::IMPORTS])?)
            }
            ReplicationQuery::Import(bucket, ref query) => {
                ReplicationAnswer::Import(self.import(bucket, query)?)
            }
            ReplicationQuery::Rules(bucket) => {
                ReplicationAnswer::Rules(self.record(Outbox, &rows::of_bucket(rows::RULES, bucket))?)
            }
            ReplicationQuery::Document(bucket) => {
                ReplicationAnswer::Document(self.record(Outbox, &rows::of_bucket(rows::DOCUMENT, bucket))?)
            }
            ReplicationQuery::Pending { bucket, lane: id, from, limit } => {
                let lane =
                    self.record::<Lane>(Outbox, &rows::lane(bucket, id))?.filter(|lane| !lane.is_removed);
                ReplicationAnswer::Pending(
                    lane.map_or(Ok(Vec::new()), |lane| self.pending((bucket, id), &lane, from, limit))?,
                )
            }
            ReplicationQuery::Lanes(bucket) => {
                let prefix = bucket.map_or(vec![rows::REPLICATION, rows::LANES], |bucket| {
                    rows::of_bucket(rows::LANES, bucket)
                });
                let mut found = Vec::new();
                for_each(self.kv, Outbox, &KeyRange::prefix(&prefix), |row, value| {
                    found.push((
                        rows::parse_lane(row).ok_or(StateError::Key { table: Outbox })?,
                        decode(Outbox, value)?,
                    ));
                    Ok(ControlFlow::Continue(()))
                })?;
                let mut lanes = Vec::new();
                for ((bucket, id), lane) in found {
                    let bucket =
                        self.bucket(bucket)?.ok_or(StateError::MissingRow { table: Table::Buckets })?.info;
                    let oldest = self.pending((bucket.id, id), &lane, 0, 1)?.pop().map(|row| {
                        lane.moved
                            .filter(|(below, _)| row.number < *below)
                            .map_or(row.since, |(_, since)| since.min(row.since))
                    });
                    lanes.push(LaneState { bucket, id, lane, oldest, clock: self.group()?.clock });
                }
                ReplicationAnswer::Lanes(lanes)
            }
        })
    }

    fn pending(
        &self,
        (bucket, id): (BucketId, LaneId),
        lane: &Lane,
        from: u64,
        limit: u32,
    ) -> Result<Vec<Pending>, StateError> {
        if lane.pending == 0 || from >= lane.next {
            return Ok(Vec::new());
        }
        self.collect(Outbox, &rows_of(bucket, id, lane, from), limit, |_, row| Some(row))
    }
}
