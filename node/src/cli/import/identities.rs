//! `ashlar import identities`.

use crate::cli::{Admin, print_json};
use anyhow::{Context, anyhow, ensure};
use ashlar_catalog::command::TEXT_LEN_MAX;
use ashlar_member::text_file;
use ashlar_proto::admin as wire;
use ashlar_s3api::json_text;
use clap::Args;
use serde_json::{Map, Value};
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

const FILES: [&str; 7] =
    ["policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings", "stsuser_mappings"];

#[derive(Args)]
pub(super) struct Identities {
    /// The zip file of `mc admin cluster iam export`, or the folder that it was unpacked into.
    file: PathBuf,
    /// MinIO's root user. Its service accounts then get a parent that has the policy readwrite.
    #[arg(long, value_name = "NAME")]
    root_user: Option<String>,
    /// Disable the imported users and keys that MinIO has since deleted, disabled or given another secret.
    #[arg(long)]
    disable_revoked: bool,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: Admin,
}

fn parse(name: &str, file: impl Read) -> anyhow::Result<Value> {
    let mut bytes = Vec::new();
    file.take(TEXT_LEN_MAX as u64 + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {name}.json"))?;
    ensure!(bytes.len() <= TEXT_LEN_MAX, "{name}.json has over {} MiB", TEXT_LEN_MAX >> 20);
    let text = text_file::decode(&bytes).with_context(|| format!("{name}.json is no text"))?;
    serde_json::from_str(&text)
        .map_err(|error| anyhow!("{name}.json is no valid JSON: {}", json_text::cause(&text, &error)))
}

/// The files of the export by name.
fn read(path: &Path) -> anyhow::Result<Map<String, Value>> {
    let mut files = Map::new();
    if path.is_dir() {
        let folder =
            Some(path.join("iam-assets")).filter(|folder| folder.is_dir()).unwrap_or_else(|| path.to_owned());
        for (name, file) in FILES
            .map(|name| (name, folder.join(format!("{name}.json"))))
            .into_iter()
            .filter(|(_, file)| file.exists())
        {
            files.insert(name.to_owned(), parse(name, File::open(file)?)?);
        }
        return Ok(files);
    }
    let mut zip = zip::ZipArchive::new(File::open(path)?)
        .context("it is not the zip file of `mc admin cluster iam export`")?;
    for index in 0..zip.len() {
        let file = zip.by_index(index)?;
        let stem = file
            .name_raw()
            .rsplit(|byte| b"/\\".contains(byte))
            .next()
            .and_then(|name| name.strip_suffix(b".json"));
        if let Some(name) = FILES.into_iter().find(|name| stem == Some(name.as_bytes())) {
            ensure!(files.insert(name.to_owned(), parse(name, file)?).is_none(), "it has {name}.json twice");
        }
    }
    Ok(files)
}

impl Identities {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { file, root_user, disable_revoked, dry_run, admin } = self;
        let files = read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let request = wire::ImportIdentitiesRequest {
            document: Value::Object(files).to_string(),
            root_user: root_user.unwrap_or_default(),
            dry_run,
            disable_revoked,
        };
        let reply = if dry_run { admin.ask(request).await? } else { admin.change(request).await? };
        ensure!(!reply.identities.is_empty(), "the export is empty");
        let with = |outcome: &'static str| {
            reply.identities.iter().filter(move |identity| identity.outcome == outcome)
        };
        if admin.json {
            print_json(&reply)?;
        } else {
            for identity in [
                "unchanged",
                "created",
                "left-out",
                "only-here",
                "locked-out",
                "disabled",
                "failed",
                "revoked",
            ]
            .into_iter()
            .flat_map(with)
            {
                println!("{:<10} {} {}", identity.outcome, identity.kind, identity.name);
                identity.notes.iter().for_each(|note| println!("             {}", note));
            }
            if dry_run {
                println!("This was a dry run: nothing was changed.");
            }
        }
        let revoked = with("revoked").count();
        ensure!(
            revoked == 0,
            "revoked at MinIO and still valid here: {revoked}; run again with --disable-revoked"
        );
        let (failed, disabled) = (with("failed").count(), with("disabled").count());
        ensure!(
            failed + disabled == 0,
            "not everything can be imported: {failed} failed, {disabled} disabled because of a policy"
        );
        if with("created").chain(with("locked-out")).next().is_none() {
            eprintln!("nothing changed: everything is imported already");
        }
        Ok(())
    }
}
