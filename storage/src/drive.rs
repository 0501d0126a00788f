//! One open drive: what its workers share.
//!
//! Owns the tables, the failure state and the accounting of space. Threads are started by `store`; without them it
//! is a drive opened offline.
//! Invariant: after the first failed write or flush `check` fails for good, and nothing is acknowledged.

use crate::{
    answers::{DriveUsage, RecoveryReport},
    error::{DriveFailure, FileOperation, Severity, StoreError, lacks_descriptors, severity},
    format::{BLOCK, DriveIdentity, Epoch, FORMAT_VERSION_RUNS, SegmentHeader, SegmentId, SegmentKind},
    handles::Handle,
    index::RunFiles,
    layout::Layout,
    long_reads::LongReads,
    metrics::DriveMetrics,
    planted::{Plant, planted},
    recent_reads::RecentReads,
    segment_file::{Opener, SegmentFile},
    sync::{
        Arc, Mutex, RwLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
        locked, unpoisoned,
    },
    tables::{Fill, Segment, Tables, Use},
    wakeup::Wakeup,
    width,
};
use ashlar_runtime::{AlignedBuf, BufPool, Clock, OpenMode, Rng, RngExt};
use ashlar_types::{
    ShardId,
    limits::{GIB, KIB, MIB},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    io,
    sync::OnceLock,
};

/// New shards are refused when this share of the capacity is used: what is left keeps compaction cheap.
const WATERMARK_PERCENT: u64 = 95;
const ARCHIVE_PERCENT: u64 = 2;
/// Whole segments that new shards never use: one for the log, so that deletes still work, and two for data
/// that compaction moves, so that deleted space can be reclaimed.
const RESERVED_SEGMENTS: u64 = LOG_RESERVE + 2;
pub(crate) const LOG_RESERVE: u64 = 1;
/// Shards of at most this payload travel in the log.
const SMALL_MAX: u64 = 128 * KIB;
/// Memory of finished reads that is kept for the next.
const BUFFERS_IDLE: usize = 4 << 20;
/// Bytes of one write of a large shard: the writes of a few shards together fill a device.
const PIECE_MAX: u64 = 256 * KIB;
/// Bytes of one write for a writer with memory to spare. Each write costs several thread switches.
const LONG_PIECE_MAX: u64 = MIB;
/// Bytes of one batch, apart from the record that crosses it.
const BATCH_MAX: u64 = 4 * MIB;

/// What the checkpoints on the drive say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    /// Of the newer superblock.
    pub(crate) version: u32,
    pub(crate) generation: u64,
    /// The newest that is whole; 0 if there is none.
    pub(crate) newest: u64,
    /// Number of the record from which the newest, and the one before it, read the log on.
    pub(crate) newest_from: u64,
    pub(crate) older_from: u64,
    /// Bytes of the newest.
    pub(crate) bytes: u64,
    /// The runs that the newest, and the one before it, list; `None` if it holds the entries itself.
    pub(crate) newest_runs: Option<Vec<u64>>,
    pub(crate) older_runs: Option<Vec<u64>>,
    /// Shards in the runs.
    pub(crate) shards: u64,
}

pub(crate) struct Drive {
    pub(crate) opener: Arc<Opener>,
    pub(crate) layout: Layout,
    pub(crate) identity: DriveIdentity,
    pub(crate) segment_bytes: u64,
    pub(crate) capacity: u64,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) tables: RwLock<Tables>,
    pub(crate) run_files: RunFiles,
    /// Memory for the index besides its summaries.
    pub(crate) index_bytes: u64,
    /// Checkpoints write runs: the drive has format version 3, or gets it with the next one.
    pub(crate) writes_runs: AtomicBool,
    pub(crate) checkpoints: Mutex<Checkpoints>,
    /// Log bytes since the newest checkpoint.
    pub(crate) log_bytes: AtomicU64,
    /// Written to extents since one of them was last flushed.
    pub(crate) unflushed_bytes: AtomicU64,
    pub(crate) metrics: DriveMetrics,
    pub(crate) report: RecoveryReport,
    /// What its device has left for new shards, as far as anybody has looked.
    pub(crate) left: AtomicU64,
    /// Bytes that others than shards take of the capacity.
    pub(crate) kept: AtomicU64,
    /// How often a new shard was refused for lack of space.
    pub(crate) refusals: AtomicU64,
    pub(crate) wakeup: Arc<Wakeup>,
    /// Set when the store closes: long work ends early.
    pub(crate) stopping: AtomicBool,
    /// One checkpoint is written at a time.
    pub(crate) checkpointing: Mutex<()>,
    /// One segment is prepared at a time.
    preparing: Mutex<()>,
    /// One extent segment is opened at a time.
    pub(crate) opening_extents: Mutex<()>,
    /// For what is read: new memory would be cleared first.
    pub(crate) buffers: BufPool,
    pub(crate) long_reads: LongReads,
    pub(crate) recent_reads: RecentReads,
    /// Shards whose record did not verify since the drive was opened, with the number of that record.
    pub(crate) undescribed: Mutex<BTreeSet<(ShardId, u64)>>,
    failure: OnceLock<DriveFailure>,
    lock: Mutex<Option<Box<dyn Debug + Send + Sync>>>,
}

impl Debug for Drive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Drive")
            .field("dir", &self.layout.root())
            .field("identity", &self.identity)
            .field("failure", &self.failure)
            .finish_non_exhaustive()
    }
}

/// Everything that a drive is made of when it is opened.
pub(crate) struct Parts {
    pub(crate) opener: Arc<Opener>,
    pub(crate) layout: Layout,
    pub(crate) identity: DriveIdentity,
    pub(crate) segment_bytes: u64,
    pub(crate) capacity: u64,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) tables: Tables,
    pub(crate) run_files: RunFiles,
    pub(crate) index_bytes: u64,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) report: RecoveryReport,
    pub(crate) lock: Box<dyn Debug + Send + Sync>,
}

/// Who asks for an empty segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// New shards, which leave the reserve alone.
    NewShards,
    /// Compaction, which leaves a segment for the log.
    MovedExtents,
    /// The records of deletes and moves, which give space back in the end.
    Reclaiming,
}

impl Drive {
    pub(crate) fn new(mut parts: Parts) -> Self {
        // No pass has seen what is dead now.
        parts.tables.released = parts.tables.segments.values().map(Segment::dead).sum();
        let log_bytes = parts.report.replayed_bytes;
        Self {
            opener: parts.opener,
            layout: parts.layout,
            metrics: DriveMetrics::new(parts.identity.drive),
            identity: parts.identity,
            segment_bytes: parts.segment_bytes,
            capacity: parts.capacity,
            clock: parts.clock,
            rng: parts.rng,
            tables: RwLock::new(parts.tables),
            wakeup: Arc::clone(&parts.run_files.wakeup),
            run_files: parts.run_files,
            index_bytes: parts.index_bytes,
            writes_runs: AtomicBool::new(parts.checkpoints.version >= FORMAT_VERSION_RUNS),
            checkpoints: Mutex::new(parts.checkpoints),
            log_bytes: AtomicU64::new(log_bytes),
            unflushed_bytes: AtomicU64::new(0),
            report: parts.report,
            left: AtomicU64::new(u64::MAX),
            kept: AtomicU64::new(0),
            refusals: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            checkpointing: Mutex::new(()),
            preparing: Mutex::new(()),
            opening_extents: Mutex::new(()),
            buffers: BufPool::new(BUFFERS_IDLE),
            long_reads: LongReads::default(),
            recent_reads: RecentReads::default(),
            undescribed: Mutex::new(BTreeSet::new()),
            failure: OnceLock::new(),
            lock: Mutex::new(Some(parts.lock)),
        }
    }

    pub(crate) fn read_tables<T>(&self, read: impl FnOnce(&Tables) -> T) -> T {
        let tables = unpoisoned(self.tables.read());
        read(&tables)
    }

    pub(crate) fn change_tables<T>(&self, change: impl FnOnce(&mut Tables) -> T) -> T {
        let mut tables = unpoisoned(self.tables.write());
        change(&mut tables)
    }

    /// A change after which the sums over the segments are not what they were.
    pub(crate) fn change_segments<T>(&self, change: impl FnOnce(&mut Tables) -> T) -> T {
        self.change_tables(|tables| {
            let changed = change(tables);
            tables.recount();
            changed
        })
    }

    // Sizes that follow from the segments'.

    pub(crate) fn small_max(&self) -> u64 {
        SMALL_MAX.min(self.segment_bytes / 8)
    }

    pub(crate) fn piece_max(&self) -> u64 {
        PIECE_MAX.min(self.segment_bytes / 4 / BLOCK * BLOCK)
    }

    /// A piece that does not fit its segment leaves the rest of that unused, so small segments have no longer pieces.
    pub(crate) fn long_piece_max(&self) -> u64 {
        LONG_PIECE_MAX.min(self.segment_bytes / 64 / BLOCK * BLOCK).max(self.piece_max())
    }

    pub(crate) fn batch_max(&self) -> u64 {
        BATCH_MAX.min(self.segment_bytes / 4)
    }

    /// The longest description of a shard: it has to fit a log segment beside a full batch.
    pub(crate) fn body_max(&self) -> u64 {
        self.segment_bytes / 2
    }

    // Space.

    fn reserve(&self) -> u64 {
        (self.capacity / 100).min(GIB).max(RESERVED_SEGMENTS * self.segment_bytes)
    }

    /// Bytes that the index takes or will: two checkpoints that are kept and one being written, the runs, and room to
    /// merge them. Checkpoints are counted before there is one, so that a drive holds as much when it is new as later.
    fn index_space(&self, fill: &Fill) -> u64 {
        3 * locked(&self.checkpoints).bytes.max(BLOCK) + self.run_files.bytes() + fill.runs
    }

    /// Segments that may still be made.
    fn unmade(&self, fill: &Fill) -> u64 {
        let taken = fill.allocated.saturating_add(self.index_space(fill)).saturating_add(self.kept());
        self.capacity.saturating_sub(taken) / self.segment_bytes
    }

    /// Segments that may be made for new shards: others may have taken what the capacity promises.
    fn affordable(&self, fill: &Fill) -> u64 {
        self.unmade(fill).min(self.left.load(Ordering::Relaxed) / self.segment_bytes)
    }

    fn kept(&self) -> u64 {
        self.kept.load(Ordering::Relaxed)
    }

    pub(crate) fn free_segments(&self, fill: &Fill) -> u64 {
        self.affordable(fill) + fill.spares
    }

    pub(crate) fn fill(&self) -> Fill {
        self.read_tables(Tables::fill)
    }

    /// Bytes that could still be written, reserve included.
    fn writable(&self, fill: &Fill) -> u64 {
        self.free_segments(fill) * self.segment_bytes + fill.open_room
    }

    /// It is full only because its device is: by its capacity it would take shards.
    pub(crate) fn is_crowded_out(&self) -> bool {
        let fill = self.fill();
        let by_capacity = (self.unmade(&fill) + fill.spares) * self.segment_bytes + fill.open_room;
        self.usage().free == 0 && by_capacity > self.reserve() && fill.used + self.kept() < self.watermark()
    }

    /// Bytes that shards may take.
    fn watermark(&self) -> u64 {
        self.capacity - self.capacity / 100 * (100 - WATERMARK_PERCENT)
    }

    pub(crate) fn usage(&self) -> DriveUsage {
        let (fill, live, shards) =
            self.read_tables(|tables| (tables.fill(), tables.live(), tables.index.len()));
        let used = fill.used.saturating_add(self.kept());
        DriveUsage {
            capacity: self.capacity,
            used,
            free: self
                .watermark()
                .saturating_sub(used)
                .min(self.writable(&fill).saturating_sub(self.reserve())),
            shards,
            live,
            dead: fill.used.saturating_sub(live),
        }
    }

    /// The metadata archive may use a part of the space above the watermark, and one segment of the reserve.
    pub(crate) fn admit_shard(&self, is_archive: bool) -> Result<(), StoreError> {
        let usage = self.usage();
        let has_reserve = || {
            usage.used < self.watermark() + self.capacity / 100 * ARCHIVE_PERCENT
                && self.writable(&self.fill()) > self.reserve() - self.segment_bytes
        };
        if usage.free > 0 || is_archive && has_reserve() { Ok(()) } else { Err(self.refuse_shard()) }
    }

    fn refuse_shard(&self) -> StoreError {
        self.refusals.fetch_add(1, Ordering::Relaxed);
        self.wakeup.notice();
        StoreError::Full
    }

    /// Whether space is so short that compaction should take what it can get: the reserve or the watermark is near.
    pub(crate) fn is_short(&self) -> bool {
        self.usage().free < self.reserve()
    }

    // Segments.

    pub(crate) fn new_epoch(&self) -> Epoch {
        Epoch(self.rng.u64())
    }

    /// An empty segment, open from now on. Makes one if none is ready, for which no more than its header is
    /// written. `Full` if the purpose does not allow another one.
    pub(crate) fn take_segment(
        &self,
        kind: SegmentKind,
        purpose: Purpose,
    ) -> Result<(Arc<SegmentFile>, Epoch), StoreError> {
        if let Some(taken) = self.take_spare(kind, purpose)? {
            return Ok(taken);
        }
        let _one = locked(&self.preparing);
        loop {
            // Somebody else may have prepared one meanwhile.
            if let Some(taken) = self.take_spare(kind, purpose)? {
                return Ok(taken);
            }
            self.prepare(kind)?;
        }
    }

    fn take_spare(
        &self,
        kind: SegmentKind,
        purpose: Purpose,
    ) -> Result<Option<(Arc<SegmentFile>, Epoch)>, StoreError> {
        let epoch = self.new_epoch();
        self.change_segments(|tables| {
            let fill = tables.fill();
            if purpose == Purpose::NewShards && self.free_segments(&fill) < RESERVED_SEGMENTS {
                return Err(self.refuse_shard());
            }
            // The room for a merge of the index is only kept from new shards.
            if purpose == Purpose::MovedExtents
                && self.unmade(&Fill { runs: 0, ..fill }) + fill.spares <= LOG_RESERVE
            {
                return Err(StoreError::Full);
            }
            Ok(tables.take_spare(kind, epoch).map(|file| (file, epoch)))
        })
    }

    /// Makes a spare segment of each kind that needs one soon: nothing is written for it, but its file and
    /// the name are flushed, which takes long while the device is busy.
    pub(crate) fn prepare_ahead(&self) -> Result<(), StoreError> {
        for kind in [SegmentKind::Log, SegmentKind::Extents] {
            let wanted = || self.read_tables(|tables| tables.lacks_spare(kind));
            if wanted() {
                let _one = locked(&self.preparing);
                if wanted() && self.affordable(&self.fill()) > RESERVED_SEGMENTS {
                    self.prepare(kind)?;
                }
            }
        }
        Ok(())
    }

    /// Makes a new segment, with all its space but without writing it.
    fn prepare(&self, kind: SegmentKind) -> Result<(), StoreError> {
        let other = match kind {
            SegmentKind::Log => SegmentKind::Extents,
            SegmentKind::Extents => SegmentKind::Log,
        };
        // The room for a merge is only kept from new shards: deletes and compaction are what makes the index shrink.
        if self.unmade(&Fill { runs: 0, ..self.fill() }) == 0 && !self.give_up_spare(other) {
            return Err(StoreError::Full);
        }
        let id = self.change_tables(|tables| {
            let id = tables.next_segment;
            tables.next_segment = SegmentId(id.0 + 1);
            id
        });
        let path = self.layout.segment(kind, id);
        let file = Arc::new(SegmentFile::new(&self.opener, id, kind, path));
        let epoch = self.new_epoch();
        if let Err((operation, error)) = self.make_file(&file, epoch) {
            // What is left of it is removed now or, failing that, when the drive is opened again.
            let _ = self.opener.disk().unlink(&file.path);
            return Err(self.write_error(operation, None, error));
        }
        let segment = Segment {
            file,
            kind,
            epoch,
            using: Use::Spare,
            written: BLOCK,
            live: 0,
            pending: BTreeMap::new(),
            pending_bytes: 0,
            is_punching: false,
            end_record: u64::MAX,
            allocated: self.segment_bytes,
            sealed_durably: false,
            searched_dead: 0,
            dead_before: 0,
            stuck: false,
        };
        self.change_segments(|tables| tables.segments.insert(id, segment));
        Ok(())
    }

    fn make_file(&self, segment: &SegmentFile, epoch: Epoch) -> Result<(), (FileOperation, io::Error)> {
        let disk = self.opener.disk();
        let file =
            disk.open(&segment.path, OpenMode::CreateNew).map_err(|error| (FileOperation::Create, error))?;
        file.allocate(self.segment_bytes).map_err(|error| (FileOperation::Allocate, error))?;
        let _writer = self.write_header(segment, epoch, 0, 0)?;
        segment.sync()?;
        if planted(Plant::NoDirectorySync) {
            return Ok(());
        }
        disk.sync_dir(&self.layout.segments(segment.kind))
            .map_err(|error| (FileOperation::FlushDirectory, error))
    }

    pub(crate) fn header(
        &self,
        segment: &SegmentFile,
        epoch: Epoch,
        first_record: u64,
        previous: u64,
    ) -> Vec<u8> {
        let header = SegmentHeader {
            kind: segment.kind,
            drive: self.identity.drive,
            id: segment.id,
            epoch,
            first_record,
            previous,
            segment_bytes: self.segment_bytes,
        };
        header.encode()[..].to_vec()
    }

    /// Begins a use of a segment: its header goes ahead of the first bytes. In the log it is flushed before them, among
    /// extents with them. Returns the handle that it was written through.
    pub(crate) fn write_header(
        &self,
        segment: &SegmentFile,
        epoch: Epoch,
        first_record: u64,
        previous: u64,
    ) -> Result<Handle, (FileOperation, io::Error)> {
        let mut block = AlignedBuf::zeroed(width::memory(BLOCK));
        block.copy_from_slice(&self.header(segment, epoch, first_record, previous));
        let writer = segment.direct().map_err(|error| (FileOperation::Open, error))?;
        writer.file.write_all_at(&block, 0).map_err(|error| (FileOperation::Write, error))?;
        Ok(writer)
    }

    /// Unlinks a spare segment of a kind that has no need of it.
    fn give_up_spare(&self, kind: SegmentKind) -> bool {
        let spare = self.read_tables(|tables| {
            let mut segments = tables.segments.values();
            segments
                .find(|segment| segment.kind == kind && segment.using == Use::Spare)
                .map(|segment| segment.file.id)
        });
        spare.is_some_and(|id| self.unlink_segment(id).is_ok())
    }

    /// Forgets a segment and removes its file. A crash may bring the file back: then it holds nothing live and is
    /// removed again.
    pub(crate) fn unlink_segment(&self, id: SegmentId) -> Result<(), StoreError> {
        let Some(segment) = self.change_segments(|tables| tables.segments.remove(&id)) else { return Ok(()) };
        match self.opener.disk().unlink(&segment.file.path) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(self.write_error(FileOperation::Unlink, None, error)),
        }
    }

    // Failure.

    /// Fails if an earlier write did.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |failure| Err(failure.clone().into()))
    }

    pub(crate) fn failure(&self) -> Option<&DriveFailure> {
        self.failure.get()
    }

    /// What a failed change of the drive is to the caller. Anything but lack of space or of descriptors is final.
    pub(crate) fn write_error(
        &self,
        operation: FileOperation,
        shard: Option<ShardId>,
        error: io::Error,
    ) -> StoreError {
        // A flush that failed, for whatever reason, may have lost what was written before. A directory that could not
        // be opened was not flushed at all.
        let has_flushed = operation == FileOperation::Flush
            || (operation == FileOperation::FlushDirectory && !lacks_descriptors(&error));
        if has_flushed {
            return self.fail(operation, shard, error);
        }
        match severity(&error) {
            Severity::NoSpace => StoreError::Full,
            Severity::NoResources => StoreError::Overloaded,
            Severity::Broken => self.fail(operation, shard, error),
        }
    }

    /// Stops all acknowledgements for good.
    pub(crate) fn fail(
        &self,
        operation: FileOperation,
        shard: Option<ShardId>,
        error: io::Error,
    ) -> StoreError {
        let failure = DriveFailure { operation, shard, source: Arc::new(error) };
        if self.failure.set(failure.clone()).is_ok() {
            tracing::error!(
                drive = %self.identity.drive, dir = %self.layout.root().display(), %operation,
                error = %failure.source, "the drive failed and accepts no more writes"
            );
        }
        failure.into()
    }

    /// Frees the directory for others.
    pub(crate) fn unlock(&self) {
        *locked(&self.lock) = None;
    }

    /// Brings the gauges up to date.
    pub(crate) fn measure(&self) {
        let usage = self.usage();
        self.metrics.measure(&usage);
    }
}
