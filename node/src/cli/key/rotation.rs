//! The steps of a key rotation that change the key file: promote and erase.

use super::{progress::Progress, warn_of};
use crate::cli::{Admin, passphrase, print_json, retire};
use anyhow::{Context, bail};
use ashlar_member::store_keys::{Edit, Fingerprint, Plan};
use ashlar_proto::admin as wire;
use ashlar_runtime::{RealDisk, rng::RealRng};
use clap::Args;
use serde::Serialize;
use std::path::{Path, PathBuf};

#[derive(Args)]
struct Chosen {
    /// The key file.
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// Use the keys with this name. Default: the keys without a name.
    #[arg(long)]
    name: Option<String>,
}

#[derive(Args)]
pub(in crate::cli) struct Promote {
    #[command(flatten)]
    keys: Chosen,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(in crate::cli) struct Erase {
    #[command(flatten)]
    keys: Chosen,
    /// Also erase the current key, which makes all objects encrypted under this name unreadable. The cluster is not
    /// checked.
    #[arg(long, requires = "name")]
    all: bool,
    /// Erase without the cluster's proof. Objects that still need one of the keys are lost.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Serialize)]
struct Edited<'a> {
    file: &'a Path,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    keys: usize,
    changed: bool,
    /// Fingerprints.
    encrypting: Option<String>,
    erased: Vec<String>,
}

impl Chosen {
    async fn plan(&mut self, edit: Edit) -> anyhow::Result<Plan> {
        self.file = std::path::absolute(&self.file)?;
        Ok(Plan::new(&self.file, self.name.as_deref(), edit, &*passphrase::keeper_of(&self.file)).await?)
    }

    fn print_json(&self, plan: &Plan) -> anyhow::Result<()> {
        print_json(&Edited {
            file: &self.file,
            name: self.name.as_deref(),
            keys: plan.left.len(),
            changed: plan.is_change(),
            encrypting: plan.left.first().map(ToString::to_string),
            erased: texts(&plan.erased),
        })
    }
}

impl Promote {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { mut keys, json } = self;
        let plan = keys.plan(Edit::Promote).await?;
        warn_of(plan.save(&RealDisk, &RealRng)?, &keys.file);
        if json {
            return keys.print_json(&plan);
        }
        let (file, first) = (keys.file.display(), plan.left.first().context("no key is left")?);
        if plan.is_change() {
            println!("Key {first} is now the one that encrypts.");
            println!("Copy {file} to all nodes and restart them, then run `ashlar key rewrap`.");
        } else {
            println!(
                "Nothing was changed: the newest key of {file}, {first}, is already the one that encrypts."
            );
        }
        Ok(())
    }
}

impl Erase {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { mut keys, all, force, yes, admin } = self;
        let plan = keys.plan(if all { Edit::EraseAll } else { Edit::EraseOld }).await?;
        if !plan.erased.is_empty() {
            let successor = plan.left.first().filter(|_| !force);
            let warning = consequences(&plan, all, force);
            if yes {
                eprintln!("{warning}");
            } else {
                retire::ask(&warning)?;
            }
            if let Some(successor) = successor {
                prove_unused(&admin, &plan.erased, *successor).await.context(
                    "nothing was erased, because the cluster has not shown that the keys are unused (--force erases \
                     without that proof)",
                )?;
            }
        }
        warn_of(plan.save(&RealDisk, &RealRng)?, &keys.file);
        if admin.json {
            return keys.print_json(&plan);
        }
        let file = keys.file.display();
        if plan.is_change() {
            println!(
                "Erased from {file}. Copy it to all nodes and restart them, then run `ashlar key backup`."
            );
            println!("Earlier backups of the keys still have the erased ones.");
        } else {
            println!("Nothing was changed: {file} has no older key to erase.");
        }
        Ok(())
    }
}

/// What the operator has to know before the keys go.
fn consequences(plan: &Plan, all: bool, force: bool) -> String {
    let erased = format!("This erases key {}.", texts(&plan.erased).join(", "));
    if all {
        return format!(
            "{erased} All objects that are encrypted with a key of this name become unreadable, locked ones too, \
             also after a restore of older backups of the metadata."
        );
    }
    let mut text = erased;
    if force {
        text += " The cluster is not asked: objects that still need it become unreadable.";
    }
    if !plan.never_retired.is_empty() {
        text += &format!(
            " The file has no note that `ashlar key promote` replaced key {}: check that it is not the new key.",
            texts(&plan.never_retired).join(", ")
        );
    }
    text + " Backups of the metadata from before `ashlar key rewrap` still need it: keep a copy of the present key \
            file as long as you keep them."
}

/// Stops at the first page that finds a use.
async fn prove_unused(admin: &Admin, keys: &[Fingerprint], successor: Fingerprint) -> anyhow::Result<()> {
    let (mut after, mut looked_at, mut progress) = (String::new(), 0, Progress::new());
    loop {
        let request = wire::KeyUseRequest { keys: texts(keys), successor: successor.to_string(), after };
        let page = admin.ask(request).await?;
        if page.versions + page.uploads > 0 {
            let at_least = if page.next.is_empty() { "" } else { "at least " };
            let example = page.examples.first().map(|name| format!(", such as {}/{}", name.bucket, name.key));
            let uploads_first = if page.uploads > 0 { "complete or abort the uploads, then " } else { "" };
            bail!(
                "{at_least}{} versions and {} open uploads still need them{}: {uploads_first}run `ashlar key rewrap`",
                page.versions,
                page.uploads,
                example.unwrap_or_default()
            );
        }
        looked_at += page.looked_at;
        if page.next.is_empty() {
            eprintln!(
                "All nodes encrypt with key {successor}; none of {looked_at} versions and uploads needs an erased key."
            );
            return Ok(());
        }
        progress.show(looked_at, &page.bucket);
        after = page.next;
    }
}

fn texts(keys: &[Fingerprint]) -> Vec<String> {
    keys.iter().map(ToString::to_string).collect()
}
