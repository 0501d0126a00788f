//! One open drive as others use it.
//!
//! Owns the threads, the admission of work and the life of the store: open, use, close.
//! Lifecycle: format -> open -> (put, read, delete, list) -> close, or drop, which leaves running work to finish.
//! The lock on the directory is held until the last job ended, so that a drive opened again never meets old writes.

use crate::{
    answers::{DriveUsage, IndexUsage, RecoveryReport, ShardCopy, ShardLocation, UnitRead},
    commit::Committer,
    error::{FileOperation, OpenError, StoreError},
    format::{DriveIdentity, RecordHeader},
    housekeeping::Housekeeper,
    layout::{self, FormatOptions},
    listing,
    open_drive::OpenDrive,
    queue::{Queue, Work},
    reclaim::Reclaimed,
    recovery::{self, Opening},
    scrub::{self, ScrubLimits, ScrubPage},
    segment_file::Access,
    sync::{Arc, Mutex, atomic::Ordering, give_way, locked},
    workers::Workers,
    writer::ShardWriter,
};
use ashlar_runtime::{ByteBudget, Disk, Env};
use ashlar_types::{ShardId, ShardMeta, ShardStat, limits::MIB};
use futures_util::future::try_join_all;
use std::{io, ops::Range, path::Path};
use tokio::sync::{Semaphore, oneshot};

/// Reads that a thread has at hand, so that none waits for work. All others wait in line, where one whose
/// caller went away costs nothing more.
const READS_PER_THREAD: usize = 4;
/// Threads that write pieces of large shards: the depth at which the device sees them.
const PIECE_THREADS: usize = 6;
/// Bytes on their way to the drive: more than it takes in the time of a flush. Others wait in line. There is
/// no limit on open writers: what one has gathered is memory of its sender, and it holds nothing of the
/// drive's while the sender is silent.
const QUEUE_BYTES: u64 = 32 * MIB;
/// Ids that one delete record batch carries at most.
const DELETES_MAX: u64 = 4096;
/// Shards that one job of a read thread looks up, and such jobs of one call at a time: reads get their turn between.
const LOOKUPS_PER_JOB: usize = 16;
const LOOKUP_JOBS: usize = 4;

/// Who looks after checkpoints, compaction and new segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Housekeeping {
    /// A thread of the drive.
    Background,
    /// Nobody, but for `checkpoint` and `reclaim`: what the drive writes then follows from what it is asked alone.
    OnRequest,
}

#[derive(Clone, Debug)]
pub struct DriveOptions {
    /// Bytes to use; the size of the device if not given.
    pub capacity: Option<u64>,
    /// Threads that read: how many reads the device sees at once.
    pub readers: usize,
    /// Segment files that are kept open. More are open only while they are being read or written.
    pub open_files: usize,
    /// Log bytes between two checkpoints: what an opening reads at most, roughly.
    pub checkpoint_bytes: u64,
    /// Memory for the index besides its filters: a quarter caches pages, the rest holds changes.
    pub index_bytes: u64,
    /// Whether the next checkpoint raises the drive to format version 3. See [`DriveStore::upgrade`].
    pub upgrades: bool,
    pub housekeeping: Housekeeping,
}

impl Default for DriveOptions {
    fn default() -> Self {
        Self {
            capacity: None,
            readers: 8,
            open_files: 256,
            checkpoint_bytes: 64 * MIB,
            index_bytes: 16 * MIB,
            upgrades: false,
            housekeeping: Housekeeping::Background,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriveState {
    Ok,
    /// A write or flush failed: the drive refuses both until it is reopened. Reads still work.
    Failed {
        reason: String,
    },
}

/// An open drive. Clones share it.
#[derive(Clone, Debug)]
pub struct DriveStore(Arc<OpenDrive>);

impl DriveStore {
    /// Makes a drive of an absent or empty directory; refuses any other. Blocks.
    pub fn format(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        identity: DriveIdentity,
        options: FormatOptions,
    ) -> Result<(), OpenError> {
        layout::format(disk, dir, identity, options)
    }

    /// Reads the superblock without opening the drive. `Ok(None)` if the directory is absent or empty, or what an
    /// interrupted format left. Blocks.
    pub fn identity(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<DriveIdentity>, OpenError> {
        let superblock = layout::read_superblock(disk.as_ref(), dir)?;
        Ok(superblock.map(|superblock| superblock.identity))
    }

    /// Takes the directory for this process and brings the index up to date with the log. Cancel-safe: the directory
    /// is free again once the work in progress ended.
    #[ashlar_runtime::boxed]
    pub async fn open(
        env: &Env,
        dir: &Path,
        expect: DriveIdentity,
        options: DriveOptions,
    ) -> Result<Self, OpenError> {
        let reads = Workers::new(&env.tasks, "shard-read", options.readers.max(1));
        let opening = Opening {
            disk: Arc::clone(&env.disk),
            clock: Arc::clone(&env.clock),
            rng: Arc::clone(&env.rng),
            dir: dir.to_owned(),
            expect: Some(expect),
            capacity: options.capacity,
            open_files: options.open_files,
            index_bytes: options.index_bytes,
            flush: true,
        };
        let opened = reads.run(move || recovery::open(opening)).map_err(|_| OpenError::Stopped)?;
        let (drive, tail) = opened.await.map_err(|_| OpenError::Stopped)??;
        let drive = Arc::new(drive);
        drive.writes_runs.fetch_or(options.upgrades, Ordering::Relaxed);
        drive.measure();
        let queue = Arc::new(Queue::new());
        let housekeeper = Housekeeper::new(&drive, &queue, options.checkpoint_bytes);
        if options.housekeeping == Housekeeping::Background {
            housekeeper.start(&env.tasks);
        }
        let committer = {
            let (queue, work) = (Arc::clone(&queue), housekeeper.clone());
            let committer = Committer::new(Arc::clone(&drive), tail);
            env.tasks.worker("shard-commit", move || commit_all(committer, &queue, &work))
        };
        Ok(Self(Arc::new(OpenDrive {
            drive,
            queue,
            memory: ByteBudget::new(QUEUE_BYTES),
            writes: Workers::new(&env.tasks, "shard-write", PIECE_THREADS),
            reads,
            reading: Arc::new(Semaphore::new(READS_PER_THREAD * options.readers.max(1))),
            tasks: env.tasks.clone(),
            housekeeper,
            committer: Mutex::new(Some(committer)),
        })))
    }

    /// Begins a shard. One of the same id, if there is any, stays until the commit replaces it. Does not
    /// wait: where the drive is busy, the writer's calls do.
    pub async fn put(&self, meta: ShardMeta) -> Result<ShardWriter, StoreError> {
        self.0.check_open()?;
        self.0.drive.check()?;
        self.0.drive.admit_shard(meta.id.chunk.blob.is_archive())?;
        Ok(ShardWriter::new(Arc::clone(&self.0), meta))
    }

    /// Reads consecutive units, all of them verified. What is in memory is answered without a thread. Cancel-safe.
    pub async fn read(&self, shard: ShardId, units: Range<u32>) -> Result<Vec<UnitRead>, StoreError> {
        self.0.check_open()?;
        if let Some(warm) = self.0.drive.read_units(shard, units.clone(), Access::Warm)? {
            return Ok(warm);
        }
        self.read_on_thread(shard, units, Access::Any).await
    }

    /// Records that these units are about to be read. Returns whether to use [`Self::read_uncached`]: they are many, and
    /// were not read recently.
    pub fn begin_read(&self, shard: ShardId, units: &Range<u32>) -> bool {
        self.0.drive.recent_reads.record(shard, units)
    }

    /// Like [`Self::read`], but a large shard is read past the page cache.
    pub async fn read_uncached(
        &self,
        shard: ShardId,
        units: Range<u32>,
    ) -> Result<Vec<UnitRead>, StoreError> {
        self.read_on_thread(shard, units, Access::Uncached).await
    }

    async fn read_on_thread(
        &self,
        shard: ShardId,
        units: Range<u32>,
        access: Access,
    ) -> Result<Vec<UnitRead>, StoreError> {
        self.0
            .read_job(move |drive| drive.read_units(shard, units, access))
            .await??
            .ok_or(StoreError::NotFound)
    }

    /// Removes shards; those that are not there are skipped. Durable on return. When the future is dropped, or on an
    /// error, each of them may or may not be gone.
    pub async fn delete(&self, shards: Vec<ShardId>) -> Result<(), StoreError> {
        let each = (self.0.drive.batch_max() / RecordHeader::LEN as u64).min(DELETES_MAX);
        let each = usize::try_from(each).expect("bounded");
        let mut waiting = Vec::new();
        for shards in shards.chunks(each) {
            self.0.drive.check()?;
            self.prefetch(shards).await?;
            // Deletes bypass the memory budget: they must work when it is exhausted, and they free space.
            waiting.push(self.0.queue.push(Work::Delete(shards.to_vec()), None)?);
        }
        if waiting.is_empty() {
            return self.0.drive.check();
        }
        for outcome in waiting {
            outcome.await.unwrap_or(Err(StoreError::Closed))?;
        }
        Ok(())
    }

    /// Shards after `after` in the order of their ids. Fewer than `limit` means that there are no more. Shards
    /// whose description does not verify are left out, as if they were missing. Cancel-safe.
    pub async fn list(&self, after: Option<ShardId>, limit: usize) -> Result<Vec<ShardStat>, StoreError> {
        self.0.read_job(move |drive| listing::list(drive, after, limit)).await?
    }

    /// The same with the copy that each of them is, for [`Self::delete_copies`]. Cancel-safe.
    pub async fn copies(
        &self,
        after: Option<ShardId>,
        limit: usize,
    ) -> Result<Vec<(ShardStat, ShardCopy)>, StoreError> {
        self.0.read_job(move |drive| listing::copies(drive, after, limit)).await?
    }

    /// Removes copies of shards, except those that were moved or rewritten since. Durable on return. Returns how many
    /// of the shards are gone.
    #[ashlar_runtime::boxed]
    pub async fn delete_copies(&self, copies: Vec<(ShardId, ShardCopy)>) -> Result<u64, StoreError> {
        let each = (self.0.drive.batch_max() / RecordHeader::LEN as u64).min(DELETES_MAX);
        for copies in copies.chunks(usize::try_from(each).expect("bounded")) {
            self.0.drive.check()?;
            self.prefetch(&copies.iter().map(|(shard, _)| *shard).collect::<Vec<_>>()).await?;
            let copies = copies.iter().map(|(shard, copy)| (*shard, copy.0)).collect();
            let outcome = self.0.queue.push(Work::DeleteCopies(copies), None)?;
            outcome.await.unwrap_or(Err(StoreError::Closed))?;
        }
        Ok(self.lacking(&Vec::from_iter(copies.iter().map(|(shard, _)| *shard))).await?.len() as u64)
    }

    /// Has the read threads bring the index pages of these shards into memory, so that writes do not wait while the
    /// commit thread reads them one by one.
    async fn prefetch(&self, shards: &[ShardId]) -> Result<(), StoreError> {
        if self.0.drive.read_tables(|tables| tables.index.runs.is_empty()) {
            return Ok(());
        }
        self.lacking(shards).await.map(drop)
    }

    /// Which of these shards the drive does not have, or knows to be damaged. Reads only the index. Cancel-safe.
    pub async fn lacking(&self, shards: &[ShardId]) -> Result<Vec<ShardId>, StoreError> {
        self.0.check_open()?;
        let mut lacking = Vec::new();
        for shards in shards.chunks(LOOKUPS_PER_JOB * LOOKUP_JOBS) {
            let jobs: Vec<_> =
                shards.chunks(LOOKUPS_PER_JOB).map(|shards| self.lacking_of_few(shards)).collect();
            lacking.extend(try_join_all(jobs).await?.into_iter().flatten());
        }
        Ok(lacking)
    }

    async fn lacking_of_few(&self, shards: &[ShardId]) -> Result<Vec<ShardId>, StoreError> {
        if let Some(lacking) = listing::lacking(&self.0.drive, shards, Access::Warm)? {
            return Ok(lacking);
        }
        let shards = shards.to_vec();
        let read = self.0.read_job(move |drive| listing::lacking(drive, &shards, Access::Any));
        Ok(read.await??.unwrap_or_default())
    }

    /// What the shard says of itself. Cancel-safe.
    pub async fn stat(&self, shard: ShardId) -> Result<Option<ShardStat>, StoreError> {
        match self.0.read_job(move |drive| drive.read_stat(shard)).await? {
            Ok(stat) => Ok(Some(stat)),
            Err(StoreError::NotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// [`Self::locate`] on a read thread. Cancel-safe.
    pub async fn location(&self, shard: ShardId) -> Option<ShardLocation> {
        self.0.read_job(move |drive| listing::locate(drive, shard)).await.ok()?
    }

    /// Where the shard's payload is. Blocks.
    pub fn locate(&self, shard: ShardId) -> Option<ShardLocation> {
        listing::locate(&self.0.drive, shard)
    }

    /// Shards that were found damaged when the log was read: they can be deleted or put again. Blocks.
    pub fn damaged(&self) -> Vec<ShardId> {
        listing::damaged(&self.0.drive)
    }

    /// Says how many bytes the device has left for new shards, which its capacity does not know if others use it too.
    pub fn set_left(&self, bytes: u64) {
        self.0.drive.left.store(bytes, Ordering::Relaxed);
        self.notice_if_short();
    }

    /// Says how many bytes of the capacity something else than shards takes on purpose.
    pub fn set_kept(&self, bytes: u64) {
        self.0.drive.kept.store(bytes, Ordering::Relaxed);
        self.notice_if_short();
    }

    /// A drive that is reported as full gets no writes that would wake its housekeeping.
    fn notice_if_short(&self) {
        if self.0.drive.is_short() {
            self.0.housekeeper.notice();
        }
    }

    /// It is full only because others have taken its device: see `set_left`.
    pub fn is_crowded_out(&self) -> bool {
        self.0.drive.is_crowded_out()
    }

    /// How often a new shard was refused for lack of space since the drive was opened. A failed write gives its
    /// space back at once, so `usage` may never have shown a full drive.
    pub fn refusals(&self) -> u64 {
        self.0.drive.refusals.load(Ordering::Relaxed)
    }

    pub fn usage(&self) -> DriveUsage {
        self.0.drive.usage()
    }

    pub fn state(&self) -> DriveState {
        match self.0.drive.failure() {
            None => DriveState::Ok,
            Some(failure) => DriveState::Failed { reason: format!("{failure}: {}", failure.source) },
        }
    }

    /// What opening the drive found.
    pub fn recovery(&self) -> &RecoveryReport {
        &self.0.drive.report
    }

    /// The number of the next record. It never falls, unless the device has lost writes.
    pub fn next_record(&self) -> u64 {
        self.0.drive.read_tables(|tables| tables.applied.next_record)
    }

    pub fn index_usage(&self) -> IndexUsage {
        let drive = &self.0.drive;
        let (runs, changes) =
            drive.read_tables(|tables| (tables.index.runs.clone(), tables.index.changes_bytes()));
        IndexUsage {
            resident_bytes: if self.is_upgraded() { runs.resident_bytes() } else { changes },
            file_bytes: drive.run_files.bytes() + locked(&drive.checkpoints).bytes,
            runs: runs.len(),
        }
    }

    /// Whether the index is on the drive.
    pub fn is_upgraded(&self) -> bool {
        locked(&self.0.drive.checkpoints).newest_runs.is_some()
    }

    /// Moves the index from memory to the drive, which raises it to format version 3: older builds refuse it from then
    /// on. The drive stays in use, and a crash at any point loses nothing.
    pub async fn upgrade(&self) -> Result<(), StoreError> {
        self.0.drive.writes_runs.store(true, Ordering::Relaxed);
        // The second replaces the last checkpoint of version 2, which every opening would read.
        self.checkpoint().await?;
        self.checkpoint().await
    }

    /// Does the merges that are due and writes a checkpoint of the index, so that the next opening has little to read.
    pub async fn checkpoint(&self) -> Result<(), StoreError> {
        let work = self.0.housekeeper.clone();
        let job = move |_: &_| {
            while work.tend_index()? {}
            work.checkpoint()?;
            // The new run's summaries are to be read.
            work.notice();
            Ok(())
        };
        self.0.write_job(job).await?
    }

    /// One pass of giving space back: moves what is live out of segments that are less than half live, punches holes
    /// where others are dead, and takes empty segments for use again.
    pub async fn reclaim(&self) -> Result<Reclaimed, StoreError> {
        let work = self.0.housekeeper.clone();
        self.0.write_job(move |_| work.reclaim()).await?
    }

    /// Verifies shards after `after`, in the order of their ids, no faster than asked; to be called again with
    /// `next` of the page until that is `None`. Cancel-safe.
    #[ashlar_runtime::boxed]
    pub async fn scrub(&self, after: Option<ShardId>, limits: ScrubLimits) -> Result<ScrubPage, StoreError> {
        scrub::scrub(&self.0, after, limits).await
    }

    /// Fails a drive whose device is gone: nothing more is written to its path, which may now belong to
    /// another drive. Reads continue where possible.
    pub fn give_up(&self, why: &'static str) {
        self.0.drive.fail(FileOperation::Open, None, io::Error::other(why));
    }

    /// Waits for the work in progress, refuses what comes later, even through clones, writes a checkpoint and frees
    /// the directory. Writers not committed are given up.
    #[ashlar_runtime::boxed]
    pub async fn close(self) {
        let inner = Arc::clone(&self.0);
        inner.stop();
        let finish = {
            let inner = Arc::clone(&inner);
            move || inner.finish()
        };
        // Joining blocks, so a thread of its own does it.
        let (done, finished) = oneshot::channel();
        let closing = inner.tasks.worker("shard-close", move || {
            finish();
            let _ = done.send(());
        });
        let _ = finished.await;
        drop(closing);
    }
}

/// The commit thread. Whatever ends it, nobody is left waiting.
fn commit_all(mut committer: Committer, queue: &Queue, work: &Housekeeper) {
    struct Abandon<'a>(&'a Queue);
    impl Drop for Abandon<'_> {
        fn drop(&mut self) {
            self.0.abandon();
        }
    }
    let _abandon = Abandon(queue);
    let batch_max = committer.batch_max();
    while let Some(jobs) = queue.take(batch_max) {
        committer.commit(jobs, queue.len());
        committer.limit_changes();
        work.notice();
        // Callers that got a reply may have more work, which then shares the next flush instead of waiting.
        give_way();
    }
}
