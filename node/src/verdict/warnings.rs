//! The warnings of `ashlar status`, each with its remedy.

use super::{Seen, Standing, Warning};
use ashlar_catalog::command::FEATURE_LEVEL_GUARDS;
use ashlar_member::shards::fill::DriveSeen;
use ashlar_placement::{DriveState, NodeState};
use ashlar_types::NodeId;
use std::collections::BTreeMap;

fn warning(what: impl Into<String>, to_do: impl Into<String>) -> Warning {
    Warning { what: what.into(), to_do: to_do.into() }
}

/// The most urgent first.
pub(super) fn of(seen: &Seen, standing: &Standing) -> Vec<Warning> {
    let mut warnings = Vec::new();
    groups(seen, &mut warnings);
    space(seen, &mut warnings);
    writes(seen, standing, &mut warnings);
    classes(seen, &mut warnings);
    nodes(seen, &mut warnings);
    drives(seen, standing, &mut warnings);
    work(seen, &mut warnings);
    level(seen, &mut warnings);
    warnings.extend(seen.others.iter().cloned());
    warnings
}

fn groups(seen: &Seen, warnings: &mut Vec<Warning>) {
    for group in seen.map.groups.keys().filter(|group| !seen.is_led(**group)) {
        warnings.push(warning(
            format!("metadata group {group} has no leader that this node knows"),
            "start the nodes that vote in it, `ashlar group list` names them",
        ));
    }
    let mut failed: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (group, node) in seen.failed_replicas.iter().filter(|(_, node)| seen.is_up(*node)) {
        failed.entry(*node).or_default().push(group.to_string());
    }
    for (node, groups) in failed {
        warnings.push(warning(
            format!("node {node} serves no more of these metadata groups: {}", groups.join(", ")),
            "its log says why; see to its disk, then restart it (not if the disk was only full)",
        ));
    }
}

fn space(seen: &Seen, warnings: &mut Vec<Warning>) {
    for node in seen.short.iter().filter(|node| seen.is_up(**node)) {
        warnings.push(warning(
            format!("node {node} has no space for metadata: groups that it leads take no new objects"),
            "make room on the device of its `data_dir`; it goes on by itself",
        ));
    }
}

fn classes(seen: &Seen, warnings: &mut Vec<Warning>) {
    for (class, id) in seen.map.classes.profiles.iter().filter_map(|(class, id)| Some((class.name(), (*id)?)))
    {
        let needed = seen.map.profiles.get(&id).map_or(0, |profile| usize::from(profile.ack_quorum()));
        let taking = seen.map.drives_of(id).filter(|drive| seen.takes_shards(*drive)).count();
        if taking < needed {
            warnings.push(warning(
                format!("storage class {class} takes no objects: {taking} of its drives take shards, a write needs {needed}"),
                "bring its drives back, make room on them, or add some; transitions wait until then",
            ));
        }
    }
}

fn writes(seen: &Seen, standing: &Standing, warnings: &mut Vec<Warning>) {
    let Standing { taking, full, needed, .. } = standing;
    if standing.is_full() {
        warnings.push(warning(
            format!(
                "the store is full: {full} drives take no new shards, {taking} do, a write needs {needed}"
            ),
            if seen.map.feature_level >= FEATURE_LEVEL_GUARDS {
                "delete objects or add nodes; deleted data is freed within a minute, unless a download or a backup of the \
                 metadata from within the `read-grace` needs it"
            } else {
                "delete objects or add nodes; deleted bytes are kept for the `read-grace` of `ashlar cluster settings`"
            },
        ));
    } else if taking < needed {
        warnings.push(warning(
            format!("too few drives to write: {taking} are there, a write needs {needed}"),
            "bring back the nodes and drives named below",
        ));
    }
}

fn nodes(seen: &Seen, warnings: &mut Vec<Warning>) {
    for (id, node) in
        seen.map.nodes.iter().filter(|(id, node)| node.state != NodeState::Out && !seen.is_up(**id))
    {
        warnings.push(warning(
            format!("node {id} ({}) does not answer", node.rpc),
            "start it, or look into its network",
        ));
    }
}

/// Covers only nodes that are up; the drives of the others are implied by the node's warning.
fn drives(seen: &Seen, standing: &Standing, warnings: &mut Vec<Warning>) {
    let there =
        seen.map.drives.iter().filter(|(_, drive)| drive.state != DriveState::Out && seen.is_up(drive.node));
    for (id, drive) in there {
        let node = drive.node;
        match seen.drive(*id) {
            DriveSeen::Good => {}
            DriveSeen::NearlyFull => warnings.push(warning(
                format!("drive {id} of node {node} is nearly full"),
                "delete objects or add nodes before it takes no new shards",
            )),
            // The warning about the full store covers it.
            DriveSeen::Full if standing.is_full() => {}
            DriveSeen::Full => {
                let (why, to_do) = match seen.problems.get(id) {
                    Some((problem, to_do)) => (format!(": {problem}"), to_do.as_str()),
                    None => {
                        (String::new(), "delete objects or add nodes; until then its shards go to others")
                    }
                };
                warnings.push(warning(format!("drive {id} of node {node} is full{why}"), to_do));
            }
            DriveSeen::Failed => {
                let unknown =
                    || ("its node does not say why".into(), format!("look into the log of node {node}"));
                let (problem, to_do) = seen.problems.get(id).cloned().unwrap_or_else(unknown);
                warnings.push(warning(format!("drive {id} of node {node} is failed: {problem}"), to_do));
            }
        }
    }
}

fn work(seen: &Seen, warnings: &mut Vec<Warning>) {
    let Some(work) = seen.work() else { return };
    if work.missing_slots > 0 {
        warnings.push(warning(
            format!("missing shards: {}", work.missing_slots),
            "they are made again once their drives are back; reads go on without them",
        ));
    }
    if work.crowded_slots > 0 {
        warnings.push(warning(
            format!("shards that are not where they belong: {}", work.crowded_slots),
            "they are good, and move by themselves; the first line counts with them",
        ));
    }
}

fn level(seen: &Seen, warnings: &mut Vec<Warning>) {
    let current = seen.map.feature_level;
    if let Some(understood) = seen.understood.filter(|understood| *understood > current) {
        warnings.push(warning(
            format!("the cluster is at feature level {current}, and all nodes understand {understood}"),
            "run `ashlar upgrade finalize` once no node is to go back to the older build",
        ));
    }
}
