//! `ashlar`: the daemon and its command line.

use ashlar_node::core_dumps;
use std::process::ExitCode;

/// Payload-sized messages cost the system allocator hundreds of page faults a mebibyte; this one keeps its
/// pages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Before any secret is read. Every command may hold one, if only the access key in its environment.
    if let Err(error) = core_dumps::forbid_unless_enabled() {
        eprintln!("ashlar: {error:#}");
        return ExitCode::FAILURE;
    }
    ashlar_node::cli::main()
}
