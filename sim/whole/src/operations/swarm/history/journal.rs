//! The clients' calls about the past of one bucket. Each is recorded in the model, or checked against it.

use super::model::{Begun, Effect, Model, SECOND, Shown, Tick, View, Window};
use crate::{buckets::OWNER, machine::Failure, objects};
use ashlar_admin::running::Running;
use ashlar_catalog::history::{Edit, HistoryCommand, HistoryDone, NewSnapshot};
use ashlar_runtime::sync::lock;
use ashlar_sim::world::clock::SimTime;
use ashlar_types::{
    Bypass, ListEntry, ListQuery, ObjectError, ObjectKey, Timestamp, VersionInfo, VersionQuery,
    WriteCondition,
    history::{HistoryError, Moment, Past},
    service::{BucketInfo, DeleteKey},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

#[derive(Clone)]
pub(in crate::operations) struct Journal(Arc<Mutex<Records>>);

#[derive(Default)]
pub(super) struct Records {
    pub(super) model: Model,
    pub(super) moments: Vec<Known>,
    pub(super) keep: Tick,
    /// History has been on without a restore since then.
    pub(super) unbroken_since: Option<Tick>,
    pub(super) violation: Option<String>,
    pub(super) counts: BTreeMap<&'static str, u64>,
}

pub(super) struct Known {
    pub(super) name: Moment,
    pub(super) view: View,
    pub(super) past: Option<Past>,
    pub(super) fate: Fate,
}

/// Of a snapshot. That of a plain time is always unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Kept,
    Unknown,
    Deleted,
}

pub(super) struct Reading {
    pub(super) moment: usize,
    /// Does not look the moment up again, like a continuation token.
    pub(super) continues: bool,
    pub(super) lists_versions: bool,
    pub(super) page_len: u32,
    /// They are read after the listing.
    pub(super) keys: Vec<String>,
}

impl Records {
    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn add(&mut self, name: Moment, view: View) -> usize {
        self.moments.push(Known { name, view, past: None, fate: Fate::Unknown });
        self.moments.len() - 1
    }

    pub(super) fn add_time(&mut self, time: Timestamp) -> usize {
        self.add(Moment::Time(time), View::of_time(time))
    }

    pub(super) fn kept(&self) -> Vec<usize> {
        (0..self.moments.len()).filter(|moment| self.moments[*moment].fate == Fate::Kept).collect()
    }

    /// Whether only a fault may keep a client from reading the moment now.
    pub(super) fn is_promised(&mut self, moment: usize) -> bool {
        let (now, known) = (self.model.now(), &self.moments[moment]);
        let Window { from, until } = known.view.window;
        match known.name {
            Moment::Snapshot(_) => known.fate == Fate::Kept,
            Moment::Time(_) => {
                self.unbroken_since.is_some_and(|since| since < from)
                    && from + self.keep > now
                    && until + SECOND < now
            }
        }
    }

    fn fail(&mut self, moment: usize, what: &str) {
        let Known { name, past, view, .. } = &self.moments[moment];
        self.violation.get_or_insert(format!("history: at {name}, {what}; {past:?}, {:?}", view.window));
    }

    fn check(&mut self, moment: usize, key: &str, info: Option<&VersionInfo>, bytes: Option<&[u8]>) {
        let shown =
            info.map(|info| Shown { size: info.size, etag: info.etag.clone(), modified: info.last_modified });
        if let Err(what) = self.model.check(&mut self.moments[moment].view, key, shown.as_ref(), bytes) {
            self.fail(moment, &what);
        }
    }

    /// A page is a read of every key between its markers.
    fn check_page(&mut self, moment: usize, after: &str, entries: &[ListEntry], next: Option<&str>) {
        let covers = |key: &&String| after < key.as_str() && next.is_none_or(|next| key.as_str() <= next);
        let mut left = entries;
        for key in self.model.keys().iter().filter(covers) {
            match left {
                [ListEntry::Object(info), rest @ ..] if info.key.as_str() == key && !info.delete_marker => {
                    self.check(moment, key, Some(info), None);
                    left = rest;
                }
                _ => self.check(moment, key, None, None),
            }
        }
        if let Some(entry) = left.first() {
            self.fail(moment, &format!("the page from {after:?} to {next:?} has {entry:?}"));
        }
        self.count("past_pages");
    }

    /// The moment is known to exist.
    fn found(&mut self, moment: usize, past: Past) {
        let (now, known) = (self.model.now(), &mut self.moments[moment]);
        if past.snapshot.is_some() {
            known.view.window.until = known.view.window.until.min(now);
        }
        known.past = Some(past);
    }
}

impl Journal {
    pub(super) fn new(time: SimTime) -> Self {
        Self(Arc::new(Mutex::new(Records { model: Model::new(time), ..Records::default() })))
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        lock(&self.0)
    }

    pub(in crate::operations) fn now(&self) -> Tick {
        self.records().model.now()
    }

    pub(in crate::operations) fn begin(&self, key: &str, effect: Effect) -> Begun {
        self.records().model.begin(key, effect)
    }

    pub(in crate::operations) fn acknowledge(&self, begun: Begun) {
        self.records().model.acknowledge(begun);
    }

    /// DeleteObjects. Returns whether each key was deleted.
    pub(in crate::operations) async fn delete(
        &self,
        node: &Running,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        bypass: Bypass,
    ) -> Result<Vec<bool>, ObjectError> {
        let begun = Vec::from_iter(keys.iter().map(|DeleteKey { key, version, .. }| {
            self.begin(key.as_str(), if version.is_some() { Effect::Revert } else { Effect::Delete })
        }));
        let results = node.store.delete_objects(bucket, keys, OWNER, bypass).await?;
        Ok(results
            .into_iter()
            .zip(begun)
            .map(|(result, begun)| result.map(|_| self.acknowledge(begun)).is_ok())
            .collect())
    }

    pub(super) async fn delete_keys(
        &self,
        node: &Running,
        bucket: &BucketInfo,
        keys: &[String],
    ) -> Result<(), Failure> {
        let named = |key: &String| DeleteKey {
            key: object_key(key),
            version: None,
            condition: WriteCondition::default(),
        };
        let keys = keys.iter().map(named).collect();
        let deleted = self.delete(node, bucket, keys, Bypass::Nothing).await?;
        if deleted.contains(&false) { Err("a key was not deleted".into()) } else { Ok(()) }
    }

    pub(super) async fn take_snapshot(&self, node: &Running, bucket: &BucketInfo) -> Result<usize, Failure> {
        let (view, name) = (View::of_snapshot(self.now()), format!("s{}", self.records().moments.len()));
        let moment = self.records().add(Moment::Snapshot(name.clone()), view);
        let command = HistoryCommand::Snapshot(NewSnapshot::Named(name));
        let done = node.store.history_command(bucket.group, bucket.id, command).await?;
        let HistoryDone::Snapshot(snapshot) = done else { return Err(format!("{done:?}").into()) };
        let mut records = self.records();
        records.found(moment, snapshot.past());
        records.moments[moment].fate = Fate::Kept;
        records.count("snapshots");
        Ok(moment)
    }

    pub(super) async fn delete_snapshot(
        &self,
        node: &Running,
        bucket: &BucketInfo,
        moment: usize,
    ) -> Result<(), Failure> {
        self.records().moments[moment].fate = Fate::Unknown;
        let name = self.records().moments[moment].name.to_string();
        edit(node, bucket, Edit::DeleteSnapshot(name)).await?;
        self.records().moments[moment].fate = Fate::Deleted;
        Ok(())
    }

    /// Fails only if the moment is promised. A wrong response is recorded as the violation.
    pub(super) async fn read(
        &self,
        node: &Running,
        bucket: &BucketInfo,
        reading: Reading,
    ) -> Result<(), Failure> {
        let moment = reading.moment;
        let was_promised = self.records().is_promised(moment);
        let was_deleted = self.records().moments[moment].fate == Fate::Deleted;
        let result = Box::pin(self.list_and_get(node, bucket, reading)).await;
        let mut records = self.records();
        match result {
            Ok(()) if was_deleted => records.fail(moment, "a deleted snapshot is readable"),
            Ok(()) => {}
            Err(_) if !was_promised || !records.is_promised(moment) => records.count("past_refusals"),
            // After an outage, a group's clock lags until it has heard from a majority.
            Err(ObjectError::History(error)) if error != HistoryError::Future => {
                records.fail(moment, &format!("a read is refused: {error}"));
            }
            Err(error) => return Err(format!("at {}: {error}", records.moments[moment].name).into()),
        }
        Ok(())
    }

    async fn list_and_get(
        &self,
        node: &Running,
        bucket: &BucketInfo,
        reading: Reading,
    ) -> Result<(), ObjectError> {
        let Reading { moment, continues, lists_versions, page_len: max_entries, keys } = reading;
        if !continues || self.records().moments[moment].past.is_none() {
            let name = self.records().moments[moment].name.clone();
            let past = node.store.resolve_moment(bucket, name).await?;
            self.records().found(moment, past);
        }
        let bucket = Arc::new(BucketInfo { past: self.records().moments[moment].past, ..bucket.clone() });
        let mut position = Some((String::new(), None));
        while let Some((after, version_after)) = position {
            let (entries, next) = if lists_versions {
                let query = VersionQuery {
                    key_after: after.clone(),
                    version_after,
                    max_entries,
                    ..VersionQuery::default()
                };
                let page = node.store.list_versions(&bucket, query).await?;
                (page.entries, page.next)
            } else {
                let query = ListQuery { after: after.clone(), max_entries, ..ListQuery::default() };
                let page = node.store.list_objects(&bucket, query).await?;
                (page.entries, page.next.map(|next| (next, None)))
            };
            self.records().check_page(moment, &after, &entries, next.as_ref().map(|(key, _)| key.as_str()));
            position = next;
        }
        for key in keys {
            let found = find(node, &bucket, &key).await?;
            let (info, bytes) = found.as_ref().map(|(info, bytes)| (info, bytes.as_slice())).unzip();
            self.records().check(moment, &key, info, bytes);
            self.records().count("past_reads");
        }
        Ok(())
    }
}

pub(super) fn object_key(key: &str) -> ObjectKey {
    ObjectKey::parse(key).expect("it is a key")
}

pub(super) async fn find(
    node: &Running,
    bucket: &Arc<BucketInfo>,
    key: &str,
) -> Result<Option<(VersionInfo, Vec<u8>)>, ObjectError> {
    match objects::open_with_info(node, bucket, object_key(key), None).await {
        Ok((info, body)) => Ok(Some((info, objects::read(body).await?))),
        Err(ObjectError::NoSuchKey { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

pub(super) async fn edit(node: &Running, bucket: &BucketInfo, edit: Edit) -> Result<(), Failure> {
    let command = HistoryCommand::Edit { edit, user: OWNER.to_owned() };
    node.store.history_command(bucket.group, bucket.id, command).await?;
    Ok(())
}
