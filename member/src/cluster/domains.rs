//! The failure domain and node labels in operator syntax, and the choice of a domain at bootstrap.

use crate::{cluster::error::ChangeError, member::Member, size::show_size};
use ashlar_placement::{
    ClusterMap, Domain, NodeState, domain_members, label_nodes, set_failure_domain, usable_bytes,
};
use ashlar_types::{FailureDomain, Feature, NodeId, ProfileId, StorageClass};
use std::collections::BTreeMap;

const LABEL_LEN_MAX: usize = 64;
/// `bootstrap` only proposes a level that would leave less of the capacity usable.
const USABLE_PERCENT_MIN: u128 = 90;

pub fn parse(text: &str) -> Result<FailureDomain, ChangeError> {
    FailureDomain::parse(text).ok_or_else(|| {
        ChangeError::Invalid(format!("`{text}` is not a failure domain: use node, rack or zone"))
    })
}

pub fn set(map: &mut ClusterMap, level: FailureDomain) -> Result<(), ChangeError> {
    if map.default_profile.is_none() {
        return Err(ChangeError::Invalid(
            "the cluster is not bootstrapped: use `ashlar cluster bootstrap --failure-domain`".into(),
        ));
    }
    if level == map.failure_domain() {
        return Ok(());
    }
    map.require(Feature::FailureDomains)?;
    match level {
        FailureDomain::Drive => Err(ChangeError::Invalid(
            "drives are the failure domain only in a cluster of one node: use node, rack or zone".into(),
        )),
        FailureDomain::Node | FailureDomain::Rack | FailureDomain::Zone => {
            Ok(set_failure_domain(map, level)?)
        }
    }
}

/// Sets the widest level that the labels allow and that costs little. Returns advice on a wider one that they allow.
pub(crate) fn choose(map: &mut ClusterMap) -> Option<String> {
    let mut advice = None;
    for level in [FailureDomain::Zone, FailureDomain::Rack] {
        let mut wider = map.clone();
        if set_failure_domain(&mut wider, level).is_err() {
            continue;
        }
        let but = if usable(&wider) * 100 < usable(map) * USABLE_PERCENT_MIN {
            format!("only {} of the drives would be usable", size(usable(&wider)))
        } else if domain_members(map, level).values().any(|nodes| nodes.len() == 1) {
            format!("a node that is alone in its {level} would not be rebuilt automatically")
        } else if !map.has(Feature::FailureDomains) {
            "it needs `ashlar upgrade finalize`".to_owned()
        } else {
            *map = wider;
            break;
        };
        advice.get_or_insert(format!(
            "the labels allow `ashlar cluster set failure-domain {level}`, but {but}"
        ));
    }
    advice
}

/// Raw bytes that STANDARD can fill.
fn usable(map: &ClusterMap) -> u128 {
    map.default_profile.map_or(0, |id| usable_in(map, id))
}

fn usable_in(map: &ClusterMap, id: ProfileId) -> u128 {
    let Some(profile) = map.profiles.get(&id) else { return 0 };
    let capacity = |drive| Some((drive, map.drives.get(&drive)?.capacity_bytes));
    usable_bytes(map, profile, &map.drives_of(id).filter_map(capacity).collect())
}

fn size(bytes: u128) -> String {
    show_size(u64::try_from(bytes).unwrap_or(u64::MAX))
}

/// The drawbacks of the racks or zones as they are, for each storage class that has a profile.
pub fn warnings(map: &ClusterMap) -> Vec<String> {
    let others = map.classes.profiles.iter().map(|(class, id)| (*class, *id));
    let classes = [(StorageClass::Standard, map.default_profile)].into_iter().chain(others);
    classes.filter_map(|(class, id)| Some(class_warnings(map, class.name(), id?))).flatten().collect()
}

/// A warning if fewer than three racks or zones have a node that stays.
pub fn too_few(map: &ClusterMap, leaving: Option<NodeId>) -> Option<String> {
    let level = map.failure_domain();
    let left = domain_members(map, level)
        .values()
        .filter(|nodes| nodes.iter().any(|node| Some(*node) != leaving))
        .count();
    let remain = if left == 2 { format!("2 {level}s remain") } else { format!("{left} {level} remains") };
    (level.is_labelled() && left < 3)
        .then(|| format!("only {remain}, so the loss of one stops the cluster and can lose data"))
}

fn class_warnings(map: &ClusterMap, class: &str, id: ProfileId) -> Vec<String> {
    let Some(profile) = map.profiles.get(&id).filter(|profile| profile.domain.is_labelled()) else {
        return Vec::new();
    };
    let drives = map.drives_of(id).filter_map(|drive| map.drives.get(&drive));
    let (level, capacity) =
        (profile.domain, drives.map(|drive| u128::from(drive.capacity_bytes)).sum::<u128>());
    let mut warnings = Vec::from_iter(write_warning(map, class, id));
    if usable_in(map, id) * 100 < capacity * USABLE_PERCENT_MIN {
        warnings.push(format!(
            "only {} of {} are usable for {class}, because the {level}s differ in size",
            size(usable_in(map, id)),
            size(capacity)
        ));
    }
    warnings
}

/// A warning if writes to the class stop while one node is down. [`warnings`] covers racks and zones.
pub fn node_warning(map: &ClusterMap, class: StorageClass) -> Option<String> {
    let id = map.class_profile(class).or(map.default_profile)?;
    write_warning(map, class.name(), id).filter(|_| map.margin_domain() == FailureDomain::Node)
}

fn write_warning(map: &ClusterMap, class: &str, id: ProfileId) -> Option<String> {
    let profile = map.profiles.get(&id)?;
    let (level, mut drives) = (profile.domain, BTreeMap::<Option<Domain>, usize>::new());
    for drive in map.drives_of(id) {
        *drives.entry(map.domain_of(drive, level)).or_default() += 1;
    }
    let (left, needed) =
        (drives.values().sum::<usize>() - drives.values().max().unwrap_or(&0), profile.ack_quorum());
    (left < usize::from(needed)).then(|| {
        format!(
            "writes to {class} stop while the largest {level} is down: they need {needed} drives, and the other \
             {level}s have {left}"
        )
    })
}

/// `None` keeps a label, and an empty one removes it.
#[derive(Clone, Debug, Default)]
pub struct LabelChange {
    pub rack: Option<String>,
    pub zone: Option<String>,
}

impl LabelChange {
    /// Returns whether a label has changed.
    pub fn apply(&self, map: &mut ClusterMap, nodes: &[NodeId]) -> Result<bool, ChangeError> {
        if let Err(missing) = map.require(Feature::FailureDomains) {
            return Err(ChangeError::Invalid(format!(
                "{missing}, or `ashlar cluster bootstrap` in a new cluster. Until then, set `labels` in the \
                 node's configuration and restart it"
            )));
        }
        let (mut labels, mut has_changed) = (BTreeMap::new(), false);
        for id in nodes {
            let node = map.nodes.get(id).filter(|node| node.state != NodeState::Out).ok_or_else(|| {
                ChangeError::Invalid(format!(
                    "the cluster has no node {id}; `ashlar node list` lists the nodes"
                ))
            })?;
            let mut new = node.labels.clone();
            for (label, wanted) in [(&mut new.rack, &self.rack), (&mut new.zone, &self.zone)] {
                if let Some(wanted) = wanted {
                    checked(wanted)?.clone_into(label);
                }
            }
            has_changed |= new != node.labels;
            labels.insert(*id, new);
        }
        label_nodes(map, &labels)?;
        Ok(has_changed)
    }
}

fn checked(label: &str) -> Result<&str, ChangeError> {
    if label.chars().count() > LABEL_LEN_MAX || label.contains(|c: char| c.is_control() || c == '=') {
        return Err(ChangeError::Invalid(format!(
            "a label has at most {LABEL_LEN_MAX} characters, without `=` and control characters"
        )));
    }
    Ok(label.trim())
}

impl Member {
    /// Returns the resulting map, and whether a label has changed.
    pub async fn label_nodes(
        &self,
        nodes: &[NodeId],
        change: &LabelChange,
    ) -> Result<(ClusterMap, bool), ChangeError> {
        let has_changed = std::sync::atomic::AtomicBool::new(false);
        let label = |map: &mut ClusterMap| {
            change.apply(map, nodes).map(|is| has_changed.store(is, std::sync::atomic::Ordering::Relaxed))
        };
        let map = self.change_map(label).await?;
        Ok((map, has_changed.into_inner()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{classes::set_class, retiring::tests::cluster};

    #[test]
    fn a_storage_class_that_needs_every_rack_gets_a_warning() {
        let mut map = cluster(9, 1);
        map.nodes.iter_mut().for_each(|(id, node)| node.labels.rack = format!("r{}", id.0 % 3));
        set_class(&mut map, StorageClass::Standard, "4+2").unwrap();
        set(&mut map, FailureDomain::Rack).unwrap();
        assert_eq!(warnings(&map), Vec::<String>::new());
        set_class(&mut map, StorageClass::Glacier, "6+3").unwrap();
        assert_eq!(
            warnings(&map),
            [
                "writes to GLACIER stop while the largest rack is down: they need 8 drives, and the other racks have 6"
            ]
        );
    }
}
