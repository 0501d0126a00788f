//! `ashlar backup metadata` and `ashlar restore metadata`.

use super::{
    Admin,
    connection::{Client, is_denied, is_older},
    print_json,
    status::size,
};
use crate::restore::{Present, Restored, restore};
use anyhow::Context;
use ashlar_member::{
    backup::{
        Origin,
        receive::{Receiver, kept_files},
    },
    config::Config,
};
use ashlar_metadata::MetadataConfig;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, Env, RealClock, RealDisk};
use ashlar_types::Timestamp;
use clap::{Args, Subcommand};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Subcommand)]
pub(super) enum Backup {
    /// Back up the metadata of the running cluster to a local directory.
    Metadata(Metadata),
}

#[derive(Args)]
pub(super) struct Metadata {
    /// Backup directory: new, empty, or an earlier backup to update incrementally. It will contain every
    /// secret key of the cluster.
    dir: PathBuf,
    /// Write the directory on the node's machine, as the node's user.
    #[arg(long)]
    on_node: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Subcommand)]
pub(super) enum Restore {
    /// Restore a stopped node's metadata from a backup.
    ///
    /// The directory `metadata-copy` on one of the node's drives can serve as the backup. The cluster
    /// restarts from this node alone, and the other nodes get their metadata from it.
    Metadata(Put),
}

#[derive(Args)]
pub(super) struct Put {
    /// Backup directory.
    dir: PathBuf,
    /// Read the node's data directory from this configuration.
    #[arg(long, value_name = "FILE", default_value = "/etc/ashlar/node.toml", conflicts_with = "data_dir")]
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

/// Interval between progress lines.
const PROGRESS: Duration = Duration::from_secs(5);

impl Backup {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self::Metadata(Metadata { dir, on_node, admin }) = self;
        let dir =
            std::path::absolute(&dir).with_context(|| format!("{} is not a valid path", dir.display()))?;
        let mut client = admin.open_to_change().await?;
        let received = if on_node { None } else { receive(&mut client, &dir).await? };
        let place = if received.is_some() { "" } else { " on the node" };
        let reply = match received {
            Some(reply) => reply,
            None => {
                let dir = dir.to_str().with_context(|| format!("{} is not UTF-8", dir.display()))?;
                client.call(wire::BackupMetadataRequest { dir: dir.to_owned() }).await?
            }
        };
        if admin.json {
            return print_json(&reply);
        }
        println!(
            "backed up {} metadata groups to {}{place}: {} in total, {} copied in this run",
            reply.groups,
            dir.display(),
            size(reply.bytes),
            size(reply.copied_bytes)
        );
        Ok(())
    }
}

/// `None` if the node does not send backups to this caller.
async fn receive(client: &mut Client, dir: &Path) -> anyhow::Result<Option<wire::BackupMetadataReply>> {
    let begin = wire::ReceiveBackupRequest { kept: kept_files(&RealDisk, dir)?, ..Default::default() };
    let first = match client.call(begin).await {
        Err(error) if is_older(&error) || is_denied(&error) => {
            eprintln!(
                "warning: only newer builds send backups, and only to root; asking the node to write {} \
                 on its own machine instead",
                dir.display()
            );
            return Ok(None);
        }
        first => first?,
    };
    let wire::ReceiveBackupReply { session, cluster, node, made_ms, build, .. } = first;
    let mut receiver =
        Receiver::new(&RealDisk, dir, Origin { cluster, node, at: Timestamp(made_ms), build })?;
    let clock = RealClock::new();
    let (mut bytes, mut shown) = (0, clock.monotonic());
    loop {
        let piece = client
            .call(wire::ReceiveBackupRequest { session: session.clone(), ..Default::default() })
            .await?;
        if piece.done {
            break;
        }
        if !piece.file.is_empty() {
            bytes += receiver.write(&piece)?;
        }
        if clock.monotonic().saturating_sub(shown) >= PROGRESS {
            eprintln!("received {}", size(bytes));
            shown = clock.monotonic();
        }
    }
    let made = receiver.finish()?;
    let stored = wire::ReceiveBackupRequest { stored_ms: Some(made_ms), ..Default::default() };
    if let Err(error) = client.call(stored).await {
        eprintln!(
            "warning: the backup is complete, but the cluster could not record it for `backup-grace`: \
             {error:#}"
        );
    }
    Ok(Some(made.into()))
}

impl Restore {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self::Metadata(Put { dir, config, data_dir, replace, json }) = self;
        let data_dir = match data_dir {
            Some(data_dir) => data_dir,
            None => Config::load(&config)?.data_dir,
        };
        let present = if replace { Present::SetAside } else { Present::Refuse };
        let restored =
            restore(&Env::real(), &data_dir, &dir, present, MetadataConfig::new(data_dir.clone())).await?;
        let Restored { cluster, node, groups, made, aside } = restored;
        if json {
            return print_json(&json!({
                "cluster": cluster, "node": node.0, "groups": groups, "made_ms": made.0, "set_aside": aside,
            }));
        }
        println!(
            "restored {groups} metadata groups on node {node}, as of {}",
            ashlar_member::tls::Outlook::day(made.0)
        );
        if let Some(aside) = aside {
            println!("the previous metadata was moved to {}", aside.display());
        }
        println!("start this node first; all other nodes then get their metadata from it");
        Ok(())
    }
}
