//! MD5 (RFC 1321): a few messages in general registers, and the choice of a kernel for more.

#[cfg(target_arch = "x86_64")]
use super::{avx2::Avx2, avx512::Avx512, md5_lanes};
use crate::{block_hash::BlockHash, framing::Block};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Md5Kernel {
    /// One message after the other.
    Single,
    /// Up to 16 messages.
    #[cfg(target_arch = "x86_64")]
    Avx2(Avx2),
    /// Up to 32 messages.
    #[cfg(target_arch = "x86_64")]
    Avx512(Avx512),
}

impl Md5Kernel {
    /// The fastest that this processor can run.
    pub(crate) fn detect() -> Self {
        Self::all().last().unwrap_or(Self::Single)
    }

    /// Those that this processor can run, from the plainest to the fastest.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        #[cfg(target_arch = "x86_64")]
        let vectors = [Avx2::detect().map(Self::Avx2), Avx512::detect().map(Self::Avx512)];
        #[cfg(not(target_arch = "x86_64"))]
        let vectors = [];
        std::iter::once(Self::Single).chain(vectors.into_iter().flatten())
    }
}

impl BlockHash for Md5Kernel {
    type Chaining = [u32; 4];
    type Digest = [u8; 16];

    const START: [u32; 4] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];

    fn lanes(self) -> usize {
        match self {
            Self::Single => 1,
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(_) => 16,
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(_) => 32,
        }
    }

    fn compress(self, chaining: &mut [[u32; 4]], messages: &[&[Block]]) {
        match self {
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(proof) if messages.len() > *SCALAR_MAX => {
                md5_lanes::with_avx2(proof, chaining, messages)
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx512(proof) if messages.len() > *SCALAR_MAX => {
                md5_lanes::with_avx512(proof, chaining, messages);
            }
            #[cfg(target_arch = "x86_64")]
            Self::Avx2(_) | Self::Avx512(_) => scalar(chaining, messages),
            Self::Single => scalar(chaining, messages),
        }
    }

    fn length_bytes(bits: u64) -> [u8; 8] {
        bits.to_le_bytes()
    }

    fn digest(chaining: [u32; 4]) -> [u8; 16] {
        let mut digest = [0; 16];
        for (bytes, word) in digest.as_chunks_mut().0.iter_mut().zip(chaining) {
            *bytes = word.to_le_bytes();
        }
        digest
    }
}

/// floor(2^32 * abs(sin(i + 1))), i in radians.
#[rustfmt::skip]
pub(super) const SINES: [u32; 64] = [
    0xd76a_a478, 0xe8c7_b756, 0x2420_70db, 0xc1bd_ceee, 0xf57c_0faf, 0x4787_c62a, 0xa830_4613, 0xfd46_9501,
    0x6980_98d8, 0x8b44_f7af, 0xffff_5bb1, 0x895c_d7be, 0x6b90_1122, 0xfd98_7193, 0xa679_438e, 0x49b4_0821,
    0xf61e_2562, 0xc040_b340, 0x265e_5a51, 0xe9b6_c7aa, 0xd62f_105d, 0x0244_1453, 0xd8a1_e681, 0xe7d3_fbc8,
    0x21e1_cde6, 0xc337_07d6, 0xf4d5_0d87, 0x455a_14ed, 0xa9e3_e905, 0xfcef_a3f8, 0x676f_02d9, 0x8d2a_4c8a,
    0xfffa_3942, 0x8771_f681, 0x6d9d_6122, 0xfde5_380c, 0xa4be_ea44, 0x4bde_cfa9, 0xf6bb_4b60, 0xbebf_bc70,
    0x289b_7ec6, 0xeaa1_27fa, 0xd4ef_3085, 0x0488_1d05, 0xd9d4_d039, 0xe6db_99e5, 0x1fa2_7cf8, 0xc4ac_5665,
    0xf429_2244, 0x432a_ff97, 0xab94_23a7, 0xfc93_a039, 0x655b_59c3, 0x8f0c_cc92, 0xffef_f47d, 0x8584_5dd1,
    0x6fa8_7e4f, 0xfe2c_e6e0, 0xa301_4314, 0x4e08_11a1, 0xf753_7e82, 0xbd3a_f235, 0x2ad7_d2bb, 0xeb86_d391,
];

/// Bits by which the steps of a round rotate, again and again.
pub(super) const ROTATIONS: [[u32; 4]; 4] =
    [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// The word that a round begins with, and how far it is to the next one, modulo 16.
pub(super) const ORDER: [(usize, usize); 4] = [(0, 1), (1, 5), (5, 3), (0, 7)];

/// The most messages for which vectors are slower than [`scalar`]. Vector instructions take two cycles on Zen 5.
#[cfg(target_arch = "x86_64")]
static SCALAR_MAX: std::sync::LazyLock<usize> = std::sync::LazyLock::new(|| {
    // Its family is 0x1a. The base family and the extended one are added, and no processor of Intel has that sum.
    let version = std::arch::x86_64::__cpuid(1).eax;
    if (version >> 8 & 0xf) + (version >> 20 & 0xff) == 0x1a { 4 } else { 3 }
});

fn scalar(chaining: &mut [[u32; 4]], messages: &[&[Block]]) {
    // Four messages do not fit the general registers.
    let group = if messages.len() == 4 { 2 } else { 3 };
    for group in chaining.chunks_mut(group).zip(messages.chunks(group)) {
        match group {
            ([a], &[x]) => interleave([a], [x]),
            ([a, b], &[x, y]) => interleave([a, b], [x, y]),
            ([a, b, c], &[x, y, z]) => interleave([a, b, c], [x, y, z]),
            _ => panic!("each message has a chaining value"),
        }
    }
}

/// The steps of further messages fill the time that each step waits for the one before.
fn interleave<const N: usize>(chaining: [&mut [u32; 4]; N], messages: [&[Block]; N]) {
    let len = messages[0].len();
    assert!(messages.iter().all(|message| message.len() == len), "as many blocks of each message");
    let mut sums = chaining.each_ref().map(|chaining| **chaining);
    for index in 0..len {
        let (blocks, mut states) = (messages.map(|message| &message[index]), sums);
        macro_rules! rounds {
            ($($round:literal)*) => {$(
                rounds!($round; 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
            )*};
            ($round:literal; $($i:literal)*) => {$(
                for lane in 0..N {
                    states[lane] = step(states[lane], blocks[lane], $round, $i);
                }
            )*};
        }
        rounds!(0 1 2 3);
        for (sum, state) in sums.as_flattened_mut().iter_mut().zip(states.as_flattened()) {
            *sum = sum.wrapping_add(*state);
        }
    }
    chaining.into_iter().zip(sums).for_each(|(chaining, sum)| *chaining = sum);
}

/// The `i`th step of a round. It depends on `b`, the previous step's result, so the dependency chain sets the
/// speed: four or five instructions, if everything else is summed first. The two halves of the function G
/// have no bit in common and can be added separately, so that only one of them waits.
#[inline(always)]
fn step([a, b, c, d]: [u32; 4], block: &Block, round: usize, i: usize) -> [u32; 4] {
    let (early, late) = match round {
        0 => (0, d ^ (b & (c ^ d))),
        1 => (c & !d, b & d),
        2 => (0, b ^ (c ^ d)),
        _ => (0, c ^ (b | !d)),
    };
    let (first, stride) = ORDER[round];
    let word = u32::from_le_bytes(block.as_chunks().0[(first + stride * i) % 16]);
    let sum = settled(a.wrapping_add(word).wrapping_add(SINES[16 * round + i]).wrapping_add(early));
    let sum = sum.wrapping_add(late).rotate_left(ROTATIONS[round][i % 4]);
    [d, b.wrapping_add(sum), b, c]
}

/// Keeps the compiler from adding in another order.
#[inline(always)]
fn settled(sum: u32) -> u32 {
    #[cfg(target_arch = "x86_64")]
    {
        let mut sum = sum;
        // SAFETY: there is no instruction in it.
        unsafe {
            std::arch::asm!("/* {0:e} */", inout(reg) sum, options(pure, nomem, nostack, preserves_flags))
        };
        sum
    }
    #[cfg(not(target_arch = "x86_64"))]
    sum
}
