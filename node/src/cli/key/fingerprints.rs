//! `ashlar key fingerprints`.

use crate::cli::print_json;
use anyhow::Context;
use ashlar_member::store_keys;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub(in crate::cli) struct List {
    /// Key file. A sealed one needs no passphrase.
    #[arg(default_value = "/etc/ashlar/keys")]
    file: PathBuf,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

impl List {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let keys = store_keys::fingerprints(&self.file)?.with_context(|| {
            format!(
                "{} is sealed without fingerprints: run `ashlar key seal` on it again",
                self.file.display()
            )
        })?;
        if self.json {
            let [all, encrypting] = [keys.all, keys.encrypting]
                .map(|keys| keys.iter().map(ToString::to_string).collect::<Vec<_>>());
            return print_json(&serde_json::json!({ "all": all, "encrypting": encrypting }));
        }
        for key in &keys.all {
            println!("{key}  {}", if keys.encrypting.contains(key) { "encrypts" } else { "only decrypts" });
        }
        Ok(())
    }
}
