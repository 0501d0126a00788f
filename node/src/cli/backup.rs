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
    /// Copy the metadata of the whole cluster to a directory of this machine, while the cluster runs.
    Metadata(Metadata),
}

#[derive(Args)]
pub(super) struct Metadata {
    /// An empty directory, one that is not there yet, or that of an earlier backup: then only what has changed is copied.
    /// It holds every secret key of the cluster.
    dir: PathBuf,
    /// Have the node write the directory on its own machine, as its own user.
    #[arg(long)]
    on_node: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Subcommand)]
pub(super) enum Restore {
    /// Make the metadata of a node from a backup, or from the copy `metadata-copy` on one of its drives. The node must be
    /// stopped. The cluster goes on from this node alone; other nodes get their metadata from it.
    Metadata(Put),
}

#[derive(Args)]
pub(super) struct Put {
    /// Where the backup is.
    dir: PathBuf,
    /// The node's configuration.
    #[arg(long, value_name = "FILE", default_value = "/etc/ashlar/node.toml", conflicts_with = "data_dir")]
    config: PathBuf,
    /// The node's data directory, where there is no configuration.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Set metadata aside that is there.
    #[arg(long)]
    replace: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// Between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(5);

impl Backup {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self::Metadata(Metadata { dir, on_node, admin }) = self;
        let dir = std::path::absolute(&dir).with_context(|| format!("{} is no path", dir.display()))?;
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
            "{} metadata groups are in {}{place}: {}, of which {} were copied now",
            reply.groups,
            dir.display(),
            size(reply.bytes),
            size(reply.copied_bytes)
        );
        Ok(())
    }
}

/// `None`: the node does not send backups to this caller.
async fn receive(client: &mut Client, dir: &Path) -> anyhow::Result<Option<wire::BackupMetadataReply>> {
    let begin = wire::ReceiveBackupRequest { kept: kept_files(&RealDisk, dir)?, ..Default::default() };
    let first = match client.call(begin).await {
        Err(error) if is_older(&error) || is_denied(&error) => {
            eprintln!(
                "warning: the node sends backups only to root, and only in newer builds; asking it to write {} on its \
                 own machine",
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
        eprintln!("warning: the backup is complete, but `backup-grace` does not count from it: {error:#}");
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
        let restored = restore(&Env::real(), &data_dir, &dir, present).await?;
        let Restored { cluster, node, groups, made, aside } = restored;
        if json {
            return print_json(&json!({
                "cluster": cluster, "node": node.0, "groups": groups, "made_ms": made.0, "set_aside": aside,
            }));
        }
        println!(
            "node {node} has the metadata of {groups} groups again, as of {}",
            ashlar_member::tls::Outlook::day(made.0)
        );
        if let Some(aside) = aside {
            println!("what was there is in {}", aside.display());
        }
        println!("start it first; every other node of the cluster then gets its metadata from it");
        Ok(())
    }
}
