//! The state machine as openraft sees it: entries in, outcomes out, snapshots both ways.
//!
//! The tables carry the position they stand at, written with the rows it covers. A snapshot is a view of the tables
//! taken when it is asked for; what counts as built is flushed first. All engine calls run on a pool.

use super::{
    RaftSettings,
    catch_up::CatchUp,
    payload::Payload,
    spool::Spool,
    stored::{decode_position, encode_position},
    types::{LogId, RaftTypes, SnapshotMeta, StoredMembership},
    watch::Watched,
};
use crate::space::lacks_resources;
use ashlar_catalog::{
    command::Done,
    state::{StateMachine, StateSnapshot},
};
use ashlar_runtime::{
    Pool, Tasks,
    sync::{Mutex, lock},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot,
    storage::{EntryResponder, RaftStateMachine},
};
use std::{
    error::Error,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Entries applied in one batch of the engine: its flush-free write costs the same for one as for many.
const APPLY_ENTRIES: usize = 256;

/// A snapshot to be sent, or one that was received.
pub(crate) enum SnapshotData {
    Outgoing(Box<StateSnapshot>),
    Incoming(Spool),
    /// Not received, because this replica has committed all that it covers.
    Skipped,
}

/// Called after entries are applied or a snapshot is installed.
pub(crate) type OnChange = Arc<dyn Fn(&StateMachine) + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Machine {
    state: Arc<StateMachine>,
    tasks: Tasks,
    pool: Pool,
    /// The log position that the tables cover.
    position: SnapshotMeta,
    on_change: OnChange,
    catch_up: Arc<CatchUp>,
    watched: Watched,
    /// The engine found the device full.
    starved: Arc<AtomicBool>,
    /// The position of the last snapshot that was built, for the log.
    flushed: Arc<Mutex<Option<LogId>>>,
}

impl Machine {
    /// Blocks.
    pub(crate) fn new(
        state: Arc<StateMachine>,
        tasks: &Tasks,
        pool: Pool,
        on_change: OnChange,
    ) -> io::Result<Self> {
        let position = read_position(state.position().map_err(failed)?.as_ref())?;
        on_change(&state);
        let (catch_up, watched) = (Arc::new(CatchUp::new(&RaftSettings::default())), Watched::default());
        let (starved, flushed) = (Arc::default(), Arc::default());
        Ok(Self {
            state,
            tasks: tasks.clone(),
            pool,
            position,
            on_change,
            catch_up,
            watched,
            starved,
            flushed,
        })
    }

    /// Makes no snapshot, and so keeps the log, while members have to be brought up.
    pub(crate) fn waits_for(self, catch_up: Arc<CatchUp>) -> Self {
        Self { catch_up, ..self }
    }

    pub(crate) fn watched_by(self, watched: Watched) -> Self {
        Self { watched, ..self }
    }

    pub(crate) fn reports_to(self, flushed: Arc<Mutex<Option<LogId>>>) -> Self {
        Self { flushed, ..self }
    }

    pub(crate) fn starved(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.starved)
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.position.last_log_id.map(|id| id.index)
    }

    /// Runs a call of the engine on the pool.
    async fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce(&StateMachine) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.blocking_on(&self.pool, call).await
    }

    async fn blocking_on<T: Send + 'static>(
        &self,
        pool: &Pool,
        call: impl FnOnce(&StateMachine) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let state = Arc::clone(&self.state);
        let done = pool.run(move || call(&state)).await.map_err(failed)?;
        done.inspect_err(|error| {
            if lacks_resources(error) {
                self.starved.store(true, Ordering::Relaxed);
            }
        })
    }

    async fn apply_chunk(&mut self, chunk: Vec<EntryResponder<RaftTypes>>) -> io::Result<()> {
        let mut commands: Vec<Payload> = Vec::with_capacity(chunk.len());
        // Which of them answers whom: entries without a command are answered with nothing.
        let mut answers = Vec::with_capacity(chunk.len());
        for (entry, responder) in chunk {
            self.watched.applied(&entry);
            self.position.last_log_id = Some(entry.log_id);
            let place = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(command) => {
                    commands.push(command);
                    Some(commands.len() - 1)
                }
                EntryPayload::Membership(membership) => {
                    self.position.last_membership = StoredMembership::new(Some(entry.log_id), membership);
                    None
                }
            };
            answers.extend(responder.map(|responder| (place, responder)));
        }
        let position = encode_position(&self.position);
        let apply = move |state: &StateMachine| {
            let entries =
                commands.iter().map(Payload::entry).collect::<Result<Vec<_>, _>>().map_err(failed)?;
            state.apply(&entries, &position).map_err(failed)
        };
        let outcomes = self.blocking(apply).await?;
        (self.on_change)(&self.state);
        let mut outcomes: Vec<_> = outcomes.into_iter().map(Some).collect();
        for (place, responder) in answers {
            let outcome = place.and_then(|place| outcomes.get_mut(place)?.take());
            responder.send(outcome.unwrap_or(Ok(Done::Nothing)));
        }
        Ok(())
    }
}

/// Keeps the cause: openraft carries an `io::Error`.
fn failed(error: impl Error + Send + Sync + 'static) -> io::Error {
    io::Error::other(error)
}

/// Decodes the position that tables carry. Empty tables have none.
pub(crate) fn read_position(bytes: Option<&Bytes>) -> io::Result<SnapshotMeta> {
    bytes.map_or_else(|| Ok(SnapshotMeta::default()), |bytes| decode_position(bytes).map_err(failed))
}

/// Takes a view of the tables, with what it covers. Blocks.
fn take_snapshot(state: &StateMachine) -> io::Result<(SnapshotMeta, SnapshotData)> {
    let snapshot = state.snapshot().map_err(failed)?;
    let meta = read_position(snapshot.position())?;
    Ok((meta, SnapshotData::Outgoing(Box::new(snapshot))))
}

impl RaftStateMachine<RaftTypes> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.position.last_log_id, self.position.last_membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<RaftTypes>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.ready_chunks(APPLY_ENTRIES);
        while let Some(chunk) = chunks.next().await {
            self.apply_chunk(chunk.into_iter().collect::<Result<_, _>>()?).await?;
        }
        Ok(())
    }

    /// One that nobody asked for can wait: the log behind it is purged.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self> {
        (force || !self.catch_up.holds()).then(|| self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        // An install can take hours, and the node's other groups need the shared threads.
        let own = Pool::new(&self.tasks, "metadata-install", 1, 1);
        let position = self
            .blocking_on(&own, move |state| {
                match snapshot {
                    SnapshotData::Incoming(spool) => state.install(&mut spool.pieces()).map_err(failed)?,
                    SnapshotData::Outgoing(mut snapshot) => state
                        .install(&mut std::iter::from_fn(|| snapshot.next_piece().transpose()))
                        .map_err(failed)?,
                    SnapshotData::Skipped => return Err(io::Error::other("the snapshot was not received")),
                }
                state.position().map_err(failed)
            })
            .await?;
        self.position = read_position(position.as_ref())?;
        if self.position != *meta {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the snapshot's log position does not match its header",
            ));
        }
        (self.on_change)(&self.state);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<openraft::alias::SnapshotOf<RaftTypes, SnapshotData>>, io::Error> {
        if self.position.last_log_id.is_none() {
            return Ok(None);
        }
        let (meta, snapshot) = self.blocking(take_snapshot).await?;
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

impl RaftSnapshotBuilder<RaftTypes> for Machine {
    type SnapshotData = SnapshotData;

    /// Taken first, flushed then: what it covers is durable when it counts as built.
    async fn build_snapshot(
        &mut self,
    ) -> Result<openraft::alias::SnapshotOf<RaftTypes, SnapshotData>, io::Error> {
        let flushed = Arc::clone(&self.flushed);
        self.blocking(move |state| {
            let (meta, snapshot) = take_snapshot(state)?;
            state.persist().map_err(failed)?;
            *lock(&flushed) = meta.last_log_id;
            Ok(Snapshot { meta, snapshot })
        })
        .await
    }
}

#[cfg(test)]
mod tests;
