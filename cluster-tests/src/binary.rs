//! The `ashlar` binary under test: built once per test process, or named by `ASHLAR_BIN`.

use anyhow::{Context, Result, anyhow, bail, ensure};
use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

/// Path of the binary. The first caller builds it, which blocks: nothing else of a story runs by then.
pub fn ashlar() -> Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    match BINARY.get_or_init(|| find_or_build().map_err(|error| format!("{error:#}"))) {
        Ok(path) => Ok(path),
        Err(error) => Err(anyhow!("no ashlar binary to test: {error}")),
    }
}

fn find_or_build() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("ASHLAR_BIN") {
        let path = PathBuf::from(path);
        ensure!(path.is_file(), "ASHLAR_BIN names {}, which is no file", path.display());
        return Ok(path.canonicalize()?);
    }
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    // Cargo sets these for a test. The build script of `ring` watches them, so with them it and all that depends on it
    // would be built again, and once more by the next `cargo test`.
    for (name, _) in std::env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_"))
        {
            command.env_remove(name);
        }
    }
    // Cargo itself says where the executable is, whatever the target directory and profile are. With the workspace and one
    // of its tests named, its crates get the features that `cargo test --workspace` has built them with already.
    let output = command
        .args(["build", "--workspace", "--bin", "ashlar", "--test", "stories"])
        .args(["--message-format", "json-render-diagnostics"])
        .output()
        .context("cannot run cargo")?;
    if !output.status.success() {
        bail!("cargo build failed:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .filter(|message| message["target"]["name"] == "ashlar")
        .find_map(|message| Some(PathBuf::from(message["executable"].as_str()?)))
        .context("cargo built no executable named ashlar")
}
