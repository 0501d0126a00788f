//! The margin of the chunks that are not where their placement groups want them.
//!
//! The leader of a metadata group knows how such chunks are laid out, and reduces that to an [`Exposure`] that is small
//! enough for a ping. A node that sees more drives down than the leader did assumes the worst for those.

use crate::{crowding::margin, map::ClusterMap};
use ashlar_types::{DriveId, FailureDomain, PgId, Profile};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Where the good shards of a chunk are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkLayout {
    pub pg: PgId,
    /// By slot. `None`: the shard is missing or damaged.
    pub drives: Vec<Option<DriveId>>,
}

/// Further losses that are survived, whichever they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Margin {
    /// In [`ClusterMap::margin_domain`].
    pub domains: usize,
    pub drives: usize,
}

impl Margin {
    /// Of no data at all.
    pub const UNLIMITED: Self = Self { domains: usize::MAX, drives: usize::MAX };

    /// Of a chunk whose readable shards are on these drives. `None`: they are too few.
    pub fn of(map: &ClusterMap, profile: &Profile, domain: FailureDomain, good: &[DriveId]) -> Option<Self> {
        let in_domain = |domain| {
            let mut profile = *profile;
            profile.domain = domain;
            usize::try_from(margin(map, &profile, good)).ok()
        };
        Some(Self { domains: in_domain(domain)?, drives: in_domain(FailureDomain::Drive)? })
    }

    #[must_use]
    pub fn min(self, other: Self) -> Self {
        Self { domains: self.domains.min(other.domains), drives: self.drives.min(other.drives) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposure {
    /// The drives that were counted as absent.
    pub absent: BTreeSet<DriveId>,
    pub domain: FailureDomain,
    /// Of the chunks that are readable.
    pub margin: Margin,
    /// Drives in a failure domain without which one of them is not.
    pub critical: BTreeSet<DriveId>,
    /// Chunks that are unreadable until drives that are down return.
    pub unavailable: u64,
    /// Chunks that are unreadable although all drives in service are counted.
    pub lost: u64,
    /// Lost chunks that turned out to be old copies. They are not in `lost`.
    pub lost_old_copies: u64,
    /// The same for `unavailable`.
    pub unavailable_old_copies: u64,
}

impl Exposure {
    /// Of so many chunks with each layout.
    pub fn of(map: &ClusterMap, layouts: &[(ChunkLayout, u64)], absent: BTreeSet<DriveId>) -> Self {
        let domain = map.margin_domain();
        let mut all = Self {
            absent,
            domain,
            margin: Margin::UNLIMITED,
            critical: BTreeSet::new(),
            unavailable: 0,
            lost: 0,
            lost_old_copies: 0,
            unavailable_old_copies: 0,
        };
        for (layout, chunks) in layouts {
            let profile = map.pgs.get(&layout.pg).and_then(|pg| map.profiles.get(&pg.profile));
            let k = profile.map_or(usize::MAX, |profile| usize::from(profile.k()));
            let named = || layout.drives.iter().flatten().copied();
            let good: Vec<DriveId> =
                named().filter(|id| !map.is_removed(*id) && !all.absent.contains(id)).collect();
            match profile.and_then(|profile| Margin::of(map, profile, domain, &good)) {
                Some(margin) => all.margin = all.margin.min(margin),
                None if named().filter(|id| !map.is_lost(*id)).count() < k => all.lost += chunks,
                None => all.unavailable += chunks,
            }
            let outside = |drive: DriveId| {
                let own = map.domain_of(drive, domain);
                good.iter().filter(|other| map.domain_of(**other, domain) != own).count()
            };
            all.critical.extend(good.iter().copied().filter(|drive| good.len() >= k && outside(*drive) < k));
        }
        all
    }

    /// Takes the old copies that an earlier count has identified out of `unavailable`, if nothing has changed since.
    pub fn subtract_old_copies(&mut self, earlier: &Self) {
        if self.absent == earlier.absent
            && self.unavailable == earlier.unavailable + earlier.unavailable_old_copies
        {
            (self.unavailable, self.unavailable_old_copies) =
                (earlier.unavailable, earlier.unavailable_old_copies);
        }
    }

    /// The margin that the readable chunks are sure to have while these drives are absent. `None`: one of them may
    /// be unreadable then.
    pub fn margin_without(&self, map: &ClusterMap, absent: &BTreeSet<DriveId>) -> Option<Margin> {
        let more: Vec<DriveId> = absent.difference(&self.absent).copied().collect();
        let domains: BTreeSet<_> = more.iter().map(|drive| map.domain_of(*drive, self.domain)).collect();
        let by_drives = self.margin.drives.checked_sub(more.len());
        let by_domains = self.margin.domains.checked_sub(domains.len());
        let is_spared = domains.len() == 1 && more.iter().all(|drive| !self.critical.contains(drive));
        if by_drives.is_none() && by_domains.is_none() && !is_spared {
            return None;
        }
        // A count in drives says nothing of nodes.
        let domains =
            by_domains.filter(|_| self.domain == map.margin_domain() || self.margin == Margin::UNLIMITED);
        Some(Margin { domains: domains.unwrap_or(0), drives: by_drives.or(by_domains).unwrap_or(0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        DriveState,
        testing::{cluster, with_pgs},
    };
    use proptest::prelude::*;

    /// 2+2 over four nodes of three drives.
    fn map() -> ClusterMap {
        with_pgs(cluster(4, 3), Profile::new(2, 2, FailureDomain::Node).unwrap(), 1)
    }

    fn layout(drives: &[u32]) -> (ChunkLayout, u64) {
        let drives = drives.iter().map(|drive| (*drive > 0).then_some(DriveId(*drive))).collect();
        (ChunkLayout { pg: PgId(1), drives }, 1)
    }

    fn drives(ids: impl IntoIterator<Item = u32>) -> BTreeSet<DriveId> {
        ids.into_iter().map(DriveId).collect()
    }

    #[test]
    fn known_old_copies_never_hide_an_unavailable_object() {
        let of =
            |unavailable, absent| Exposure { unavailable, ..Exposure::of(&map(), &[], drives([absent])) };
        let earlier = Exposure { unavailable_old_copies: 3, ..of(0, 1) };
        let left = [of(3, 1), of(4, 1), of(2, 1), of(3, 2)].map(|mut fresh| {
            fresh.subtract_old_copies(&earlier);
            fresh.unavailable
        });
        assert_eq!(left, [0, 4, 2, 3]);
    }

    proptest! {
        #[test]
        fn a_margin_from_an_older_view_is_never_too_high(
            chunks in prop::collection::vec(prop::sample::subsequence((1_u32..=12).collect::<Vec<_>>(), 2..=4), 1..4),
            then in prop::collection::btree_set(1_u32..=12, 0..3),
            now in prop::collection::btree_set(1_u32..=12, 0..5),
        ) {
            let (map, layouts) = (map(), chunks.iter().map(|chunk| layout(chunk)).collect::<Vec<_>>());
            let earlier = Exposure::of(&map, &layouts, drives(then));
            let exact = Exposure::of(&map, &layouts, drives(now.clone()));
            if let Some(claimed) = earlier.margin_without(&map, &drives(now)).filter(|_| earlier.unavailable == 0) {
                prop_assert_eq!(exact.unavailable, 0);
                prop_assert_eq!(claimed.min(exact.margin), claimed);
            }
        }
    }

    #[test]
    fn only_the_node_with_too_many_shards_may_not_stop() {
        let map = map();
        let exposure = Exposure::of(&map, &[layout(&[1, 2, 3, 4])], drives([]));
        assert_eq!(exposure.margin, Margin { domains: 0, drives: 2 });
        assert_eq!(exposure.margin_without(&map, &drives(1..=3)), None);
        assert_eq!(exposure.margin_without(&map, &drives(4..=6)), Some(Margin { domains: 0, drives: 0 }));
    }

    #[test]
    fn a_lost_chunk_does_not_lower_the_margin_of_the_others() {
        let mut map = map();
        let layouts = [layout(&[1, 4, 0, 0]), layout(&[2, 5, 7, 0])];
        let down = Exposure::of(&map, &layouts, drives([1]));
        assert_eq!((down.unavailable, down.lost), (1, 0));
        map.drives.get_mut(&DriveId(1)).unwrap().state = DriveState::Out;
        let removed = Exposure::of(&map, &layouts, drives([]));
        assert_eq!((removed.unavailable, removed.lost, removed.margin.domains), (0, 1, 1));
    }
}
