//! Draining and removal of drives and nodes: the cost, the safety checks and the map change.
//!
//! ```text
//! in -drain-> draining -(no slot uses it any more)--> out
//!  '--------------remove (it does not answer)---------^
//! ```
//! Only the map changes here. Background jobs move the shards.

use crate::{
    cluster::{error::ChangeError, hold::UNTIL_CONFIRMED, risk::Risk},
    member::Member,
};
use ashlar_placement::{ClusterMap, DriveState, NodeState, Slot, plan_moves};
use ashlar_runtime::ClockExt;
use ashlar_types::{DriveId, Feature, MissingFeature, NodeId};
use std::{collections::BTreeSet, time::Duration};

const MAP_WITHIN: Duration = Duration::from_secs(5);
/// Drives take no new shards above this part of their capacity.
const USABLE_PERCENT: u64 = 95;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retired {
    Drive(DriveId),
    /// With all of its drives.
    Node(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Move its data elsewhere first.
    Drain,
    /// It is gone, or empty.
    Remove,
    /// Cancel a drain.
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// Change nothing.
    Preview,
    Apply,
    /// Also if objects become unreadable.
    AcceptLoss,
}

/// The state of a drive that the map does not hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DriveUsage {
    pub answers: bool,
    pub capacity_bytes: u64,
    pub used_bytes: u64,
}

/// The effect of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Drives whose state changes.
    pub drives: Vec<DriveId>,
    /// Bytes on those drives, to be moved or rebuilt elsewhere.
    pub bytes: u64,
    /// Slots of placement groups that get another drive.
    pub slots: usize,
    pub risk: Risk,
    /// It was removed or drained before, so nothing changes.
    pub was_out: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum RetireError {
    #[error("there is no {0}; `ashlar status` lists nodes and drives")]
    Unknown(String),
    #[error("{0} was removed and can only be added again as a new one")]
    Gone(String),
    #[error(
        "{0} is online and holds data: run `drain` first; `remove` is only for drives and nodes that are \
         dead or empty"
    )]
    InUse(String),
    #[error(
        "removing {what} would lose data: {objects} objects are unreadable without it. Bring it or the other absent \
         drives back, or pass --accept-loss; `ashlar objects --unreadable` lists the objects"
    )]
    Needed { what: String, objects: u64 },
    #[error(
        "removing {what} would lose {copies} old copies, which earlier metadata backups need. Bring the absent drives \
         back; or make a new backup, and pass --accept-loss"
    )]
    NeededByBackups { what: String, copies: u64 },
    #[error(
        "removing {what} might lose data, because {why}. Try again when `ashlar status` is better, or pass --accept-loss"
    )]
    Unchecked { what: String, why: String },
    #[error("nothing can be drained {UNTIL_CONFIRMED}")]
    Held,
    #[error(
        "the other drives cannot take the shards of {what}: {slots} of its slots have no eligible drive. \
         Add drives or nodes first"
    )]
    NoPlace { what: String, slots: usize },
    #[error(
        "the other drives have no room for the shards of {what}: {bytes} bytes are needed, {free} are \
         free. Add drives or nodes first"
    )]
    NoRoom { what: String, bytes: u64, free: u64 },
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error(transparent)]
    Map(#[from] ChangeError),
}

impl Retired {
    fn name(self) -> String {
        match self {
            Self::Drive(id) => format!("drive {id}"),
            Self::Node(id) => format!("node {id}"),
        }
    }

    fn drives(self, map: &ClusterMap) -> Result<Vec<DriveId>, RetireError> {
        let (is_known, drives): (bool, Vec<DriveId>) = match self {
            Self::Drive(id) => (map.drives.contains_key(&id), vec![id]),
            Self::Node(id) => {
                let its = map.drives.iter().filter(|(_, drive)| drive.node == id).map(|(id, _)| *id);
                (map.nodes.contains_key(&id), its.collect())
            }
        };
        if is_known { Ok(drives) } else { Err(RetireError::Unknown(self.name())) }
    }

    fn is_out(self, map: &ClusterMap) -> bool {
        match self {
            Self::Drive(id) => map.drives.get(&id).is_some_and(|drive| drive.state == DriveState::Out),
            Self::Node(id) => map.nodes.get(&id).is_some_and(|node| node.state == NodeState::Out),
        }
    }
}

/// Applies a step to the map, or says why it is refused. `known` gives the state of each drive.
pub fn retire(
    map: &mut ClusterMap,
    what: Retired,
    step: Step,
    known: impl Fn(DriveId) -> DriveUsage,
) -> Result<Cost, RetireError> {
    let drives = what.drives(map)?;
    if what.is_out(map) {
        let unchanged = Cost { was_out: true, ..Cost::default() };
        return if step == Step::Remove { Ok(unchanged) } else { Err(RetireError::Gone(what.name())) };
    }
    if step != Step::Keep {
        map.require(Feature::Repair)?;
    }
    let left: Vec<DriveId> =
        drives.into_iter().filter(|id| map.drives[id].state != DriveState::Out).collect();
    if step == Step::Remove && left.iter().any(|id| known(*id).answers) {
        return Err(RetireError::InUse(what.name()));
    }
    let (drive_state, node_state) = match step {
        Step::Drain => (DriveState::Draining, NodeState::Draining),
        Step::Remove => (DriveState::Out, NodeState::Out),
        Step::Keep => (DriveState::In, NodeState::Member),
    };
    for id in &left {
        map.drives.get_mut(id).expect("it was found").state = drive_state;
    }
    if let Retired::Node(id) = what {
        map.nodes.get_mut(&id).expect("it was found").state = node_state;
    }
    if step == Step::Keep {
        ashlar_placement::reverse_crowding_moves(map, |drive| left.contains(&drive));
        return Ok(Cost { drives: left, ..Cost::default() });
    }
    // Plan as if the moves in progress had finished.
    let mut settled = map.clone();
    for slot in settled.pgs.values_mut().flat_map(|pg| &mut pg.slots) {
        *slot = Slot { current: slot.next.or(slot.current), next: None };
    }
    let held = settled.pgs.values().flat_map(|pg| &pg.slots);
    let slots = held.filter(|slot| slot.current.is_some_and(|at| left.contains(&at))).count();
    let moved = plan_moves(&settled);
    let placed =
        moved.iter().filter(|step| step.to.is_some() && step.from.is_some_and(|from| left.contains(&from)));
    let placed = placed.count();
    if placed < slots {
        return Err(RetireError::NoPlace { what: what.name(), slots: slots - placed });
    }
    check_room(map, what, &left, &known)?;
    let bytes = left.iter().map(|id| known(*id).used_bytes).sum();
    Ok(Cost { drives: left, bytes, slots, ..Cost::default() })
}

/// Starts to drain a drive in the map change that adds its replacement. In a map that has both drives in service,
/// rebalancing fills the new one from all drives, and the old drive's slots have to wait for those moves.
///
/// A drive that cannot be drained stays as it is: the `drain` or `remove` that follows reports the reason.
pub(super) fn drain_replaced(
    map: &mut ClusterMap,
    old: DriveId,
    new: DriveId,
    known: impl Fn(DriveId) -> DriveUsage,
) {
    // A lost drive is rebuilt faster than a draining one.
    if map.is_leaving(old) {
        return;
    }
    let capacity_bytes = map.drives.get(&new).map_or(0, |drive| drive.capacity_bytes);
    let empty = DriveUsage { answers: true, capacity_bytes, used_bytes: 0 };
    let mut drained = map.clone();
    let known = |id| if id == new { empty } else { known(id) };
    if retire(&mut drained, Retired::Drive(old), Step::Drain, known).is_ok() {
        *map = drained;
    }
}

/// Shards go to drives with the label of the drive that they leave.
fn check_room(
    map: &ClusterMap,
    what: Retired,
    left: &[DriveId],
    known: &impl Fn(DriveId) -> DriveUsage,
) -> Result<(), RetireError> {
    let label_of = |id: &DriveId| map.classes.drive_labels.get(id);
    // If no profile uses the label, the drive's shards are already moving to other drives.
    let is_named = |id: &&DriveId| map.live_profiles().any(|(profile, _)| map.suits(**id, profile));
    for label in left.iter().filter(is_named).map(label_of).collect::<BTreeSet<_>>() {
        let bytes = left.iter().filter(|id| label_of(id) == label).map(|id| known(*id).used_bytes).sum();
        let free = map.placeable().filter(|(id, _)| label_of(id) == label).map(|(id, _)| {
            let DriveUsage { capacity_bytes, used_bytes, .. } = known(id);
            (capacity_bytes / 100 * USABLE_PERCENT).saturating_sub(used_bytes)
        });
        let free = free.sum();
        if bytes > free {
            return Err(RetireError::NoRoom { what: what.name(), bytes, free });
        }
    }
    Ok(())
}

impl Member {
    /// A drive that does not answer is assumed to hold the mean of the others.
    pub(super) fn drive_usage(&self, seen: &ClusterMap) -> impl Fn(DriveId) -> DriveUsage + Copy {
        let answering = seen.drives.keys().filter(|id| self.health.answers(seen, **id));
        let used: Vec<u64> = answering.filter_map(|id| Some(self.health.drive(*id)?.used_bytes)).collect();
        let mean = used.iter().sum::<u64>() / u64::try_from(used.len().max(1)).unwrap_or(1);
        move |id: DriveId| {
            let health = self.health.drive(id);
            let capacity = seen.drives.get(&id).map_or(0, |drive| drive.capacity_bytes);
            let answers = self.health.answers(seen, id);
            let used = health.map(|health| health.used_bytes).filter(|_| answers);
            DriveUsage {
                answers,
                capacity_bytes: health.map_or(capacity, |health| health.capacity_bytes),
                used_bytes: used.unwrap_or(mean),
            }
        }
    }

    /// Returns the cost of a step, and applies the step unless it is a preview.
    #[ashlar_runtime::boxed]
    pub async fn retire(&self, what: Retired, step: Step, consent: Consent) -> Result<Cost, RetireError> {
        if step == Step::Drain && self.is_held().await {
            return Err(RetireError::Held);
        }
        let seen = self.map.borrow().clone();
        let known = self.drive_usage(&seen);
        let mut cost = retire(&mut ClusterMap::clone(&seen), what, step, known)?;
        if step == Step::Remove && !cost.drives.is_empty() {
            cost.risk = self.risk_of_removing(&cost.drives).await;
        }
        if consent == Consent::Apply {
            if cost.risk.objects > 0 {
                return Err(RetireError::Needed { what: what.name(), objects: cost.risk.objects });
            }
            if let Some(why) = cost.risk.unknown {
                return Err(RetireError::Unchecked { what: what.name(), why });
            }
            if cost.risk.old_copies > 0 {
                return Err(RetireError::NeededByBackups { what: what.name(), copies: cost.risk.old_copies });
            }
        }
        if consent != Consent::Preview && !cost.was_out {
            let changed = self.change_map(|map| retire(map, what, step, known).map(|_| ())).await?;
            // So that a `status` right after the command sees the change.
            let mut map = self.map.clone();
            let _ = self
                .env
                .clock
                .timeout(MAP_WITHIN, async { map.wait_for(|map| map.epoch >= changed.epoch).await.is_ok() })
                .await;
            tracing::info!(
                what = what.name(),
                ?step,
                bytes = cost.bytes,
                objects_at_risk = cost.risk.objects,
                "changed the state of a drive or node"
            );
        }
        Ok(cost)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::cluster::forming::{Choices, settle};
    use ashlar_placement::{Drive, Labels, Node};
    use ashlar_types::{ClusterId, DriveUuid};

    const USED: u64 = 10 << 30;

    pub(crate) fn cluster(nodes: u32, drives_per_node: u32) -> ClusterMap {
        let node = |id: u32| Node {
            rpc: format!("10.0.0.{id}:9100"),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let mut map = ClusterMap::forming(ClusterId(1), node(1));
        map.nodes.extend((2..=nodes).map(|id| (NodeId(id), node(id))));
        for id in 0..nodes * drives_per_node {
            let node = NodeId(id / drives_per_node + 1);
            let drive = Drive {
                uuid: DriveUuid(u128::from(id)),
                node,
                capacity_bytes: 1 << 40,
                state: DriveState::In,
            };
            map.drives.insert(DriveId(id + 1), drive);
        }
        settle(&mut map, &Choices::default()).unwrap();
        map.feature_level = ashlar_types::FEATURE_LEVEL;
        map
    }

    fn there(_: DriveId) -> DriveUsage {
        DriveUsage { answers: true, capacity_bytes: 1 << 40, used_bytes: USED }
    }

    #[test]
    fn a_drive_is_drained_kept_and_drained_again() {
        let before = cluster(6, 2);
        let mut map = before.clone();
        let drive = Retired::Drive(DriveId(3));
        let cost = retire(&mut map, drive, Step::Drain, there).unwrap();
        assert_eq!((&cost.drives[..], cost.bytes), (&[DriveId(3)][..], USED));
        assert!(cost.slots > 0 && map.drives[&DriveId(3)].state == DriveState::Draining);
        retire(&mut map, drive, Step::Keep, there).unwrap();
        assert_eq!(map, before);
        let cost = retire(&mut map, Retired::Node(NodeId(2)), Step::Drain, there).unwrap();
        assert_eq!((cost.drives.len(), map.nodes[&NodeId(2)].state), (2, NodeState::Draining));
    }

    #[test]
    fn a_cancelled_drain_takes_back_the_moves_that_crowd_other_nodes() {
        let (mut map, node) = (cluster(6, 2), NodeId(2));
        retire(&mut map, Retired::Node(node), Step::Drain, there).unwrap();
        ashlar_placement::begin_moves(&mut map);
        retire(&mut map, Retired::Node(node), Step::Keep, there).unwrap();
        let targets = map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.next);
        let nodes = std::collections::BTreeSet::from_iter(targets.map(|drive| map.drives[&drive].node));
        assert_eq!(nodes, [node].into());
    }

    #[test]
    fn a_drive_can_be_drained_while_its_successor_is_being_filled() {
        // One more drive than slots: each group has a single free place, which some slots are on their way
        // to.
        let mut map = cluster(1, 6);
        let new = Drive { uuid: DriveUuid(99), ..map.drives[&DriveId(1)].clone() };
        map.drives.insert(DriveId(7), new);
        assert!(ashlar_placement::begin_moves(&mut map));
        let cost = retire(&mut map, Retired::Drive(DriveId(2)), Step::Drain, there).unwrap();
        assert!(cost.slots > 0);
    }

    fn with_replacement(
        mut map: ClusterMap,
        old: DriveId,
        known: impl Fn(DriveId) -> DriveUsage,
    ) -> ClusterMap {
        map.drives.insert(DriveId(99), Drive { uuid: DriveUuid(99), ..map.drives[&DriveId(1)].clone() });
        drain_replaced(&mut map, old, DriveId(99), known);
        map
    }

    #[test]
    fn only_the_slots_of_a_replaced_drive_move_to_its_replacement() {
        // The other drives have no room, and the new one has not reported its usage yet.
        let full = |id: DriveId| DriveUsage { used_bytes: (1 << 40) / 100 * 90, ..there(id) };
        let mut map = with_replacement(cluster(1, 4), DriveId(2), full);
        assert!(ashlar_placement::begin_moves(&mut map));
        let slots = map.pgs.values().flat_map(|pg| &pg.slots);
        let moves: BTreeSet<_> = slots.filter_map(|slot| slot.current.zip(slot.next)).collect();
        assert_eq!(moves, BTreeSet::from([(DriveId(2), DriveId(99))]));
    }

    #[test]
    fn a_replaced_drive_that_is_lost_or_cannot_be_drained_keeps_its_state() {
        let state = |map| with_replacement(map, DriveId(2), there).drives[&DriveId(2)].state;
        let mut lost = cluster(1, 4);
        lost.drives.get_mut(&DriveId(2)).unwrap().state = DriveState::Lost;
        assert_eq!(state(lost), DriveState::Lost);
        assert_eq!(state(ClusterMap { feature_level: 1, ..cluster(1, 4) }), DriveState::In);
    }

    #[test]
    fn what_has_data_and_answers_is_not_removed() {
        let mut map = cluster(6, 2);
        let error = retire(&mut map, Retired::Node(NodeId(2)), Step::Remove, there).unwrap_err();
        assert!(matches!(error, RetireError::InUse(_)), "{error}");
        let gone = |id: DriveId| DriveUsage { answers: !matches!(id.0, 3 | 4), ..there(id) };
        retire(&mut map, Retired::Node(NodeId(2)), Step::Remove, gone).unwrap();
        assert_eq!(map.nodes[&NodeId(2)].state, NodeState::Out);
        // Removing again changes nothing; undoing it is refused.
        assert!(retire(&mut map, Retired::Node(NodeId(2)), Step::Remove, gone).unwrap().was_out);
        let error = retire(&mut map, Retired::Drive(DriveId(3)), Step::Keep, gone).unwrap_err();
        assert!(matches!(error, RetireError::Gone(_)), "{error}");
    }

    #[test]
    fn what_the_others_cannot_take_stays() {
        let error = retire(&mut cluster(1, 4), Retired::Drive(DriveId(1)), Step::Drain, there).unwrap_err();
        assert!(matches!(error, RetireError::NoPlace { .. }), "{error}");
        let full = |id: DriveId| DriveUsage { used_bytes: (1 << 40) / 100 * 95, ..there(id) };
        let error = retire(&mut cluster(6, 2), Retired::Drive(DriveId(1)), Step::Drain, full).unwrap_err();
        assert!(matches!(error, RetireError::NoRoom { .. }), "{error}");
        let mut old = cluster(6, 2);
        old.feature_level = 1;
        let error = retire(&mut old, Retired::Drive(DriveId(1)), Step::Drain, there).unwrap_err();
        assert!(matches!(error, RetireError::OldLevel(_)), "{error}");
        let error = retire(&mut old, Retired::Drive(DriveId(99)), Step::Drain, there).unwrap_err();
        assert!(matches!(error, RetireError::Unknown(_)), "{error}");
    }
}
