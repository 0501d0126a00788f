//! One stripe: asks slots for their units, as `judge` says, until it is whole.
//!
//! Whatever is complete first wins: the wanted units, or any k.

use super::{
    chunk::ChunkReader,
    drives::Suspects,
    judge::{Next, Stripe},
    pace::Pace,
    rebuild::{Code, Shape, Tries, rebuild, union},
};
use crate::{shard_io::Unit, store::Core};
use ashlar_erasure::SlotSet;
use ashlar_hashing::crc64nvme;
use ashlar_runtime::ClockExt;
use ashlar_types::{ByteRange, ObjectError, UnitSum};
use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{sync::Arc, time::Duration};

/// Consecutive object bytes within one unit, verified.
pub(crate) struct Piece {
    pub(crate) bytes: Bytes,
    /// CRC-64/NVME of `bytes`.
    pub(crate) crc64: u64,
}

/// Units of one stripe as they come in.
struct Gathered {
    units: Vec<Option<Unit>>,
    set: SlotSet,
}

/// What outlives a stripe: how fast and from whom this read gets its units.
pub(crate) struct Experience {
    pub(crate) pace: Pace,
    pub(crate) suspects: Suspects,
}

impl ChunkReader {
    /// Requests the first units, while the previous chunk is still being read.
    pub(super) fn request_ahead(&mut self) {
        let (geometry, chunk_len, stripe) =
            (self.coding.geometry, self.range.chunk_len, self.stripes().start);
        let end = self.range.range.end.min((u64::from(stripe) + 1) * geometry.row_len());
        let needed: SlotSet =
            geometry.locate(chunk_len, self.range.range.start, end).map(|piece| piece.slot).collect();
        let empty = Shape::of(&geometry, chunk_len, stripe).empty;
        if let Next::Ask(slots) =
            Stripe::new(geometry.k().into(), needed, empty, self.trust()).judge(self.trust())
        {
            slots.iter().for_each(|slot| self.request(slot, stripe, !needed.contains(slot)));
        }
    }

    /// The wanted bytes of a stripe, in order.
    pub(crate) async fn read_stripe(
        &mut self,
        stripe: u32,
        experience: &mut Experience,
    ) -> Result<Vec<Piece>, ObjectError> {
        let geometry = self.coding.geometry;
        let chunk_len = self.range.chunk_len;
        let cut = geometry.stripe(chunk_len, stripe);
        let whole = ByteRange { start: cut.data_start, end: cut.data_start + cut.data_len };
        let wanted = whole
            .intersect(self.range.range)
            .ok_or(ObjectError::Internal("a stripe outside the requested range was read"))?;
        let needed = geometry.locate(chunk_len, wanted.start, wanted.end).map(|piece| piece.slot).collect();
        let gathered = self.gather(stripe, needed, experience).await?;
        geometry
            .locate(chunk_len, wanted.start, wanted.end)
            .map(|piece| {
                let unit = gathered.units[usize::from(piece.slot)]
                    .as_ref()
                    .ok_or(ObjectError::Internal("a requested unit is missing from a stripe"))?;
                if piece.len == unit.sum.len {
                    return Ok(Piece { bytes: unit.bytes.clone(), crc64: unit.sum.crc64 });
                }
                let (start, len) = (piece.unit_start as usize, piece.len as usize);
                let bytes = unit.bytes.slice(start..start + len);
                let crc64 = crc64nvme(&bytes);
                Ok(Piece { bytes, crc64 })
            })
            .collect()
    }

    /// The unit of one slot, data or parity: read from its drive if that is trusted, else made from the others.
    pub(crate) async fn read_unit(
        &mut self,
        slot: u8,
        stripe: u32,
        experience: &mut Experience,
    ) -> Result<Unit, ObjectError> {
        if self.coding.geometry.unit_data_len(self.range.chunk_len, stripe, slot) == 0 {
            let sum = UnitSum { len: 0, crc64: crc64nvme(&[]), data: Vec::new() };
            return Ok(Unit { bytes: Bytes::new(), sum });
        }
        let mut gathered = self.gather(stripe, SlotSet::of(&[slot]), experience).await?;
        let unit = gathered.units[usize::from(slot)].take();
        unit.ok_or(ObjectError::Internal("a requested unit is missing from a stripe"))
    }

    async fn gather(
        &mut self,
        stripe: u32,
        needed: SlotSet,
        experience: &mut Experience,
    ) -> Result<Gathered, ObjectError> {
        let shape = Shape::of(&self.coding.geometry, self.range.chunk_len, stripe);
        let mut gathered = Gathered::new(usize::from(self.coding.profile.slots()));
        let mut known = Stripe::new(usize::from(self.coding.geometry.k()), needed, shape.empty, self.trust());
        if experience.pace.is_first() {
            known.deferred = self.cached_slots();
        }
        let mut in_flight = FuturesUnordered::new();
        let started = self.core.now();
        let mut last_asked = started;
        loop {
            known.gathered = gathered.set;
            match known.judge(self.trust()) {
                Next::Whole => break,
                Next::Unreadable
                    if !self.is_held && self.subject.has_dropped(&self.core, self.chunk).await =>
                {
                    return Err(ObjectError::NoSuchVersion);
                }
                Next::Unreadable => return Err(self.unreadable(stripe)),
                Next::Rebuild(tries) => {
                    if self.reconstruct(&shape, &mut gathered, known.lacking(), tries).await? {
                        self.count_degraded(&gathered, known.lacking().without(known.spared));
                    } else {
                        known.in_vain(tries);
                    }
                    continue;
                }
                Next::Ask(slots) => {
                    for slot in slots.iter() {
                        in_flight.push(self.fetch(slot, stripe, !needed.contains(slot)));
                        known.ask(slot);
                    }
                    last_asked = self.core.now();
                }
                Next::Wait => {}
            }
            let limit = if known.promising().is_empty() {
                let deadline = self.core.settings.request_deadline;
                deadline.saturating_sub(self.core.now().saturating_sub(started))
            } else {
                experience.pace.limit().saturating_sub(self.core.now().saturating_sub(last_asked))
            };
            let (began, next) = (self.core.now(), self.core.env.clock.timeout(limit, in_flight.next()).await);
            let answered = next.as_ref().ok().and_then(|fetched| Some(fetched.as_ref()?.slot));
            let awaited = answered.or_else(|| known.flying.iter().next());
            ashlar_runtime::request::waited_for(awaited.and_then(|slot| self.drive_of(slot)), began);
            match next {
                Ok(Some(fetched)) => {
                    let (slot, latency) = (fetched.slot, fetched.latency);
                    known.answered(slot);
                    if let Some(unit) = self.absorb(fetched, &mut experience.suspects) {
                        experience.pace.record(latency);
                        self.felt(slot, latency, experience.pace.is_first());
                        gathered.insert(slot, unit);
                    }
                }
                Ok(None) => return Err(self.unreadable(stripe)),
                Err(_) if known.promising().is_empty() => return Err(self.unreadable(stripe)),
                Err(_) => {
                    self.hedge(known.promising(), self.core.now().saturating_sub(last_asked), experience);
                    known.overdue = known.flying;
                }
            }
        }
        experience.pace.spend(self.core.now().saturating_sub(started));
        let trust = self.trust();
        if needed.without(trust.good).is_empty() {
            let stand_ins = if known.spared.is_empty() { SlotSet::EMPTY } else { trust.local };
            self.rest_helpers(union(needed.without(known.spared), stand_ins));
        }
        Ok(gathered)
    }

    /// Records that other slots are asked in place of these.
    fn hedge(&mut self, late: SlotSet, waited: Duration, experience: &mut Experience) {
        self.core.metrics.hedged_stripes.increment(1);
        let is_first = experience.pace.is_first();
        let is_early = is_first && self.core.reading.count_if_early(waited);
        for slot in late.iter() {
            if is_early {
                self.late(slot, waited);
            } else {
                self.felt(slot, waited, is_first);
                self.overdue(slot, &mut experience.suspects);
            }
        }
    }

    /// Adds the lacking units; `false` if what there is does not fit together.
    async fn reconstruct(
        &mut self,
        shape: &Shape,
        gathered: &mut Gathered,
        lacking: SlotSet,
        tries: Tries,
    ) -> Result<bool, ObjectError> {
        let rebuilt = match tries {
            // Some ten microseconds, while the units are in cache: a thread to do it would cost more.
            Tries::Direct => {
                let code = Code { codec: &self.coding.codec, buffers: &self.core.units };
                rebuild(&code, shape, &gathered.units, lacking, tries)
            }
            Tries::LeavingOut => {
                let (codec, buffers) = (Arc::clone(&self.coding.codec), self.core.units.clone());
                let shape = shape.clone();
                let units = gathered.units.clone();
                let rebuilt = self
                    .core
                    .coding
                    .run(move || {
                        let code = Code { codec: &codec, buffers: &buffers };
                        rebuild(&code, &shape, &units, lacking, tries)
                    })
                    .await;
                rebuilt.map_err(|_| ObjectError::Internal("an erasure coding job failed"))?
            }
        };
        let Some(rebuilt) = rebuilt else {
            tracing::error!(
                chunk = %self.chunk,
                ?tries,
                "the units of a stripe pass their checksums but are inconsistent"
            );
            return Ok(false);
        };
        rebuilt.into_iter().for_each(|(slot, unit)| gathered.insert(slot, unit));
        Ok(true)
    }

    /// `failed`: the slots that were decoded out of need.
    fn count_degraded(&self, gathered: &Gathered, failed: SlotSet) {
        if !failed.is_empty() {
            let units = failed.iter().filter_map(|slot| gathered.units[usize::from(slot)].as_ref());
            self.core.metrics.degraded_stripes.increment(1);
            self.core.metrics.reconstructed_bytes.increment(units.map(|unit| u64::from(unit.sum.len)).sum());
        }
    }

    fn unreadable(&self, stripe: u32) -> ObjectError {
        self.core.metrics.unreadable_stripes.increment(1);
        if self.core.logged.admit((self.chunk, ashlar_types::SlotIndex(u8::MAX)), self.core.now()) {
            tracing::error!(key = %self.subject.key, chunk = %self.chunk, stripe, "too few slots of a stripe are readable");
        }
        ObjectError::Unreadable
    }
}

impl Gathered {
    fn new(slots: usize) -> Self {
        Self { units: vec![None; slots], set: SlotSet::EMPTY }
    }

    fn insert(&mut self, slot: u8, unit: Unit) {
        self.units[usize::from(slot)] = Some(unit);
        self.set.insert(slot);
    }
}

impl Experience {
    pub(crate) fn new(core: &Core) -> Self {
        let min = core.reading.patience(core.settings.hedge_most);
        Self { pace: Pace::new(min, core.settings.hedge_factor), suspects: Suspects::default() }
    }
}
