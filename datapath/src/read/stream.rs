//! The bytes of a read in order, fetched ahead of the client.
//!
//! Owns the task that fetches, the memory of its rows, and the comparison of what was read with the CRCs of entries and of
//! the whole. The last row is held back until the CRCs are found right, so that bytes of a whole object that does not match
//! are never complete. Memory is taken row by row, in turn with other reads, and given back when the client has the bytes.

use super::{
    chunk::ChunkReader,
    hold::Hold,
    inline::entry_bytes,
    plan::{ReadPlan, Section, chunk_ranges},
    stripe::{Experience, Piece},
};
use crate::{coding::Coding, give_way::Felt, store::Core};
use ashlar_hashing::combine_crc64nvme;
use ashlar_runtime::{ClockExt, Reservation, TaskHandle};
use ashlar_types::{Blob, ByteRange, ExtentSource, ObjectError, ReadStream};
use bytes::Bytes;
use futures_util::{Stream, stream};
use std::{
    collections::VecDeque,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::sync::mpsc;

/// What a read hands to its client at a time, with the memory it takes until the client has it.
struct ReadRow {
    pieces: Vec<Bytes>,
    /// `None` for bytes that came with the metadata.
    memory: Option<Reservation>,
}

type Rows = mpsc::Sender<Result<ReadRow, ObjectError>>;

/// Returns once the first bytes are verified.
pub(crate) async fn open_stream(core: &Arc<Core>, plan: ReadPlan) -> Result<ReadStream, ObjectError> {
    if plan.is_inline() {
        return inline_stream(core, &plan);
    }
    let left = plan.range.len();
    let (sender, mut rows) = mpsc::channel(core.settings.read_ahead_rows.max(1));
    let task = core.env.tasks.spawn("object-read", produce(Arc::clone(core), plan, sender));
    let ReadRow { pieces, memory } = rows.recv().await.unwrap_or(Err(INTERRUPTED))?;
    Ok(Box::pin(ObjectStream {
        core: Arc::clone(core),
        pieces: pieces.into(),
        memory,
        rows,
        left,
        _task: task,
    }))
}

const INTERRUPTED: ObjectError = ObjectError::Internal("a read was interrupted");

/// Bytes that are in memory already.
fn inline_stream(core: &Core, plan: &ReadPlan) -> Result<ReadStream, ObjectError> {
    let mut whole = Crc::default();
    let mut pieces = Vec::new();
    for section in plan.sections() {
        let piece = inline_piece(plan, &section)?;
        whole.add(piece.crc64, piece.bytes.len() as u64);
        pieces.push(Ok(piece.bytes));
    }
    whole.check(plan.whole_crc64)?;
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

/// A running CRC-64/NVME of pieces in order.
#[derive(Default)]
struct Crc(u64);

impl Crc {
    fn add(&mut self, crc64: u64, len: u64) {
        self.0 = combine_crc64nvme(self.0, crc64, len);
    }

    /// `expected` is `None` when only a part was read.
    fn check(&self, expected: Option<u64>) -> Result<(), ObjectError> {
        match expected {
            Some(expected) if expected != self.0 => {
                tracing::error!(expected, found = self.0, "bytes read do not match their checksum");
                Err(ObjectError::Unreadable)
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// What a read hands out. The last row is held back until the CRCs are found right.
struct Output {
    rows: Rows,
    /// Bytes still to be read.
    left: u64,
    held: Option<ReadRow>,
    whole: Crc,
}

/// The client has gone, or the read has failed: both end it.
enum Ended {
    ClientGone,
    Failed(ObjectError),
}

impl From<ObjectError> for Ended {
    fn from(error: ObjectError) -> Self {
        Self::Failed(error)
    }
}

impl Output {
    /// Takes a verified row. Returns it if it may go to the client now.
    fn verified(
        &mut self,
        pieces: Vec<Piece>,
        memory: Option<Reservation>,
        entry: &mut Crc,
    ) -> Option<ReadRow> {
        for piece in &pieces {
            let len = piece.bytes.len() as u64;
            entry.add(piece.crc64, len);
            self.whole.add(piece.crc64, len);
            self.left = self.left.saturating_sub(len);
        }
        let row = ReadRow { pieces: pieces.into_iter().map(|piece| piece.bytes).collect(), memory };
        if self.left > 0 {
            return Some(row);
        }
        self.held = Some(row);
        None
    }

    async fn send(&self, row: ReadRow) -> Result<(), Ended> {
        self.rows.send(Ok(row)).await.map_err(|_| Ended::ClientGone)
    }

    async fn finish(mut self, whole_crc64: Option<u64>) -> Result<(), Ended> {
        self.whole.check(whole_crc64)?;
        match self.held.take() {
            Some(row) => self.send(row).await,
            None => Ok(()),
        }
    }
}

async fn produce(core: Arc<Core>, plan: ReadPlan, rows: Rows) {
    let output = Output { rows: rows.clone(), left: plan.range.len(), held: None, whole: Crc::default() };
    let mut hold = Hold::new(&core, plan.subject.group, plan.blobs());
    let ended = tokio::select! {
        biased;
        ended = read(&core, &plan, output) => ended,
        never = hold.keep() => match never {},
    };
    match ended {
        Ok(()) | Err(Ended::ClientGone) => {}
        Err(Ended::Failed(error)) => {
            tracing::warn!(key = %plan.subject.key, %error, "a read failed");
            // The client may have gone as well.
            let _ = rows.send(Err(error)).await;
        }
    }
}

async fn read(core: &Arc<Core>, plan: &ReadPlan, mut output: Output) -> Result<(), Ended> {
    let mut experience = Experience::new(core);
    for section in plan.sections() {
        let mut crc = Crc::default();
        match &section.entry.source {
            ExtentSource::Inline { .. } => {
                let piece = inline_piece(plan, &section)?;
                if let Some(row) = output.verified(vec![piece], None, &mut crc) {
                    output.send(row).await?;
                }
            }
            ExtentSource::Blob { blob, offset } => {
                let range =
                    ByteRange { start: offset + section.range.start, end: offset + section.range.end };
                read_blob(core, plan, blob, range, &mut output, &mut crc, &mut experience).await?;
            }
        }
        crc.check(section.is_whole().then_some(section.entry.crc64))?;
    }
    output.finish(plan.whole_crc64).await
}

async fn read_blob(
    core: &Arc<Core>,
    plan: &ReadPlan,
    blob: &Blob,
    range: ByteRange,
    output: &mut Output,
    crc: &mut Crc,
    experience: &mut Experience,
) -> Result<(), Ended> {
    let coding = Coding::of(core, blob.profile)?;
    if range.end > blob.len {
        return Err(ObjectError::Internal("an entry reaches past its blob").into());
    }
    for chunk in chunk_ranges(blob.len, coding.profile.chunk_size(), range) {
        let mut reader = ChunkReader::new(core, &coding, &plan.subject, blob, chunk, &experience.suspects)?;
        let row_len = coding.coded_len(chunk.chunk_len);
        for stripe in reader.stripes() {
            let mut memory = match core.settings.memory.reads.try_reserve(row_len) {
                Ok(memory) => memory,
                Err(_) => {
                    // What other nodes hold ready for this read is given back before it waits for its turn.
                    reader.rest();
                    core.turn(&core.settings.memory.reads, row_len).await?
                }
            };
            let began = core.now();
            let pieces = reader.read_stripe(stripe, experience).await?;
            if plan.has_client {
                core.felt(Felt::Row, began);
            }
            memory.shrink(pieces.iter().map(|piece| piece.bytes.len() as u64).sum());
            let Some(row) = output.verified(pieces, Some(memory), crc) else { continue };
            let mut sending = pin!(output.send(row));
            match core.env.clock.timeout(core.settings.silence_max, sending.as_mut()).await {
                Ok(sent) => sent?,
                Err(_) => {
                    // The client is slow.
                    reader.rest();
                    sending.await?;
                }
            }
        }
    }
    Ok(())
}

/// Dropping it ends the read and gives its memory back.
struct ObjectStream {
    core: Arc<Core>,
    pieces: VecDeque<Bytes>,
    /// Of the pieces.
    memory: Option<Reservation>,
    rows: mpsc::Receiver<Result<ReadRow, ObjectError>>,
    /// Bytes still to be handed out: a read that ends before is an error, never a short answer.
    left: u64,
    _task: TaskHandle,
}

impl Stream for ObjectStream {
    type Item = Result<Bytes, ObjectError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(bytes) = self.pieces.pop_front() {
                self.left = self.left.saturating_sub(bytes.len() as u64);
                self.core.metrics.get_bytes.increment(bytes.len() as u64);
                if self.pieces.is_empty() {
                    self.memory = None;
                }
                return Poll::Ready(Some(Ok(bytes)));
            }
            if self.left == 0 {
                return Poll::Ready(None);
            }
            match ready!(self.rows.poll_recv(context)) {
                Some(Ok(ReadRow { pieces, memory })) => {
                    (self.pieces, self.memory) = (pieces.into(), memory);
                }
                Some(Err(error)) => {
                    self.left = 0;
                    return Poll::Ready(Some(Err(error)));
                }
                None => {
                    self.left = 0;
                    return Poll::Ready(Some(Err(INTERRUPTED)));
                }
            }
        }
    }
}
