//! What the S3 protocol costs the server: against a bare hyper server that checks the same signature and knows nothing
//! else of S3, and the writing of a listing.
//!
//! `cargo bench -p ashlar-s3api --bench ratios [-- --quick]`. One line a row, `ratio NAME VALUE goal <=X met` (or
//! `missed`); `#` begins what is said besides. Both servers are in this process, with an object service that does nothing,
//! over loopback; they take turns, and the median of the rounds' ratios counts. The client's CPU is not counted. All run on
//! one processor: waking another one costs more than a request, and whether that happens is chance.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "the rows are what this program is for")]

mod bare;
mod client;
mod cpu;
mod nothing;
mod page;
mod row;
mod side;

use ashlar_runtime::Env;
use http::Method;
use nothing::Nothing;
use row::note;
use side::{Side, compare};
use std::sync::Arc;

/// As the server does.
#[global_allocator]
static ALLOCATOR: ashlar_allocator::Allocator = ashlar_allocator::Allocator;

const SMALL: u64 = 4 << 10;
const LARGE: u64 = 64 << 20;

fn main() {
    let quick = std::env::args().any(|argument| argument == "--quick");
    if !quick && !std::env::args().any(|argument| argument == "--bench") {
        note("nothing is measured by a test run: cargo bench -p ashlar-s3api --bench ratios");
        return;
    }
    cpu::take_one();
    let env = Env::real();
    let backend = Arc::new(Nothing::default());
    let (ours, bare) = (Side::ours(&env, &backend), Side::bare(&env, &backend));
    for (method, verb) in [(Method::PUT, "put"), (Method::GET, "get")] {
        let rounds = if quick { 11 } else { 101 };
        compare(&format!("{verb}_4_kib_cpu"), 1.25, [&ours, &bare], &method, SMALL, 500, rounds);
    }
    for (method, verb) in [(Method::PUT, "put"), (Method::GET, "get")] {
        let rounds = if quick { 5 } else { 31 };
        compare(&format!("{verb}_64_mib_cpu"), 1.1, [&ours, &bare], &method, LARGE, 2, rounds);
    }
    page::row(&env, &backend);
}
