//! Forbids core dumps, which would contain store keys, passphrases and access keys.
//!
//! `RLIMIT_CORE` is not enough: the kernel ignores it where `core_pattern` is a pipe, as with
//! systemd-coredump and apport (core(5)). A process that is not dumpable is never dumped. As a side effect,
//! only root may attach a debugger to it or open the private files of its `/proc/PID`, such as `io`. That
//! holds for the process itself, too.

use anyhow::{Context, bail};
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use std::env;

const VARIABLE: &str = "ASHLAR_CORE_DUMPS";

/// The limits of the process stay as they are, so an operator who enables dumps sets `RLIMIT_CORE` as usual.
pub(crate) fn forbid_unless_enabled() -> anyhow::Result<()> {
    match env::var_os(VARIABLE).unwrap_or_default().to_str() {
        Some("1") => Ok(()),
        Some("" | "0") => {
            crate::metrics::process::open_io_counters();
            set_dumpable_behavior(DumpableBehavior::NotDumpable)
                .with_context(|| format!("cannot forbid core dumps; {VARIABLE}=1 runs with them allowed"))
        }
        _ => bail!("{VARIABLE} must be 1 to allow core dumps, or 0 to forbid them"),
    }
}
