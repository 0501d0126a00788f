//! `ashlar key`: the keys for server-side encryption.

mod fingerprints;
mod progress;
mod rewrap;
mod rotation;

use super::{Admin, passphrase, print_changed, print_json};
use anyhow::{Context, bail, ensure};
use ashlar_member::store_keys::{self, Former, Saved, TransitKey};
use ashlar_proto::admin as wire;
use ashlar_runtime::{RealDisk, rng::RealRng};
use clap::{Args, Subcommand};
use rewrap::Rewrap;
use rotation::{Erase, Promote};
use serde::Serialize;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

#[derive(Subcommand)]
pub(super) enum Key {
    /// Add an encryption key to a key file, creating the file if needed.
    New(New),
    /// Copy a running node's keys to a backup file, to store outside the cluster.
    Backup(Backup),
    /// Encrypt the key file with a passphrase or with Vault, or change how it is encrypted.
    Seal(Seal),
    /// Unlock a running node's encrypted key file.
    ///
    /// Until it is unlocked, the node cannot serve encrypted objects.
    Unlock(Unlock),
    /// Re-encrypt all object keys with the current keys, so that older keys can be erased.
    ///
    /// Object data is not rewritten. The work continues in the background if the command is interrupted.
    Rewrap(Rewrap),
    /// Start encrypting with the key that `key new` added.
    ///
    /// Running it a second time changes nothing.
    Promote(Promote),
    /// Remove old keys from the key file, after the cluster confirms that nothing needs them.
    Erase(Erase),
    /// List the fingerprints of the keys in a key file, to compare files without revealing keys.
    Fingerprints(fingerprints::List),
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
  ashlar user key add NAME            add an access key to a user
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
    /// Key file, as `key_file` in the node's configuration.
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// Name the key, so that clients can select it with SSE-KMS. The unnamed key is used when a client asks
    /// for encryption without selecting a key.
    #[arg(long)]
    name: Option<String>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Seal {
    /// Key file to encrypt.
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// Protect the passphrase with this key of Vault's transit engine, for example transit/ashlar. Reads
    /// VAULT_ADDR, VAULT_TOKEN, VAULT_CACERT and VAULT_NAMESPACE.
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
    /// Backup file to create. It must not exist yet.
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
            Self::Fingerprints(list) => list.run(),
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
                "{path} has a key{named}. Copy the file to all nodes and set it in their configuration:"
            );
            println!("  key_file = \"{path}\"");
        } else {
            println!("{path} has {keys} keys{named}. The first encrypts, all decrypt.");
            println!(
                "Copy the file to all nodes and restart them. Then run `ashlar key promote` to encrypt \
                 with the new key."
            );
        }
        println!("Then run `ashlar key backup`: without the keys, encrypted objects are lost.");
        Ok(())
    }
}

impl Seal {
    async fn run(self) -> anyhow::Result<()> {
        let Self { file, vault, json } = self;
        let namespace = std::env::var("VAULT_NAMESPACE").unwrap_or_default();
        let vault = vault.map(|path| {
            std::env::var("VAULT_ADDR").map(|url| TransitKey::in_namespace(url, &namespace, &path))
        });
        let vault = vault.transpose().context("set VAULT_ADDR to the address of Vault, https://HOST:8200")?;
        let next = if vault.is_some() {
            "Nodes contact Vault at startup: add `vault = { token_file = \"...\" }` to their configuration."
        } else {
            "Run `ashlar key unlock` on a node after each start: until then it cannot serve encrypted \
             objects."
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
        println!("{} is now encrypted. Copy it to all nodes.", file.display());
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
            println!("The node's keys are unlocked. `ashlar status` lists nodes that are still locked.");
        }
        print_changed(&admin)
    }
}

impl Backup {
    async fn run(self) -> anyhow::Result<()> {
        let Self { file, admin } = self;
        let keys = admin.ask(wire::StoreKeysRequest {}).await?;
        if keys.file.is_empty() {
            bail!("the node has no keys; create one with `ashlar key new`");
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
            "{} differs from the keys that the node loaded, and the backup has the file's keys. Restart \
             the node, remove {} and try again",
            keys.file,
            file.display()
        );
        admin.change(wire::StoreKeysCopiedRequest { mark }).await.context(
            "the backup was written, but the cluster could not record it; `ashlar status` may still \
                 ask for one",
        )?;
        if admin.json {
            return print_json(&wire::StoreKeysReply { copied: true, ..keys });
        }
        println!(
            "Backed up the keys to {}. Store the file outside these machines, where only you can read it.",
            file.display()
        );
        if store_keys::transit_key(&file).is_some() {
            println!(
                "The backup is unreadable without the Vault key. Run `ashlar key seal {}` to protect it \
                 with a passphrase instead.",
                file.display()
            );
        }
        Ok(())
    }
}

fn warn_of(former: Former, file: &Path) {
    if former == Former::StillLinked {
        eprintln!(
            "warning: the previous version of {} was not overwritten because it has another hard link, \
             which still holds its keys",
            file.display()
        );
    }
}
