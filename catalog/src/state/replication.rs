//! The source's side of replication: a pending row for each destination, written in the commit of its version.
//!
//! Invariants: a row exists exactly while its version's delivery has its number, and a lane's counts match its rows. A
//! row goes only when that very revision is acknowledged, its version is deleted, or its lane is removed.

mod deletes;
mod moved;
mod queries;
mod routes;
mod steps;
mod undelete;

use super::{
    StateError,
    apply::{Applied, Apply},
    listing,
    put::KeyContext,
};
use crate::{
    command::{Done, Refusal},
    ranges::LaneName,
    replication::{
        DESTINATIONS_MAX, Lane, OVERDUE, Pending, PendingKind, ReplicationCommand, ReplicationRefusal, Report,
    },
    tables::{
        self,
        record::{BucketRecord, VersionRecord},
        replication as rows,
    },
};
use ashlar_kv::{
    KeyRange,
    Table::{self, Outbox},
};
use ashlar_types::{
    BucketId, Feature, ListEntry, ObjectKey, Timestamp, VersionId, VersionQuery, Versioning,
    event::EventName,
    lineage::{Changed, Delivery, Fingerprint, LaneId, Lineage, SKIPPED, Source},
    replication::{Destination, Rule, Rules},
    service::ObjectChange,
};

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

fn skipped_rows(bucket: BucketId, id: LaneId, from: u64) -> KeyRange {
    KeyRange { from: rows::pending(bucket, id, from), to: Some(rows::pending(bucket, id, u64::MAX)) }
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
            ReplicationCommand::Configure(configuration) if self.verifies() => {
                self.replace_replication(bucket, configuration.as_ref())
            }
            ReplicationCommand::Configure(configuration) => {
                self.configure(self.open_bucket(bucket)?, configuration.as_ref(), None)
            }
            ReplicationCommand::Advance(id) => Ok(Done::Purged { more: self.advance(bucket, *id)? }),
            ReplicationCommand::Acknowledge(id, reports) => self.acknowledge(bucket, *id, reports),
            ReplicationCommand::Resend(id, versions) => self.resend(bucket, *id, versions),
            ReplicationCommand::Receive => self.receive(bucket).map(|_| Done::Nothing),
            ReplicationCommand::Offer(offer) => self.offer(bucket, offer, &Default::default(), None),
            ReplicationCommand::Arrive(arrival, delete) => {
                self.offer(bucket, &arrival.0, &arrival.1, *delete)
            }
            ReplicationCommand::Meet(id, met) => self.meet(bucket, *id, *met),
            ReplicationCommand::Pair(pairing) => self.pair(bucket, pairing.as_ref()),
            ReplicationCommand::Version(id, key, version, step) => {
                self.version_step(bucket, *id, (key, *version), step)
            }
            ReplicationCommand::ReportOverdue(id) => self.report_overdue(bucket, *id),
            ReplicationCommand::Import(command) => self.import_command(bucket, command),
        }
    }

    pub(super) fn verifies(&self) -> bool {
        self.group.has(Feature::VerifiedReplication)
    }

    /// `names`: the lanes that may stay. Another group than the bucket's home also names its new ones after them.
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
        if wanted.len() > DESTINATIONS_MAX + usize::from(rules.pair().is_some()) {
            return Err(Refusal::EntityTooLarge.into());
        }
        let before = self.replication_rules(bucket)?;
        let of = |rules: &Rules, to: &Destination| -> Vec<Rule> {
            rules.rules.iter().filter(|rule| rule.destination == *to).cloned().collect()
        };
        let walk = |to: &Destination| {
            (rules.route(to).began.is_some() || of(rules, to).iter().any(|rule| rule.existing))
                .then(Default::default)
        };
        let mut live = Vec::new();
        for (id, mut lane) in self.lanes(bucket)? {
            lane.is_removed = !wanted.contains(&&lane.destination)
                || names.is_some_and(|names| names.iter().all(|name| name.id != id));
            live.extend((!lane.is_removed).then_some(id));
            wanted.retain(|to| lane.is_removed || **to != lane.destination);
            let to = &lane.destination;
            if rules.route(to).restored > before.route(to).restored || of(rules, to) != of(&before, to) {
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
                kept: Default::default(),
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

    /// Before an empty bucket is purged, whose lanes have only rows of deletes. Returns whether there was something to remove.
    pub(super) fn drop_replication(&mut self, bucket: BucketId) -> Result<bool, StateError> {
        let mut found = Vec::new();
        found.extend(self.keys(
            Outbox,
            &KeyRange::prefix(&rows::of_bucket(rows::PENDING, bucket)),
            STEP as usize,
        )?);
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
        kind: &PendingKind,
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
            delivery.is_sent &= *kind != PendingKind::Resent;
            let size = if delivery.is_sent { 0 } else { version.size() };
            let (key, version_id, kind) = ((*key).clone(), version.version_id, kind.clone());
            let row = Pending { number: 0, key, version_id, size, since: self.now(), kind, failure: None };
            delivery.pending = Some(self.put_row((bucket, id, lane), row));
        }
        version.set_lineage(lineage);
    }

    /// Queues a version that the rules select. They decide whether a replica or a plain copy is sent on.
    fn select(
        &mut self,
        rules: &Rules,
        (bucket, id, lane): (BucketId, LaneId, &mut Lane),
        tracked: &mut Tracked<'_>,
        kind: &PendingKind,
    ) {
        let Tracked { key, version, lineage } = tracked;
        if lineage.delivery(id).is_none()
            && (lineage.source != Source::Replica || rules.forwards(&lane.destination, lineage.details.from))
        {
            let has_failed = lineage.details.is_plain_copy && !rules.is_pair(&lane.destination);
            let pending = has_failed.then(|| {
                let failure = Some(
                    "another replication wrote it with a plain request, so sending it on could loop".into(),
                );
                let (key, version_id, size, since) =
                    ((*key).clone(), version.version_id, version.size(), self.now());
                self.put_row(
                    (bucket, id, lane),
                    Pending { number: SKIPPED, key, version_id, size, since, kind: kind.clone(), failure },
                )
            });
            lineage.deliveries.push(Delivery { lane: id, pending, has_failed, ..Delivery::default() });
        }
        self.queue((bucket, id, lane), tracked, kind);
    }

    /// Writes a row under a new number, which it returns. A skipped row stays skipped, and is not counted.
    fn put_row(&mut self, (bucket, id, lane): (BucketId, LaneId, &mut Lane), mut row: Pending) -> u64 {
        row.number = row.number & SKIPPED | lane.next;
        lane.next += 1;
        if row.number < SKIPPED {
            (lane.pending, lane.pending_bytes) = (lane.pending + 1, lane.pending_bytes + row.size);
            lane.existing += u64::from(row.is_existing());
            lane.failed += u64::from(row.failure.is_some());
        }
        self.tables.put_first(
            Outbox,
            rows::pending(bucket, id, row.number),
            crate::encoding::encode_row(&row),
        );
        row.number
    }

    fn unqueue(&mut self, (bucket, id, lane): (BucketId, LaneId, &mut Lane), row: &Pending) {
        if row.number < SKIPPED {
            (lane.pending, lane.pending_bytes) = (lane.pending - 1, lane.pending_bytes - row.size);
            lane.existing -= u64::from(row.is_existing());
            lane.failed -= u64::from(row.failure.is_some());
        }
        self.remove(Outbox, rows::pending(bucket, id, row.number));
    }

    /// Before the row of a new version is written.
    pub(super) fn queue_new(
        &mut self,
        place: &KeyContext<'_>,
        version: &mut VersionRecord,
    ) -> Result<(), StateError> {
        let rules = self.replication_rules(place.bucket)?;
        let mut tracked = Tracked { key: place.key, lineage: version.lineage().unwrap_or_default(), version };
        for (id, mut lane) in self.lanes(place.bucket)? {
            let Lineage { source, details, .. } = tracked.lineage;
            if rule_for(&rules, &lane.destination, place.key, tracked.version).is_some()
                && (source != Source::Replica || rules.forwards(&lane.destination, details.from))
            {
                self.select(&rules, (place.bucket, id, &mut lane), &mut tracked, &PendingKind::Written);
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
            ObjectChange::Acl(_) if self.verifies() => &mut lineage.details.access_changed,
            ObjectChange::Acl(_) | ObjectChange::Seal(_) | ObjectChange::Restore(_) => return Ok(()),
        };
        *stamp = self.now().max(Timestamp(stamp.0.saturating_add(1)));
        version.set_lineage(&lineage);
        let is_acl = matches!(change, ObjectChange::Acl(_));
        self.queue_changed(bucket.info.id, key, version, &|rules, to| !is_acl || rules.is_pair(to))
    }

    /// Forwards a change that another bucket has sent, before the row of the version is written.
    pub(super) fn queue_merged(
        &mut self,
        place: &KeyContext<'_>,
        version: &mut VersionRecord,
        from: Option<Fingerprint>,
    ) -> Result<(), StateError> {
        self.queue_changed(place.bucket, place.key, version, &|rules, to| rules.forwards(to, from))
    }

    fn queue_changed(
        &mut self,
        bucket: BucketId,
        key: &ObjectKey,
        version: &mut VersionRecord,
        concerns: &dyn Fn(&Rules, &Destination) -> bool,
    ) -> Result<(), StateError> {
        let mut tracked = Tracked { key, lineage: version.lineage().unwrap_or_default(), version };
        let rules = self.replication_rules(bucket)?;
        for (id, mut lane) in self.lanes(bucket)? {
            let rule = rule_for(&rules, &lane.destination, key, tracked.version);
            let is_due = match tracked.lineage.source {
                Source::Replica => rule.is_some_and(|rule| rule.replica_changes),
                Source::Client | Source::Lifecycle | Source::Import { .. } => {
                    let is_new = tracked.version.last_modified
                        >= rules.route(&lane.destination).began.unwrap_or(lane.created);
                    tracked.lineage.delivery(id).is_some() || rule.is_some_and(|rule| rule.existing || is_new)
                }
            };
            if is_due && concerns(&rules, &lane.destination) {
                self.select(&rules, (bucket, id, &mut lane), &mut tracked, &PendingKind::Written);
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
            let skipped = self.keys(Outbox, &skipped_rows(bucket, id, SKIPPED), STEP as usize)?;
            for row in
                self.keys(Outbox, &rows_of(bucket, id, &lane, 0), STEP as usize)?.iter().chain(&skipped)
            {
                let row: Pending = self.promised(Outbox, row)?;
                if let PendingKind::Deleted(_) = row.kind {
                    self.take_delete(bucket, id, &row)?;
                } else {
                    self.track(bucket, (&row.key, row.version_id), |_, tracked| {
                        tracked.lineage.deliveries.retain(|delivery| delivery.lane != id);
                    })?;
                }
                self.unqueue((bucket, id, &mut lane), &row);
                lane.first = if row.number < SKIPPED { row.number + 1 } else { lane.first };
            }
            if lane.pending == 0 && skipped.len() < STEP as usize {
                self.remove(Outbox, rows::lane(bucket, id));
                return Ok(false);
            }
        } else if let Some(before) = self.replaced_lane(bucket, &lane)? {
            // Its deletes belong to this lane, and must be queued before the walk ends.
            return self.advance(bucket, before).map(|_| true);
        } else if let Some((key_after, version_after)) = lane.walk.take() {
            let query =
                VersionQuery { key_after, version_after, max_entries: STEP, ..VersionQuery::default() };
            let (page, rules) =
                (listing::versions(&self.tables, bucket, &query)?, self.replication_rules(bucket)?);
            for entry in page.entries.iter().rev() {
                let ListEntry::Object(info) = entry else { continue };
                self.track(bucket, (&info.key, info.version_id), |apply, tracked| {
                    apply.queue_restored(&rules, (bucket, id, &mut lane), tracked);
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
        let (lineage, time) = (&tracked.lineage, tracked.version.last_modified);
        // A refill sends what the lanes before it have sent, whose imported versions may have any time.
        let was_selected = rules
            .route(&lane.destination)
            .began
            .is_some_and(|began| time >= began || lineage.source != Source::Client);
        let is_due =
            rule.filter(|rule| rule.existing || was_selected).is_some_and(|rule| match lineage.source {
                Source::Client | Source::Import { .. } => true,
                // Its tags or lock may have been changed here before this lane existed, or its site may have lost it.
                Source::Replica => {
                    rules.forwards(&lane.destination, lineage.details.from)
                        || rule.replica_changes && lineage.changed != Changed::default()
                        || rule.is_pair
                }
                // Without it, the version below would be current there.
                Source::Lifecycle => rule.is_pair && time <= lane.created,
            });
        if is_due && lineage.delivery(id).is_none() {
            self.select(rules, (bucket, id, lane), tracked, &PendingKind::Existing);
        }
    }

    fn live_lane(&self, bucket: BucketId, id: LaneId) -> Applied<Lane> {
        let lane = self.record::<Lane>(Outbox, &rows::lane(bucket, id))?;
        Ok(lane.filter(|lane| !lane.is_removed).ok_or(Refusal::Conflict)?)
    }

    fn acknowledge(&mut self, bucket: BucketId, id: LaneId, reports: &[Report]) -> Applied {
        let (mut lane, record) = (self.live_lane(bucket, id)?, self.bucket(bucket)?);
        let keeps_ages = record.keeps_ages()?;
        let mut more = false;
        for Report { number, version, revision, result } in
            reports.iter().filter(|report| report.number < SKIPPED)
        {
            let Some(mut row) = self.record::<Pending>(Outbox, &rows::pending(bucket, id, *number))? else {
                continue;
            };
            if (&row.key, row.version_id) != (&version.0, version.1) {
                more = true;
                continue;
            }
            let is_done = if let PendingKind::Deleted(_) = row.kind {
                result.is_ok()
            } else {
                self.track(bucket, (&row.key, row.version_id), |_, tracked| {
                    let delivery =
                        tracked.lineage.deliveries.iter_mut().find(|delivery| delivery.lane == id)?;
                    delivery.has_failed = result.is_err();
                    let remote_id = result.as_ref().ok()?;
                    (delivery.is_sent, delivery.remote_id) =
                        (true, remote_id.clone().or(delivery.remote_id.take()));
                    delivery.pending.take_if(|_| delivery.revision == *revision)
                })?
                .flatten()
                .is_some()
            };
            if is_done {
                self.notify_row(&record, &row, EventName::Replicated)?;
                if !row.is_existing() && row.since.plus(OVERDUE) < self.now() {
                    self.notify_row(&record, &row, EventName::ReplicatedLate)?;
                }
                self.unqueue((bucket, id, &mut lane), &row);
                (lane.sent, lane.sent_bytes) = (lane.sent + 1, lane.sent_bytes.saturating_add(row.size));
                if keeps_ages {
                    self.look_again(bucket, self.now(), &row.key);
                }
                continue;
            }
            more |= result.is_ok();
            if result.is_err() && row.failure.is_none() {
                self.notify_row(&record, &row, EventName::ReplicationFailed)?;
            }
            lane.failed = lane.failed - u64::from(row.failure.is_some()) + u64::from(result.is_err());
            row.failure = result.clone().err();
            self.put(Outbox, rows::pending(bucket, id, *number), &row);
        }
        let first = self.keys(Outbox, &rows_of(bucket, id, &lane, 0), usize::from(lane.pending > 0))?.pop();
        lane.first = first.and_then(|row| row.last_chunk().copied()).map_or(lane.next, u64::from_be_bytes);
        self.put_lane(bucket, id, &lane);
        Ok(Done::Purged { more })
    }
}
