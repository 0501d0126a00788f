//! The way through the slices that all vector kernels share.
//!
//! Goes through all slices at once, a few vectors of each at a time. The sums stay in registers until they are whole, so
//! inputs are read once and outputs written once. A slice may begin anywhere and have any length.

use super::lanes::Lanes;
use crate::slots::SLOTS_MAX;

/// A cache line of every x86-64 processor.
const LINE: usize = 64;

/// The prefetch distance: how many inputs ahead of the one being loaded, in load order.
///
/// Units of a stripe are usually a multiple of 4 KiB apart, so their columns compete for the eight or twelve
/// ways of one L1 cache set. With a wide code, prefetching a fixed number of bytes ahead in every input at
/// once would evict lines before they are used.
const INPUTS_AHEAD: usize = 4;

/// Coefficients made ready for a kernel, and the way to multiply by them.
pub(super) trait Matrix<L: Lanes, const OUTPUTS: usize> {
    /// The sums of all outputs over some columns.
    fn multiply<const VECTORS: usize>(
        &self,
        lanes: L,
        columns: impl Columns<L, VECTORS>,
    ) -> [[L::Vector; VECTORS]; OUTPUTS];
}

/// Columns that are worked on at a time.
pub(super) trait Columns<L: Lanes, const VECTORS: usize>: Copy {
    fn inputs(&self) -> usize;
    /// An input's bytes in these columns. Inputs are asked for in their order.
    fn input(&self, lanes: L, input: usize) -> &[u8];
    fn load(&self, lanes: L, bytes: &[u8], vector: usize) -> L::Vector;
    fn store(&self, lanes: L, vectors: &[L::Vector; VECTORS], output: &mut [u8]);
}

/// Whole vectors from `at` on.
#[derive(Clone, Copy)]
struct Whole<'a> {
    inputs: &'a [&'a [u8]],
    /// For each input, where the one to be asked for meanwhile begins.
    ahead: &'a [*const u8; SLOTS_MAX as usize],
    at: usize,
}

/// The last columns, fewer than a vector has.
#[derive(Clone, Copy)]
struct Rest<'a> {
    inputs: &'a [&'a [u8]],
    at: usize,
}

/// Sets all outputs, `VECTORS` vectors of each at a time. All slices have the length of the first output.
#[inline(always)]
pub(super) fn sweep<L: Lanes, const OUTPUTS: usize, const VECTORS: usize>(
    lanes: L,
    matrix: &impl Matrix<L, OUTPUTS>,
    inputs: &[&[u8]],
    outputs: &mut [&mut [u8]],
) {
    let outputs: &mut [&mut [u8]; OUTPUTS] = outputs.try_into().expect("the caller counted the outputs");
    let len = outputs[0].len();
    let ahead = &ahead(inputs, L::LEN * VECTORS);
    let mut at = 0;
    while len - at >= L::LEN * VECTORS {
        step::<L, OUTPUTS, VECTORS>(lanes, matrix, Whole { inputs, ahead, at }, outputs);
        at += L::LEN * VECTORS;
    }
    while len - at >= L::LEN {
        step::<L, OUTPUTS, 1>(lanes, matrix, Whole { inputs, ahead, at }, outputs);
        at += L::LEN;
    }
    if at < len {
        step::<L, OUTPUTS, 1>(lanes, matrix, Rest { inputs, at }, outputs);
    }
}

#[inline(always)]
fn step<L: Lanes, const OUTPUTS: usize, const VECTORS: usize>(
    lanes: L,
    matrix: &impl Matrix<L, OUTPUTS>,
    columns: impl Columns<L, VECTORS>,
    outputs: &mut [&mut [u8]; OUTPUTS],
) {
    let sums = matrix.multiply(lanes, columns);
    for output in 0..OUTPUTS {
        columns.store(lanes, &sums[output], outputs[output]);
    }
}

/// After the last input comes the first one, a step further on.
#[inline(always)]
fn ahead(inputs: &[&[u8]], step_len: usize) -> [*const u8; SLOTS_MAX as usize] {
    let mut ahead = [std::ptr::null(); SLOTS_MAX as usize];
    let (mut next, mut offset) = (0, 0);
    for order in 0..inputs.len() + INPUTS_AHEAD {
        if order >= INPUTS_AHEAD {
            ahead[order - INPUTS_AHEAD] = inputs[next].as_ptr().wrapping_add(offset);
        }
        next += 1;
        if next == inputs.len() {
            (next, offset) = (0, offset + step_len);
        }
    }
    ahead
}

impl<L: Lanes, const VECTORS: usize> Columns<L, VECTORS> for Whole<'_> {
    #[inline(always)]
    fn inputs(&self) -> usize {
        self.inputs.len()
    }

    #[inline(always)]
    fn input(&self, lanes: L, input: usize) -> &[u8] {
        // Seeing that there are never more inputs than this, the compiler would unroll loops over them for the most.
        let ahead = self.ahead[input % self.ahead.len()];
        for offset in (0..L::LEN * VECTORS).step_by(LINE) {
            lanes.prefetch(ahead.wrapping_add(self.at + offset));
        }
        &self.inputs[input][self.at..self.at + L::LEN * VECTORS]
    }

    #[inline(always)]
    fn load(&self, lanes: L, bytes: &[u8], vector: usize) -> L::Vector {
        lanes.load(&bytes[vector * L::LEN..(vector + 1) * L::LEN])
    }

    #[inline(always)]
    fn store(&self, lanes: L, vectors: &[L::Vector; VECTORS], output: &mut [u8]) {
        let bytes = &mut output[self.at..self.at + L::LEN * VECTORS];
        for vector in 0..VECTORS {
            lanes.store(vectors[vector], &mut bytes[vector * L::LEN..(vector + 1) * L::LEN]);
        }
    }
}

impl<L: Lanes> Columns<L, 1> for Rest<'_> {
    #[inline(always)]
    fn inputs(&self) -> usize {
        self.inputs.len()
    }

    #[inline(always)]
    fn input(&self, _lanes: L, input: usize) -> &[u8] {
        &self.inputs[input][self.at..]
    }

    #[inline(always)]
    fn load(&self, lanes: L, bytes: &[u8], _vector: usize) -> L::Vector {
        lanes.load_part(bytes)
    }

    #[inline(always)]
    fn store(&self, lanes: L, vectors: &[L::Vector; 1], output: &mut [u8]) {
        lanes.store_part(vectors[0], &mut output[self.at..]);
    }
}
