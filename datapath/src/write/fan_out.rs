//! One chunk on its way to k+m drives.
//!
//! Owns the chunk's slot streams: opens them (with handoff), gives each row's units to all of them, and ends them at
//! the quorum's word. Does not know bodies, digests or commits.
//!
//! A slot whose drive fails is replaced by another drive as long as all units sent so far are kept (the first
//! `replay_rows`), and is missing afterwards: its units are gone. Where racks or zones are the failure domain, no
//! slot is left out if the loss of one domain would then make the chunk unreadable, unless no drive can take it.

mod waiting;

use self::waiting::split;
use super::{
    blob::ChunkContext,
    place::{Placement, Refused, shortage},
    quorum::SlotProgress,
    slot_stream::{SlotEnd, SlotStream},
    target::Writer,
};
use crate::{
    planted::{Plant, planted},
    shard_io::{ShardError, ShardSink, Unit},
    store::Core,
    upkeep::throttle::OperationKind,
};
use ashlar_runtime::{ClockExt, request};
use ashlar_types::{Chunk, ChunkId, DriveId, ObjectError, ProfileId, ShardId, ShardMeta, SlotIndex};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{sync::Arc, time::Duration};

/// Between two checks of whether a drive that is waited for is still up.
const OPEN_LOOK: Duration = Duration::from_millis(500);
/// Before a chunk tries again to get a place on a busy drive.
const BUSY_PAUSE_MIN: Duration = Duration::from_millis(20);
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Placements tried while the map changes under a chunk.
const PLACEMENTS_MAX: u32 = 5;
/// Pause for a newer map to arrive after a drive said that ours is old.
const MAP_PAUSE: Duration = Duration::from_millis(100);
/// Drives tried for one slot, so that a sick cluster does not keep a request busy.
const HANDOFFS_MAX: u32 = 4;
/// The smallest upload budget, in rows, that allows long writes. They keep 32 rows, so two uploads take a quarter of it.
const LONG_WRITES_FROM_ROWS: u64 = 256;

/// A slot that is still being written after its chunk was settled without it.
pub(crate) struct LateSlot {
    pub(crate) shard: ShardId,
    pub(crate) stream: SlotStream,
}

pub(crate) struct FanOut {
    core: Arc<Core>,
    meta: ShardMeta,
    profile_id: ProfileId,
    has_client: bool,
    is_short: bool,
    replay_rows: usize,
    placement: Placement,
    slots: Vec<Slot>,
    quorum: usize,
    /// Units of the rows sent so far, by row; `None` when there were too many to keep.
    kept: Option<Vec<Vec<Unit>>>,
    /// Where a shard may be, now or after a commit that is under way.
    touched: Vec<(DriveId, ShardId)>,
}

struct Slot {
    index: SlotIndex,
    stream: Option<SlotStream>,
    /// Time that rows waited for room here.
    blocked: Duration,
    handoffs: u32,
}

/// Why the slots of a chunk were not opened.
enum NotOpened {
    /// The drive said that the placement group has changed.
    Superseded(DriveId),
    /// A sound drive has no room at this moment.
    Busy,
}

type Opened = (usize, DriveId, Result<Box<dyn ShardSink>, ShardError>);

impl FanOut {
    /// Opens as many of the k+m streams as there are drives for, at least a quorum of them.
    pub(crate) async fn open(
        core: &Arc<Core>,
        context: &ChunkContext,
        refused: &mut Refused,
    ) -> Result<Self, ObjectError> {
        let (started, mut busy_pause, mut placements) = (core.now(), BUSY_PAUSE_MIN, 0);
        loop {
            let placement = Placement::choose(core, context.profile_id, context.target.writer, refused)?;
            let mut fan_out = Self::new(core, context, placement);
            let wanted =
                (0..fan_out.slots.len()).map(|slot| (slot, fan_out.placement.drives[slot])).collect();
            match fan_out.open_slots(wanted, refused).await {
                Ok(()) if fan_out.streaming() < fan_out.quorum => {
                    return Err(shortage(core, context.profile_id, refused));
                }
                Ok(()) => return Ok(fan_out),
                Err(NotOpened::Busy) => {
                    // The places on other drives are given back first: two chunks that each hold what the other waits
                    // for would wait for ever.
                    drop(fan_out);
                    if core.now().saturating_sub(started) >= core.settings.turn_deadline {
                        return Err(ObjectError::SlowDown("timed out waiting for a busy drive"));
                    }
                    let _timer = request::timer(request::Wait::Queue);
                    core.env.clock.sleep(busy_pause).await;
                    busy_pause = (busy_pause * 2).min(BUSY_PAUSE_MAX);
                }
                Err(NotOpened::Superseded(drive)) => {
                    placements += 1;
                    if placements == PLACEMENTS_MAX {
                        return Err(ObjectError::Unavailable("placement is changing"));
                    }
                    if fan_out.placement.is_superseded(core) {
                        continue;
                    }
                    core.env.clock.sleep(MAP_PAUSE).await;
                    if placements > 1 && !fan_out.placement.is_superseded(core) {
                        // No newer map: the drive is missing from its node.
                        refused.insert(drive, ShardError::NotMine);
                    }
                }
            }
        }
    }

    fn new(core: &Arc<Core>, context: &ChunkContext, placement: Placement) -> Self {
        let meta = context.shard_meta(placement.pg, placement.interval);
        let slots = (0..context.profile.slots())
            .map(|slot| Slot { index: SlotIndex(slot), stream: None, blocked: Duration::ZERO, handoffs: 0 })
            .collect();
        Self {
            core: Arc::clone(core),
            meta,
            profile_id: context.profile_id,
            has_client: context.target.writer == Writer::Client,
            is_short: context.is_short,
            replay_rows: context.replay_rows,
            placement,
            slots,
            quorum: if planted(Plant::AckAtK) {
                usize::from(context.profile.k())
            } else {
                usize::from(context.profile.ack_quorum())
            },
            kept: Some(Vec::new()),
            touched: Vec::new(),
        }
    }

    fn streaming(&self) -> usize {
        self.slots.iter().filter(|slot| slot.stream.is_some()).count()
    }

    /// By slot.
    fn drives(&self) -> Vec<Option<DriveId>> {
        self.slots.iter().map(|slot| slot.stream.as_ref().map(|stream| stream.drive)).collect()
    }

    fn chunk(&self) -> ChunkId {
        self.meta.id.chunk
    }

    /// Opens these slots, each at the drive given or at another one.
    async fn open_slots(
        &mut self,
        wanted: Vec<(usize, Option<DriveId>)>,
        refused: &mut Refused,
    ) -> Result<(), NotOpened> {
        let mut opening = FuturesUnordered::new();
        for (slot, drive) in wanted {
            if let Some(drive) = drive.or_else(|| self.handoff(slot, refused)) {
                opening.push(self.open_slot(slot, drive));
            }
        }
        while let (began, Some((slot, drive, result))) = (self.core.now(), opening.next().await) {
            request::waited_for(Some(drive), began);
            let own = self.placement.drives[slot] == Some(drive);
            match result {
                Ok(sink) => self.started(slot, drive, sink),
                Err(ShardError::StaleInterval { .. } | ShardError::NotMine) if own => {
                    return Err(NotOpened::Superseded(drive));
                }
                Err(ShardError::Busy) => return Err(NotOpened::Busy),
                Err(error) => {
                    tracing::warn!(%drive, chunk = %self.chunk(), %error, "a drive refused a shard");
                    refused.insert(drive, error);
                    if let Some(drive) = self.handoff(slot, refused) {
                        opening.push(self.open_slot(slot, drive));
                    }
                }
            }
        }
        Ok(())
    }

    fn handoff(&mut self, slot: usize, refused: &Refused) -> Option<DriveId> {
        if self.slots[slot].handoffs == HANDOFFS_MAX {
            return None;
        }
        let drive = self.placement.handoff(&self.core, slot, refused)?;
        self.slots[slot].handoffs += 1;
        self.core.metrics.handoffs.increment(1);
        Some(drive)
    }

    fn open_slot(&self, slot: usize, drive: DriveId) -> impl Future<Output = Opened> + Send + use<> {
        let core = Arc::clone(&self.core);
        let mut meta = self.meta.clone();
        meta.id.slot = self.slots[slot].index;
        let is_short = self.is_short;
        async move { (slot, drive, open_in_time(&core, drive, meta, is_short).await) }
    }

    fn started(&mut self, slot: usize, drive: DriveId, sink: Box<dyn ShardSink>) {
        let settings = &self.core.settings;
        // The units of a replay are there at once, so the queue takes them all.
        let queue = settings.queue_units.max(self.replay_rows);
        let index = self.slots[slot].index;
        self.touched.push((drive, ShardId { chunk: self.chunk(), slot: index }));
        let copies = self.core.writing.was_slow(drive).then(|| settings.memory.gathering.clone());
        let (tasks, profile, rows) = (&self.core.env.tasks, self.meta.profile, &settings.memory.writes);
        let row_bytes = u64::from(profile.slots()) * u64::from(profile.stripe_unit());
        let rows =
            (copies.is_none() && rows.limit() >= LONG_WRITES_FROM_ROWS * row_bytes).then(|| rows.clone());
        self.slots[slot].stream = Some(SlotStream::start(tasks, drive, sink, queue, rows, copies));
    }

    /// Gives each slot its unit of the next row, in order. Returns when all have taken theirs, but for those that
    /// failed or were left behind. An error ends the chunk: too few are left.
    pub(crate) async fn send(&mut self, units: Vec<Unit>, refused: &mut Refused) -> Result<(), ObjectError> {
        match &mut self.kept {
            Some(rows) if rows.len() < self.replay_rows => rows.push(units.clone()),
            Some(_) => self.let_go(refused).await?,
            None => {}
        }
        let lost = self.all_slots(Step::Send(units), refused).await?;
        self.replace(lost, refused).await;
        self.check_quorum(refused)
    }

    /// Frees the rows that are kept, after every drive has shown that it takes units: one that cannot is replaced
    /// while that is possible.
    async fn let_go(&mut self, refused: &mut Refused) -> Result<(), ObjectError> {
        loop {
            let lost = self.all_slots(Step::Prove, refused).await?;
            if lost.is_empty() {
                break;
            }
            // Bounded, because a slot is handed off only so many times.
            self.replace(lost, refused).await;
            self.check_quorum(refused)?;
        }
        self.kept = None;
        Ok(())
    }

    /// Nothing more may come for a while: drives write what they have gathered, and no row is kept for a replay.
    pub(crate) async fn rest(&mut self, refused: &mut Refused) -> Result<(), ObjectError> {
        if self.kept.is_some() {
            self.let_go(refused).await?;
        }
        self.slots.iter().filter_map(|slot| slot.stream.as_ref()).for_each(SlotStream::rest);
        Ok(())
    }

    fn check_quorum(&self, refused: &Refused) -> Result<(), ObjectError> {
        if self.streaming() >= self.quorum {
            return Ok(());
        }
        // Without the kept rows, drives that this write has not tried cannot help.
        let full = refused.values().filter(|error| **error == ShardError::Full).count();
        if self.kept.is_none() && self.streaming() + full < self.quorum {
            return Err(ObjectError::TooFewDrives);
        }
        Err(shortage(&self.core, self.profile_id, refused))
    }

    /// Takes slots out, and opens them elsewhere if the units they got are still there.
    async fn replace(&mut self, lost: Vec<(usize, Loss)>, refused: &mut Refused) {
        let mut again = Vec::new();
        for (position, loss) in lost {
            let Some(mut stream) = self.slots[position].stream.take() else { continue };
            stream.cancel();
            let error = match loss {
                Loss::Failed => match self.core.env.clock.timeout(MAP_PAUSE, stream.end()).await {
                    Ok(SlotEnd::Failed(error)) => error,
                    Ok(SlotEnd::Committed | SlotEnd::Cancelled) | Err(_) => ShardError::Unreachable,
                },
                Loss::Slow => {
                    self.core.writing.left_behind(stream.drive, self.core.now());
                    ShardError::Busy
                }
            };
            tracing::warn!(drive = %stream.drive, chunk = %self.chunk(), %error, "a shard write failed");
            refused.insert(stream.drive, error);
            again.push((position, None));
        }
        if self.kept.is_none() || again.is_empty() {
            return;
        }
        let positions: Vec<usize> = again.iter().map(|(position, _)| *position).collect();
        // Only own drives supersede a placement, and these are asked no more.
        let _ = self.open_slots(again, refused).await;
        for position in positions {
            self.replay(position).await;
        }
    }

    /// Sends the kept rows again. Does not wait: the queue of a new stream has room for them.
    async fn replay(&mut self, position: usize) {
        let Some(rows) = &self.kept else { return };
        let Some(stream) = &self.slots[position].stream else { return };
        for row in rows {
            if !stream.send(row[position].clone()).await {
                self.slots[position].stream = None;
                return;
            }
        }
    }

    /// Flushes all slots and waits as the quorum rules require. Returns the chunk with its durable slots, and
    /// the slots still being written. `None`: a short put failed. Afterwards only `touched` may be called.
    pub(crate) async fn finish(
        &mut self,
        refused: &mut Refused,
    ) -> Result<Option<(Chunk, Vec<LateSlot>)>, ObjectError> {
        let started = self.core.now();
        let mut progress: Vec<SlotProgress> = self.slots.iter().map(SlotProgress::of).collect();
        let mut waited_since = started;
        loop {
            self.flush(waited_since, &mut progress, refused).await?;
            // A drive that failed its flush is replaced like one that failed before, if its units are there.
            let failed: Vec<(usize, Loss)> = progress
                .iter()
                .enumerate()
                .filter(|(position, progress)| {
                    **progress == SlotProgress::Lost && self.slots[*position].stream.is_some()
                })
                .map(|(position, _)| (position, Loss::Failed))
                .collect();
            if self.is_short && !failed.is_empty() {
                return Ok(None);
            }
            let replaceable = self.kept.is_some() && !failed.is_empty();
            let positions: Vec<usize> = failed.iter().map(|(position, _)| *position).collect();
            if !replaceable {
                break;
            }
            self.replace(failed, refused).await;
            // Otherwise a replacement that the chunk cannot do without would lag from the start, and be replaced too.
            if self.meta.profile.domain.is_labelled() {
                waited_since = self.core.now();
            }
            for position in positions {
                if self.slots[position].stream.is_some() {
                    progress[position] = SlotProgress::Waiting(Duration::ZERO);
                }
            }
        }
        if self.has_client {
            self.core.felt(OperationKind::Flush, started);
        }
        let now = self.core.now();
        for (slot, progress) in self.slots.iter().zip(&progress) {
            if let (Some(stream), SlotProgress::Done(after) | SlotProgress::Waiting(after)) =
                (&slot.stream, progress)
            {
                self.core.writing.felt(stream.drive, *after, now);
            }
        }
        let done = progress.iter().filter(|progress| matches!(progress, SlotProgress::Done(_))).count();
        if done < self.quorum {
            return Err(shortage(&self.core, self.profile_id, refused));
        }
        if done < progress.len() {
            let is_late = |position: &usize| matches!(progress[*position], SlotProgress::Waiting(_));
            let late: Vec<usize> = (0..progress.len()).filter(is_late).collect();
            if self.placement.is_exposed(&self.core, &split(&self.drives(), &progress, &late).0, refused) {
                return Err(ObjectError::SlowDown("a drive failed during the upload"));
            }
        }
        Ok(Some(self.settle(&progress)))
    }

    fn settle(&mut self, progress: &[SlotProgress]) -> (Chunk, Vec<LateSlot>) {
        let (mut slots, mut late) = (Vec::with_capacity(progress.len()), Vec::new());
        let chunk = self.chunk();
        for (slot, progress) in self.slots.iter_mut().zip(progress) {
            let stream = slot.stream.take();
            match (progress, stream) {
                (SlotProgress::Done(_), Some(stream)) => slots.push(Some(stream.drive)),
                (SlotProgress::Waiting(_), Some(stream)) => {
                    self.core.metrics.stragglers.increment(1);
                    self.core.writing.left_behind(stream.drive, self.core.now());
                    late.push(LateSlot { shard: ShardId { chunk, slot: slot.index }, stream });
                    slots.push(None);
                }
                (SlotProgress::Done(_) | SlotProgress::Waiting(_) | SlotProgress::Lost, _) => {
                    slots.push(None)
                }
            }
        }
        self.kept = None;
        (Chunk { pg: self.placement.pg, interval: self.placement.interval, slots }, late)
    }

    /// The chunk as far as it was written, for what has to clean up after it.
    pub(crate) fn unfinished(&self) -> Chunk {
        Chunk {
            pg: self.placement.pg,
            interval: self.placement.interval,
            slots: vec![None; self.slots.len()],
        }
    }

    /// Drives that may hold a shard of this chunk.
    pub(crate) fn touched(&self) -> &[(DriveId, ShardId)] {
        &self.touched
    }

    /// The streams that are still open.
    pub(crate) fn streams(&mut self) -> impl Iterator<Item = SlotStream> + '_ {
        self.slots.iter_mut().filter_map(|slot| slot.stream.take())
    }
}

/// Waits for a drive that may be busy, but not for one that is found to be down meanwhile.
async fn open_in_time(
    core: &Core,
    drive: DriveId,
    meta: ShardMeta,
    is_short: bool,
) -> Result<Box<dyn ShardSink>, ShardError> {
    let mut opening =
        if is_short { core.shards.put_short(drive, meta) } else { core.shards.put(drive, meta) };
    let started = core.now();
    loop {
        if let Ok(opened) = core.env.clock.timeout(OPEN_LOOK, &mut opening).await {
            return opened;
        }
        let waited = core.now().saturating_sub(started);
        if waited >= core.settings.open_deadline || !core.shards.takes_shards(drive) {
            return Err(ShardError::Unreachable);
        }
    }
}

/// What all slots do together.
enum Step {
    /// Each takes its unit of a row.
    Send(Vec<Unit>),
    /// Each has its drive take the first unit.
    Prove,
}

#[derive(Clone, Copy)]
enum Loss {
    Failed,
    Slow,
}

impl SlotProgress {
    fn of(slot: &Slot) -> Self {
        if slot.stream.is_some() { Self::Waiting(Duration::ZERO) } else { Self::Lost }
    }

    fn wait_for(&mut self, time: Duration) {
        if let Self::Waiting(so_far) = self {
            *so_far = time;
        }
    }
}
