//! The benchmark inputs: stripe shapes, and the memory that holds them.

use std::{
    fmt,
    time::{Duration, Instant},
};

/// Bytes of the pool that no cache holds.
const COLD_BYTES: usize = 256 << 20;
/// Bytes read and written by one side in one round while they stay in the caches.
const HOT_ROUND_BYTES: usize = 24 << 20;
const PAGE: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Parity from data.
    Encode,
    /// As many data units as there is parity, from all the others.
    Reconstruct,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) k: usize,
    pub(crate) m: usize,
    /// Bytes of a unit.
    pub(crate) unit: usize,
    pub(crate) operation: Operation,
}

impl Shape {
    /// The codes and units of the goals, each encoded and reconstructed.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let codes = [(4, 2), (8, 3), (8, 4), (12, 4)];
        codes.into_iter().flat_map(|(k, m)| {
            [4, 16, 64, 256, 1024].into_iter().flat_map(move |kib| {
                [Operation::Encode, Operation::Reconstruct].map(|operation| Self {
                    k,
                    m,
                    unit: kib << 10,
                    operation,
                })
            })
        })
    }

    /// The slots that are written. Lost data units are scattered: the codec is faster where neighbours are lost.
    pub(crate) fn written(&self) -> Vec<usize> {
        match self.operation {
            Operation::Encode => (self.k..self.k + self.m).collect(),
            Operation::Reconstruct => [1, 2, 4, 7][..self.m].to_vec(),
        }
    }

    fn stripe_bytes(&self) -> usize {
        (self.k + self.m) * self.unit
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{} {} KiB {:?}", self.k, self.m, self.unit >> 10, self.operation)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caches {
    /// One stripe, again and again.
    Hot,
    /// Many stripes in turn, more than any cache holds.
    Cold,
}

#[allow(clippy::disallowed_methods, reason = "the codec knows no clock that could be simulated")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Page-aligned memory for stripes, with consecutive units as in a row buffer.
pub(crate) struct Pool(Vec<u8>);

impl Pool {
    pub(crate) fn new() -> Self {
        let mut state = 1u32;
        let bytes = std::iter::repeat_with(|| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state.to_le_bytes()[3]
        });
        Self(bytes.take(COLD_BYTES + PAGE).collect())
    }

    /// How long `work` takes for one stripe, on what `view` made of its slots.
    pub(crate) fn time<'a, V>(
        &'a mut self,
        shape: Shape,
        caches: Caches,
        view: impl Fn(Vec<&'a mut [u8]>) -> V,
        mut work: impl FnMut(&mut V),
    ) -> Duration {
        let start = self.0.as_ptr().align_offset(PAGE);
        let (stripes, passes) = match caches {
            Caches::Hot => (1, (HOT_ROUND_BYTES / shape.stripe_bytes()).max(3)),
            Caches::Cold => (COLD_BYTES / shape.stripe_bytes(), 1),
        };
        let bytes = &mut self.0[start..][..stripes * shape.stripe_bytes()];
        let mut views: Vec<V> = bytes
            .chunks_exact_mut(shape.stripe_bytes())
            .map(|stripe| view(stripe.chunks_exact_mut(shape.unit).collect()))
            .collect();
        if caches == Caches::Hot {
            work(&mut views[0]);
        }
        let begin = now();
        for _ in 0..passes {
            views.iter_mut().for_each(&mut work);
        }
        begin.elapsed() / u32::try_from(passes * stripes).expect("far fewer")
    }
}

/// The slots of a stripe that an operation reads, and those that it writes.
pub(crate) struct Flow<'a> {
    pub(crate) inputs: Vec<&'a [u8]>,
    pub(crate) outputs: Vec<&'a mut [u8]>,
}

impl<'a> Flow<'a> {
    pub(crate) fn new(shape: Shape, slots: Vec<&'a mut [u8]>) -> Self {
        let written = shape.written();
        let mut flow = Self { inputs: Vec::new(), outputs: Vec::new() };
        for (slot, unit) in slots.into_iter().enumerate() {
            if written.contains(&slot) {
                flow.outputs.push(unit);
            } else {
                flow.inputs.push(unit);
            }
        }
        flow
    }
}
