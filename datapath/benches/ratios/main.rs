//! What a byte of an object costs the processor between the protocol and the drives, against the usual building blocks in
//! the same shape.
//!
//! `cargo bench -p ashlar-datapath --bench ratios`. One line a row, `ratio NAME VALUE goal >=X met` (or `missed`): the
//! median over rounds of both sides in turn; `#` begins what is said besides. Metadata and drives are in memory and do
//! next to nothing.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the rows are what this program is for")]

mod drives;
mod metadata;
mod pipeline;
mod plain;
/// The rows of the crate itself, which it does not show.
#[path = "../../src/rows.rs"]
#[allow(dead_code, unused_imports, reason = "the bench needs less of it than the crate")]
mod rows;
mod store;

/// For `rows`.
mod shard_io {
    pub(crate) use ashlar_datapath::Unit;
}

use anyhow::{Context, Result};
use pipeline::Tag;
use std::{process::ExitCode, time::Duration};
use store::Checksum;

/// As the server does, so that buffers cost what they cost there.
#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const ROUNDS: usize = 7;
/// Requests at the same time.
pub(crate) const STREAMS: usize = 32;
pub(crate) const OBJECT_LEN: usize = 4 << 20;
/// Objects of each stream in one round, by how much is done to a byte: the clock of the processor's use is coarse.
const FEW: usize = 4;
const MANY: usize = 24;
/// Of the body as the front end hands it over: out of a buffer that a socket has just filled, so all frames are one.
pub(crate) const FRAME_LEN: usize = 128 << 10;

fn main() -> ExitCode {
    if !std::env::args().any(|argument| argument == "--bench") {
        println!("# nothing is measured by a test run: cargo bench -p ashlar-datapath --bench ratios");
        return ExitCode::SUCCESS;
    }
    match measure() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let store = &runtime.block_on(store::Bench::new())?;
    let (runtime, pipeline) = (&runtime, &pipeline::Pipeline::new());
    let [mut md5, mut crc64, mut read] = [(); 3].map(|()| Vec::new());
    // The first round warms caches and pools.
    for round in 0..=ROUNDS {
        let cost = |objects: usize, work: &dyn Fn(usize) -> Result<()>| -> Result<f64> {
            let before = cpu_time()?;
            work(objects)?;
            let bytes = f64::from(u32::try_from(STREAMS * objects * (OBJECT_LEN >> 10))?) * 1024.0;
            Ok((cpu_time()? - before).as_secs_f64() * 1e9 / bytes)
        };
        let rows = |tag| move |objects| runtime.block_on(pipeline.run(tag, objects));
        let put = |checksum| move |objects| runtime.block_on(store.write(checksum, objects));
        let plain_write = cost(FEW, &plain::write)?;
        let with_md5 = cost(MANY, &rows(Tag::Md5))?;
        let with_crc64 = cost(MANY, &rows(Tag::Opaque))?;
        let put_md5 = cost(MANY, &put(Checksum::None))?;
        let put_crc64 = cost(MANY, &put(Checksum::Crc64Nvme))?;
        let plain_read = cost(MANY, &plain::read)?;
        let verified = cost(MANY, &|objects| runtime.block_on(store.read(objects)))?;
        println!(
            "# ns of CPU a byte: rows {plain_write:.3} usual, {with_md5:.3} with MD5, {with_crc64:.3} without; put_object {put_md5:.3} with, {put_crc64:.3} without; read {plain_read:.3} usual, {verified:.3} get_object"
        );
        if round > 0 {
            md5.push(plain_write / with_md5);
            crc64.push(plain_write / with_crc64);
            read.push(plain_read / verified);
        }
    }
    row("row_pipeline_md5_32_streams", md5, 8.0);
    row("row_pipeline_crc64nvme", crc64, 18.0);
    row("verified_read", read, 2.5);
    Ok(())
}

fn row(name: &str, mut rounds: Vec<f64>, goal: f64) {
    rounds.sort_by(f64::total_cmp);
    let value = rounds[rounds.len() / 2];
    let met = if value >= goal { "met" } else { "missed" };
    println!("ratio {name} {value:.3} goal >={goal} {met}");
}

/// What this process has used of all processors, in user code and in the kernel.
fn cpu_time() -> Result<Duration> {
    /// Of the times in /proc, on every machine that Linux calls x86-64 or aarch64.
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    // The second field is the program's name in brackets and may hold anything.
    let (_, fields) = stat.rsplit_once(')').context("no name in /proc/self/stat")?;
    let mut times = fields.split_ascii_whitespace().skip(11);
    let mut ticks = || -> Result<u32> { Ok(times.next().context("no times in /proc/self/stat")?.parse()?) };
    Ok(TICK * (ticks()? + ticks()?))
}
