//! History in the swarm: clients overwrite keys, take snapshots and read the past during every step.
//!
//! `journal` makes their calls, and `model` judges the responses. `undo` and `ending` have the last steps of a run.

mod ending;
mod journal;
mod model;
mod undo;

pub(in crate::operations) use journal::Journal;
pub(in crate::operations) use model::{Effect, SECOND, SKEW, Tick, tick_of};

use super::{
    BUCKET,
    clients::{Write, buckets},
};
use crate::{
    content::bytes_of,
    features::Feature,
    machine::Failure,
    operations::{
        objects::{LEN, key},
        world::{Failed, World},
    },
    orders::order,
};
use ashlar_admin::running::Running;
use ashlar_catalog::history::{Edit, Keys};
use ashlar_runtime::ClockExt;
use ashlar_sim::{check::history::Value, world::clock::SimTime};
use ashlar_types::{Timestamp, history::Past};
use futures_util::future::{join, join_all};
use journal::{Fate, Reading, edit, object_key};
use model::Window;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// With 0, the bucket has only snapshots.
const KEEP_SECONDS: [u64; 4] = [0, 8, 20, 40];
/// These keys cover all ranges of a split bucket and both lifecycle rules.
const KEYS: [&str; 12] = ["0h", "10h", "15h", "1h", "25h", "2h", "3-h", "3h", "4h", "5h", "7h", "9h"];
const SNAPSHOTS_KEPT: usize = 4;
const CALL_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::operations) enum Clients {
    Paused,
    Reading,
    Writing,
}

pub(in crate::operations) struct History {
    pub(in crate::operations) journal: Journal,
    pub(in crate::operations) clients: Clients,
    /// When each backup began.
    pub(in crate::operations) backups: Vec<Tick>,
    /// `None`: history is not switched on.
    next_call_ms: Option<u64>,
    written: usize,
}

impl History {
    pub(in crate::operations) fn new(time: SimTime) -> Self {
        Self {
            journal: Journal::new(time),
            clients: Clients::Paused,
            backups: Vec::new(),
            next_call_ms: None,
            written: 0,
        }
    }

    /// Pauses the clients for the rest of the step, and returns the time.
    pub(in crate::operations) fn pause(&mut self) -> Tick {
        self.clients = Clients::Paused;
        self.journal.now()
    }

    /// A restore or recovery may lose what happened in this time. Moments may then be refused, but never be wrong.
    pub(in crate::operations) fn lose(&self, from: Tick, until: Tick) {
        let mut records = self.journal.records();
        records.model.lose(Window { from, until });
        records.unbroken_since = None;
        for known in &mut records.moments {
            if known.fate == Fate::Deleted || known.view.window.until >= from {
                known.fate = Fate::Unknown;
            }
        }
    }

    /// Those of the objects that a snapshot certainly keeps, each with such a snapshot.
    pub(in crate::operations) fn keeping(&self, objects: impl Iterator<Item = u64>) -> BTreeMap<u64, Past> {
        let records = self.journal.records();
        let kept = Vec::from_iter(records.moments.iter().filter(|known| known.fate == Fate::Kept));
        let keeper = |object| {
            kept.iter().find(|known| records.model.must_have(&known.view, key(object).as_str(), LEN))?.past
        };
        objects.filter_map(|object| Some((object, keeper(object)?))).collect()
    }

    pub(in crate::operations) fn counts(&self) -> Vec<(String, u64)> {
        self.journal.records().counts.iter().map(|(what, count)| ((*what).to_owned(), *count)).collect()
    }
}

impl World {
    pub(super) fn switch_history_on(&mut self) -> Result<(), Failed> {
        self.history.journal.records().model.expiring = self.has(Feature::Expiration).then_some("3-");
        self.history.next_call_ms = Some(0);
        let seconds = KEEP_SECONDS[self.seed.index(KEEP_SECONDS.len())];
        self.keep_history(seconds)
    }

    fn keep_history(&mut self, seconds: u64) -> Result<(), Failed> {
        self.note(format_args!("history is kept for {seconds} s"));
        self.history.journal.records().unbroken_since = None;
        self.must("set the retention", async move |node| {
            for bucket in buckets(&node).await? {
                edit(&node, &bucket, Edit::Keep(seconds * 1000)).await?;
            }
            Ok(())
        })?;
        let mut records = self.history.journal.records();
        records.keep = seconds * SECOND;
        records.unbroken_since = Some(records.model.now());
        Ok(())
    }

    /// Reports what the clients have found, and starts their next call if it is due.
    pub(in crate::operations) fn tick_history(&mut self) -> Result<(), Failed> {
        if let Some(violation) = self.history.journal.records().violation.take() {
            return Err(Failed(violation));
        }
        let (now, clients) = (self.cluster.millis(), self.history.clients);
        if self.history.next_call_ms.is_none_or(|due| now < due)
            || clients == Clients::Paused
            || self.up().is_empty()
        {
            return Ok(());
        }
        self.history.next_call_ms = Some(now + self.seed.between(50, 900));
        let (journal, bucket) = (self.history.journal.clone(), self.bucket()?);
        match (clients, self.seed.below(20)) {
            (Clients::Writing, 0..5) => {
                let write = self.draw_overwrite(60)?;
                self.start_call(async move |node| Ok(write.run(&node).await.map(drop)?))
            }
            (Clients::Writing, 5..7) => {
                let keys = [KEYS[self.seed.index(KEYS.len())].to_owned()];
                self.start_call(async move |node| journal.delete_keys(&node, &bucket, &keys).await)
            }
            (Clients::Writing, 7) => self.start_snapshot(),
            _ => {
                let moment = self.draw_moment();
                let reading = self.draw_reading(moment, 6);
                self.start_call(async move |node| journal.read(&node, &bucket, reading).await)
            }
        }
    }

    /// Nobody waits for the call, and a fault may make it fail.
    fn start_call<F: Future<Output = Result<(), Failure>> + Send + 'static>(
        &mut self,
        call: impl FnOnce(Arc<Running>) -> F + Send + 'static,
    ) -> Result<(), Failed> {
        let machine = self.any()?;
        order(&self.cluster.machines[machine], move |node| async move {
            let calling = Box::pin(call(Arc::clone(&node)));
            drop(node.env.clock.timeout(CALL_LIMIT, calling).await);
        });
        Ok(())
    }

    /// Each has a size of its own, by which a listing identifies it. `percent` of them have shards.
    fn draw_overwrite(&mut self, percent: u64) -> Result<Write, Failed> {
        let mut write = self.draw_write(None)?;
        self.history.written += 1;
        let (number, is_large) = (self.history.written, self.seed.chance(percent));
        write.uses.retain(|feature| is_large || ![Feature::Multipart, Feature::Appends].contains(feature));
        write.uses.retain(|feature| ![Feature::FewRows, Feature::LongWrites].contains(feature));
        write.key = object_key(KEYS[self.seed.index(KEYS.len())]);
        write.pieces = vec![bytes_of(Value(number as u64), number + if is_large { LEN } else { 0 })];
        write.pieces.extend(write.uses.contains(&Feature::Appends).then(|| bytes_of(Value(0), LEN)));
        Ok(write)
    }

    /// Takes a snapshot in the middle of chains of quick writes, lists it, and deletes another one.
    fn start_snapshot(&mut self) -> Result<(), Failed> {
        let (journal, bucket) = (self.history.journal.clone(), self.bucket()?);
        let mut chains = Vec::new();
        for _ in 0..2 {
            chains.push((0..16).map(|_| self.draw_overwrite(0)).collect::<Result<Vec<_>, _>>()?);
        }
        let reading = self.draw_reading(0, 0);
        let kept = journal.records().kept();
        let surplus = self.seed.pick(&kept).copied().filter(|_| kept.len() >= SNAPSHOTS_KEPT);
        self.start_call(async move |node| {
            let is_taken = AtomicBool::new(false);
            let (node, is_taken) = (&*node, &is_taken);
            let writing = Vec::from_iter(chains.into_iter().map(|chain| async move {
                for write in chain {
                    drop(Box::pin(write.run(node)).await);
                    if is_taken.load(Ordering::Relaxed) {
                        break;
                    }
                }
            }));
            let taking = async {
                let taken = journal.take_snapshot(node, &bucket).await;
                is_taken.store(true, Ordering::Relaxed);
                taken
            };
            let moment = join(taking, join_all(writing)).await.0?;
            journal.read(node, &bucket, Reading { moment, ..reading }).await?;
            if let Some(surplus) = surplus {
                journal.delete_snapshot(node, &bucket, surplus).await?;
            }
            Ok(())
        })
    }

    /// Many more than the clients take by themselves.
    pub(in crate::operations) fn take_snapshots(&mut self, count: u32) -> Result<bool, Failed> {
        for _ in 0..count {
            self.start_snapshot()?;
            self.tick_for(300)?;
        }
        Ok(true)
    }

    /// Some have expired, were deleted or lost, or are just ahead.
    fn draw_moment(&mut self) -> usize {
        let (now, mut records) = (self.true_time().0, self.history.journal.records());
        let (kept, count, keep_ms) = (records.kept(), records.moments.len(), records.keep / 1000);
        match self.seed.below(10) {
            0..3 if !kept.is_empty() => kept[self.seed.index(kept.len())],
            3..6 if count > 0 => count - 1 - self.seed.index(count.min(10)),
            6 if count > 0 => self.seed.index(count),
            7 => records.add_time(Timestamp(now + 150 - self.seed.below(300))),
            _ => records.add_time(Timestamp(now - self.seed.below(keep_ms + 3000))),
        }
    }

    /// `percent` of the keys are read.
    fn draw_reading(&mut self, moment: usize, percent: u64) -> Reading {
        let mut keys = self.history.journal.records().model.keys();
        keys.retain(|_| self.seed.chance(percent));
        let (continues, lists_versions) = (self.seed.chance(50), self.seed.chance(30));
        Reading { moment, continues, lists_versions, page_len: [7, 30, 1000][self.seed.index(3)], keys }
    }

    /// When the cluster is whole, every snapshot and a time within the retention must be readable in full.
    pub(super) fn check_past(&mut self) -> Result<(), Failed> {
        let (journal, now) = (self.history.journal.clone(), self.true_time());
        journal.records().unbroken_since.get_or_insert(tick_of(now) - 3 * SECOND);
        let mut moments = vec![journal.records().add_time(Timestamp(now.0 - 2000))];
        moments.extend(journal.records().kept());
        for moment in moments {
            let (journal, bucket, reading) =
                (journal.clone(), self.bucket()?, self.draw_reading(moment, 100));
            self.must("read the past of a whole cluster", async move |node| {
                journal.read(&node, &bucket, reading).await
            })?;
        }
        Ok(())
    }

    /// Purges one of the hidden versions that a restore has brought back without their shards.
    pub(super) fn purge_unreadable(&mut self) -> Result<(), Failed> {
        let Some([_, key, _]) =
            self.shown_as_unreadable("hidden")?.0.into_iter().find(|[bucket, ..]| bucket == BUCKET)
        else {
            return Ok(());
        };
        let (key, bucket) = (object_key(&key), self.bucket()?);
        self.note(format_args!("the history of {key} is purged"));
        self.history.journal.records().model.purge(key.as_str());
        self.start_call(async move |node| edit(&node, &bucket, Edit::Purge(Keys::One(key))).await)
    }
}
