//! The inner loops of MD5 and SHA-256: whole blocks of one message, or of several side by side. And that of CRC-64/NVME.
//!
//! Owns the choice of an implementation for the processor at hand. Every kernel gives what the plain one gives. A kernel
//! that needs a processor feature carries the proof of it in its variant, so that holding one means that it may run.

#![allow(unsafe_code, reason = "instructions that only some processors have")]

#[cfg(target_arch = "x86_64")]
mod avx2;
#[cfg(target_arch = "x86_64")]
mod avx512;
#[cfg(target_arch = "x86_64")]
mod crc64;
mod md5;
#[cfg(target_arch = "x86_64")]
mod md5_lanes;
#[cfg(target_arch = "x86_64")]
mod messages;
mod sha256;
#[cfg(target_arch = "x86_64")]
mod sha256_lanes;
#[cfg(target_arch = "x86_64")]
mod sha_ni;
#[cfg(target_arch = "x86_64")]
mod transpose;

#[cfg(target_arch = "x86_64")]
pub(crate) use crc64::Clmul256;
pub(crate) use md5::Md5Kernel;
pub(crate) use sha256::Sha256Kernel;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        block_hash::BlockHash,
        framing::{BLOCK_BYTES, Block},
    };
    use proptest::prelude::*;

    /// Bytes of a page and a bit, so that messages can begin anywhere in one.
    const START_MAX: usize = 4200;

    /// `plain` hashes one message after the other.
    fn assert_as_plain<H: BlockHash>(
        kernels: impl Iterator<Item = H>,
        plain: fn(&mut H::Chaining, &[Block]),
        chaining: &[H::Chaining],
        starts: &[usize],
        blocks: usize,
    ) where
        H::Chaining: PartialEq,
    {
        let bytes: Vec<u8> =
            (0..START_MAX + blocks * BLOCK_BYTES).map(|i| (i * 31 + i / 251).to_le_bytes()[0]).collect();
        let messages: Vec<&[Block]> =
            starts.iter().map(|start| &bytes[*start..].as_chunks().0[..blocks]).collect();
        let mut wanted = chaining.to_vec();
        wanted.iter_mut().zip(&messages).for_each(|(chaining, message)| plain(chaining, message));
        for kernel in kernels {
            let mut found = chaining.to_vec();
            for (found, messages) in found.chunks_mut(kernel.lanes()).zip(messages.chunks(kernel.lanes())) {
                kernel.compress(found, messages);
            }
            assert_eq!(found, wanted, "{kernel:?}");
        }
    }

    #[test]
    fn any_number_of_messages_is_hashed_as_by_the_plain_kernels() {
        for messages in 0..=33 {
            let starts: Vec<usize> = (0..messages).map(|i| i * 127).collect();
            let words = |i: u32| i.wrapping_mul(0x9e37_79b9);
            let md5: Vec<[u32; 4]> =
                (0..).map(|i| [i, i + 1, i + 2, i + 3].map(words)).take(messages).collect();
            let sha256: Vec<[u32; 8]> = md5.iter().map(|&[a, b, c, d]| [a, b, c, d, d, a, c, b]).collect();
            for blocks in 0..4 {
                assert_as_plain(Md5Kernel::all(), ::md5::block_api::compress, &md5, &starts, blocks);
                assert_as_plain(Sha256Kernel::all(), sha2::block_api::compress256, &sha256, &starts, blocks);
            }
        }
    }

    proptest! {
        #[test]
        fn messages_may_begin_anywhere(
            starts in proptest::collection::vec(0..START_MAX, 1..40),
            together: bool,
            blocks in 1..80usize,
        ) {
            let starts = if together { vec![starts[0]; starts.len()] } else { starts };
            let md5 = vec![Md5Kernel::START; starts.len()];
            let sha256 = vec![Sha256Kernel::START; starts.len()];
            assert_as_plain(Md5Kernel::all(), ::md5::block_api::compress, &md5, &starts, blocks);
            assert_as_plain(Sha256Kernel::all(), sha2::block_api::compress256, &sha256, &starts, blocks);
        }
    }
}
