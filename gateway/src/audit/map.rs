//! Cluster map changes for the audit log: settings, states and labels, without the slots derived from them.

use ashlar_member::cluster::{settings::settings, upkeep::ClusterSettings};
use ashlar_placement::ClusterMap;
use serde_json::{Value, json};
use std::collections::BTreeMap;

fn facts(map: &ClusterMap) -> BTreeMap<String, Value> {
    let settings = settings(map, &ClusterSettings::default())
        .into_iter()
        .map(|setting| (setting.key, json!(setting.value)));
    let nodes = map.nodes.iter().map(|(id, node)| (format!("node {id}"), json!(node)));
    let drives = map.drives.iter().map(|(id, drive)| {
        let label = map.classes.drive_labels.get(id);
        (format!("drive {id}"), json!({ "node": drive.node, "state": drive.state, "label": label }))
    });
    let groups = map.groups.iter().map(|(id, group)| {
        (format!("voters of group {id}"), group.voters.iter().map(|voter| voter.node.0).collect())
    });
    let level = ("feature level".to_owned(), json!(map.feature_level));
    let retiring =
        map.growth.retiring.iter().map(|(id, retiring)| (format!("profile {id}"), json!(retiring.stage)));
    settings.chain(retiring).chain(nodes).chain(drives).chain(groups).chain([level]).collect()
}

/// The new value of each fact that differs; `null` for a removed one.
pub(super) fn difference(before: &ClusterMap, after: &ClusterMap) -> Value {
    let (mut before, mut after) = (facts(before), facts(after));
    after.retain(|name, value| before.remove(name).as_ref() != Some(value));
    after.into_iter().chain(before.into_keys().map(|name| (name, Value::Null))).collect()
}
