//! Reading what is encrypted: which kept bytes hold a range, and what they say.

use super::{ReadPlan, entry_bytes, open_stream};
use crate::{
    seal::{DataKey, PieceKey},
    store::Core,
};
use ashlar_types::{
    ByteRange, Content, ExtentSource, ManifestEntry, ObjectError, PartInfo, ReadStream, VersionInfo,
    seal::{SALT_LEN, SEGMENT_LEN, TAG_LEN, opened_len, sealed_len},
    service::BucketInfo,
};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use std::{collections::VecDeque, sync::Arc};

/// What one request wrote of a version.
struct Piece {
    key: PieceKey,
    /// The piece's place among the plain bytes of the version.
    plain: ByteRange,
    /// Where the piece's first segment begins among the encrypted bytes of the version.
    kept_at: u64,
}

struct Opening {
    /// Encrypted bytes from the drives.
    kept: ReadStream,
    /// Encrypted bytes that were read and belong to the next segment.
    waiting: Bytes,
    pieces: VecDeque<Piece>,
    /// The plain bytes of the version that are still to be handed out.
    range: ByteRange,
}

/// The plain bytes of a range, in order. Returns once the first are authenticated.
pub(crate) async fn open(
    core: &Arc<Core>,
    bucket: &BucketInfo,
    info: &VersionInfo,
    (content, origin): (Content, Option<u64>),
    range: ByteRange,
    key: &DataKey,
) -> Result<ReadStream, ObjectError> {
    if range.is_empty() {
        return Ok(Box::pin(stream::empty()));
    }
    let pieces = pieces(info, (&content, origin), range, key)?;
    let kept = kept(&pieces, range).ok_or(ObjectError::Internal("a range matches no encrypted piece"))?;
    let kept = open_stream(core, ReadPlan::of_stored(bucket, info, content, kept)?).await?;
    let mut opening = Opening { kept, waiting: Bytes::new(), pieces, range };
    let first = opening.next().await?;
    let rest = stream::unfold(Some(opening), async |opening| {
        let mut opening = opening.filter(|opening| !opening.range.is_empty())?;
        match opening.next().await {
            Ok(bytes) => Some((Ok(bytes), Some(opening))),
            Err(error) => Some((Err(error), None)),
        }
    });
    Ok(Box::pin(stream::iter([Ok(first)]).chain(rest)))
}

/// The plain bytes of a part, which are fewer than those that are kept of it. `None`: the version has no such part.
pub(crate) fn plain_part(parts: &[PartInfo], part_number: u16) -> Option<ByteRange> {
    let mut start = 0;
    for part in parts {
        if part.part_number == part_number {
            return Some(ByteRange { start, end: start + part.size });
        }
        start += part.size;
    }
    None
}

/// The pieces that a range touches. Each has two entries in the manifest: its salt, and its segments.
fn pieces(
    info: &VersionInfo,
    (content, origin): (&Content, Option<u64>),
    range: ByteRange,
    key: &DataKey,
) -> Result<VecDeque<Piece>, ObjectError> {
    let (mut start, mut kept_at, mut pieces) = (origin.unwrap_or(0), 0, VecDeque::new());
    for entries in content.manifest.entries.chunks(2) {
        let [salt @ ManifestEntry { len: SALT_LEN, source: ExtentSource::Inline { offset }, .. }, segments] =
            entries
        else {
            return Err(NO_SALT);
        };
        let plain = ByteRange { start, end: start + opened_len(segments.len) };
        if plain.intersect(range).is_some() {
            let key = key.of_piece(&entry_bytes(salt, *offset, &content.inline)?, salt.part_number, start);
            pieces.push_back(Piece { key, plain, kept_at: kept_at + SALT_LEN });
        }
        start = plain.end;
        kept_at += SALT_LEN + segments.len;
    }
    if origin.map_or(start != info.size, |origin| range.start < origin || range.end > start) {
        return Err(ObjectError::Internal(
            "the lengths of the encrypted pieces do not match the version's size",
        ));
    }
    Ok(pieces)
}

const NO_SALT: ObjectError = ObjectError::Internal("an encrypted piece has no salt");

/// All kept bytes from the first segment that is wanted to the last. `None`: there is none.
fn kept(pieces: &VecDeque<Piece>, range: ByteRange) -> Option<ByteRange> {
    let (first, last) = (pieces.front()?, pieces.back()?);
    let segment = |piece: &Piece, at: u64| (at - piece.plain.start) / SEGMENT_LEN;
    let whole = SEGMENT_LEN + TAG_LEN;
    let end = (segment(last, range.end - 1) + 1) * whole;
    let all = sealed_len(last.plain.len()) - SALT_LEN;
    Some(ByteRange {
        start: first.kept_at + segment(first, range.start) * whole,
        end: last.kept_at + end.min(all),
    })
}

impl Opening {
    /// What is wanted of the next segment.
    async fn next(&mut self) -> Result<Bytes, ObjectError> {
        let piece = self
            .pieces
            .front()
            .ok_or(ObjectError::Internal("a range extends past the last encrypted piece"))?;
        let (plain, at) = (piece.plain, self.range.start - piece.plain.start);
        let number = at / SEGMENT_LEN;
        let begin = number * SEGMENT_LEN;
        let len = SEGMENT_LEN.min(plain.len() - begin);
        let is_last = begin + len == plain.len();
        let mut segment = self.take(len + TAG_LEN).await?;
        let piece = self
            .pieces
            .front()
            .ok_or(ObjectError::Internal("a range extends past the last encrypted piece"))?;
        let opened = piece.key.open(number, is_last, &mut segment)?;
        segment.truncate(opened);
        let end = (self.range.end - plain.start).min(begin + len);
        let cut = |at: u64| usize::try_from(at - begin).expect("a segment is in memory");
        let bytes = segment.freeze().slice(cut(at)..cut(end));
        self.range.start = plain.start + end;
        if self.range.start == plain.end {
            self.pieces.pop_front();
            if !self.range.is_empty() {
                self.take(SALT_LEN).await?;
            }
        }
        Ok(bytes)
    }

    async fn take(&mut self, len: u64) -> Result<BytesMut, ObjectError> {
        let len = usize::try_from(len).expect("a segment fits memory");
        let mut taken = BytesMut::with_capacity(len);
        while taken.len() < len {
            if self.waiting.is_empty() {
                let next = self.kept.next().await;
                self.waiting = next.unwrap_or(Err(ObjectError::Internal("encrypted data is truncated")))?;
            }
            let some = self.waiting.len().min(len - taken.len());
            taken.extend_from_slice(&self.waiting[..some]);
            self.waiting.advance(some);
        }
        Ok(taken)
    }
}
