//! Encrypted writes: the body is digested as the client sent it, then encrypted.

use super::{Body, Digester, Digests, Expected, Intake, Target, intake::Frames, segments::Segments, write};
use crate::{
    seal::{DataKey, SALT},
    store::Core,
};
use ashlar_hashing::crc64nvme;
use ashlar_runtime::sync::lock;
use ashlar_types::{BodyFrame, Content, ExtentSource, ManifestEntry, ObjectError, seal::SALT_LEN};
use futures_util::stream;
use std::sync::{Arc, Mutex};

/// What the client sent, once all of it is there.
type Plain = Arc<Mutex<Option<(Digests, Vec<(String, String)>)>>>;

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
    let len = intake.len();
    let frames = digested(intake, Digester::new(core, expected), Arc::clone(&plain));
    let sealed = Intake::sealing(frames, len, Segments::new(key.of_piece(&salt, part_number, offset)));
    let mut body = write(core, target, part_number, sealed, &Expected::of_kept()).await?;
    let plain = lock(&plain).take();
    let (digests, trailers) =
        plain.ok_or(ObjectError::Internal("the body ended before its checksums were computed"))?;
    expected.verify(&digests, &trailers)?;
    add_salt(&mut body.content, part_number, &salt);
    Ok(Body { digests: Digests { md5: digests.md5.map(|md5| key.tag(md5)), ..digests }, ..body })
}

/// Puts the salt before the segments of a piece that has any.
pub(crate) fn add_salt(content: &mut Content, part_number: u16, salt: &[u8; SALT]) {
    if !content.manifest.entries.is_empty() {
        let offset = u32::try_from(content.inline.len()).expect("inline bytes are few");
        let entry = ManifestEntry {
            part_number,
            len: SALT_LEN,
            crc64: crc64nvme(salt),
            source: ExtentSource::Inline { offset },
        };
        content.manifest.entries.insert(0, entry);
        content.inline = [&content.inline[..], salt].concat().into();
    }
}

/// The frames of a body, each digested as it passes.
fn digested(intake: Intake, digester: Digester, plain: Plain) -> Frames {
    Box::pin(stream::try_unfold((intake, digester, plain), |(mut intake, mut digester, plain)| async move {
        let bytes = intake.next(usize::MAX).await?;
        if bytes.is_empty() {
            let digests = digester.finish().await?;
            *lock(&plain) = Some((digests, intake.trailers().to_vec()));
            return Ok(None);
        }
        digester.take(bytes.clone()).await?;
        Ok(Some((BodyFrame::Data(bytes), (intake, digester, plain))))
    }))
}
