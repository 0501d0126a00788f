//! Runs a fuzz target on its seeds and on mutations of them, with limits on time and memory.
//!
//! The targets of `gateway`, `admin` and `member` include this file and `mutator.rs` by their paths.

use super::mutator::{Dice, mutate};
use ashlar_runtime::{Clock, RealClock, Rng};
use std::{panic, path::PathBuf, time::Duration};

const SEED: u64 = 0x5eed_0000_0003_0000;
/// A mutation may always reach this length.
const LEN_MAX: usize = 4096;
/// The processor time of the calling thread, for one input.
const TIME_MAX: Duration = Duration::from_secs(1);
/// The elapsed time for one input, which also covers work on other threads.
const ELAPSED_MAX: Duration = Duration::from_secs(20);
/// The most by which one input may raise the peak memory of the process, which other tests share.
const GROWTH_MAX_KIB: u64 = 256 << 10;

/// Whether the parser accepted the input. The error names the property that was violated.
pub(crate) type Outcome = Result<bool, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(dead_code, reason = "a crate may have targets of only one kind")]
pub(crate) enum Format {
    Text,
    Binary,
}

/// Makes seeds with nonces the same in every run.
#[derive(Debug)]
#[allow(dead_code, reason = "only some crates encrypt their seeds")]
pub(crate) struct FixedRng(pub(crate) u8);

impl Rng for FixedRng {
    fn fill(&self, out: &mut [u8]) {
        out.fill(self.0);
    }
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|error| panic!("{variable}: {error}")))
}

/// The scheduler's count for this thread, so that the load of others does not count. Zero on systems without it.
fn processor_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    Duration::from_nanos(stat.split(' ').next().and_then(|time| time.parse().ok()).unwrap_or(0))
}

fn peak_memory_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.split_once("VmHWM:").and_then(|(_, rest)| rest.split_whitespace().next());
    peak.and_then(|peak| peak.parse().ok()).unwrap_or(0)
}

/// Runs a target on one input. A panic or an exceeded limit is an error.
pub(crate) fn bounded(target: impl FnOnce() -> Outcome) -> Outcome {
    let clock = RealClock::new();
    let (began, time, peak) = (clock.monotonic(), processor_time(), peak_memory_kib());
    let is_accepted = panic::catch_unwind(panic::AssertUnwindSafe(target)).map_err(|_| "it panicked")??;
    let (elapsed, time) = (clock.monotonic().saturating_sub(began), processor_time().saturating_sub(time));
    let growth_kib = peak_memory_kib().saturating_sub(peak);
    if time > TIME_MAX || elapsed > ELAPSED_MAX || growth_kib > GROWTH_MAX_KIB {
        return Err(format!("it took {elapsed:?}, {time:?} of processor time and {growth_kib} KiB"));
    }
    Ok(is_accepted)
}

/// Extreme numbers as varints, in little-endian order, and in the octal and base-256 forms of tar.
const EDGES: [&[u8]; 12] = [
    b"\0",
    b"\x01",
    b"\x7f",
    b"\x80",
    b"\xff",
    b"\xff\xff\x03",
    b"\xff\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\0\0\0\0",
    b"\xff\xff\xff\xff",
    b"77777777777",
    b"\x80\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff",
];

/// One to three changes, most of which keep the offsets of what follows.
fn mutate_binary(bytes: &mut Vec<u8>, other: &[u8], dice: &mut Dice) {
    for _ in 0..=dice.below(3) {
        // Padding is rarely of interest.
        let mut places = std::iter::repeat_with(|| dice.below(bytes.len())).take(8);
        let at = places.find(|at| bytes.get(*at).is_some_and(|byte| *byte != 0));
        let at = at.unwrap_or_else(|| dice.below(bytes.len()));
        let piece = match dice.below(4) {
            0 => vec![bytes.get(at).unwrap_or(&0) ^ (1 << dice.below(8))],
            1 => vec![dice.below(256).to_le_bytes()[0]],
            2 => EDGES[dice.below(EDGES.len())].to_vec(),
            _ => other[dice.below(other.len())..].iter().copied().take(dice.below(32)).collect(),
        };
        let replaced = match dice.below(16) {
            0 => bytes.len(),
            1 => 0,
            2 => 1,
            3 => dice.below(32),
            _ => piece.len(),
        };
        bytes.splice(at..bytes.len().min(at + replaced), piece);
    }
}

/// Tries `cases` mutations, or `ASHLAR_FUZZ_CASES`, or as many as fit into `ASHLAR_FUZZ_SECONDS`.
pub(crate) fn fuzz(
    name: &str,
    format: Format,
    seeds: &[Vec<u8>],
    cases: u64,
    target: impl Fn(&[u8]) -> Outcome,
) {
    let first = number("ASHLAR_FUZZ_SEED").unwrap_or(SEED);
    let run = |input: &[u8], case: u64| {
        bounded(|| target(input)).unwrap_or_else(|reason| {
            let folder = option_env!("CARGO_TARGET_TMPDIR").map_or_else(std::env::temp_dir, PathBuf::from);
            let path = folder.join(format!("{name}-{case:016x}"));
            std::fs::write(&path, input).expect("the temporary folder is writable");
            let again = format!("ASHLAR_FUZZ_SEED={case} cargo test -p {} fuzz::", env!("CARGO_PKG_NAME"));
            panic!("{name}: {reason}\nThe input is in {}. Repeat with {again}", path.display())
        })
    };
    let accepted_seeds = seeds.iter().filter(|seed| run(seed, first)).count();
    assert!(accepted_seeds > 0, "{name}: no seed is accepted, so mutations reach only the first checks");

    let (clock, seconds) = (RealClock::new(), number("ASHLAR_FUZZ_SECONDS"));
    let end = seconds.map(|seconds| clock.monotonic() + Duration::from_secs(seconds));
    let cases = number("ASHLAR_FUZZ_CASES").unwrap_or(cases);
    let len_max = seeds.iter().map(|seed| seed.len() + 1024).fold(LEN_MAX, usize::max);
    let (mut tried, mut accepted) = (0, 0);
    while end.map_or(tried < cases, |end| clock.monotonic() < end) {
        let case = first.wrapping_add(tried);
        let mut dice = Dice::new(case);
        let mut input = seeds[dice.below(seeds.len())].clone();
        let other = &seeds[dice.below(seeds.len())];
        if format == Format::Binary && dice.below(4) > 0 {
            mutate_binary(&mut input, other, &mut dice);
        } else {
            mutate(&mut input, other, len_max, &mut dice);
        }
        accepted += u64::from(run(&input, case));
        tried += 1;
    }
    eprintln!(
        "fuzzed {name}: {tried} inputs, {accepted} accepted, and {accepted_seeds} of {} seeds",
        seeds.len()
    );
}
