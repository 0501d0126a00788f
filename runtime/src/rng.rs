//! Randomness: ids, salts, jitter and credentials.

use std::{cell::RefCell, fmt::Debug};

/// 64 numbers, which cost about twice as much as one.
const BUFFER_BYTES: usize = 512;

pub trait Rng: Debug + Send + Sync {
    /// Fills `out` with bytes fit for secrets.
    fn fill(&self, out: &mut [u8]);

    /// The source of [`RngExt::buffered`].
    fn fill_buffered(&self, out: &mut [u8]) {
        self.fill(out);
    }
}

/// Numbers from any source of bytes.
pub trait RngExt: Rng {
    /// As unpredictable as [`Rng::fill`], without a system call for each number. But clones of a running virtual machine
    /// repeat what was buffered, so this is not for keys, nonces or values that must be unique.
    fn buffered(&self) -> Buffered<'_, Self> {
        Buffered(self)
    }

    fn u64(&self) -> u64 {
        let mut raw = [0; 8];
        self.fill(&mut raw);
        u64::from_le_bytes(raw)
    }

    fn u128(&self) -> u128 {
        let mut raw = [0; 16];
        self.fill(&mut raw);
        u128::from_le_bytes(raw)
    }

    /// A number in `0..bound`; 0 for a bound of 0. Biased by less than 2^-64 x bound.
    fn below(&self, bound: u64) -> u64 {
        let product = u128::from(self.u64()) * u128::from(bound);
        u64::try_from(product >> 64).expect("the upper half of a product of two u64 fits one")
    }
}

impl<R: Rng + ?Sized> RngExt for R {}

/// See [`RngExt::buffered`].
#[derive(Debug)]
pub struct Buffered<'a, R: ?Sized>(&'a R);

impl<R: Rng + ?Sized> Rng for Buffered<'_, R> {
    fn fill(&self, out: &mut [u8]) {
        self.0.fill_buffered(out);
    }
}

/// The operating system's generator.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealRng;

impl Rng for RealRng {
    fn fill(&self, out: &mut [u8]) {
        getrandom::fill(out).expect("the system's random source does not fail after boot");
    }

    fn fill_buffered(&self, out: &mut [u8]) {
        thread_local!(static UNUSED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });
        UNUSED.with_borrow_mut(|unused| take(unused, self, out));
    }
}

/// Fills `out` from `unused`, which is refilled if it has too few bytes.
fn take(unused: &mut Vec<u8>, source: &impl Rng, out: &mut [u8]) {
    if unused.len() < out.len() {
        unused.resize(BUFFER_BYTES.max(out.len()), 0);
        source.fill(unused);
    }
    let rest = unused.len() - out.len();
    out.copy_from_slice(&unused[rest..]);
    unused.truncate(rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        collections::BTreeSet,
        sync::atomic::{AtomicUsize, Ordering},
    };

    #[derive(Debug, Default)]
    struct Counted(AtomicUsize);

    impl Rng for Counted {
        fn fill(&self, out: &mut [u8]) {
            self.0.fetch_add(1, Ordering::Relaxed);
            RealRng.fill(out);
        }
    }

    #[test]
    fn buffered_numbers_share_a_system_call() {
        let (source, mut unused) = (Counted::default(), Vec::new());
        (0..640).for_each(|_| take(&mut unused, &source, &mut [0; 8]));
        assert_eq!(source.0.into_inner(), 10);
    }

    #[test]
    fn buffered_bytes_are_never_repeated() {
        let mut bytes = Vec::new();
        for len in [0, 8, 16, 3, 500, 512, 8, 513, 2000, 1].repeat(10) {
            let mut out = vec![0; len];
            RealRng.buffered().fill(&mut out);
            bytes.extend(out);
        }
        let distinct: BTreeSet<_> = bytes.windows(8).collect();
        assert_eq!(distinct.len(), bytes.len() - 7);
    }
}
