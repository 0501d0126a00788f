//! Values of a history as the bytes of objects, and back: what a read returns tells which write it comes from.

use ashlar_sim::{check::history::Value, world::Seed};
use ashlar_types::ETag;
use bytes::Bytes;
use md5::{Digest, Md5};

/// Number and length stand before the pattern.
const HEAD: usize = 16;
/// The smallest part that may have others behind it.
const PART_MIN: usize = 5 << 20;

/// The size of a value's object: some are stored inline in metadata, some in one stripe, some in several.
pub fn len_of(value: Value) -> usize {
    let mut seed = Seed::new(value.0 ^ 0x00c0_7e47);
    match seed.below(100) {
        0..25 => HEAD + seed.index(16 << 10),
        25..70 => (17 << 10) + seed.index(60 << 10),
        70..95 => (80 << 10) + seed.index(300 << 10),
        _ => (400 << 10) + seed.index(1200 << 10),
    }
}

/// A part that is long enough to have others behind it.
pub fn part_len(value: Value) -> usize {
    PART_MIN + usize::try_from(value.0 % 1000).unwrap_or(0)
}

pub fn bytes_of(value: Value, len: usize) -> Bytes {
    let mut out = Vec::with_capacity(len + 8);
    out.extend_from_slice(&value.0.to_le_bytes());
    out.extend_from_slice(&(len as u64).to_le_bytes());
    let mut seed = Seed::new(value.0);
    while out.len() < len {
        out.extend_from_slice(&seed.number().to_le_bytes());
    }
    out.truncate(len);
    out.into()
}

/// The values that these bytes are made of, one after another; `None`: nobody ever wrote this.
pub fn values_of(mut bytes: &[u8]) -> Option<Vec<Value>> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let word = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
        let (value, len) = (Value(word(0)?), usize::try_from(word(8)?).ok()?);
        let own = bytes.get(..len)?;
        if own != bytes_of(value, len) {
            return None;
        }
        values.push(value);
        bytes = bytes.get(len..)?;
    }
    Some(values)
}

pub fn tag_of(bytes: &[u8]) -> ETag {
    ETag::from_md5(Md5::digest(bytes).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_written_is_recognised_and_nothing_else() {
        let of = |value| bytes_of(Value(value), len_of(Value(value)));
        let both = [of(7), of(8)].concat();
        assert_eq!(values_of(&both), Some(vec![Value(7), Value(8)]));
        assert_eq!(values_of(&both[..both.len() - 1]), None);
        let mut mixed = both.clone();
        let last = mixed.len() - 1;
        mixed[last] ^= 1;
        assert_eq!(values_of(&mixed), None);
    }
}
