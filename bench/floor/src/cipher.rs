//! Encryption in place, with the cipher and the record size of TLS. The tags of a step follow its bytes.

use crate::cpu::STEP_BYTES;
use anyhow::{Result, anyhow};
use ashlar_hashing::crc64nvme;
use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::hint::black_box;

const RECORD_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
/// A step with its tags.
pub(crate) const SEALED_BYTES: usize = STEP_BYTES + STEP_BYTES / RECORD_BYTES * TAG_BYTES;

/// The key and the nonce are constant because the data is no secret.
pub(crate) struct Cipher(LessSafeKey);

impl Cipher {
    pub(crate) fn new() -> Result<Self> {
        Ok(Self(LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &[1; 16]).map_err(failed)?)))
    }

    pub(crate) fn seal(&self, step: &mut [u8]) -> Result<()> {
        for (record, tag) in records(step) {
            let made = self.0.seal_in_place_separate_tag(nonce(), Aad::empty(), record).map_err(failed)?;
            tag.copy_from_slice(made.as_ref());
        }
        Ok(())
    }

    /// Also computes the checksum of the result.
    pub(crate) fn open(&self, step: &mut [u8]) -> Result<()> {
        for (record, tag) in records(step) {
            let plain = self.0.open_in_place_separate_tag(nonce(), Aad::empty(), tag, record);
            black_box(crc64nvme(plain.map_err(failed)?));
        }
        Ok(())
    }
}

fn records(step: &mut [u8]) -> impl Iterator<Item = (&mut [u8], &mut [u8])> {
    let (bytes, tags) = step.split_at_mut(STEP_BYTES);
    bytes.chunks_mut(RECORD_BYTES).zip(tags.chunks_mut(TAG_BYTES))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

fn failed<E>(_: E) -> anyhow::Error {
    anyhow!("the cipher failed")
}
