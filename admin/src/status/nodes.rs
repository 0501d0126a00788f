//! The nodes in `ashlar status`: their state, their process, and when the data of those that are down is rebuilt.

use crate::running::Running;
use ashlar_placement::{ClusterMap, DriveState, NodeState};
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, GroupId, NodeId, Timestamp};
use std::collections::BTreeSet;

pub(super) fn of(running: &Running, map: &ClusterMap) -> Vec<wire::Node> {
    let (now, health, rebuilt) = (running.env.clock.wall(), &running.health, to_be_rebuilt(running, map));
    let nodes = map.nodes.iter().map(|(&id, node)| {
        let up = health.is_up(id);
        let (usage, last_answer) = (health.usage(id).filter(|_| up), health.last_answer(id).filter(|_| !up));
        wire::Node {
            id: id.0,
            rpc: node.rpc.clone(),
            s3: node.s3.clone(),
            rack: node.labels.rack.clone(),
            zone: node.labels.zone.clone(),
            state: match node.state {
                NodeState::Member => "member".into(),
                NodeState::Draining => "draining".into(),
                NodeState::Out => "out".into(),
            },
            up,
            certificate_expires_ms: running.certificate(id).map(|outlook| outlook.expires.0),
            certificate: running.certificate(id).map_or("unknown", |outlook| outlook.state(now)).into(),
            build: if id == running.identity.node { running.build.into() } else { health.build(id) },
            cpu_percent: usage.map(|usage| usage.cpu_percent),
            processors: usage.map(|usage| usage.processors),
            memory_bytes: usage.map(|usage| usage.resident_bytes),
            last_answer_ms: last_answer.map(|time| time.0),
            rebuild_ms: (!up && rebuilt.contains(&id))
                .then(|| rebuild_time(running, id, last_answer.unwrap_or(now))),
        }
    });
    nodes.collect()
}

/// The nodes with drives that the placement job marks as lost once they have been down for long enough.
fn to_be_rebuilt(running: &Running, map: &ClusterMap) -> BTreeSet<NodeId> {
    let answers = |drive| running.health.answers(map, drive);
    let down = map.drives.iter().filter(|(id, drive)| drive.state == DriveState::In && !answers(**id));
    let down = BTreeSet::from_iter(down.map(|(id, _)| *id));
    let is_led = running.health.group(GroupId::SYSTEM).is_some_and(|view| view.leader.is_some());
    if down.is_empty() || !is_led || !map.has(Feature::Repair) {
        return BTreeSet::new();
    }
    let mut later = map.clone();
    ashlar_placement::count_lost(&mut later, &down, answers);
    let drives = down.iter().filter_map(|id| later.drives.get(id));
    drives.filter(|drive| drive.state == DriveState::Lost).map(|drive| drive.node).collect()
}

/// A new leader of group 0 starts the wait again, so the rebuild can start later.
fn rebuild_time(running: &Running, node: NodeId, down_since: Timestamp) -> u64 {
    let windows = running.upkeep.maintenance(down_since.0);
    let ends = windows.iter().filter(|window| window.node.is_none_or(|known| known == node));
    let from = ends.map(|window| window.until).fold(down_since.0, u64::max);
    Timestamp(from).plus(running.upkeep.out_after(running.times.lost_after)).0
}
