//! Where a chunk's shards go: a placement group, and a drive for each slot.
//!
//! Owns the set of drives that a chunk uses or has given up, so that no two of its slots share a drive.

use super::target::Writer;
use crate::{shard_io::ShardError, store::Core};
use ashlar_placement::{
    ClusterMap, PlacementGroup, Stage,
    planted::{Plant, planted},
};
use ashlar_runtime::RngExt;
use ashlar_types::{DriveId, Interval, ObjectError, PgId, ProfileId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(crate) const NO_SAFE_PLACE: ObjectError = ObjectError::Unavailable(
    "a new copy needs all its drives, and some are down, full or not spread over the failure domains; see `ashlar status`",
);

/// Drives that did not do what this write asked of them, and why: they are not asked again.
pub(crate) type Refused = BTreeMap<DriveId, ShardError>;

/// Why a chunk cannot be acknowledged: drives that answer are full, or too few answer.
pub(crate) fn shortage(core: &Core, profile: ProfileId, refused: &Refused) -> ObjectError {
    let map = core.map();
    if map.stage(profile) == Some(Stage::Retired) {
        return ObjectError::SlowDown("the profile was retired while the bytes were written");
    }
    let quorum = map.profiles.get(&profile).map_or(0, |profile| usize::from(profile.ack_quorum()));
    let sound = |drive: &DriveId| {
        core.shards.answers(*drive) && matches!(refused.get(drive), None | Some(ShardError::Full))
    };
    let sound = map.drives_of(profile).filter(sound).count();
    if sound >= quorum { ObjectError::StoreFull } else { ObjectError::TooFewDrives }
}

fn is_usable(core: &Core, writer: Writer, refused: &Refused, drive: DriveId) -> bool {
    let takes =
        if writer == Writer::Reserve { core.shards.answers(drive) } else { core.shards.takes_shards(drive) };
    takes && !refused.contains_key(&drive)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lagging {
    /// The chunk does without them.
    Leave,
    /// It needs them, and other drives can take them.
    Replace,
    Wait,
}

/// The drives of one chunk.
pub(crate) struct Placement {
    pub(crate) map: Arc<ClusterMap>,
    pub(crate) pg: PgId,
    pub(crate) interval: Interval,
    /// Drive per slot, as the group wants it now; `None` where it has none that is up.
    pub(crate) drives: Vec<Option<DriveId>>,
    taken: BTreeSet<DriveId>,
    writer: Writer,
}

impl Placement {
    pub(crate) fn choose(
        core: &Core,
        profile: ProfileId,
        writer: Writer,
        refused: &Refused,
    ) -> Result<Self, ObjectError> {
        let map = core.map();
        let usable = |drive| is_usable(core, writer, refused, drive);
        let pg = Self::without_slow(core, &map, profile, &usable).or_else(|| {
            ashlar_placement::choose_light_pg(
                &map,
                profile,
                usable,
                &core.pg_sizes.read(),
                core.env.rng.buffered().u64(),
            )
        });
        let pg = if let Writer::Replacing { margin } = writer {
            ashlar_placement::safe_pgs(&map, profile, usable, pg, core.env.rng.buffered().u64())
                .find(|pg| core.outlook.keeps(&map, *pg, margin))
                .ok_or(NO_SAFE_PLACE)?
        } else {
            pg.ok_or_else(|| shortage(core, profile, refused))?
        };
        let group: &PlacementGroup = map
            .pgs
            .get(&pg)
            .ok_or(ObjectError::Internal("a placement group is missing from the cluster map"))?;
        let (interval, mut taken) = (group.interval, BTreeSet::new());
        let drives = group
            .slots
            .iter()
            .map(|slot| {
                // A slot that moves takes new shards at its destination.
                let drive = slot.next.or(slot.current).filter(|drive| usable(*drive))?;
                taken.insert(drive).then_some(drive)
            })
            .collect();
        Ok(Self { map: Arc::clone(&map), pg, interval, drives, taken, writer })
    }

    /// A group of usable drives none of which is slow; `None` if none is slow anywhere, or too many are.
    fn without_slow(
        core: &Core,
        map: &ClusterMap,
        profile: ProfileId,
        usable: &dyn Fn(DriveId) -> bool,
    ) -> Option<PgId> {
        let slow = core.slow_drives(&core.writing);
        if slow.is_empty() {
            return None;
        }
        let is_fast = |drive| usable(drive) && !slow.contains(&drive);
        let pg = ashlar_placement::choose_pg(map, profile, is_fast, core.env.rng.buffered().u64())?;
        let mut slots = map.pgs.get(&pg)?.slots.iter();
        slots.all(|slot| slot.next.or(slot.current).is_some_and(is_fast)).then_some(pg)
    }

    /// Another drive for a slot whose own is down, full or failing.
    pub(crate) fn handoff(&mut self, core: &Core, slot: usize, refused: &Refused) -> Option<DriveId> {
        if matches!(self.writer, Writer::Replacing { .. }) {
            return None;
        }
        // A drive that another slot is leaving refuses this one, and would then be lost for that slot too.
        let slots = &self.map.pgs.get(&self.pg)?.slots;
        let fits =
            |drive| slots.iter().position(|other| other.current == Some(drive)).is_none_or(|own| own == slot);
        let usable = |drive| fits(drive) && is_usable(core, self.writer, refused, drive);
        // A drive that has failed leaves room in its node and rack.
        self.taken.retain(|drive| !refused.contains_key(drive) || planted(Plant::HandoffLeavesRack));
        let drive = ashlar_placement::handoff(
            &self.map,
            self.pg,
            &self.taken,
            usable,
            core.env.rng.buffered().u64(),
        )?;
        self.taken.insert(drive);
        Some(drive)
    }

    /// Whether a commit with only these drives would needlessly depend on one rack or zone.
    pub(crate) fn is_exposed(&self, core: &Core, holding: &[DriveId], refused: &Refused) -> bool {
        let usable = |drive| is_usable(core, self.writer, refused, drive);
        ashlar_placement::is_exposed(&self.map, self.pg, holding, usable)
            && !planted(Plant::ShortCommitExposed)
    }

    /// The action for slots that lag. `can_replay`: their units are still in memory.
    pub(crate) fn lagging(
        &self,
        core: &Core,
        (holding, slow): (&[DriveId], &[DriveId]),
        can_replay: bool,
        refused: &Refused,
    ) -> Lagging {
        if matches!(self.writer, Writer::Replacing { .. }) {
            return Lagging::Wait;
        }
        if !self.is_exposed(core, holding, refused) {
            return Lagging::Leave;
        }
        let mut without = refused.clone();
        without.extend(slow.iter().map(|drive| (*drive, ShardError::Busy)));
        if can_replay && self.is_exposed(core, holding, &without) { Lagging::Replace } else { Lagging::Wait }
    }

    /// Whether a newer map changed the group since.
    pub(crate) fn is_superseded(&self, core: &Core) -> bool {
        core.map().pgs.get(&self.pg).is_none_or(|pg| pg.interval != self.interval)
    }
}
