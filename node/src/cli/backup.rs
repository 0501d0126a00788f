//! `ashlar backup`.

use super::{
    Admin,
    connection::{Client, is_denied, is_older},
    print_json,
    recovery_key::KeyFile,
    status::size,
};
use anyhow::{Context, bail, ensure};
use ashlar_member::{
    backup::{
        Manifest, Origin, copy_file,
        receive::{Receiver, kept_files},
        verify::verify,
    },
    store_keys,
    text::utc_minute,
};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock, RealDisk};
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
    /// Check that a backup is complete and intact. Needs no cluster, and changes nothing.
    ///
    /// Exit code 0: it is intact. 1: it is damaged, or is no backup.
    Verify(Verify),
    /// Create the recovery key, which lets a restore from the drives bring back secret keys and passwords.
    ///
    /// It replaces the present key. Keep that one until `archive-window` has passed: earlier states need it.
    NewKey(KeyFile),
    /// Confirm that you have kept the recovery key.
    ConfirmKey(KeyFile),
}

#[derive(Args)]
pub(super) struct Metadata {
    /// Backup directory: new, empty, or an earlier backup to update incrementally. It will contain every
    /// secret key of the cluster.
    dir: PathBuf,
    /// Write the directory on the node's machine, as the node's user.
    #[arg(long)]
    on_node: bool,
    /// Also copy this key file into the backup, as `store.keys`. The backup can then decrypt the objects.
    #[arg(long, value_name = "FILE", conflicts_with = "on_node")]
    with_keys: Option<PathBuf>,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Verify {
    /// Backup directory.
    dir: PathBuf,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// The name of the copy of the key file in a backup.
const KEYS: &str = "store.keys";
/// Interval between progress lines.
const PROGRESS: Duration = Duration::from_secs(5);

impl Backup {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Metadata(metadata) => metadata.run().await,
            Self::Verify(verify) => verify.run(),
            Self::NewKey(file) => file.create().await,
            Self::ConfirmKey(file) => file.confirm().await,
        }
    }
}

impl Verify {
    fn run(self) -> anyhow::Result<()> {
        let (clock, mut shown) = (RealClock::new(), Duration::ZERO);
        let began = clock.monotonic();
        let (manifest, problems) = verify(&RealDisk, &self.dir, |done, total| {
            if clock.monotonic() >= began + shown + PROGRESS {
                eprintln!("checked {} of {}", size(done), size(total));
                shown = clock.monotonic().saturating_sub(began);
            }
        })?;
        let (groups, bytes) =
            (manifest.groups.len(), manifest.groups.iter().map(|group| group.bytes).sum::<u64>());
        if self.json {
            print_json(&json!({
                "intact": problems.is_empty(), "problems": problems, "cluster": manifest.cluster, "node": manifest.node,
                "made_ms": manifest.made_ms, "groups": groups, "bytes": bytes,
            }))?;
        }
        if !problems.is_empty() {
            bail!(
                "{} is damaged and cannot be restored as it is:\n  {}",
                self.dir.display(),
                problems.join("\n  ")
            );
        }
        if !self.json {
            let made = utc_minute(manifest.made_ms);
            println!(
                "the backup is intact: {groups} metadata groups, {}, of cluster {}, as of {made}",
                size(bytes),
                manifest.cluster
            );
        }
        Ok(())
    }
}

impl Metadata {
    async fn run(self) -> anyhow::Result<()> {
        let Self { dir, on_node, with_keys, admin } = self;
        with_keys.as_deref().map(store_keys::read).transpose()?;
        let dir =
            std::path::absolute(&dir).with_context(|| format!("{} is not a valid path", dir.display()))?;
        let mut client = admin.open_to_change().await?;
        let received = if on_node { None } else { receive(&mut client, &dir).await? };
        if let Some(keys) = &with_keys {
            ensure!(received.is_some(), "--with-keys needs a backup that is written on this machine");
            copy_file(&RealDisk, keys, &dir, KEYS)?;
        }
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
    let kept = kept_files(&RealDisk, dir)?;
    for group in Manifest::load(&RealDisk, dir)?.iter().flat_map(|earlier| &earlier.groups) {
        if !kept.contains(&group.file) {
            eprintln!("warning: {} of the earlier backup is missing or damaged; replacing it", group.file);
        }
    }
    let begin = wire::ReceiveBackupRequest { kept, ..Default::default() };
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
