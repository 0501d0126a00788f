//! Bytes of objects: they do not compress, and follow from the seed, so that what is read can be compared.

use crate::plan::Weighted;
use bytes::Bytes;

/// Objects begin at so many places of the same bytes.
const PLACES: u64 = 64 << 10;

/// SplitMix64: the same numbers for the same seed.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

pub(crate) struct Content {
    seed: u64,
    bytes: Bytes,
}

impl Content {
    pub(crate) fn new(seed: u64, longest: u64) -> Self {
        let mut random = Random::new(seed);
        let words = (longest + PLACES).div_ceil(8);
        let bytes: Vec<u8> = (0..words).flat_map(|_| random.next().to_le_bytes()).collect();
        Self { seed, bytes: bytes.into() }
    }

    /// A number that belongs to a key.
    pub(crate) fn number(&self, key: &str) -> u64 {
        key.bytes().fold(self.seed, |sum, byte| Random::new(sum ^ u64::from(byte)).next())
    }

    /// Which of the sizes the object of a key has.
    pub(crate) fn len(&self, key: &str, sizes: &Weighted<u64>) -> u64 {
        sizes.pick(Random::new(self.number(key)).next())
    }

    pub(crate) fn of(&self, key: &str, len: u64) -> Bytes {
        let at = usize::try_from(self.number(key) % PLACES).unwrap_or_default();
        self.bytes.slice(at..at + usize::try_from(len).unwrap_or(usize::MAX - at))
    }
}
