//! Writing encrypted: the body is digested as the client sent it, and goes on encrypted.

use super::{Body, Digester, Digests, Expected, Intake, Target, write};
use crate::{
    seal::{DataKey, PieceKey, SALT, SEGMENT, TAG},
    store::Core,
};
use ashlar_hashing::crc64nvme;
use ashlar_types::{
    BodyFrame, ExtentSource, ManifestEntry, ObjectError,
    seal::{SALT_LEN, segments_len},
};
use bytes::{Bytes, BytesMut};
use futures_util::stream;
use std::sync::{Arc, Mutex, PoisonError};

/// What the client sent, once all of it is there.
type Plain = Arc<Mutex<Option<(Digests, Vec<(String, String)>)>>>;

struct Sealing {
    intake: Intake,
    digester: Digester,
    key: PieceKey,
    /// Number of the next segment.
    number: u64,
    plain: Plain,
}

/// Writes a body encrypted. Its digests are those of the plain bytes; its content is longer than they are. `offset`: the size of
/// the object that it is appended to, else 0.
pub(crate) async fn write_sealed(
    core: &Arc<Core>,
    target: &Target,
    part_number: u16,
    offset: u64,
    intake: Intake,
    expected: &Expected,
    key: &DataKey,
) -> Result<Body, ObjectError> {
    let mut salt = [0; SALT];
    core.env.rng.fill(&mut salt);
    let plain = Plain::default();
    let len = intake.len().map(segments_len);
    let sealing = Sealing {
        intake,
        digester: Digester::new(core, expected),
        key: key.of_piece(&salt, part_number, offset),
        number: 0,
        plain: Arc::clone(&plain),
    };
    let segments = stream::unfold(Some(sealing), async |sealing| match sealing?.next().await {
        Ok((Some(segment), rest)) => Some((Ok(BodyFrame::Data(segment)), rest)),
        Ok((None, _)) => None,
        Err(error) => Some((Err(error), None)),
    });
    let sealed = Intake::of_kept(Box::pin(segments), len);
    let mut body = write(core, target, part_number, sealed, &Expected::of_kept()).await?;
    let plain = plain.lock().unwrap_or_else(PoisonError::into_inner).take();
    let (digests, trailers) = plain.ok_or(ObjectError::Internal("a body ended before it was digested"))?;
    expected.verify(&digests, &trailers)?;
    let content = &mut body.content;
    if !content.manifest.entries.is_empty() {
        let offset = u32::try_from(content.inline.len()).expect("inline bytes are few");
        let entry = ManifestEntry {
            part_number,
            len: SALT_LEN,
            crc64: crc64nvme(&salt),
            source: ExtentSource::Inline { offset },
        };
        content.manifest.entries.insert(0, entry);
        content.inline = [&content.inline[..], &salt].concat().into();
    }
    Ok(Body { digests: Digests { md5: digests.md5.map(|md5| key.tag(md5)), ..digests }, ..body })
}

impl Sealing {
    /// The next segment, if there are any bytes, and what comes after it.
    async fn next(mut self) -> Result<(Option<Bytes>, Option<Self>), ObjectError> {
        let mut segment = BytesMut::with_capacity(SEGMENT + TAG);
        while segment.len() < SEGMENT {
            let bytes = self.intake.next(SEGMENT - segment.len()).await?;
            if bytes.is_empty() {
                break;
            }
            segment.extend_from_slice(&bytes);
            self.digester.take(bytes).await?;
        }
        let is_last = segment.len() < SEGMENT || self.intake.is_over().await?;
        if !segment.is_empty() {
            self.key.seal(self.number, is_last, &mut segment);
        }
        let segment = (!segment.is_empty()).then(|| segment.freeze());
        if !is_last {
            self.number += 1;
            return Ok((segment, Some(self)));
        }
        let digests = self.digester.finish().await?;
        let plain = (digests, self.intake.trailers().to_vec());
        *self.plain.lock().unwrap_or_else(PoisonError::into_inner) = Some(plain);
        Ok((segment, None))
    }
}
