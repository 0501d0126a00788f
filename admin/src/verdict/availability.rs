//! Availability and margins as they follow from the map, and from the drives and replicas that are there.
//!
//! They hold for the chunks that are where their placement groups want them. The others have repair rows, and lower the
//! margin in [`Availability::sure_margin`].

use super::{Outage, Seen};
use ashlar_catalog::query::Work;
use ashlar_placement::{
    ClusterMap, Domain, Margin, PlacementGroup,
    planted::{Plant, planted},
};
use ashlar_types::{DriveId, FailureDomain, GroupId, PgId, Profile, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

const NONE: Margin = Margin { domains: 0, drives: 0 };

pub(super) struct Availability {
    /// Placement groups of which fewer than k slots answer.
    pub(super) unreadable: Vec<PgId>,
    /// Metadata groups without a leader.
    pub(super) leaderless: usize,
    /// Metadata groups whose leader has no room for new objects.
    pub(super) short_of_space: usize,
    /// Drives that accept new shards, drives that would if they were not full, and the number that a write
    /// needs.
    pub(super) taking: usize,
    pub(super) full: usize,
    pub(super) needed: usize,
    /// Losses survived by data whose shards are all in place.
    pub(super) margin: Margin,
    /// The same in failure domains, if all drives and nodes were up.
    pub(super) designed: usize,
    absent: BTreeSet<DriveId>,
}

impl Availability {
    pub(super) fn of(seen: &Seen, standard: &Profile) -> Self {
        let (map, domain) = (&*seen.map, seen.map.margin_domain());
        let domain = if planted(Plant::LevelClaimedEarly) { domain.min(FailureDomain::Node) } else { domain };
        let placeable = || map.default_profile.into_iter().flat_map(|id| map.drives_of(id));
        let in_use = map.drives.iter().filter(|(_, drive)| !drive.is_emptied()).map(|(id, _)| *id);
        let absent: BTreeSet<DriveId> =
            in_use.filter(|id| map.is_removed(*id) || !seen.answers(*id)).collect();
        let in_use = || map.pgs.iter().filter(|(_, pg)| !seen.only_old_copies.contains(&pg.profile));
        let margins = |absent| {
            let mut present = Present::of(map, domain, absent);
            in_use().map(move |(_, pg)| present.margin(map, pg))
        };
        let least = |margins: &[Option<Margin>]| {
            margins.iter().map(|margin| margin.unwrap_or(NONE)).reduce(Margin::min).unwrap_or(NONE)
        };
        let (now, none): (Vec<_>, _) = (margins(&absent).collect(), BTreeSet::new());
        let designed =
            if absent.is_empty() { least(&now) } else { least(&margins(&none).collect::<Vec<_>>()) };
        let voting = groups_margin(seen, domain, |group, voter| seen.votes(group, voter));
        Self {
            unreadable: in_use()
                .zip(&now)
                .filter(|(_, margin)| margin.is_none())
                .map(|((id, _), _)| *id)
                .collect(),
            leaderless: map.groups.keys().filter(|group| !seen.is_led(**group)).count(),
            short_of_space: seen.groups.values().filter(|group| !group.has_room).count(),
            taking: placeable().filter(|drive| seen.takes_shards(*drive)).count(),
            full: placeable().filter(|drive| seen.is_full(*drive)).count(),
            needed: usize::from(standard.ack_quorum()),
            margin: least(&now).min(Margin { domains: voting, drives: usize::MAX }),
            designed: designed.domains.min(groups_margin(seen, domain, |_, _| true)),
            absent,
        }
    }

    /// Further losses that all readable data is sure to survive; `None` if some may already be unavailable.
    pub(super) fn sure_margin(&self, seen: &Seen) -> Option<Margin> {
        let mut margins = seen.groups.values().map(|group| match (&group.exposure, group.work) {
            (Some(exposure), _) => {
                exposure.margin_without(&seen.map, &self.absent).filter(|_| exposure.unavailable == 0)
            }
            (None, Some(work)) => self.worst_case(&seen.map, work),
            (None, None) => Some(Margin::UNLIMITED),
        });
        margins.try_fold(self.margin, |least, margin| Some(least.min(margin?)))
    }

    /// Mere counts do not say which chunks are affected, so the missing shards of the worst chunk are added to whatever
    /// is down. For a chunk with crowded shards, only one thing is certain: each shard is on a different drive.
    fn worst_case(&self, map: &ClusterMap, work: Work) -> Option<Margin> {
        let missing = usize::from(work.worst_missing);
        let drives = self.margin.drives.checked_sub(missing)?;
        let in_place = Margin { domains: self.margin.domains.saturating_sub(missing), drives };
        if work.crowded_slots == 0 {
            return Some(in_place);
        }
        let (mut domains, level): (BTreeMap<Option<Domain>, usize>, _) =
            (BTreeMap::new(), map.margin_domain());
        for (id, _) in map.drives.iter().filter(|(_, drive)| !drive.is_emptied()) {
            *domains.entry(map.domain_of(*id, level)).or_default() += 1;
        }
        let most = domains.into_values().max().unwrap_or(1);
        let parity = map.live_profiles().map(|(_, profile)| profile.m()).min()?;
        let spare = usize::from(parity).checked_sub(missing + self.absent.len())?;
        Some(in_place.min(Margin { domains: spare / most, drives: spare }))
    }

    /// The most serious reason why reads or writes fail.
    pub(super) fn outage(&self, seen: &Seen, reads: bool, writes: bool) -> Option<Outage> {
        // Writes avoid drives that are down, so their placement groups may be empty while others are not.
        let sizes = &seen.sizes.pgs;
        let has_data = |pg: &PgId| sizes.bytes.is_empty() || sizes.of(*pg) > 0;
        Some(if self.leaderless > 0 {
            Outage::Leaderless { groups: self.leaderless }
        } else if self.unreadable.iter().any(has_data)
            || seen.exposures().any(|exposure| exposure.unavailable > 0)
        {
            Outage::Unreadable
        } else if !reads {
            Outage::PossiblyUnreadable
        } else if writes {
            return None;
        } else if self.short_of_space > 0 {
            Outage::NoMetadataSpace
        } else if self.is_full() {
            Outage::Full
        } else {
            Outage::TooFewDrives { available: self.taking, needed: self.needed }
        })
    }

    /// Whether writes fail for lack of space rather than of drives.
    pub(super) fn is_full(&self) -> bool {
        self.taking < self.needed && self.taking + self.full >= self.needed
    }
}

/// The drives that are not absent. Every verdict judges all placement groups, so that allocates nothing.
struct Present {
    /// Each drive's domain, by number.
    domains: BTreeMap<DriveId, usize>,
    places: Vec<usize>,
    held: Vec<usize>,
}

impl Present {
    fn of(map: &ClusterMap, level: FailureDomain, absent: &BTreeSet<DriveId>) -> Self {
        let mut numbers = BTreeMap::new();
        let present = map.drives.keys().filter(|drive| !absent.contains(drive)).enumerate();
        let numbered =
            present.map(|(number, id)| (*id, *numbers.entry(map.domain_of(*id, level)).or_insert(number)));
        Self { domains: numbered.collect(), places: Vec::new(), held: Vec::new() }
    }

    /// `None`: fewer than k slots are there. A moving slot has old shards on one drive and new ones on the other, so it is
    /// lost with either.
    fn margin(&mut self, map: &ClusterMap, pg: &PlacementGroup) -> Option<Margin> {
        let mut good = 0_usize;
        self.places.clear();
        for slot in &pg.slots {
            let Some(here) = slot.current.and_then(|drive| self.domains.get(&drive)) else { continue };
            let Some(there) = slot.next.map_or(Some(here), |drive| self.domains.get(&drive)) else {
                continue;
            };
            good += 1;
            self.places.push(*here);
            if there != here {
                self.places.push(*there);
            }
        }
        let spare = good.checked_sub(usize::from(map.profiles.get(&pg.profile)?.k()))?;
        self.places.sort_unstable();
        self.held.clear();
        self.held.extend(self.places.chunk_by(PartialEq::eq).map(<[usize]>::len));
        Some(Margin { domains: survived(&mut self.held, spare), drives: spare })
    }
}

/// How many domains may be lost, the fullest first, if so many of their items can be spared.
fn survived(held: &mut [usize], spare: usize) -> usize {
    held.sort_unstable();
    held.iter().rev().scan(spare, |left, lost| left.checked_sub(*lost).map(|rest| *left = rest)).count()
}

/// Losses of a domain that leave every metadata group a majority. Drives hold no metadata: where they are the
/// domains, no such loss touches a group.
fn groups_margin(seen: &Seen, level: FailureDomain, votes: impl Fn(GroupId, ReplicaId) -> bool) -> usize {
    if level == FailureDomain::Drive {
        return usize::MAX;
    }
    seen.map
        .groups
        .keys()
        .map(|id| group_margin(seen, *id, level, |voter| votes(*id, voter)))
        .min()
        .unwrap_or(0)
}

/// Losses of a domain, whichever they are, that leave the group a majority.
pub(crate) fn group_margin(
    seen: &Seen,
    group: GroupId,
    level: FailureDomain,
    votes: impl Fn(ReplicaId) -> bool,
) -> usize {
    let margin = |voters: &[ReplicaId]| {
        let mut domains: BTreeMap<Domain, usize> = BTreeMap::new();
        for voter in voters.iter().filter(|voter| votes(**voter)) {
            *domains.entry(seen.map.node_domain(voter.node, level)).or_default() += 1;
        }
        let spare = domains.values().sum::<usize>().saturating_sub(voters.len() / 2 + 1);
        survived(&mut Vec::from_iter(domains.into_values()), spare)
    };
    seen.voter_sets(group).map(margin).min().unwrap_or(0)
}
