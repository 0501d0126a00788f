//! Consecutive units of one shard that were requested together, and the memory that they arrive in.
//!
//! Units of another node arrive whether or not anybody reads them. So a span is only as long as the memory that could be
//! reserved for it, and short enough to arrive whole: a read that pauses keeps no drive, node or connection waiting.
//! That memory is never waited for. Without it a span is one unit, for which its row has memory.

use crate::{
    shard_io::{ShardError, ShardSource, Unit},
    store::Core,
};
use ashlar_runtime::{Reservation, TaskHandle};
use ashlar_types::{DriveId, ShardId};
use std::{ops::Range, sync::Arc};
use tokio::sync::oneshot;

/// Half of the window of a stream between nodes. A longer span saves few calls.
const SPAN_BYTES_MAX: u64 = 1 << 20;
/// A span takes at most this fraction of the free memory: with many reads all spans get shorter, and rows still find room.
const FREE_MEMORY_DIVISOR: u64 = 16;

/// What a read still wants of one shard.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) shard: ShardId,
    pub(super) end_unit: u32,
    pub(super) unit_bytes: u64,
    pub(super) reach: Reach,
}

/// How many units are requested at a time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reach {
    /// Those of so many rows, as far as there is memory.
    Rows(u64),
    /// The same, but nothing is requested ahead: no node works for the read while it pauses.
    Paced(u64),
    /// All that are wanted: they are few, and the caller has memory for them.
    All,
}

struct Span {
    units: Range<u32>,
    _memory: Option<Reservation>,
}

impl Span {
    fn reserve(core: &Core, wanted: Wanted, first: u32) -> Self {
        let left = wanted.end_unit.saturating_sub(first).max(1);
        let (Reach::Rows(rows) | Reach::Paced(rows)) = wanted.reach else {
            return Self { units: first..first + left, _memory: None };
        };
        let budget = &core.settings.memory.reads;
        let room = SPAN_BYTES_MAX.min(budget.available() / FREE_MEMORY_DIVISOR) / wanted.unit_bytes;
        let count = u32::try_from(room.min(rows)).map_or(left, |count| count.min(left));
        let memory =
            (count > 1).then(|| budget.try_reserve(u64::from(count) * wanted.unit_bytes).ok()).flatten();
        let count = if memory.is_some() { count } else { 1 };
        Self { units: first..first + count, _memory: memory }
    }
}

/// The span after the current one, requested early so that the read does not wait for the network or the drive.
struct Following {
    span: Span,
    source: oneshot::Receiver<Result<Box<dyn ShardSource>, ShardError>>,
    _task: TaskHandle,
}

/// Units of a shard on one drive, span after span. Dropping it cancels the requests and returns their memory.
pub(super) struct Spans {
    drive: DriveId,
    /// `None` until the first span is taken, if that was requested early.
    source: Option<Box<dyn ShardSource>>,
    /// Its range begins at the next unit.
    current: Span,
    following: Option<Following>,
}

impl Spans {
    pub(super) async fn open(
        core: &Core,
        drive: DriveId,
        wanted: Wanted,
        first_unit: u32,
    ) -> Result<Self, ShardError> {
        let current = Span::reserve(core, wanted, first_unit);
        let source = core.shards.get(drive, wanted.shard, current.units.clone()).await?;
        Ok(Self { drive, source: Some(source), current, following: None })
    }

    /// Requests the first span without waiting for it, if there is memory.
    pub(super) fn early(core: &Core, drive: DriveId, wanted: Wanted, first_unit: u32) -> Option<Self> {
        let current = Span { units: first_unit..first_unit, _memory: None };
        let spans = Self { drive, source: None, current, following: None };
        Some(Self { following: Some(spans.request_following(core, wanted)?), ..spans })
    }

    pub(super) fn next_unit(&self) -> u32 {
        self.current.units.start
    }

    /// See [`ShardSource::verifies`].
    pub(super) fn verifies(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.verifies())
    }

    /// `None` if the shard ends early. Not cancel-safe.
    pub(super) async fn next(&mut self, core: &Core, wanted: Wanted) -> Result<Option<Unit>, ShardError> {
        if self.current.units.is_empty() {
            match self.following.take() {
                Some(following) => {
                    self.current = following.span;
                    self.source = Some(following.source.await.unwrap_or(Err(ShardError::Unreachable))?);
                }
                None => *self = Self::open(core, self.drive, wanted, self.next_unit()).await?,
            }
        }

        if self.following.is_none() && self.current.units.end < wanted.end_unit {
            self.following = self.request_following(core, wanted);
        }
        self.current.units.start += 1;
        self.source.as_mut().expect("the current span has a source").next().await
    }

    fn request_following(&self, core: &Core, wanted: Wanted) -> Option<Following> {
        if matches!(wanted.reach, Reach::Paced(_)) {
            return None;
        }
        let span = Span::reserve(core, wanted, self.current.units.end);
        if span.units.len() == 1 {
            return None;
        }
        let (opened, source) = oneshot::channel();
        let (shards, drive, units) = (Arc::clone(&core.shards), self.drive, span.units.clone());
        let task = core.env.tasks.spawn("shard-span", async move {
            // The read may have ended.
            let _ = opened.send(shards.get(drive, wanted.shard, units).await);
        });
        Some(Following { span, source, _task: task })
    }
}
