//! `ashlar key`: keys with which the store encrypts objects.

mod rotation;

use super::{Admin, passphrase, print_changed, print_json};
use anyhow::{Context, bail, ensure};
use ashlar_member::store_keys::{self, Former, Saved, TransitKey};
use ashlar_proto::admin as wire;
use ashlar_runtime::{RealDisk, rng::RealRng};
use clap::{Args, Subcommand};
use rotation::{Erase, Promote, Rewrap};
use serde::Serialize;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

#[derive(Subcommand)]
pub(super) enum Key {
    /// Add a key to the file that `key_file` names, or make the file.
    New(New),
    /// Copy the keys of a running node to a file, to be kept apart from the cluster.
    Backup(Backup),
    /// Encrypt the key file with a passphrase or by Vault, or otherwise than before.
    Seal(Seal),
    /// Give a node that has started the keys of its file, which lies encrypted. Until then it serves no encrypted objects.
    Unlock(Unlock),
    /// Encrypt the keys of all objects with the newest keys of the store, so that older ones are needed no more. Objects stay as they are.
    Rewrap(Rewrap),
    /// Make the key that `key new` has added the one that encrypts. A second run changes nothing.
    Promote(Promote),
    /// Take the keys that encrypt no more out of the file, once the cluster has shown that nothing needs them.
    Erase(Erase),
    /// Explain that S3 access keys are managed by `ashlar user`.
    #[command(
        hide = true,
        disable_help_flag = true,
        aliases = ["add", "list", "ls", "info", "show", "delete", "remove", "rm"]
    )]
    Create(Misdirected),
}

const ACCESS_KEYS: &str = "\
`ashlar key` manages encryption keys. S3 access keys are under `ashlar user`:
  ashlar user create NAME             create a user with an access key
  ashlar user key add --user NAME     add an access key to a user
  ashlar user list                    list users and their access keys
  ashlar user key delete ACCESS_KEY   delete an access key
To create an encryption key, run `ashlar key new`.";

#[derive(Args)]
pub(super) struct Misdirected {
    /// Ignored.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

#[derive(Args)]
pub(super) struct New {
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// By which clients can choose it: SSE-KMS. Without a name it is for all who ask for encryption and choose none.
    #[arg(long)]
    name: Option<String>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Seal {
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// Have this key of Vault's transit engine keep the passphrase, for example transit/ashlar. Reads VAULT_ADDR, VAULT_TOKEN and
    /// VAULT_CACERT.
    #[arg(long, value_name = "MOUNT/KEY")]
    vault: Option<String>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Unlock {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Backup {
    /// Must not be there yet.
    file: PathBuf,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Serialize)]
struct Added {
    file: PathBuf,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    keys: usize,
}

impl Key {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::New(new) => new.run().await,
            Self::Backup(backup) => backup.run().await,
            Self::Seal(seal) => seal.run().await,
            Self::Unlock(unlock) => unlock.run().await,
            Self::Promote(promote) => promote.run().await,
            Self::Erase(erase) => erase.run().await,
            Self::Rewrap(rewrap) => rewrap.run().await,
            Self::Create(Misdirected { arguments: _ignored }) => bail!(ACCESS_KEYS),
        }
    }
}

impl New {
    async fn run(self) -> anyhow::Result<()> {
        let Self { file, name, json } = self;
        let file = std::path::absolute(file)?;
        let Saved { keys, former } =
            store_keys::add(&RealDisk, &RealRng, &file, name.as_deref(), &*passphrase::keeper_of(&file))
                .await?;
        warn_of(former, &file);
        if json {
            return print_json(&Added { file, name, keys });
        }
        let path = file.display();
        let named = name.as_ref().map_or_else(String::new, |name| format!(" named {name}"));
        if keys == 1 {
            println!(
                "{path} has a key{named}. Copy the file to all nodes and name it in their configuration:"
            );
            println!("  key_file = \"{path}\"");
        } else {
            println!("{path} has {keys} keys{named}. The first encrypts, all decrypt.");
            println!(
                "Copy the file to all nodes and restart them, before `ashlar key promote` makes the new one the first."
            );
        }
        println!("Then run `ashlar key backup`: without the keys, encrypted objects are lost.");
        Ok(())
    }
}

impl Seal {
    async fn run(self) -> anyhow::Result<()> {
        let Self { file, vault, json } = self;
        let vault = vault.map(|path| std::env::var("VAULT_ADDR").map(|url| TransitKey { url, path }));
        let vault = vault.transpose().context("set VAULT_ADDR to the address of Vault, https://HOST:8200")?;
        let next = if vault.is_some() {
            "Nodes ask Vault when they start: give them `vault = { token_file = \"...\" }` in their configuration."
        } else {
            "After each start of a node run `ashlar key unlock` there: it serves no encrypted objects before."
        };
        let file = std::path::absolute(file)?;
        let Saved { keys, former } = store_keys::seal(
            &RealDisk,
            &RealRng,
            &file,
            &*passphrase::keeper_of(&file),
            &*passphrase::keeper(vault),
        )
        .await?;
        warn_of(former, &file);
        if json {
            return print_json(&Added { file, name: None, keys });
        }
        println!("{} lies encrypted now. Copy it to all nodes.", file.display());
        println!("{next}");
        Ok(())
    }
}

impl Unlock {
    async fn run(self) -> anyhow::Result<()> {
        let Self { admin } = self;
        let passphrase = std::mem::take(&mut *passphrase::known()?);
        admin.change(wire::UnlockKeysRequest { passphrase }).await?;
        if !admin.json {
            println!("The node has its keys. `ashlar status` names others whose keys are locked.");
        }
        print_changed(&admin)
    }
}

impl Backup {
    async fn run(self) -> anyhow::Result<()> {
        let Self { file, admin } = self;
        let keys = admin.ask(wire::StoreKeysRequest {}).await?;
        if keys.file.is_empty() {
            bail!("the node has no keys; `ashlar key new` makes one");
        }
        ensure!(!keys.mark.is_empty(), "the node's keys are locked: run `ashlar key unlock` first");
        let mark = store_keys::copy(
            &RealDisk,
            keys.file.as_ref(),
            &file,
            &*passphrase::keeper_of(keys.file.as_ref()),
        )
        .await?;
        ensure!(
            mark == keys.mark,
            "{} has other keys than the node has read; the copy has those of the file. Restart the node, then remove {} and try \
             again",
            keys.file,
            file.display()
        );
        admin
            .change(wire::StoreKeysCopiedRequest { mark })
            .await
            .context("the copy was made, but not noted")?;
        if admin.json {
            return print_json(&wire::StoreKeysReply { copied: true, ..keys });
        }
        println!(
            "{} has the keys. Keep it apart from these machines, where only you can read it.",
            file.display()
        );
        if store_keys::transit_key(&file).is_some() {
            println!(
                "It is lost with Vault's key: `ashlar key seal {}` gives it a passphrase instead.",
                file.display()
            );
        }
        Ok(())
    }
}

fn warn_of(former: Former, file: &Path) {
    if former == Former::StillLinked {
        eprintln!(
            "warning: the former {} was not overwritten, because it has another hard link, which still has its keys",
            file.display()
        );
    }
}
