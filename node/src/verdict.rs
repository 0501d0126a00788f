//! The verdict on a cluster: whether its data is safe, whether reads and writes work, and what to do.
//!
//! [`judge`] is pure. It needs both the cluster map and the groups' pending work: a map in which every drive
//! is healthy says nothing about shards that were skipped or crowded together while a drive was down.

mod outage;
mod seen;
#[cfg(test)]
mod tests;
mod warnings;

pub use outage::Outage;
pub use seen::{GroupSeen, Seen};

use crate::compose::running::Running;
use ashlar_catalog::query::Work;
use ashlar_member::{text::counted, warning::Warning};
use ashlar_placement::{ClusterMap, Domain, DriveState, Group, Node, NodeState, Phase, PlacementGroup};
use ashlar_types::{DriveId, FailureDomain, GroupId, NodeId, Profile};
use std::collections::BTreeMap;

/// Urgency, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Safe,
    /// No danger is known, but the groups have not yet reported whether shards are missing.
    Unknown,
    /// Nothing is in danger, but something needs an operator or is waiting for repair.
    Look,
    /// Some data cannot be read or written, or would not be after one more loss.
    Danger,
}

impl Level {
    /// The value in `--json`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Safe => "safe",
            Self::Unknown => "unknown",
            Self::Look => "look",
            Self::Danger => "danger",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub level: Level,
    /// One line of at most 80 columns.
    pub line: String,
    /// Whether all data is sure to be readable now.
    pub reads: bool,
    /// Whether objects can be written now.
    pub writes: bool,
    /// Why reads or writes fail; `None` if both work.
    pub outage: Option<Outage>,
    /// Further losses of a `domain` that all data is sure to survive.
    pub margin: usize,
    /// The failure domain of the default profile.
    pub domain: FailureDomain,
    pub warnings: Vec<Warning>,
    /// Pending work of all groups; `None` until all have reported.
    pub work: Option<Work>,
}

/// The cluster as this node sees it now.
pub fn verdict(running: &Running) -> Verdict {
    judge(&Seen::by(running))
}

/// The cluster as it would be if this node were stopped.
pub fn without(running: &Running, node: NodeId) -> Verdict {
    judge(&Seen::by(running).without(node))
}

/// Availability as derived from the map and from the drives and nodes that are up.
struct Availability {
    /// Placement groups of which fewer than k slots answer.
    unreadable: usize,
    /// Metadata groups without a leader.
    leaderless: usize,
    /// Metadata groups whose leader has no room for new objects.
    short_of_space: usize,
    /// Drives that accept new shards, drives that would if they were not full, and the number that a write
    /// needs.
    taking: usize,
    full: usize,
    needed: usize,
    /// Slots that the worst placement group has beyond k.
    spare: usize,
    /// Losses survived by data whose shards are all in place.
    margin: usize,
    /// The same if all drives and nodes were up.
    designed: usize,
}

pub fn judge(seen: &Seen) -> Verdict {
    let map = &*seen.map;
    let standard = map.default_profile.and_then(|id| map.profiles.get(&id)).copied();
    let (Phase::Ready, Some(profile)) = (map.phase, standard) else { return forming() };
    let availability = Availability::of(seen, &profile);
    let work = seen.work();
    let warnings = warnings::of(seen, &availability);
    let margin =
        work.map_or(Some(availability.margin), |work| sure_margin(seen, &profile, &availability, work));
    let reads = availability.unreadable == 0 && availability.leaderless == 0 && margin.is_some();
    let margin = margin.unwrap_or(0);
    let writes = availability.taking >= availability.needed
        && availability.leaderless == 0
        && availability.short_of_space == 0;
    let outage = availability.outage(reads, writes);
    let level = if outage.is_some() || (availability.margin == 0 && availability.designed > 0) {
        Level::Danger
    } else if !work.is_some_and(|work| work.walked) {
        Level::Unknown
    } else if margin < availability.designed || availability.designed == 0 || !warnings.is_empty() {
        Level::Look
    } else {
        Level::Safe
    };
    let verdict = Verdict {
        level,
        line: String::new(),
        reads,
        writes,
        outage,
        margin,
        domain: profile.domain,
        warnings,
        work,
    };
    Verdict { line: line(&verdict, &availability), ..verdict }
}

fn forming() -> Verdict {
    Verdict {
        level: Level::Unknown,
        line: Outage::NotBootstrapped.line(),
        reads: false,
        writes: false,
        outage: Some(Outage::NotBootstrapped),
        margin: 0,
        domain: FailureDomain::default(),
        warnings: Vec::new(),
        work: None,
    }
}

/// Further losses that data with missing or misplaced shards is sure to survive; `None` if some may already
/// be unavailable.
///
/// The counts do not say which chunks are affected, so the missing shards of the worst chunk are added to
/// whatever is down. For a chunk with crowded shards, only one thing is certain: each shard is on a different
/// drive.
fn sure_margin(seen: &Seen, profile: &Profile, availability: &Availability, work: Work) -> Option<usize> {
    let missing = usize::from(work.worst_missing);
    let spare = availability.spare.checked_sub(missing)?;
    let in_place = availability.margin.min(spare).min(availability.margin.saturating_sub(missing));
    if work.crowded_slots == 0 {
        return Some(in_place);
    }
    let down = seen.map.drives.keys().filter(|drive| !seen.answers(**drive)).count();
    let mut domains: BTreeMap<Option<Domain>, usize> = BTreeMap::new();
    for drive in seen.map.drives.keys() {
        *domains.entry(seen.map.domain_of(*drive, profile.domain)).or_default() += 1;
    }
    let most = domains.into_values().max().unwrap_or(1);
    let parity = seen.map.profiles.values().map(Profile::m).min()?;
    let spare = usize::from(parity).checked_sub(missing + down)?;
    Some(in_place.min(spare / most))
}

fn line(verdict: &Verdict, availability: &Availability) -> String {
    if let Some(outage) = verdict.outage {
        return outage.line();
    }
    let (margin, domain) = (verdict.margin, domain_name(verdict.domain));
    let work = "reads and writes work";
    match verdict.level {
        Level::Safe => {
            format!("SAFE: data survives the loss of {margin} more {}; {work}", counted(margin, domain))
        }
        Level::Unknown => format!("NOT KNOWN YET whether any shards are missing; {work}"),
        Level::Look if margin > 0 => {
            format!("LOOK: data survives the loss of {margin} more {}; {work}", counted(margin, domain))
        }
        Level::Look if availability.margin > 0 => {
            format!("LOOK: some data may not survive the loss of a {domain}; {work}")
        }
        Level::Look => format!("LOOK: data does not survive the loss of a {domain}; {work}"),
        Level::Danger => format!("DANGER: the loss of one more {domain} makes data unreadable; {work}"),
    }
}

/// The name of a failure domain in messages.
pub fn domain_name(domain: FailureDomain) -> &'static str {
    match domain {
        FailureDomain::Drive => "drive",
        FailureDomain::Node => "node",
        FailureDomain::Rack => "rack",
        FailureDomain::Zone => "zone",
    }
}

impl Availability {
    fn of(seen: &Seen, standard: &Profile) -> Self {
        let map = &*seen.map;
        let placeable = || map.default_profile.into_iter().flat_map(|id| map.drives_of(id));
        let margins = |answers: &dyn Fn(DriveId) -> bool| -> Vec<i32> {
            let margin = |pg: &PlacementGroup| {
                let profile = map.profiles.get(&pg.profile)?;
                Some(ashlar_placement::margin(map, profile, &good_drives(map, pg, answers)))
            };
            map.pgs.values().filter_map(margin).collect()
        };
        let least =
            |margins: &[i32]| margins.iter().min().map_or(0, |least| usize::try_from(*least).unwrap_or(0));
        let now = margins(&|drive| seen.answers(drive));
        let spare = |pg: &PlacementGroup| {
            let k = usize::from(map.profiles.get(&pg.profile)?.k());
            Some(good_drives(map, pg, &|drive| seen.answers(drive)).len().saturating_sub(k))
        };
        Self {
            unreadable: now.iter().filter(|margin| **margin < 0).count(),
            leaderless: map.groups.keys().filter(|group| !seen.is_led(**group)).count(),
            short_of_space: seen.groups.values().filter(|group| !group.has_room).count(),
            taking: placeable().filter(|drive| seen.takes_shards(*drive)).count(),
            full: placeable().filter(|drive| seen.is_full(*drive)).count(),
            needed: usize::from(standard.ack_quorum()),
            spare: map.pgs.values().filter_map(spare).min().unwrap_or(0),
            margin: least(&now)
                .min(group_margin(map, standard.domain, |group, node| seen.votes(group, node))),
            designed: least(&margins(&|_| true)).min(group_margin(map, standard.domain, |_, _| true)),
        }
    }

    /// The most serious reason why reads or writes fail.
    fn outage(&self, reads: bool, writes: bool) -> Option<Outage> {
        Some(if self.leaderless > 0 {
            Outage::Leaderless { groups: self.leaderless }
        } else if self.unreadable > 0 {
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
    fn is_full(&self) -> bool {
        self.taking < self.needed && self.taking + self.full >= self.needed
    }
}

/// Drives of a placement group that answer and hold their slot's shards. A moving slot has old shards on one
/// drive and new ones on the other, so it counts only if both answer.
fn good_drives(map: &ClusterMap, pg: &PlacementGroup, answers: &dyn Fn(DriveId) -> bool) -> Vec<DriveId> {
    let holds = |drive: DriveId| {
        let is_in = |(_, node): (_, &Node)| node.state != NodeState::Out;
        let known = map.drives.get(&drive).is_some_and(|drive| drive.state != DriveState::Out);
        known && map.drive_node(drive).is_some_and(is_in) && answers(drive)
    };
    let good = pg.slots.iter().filter(|slot| slot.current.is_some_and(holds) && slot.next.is_none_or(holds));
    good.filter_map(|slot| slot.current).collect()
}

/// Losses of a domain that leave every metadata group a majority. Drives hold no metadata: where they are the
/// domains, no such loss touches a group.
fn group_margin(map: &ClusterMap, level: FailureDomain, votes: impl Fn(GroupId, NodeId) -> bool) -> usize {
    if level == FailureDomain::Drive {
        return usize::MAX;
    }
    let margin = |(id, group): (&GroupId, &Group)| voters_margin(map, group, level, |node| votes(*id, node));
    map.groups.iter().map(margin).min().unwrap_or(0)
}

/// Losses of a domain, whichever they are, that leave the group a majority.
pub(crate) fn voters_margin(
    map: &ClusterMap,
    group: &Group,
    level: FailureDomain,
    is_up: impl Fn(NodeId) -> bool,
) -> usize {
    let mut domains: BTreeMap<Domain, usize> = BTreeMap::new();
    for voter in group.voters.iter().filter(|voter| is_up(voter.node)) {
        *domains.entry(node_domain(map, voter.node, level)).or_default() += 1;
    }
    let mut held: Vec<usize> = domains.into_values().collect();
    held.sort_unstable();
    let majority = group.voters.len() / 2 + 1;
    let mut left: usize = held.iter().sum();
    let mut survived = 0;
    // The worst case: the domains with the most voters go first.
    while let Some(lost) = held.pop() {
        left -= lost;
        if left < majority {
            break;
        }
        survived += 1;
    }
    survived
}

fn node_domain(map: &ClusterMap, id: NodeId, level: FailureDomain) -> Domain {
    let label = map.nodes.get(&id).map_or("", |node| match level {
        FailureDomain::Drive | FailureDomain::Node => "",
        FailureDomain::Rack => &node.labels.rack,
        FailureDomain::Zone => &node.labels.zone,
    });
    if label.is_empty() { Domain::Node(id) } else { Domain::Label(label.to_owned()) }
}
