//! Joins the positions of all groups into a head, which is what a restore goes to.
//!
//! ```text
//! read the other groups, twice -> reserve a number -> archive group 0 -> store the head -> commit it
//! ```

use super::chain::{Chain, commit, seal};
use crate::{context::Context, runner::JobError};
use ashlar_catalog::{
    Ask,
    archive::{ArchiveState, Head, Item, Listed, Name, Object, Position},
    ask,
    encoding::encode,
};
use ashlar_types::{GroupId, Timestamp};
use bytes::Bytes;
use futures_util::future::join_all;
use std::{collections::BTreeMap, time::Duration};

const INTERVAL: Duration = Duration::from_secs(2);
/// A group that answers later keeps its last position, so that it does not delay the others.
const DEADLINE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Heads {
    /// By the monotonic clock.
    next: Duration,
}

/// One read of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    /// It takes no buckets yet.
    Unopened,
    Silent,
    Answered {
        position: Option<Position>,
        /// The time of the first change that the position lacks.
        lacks_from: Option<Timestamp>,
    },
}

type Round = BTreeMap<GroupId, Seen>;

async fn read_groups(context: &Context) -> Round {
    let map = context.member.map.borrow().clone();
    let read = async |group: GroupId| {
        if map.growth.new_groups.contains_key(&group) {
            return (group, Seen::Unopened);
        }
        let Ok(state) = context.member.metadata.ask(group, ask::Archive, DEADLINE).await else {
            return (group, Seen::Silent);
        };
        let lacks_from = (!state.has(state.changes.count)).then_some(state.changes.pending_since);
        (group, Seen::Answered { position: state.archive.position, lacks_from })
    };
    let groups = map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM);
    join_all(Vec::from_iter(groups.map(read))).await.into_iter().collect()
}

fn drops(position: Option<Position>) -> Option<(u64, u64)> {
    position.filter(|position| position.cut.drops > 0).map(|position| (position.lineage, position.cut.drops))
}

/// The groups of the next head, from two rounds of reads that began after `began`. `None`: there is no first head yet.
fn join(
    last: Option<&Head>,
    [first, second]: [&Round; 2],
    began: Timestamp,
) -> Option<BTreeMap<GroupId, Listed>> {
    // Then every drop was archived before the second round, and so was its take. A group that has lost its position
    // is listed with an earlier one, which may lack takes.
    let has_all_takes = second.iter().all(|(group, seen)| match (first.get(group), seen) {
        (Some(Seen::Answered { position: before, .. }), Seen::Answered { position, .. }) => {
            position.is_some() && drops(*before) == drops(*position)
        }
        (_, seen) => *seen == Seen::Unopened,
    });
    let listed = |(group, seen): (&GroupId, &Seen)| {
        let added = |last: &Head| Listed { position: None, complete_until: last.complete_until() };
        let before = last.map(|last| last.groups.get(group).copied().unwrap_or_else(|| added(last)));
        let listed = match *seen {
            Seen::Unopened => Listed { position: None, complete_until: began },
            Seen::Answered { position: position @ Some(_), lacks_from }
                if has_all_takes || drops(position) == drops(before.and_then(|before| before.position)) =>
            {
                Listed { position, complete_until: lacks_from.map_or(began, |time| time.min(began)) }
            }
            Seen::Answered { .. } | Seen::Silent => before?,
        };
        Some((*group, listed))
    };
    second.iter().map(listed).collect()
}

impl Heads {
    pub(super) async fn step(
        &mut self,
        context: &Context,
        chain: &mut Chain,
        state: ArchiveState,
    ) -> Result<(), JobError> {
        let (member, group, began) = (&context.member, GroupId::SYSTEM, context.now());
        if began < self.next && chain.next_part_in(context).is_none() {
            return Ok(());
        }
        self.next = began + INTERVAL;
        let mut archive = chain.step(context, group, state).await?;
        let (last, first) = (archive.head.clone(), read_groups(context).await);
        let is_new = |groups: &BTreeMap<GroupId, Listed>| {
            let known = |group| last.as_ref().and_then(|last| last.groups.get(&group)?.position);
            let own = archive.position.map(|position| (position.base, position.cut.changes));
            own.is_some() && own != known(group).map(|position| (position.base, position.cut.changes))
                || groups.iter().any(|(group, listed)| listed.position != known(*group))
        };
        if !join(last.as_ref(), [&first, &first], Timestamp(0)).is_some_and(|groups| is_new(&groups)) {
            return Ok(());
        }
        let second = read_groups(context).await;
        commit(context, group, &mut archive).await?;
        let (number, state) = (archive.revision, member.archive_of(group).await?);
        let elapsed = u64::try_from((context.now() - began).as_millis()).unwrap_or(u64::MAX);
        let (began, changes) = (Timestamp(state.clock.0.saturating_sub(elapsed)), state.changes.count);
        let Some(mut groups) = join(last.as_ref(), [&first, &second], began) else { return Ok(()) };
        if state.archive.revision != number {
            return Ok(());
        }
        let clock = state.clock;
        let mut archive = chain.step(context, group, state).await?;
        let Some(position) = archive.position.filter(|position| position.cut.changes >= changes) else {
            return Ok(());
        };
        // A recovered group may have lost the rows of objects that it stored for group 0.
        chain.wants_base |= groups.iter().any(|(group, listed)| {
            let before = last.as_ref().and_then(|last| last.groups.get(group)?.position);
            before.zip(listed.position).is_some_and(|(before, now)| before.lineage != now.lineage)
        });
        groups.insert(group, Listed { position: Some(position), complete_until: began });
        let head = Head { number, time: clock.max(position.cut.clock), groups };
        let certificates = member.renewal.current();
        let authority = &certificates.authority;
        // A thief may have chosen the recovery key. A restore that finds no CA creates one.
        let secrets = match certificates.guards_key() {
            true => Vec::new(),
            false => {
                vec![Bytes::copy_from_slice(authority.key().seed()), authority.certificate().to_vec().into()]
            }
        };
        let object =
            Object { public: vec![encode(&head).into()], sealed: seal(context, position.base.key, &secrets) };
        let item = Item::Head { history: member.history(), time: head.time, number };
        chain.put(context, Name { group, lineage: archive.lineage, item }, object).await?;
        archive.head = Some(head);
        commit(context, group, &mut archive).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::archive::Cut;

    fn at(index: u64, drops: u64) -> Seen {
        let position =
            Position { lineage: 1, cut: Cut { index, drops, ..Cut::default() }, ..Position::default() };
        Seen::Answered { position: Some(position), lacks_from: None }
    }

    fn round<const N: usize>(seen: [Seen; N]) -> Round {
        (1..).map(GroupId).zip(seen).collect()
    }

    /// The index and the time of each group, after a head with all three at index 1 and time 10.
    fn next<const N: usize>(first: [Seen; N], second: [Seen; N]) -> Vec<(u64, u64)> {
        let before = round([at(1, 0); 3]);
        let last = Head { groups: join(None, [&before, &before], Timestamp(10)).unwrap(), ..Head::default() };
        let groups = join(Some(&last), [&round(first), &round(second)], Timestamp(20)).unwrap();
        groups
            .values()
            .map(|is| (is.position.map_or(0, |position| position.cut.index), is.complete_until.0))
            .collect()
    }

    #[test]
    fn a_drop_is_listed_only_if_every_group_was_read_after_it() {
        let dropped = [at(5, 1), at(5, 0), at(5, 0)];
        assert_eq!(next(dropped, dropped), [(5, 20); 3]);
        assert_eq!(next([at(4, 0); 3], dropped), [(1, 10), (5, 20), (5, 20)]);
        assert_eq!(next(dropped, [at(5, 1), Seen::Silent, at(5, 0)]), [(1, 10), (1, 10), (5, 20)]);
        let cleared = [at(5, 1), Seen::Answered { position: None, lacks_from: None }, at(5, 0)];
        assert_eq!(next(cleared, cleared), [(1, 10), (1, 10), (5, 20)]);
    }

    #[test]
    fn an_added_group_is_empty_since_the_last_head_but_the_first_head_needs_all() {
        let new = Seen::Answered { position: None, lacks_from: Some(Timestamp(15)) };
        let seen = [at(2, 0), at(2, 0), at(2, 0), new, Seen::Unopened];
        assert_eq!(next(seen, seen)[3..], [(0, 10), (0, 20)]);
        assert_eq!(join(None, [&round(seen), &round(seen)], Timestamp(20)), None);
    }
}
