//! A plan in the making: where each slot would be, and what each drive would carry.
//!
//! Owns the copy of the acting sets that the steps change; the difference to the map is the list of moves, so a
//! slot that one step moves and another moves again is still one move.
//! Invariant: `load` counts exactly the `place`s of `pgs`.

use super::{Move, Warning, warning};
use crate::{
    layout::{Crowding, DriveIndex, Layout, SpreadRule, Standing},
    load::{Fill, Load},
    map::ClusterMap,
    space::{Limits, Space},
};
use ashlar_types::{DriveId, PgId, Profile, ProfileId, SlotIndex};
use std::{cmp::Reverse, collections::BTreeSet};

pub(super) struct State<'a> {
    pub(super) map: &'a ClusterMap,
    pub(super) layout: &'a Layout,
    pub(super) load: Load<'a>,
    pub(super) pgs: Vec<PgState>,
    /// PGs before this one count, but stay as they are.
    fixed: usize,
    /// `None`: space is not considered.
    pub(super) limits: Option<Limits>,
    full: BTreeSet<DriveIndex>,
}

pub(super) struct PgState {
    pub(super) id: PgId,
    pub(super) profile: ProfileId,
    pub(super) rule: SpreadRule,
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
    /// The PGs of one profile.
    pub(super) fn new(map: &'a ClusterMap, layout: &'a Layout, profile: ProfileId) -> Self {
        let mut load = Load::new(layout);
        let held = |drive: Option<DriveId>| {
            layout.find(drive?).filter(|drive| layout.standing(*drive) != Standing::Out)
        };
        let mut pgs = Vec::with_capacity(map.pgs.len());
        for (id, pg) in map.pgs.iter().filter(|(_, pg)| pg.profile == profile) {
            let Some(profile) = map.profiles.get(&pg.profile) else { continue };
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
            slots.iter().filter_map(|slot| slot.place).for_each(|drive| load.add(drive));
            pgs.push(PgState { id: *id, profile: pg.profile, rule: SpreadRule::of(profile), slots });
        }
        Self { map, layout, load, pgs, fixed: 0, limits: None, full: BTreeSet::new() }
    }

    pub(super) fn within(self, space: &Space, profile: ProfileId) -> Self {
        let slots: usize = self.pgs.iter().map(|pg| pg.slots.len()).sum();
        let mean = Fill::slots(slots as u64).0.checked_div(self.layout.placeable().count() as u128);
        let full = space.full.iter().filter_map(|drive| self.layout.find(*drive)).collect();
        Self { limits: space.limits(profile, Fill(mean.unwrap_or_default())), full, ..self }
    }

    /// Whether a drive stays within a limit with one more slot.
    pub(super) fn has_room(&self, drive: DriveIndex, limit: impl Fn(Limits) -> Fill) -> bool {
        !self.full.contains(&drive)
            && self.limits.is_none_or(|limits| self.load.fill_after_one_more(drive) <= limit(limits))
    }

    /// Whether the PG of a slot that stands so survives the loss of the slot's node and domain.
    pub(super) fn is_safe(&self, at: SlotAt, crowding: Crowding) -> bool {
        !crowding.over_limit && crowding.same_node < self.pgs[at.pg].rule.limit
    }

    /// New PGs, whose slots have no drive yet; only they may be changed from now on.
    pub(super) fn add_empty(&mut self, profile: ProfileId, known: &Profile, count: u32) {
        self.fixed = self.pgs.len();
        let first = self.map.pgs.last_key_value().map_or(1, |(last, _)| last.0 + 1);
        let empty = |id| PgState {
            id: PgId(id),
            profile,
            rule: SpreadRule::of(known),
            slots: (0..known.slots())
                .map(|_| SlotState { current: None, next: None, place: None, leaving: None })
                .collect(),
        };
        self.pgs.extend((first..).take(usize::try_from(count).expect("a u32 fits in a usize")).map(empty));
    }

    /// The drives of the PGs that were added.
    pub(super) fn added(&self) -> impl Iterator<Item = Vec<DriveId>> {
        self.pgs[self.fixed..]
            .iter()
            .map(|pg| pg.slots.iter().filter_map(|slot| Some(self.layout.id(slot.place?))).collect())
    }

    /// The PGs that may be changed.
    pub(super) fn open_pgs(&self) -> std::ops::Range<usize> {
        self.fixed..self.pgs.len()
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
        self.pick_among(at, |drive| self.has_room(drive, &limit))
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
        }
        self.load.add(drive);
    }

    /// The difference to the map. Sorting puts the most urgent first.
    pub(super) fn moves(&self) -> Vec<(Urgency, Reverse<usize>, Move)> {
        let mut moves = Vec::new();
        for pg in &self.pgs {
            let urgency = |slot: &SlotState| match slot.current.and_then(|drive| self.layout.find(drive)) {
                None => Urgency::Lost,
                Some(drive) => match self.layout.standing(drive) {
                    Standing::Out => Urgency::Lost,
                    Standing::Draining => Urgency::Draining,
                    Standing::Placeable => Urgency::Better,
                },
            };
            let lost = pg.slots.iter().filter(|slot| urgency(slot) == Urgency::Lost).count();
            for (index, slot) in (0..).zip(&pg.slots) {
                let to = slot.place.map(|drive| self.layout.id(drive));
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
