//! The log of one replica as openraft sees it.

mod keeping;
mod overflowing;

use super::{
    commit::Shared,
    format::{Kind, Record, ReplicaKey},
    node_log::{LogOptions, Owner},
    overflow::{Block, Overflow},
    segment::SegmentFile,
    slots::RecordLocation,
    state::Done,
    window::Window,
};
use crate::raft::{
    stored::{decode_entry, encode_entry},
    types::{LogId, RaftEntry, RaftTypes, Vote},
    watch::Watched,
};
use ashlar_catalog::planted::{Plant, planted};
use ashlar_runtime::{
    Pool, TaskHandle, Tasks,
    sync::{Mutex, lock},
};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use std::{
    fmt, io,
    ops::{Bound, Range, RangeBounds, RangeInclusive},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::oneshot;

/// Makes the state machine durable before entries that it has applied are purged.
pub type BeforePurge = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// Handle to the log of one replica; clones share it.
#[derive(Clone, Debug)]
pub struct LogStore(Arc<Handle>);

/// Lets go of the replica at the end.
struct Handle {
    owner: Arc<Owner>,
    key: ReplicaKey,
    tasks: Tasks,
    pool: Pool,
    options: LogOptions,
    before_purge: Mutex<Option<BeforePurge>>,
    /// See [`LogStore::flushed_position`].
    flushed_position: Arc<Mutex<Option<LogId>>>,
    /// Makes the state machine durable for a purge.
    purger: Mutex<Option<TaskHandle>>,
    /// Changed only while the state of the log is locked.
    overflow: Mutex<Overflow>,
    /// Moves entries there.
    mover: Mutex<Option<TaskHandle>>,
    has_move_failed: AtomicBool,
    /// Changed only while the state of the log is locked.
    kept: Mutex<keeping::Kept>,
    watched: OnceLock<Watched>,
    /// A handle outlives `close`: openraft keeps a clone until its last call to a follower returns.
    is_released: AtomicBool,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("key", &self.key).finish_non_exhaustive()
    }
}

impl Handle {
    /// Lets the replica be opened again. Only the first call counts: later, it may belong to another handle.
    fn release(&self, state: &mut super::state::State) {
        if !self.is_released.swap(true, Ordering::Relaxed)
            && let Some(replica) = state.replicas.get_mut(&self.key)
        {
            replica.open = false;
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.release(&mut self.owner.0.lock());
    }
}

/// Where an entry is read from.
enum Source {
    Memory(Arc<RaftEntry>),
    Overflow { block: Block, range: Range<u64> },
    File { file: Arc<SegmentFile>, place: RecordLocation, id: LogId },
}

impl Source {
    fn place(&self) -> Option<RecordLocation> {
        match self {
            Self::File { place, .. } => Some(*place),
            Self::Memory(_) | Self::Overflow { .. } => None,
        }
    }
}

impl LogStore {
    pub(super) fn new(
        owner: Arc<Owner>,
        key: ReplicaKey,
        tasks: Tasks,
        pool: Pool,
        options: LogOptions,
        before_purge: BeforePurge,
    ) -> Self {
        Self(Arc::new(Handle {
            owner,
            key,
            tasks,
            pool,
            options,
            before_purge: Mutex::new(Some(before_purge)),
            flushed_position: Arc::default(),
            purger: Mutex::default(),
            overflow: Mutex::default(),
            mover: Mutex::default(),
            has_move_failed: AtomicBool::new(false),
            kept: Mutex::default(),
            watched: OnceLock::new(),
            is_released: AtomicBool::new(false),
        }))
    }

    /// Reports the log's Raft steps to `watched` from now on.
    pub(crate) fn watched_by(&self, watched: Watched) {
        // Set only once, by the caller that opened the log.
        let _ = self.0.watched.set(watched);
    }

    fn watched(&self) -> Watched {
        self.0.watched.get().cloned().unwrap_or_default()
    }

    fn shared(&self) -> &Shared {
        &self.0.owner.0
    }

    /// Makes durable what is queued and lets go of the replica, which may be opened again. Every later call fails.
    #[ashlar_runtime::boxed]
    pub async fn close(&self) {
        let tasks = [&self.0.mover, &self.0.purger].map(|task| lock(task).take());
        for task in tasks.into_iter().flatten() {
            task.join().await;
        }
        *lock(&self.0.before_purge) = None;
        let (answer, answered) = oneshot::channel();
        {
            let mut state = self.shared().lock();
            let has_failed = state.replica(self.0.key).is_err();
            self.0.release(&mut state);
            if has_failed {
                return;
            }
            state.barrier(self.0.key, answer);
        }
        self.shared().work.notify_one();
        // Without an answer the log has failed, which it has said itself.
        let _ = answered.await;
    }

    /// Changes the state and waits until that is durable.
    async fn wait(
        &self,
        change: impl FnOnce(&mut super::state::State, oneshot::Sender<io::Result<()>>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (answer, answered) = oneshot::channel();
        change(&mut self.shared().lock(), answer)?;
        self.shared().work.notify_one();
        answered.await.map_err(io::Error::other)?
    }

    /// Entries of a range of indexes, no more than `limit` bytes of them but at least one.
    pub(crate) async fn read(&self, range: Range<u64>, limit: usize) -> io::Result<Vec<RaftEntry>> {
        let mut sources = Vec::new();
        let mut in_file = false;
        {
            let mut state = self.shared().lock();
            let kept_from = state.replica(self.0.key)?.purged().map_or(0, |purged| purged.index + 1);
            let Some(replica) = state.replicas.get(&self.0.key) else { return Ok(Vec::new()) };
            let overflow = lock(&self.0.overflow);
            let (mut next, mut bytes) = (range.start, 0);
            while next < range.end.min(kept_from)
                && let Some(block) = overflow.block_of(next)
            {
                // Only a read without a limit takes more than one block, or entries after it.
                next = if limit == usize::MAX { block.end() } else { range.end };
                sources.push(Source::Overflow { block, range: range.clone() });
                in_file = true;
            }
            for slot in replica.slots.range(next.max(kept_from)..range.end) {
                let len = slot.len as usize;
                if bytes > 0 && bytes + len > limit {
                    break;
                }
                bytes += len;
                let source = match (&slot.cached, slot.place) {
                    (Some(entry), _) => Some(Source::Memory(Arc::clone(entry))),
                    (None, Some(place)) => {
                        in_file = true;
                        let file = state.space.file(place.used).cloned();
                        file.map(|file| Source::File { file, place, id: slot.id })
                    }
                    (None, None) => None,
                };
                sources.push(source.ok_or_else(|| io::Error::other("an entry is missing from the log"))?);
            }
        }
        let (owner, key) = (Arc::clone(&self.0.owner), self.0.key);
        if in_file {
            self.0.pool.run(move || load(sources, &owner.0, key)).await.map_err(io::Error::other)?
        } else {
            load(sources, &owner.0, key)
        }
    }

    /// Makes the state machine durable, then the purge of what it covers.
    async fn purge_when_durable(&self) -> io::Result<()> {
        loop {
            let upto = {
                let mut state = self.shared().lock();
                let replica = state.replica(self.0.key)?;
                match replica.purging {
                    Some(upto) if replica.state.purged < Some(upto) => upto,
                    Some(_) | None => return Ok(()),
                }
            };
            let before_purge = lock(&self.0.before_purge).clone();
            let before_purge = before_purge.ok_or_else(|| io::Error::other("the log is closed"))?;
            let is_flushed = *lock(&self.0.flushed_position) >= Some(upto);
            let before_purge: BeforePurge = if is_flushed || planted(Plant::PurgePastPersisted) {
                Arc::new(|| Ok(()))
            } else {
                before_purge
            };
            let durable = self.0.pool.run(move || before_purge()).await.map_err(io::Error::other);
            let mut state = self.shared().lock();
            match durable.and_then(|durable| durable) {
                Ok(()) => state.purge(self.0.key, upto)?,
                Err(error) => {
                    tracing::error!(
                        replica = %self.0.key, %error,
                        "cannot flush the tables before purging the Raft log; stopping the replica"
                    );
                    state.replica(self.0.key)?.failed =
                        Some("the tables could not be flushed before a purge");
                    return Err(error);
                }
            }
        }
    }

    /// The last entry that the state machine reports as durable. A purge up to it needs no further flush of the tables.
    pub(crate) fn flushed_position(&self) -> Arc<Mutex<Option<LogId>>> {
        Arc::clone(&self.0.flushed_position)
    }

    /// Purges without blocking the replica.
    fn purge_in_background(&self) {
        let mut purger = lock(&self.0.purger);
        if purger.as_ref().is_some_and(|purger| !purger.is_finished()) {
            return;
        }
        // Weak: the task must not keep the log open.
        let handle = Arc::downgrade(&self.0);
        let task = self.0.tasks.spawn("raft-log-purge", async move {
            if let Some(handle) = handle.upgrade() {
                // An error has already been logged and has stopped the replica.
                let _ = Self(handle).purge_when_durable().await;
            }
        });
        *purger = Some(task);
    }
}

/// Reads what is not in memory. Blocks.
fn load(sources: Vec<Source>, shared: &Shared, key: ReplicaKey) -> io::Result<Vec<RaftEntry>> {
    let mut entries = Vec::with_capacity(sources.len());
    for run in sources.chunk_by(|a, b| a.place().zip(b.place()).is_some_and(|(a, b)| a.used == b.used)) {
        let mut window = None;
        for (at, source) in run.iter().enumerate() {
            match source {
                Source::Memory(entry) => entries.push(RaftEntry::clone(entry)),
                Source::Overflow { block, range } => entries.extend(block.read(range)?),
                Source::File { file, place, id } => {
                    let window = window.get_or_insert_with(|| Window::new(file));
                    let bytes = window.record(*place, run[at + 1..].iter().filter_map(Source::place));
                    entries.push(read_entry(bytes, shared, key, *place, *id)?);
                }
            }
        }
    }
    Ok(entries)
}

fn read_entry(
    bytes: &[u8],
    shared: &Shared,
    key: ReplicaKey,
    place: RecordLocation,
    id: LogId,
) -> io::Result<RaftEntry> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "log damaged: an entry is unreadable");
    let record = Record::decode(shared.seed(key, place.batch), bytes);
    let is_entry =
        |record: &Record<'_>| matches!(record.head.kind, Kind::Entry | Kind::Moved) && record.head.id == id;
    let record = record.filter(is_entry).ok_or_else(damaged)?;
    decode_entry(record.payload).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

impl RaftLogReader<RaftTypes> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.read(bounds(&range), usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared().lock().replica(self.0.key)?.state.vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<RaftEntry>, io::Error> {
        self.read(start..end, self.0.options.read_bytes).await
    }

    /// The last entry of each leader: what openraft's suite wants, though its documentation says the first.
    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogId>) -> Result<Vec<LogId>, io::Error> {
        let mut state = self.shared().lock();
        let replica = state.replica(self.0.key)?;
        let mut keys: Vec<LogId> = Vec::new();
        for slot in replica.slots.range(range.start().index..range.end().index.saturating_add(1)) {
            match keys.last_mut() {
                Some(key) if key.leader_id == slot.id.leader_id => *key = slot.id,
                _ => keys.push(slot.id),
            }
        }
        Ok(keys)
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<RaftTypes>, io::Error> {
        let mut state = self.shared().lock();
        let replica = state.replica(self.0.key)?;
        Ok(LogState { last_purged_log_id: replica.purged(), last_log_id: replica.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        if planted(Plant::VoteNotSynced) {
            let (answer, _) = oneshot::channel();
            self.shared().lock().vote(self.0.key, *vote, answer)?;
        } else {
            self.wait(|state, answer| state.vote(self.0.key, *vote, answer)).await?;
        }
        self.watched().voted(*vote, || self.shared().lock().replica(self.0.key).ok()?.last());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.watched().committed(committed);
        self.shared().lock().commit(self.0.key, committed)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let mut state = self.shared().lock();
        let replica = state.replica(self.0.key)?;
        // The commit point may run ahead of entries whose flush a crash prevented.
        Ok(replica.state.committed.min(replica.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encode = |entry: RaftEntry| (encode_entry(&entry), Arc::new(entry));
        let encoded: Vec<_> = entries.into_iter().map(encode).collect();
        let watched = self.watched();
        encoded.iter().for_each(|(payload, entry)| watched.appended(entry.log_id, payload));
        let mut callback = Some(callback);
        loop {
            let room = self.shared().room.notified();
            {
                let mut state = self.shared().lock();
                state.replica(self.0.key)?;
                if state.queued_bytes < self.0.options.queue_bytes {
                    let last = encoded.len().saturating_sub(1);
                    for (place, (payload, entry)) in encoded.into_iter().enumerate() {
                        let done = match callback.take_if(|_| place == last) {
                            Some(callback) => {
                                Done::Appended { callback, watched: watched.clone(), last: entry.log_id }
                            }
                            None => Done::Nobody,
                        };
                        state.append(self.0.key, entry, payload, done)?;
                    }
                    break;
                }
            }
            room.await;
        }
        match callback {
            Some(nothing_appended) => nothing_appended.io_completed(Ok(())),
            None => self.shared().work.notify_one(),
        }
        Ok(())
    }

    /// Durable when it returns: a snapshot that is installed next must not find the dropped entries after a crash.
    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.watched().truncated();
        self.wait(|state, answer| state.truncate(self.0.key, last_log_id, answer)).await
    }

    /// The entries are gone at once for those who ask, and on disk as soon as the state machine is durable: before this
    /// returns if none is left, because what is appended next does not follow from those on disk then.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let leaves_none = {
            let mut state = self.shared().lock();
            let replica = state.replica(self.0.key)?;
            let Some(log_id) = lock(&self.0.kept).limit(&replica.slots, log_id) else { return Ok(()) };
            lock(&self.0.overflow).purge(log_id.index);
            if replica.purged() >= Some(log_id) {
                return Ok(());
            }
            replica.purging = Some(log_id);
            replica.slots.last().is_none_or(|last| last.id.index <= log_id.index)
        };
        if leaves_none {
            return self.purge_when_durable().await;
        }
        self.purge_in_background();
        Ok(())
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
