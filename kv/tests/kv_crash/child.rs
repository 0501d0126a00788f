//! The process that is killed: this same program, with an environment that makes it execute only `run`.

use super::history::{Life, Step, position};
use ashlar_kv::{Failure, FjallKv, FjallOptions, Kv, KvError};
use ashlar_runtime::{Clock, RealClock};
use std::{
    convert::Infallible,
    ffi::OsString,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

const DIR: &str = "ASHLAR_KV_CRASH_DIR";
const SEED: &str = "ASHLAR_KV_CRASH_SEED";
const HONEST: &str = "ASHLAR_KV_CRASH_HONEST";
/// A line that says up to which step everything is durable.
pub(crate) const DURABLE: &str = "durable ";
/// A line that says which step is tried next.
pub(crate) const TRYING: &str = "trying ";
pub(crate) const FAILED: &str = "failed ";
/// A line that says which process it is.
pub(crate) const PROCESS: &str = "process ";

/// Small, so that a second of writing reaches table files and merges them.
pub(crate) const OPTIONS: FjallOptions = FjallOptions {
    cache_bytes: 1 << 20,
    write_buffer_bytes: 4 << 20,
    memtable_bytes: 64 << 10,
    open_files: 64,
    workers: 1,
};
/// Nothing reaches table files, which are flushed automatically.
const UNFLUSHED: FjallOptions = FjallOptions {
    cache_bytes: 1 << 20,
    write_buffer_bytes: 1 << 30,
    memtable_bytes: 1 << 30,
    open_files: 64,
    workers: 1,
};

/// What the process says of its flushes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Honesty {
    Flushes,
    /// The control: it says so, and does not flush.
    OnlySaysSo,
}

/// Program and arguments of the process, and what to add to its environment.
pub(crate) fn command(
    dir: &Path,
    life: Life,
    honesty: Honesty,
) -> (Vec<OsString>, Vec<(&'static str, OsString)>) {
    let program = std::env::current_exe().unwrap();
    let arguments = [program.into(), "--exact".into(), "child::run".into(), "--nocapture".into()];
    let honest = if honesty == Honesty::Flushes { "1" } else { "0" };
    let environment = [(DIR, dir.into()), (SEED, life.seed.to_string().into()), (HONEST, honest.into())];
    (arguments.to_vec(), environment.to_vec())
}

/// Does nothing unless this is the process.
#[test]
fn run() {
    let Some(dir) = std::env::var_os(DIR).map(PathBuf::from) else { return };
    let seed = std::env::var(SEED).unwrap().parse().unwrap();
    let honesty = if std::env::var(HONEST).unwrap() == "1" { Honesty::Flushes } else { Honesty::OnlySaysSo };
    say(PROCESS, std::process::id());
    let options = if honesty == Honesty::Flushes { OPTIONS } else { UNFLUSHED };
    match FjallKv::open(&dir, options) {
        Ok(kv) => {
            let Err(error) = write(&kv, Life { seed }, honesty);
            say(FAILED, format_args!("{error:?}, cause {:?}", cause(&kv, &error)));
        }
        Err(error) => say(FAILED, format_args!("{error:?}")),
    }
}

/// `Failed` means that a background thread met the error first. That thread may still be about to record it.
fn cause(kv: &FjallKv, error: &KvError) -> Option<Failure> {
    let (clock, deadline) = (RealClock::new(), Duration::from_secs(10));
    while matches!(error, KvError::Failed) && kv.failure().is_none() && clock.monotonic() < deadline {
        std::thread::yield_now();
    }
    kv.failure()
}

/// Until it is killed, or the engine fails.
fn write(kv: &FjallKv, life: Life, honesty: Honesty) -> Result<Infallible, KvError> {
    let mut number = position(kv);
    loop {
        number += 1;
        say(TRYING, number);
        if honesty == Honesty::Flushes {
            kv.separate_values()?;
        }
        match life.step(number) {
            Step::Write(batch) => {
                kv.write(batch)?;
                if !life.flushes_after(number) {
                    continue;
                }
                if honesty == Honesty::Flushes {
                    kv.persist()?;
                }
            }
            Step::Replace(_) if honesty == Honesty::OnlySaysSo => continue,
            Step::Replace(batch) => {
                let mut next = kv.replace()?;
                // The rows of the other replacements are migrated while writes continue.
                if number.is_multiple_of(2) {
                    next.separate_values()?;
                }
                next.write(batch)?;
                next.commit()?;
            }
        }
        say(DURABLE, number);
    }
}

/// To the parent, at once.
fn say(word: &str, rest: impl std::fmt::Display) {
    // Nobody reads any more if the parent has gone.
    let _ = writeln!(io::stdout(), "{word}{rest}");
}
