//! The bytes of a read in order, fetched at the pace of its client.
//!
//! Owns the task that fetches, and the comparison of what was read with the CRCs of entries and of the whole. The last row
//! goes out only after the CRCs are found right, so that bytes of a whole object that does not match are never complete.
//!
//! A read is a series of runs, each of which begins when the client asks for bytes. A run for a fast client stays ahead of
//! it, and takes memory row by row in turn with other reads. It ends when the client pauses or becomes slow; what it has read
//! ahead then moves to the memory for slow clients, or is dropped and read again. A run for a slow client reads a few rows,
//! or one unit, and ends. So a slow client never holds what fast ones wait for.

use super::{
    chunk::ChunkReader,
    drives::Suspects,
    hold::Hold,
    inline::entry_bytes,
    outbox::{Held, Outbox, Position, Row},
    plan::{ChunkRange, ReadPlan, Section, chunk_ranges},
    span::Reach,
    stripe::{Experience, Piece},
};
use crate::{coding::Coding, store::Core, upkeep::throttle::OperationKind};
use ashlar_hashing::combine_crc64nvme;
use ashlar_runtime::{Reservation, TaskHandle, request};
use ashlar_types::{Blob, ByteRange, ExtentSource, ObjectError, ReadStream};
use bytes::Bytes;
use futures_util::{Stream, stream};
use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

/// Rows of a run for a slow client: what a drive reads with one call.
const SLOW_RUN_ROWS: u64 = 4;
/// The next chunk or part is requested so many rows before the end of the current one: one span.
const NEXT_CHUNK_ROWS: u32 = 16;
/// With fewer rows left, a read stays on the core that has them in its cache.
const LONG_READ_ROWS: u64 = 4;
/// A read forgets after this time which drives were slow. A slow download lasts hours, and would else reconstruct the units
/// of every drive that was late once.
const SUSPECTS_AGE_MAX: Duration = Duration::from_secs(10);

const PAST_THE_END: ObjectError = ObjectError::Internal("a read went past its end");
const INTERRUPTED: ObjectError = ObjectError::Internal("a read was interrupted");

/// Returns once the first bytes are verified.
pub(crate) async fn open_stream(core: &Arc<Core>, plan: ReadPlan) -> Result<ReadStream, ObjectError> {
    if plan.is_inline() {
        return inline_stream(core, &plan);
    }
    let (left, outbox) = (plan.range.len(), Arc::new(Outbox::default()));
    let reading = Reading {
        core: Arc::clone(core),
        outbox: Arc::clone(&outbox),
        position: Position::default(),
        experience: Experience::new(core),
        suspects_since: core.now(),
    };
    let task = core.env.tasks.spawn("object-read", request::scope(request::current(), reading.produce(plan)));
    poll_fn(|context| outbox.poll_ready(context)).await?;
    Ok(Box::pin(ObjectStream { core: Arc::clone(core), outbox, left, _task: task }))
}

/// Bytes that are in memory already.
fn inline_stream(core: &Core, plan: &ReadPlan) -> Result<ReadStream, ObjectError> {
    let mut whole = 0;
    let mut pieces = Vec::new();
    for section in plan.sections() {
        let piece = inline_piece(plan, &section)?;
        whole = combine_crc64nvme(whole, piece.crc64, piece.bytes.len() as u64);
        pieces.push(Ok(piece.bytes));
    }
    check_crc(whole, plan.whole_crc64)?;
    core.metrics.get_bytes.increment(plan.range.len());
    Ok(Box::pin(stream::iter(pieces)))
}

fn inline_piece(plan: &ReadPlan, section: &Section<'_>) -> Result<Piece, ObjectError> {
    let ExtentSource::Inline { offset } = section.entry.source else {
        return Err(ObjectError::Internal("a blob was read as inline bytes"));
    };
    let bytes = entry_bytes(section.entry, offset, &plan.content.inline)?;
    if section.is_whole() {
        return Ok(Piece { bytes, crc64: section.entry.crc64 });
    }
    let cut = |at: u64| usize::try_from(at).expect("inline bytes are in memory");
    let bytes = bytes.slice(cut(section.range.start)..cut(section.range.end));
    let crc64 = ashlar_hashing::crc64nvme(&bytes);
    Ok(Piece { bytes, crc64 })
}

/// `expected` is `None` when only a part was read.
fn check_crc(found: u64, expected: Option<u64>) -> Result<(), ObjectError> {
    match expected {
        Some(expected) if expected != found => {
            tracing::error!(expected, found, "bytes read do not match their checksum");
            Err(ObjectError::Unreadable)
        }
        Some(_) | None => Ok(()),
    }
}

/// The task of a read.
struct Reading {
    core: Arc<Core>,
    outbox: Arc<Outbox>,
    /// After the last row that was put into the outbox.
    position: Position,
    experience: Experience,
    suspects_since: Duration,
}

/// A section among the bytes of its read.
struct Placed<'a> {
    plan: &'a ReadPlan,
    section: Section<'a>,
    /// Offset in the read at which the section ends.
    end: u64,
}

/// The section that holds the byte at `offset` of a read, and those after it.
fn sections_from(plan: &ReadPlan, offset: u64) -> impl Iterator<Item = Placed<'_>> {
    let placed = plan.sections().scan(0, move |end, section| {
        *end += section.range.len();
        Some(Placed { plan, section, end: *end })
    });
    placed.skip_while(move |placed| placed.end <= offset)
}

impl Placed<'_> {
    /// The wanted rest of the chunk that holds the byte at `offset` of the read. `None` for inline bytes.
    async fn chunk(
        &self,
        core: &Core,
        offset: u64,
    ) -> Result<Option<(Coding, &Blob, ChunkRange)>, ObjectError> {
        let ExtentSource::Blob { blob, offset: start } = &self.section.entry.source else { return Ok(None) };
        let coding = Coding::for_reading(core, blob.profile).await?;
        let end = start + self.section.range.end;
        if end > blob.len {
            return Err(ObjectError::Internal("a manifest entry extends past its blob"));
        }
        let range = ByteRange { start: end - (self.end - offset), end };
        let chunk = chunk_ranges(blob.len, coding.profile.chunk_size(), range).next().ok_or(PAST_THE_END)?;
        Ok(Some((coding, blob, chunk)))
    }
}

impl Reading {
    async fn produce(mut self, plan: ReadPlan) {
        let mut hold = Hold::new(&self.core, plan.subject.group, plan.blobs());
        let ended = tokio::select! {
            biased;
            ended = self.read(&plan) => ended,
            never = hold.keep() => match never {},
        };
        if let Err(error) = ended {
            tracing::warn!(key = %plan.subject.key, %error, "a read failed");
            self.outbox.end(error);
        }
    }

    async fn read(&mut self, plan: &ReadPlan) -> Result<(), ObjectError> {
        let (core, outbox) = (Arc::clone(&self.core), Arc::clone(&self.outbox));
        if plan.has_client {
            self.experience.pace.set_first_min(core.reading.begin_read(core.settings.hedge_most));
        }
        self.experience.pace.grant(plan.range.len(), core.settings.hedge_most);
        while self.position.offset < plan.range.len() {
            outbox.until_asked().await;
            if core.now().saturating_sub(self.suspects_since) > SUSPECTS_AGE_MAX {
                (self.experience.suspects, self.suspects_since) = (Suspects::default(), core.now());
            }
            if self.lead_bytes().is_none() {
                // A slow client does not notice a late drive, and asking others adds load where drives are late from load.
                self.experience.pace.set_min(core.settings.hedge_most);
                self.slow_run(plan).await?;
                continue;
            }
            self.experience.pace.set_min(core.reading.patience(core.settings.hedge_most));
            let run = async {
                let ended = self.fast_run(plan).await;
                outbox.until_rows(0).await;
                ended
            };
            tokio::select! {
                biased;
                ended = run => ended?,
                () = until_paused(&core, &outbox) => self.set_aside(),
            }
        }
        Ok(())
    }

    /// The read-ahead in bytes. `None` for a slow client, and for a tenant that waits for its turns.
    fn lead_bytes(&self) -> Option<u64> {
        self.outbox.rate().lead_bytes().filter(|_| !request::share().is_some_and(|share| share.is_queueing()))
    }

    fn set_aside(&mut self) {
        if let Some(again) = self.outbox.set_aside(&self.core.settings.memory.slow_reads) {
            self.core.metrics.discarded_read_bytes.increment(self.position.offset - again.offset);
            self.position = again;
        }
    }

    /// Reads to the end, or until the client is slow. Cancel-safe.
    async fn fast_run(&mut self, plan: &ReadPlan) -> Result<(), ObjectError> {
        // Besides the row that the client is taking.
        let rows_max = self.core.settings.read_ahead_rows + 1;
        let mut sections = sections_from(plan, self.position.offset).peekable();
        let mut following = None;
        while let Some(placed) = sections.next() {
            while self.position.offset < placed.end {
                if following.is_none() {
                    following = self.reader(&placed, self.position.offset).await?;
                }
                let Some(mut reader) = following.take() else {
                    self.outbox.until_rows(rows_max).await;
                    self.push(&placed, vec![inline_piece(plan, &placed.section)?], Held::Uncounted)?;
                    continue;
                };
                let (stripes, end) = (reader.stripes(), self.position.offset + reader.range.range.len());
                let next = if end < placed.end { Some(&placed) } else { sections.peek() };
                for stripe in stripes.clone() {
                    self.outbox.until_rows(rows_max).await;
                    let Some(lead_bytes) = self.lead_bytes() else { return Ok(()) };
                    reader.reach = Reach::Rows(lead_bytes / reader.coding.profile.row_len());
                    let mut memory = row_memory(&self.core, &mut reader, &mut following).await?;
                    let _turn = request::turn().await;
                    let pieces = self.read_row(plan, &mut reader, stripe).await?;
                    memory.shrink(pieces.iter().map(|piece| piece.bytes.len() as u64).sum());
                    self.push(&placed, pieces, Held::Reads { _memory: memory })?;
                    if stripe == stripes.end.saturating_sub(NEXT_CHUNK_ROWS).max(stripes.start)
                        && let Some(next) = next
                        && let Some(mut early) = self.reader(next, end).await?
                    {
                        early.reach = reader.reach;
                        early.request_ahead();
                        following = Some(early);
                    }
                }
                self.experience.pace.grant(reader.range.range.len(), self.core.settings.hedge_most);
            }
        }
        Ok(())
    }

    async fn reader(&self, placed: &Placed<'_>, offset: u64) -> Result<Option<ChunkReader>, ObjectError> {
        let Some((coding, blob, chunk)) = placed.chunk(&self.core, offset).await? else { return Ok(None) };
        ChunkReader::new(&self.core, &coding, &placed.plan.subject, blob, chunk, &self.experience.suspects)
            .map(Some)
    }

    /// Reads a few rows if the memory for slow clients has room for them, else the rest of one unit.
    async fn slow_run(&mut self, plan: &ReadPlan) -> Result<(), ObjectError> {
        let placed = sections_from(plan, self.position.offset).next().ok_or(PAST_THE_END)?;
        let Some((coding, blob, mut chunk)) = placed.chunk(&self.core, self.position.offset).await? else {
            return self.push(&placed, vec![inline_piece(plan, &placed.section)?], Held::Uncounted);
        };
        let row_len = coding.profile.row_len();
        let memory =
            self.core.settings.memory.slow_reads.try_reserve(SLOW_RUN_ROWS * row_len).ok().map(Arc::new);
        let ByteRange { start, end } = chunk.range;
        chunk.range.end = match memory {
            Some(_) => end.min((start / row_len + SLOW_RUN_ROWS) * row_len),
            None => {
                let first = coding.geometry.locate(chunk.chunk_len, start, end).next().ok_or(PAST_THE_END)?;
                start + u64::from(first.len)
            }
        };
        let suspects = &self.experience.suspects;
        let mut reader = ChunkReader::new(&self.core, &coding, &plan.subject, blob, chunk, suspects)?;
        reader.serve_slow_client();
        // One turn serves all rows: they are requested together. It comes before the memory, whose queue has a deadline.
        let (core, _turn) = (Arc::clone(&self.core), request::turn().await);
        let _memory =
            core.turn(&core.settings.memory.slow_fetches, coding.coded_len(chunk.chunk_len)).await?;
        for stripe in reader.stripes() {
            let pieces = self.read_row(plan, &mut reader, stripe).await?;
            self.push(&placed, pieces, memory.clone().map_or(Held::Uncounted, Held::SlowReads))?;
        }
        Ok(())
    }

    async fn read_row(
        &mut self,
        plan: &ReadPlan,
        reader: &mut ChunkReader,
        stripe: u32,
    ) -> Result<Vec<Piece>, ObjectError> {
        let began = self.core.now();
        let pieces = reader.read_stripe(stripe, &mut self.experience).await?;
        if plan.has_client {
            self.core.felt(OperationKind::Row, began);
        }
        Ok(pieces)
    }

    /// Hands out the next row, unless it completes an entry or the whole and their CRC is wrong.
    fn push(&mut self, placed: &Placed<'_>, read: Vec<Piece>, held: Held) -> Result<(), ObjectError> {
        let mut position = self.position;
        let mut pieces = VecDeque::with_capacity(read.len());
        for Piece { bytes, crc64 } in read {
            let len = bytes.len() as u64;
            pieces.push_back((position, bytes));
            position = Position {
                offset: position.offset + len,
                whole_crc64: combine_crc64nvme(position.whole_crc64, crc64, len),
                entry_crc64: combine_crc64nvme(position.entry_crc64, crc64, len),
            };
        }
        if position.offset == placed.end {
            let expected = placed.section.is_whole().then_some(placed.section.entry.crc64);
            check_crc(std::mem::take(&mut position.entry_crc64), expected)?;
        }
        if position.offset == placed.plan.range.len() {
            check_crc(position.whole_crc64, placed.plan.whole_crc64)?;
        }
        let (len, left) = (position.offset - self.position.offset, placed.plan.range.len() - position.offset);
        let is_long = matches!(held, Held::Reads { .. }) && left >= LONG_READ_ROWS * len;
        self.position = position;
        if self.outbox.push(Row { pieces, held }, self.core.now()) && is_long {
            // This row is sent while this thread reads the next ones.
            self.core.env.tasks.release_woken();
        }
        Ok(())
    }
}

/// A client never waits for a task that was aborted or has panicked.
impl Drop for Reading {
    fn drop(&mut self) {
        self.outbox.end(INTERRUPTED);
    }
}

/// Memory for all units of the next row of a fast run.
async fn row_memory(
    core: &Core,
    reader: &mut ChunkReader,
    following: &mut Option<ChunkReader>,
) -> Result<Reservation, ObjectError> {
    let (budget, row_len) = (&core.settings.memory.reads, reader.coding.coded_len(reader.range.chunk_len));
    if let Ok(memory) = budget.try_reserve(row_len) {
        return Ok(memory);
    }
    // What was requested ahead is given back before the read waits for its turn.
    reader.rest();
    *following = None;
    core.turn(budget, row_len).await
}

/// Waits until the client has left a row waiting for too long. It gets more time while most memory is free.
async fn until_paused(core: &Core, outbox: &Outbox) {
    let settings = &core.settings;
    loop {
        let waited = outbox.waiting_since().map_or(Duration::ZERO, |since| core.now().saturating_sub(since));
        let is_short = settings.memory.reads.available() < settings.memory.reads.limit() / 2;
        if waited >= if is_short { settings.fill_max } else { settings.silence_max } {
            return;
        }
        let early = settings.fill_max.saturating_sub(waited);
        core.env.clock.sleep(if early.is_zero() { settings.fill_max } else { early }).await;
    }
}

/// Dropping it ends the read and gives its memory back.
struct ObjectStream {
    core: Arc<Core>,
    outbox: Arc<Outbox>,
    /// Bytes still to be handed out: a read that ends before is an error, never a short answer.
    left: u64,
    _task: TaskHandle,
}

impl Stream for ObjectStream {
    type Item = Result<Bytes, ObjectError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let piece = ready!(self.outbox.poll_piece(context, self.core.now(), &self.core.env.tasks));
        match &piece {
            Ok(bytes) => {
                self.left = self.left.saturating_sub(bytes.len() as u64);
                self.core.metrics.get_bytes.increment(bytes.len() as u64);
            }
            Err(_) => self.left = 0,
        }
        Poll::Ready(Some(piece))
    }
}
