//! Applies the commands of [`crate::notify`], and queues each event in the apply that causes it.
//!
//! Each target has its own queue, so a target that is down keeps only its own events. When all queues together exceed
//! the limit, the longest loses its oldest events. No write is ever refused for that.
//!
//! Invariant: the numbers of [`Queues`] match the rows of each queue, which are all after its `removed`.

use super::{
    StateError,
    apply::{Applied, Apply},
    for_each,
    identities::row_key,
    query::Reader,
};
use crate::{
    command::{Done, Refusal},
    encoding::{Extensions, encode_row},
    notify::{EventPage, LISTENERS, NotifyCommand, Queue, Queues, TARGET_NAME_LEN_MAX, TARGETS_MAX, Target},
    rights::Secret,
    tables::{
        self,
        record::{BucketRecord, VersionRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    BucketId, Feature, Timestamp, VersionId,
    event::{Cause, EventName, EventObject, EventRule, ObjectEvent},
};
use std::{collections::BTreeSet, ops::ControlFlow};

/// Tag of the field that marks a `BucketRecord` with rules.
const HAS_RULES: u32 = 2;
/// Tag of the field of a `BucketRecord` or the `GroupRecord` with the time until which somebody listens, 8 bytes,
/// little-endian.
const LISTENED_UNTIL: u32 = 3;
/// Events that one command removes.
const REMOVED_MAX: usize = 4096;
/// Events dropped for each new one. Enough to make room for the largest.
const DROPPED_PER_EVENT: usize = 64;

pub(super) fn listened_until(kept: &Extensions) -> Timestamp {
    let field = kept.get(LISTENED_UNTIL).and_then(|field| field.try_into().ok());
    Timestamp(field.map_or(0, u64::from_le_bytes))
}

pub(super) fn listen_until(kept: &mut Extensions, until: Timestamp) {
    kept.put(LISTENED_UNTIL, listened_until(kept).max(until).0.to_le_bytes().to_vec());
}

fn events_after(queue: &str, number: u64) -> KeyRange {
    let to = KeyRange::prefix(&tables::queue(queue)).to;
    KeyRange { from: tables::queued(queue, number.saturating_add(1)), to }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    All,
    Listeners,
}

impl Apply<'_> {
    /// Whether changes of the bucket can have events. Reads no row.
    pub(super) fn notifies(&self, bucket: &BucketRecord) -> bool {
        bucket.kept.has(HAS_RULES) || self.is_listened(bucket) && bucket.info.id != BucketId::ARCHIVE
    }

    fn is_listened(&self, bucket: &BucketRecord) -> bool {
        listened_until(&bucket.kept).max(listened_until(&self.group.kept)) > self.now()
    }

    /// Queues the event for each target that has a matching rule, and for listeners. `version` is as the change has
    /// left it, or as it was before its deletion.
    pub(super) fn notify(
        &mut self,
        bucket: BucketId,
        name: EventName,
        key: &str,
        version: Option<&VersionRecord>,
    ) -> Result<(), StateError> {
        self.notify_for(Audience::All, bucket, name, key, version)
    }

    pub(super) fn notify_for(
        &mut self,
        audience: Audience,
        bucket: BucketId,
        name: EventName,
        key: &str,
        version: Option<&VersionRecord>,
    ) -> Result<(), StateError> {
        let record: Option<BucketRecord> = self.record(Table::Buckets, &tables::bucket(bucket))?;
        let Some(record) = record.filter(|record| self.notifies(record)) else { return Ok(()) };
        let cause = self.cause.as_deref().cloned();
        let mut cause =
            cause.unwrap_or_else(|| Cause { bucket_owner: record.info.owner.clone(), ..Cause::default() });
        let name = cause.name.unwrap_or(name);
        let is_new = matches!(name, EventName::Put | EventName::CompleteUpload | EventName::DeleteMarker);
        if self.verifies() && is_new && version.is_some_and(|version| version.noncurrent_since.is_some()) {
            cause.name = Some(EventName::Superseded);
        }
        let mut rules = self.rules(bucket)?;
        let matches = if self.group.has(Feature::OutsideServices) {
            EventRule::matches
        } else {
            EventRule::matches_literally
        };
        rules.retain(|rule| audience == Audience::All && matches(rule, name, key));
        if self.is_listened(&record) {
            rules.push(EventRule { target: LISTENERS.to_owned(), ..EventRule::default() });
        }
        if rules.is_empty() {
            return Ok(());
        }
        let mut queues = self.queues()?;
        queues.last += 1;
        let is_gone = matches!(name, EventName::Delete | EventName::Expired);
        let object = version.and_then(VersionRecord::object).filter(|_| !is_gone);
        let mut event = ObjectEvent {
            name,
            number: queues.last,
            time: self.now(),
            bucket_id: bucket,
            bucket: record.info.name,
            location: record.info.location,
            key: key.to_owned(),
            version: version.map(|version| version.version_id).filter(|id| *id != VersionId::Null),
            object: object.map(|object| EventObject::new(object.size, &object.etag, &object.metadata)),
            rule: String::new(),
            cause,
        };
        let dropped_max = rules.len() * DROPPED_PER_EVENT;
        for rule in rules {
            let row = tables::queued(&rule.target, event.number);
            let queue = queues.by_name.entry(rule.target).or_default();
            if queue.last == event.number {
                continue;
            }
            event.rule = rule.id;
            let value = encode_row(&event);
            (queue.events, queue.last) = (queue.events + 1, event.number);
            queue.bytes += (row.len() + value.len()) as u64;
            self.tables.put_first(Table::Outbox, row, value);
        }
        self.drop_excess(&mut queues, dropped_max)?;
        self.put_queues(queues);
        Ok(())
    }

    pub(super) fn notify_command(&mut self, command: &NotifyCommand) -> Applied {
        let mut queues = self.queues()?;
        let done = match command {
            NotifyCommand::SetRules { bucket, rules, document } => {
                let mut record = if rules.is_empty() {
                    self.unsealed_bucket(*bucket)?
                } else {
                    self.open_bucket(*bucket)?
                };
                if rules.iter().any(|rule| !(1..=TARGET_NAME_LEN_MAX).contains(&rule.target.len())) {
                    return Err(Refusal::EntityTooLarge.into());
                }
                self.replace_rules(&mut queues, *bucket, rules, document.as_ref())?;
                if rules.is_empty() {
                    record.kept.remove(HAS_RULES)
                } else {
                    record.kept.set(HAS_RULES)
                }
                self.put(Table::Buckets, tables::bucket(*bucket), &record);
                Done::Nothing
            }
            NotifyCommand::Listen { bucket, for_ms } => {
                let until = Timestamp(self.now().0.saturating_add(*for_ms));
                if let Some(bucket) = *bucket {
                    let mut record = self.open_bucket(bucket)?;
                    listen_until(&mut record.kept, until);
                    self.put(Table::Buckets, tables::bucket(bucket), &record);
                } else {
                    listen_until(&mut self.group.kept, until);
                }
                Done::LastEvent(queues.last)
            }
            NotifyCommand::Remove { queue, through, are_lost } => {
                let removed = self.remove_events(&mut queues, queue, *through, REMOVED_MAX, *are_lost)?;
                Done::Purged { more: removed == REMOVED_MAX }
            }
            NotifyCommand::Release(passed) => {
                queues.barriers.retain(|barrier| !passed.contains(barrier));
                Done::Nothing
            }
            NotifyCommand::SetLimit { bytes } => {
                queues.limit_bytes = *bytes;
                self.drop_excess(&mut queues, REMOVED_MAX)?;
                Done::Purged { more: queues.bytes() > *bytes }
            }
        };
        self.put_queues(queues);
        Ok(done)
    }

    /// Before a bucket is purged. Its events are still delivered.
    pub(super) fn drop_rules(&mut self, bucket: &BucketRecord) -> Result<(), StateError> {
        if bucket.kept.has(HAS_RULES) {
            let mut queues = self.queues()?;
            self.replace_rules(&mut queues, bucket.info.id, &[], None)?;
            self.put_queues(queues);
        }
        Ok(())
    }

    fn replace_rules(
        &mut self,
        queues: &mut Queues,
        bucket: BucketId,
        rules: &[EventRule],
        document: Option<&String>,
    ) -> Result<(), StateError> {
        let targets = |rules: &[EventRule]| BTreeSet::from_iter(rules.iter().map(|rule| rule.target.clone()));
        // A split bucket counts once, in its home.
        let record: BucketRecord = self.promised(Table::Buckets, &tables::bucket(bucket))?;
        let count = |queue: &mut Queue, change| {
            let count = if record.info.group == self.id { &mut queue.buckets } else { &mut queue.shares };
            *count = count.saturating_add_signed(change);
        };
        for target in targets(&self.rules(bucket)?) {
            queues.by_name.entry(target).and_modify(|queue| count(queue, -1));
        }
        for target in targets(rules) {
            count(queues.by_name.entry(target).or_default(), 1);
        }
        let rows = [tables::EVENT_RULES, tables::EVENT_DOCUMENT].map(|kind| tables::of_events(kind, bucket));
        if rules.is_empty() {
            rows.into_iter().for_each(|row| self.remove(Table::Outbox, row));
        } else {
            let [of_rules, of_document] = rows;
            self.put(Table::Outbox, of_rules, &rules.to_vec());
            self.put(Table::Outbox, of_document, &document.cloned().unwrap_or_default());
        }
        Ok(())
    }

    fn drop_excess(&mut self, queues: &mut Queues, rows: usize) -> Result<(), StateError> {
        for _ in 0..rows {
            let longest = queues.by_name.iter().max_by_key(|(_, queue)| queue.bytes);
            let Some((name, _)) = longest.filter(|_| queues.bytes() > queues.limit_bytes) else { break };
            self.remove_events(queues, &name.clone(), u64::MAX, 1, true)?;
        }
        Ok(())
    }

    /// Returns how many were removed.
    fn remove_events(
        &mut self,
        queues: &mut Queues,
        name: &str,
        through: u64,
        rows_max: usize,
        are_lost: bool,
    ) -> Result<usize, StateError> {
        let Some(queue) = queues.by_name.get_mut(name) else { return Ok(0) };
        let mut rows = Vec::new();
        for_each(&self.tables, Table::Outbox, &events_after(name, queue.removed), |row, value| {
            let number = row.last_chunk().ok_or(StateError::Key { table: Table::Outbox })?;
            let number = u64::from_be_bytes(*number);
            if number > through {
                return Ok(ControlFlow::Break(()));
            }
            (queue.events, queue.removed) = (queue.events - 1, number);
            queue.bytes -= (row.len() + value.len()) as u64;
            rows.push(row.to_vec());
            Ok(if rows.len() < rows_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        let removed = rows.len();
        if are_lost && removed > 0 {
            (queue.lost, queue.last_loss) = (queue.lost + removed as u64, Some(self.now()));
        }
        rows.into_iter().for_each(|row| self.remove(Table::Outbox, row));
        Ok(removed)
    }

    fn rules(&self, bucket: BucketId) -> Result<Vec<EventRule>, StateError> {
        Ok(self.record(Table::Outbox, &tables::of_events(tables::EVENT_RULES, bucket))?.unwrap_or_default())
    }

    pub(super) fn queues(&self) -> Result<Queues, StateError> {
        Ok(self.record(Table::Meta, tables::QUEUES)?.unwrap_or_default())
    }

    pub(super) fn put_queues(&mut self, mut queues: Queues) {
        // The listeners' queue stays, because its `removed` shows a slow listener that it has missed events.
        queues
            .by_name
            .retain(|name, queue| queue.buckets + queue.shares + queue.events > 0 || name == LISTENERS);
        self.put(Table::Meta, tables::QUEUES.to_vec(), &queues);
    }

    /// Refused with `Conflict` if it exists and is not to be replaced, and with `QuotaExceeded` if there are too many.
    pub(super) fn put_target(&mut self, kind: &[u8], target: &Target, replace: bool) -> Applied {
        let row = row_key(kind, &target.name)?;
        let known = self.keys(Table::Identities, &KeyRange::prefix(kind), TARGETS_MAX)?;
        match known.contains(&row) {
            true if !replace => return Err(Refusal::Conflict.into()),
            false if known.len() == TARGETS_MAX => return Err(Refusal::QuotaExceeded.into()),
            true | false => self.put(Table::Identities, row, target),
        }
        Ok(Done::Nothing)
    }

    pub(super) fn change_remote(
        &mut self,
        name: &str,
        expected: &str,
        config: &str,
        secret: Option<&Secret>,
    ) -> Applied {
        let kind = tables::REMOTES;
        let known = self.record::<Target>(Table::Identities, &row_key(kind, name)?)?;
        let known = known.filter(|known| known.config == expected).ok_or(Refusal::Conflict)?;
        self.put_target(
            kind,
            &Target { config: config.to_owned(), secret: secret.cloned().unwrap_or(known.secret), ..known },
            true,
        )
    }

    /// Refused with `Conflict` if there is none.
    pub(super) fn delete_target(&mut self, kind: &[u8], name: &str) -> Applied {
        let row = row_key(kind, name)?;
        self.record::<Target>(Table::Identities, &row)?.ok_or(Refusal::Conflict)?;
        self.remove(Table::Identities, row);
        Ok(Done::Nothing)
    }
}

impl Reader<'_> {
    pub(super) fn queues(&self) -> Result<Queues, StateError> {
        Ok(self.record(Table::Meta, tables::QUEUES)?.unwrap_or_default())
    }

    pub(super) fn queued(&self, name: &str, after: u64, limit: u32) -> Result<EventPage, StateError> {
        let Some(queue) = self.queues()?.by_name.remove(name) else { return Ok(EventPage::default()) };
        let (after, removed) = (after.max(queue.removed), queue.removed);
        if after >= queue.last {
            return Ok(EventPage { events: Vec::new(), removed });
        }
        let events =
            self.collect(Table::Outbox, &events_after(name, after), limit, |_, event| Some(event))?;
        Ok(EventPage { events, removed })
    }
}
