//! `ashlar status`: the cluster as this node sees it.

pub mod free_space;
mod nodes;

use crate::{
    host::Host,
    running::Running,
    verdict::{Level, Outage, Verdict, verdict},
};
use ashlar_catalog::query::Work;
use ashlar_member::{shards::device::Location, warning::Warning};
use ashlar_placement::{ClusterMap, DriveState, Phase};
use ashlar_proto::{admin as wire, node::DriveCondition};
use ashlar_types::{DriveId, GroupId};
use std::collections::BTreeMap;

pub(crate) fn status(host: &dyn Host) -> wire::StatusReply {
    match host.running() {
        None => wire::StatusReply {
            phase: "unformed".into(),
            warnings: vec![
                "this node belongs to no cluster: run `ashlar cluster init` or `ashlar cluster join`".into(),
            ],
            verdict: Some(wire::Verdict {
                level: Level::Unknown.name().into(),
                line: "This node belongs to no cluster: run `ashlar cluster init` or `join`".into(),
                ..Default::default()
            }),
            ..Default::default()
        },
        Some(running) => of(running),
    }
}

pub fn of(running: &Running) -> wire::StatusReply {
    running.report();
    let map = running.map.borrow().clone();
    let mut slots: BTreeMap<DriveId, u32> = BTreeMap::new();
    for drive in map.pgs.values().flat_map(|pg| &pg.slots).filter_map(|slot| slot.current) {
        *slots.entry(drive).or_default() += 1;
    }
    let drives: Vec<_> = map.drives.keys().map(|id| drive(running, &map, *id, &slots)).collect();
    let in_use = || drives.iter().filter(|drive| drive.condition != "out");
    let (capacity_bytes, used_bytes) =
        (in_use().map(|drive| drive.capacity_bytes).sum(), in_use().map(|drive| drive.used_bytes).sum());
    let groups: Vec<_> = map.groups.keys().map(|id| group(running, &map, *id)).collect();
    let verdict = verdict(running);
    wire::StatusReply {
        phase: match map.phase {
            Phase::Forming => "forming".into(),
            Phase::Ready => "ready".into(),
        },
        cluster: map.cluster.to_string(),
        node: running.identity.node.0,
        map_epoch: map.epoch.0,
        nodes: nodes::of(running, &map),
        capacity_bytes,
        used_bytes,
        drives,
        groups,
        profiles: map
            .live_profiles()
            .map(|(id, profile)| wire::Profile {
                id: u32::from(id.0),
                name: profile.to_string(),
                domain: profile.domain.to_string(),
                stripe_unit: profile.stripe_unit(),
                standard: map.default_profile == Some(id),
                label: map.classes.profile_labels.get(&id).cloned().unwrap_or_default(),
                classes: map.classes_of(id).map(|class| class.name().to_owned()).collect(),
            })
            .collect(),
        placement_groups: u32::try_from(map.pgs.len()).unwrap_or(u32::MAX),
        warnings: verdict.warnings.iter().map(ToString::to_string).collect(),
        feature_level: map.feature_level,
        metadata: metadata_line(map.nodes.len(), running.jobs.copies.told(running.env.clock.monotonic())),
        archive: running.archive_status(),
        history: crate::history::space::totals(running),
        verdict: Some(verdict_to_wire(running, verdict)),
        free_bytes: free_space::estimate(running, &map),
        restripe: super::restripe::progress(running, &map),
        domains: super::domains::list(&map, map.failure_domain()),
    }
}

/// The job that copies the metadata notices a second node only at its next pass, so its line may be outdated.
fn metadata_line(nodes: usize, line: String) -> String {
    if nodes == 1 { line } else { String::new() }
}

fn verdict_to_wire(running: &Running, verdict: Verdict) -> wire::Verdict {
    let warning = |Warning { code, fields, what, to_do }| {
        let fields = fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        wire::Warning { what, to_do, code: code.to_owned(), fields }
    };
    // The repair includes the chunks that cannot be read.
    let can_end = verdict.lost_chunks == 0 && verdict.outage != Some(Outage::Unreadable);
    wire::Verdict {
        level: verdict.level.name().into(),
        serves_reads: verdict.serves_reads(),
        line: verdict.line,
        reads: verdict.reads,
        writes: verdict.writes,
        margin: u32::try_from(verdict.margin).unwrap_or(u32::MAX),
        domain: verdict.domain.to_string(),
        drive_margin: u32::try_from(verdict.drive_margin).unwrap_or(u32::MAX),
        lost_chunks: verdict.lost_chunks,
        restore: verdict.restore,
        warnings: verdict.warnings.into_iter().map(warning).collect(),
        work: verdict.work.map(work_to_wire).map(|work| with_end(work, running, can_end)),
    }
}

fn with_end(work: wire::Work, running: &Running, can_end: bool) -> wire::Work {
    let rate = running.jobs.progress.rate();
    wire::Work {
        shards_per_second: rate.map(|rate| rate.shards_per_second),
        ends_in_seconds: rate.filter(|_| can_end).map(|rate| rate.ends_in.as_secs()),
        waiting_shards: running.jobs.progress.waiting(),
        ..work
    }
}

fn work_to_wire(work: Work) -> wire::Work {
    wire::Work {
        missing_shards: work.missing_slots,
        crowded_shards: work.crowded_slots,
        garbage_rows: work.garbage_rows,
        garbage_bytes: work.garbage_bytes,
        walked: work.walked,
        exact: work.exact,
        ..wire::Work::default()
    }
}

fn drive(running: &Running, map: &ClusterMap, id: DriveId, slots: &BTreeMap<DriveId, u32>) -> wire::Drive {
    let Some(entry) = map.drives.get(&id) else { return wire::Drive::default() };
    let health = running.health.drive(id);
    let condition = match (entry.state, running.health.is_up(entry.node), health.map(|h| h.condition)) {
        (DriveState::Out, _, _) => "out",
        (DriveState::Lost, _, _) => "lost",
        (_, false, _) | (_, _, None) => "unreachable",
        (DriveState::Draining, _, Some(DriveCondition::Ok | DriveCondition::Full)) => "draining",
        (_, _, Some(DriveCondition::Ok)) => "ok",
        (_, _, Some(DriveCondition::Full)) => "full",
        (_, _, Some(DriveCondition::Failed | DriveCondition::Unspecified)) => "failed",
    };
    let Location { path, device, model, serial } = running.health.location(id);
    wire::Drive {
        id: id.0,
        uuid: entry.uuid.to_string(),
        node: entry.node.0,
        condition: condition.into(),
        capacity_bytes: health.map_or(entry.capacity_bytes, |h| h.capacity_bytes),
        used_bytes: health.map_or(0, |h| h.used_bytes),
        shards: health.map_or(0, |h| h.shards),
        slots: slots.get(&id).copied().unwrap_or(0),
        label: map.classes.drive_labels.get(&id).cloned().unwrap_or_default(),
        path,
        device,
        model,
        serial,
        emptied: entry.is_emptied(),
        latency_us: running
            .health
            .probe_time(id)
            .filter(|_| running.health.answers(map, id))
            .and_then(|time| time.as_micros().try_into().ok()),
    }
}

fn group(running: &Running, map: &ClusterMap, id: GroupId) -> wire::Group {
    let entry = map.groups.get(&id);
    let view = running.health.group(id);
    // A leader that is down is not reported; its group is about to elect another.
    let leader = view.and_then(|view| view.leader).filter(|leader| running.health.is_up(*leader));
    let replicas = |of: Option<&Vec<ashlar_types::ReplicaId>>| {
        of.map(|replicas| replicas.iter().map(|replica| replica.node.0).collect()).unwrap_or_default()
    };
    wire::Group {
        id: id.0,
        leader: leader.map_or(0, |leader| leader.0),
        voters: replicas(entry.map(|group| &group.voters)),
        learners: replicas(entry.map(|group| &group.learners)),
        term: view.map_or(0, |view| view.term),
        last_applied: view.map_or(0, |view| view.last_applied),
        work: running.health.work(id).map(work_to_wire),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_node_reports_metadata_on_one_disk() {
        let line = "metadata is on one disk";
        assert_eq!(metadata_line(1, line.into()), line);
        assert_eq!(metadata_line(2, line.into()), "");
    }
}
