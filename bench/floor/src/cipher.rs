//! Encryption in place, with the cipher and the record size of TLS. The tags of a step follow its bytes.

use crate::cpu::STEP_BYTES;
use ::ring::aead as ring;
use anyhow::{Result, anyhow};
use ashlar_ciphers::Library;
use ashlar_hashing::crc64nvme;
use aws_lc_rs::aead as aws_lc;
use std::hint::black_box;

const RECORD_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
/// A step with its tags.
pub(crate) const SEALED_BYTES: usize = STEP_BYTES + STEP_BYTES / RECORD_BYTES * TAG_BYTES;

/// The key and the nonce are constant because the data is no secret.
const KEY: [u8; 16] = [1; 16];
const NONCE: [u8; 12] = [0; 12];

/// Of the library that TLS uses on this processor.
pub(crate) enum Cipher {
    AwsLc(aws_lc::LessSafeKey),
    Ring(Box<ring::LessSafeKey>),
}

impl Cipher {
    pub(crate) fn new() -> Result<Self> {
        Ok(match Library::fastest() {
            Library::AwsLc => {
                let key = aws_lc::UnboundKey::new(&aws_lc::AES_128_GCM, &KEY).map_err(failed)?;
                Self::AwsLc(aws_lc::LessSafeKey::new(key))
            }
            Library::Ring => {
                let key = ring::UnboundKey::new(&ring::AES_128_GCM, &KEY).map_err(failed)?;
                Self::Ring(Box::new(ring::LessSafeKey::new(key)))
            }
        })
    }

    pub(crate) fn seal(&self, step: &mut [u8]) -> Result<()> {
        for (record, tag) in records(step) {
            match self {
                Self::AwsLc(key) => {
                    let nonce = aws_lc::Nonce::assume_unique_for_key(NONCE);
                    let made = key.seal_in_place_separate_tag(nonce, aws_lc::Aad::empty(), record);
                    tag.copy_from_slice(made.map_err(failed)?.as_ref());
                }
                Self::Ring(key) => {
                    let nonce = ring::Nonce::assume_unique_for_key(NONCE);
                    let made = key.seal_in_place_separate_tag(nonce, ring::Aad::empty(), record);
                    tag.copy_from_slice(made.map_err(failed)?.as_ref());
                }
            }
        }
        Ok(())
    }

    /// Also computes the checksum of the result.
    pub(crate) fn open(&self, step: &mut [u8]) -> Result<()> {
        for (record, tag) in records(step) {
            let plain = match self {
                Self::AwsLc(key) => {
                    let nonce = aws_lc::Nonce::assume_unique_for_key(NONCE);
                    key.open_in_place_separate_tag(nonce, aws_lc::Aad::empty(), tag, record)
                        .map_err(failed)?
                }
                Self::Ring(key) => {
                    let (nonce, tag) =
                        (ring::Nonce::assume_unique_for_key(NONCE), ring::Tag::try_from(&*tag));
                    key.open_in_place_separate_tag(
                        nonce,
                        ring::Aad::empty(),
                        tag.map_err(failed)?,
                        record,
                        0..,
                    )
                    .map_err(failed)?
                }
            };
            black_box(crc64nvme(plain));
        }
        Ok(())
    }
}

fn records(step: &mut [u8]) -> impl Iterator<Item = (&mut [u8], &mut [u8])> {
    let (bytes, tags) = step.split_at_mut(STEP_BYTES);
    bytes.chunks_mut(RECORD_BYTES).zip(tags.chunks_mut(TAG_BYTES))
}

fn failed<E>(_: E) -> anyhow::Error {
    anyhow!("the cipher failed")
}
