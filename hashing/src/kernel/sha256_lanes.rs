//! SHA-256 of eight messages side by side, for processors without SHA-NI.

use super::{
    avx2::{Avx2, Words8},
    avx512::Avx512,
    messages::{LANES_MAX, Messages},
    sha256::CUBE_ROOTS,
    transpose::{Next, STEPS, Vector, WORDS},
};
use crate::framing::Block;

pub(super) const LANES: usize = Words8::LANES;

pub(super) fn with_avx2(proof: Avx2, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
    // SAFETY: the proof says that the processor has the feature.
    unsafe { avx2(proof, chaining, messages) }
}

pub(super) fn with_avx512(proof: Avx512, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
    // SAFETY: the proof says that the processor has the features.
    unsafe { avx512(proof.avx2(), chaining, messages) }
}

#[target_feature(enable = "avx2")]
fn avx2(proof: Avx2, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
    compress(proof, chaining, messages);
}

/// The same vectors, but the compiler needs only one instruction for a rotation or a function of three words.
#[target_feature(enable = "avx512f,avx512vl")]
fn avx512(proof: Avx2, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
    compress(proof, chaining, messages);
}

#[allow(
    clippy::needless_range_loop,
    reason = "what an iterator calls may not be inlined, and lacks the feature then"
)]
#[inline(always)]
fn compress(proof: Avx2, chaining: &mut [[u32; 8]], messages: &[&[Block]]) {
    let Some(messages) = Messages::<1>::new(messages, LANES) else { return };
    let (zero, mut lanes) = (Words8::splat(proof, 0), [0; LANES_MAX]);
    let (mut state, mut taken, mut rows) = ([zero; 8], [[zero]; WORDS], [[zero]; WORDS]);
    for word in 0..8 {
        lanes.iter_mut().zip(&*chaining).for_each(|(lane, chaining)| *lane = chaining[word]);
        state[word] = Words8::load(proof, &lanes);
    }
    for index in 0..messages.len() {
        let mut next = Next { proof, blocks: messages.blocks(index), taken: &mut taken, rows: &mut rows };
        for step in 0..STEPS {
            next.step(step);
        }
        let (mut words, mut working) = ([zero; WORDS], state);
        for i in 0..WORDS {
            // The words of a block are big-endian.
            let [word] = rows[i];
            words[i] = Words8::splat(proof, 0x00ff_00ff).choose(word.rotate_left(8), word.rotate_left(24));
        }
        for quarter in 0..4 {
            macro_rules! rounds {
                ($($i:literal)*) => { $(working = round(proof, working, &mut words, quarter, $i);)* };
            }
            rounds!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        }
        for word in 0..8 {
            state[word] = state[word].add(working[word]);
        }
    }
    for word in 0..8 {
        state[word].store(&mut lanes);
        chaining.iter_mut().zip(lanes).for_each(|(chaining, lane)| chaining[word] = lane);
    }
}

/// Round `16 * quarter + i` of FIPS 180-4, section 6.2.2. `words` are the last 16 of the schedule.
#[inline(always)]
fn round(
    proof: Avx2,
    [a, b, c, d, e, f, g, h]: [Words8; 8],
    words: &mut [Words8; WORDS],
    quarter: usize,
    i: usize,
) -> [Words8; 8] {
    let zero = Words8::splat(proof, 0);
    let word = words[i];
    if quarter < 3 {
        let (early, late) = (words[(i + 1) % WORDS], words[(i + 14) % WORDS]);
        let early = right(early, 7).xor(right(early, 18), shifted(proof, early, 3));
        let late = right(late, 17).xor(right(late, 19), shifted(proof, late, 10));
        words[i] = word.add(early).add(words[(i + 9) % WORDS]).add(late);
    }
    let constant = Words8::splat(proof, CUBE_ROOTS.as_flattened()[WORDS * quarter + i]);
    let first =
        h.add(word).add(constant).add(e.choose(f, g)).add(right(e, 6).xor(right(e, 11), right(e, 25)));
    let second = right(a, 2).xor(right(a, 13), right(a, 22)).add(b.xor(c, zero).choose(a, b));
    [first.add(second), a, b, c, d.add(first), e, f, g]
}

#[inline(always)]
fn right(word: Words8, bits: u32) -> Words8 {
    word.rotate_left(32 - bits)
}

#[inline(always)]
fn shifted(proof: Avx2, word: Words8, bits: u32) -> Words8 {
    Words8::splat(proof, u32::MAX >> bits).choose(right(word, bits), Words8::splat(proof, 0))
}
