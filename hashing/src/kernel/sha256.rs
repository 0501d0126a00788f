//! SHA-256 (FIPS 180-4): the choice of a kernel.

#[cfg(target_arch = "x86_64")]
use super::{
    avx2::Avx2,
    avx512::Avx512,
    sha_ni::{ShaNi, ShaNiWide},
    sha256_lanes,
};
use crate::{block_hash::BlockHash, framing::Block};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sha256Kernel {
    /// One message after the other, with the processor's own instructions for SHA-256 where it has them.
    Single,
    #[cfg(target_arch = "x86_64")]
    Avx2(Avx2),
    #[cfg(target_arch = "x86_64")]
    Avx512(Avx512),
    #[cfg(target_arch = "x86_64")]
    ShaNi(ShaNi),
    #[cfg(target_arch = "x86_64")]
    ShaNiWide(ShaNiWide),
}

impl Sha256Kernel {
    /// The fastest that this processor can run.
    pub(crate) fn detect() -> Self {
        Self::all().last().unwrap_or(Self::Single)
    }

    /// Those that this processor can run, from the plainest to the fastest.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        #[cfg(target_arch = "x86_64")]
        let few = [
            Avx2::detect().map(Self::Avx2),
            Avx512::detect().map(Self::Avx512),
            ShaNi::detect().map(Self::ShaNi),
            ShaNiWide::detect().map(Self::ShaNiWide),
        ];
        #[cfg(not(target_arch = "x86_64"))]
        let few = [];
        std::iter::once(Self::Single).chain(few.into_iter().flatten())
    }
}

impl BlockHash for Sha256Kernel {
    type Chaining = [u32; 8];
    type Digest = [u8; 32];

    const START: [u32; 8] = [
        0x6a09_e667,
        0xbb67_ae85,
        0x3c6e_f372,
        0xa54f_f53a,
        0x510e_527f,
        0x9b05_688c,
        0x1f83_d9ab,
        0x5be0_cd19,
    ];

    fn lanes(self) -> usize {
        match self {
            Self::Single => 1,
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(_) | Self::Avx512(_) => sha256_lanes::LANES,
            #[cfg(target_arch = "x86_64")]
            Self::ShaNi(_) => ShaNi::LANES,
            #[cfg(target_arch = "x86_64")]
            Self::ShaNiWide(_) => ShaNiWide::LANES,
        }
    }

    fn compress(self, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
        match self {
            _ if messages.len() == 1 => sha2::block_api::compress256(&mut chaining[0], messages[0]),
            Self::Single => {
                for (chaining, message) in chaining.iter_mut().zip(messages) {
                    sha2::block_api::compress256(chaining, message);
                }
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(proof) => sha256_lanes::with_avx2(proof, chaining, messages),
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(proof) => sha256_lanes::with_avx512(proof, chaining, messages),
            #[cfg(target_arch = "x86_64")]
            Self::ShaNi(proof) => proof.compress(chaining, messages),
            #[cfg(target_arch = "x86_64")]
            Self::ShaNiWide(proof) => proof.compress(chaining, messages),
        }
    }

    fn length_bytes(bits: u64) -> [u8; 8] {
        bits.to_be_bytes()
    }

    fn digest(chaining: [u32; 8]) -> [u8; 32] {
        let mut digest = [0; 32];
        for (bytes, word) in digest.as_chunks_mut().0.iter_mut().zip(chaining) {
            *bytes = word.to_be_bytes();
        }
        digest
    }
}

/// The first 32 bits of the fractional parts of the cube roots of the first 64 primes, four for each quarter of a round of 16.
#[cfg(target_arch = "x86_64")]
#[rustfmt::skip]
pub(super) const CUBE_ROOTS: [[u32; 4]; 16] = [
    [0x428a_2f98, 0x7137_4491, 0xb5c0_fbcf, 0xe9b5_dba5], [0x3956_c25b, 0x59f1_11f1, 0x923f_82a4, 0xab1c_5ed5],
    [0xd807_aa98, 0x1283_5b01, 0x2431_85be, 0x550c_7dc3], [0x72be_5d74, 0x80de_b1fe, 0x9bdc_06a7, 0xc19b_f174],
    [0xe49b_69c1, 0xefbe_4786, 0x0fc1_9dc6, 0x240c_a1cc], [0x2de9_2c6f, 0x4a74_84aa, 0x5cb0_a9dc, 0x76f9_88da],
    [0x983e_5152, 0xa831_c66d, 0xb003_27c8, 0xbf59_7fc7], [0xc6e0_0bf3, 0xd5a7_9147, 0x06ca_6351, 0x1429_2967],
    [0x27b7_0a85, 0x2e1b_2138, 0x4d2c_6dfc, 0x5338_0d13], [0x650a_7354, 0x766a_0abb, 0x81c2_c92e, 0x9272_2c85],
    [0xa2bf_e8a1, 0xa81a_664b, 0xc24b_8b70, 0xc76c_51a3], [0xd192_e819, 0xd699_0624, 0xf40e_3585, 0x106a_a070],
    [0x19a4_c116, 0x1e37_6c08, 0x2748_774c, 0x34b0_bcb5], [0x391c_0cb3, 0x4ed8_aa4a, 0x5b9c_ca4f, 0x682e_6ff3],
    [0x748f_82ee, 0x78a5_636f, 0x84c8_7814, 0x8cc7_0208], [0x90be_fffa, 0xa450_6ceb, 0xbef9_a3f7, 0xc671_78f2],
];
