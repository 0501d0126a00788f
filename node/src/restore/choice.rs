//! Chooses the head that a restore from the drives goes to: the newest one whose objects can all be read.

use super::shards::Shards;
use ashlar_catalog::{
    archive::{Head, Item, Name, Object, Position},
    encoding::decode,
};
use ashlar_types::{GroupId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The names of the objects that have enough shards.
pub(super) struct Readable {
    names: BTreeSet<Name>,
    /// All heads that have any shard, oldest first.
    heads: Vec<(u64, Timestamp, u64, Name)>,
}

/// By group, lineage and base: the last entry that can be replayed, or `None` if the base is incomplete.
type Reach = BTreeMap<(GroupId, u64, u64), Option<u64>>;

pub(super) struct Chosen {
    pub(super) head: Head,
    pub(super) object: Object,
    /// The time of the newest head that was passed over.
    pub(super) skipped: Option<Timestamp>,
}

impl Readable {
    pub(super) fn of(shards: &Shards) -> Self {
        let head = |(name, _): (Name, bool)| {
            let Item::Head { history, time, number } = name.item else { return None };
            Some((history, time, number, name))
        };
        let mut heads = Vec::from_iter(shards.names().filter_map(head));
        heads.sort();
        Self {
            names: shards.names().filter_map(|(name, has_enough)| has_enough.then_some(name)).collect(),
            heads,
        }
    }

    /// The times of the first and the last complete head of each history, oldest first.
    pub(super) fn histories(&self, shards: &Shards) -> Vec<(Timestamp, Timestamp)> {
        let mut reach = Reach::new();
        let mut time_of =
            |(.., name): &(_, _, _, Name)| Some(self.complete(shards, name, &mut reach)?.0.time);
        let histories = self.heads.chunk_by(|one, next| one.0 == next.0);
        histories
            .filter_map(|heads| {
                heads.iter().find_map(&mut time_of).zip(heads.iter().rev().find_map(&mut time_of))
            })
            .collect()
    }

    /// The parts of the position's base.
    pub(super) fn base(group: GroupId, position: &Position) -> impl Iterator<Item = Name> + use<> {
        let (lineage, index) = (position.lineage, position.base.index);
        (0..position.base.parts).map(move |part| Name { group, lineage, item: Item::Base { index, part } })
    }

    /// The objects with the entries after the base, as far as they follow each other, each with its first and last index.
    /// Two leaders may have stored the same entries.
    pub(super) fn entries(&self, group: GroupId, position: &Position) -> Vec<(Name, u64, u64)> {
        let name = |last| Name { group, lineage: position.lineage, item: Item::Entries { last, first: 0 } };
        let (mut chain, mut reached) = (Vec::new(), position.base.index);
        for name in self.names.range(name(reached + 1)..name(u64::MAX)) {
            if let Item::Entries { last, first } = name.item
                && (first..=last).contains(&(reached + 1))
            {
                chain.push((*name, first, last));
                reached = last;
            }
        }
        chain
    }

    /// The head, if it and all that it lists can be read.
    fn complete(&self, shards: &Shards, name: &Name, reach: &mut Reach) -> Option<(Head, Object)> {
        let object = shards.read(name).ok()?;
        let head: Head = decode(object.public.first()?).ok()?;
        let mut is_complete = |group: GroupId, position: &Position| {
            let reach = reach.entry((group, position.lineage, position.base.index)).or_insert_with(|| {
                let last =
                    self.entries(group, position).last().map_or(position.base.index, |(.., last)| *last);
                Self::base(group, position).all(|name| self.names.contains(&name)).then_some(last)
            });
            *reach >= Some(position.cut.index)
        };
        let has_all = head
            .groups
            .iter()
            .all(|(group, listed)| listed.position.is_none_or(|is| is_complete(*group, &is)));
        has_all.then_some((head, object))
    }

    /// The newest history comes first. `to`: the head must not be later.
    pub(super) fn choose(&self, shards: &Shards, to: Option<Timestamp>) -> Option<Chosen> {
        let (mut reach, mut skipped) = (Reach::new(), None);
        for (_, time, _, name) in
            self.heads.iter().rev().filter(|(_, time, ..)| to.is_none_or(|to| *time <= to))
        {
            if let Some((head, object)) = self.complete(shards, name, &mut reach) {
                return Some(Chosen { head, object, skipped });
            }
            skipped = skipped.or(Some(*time));
        }
        None
    }
}
