//! `ashlar version`: which build this program is. `packaging/build` derives the package version from it.

use super::print_json;
use ashlar_types::FEATURE_LEVEL;
use clap::Args;
use serde::Serialize;

#[derive(Args)]
pub(super) struct Version {
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Build {
    /// As `--version` and `ashlar upgrade status` show it.
    build: &'static str,
    version: &'static str,
    /// `None` for a debug build, and for one from sources without git.
    commit: Option<&'static str>,
    /// When the commit was made, in seconds since 1970.
    commit_seconds: Option<u64>,
    /// The highest feature level of a cluster that this build can run in.
    feature_level: u32,
}

impl Version {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let build = Build {
            build: env!("ASHLAR_VERSION"),
            version: env!("CARGO_PKG_VERSION"),
            commit: option_env!("ASHLAR_COMMIT"),
            commit_seconds: option_env!("ASHLAR_COMMIT_SECONDS").map(str::parse).transpose()?,
            feature_level: FEATURE_LEVEL,
        };
        if self.json {
            return print_json(&build);
        }
        println!("ashlar {}", build.build);
        println!("supports feature levels up to {}", build.feature_level);
        Ok(())
    }
}
