//! Monitor: keeps this node's view of its own drives and replicas current, and the conditions that other jobs read.

use crate::{
    context::{Conditions, Context},
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_member::{member::Member, shards::fill::DriveSeen};
use ashlar_placement::{ClusterMap, DriveState, Slot};
use ashlar_runtime::sync::lock;
use ashlar_types::DriveId;
use std::{collections::BTreeSet, time::Duration};

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "measures this node's drives and replicas, and the load of its clients";
    Spec {
        pausing: Pausing::Never,
        ..Spec::new("monitor", purpose, "checks", Scope::Node, |_, _, _| Monitor::default())
    }
}

#[derive(Default)]
struct Monitor {
    /// Shards that this node's drives had refused for lack of space at the last check.
    refusals: u64,
    /// Drives of the cluster that did not respond then.
    dead: BTreeSet<DriveId>,
}

impl Job<Context> for Monitor {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let member = &context.member;
        member.measure_drives();
        member.health.set_archive(member.identity.node, context.archive_ages.health(context));
        member.report();
        let map = member.map.borrow().clone();
        let refusals: u64 = member.drives.iter().map(|(_, store)| store.refusals()).sum();
        let has_refused = std::mem::replace(&mut self.refusals, refusals) < refusals;
        let short = (has_refused || is_short(member, &map)).then(|| context.now());
        let dead: BTreeSet<DriveId> =
            map.drives.keys().copied().filter(|drive| !member.health.answers(&map, *drive)).collect();
        let (dead_slots, is_rebuilding) = losses(&map, &dead);
        let before = context.conditions();
        let (short_of_space, returns) =
            (short.or(before.short_of_space), before.returns + u64::from(!self.dead.is_subset(&dead)));
        self.dead = dead;
        *lock(&context.conditions) = Conditions { short_of_space, dead_slots, is_rebuilding, returns };
        crate::history::sample(context);
        batch.done = 1;
        Ok(Step::Passed { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

/// Whether a drive of the cluster that is in use is full or nearly so, or a metadata disk, which drives may share.
fn is_short(member: &Member, map: &ClusterMap) -> bool {
    let health = &member.health;
    let in_use =
        map.drives.iter().filter(|(_, drive)| drive.state == DriveState::In && health.is_up(drive.node));
    in_use
        .filter_map(|(id, _)| health.drive(*id))
        .any(|drive| matches!(DriveSeen::of(drive), DriveSeen::NearlyFull | DriveSeen::Full))
        || health.short().into_iter().any(|node| health.is_up(node))
}

/// The most slots of one placement group on dead drives, and whether one of them moves.
fn losses(map: &ClusterMap, dead: &BTreeSet<DriveId>) -> (usize, bool) {
    if dead.is_empty() {
        return (0, false);
    }
    let is_dead = |slot: &&Slot| slot.current.is_some_and(|drive| dead.contains(&drive));
    let most = map.pgs.values().map(|pg| pg.slots.iter().filter(is_dead).count()).max();
    (
        most.unwrap_or(0),
        map.pgs.values().flat_map(|pg| &pg.slots).filter(is_dead).any(|slot| slot.next.is_some()),
    )
}
