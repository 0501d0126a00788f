//! The floors of `docs/performance.md`: the CPU time of each unavoidable step of a request, in a bare loop.
//!
//! `cargo run --release -p ashlar-floor [DIR]`. `DIR` gets a temporary file of 512 MiB. The program also measures both
//! connections between nodes against the bare loop that does their job.
//!
//! `ashlar-floor node NUMBER PORT` is for `bench/race`: see [`cluster`].

#![allow(clippy::print_stdout, reason = "the figures are the program's output")]
#![allow(clippy::disallowed_methods, reason = "a floor uses nothing but the system")]

mod cipher;
mod cluster;
mod coding;
mod cpu;
mod drive;
mod network;
mod nodes;

use anyhow::Result;
use cpu::SMALL_BYTES;
use std::path::PathBuf;

#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const ROUNDS: usize = 5;
/// The most that a payload connection should cost, relative to the bare loop.
const GOAL: f64 = 1.25;

/// Prints and returns the median of each figure. The figures of one call are measured in alternation.
fn medians<const N: usize>(names: [&str; N], round: impl Fn() -> Result<[f64; N]>) -> Result<[f64; N]> {
    let mut rounds = (0..ROUNDS).map(|_| round()).collect::<Result<Vec<_>>>()?;
    Ok(std::array::from_fn(|at| {
        rounds.sort_by(|a, b| a[at].total_cmp(&b[at]));
        println!("{:6.2} s/GiB  {}", rounds[ROUNDS / 2][at], names[at]);
        rounds[ROUNDS / 2][at]
    }))
}

fn main() -> Result<()> {
    if let [_, word, number, port] = &std::env::args_os().collect::<Vec<_>>()[..]
        && word == "node"
    {
        return cluster::serve(number.to_string_lossy().parse()?, port.to_string_lossy().parse()?);
    }
    let dir = std::env::args_os().nth(1).map_or_else(std::env::temp_dir, PathBuf::from);
    anyhow::ensure!(dir.is_dir(), "usage: ashlar-floor [DIR]; {} is not a directory", dir.display());
    let names = ["between nodes: bare loop", "between nodes: HTTP/2", "between nodes: payload connection"];
    let [hop, _, payload] = medians(names, || Ok([network::encrypted()?, nodes::read(0)?, nodes::read(8)?]))?;
    let verdict = if payload / hop <= GOAL { "met" } else { "missed" };
    println!("ratio payload_connection_cpu {:.3} goal <={GOAL} {verdict}", payload / hop);
    let [send, receive] = medians(["send to a client", "receive from a client"], network::plain)?;
    let [answer] = medians(["answer requests of 4 KiB"], || Ok([network::small_answers()?]))?;
    let names =
        ["write to the drive", "read from the drive and verify", "read from the page cache and verify"];
    let [write, cold, cached] = medians(names, || drive::write_and_read(&dir))?;
    let [encode] = medians(["encode 4+2, with checksums"], || Ok([coding::encode()?]))?;
    let [md5_1, md5_4, md5_32] =
        medians(["MD5 of 1 stream", "MD5 of 4 streams", "MD5 of 32 streams"], || {
            Ok([coding::md5(1)?, coding::md5(4)?, coding::md5(32)?])
        })?;

    // Of the six shards of 4+2, a read gets two from other nodes, and a write sends four to them.
    let (get, put) = (hop / 2.0 + send, receive + encode + hop + 1.5 * write);
    println!("\nserver CPU of three nodes under 4+2:");
    for (workload, seconds) in [
        ("GET, cached", get + cached),
        ("GET from the drives", get + cold),
        ("PUT, 1 client", put + md5_1),
        ("PUT, 4 clients", put + md5_4),
        ("PUT, 32 clients", put + md5_32),
    ] {
        println!("{seconds:6.2} s/GiB  {workload}");
    }
    // Each of three replicas writes a small object to its log and to its tables.
    for (workload, seconds) in [("GET", answer), ("PUT", answer + md5_1 + 2.0 * hop + 6.0 * write)] {
        println!("{:6.1} us     4 KiB {workload}", seconds * 1e6 * SMALL_BYTES as f64 / f64::from(1 << 30));
    }
    Ok(())
}
