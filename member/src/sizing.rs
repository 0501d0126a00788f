//! Thread counts, connection counts and cache sizes, derived from the machine. `docs/operations/sizing.md` states
//! the rule.

use crate::{budgets::Budgets, size::show_size};
use ashlar_kv::FjallOptions;
use ashlar_preflight::system::{System, limits::Limit};
use ashlar_types::limits::MIB;
use serde::Deserialize;
use std::num::NonZeroUsize;

const OPEN_FILES_MIN: u64 = 1024;
/// Assumed where the limit cannot be read: the default of Linux.
const OPEN_FILES_UNKNOWN: u64 = 1024;
/// Assumed where there is no limit: the default of `fs.nr_open`.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// For the index of each drive. Six drives with this much are part of the base of `memory_limit`.
const INDEX_MIB_MIN: u64 = 2;
/// Open files and the memory for indexes are divided as if the node had at least so many drives, because drives can be added while it runs.
const DRIVES_MIN: usize = 24;

/// The processors and open files that are available to this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    pub processors: usize,
    pub open_files: u64,
}

impl Machine {
    /// The processors follow CPU affinity and the cgroup's quota.
    pub fn real() -> Self {
        let open_files = match System::real().limits().open_files {
            Some(Limit::At(files)) => files,
            Some(Limit::Unlimited) => OPEN_FILES_MAX,
            None => OPEN_FILES_UNKNOWN,
        };
        Self { processors: std::thread::available_parallelism().map_or(1, NonZeroUsize::get), open_files }
    }
}

/// A value in `tuning`, from 1 to `MAX`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "i64")]
struct Count<const MAX: usize>(usize);

type Threads = Count<255>;
type Large = Count<{ u32::MAX as usize }>;

impl<const MAX: usize> TryFrom<i64> for Count<MAX> {
    type Error = String;

    fn try_from(value: i64) -> Result<Self, String> {
        let count = usize::try_from(value).ok().filter(|count| (1..=MAX).contains(count));
        count.map(Self).ok_or_else(|| format!("expected a number from 1 to {MAX}"))
    }
}

/// The `tuning` table of `node.toml`: each key replaces the result of the rule.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tuning {
    /// Replaces P in all rules. Default: those that the CPU affinity and the cgroup's quota allow.
    processors: Option<Count<65_535>>,
    /// Threads that hash signed request bodies. Default: P/8, at least 1.
    sha256_threads: Option<Threads>,
    /// Threads for MD5, and as many for other checksums and reconstruction. Default: P/4, at least 2.
    coding_threads: Option<Threads>,
    /// Threads that apply Raft entries; as many for listings and backups, and for lookups that miss the cache.
    /// Default: P/4, at least 2.
    metadata_threads: Option<Threads>,
    /// Concurrent reads of each drive. Default: P, from 2 to 8; above 32 processors P/4, at most 32.
    drive_read_threads: Option<Threads>,
    /// HTTP/2 connections to each other node for shard writes, and as many for reads. Default: P/8, from 2 to 8.
    peer_connections: Option<Threads>,
    /// S3 connections. Default: what their share of memory allows, at most F/3.
    client_connections: Option<Large>,
    /// Segment files that each drive keeps open. Default: F/4, divided by the number of drives or by 24 if there are
    /// fewer; at least 4.
    drive_open_files: Option<Large>,
    /// MiB for recent changes and cached pages of each drive's index. Default: its share of memory, divided in the
    /// same way; at least 2.
    drive_index_mib: Option<Large>,
    /// MiB for cached rows and blocks of all metadata tables. Default: their share of memory without the write
    /// buffers.
    table_cache_mib: Option<Large>,
    /// Table files that each metadata replica keeps open. Default: F/256, at least 16.
    table_open_files: Option<Large>,
    /// Threads of each metadata replica that flush and compact. Default: P/16, from 1 to 4.
    table_threads: Option<Threads>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizing {
    /// With `tuning.processors` applied.
    pub machine: Machine,
    /// For the digests of signed request bodies.
    pub sha256_threads: usize,
    /// For MD5, and as many for other checksums and reconstruction.
    pub coding_threads: usize,
    /// For applying Raft entries, and as many for listings and for lookups.
    pub metadata_threads: usize,
    pub drive_read_threads: usize,
    /// To each other node for writing shards, and as many for reading them.
    pub peer_connections: u8,
    /// Payload connections to all other nodes together, and as many from them.
    pub payload_connections: usize,
    pub client_connections: usize,
    /// Segment files that each drive keeps open.
    pub drive_open_files: usize,
    /// For the recent changes and the cached pages of each drive's index.
    pub drive_index_mib: usize,
    /// The cache of all metadata tables.
    pub table_cache_mib: usize,
    /// Table files that each metadata replica keeps open, and its threads for flushes and compactions.
    pub table_open_files: usize,
    pub table_threads: usize,
}

impl Sizing {
    pub fn new(machine: Machine, memory_limit: u64, drives: usize, tuning: Tuning) -> Self {
        let processors = tuning.processors.map_or(machine.processors, |count| count.0);
        let threads = |given: Option<Threads>, rule: usize| given.map_or(rule, |count| count.0);
        let count = |given: Option<Large>, rule: u64| {
            given.map_or(usize::try_from(rule).unwrap_or(usize::MAX), |count| count.0)
        };
        let peer_connections = threads(tuning.peer_connections, (processors / 8).clamp(2, 8));
        let clients = Budgets::client_connections(memory_limit).min(machine.open_files / 3).max(1);
        let drive_files = (machine.open_files / 4 / drives.max(DRIVES_MIN) as u64).max(4);
        let index_mib = (Budgets::drive_indexes(memory_limit) >> 20) / drives.max(DRIVES_MIN) as u64;
        Self {
            machine: Machine { processors, ..machine },
            sha256_threads: threads(tuning.sha256_threads, (processors / 8).max(1)),
            coding_threads: threads(tuning.coding_threads, (processors / 4).max(2)),
            metadata_threads: threads(tuning.metadata_threads, (processors / 4).max(2)),
            // Each thread keeps allocator buffers of its own, so a small machine gets few.
            drive_read_threads: threads(
                tuning.drive_read_threads,
                processors.clamp(2, 8).max(processors / 4).min(32),
            ),
            peer_connections: u8::try_from(peer_connections).expect("at most 255"),
            payload_connections: count(
                None,
                Budgets::payload_connections(memory_limit).min(machine.open_files / 64),
            ),
            client_connections: count(tuning.client_connections, clients),
            drive_open_files: count(tuning.drive_open_files, drive_files),
            drive_index_mib: count(tuning.drive_index_mib, index_mib.max(INDEX_MIB_MIN)),
            table_cache_mib: count(tuning.table_cache_mib, Budgets::tables(memory_limit).cache_bytes >> 20),
            table_open_files: count(tuning.table_open_files, (machine.open_files / 256).max(16)),
            table_threads: threads(tuning.table_threads, (processors / 16).clamp(1, 4)),
        }
    }

    pub fn tables(&self, memory_limit: u64) -> FjallOptions {
        FjallOptions {
            cache_bytes: self.table_cache_mib as u64 * MIB,
            open_files: self.table_open_files,
            workers: self.table_threads,
            ..Budgets::tables(memory_limit)
        }
    }

    /// Warnings about settings that need more open files or memory than the machine or cgroup has.
    pub fn warnings(&self, memory_limit: u64, drives: usize, memory: Option<u64>) -> Vec<String> {
        let (mut warnings, limit, drives) = (Vec::new(), self.machine.open_files, drives as u64);
        let files = self.client_connections as u64 + drives * self.drive_open_files as u64;
        if limit < OPEN_FILES_MIN {
            warnings
                .push(format!("the open file limit is {limit}, but a node needs {OPEN_FILES_MIN}; raise it"));
        } else if files + self.table_open_files as u64 > limit {
            warnings.push(format!(
                "client_connections, drive_open_files and table_open_files together exceed the open file limit \
                 of {limit}; lower them in `tuning`, or raise the limit"
            ));
        }
        let caches =
            |sizing: &Self| (drives * sizing.drive_index_mib as u64 + sizing.table_cache_mib as u64) * MIB;
        let rule = Self::new(self.machine, memory_limit, 0, Tuning::default());
        let needed = memory_limit.saturating_add(caches(self).saturating_sub(caches(&rule)));
        if let Some(memory) = memory.filter(|memory| needed > *memory) {
            warnings.push(format!(
                "memory_limit, drive_index_mib and table_cache_mib allow {}, but there are only {} of memory; \
                 lower them",
                show_size(needed),
                show_size(memory)
            ));
        }
        warnings
    }

    /// The values by their keys in `tuning`.
    pub fn values(&self) -> [(&'static str, usize); 12] {
        [
            ("processors", self.machine.processors),
            ("sha256_threads", self.sha256_threads),
            ("coding_threads", self.coding_threads),
            ("metadata_threads", self.metadata_threads),
            ("drive_read_threads", self.drive_read_threads),
            ("peer_connections", self.peer_connections.into()),
            ("client_connections", self.client_connections),
            ("drive_open_files", self.drive_open_files),
            ("drive_index_mib", self.drive_index_mib),
            ("table_cache_mib", self.table_cache_mib),
            ("table_open_files", self.table_open_files),
            ("table_threads", self.table_threads),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::limits::GIB;

    fn values(processors: usize, memory_gib: u64, open_files: u64, tuning: &str) -> [usize; 12] {
        let tuning = toml::from_str(tuning).unwrap();
        let sizing = Sizing::new(Machine { processors, open_files }, memory_gib * GIB, 24, tuning);
        sizing.values().map(|(_, value)| value)
    }

    #[test]
    fn counts_follow_the_machine() {
        assert_eq!(values(2, 1, 1024, ""), [2, 1, 2, 2, 2, 2, 341, 10, 2, 34, 16, 1]);
        assert_eq!(values(16, 16, 1 << 20, ""), [16, 2, 4, 4, 8, 2, 55_163, 10_922, 27, 780, 4096, 1]);
        assert_eq!(
            values(128, 128, 1 << 20, ""),
            [128, 16, 32, 32, 32, 8, 349_525, 10_922, 226, 9940, 4096, 4]
        );
    }

    #[test]
    fn counts_that_the_machine_cannot_serve_get_a_warning() {
        let warnings = |open_files, tuning: &str| {
            let sizing =
                Sizing::new(Machine { processors: 2, open_files }, GIB, 24, toml::from_str(tuning).unwrap());
            sizing.warnings(GIB, 24, Some(4 * GIB)).join("\n")
        };
        assert_eq!(warnings(1024, "table_cache_mib = 2000"), "");
        assert!(warnings(1023, "").contains("a node needs 1024"));
        assert!(warnings(1024, "drive_open_files = 30").contains("exceed the open file limit"));
        assert!(warnings(1024, "drive_index_mib = 200").contains("only 4.0 GiB of memory"));
        let refused = toml::from_str::<Tuning>("sha256_threads = 256").unwrap_err();
        assert_eq!(refused.message(), "expected a number from 1 to 255");
    }

    #[test]
    fn every_value_can_be_set_under_the_name_that_is_shown() {
        let usual = Sizing::new(Machine { processors: 2, open_files: 1024 }, GIB, 24, Tuning::default());
        for (place, (key, _)) in usual.values().into_iter().enumerate().skip(1) {
            let mut expected = usual.values().map(|(_, value)| value);
            expected[place] = 77;
            assert_eq!(values(2, 1, 1024, &format!("{key} = 77")), expected);
        }
        assert_eq!(values(2, 1, 1024, "processors = 64"), values(64, 1, 1024, ""));
    }
}
