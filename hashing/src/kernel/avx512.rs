//! Words of sixteen messages in a vector of AVX-512.

use super::{avx2::Avx2, messages::LANES_MAX, transpose::Vector};
use crate::framing::Block;
use std::arch::x86_64::*;

/// Proof that the processor has AVX-512 F and VL, and AVX2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Avx512(Avx2);

impl Avx512 {
    pub(crate) fn detect() -> Option<Self> {
        Avx2::detect()
            .filter(|_| is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl"))
            .map(Self)
    }

    pub(super) fn avx2(self) -> Avx2 {
        self.0
    }
}

#[derive(Clone, Copy)]
pub(super) struct Words16(__m512i);

/// Instructions that touch registers only.
macro_rules! registers {
    ($($instructions:tt)*) => {
        // SAFETY: `Words16` and `Avx512` exist only where AVX-512 F was detected.
        unsafe { $($instructions)* }
    };
}

impl Vector for Words16 {
    const LANES: usize = 16;
    type Proof = Avx512;

    #[inline(always)]
    fn splat(_: Avx512, word: u32) -> Self {
        Self(registers!(_mm512_set1_epi32(word.cast_signed())))
    }

    #[inline(always)]
    fn load(_: Avx512, words: &[u32; LANES_MAX]) -> Self {
        // SAFETY: AVX-512 F was detected, and the array has the 64 bytes that are read.
        Self(unsafe { _mm512_loadu_si512(words.as_ptr().cast()) })
    }

    #[inline(always)]
    fn store(self, words: &mut [u32; LANES_MAX]) {
        // SAFETY: AVX-512 F was detected, and the array has the 64 bytes that are written.
        unsafe { _mm512_storeu_si512(words.as_mut_ptr().cast(), self.0) }
    }

    #[inline(always)]
    fn add(self, other: Self) -> Self {
        Self(registers!(_mm512_add_epi32(self.0, other.0)))
    }

    #[inline(always)]
    fn rotate_left(self, bits: u32) -> Self {
        Self(registers!(_mm512_rolv_epi32(self.0, _mm512_set1_epi32(bits.cast_signed()))))
    }

    // The last argument of a ternary operation is its truth table.

    #[inline(always)]
    fn choose(self, set: Self, clear: Self) -> Self {
        Self(registers!(_mm512_ternarylogic_epi32::<0xca>(self.0, set.0, clear.0)))
    }

    #[inline(always)]
    fn xor(self, b: Self, c: Self) -> Self {
        Self(registers!(_mm512_ternarylogic_epi32::<0x96>(self.0, b.0, c.0)))
    }

    #[inline(always)]
    fn xor_or_not(self, b: Self, c: Self) -> Self {
        Self(registers!(_mm512_ternarylogic_epi32::<0x2d>(self.0, b.0, c.0)))
    }

    #[inline(always)]
    fn take(_: Avx512, [a, b, c, d]: [&Block; 4], _part: usize) -> [Self; 4] {
        // SAFETY: AVX-512 F was detected, and a block has the 64 bytes that are read.
        let (a, b) =
            unsafe { (_mm512_loadu_si512(a.as_ptr().cast()), _mm512_loadu_si512(b.as_ptr().cast())) };
        // SAFETY: as above.
        let (c, d) =
            unsafe { (_mm512_loadu_si512(c.as_ptr().cast()), _mm512_loadu_si512(d.as_ptr().cast())) };
        registers! {
            let (ab, ab_high) = (_mm512_unpacklo_epi32(a, b), _mm512_unpackhi_epi32(a, b));
            let (cd, cd_high) = (_mm512_unpacklo_epi32(c, d), _mm512_unpackhi_epi32(c, d));
            [
                Self(_mm512_unpacklo_epi64(ab, cd)),
                Self(_mm512_unpackhi_epi64(ab, cd)),
                Self(_mm512_unpacklo_epi64(ab_high, cd_high)),
                Self(_mm512_unpackhi_epi64(ab_high, cd_high)),
            ]
        }
    }

    #[inline(always)]
    fn turn([a, b, c, d]: [Self; 4]) -> [Self; 4] {
        registers! {
            let (ab, ab_odd) = (_mm512_shuffle_i32x4::<0x88>(a.0, b.0), _mm512_shuffle_i32x4::<0xdd>(a.0, b.0));
            let (cd, cd_odd) = (_mm512_shuffle_i32x4::<0x88>(c.0, d.0), _mm512_shuffle_i32x4::<0xdd>(c.0, d.0));
            [
                Self(_mm512_shuffle_i32x4::<0x88>(ab, cd)),
                Self(_mm512_shuffle_i32x4::<0x88>(ab_odd, cd_odd)),
                Self(_mm512_shuffle_i32x4::<0xdd>(ab, cd)),
                Self(_mm512_shuffle_i32x4::<0xdd>(ab_odd, cd_odd)),
            ]
        }
    }
}
