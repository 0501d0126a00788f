//! `ashlar`: the daemon and its command line.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

fn main() -> ExitCode {
    ashlar_node::cli::main()
}
