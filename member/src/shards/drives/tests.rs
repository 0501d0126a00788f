//! Tests with drives that are present, missing, damaged, copied or foreign.

use super::*;
use crate::{
    cluster::identity::{Identity, IdentityDrive},
    config::DriveConfig,
};
use ashlar_placement::{self as placement, ClusterMap, Labels, Node, NodeState};
use ashlar_storage::{DriveIdentity, FormatOptions};
use ashlar_types::{ClusterId, NodeId};
use std::{fs, path::PathBuf};

const CLUSTER: ClusterId = ClusterId(7);

/// A node with three formatted drives, `d1` to `d3`.
struct Home {
    dir: tempfile::TempDir,
    env: Env,
    identity: Identity,
}

impl Home {
    fn new() -> Self {
        let mut home = Self {
            dir: tempfile::tempdir().unwrap(),
            env: Env::real(),
            identity: Identity { cluster: CLUSTER, node: NodeId(1), drives: Vec::new() },
        };
        for id in 1..=3 {
            let path = home.path(&format!("d{id}"));
            home.format(&path, CLUSTER, id.into());
            home.identity.drives.push(IdentityDrive {
                uuid: DriveUuid(id.into()),
                id: DriveId(id),
                path: Some(path),
            });
        }
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn format(&self, path: &Path, cluster: ClusterId, uuid: u128) {
        let identity = DriveIdentity { cluster, drive: DriveUuid(uuid) };
        DriveStore::format(&self.env.disk, path, identity, FormatOptions { segment_bytes: 1 << 20 }).unwrap();
    }

    async fn start(&self, names: &[&str]) -> Result<Drives, StartError> {
        let drives = names.iter().map(|name| format!("{{ path = {:?} }}", self.path(name)));
        let text = format!(
            "data_dir = \"data\"\ns3_listen = \"127.0.0.1:1\"\nrpc_listen = \"127.0.0.1:2\"\ndrives = [{}]",
            drives.collect::<Vec<_>>().join(", ")
        );
        let config = Config::parse(Path::new("node.toml"), &text).unwrap();
        let found = recognise(&config, &self.env, &self.identity, None)?;
        Drives::open(&config, &self.env, found).await
    }
}

/// The node's drives as the cluster has them.
fn map_of(home: &Home) -> ClusterMap {
    let node =
        Node { rpc: String::new(), s3: String::new(), labels: Labels::default(), state: NodeState::Member };
    let mut map = ClusterMap::forming(CLUSTER, node);
    for IdentityDrive { uuid, id, .. } in &home.identity.drives {
        let state = placement::DriveState::In;
        map.drives.insert(*id, placement::Drive { uuid: *uuid, node: NodeId(1), capacity_bytes: 1, state });
    }
    map
}

#[test]
fn a_drive_that_was_being_added_when_the_node_died_is_new_and_a_removed_one_is_not_missed() {
    let mut home = Home::new();
    home.format(&home.path("d4"), CLUSTER, 4);
    let config = |names: &[&str]| {
        let drives = names.iter().map(|name| DriveConfig { path: home.path(name), capacity: None });
        let text = "data_dir = \"data\"\ns3_listen = \"127.0.0.1:1\"\nrpc_listen = \"127.0.0.1:2\"\ndrives = [\"/d\"]";
        Config { drives: drives.collect(), ..Config::parse(Path::new("node.toml"), text).unwrap() }
    };
    let mut map = map_of(&home);
    let all = config(&["d1", "d2", "d3", "d4"]);
    assert!(recognise(&all, &home.env, &home.identity, None).is_err(), "nobody knows whose it is");
    let found = recognise(&all, &home.env, &home.identity, Some(&map)).unwrap();
    assert_eq!(found.new.iter().map(|drive| drive.path.clone()).collect::<Vec<_>>(), [home.path("d4")]);
    // It has its number already.
    let numbered = placement::Drive { uuid: DriveUuid(4), ..map.drives[&DriveId(1)].clone() };
    map.drives.insert(DriveId(4), numbered);
    assert_eq!(recognise(&all, &home.env, &home.identity, Some(&map)).unwrap().new.len(), 1);
    map.drives.get_mut(&DriveId(4)).unwrap().node = NodeId(2);
    assert!(recognise(&all, &home.env, &home.identity, Some(&map)).is_err(), "another node's");

    let without = config(&["d1", "d3"]);
    let absent = |map: &ClusterMap| recognise(&without, &home.env, &home.identity, Some(map)).unwrap().absent;
    assert_eq!(absent(&map).len(), 1);
    map.drives.get_mut(&DriveId(2)).unwrap().state = placement::DriveState::Out;
    assert!(absent(&map).is_empty());
    home.identity.drives.clear();
}

fn conditions(drives: &Drives) -> Vec<(u32, DriveCondition)> {
    let mut all: Vec<_> = drives.reports().map(|report| (report.id.0, report.health.condition)).collect();
    all.sort_unstable_by_key(|(id, _)| *id);
    all
}

/// The report on the one missing drive.
fn problem(drives: &Drives) -> String {
    let problems: Vec<_> = drives.reports().filter_map(|report| report.problem).collect();
    assert_eq!(problems.len(), 1, "{problems:?}");
    format!("{}: {}", problems[0].0, problems[0].1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drive_that_is_away_is_failed_and_not_somebody_elses() {
    use DriveCondition::{Failed, Ok as Sound};
    let home = Home::new();
    let drives = home.start(&["d1", "d3"]).await.unwrap();
    assert_eq!(conditions(&drives), [(1, Sound), (2, Failed), (3, Sound)]);
    assert!(drives.get(DriveId(1)).is_ok());
    assert_eq!(drives.get(DriveId(2)).err(), Some(ShardError::Failed));
    assert_eq!(drives.get(DriveId(9)).err(), Some(ShardError::NotMine));
    assert!(problem(&drives).contains("d2 is not in `drives`"), "{}", problem(&drives));
    drives.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_without_its_drive_is_left_as_it_is() {
    let home = Home::new();
    fs::rename(home.path("d2"), home.path("device")).unwrap();
    // A missing directory is not created: it could be mistaken for the drive's.
    let drives = home.start(&["d1", "d2", "d3"]).await.unwrap();
    assert!(problem(&drives).contains("d2 is empty or missing: mount"), "{}", problem(&drives));
    assert!(!home.path("d2").exists());
    drives.close().await;

    fs::create_dir(home.path("d2")).unwrap();
    let drives = home.start(&["d1", "d2", "d3"]).await.unwrap();
    assert!(problem(&drives).contains("d2 is empty"), "{}", problem(&drives));
    assert_eq!(fs::read_dir(home.path("d2")).unwrap().count(), 0);
    drives.close().await;

    // Mounted elsewhere, it is the same drive.
    let drives = home.start(&["d1", "device", "d3"]).await.unwrap();
    assert!(drives.reports().all(|report| report.problem.is_none()));
    drives.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_drive_is_left_out_and_a_node_without_drives_starts() {
    let home = Home::new();
    for name in ["superblock.a", "superblock.b"] {
        let path = home.path("d1").join(name);
        if path.exists() {
            fs::write(&path, b"not a superblock").unwrap();
        }
    }
    fs::write(home.path("d1").join("log").join("0000000000000001.seg"), b"x").unwrap();
    let drives = home.start(&["d1", "d2", "d3"]).await.unwrap();
    assert!(problem(&drives).contains("superblock"), "{}", problem(&drives));
    drives.close().await;
    for name in ["d1", "d2", "d3"] {
        fs::remove_dir_all(home.path(name)).unwrap();
    }
    let drives = home.start(&["d1", "d2", "d3"]).await.unwrap();
    assert!(conditions(&drives).iter().all(|(_, condition)| *condition == DriveCondition::Failed));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_person_has_to_settle_stops_the_node() {
    let home = Home::new();
    home.format(&home.path("foreign"), ClusterId(8), 2);
    home.format(&home.path("unknown"), CLUSTER, 99);
    fs::create_dir(home.path("copy")).unwrap();
    for entry in
        fs::read_dir(home.path("d1")).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_file())
    {
        fs::copy(entry.path(), home.path("copy").join(entry.file_name())).unwrap();
    }
    let refused = async |names: &[&str]| home.start(names).await.err().unwrap();
    assert!(matches!(refused(&["d1", "foreign", "d3"]).await, StartError::ForeignDrive { .. }));
    assert!(matches!(refused(&["d1", "unknown", "d3"]).await, StartError::UnknownDrive { .. }));
    assert!(matches!(refused(&["d1", "d2", "copy"]).await, StartError::DriveTwice { .. }));
    // All drives are present, so the empty directory is a mistake or an unmounted new disk.
    assert!(matches!(refused(&["d1", "d2", "d3", "new"]).await, StartError::DriveMissing { .. }));
    assert!(!home.path("new").exists());
}
