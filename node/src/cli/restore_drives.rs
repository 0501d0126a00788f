//! `ashlar restore collect` and `ashlar restore metadata --from-drives`.

use super::{print_json, retire::ask, status::size};
use crate::restore::{
    Home, collect,
    from_drives::{FromDrives, Wanted, prepare, span},
};
use anyhow::{Context, ensure};
use ashlar_member::{archive::recovery_key::RecoveryKey, cluster::hold::HISTORY_AFTER_RESTORE, text_file};
use ashlar_metadata::MetadataConfig;
use ashlar_runtime::Env;
use ashlar_types::Timestamp;
use clap::Args;
use serde_json::json;
use std::path::{Path, PathBuf};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

#[derive(Args)]
pub(super) struct Options {
    /// Restore from the metadata archive on the drives. DIR then has the other nodes' files of `ashlar restore collect`.
    #[arg(long, conflicts_with = "data_dir")]
    pub(super) from_drives: bool,
    /// Restore the last state before this time, such as 2027-01-31T14:05:00Z, instead of the newest.
    #[arg(long, value_name = "TIME", requires = "from_drives", value_parser = parse_time)]
    to: Option<Timestamp>,
    /// The file of `ashlar backup new-key`. Without it, all secret keys and passwords must be issued again.
    #[arg(long, value_name = "FILE", requires = "from_drives")]
    recovery_key: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(long, requires = "from_drives")]
    yes: bool,
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    let text = text.trim().to_ascii_uppercase();
    let text = text.replace(" UTC", "Z").replacen(' ', "T", 1).replace(' ', "");
    let time = OffsetDateTime::parse(&text, &Rfc3339).ok();
    let millis = time.and_then(|time| u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok());
    millis.map(Timestamp).ok_or_else(|| {
        "give a date, a time with seconds and a time zone, such as 2027-01-31T14:05:00Z or 2027-01-31T15:05:00+01:00".into()
    })
}

pub(super) fn read_key(path: &Path) -> anyhow::Result<RecoveryKey> {
    let text = text_file::read_secret(path).with_context(|| format!("cannot read {}", path.display()))?;
    let (mut keys, path) = (RecoveryKey::find_all(&text), path.display());
    let key = keys
        .next()
        .with_context(|| format!("{path} has no whole recovery key, as `ashlar backup new-key` writes it"))?;
    ensure!(
        keys.all(|other| other.public() == key.public()),
        "{path} has several recovery keys; name a file with only one of them"
    );
    Ok(key)
}

pub(super) fn run_collect(home: Home<'_>, dir: &Path, json: bool) -> anyhow::Result<()> {
    let collected = collect(&Env::real(), home, dir, &|line| eprintln!("{line}"))?;
    collected.problems.iter().for_each(|problem| eprintln!("warning: {problem}"));
    if json {
        return print_json(&collected);
    }
    let (shards, drives) = (collected.shards, collected.drives);
    println!(
        "collected {shards} shards ({}) of the metadata archive from {drives} drives",
        size(collected.bytes)
    );
    println!("copy {} to the node on which you run `ashlar restore metadata --from-drives`", dir.display());
    Ok(())
}

impl Options {
    pub(super) async fn run(
        self,
        home: Home<'_>,
        collected: Option<&Path>,
        json: bool,
    ) -> anyhow::Result<()> {
        let env = Env::real();
        ensure!(
            self.to.is_none_or(|to| to <= env.clock.wall()),
            "--to is in the future; leave it out for the newest state"
        );
        let key = self.recovery_key.as_deref().map(read_key).transpose()?;
        let prepared = prepare(&env, home, Wanted { collected, to: self.to, key })?;
        let doubts = Vec::from_iter(prepared.survivors().into_iter().chain(prepared.doubts()));
        if !self.yes && !doubts.is_empty() {
            ask(&doubts.join("\n"))?;
        }
        let hosting = MetadataConfig::new(home.data_dir.to_owned());
        let done = prepared.run(home, hosting, &|line| eprintln!("{line}")).await?;
        done.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        if json { print_json(&to_json(&done)) } else { print(&done) }
    }
}

fn to_json(
    FromDrives { restored, time, identity_dir, root_key, histories, warnings }: &FromDrives,
) -> serde_json::Value {
    let histories = histories.iter().map(|(first, last)| json!({ "first_ms": first.0, "last_ms": last.0 }));
    json!({
        "cluster": restored.cluster, "node": restored.node.0, "groups": restored.groups, "made_ms": restored.made.0,
        "set_aside": restored.aside, "needs_confirmation": restored.is_held, "newest_change_ms": time.0,
        "identity_dir": identity_dir, "histories": Vec::from_iter(histories), "warnings": warnings,
        "access_key": root_key.as_ref().map(|key| &key.id), "secret_key": root_key.as_ref().map(|key| &key.secret),
    })
}

fn print(FromDrives { restored, identity_dir, root_key, histories, .. }: &FromDrives) -> anyhow::Result<()> {
    println!("restored {} metadata groups on node {} from the drives", restored.groups, restored.node);
    println!("all changes that were acknowledged before {} are back", restored.made.rfc3339());
    println!("objects that were deleted later may be unreadable; `ashlar status` will count them");
    println!("any {HISTORY_AFTER_RESTORE}");
    println!(
        "--to can choose a state from {}",
        Vec::from_iter(histories.iter().copied().map(span)).join(", or ")
    );
    if let Some(aside) = &restored.aside {
        println!("the previous metadata was moved to {}", aside.display());
    }
    if let Some(key) = root_key {
        println!(
            "secrets were not restored: issue all secret keys, MFA devices and passwords again. Root has a new key:"
        );
        println!("  access key: {}\n  secret key: {}", key.id, key.secret);
    }
    if let Some(dir) = identity_dir.as_deref().map(Path::display) {
        println!("copy {dir} to each other node, and run `ashlar restore node` with that copy");
        println!("then delete it everywhere, also here: it has the key of the CA");
    }
    println!("start this node first; nothing is deleted until you run `ashlar restore confirm`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_zone() {
        for text in ["2027-01-31T14:05:00Z", " 2027-01-31 14:05:00 utc", "2027-01-31 15:05:00 +01:00"] {
            assert_eq!(
                parse_time(text).map(Timestamp::rfc3339).as_deref(),
                Ok("2027-01-31T14:05:00Z"),
                "{text}"
            );
        }
        assert!(parse_time("2027-01-31T14:05:00").is_err());
    }
}
