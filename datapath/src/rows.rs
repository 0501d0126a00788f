//! Rows: the bytes of one stripe, from the body to its k+m units.
//!
//! Owns the buffer of a row and what is done to it while it is in cache: parity and unit checksums, which combine to
//! that of the object. A row is one buffer; its units are windows into it, so they reach the drives without a copy.
//! Lifecycle: filled by the intake -> coded -> units on their way -> back to the pool with the last of them.

use crate::shard_io::Unit;
use ashlar_erasure::{Codec, CodecError, Geometry};
use ashlar_hashing::{combine_crc64nvme, crc64nvme};
use ashlar_runtime::{BufPool, ByteBudget, PooledBuf, Reservation, share::Turn};
use ashlar_types::UnitSum;
use bytes::Bytes;
use metrics::Gauge;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// Unused buffers are kept for a few dozen requests, but for at most a quarter of the budget: they are not part of it.
const IDLE_MAX_BYTES: usize = 32 << 20;

/// Memory of rows: a budget in which requests take turns, row by row, and the buffers behind it.
///
/// No deadlock: a request waits for a row only after it has given back all that it held (see `write::rows`), and a row that
/// is coded needs nothing of this budget to reach its drives.
pub(crate) struct RowMemory {
    pool: BufPool,
    budget: ByteBudget,
    live: Arc<LiveBytes>,
}

/// Bytes of rows that are in memory, wherever they wait.
struct LiveBytes {
    bytes: AtomicU64,
    gauge: Gauge,
}

impl RowMemory {
    pub(crate) fn new(budget: ByteBudget, gauge: Gauge) -> Self {
        let live = Arc::new(LiveBytes { bytes: AtomicU64::new(0), gauge });
        let idle_max = usize::try_from(budget.limit() / 4).unwrap_or(usize::MAX).min(IDLE_MAX_BYTES);
        Self { pool: BufPool::new(idle_max), budget, live }
    }

    /// An empty row with room for `capacity` bytes; `None` if others wait for memory or there is too little.
    pub(crate) fn try_row(&self, geometry: &Geometry, capacity: usize) -> Option<Row> {
        let reservation = self.budget.try_reserve(coded_len(geometry, capacity) as u64).ok()?;
        Some(Row::new(geometry, capacity, self, reservation))
    }

    /// The same with memory that was taken in turn: as much as [`coded_len`] says.
    pub(crate) fn row(&self, geometry: &Geometry, capacity: usize, reservation: Reservation) -> Row {
        Row::new(geometry, capacity, self, reservation)
    }

    /// Bytes of rows now.
    pub(crate) fn live(&self) -> u64 {
        self.live.bytes.load(Ordering::Relaxed)
    }
}

/// A buffer that is counted from its taking to its return.
struct Counted {
    buf: PooledBuf,
    live: Arc<LiveBytes>,
    _reservation: Reservation,
    turn: Option<Turn>,
}

impl Counted {
    fn new(len: usize, memory: &RowMemory, reservation: Reservation) -> Self {
        let live = Arc::clone(&memory.live);
        live.bytes.fetch_add(len as u64, Ordering::Relaxed);
        live.gauge.increment(gauge_value(len));
        Self { buf: memory.pool.take(len), live, _reservation: reservation, turn: None }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.live.bytes.fetch_sub(self.buf.len() as u64, Ordering::Relaxed);
        self.live.gauge.decrement(gauge_value(self.buf.len()));
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.buf
    }
}

fn gauge_value(len: usize) -> f64 {
    f64::from(u32::try_from(len).unwrap_or(u32::MAX))
}

/// A stripe's worth of object bytes, contiguous, with room for padding and parity.
pub(crate) struct Row {
    buf: Counted,
    capacity: usize,
    len: usize,
}

/// A row on its way to the drives.
pub(crate) struct CodedRow {
    /// k data units, then m parity units.
    pub(crate) units: Vec<Unit>,
    /// The object's bytes of the row: the same memory as the data units.
    pub(crate) bytes: Bytes,
    /// Of `bytes`.
    pub(crate) crc64: u64,
}

impl Row {
    /// Room for `capacity` bytes, at most a full stripe of `geometry`.
    fn new(geometry: &Geometry, capacity: usize, memory: &RowMemory, reservation: Reservation) -> Self {
        Self { buf: Counted::new(coded_len(geometry, capacity), memory, reservation), capacity, len: 0 }
    }

    /// Holds the turn until the row is hashed and all its units are sent.
    pub(crate) fn hold(&mut self, turn: Option<Turn>) {
        self.buf.turn = turn;
    }

    pub(crate) fn room(&mut self) -> &mut [u8] {
        &mut self.buf.buf[..self.capacity]
    }

    /// The first `len` bytes of the room are the row.
    pub(crate) fn filled(mut self, len: usize) -> Self {
        assert!(len <= self.capacity, "a row of {len} bytes in a room of {}", self.capacity);
        self.len = len;
        self
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buf.buf[..self.len]
    }

    /// Makes the row's k+m units. Takes some ten microseconds where the processor has a vector kernel.
    pub(crate) fn code(mut self, codec: &Codec, geometry: &Geometry) -> Result<CodedRow, CodecError> {
        // A short row is coded like a chunk of its own: only the last stripe of a chunk is short.
        let unit_len = unit_len(geometry, self.len);
        let (k, m) = (usize::from(geometry.k()), usize::from(geometry.m()));
        let (data, rest) = self.buf.buf.split_at_mut(k * unit_len);
        // What the buffer held before is in its padding.
        data[self.len..].fill(0);
        let mut parity: Vec<&mut [u8]> = rest[..m * unit_len].chunks_exact_mut(unit_len).collect();
        let data: Vec<&[u8]> = data.chunks_exact(unit_len).collect();
        codec.encode(&data, &mut parity)?;
        let bytes = Bytes::from_owner(self.buf);
        let (units, crc64) = units(geometry, self.len as u64, unit_len, &bytes);
        Ok(CodedRow { units, bytes: bytes.slice(..self.len), crc64 })
    }
}

/// Bytes of a row of up to `capacity` bytes with its parity.
pub(crate) fn coded_len(geometry: &Geometry, capacity: usize) -> usize {
    let slots = usize::from(geometry.k()) + usize::from(geometry.m());
    if capacity == 0 { 0 } else { unit_len(geometry, capacity) * slots }
}

fn unit_len(geometry: &Geometry, row_len: usize) -> usize {
    usize::try_from(geometry.stripe(row_len as u64, 0).unit_len).expect("a unit fits the address space")
}

/// Windows into a coded row with their checksums, and the CRC of all data units together.
fn units(geometry: &Geometry, row_len: u64, unit_len: usize, row: &Bytes) -> (Vec<Unit>, u64) {
    let mut data_crcs = Vec::with_capacity(geometry.k().into());
    let mut whole = 0;
    let units = (0..geometry.k() + geometry.m()).map(|slot| {
        let len = geometry.unit_data_len(row_len, 0, slot);
        let start = usize::from(slot) * unit_len;
        let bytes = row.slice(start..start + usize::try_from(len).expect("a unit fits memory"));
        let crc64 = crc64nvme(&bytes);
        let data = if slot < geometry.k() {
            data_crcs.push(crc64);
            whole = combine_crc64nvme(whole, crc64, len.into());
            Vec::new()
        } else {
            data_crcs.clone()
        };
        Unit { bytes, sum: UnitSum { len, crc64, data } }
    });
    (units.collect(), whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_erasure::SlotSet;
    use proptest::prelude::*;

    fn coded(k: u8, m: u8, capacity: usize, bytes: &[u8], memory: &RowMemory) -> CodedRow {
        let (codec, geometry) = (Codec::new(k, m).unwrap(), Geometry::new(k, m, 256).unwrap());
        let mut row = memory.try_row(&geometry, capacity).unwrap();
        row.room().fill(0xee);
        row.room()[..bytes.len()].copy_from_slice(bytes);
        row.filled(bytes.len()).code(&codec, &geometry).unwrap()
    }

    proptest! {
        #[test]
        fn units_carry_the_row_and_survive_any_m_losses(
            k in 1u8..6, m in 0u8..4, len: prop::sample::Index, room: prop::sample::Index, lost: u32,
        ) {
            let full = usize::from(k) * 256;
            let len = 1 + len.index(full);
            let capacity = len + room.index(full - len + 1);
            let bytes: Vec<u8> = (0..len).map(|i| (i * 7 + i / 251).to_le_bytes()[0] | 1).collect();
            let row = coded(k, m, capacity, &bytes, &RowMemory::new(ByteBudget::new(1 << 30), Gauge::noop()));
            prop_assert_eq!((&row.bytes[..], row.crc64), (&bytes[..], crc64nvme(&bytes)));
            let units = row.units;

            let data: Vec<u8> = units[..usize::from(k)].iter().flat_map(|unit| unit.bytes.to_vec()).collect();
            prop_assert_eq!(&data, &bytes);
            let crcs: Vec<u64> = units[..usize::from(k)].iter().map(|unit| crc64nvme(&unit.bytes)).collect();
            for unit in &units {
                prop_assert_eq!(unit.sum.crc64, crc64nvme(&unit.bytes));
                prop_assert_eq!(unit.sum.len as usize, unit.bytes.len());
            }
            for unit in &units[usize::from(k)..] {
                prop_assert_eq!(&unit.sum.data, &crcs);
            }

            let unit_len = Geometry::new(k, m, 256).unwrap().stripe(len as u64, 0).unit_len as usize;
            let mut present = SlotSet::first(k + m);
            let mut left = lost;
            while present.len() > usize::from(k) {
                present.remove(u8::try_from(left % u32::from(k + m)).unwrap());
                left = left.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            }
            let codec = Codec::new(k, m).unwrap();
            let plan = codec.plan(present, SlotSet::first(k)).unwrap();
            let padded: Vec<Vec<u8>> = plan.sources().map(|slot| {
                let mut unit = units[usize::from(slot)].bytes.to_vec();
                unit.resize(unit_len, 0);
                unit
            }).collect();
            let mut out = vec![vec![0; unit_len]; usize::from(k)];
            let sources: Vec<&[u8]> = padded.iter().map(Vec::as_slice).collect();
            let mut targets: Vec<&mut [u8]> = out.iter_mut().map(Vec::as_mut_slice).collect();
            codec.reconstruct(&plan, &sources, &mut targets).unwrap();
            prop_assert_eq!(&out.concat()[..len], &bytes[..]);
        }
    }

    #[test]
    fn a_row_is_counted_until_its_last_unit_is_gone() {
        let memory = RowMemory::new(ByteBudget::new(1 << 30), Gauge::noop());
        let CodedRow { mut units, bytes, .. } = coded(2, 1, 512, &[7; 512], &memory);
        drop(bytes);
        assert_eq!(memory.live(), 768);
        units.truncate(1);
        assert_eq!(memory.live(), 768);
        units.clear();
        assert_eq!(memory.live(), 0);
    }
}
