//! A plan in the making: where each slot would be, and what each drive would carry.
//!
//! Owns the copy of the acting sets that the steps change; the difference to the map is the list of moves, so a
//! slot that one step moves and another moves again is still one move.
//! Invariant: `load` and `bytes` count exactly the `place`s of `pgs`.

use super::{Move, Warning, bytes::Bytes, warning};
use crate::{
    layout::{Crowding, DriveIndex, DriveUse, Layout, SpreadRule},
    load::{Fill, Load},
    map::ClusterMap,
    planted::{Plant, planted},
    space::{Limits, Space},
};
use ashlar_types::{DriveId, FailureDomain, PgId, Profile, ProfileId, SlotIndex};
use std::{cmp::Reverse, collections::BTreeSet};

pub(super) struct State<'a> {
    pub(super) map: &'a ClusterMap,
    pub(super) layout: &'a Layout,
    pub(super) load: Load<'a>,
    pub(super) bytes: Bytes<'a>,
    pub(super) pgs: Vec<PgState>,
    /// The fill of every drive if capacities alone decided.
    mean: Fill,
    /// `None`: space is not considered.
    pub(super) limits: Option<Limits>,
    full: BTreeSet<DriveIndex>,
}

pub(super) struct PgState {
    pub(super) id: PgId,
    pub(super) profile: ProfileId,
    pub(super) rule: SpreadRule,
    /// Of each slot.
    bytes: u64,
    pub(super) slots: Vec<SlotState>,
}

pub(super) struct SlotState {
    /// What the map says: the slot's drive, and where it is moving to.
    current: Option<DriveId>,
    next: Option<DriveId>,
    /// Where the slot will be; a drive that is out is no place.
    pub(super) place: Option<DriveIndex>,
    /// A drive that is still occupied by a slot on its way to `place`.
    leaving: Option<DriveIndex>,
}

impl SlotState {
    pub(super) fn is_moving(&self) -> bool {
        self.next.is_some()
    }

    pub(super) fn moving_to(&self) -> Option<DriveId> {
        self.next
    }
}

/// One slot of one PG of a [`State`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SlotAt {
    pub(super) pg: usize,
    pub(super) slot: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    Lost,
    Draining,
    Better,
}

impl<'a> State<'a> {
    /// Without PGs, and without limits.
    fn empty(map: &'a ClusterMap, layout: &'a Layout) -> Self {
        let (load, bytes) = (Load::new(layout), Bytes::new(layout, 0, 0));
        Self { map, layout, load, bytes, pgs: Vec::new(), mean: Fill(0), limits: None, full: BTreeSet::new() }
    }

    /// The PGs of one profile.
    pub(super) fn new(map: &'a ClusterMap, layout: &'a Layout, profile: ProfileId, space: &Space) -> Self {
        let mut state = Self::empty(map, layout);
        let Some(known) = map.profiles.get(&profile) else { return state };
        let held = |drive: Option<DriveId>| {
            layout.find(drive?).filter(|drive| layout.standing(*drive) != DriveUse::Out)
        };
        for (id, pg) in map.pgs.iter().filter(|(_, pg)| pg.profile == profile) {
            let slots: Vec<SlotState> = pg
                .slots
                .iter()
                .map(|slot| SlotState {
                    current: slot.current,
                    next: slot.next,
                    place: held(slot.next.or(slot.current)),
                    leaving: slot.next.and_then(|_| held(slot.current)),
                })
                .collect();
            let bytes =
                if planted(Plant::BytesIgnored) { 0 } else { space.sizes.of(*id) / u64::from(known.k()) };
            state.pgs.push(PgState { id: *id, profile, rule: SpreadRule::of(known), bytes, slots });
        }
        let (k, of_slots) =
            (u128::from(known.k()), state.pgs.iter().map(|pg| u128::from(pg.bytes)).sum::<u128>());
        let shard_len =
            space.sizes.squares.get(&profile).and_then(|squares| squares.checked_div(of_slots * k * k));
        state.bytes = Bytes::new(layout, of_slots * u128::from(known.slots()), shard_len.unwrap_or(0));
        for pg in &state.pgs {
            for drive in pg.slots.iter().filter_map(|slot| slot.place) {
                state.load.add(drive);
                state.bytes.add(drive, pg.bytes);
            }
        }
        let slots: usize = state.pgs.iter().map(|pg| pg.slots.len()).sum();
        let mean =
            Fill(Fill::slots(slots as u64).0.checked_div(layout.placeable().count() as u128).unwrap_or(0));
        let full = space.full.iter().filter_map(|drive| layout.find(*drive)).collect();
        Self { limits: space.limits(profile, mean), mean, full, ..state }
    }

    /// New PGs, whose slots have no drive yet. Those that exist do not count: every drive gets its share of the new
    /// ones, and of the old ones by moves.
    pub(super) fn of_new(
        map: &'a ClusterMap,
        layout: &'a Layout,
        (profile, known): (ProfileId, &Profile),
        count: u32,
    ) -> Self {
        let empty = |id| PgState {
            id: PgId(id),
            profile,
            rule: SpreadRule::of(known),
            bytes: 0,
            slots: (0..known.slots())
                .map(|_| SlotState { current: None, next: None, place: None, leaving: None })
                .collect(),
        };
        Self { pgs: (0..count).map(empty).collect(), ..Self::empty(map, layout) }
    }

    pub(super) fn size(&self, at: SlotAt) -> u64 {
        self.pgs[at.pg].bytes
    }

    /// Whether a drive stays within a limit with this slot, by the number of its slots and by their bytes.
    pub(super) fn has_room(&self, at: SlotAt, drive: DriveIndex, limit: impl Fn(Limits) -> Fill) -> bool {
        let by_bytes = || Fill(self.bytes.relative(drive, self.size(at), self.mean.0));
        !self.full.contains(&drive)
            && self
                .limits
                .is_none_or(|limits| self.load.fill_after_one_more(drive).max(by_bytes()) <= limit(limits))
    }

    /// Whether the drive of a slot is beyond a limit, and would gain by giving it away.
    pub(super) fn is_overloaded(&self, at: SlotAt, limit: Fill) -> bool {
        self.slot(at).place.is_some_and(|drive| {
            self.load.fill(drive) > limit
                || self.size(at) > 0 && self.bytes.relative(drive, 0, self.mean.0) > limit.0
        })
    }

    /// Slots that stay where they are unless something gets better.
    pub(super) fn may_leave(&self, at: SlotAt) -> bool {
        let slot = self.slot(at);
        let placeable = slot.place.is_some_and(|drive| self.layout.standing(drive) == DriveUse::Placeable);
        placeable && !slot.is_moving()
    }

    /// Those slots, by drive.
    pub(super) fn movable_slots(&self) -> Vec<Vec<SlotAt>> {
        let mut slots_of = vec![Vec::new(); self.layout.drives.len()];
        for at in self.open_pgs().flat_map(|pg| self.slots_of(pg)).filter(|at| self.may_leave(*at)) {
            if let Some(drive) = self.slot(at).place {
                slots_of[drive.0].push(at);
            }
        }
        slots_of
    }

    /// Whether a slot could move to this drive without being more crowded.
    pub(super) fn is_no_worse(&self, at: SlotAt, drive: DriveIndex) -> bool {
        self.crowding_on(at, drive).is_some_and(|then| self.crowding(at).is_some_and(|now| then <= now))
    }

    /// Whether the PG of a slot that stands so survives the loss of the slot's node and domain.
    pub(super) fn is_safe(&self, at: SlotAt, crowding: Crowding) -> bool {
        !crowding.over_limit && crowding.same_node < self.pgs[at.pg].rule.limit
    }

    /// The drives of each PG.
    pub(super) fn places(&self) -> impl Iterator<Item = Vec<DriveId>> {
        self.pgs
            .iter()
            .map(|pg| pg.slots.iter().filter_map(|slot| Some(self.layout.id(slot.place?))).collect())
    }

    pub(super) fn open_pgs(&self) -> std::ops::Range<usize> {
        0..self.pgs.len()
    }

    pub(super) fn slots_of(&self, pg: usize) -> impl Iterator<Item = SlotAt> + use<> {
        (0..self.pgs[pg].slots.len()).map(move |slot| SlotAt { pg, slot })
    }

    pub(super) fn slot(&self, at: SlotAt) -> &SlotState {
        &self.pgs[at.pg].slots[at.slot]
    }

    /// The places of the other slots of a PG.
    fn others(&self, at: SlotAt) -> Vec<DriveIndex> {
        self.slots_but(at).filter_map(|slot| slot.place).collect()
    }

    fn slots_but(&self, at: SlotAt) -> impl Iterator<Item = &SlotState> {
        let slots = self.pgs[at.pg].slots.iter().enumerate();
        slots.filter(move |(slot, _)| *slot != at.slot).map(|(_, slot)| slot)
    }

    /// Drives that a slot may not have: another slot of its PG is there, or has not left yet.
    fn taken(&self, at: SlotAt) -> Vec<DriveIndex> {
        self.slots_but(at).flat_map(|slot| [slot.place, slot.leaving]).flatten().collect()
    }

    /// A map of an earlier build can have two slots of a PG on one drive.
    pub(super) fn shares_drive(&self, at: SlotAt) -> bool {
        let place = self.slot(at).place;
        self.slots_but(at).any(|other| other.place == place)
    }

    /// How a slot stands where it is.
    pub(super) fn crowding(&self, at: SlotAt) -> Option<Crowding> {
        let place = self.slot(at).place?;
        Some(self.layout.crowding(self.pgs[at.pg].rule, place, &self.others(at)))
    }

    /// How a slot would stand on another drive; `None` when its PG is there already.
    pub(super) fn crowding_on(&self, at: SlotAt, drive: DriveIndex) -> Option<Crowding> {
        let taken = self.slots_but(at).any(|slot| slot.place == Some(drive) || slot.leaving == Some(drive));
        (!taken).then(|| self.layout.crowding(self.pgs[at.pg].rule, drive, &self.others(at)))
    }

    /// The best drive for a slot that has to move: one with room, unless only others are safe or there is none.
    pub(super) fn pick(&self, at: SlotAt) -> Option<(Crowding, DriveIndex)> {
        let any = || self.pick_among(at, |_| true);
        if self.limits.is_none() {
            return any();
        }
        let choices: [&dyn Fn() -> Option<(Crowding, DriveIndex)>; 4] = [
            &|| self.pick_with_room(at, |limits| limits.takes),
            &|| self.pick_with_room(at, |limits| limits.takes_for_safety),
            &|| self.pick_among(at, |drive| !self.full.contains(&drive)),
            &any,
        ];
        let picks = || choices.iter().filter_map(|choice| choice());
        picks().find(|(crowding, _)| self.is_safe(at, *crowding)).or_else(|| picks().next())
    }

    pub(super) fn pick_with_room(
        &self,
        at: SlotAt,
        limit: impl Fn(Limits) -> Fill,
    ) -> Option<(Crowding, DriveIndex)> {
        self.pick_among(at, |drive| self.has_room(at, drive, &limit))
    }

    fn pick_among(
        &self,
        at: SlotAt,
        may_take: impl Fn(DriveIndex) -> bool,
    ) -> Option<(Crowding, DriveIndex)> {
        let taken = self.taken(at);
        self.load
            .pick(self.pgs[at.pg].rule, &self.others(at), |drive| !taken.contains(&drive) && may_take(drive))
    }

    /// Whether some drive may be less crowded for the slot than `crowding`; cheap, and never a false no.
    pub(super) fn may_improve(&self, at: SlotAt, crowding: Crowding) -> bool {
        self.layout.least_crowding(self.pgs[at.pg].rule, &self.others(at)) < crowding
    }

    pub(super) fn place(&mut self, at: SlotAt, drive: DriveIndex) {
        if let Some(before) = self.pgs[at.pg].slots[at.slot].place.replace(drive) {
            self.load.remove(before);
            self.bytes.remove(before, self.size(at));
        }
        self.load.add(drive);
        self.bytes.add(drive, self.size(at));
    }

    /// The drive of each slot after the plan. A drive, node, rack or zone that stays in the PG keeps its slot, so no move
    /// depends on another one: they begin one at a time, and the next plan may decide otherwise.
    fn targets(&self, pg: &PgState) -> Vec<Option<DriveId>> {
        let mut targets =
            Vec::from_iter(pg.slots.iter().map(|slot| slot.place.map(|drive| self.layout.id(drive))));
        let mut moved = Vec::from_iter(
            (0..targets.len())
                .filter(|at| !pg.slots[*at].is_moving() && targets[*at] != pg.slots[*at].current),
        );
        for level in [FailureDomain::Drive, FailureDomain::Node, FailureDomain::Rack, FailureDomain::Zone] {
            // Several zones can have a rack of the same name.
            let domain = |drive: Option<DriveId>| {
                self.map.domain_of(drive?, level).zip(self.map.domain_of(drive?, level.max(pg.rule.level)))
            };
            for at in moved.clone() {
                let Some(own) = domain(pg.slots[at].current).filter(|_| targets[at].is_some()) else {
                    continue;
                };
                let mut candidates = std::iter::once(&at).chain(&moved);
                if let Some(&other) = candidates.find(|other| domain(targets[**other]).as_ref() == Some(&own))
                {
                    targets.swap(at, other);
                    moved.retain(|slot| *slot != at);
                }
            }
        }
        targets
    }

    /// The difference to the map. Sorting puts the most urgent first.
    pub(super) fn moves(&self) -> Vec<(Urgency, Reverse<usize>, Move)> {
        let mut moves = Vec::new();
        for pg in &self.pgs {
            let urgency = |slot: &SlotState| match slot.current.and_then(|drive| self.layout.find(drive)) {
                None => Urgency::Lost,
                Some(drive) => match self.layout.standing(drive) {
                    DriveUse::Out => Urgency::Lost,
                    DriveUse::Draining => Urgency::Draining,
                    DriveUse::Placeable => Urgency::Better,
                },
            };
            let lost = pg.slots.iter().filter(|slot| urgency(slot) == Urgency::Lost).count();
            for ((index, slot), to) in (0..).zip(&pg.slots).zip(self.targets(pg)) {
                if slot.is_moving() || to == slot.current {
                    continue;
                }
                let step = Move { pg: pg.id, slot: SlotIndex(index), from: slot.current, to };
                moves.push((urgency(slot), Reverse(lost), step));
            }
        }
        moves
    }

    pub(super) fn warnings(&self) -> Vec<Warning> {
        warning::collect(self)
    }
}
