//! `ashlar restore`.

use super::{Admin, print_json, restore_drives, status::size};
use crate::restore::{Home, Present, Restored, restore, restore_node};
use ashlar_member::{
    backup::Manifest, cluster::hold::HISTORY_AFTER_RESTORE, config::Config, text::utc_minute,
};
use ashlar_metadata::MetadataConfig;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Env, RealDisk};
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::{Path, PathBuf};

const CONFIG: &str = "/etc/ashlar/node.toml";

#[derive(Subcommand)]
pub(super) enum Restore {
    /// Restore a stopped node's metadata from a backup, or from the archive on the drives.
    ///
    /// The directory `metadata-copy` on one of the node's drives can serve as the backup. The cluster
    /// restarts from this node alone, and the other nodes get their metadata from it.
    Metadata(Metadata),
    /// Copy the metadata archive from the drives of a stopped node, for `restore metadata --from-drives` on another one.
    Collect(Collect),
    /// Restore the identity of a stopped node that has lost its data directory, from any node's backup.
    ///
    /// After `restore metadata --from-drives`, the directory that it names serves as the backup.
    Node(Node),
    /// Accept the result of a restore or of `group recover`.
    ///
    /// Lifecycle rules, garbage collection and rebalancing resume. Shards of writes after the backup are kept until
    /// `ashlar check --delete-before-restore`.
    Confirm(Confirm),
}

#[derive(Args)]
pub(super) struct Metadata {
    /// Backup directory.
    #[arg(required_unless_present = "from_drives")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    drives: restore_drives::Options,
    /// Read the node's data directory and drives from this configuration.
    #[arg(long, value_name = "FILE", default_value = CONFIG, conflicts_with = "data_dir")]
    config: PathBuf,
    /// Restore into this data directory, without reading a configuration.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Move existing metadata aside instead of failing.
    #[arg(long)]
    replace: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Node {
    /// Backup directory.
    dir: PathBuf,
    /// Read the node's data directory and drives from this configuration.
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Collect {
    /// The directory to write to. Several nodes may share one.
    dir: PathBuf,
    /// Read the node's data directory and drives from this configuration.
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Confirm {
    /// Confirm although some drives were not searched or some objects not checked.
    #[arg(long)]
    force: bool,
    /// Confirm although a recovery has lost ranges of keys. They continue empty.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Restore {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Metadata(metadata) => metadata.run().await,
            Self::Collect(Collect { dir, config, json }) => {
                let (data_dir, drives) = directories(&config)?;
                restore_drives::run_collect(Home { data_dir: &data_dir, drives: &drives }, &dir, json)
            }
            Self::Node(node) => node.run(),
            Self::Confirm(confirm) => confirm.run().await,
        }
    }
}

fn directories(config: &Path) -> anyhow::Result<(PathBuf, Vec<PathBuf>)> {
    let config = Config::load(config)?;
    Ok((config.data_dir, config.drives.into_iter().map(|drive| drive.path).collect()))
}

impl Metadata {
    async fn run(self) -> anyhow::Result<()> {
        let Self { dir, drives: options, config, data_dir, replace, json } = self;
        let (data_dir, drives) =
            data_dir.map_or_else(|| directories(&config), |data_dir| Ok((data_dir, Vec::new())))?;
        let (home, present) = (
            Home { data_dir: &data_dir, drives: &drives },
            if replace { Present::SetAside } else { Present::Refuse },
        );
        let warning = Vec::from_iter(crate::restore::ca_warning(&RealDisk, &data_dir).map(str::to_owned));
        let Some(dir) = dir.clone().filter(|_| !options.from_drives) else {
            return options.run(home, dir.as_deref(), json).await.map(|()| super::print_warnings(&warning));
        };
        let restored =
            restore(&Env::real(), home, &dir, present, MetadataConfig::new(data_dir.clone())).await?;
        super::print_warnings(&warning);
        let Restored { cluster, node, groups, made, aside, is_held, may_have_history } = restored;
        for problem in Manifest::load(&RealDisk, &dir)?.iter().flat_map(Manifest::empty_groups) {
            eprintln!("warning: {problem}; restore another backup if you have one");
        }
        if json {
            return print_json(&json!({
                "cluster": cluster, "node": node.0, "groups": groups, "made_ms": made.0, "set_aside": aside,
                "needs_confirmation": is_held,
            }));
        }
        println!("restored {groups} metadata groups on node {node}, as of {}", utc_minute(made.0));
        if may_have_history {
            println!("any {HISTORY_AFTER_RESTORE}");
        }
        if let Some(aside) = aside {
            println!("the previous metadata was moved to {}", aside.display());
        }
        println!("start this node first; all other nodes then get their metadata from it");
        if is_held {
            println!(
                "nothing is deleted until you run `ashlar restore confirm`; `ashlar status` reports what is readable"
            );
        } else {
            eprintln!(
                "warning: the backup is below feature level 4: garbage collection resumes at once, and moved shards are not searched"
            );
        }
        Ok(())
    }
}

impl Node {
    fn run(self) -> anyhow::Result<()> {
        let (data_dir, drives) = directories(&self.config)?;
        let identity = restore_node(&Env::real(), Home { data_dir: &data_dir, drives: &drives }, &self.dir)?;
        let warning = crate::restore::node_ca_warning(&RealDisk, &data_dir, &self.dir, identity.cluster);
        super::print_warnings(&[warning.to_owned()]);
        if self.json {
            let drives: Vec<u32> = identity.drives.iter().map(|drive| drive.id.0).collect();
            return print_json(
                &json!({ "cluster": identity.cluster.to_string(), "node": identity.node.0, "drives": drives }),
            );
        }
        println!("restored the identity of node {} in {}", identity.node, data_dir.display());
        println!("when it starts, it gets its metadata from the other nodes");
        Ok(())
    }
}

impl Confirm {
    async fn run(self) -> anyhow::Result<()> {
        let request =
            wire::ConfirmRestoreRequest { force: self.force, accept_loss: self.accept_loss.then_some(true) };
        let report = self.admin.change(request).await?;
        if self.admin.json {
            return print_json(&report);
        }
        println!("the restore is confirmed; lifecycle rules, garbage collection and rebalancing resume");
        for bucket in &report.buckets_with_lost_ranges {
            println!("bucket {bucket} has lost ranges of keys, with all their objects; they continue empty");
        }
        if !report.groups_left.is_empty() {
            println!("{} metadata groups were not checked, so more may be lost", report.groups_left.len());
        }
        if report.unreadable_objects > 0 {
            println!(
                "{} objects were unreadable; `ashlar objects --unreadable` lists them",
                report.unreadable_objects
            );
        }
        if report.has_history {
            println!("{HISTORY_AFTER_RESTORE}");
        }
        if report.unreadable_hidden_versions > 0 {
            println!(
                "{} versions in it were unreadable; `ashlar objects --unreadable` lists them",
                report.unreadable_hidden_versions
            );
        }
        if report.later_shards > 0 {
            println!(
                "{} shards ({}) of later writes are kept; `ashlar check --delete-before-restore` on each node deletes them",
                report.later_shards,
                size(report.later_bytes)
            );
        }
        Ok(())
    }
}
