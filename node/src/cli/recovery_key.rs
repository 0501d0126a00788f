//! `ashlar backup new-key` and `ashlar backup confirm-key`.

use super::{Admin, print_json, restore_drives::read_key};
use anyhow::Context;
use ashlar_member::archive::recovery_key::{RecoveryKey, show_public};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Disk, OpenMode, RealDisk, RealRng};
use clap::Args;
use serde_json::json;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct KeyFile {
    /// The file with the recovery key.
    file: PathBuf,
    #[command(flatten)]
    admin: Admin,
}

impl KeyFile {
    pub(super) async fn create(self) -> anyhow::Result<()> {
        let (key, path, mut client) =
            (RecoveryKey::generate(&RealRng), self.file.display(), self.admin.open_to_change().await?);
        let cannot = || format!("cannot create {path}; an existing file is never replaced");
        let file = RealDisk.open(&self.file, OpenMode::CreateNew).with_context(cannot)?;
        file.write_parts_at(&[key.to_text().as_bytes(), b"\n"], 0)
            .and_then(|()| file.sync_data())
            .with_context(cannot)?;
        let public_key = show_public(&key.public());
        let request = wire::SetRecoveryKeyRequest { public_key: public_key.clone(), confirm: false };
        client
            .call(request)
            .await
            .with_context(|| format!("{path} was written, but the cluster may not use it"))?;
        if self.admin.json {
            return print_json(&json!({ "file": self.file, "public_key": public_key }));
        }
        println!("the recovery key is in {path}; the cluster has only its public half");
        println!(
            "keep it off the nodes, and run `ashlar backup confirm-key FILE` with the copy that you keep"
        );
        Ok(())
    }

    pub(super) async fn confirm(self) -> anyhow::Result<()> {
        let public_key = show_public(&read_key(&self.file)?.public());
        self.admin
            .change(wire::SetRecoveryKeyRequest { public_key: public_key.clone(), confirm: true })
            .await?;
        if self.admin.json {
            return print_json(&json!({ "file": self.file, "public_key": public_key }));
        }
        println!("the recovery key is confirmed: with it, a restore from the drives brings back all secrets");
        Ok(())
    }
}
