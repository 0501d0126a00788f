//! Thread counts, connection counts and cache sizes, derived from the machine. `docs/operations/sizing.md` states
//! the rule.

use crate::budgets::Budgets;
use ashlar_kv::FjallOptions;
use ashlar_preflight::system::{System, limits::Limit};
use ashlar_types::limits::MIB;
use serde::Deserialize;
use std::num::{NonZeroU8, NonZeroU16, NonZeroU32, NonZeroUsize};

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

/// The `tuning` table of `node.toml`: each key replaces the result of the rule.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tuning {
    processors: Option<NonZeroU16>,
    sha256_threads: Option<NonZeroU8>,
    coding_threads: Option<NonZeroU8>,
    metadata_threads: Option<NonZeroU8>,
    drive_read_threads: Option<NonZeroU8>,
    peer_connections: Option<NonZeroU8>,
    client_connections: Option<NonZeroU32>,
    drive_open_files: Option<NonZeroU32>,
    drive_index_mib: Option<NonZeroU32>,
    table_cache_mib: Option<NonZeroU32>,
    table_open_files: Option<NonZeroU32>,
    table_threads: Option<NonZeroU8>,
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
        let processors = tuning.processors.map_or(machine.processors, |count| count.get().into());
        let threads = |given: Option<NonZeroU8>, rule: usize| given.map_or(rule, |count| count.get().into());
        let count = |given: Option<NonZeroU32>, rule: u64| {
            usize::try_from(given.map_or(rule, |count| count.get().into())).unwrap_or(usize::MAX)
        };
        let peer_connections = u8::try_from((processors / 8).clamp(2, 8)).expect("at most 8");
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
            peer_connections: tuning.peer_connections.map_or(peer_connections, NonZeroU8::get),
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
        assert_eq!(values(2, 1, 1024, ""), [2, 1, 2, 2, 2, 2, 341, 10, 2, 35, 16, 1]);
        assert_eq!(values(16, 16, 1 << 20, ""), [16, 2, 4, 4, 8, 2, 55_333, 10_922, 27, 784, 4096, 1]);
        assert_eq!(
            values(128, 128, 1 << 20, ""),
            [128, 16, 32, 32, 32, 8, 349_525, 10_922, 226, 9944, 4096, 4]
        );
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
