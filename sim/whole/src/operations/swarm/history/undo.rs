//! A rollback, an undelete and the recovery of a deleted bucket, each interrupted by a power cut.

use super::{
    KEYS,
    journal::{edit, find, object_key},
    model::Effect,
};
use crate::{
    buckets::{ASIDE, OWNER},
    content::bytes_of,
    objects,
    operations::{
        objects::LEN,
        world::{Failed, World},
    },
};
use ashlar_catalog::{
    ask,
    history::{Edit, HistoryCommand, HistoryDone, JobEnd, Keys, NewSnapshot, Task},
};
use ashlar_member::ranges::Layout;
use ashlar_sim::check::history::Value;
use ashlar_types::{BucketName, ObjectError, history::Past, service::BucketInfo};
use std::{collections::BTreeMap, sync::Arc};

type Contents = BTreeMap<String, Vec<u8>>;

impl World {
    /// Rolls the whole bucket back to its oldest snapshot.
    pub(in crate::operations) fn roll_back(&mut self) -> Result<bool, Failed> {
        let (journal, bucket) = (self.history.journal.clone(), self.bucket()?);
        let oldest = journal.records().kept().first().copied();
        let Some((moment, to)) = oldest.and_then(|at| Some((at, journal.records().moments[at].past?))) else {
            return Ok(false);
        };
        // A rollback deletes no key whose history was purged.
        let mut wanted = self.contents(&bucket, None)?;
        wanted.retain(|key, _| {
            let records = journal.records();
            records.model.is_purged(key, &records.moments[moment].view)
        });
        wanted.extend(self.contents(&bucket, Some(to))?);
        self.undo(Task::Rollback { to }, wanted)
    }

    /// Deletes half of the objects, and brings them back.
    pub(in crate::operations) fn undelete(&mut self) -> Result<bool, Failed> {
        self.keep_history(20)?;
        self.wait(1)?;
        let (journal, bucket, since) = (self.history.journal.clone(), self.bucket()?, self.true_time());
        self.wait(1)?;
        let wanted = self.contents(&bucket, None)?;
        let keys = Vec::from_iter(wanted.keys().filter(|_| self.seed.chance(50)).cloned());
        self.objects.forget(&Vec::from_iter(keys.iter().filter_map(|key| key.parse().ok())));
        self.must("delete objects", async move |node| journal.delete_keys(&node, &bucket, &keys).await)?;
        self.undo(Task::Undelete { since }, wanted)
    }

    /// Runs the job while a client overwrites a key, which the job must leave alone.
    fn undo(&mut self, task: Task, mut wanted: Contents) -> Result<bool, Failed> {
        let (journal, bucket) = (self.history.journal.clone(), self.bucket()?);
        let (before, keys) = (self.contents(&bucket, None)?, journal.records().model.keys());
        let changing = Vec::from_iter(
            keys.iter()
                .filter(|key| before.get(*key) != wanted.get(*key) || journal.records().model.expires(key)),
        );
        self.objects.forget(&Vec::from_iter(changing.iter().filter_map(|key| key.parse().ok())));
        let begun = Vec::from_iter(changing.iter().map(|key| journal.begin(key, Effect::Revert)));
        let began = self.start_job(&bucket, task)?;
        if began.is_some() {
            let mut write = self.draw_overwrite(0)?;
            write.key = object_key(KEYS[KEYS.len() - 1]);
            wanted.insert(write.key.to_string(), write.pieces.concat());
            self.must("write during a job", async move |node| Ok(write.run(&node).await?))?;
            self.compare("the snapshot before a job", (&bucket, began), &before)?;
        }
        self.finish_job(&bucket)?;
        begun.into_iter().for_each(|begun| journal.acknowledge(begun));
        self.compare(&format!("the result of {task:?}"), (&bucket, None), &wanted).map(|()| true)
    }

    /// Deletes a split bucket that has a snapshot, recovers it under another name, and then deletes it for good.
    pub(in crate::operations) fn recover_bucket(&mut self) -> Result<bool, Failed> {
        let keys = Vec::from_iter((0..8).map(|number: u64| number.to_string()));
        let wanted: Contents =
            keys.iter().cloned().zip((0..).map(|number| bytes_of(Value(number), LEN).to_vec())).collect();
        let written = wanted.clone();
        let (bucket, to) = self.must("fill a bucket", async move |node| {
            let bucket = Arc::new(node.gateway.buckets.get_fresh(&BucketName::parse(ASIDE)?).await?);
            for (key, bytes) in written {
                objects::put(&node, &bucket, object_key(&key), bytes.into()).await?;
            }
            let command = HistoryCommand::Snapshot(NewSnapshot::Named("full".to_owned()));
            let done = node.store.history_command(bucket.group, bucket.id, command).await?;
            let HistoryDone::Snapshot(snapshot) = done else { return Err(format!("{done:?}").into()) };
            node.plan_ranges(&bucket, &Layout::At([object_key("4")].into())).await?;
            Ok((bucket, snapshot.past()))
        })?;
        self.wait(3)?;
        self.delete_bucket(&bucket, keys.clone())?;
        self.interrupt()?;
        self.compare("the snapshot of a deleted bucket", (&bucket, Some(to)), &wanted)?;
        let id = bucket.id;
        let bucket = Arc::new(self.must("recover a bucket", async move |node| {
            Ok(node.gateway.buckets.recover(id, BucketName::parse("recovered")?, OWNER.to_owned()).await?)
        })?);
        self.compare("a recovered bucket", (&bucket, None), &Contents::new())?;
        self.start_job(&bucket, Task::Rollback { to })?;
        self.finish_job(&bucket)?;
        self.compare("a recovered bucket after its rollback", (&bucket, None), &wanted)?;
        self.delete_bucket(&bucket, keys)?;
        let shards = self.hidden_shards(Some(id))?;
        self.delete_snapshots(bucket)?;
        self.poll("a deleted bucket without snapshots to go", |world| {
            world.must("find a bucket", async move |node| {
                Ok(node.system_query(ask::BucketById { bucket: id }).await?.is_none())
            })
        })?;
        self.until_freed(shards).map(|()| true)
    }

    fn delete_bucket(&mut self, bucket: &Arc<BucketInfo>, keys: Vec<String>) -> Result<(), Failed> {
        // The journal of the run is about another bucket.
        let (journal, emptied) = (super::Journal::new(self.cluster.shared.time.clone()), Arc::clone(bucket));
        self.must("empty a bucket", async move |node| journal.delete_keys(&node, &emptied, &keys).await)?;
        self.poll("a bucket to be deleted", |world| {
            let bucket = Arc::clone(bucket);
            world.must("delete a bucket", async move |node| {
                match node.gateway.buckets.delete(&bucket).await {
                    // A slice is moving.
                    Err(ObjectError::BucketBusy) => Ok(false),
                    deleted => Ok(deleted.map(|()| true)?),
                }
            })
        })
    }

    pub(super) fn delete_snapshots(&mut self, bucket: Arc<BucketInfo>) -> Result<(), Failed> {
        self.must("delete all snapshots", async move |node| {
            for snapshot in node.store.history(&bucket).await?.settings.snapshots {
                if !snapshot.is_pending {
                    edit(&node, &bucket, Edit::DeleteSnapshot(snapshot.name)).await?;
                }
            }
            Ok(())
        })
    }

    /// Returns the snapshot from before the job, unless the job has to take that itself.
    fn start_job(&mut self, bucket: &Arc<BucketInfo>, task: Task) -> Result<Option<Past>, Failed> {
        let bucket = Arc::clone(bucket);
        self.must("start a job", async move |node| {
            let start =
                HistoryCommand::Start { task, keys: Keys::Prefix(String::new()), user: OWNER.to_owned() };
            let done = node.store.history_command(bucket.group, bucket.id, start).await?;
            let HistoryDone::Started(job) = done else { return Err(format!("{done:?}").into()) };
            let command = HistoryCommand::Snapshot(NewSnapshot::BeforeJob(job.id));
            let done = node.store.history_command(bucket.group, bucket.id, command).await;
            Ok(if let Ok(HistoryDone::Snapshot(snapshot)) = done { Some(snapshot.past()) } else { None })
        })
    }

    fn finish_job(&mut self, bucket: &Arc<BucketInfo>) -> Result<(), Failed> {
        self.interrupt()?;
        self.poll("a job of history to end", |world| {
            let bucket = Arc::clone(bucket);
            world.must("finish a job", async move |node| {
                let (_, progress) = node.store.history(&bucket).await?.job.ok_or("there is none")?;
                match progress.end {
                    None => Ok(false),
                    Some(JobEnd::Finished) if progress.failed == 0 => Ok(true),
                    Some(_) => Err(format!("{progress:?}").into()),
                }
            })
        })
    }

    /// Cuts the power of one machine or all within a second, and waits for the elections.
    fn interrupt(&mut self) -> Result<(), Failed> {
        let delay = self.seed.below(1000);
        self.tick_for(delay)?;
        let machines = if self.seed.chance(50) { self.up() } else { vec![self.any()?] };
        machines.iter().for_each(|machine| self.cluster.cut_power(*machine));
        machines.into_iter().try_for_each(|machine| self.boot(machine))?;
        self.wait(5)
    }

    /// Reads every key that was ever written, except those that lifecycle may delete at any time.
    fn contents(&mut self, bucket: &BucketInfo, past: Option<Past>) -> Result<Contents, Failed> {
        let mut keys = self.history.journal.records().model.keys();
        keys.retain(|key| !self.history.journal.records().model.expires(key));
        let bucket = Arc::new(BucketInfo { past, ..bucket.clone() });
        self.must("read a whole bucket", async move |node| {
            let mut contents = Contents::new();
            for key in keys {
                let found = find(&node, &bucket, &key).await?;
                contents.extend(found.map(|(_, bytes)| (key, bytes)));
            }
            Ok(contents)
        })
    }

    fn compare(
        &mut self,
        what: &str,
        (bucket, past): (&BucketInfo, Option<Past>),
        wanted: &Contents,
    ) -> Result<(), Failed> {
        let found = self.contents(bucket, past)?;
        let Some(key) = found.keys().chain(wanted.keys()).find(|key| found.get(*key) != wanted.get(*key))
        else {
            return Ok(());
        };
        let [found, wanted] = [&found, wanted].map(|contents| contents.get(key).map(Vec::len));
        Err(Failed(format!(
            "history: {key} is wrong in {what}: it has {found:?} bytes, and should have {wanted:?}"
        )))
    }
}
