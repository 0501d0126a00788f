//! The warnings of `ashlar status`, each with its remedy.

use super::{Availability, Seen, Warning};
use ashlar_member::{
    cluster::{
        hold::HISTORY_AFTER_RESTORE,
        inline::{FILLING_PERCENT, RELIEVED_PERCENT},
    },
    shards::fill::DriveSeen,
    size::show_size,
    text::{counted, listed},
};
use ashlar_placement::{DriveState, NodeState, domain_members};
use ashlar_types::{DriveId, FailureDomain, Feature, GroupId, NodeId, Timestamp};
use std::collections::BTreeMap;

/// The most urgent first. Nodes that are down come before their effects.
pub(super) fn of(seen: &Seen, availability: &Availability) -> Vec<Warning> {
    let mut warnings = Vec::new();
    restore(seen, &mut warnings);
    lost(seen, &mut warnings);
    domains(seen, availability, &mut warnings);
    nodes(seen, &mut warnings);
    groups(seen, &mut warnings);
    members(seen, &mut warnings);
    space(seen, &mut warnings);
    writes(seen, availability, &mut warnings);
    classes(seen, &mut warnings);
    drives(seen, availability, &mut warnings);
    moves(seen, &mut warnings);
    work(seen, &mut warnings);
    level(seen, &mut warnings);
    warnings.extend(seen.others.iter().cloned());
    warnings
}

fn restore(seen: &Seen, warnings: &mut Vec<Warning>) {
    let Some(report) = &seen.restore else { return };
    if let Some(until) = report.complete_until_ms {
        let freed = match report.archive_was_overtaken {
            true => ", except deleted objects that full drives made the cluster free",
            false => "",
        };
        let what = format!(
            "the restore from the drives has all changes until {}{freed}",
            Timestamp(until).rfc3339()
        );
        warnings.push(Warning::new(
            "restore-time",
            what,
            "repeat later changes after you have confirmed the restore",
        ));
    }
    if report.has_history {
        let unreadable = match report.unreadable_hidden_versions {
            0 => String::new(),
            count => format!("; unreadable versions in it: {count}"),
        };
        warnings.push(Warning::new(
            "restore-history",
            format!("{HISTORY_AFTER_RESTORE}{unreadable}"),
            "repeat the purges after you have confirmed the restore; `ashlar audit show` lists them",
        ));
    }
    if report.secrets_were_lost {
        warnings.push(Warning::new(
            "restore-secrets",
            "the restore had no recovery key, so all secret keys, MFA devices and passwords are lost",
            "issue them again; or promote a paired site, which still has those of the users",
        ));
    }
    if !report.drives_left.is_empty() {
        warnings.push(Warning::new("restore-searching", 
            format!("drives that were not searched for shards since the restore: {}", listed(&report.drives_left)),
            "start all nodes and wait; remove the drives and nodes that are lost. `ashlar jobs` shows the progress",
        ));
    }
    if !report.groups_left.is_empty() {
        warnings.push(Warning::new(
            "restore-checking",
            format!(
                "metadata groups whose objects were not checked since the restore: {}",
                listed(&report.groups_left)
            ),
            "wait for the result before you run `ashlar restore confirm`; nothing is deleted meanwhile",
        ));
        return;
    }
    let (when, to_do) = if report.drives_left.is_empty() {
        ("after the restore", "check your data, then run `ashlar restore confirm`, or restore another backup")
    } else {
        ("so far, without those drives", "this is not the final result")
    };
    let (readable, unreadable, later) =
        (report.readable_objects, report.unreadable_objects, report.later_shards);
    let lost = match &report.buckets_with_lost_ranges[..] {
        [] => String::new(),
        buckets => format!(", besides the lost keys of {}", listed(buckets)),
    };
    warnings.push(Warning::new("restore-unconfirmed",
        format!(
            "{when}, {readable} objects are readable and {unreadable} are not{lost}; {later} shards ({}) belong to later \
             writes or to deleted objects",
            show_size(report.later_bytes)
        ),
        to_do,
    ));
}

fn lost(seen: &Seen, warnings: &mut Vec<Warning>) {
    if let chunks @ 1.. = seen.lost_chunks() {
        warnings.push(Warning::new(
            "objects-unreadable",
            format!("chunks of objects that have too few shards to be read: {chunks}"),
            "`ashlar objects --unreadable` lists the objects; upload them again or delete them, and abort incomplete uploads; in a bucket with history, `ashlar purge` them too",
        ));
    }
}

fn members(seen: &Seen, warnings: &mut Vec<Warning>) {
    let mut damaged: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for (group, node) in seen.damaged_replicas.iter().filter(|(_, node)| can_run_replicas(seen, *node)) {
        damaged.entry(*node).or_default().push(*group);
    }
    for (node, groups) in damaged {
        warnings.push(
            Warning::new(
                "replicas-damaged",
                format!(
                    "node {node} has damaged or outdated replicas of these metadata groups: {}",
                    listed(&groups)
                ),
                if seen.map.nodes.len() == 1 {
                    "no other node has a replica: restore it with `ashlar restore metadata`"
                } else {
                    "they are replaced automatically while their group has a leader; see `ashlar group list`"
                },
            )
            .with("node", node),
        );
    }
    let unsettled = seen.unsettled_groups();
    if !unsettled.is_empty() {
        warnings.push(Warning::new(
            "voters-changing",
            format!("metadata groups that are changing their voters: {}", listed(&unsettled)),
            "this ends automatically once the new voters have caught up; see `ashlar group list`",
        ));
    }
    let alone: Vec<GroupId> =
        seen.map.groups.iter().filter(|(_, group)| group.voters.len() == 1).map(|(id, _)| *id).collect();
    if !alone.is_empty() && seen.map.margin_domain() != FailureDomain::Drive {
        let to_do = if seen.map.nodes_in_service().count() >= 3 {
            "they get more voters automatically once three nodes are up and have caught up"
        } else {
            "use at least three nodes; until then, `ashlar group recover` can continue from another node's replica"
        };
        let what =
            format!("metadata groups with a single voter, which stop if that node fails: {}", listed(&alone));
        warnings.push(Warning::new("single-voter", what, to_do));
    }
}

/// A drain, a removal or a rebalance is reported from its start to its end, also between two batches of moves.
fn moves(seen: &Seen, warnings: &mut Vec<Warning>) {
    let (map, before) = (&seen.map, warnings.len());
    let slots = || map.pgs.values().flat_map(|pg| &pg.slots);
    let leaving = map
        .drives
        .iter()
        .filter(|(id, drive)| map.is_leaving(**id) && drive.state != DriveState::Lost && !drive.is_emptied());
    let (removed, draining): (Vec<DriveId>, Vec<_>) =
        leaving.map(|(id, _)| *id).partition(|id| map.is_removed(*id));
    for (drives, code, what, to_do) in [
        (
            removed,
            "drives-rebuilding",
            "removed drives whose shards are being rebuilt",
            "wait for the rebuild before you remove or stop more",
        ),
        (
            draining,
            "drives-draining",
            "drives that are being drained",
            "keep them connected until they are `out`",
        ),
    ] {
        if !drives.is_empty() {
            let left = slots()
                .filter(|slot| slot.current.is_some_and(|drive| drives.binary_search(&drive).is_ok()))
                .count();
            warnings.push(Warning::new(
                code,
                format!("{what}: {} ({left} {} left)", listed(&drives), counted(left, "slot")),
                to_do,
            ));
        }
    }
    let moving = slots().filter(|slot| slot.next.is_some()).count();
    if moving > 0 && warnings.len() == before {
        warnings.push(Warning::new(
            "slots-moving",
            format!("slots of placement groups that are moving: {moving}"),
            "the rebalance ends automatically",
        ));
    }
}

fn groups(seen: &Seen, warnings: &mut Vec<Warning>) {
    for group in seen.map.groups.keys().filter(|group| !seen.is_led(**group)) {
        warnings.push(
            Warning::new(
                "group-without-leader",
                format!("metadata group {group} has no leader known to this node"),
                "start the nodes that vote in it; `ashlar group list` shows them",
            )
            .with("group", group),
        );
    }
    let mut failed: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (group, node) in seen.failed_replicas.iter().filter(|(_, node)| can_run_replicas(seen, *node)) {
        failed.entry(*node).or_default().push(group.to_string());
    }
    for (node, groups) in failed {
        warnings.push(
            Warning::new(
                "replicas-failed",
                format!("node {node} has failed replicas of these metadata groups: {}", groups.join(", ")),
                "check its log and its disk, then restart it (not needed if the disk was only full)",
            )
            .with("node", node),
        );
    }
}

fn space(seen: &Seen, warnings: &mut Vec<Warning>) {
    for node in seen.short.iter().filter(|node| seen.is_up(**node)) {
        warnings.push(
            Warning::new(
                "metadata-disk-full",
                format!("node {node} has no space for metadata: the groups that it leads refuse new objects"),
                "free space on the device of its `data_dir`; it resumes automatically",
            )
            .with("node", node),
        );
    }
    let filling: Vec<_> = seen.filling.difference(&seen.short).filter(|node| seen.is_up(**node)).collect();
    if !filling.is_empty() {
        warnings.push(Warning::new(
            "metadata-disk-filling",
            format!(
                "nodes whose metadata disk has passed {FILLING_PERCENT} %, so that small objects go to the \
                 drives: {}",
                listed(&filling)
            ),
            format!(
                "enlarge the device of `data_dir`, or free space on it; this ends automatically at \
                 {RELIEVED_PERCENT} %"
            ),
        ));
    }
}

pub(crate) const CLASS_UNWRITABLE: &str = "class-unwritable";

fn classes(seen: &Seen, warnings: &mut Vec<Warning>) {
    for (class, id) in seen.map.classes.profiles.iter().filter_map(|(class, id)| Some((class.name(), (*id)?)))
    {
        let needed = seen.map.profiles.get(&id).map_or(0, |profile| usize::from(profile.ack_quorum()));
        let taking = seen.map.drives_of(id).filter(|drive| seen.takes_shards(*drive)).count();
        if taking < needed {
            warnings.push(
                Warning::new(
                    CLASS_UNWRITABLE,
                    format!(
                        "storage class {class} cannot store objects: {taking} of its drives accept \
                    shards, a write needs {needed}"
                    ),
                    "bring its drives back, free space on them, or add drives with `ashlar drive add`; \
                 transitions wait until then",
                )
                .with("class", class),
            );
        }
    }
}

fn writes(seen: &Seen, availability: &Availability, warnings: &mut Vec<Warning>) {
    let Availability { taking, full, needed, .. } = availability;
    if availability.is_full() {
        let old = match ashlar_jobs::restripe::room::old_copies(&seen.map, &seen.sizes) {
            0 => String::new(),
            bytes => format!(
                "; old copies take {} until the `backup-grace` and a later backup release them",
                show_size(bytes)
            ),
        };
        warnings.push(Warning::new(
            "store-full",
            format!(
                "the store is full: {full} drives are full, {taking} accept new shards, a write needs \
                 {needed}{old}"
            ),
            if seen.map.has(Feature::EarlyGarbage) {
                "delete objects, add drives with `ashlar drive add`, or add nodes; deleted data is freed \
                 within a minute, unless a download or a metadata backup from within the `read-grace` \
                 needs it"
            } else {
                "delete objects, add drives with `ashlar drive add`, or add nodes; deleted data is kept \
                 for the `read-grace` in `ashlar cluster settings`"
            },
        ));
    } else if taking < needed {
        warnings.push(Warning::new(
            "too-few-drives",
            format!("too few drives to write: {taking} are available, a write needs {needed}"),
            "bring back the nodes and drives that are listed here",
        ));
    }
}

fn domains(seen: &Seen, availability: &Availability, warnings: &mut Vec<Warning>) {
    let widest = seen.map.failure_domain();
    for level in [FailureDomain::Zone, FailureDomain::Rack].into_iter().filter(|level| *level <= widest) {
        let members = domain_members(&seen.map, level);
        for (name, nodes) in members.iter().filter(|(_, nodes)| nodes.iter().all(|node| !seen.is_up(*node))) {
            let what = format!("{level} {name} does not answer (nodes {})", listed(nodes));
            let to_do = "check its power and network. Its data is not rebuilt automatically; if it is lost for \
                         good, add nodes to replace it, then `ashlar node remove` its nodes";
            warnings.push(Warning::new("domain-down", what, to_do).with(level.name(), name));
        }
    }
    if let Some(what) = ashlar_member::cluster::domains::too_few(&seen.map, None) {
        warnings.push(Warning::new("domain-crowded", what, format!("add nodes in another {widest}")));
    } else if widest.is_labelled() && availability.designed == 0 {
        warnings.push(Warning::new(
            "domain-crowded",
            format!(
                "one {widest} holds too many shards of some objects, or too many voters of a metadata group"
            ),
            format!(
                "they move automatically; if nothing is moving, add drives or nodes to the other {widest}s"
            ),
        ));
    }
}

fn nodes(seen: &Seen, warnings: &mut Vec<Warning>) {
    for (id, node) in
        seen.map.nodes.iter().filter(|(id, node)| node.state != NodeState::Out && !seen.is_up(**id))
    {
        warnings.push(
            Warning::new(
                "node-down",
                format!("node {id} ({}) does not answer", node.rpc),
                "start it, or check its network connection; if it is running, look for `refused` in the log",
            )
            .with("node", id),
        );
    }
    for id in &seen.too_old {
        let what =
            format!("node {id} runs a build that is too old for feature level {}", seen.map.feature_level);
        let to_do = "install the newer build there and restart it; its metadata replicas fail until then";
        warnings.push(Warning::new("node-too-old", what, to_do).with("node", id));
    }
}

/// A node that is down or too old has its own warning, which names the cause.
fn can_run_replicas(seen: &Seen, node: NodeId) -> bool {
    seen.is_up(node) && !seen.too_old.contains(&node)
}

/// Covers only nodes that are up; the drives of the others are implied by the node's warning.
fn drives(seen: &Seen, availability: &Availability, warnings: &mut Vec<Warning>) {
    let there =
        seen.map.drives.iter().filter(|(_, drive)| drive.state != DriveState::Out && seen.is_up(drive.node));
    for (id, drive) in there {
        let node = drive.node;
        match seen.drive(*id) {
            DriveSeen::Good => {}
            DriveSeen::NearlyFull => warnings.push(
                Warning::new(
                    "drive-nearly-full",
                    format!("drive {id} of node {node} is nearly full"),
                    "delete objects, add drives with `ashlar drive add`, or add nodes before it fills up",
                )
                .with("node", node)
                .with("drive", id),
            ),
            // The warning about the full store covers it.
            DriveSeen::Full if availability.is_full() => {}
            DriveSeen::Full => {
                let (why, to_do) = match seen.problems.get(id) {
                    Some((problem, to_do)) => (format!(": {problem}"), to_do.as_str()),
                    None => (
                        String::new(),
                        "delete objects, add drives with `ashlar drive add`, or add nodes; new shards go \
                         to other drives meanwhile",
                    ),
                };
                warnings.push(
                    Warning::new("drive-full", format!("drive {id} of node {node} is full{why}"), to_do)
                        .with("node", node)
                        .with("drive", id),
                );
            }
            DriveSeen::Failed => {
                let unknown =
                    || ("its node reports no reason".into(), format!("check the log of node {node}"));
                let (problem, to_do) = seen.problems.get(id).cloned().unwrap_or_else(unknown);
                warnings.push(
                    Warning::new(
                        "drive-failed",
                        format!("drive {id} of node {node} has failed: {problem}"),
                        to_do,
                    )
                    .with("node", node)
                    .with("drive", id),
                );
            }
        }
    }
}

fn work(seen: &Seen, warnings: &mut Vec<Warning>) {
    let Some(work) = seen.work() else { return };
    let lost: u64 = seen.exposures().map(|exposure| exposure.lost_old_copies).sum();
    if lost > 0 {
        warnings.push(Warning::new(
            "old-copies-lost",
            format!("chunks of old copies that cannot be rebuilt: {lost}"),
            "no object needs them, but metadata backups from before their re-striping or transition do; run \
             `ashlar backup metadata DIR`, and they are deleted after the `backup-grace`",
        ));
    }
    if work.missing_slots > 0 && lost + seen.lost_chunks() < work.repair_chunks.max(1) {
        warnings.push(Warning::new(
            "shards-missing",
            format!("missing shards: {}", work.missing_slots),
            "they are rebuilt automatically when their drives are back or have been replaced; reads use \
             the other shards meanwhile",
        ));
    }
    // The shards of a drive that is gone are queued as crowded too, and those have to be rebuilt.
    match work.crowded_slots {
        0 => {}
        count if seen.lacks_a_drive() => warnings.push(Warning::new(
            "shards-rebuilding",
            format!("shards waiting to be rebuilt or moved: {count}"),
            "shards of lost or removed drives are rebuilt automatically, those of a drive that is down \
             once `out-after` has passed; the first line already accounts for them",
        )),
        count => warnings.push(Warning::new(
            "shards-rebalancing",
            format!("shards waiting to be rebalanced: {count}"),
            "they are moved automatically; the first line already accounts for them",
        )),
    }
}

fn level(seen: &Seen, warnings: &mut Vec<Warning>) {
    let current = seen.map.feature_level;
    if let Some(understood) = seen.understood.filter(|understood| *understood > current) {
        warnings.push(Warning::new(
            "upgrade-not-finalized",
            format!("the cluster is at feature level {current}, but all nodes support level {understood}"),
            "run `ashlar upgrade finalize` once you are sure that no node will be downgraded",
        ));
    }
}
