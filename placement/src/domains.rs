//! Racks and zones: changes of the failure domain and of node labels, and the checks that both have to pass.
//!
//! A change only rewrites the map. The plan then moves slots and voters, and margins follow from where they are.

use crate::{
    classes::survives_a_domain,
    crowding::reverse_crowding_moves,
    map::{ClusterMap, Domain, Labels, NodeState},
    planted::{Plant, planted},
};
use ashlar_types::{DriveId, FailureDomain, NodeId, Profile};
use std::collections::{BTreeMap, BTreeSet};

/// With fewer, one domain has the majority of the voters.
const DOMAINS_MIN: usize = 3;
/// Nodes that an error lists.
const LISTED_MAX: usize = 10;

/// The map that was changed is to be dropped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DomainError {
    #[error(
        "every node needs a {level} label, but these would have none: {nodes}. Set it with \
         `ashlar node label NODE {level}=NAME`"
    )]
    Unlabelled { level: FailureDomain, nodes: String },
    #[error("the {level}s `{one}` and `{other}` differ only in letter case or spaces: use one spelling")]
    SpelledAlike { level: FailureDomain, one: String, other: String },
    #[error(
        "metadata survives the loss of a {level} only with nodes in at least {DOMAINS_MIN} {level}s, but there \
         would be {found}. One small node in a third {level} is enough"
    )]
    TooFewDomains { level: FailureDomain, found: usize },
    #[error(
        "objects in {profile} would not survive the loss of one {level}: their {} shards do not fit with at \
         most {} in each {level}. Add {level}s or drives, or use a profile with more parity",
        profile.slots(),
        profile.m()
    )]
    TooManyInOne { level: FailureDomain, profile: Profile },
}

/// Gives every profile this failure domain.
pub fn set_failure_domain(map: &mut ClusterMap, level: FailureDomain) -> Result<(), DomainError> {
    let before = map.clone();
    map.profiles.values_mut().for_each(|profile| profile.domain = level);
    review_moves(&before, map);
    if level < before.failure_domain() && !level.is_labelled() { Ok(()) } else { check(&before, map) }
}

/// Sets the labels of nodes. They override a node's configuration until that changes.
pub fn label_nodes(map: &mut ClusterMap, labels: &BTreeMap<NodeId, Labels>) -> Result<(), DomainError> {
    let before = map.clone();
    for (id, labels) in labels {
        let Some(configured) = configured_labels(map, *id).cloned() else { continue };
        set_labels(map, *id, labels.clone(), configured);
    }
    review_moves(&before, map);
    check(&before, map)
}

/// Applies the labels that have changed in a node's configuration. Returns `None` if none has.
pub fn with_configured_labels(
    map: &ClusterMap,
    id: NodeId,
    now: &Labels,
) -> Option<Result<ClusterMap, DomainError>> {
    let (was, present) = (configured_labels(map, id).filter(|was| *was != now)?, &map.nodes.get(&id)?.labels);
    let merge = |was: &String, now: &String, present: &String| if was == now { present } else { now }.clone();
    let labels = Labels {
        rack: merge(&was.rack, &now.rack, &present.rack),
        zone: merge(&was.zone, &now.zone, &present.zone),
    };
    let mut next = map.clone();
    set_labels(&mut next, id, labels, now.clone());
    review_moves(map, &mut next);
    Some(check(map, &next).map(|()| next))
}

/// The moves in progress were planned for the earlier failure domains.
fn review_moves(before: &ClusterMap, after: &mut ClusterMap) {
    let has_changed = |id: &DriveId| {
        before.domain_of(*id, before.failure_domain()) != after.domain_of(*id, after.failure_domain())
    };
    if after.drives.keys().any(has_changed) {
        reverse_crowding_moves(after, |_| true);
    }
}

fn configured_labels(map: &ClusterMap, id: NodeId) -> Option<&Labels> {
    map.growth.configured_labels.get(&id).or_else(|| Some(&map.nodes.get(&id)?.labels))
}

fn set_labels(map: &mut ClusterMap, id: NodeId, labels: Labels, configured: Labels) {
    if labels == configured {
        map.growth.configured_labels.remove(&id);
    } else {
        map.growth.configured_labels.insert(id, configured);
    }
    if let Some(node) = map.nodes.get_mut(&id) {
        node.labels = labels;
    }
}

/// Refuses a new level that the cluster cannot hold, and labels that take away what it held before.
fn check(before: &ClusterMap, after: &ClusterMap) -> Result<(), DomainError> {
    let level = after.failure_domain();
    let is_new = level != before.failure_domain();
    if level.is_labelled() {
        check_labelled(after, level)?;
        check_spelling(after.nodes_in_service().map(|(_, node)| &node.labels), level)?;
        let found = voting_domains(after);
        if found < DOMAINS_MIN && (is_new || found < voting_domains(before)) {
            return Err(DomainError::TooFewDomains { level, found });
        }
    }
    let fragile = after.live_profiles().find(|(id, _)| {
        let has_to = survives_a_domain(before, *id) || (is_new && after.default_profile == Some(*id));
        has_to && !survives_a_domain(after, *id)
    });
    fragile.map_or(Ok(()), |(_, profile)| Err(DomainError::TooManyInOne { level, profile }))
}

fn check_labelled(map: &ClusterMap, level: FailureDomain) -> Result<(), DomainError> {
    let unlabelled = map.nodes_in_service().filter(|(_, node)| node.labels.of(level).is_none());
    let mut nodes: Vec<String> = unlabelled.take(LISTED_MAX + 1).map(|(id, _)| id.to_string()).collect();
    if let Some(more) = nodes.get_mut(LISTED_MAX) {
        "and more".clone_into(more);
    }
    if nodes.is_empty() { Ok(()) } else { Err(DomainError::Unlabelled { level, nodes: nodes.join(", ") }) }
}

/// One rack with two spellings would count as two.
fn check_spelling<'a>(
    labels: impl Iterator<Item = &'a Labels>,
    level: FailureDomain,
) -> Result<(), DomainError> {
    let mut spellings = BTreeMap::new();
    for label in labels.filter_map(|labels| labels.of(level)) {
        let first = *spellings.entry(label.to_lowercase().replace(char::is_whitespace, "")).or_insert(label);
        if first != label {
            return Err(DomainError::SpelledAlike { level, one: first.to_owned(), other: label.to_owned() });
        }
    }
    Ok(())
}

/// Whether a node with these labels has a place in the failure domains of the cluster.
pub fn admits_labels(map: &ClusterMap, labels: &Labels) -> bool {
    let (level, known) = (map.failure_domain(), map.nodes_in_service().map(|(_, node)| &node.labels));
    !level.is_labelled() || labels.of(level).is_some() && check_spelling(known.chain([labels]), level).is_ok()
}

fn voting_domains(map: &ClusterMap) -> usize {
    let members = map.nodes.iter().filter(|(_, node)| node.state == NodeState::Member);
    members.map(|(id, _)| map.node_domain(*id, map.failure_domain())).collect::<BTreeSet<_>>().len()
}

/// The nodes of each rack or zone.
pub fn domain_members(map: &ClusterMap, level: FailureDomain) -> BTreeMap<&str, Vec<NodeId>> {
    let mut members: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for (id, label) in map.nodes_in_service().filter_map(|(id, node)| Some((id, node.labels.of(level)?))) {
        members.entry(label).or_default().push(id);
    }
    members
}

/// The drives of racks and zones in which no drive answers. Empty unless the failure domain is one of those.
pub(crate) fn drives_of_silent_domains(
    map: &ClusterMap,
    answers: impl Fn(DriveId) -> bool,
) -> BTreeSet<DriveId> {
    let mut domains: BTreeMap<(FailureDomain, &str), Vec<DriveId>> = BTreeMap::new();
    for level in FailureDomain::ALL.into_iter().filter(|level| *level <= map.failure_domain()) {
        for drive in map.drives.keys().copied().filter(|drive| !map.is_removed(*drive)) {
            if let Some(label) = map.drive_node(drive).and_then(|(_, node)| node.labels.of(level)) {
                domains.entry((level, label)).or_default().push(drive);
            }
        }
    }
    domains.into_values().filter(|drives| !drives.iter().any(|drive| answers(*drive))).flatten().collect()
}

/// How much of these drives' bytes the stripes of a profile can fill. No node, rack or zone holds more than its share
/// of each stripe, so the small ones limit what the large ones take.
pub fn usable_bytes(map: &ClusterMap, profile: &Profile, drives: &BTreeMap<DriveId, u64>) -> u128 {
    let at = |level| {
        let mut domains: BTreeMap<Option<Domain>, u128> = BTreeMap::new();
        for (drive, bytes) in drives {
            *domains.entry(map.domain_of(*drive, level)).or_default() += u128::from(*bytes);
        }
        fillable(domains.into_values().collect(), profile)
    };
    if planted(Plant::SmallRackIgnored) {
        return at(FailureDomain::Node);
    }
    at(FailureDomain::Node).min(at(profile.domain.max(FailureDomain::Node)))
}

fn fillable(mut domains: Vec<u128>, profile: &Profile) -> u128 {
    let slots = u128::from(profile.slots());
    let share = u128::from(profile.m()).max(slots.div_ceil(domains.len().max(1) as u128));
    domains.sort_unstable();
    let (mut rest, mut rest_slots) = (domains.iter().sum::<u128>(), slots);
    let mut limit = rest;
    // With the largest domains at their share, the others have to hold the remaining slots.
    while let Some(largest) = domains.pop().filter(|_| rest_slots > share) {
        (rest, rest_slots) = (rest - largest, rest_slots - share);
        limit = limit.min(rest * slots / rest_slots);
    }
    limit
}

#[cfg(test)]
mod tests;
