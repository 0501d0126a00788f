//! What a write costs the processor in a whole server, against one that hashes each body alone.
//!
//! `cargo bench -p ashlar --bench ratios`; `-- rebuild` for [`rebuild`] alone. One line a row, `ratio NAME VALUE goal <=X met` (or `missed`), the median
//! over rounds of both servers in turn; `#` begins what is said besides. The servers are processes of their own with six
//! drives in memory (`/dev/shm`): what a device and its flushes cost is measured in `storage`.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the rows are what this program is for")]

mod clients;
mod rebuild;
mod server;

use anyhow::Result;
use ashlar_runtime::Env;
use server::Server;
use std::process::ExitCode;

/// As the server has it: a node runs in this process too.
#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const ROUNDS: usize = 5;
const CLIENTS: usize = 32;
/// Of one round of one server.
const OBJECTS: usize = 768;
const OBJECT_LEN: usize = 1 << 20;
const GOAL: f64 = 0.45;

fn main() -> ExitCode {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("# nothing is measured by a test run: cargo bench -p ashlar --bench ratios");
        return ExitCode::SUCCESS;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let only_rebuild = std::env::args().any(|argument| argument == "rebuild");
    let measured = async {
        if !only_rebuild {
            measure().await?;
        }
        rebuild::measure(&Env::real()).await
    };
    match runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(measured)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn measure() -> Result<()> {
    let env = Env::real();
    let plain = Server::start(&env, &["--md5-alone"]).await?;
    let lanes = Server::start(&env, &[]).await?;
    let mut ratios = Vec::new();
    // The first round warms both.
    for round in 0..=ROUNDS {
        let plain = plain.cpu_seconds_per_gib(&env).await?;
        let lanes = lanes.cpu_seconds_per_gib(&env).await?;
        println!("# CPU seconds of the server a GiB: {plain:.2} each MD5 alone, {lanes:.2} side by side");
        if round > 0 {
            ratios.push(lanes / plain);
        }
    }
    ratios.sort_by(f64::total_cmp);
    let value = ratios[ratios.len() / 2];
    let met = if value <= GOAL { "met" } else { "missed" };
    println!("ratio server_cpu_per_gib_32_clients_1_mib {value:.3} goal <={GOAL} {met}");
    Ok(())
}
