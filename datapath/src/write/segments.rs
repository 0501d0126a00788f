//! Cuts the plain bytes of a body into segments, and encrypts each where it is wanted: as a rule in its row, so that encryption costs no
//! copy of its own and coding finds the bytes in cache.

use crate::seal::{PieceKey, SEGMENT, TAG};
use bytes::{Buf, Bytes};

pub(crate) struct Segments {
    key: PieceKey,
    /// Number of the next segment.
    number: u64,
    /// The beginning of the next segment, from earlier frames. Copied, so that many short frames do not each hold their buffer.
    carried: Vec<u8>,
    frame: Bytes,
    ended: bool,
}

impl Segments {
    pub(crate) fn new(key: PieceKey) -> Self {
        Self { key, number: 0, carried: Vec::new(), frame: Bytes::new(), ended: false }
    }

    fn plain_len(&self) -> usize {
        self.carried.len() + self.frame.len()
    }

    /// A full segment waits for one byte more, or the end: its nonce says whether it is the last.
    pub(crate) fn needs_frame(&self) -> bool {
        !self.ended && self.plain_len() <= SEGMENT
    }

    /// Takes the frame that was needed; `None` at the end of the body.
    pub(crate) fn push(&mut self, frame: Option<Bytes>) {
        match frame {
            Some(frame) => self.carried.extend_from_slice(&std::mem::replace(&mut self.frame, frame)),
            None => self.ended = true,
        }
    }

    /// Length of the next segment with its tag, once no frame is needed; `None` after the last.
    pub(crate) fn next_len(&self) -> Option<usize> {
        (self.plain_len() > 0).then(|| self.plain_len().min(SEGMENT) + TAG)
    }

    /// Writes the next segment into a buffer of its length.
    pub(crate) fn seal_into(&mut self, out: &mut [u8]) {
        let (carried, len) = (self.carried.len(), out.len() - TAG);
        out[..carried].copy_from_slice(&self.carried);
        self.carried.clear();
        self.frame.copy_to_slice(&mut out[carried..len]);
        self.key.seal(self.number, self.frame.is_empty(), out);
        self.number += 1;
    }
}
