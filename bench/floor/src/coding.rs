//! Erasure coding and hashing of data that is in the CPU cache.

use crate::cpu::{STEP_BYTES, UNIT_BYTES, of_steps};
use anyhow::Result;
use ashlar_erasure::Codec;
use ashlar_hashing::{crc64nvme, md5_each};
use std::hint::black_box;

pub(crate) fn encode() -> Result<f64> {
    let (codec, row, mut parity) = (Codec::new(4, 2)?, vec![7; STEP_BYTES], vec![0; 2 * UNIT_BYTES]);
    let data: Vec<_> = row.chunks(UNIT_BYTES).collect();
    of_steps(STEP_BYTES, |_| {
        codec.encode(&data, &mut parity.chunks_mut(UNIT_BYTES).collect::<Vec<_>>())?;
        black_box((crc64nvme(&row), crc64nvme(&parity)));
        Ok(())
    })
}

pub(crate) fn md5(streams: usize) -> Result<f64> {
    let bytes = vec![7; 2 * UNIT_BYTES];
    let messages: Vec<_> = bytes.chunks(bytes.len() / streams).collect();
    of_steps(bytes.len(), |_| {
        black_box(md5_each(&messages));
        Ok(())
    })
}
