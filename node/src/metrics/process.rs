//! Process resource metrics, and the flush times that preflight measured. `ashlar bench` uses them to find a
//! node's bottleneck.

use ashlar_preflight::{
    place::{Flushing, Place, Role},
    report::{FILE, Report},
};
use ashlar_proto::node::ProcessUsage;
use ashlar_runtime::Clock;
use metrics::{counter, gauge};
use rustix::time::{ClockId, clock_gettime};
use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::LazyLock,
    time::Duration,
};

const USAGE_INTERVAL: Duration = Duration::from_secs(3);

static IO_COUNTERS: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/io").ok());

/// Once a process has forbidden core dumps, it can still read this file, but only root can open it.
pub(crate) fn open_io_counters() {
    LazyLock::force(&IO_COUNTERS);
}

fn io_counters() -> Option<String> {
    // Seven lines with a number each.
    let mut text = [0; 512];
    let len = IO_COUNTERS.as_ref()?.read_at(&mut text, 0).ok()?;
    Some(String::from_utf8_lossy(text.get(..len)?).into_owned())
}

/// Records CPU time, usable processors, device I/O and resident memory. Called on every scrape.
pub(crate) fn record() {
    counter!("process_cpu_microseconds_total").absolute(cpu_micros());
    if let Ok(processors) = std::thread::available_parallelism() {
        gauge!("process_processors").set(processors.get() as f64);
    }
    let io = io_counters().unwrap_or_default();
    if let Some(bytes) = field(&io, "read_bytes:") {
        counter!("process_read_bytes_total").absolute(bytes);
    }
    if let Some(bytes) = field(&io, "write_bytes:") {
        counter!("process_written_bytes_total").absolute(bytes);
    }
    if let Some(bytes) = resident_bytes() {
        gauge!("process_resident_bytes").set(bytes as f64);
    }
}

fn cpu_micros() -> u64 {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    u64::try_from(used.tv_sec * 1_000_000 + used.tv_nsec / 1000).unwrap_or_default()
}

fn resident_bytes() -> Option<u64> {
    Some(field(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")? * 1024)
}

/// Measures the process over the next seconds.
pub(crate) async fn usage(clock: &dyn Clock) -> ProcessUsage {
    let (began, before) = (clock.monotonic(), cpu_micros());
    clock.sleep(USAGE_INTERVAL).await;
    let percent = u128::from(cpu_micros() - before) * 100 / (clock.monotonic() - began).as_micros().max(1);
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    ProcessUsage {
        cpu_percent: percent.try_into().unwrap_or(u32::MAX),
        processors: processors.try_into().unwrap_or(u32::MAX),
        resident_bytes: resident_bytes().unwrap_or_default(),
    }
}

/// The field's number, without its unit.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_ascii_whitespace().next()?.parse().ok()
}

/// Records the durable write times that `ashlar preflight` last measured before this start: for each drive,
/// by its uuid, and for the data directory.
pub(crate) fn preflight(data_dir: &Path, drives: impl Iterator<Item = (String, PathBuf)>) {
    // A missing report, or one from a newer build, gives nothing to record.
    let Ok(text) = fs::read(data_dir.join(FILE)) else { return };
    let Ok(report) = serde_json::from_slice::<Report>(&text) else { return };
    if let Some(seconds) = flush_seconds(&report.places, Role::DataDir, data_dir) {
        gauge!("raft_log_preflight_flush_seconds").set(seconds);
    }
    for (drive, path) in drives {
        if let Some(seconds) = flush_seconds(&report.places, Role::Drive, &path) {
            gauge!("drive_preflight_flush_seconds", "drive" => drive).set(seconds);
        }
    }
}

fn flush_seconds(places: &[Place], role: Role, path: &Path) -> Option<f64> {
    let place = places.iter().find(|place| place.role == role && place.path == path)?;
    match &place.flushes {
        Flushing::Measured(flushes) => Some(flushes.durable.median_ns as f64 / 1e9),
        Flushing::Failed(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_the_kernel_are_found_with_and_without_a_unit() {
        let text = "rchar: 5\nwrite_bytes: 4096\ncancelled_write_bytes: 7\nVmRSS:\t   1234 kB\n";
        assert_eq!(field(text, "write_bytes:"), Some(4096));
        assert_eq!(field(text, "VmRSS:"), Some(1234));
        assert_eq!(field(text, "VmHWM:"), None);
    }
}
