//! Writing an object's or a part's bytes: inline into its commit, or as a blob on the drives.
//!
//! Owns the order of the steps: wait for the memory of a row, read it, digest and code it, fan it out, and so on to the
//! end; hold the digests against what was declared, have the drives flush, commit. Each step is a file.
//!
//! Invariants:
//!  - nothing is visible before the commit, and no shard stays behind a write that is not committed;
//!  - a commit names only slots whose drives have said that their shard is durable;
//!  - the memory of a row is taken before its bytes are read, and nothing is held while a request waits for it.

mod abandon;
mod append;
mod blob;
mod commit;
mod digester;
mod digests;
mod fan_out;
mod filling;
mod intake;
mod late;
mod place;
mod put;
mod quorum;
mod rebuild;
mod sealing;
mod segments;
mod slot_stream;
mod target;

pub(crate) use blob::BlobWriter;
pub(crate) use commit::{commit, commit_all};
pub(crate) use digester::{Digester, Digests};
pub(crate) use digests::{Expected, check_kept};
pub(crate) use intake::Intake;
pub(crate) use place::NO_SAFE_PLACE;
pub(crate) use put::{NewVersion, put_version, written, written_version};
pub(crate) use rebuild::{Rebuild, Source, rebuild};
pub(crate) use sealing::add_salt;
pub(crate) use target::{Target, Writer};

use crate::{coding::Coding, rows::CodedRow, store::Core};
use ashlar_runtime::{ClockExt, request};
use ashlar_types::{Content, ExtentSource, Manifest, ManifestEntry, ObjectError};
use bytes::Bytes;
use filling::fill;
use std::sync::Arc;
use tokio::sync::Notify;

/// Bytes that wait for their commit.
pub(crate) struct Body {
    pub(crate) content: Content,
    pub(crate) digests: Digests,
    pub(crate) blob: Option<BlobWriter>,
}

/// Reads a body to its end and makes it durable. `part_number` is 0 for a whole object. Dropping the future, or the
/// body it returned, leaves nothing.
pub(crate) async fn write(
    core: &Arc<Core>,
    target: &Target,
    part_number: u16,
    mut intake: Intake,
    expected: &Expected,
) -> Result<Body, ObjectError> {
    let coding = Coding::of(core, target.profile)?;
    if intake.len().is_none_or(|len| len <= target.inline_max) {
        // The bytes, and the copy of them in the commit. They need no drive, so they do not queue behind rows that wait for
        // one while there is other memory.
        let (memory, len) = (&core.settings.memory, 2 * target.inline_max);
        let _memory = match memory.writes.try_reserve(len).or_else(|_| memory.gathering.try_reserve(len)) {
            Ok(at_once) => at_once,
            Err(_) => core.turn(&memory.writes, len).await?,
        };
        if let Some(bytes) = head(&mut intake, target.inline_max).await? {
            return inline(part_number, bytes, &intake, expected);
        }
    }
    let mut writer = BlobWriter::new(core, target.clone(), coding.clone(), intake.len());
    let digests = rows(core, &coding, &mut intake, &mut writer, expected).await?;
    // Before the drives flush: a body that is refused need not be durable first.
    expected.verify(&digests, intake.trailers())?;
    let _turn = request::turn().await;
    writer.finish().await?;
    let source = ExtentSource::Blob { blob: writer.blob(digests.crc64), offset: 0 };
    let entry = ManifestEntry { part_number, len: digests.len, crc64: digests.crc64, source };
    let content = Content { manifest: Manifest { entries: vec![entry] }, inline: Bytes::new() };
    Ok(Body { content, digests, blob: Some(writer) })
}

/// The whole body if it is small enough to go into its commit.
async fn head(intake: &mut Intake, inline_max: u64) -> Result<Option<Bytes>, ObjectError> {
    let room = intake.len().unwrap_or(inline_max + 1);
    let mut head = vec![0; usize::try_from(room).expect("at most one byte more than is kept inline")];
    let len = intake.fill(&mut head).await?;
    head.truncate(len);
    if len as u64 > inline_max {
        intake.put_back(head.into());
        return Ok(None);
    }
    intake.end().await?;
    Ok(Some(head.into()))
}

fn inline(part_number: u16, bytes: Bytes, intake: &Intake, expected: &Expected) -> Result<Body, ObjectError> {
    let digests = Digests::of(&bytes, expected);
    expected.verify(&digests, intake.trailers())?;
    let source = ExtentSource::Inline { offset: 0 };
    let entry = ManifestEntry { part_number, len: digests.len, crc64: digests.crc64, source };
    let entries = if bytes.is_empty() { Vec::new() } else { vec![entry] };
    Ok(Body { content: Content { manifest: Manifest { entries }, inline: bytes }, digests, blob: None })
}

/// Reads, codes and sends rows to the end of the body: the next is read while the one before is hashed and sent, if there
/// is memory for both. Where there is not, the request gives back all it holds and waits for its turn, so that many
/// requests advance row by row, and none waits for what another holds while it waits.
async fn rows(
    core: &Arc<Core>,
    coding: &Coding,
    intake: &mut Intake,
    writer: &mut BlobWriter,
    expected: &Expected,
) -> Result<Digests, ObjectError> {
    let geometry = &coding.geometry;
    let mut digester = Digester::new(core, expected);
    let mut len = 0;
    let empty = core.row(geometry, room(writer, len)).await?;
    let mut row = fill(core, geometry, intake, empty).await?;
    while row.len() > 0 {
        let row_len = row.len() as u64;
        len += row_len;
        let mut turn = request::turn().await;
        // Most of a row's work comes after its units are queued, and a tenant that waits for turns must pay for that too.
        let is_queueing = turn.is_some() && request::share().is_some_and(|share| share.is_queueing());
        row.hold(turn.take_if(|_| is_queueing));
        let CodedRow { units, bytes, crc64 } = digester.code(core, coding, row).await?;
        let room = room(writer, len);
        let ahead = if is_queueing { None } else { core.rows.try_row(geometry, room) };
        row = match ahead {
            Some(empty) => {
                let arrived = Notify::new();
                let read = async {
                    let row = fill(core, geometry, intake, empty).await;
                    arrived.notify_one();
                    row
                };
                let send = async {
                    tokio::try_join!(writer.append(units, row_len), digester.add(bytes, crc64))?;
                    drop(turn);
                    let silence_max = core.settings.silence_max;
                    if core.env.clock.timeout(silence_max, arrived.notified()).await.is_err() {
                        // The client is silent: nothing is held on drives for it.
                        writer.rest().await?;
                    }
                    Ok(())
                };
                tokio::try_join!(read, send)?.0
            }
            None => {
                tokio::try_join!(writer.append(units, row_len), digester.add(bytes, crc64))?;
                writer.rest().await?;
                drop(turn);
                let empty = core.row(geometry, room).await?;
                fill(core, geometry, intake, empty).await?
            }
        };
    }
    let mut end = std::pin::pin!(intake.end());
    if let Ok(ended) = core.env.clock.timeout(core.settings.silence_max, &mut end).await {
        ended?;
    } else {
        // The client withholds its last chunk or its trailer.
        writer.rest().await?;
        end.await?;
    }
    digester.finish().await
}

/// Bytes of the row that begins after `len` bytes.
fn room(writer: &BlobWriter, len: u64) -> usize {
    usize::try_from(writer.row_room(len)).expect("a row fits the address space")
}
