//! `ashlar plan`: estimates capacity, hardware and rebuild times of a cluster that need not exist yet.

mod changes;

use super::{Admin, print_json};
use anyhow::{Context, ensure};
use ashlar_member::{
    cluster::split_limits,
    size::{parse_size, show_size},
};
use ashlar_placement::{
    ClusterMap, Drive, DriveState, Labels, Node, NodeState, default_profile,
    more_groups::default_group_count, voter_count,
};
use ashlar_preflight::plan::{Cluster, Plan as Estimate, Rebuild};
use ashlar_types::{ClusterId, DriveId, DriveUuid, FailureDomain, NodeId, Profile};
use clap::{ArgGroup, Args, value_parser};
use serde::Serialize;

/// No default profile has more slots, so further nodes or drives do not change it.
const SLOTS_MAX: u32 = 12;
/// Larger totals do not fit the numbers of the output.
const BYTES_MAX: u128 = 1 << 63;

#[derive(Args)]
#[command(
    group = ArgGroup::new("subject").required(true).multiple(true),
    group = ArgGroup::new("new_nodes").multiple(true),
    group = ArgGroup::new("new_drives").multiple(true),
    group = ArgGroup::new("contents").args(["object_size", "buckets", "groups", "network"]).multiple(true).requires("nodes").conflicts_with("Changes"),
)]
pub(super) struct Plan {
    /// The number of nodes of a new cluster.
    #[arg(long, value_parser = value_parser!(u32).range(1..=10_000))]
    #[arg(groups = ["subject", "new_nodes", "new_drives"], requires_all = ["drives", "drive_size"])]
    nodes: Option<u32>,
    /// The number of drives in each new node. Default with --add-nodes: as in the newest node.
    #[arg(long, requires = "new_nodes", value_parser = value_parser!(u32).range(1..=1000))]
    drives: Option<u32>,
    /// The size of each new drive, for example 30TB. Default in a running cluster: that of the newest drive.
    #[arg(long, requires = "new_drives", value_name = "SIZE", value_parser = parse_size)]
    drive_size: Option<u64>,
    /// The erasure coding profile, for example 8+4. Default: the present one, or what `cluster bootstrap` chooses.
    #[arg(long, group = "subject", value_name = "K+M", value_parser = profile)]
    profile: Option<Profile>,
    /// The number of objects, for example 1000000, 1e9 or 250M. Default: as many as fill the drives.
    #[arg(long, group = "subject", conflicts_with = "Changes", value_name = "COUNT", value_parser = count)]
    objects: Option<u64>,
    /// Their average size.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, default_value = "1MiB")]
    object_size: u64,
    /// The number of buckets that hold most of them. A bucket with more than 10 GiB of metadata is split.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    buckets: u32,
    /// The number of metadata groups. Default: what `cluster bootstrap` chooses.
    #[arg(long, value_parser = value_parser!(u32).range(1..=1024))]
    groups: Option<u32>,
    /// The network bandwidth of each node, in Gbit/s.
    #[arg(long, value_name = "GBIT", default_value = "25", value_parser = bits_per_second)]
    network: u64,
    #[command(flatten)]
    changes: changes::Changes,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Serialize)]
struct Document {
    profile: String,
    metadata_voters: u32,
    #[serde(flatten)]
    estimate: Estimate,
}

fn profile(text: &str) -> Result<Profile, String> {
    let numbers =
        text.split_once('+').and_then(|(k, m)| Some((k.trim().parse().ok()?, m.trim().parse().ok()?)));
    let (k, m) = numbers.ok_or("a profile must have the form k+m, for example 4+2")?;
    Profile::new(k, m, FailureDomain::Node).map_err(|error| error.to_string())
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
fn count(text: &str) -> Result<u64, String> {
    let text = text.trim().to_ascii_lowercase().replace([',', '_'], "");
    let suffixes = [("k", 1e3), ("m", 1e6), ("b", 1e9), ("g", 1e9), ("", 1.0)];
    let number = suffixes
        .into_iter()
        .find_map(|(suffix, factor)| Some(text.strip_suffix(suffix)?.trim().parse::<f64>().ok()? * factor));
    let number = number.filter(|number| (1.0..=1e15).contains(number));
    number
        .map(|number| number.round() as u64)
        .ok_or("expected a number from 1 to 1e15, such as 1000000, 1e9 or 250M".into())
}

fn bits_per_second(text: &str) -> Result<u64, String> {
    let text = text.to_ascii_lowercase();
    let units = ["gbit/s", "gbit", "gbps", "gbe", "g"];
    let number = units.into_iter().find_map(|unit| text.trim().strip_suffix(unit)).unwrap_or(&text);
    let bits = count(&format!("{number}g")).ok().filter(|_| !number.contains(','));
    bits.ok_or("expected Gbit/s, such as 25, 2.5 or 100G".into())
}

impl Plan {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        if self.nodes.is_none() {
            ensure!(
                self.objects.is_none(),
                "--objects describes a new cluster: add --nodes, --drives and --drive-size"
            );
            return changes::run(self).await;
        }
        let cluster = self.cluster()?;
        let (estimate, profile) = (cluster.plan(), format!("{}+{}", cluster.k, cluster.m));
        if self.admin.json {
            print_json(&Document { profile, metadata_voters: cluster.voters, estimate })?;
        } else {
            print(&cluster, &profile, &estimate);
        }
        ensure!(
            estimate.fill_percent <= 100,
            "the objects do not fit: they need {} % of the usable capacity; add nodes or drives",
            estimate.fill_percent
        );
        Ok(())
    }

    fn cluster(&self) -> anyhow::Result<Cluster> {
        let ((nodes, drives_per_node), drive_bytes) = self
            .nodes
            .zip(self.drives)
            .zip(self.drive_size)
            .context("give --nodes, --drives and --drive-size")?;
        let drives = nodes * drives_per_node;
        ensure!(
            drive_bytes >= 1 << 20,
            "--drive-size is only {}; give a unit, such as 30TB",
            show_size(drive_bytes)
        );
        ensure!(self.object_size > 0, "--object-size must be at least 1 byte");
        ensure!(u128::from(drives) * u128::from(drive_bytes) < BYTES_MAX, "the drives together exceed 8 EiB");
        let profile = self
            .profile
            .or_else(|| Self::default_profile(nodes, drives_per_node, drive_bytes))
            .context("no profile fits these drives")?;
        let (k, m) = (profile.k(), profile.m());
        ensure!(
            drives >= profile.slots().into(),
            "the profile {k}+{m} needs {} drives, but there are {drives}",
            profile.slots()
        );
        let cluster = Cluster {
            nodes,
            drives_per_node,
            drive_bytes,
            k,
            m,
            voters: voter_count(m, nodes.try_into()?).try_into()?,
            groups: self.groups.unwrap_or_else(|| default_group_count(nodes)),
            objects: self.objects,
            object_bytes: self.object_size,
            network_bits_per_second: self.network,
        };
        ensure!(
            self.objects.is_some() || !cluster.is_inline(),
            "objects of {} are stored in the metadata; give their number with --objects",
            show_size(self.object_size)
        );
        let ranges =
            u32::try_from(cluster.metadata_bytes().div_ceil(split_limits::SIZE_DEFAULT)).unwrap_or(u32::MAX);
        Ok(Cluster { groups: cluster.groups.min(self.buckets.max(ranges)), ..cluster })
    }

    fn default_profile(nodes: u32, drives_per_node: u32, drive_bytes: u64) -> Option<Profile> {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let mut map = ClusterMap::forming(ClusterId(0), node.clone());
        for id in 1..=nodes.min(SLOTS_MAX) {
            map.nodes.insert(NodeId(id), node.clone());
            for number in (id * SLOTS_MAX..).take(drives_per_node.min(SLOTS_MAX).try_into().ok()?) {
                let (uuid, capacity_bytes) = (DriveUuid(number.into()), drive_bytes);
                map.drives.insert(
                    DriveId(number),
                    Drive { uuid, node: NodeId(id), capacity_bytes, state: DriveState::In },
                );
            }
        }
        default_profile(&map)
    }
}

fn print(cluster: &Cluster, profile: &str, plan: &Estimate) {
    let rebuild = |rebuild: Option<Rebuild>| match rebuild {
        Some(Rebuild { idle_seconds, busy_seconds }) => {
            format!("{} when idle, up to {} beside busy clients", time(idle_seconds), time(busy_seconds))
        }
        None => "not possible: too little parity, or too few drives are left".into(),
    };
    println!(
        "profile          {profile}, metadata on {} of {} nodes for each bucket",
        cluster.voters, cluster.nodes
    );
    println!("usable capacity  {} of {} raw", show_size(plan.usable_bytes), show_size(plan.raw_bytes));
    println!(
        "objects          {} of {}: drives {} % full",
        plan.objects,
        show_size(cluster.object_bytes),
        plan.fill_percent
    );
    println!(
        "memory           {} for each node: {} memory_limit, {} drive indexes, {} metadata filters, and the system",
        show_size(plan.node_memory_bytes),
        show_size(plan.memory_limit_bytes),
        show_size(plan.index_memory_bytes),
        show_size(plan.metadata_memory_bytes)
    );
    println!("metadata disk    {} for each node", show_size(plan.node_metadata_disk_bytes));
    println!(
        "metadata archive up to {} on the drives, and the changes of a day",
        show_size(plan.archive_bytes)
    );
    println!("rebuild a drive  {}", rebuild(plan.drive_rebuild));
    let fill_max = 100 * (cluster.nodes - 1) / cluster.nodes;
    let lacks_room = plan.node_rebuild.is_some() && plan.fill_percent > u64::from(fill_max);
    let room = if lacks_room { format!("; needs drives at most {fill_max} % full") } else { String::new() };
    println!("rebuild a node   {}{room}", rebuild(plan.node_rebuild));
    println!();
    println!("These are estimates from measured and calculated costs. See --help for what they assume.");
}

fn time(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds.div_ceil(60)),
        7200..172_800 => format!("{} h", seconds.div_ceil(3600)),
        _ => format!("{} days", seconds.div_ceil(86_400)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        plan: Plan,
    }

    fn cluster(words: &str) -> Result<Cluster, String> {
        let line = Line::try_parse_from(format!("plan --drive-size 30TB {words}").split(' '));
        line.map_err(|error| error.to_string())?.plan.cluster().map_err(|error| error.to_string())
    }

    #[test]
    fn the_defaults_are_those_of_bootstrap() {
        for (words, expected) in
            [("100 --drives 24", (8, 4, 7)), ("3 --drives 2", (2, 2, 3)), ("1 --drives 6", (4, 2, 1))]
        {
            let cluster = cluster(&format!("--nodes {words}")).unwrap();
            assert_eq!((cluster.k, cluster.m, cluster.voters), expected);
        }
    }

    #[test]
    fn a_large_bucket_is_split() {
        let groups = |objects| {
            cluster(&format!("--nodes 100 --drives 24 --groups 100 --objects {objects}")).unwrap().groups
        };
        assert_eq!(["1e6", "1e9", "1e10"].map(groups), [1, 49, 100]);
    }

    #[test]
    fn flags_that_would_be_ignored_are_refused() {
        let parses = |words: &str| Line::try_parse_from(format!("plan {words}").split_whitespace()).is_ok();
        for words in
            ["--profile 8+4", "--add-nodes 4 --drives 2 --remove-node 2,3", "--add-drives 1 --drive-size 1TB"]
        {
            assert!(parses(words), "{words}");
        }
        for words in [
            "",
            "--nodes 3",
            "--drives 2 --drive-size 1TB --profile 8+4",
            "--nodes 3 --drives 2 --drive-size 1TB --remove-node 2",
            "--add-nodes 1 --objects 5",
            "--profile 8+4 --network 10",
            "--remove-node 2 --rack r1",
        ] {
            assert!(!parses(words), "{words}");
        }
    }

    #[test]
    fn counts_are_read_as_people_write_them() {
        for text in ["1000000000", "1,000,000,000", "1e9", "1000M", "1B", " 1 g"] {
            assert_eq!(count(text), Ok(1_000_000_000), "{text}");
        }
        for text in ["2.5", "2.5G", "2.5 Gbit/s", "2.5GbE"] {
            assert_eq!(bits_per_second(text), Ok(2_500_000_000), "{text}");
        }
        assert!(["", "0", "2,5", "100M"].iter().all(|text| bits_per_second(text).is_err()));
        assert!(["", "0", "-5", "many", "nan", "inf", "1e30"].iter().all(|text| count(text).is_err()));
    }

    #[test]
    fn what_cannot_be_planned_names_the_cause() {
        for (words, cause) in [
            ("--nodes 3 --drives 2 --profile 8+4", "needs 12 drives, but there are 6"),
            ("--nodes 3 --drives 2 --profile 8", "the form k+m"),
            ("--nodes 3 --drives 2 --object-size 4KiB", "give their number with --objects"),
            ("--nodes 10000 --drives 1000", "exceed 8 EiB"),
        ] {
            assert!(cluster(words).unwrap_err().contains(cause), "{words}");
        }
    }
}
