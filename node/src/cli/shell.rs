//! `ashlar completions` and `ashlar man`: shell completions and manual pages.

use super::{Cli, output::print_bytes};
use anyhow::Context;
use clap::{Args, CommandFactory};
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct Completions {
    /// Shell to print the script for.
    shell: clap_complete::Shell,
}

impl Completions {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut Cli::command(), "ashlar", &mut script);
        print_bytes(&script);
        Ok(())
    }
}

#[derive(Args)]
pub(super) struct Man {
    /// Directory that receives one page per command.
    dir: PathBuf,
}

impl Man {
    pub(super) fn run(self) -> anyhow::Result<()> {
        clap_mangen::generate_to(Cli::command(), &self.dir).with_context(|| {
            format!("cannot write to {}; it must be an existing directory", self.dir.display())
        })
    }
}
