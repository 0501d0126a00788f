//! The age of the archive: the time that the oldest change of each group that this node leads has waited for a head.

use super::waiting::{Ages, Waiting};
use crate::{context::Context, runner::Backlog};
use ashlar_catalog::archive::{ArchiveState, LATE, Position};
use ashlar_member::archive::{ArchiveHealth, freed};
use ashlar_runtime::sync::lock;
use ashlar_types::{GroupId, Timestamp};

/// The group's position in the committed head, by this node's replicas. They may lag, which only makes it older.
fn listed(context: &Context, group: GroupId, state: &ArchiveState) -> Option<Position> {
    context.member.local_archive_of(GroupId::SYSTEM)?.archive.head?.position(group, state.archive.lineage)
}

impl Ages {
    /// Must be called before the group's position advances.
    pub(super) fn observe(&self, context: &Context, group: GroupId, state: &ArchiveState) {
        let (position, mut ages) = (listed(context, group, state), lock(&self.waiting));
        let listed = position.map(|position| position.cut.changes);
        if listed == Some(state.changes.count) || context.member.archive_window().is_none() {
            ages.remove(&group);
        } else if ages.get(&group).is_none_or(|known| known.listed != listed) {
            let since = match position {
                None => state.clock,
                Some(position) if state.has(position.cut.changes + 1) => position.cut.clock,
                Some(_) => state.changes.pending_since,
            };
            ages.insert(
                group,
                Waiting { listed, age: state.clock.since(since), at: context.now(), is_overtaken: false },
            );
        }
    }

    pub(super) fn note_space(&self, group: GroupId, is_refused: bool) {
        let mut refused = lock(&self.refused);
        if is_refused {
            refused.insert(group)
        } else {
            refused.remove(&group)
        };
    }

    pub(super) fn is_late(&self, context: &Context, group: GroupId) -> bool {
        lock(&self.waiting).get(&group).is_some_and(|waiting| waiting.age(context.now()) > LATE)
    }

    pub(super) fn backlog(&self, context: &Context, group: GroupId) -> Backlog {
        let Some(waiting) = lock(&self.waiting).get(&group).copied() else { return Backlog::default() };
        let age = u64::try_from(waiting.age(context.now()).as_millis()).unwrap_or(u64::MAX);
        let oldest = Some(Timestamp(context.member.env.clock.wall().0.saturating_sub(age)));
        Backlog { oldest, ..Backlog::at_least(1) }
    }

    /// For the monitor.
    pub(crate) fn health(&self, context: &Context) -> ArchiveHealth {
        let (mut ages, mut refused) = (lock(&self.waiting), lock(&self.refused));
        ages.retain(|group, _| context.member.leads(*group));
        refused.retain(|group| context.member.leads(*group));
        ArchiveHealth {
            age: ages.values().map(|waiting| waiting.age(context.now())).max().unwrap_or_default(),
            is_overtaken: ages.values().any(|waiting| waiting.is_overtaken),
            lacks_space: !refused.is_empty(),
        }
    }

    /// The number of the first garbage row that the archive may still need. `None`: it may need all, also its own.
    /// An archive that is behind for lack of space holds nothing back.
    pub(crate) fn garbage_limit(&self, context: &Context, group: GroupId) -> Option<u64> {
        let member = &context.member;
        if member.archive_window().is_none() {
            return Some(u64::MAX);
        }
        let state = member.local_archive_of(group)?;
        let listed = listed(context, group, &state);
        let has_garbage = member.health.work(group).is_some_and(|work| work.oldest_garbage.is_some())
            && listed.is_none_or(|position| position.cut.changes < state.changes.last_garbage);
        let (lacks_space, mut ages) = (member.archive_health().lacks_space, lock(&self.waiting));
        let is_late =
            |waiting: &&mut Waiting| lacks_space && has_garbage && waiting.age(context.now()) > LATE;
        let Some(late) = ages.get_mut(&group).filter(is_late) else {
            return listed.map(|position| position.cut.garbage);
        };
        if !std::mem::replace(&mut late.is_overtaken, true) {
            drop(ages);
            tracing::warn!(
                group = group.0,
                "space is short: freeing garbage although the metadata archive is behind"
            );
            freed::note(member, state.clock);
        }
        Some(u64::MAX)
    }
}
