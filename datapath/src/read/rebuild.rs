//! Rebuilds and verifies the missing units of one stripe from the available ones. Pure; runs on a worker.
//!
//! Every input unit has passed its own CRC. Each output must match the CRC that a parity unit carries for it.
//! Inconsistent units (a write of another blob, a bug) are identified by leaving out one unit, then two.

use crate::shard_io::Unit;
use ashlar_erasure::{Codec, Geometry, SlotSet};
use ashlar_hashing::crc64nvme;
use ashlar_runtime::{BufPool, PooledBuf};
use ashlar_types::UnitSum;
use bytes::Bytes;

/// What units are made with.
pub(crate) struct Code<'a> {
    pub(crate) codec: &'a Codec,
    pub(crate) buffers: &'a BufPool,
}

impl Code<'_> {
    /// For the units of some slots, with anything in it.
    fn room(&self, shape: &Shape, slots: SlotSet) -> Vec<PooledBuf> {
        slots.iter().map(|_| self.buffers.take(shape.unit_len)).collect()
    }
}

/// Lengths of a stripe's units.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    k: u8,
    unit_len: usize,
    /// Stored length by slot.
    lens: Vec<u32>,
    /// Data slots that a short stripe does not reach: known without asking.
    pub(crate) empty: SlotSet,
}

/// How hard to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tries {
    /// All units are taken for right.
    Direct,
    /// One or two of the units may be wrong.
    LeavingOut,
}

impl Shape {
    pub(crate) fn of(geometry: &Geometry, chunk_len: u64, stripe: u32) -> Self {
        let slots = geometry.k() + geometry.m();
        let lens: Vec<u32> = (0..slots).map(|slot| geometry.unit_data_len(chunk_len, stripe, slot)).collect();
        let empty = (0..geometry.k()).filter(|slot| lens[usize::from(*slot)] == 0).collect();
        let unit_len = geometry.stripe(chunk_len, stripe).unit_len as usize;
        Self { k: geometry.k(), unit_len, lens, empty }
    }
}

/// The units of `lacking`; `None` if no choice of units gives bytes that verify.
pub(crate) fn rebuild(
    code: &Code<'_>,
    shape: &Shape,
    units: &[Option<Unit>],
    lacking: SlotSet,
    tries: Tries,
) -> Option<Vec<(u8, Unit)>> {
    let data = SlotSet::first(shape.k);
    let parity = lacking.without(data);
    if parity.is_empty() {
        return rebuild_data(code, shape, units, lacking, tries);
    }
    // No other unit knows the CRC of a parity unit. It is made from all data units, each of which has been verified.
    let found = found(units);
    let absent = data.without(found).without(shape.empty);
    let mut rebuilt =
        if absent.is_empty() { Vec::new() } else { rebuild_data(code, shape, units, absent, tries)? };
    let mut units = units.to_vec();
    for (slot, unit) in &rebuilt {
        units[usize::from(*slot)] = Some(unit.clone());
    }
    rebuilt.extend(encode(code, shape, &units, parity)?);
    Some(rebuilt)
}

fn found(units: &[Option<Unit>]) -> SlotSet {
    units.iter().zip(0..).filter(|(unit, _)| unit.is_some()).map(|(_, slot)| slot).collect()
}

fn rebuild_data(
    code: &Code<'_>,
    shape: &Shape,
    units: &[Option<Unit>],
    lacking: SlotSet,
    tries: Tries,
) -> Option<Vec<(u8, Unit)>> {
    let found = found(units);
    if let Some(rebuilt) = rebuild_from(code, shape, units, found, lacking) {
        return Some(rebuilt);
    }
    if tries == Tries::Direct {
        return None;
    }
    let pairs =
        found.iter().flat_map(|a| found.iter().filter(move |b| a < *b).map(move |b| SlotSet::of(&[a, b])));
    let singles = found.iter().map(|slot| SlotSet::of(&[slot]));
    singles
        .chain(pairs)
        .find_map(|left_out| rebuild_from(code, shape, units, found.without(left_out), lacking))
}

/// Parity units from all data units of the stripe.
fn encode(
    code: &Code<'_>,
    shape: &Shape,
    units: &[Option<Unit>],
    parity: SlotSet,
) -> Option<Vec<(u8, Unit)>> {
    let data = &units[..usize::from(shape.k)];
    let plan = code.codec.plan(SlotSet::first(shape.k), parity).ok()?;
    let sources: Vec<Bytes> = data.iter().map(|unit| padded(unit.as_ref(), shape.unit_len)).collect();
    let sources: Vec<&[u8]> = sources.iter().map(|source| &source[..]).collect();
    let mut made = code.room(shape, parity);
    let mut targets: Vec<&mut [u8]> = made.iter_mut().map(|unit| &mut unit[..]).collect();
    code.codec.reconstruct(&plan, &sources, &mut targets).ok()?;
    let sums: Vec<u64> =
        data.iter().map(|unit| unit.as_ref().map_or_else(|| crc64nvme(&[]), |unit| unit.sum.crc64)).collect();
    let unit = |(slot, bytes): (u8, PooledBuf)| {
        let sum = UnitSum {
            len: *shape.lens.get(usize::from(slot))?,
            crc64: crc64nvme(&bytes),
            data: sums.clone(),
        };
        Some((slot, Unit { bytes: Bytes::from_owner(bytes), sum }))
    };
    plan.targets().zip(made).map(unit).collect()
}

fn rebuild_from(
    code: &Code<'_>,
    shape: &Shape,
    units: &[Option<Unit>],
    from: SlotSet,
    lacking: SlotSet,
) -> Option<Vec<(u8, Unit)>> {
    let unit = |slot: u8| units.get(usize::from(slot)).and_then(Option::as_ref);
    // A data slot is lacking, so k slots include a parity slot, and it knows the CRCs of the data.
    let witness = from.iter().find(|slot| *slot >= shape.k).and_then(unit)?;
    let known = &witness.sum.data;
    if known.len() != usize::from(shape.k) {
        return None;
    }
    let plan = code.codec.plan(union(from, shape.empty), lacking).ok()?;
    let sources: Vec<Bytes> = plan.sources().map(|slot| padded(unit(slot), shape.unit_len)).collect();
    let sources: Vec<&[u8]> = sources.iter().map(|source| &source[..]).collect();
    let mut rebuilt = code.room(shape, lacking);
    let mut targets: Vec<&mut [u8]> = rebuilt.iter_mut().map(|unit| &mut unit[..]).collect();
    code.codec.reconstruct(&plan, &sources, &mut targets).ok()?;
    plan.targets()
        .zip(rebuilt)
        .map(|(slot, bytes)| {
            let len = *shape.lens.get(usize::from(slot))?;
            let bytes = Bytes::from_owner(bytes).slice(..usize::try_from(len).ok()?);
            let crc64 = crc64nvme(&bytes);
            let right = known.get(usize::from(slot)) == Some(&crc64);
            let sum = UnitSum { len, crc64, data: Vec::new() };
            right.then(|| (slot, Unit { bytes, sum }))
        })
        .collect()
}

pub(crate) fn union(a: SlotSet, b: SlotSet) -> SlotSet {
    a.iter().chain(b.iter()).collect()
}

/// A unit as it was coded. Without a unit: that of an empty slot.
fn padded(unit: Option<&Unit>, unit_len: usize) -> Bytes {
    match unit {
        Some(unit) if unit.bytes.len() == unit_len => unit.bytes.clone(),
        unit => {
            let mut bytes = unit.map(|unit| unit.bytes.to_vec()).unwrap_or_default();
            bytes.resize(unit_len, 0);
            bytes.into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::chunk::is_intact;

    const K: u8 = 4;
    const M: u8 = 2;
    const UNIT: usize = 64;
    const FLIPS: usize = 1_000_000;

    /// SplitMix64.
    struct Random(u64);

    impl Random {
        fn below(&mut self, bound: usize) -> usize {
            self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = self.0;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            usize::try_from(z ^ (z >> 31)).unwrap() % bound
        }
    }

    fn coded(codec: &Codec, random: &mut Random) -> Vec<Unit> {
        let mut bytes = vec![vec![0_u8; UNIT]; usize::from(K + M)];
        let (data, parity) = bytes.split_at_mut(K.into());
        data.iter_mut().flatten().for_each(|byte| *byte = random.below(256).to_le_bytes()[0]);
        let data: Vec<&[u8]> = data.iter().map(Vec::as_slice).collect();
        codec.encode(&data, &mut parity.iter_mut().map(Vec::as_mut_slice).collect::<Vec<_>>()).unwrap();
        let crcs: Vec<u64> = data.iter().map(|unit| crc64nvme(unit)).collect();
        let unit = |(bytes, slot): (Vec<u8>, u8)| {
            let data = if slot < K { Vec::new() } else { crcs.clone() };
            let sum = UnitSum { len: 64, crc64: crc64nvme(&bytes), data };
            Unit { bytes: bytes.into(), sum }
        };
        bytes.clone().into_iter().zip(0..).map(unit).collect()
    }

    #[test]
    fn a_flipped_byte_never_gives_wrong_bytes_that_verify() {
        let (codec, mut random) = (Codec::new(K, M).unwrap(), Random(1));
        let code = Code { codec: &codec, buffers: &BufPool::new(1 << 20) };
        let geometry = Geometry::new(K, M, 64).unwrap();
        let shape = Shape::of(&geometry, geometry.row_len(), 0);
        let (mut found, mut undone) = (0, 0);
        let mut units = coded(&codec, &mut random);
        for flip in 0..FLIPS {
            if flip % 1000 == 0 {
                units = coded(&codec, &mut random);
            }
            let (slot, at) = (random.below(units.len()), random.below(UNIT));
            let mut bytes = units[slot].bytes.to_vec();
            bytes[at] ^= 1 << random.below(8);
            let flipped = Unit { bytes: bytes.into(), sum: units[slot].sum.clone() };
            // The unit's own checksum detects damage at any position.
            assert!(!is_intact(&flipped), "slot {slot}, byte {at}");
            found += 1;
            // Later damage corrupts the rebuilt unit, which the checksums in the parity units detect.
            let lacking = (0..K).find(|lacking| usize::from(*lacking) != slot).unwrap();
            let mut given: Vec<Option<Unit>> = units.iter().cloned().map(Some).collect();
            given[usize::from(lacking)] = None;
            given[slot] = Some(flipped);
            for tries in [Tries::Direct, Tries::LeavingOut] {
                if let Some(rebuilt) = rebuild(&code, &shape, &given, SlotSet::of(&[lacking]), tries) {
                    assert_eq!(
                        rebuilt[0].1.bytes,
                        units[usize::from(lacking)].bytes,
                        "slot {slot}, byte {at}"
                    );
                    undone += usize::from(tries == Tries::LeavingOut);
                }
            }
        }
        assert_eq!((found, undone), (FLIPS, FLIPS));
    }
}
