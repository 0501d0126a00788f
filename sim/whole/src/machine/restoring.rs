//! The offline commands of a restore, which a machine runs before its node starts.

use super::{DATA, Failure, Machine};
use ashlar_member::{archive::recovery_key::RecoveryKey, backup::copy_file};
use ashlar_node::restore::{
    Home, Present, collect,
    from_drives::{Wanted, prepare},
    restore, restore_node,
};
use ashlar_runtime::Env;
use ashlar_types::Timestamp;
use std::path::{Path, PathBuf};

pub fn recovery_key() -> RecoveryKey {
    RecoveryKey::find_all(&format!("ashlar-recovery-key-1:{}", "E".repeat(43)))
        .next()
        .expect("these are 32 bytes")
}

/// Each has a directory on the disk that all machines share.
pub enum AtBoot {
    /// `ashlar restore metadata --replace`.
    Restore(PathBuf),
    /// The node does not start afterwards.
    Collect(PathBuf),
    /// With `--to`. The directory gets the identity for the other nodes.
    RestoreFromDrives(PathBuf, Option<Timestamp>),
    RestoreNode(PathBuf),
}

impl Machine {
    pub fn at_boot(&self, command: AtBoot) {
        self.state().at_boot = Some(command);
    }

    /// The time that the last restore from the drives has reported.
    pub fn restored_until(&self) -> Option<Timestamp> {
        self.state().restored_until
    }

    /// Returns whether the node starts.
    pub(super) async fn run_offline_command(&self, env: &Env) -> Result<bool, Failure> {
        let (command, drives) = {
            let mut state = self.state();
            (state.at_boot.take(), state.configured.clone())
        };
        let home = Home { data_dir: Path::new(DATA), drives: &drives };
        match command {
            None => {}
            Some(AtBoot::Restore(backup)) => {
                drop(restore(env, home, &backup, Present::SetAside, self.metadata()).await?)
            }
            Some(AtBoot::Collect(dir)) => return Ok(collect(env, home, &dir, &drop).map(|_| false)?),
            Some(AtBoot::RestoreNode(dir)) => drop(restore_node(env, home, &dir)?),
            Some(AtBoot::RestoreFromDrives(dir, to)) => {
                let prepared =
                    prepare(env, home, Wanted { collected: Some(&dir), to, key: Some(recovery_key()) })?;
                let done = prepared.run(home, self.metadata(), &drop).await?;
                if let Some(from) = &done.identity_dir {
                    for name in env.disk.list_dir(from)? {
                        copy_file(&*env.disk, &from.join(&name), &dir, &name)?;
                    }
                }
                self.state().restored_until = Some(done.restored.made);
            }
        }
        Ok(true)
    }
}
