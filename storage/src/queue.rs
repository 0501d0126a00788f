//! What waits for the commit thread.

use crate::{
    drive::Drive,
    error::StoreError,
    format::{Body, Epoch, Extent, RecordHeader, RecordKind, SegmentId},
    handles::Handle,
    sync::{Arc, Condvar, Mutex, locked, wait},
    tables::Tables,
    width,
};
use ashlar_runtime::Reservation;
use ashlar_types::ShardId;
use bytes::Bytes;
use std::collections::VecDeque;
use tokio::sync::oneshot;

/// A shard ready for its record.
#[derive(Debug)]
pub(crate) struct NewShard {
    /// Its epoch is filled in when the batch is made.
    pub(crate) header: RecordHeader,
    pub(crate) body: Vec<u8>,
    /// The bytes of a small shard.
    pub(crate) payload: Vec<Bytes>,
    /// The places of a large shard's bytes.
    pub(crate) extents: Box<[Extent]>,
    /// The bytes of its only extent, if the commit thread has to write them. Otherwise all extents are written already.
    pub(crate) piece: Vec<Bytes>,
    /// Keep the extents' segments from being used again until the record is in the index.
    pub(crate) claims: Vec<Claim>,
}

impl NewShard {
    /// Bytes that the commit thread writes for it.
    pub(crate) fn len(&self) -> u64 {
        self.header.stored_len() + if self.piece.is_empty() { 0 } else { self.header.payload_len }
    }
}

/// Holds a segment still while a piece of a shard in it has no record.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) drive: Arc<Drive>,
    pub(crate) extent: Extent,
    /// Keeps the file open from the write of the piece until its flush.
    pub(crate) writer: Option<Handle>,
}

impl Drop for Claim {
    fn drop(&mut self) {
        // No batch follows a write that was given up.
        if self.drive.change_tables(|tables: &mut Tables| tables.end_claim(&self.extent)) {
            self.drive.wakeup.notice();
        }
    }
}

#[derive(Debug)]
pub(crate) enum Work {
    Put(NewShard),
    /// Compaction's copy of the record numbered `from`; void if that is no longer the shard's.
    Move {
        new: NewShard,
        from: u64,
    },
    Delete(Vec<ShardId>),
    /// Those that are still the copies with these record numbers.
    DeleteCopies(Vec<(ShardId, u64)>),
    /// Flushes pieces that have no record yet, so that their commit finds little left in the device's cache.
    Flush(SegmentId),
}

impl Work {
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        let (one, ids, copies) = match self {
            Self::Put(new) | Self::Move { new, .. } => (Some(new.header.shard), &[][..], &[][..]),
            Self::Delete(shards) => (None, &shards[..], &[][..]),
            Self::DeleteCopies(copies) => (None, &[][..], &copies[..]),
            Self::Flush(_) => (None, &[][..], &[][..]),
        };
        one.into_iter().chain(ids.iter().copied()).chain(copies.iter().map(|(shard, _)| *shard))
    }
}

/// The reply channel of a job; the caller may be gone.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) to: oneshot::Sender<Result<(), StoreError>>,
    /// Memory of the job, given back with the answer.
    pub(crate) memory: Option<Reservation>,
}

impl Answer {
    pub(crate) fn send(self, outcome: Result<(), StoreError>) {
        drop(self.memory);
        let _ = self.to.send(outcome);
    }
}

#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) work: Work,
    pub(crate) answer: Answer,
}

impl Job {
    /// Bytes that are written for it at most.
    fn len(&self) -> u64 {
        match &self.work {
            Work::Put(new) | Work::Move { new, .. } => new.len(),
            Work::Delete(shards) => (shards.len() * RecordHeader::LEN) as u64,
            Work::DeleteCopies(copies) => (copies.len() * RecordHeader::LEN) as u64,
            Work::Flush(_) => 0,
        }
    }
}

#[derive(Debug, Default)]
struct Waiting {
    jobs: VecDeque<Job>,
    closed: bool,
}

/// Bounded by the memory that jobs reserve before they are pushed.
#[derive(Debug)]
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl Queue {
    pub(crate) fn new() -> Self {
        Self { waiting: Mutex::new(Waiting::default()), changed: Condvar::new() }
    }

    /// `Closed` once the store is; the job is dropped then.
    pub(crate) fn push(
        &self,
        work: Work,
        memory: Option<Reservation>,
    ) -> Result<oneshot::Receiver<Result<(), StoreError>>, StoreError> {
        let (to, outcome) = oneshot::channel();
        let mut waiting = locked(&self.waiting);
        if waiting.closed {
            drop(waiting);
            return Err(StoreError::Closed);
        }
        waiting.jobs.push_back(Job { work, answer: Answer { to, memory } });
        drop(waiting);
        self.changed.notify_one();
        Ok(outcome)
    }

    /// All that waits, up to `max` bytes and at least one job. Blocks; `None` once closed and empty.
    pub(crate) fn take(&self, max: u64) -> Option<Vec<Job>> {
        let mut waiting = locked(&self.waiting);
        while waiting.jobs.is_empty() {
            if waiting.closed {
                return None;
            }
            waiting = wait(&self.changed, &self.waiting, waiting);
        }
        let mut bytes = 0;
        let mut taken = Vec::with_capacity(waiting.jobs.len());
        while let Some(job) = waiting.jobs.front() {
            bytes += job.len();
            if bytes > max && !taken.is_empty() {
                break;
            }
            taken.extend(waiting.jobs.pop_front());
        }
        Some(taken)
    }

    pub(crate) fn len(&self) -> usize {
        locked(&self.waiting).jobs.len()
    }

    /// Refuses what waits and what comes: nobody takes it any more.
    pub(crate) fn abandon(&self) {
        self.close();
        let waiting = std::mem::take(&mut locked(&self.waiting).jobs);
        for job in waiting {
            job.answer.send(Err(StoreError::Closed));
        }
    }

    /// What waits is still done; nothing more is taken.
    pub(crate) fn close(&self) {
        locked(&self.waiting).closed = true;
        self.changed.notify_all();
    }
}

/// A record of a shard, its payload and claims still to be given.
pub(crate) fn new_shard(
    drive: &Drive,
    kind: RecordKind,
    payload_len: u64,
    body: &Body,
) -> Result<NewShard, StoreError> {
    let encoded = body.encode().ok_or(StoreError::TooLarge)?;
    if width::file(encoded.len()) > drive.body_max() {
        return Err(StoreError::TooLarge);
    }
    let too_large = |_| StoreError::TooLarge;
    let header = RecordHeader {
        kind,
        shard: body.meta.id,
        payload_len,
        body_len: u32::try_from(encoded.len()).map_err(too_large)?,
        units: u32::try_from(body.units.len()).map_err(too_large)?,
        epoch: Epoch(0),
    };
    let extents = body.extents.clone().into_boxed_slice();
    Ok(NewShard {
        header,
        body: encoded,
        payload: Vec::new(),
        extents,
        piece: Vec::new(),
        claims: Vec::new(),
    })
}
